/** The steps that earlier attempts began and didn't finish, until the handler comes back to them. */

import { EntryKind, isOnPath, type LedgerEntry } from "../../core/model/runs/ledger.ts";
import { tryMarkOf } from "../../core/model/runs/ledger-notes.ts";
import { endedNamesOf } from "../../core/model/runs/tries.ts";

export interface TriedStep {
  readonly entry: LedgerEntry;
  /** Otherwise it was cut off. */
  readonly hasFailed: boolean;
  /** How much of the path a handler has to reach to show that it has gone past the step. */
  readonly pastAt: number;
}

export class TriedSteps {
  readonly #owed = new Map<string, TriedStep>();
  #hasMadeNewCall = false;
  /** The end of the path, if an attempt was cut off there. */
  #last: { readonly name: string; readonly pastAt: number } | undefined;

  constructor(entries: readonly LedgerEntry[]) {
    let after = 0;
    let ended: ReadonlySet<string> | undefined;
    for (const entry of entries) {
      if (isOnPath(entry)) {
        after += 1;
        this.#last = undefined;
      } else if (entry.kind === EntryKind.STARTED) {
        ended ??= endedNamesOf(entries);
        const mark = tryMarkOf(entry);
        if (mark === "last") this.#last = { name: entry.name, pastAt: after };

        // A deploy may have removed a step that never ran, so it's enough to get to where it was.
        const pastAt = mark === "next" ? after : after + 1;
        if (mark !== "excused" && !ended.has(entry.name))
          this.#owed.set(entry.name, { entry, hasFailed: mark === "failed", pastAt });
      }
    }
  }

  /** Whether the handler has gone on to a call that the job had never tried. */
  get hasMadeNewCall(): boolean {
    return this.#hasMadeNewCall;
  }

  /** Call as a step or a wait without an outcome starts. */
  onCall(name: string): void {
    this.#last = undefined;
    if (!this.#owed.delete(name)) this.#hasMadeNewCall = true;
  }

  excuse(name: string): void {
    this.#owed.delete(name);
  }

  /** Returns the step after which an attempt was cut off, unless the handler has got back to it, or has carried on. */
  findLast(furthest: number): string | undefined {
    return this.#last !== undefined && furthest < this.#last.pastAt ? this.#last.name : undefined;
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
