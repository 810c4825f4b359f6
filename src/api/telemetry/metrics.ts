/**
 * `runtime.metrics`: the metrics of an engine, of each recurring timer, and of each task. Jobs count only for their task, as each has an id
 * of its own, and Prometheus keeps each series for long.
 */

import { type HistoryFilter, newestRun } from "../../core/model/history.ts";
import { splitScopedId, type Tenant, tenantOf } from "../../core/model/ids.ts";
import { isDone, outcomeOf, Status } from "../../core/model/outcome.ts";
import { isOneShot, jitterOf } from "../../core/plan/recurrence.ts";
import { takeRoundRobin } from "../../core/policy/fair-share.ts";
import type { Engine } from "../../engine/engine.ts";
import { nextDueMs } from "../../engine/views.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { packageVersion } from "../../system/version.ts";
import { type InputOf, metricsTimersDefault } from "../contract/operations.ts";
import type { Metric, Sample } from "../contract/results.ts";
import { type Asked, walkTimers } from "../handlers/reads.ts";
import { type ApiMetrics, type Figures, figuresOf, type Histogram } from "./server-stats.ts";

/** Timers with this tag have series before all others. */
const firstTag = "metrics";
const tasksMax = 1_000;
/** How long one answer may search the history. The next one continues with what is still unknown. */
const searchMsMax = 2_000;
const rememberedMax = 100_000;

/** The metrics. With a `tenant`, only those of its timers and their tasks. */
export async function readMetrics(asked: Asked, input: InputOf<"runtime.metrics">): Promise<Metric[]> {
  const { tenant, maxTimers = metricsTimersDefault } = input;
  const { engine } = asked;
  const figures = figuresOf(asked);
  const found = await survey(engine, tenant, maxTimers);
  const lastRuns = new LastRuns(asked, figures);
  const failing = await confirmFailing(engine, found.suspects, lastRuns);
  const pause = engine.data.pauses.of(tenant || null);
  return [
    ...(tenant === undefined ? [...engineMetrics(figures.read()), channelMetric(engine)] : []),
    gauge("kron_paused", "Whether everything is paused.", pause !== undefined),
    gauge("kron_timers_failing", "Recurring timers whose last run is dead.", failing.size),
    gauge("kron_timers_omitted", "Recurring timers without series of their own.", found.omittedCount),
    ...(await taskMetrics(found.tasks, tenant, figures, lastRuns)),
    ...(await timerMetrics(engine, found.timers, failing, lastRuns)),
  ];
}

function engineMetrics(figures: ApiMetrics): Metric[] {
  const { journal } = figures;
  const events = Object.entries(figures.events).map(([type, value]) => ({ labels: { type }, value }));
  const running = [
    { labels: { where: "server" }, value: figures.runningHere },
    { labels: { where: "workers" }, value: figures.runningWithWorkers },
  ];
  return [
    ...loadMetrics({ ...figures, running }),
    counter("kron_events_total", "Events by type.", events),
    counter("kron_missed_occurrences_total", "Occurrences missed or skipped.", figures.missedOccurrences),
    histogram("kron_lateness_seconds", "From the due time to the first attempt.", figures.latenessSeconds),
    histogram("kron_attempt_seconds", "How long attempts took.", figures.attemptSeconds),
    counter("kron_journal_entries_total", "Entries in the journal.", journal.entries),
    gauge("kron_journal_pending_entries", "Entries that wait for the disk.", journal.pendingEntries),
    gauge("kron_journal_pending_bytes", "Bytes that wait for the disk.", journal.pendingBytes),
    gauge("kron_journal_writable", "Whether the disk accepts writes.", journal.isWritable),
  ];
}

function channelMetric({ data, clock }: Engine): Metric {
  const nowMs = clock.nowMs();
  const samples = data.alerts.channelHealth.flatMap(({ rule, failingSinceMs = nowMs }) =>
    seconds({ rule: String(rule) }, Math.max(0, nowMs - failingSinceMs)),
  );
  return gauge(
    "kron_notification_failing_seconds",
    "How long deliveries have been failing, by rule; 0 if they work.",
    samples,
  );
}

type Load = Pick<ApiMetrics, "timers" | "waiting" | "workersAlive" | "workersWaiting">;

/** The metrics that a server also has for each tenant. */
export function loadMetrics(load: Load & { readonly running: number | readonly Sample[] }): Metric[] {
  return [
    gauge("kron_timers", "Timers, also those that have ended.", load.timers),
    gauge("kron_attempts_running", "Running attempts. The where label is server or workers.", load.running),
    gauge("kron_runs_waiting", "Due runs that wait for a worker or a slot.", load.waiting),
    gauge("kron_workers", "Workers that send heartbeats.", load.workersAlive),
    gauge("kron_workers_waiting", "Workers that wait for work.", load.workersWaiting),
  ];
}

/** What the timers of a task are doing. */
interface TaskLoad {
  waiting: number;
  running: number;
  retrying: number;
  /** How long the first of them has waited for its first attempt. */
  waitedMs: number;
  succeededAtMs: number;
  diedAtMs: number;
}

/** A tenant's candidates for series. Timers are stored as references. */
interface Candidates {
  readonly tasks: Set<string>;
  readonly tagged: number[];
  readonly failing: number[];
  readonly others: number[];
}

/**
 * Scans all timers, and picks the tasks and timers that get series. Tenants take turns, so that one can't crowd out the others. Within a
 * tenant, tagged timers come first, then failing ones.
 */
async function survey(engine: Engine, tenant: string | undefined, maxTimers: number) {
  const { data, scheduler, clock } = engine;
  const { timers } = data;
  const nowMs = clock.nowMs();
  const byTenant = new Map<Tenant, Candidates>();
  const candidatesOf = (owner: Tenant): Candidates => {
    const candidates = byTenant.get(owner) ?? { tasks: new Set(), tagged: [], failing: [], others: [] };
    byTenant.set(owner, candidates);
    return candidates;
  };
  // Created first, so that it has a turn however many tenants there are.
  const untenanted = candidatesOf(null);
  const loads = new Map<string, TaskLoad>();
  const addTask = (owner: Tenant, task: string): void => {
    const { tasks } = candidatesOf(owner);
    if (tasks.size >= tasksMax) return;
    tasks.add(task);
    if (!loads.has(task))
      loads.set(task, { waiting: 0, running: 0, retrying: 0, waitedMs: 0, succeededAtMs: 0, diedAtMs: 0 });
  };
  if (tenant === undefined) {
    for (const task of scheduler.tasks.knownTasks()) if (scheduler.tasks.hasFunction(task)) addTask(null, task);
    for (const { id, isLost, tasks } of data.workers.values())
      if (!isLost) for (const task of tasks) addTask(tenantOf(id), task);
  }
  const suspects: number[] = [];
  let recurringCount = 0;
  await walkTimers({ engine, realClock: systemClock() }, (slot) => {
    const owner = timers.tenantOf(slot);
    if (tenant !== undefined && (owner ?? "") !== tenant) return;
    const task = scheduler.tasks.taskOf(slot);
    if (task !== undefined) {
      addTask(owner, task);
      const load = loads.get(task);
      if (load !== undefined) addLoad(load, engine, slot, nowMs);
    }
    if (isDone(timers.status.get(slot)) || isOneShot(data.definitionOf(slot))) return;
    const isFailing = mayBeFailing(data, slot);
    recurringCount += 1;
    if (isFailing) suspects.push(timers.reference(slot));
    const rank =
      candidatesOf(owner)[data.tagsOf(slot).includes(firstTag) ? "tagged" : isFailing ? "failing" : "others"];
    if (rank.length < maxTimers) rank.push(timers.reference(slot));
  });
  const all = [...byTenant.values()];
  const tasks = takeRoundRobin(
    all.map((one) => [...one.tasks]),
    tasksMax,
  );
  // The operator's own tagged timers don't wait for a turn.
  const pinned = untenanted.tagged.splice(0);
  const ranked = all.map(({ tagged, failing, others }) => [...tagged, ...failing, ...others]);
  const chosen = [...pinned, ...takeRoundRobin(ranked, maxTimers - pinned.length)];
  return {
    tasks: new Map(tasks.map((task) => [task, loads.get(task) as TaskLoad])),
    timers: chosen,
    suspects,
    omittedCount: recurringCount - chosen.length,
  };
}

/** A missed, skipped or cancelled occurrence overwrites the last outcome, but doesn't end a failure. */
function mayBeFailing({ timers }: Engine["data"], slot: number): boolean {
  const outcome = outcomeOf(timers.lastOutcome.get(slot));
  return (
    outcome === "DEAD" || (outcome !== "SUCCEEDED" && timers.deadCount.get(slot) > 0 && timers.lastErrors.has(slot))
  );
}

/** Returns the `suspects` that haven't succeeded since their last dead run. One that the history can't clear stays failing. */
async function confirmFailing(
  { data: { timers } }: Engine,
  suspects: readonly number[],
  lastRuns: LastRuns,
): Promise<Set<number>> {
  const failing = new Set(suspects);
  for (const reference of suspects) {
    const slot = timers.resolve(reference);
    if (slot === undefined || outcomeOf(timers.lastOutcome.get(slot)) === "DEAD") continue;
    const timerId = timers.idOf(slot) ?? "";
    const [succeeded, dead] = [timers.succeededCount.get(slot), timers.deadCount.get(slot)];
    const succeededAtMs = await lastRuns.find("SUCCEEDED", `timer ${timerId}`, { timerId }, succeeded, 0);
    const diedAtMs = await lastRuns.find("DEAD", `timer ${timerId}`, { timerId }, dead, 0);
    if (diedAtMs !== undefined && (succeededAtMs ?? 0) > diedAtMs) failing.delete(reference);
  }
  return failing;
}

/** It reads only the state, so each node of a cluster has the same figures. */
function addLoad(load: TaskLoad, { data }: Engine, slot: number, nowMs: number): void {
  const { timers, runs } = data;
  const waitsSince = (sinceMs: number): void => {
    load.waiting += 1;
    load.waitedMs = Math.max(load.waitedMs, nowMs - sinceMs);
  };
  for (const { state, dueAtMs } of runs.ofSlot(slot)) {
    if (state === "waiting") waitsSince(dueAtMs);
    else if (state !== "finished") load[state] += 1;
  }
  const dueMs = timers.liveRuns.get(slot) === 0 ? dueWithJitterMs(data, slot) : undefined;
  if (dueMs !== undefined && dueMs <= nowMs) waitsSince(dueMs);
  const [outcome, finishedAtMs] = [outcomeOf(timers.lastOutcome.get(slot)), timers.lastFinishedAtMs.get(slot)];
  if (outcome === "SUCCEEDED") load.succeededAtMs = Math.max(load.succeededAtMs, finishedAtMs);
  if (outcome === "DEAD") load.diedAtMs = Math.max(load.diedAtMs, finishedAtMs);
}

function dueWithJitterMs(state: Engine["data"], slot: number): number | undefined {
  const dueMs = nextDueMs(state, slot);
  return dueMs && dueMs + jitterOf(state, slot, dueMs);
}

/** One sample for each member of `values`, whose name becomes the value of `label`. */
function samplesBy(label: string, labels: Sample["labels"], values: Readonly<Record<string, number>>): Sample[] {
  return Object.entries(values).map(([name, value]) => ({ labels: { ...labels, [label]: name }, value }));
}

/** A sample in seconds; none for undefined. */
function seconds(labels: Sample["labels"], ms: number | undefined): Sample[] {
  return ms === undefined ? [] : [{ labels, value: ms / 1_000 }];
}

async function taskMetrics(
  tasks: ReadonlyMap<string, TaskLoad>,
  tenant: string | undefined,
  figures: Figures,
  lastRuns: LastRuns,
): Promise<Metric[]> {
  const rows: (TaskLoad & {
    labels: { task: string };
    lastMs: number | undefined;
    lastDeadMs: number | undefined;
    ended: Sample[];
  })[] = [];
  for (const [task, load] of tasks) {
    const labels = { task };
    // The figures are those of all tenants together.
    const tally = tenant === undefined ? figures.ofTask(task) : undefined;
    const knownMs = Math.max(load.succeededAtMs, tally?.succeededAtMs ?? 0);
    const filter = { task, tenant: tenant === undefined ? undefined : tenant || null };
    const lastMs = await lastRuns.find("SUCCEEDED", `task ${tenant} ${task}`, filter, 0, knownMs);
    const knownDeadMs = Math.max(load.diedAtMs, tally?.diedAtMs ?? 0);
    const lastDeadMs = await lastRuns.find("DEAD", `task ${tenant} ${task}`, filter, 0, knownDeadMs);
    rows.push({
      ...load,
      labels,
      lastMs,
      lastDeadMs,
      ended: tally === undefined ? [] : samplesBy("outcome", labels, tally.ended),
    });
  }
  const each = (samples: (row: (typeof rows)[number]) => Sample[]): Sample[] => rows.flatMap(samples);
  return [
    gauge(
      "kron_task_runs",
      "Unfinished runs, by state.",
      each(({ labels, waiting, running, retrying }) => samplesBy("state", labels, { waiting, running, retrying })),
    ),
    counter(
      "kron_task_ended_total",
      "Succeeded and dead runs, by outcome.",
      each(({ ended }) => ended),
    ),
    gauge(
      "kron_task_waiting_seconds",
      "How long its oldest due run has waited.",
      each(({ labels, waitedMs }) => seconds(labels, waitedMs)),
    ),
    gauge(
      "kron_task_last_success_timestamp_seconds",
      "When a run last succeeded; 0 if none is known.",
      each(({ labels, lastMs }) => seconds(labels, lastMs)),
    ),
    gauge(
      "kron_task_last_dead_timestamp_seconds",
      "When a run last died; 0 if none is known.",
      each(({ labels, lastDeadMs }) => seconds(labels, lastDeadMs)),
    ),
  ];
}

async function timerMetrics(
  { data }: Engine,
  references: readonly number[],
  failing: ReadonlySet<number>,
  lastRuns: LastRuns,
): Promise<Metric[]> {
  const { timers } = data;
  const slices = new TimeSlice(systemClock());
  const rows: Record<"ended" | "failing" | "paused" | "created" | "next" | "duration" | "success", Sample[]>[] = [];
  for (const reference of references) {
    if (slices.isOver) await slices.next();
    const slot = timers.resolve(reference);
    if (slot === undefined) continue;
    const timerId = timers.idOf(slot) ?? "";
    const { name, tenant } = splitScopedId(timerId);
    const labels = { timer: name, ...(tenant !== null && { tenant }) };
    const outcome = outcomeOf(timers.lastOutcome.get(slot));
    const [succeeded, finishedAtMs] = [timers.succeededCount.get(slot), timers.lastFinishedAtMs.get(slot)];
    const [dead, missed, skipped] = [
      timers.deadCount.get(slot),
      timers.missedCount.get(slot),
      timers.skippedCount.get(slot),
    ];
    const knownMs = outcome === "SUCCEEDED" ? finishedAtMs : 0;
    rows.push({
      ended: samplesBy("outcome", labels, { succeeded, dead, missed, skipped }),
      failing: [{ labels, value: Number(failing.has(reference)) }],
      paused: [
        {
          labels,
          value: Number(timers.status.get(slot) === Status.PAUSED || data.pauseOf(slot) !== undefined),
        },
      ],
      created: seconds(labels, timers.createdAtMs.get(slot)),
      next: seconds(labels, dueWithJitterMs(data, slot)),
      duration: seconds(labels, finishedAtMs === 0 ? undefined : timers.lastTookUs.get(slot) / 1_000),
      success: seconds(
        labels,
        succeeded === 0 ? 0 : await lastRuns.find("SUCCEEDED", `timer ${timerId}`, { timerId }, succeeded, knownMs),
      ),
    });
  }
  const each = (member: keyof (typeof rows)[number]): Sample[] => rows.flatMap((row) => row[member]);
  return [
    counter("kron_timer_ended_total", "Finished occurrences, by outcome.", each("ended")),
    gauge("kron_timer_failing", "Whether its last run is dead.", each("failing")),
    gauge("kron_timer_paused", "Whether it is paused, alone or with everything.", each("paused")),
    gauge("kron_timer_created_timestamp_seconds", "When it was created.", each("created")),
    gauge("kron_timer_next_run_timestamp_seconds", "When it is due next.", each("next")),
    gauge("kron_timer_last_duration_seconds", "How long its last attempt took.", each("duration")),
    gauge(
      "kron_timer_last_success_timestamp_seconds",
      "When a run last succeeded; 0 if none is known.",
      each("success"),
    ),
  ];
}

/** Each engine's cache for `LastRuns`, keyed by outcome and timer or task. */
const remembered = new WeakMap<Figures, Map<string, { readonly count: number; readonly atMs: number }>>();

/** Finds the latest successful or dead runs for one response. The state has only a timer's last result, so earlier ones come from the history. */
class LastRuns {
  readonly #asked: Asked;
  readonly #known: Map<string, { readonly count: number; readonly atMs: number }>;
  readonly #untilMs = systemClock().monotonicMs() + searchMsMax;

  constructor(asked: Asked, figures: Figures) {
    this.#asked = asked;
    this.#known = remembered.get(figures) ?? new Map();
    if (this.#known.size > rememberedMax) this.#known.clear();
    remembered.set(figures, this.#known);
  }

  /**
   * When a run of `filter` last had this outcome; 0 if none is known, and undefined if there was no time to search. `knownMs` is the answer if it is
   * not 0. The history is searched again when `count` has changed.
   */
  async find(
    outcome: "SUCCEEDED" | "DEAD",
    subject: string,
    filter: HistoryFilter,
    count: number,
    knownMs: number,
  ): Promise<number | undefined> {
    const key = `${outcome} ${subject}`;
    const before = this.#known.get(key);
    let atMs = Math.max(knownMs, before?.atMs ?? 0);
    if (knownMs === 0 && before?.count !== count) {
      if (systemClock().monotonicMs() > this.#untilMs) return before?.atMs;
      const run = await newestRun(this.#asked.history, { ...filter, outcomes: [outcome] });
      atMs = run?.finishedAtMs ?? atMs;
    }
    this.#known.set(key, { count, atMs });
    return atMs;
  }
}

// Metrics as plain data, and as the text format of Prometheus, version 0.0.4. `npm run docs` lists them in docs/reference/metrics.md.

/** A value that goes up and down. */
export function gauge(name: string, help: string, samples: number | boolean | readonly Sample[]): Metric {
  return { kind: "gauge", name, help, samples: typeof samples === "object" ? samples : [{ value: Number(samples) }] };
}

/** A value that only grows, until its process ends. */
export function counter(name: string, help: string, samples: number | readonly Sample[]): Metric {
  return { ...gauge(name, help, samples), kind: "counter" };
}

/** A histogram with cumulative buckets. */
export function histogram(name: string, help: string, { bounds, counts, sum }: Histogram): Metric {
  let total = 0;
  const buckets = counts.map((count, index): Sample => {
    total += count;
    return { suffix: "_bucket", labels: { le: String(bounds[index] ?? "+Inf") }, value: total };
  });
  const samples = [...buckets, { suffix: "_sum", value: sum }, { suffix: "_count", value: total }];
  return { kind: "histogram", name, help, samples };
}

/** What the process that answers says about its own role. */
export function roleMetrics(isReady: boolean, isLeader: boolean): Metric[] {
  return [
    gauge("kron_info", "Always 1. The version label is the Kron version.", [
      { labels: { version: packageVersion() }, value: 1 },
    ]),
    readyMetric(isReady),
    gauge("kron_leader", "Whether this process runs the timers.", isLeader),
  ];
}

/** The only one of `roleMetrics` that a tenant sees. */
export function readyMetric(isReady: boolean): Metric {
  return gauge("kron_ready", "Whether this process accepts changes.", isReady);
}

/** The metrics that every library for Prometheus has. */
export function processMetrics(startedAtMs: number): Metric[] {
  const { user, system } = process.cpuUsage();
  return [
    gauge("process_resident_memory_bytes", "Resident memory.", process.memoryUsage.rss()),
    counter("process_cpu_seconds_total", "Time on the processor.", (user + system) / 1e6),
    gauge("process_start_time_seconds", "When it started.", startedAtMs / 1_000),
  ];
}

/** Renders metrics in the Prometheus text format. */
export function metricsText(metrics: readonly Metric[]): string {
  let text = "";
  for (const { name, help, kind, samples } of metrics) {
    text += `# HELP ${name} ${help}\n# TYPE ${name} ${kind}\n`;
    for (const { suffix = "", labels = {}, value } of samples) {
      const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`);
      text += `${name}${suffix}${pairs.length === 0 ? "" : `{${pairs.join(",")}}`} ${value}\n`;
    }
  }
  return text;
}

function escaped(text: string): string {
  return text.replace(/[\\"\n]/g, (found) => (found === "\n" ? "\\n" : `\\${found}`));
}
