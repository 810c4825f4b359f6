/** The steps that earlier attempts began and didn't finish. */

import { isOnPath, isStep, type LedgerEntry } from "../../../core/model/runs/ledger.ts";
import { endedNamesOf } from "../../../core/model/runs/tries.ts";
import { tryMarkOf } from "../../../core/model/runs/try-marks.ts";

export interface TriedStep {
  readonly entry: LedgerEntry;
  /** Otherwise it was cut off. */
  readonly hasFailed: boolean;
  /** How much of the path a handler has to reach to show that it has gone past the step. */
  readonly pastAt: number;
}

export class TriedSteps {
  /** Those that the handler hasn't come back to. */
  readonly #owed = new Map<string, TriedStep>();
  /** Those that still have no outcome. */
  readonly #unended: Map<string, TriedStep>;
  /** The names of those since the last wait. The job stopped at these. */
  readonly #latest = new Set<string>();
  #hasMadeNewCall = false;
  #hasComeBack = false;

  constructor(entries: readonly LedgerEntry[]) {
    let after = 0;
    let ended: ReadonlySet<string> | undefined;
    for (const entry of entries) {
      if (isOnPath(entry)) after += 1;
      if (isOnPath(entry) && !isStep(entry)) this.#latest.clear();

      const mark = tryMarkOf(entry);
      if (mark === undefined || mark === "excused") continue;

      // A deploy may have removed a step that never ran, so it's enough to get to where it was.
      const pastAt = mark === "next" ? after : after + 1;
      ended ??= endedNamesOf(entries);
      if (ended.has(entry.name)) continue;

      this.#owed.set(entry.name, { entry, hasFailed: mark === "failed", pastAt });
      this.#latest.add(entry.name);
    }
    this.#unended = new Map(this.#owed);
  }

  /** Whether the handler has gone on to a call that the job had never tried. */
  get hasMadeNewCall(): boolean {
    return this.#hasMadeNewCall;
  }

  /** Whether it has come back to a step that the job stopped at, or to `allowChange` in its place. */
  get hasComeBack(): boolean {
    return this.#hasComeBack;
  }

  get hasFailingStep(): boolean {
    return this.#unended.values().some(({ hasFailed }) => hasFailed);
  }

  /** Call as a step or a wait without an outcome starts. */
  onCall(name: string): void {
    this.#hasComeBack ||= this.#latest.has(name);
    if (!this.#owed.delete(name)) this.#hasMadeNewCall = true;
  }

  /** Call as a step gets its outcome. Returns whether an earlier attempt had tried it. */
  onOutcome(name: string): boolean {
    return this.#unended.delete(name);
  }

  excuse(name: string): void {
    this.#hasComeBack ||= this.#latest.has(name);
    this.#owed.delete(name);
    this.#unended.delete(name);
  }

  /**
   * Returns a step that the handler still has to come back to, given how much of the path it has reached. One that was
   * cut off may have taken effect, as when a sweep no longer finds its row, so it only counts until the handler carries on.
   */
  findOwed(furthest: number): TriedStep | undefined {
    return this.#owed
      .values()
      .find(({ hasFailed, pastAt }) => hasFailed || !(this.#hasMadeNewCall || furthest >= pastAt));
  }
}
