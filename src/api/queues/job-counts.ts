/**
 * Counts jobs by task, tenant, and state, so that reading a queue's counts doesn't depend on how many jobs it has.
 *
 * A runtime builds the counters in the background when it starts, and from then on, only the timers that change are
 * recounted. Pending jobs sit in sets ordered by due time, which gives the oldest waiting job, and lets a read find the
 * jobs that have come due since the last one.
 */

import { type Tenant, tenantOf } from "../../core/model/ids.ts";
import type { FinishedRun, HistorySource } from "../../core/model/runs/history.ts";
import { TimedSet } from "../../core/plan/due-queue.ts";
import { queueKey } from "../../core/policy/queue.ts";
import { byteColumn, wordColumn } from "../../core/state/column.ts";
import type { State } from "../../core/state/state.ts";
import { isFinishedState, statusOf } from "../../core/views/timer-status.ts";
import { lastRowsOf } from "../../engine/retention/evicted-timers.ts";
import { inMicrotask } from "../../primitives/microtask.ts";
import { yieldToEventLoop } from "../../system/system.ts";
import { scanTimers } from "../handlers/scan-timers.ts";
import { ErrorTally } from "./error-tally.ts";

/** The states that are counted. */
const phases = ["waiting", "scheduled", "retrying", "running", "blocked", "paused", "dead"] as const;

/** The counters for one tenant's jobs of one task. */
export class TaskCounts {
  readonly task: string;
  readonly tenant: Tenant;
  /** Timer indexes by due time. */
  readonly waiting = new TimedSet<number>();
  readonly scheduled = new TimedSet<number>();
  readonly retrying = new TimedSet<number>();
  /** Attempts, not timers. */
  running = 0;
  blocked = 0;
  /** Dead jobs that are still in memory, and those that have been evicted to the history. */
  dead = 0;
  evictedDead = 0;
  /** The timers that are counted here, in any phase. */
  timerCount = 0;

  constructor(task: string, tenant: Tenant) {
    this.task = task;
    this.tenant = tenant;
  }
}

/**
 * One tenant's evicted jobs of one task that died, or were missed for the same reason. `task` is undefined for other
 * targets.
 */
export interface EvictedFailures {
  readonly tenant: Tenant;
  readonly task: string | undefined;
  readonly reason: "dead" | "late" | "orphaned";
  /** When the newest one finished. */
  readonly lastAtMs: number;
  /** When the oldest one died, or was due if it was missed. */
  sinceMs: number;
  count: number;
  readonly errors: ErrorTally;
}

/** Changed timers are recounted in batches of this size, which bounds the work that's left for a read. */
const batchSize = 1_024;

const instances = new WeakMap<State, JobCounts>();

/** Returns a state's counters, creating them on the first call. */
export function jobCountsOf(state: State): JobCounts {
  const counts = instances.get(state) ?? new JobCounts(state);
  instances.set(state, counts);
  return counts;
}

/** A state's job counters. */
export class JobCounts {
  /** As of the last `read`. */
  evictedFailures: readonly EvictedFailures[] = [];
  readonly #state: State;
  /** Keyed by tenant and task. */
  readonly #byTask = new Map<string, TaskCounts>();
  /** These describe how each timer is currently counted, by timer index. */
  readonly #counters: (TaskCounts | undefined)[] = [];
  readonly #phases = byteColumn();
  /** Its handle in the phase's `TimedSet`, or its number of attempts if it's running. */
  readonly #details = wordColumn();
  readonly #isStale = byteColumn();
  #stale: number[] = [];
  readonly #initialCount: Promise<void>;
  /** The tombstones' `failedRevision` when `evictedDead` was last counted. */
  #failedRevision: number | undefined;
  #evictedCount: Promise<void> = Promise.resolve();

  constructor(state: State) {
    this.#state = state;
    state.changes.observer = (timerIndex) => this.#markStale(timerIndex);
    this.#initialCount = this.#countAll();
  }

  /**
   * Returns the counters as of `nowMs()`, for every task that has unfinished or dead jobs. Read them before the next
   * `await`.
   */
  async read(history: HistorySource, nowMs: () => number): Promise<readonly TaskCounts[]> {
    await this.#initialCount;
    await this.#countEvicted(history);
    this.#recountStale();

    const atMs = nowMs();
    for (const [key, counts] of this.#byTask) {
      if (counts.timerCount + counts.evictedDead === 0) this.#byTask.delete(key);
      this.#promote(counts, counts.scheduled, atMs);
      this.#promote(counts, counts.retrying, atMs);
    }
    return [...this.#byTask.values()];
  }

  #markStale(timerIndex: number): void {
    if (this.#isStale.get(timerIndex) === 1) return;
    this.#isStale.set(timerIndex, 1);
    // Deferred, because the entry is still being applied.
    if (this.#stale.push(timerIndex) === batchSize) inMicrotask(() => this.#recountStale());
  }

  #recountStale(): void {
    for (const timerIndex of this.#stale) {
      this.#isStale.set(timerIndex, 0);
      this.#recount(timerIndex);
    }
    this.#stale = [];
  }

  async #countAll(): Promise<void> {
    if (!this.#state.definitions.hasTasks) return;
    // Let the runtime finish starting first.
    if (this.#state.timers.indexCount > batchSize) await yieldToEventLoop();
    await scanTimers(this.#state, (timerIndex) => this.#recount(timerIndex), { isCheap: true });
  }

  #recount(timerIndex: number): void {
    this.#remove(timerIndex);

    const state = this.#state;
    const { timers } = state;
    if (!timers.has(timerIndex)) return;
    const { target } = state.definitionOf(timerIndex);
    if (target.kind !== "task") return;

    const [phase, dueMs] = statusOf(state, timerIndex, state.atMs);
    if ((phase !== "dead" && isFinishedState(phase)) || (phase === "scheduled" && dueMs === 0)) return;

    const counts = this.#countsOf(target.task, timers.tenantOf(timerIndex));
    // Fill the gaps, because V8 stores a sparse array as a hash table.
    while (this.#counters.length < timerIndex) this.#counters.push(undefined);
    this.#counters[timerIndex] = counts;
    this.#phases.set(timerIndex, phases.indexOf(phase));

    counts.timerCount += 1;
    if (phase === "dead" || phase === "blocked") counts[phase] += 1;
    else if (phase === "running") {
      this.#details.set(timerIndex, timers.runningRuns.get(timerIndex));
      counts.running += this.#details.get(timerIndex);
    } else if (phase !== "paused") this.#details.set(timerIndex, counts[phase].add(timerIndex, dueMs));
  }

  #remove(timerIndex: number): void {
    const counts = this.#counters[timerIndex];
    if (counts === undefined) return;

    const phase = phases[this.#phases.get(timerIndex)] as (typeof phases)[number];
    this.#counters[timerIndex] = undefined;
    counts.timerCount -= 1;
    if (phase === "dead" || phase === "blocked") counts[phase] -= 1;
    else if (phase === "running") counts.running -= this.#details.get(timerIndex);
    else if (phase !== "paused") counts[phase].remove(this.#details.get(timerIndex));
  }

  /** Moves the jobs that have come due from `pending` to `waiting`. */
  #promote({ waiting }: TaskCounts, pending: TimedSet<number>, nowMs: number): void {
    for (let dueMs = pending.peekDueMs(); dueMs <= nowMs; dueMs = pending.peekDueMs()) {
      const timerIndex = pending.takeDue(nowMs) as number;
      this.#phases.set(timerIndex, phases.indexOf("waiting"));
      this.#details.set(timerIndex, waiting.add(timerIndex, dueMs));
    }
  }

  /** A tombstone doesn't know its task, so evicted dead and missed jobs are counted from the history. */
  #countEvicted(history: HistorySource): Promise<void> {
    const count = async (): Promise<void> => {
      const { tombstones, timers } = this.#state;
      const { failedRevision } = tombstones;
      if (failedRevision === this.#failedRevision) return;

      const found = new Map<string, EvictedFailures>();
      for await (const rows of lastRowsOf(this.#state, history, ["dead", "missed"], {})) {
        for (const [row] of rows) if (timers.indexOf(row.timerId) === undefined) addFailure(found, row);
      }
      this.evictedFailures = [...found.values()];

      for (const counts of this.#byTask.values()) counts.evictedDead = 0;
      for (const { task, tenant, reason, count } of this.evictedFailures) {
        if (task !== undefined && reason === "dead") this.#countsOf(task, tenant).evictedDead = count;
      }

      this.#failedRevision = failedRevision;
    };

    this.#evictedCount = this.#evictedCount.then(count, count);
    return this.#evictedCount;
  }

  #countsOf(task: string, tenant: Tenant): TaskCounts {
    const key = queueKey(tenant, task);
    let counts = this.#byTask.get(key);
    if (counts === undefined) {
      counts = new TaskCounts(task, tenant);
      this.#byTask.set(key, counts);
    }
    return counts;
  }
}

/** Counts an evicted job by its last row. Rows must be added newest first. */
function addFailure(found: Map<string, EvictedFailures>, row: FinishedRun): void {
  const { task, finishedAtMs } = row;
  const reason = row.outcome === "MISSED" ? row.detail?.reason : "dead";
  if (reason !== "dead" && reason !== "late" && reason !== "orphaned") return;
  if (task === undefined && row.definition?.notification !== undefined) return;

  const tenant = tenantOf(row.timerId);
  const key = `${reason} ${queueKey(tenant, task ?? "")}`;
  const failures = found.get(key) ?? {
    tenant,
    task,
    reason,
    lastAtMs: finishedAtMs,
    sinceMs: finishedAtMs,
    count: 0,
    errors: new ErrorTally(),
  };

  failures.count += 1;
  if (!failures.errors.isPartial) failures.errors.add(row.detail?.failures?.at(-1)?.error);
  failures.sinceMs = Math.min(failures.sinceMs, reason === "dead" ? finishedAtMs : row.scheduledAtMs);
  found.set(key, failures);
}
