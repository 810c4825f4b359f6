/**
 * Works out where due work belongs: its queue, its group, and its **route**, which identifies the executors that can
 * run it.
 *
 * A task's route is its name. Other routes start with a null character, which no task name can: those for the callbacks
 * that attached apps have (see `callback-groups.ts`), `localRoute`, and `slotlessRoute`. All but the last share one
 * unnamed queue.
 */

import type { GroupAddress } from "../../core/model/group.ts";
import type { Tenant, TenantScope } from "../../core/model/ids.ts";
import { bypassesConcurrencyLimit } from "../../core/model/items/item-definition.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { jitterOf } from "../../core/plan/recurrence.ts";
import type { QueuePause, ResolvedQueue } from "../../core/policy/queue.ts";
import type { State } from "../../core/state/state.ts";
import type { Runner } from "../../ports.ts";
import type { AppRegistry } from "../apps/app-registry.ts";
import type { TaskDefaults } from "../commands/task-defaults.ts";
import type { Settle } from "../log-writer.ts";
import type { QueueRegistry } from "../queue-registry.ts";
import { runRankOffset } from "./job-table.ts";

/** The route for modules, commands, HTTP requests, and the callbacks that no app has. */
export const localRoute = "\0local";
/** The route and queue key for notifications that need no slot. See `bypassesConcurrencyLimit`. */
export const slotlessRoute = "\0slotless";

const unnamedQueue: ResolvedQueue = {
  key: localRoute,
  name: "",
  names: [],
  globalConcurrency: 0,
  groupConcurrency: 0,
  isOrdered: false,
  rate: undefined,
  groupRate: undefined,
  pause: undefined,
};
const slotlessQueue: ResolvedQueue = { ...unnamedQueue, key: slotlessRoute };

/** Whether a route is a task's name. */
export function isTaskRoute(route: string): boolean {
  return route.charCodeAt(0) !== 0;
}

/** Whether a task or its queue is paused, or may be once the task's move has been logged. */
export function isHeld({ pause, taskPause, isMoving }: ResolvedQueue): boolean {
  return pause !== undefined || taskPause !== undefined || isMoving === true;
}

export interface LaneAddress extends GroupAddress {
  readonly route: string;
}

/** Something that starts attempts: this process, an attached app, or an HTTP worker's poll. */
export interface Executor {
  /** The worker's number, or 0 for this process. */
  readonly worker: number;
  readonly routes: readonly string[];
  readonly scope?: TenantScope;
  /** Called with the outcome of each of its start records. */
  readonly settle?: Settle;
}

/** An HTTP worker's poll that has just been given a job. */
export interface TakenPoll extends Executor {
  readonly requestId: string | undefined;
}

export interface TaskRouterDeps {
  readonly state: State;
  readonly runner: Runner;
  readonly apps: AppRegistry;
  readonly queues: QueueRegistry;
  readonly defaults: TaskDefaults;
  readonly signals: WorkerSignals;
}

/** Maps items to lanes, and knows which processes have which tasks. */
export class TaskRouter {
  readonly #deps: TaskRouterDeps;
  readonly #state: State;
  /** Cached along with the two lists that it was built from. */
  #local: (Executor & { readonly tasks: unknown; readonly sharedRoutes: unknown }) | undefined;

  constructor(deps: TaskRouterDeps) {
    this.#deps = deps;
    this.#state = deps.state;
  }

  /** This process as an executor. */
  get local(): Executor {
    const { tasks } = this.#deps.runner;
    const { sharedRoutes } = this.#deps.apps;
    if (this.#local === undefined || this.#local.tasks !== tasks || this.#local.sharedRoutes !== sharedRoutes) {
      const routes = [...(tasks ?? []), ...sharedRoutes, localRoute, slotlessRoute];
      this.#local = { worker: 0, routes, tasks, sharedRoutes };
    }
    return this.#local;
  }

  addressOf(itemIndex: number): LaneAddress {
    const { items } = this.#state;
    return {
      route: this.routeOf(itemIndex),
      tenant: items.tenantOf(itemIndex),
      group: items.groups.get(itemIndex),
      isNotification: this.#state.definitionOf(itemIndex).notification !== undefined,
    };
  }

  routeOf(itemIndex: number): string {
    const definition = this.#state.definitionOf(itemIndex);
    if (definition.target.kind === "task") return definition.target.task;

    const callbacks = this.#deps.apps.groupOf(itemIndex);
    if (callbacks === undefined) return bypassesConcurrencyLimit(definition) ? slotlessRoute : localRoute;
    return this.#deps.runner.canRun(itemIndex) ? callbacks.sharedRoute : callbacks.route;
  }

  /** Returns the item's priority, which it may inherit from its task. */
  priorityOf(itemIndex: number): number {
    return this.#deps.defaults.of(itemIndex).definition.priority ?? 0;
  }

  /**
   * Returns where a run's job first stood in line, however often it has been retried since. A job that was evicted in
   * between has lost its rank, so those come first, in the order of their retries.
   */
  firstTurnOf({ id, itemIndex, scheduledAtMs }: Run): { readonly dueMs: number; readonly rank: number } {
    const { state } = this.#deps;
    const dueMs = scheduledAtMs + jitterOf(state, itemIndex, scheduledAtMs);
    return { dueMs, rank: state.items.rank.get(itemIndex) || id + runRankOffset };
  }

  /** Returns the priority that a route's jobs get unless they have their own. */
  defaultPriorityOf(route: string): number {
    return this.#deps.defaults.priorityOf(route);
  }

  queueOf(route: string, tenant: Tenant): ResolvedQueue {
    if (isTaskRoute(route)) return this.#deps.queues.of(route, tenant);
    return route === slotlessRoute ? slotlessQueue : unnamedQueue;
  }

  /** Returns how many slots of its own a queue has in a worker (or this process, for 0), or 0 if it has none. */
  concurrencyOf(queue: ResolvedQueue, worker: number): number {
    return queue.name === "" ? 0 : this.#deps.queues.concurrencyOf(queue, worker);
  }

  /**
   * Returns how many of a task's jobs a worker (or this process, for 0) takes in one call. It's undefined if its
   * handler isn't a batch, which can differ between processes during a deploy.
   */
  batchSizeOf(queue: ResolvedQueue, task: string, worker: number): number | undefined {
    return queue.batch && this.#deps.queues.limitsIn(worker, task)?.batch?.size;
  }

  /** Whether the task's pause, its queue's, or `pauseAll` applies to a tenant's jobs. */
  isPaused(queue: ResolvedQueue, tenant: Tenant): boolean {
    return isHeld(queue) || this.#state.pauses.of(tenant) !== undefined;
  }

  get hasOrderedQueues(): boolean {
    return this.#deps.queues.hasOrdered;
  }

  /** Whether any queue has a paused group. */
  get hasGroupPauses(): boolean {
    return !this.#state.queues.groupPauses.isEmpty;
  }

  /** Returns the pause of an address's group, if it has one. */
  groupPauseOf({ route, tenant, group }: LaneAddress): QueuePause | undefined {
    if (group === undefined || !this.hasGroupPauses) return undefined;
    return this.#state.queues.groupPauses.find(this.queueOf(route, tenant).names, tenant, group);
  }

  isInPausedGroup(itemIndex: number): boolean {
    return this.hasGroupPauses && this.groupPauseOf(this.addressOf(itemIndex)) !== undefined;
  }

  /** Returns the item's task, or undefined for any other target. */
  taskOf(itemIndex: number): string | undefined {
    if (!this.#state.definitions.hasTasks) return undefined;
    const { target } = this.#state.definitionOf(itemIndex);
    return target.kind === "task" ? target.task : undefined;
  }

  /** Whether this process or an attached app has a handler for the task. */
  hasHandler(task: string): boolean {
    const { runner, apps } = this.#deps;
    return runner.tasks?.includes(task) === true || apps.ready.some(({ tasks }) => tasks.has(task));
  }

  /** Returns the tasks of this runtime, its apps, and all live workers. */
  knownTasks(): ReadonlySet<string> {
    const { runner, apps } = this.#deps;
    const known = new Set([...(runner.tasks ?? []), ...apps.ready.flatMap(({ tasks }) => [...tasks.keys()])]);
    for (const { isLost, tasks } of this.#state.workers.values()) {
      if (!isLost) for (const task of tasks) known.add(task);
    }
    return known;
  }

  /** Whether this runtime, an app, or a live worker has the task. With `tenant`, other tenants' workers don't count. */
  hasProcessFor(task: string, tenant?: Tenant): boolean {
    return this.hasHandler(task) || this.#state.workers.hasTask(task, tenant);
  }

  /** Returns the worker numbers of the processes that can run an address's jobs. */
  workersFor({ route, tenant }: LaneAddress): number[] {
    const processes = [this.local, ...this.#deps.apps.ready].filter(({ routes }) => routes.includes(route));
    const workers = Array.from(this.#state.workers.withTask(route, tenant), ({ number }) => number);
    return [...processes.map(({ worker }) => worker), ...workers];
  }

  /**
   * Whether no process has the item's task, and no worker could provide it because this runtime doesn't accept
   * workers.
   */
  isOrphaned(itemIndex: number): boolean {
    if (this.#deps.signals.acceptsWorkers) return false;
    const task = this.taskOf(itemIndex);
    return task !== undefined && !this.hasHandler(task);
  }
}

const noop = (): void => undefined;

/**
 * Relays engine changes to the worker API, and outlives any one scheduler. Each signal has a single listener, which
 * must not change the engine synchronously, because the engine may be mid-update.
 */
export class WorkerSignals {
  /** The task has due jobs that neither this process nor an app has taken. */
  onJobsWaiting: (task: string) => void = noop;

  /**
   * Ends the wait of the longest-waiting poll that serves an address and passes `canStart`, and returns it. The caller
   * must propose one start with its `settle`.
   */
  takePoll: (address: LaneAddress, canStart: (executor: Executor) => boolean) => TakenPoll | undefined = () =>
    undefined;

  /** Whether this runtime accepts workers. */
  get acceptsWorkers(): boolean {
    return this.onJobsWaiting !== noop;
  }

  /**
   * One of the worker's leases expired. The worker counts as gone, even though a suspended process keeps its
   * connections open.
   */
  onUnresponsive: (worker: number) => void = noop;
  /** This engine is no longer the leader. */
  onStepDown: () => void = noop;
}
