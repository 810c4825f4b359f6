import { tenantOf } from "../../core/model/ids.ts";
import type { LogRecord } from "../../core/model/record.ts";
import type { State } from "../../core/state/state.ts";
import { isKronError, type KronError } from "../../primitives/errors.ts";
import { type BackPressure, exceedsMaxBacklog, type Growth } from "./back-pressure.ts";
import type { Registration } from "./registration.ts";

/** A reader tries a row again well within this time, unless it has been deleted. */
const holdMs = 2_000;

/** Keeps jobs from the outbox in row order, although a reader sends many at once. */
export class OutboxOrder {
  #lastDueMs = 0;
  /** The first job of each group that didn't fit in the backlog. */
  readonly #refused = new Map<string, { readonly id: string; readonly error: KronError; readonly untilMs: number }>();

  /** Like `BackPressure.reserve`, but a job that would fit still waits for an earlier one of its group that didn't. */
  reserve(
    { id, group = "" }: Registration,
    records: readonly LogRecord[],
    backPressure: BackPressure,
    monotonicMs: number,
  ): Growth {
    const key = JSON.stringify([tenantOf(id), group]);
    const refused = this.#refused.get(key);
    const isBehind = refused !== undefined && refused.id !== id && monotonicMs < refused.untilMs;
    if (!isBehind) this.#refused.delete(key);

    let growth: Growth;
    try {
      growth = backPressure.reserve(records);
    } catch (error) {
      if (!isBehind && isKronError(error, "KRON_QUEUE_FULL") && !exceedsMaxBacklog(error))
        this.#refused.set(key, { id, error, untilMs: monotonicMs + holdMs });
      throw error;
    }
    if (!isBehind) return growth;

    backPressure.release(growth);
    throw refused.error;
  }

  /**
   * A job from the outbox is due from when its row was written, so that its wait counts toward `expireAfter`. That time is
   * an estimate, and this keeps it from putting the job ahead of an earlier row.
   */
  place(job: Registration, { restarts }: State, nowMs: number): Registration {
    const { schedule } = job.definition;
    if (!job.isOutboxRow || schedule.kind !== "after" || schedule.afterMs !== 0) return job;

    // The previous leader may have taken the earlier rows, up to its last write.
    const [, , , previousLeaderMs = 0] = restarts.all.findLast(([kind]) => kind !== "application") ?? [];
    this.#lastDueMs = Math.min(nowMs, Math.max(job.requestedAtMs, this.#lastDueMs, previousLeaderMs));
    return { ...job, requestedAtMs: this.#lastDueMs };
  }
}
