/**
 * How far a bulk change has got. Each batch logs this along with its records, so the next leader can continue if the
 * call is resent.
 */

import { type Outcome, type Rejection, rejected } from "../../core/apply/applied.ts";
import { rejectedOutcome } from "../../core/state/session-table.ts";
import type { ProposedPlan } from "../../engine/commands/commands.ts";
import type { Progress } from "../../engine/commands/sessions.ts";

/** The point after which new matches are left alone, as a time, a log record, and a history row. */
export interface Cutoff {
  readonly atMs: number;
  readonly record: number;
  readonly row: number;
}

/**
 * What happened to a match: the ID of the run that changed, 0 for any other change, a rejection, or null for a no-op.
 */
export type MatchOutcome = number | Rejection | null;

/** A match's name, or its position in the request's IDs, which is shorter. */
type MatchKey = string | number;

interface SavedProgress {
  readonly cutoff: Cutoff | undefined;
  readonly nextTimerIndex: number;
  readonly matchedCount: number;
  readonly changedCount: number;
  readonly removing: readonly number[];
  readonly listed: readonly (readonly [MatchKey, MatchOutcome])[];
  /** The batch that's being written, and the keys of its matches that will be listed. */
  readonly batch: readonly ProposedPlan[];
  readonly batchKeys: readonly MatchKey[];
}

/** How many matches a response lists, unless they were selected by ID. */
const maxListed = 100;

/** The rejection for a match that lost a race with another change. */
export const changedSinceSelected = rejected("KRON_TIMER_STATE", "It has changed since it was selected");

/** One request's running totals. */
export class BulkProgress {
  /** Set once the change begins. */
  cutoff: Cutoff | undefined;
  /** Where the scan of the items has got to. */
  nextTimerIndex = 0;
  matchedCount = 0;
  changedCount = 0;
  /** References to the items that the latest batch removes, which can take a second write. */
  removing: readonly number[] = [];
  /** The matches that the response lists, by name. */
  readonly listed = new Map<string, MatchOutcome>();
  /**
   * The finished jobs that were skipped and aren't listed. They're left out of what's saved, because a resumed scan
   * finds them again.
   */
  #unsavedCount = 0;
  readonly #ids: readonly string[] | undefined;
  readonly #positions: ReadonlyMap<string, number>;

  /** Continues from `earlier`, if the request was interrupted. */
  constructor(ids: readonly string[] | undefined, earlier: Progress | undefined) {
    this.#ids = ids;
    this.#positions = new Map(ids?.map((name, at) => [name, at]));
    if (earlier !== undefined) this.#restore(earlier.value as SavedProgress, earlier.outcomes);
  }

  /** Counts a match. `outcome` is undefined for a no-op. */
  add(name: string, outcome: Outcome | undefined, isFinished: boolean): void {
    if (outcome === undefined || outcome.kind === "rejected") {
      if (isFinished && this.#roomInList === 0) this.#unsavedCount += 1;
      this.#add(name, outcome ?? null);
    } else {
      this.#add(name, outcome.kind === "run" ? outcome.id : 0);
    }
  }

  /** Returns the progress to log with a batch, whose outcomes aren't known yet. */
  save(names: readonly string[], proposed: readonly ProposedPlan[], finished: ReadonlySet<string>): SavedProgress {
    const { cutoff, nextTimerIndex, changedCount, removing } = this;
    const matchedCount = this.matchedCount - this.#unsavedCount;
    const batch = proposed.filter(
      (plan, at) => typeof plan === "number" || at < this.#roomInList || !finished.has(names[at] as string),
    );

    const keyOf = (name: string): MatchKey => this.#positions.get(name) ?? name;
    const listed = Array.from(this.listed, ([name, outcome]) => [keyOf(name), outcome] as const);
    const batchKeys = names.slice(0, this.#roomInList).map(keyOf);
    return { cutoff, nextTimerIndex, matchedCount, changedCount, removing, listed, batch, batchKeys };
  }

  #restore({ listed, batch, batchKeys, ...totals }: SavedProgress, outcomes: readonly number[]): void {
    const nameOf = (key: MatchKey = ""): string => (typeof key === "string" ? key : (this.#ids?.[key] ?? ""));
    Object.assign(this, totals);
    for (const [key, outcome] of listed) this.listed.set(nameOf(key), outcome);

    for (const [at, plan] of batch.entries()) {
      const outcome = typeof plan === "number" ? (outcomes[plan] as number) : plan;
      this.#add(nameOf(batchKeys[at]), outcome === rejectedOutcome ? changedSinceSelected : outcome);
    }
  }

  #add(name: string, outcome: MatchOutcome): void {
    this.matchedCount += 1;
    if (typeof outcome === "number") this.changedCount += 1;
    if (this.#roomInList > 0) this.listed.set(name, outcome);
  }

  get #roomInList(): number {
    return (this.#ids?.length ?? maxListed) - this.listed.size;
  }
}
