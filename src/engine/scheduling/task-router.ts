/**
 * Offers due work to the processes that can execute it: that of tasks to this runtime, applications and workers, and that of callbacks which
 * applications have. A group of such callbacks has a queue as a task does, see `callback-groups.ts`.
 */

import type { Tenant } from "../../core/model/ids.ts";
import { Kind, type RunClaimed } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import type { State } from "../../core/state/state.ts";
import type { Runner } from "../../ports.ts";
import type { App, Apps } from "../execution/apps.ts";
import type { Ledger, Settle } from "../log-writer.ts";
import { RunRetries } from "./run-lists.ts";
import type { TaskLimits } from "./task-limits.ts";
import { type TaskFilter, TaskQueues, type WaitingTask } from "./task-queues.ts";

/** Who begins an attempt. `settle` is called with the outcome of the record that starts it. */
export interface TaskTaker {
  /** The worker's number; 0 for this runtime. */
  readonly worker: number;
  readonly settle?: Settle;
}

/** A request for one attempt. */
export interface TaskRequest extends TaskFilter, TaskTaker {}

/** Timers and runs that a worker or an application may execute. */
export class TaskOffers {
  /** The work that waits for a worker. */
  readonly waiting: TaskQueues;
  readonly limits: TaskLimits;
  readonly #state: State;
  readonly #signals: TaskSignals;
  readonly #runner: Runner;
  readonly #apps: Apps;
  readonly #retries = new RunRetries();

  constructor(state: State, signals: TaskSignals, runner: Runner, limits: TaskLimits, apps: Apps) {
    this.#apps = apps;
    this.limits = limits;
    this.#state = state;
    this.#signals = signals;
    this.#runner = runner;
    this.waiting = new TaskQueues((waiting) => signals.waiting(waiting));
  }

  /** The queues from which this process takes work: its tasks, and the groups of callbacks that it shares with applications. */
  get ownQueues(): readonly string[] {
    const tasks = this.#runner.tasks ?? [];
    return this.#apps.sharedQueues.length === 0 ? tasks : [...tasks, ...this.#apps.sharedQueues];
  }

  /** The queue in which due work of the timer in a slot waits; undefined if only this process can execute it. */
  queueOf(slot: number): string | undefined {
    const group = this.#apps.groupOf(slot);
    if (group === undefined) return this.taskOf(slot);
    return this.#runner.canRun(slot) ? group.sharedQueue : group.queue;
  }

  /** Whether this process or an application has the task. */
  hasFunction(task: string): boolean {
    return this.#runner.tasks?.includes(task) === true || this.#apps.ready.some(({ tasks }) => tasks.has(task));
  }

  /** The waiting work that an application may begin. */
  filterOf({ queues, worker }: App): TaskFilter {
    return { tasks: this.limits.open(queues, worker), scope: undefined };
  }

  /** The task of the timer in a slot; undefined for any other target. */
  taskOf(slot: number): string | undefined {
    const { definitions } = this.#state;
    if (!definitions.hasTasks) return undefined;
    const { target } = this.#state.definitionOf(slot);
    return target.kind === "task" ? target.task : undefined;
  }

  /** Whether this runtime can begin runs of the timer in a slot, and no limit or application has a say. */
  isOwn(slot: number): boolean {
    const task = this.taskOf(slot);
    return task !== undefined && this.isOwnTask(task);
  }

  /** The same for the runs of a task. */
  isOwnTask(task: string): boolean {
    return this.isUnrestricted && this.hasFunction(task);
  }

  /** Whether no task has a limit, and no application takes runs. Only then may runs be started ahead. */
  get isUnrestricted(): boolean {
    return !this.limits.isUsed && !this.#apps.isUsed;
  }

  /** The tasks of this runtime, of applications, and of workers that are alive. */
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

  /** Whether this runtime, an application or a worker that is alive has the task. With `tenant`, workers of other tenants do not count. */
  hasProcessFor(task: string, tenant?: Tenant): boolean {
    return this.hasFunction(task) || this.#state.workers.withTask(task, tenant).next().done === false;
  }

  /** Whether no process has the timer's task, and none can bring it because workers are not accepted. */
  isOrphaned(slot: number): boolean {
    if (this.#signals.hasWorkers) return false;
    const task = this.taskOf(slot);
    return task !== undefined && !this.hasFunction(task);
  }

  /** Since when work waits that this runtime may begin, at most `nowMs`; Infinity if there is none. */
  ownDueMs(nowMs: number): number {
    // This is called for each run, and most runtimes have no tasks.
    if (this.waiting.size === 0) return Number.POSITIVE_INFINITY;
    const dueMs = this.waiting.firstDueMs(this.limits.open(this.ownQueues, 0));
    // All of it was due once, also if the clock has been set back since.
    return dueMs === Number.POSITIVE_INFINITY ? dueMs : Math.min(dueMs, nowMs);
  }

  /** Whether there is waiting work that a worker may begin. */
  hasFor({ tasks, scope, worker }: TaskRequest): boolean {
    return this.waiting.has({ tasks: this.limits.open(tasks, worker), scope });
  }

  /** Proposes the start of an attempt for the timer in a slot. `run` 0: the run that the record before makes. */
  propose(
    ledger: Ledger,
    slot: number,
    run: number,
    attempt: number,
    { worker, settle }: TaskTaker,
    waitedFor = 0,
  ): void {
    const start = this.limits.isUsed ? this.limits.begin(this.taskOf(slot) ?? "", worker) : undefined;
    const countsMs = start?.countsMs ?? 0;
    let record: RunClaimed = [Kind.RUN_CLAIMED, run, attempt, worker];
    if (waitedFor !== 0) record = [Kind.RUN_CLAIMED, run, attempt, worker, countsMs, waitedFor];
    else if (countsMs !== 0) record = [Kind.RUN_CLAIMED, run, attempt, worker, countsMs];
    if (start === undefined) {
      ledger.propose(record, settle);
      return;
    }
    ledger.propose(record, (outcome, error) => {
      start.settled(outcome?.kind === "run" ? outcome : undefined);
      settle?.(outcome, error);
    });
  }

  /** When the next task that has waiting work may begin a run again by its rate, on the monotonic clock; Infinity if no rate delays any. */
  nextFreeMs(monotonicMs: number): number {
    let nextMs = Number.POSITIVE_INFINITY;
    if (this.waiting.size === 0 || !this.limits.isUsed) return nextMs;
    for (const [task, freeAtMs] of this.limits.tasks()) {
      if (freeAtMs > monotonicMs && this.waiting.firstDueMs([task]) < Number.POSITIVE_INFINITY) {
        nextMs = Math.min(nextMs, freeAtMs);
      }
    }
    return nextMs;
  }

  /** Offers work to workers again that limits may have delayed. */
  remind(monotonicMs: number): void {
    if (this.waiting.size === 0 || !this.#signals.hasWorkers || !this.limits.isUsed) return;
    for (const [task, freeAtMs] of this.limits.tasks()) if (freeAtMs <= monotonicMs) this.waiting.remind(task);
  }

  /** When the next retry is due. */
  nextRetryMs(): number {
    return this.#retries.peekDueMs();
  }

  /** Offers the due occurrence of a timer. */
  offerTimer(slot: number, dueMs: number): void {
    const task = this.queueOf(slot);
    const { timers } = this.#state;
    if (task !== undefined) this.waiting.addTimer(slot, task, timers.tenantOf(slot), dueMs, timers.revision.get(slot));
  }

  /** Offers the next attempt of a run, which may begin; false if it is not for workers. */
  offerRun(run: Run): boolean {
    const task = this.queueOf(run.slot);
    if (task === undefined) return false;
    const { timers } = this.#state;
    const dueMs = run.retryAtMs || run.scheduledAtMs;
    const rank = run.isManual ? run.id : timers.revision.get(run.slot);
    this.waiting.addRun(run, task, timers.tenantOf(run.slot), dueMs, rank);
    return true;
  }

  /** Offers a run at once that waits for its first attempt, if no other run of its timer can delay it. */
  offerFree(run: Run): boolean {
    if (!this.#state.definitions.hasTasks && !this.#apps.isUsed) return false;
    const definition = this.#state.definitionOf(run.slot);
    return definition.overlap === "allow" && definition.concurrency === 0 && this.offerRun(run);
  }

  /** Takes a run between two attempts; false if it is not for workers. */
  addRetry(run: Run): boolean {
    if (this.queueOf(run.slot) === undefined) return false;
    this.#retries.add(run);
    return true;
  }

  /** Removes and returns a run whose next attempt is due. */
  takeRetry(nowMs: number): Run | undefined {
    return this.#retries.takeDue(nowMs);
  }

  /** The run has begun or ended, or must wait. */
  drop(run: Run): void {
    this.#retries.drop(run);
    this.waiting.dropRun(run);
  }
}

// Passes changes in the engine to the APIs for workers and applications. It survives changes of the scheduler.

const nobody = (): void => undefined;

/** One listener for each signal. A listener must not change anything at once, as the engine may be in the middle of its work. */
export class TaskSignals {
  /** An item starts to wait for a worker. */
  waiting: (waiting: WaitingTask) => void = nobody;

  /** Whether workers are accepted. */
  get hasWorkers(): boolean {
    return this.waiting !== nobody;
  }

  /** A lease of the worker has expired. The worker counts as gone, although a frozen process keeps its connections. */
  silent: (worker: number) => void = nobody;
  /** Another engine leads now. */
  yielding: () => void = nobody;
}
