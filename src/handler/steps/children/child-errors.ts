import type { DependencyResult } from "../../../core/model/runs/dependency-result.ts";
import { optionError } from "../../../core/options/option-parser.ts";
import { quote } from "../../../primitives/describe.ts";
import { KronError } from "../../../primitives/errors.ts";
import { pluralize } from "../../../text/format.ts";

const stableListHint = "Build the list in a step";

/** Returns what `invoke` rejects with, or undefined if its child has a result. */
export function childErrorOf({ id, state, error, resultOmittedReason }: DependencyResult): KronError | undefined {
  const details = { dependencyId: id, state };
  if (state === "completed") {
    if (resultOmittedReason === undefined) return undefined;

    const message = `The child ${quote(id)} completed, but its result is missing: ${resultOmittedReason}`;
    const hint = "Have the child store its data elsewhere, and return an ID. Then retry this job from the call";
    return new KronError("KRON_DEPENDENCY_FAILED", message, { hint, details });
  }

  const message = `The child ${quote(id)} ${state === "dead" ? "is" : "was"} ${state}`;
  const hint = "Retrying this job also retries that one. For a new child instead, retry from the call";
  const cause = error && Object.assign(new Error(error.message), error);
  return new KronError("KRON_DEPENDENCY_FAILED", message, { hint, details, cause });
}

export function changedLengthError(name: string, storedCount: number, count: number): KronError {
  const message = `The call ${quote(name)} listed ${pluralize(storedCount, "job")} before, but now lists ${count}`;
  return optionError("jobs", message, stableListHint);
}

/** The only error that `keepProgress` overrides. See `hasDiedOfChangedList`. */
export function changedListError(name: string): KronError {
  const message = `The call ${quote(name)} has another task or payload than before, or lists them in another order`;
  const override = "If they're the same jobs, written differently, retry with keepProgress to reuse their results";
  return new KronError("KRON_OPTION_INVALID", message, {
    hint: `${stableListHint}. ${override}`,
    details: { option: "jobs", isChangedList: true },
  });
}

export function outsideTaskError(): KronError {
  const hint = "Move the handler into a task, and give the timer that task";
  return optionError("task", "Only a task's handler can call invoke() or invokeMany()", hint);
}
