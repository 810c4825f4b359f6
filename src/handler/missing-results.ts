import type { DependencyResult } from "../core/model/runs/dependency-result.ts";
import { quote } from "../primitives/describe.ts";
import { KronError } from "../primitives/errors.ts";
import { withoutRetry } from "./steps/step-errors.ts";

/**
 * Makes each missing `result` throw when it's read, since a handler would take undefined for the job's answer. A
 * handler that only needs the states isn't affected.
 */
export function guardMissingResults(outcomes: readonly DependencyResult[]): readonly DependencyResult[] {
  return outcomes.map((outcome) => (outcome.resultOmittedReason === undefined ? outcome : withGuard(outcome)));
}

/** The getter is enumerable, so a copy throws too. */
function withGuard(outcome: DependencyResult): DependencyResult {
  const { id, state, resultOmittedReason } = outcome;
  return {
    ...outcome,
    get result(): never {
      const message = `Job ${quote(id)} completed, but its result is missing: ${resultOmittedReason}`;
      const hint = "Have it store its data elsewhere, and return an ID. To do without, check resultOmittedReason first";
      throw withoutRetry(new KronError("KRON_RESULT_OMITTED", message, { hint, details: { id, state } }));
    },
  };
}
