/**
 * Routes a producer's jobs. They go to the leader while it's connected, which answers as it would in any process.
 * Before `start()` and while no worker is running, they go to the outbox instead.
 *
 * Calls must take effect in order by either route, so nothing is sent to the leader until it has picked up this
 * process's rows. A job that may have reached the leader is never written to the outbox too, because it could then run
 * twice.
 */

import type { Runtime } from "../../attach/runtime.ts";
import { stoppedError } from "../../attach/shutdown-errors.ts";
import type { ScheduleResult } from "../../engine/commands/schedules.ts";
import { isNotReceived, KronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { resolvesWithin, sleep } from "../../system/waiting.ts";
import type { LifecycleState } from "../lifecycle-table.ts";
import type { Outbox, PreparedJobs } from "./outbox.ts";

/** The parts of `Lifecycle` that decide a job's route. */
interface LifecycleView {
  readonly runtime: Runtime | undefined;
  readonly state: LifecycleState;
}

/** How long a job waits for the earlier ones to leave the outbox before it follows them there. */
const enqueueWaitMs = 250;
/** How long any other call waits for them. */
const callWaitMs = 30_000;
const checkIntervalMs = 25;
/** Concurrent calls share an insert up to this size. */
const maxBatchBytes = 1024 * 1024;

/** Rows that are waiting for the previous insert to finish. */
interface Batch {
  readonly rows: string[];
  bytes: number;
  readonly inserted: Promise<void>;
}

/** Enqueues jobs for a process with `role: "producer"` and an outbox. */
export class Producer {
  readonly #outbox: Outbox;
  readonly #lifecycle: LifecycleView;
  readonly #clock = systemClock();
  #nextBatch: Batch | undefined;
  /** The latest insert, until it settles. Never rejects. */
  #inserting: Promise<void> | undefined;
  /** This process's newest row, until we know that it has been picked up. */
  #lastRowId: string | undefined;
  #checking: Promise<void> | undefined;
  /** Shared by the jobs that are waiting to switch routes, so that they continue in order. */
  #switching: Promise<void> | undefined;

  constructor(outbox: Outbox, lifecycle: LifecycleView) {
    this.#outbox = outbox;
    this.#lifecycle = lifecycle;
  }

  /** Whether any of this process's jobs may still be in the outbox, or on their way there. */
  get hasPendingRows(): boolean {
    return this.#inserting !== undefined || this.#lastRowId !== undefined;
  }

  /** Resolves once the jobs are durable. Rejects like `Runtime.enqueue` or `Outbox.insert`. */
  async enqueue({ jobs, rows }: PreparedJobs, areIdsNew: boolean): Promise<readonly ScheduleResult[]> {
    const { runtime, state } = this.#lifecycle;
    if (state === "stopped") throw stoppedError();
    if (jobs.length === 0) return [];

    if (runtime?.isConnected && this.hasPendingRows) {
      this.#switching ??= this.#waitForRows(enqueueWaitMs).then(() => {
        this.#switching = undefined;
      });
    }
    if (this.#switching !== undefined) await this.#switching;

    if (runtime?.isConnected && !this.hasPendingRows) {
      try {
        return await runtime.enqueue(jobs, areIdsNew);
      } catch (error) {
        if (!isNotReceived(error) || this.#lifecycle.state === "stopped") throw error;
      }
    }

    await this.#insert(rows);
    return jobs.map(({ id }) => ({ id, action: "queued" }));
  }

  /**
   * Resolves once the leader has this process's jobs. Rejects with `KRON_UNREACHABLE` after 30 seconds, or with the
   * signal's reason.
   */
  async whenDelivered(signal?: AbortSignal): Promise<void> {
    await this.#waitForRows(callWaitMs, signal);
    signal?.throwIfAborted();
    if (this.#lifecycle.state === "stopped") throw stoppedError();
    if (!this.hasPendingRows) return;

    throw new KronError("KRON_UNREACHABLE", "No worker has picked up the jobs that this producer enqueued earlier", {
      hint: "Check that a worker is running, and that the backlog isn't full",
    });
  }

  /** Inserts one batch at a time, which keeps the rows in call order. */
  #insert(rows: readonly string[]): Promise<void> {
    if (this.#nextBatch === undefined || this.#nextBatch.bytes >= maxBatchBytes) this.#nextBatch = this.#createBatch();

    for (const row of rows) {
      this.#nextBatch.rows.push(row);
      this.#nextBatch.bytes += row.length;
    }
    return this.#nextBatch.inserted;
  }

  #createBatch(): Batch {
    const rows: string[] = [];
    const inserted = Promise.resolve(this.#inserting).then(async () => {
      if (this.#nextBatch?.rows === rows) this.#nextBatch = undefined;
      this.#lastRowId = await this.#outbox.insert(rows);
    });

    const onSettled = (): void => {
      if (this.#inserting === settled) this.#inserting = undefined;
    };
    const settled = inserted.then(onSettled, onSettled);
    this.#inserting = settled;
    return { rows, bytes: 0, inserted };
  }

  /** Never rejects. */
  async #waitForRows(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const deadlineMs = this.#clock.monotonicMs() + timeoutMs;
    while (this.hasPendingRows && this.#lifecycle.state !== "stopped" && signal?.aborted !== true) {
      const remainingMs = deadlineMs - this.#clock.monotonicMs();
      if (remainingMs <= 0) return;

      this.#checking ??= this.#checkRows().finally(() => {
        this.#checking = undefined;
      });
      await resolvesWithin(this.#clock, this.#checking, remainingMs);
    }
  }

  async #checkRows(): Promise<void> {
    const rowId = this.#lastRowId;
    const canCheck = rowId !== undefined && this.#lifecycle.runtime?.isConnected === true;
    const isTaken = canCheck && (await this.#outbox.isDrainedUpTo(rowId).catch(() => false));

    if (isTaken && this.#lastRowId === rowId) this.#lastRowId = undefined;
    else await sleep(this.#clock, checkIntervalMs);
  }
}
