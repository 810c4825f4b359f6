/**
 * Brings an item under today's rules for jobs. In the early layouts, a one-time item's status said little about its runs:
 * it could be finished or cancelled while they went on, and a trigger added one beside the rest.
 */

import { noPayload } from "../../core/model/payload.ts";
import { outcomeCode, outcomeOf, Status, statusAfter } from "../../core/model/runs/outcome.ts";
import { type ItemRow, runField } from "./old-pages.ts";

/** The status of an early job whose last run was cancelled. The number now means `DISMISSED`. */
const runCancelled = 7;
const runningState = 1;

/** The values of a run's optional fields, through `cancellation`, when they're unset. */
const optionalRunFields = [0, 0, "", 0, null, false, null];
const requiredRunFieldCount = 12;

/** What a retry needs of a job's last history row. */
export interface LastRun {
  readonly scheduledAtMs: number;
  readonly keyRun: number;
}

/** Returns the status and last outcome of a finished job from an early layout, which have to agree. */
export function convertFinished(status: number, lastOutcome: number): { status: number; lastOutcome: number } {
  const outcome = outcomeOf(lastOutcome);
  if (status === Status.CANCELLED || status === runCancelled || outcome === undefined)
    return { status: Status.CANCELLED, lastOutcome: outcomeCode("CANCELLED") };

  return { status: statusAfter(outcome), lastOutcome };
}

export function convertEarlyItem(item: ItemRow, isJob: boolean, lastRun: LastRun | undefined): void {
  const { numbers, runs } = item;
  numbers.rank = numbers.revision;
  if (numbers.status === Status.CANCELLED) for (const run of runs) cancelIfRunning(run);
  if (!isJob) return;

  if (runs.length > 0) {
    if (numbers.status !== Status.PAUSED) numbers.status = Status.ACTIVE;
    item.evictableSince = undefined;

    // A job has one current run. Each of the others gets its own payload, like a run that a later request has followed.
    const earlier = numbers.nextAtMs === 0 ? runs.slice(0, -1) : runs;
    for (const run of earlier) run[runField.payload] ??= item.payload ?? noPayload;
    return;
  }

  if (numbers.status < Status.COMPLETED) return;
  Object.assign(numbers, convertFinished(numbers.status, numbers.lastOutcome));
  if (numbers.status === Status.COMPLETED) return;

  numbers.reopenScheduledAtMs = lastRun?.scheduledAtMs ?? numbers.lastScheduledAtMs;
  numbers.reopenKeyRun = lastRun?.keyRun ?? 0;
}

/** A cancelled item's last attempt could finish, but not be retried. */
function cancelIfRunning(run: unknown[]): void {
  if (run[runField.state] !== runningState) return;

  run.push(...optionalRunFields.slice(run.length - requiredRunFieldCount));
  run[runField.cancellation] = ["timer-cancelled", false];
}
