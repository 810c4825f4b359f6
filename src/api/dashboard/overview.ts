/** Implements `overview`: the issues that need attention, what's running, and what's coming up. */

import type { TimerDefinition } from "../../core/model/definition.ts";
import { type FinishedRun, newestRun } from "../../core/model/history.ts";
import { outcomeCode, Status } from "../../core/model/outcome.ts";
import { formatRunId, type Run } from "../../core/model/run.ts";
import { jitterOf } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import { dayMs, hourMs, minuteMs } from "../../core/time/units.ts";
import type { Engine } from "../../engine/engine.ts";
import { nextDueMs, viewRun } from "../../engine/views.ts";
import type { Lateness } from "../contract/results.ts";
import { type Asked, delayedBy } from "../handlers/reads.ts";
import { Delays } from "../telemetry/run-counters.ts";
import {
  entryOf,
  FollowedSum,
  kept,
  roundedDown,
  type Sum,
  unlessFirstIsLate,
  type WaitLimit,
  walked,
} from "./aggregates.ts";
import { failureList, lastPeriod, needsSomebody } from "./failures.ts";
import { isAlive, isDead, keyOf, others, type Subjects } from "./groups.ts";
import { lastRunsOf, usualOf } from "./last-runs.ts";
import { isLive, processesOf, type Watched } from "./processes.ts";
import type { CronTimer, Need, Overview, ProcessRow, RunningSubject, Subject } from "./responses.ts";

/** A run that has been overdue for longer than this needs attention. */
export const lateMsMin = minuteMs;
const crowdMin = 50;
const subjectsMax = 200;
const shown = { needs: 20, running: 10, processes: 10, crons: 50 };
const missed = outcomeCode("MISSED");

/** Builds one tenant's overview. */
export async function overview(watched: Watched, subjects: Subjects, time: WaitLimit): Promise<Overview> {
  const { engine, history } = watched;
  const { tenant } = subjects;
  const surveyed = await unlessFirstIsLate(engine, tenant, ["survey"], surveyOf(watched, subjects), time);
  const survey = surveyed ?? new Survey(watched, subjects);
  const failures = await failureList(watched, subjects, lastPeriod(watched, dayMs), time.half());
  const { isWhole, lastHour } = await lastHourOf(watched, subjects, time);
  const processes = processesOf(watched, tenant);
  const groups = failures.groups.filter((group) => group.needsSomebody);
  const missing = await missedNeeds(watched, survey);
  const needs: Need[] = [
    ...(isLive(watched) && !engine.ledger.isWritable ? [{ kind: "disk-full" } as const] : []),
    ...(tenant === null ? failingChannels(engine) : []),
    ...[...survey.waiting.values()].sort((a, b) => a.atMs - b.atMs).map((one) => waitingNeed(watched, one, processes)),
    ...groups.flatMap((group) =>
      group.subjects
        .filter((subject) => needsSomebody(subject, group.isUsual))
        .map((subject) => ({ kind: "dead", subject, group: { ...group, openIds: [] } }) as const),
    ),
    ...missing,
  ];
  const { atMs, timerCount, jobCount } = survey;
  const missedCount = missing.reduce((sum, { subject, count }) => sum + (subject.kind === "task" ? 0 : count), 0);
  return {
    atMs,
    isWhole: isWhole && failures.isWhole && surveyed !== undefined,
    timerCount,
    troubledCount: Math.min(timerCount, survey.troubledCount + missedCount),
    jobCount,
    isEmpty: surveyed?.recordCount === 0 && (await newestRun(history, { tenant, sinceMs: atMs - dayMs })) === undefined,
    needs: needs.slice(0, shown.needs),
    needCount: needs.length,
    failureKeys: groups.map(({ key }) => key),
    running: await runningOf(watched, survey),
    runningCount: survey.runningCount,
    concurrency: engine.concurrency,
    processes: processes.slice(0, shown.processes),
    processCount: processes.length,
    lastHour,
    crowd: survey.crowd(),
    zones: [...survey.zones].map(([timezone, timers]) => ({ timezone, timers })),
  };
}

function failingChannels({ data, clock }: Engine): Need[] {
  return data.alerts.channelHealth.flatMap(({ rule, failingSinceMs: sinceMs }) =>
    sinceMs !== undefined && sinceMs < clock.nowMs() - lateMsMin ? [{ kind: "notification", rule, sinceMs }] : [],
  );
}

/** Timers in one group that share a condition. `atMs` and `id` belong to the earliest of them. */
interface Some {
  readonly subject: Subject;
  count: number;
  atMs: number;
  id: string;
}

/** Accumulates the overview's counts during one scan of a tenant's timers. */
class Survey {
  readonly atMs: number;
  readonly waiting = new Map<string, Some>();
  readonly missed = new Map<string, Some>();
  readonly running = new Map<string, Some>();
  readonly zones = new Map<string, CronTimer[]>();
  recordCount = 0;
  timerCount = 0;
  troubledCount = 0;
  jobCount = 0;
  runningCount = 0;
  readonly #state: State;
  readonly #subjects: Subjects;
  readonly #isStopped: boolean;
  readonly #crons = new Set<TimerDefinition>();
  /** For each minute of the next 24 hours, the number of timers next due in it, and their group if they all share one. */
  readonly #minutes = new Uint32Array(dayMs / minuteMs);
  readonly #minuteSubjects: Subject[] = Array.from(this.#minutes, () => others);

  constructor(watched: Watched, subjects: Subjects) {
    this.#state = watched.engine.data;
    this.#subjects = subjects;
    this.atMs = watched.engine.clock.nowMs();
    // Every timer waits while Kron is down or globally paused. The dashboard reports that once, not per timer.
    this.#isStopped = !isLive(watched) || this.#state.pauses.of(subjects.tenant) !== undefined;
  }

  visit(slot: number, shared: Subject | undefined): void {
    const state = this.#state;
    const { timers } = state;
    const isJob = shared?.kind === "task";
    this.recordCount += 1;
    if (timers.lastOutcome.get(slot) === missed) this.#noteMissed(slot);
    if (!isAlive(state, slot)) return;
    if (isJob) this.jobCount += 1;
    else this.timerCount += 1;
    const sinceMs = this.#isStopped ? undefined : waitingSince(state, slot, this.atMs - lateMsMin);
    if (sinceMs !== undefined) this.#note(this.waiting, slot, sinceMs);
    if (!isJob && (sinceMs !== undefined || isDead(state, slot))) this.troubledCount += 1;
    if (timers.runningRuns.get(slot) > 0) this.#noteRunning(slot);
    this.#noteNext(slot, shared ?? others);
  }

  crowd(): Overview["crowd"] {
    const count = Math.max(...this.#minutes);
    const minute = this.#minutes.indexOf(count);
    const { kind, id } = this.#minuteSubjects[minute] as Subject;
    const atMs = roundedDown(this.atMs, minuteMs) + minute * minuteMs;
    return count < crowdMin ? undefined : { atMs, count, prefix: kind === "prefix" ? id : undefined };
  }

  #noteMissed(slot: number): void {
    const { timers } = this.#state;
    const scheduledAtMs = timers.lastScheduledAtMs.get(slot);
    const isOpen = timers.status.get(slot) !== Status.CANCELLED && timers.liveRuns.get(slot) === 0;
    if (isOpen && scheduledAtMs > this.atMs - dayMs) this.#note(this.missed, slot, -scheduledAtMs);
  }

  #noteRunning(slot: number): void {
    for (const run of this.#state.runs.ofSlot(slot)) {
      if (run.state !== "running") continue;
      this.runningCount += 1;
      this.#note(this.running, slot, run.startedAtMs);
    }
  }

  #noteNext(slot: number, subject: Subject): void {
    const state = this.#state;
    const dueMs = nextDueMs(state, slot);
    if (dueMs === undefined) return;
    const definition = state.definitionOf(slot);
    const { schedule } = definition;
    if (schedule.kind === "cron" && this.#crons.size < shown.crons && !this.#crons.has(definition)) {
      this.#crons.add(definition);
      const id = this.#subjects.nameOf(state.timers.idOf(slot) ?? "");
      entryOf(this.zones, schedule.timezone, () => []).push({ id, schedule });
    }
    // Timers that run more often than hourly are always due soon, so they don't count toward a peak.
    if (dueMs > this.atMs + dayMs || (schedule.kind === "every" && schedule.everyMs < hourMs)) return;
    const minute = Math.floor((dueMs + jitterOf(state, slot, dueMs)) / minuteMs) - Math.floor(this.atMs / minuteMs);
    const count = this.#minutes[minute];
    if (count === undefined) return;
    this.#minutes[minute] = count + 1;
    this.#minuteSubjects[minute] = count === 0 || subject === this.#minuteSubjects[minute] ? subject : others;
  }

  #note(list: Map<string, Some>, slot: number, atMs: number): void {
    const own = this.#subjects.ofSlot(slot);
    const subject = list.size < subjectsMax || list.has(keyOf(own)) ? own : others;
    const some = entryOf(list, keyOf(subject), () => ({ subject, count: 0, atMs: Number.POSITIVE_INFINITY, id: "" }));
    some.count += 1;
    if (atMs < some.atMs) Object.assign(some, { atMs, id: this.#state.timers.idOf(slot) });
  }
}

function surveyOf(watched: Watched, subjects: Subjects): Promise<Survey> {
  return walked(watched.engine, subjects.tenant, ["survey"], async () => {
    const survey = new Survey(watched, subjects);
    await subjects.walk(watched, (slot, shared) => survey.visit(slot, shared));
    return survey;
  });
}

/**
 * Returns the time since which a timer has been due without starting an attempt, if that's before `beforeMs`. A timer that's waiting on its
 * own running attempt doesn't count, because it's following its overlap policy.
 */
export function waitingSince(state: State, slot: number, beforeMs: number): number | undefined {
  const { timers } = state;
  let sinceMs = timers.nextAtMs.get(slot) || beforeMs;
  const hasRun = timers.liveRuns.get(slot) > 0;
  if (!hasRun && sinceMs >= beforeMs) return undefined;
  if (timers.runningRuns.get(slot) > 0 || timers.status.get(slot) === Status.PAUSED) return undefined;
  if (hasRun) {
    const runs = state.runs.ofSlot(slot);
    const retrying = runs.find((run) => run.state === "retrying");
    sinceMs = retrying?.retryAtMs ?? (runs[0] as Run).dueAtMs;
  } else sinceMs += jitterOf(state, slot, sinceMs);
  return sinceMs < beforeMs ? sinceMs : undefined;
}

function waitingNeed({ engine }: Watched, { subject, count, atMs, id }: Some, processes: readonly ProcessRow[]): Need {
  const slot = engine.data.timers.slotOf(id);
  const need = { kind: "waiting", subject, count, sinceMs: atMs, isOrphaned: false, silent: [] } as const;
  // Only the scheduling engine knows the reason. In a cluster, that's the leader.
  if (slot === undefined || !engine.isInService) return need;
  const task = engine.scheduler.tasks.taskOf(slot);
  const holders = processes.filter(({ tasks }) => task !== undefined && tasks.includes(task));
  return {
    ...need,
    delayedBy: delayedBy(engine, slot),
    isOrphaned: task === undefined && engine.scheduler.prospectOf(slot) === "orphaned",
    silent: holders.every(({ state }) => state === "silent") ? holders.slice(0, shown.processes) : [],
  };
}

/** Reports missed occurrences, except those caused by pausing or changing a timer. The latest miss in each group represents the group. */
async function missedNeeds({ history }: Asked, survey: Survey): Promise<Extract<Need, { kind: "missed" }>[]> {
  const needs: Extract<Need, { kind: "missed" }>[] = [];
  const latest = [...survey.missed.values()].sort((a, b) => a.atMs - b.atMs).slice(0, shown.needs);
  for (const { subject, count, atMs, id } of latest) {
    const row = await newestRun(history, { timerId: id, outcomes: ["MISSED"], sinceMs: -atMs });
    if (row !== undefined && isMissedByFault(row)) needs.push({ kind: "missed", subject, count, atMs: -atMs });
  }
  return needs;
}

/** Whether the occurrences were missed unintentionally, because they were too late or orphaned. */
export function isMissedByFault({ outcome, detail }: FinishedRun): boolean {
  return outcome === "MISSED" && (detail?.reason === "late" || detail?.reason === "orphaned");
}

async function runningOf(asked: Asked, survey: Survey): Promise<RunningSubject[]> {
  const { engine } = asked;
  const running: RunningSubject[] = [];
  for (const { subject, count, id } of [...survey.running.values()]
    .sort((a, b) => a.atMs - b.atMs)
    .slice(0, shown.running)) {
    const slot = engine.data.timers.slotOf(id);
    const run = slot === undefined ? undefined : engine.data.runs.ofSlot(slot).find(({ state }) => state === "running");
    if (run === undefined) continue;
    const { timerId, fraction } = progressOf(engine, run);
    const usualMs = subject.kind === "timer" ? usualOf(await lastRunsOf(asked, id)) : undefined;
    running.push({
      ...subject,
      count,
      timerId,
      runId: formatRunId(run.id),
      startedAtMs: run.startedAtMs,
      fraction,
      usualMs,
    });
  }
  return running;
}

function progressOf(engine: Engine, run: Run): { readonly timerId: string; readonly fraction: number | undefined } {
  const { timerId, progress } = viewRun(engine, run);
  const fraction = (progress as { readonly fraction?: unknown } | undefined)?.fraction ?? progress;
  return { timerId, fraction: typeof fraction === "number" && fraction >= 0 && fraction <= 1 ? fraction : undefined };
}

/** Counts runs by the minute in which they finished. */
class HourSum implements Sum {
  readonly minutes = new Map<number, { count: number; readonly delays: Delays }>();
  readonly #state: State;

  constructor(state: State) {
    this.#state = state;
  }

  add(row: FinishedRun): void {
    const minute = entryOf(this.minutes, roundedDown(row.finishedAtMs, minuteMs), () => ({
      count: 0,
      delays: new Delays(),
    }));
    minute.count += 1;
    // A row only records when its last attempt started, so retried runs have no known start delay.
    if (row.attempts !== 1 || row.isManual) return;
    const slot = this.#state.timers.slotOf(row.timerId);
    const jitterMs = slot === undefined ? 0 : jitterOf(this.#state, slot, row.scheduledAtMs);
    minute.delays.add(row.startedAtMs - row.scheduledAtMs - jitterMs);
  }
}

async function lastHourOf(
  asked: Asked,
  { tenant }: Subjects,
  time: WaitLimit,
): Promise<{ readonly isWhole: boolean; readonly lastHour: Lateness }> {
  const { fromMs } = lastPeriod(asked, hourMs);
  const sinceMs = roundedDown(fromMs, hourMs / 2);
  const followed = kept(asked.engine, tenant, ["hour", sinceMs], () => {
    return new FollowedSum(new HourSum(asked.engine.data), { tenant, sinceMs, outcomes: ["SUCCEEDED", "DEAD"] });
  });
  const isWhole = await followed.catchUp(asked, time);
  const minutes = [...followed.sum.minutes].flatMap(([atMs, minute]) => (atMs >= fromMs ? [minute] : []));
  const count = minutes.reduce((sum, minute) => sum + minute.count, 0);
  return { isWhole, lastHour: { ...Delays.lateness(minutes.map(({ delays }) => delays)), count } };
}
