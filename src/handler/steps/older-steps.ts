/**
 * Finishes a job that began its steps in format 6, by that format's rules. No other job has one of these, so you can skip
 * this file.
 *
 * A name may repeat, and its uses are numbered. Steps may sit beside a cursor, but a loop mustn't take an earlier round's
 * step for its own.
 */

import { createHash } from "node:crypto";
import {
  isRound,
  isStep,
  keyOf,
  type Ledger,
  type LedgerEntry,
  numbered,
  withoutNumber,
} from "../../core/model/runs/ledger.ts";
import { cursorHashOf } from "../../core/older-formats/ledgers.ts";
import { decodeValue, type EncodedValue } from "../../core/values/encoded-value.ts";
import type { WaitClaim } from "./call-matcher.ts";
import { repeatedNameError } from "./step-errors.ts";

export class OlderSteps {
  readonly #steps: ReadonlyMap<string, LedgerEntry>;
  readonly #cursor: () => EncodedValue | undefined;
  readonly #firstHash: number | null;
  readonly #useCounts = new Map<string, number>();
  /** Whether a snooze has ended a round. Any other round is named by the `keyOf` its wait. */
  readonly #hasSnoozed: boolean;
  /** The wait that ended the last round, until the handler comes back to it. */
  #unreachedWait: string | undefined;
  /** The last step that was replayed from another cursor. It's either setup, or being skipped by a loop. */
  #staleStep: string | undefined;

  /** Returns undefined unless the job's first step is from format 6. `savedCursor` returns what this attempt has saved. */
  static of(stored: Ledger, savedCursor: () => EncodedValue | undefined): OlderSteps | undefined {
    const first = stored.entries.find(isStep);
    return first && cursorHashOf(first) !== undefined ? new OlderSteps(stored, savedCursor) : undefined;
  }

  private constructor({ cursor, entries }: Ledger, savedCursor: () => EncodedValue | undefined) {
    this.#steps = new Map(entries.filter(isStep).map((entry) => [entry.name, entry]));
    this.#cursor = () => savedCursor() ?? cursor;
    this.#firstHash = hashOf(cursor);

    const rounds = entries.filter(isRound);
    const { name: wait, value: hash } = rounds.at(-1) ?? {};
    this.#hasSnoozed = rounds.some(({ name }) => name === "");
    if (hash && decodeValue(hash) === this.#firstHash) this.#unreachedWait = wait;
  }

  /** Returns the name that this use of a step is stored under. */
  nameStep(name: string): string {
    const use = (this.#useCounts.get(name) ?? 0) + 1;
    this.#useCounts.set(name, use);

    const id = numbered(name, use);
    const stored = this.#steps.get(id);
    // After a cursor, a loop doesn't start at its first round, so the uses of a name can't be counted.
    if (stored === undefined && use > 1 && this.#cursor() !== undefined) throw repeatedNameError(name);

    const hash = stored && cursorHashOf(stored);
    if (hash === undefined || hash === hashOf(this.#cursor())) return id;
    if (this.#hasSnoozed) throw repeatedNameError(name);

    this.#staleStep = name;
    return id;
  }

  /** Doubling keeps the second "a" apart from a step that's named "a#2". */
  keySuffixOf(id: string): string {
    return id.replaceAll("#", "##").replace("\0", "#");
  }

  /** Throws for a wait that may be an earlier round's. */
  onWait({ key, isRepeat, stored }: WaitClaim): void {
    const hasMoved = hashOf(this.#cursor()) !== this.#firstHash;
    if ((isRepeat && this.#cursor() !== undefined) || (stored && hasMoved))
      throw repeatedNameError(withoutNumber(key.name));
    if (keyOf(key.kind, key.name) === this.#unreachedWait) this.#unreachedWait = undefined;
  }

  /**
   * Call as the handler saves a cursor, or returns. If it moves on without coming back to the wait that it left, it's in the
   * next round.
   */
  requireNoSkippedStep(nextCursor?: EncodedValue): void {
    if (this.#staleStep === undefined || this.#unreachedWait === undefined) return;
    if (nextCursor === undefined || hashOf(nextCursor) !== this.#firstHash) throw repeatedNameError(this.#staleStep);
  }
}

function hashOf(cursor: EncodedValue | undefined): number | null {
  return cursor === undefined ? null : createHash("sha256").update(cursor).digest().readUInt32BE();
}
