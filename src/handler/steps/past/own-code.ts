/** Compares the code that's running with the code that ran a job's finished steps. */

import { isStep, type LedgerEntry } from "../../../core/model/runs/ledger.ts";
import { codeOfStep } from "../../../core/model/runs/ledger-notes.ts";
import type { CodeIdentity } from "../../identity/code-identity.ts";
import type { Gap } from "../holds.ts";
import type { StoredPath } from "./stored-path.ts";

export class OwnCode {
  readonly #path: StoredPath;
  /** The fingerprints of this attempt's calls so far. */
  readonly #fingerprints = new Set<unknown>();
  /** The position of the last step that has none of those. */
  #lastForeignAt: number | undefined;

  constructor(path: StoredPath) {
    this.#path = path;
  }

  /** Whether this very code ran every step from `position` on. `caller` is the code that's making a call now. */
  ranStepsFrom(position: number, caller: CodeIdentity): boolean {
    if (caller.some((each) => !this.#fingerprints.has(each))) this.#lastForeignAt = undefined;
    for (const each of caller) this.#fingerprints.add(each);

    this.#lastForeignAt ??= this.#path.callsToStop.findLastIndex(
      (entry) => isStep(entry) && !this.#fingerprints.has(codeOfStep(entry)),
    );
    return position > this.#lastForeignAt;
  }

  compareWith(steps: readonly LedgerEntry[]): Gap["code"] {
    if (this.#fingerprints.size === 0) return "unknown";

    const stored = steps.map(codeOfStep);
    if (stored.some((each) => each !== undefined && !this.#fingerprints.has(each))) return "changed";
    return stored.length === 0 || stored.includes(undefined) ? "unknown" : "same";
  }
}
