/**
 * Routes due work to the processes that can execute it. Tasks can go to this runtime, attached apps, or workers, and callbacks to the apps
 * that registered them. Each group of such callbacks has a queue, just like a task (see `callback-groups.ts`).
 */

import type { Tenant } from "../../core/model/ids.ts";
import { Kind, type RunClaimed } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import type { State } from "../../core/state/state.ts";
import type { Runner } from "../../ports.ts";
import type { App, Apps } from "../execution/apps.ts";
import type { LogWriter, Settle } from "../log-writer.ts";
import { DueRunQueue } from "./run-lists.ts";
import type { TaskLimits } from "./task-limits.ts";
import { type TaskFilter, TaskQueues, type WaitingTask } from "./task-queues.ts";

/** The process that will execute an attempt. `settle` is called with the outcome of its start record. */
export interface Executor {
  /** The worker's number, or 0 for this runtime. */
  readonly worker: number;
  readonly settle?: Settle;
}

/** A worker's request for one attempt. */
export interface TaskRequest extends TaskFilter, Executor {}

/** Holds the timers and runs that a worker or attached app can execute. */
export class TaskRouter {
  /** The work that's waiting for a worker. */
  readonly waiting: TaskQueues;
  readonly limits: TaskLimits;
  readonly #state: State;
  readonly #signals: TaskSignals;
  readonly #runner: Runner;
  readonly #apps: Apps;
  readonly #retries = new DueRunQueue();

  constructor(state: State, signals: TaskSignals, runner: Runner, limits: TaskLimits, apps: Apps) {
    this.#apps = apps;
    this.limits = limits;
    this.#state = state;
    this.#signals = signals;
    this.#runner = runner;
    this.waiting = new TaskQueues((waiting) => signals.waiting(waiting));
  }

  /** The queues that this process takes work from: its tasks, and the callback groups that it shares with apps. */
  get localQueues(): readonly string[] {
    const tasks = this.#runner.tasks ?? [];
    return this.#apps.sharedQueues.length === 0 ? tasks : [...tasks, ...this.#apps.sharedQueues];
  }

  /** Returns the queue for the timer's due work, or undefined if only this process can execute it. */
  queueOf(timerIndex: number): string | undefined {
    const group = this.#apps.groupOf(timerIndex);
    if (group === undefined) return this.taskOf(timerIndex);
    return this.#runner.canRun(timerIndex) ? group.sharedQueue : group.queue;
  }

  /** Whether this process or an attached app has a handler for the task. */
  hasHandler(task: string): boolean {
    return this.#runner.tasks?.includes(task) === true || this.#apps.ready.some(({ tasks }) => tasks.has(task));
  }

  /** Returns a filter for the work that an app can start right now. */
  filterOf({ queues, worker }: App): TaskFilter {
    return { tasks: this.limits.filterStartable(queues, worker), scope: undefined };
  }

  /** Returns the timer's task, or undefined for any other target. */
  taskOf(timerIndex: number): string | undefined {
    const { definitions } = this.#state;
    if (!definitions.hasTasks) return undefined;
    const { target } = this.#state.definitionOf(timerIndex);
    return target.kind === "task" ? target.task : undefined;
  }

  /** Whether this runtime can start the timer's runs without consulting any limit or app. */
  canStartLocally(timerIndex: number): boolean {
    const task = this.taskOf(timerIndex);
    return task !== undefined && this.canStartTaskLocally(task);
  }

  /** Like `canStartLocally`, for a task. */
  canStartTaskLocally(task: string): boolean {
    return this.isUnrestricted && this.hasHandler(task);
  }

  /** Whether no task has a limit and no app is accepting runs. Prefetching requires this. */
  get isUnrestricted(): boolean {
    return !this.limits.hasLimits && !this.#apps.isActive;
  }

  /** Returns the tasks of this runtime, its apps, and all live workers. */
  knownTasks(): ReadonlySet<string> {
    const known = new Set([
      ...(this.#runner.tasks ?? []),
      ...this.#apps.ready.flatMap(({ tasks }) => [...tasks.keys()]),
    ]);
    for (const { isLost, tasks } of this.#state.workers.values()) {
      if (!isLost) for (const task of tasks) known.add(task);
    }
    return known;
  }

  /** Whether this runtime, an app, or a live worker has the task. With `tenant`, other tenants' workers don't count. */
  hasProcessFor(task: string, tenant?: Tenant): boolean {
    return this.hasHandler(task) || this.#state.workers.withTask(task, tenant).next().done === false;
  }

  /** Whether no process has the timer's task, and no worker could provide it because this runtime doesn't accept workers. */
  isOrphaned(timerIndex: number): boolean {
    if (this.#signals.hasWorkers) return false;
    const task = this.taskOf(timerIndex);
    return task !== undefined && !this.hasHandler(task);
  }

  /** Returns the due time of the oldest work that this runtime can start, capped at `nowMs`, or Infinity if there's none. */
  localDueMs(nowMs: number): number {
    // This is called for every run, and most runtimes have no tasks.
    if (this.waiting.size === 0) return Number.POSITIVE_INFINITY;
    const dueMs = this.waiting.firstDueMs(this.limits.filterStartable(this.localQueues, 0));
    // Anything queued has already fallen due, even if the clock has been set back since.
    return dueMs === Number.POSITIVE_INFINITY ? dueMs : Math.min(dueMs, nowMs);
  }

  /** Whether there's queued work that the worker can start. */
  hasWorkFor({ tasks, scope, worker }: TaskRequest): boolean {
    return this.waiting.has({ tasks: this.limits.filterStartable(tasks, worker), scope });
  }

  /** Proposes the start of an attempt. `run` 0 refers to the run created by the preceding record. */
  propose(
    logWriter: LogWriter,
    timerIndex: number,
    run: number,
    attempt: number,
    { worker, settle }: Executor,
    waitedFor = 0,
  ): void {
    const start = this.limits.hasLimits ? this.limits.reserveStart(this.taskOf(timerIndex) ?? "", worker) : undefined;
    const rateWindowMs = start?.windowMs ?? 0;
    let record: RunClaimed = [Kind.RUN_CLAIMED, run, attempt, worker];
    if (waitedFor !== 0) record = [Kind.RUN_CLAIMED, run, attempt, worker, rateWindowMs, waitedFor];
    else if (rateWindowMs !== 0) record = [Kind.RUN_CLAIMED, run, attempt, worker, rateWindowMs];
    if (start === undefined) {
      logWriter.propose(record, settle);
      return;
    }
    logWriter.propose(record, (outcome, error) => {
      start.settled(outcome?.kind === "run" ? outcome : undefined);
      settle?.(outcome, error);
    });
  }

  /** Returns the monotonic time at which a rate limit next lifts for a task with queued work, or Infinity if none is rate-limited. */
  nextRateLimitMs(monotonicMs: number): number {
    let nextMs = Number.POSITIVE_INFINITY;
    if (this.waiting.size === 0 || !this.limits.hasLimits) return nextMs;
    for (const [task, freeAtMs] of this.limits.tasks()) {
      if (freeAtMs > monotonicMs && this.waiting.firstDueMs([task]) < Number.POSITIVE_INFINITY) {
        nextMs = Math.min(nextMs, freeAtMs);
      }
    }
    return nextMs;
  }

  /** Announces work to workers again, in case a limit was holding it back. */
  reannounce(monotonicMs: number): void {
    if (this.waiting.size === 0 || !this.#signals.hasWorkers || !this.limits.hasLimits) return;
    for (const [task, freeAtMs] of this.limits.tasks()) if (freeAtMs <= monotonicMs) this.waiting.reannounce(task);
  }

  /** Returns when the next retry is due. */
  nextRetryMs(): number {
    return this.#retries.peekDueMs();
  }

  /** Queues a timer's due occurrence. */
  offerTimer(timerIndex: number, dueMs: number): void {
    const task = this.queueOf(timerIndex);
    const { timers } = this.#state;
    if (task !== undefined)
      this.waiting.addTimer(timerIndex, task, timers.tenantOf(timerIndex), dueMs, timers.revision.get(timerIndex));
  }

  /** Queues a run's next attempt, which must be allowed to start. Returns false if the run isn't routed through a queue. */
  offerRun(run: Run): boolean {
    const task = this.queueOf(run.timerIndex);
    if (task === undefined) return false;
    const { timers } = this.#state;
    const dueMs = run.retryAtMs || run.scheduledAtMs;
    const rank = run.isManual ? run.id : timers.revision.get(run.timerIndex);
    this.waiting.addRun(run, task, timers.tenantOf(run.timerIndex), dueMs, rank);
    return true;
  }

  /** Queues a waiting run right away, if none of its timer's other runs could delay it. */
  offerIfUnblocked(run: Run): boolean {
    if (!this.#state.definitions.hasTasks && !this.#apps.isActive) return false;
    const definition = this.#state.definitionOf(run.timerIndex);
    return definition.overlap === "allow" && definition.concurrency === 0 && this.offerRun(run);
  }

  /** Holds a retrying run until its backoff ends. Returns false if the run isn't routed through a queue. */
  addRetry(run: Run): boolean {
    if (this.queueOf(run.timerIndex) === undefined) return false;
    this.#retries.add(run);
    return true;
  }

  /** Removes and returns a run whose retry is due. */
  takeRetry(nowMs: number): Run | undefined {
    return this.#retries.takeDue(nowMs);
  }

  /** Removes a run that has started, has finished, or has to wait. */
  drop(run: Run): void {
    this.#retries.drop(run);
    this.waiting.dropRun(run);
  }
}

// Relays engine changes to the worker and app APIs. It outlives any one scheduler.

const noop = (): void => undefined;

/** Each signal has a single listener. A listener must not change anything synchronously, because the engine may be mid-update. */
export class TaskSignals {
  /** An item was queued for a worker. */
  waiting: (waiting: WaitingTask) => void = noop;

  /** Whether this runtime accepts workers. */
  get hasWorkers(): boolean {
    return this.waiting !== noop;
  }

  /** One of the worker's leases expired. The worker counts as gone, even though a suspended process keeps its connections open. */
  onUnresponsive: (worker: number) => void = noop;
  /** Another engine is now the leader. */
  onStepDown: () => void = noop;
}
