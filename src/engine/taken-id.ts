/** An id belongs to one task. A job of another task is refused, as one of the two would not run, and would get the result of the other. */

import type { TimerDefinition } from "../core/definition.ts";
import { KronError } from "../core/errors.ts";
import { splitScopedId } from "../core/tenant.ts";
import { isOneShot } from "../core/timer-kind.ts";
import type { Registration } from "./registration.ts";

/** The task of a definition; undefined for other targets. */
export function taskOf({ target }: TimerDefinition): string | undefined {
  return target.kind === "task" ? target.task : undefined;
}

/**
 * The error `KRON_ID_TAKEN` if `call` cannot have the id of a timer with the definition `existing`; undefined if it can.
 *
 * `enqueue` changes no timer, so the timer must be a job of the same task. `schedule` may change a recurring timer, or what an application
 * declares, or give a task to a timer that had none.
 */
export function whyTaken(
  existing: TimerDefinition,
  { id, definition, isDeclared }: Registration,
  call: "enqueue" | "schedule",
): KronError | undefined {
  const existingTask = taskOf(existing);
  const task = taskOf(definition);
  if (task === undefined || (existingTask === task && (call === "schedule" || isOneShot(existing)))) return undefined;
  const mayChange =
    isDeclared === true || existingTask === undefined || !(isOneShot(existing) || isOneShot(definition));
  if (call === "schedule" && mayChange) return undefined;
  const { name } = splitScopedId(id);
  const kind = isOneShot(existing) ? "a one-shot" : "a recurring timer";
  const whose = existingTask === undefined ? "without a task" : `of the task "${existingTask}"`;
  return new KronError("KRON_ID_TAKEN", `The id "${name}" belongs to ${kind} ${whose}, so "${task}" cannot have it`, {
    hint: `Give the job another id, such as "${task}:${name}", or cancel the timer first`,
  });
}

/** Throws `KRON_ID_TAKEN` for a job whose id belongs to another timer, or to an earlier job of the list. `definitionOf` finds the timer of an id. */
export function refuseTakenIds(
  jobs: readonly Registration[],
  definitionOf: (id: string) => TimerDefinition | undefined,
): void {
  const earlier = new Map<string, TimerDefinition>();
  for (const job of jobs) {
    const existing = earlier.get(job.id) ?? definitionOf(job.id);
    const taken = existing === undefined ? undefined : whyTaken(existing, job, "enqueue");
    if (taken !== undefined) throw taken;
    earlier.set(job.id, job.definition);
  }
}
