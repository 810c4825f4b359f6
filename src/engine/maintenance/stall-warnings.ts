/** Warns about the non-obvious reasons why timers don't run: missing callbacks or tasks, attempts that hog every slot, and misfires. */

import type { Outcome } from "../../core/apply/applied.ts";
import type { Tenant } from "../../core/model/ids.ts";
import { Status } from "../../core/model/outcome.ts";
import { isMissedByChange, Kind, type LogRecord, type RunMissed } from "../../core/model/record.ts";
import { formatRunId } from "../../core/model/run.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import { formatInstant } from "../../core/time/instant.ts";
import type { Logger } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { didYouMean } from "../../primitives/suggest.ts";
import type { EventSink } from "../events/events.ts";
import type { Apps } from "../execution/apps.ts";
import { findDeadlocks, oldestAwaitingSlot } from "../scheduling/delay-reasons.ts";
import type { QueueState, RouteLanes } from "../scheduling/lanes.ts";
import type { OrphanDeadlines } from "../scheduling/orphan-deadlines.ts";
import type { Scheduler } from "../scheduling/scheduler.ts";
import { isTaskRoute, type TaskRouter } from "../scheduling/task-router.ts";

/** Warn when a run has waited this long for a slot. */
const maxSlotWaitMs = 60_000;
/** Warn about a task once its due jobs have had no process for this long, which gives a restarting app time to register. */
const maxTaskWaitMs = 10_000;
/** How many timers to check for callbacks per event loop iteration, which takes about a millisecond. */
const timersPerTurn = 10_000;
/** The maximum number of timers or runs to name in a message. */
const maxNamed = 5;
/** The maximum number of timers per minute to log misfires for. One-time and recurring timers are counted separately. */
const maxLoggedMisfireTimers = 10;

/** The dependencies of `StallWarnings`. */
export interface StallWarningsDeps {
  readonly state: State;
  readonly events: EventSink;
  readonly logger: Logger;
  readonly apps: Apps;
  readonly orphanDeadlines: OrphanDeadlines;
  /** Whether this process or an attached app can execute the timer. */
  readonly canRun: (timerIndex: number) => boolean;
}

/** Runs periodic checks, and reports each problem once until it's resolved. */
export class StallWarnings {
  readonly #deps: StallWarningsDeps;
  #ignoreWaitsBeforeMs = Number.NEGATIVE_INFINITY;
  #hasWarnedAboutSlots = false;
  #deadlocked: ReadonlySet<QueueState> = new Set();
  /** The scan over all timers that's in progress, and whether another must follow. */
  #scan: Generator<void> | undefined;
  #isScanRequested = false;
  /** Tasks already reported as having no process. The value is the affected tenant, or undefined if no process has the task at all. */
  readonly #missingTasks = new Map<string, Tenant | undefined>();
  /** When `check` first found each unreported task without a process. Its jobs may be much older, if it had a backlog. */
  #unservedSinceMs = new Map<string, number>();

  /** The timers whose misfires have been logged, in the most recent minute that had any. */
  #loggedMisfires = { minute: 0, oneShots: new Set<string>(), recurring: new Set<string>() };

  constructor(deps: StallWarningsDeps) {
    this.#deps = deps;
  }

  /** Ignores any waiting before `nowMs`. Call it at startup and after a clock step, when timers may look long overdue. */
  ignoreWaitsBefore(nowMs: number): void {
    this.#ignoreWaitsBeforeMs = nowMs;
    this.#unservedSinceMs.clear();
  }

  /**
   * Checks the next batch of timers for missing callbacks and tasks. Pass `hasOrphanDeadlinePassed` to start a new scan when a timer
   * has gone `orphanAfter` without a handler. Returns whether there's more to do.
   */
  scanForMissingHandlers(router: TaskRouter, hasOrphanDeadlinePassed: boolean): boolean {
    this.#isScanRequested ||= hasOrphanDeadlinePassed;
    if (this.#scan === undefined && this.#isScanRequested) {
      this.#scan = this.#scanTimers(router);
      this.#isScanRequested = false;
    }
    if (this.#scan?.next().done === true) this.#scan = undefined;
    return this.#scan !== undefined || this.#isScanRequested;
  }

  *#scanTimers(router: TaskRouter): Generator<void> {
    const { state, canRun } = this.#deps;
    const { timers } = state;
    const ids: string[] = [];
    const tasks = new Map<string, number>();
    let count = 0;
    let hasOneShot = false;
    /** The last task in this batch that's known to have a handler. Its timers aren't counted. */
    let handledTask: string | undefined;
    for (let timerIndex = 0; timerIndex < timers.indexCount; timerIndex++) {
      if (timerIndex > 0 && timerIndex % timersPerTurn === 0) {
        yield;
        handledTask = undefined;
      }
      if (timers.status.get(timerIndex) !== Status.ACTIVE) continue;
      const task = router.taskOf(timerIndex);
      if (task !== undefined && task !== handledTask && router.hasHandler(task)) handledTask = task;
      if (task !== undefined && task !== handledTask) tasks.set(task, (tasks.get(task) ?? 0) + 1);
      if (task !== undefined || canRun(timerIndex)) continue;
      count += 1;
      hasOneShot ||= isOneShot(state.definitionOf(timerIndex));
      if (ids.length < maxNamed) ids.push(timers.idOf(timerIndex) ?? "");
    }
    for (const [task, timerCount] of tasks) this.#warnAboutTask(task, timerCount, router);
    if (count === 0) return;
    const what = count === 1 ? "1 timer has no callback, so it" : `${count} timers have no callback, so they`;
    this.#warn(
      new KronError("KRON_CALLBACK_MISSING", `${what} cannot run: ${formatList(ids, count)}`, {
        hint: hasOneShot
          ? "Callbacks don't survive a restart. For work created at run time, define kron.task(name, handler) on every start, and use schedule(id, { task: name, after, payload })"
          : "Call schedule() for them on every start, switch to module, command, or http (which need no callback), or cancel() them",
        details: { count, timers: ids },
      }),
    );
  }

  /** Call with each applied record, so that misfires and misspelled task names are reported immediately. */
  applied(atMs: number, record: LogRecord, outcome: Outcome, router: TaskRouter): void {
    if (outcome.kind !== "timer") return;
    if (record[0] === Kind.RUN_MISSED && !isMissedByChange(record)) this.#logMissed(atMs, record, outcome.timerIndex);
    if (record[0] !== Kind.TIMER_CREATED) return;
    const task = router.taskOf(outcome.timerIndex);
    // Only look for similar names if the task is missing, because that's slow and most new timers are jobs.
    if (task === undefined || this.#missingTasks.has(task) || router.hasProcessFor(task)) return;
    if (didYouMean(task, router.knownTasks()) !== undefined) this.#warnAboutTask(task, 1, router);
  }

  /** Logs a misfire. Not called for occurrences missed because a user paused, updated, or cancelled the timer. */
  #logMissed(atMs: number, [, , firstAtMs, , count, , reason]: RunMissed, timerIndex: number): void {
    const { state, logger } = this.#deps;
    const minute = Math.floor(atMs / 60_000);
    if (minute !== this.#loggedMisfires.minute)
      this.#loggedMisfires = { minute, oneShots: new Set(), recurring: new Set() };
    const logged = isOneShot(state.definitionOf(timerIndex))
      ? this.#loggedMisfires.oneShots
      : this.#loggedMisfires.recurring;
    const timerId = state.timers.idOf(timerIndex) ?? "";
    if (logged.size > maxLoggedMisfireTimers || logged.has(timerId)) return;
    if (logged.add(timerId).size > maxLoggedMisfireTimers) {
      logger.warn({}, "More timers missed runs than can be logged; see the run history");
      return;
    }
    const first = formatInstant(firstAtMs);
    const what = count === 1 ? `missed the run due at ${first}` : `missed ${count} runs starting at ${first}`;
    const cause = reason === "late" ? "too late to run (see the misfire option)" : "no callback is registered";
    logger.warn({ timerId, count, reason }, `${timerId}: ${what}; ${cause}`);
  }

  /** Reports a task with no process, once until it gets one. `tenant` is set if only other tenants' workers have the task. */
  #warnAboutTask(task: string, count: number, router: TaskRouter, tenant?: Tenant): void {
    if (router.hasProcessFor(task, tenant) || this.#missingTasks.has(task)) return;
    this.#missingTasks.set(task, tenant);
    const tenantPhrase =
      tenant === undefined ? "" : ` that serves ${tenant === null ? "timers without a tenant" : `tenant "${tenant}"`}`;
    const what = count === 1 ? "1 timer" : `${count} timers`;
    const message = `No process${tenantPhrase} has a handler for task "${task}", so ${what} cannot run`;
    const similar = tenant === undefined ? didYouMean(task, router.knownTasks(), (name) => `"${name}"`) : undefined;
    const hint = similar ?? `Call kron.task("${task}", …) on every start, or start a process that defines the task`;
    this.#warn(new KronError("KRON_TASK_MISSING", message, { hint, details: { task, count } }));
  }

  #checkTasks(scheduler: Scheduler, nowMs: number): void {
    const { tasks } = scheduler;
    for (const [task, tenant] of this.#missingTasks)
      if (tasks.hasProcessFor(task, tenant)) this.#missingTasks.delete(task);
    const previous = this.#unservedSinceMs;
    this.#unservedSinceMs = new Map();
    for (const [task, count, dueMs, tenant] of this.#unreported(scheduler)) {
      const sinceMs = previous.get(task) ?? nowMs;
      this.#unservedSinceMs.set(task, sinceMs);
      if (Math.max(dueMs, sinceMs) + maxTaskWaitMs <= nowMs) this.#warnAboutTask(task, count, tasks, tenant);
    }
  }

  /**
   * Yields waiting work that no process can take and that hasn't been reported: per task, or per tenant if only other tenants' workers have
   * it. Yields nothing while a supervised app is on its way.
   */
  *#unreported({
    tasks: router,
    lanes,
  }: Scheduler): Generator<readonly [task: string, count: number, sinceMs: number, tenant?: Tenant]> {
    if (this.#deps.orphanDeadlines.isSuspended) return;
    for (const route of lanes.routes()) {
      const { route: task, count } = route;
      // A process that serves timers with no tenant serves all tenants.
      if (!isTaskRoute(task) || this.#missingTasks.has(task) || router.hasProcessFor(task, null)) continue;
      if (!router.hasProcessFor(task)) {
        yield [task, count, lanes.oldestDueMsOf(route)];
        continue;
      }
      for (const [tenant, ...work] of lanes.tenantsOf(task)) {
        if (!router.hasProcessFor(task, tenant)) yield [task, ...work, tenant];
      }
    }
  }

  /** Returns the time at which work due at `dueMs` will have waited `waitMs`. */
  #warnAtMs(dueMs: number, waitMs: number): number {
    return Math.max(dueMs, this.#ignoreWaitsBeforeMs) + waitMs;
  }

  /** Returns the wall-clock time at which `check` next has something to do, or Infinity if nothing is waiting. */
  nextReportMs(scheduler: Scheduler): number {
    let atMs = this.#hasWarnedAboutSlots
      ? Number.POSITIVE_INFINITY
      : this.#warnAtMs(this.#awaitingSlotSinceMs(scheduler), maxSlotWaitMs);
    for (const [task, , dueMs] of this.#unreported(scheduler)) {
      const sinceMs = this.#unservedSinceMs.get(task);
      // Only `check` starts a task's countdown, so it's due immediately for a task that it hasn't seen.
      atMs = Math.min(atMs, sinceMs === undefined ? dueMs : Math.max(dueMs, sinceMs) + maxTaskWaitMs);
    }
    return atMs;
  }

  /** Call at least once a minute, or at `nextReportMs`. */
  check(scheduler: Scheduler, nowMs: number): void {
    this.#checkTasks(scheduler, nowMs);
    this.#checkDeadlocks(scheduler);
    const isStuck = this.#warnAtMs(this.#awaitingSlotSinceMs(scheduler), maxSlotWaitMs) <= nowMs;
    if (isStuck && !this.#hasWarnedAboutSlots) this.#warnAboutSlots(scheduler, nowMs);
    this.#hasWarnedAboutSlots = isStuck;
  }

  #checkDeadlocks(scheduler: Scheduler): void {
    const reported = this.#deadlocked;
    this.#deadlocked = findDeadlocks(scheduler, this.#deps.state);
    for (const queue of this.#deadlocked) {
      if (reported.has(queue)) continue;
      const { name } = queue.config;
      const message = `Queue "${name}" is deadlocked: its running jobs are waiting in finished() for jobs that need their slots`;
      const hint = "Move the jobs that they wait for to another queue";
      this.#warn(new KronError("KRON_SLOTS_EXHAUSTED", message, { hint, details: { queue: name } }));
    }
  }

  /** Returns the due time of the oldest work that's only waiting for a shared slot, or Infinity if there's none. */
  #awaitingSlotSinceMs(scheduler: Scheduler): number {
    const route = this.#oldestAwaitingSlot(scheduler);
    return route === undefined ? Number.POSITIVE_INFINITY : scheduler.lanes.oldestDueMsOf(route);
  }

  #oldestAwaitingSlot(scheduler: Scheduler): RouteLanes | undefined {
    const { lanes, tasks } = scheduler;
    if (lanes.size === 0) return undefined;
    const routes = [tasks.local, ...this.#deps.apps.ready].flatMap(
      (executor) => oldestAwaitingSlot(scheduler, executor) ?? [],
    );
    return routes.sort((a, b) => lanes.oldestDueMsOf(a) - lanes.oldestDueMsOf(b))[0];
  }

  #warnAboutSlots(scheduler: Scheduler, nowMs: number): void {
    const { state, apps } = this.#deps;
    const { slots } = scheduler;
    // If this process has a free slot, the work is waiting for the apps that serve its route.
    const route = scheduler.hasFreeSlot ? this.#oldestAwaitingSlot(scheduler) : undefined;
    const fullApps = apps.ready.filter(({ routes }) => route !== undefined && routes.includes(route.route));
    const pids = fullApps.flatMap(({ session }) => session?.connection.pid ?? []);
    const waiting = route?.count ?? scheduler.dueCount(nowMs);
    const names: string[] = [];
    let count = 0;
    // Runs are in creation order, so the first ones have usually been running longest.
    for (const run of state.runs.values()) {
      const slot = slots.of(run);
      if (slot?.group === undefined || slot.shared === undefined || slot.hasReleasedSharedSlot || slot.isPrefetched)
        continue;
      if (route === undefined ? slot.shared !== slots.shared : !fullApps.some(({ worker }) => worker === slot.worker))
        continue;
      count += 1;
      if (names.length < maxNamed) names.push(`${state.timers.idOf(run.timerIndex)}/${formatRunId(run.id)}`);
    }
    if (count === 0 && route === undefined) {
      const message = `No runs can start until earlier starts have been written to the log; ${formatWaitingTimers(waiting)}`;
      const hint = "Writes are very slow. Check the disk or database";
      this.#warn(new KronError("KRON_SLOTS_EXHAUSTED", message, { hint, details: { count, runs: names, waiting } }));
      return;
    }
    const what =
      route === undefined
        ? `holding all slots, and ${formatWaitingTimers(waiting)}`
        : `holding all slots in process ${pids.join(", ")}, and ${formatWaitingTimers(waiting)}`;
    this.#warn(
      new KronError(
        "KRON_SLOTS_EXHAUSTED",
        `${count === 1 ? "1 run is" : `${count} runs are`} ${what}: ${formatList(names, count)}`,
        {
          hint: "Cancel any hung runs, set a timeout and pass context.signal along, or raise concurrency",
          details: { count, runs: names, waiting, ...(route !== undefined && { processes: pids }) },
        },
      ),
    );
  }

  #warn(error: KronError): void {
    const { events, logger } = this.#deps;
    logger.warn({ code: error.code, hint: error.hint, ...error.details }, error.message);
    events.emit("warning", error);
  }
}

function formatList(names: readonly string[], count: number): string {
  return count > names.length ? `${names.join(", ")}, …` : names.join(", ");
}

function formatWaitingTimers(count: number): string {
  return count === 1 ? "1 timer is waiting" : `${count} timers are waiting`;
}
