/**
 * What's different about the jobs in an outbox row. They count from when the row was written, they keep their order
 * although a page of rows arrives at once, and they have no caller to throw to.
 */

import { scopedId, tenantOf } from "../../../core/model/ids.ts";
import { jobIdPrefix } from "../../../core/options/job-options.ts";
import type { ResolvedQueue } from "../../../core/policy/queue.ts";
import { isKronError, type KronError, type KronErrorCode } from "../../../primitives/errors.ts";
import type { Engine } from "../../engine.ts";
import { orderedGroupKey, type Registration, taskOf } from "../registration.ts";
import type { JobIds } from "./job-ids.ts";

/** The errors that a row's writer can't foresee, because they depend on the state. */
const rejectionCodes: readonly KronErrorCode[] = [
  "KRON_ID_TAKEN",
  "KRON_DEPENDENCY_INVALID",
  "KRON_OPTION_INVALID",
  "KRON_JOB_STATE",
];

/** Returns a row's jobs, with the times that they count from. */
export function placeRow(engine: Engine, jobs: readonly Registration[]): Registration[] {
  const { state, clock, outboxOrder } = engine;
  const nowMs = clock.nowMs();

  // The previous leader may have taken an ordered group's earlier rows, with an offset of its own.
  const previousLeaderMs = state.restarts.previousRuntimeMs;
  return jobs.map((job) => outboxOrder.place(job, queueOf(engine, job).isOrdered ? previousLeaderMs : 0, nowMs));
}

/** While a row is waiting for room, throws its error for the jobs that mustn't overtake it. */
export function requireTurn(engine: Engine, jobs: readonly Registration[]): void {
  const { outboxOrder, clock } = engine;
  if (!outboxOrder.hasRefused) return;

  const follower = jobs.find((job) => job.row ?? job.intent ?? queueOf(engine, job).isOrdered);
  if (follower !== undefined) outboxOrder.requireTurn(follower, clock.monotonicMs());
}

/** Returns the admission keys with which a waiting row holds up the rest of its ordered groups. */
export function groupKeysOf(engine: Engine, jobs: readonly Registration[]): string[] {
  return jobs.flatMap((job) => groupKeyOf(engine, job) ?? []);
}

/** Returns undefined unless the job is from a row, and its queue is ordered. */
export function groupKeyOf(engine: Engine, job: Registration): string | undefined {
  if (job.row === undefined) return undefined;

  const { isOrdered, key } = queueOf(engine, job);
  return isOrdered ? orderedGroupKey(key, job) : undefined;
}

export function isRejection(error: unknown): error is KronError {
  return isKronError(error) && rejectionCodes.includes(error.code);
}

/** Returns the requests that create a rejected row's jobs dead. A job whose ID is in use gets another. */
export function toRejectedJobs(jobs: readonly Registration[], rejection: KronError, ids: JobIds): Registration[] {
  const usedIds = new Set<string>();
  return jobs.map((job, index) => {
    const alias = `${jobIdPrefix(taskOf(job.definition) as string)}:rejected-${job.row?.key}-${index}`;
    const id = usedIds.has(job.id) || ids.needsAlias(job) ? scopedId(tenantOf(job.id), alias) : job.id;
    usedIds.add(id);

    // An ID never reuses a due time, so a correction in the same millisecond would fall behind the rows after it.
    const requestedAtMs = Math.max(0, job.requestedAtMs - 1);
    return { ...job, id, rejection, requestedAtMs, dependsOn: undefined, intent: undefined, pacing: undefined };
  });
}

function queueOf({ queues }: Engine, { id, definition }: Registration): ResolvedQueue {
  return queues.of(taskOf(definition) as string, tenantOf(id));
}
