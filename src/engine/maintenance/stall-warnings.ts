/** Reports hidden reasons why timers do not run: missing callbacks and tasks, attempts that hold all slots, and missed occurrences. */

import type { Outcome } from "../../core/apply/applied.ts";
import type { Tenant } from "../../core/model/ids.ts";
import { Status } from "../../core/model/outcome.ts";
import { isMissedByChange, Kind, type LogRecord, type RunMissed } from "../../core/model/record.ts";
import { formatRunId, type Run } from "../../core/model/run.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import { formatInstant } from "../../core/time/instant.ts";
import type { Logger } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { didYouMean } from "../../primitives/suggest.ts";
import type { EventSink } from "../events/events.ts";
import type { Apps } from "../execution/apps.ts";
import { isGroupQueue } from "../execution/callback-groups.ts";
import type { Scheduler } from "../scheduling/scheduler.ts";
import type { TaskOffers } from "../scheduling/task-router.ts";

/** A run that waits longer for a slot is reported. */
const slotWaitMsMax = 60_000;
/** The same for a task without a process. An application that restarts has its tasks back sooner. */
const taskWaitMsMax = 10_000;
/** The most timers that are checked for callbacks in one turn of the event loop: about a millisecond. */
const timersPerTurn = 10_000;
/** The most timers and runs that a message names. */
const namedMax = 5;
/** The most timers whose missed occurrences are logged in a minute: one-shots, and as many others. */
const missedTimersMax = 10;

/** The parts that `StallWarnings` needs. */
export interface StallWarningsDeps {
  readonly state: State;
  readonly events: EventSink;
  readonly logger: Logger;
  readonly apps: Apps;
  /** Whether this process or an application can execute the timer in a slot. */
  readonly canRun: (slot: number) => boolean;
  /** Whether a running run of this process uses a slot. */
  readonly holdsSlot: (run: Run) => boolean;
}

/** Checks regularly, and reports each problem once until it is solved. */
export class StallWarnings {
  readonly #deps: StallWarningsDeps;
  #countedFromMs = Number.NEGATIVE_INFINITY;
  #hasWarnedOfSlots = false;
  /** The current walk over the timers, and whether another one must follow. */
  #walk: Generator<void> | undefined;
  #isWalkWanted = false;
  /** Reported tasks without a process, with the tenant for whose timers there is none; undefined if there is none at all. */
  readonly #missing = new Map<string, Tenant | undefined>();

  /** The timers whose missed occurrences were logged, in the latest minute that had any. */
  #missed = { minute: 0, oneShots: new Set<string>(), others: new Set<string>() };

  constructor(deps: StallWarningsDeps) {
    this.#deps = deps;
  }

  /** Counts no wait from before `nowMs`. Call it at a start, and when the wall clock has jumped: timers may be long overdue then. */
  countFrom(nowMs: number): void {
    this.#countedFromMs = nowMs;
  }

  /**
   * Checks the next part of the timers for missing callbacks and tasks. `hasGraceEnded`: timers and processes have had time to get
   * theirs, so a walk over all timers is due. Returns whether it must be called again soon.
   */
  warnOfCallbacks(offers: TaskOffers, hasGraceEnded: boolean): boolean {
    this.#isWalkWanted ||= hasGraceEnded;
    if (this.#walk === undefined && this.#isWalkWanted) {
      this.#walk = this.#walkTimers(offers);
      this.#isWalkWanted = false;
    }
    if (this.#walk?.next().done === true) this.#walk = undefined;
    return this.#walk !== undefined || this.#isWalkWanted;
  }

  *#walkTimers(offers: TaskOffers): Generator<void> {
    const { state, canRun } = this.#deps;
    const { timers } = state;
    const ids: string[] = [];
    const tasks = new Map<string, number>();
    let count = 0;
    let hasOneShot = false;
    /** The last task of this turn that has a function. Its timers are not counted. */
    let known: string | undefined;
    for (let slot = 0; slot < timers.slotCount; slot++) {
      if (slot > 0 && slot % timersPerTurn === 0) {
        yield;
        known = undefined;
      }
      if (timers.status.get(slot) !== Status.ACTIVE) continue;
      const task = offers.taskOf(slot);
      if (task !== undefined && task !== known && offers.hasFunction(task)) known = task;
      if (task !== undefined && task !== known) tasks.set(task, (tasks.get(task) ?? 0) + 1);
      if (task !== undefined || canRun(slot)) continue;
      count += 1;
      hasOneShot ||= isOneShot(state.definitionOf(slot));
      if (ids.length < namedMax) ids.push(timers.idOf(slot) ?? "");
    }
    for (const [task, timerCount] of tasks) this.#warnOfTask(task, timerCount, offers);
    if (count === 0) return;
    const what = count === 1 ? "A timer has no callback, so it" : `${count} timers have no callback, so they`;
    this.#warn(
      new KronError("KRON_CALLBACK_MISSING", `${what} cannot run: ${listed(ids, count)}`, {
        hint: hasOneShot
          ? "A callback ends with its process. For work that a request makes, define kron.task(name, callback) at each start, and write schedule(id, { task: name, after, payload })"
          : "At each start, call schedule() for them; or use module, command or http, which need no callback; or cancel() them",
        details: { count, timers: ids },
      }),
    );
  }

  /** Call it with each applied record, so that missed occurrences and a wrong name of a task are reported at once. */
  applied(atMs: number, record: LogRecord, outcome: Outcome, offers: TaskOffers): void {
    if (outcome.kind !== "timer") return;
    if (record[0] === Kind.RUN_MISSED && !isMissedByChange(record)) this.#logMissed(atMs, record, outcome.slot);
    if (record[0] !== Kind.TIMER_CREATED) return;
    const task = offers.taskOf(outcome.slot);
    // Names are compared only if the task is missing, as that takes long and most timers are jobs.
    if (task === undefined || this.#missing.has(task) || offers.hasProcessFor(task)) return;
    if (didYouMean(task, offers.knownTasks()) !== undefined) this.#warnOfTask(task, 1, offers);
  }

  /** Occurrences that a user has paused, changed or cancelled need no line. */
  #logMissed(atMs: number, [, , firstAtMs, , count, , reason]: RunMissed, slot: number): void {
    const { state, logger } = this.#deps;
    const minute = Math.floor(atMs / 60_000);
    if (minute !== this.#missed.minute) this.#missed = { minute, oneShots: new Set(), others: new Set() };
    const logged = isOneShot(state.definitionOf(slot)) ? this.#missed.oneShots : this.#missed.others;
    const timerId = state.timers.idOf(slot) ?? "";
    if (logged.size > missedTimersMax || logged.has(timerId)) return;
    if (logged.add(timerId).size > missedTimersMax) {
      logger.warn({}, "More timers miss their runs than are logged; see their history");
      return;
    }
    const first = formatInstant(firstAtMs);
    const what = count === 1 ? `the run of ${first} was missed` : `${count} runs from ${first} on were missed`;
    const why = reason === "late" ? "it was too late to run, see the option misfire" : "the timer has no callback";
    logger.warn({ timerId, count, reason }, `${timerId}: ${what}; ${why}`);
  }

  /** Reports a task without a process, once until a process has it. `tenant`: if only workers of other tenants have it. */
  #warnOfTask(task: string, count: number, offers: TaskOffers, tenant?: Tenant): void {
    if (offers.hasProcessFor(task, tenant) || this.#missing.has(task)) return;
    this.#missing.set(task, tenant);
    const whose =
      tenant === undefined ? "" : ` for ${tenant === null ? "timers without a tenant" : `the tenant "${tenant}"`}`;
    const what = count === 1 ? "one timer" : `${count} timers`;
    const message = `No process has the task "${task}"${whose}, so ${what} cannot run`;
    const similar = tenant === undefined ? didYouMean(task, offers.knownTasks(), (name) => `"${name}"`) : undefined;
    const hint = similar ?? `Call kron.task("${task}", …) at each start, or start a process that has the task`;
    this.#warn(new KronError("KRON_TASK_MISSING", message, { hint, details: { task, count } }));
  }

  #checkTasks({ tasks }: Scheduler, nowMs: number): void {
    if (tasks.waiting.size === 0 && this.#missing.size === 0) return;
    for (const [task, tenant] of this.#missing) if (tasks.hasProcessFor(task, tenant)) this.#missing.delete(task);
    for (const [task, count, dueMs, tenant] of this.#unreported(tasks)) {
      if (this.#endOfWaitMs(dueMs, taskWaitMsMax) <= nowMs) this.#warnOfTask(task, count, tasks, tenant);
    }
  }

  /** Waiting work that no process can take and that was not reported, by task, and by tenant if only workers of other tenants have it. */
  *#unreported(
    offers: TaskOffers,
  ): Generator<readonly [task: string, count: number, sinceMs: number, tenant?: Tenant]> {
    for (const [task, count, sinceMs] of offers.waiting.byTask()) {
      // What has the task for timers without a tenant has it for all.
      if (isGroupQueue(task) || this.#missing.has(task) || offers.hasProcessFor(task, null)) continue;
      if (!offers.hasProcessFor(task)) {
        yield [task, count, sinceMs];
        continue;
      }
      for (const [tenant, ...work] of offers.waiting.byTenant(task)) {
        if (!offers.hasProcessFor(task, tenant)) yield [task, ...work, tenant];
      }
    }
  }

  /** When work that is due at `dueMs` has waited for `waitMs`. */
  #endOfWaitMs(dueMs: number, waitMs: number): number {
    return Math.max(dueMs, this.#countedFromMs) + waitMs;
  }

  /** When `check` will have something new to report, by the wall clock; Infinity while nothing waits. */
  nextReportMs(scheduler: Scheduler): number {
    let atMs = this.#hasWarnedOfSlots
      ? Number.POSITIVE_INFINITY
      : this.#endOfWaitMs(scheduler.slotWantedFromMs(), slotWaitMsMax);
    for (const [, , dueMs] of this.#unreported(scheduler.tasks)) {
      atMs = Math.min(atMs, this.#endOfWaitMs(dueMs, taskWaitMsMax));
    }
    return atMs;
  }

  /** Call it at least every minute, or at `nextReportMs`. */
  check(scheduler: Scheduler, nowMs: number): void {
    this.#checkTasks(scheduler, nowMs);
    const isStuck = this.#endOfWaitMs(scheduler.slotWantedFromMs(), slotWaitMsMax) <= nowMs;
    if (isStuck && !this.#hasWarnedOfSlots) this.#warnOfSlots(scheduler, nowMs);
    this.#hasWarnedOfSlots = isStuck;
  }

  #warnOfSlots(scheduler: Scheduler, nowMs: number): void {
    const { state, apps, holdsSlot } = this.#deps;
    const queue = scheduler.queueOfFullApps();
    const full = apps.ready.filter(({ queues }) => queue !== undefined && queues.includes(queue));
    const pids = full.flatMap(({ session }) => session?.connection.pid ?? []);
    const waiting =
      [...scheduler.tasks.waiting.byTask()].find(([name]) => name === queue)?.[1] ?? scheduler.dueCount(nowMs);
    const names: string[] = [];
    let count = 0;
    // Runs are in the order in which they were made, so the first ones have usually run longest.
    for (const run of state.runs.values()) {
      const app = apps.executorOf(run);
      const isHere = app?.isOwn ?? (run.state === "running" && run.worker === 0 && holdsSlot(run));
      if (queue === undefined ? !isHere : app === undefined || !full.includes(app)) continue;
      count += 1;
      if (names.length < namedMax) names.push(`${state.timers.idOf(run.slot)}/${formatRunId(run.id)}`);
    }
    if (count === 0 && queue === undefined) {
      const message = `No run begins, as the last starts are not durable yet, and ${waiting} timers wait`;
      const hint = "Check the disk or the database; it takes very long to write";
      this.#warn(new KronError("KRON_SLOTS_TAKEN", message, { hint, details: { count, runs: names, waiting } }));
      return;
    }
    const what =
      queue === undefined
        ? `hold all slots, and ${waiting} timers wait for one`
        : `fill process ${pids.join(", ")}, and ${waiting} timers wait for a slot there`;
    this.#warn(
      new KronError("KRON_SLOTS_TAKEN", `${count} runs ${what}: ${listed(names, count)}`, {
        hint: "Cancel runs that hang, give their timers a timeout and pass context.signal on, or raise concurrency",
        details: { count, runs: names, waiting, ...(queue !== undefined && { processes: pids }) },
      }),
    );
  }

  #warn(error: KronError): void {
    const { events, logger } = this.#deps;
    logger.warn({ code: error.code, hint: error.hint, ...error.details }, error.message);
    events.emit("warning", error);
  }
}

function listed(names: readonly string[], count: number): string {
  return count > names.length ? `${names.join(", ")}, …` : names.join(", ");
}
