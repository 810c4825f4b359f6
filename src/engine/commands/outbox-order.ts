import type { State } from "../../core/state/state.ts";
import type { Registration } from "./registration.ts";

/**
 * A job from the outbox is due from when its row was written, so that its wait counts toward `expireAfter`. That time is
 * an estimate, and this keeps it from putting the job ahead of an earlier row.
 */
export class OutboxOrder {
  #lastDueMs = 0;

  place(job: Registration, { restarts }: State, nowMs: number): Registration {
    const { schedule } = job.definition;
    if (!job.isOutboxRow || schedule.kind !== "after" || schedule.afterMs !== 0) return job;

    // The previous leader may have taken the earlier rows, up to its last write.
    const [, , , previousLeaderMs = 0] = restarts.all.findLast(([kind]) => kind !== "application") ?? [];
    this.#lastDueMs = Math.min(nowMs, Math.max(job.requestedAtMs, this.#lastDueMs, previousLeaderMs));
    return { ...job, requestedAtMs: this.#lastDueMs };
  }
}
