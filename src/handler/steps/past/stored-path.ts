/**
 * The steps and waits that a job has finished, in order, and how far this attempt's handler has come along them.
 *
 * A release divides the path in two. The handler no longer has to reach anything in the first part.
 */

import { isOnPath, isStep, type LedgerEntry } from "../../../core/model/runs/ledger.ts";
import { noteOf } from "../../../core/model/runs/ledger-notes.ts";
import { seenBy } from "../../../core/model/runs/restart.ts";

export class StoredPath {
  readonly calls: readonly LedgerEntry[];
  /** How many calls lead up to where the job stopped. Any others are steps that `allowChange` ran late. */
  readonly #stopLength: number;
  readonly #releasedLength: number;
  readonly #isReached: Uint8Array;
  #furthest = 0;
  /** Where the two searches for a wait left off, which keeps a replay linear. */
  readonly #searchedTo: { all: number; sinceRelease: number };

  /** `calls` is the `pathOf` the entries. */
  constructor(entries: readonly LedgerEntry[], calls: readonly LedgerEntry[]) {
    const releasedAt = entries.findLastIndex((entry) => noteOf(entry)?.kind === "release");
    const lastWait = calls.findLastIndex((entry) => !isStep(entry));

    this.calls = calls;
    this.#stopLength = calls.findLastIndex((entry, at) => at === lastWait || seenBy(entry) > lastWait) + 1;
    this.#releasedLength = entries.slice(0, releasedAt + 1).filter(isOnPath).length;
    this.#isReached = new Uint8Array(calls.length);
    this.#searchedTo = { all: 0, sinceRelease: this.#releasedLength };
  }

  /** How many calls come before the furthest point that the handler has reached. */
  get furthest(): number {
    return this.#furthest;
  }

  /** The same, or the point of the release if that's later. */
  get furthestOrReleased(): number {
    return Math.max(this.#furthest, this.#releasedLength);
  }

  /** The calls that lead up to where the job stopped. */
  get callsToStop(): readonly LedgerEntry[] {
    return this.calls.slice(0, this.#stopLength);
  }

  /** The call at which the job stopped, until the handler reaches it. */
  get unreachedStop(): LedgerEntry | undefined {
    return this.#unreachedAt(this.#stopLength - 1);
  }

  /** Whether the handler has reached that call, and the last step that ran late. */
  get isAtEnd(): boolean {
    return this.unreachedStop === undefined && this.#unreachedAt(this.calls.length - 1) === undefined;
  }

  reach(position: number): void {
    this.#isReached[position] = 1;
    this.advanceTo(position + 1);
  }

  advanceTo(length: number): void {
    this.#furthest = Math.max(this.#furthest, length);
  }

  /** Returns the first wait that the handler hasn't reached, or else the last step, unless it's got that far. */
  ahead(): LedgerEntry | undefined {
    // A released job may never come to one of its earlier waits.
    const from = Math.max(this.#searchedTo.all, Math.min(this.#releasedLength, this.#furthest));
    this.#searchedTo.all = this.#findUnreachedWait(from);

    const stop = this.#furthest < this.#stopLength ? this.calls[this.#stopLength - 1] : undefined;
    return this.calls[this.#searchedTo.all] ?? stop;
  }

  /** Returns the first wait since the release that the handler hasn't reached. */
  unreachedWait(): LedgerEntry | undefined {
    this.#searchedTo.sinceRelease = this.#findUnreachedWait(this.#searchedTo.sinceRelease);
    return this.calls[this.#searchedTo.sinceRelease];
  }

  /** Returns the calls that the handler should have come to next, up to the first wait among them. */
  missed(): LedgerEntry[] {
    // The steps that ran beside the furthest one may be stored before it.
    const last = this.calls[this.#furthest - 1];
    const start = Math.min(this.#furthest, last === undefined ? 0 : seenBy(last));

    const missed = this.calls.filter((_, at) => at >= start && this.#isReached[at] !== 1);
    const waitAt = missed.findIndex((entry) => !isStep(entry));
    return waitAt === -1 ? missed : missed.slice(0, waitAt + 1);
  }

  lastUnreachedFrom(position: number): LedgerEntry | undefined {
    return this.callsToStop.findLast((_, at) => at >= position && this.#unreachedAt(at) !== undefined);
  }

  #unreachedAt(position: number): LedgerEntry | undefined {
    return position < this.#releasedLength || this.#isReached[position] === 1 ? undefined : this.calls[position];
  }

  /** Returns the path's length if there's none. */
  #findUnreachedWait(from: number): number {
    let at = from;
    while (at < this.calls.length && (this.#isReached[at] === 1 || isStep(this.calls[at] as LedgerEntry))) at += 1;
    return at;
  }
}
