/** A job exists once its row is committed, although the engine hasn't seen it yet. This finds such jobs, and waits for them. */

import type { JobView } from "../../api/contract/job-views.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import { decodeValue } from "../../core/values/encoded-value.ts";
import { type Registration, taskOf } from "../../engine/commands/registration.ts";
import { databaseTimeoutMs } from "../../host/outbox/outbox-reader.ts";
import { parseRow, type RowContext } from "../../host/outbox/outbox-rows.ts";
import type { Database } from "../../postgres/database.ts";
import { type FoundRow, type RowRange, readWaitingRange, searchOutbox } from "../../postgres/tables/outbox-table.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { withLinkedSignal } from "../../system/link-signals.ts";
import { systemClock } from "../../system/system.ts";
import { sleep } from "../../system/waiting.ts";

interface QueuedJobsDeps extends RowContext {
  readonly schema: string;
  /** Rejects with `KRON_STORE_FAILED`. */
  readonly query: <Result>(read: (database: Database) => Promise<Result>) => Promise<Result>;
  /** Resolves once a leader has responded, and rejects as any call does without one. */
  readonly reachLeader: () => Promise<unknown>;
}

export interface PickupOptions {
  /** Without an ID, waits for every row. */
  readonly id?: string | undefined;
  /** With Infinity, also waits out a full backlog. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

type QueuedJob = FoundRow & { readonly timer: Registration };

/** The interval between checks, which doubles. */
const minCheckMs = 5;
const maxCheckMs = 320;
/** A search may read the whole table, so any more calls than this take turns. */
const searchesPerCheck = 10;

export class QueuedJobs {
  readonly #deps: QueuedJobsDeps;
  readonly #clock = systemClock();
  #lastRead: Promise<unknown> = Promise.resolve();
  /** A read that has yet to start, so more calls can share it. */
  #nextRead: Promise<RowRange | undefined> | undefined;
  #nextCheck: Promise<void> | undefined;
  #reachingLeader: Promise<unknown> | undefined;
  #waitingCount = 0;

  constructor(deps: QueuedJobsDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves once the rows that are committed by now have been picked up. If they stop moving, or time runs out, it
   * rejects with `KRON_DEADLINE` for an `id`, and otherwise resolves, so that a full backlog can still be cleared.
   */
  waitForPickup(options: PickupOptions): Promise<void> {
    return withLinkedSignal([options.signal], (signal) => {
      signal.throwIfAborted();
      return new Promise((resolve, reject) => {
        // An abort doesn't wait for the database or a leader to respond.
        signal.addEventListener("abort", () => reject(signal.reason));
        this.#watch(options, this.#waitingCount++)
          .finally(() => this.#waitingCount--)
          .then(resolve, reject);
      });
    });
  }

  async #watch({ id, timeoutMs, signal }: PickupOptions, firstTurn: number): Promise<void> {
    const clock = this.#clock;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    let range = await this.#readRange();
    let last = range?.last ?? 0;
    let turn = firstTurn;
    let moved: { readonly first: number; readonly atMs: number } | undefined;

    for (
      let waitMs = minCheckMs;
      range !== undefined && range.first <= last;
      waitMs = Math.min(2 * waitMs, maxCheckMs)
    ) {
      // Rows usually leave within moments, and searching for one is slower than watching the oldest.
      if (waitMs === maxCheckMs) {
        // Nothing moves during a failover, so only count the time with a leader.
        if (moved?.first !== range.first) {
          await this.#reachLeader();
          moved = { first: range.first, atMs: clock.monotonicMs() };
        }

        const stalledAtMs = Number.isFinite(timeoutMs) ? moved.atMs + databaseTimeoutMs : deadlineMs;
        const isOver = clock.monotonicMs() >= Math.min(deadlineMs, stalledAtMs);
        const hasTurn = turn++ % Math.ceil(this.#waitingCount / searchesPerCheck) === 0;
        if (id !== undefined && (hasTurn || isOver)) {
          const job = await this.#find(id, last);
          if (job === undefined || job.error !== undefined) return;
          if (isOver) throw stillQueuedError(id);
          last = job.id;
        }
        if (isOver) return;
      }

      await (waitMs === maxCheckMs ? this.#waitForCheck() : sleep(clock, waitMs));
      signal?.throwIfAborted();
      range = await this.#readRange();
    }
  }

  /** Wakes the calls together, so that they share a read. */
  #waitForCheck(): Promise<void> {
    this.#nextCheck ??= sleep(this.#clock, maxCheckMs).then(() => {
      this.#nextCheck = undefined;
    });
    return this.#nextCheck;
  }

  #reachLeader(): Promise<unknown> {
    this.#reachingLeader ??= this.#deps.reachLeader().finally(() => {
      this.#reachingLeader = undefined;
    });
    return this.#reachingLeader;
  }

  /** Describes a job from its row, which doesn't have its task's defaults. One that was rejected is dead. */
  async get(id: string): Promise<JobView | null> {
    const job = await this.#find(id, Number.MAX_SAFE_INTEGER);
    return job !== undefined && isOneShot(job.timer.definition)
      ? toJobView(job, this.#deps.settings.clock.nowMs())
      : null;
  }

  /** Returns an ID's newest row, up to `maxRowId`. */
  #find(id: string, maxRowId: number): Promise<QueuedJob | undefined> {
    return this.#deps.query(async (database) => {
      for await (const row of searchOutbox(database, this.#deps.schema, splitScopedId(id).name, maxRowId)) {
        const parsed = parseRow(this.#deps, row);
        if ("timer" in parsed && parsed.timer.id === id) return { ...row, timer: parsed.timer };
      }
      return undefined;
    });
  }

  /** A read that's already in progress may have missed the latest rows. */
  #readRange(): Promise<RowRange | undefined> {
    this.#nextRead ??= this.#lastRead.then(() => {
      this.#nextRead = undefined;
      return this.#deps.query((database) => readWaitingRange(database, this.#deps.schema));
    });
    this.#lastRead = this.#nextRead.catch(() => undefined);
    return this.#nextRead;
  }
}

function toJobView({ timer, error, ageMs }: QueuedJob, nowMs: number): JobView {
  const { definition, atMs, requestedAtMs, group, tags = [] } = timer;
  const { schedule, retry, priority = 0 } = definition;
  const dueAtMs = atMs ?? requestedAtMs + (schedule.kind === "after" ? schedule.afterMs : 0);
  const { tenant, name: id } = splitScopedId(timer.id);

  const job = {
    id,
    tenant,
    task: taskOf(definition) as string,
    payload: decodeValue(timer.payload),
    attempts: 0,
    maxAttempts: retry.maxAttempts,
    failures: [],
    priority,
    ...(group !== undefined && { group }),
    tags,
    isPaused: false,
    isCancelling: false,
    createdAtMs: nowMs - ageMs,
  };
  if (error !== undefined) return { ...job, state: "dead", error: { name: "KronError", message: error } };
  return {
    ...job,
    state: dueAtMs > nowMs ? "scheduled" : "waiting",
    dueAtMs,
    delayedBy: "no worker has picked it up yet",
  };
}

function stillQueuedError(id: string): KronError {
  return new KronError("KRON_DEADLINE", `${quote(splitScopedId(id).name)} is still waiting in the outbox`, {
    hint: "Try again later. If the backlog is full, `kron health` says so",
  });
}
