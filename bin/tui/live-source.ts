/** The terminal dashboard's data source. */

import type { OperationClient } from "../../src/admin/offline-client.ts";
import type { EventType } from "../../src/contract/events/event-types.ts";
import { type InputOf, type OutputOf, operations } from "../../src/contract/operations.ts";
import type { JobSummary, TableTimer } from "../../src/contract/results/dashboard-views.ts";
import type { DirectorySizes, EventOrGap, ProcessView, RuntimeStats } from "../../src/contract/results/results.ts";
import { fillPage } from "../../src/contract/search-query.ts";
import { requireErased } from "../../src/contract/text/erasure-text.ts";
import { happenedAtMs, listedAtMs } from "../../src/contract/text/history-text.ts";
import { hasJobPage, isEarlierRun, jobIdOfResult } from "../../src/contract/text/job-text.ts";
import { formatLimits } from "../../src/contract/text/queue-text.ts";
import { formatSelectionResult, formatTimerCount } from "../../src/contract/text/selection-text.ts";
import { inStartOrder } from "../../src/contract/text/step-record.ts";
import { describeSignalResult } from "../../src/contract/text/step-text.ts";
import { lookupId } from "../../src/core/model/ids.ts";
import type { PauseChange } from "../../src/core/model/items/pause-change.ts";
import type { RecordedChange } from "../../src/core/model/recorded-change.ts";
import { traceOf } from "../../src/core/model/runs/logged-error.ts";
import { isFixedDelay } from "../../src/core/plan/recurrence.ts";
import { formatQueuePart } from "../../src/core/policy/queue.ts";
import { describeCalendar } from "../../src/core/time/calendar.ts";
import { stringifyJson } from "../../src/core/values/json.ts";
import { describeDelays } from "../../src/core/views/delay-text.ts";
import { redactValue } from "../../src/core/views/redact.ts";
import type { ErrorInfo, HistoryEntry, RunView, SearchItem, TimerRow } from "../../src/core/views/views.ts";
import { callOperation, fetchTimerOrJob } from "../../src/ipc/call-operation.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { isPlainObject } from "../../src/primitives/guards.ts";
import { residentBytes } from "../../src/supervisor/memory-guard.ts";
import { CpuMeter } from "../../src/system/process/cpu-meter.ts";
import { userName } from "../../src/system/process/process-name.ts";
import { randomId, systemClock, systemRandom } from "../../src/system/system.ts";
import { formatBytes, formatWorkCount, pluralize } from "../../src/text/format.ts";
import { capitalize } from "../../src/text/prose.ts";
import type {
  Action,
  Confirmation,
  EventInfo,
  EventsQuery,
  HistoryInfo,
  OutputTail,
  Query,
  QueryName,
  QueryResult,
  Question,
  SearchResult,
  Source,
  TimerInfo,
} from "../../src/tui/source.ts";
import { withConnection } from "../connect/connect.ts";
import { preferLocalService } from "../connect/local-service.ts";
import type { CommandContext } from "../context.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";
import { parsePayloadOption } from "../flags/payload-json.ts";
import { describeClockChanges } from "../format/clock-change-text.ts";
import { formatJson } from "../format/output.ts";
import { printable, printableJson, truncateText } from "../format/printable.ts";
import {
  errorSummary,
  formatEventDetail,
  formatPolicies,
  formatReason,
  formatResult,
  formatSchedule,
  formatTarget,
  itemDetail,
  itemLines,
  payloadPreview,
  scopedIdOf,
} from "../format/timer-text.ts";
import { type DisplayZone, formatLocalTime } from "../format/times.ts";
import { changeJob, changeJobs, fetchJobs, jobDetailRows, previewChange } from "./queue-source.ts";
import { removeJobs } from "./remove-jobs.ts";
import { retryJob } from "./retry-job.ts";

const nextRunCount = 10;
const historyLimit = 50;
const longCallTimeoutMs = 3_600_000;
/**
 * The most events that can be in flight, or queued in the runtime. The rest are dropped, which keeps the view current.
 */
const eventWindow = 64;

/** Reads from a runtime over its socket, or from the stored data if none is running. */
export class LiveSource implements Source {
  readonly #client: OperationClient;
  readonly #context: CommandContext;
  readonly #fetchers: Fetchers;
  readonly #zone: DisplayZone;
  /** The redacted store URL, shown instead of the leader's temporary directory. */
  readonly #store: string | undefined;

  constructor(client: OperationClient, context: CommandContext, zone: DisplayZone) {
    this.#context = context;
    this.#store = context.store && String(redactValue(context.store));
    this.#client = client;
    this.#zone = zone;
    this.#fetchers = createFetchers(client, zone);
  }

  async *stats(signal: AbortSignal): AsyncGenerator<RuntimeStats> {
    const cpu = new CpuMeter(systemClock());
    for await (const stats of this.#client.stream("stats", null, { window: 4, signal }))
      yield await enrichStats(await withOutput(this.#client, stats, signal), this.#store, cpu);
  }

  async *events({ timerId, types }: EventsQuery, signal: AbortSignal): AsyncGenerator<EventInfo> {
    const params = { timerId, types: types as readonly EventType[] | undefined, keep: eventWindow };
    const stream = this.#client.stream("events", params, { window: eventWindow, signal });
    for await (const item of stream as AsyncIterable<EventOrGap>) yield toEventInfo(item);
  }

  query<Name extends QueryName>(name: Name, query: Query<Name>, signal: AbortSignal): Promise<QueryResult<Name>> {
    return this.#fetchers[name](query, signal);
  }

  async execute(action: Action): Promise<string | Confirmation | Question> {
    const client = this.#client;
    switch (action.kind) {
      case "timer.trigger": {
        const result = await client.call(action.kind, { id: action.timerId, version: action.version, by: userName() });
        const text = result.action === "unchanged" ? "unfinished, so no job was added" : (result.action ?? "triggered");
        return `${printable(result.jobId)}: ${text}`;
      }
      case "timer.change": {
        const { kind, input } = action;
        const result = await client.call(
          kind,
          { ...input, allTenants: true, by: userName() },
          { deadlineMs: longCallTimeoutMs },
        );
        return selectionOutcome(input, result);
      }
      case "all.pause":
      case "all.resume":
        return pauseOutcome(action, await client.call(action.kind, action.input, { deadlineMs: longCallTimeoutMs }));
      case "job.change":
        return changeJob(client, action);
      case "job.preview":
        return previewChange(client, action);
      case "job.retry":
        return retryJob(client, action);
      case "jobs.change":
        return changeJobs(client, action, this.#zone);
      case "jobs.remove":
        return removeJobs(client, action, this.#zone);
      case "job.signal": {
        const { id, name, json, version } = action;
        const value = parsePayloadOption(json, "the value");
        return describeSignalResult(name, await client.call(action.kind, { id, name, value, version, by: userName() }));
      }
      case "job.copy": {
        const copyId = `${action.task.slice(0, 100)}:copy:${randomId(systemRandom(), 6)}`;
        await client.call(action.kind, { id: action.id, copyId, version: action.version });
        return `Enqueued ${copyId}.`;
      }
      case "queue.pause": {
        const { changed } = await client.call(action.kind, { ...action.input, by: userName() });
        const subject = pauseSubjectOf(action.input);
        return changed ? `Paused ${subject}.` : `${capitalize(subject)} is already paused for at least that long.`;
      }
      case "queue.resume": {
        const { kind, ...input } = action;
        const { changed } = await client.call(kind, input);
        return changed ? `Resumed ${pauseSubjectOf(input)}.` : `${capitalize(pauseSubjectOf(input))} wasn't paused.`;
      }
      case "queue.update": {
        const { queue } = await client.call(action.kind, { ...action.input, by: userName() });
        return `Limits for ${queue.name}: ${formatLimits(queue.limits) || "none"}.`;
      }
      case "journal.compact":
        return formatCompaction(await client.call(action.kind, null, { deadlineMs: longCallTimeoutMs }));
      case "supervisor.reload":
        return this.#reload();
      default: {
        const by = "by" in operations[action.kind].input.fields && { by: userName() };
        const { changed } = await client.call(action.kind, { id: action.timerId, ...by });
        return `${printable(action.timerId)}: ${operations[action.kind].messages[changed ? 0 : 1]}`;
      }
    }
  }

  onClose(listener: (reason: string) => void): void {
    this.#client.onClose((error) => listener(printable(error?.message ?? "Kron closed the connection")));
  }

  close(): Promise<void> {
    return this.#client.close();
  }

  /** On a store, the connection is to the leader, but a reload is for this machine's supervisor. */
  async #reload(): Promise<string> {
    const reload = (client: OperationClient) => client.call("supervisor.reload", null, { deadlineMs: 0 });
    if (this.#store === undefined) {
      await reload(this.#client);
      return "App reloaded";
    }

    const local = await preferLocalService(this.#context);
    if (local.store !== undefined)
      throw new CommandError(ExitCode.UNREACHABLE, "No supervisor is running here. Run `kron reload` on each machine");
    await withConnection(local, "runtime", ({ client }) => reload(client));
    return "App reloaded on this machine";
  }
}

type Fetchers = {
  readonly [Name in QueryName]: (query: Query<Name>, signal: AbortSignal) => Promise<QueryResult<Name>>;
};

function createFetchers(client: OperationClient, zone: DisplayZone): Fetchers {
  return {
    async timers({ match, condition, ...rest }, signal) {
      const query = { ...rest, match: match || undefined, show: condition, omitJobs: true };
      const { rows, offset, total, scanMs } = await client.call("timer.table", query, { signal });
      return { rows: rows.map((row) => ({ ...toTimerInfo(row, zone), cursor: row.cursor })), offset, total, scanMs };
    },
    async outcomes(ids, signal) {
      const { rows } = await client.call("timer.table", { ids, limit: ids.length, lastRuns: true }, { signal });
      return new Map(rows.map(({ id, lastRuns }) => [id, lastRuns.map(({ outcome }) => outcome)]));
    },
    health: (_all, signal) => client.call("health", {}, { signal }),
    activity: (range, signal) => client.call("activity", { range, byQueue: true }, { signal }),
    queues: async (_all, signal) => ({ queues: await client.call("queue.list", {}, { signal }) }),
    queueDetails: (queue, signal) =>
      timed(async () => ({ details: await client.call("queue.details", { queue }, { signal }) })),
    jobs: (query, signal) => timed(() => fetchJobs(client, query, zone, signal)),
    job: (id, signal) =>
      timed(async () => {
        const [job, details, { steps, ...totals }] = await Promise.all([
          client.call("job.get", { id }, { signal }),
          client.call("job.explain", { id }, { signal }),
          client.call("job.steps", { id }, { signal }),
        ]);
        const record = { ...totals, steps: inStartOrder(steps) };
        const error =
          details.job.error && ((details.run ?? details.history[0])?.failures.at(-1)?.error ?? details.job.error);
        const payloadJson =
          details.payload === undefined ? undefined : printableJson(stringifyJson(details.payload, "tagged"));
        const fields = job === null ? [] : jobDetailRows({ job, details, record }, zone);
        return { ...details, record, fields, errorLines: errorLines(error), payloadJson };
      }),
    async upcoming(limit, signal) {
      const query = { sort: "next", state: ["scheduled", "running"], omitJobs: true, limit } as const;
      const { rows, scanMs } = await client.call("timer.table", query, { signal });
      return {
        timers: rows.filter((row) => row.nextRunAtMs !== undefined).map((row) => toTimerInfo(row, zone)),
        scanMs,
      };
    },
    async timeline({ horizonMs, buckets }, signal) {
      const query = { since: "0s", span: horizonMs, steps: buckets };
      const { fromMs, stepMs, steps, all, rows, peaks, scanMs } = await client.call("timeline", query, { signal });
      return {
        fromMs,
        bucketMs: stepMs,
        counts: all.due ?? new Array<number>(steps).fill(0),
        overdue: rows.reduce((sum, { waitingCount }) => sum + waitingCount, 0),
        peaks: peaks.map((peak) => ({ ...peak, ids: peak.ids.map(printable) })),
        scanMs,
      };
    },
    async detail(id, signal) {
      const row = await fetchTimerOrJob(client, id, { signal });
      const isJob = hasJobPage(row);
      const [nextRunsMs, history, runs] = await Promise.all([
        isJob ? [] : client.call("timer.next", { id, count: nextRunCount }, { signal }),
        isJob ? [] : callOperation(client, "timer.history", { id, limit: historyLimit }, { signal }),
        callOperation(client, "run.list", { timerId: id, limit: maxRuns }, { signal }),
      ]);

      const delay = describeDelays(row.timer, (ms) => formatLocalTime(ms, zone));
      const hasOutput = ["command", "module"].includes(row.definition.target.kind);
      return {
        timer: toTimerInfo(
          { ...row.timer, id: row.id, schedule: row.definition.schedule, anchorMs: row.anchorMs },
          zone,
        ),
        isJob,
        nextRunsMs,
        isFixedDelay: isFixedDelay(row.definition),
        lines: [...(delay ? [["delayed", delay] as const] : []), ...definitionLines(row, zone)],
        history: [
          ...history.map((entry) => toHistoryInfo(entry, zone)),
          ...[...(row.pauses ?? []), ...(row.changes ?? [])].map(toChangeInfo).reverse(),
        ].sort((a, b) => b.atMs - a.atMs),
        runs: runs.map(withTenant),
        output: hasOutput ? await lastOutput(client, id, signal) : undefined,
        errorLines: errorLines(row.timer.lastError),
      };
    },
    async search({ words }, signal) {
      try {
        const input = { query: words, timezone: zone.name, limit: maxSearchResults };
        const page = await fillPage((part) => callOperation(client, "search", part, { signal }), input);
        const jobs = await fetchJobStates(client, page.items, signal);
        const items = page.items.map((item) => toSearchResult(item, jobs.get(scopedIdOf(item)), zone));
        const gap = page.isDamaged ? "damaged" : page.prunedUntilMs !== undefined && "pruned";
        return { items, isPartial: page.next !== undefined, ...(gap && { gap }) };
      } catch (error) {
        if (!isKronError(error, "KRON_OPTION_INVALID") && !isKronError(error, "KRON_DURATION_INVALID")) throw error;
        return { items: [], isPartial: false, error: printable(error.message) };
      }
    },
    tasks: (_all, signal) => timed(async () => ({ tasks: await client.call("task.list", undefined, { signal }) })),
  };
}

/**
 * Adds `scanMs` to the response of an operation that doesn't report its cost. The response time is an upper bound on
 * it.
 */
async function timed<Response>(fetch: () => Promise<Response>): Promise<Response & { readonly scanMs: number }> {
  const clock = systemClock();
  const startMs = clock.monotonicMs();
  return { ...(await fetch()), scanMs: clock.monotonicMs() - startMs };
}

/** There can be very many unfinished runs, so we only show the oldest. */
const maxRuns = 500;

const maxSearchResults = 200;

/** Returns the jobs that these runs belong to, by tenant-qualified ID. */
async function fetchJobStates(
  client: OperationClient,
  runs: readonly SearchItem[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, JobSummary>> {
  const ids = runs.flatMap(({ tenant, timerId }) => lookupId(tenant, timerId) ?? []);
  const jobs = await client.call("job.states", { ids }, { signal });
  return new Map(jobs.map((job) => [job.id, job]));
}

function toSearchResult(item: SearchItem, job: JobSummary | undefined, zone: DisplayZone): SearchResult {
  const time = (ms: number): string => formatLocalTime(ms, zone);
  const detail = itemDetail(item, time);
  const jobId = jobIdOfResult(item, job !== undefined);
  return {
    timerId: scopedIdOf(item),
    isJob: job !== undefined,
    jobId: jobId && (lookupId(item.tenant, jobId) ?? jobId),
    state: job?.state ?? item.outcome ?? item.state,
    atMs: listedAtMs(item),
    detail: job !== undefined && isEarlierRun(item, job) ? `(earlier run) ${detail}` : detail,
    payload: payloadPreview(item.payload) ?? "",
    lines: itemLines(item, time).map(([label, text]) => label.padEnd(12) + text),
  };
}

/** The dashboard identifies timers by their tenant-qualified ID. */
function withTenant(run: RunView): RunView {
  return { ...run, timerId: lookupId(run.tenant, run.timerId) ?? "", jobId: lookupId(run.tenant, run.jobId) ?? "" };
}

/** After a dry run, returns a confirmation prompt for the timers that would change. Otherwise, describes the result. */
function selectionOutcome(input: InputOf<"timer.change">, result: OutputOf<"timer.change">): string | Confirmation {
  const ids = result.items.filter(({ changed }) => changed).map(({ id }) => id);
  if (!result.isDryRun || result.changedCount === 0) return formatSelectionResult(result);
  const verb = capitalize(result.action);
  const first = `${truncateText(ids[0] ?? "", 30)}${ids.length > 1 ? ", …" : ""}`;
  // A result lists only some of a large selection.
  const action = {
    kind: "timer.change",
    input: { ...input, ...(ids.length === result.changedCount && { ids }), dryRun: false },
  } as const;
  return { prompt: `${verb} ${formatTimerCount(result.changedCount)} (${first})?`, action };
}

function pauseSubjectOf({ queue, group, task }: InputOf<"queue.resume">): string {
  return (group ?? task) === undefined ? queue : formatQueuePart(queue, { group: group?.toString(), task });
}

/** After a dry run, returns a confirmation prompt with its counts. Otherwise, describes the result. */
function pauseOutcome(
  { kind, input }: Extract<Action, { readonly kind: "all.pause" | "all.resume" }>,
  { changed, timerCount, dueCount, runCount, missedCount }: OutputOf<"all.pause">,
): string | Confirmation {
  const isPause = kind === "all.pause";
  if (!isPause && !changed) return "No global pause is in effect";

  const period = isPause && (input.for ?? input.until) === undefined ? " in the next hour" : "";
  const due = `${pluralize(dueCount, "occurrence")} ${isPause ? "will come" : "came"} due${period}: ${runCount} kept, ${missedCount} missed`;
  if (input.dryRun !== true) return isPause ? "Paused all timers and jobs" : `Resumed all timers and jobs. ${due}`;
  const prompt = `${isPause ? "Pause" : "Resume"} ${formatWorkCount(timerCount)}? ${due}.`;
  return { prompt, action: { kind, input: { ...input, dryRun: false } } };
}

function formatCompaction({ before, after, erasure }: OutputOf<"journal.compact">): string {
  requireErased(erasure);
  const bytes = (sizes: DirectorySizes): string => formatBytes(sizes.journalBytes + sizes.snapshotBytes);
  return `Compacted: ${bytes(before)} before, ${bytes(after)} after`;
}

const maxOutputLines = 40;

/**
 * Returns the tail of the output of the timer's current or latest run, or undefined if there is none or it's
 * unreadable.
 */
async function lastOutput(client: OperationClient, id: string, signal: AbortSignal): Promise<OutputTail | undefined> {
  try {
    const { run, entry, output } = await client.call("run.explain", { id, wait: 0 }, { signal });
    const runId = (run ?? entry)?.runId ?? "";
    const lines = output.filter((line) => line !== "").slice(-maxOutputLines);
    return { runId, lines: lines.map((line) => printable(line.replaceAll("\t", "  "))) };
  } catch {
    // It may not have run yet, or its node may be down. We can still show everything else.
    return undefined;
  }
}

const maxNoteLength = 200;

/** Adds each process's memory and CPU use to the stats. We look them up here to keep that cost out of the runtime. */
async function enrichStats(stats: RuntimeStats, store: string | undefined, cpu: CpuMeter): Promise<RuntimeStats> {
  const { status } = stats;
  const printableFields = { dataDir: printable(store ?? status.dataDir), version: printable(status.version) };
  // With a store or in a cluster, the processes may be on other machines, so their PIDs can't be looked up here.
  if (store !== undefined || status.cluster !== null) return { ...stats, status: { ...status, ...printableFields } };

  const percents = await cpu.measure([status, ...status.apps, ...status.hosts].flatMap(({ pid }) => pid ?? []));
  const withCpu = <View extends ProcessView>(view: View): View => {
    const cpuPercent = percents.get(view.pid ?? 0);
    return cpuPercent === undefined ? view : { ...view, cpuPercent };
  };

  const withUsage = (views: readonly ProcessView[]) => Promise.all(views.map(withCpu).map(withMemory));
  const [apps, hosts] = await Promise.all([withUsage(status.apps), withUsage(status.hosts)]);
  return { ...stats, status: { ...withCpu(status), ...printableFields, apps, hosts } };
}

/** Adds the recent output of a supervised app's instances. */
async function withOutput(client: OperationClient, stats: RuntimeStats, signal: AbortSignal): Promise<RuntimeStats> {
  if (stats.status.mode !== "supervised") return stats;

  const outputs = (await client.call("supervisor.output", null, { signal })) as readonly (readonly string[])[];
  // The instances come first, in order.
  const apps = stats.status.apps.map((app, at) => {
    const output = outputs[at]?.map((line) => printable(line.replaceAll("\t", "  ")));
    return output === undefined ? app : { ...app, output };
  });
  return { ...stats, status: { ...stats.status, apps } };
}

async function withMemory(view: ProcessView): Promise<ProcessView> {
  const rssBytes = view.pid === null ? undefined : await residentBytes(view.pid);
  return rssBytes === undefined ? view : { ...view, rssBytes };
}

function toTimerInfo(
  timer: Pick<TableTimer, Exclude<keyof TimerInfo, "isOneTime"> | "anchorMs">,
  zone: DisplayZone,
): TimerInfo {
  const isOneTime = timer.schedule.kind === "after" || timer.schedule.kind === "at";
  // A leader on the previous release sends no condition.
  const { condition = timer.state } = timer;
  return { ...timer, condition, schedule: formatSchedule(timer, timer.anchorMs, zone), isOneTime };
}

/** Formats an error's message, cause, and stack, then its code and details. */
function errorLines(error: ErrorInfo | undefined): string[] {
  if (error === undefined) return [];

  const { step, code, details = {} } = error;
  const detailLines = Object.entries(details).map(
    ([field, value]) => `${field}: ${typeof value === "string" ? value : formatJson(value)}`,
  );
  const trace = step === undefined ? traceOf(error) : `step "${step}": ${traceOf(error)}`;
  return [trace, ...(code === undefined ? [] : [`code: ${code}`]), ...detailLines]
    .flatMap((text) => text.split("\n"))
    .map(printable);
}

/** The labeled lines on a timer's detail view. */
function definitionLines(
  { id, definition, anchorMs, timer }: TimerRow,
  zone: DisplayZone,
): (readonly [name: string, value: string])[] {
  const { endsMs, ...withoutEnd } = definition;
  const { schedule } = definition;
  const { payload, lastError } = timer;
  const counts = [
    `${timer.succeededCount} succeeded`,
    `${timer.deadCount} dead`,
    `${timer.missedCount} missed`,
    `${timer.skippedCount} skipped`,
    `${pluralize(timer.retriesIn7Days, "retry", "retries")} in 7 days`,
  ];

  return [
    ["schedule", formatSchedule(definition, anchorMs, zone)],
    ...(schedule.kind === "calendar" ? [["", describeCalendar(schedule)] as const] : []),
    ...describeClockChanges(id, definition, timer.nextRunAtMs).map((text) => ["DST", text] as const),
    ...(endsMs === undefined ? [] : [["ends", formatLocalTime(endsMs, zone)] as const]),
    ["target", formatTarget(definition.target) ?? "app callback"],
    ...(timer.tags.length === 0 ? [] : [["tags", printable(timer.tags.join(", "))] as const]),
    ["totals", counts.join(", ")],
    ...(lastError === undefined ? [] : [["last error", errorSummary(lastError, maxNoteLength)] as const]),
    ...formatPolicies(withoutEnd)
      .split("; ")
      .map((part, at) => [at === 0 ? "policy" : "", part] as const),
    ...(payload === null || payload === undefined
      ? []
      : [["payload", truncateText(formatJson(payload), maxNoteLength)] as const]),
  ];
}

function toHistoryInfo(entry: HistoryEntry, zone: DisplayZone): HistoryInfo {
  const failures = entry.failures.map((failure) => {
    const termination = failure.termination === undefined ? "" : ` (${failure.termination})`;
    return { ...failure, error: errorSummary(failure.error, maxNoteLength) + termination };
  });
  const through = entry.count > 1 && `through ${formatLocalTime(entry.lastScheduledAtMs, zone)}`;
  const by = entry.startedBy !== undefined && `by ${printable(entry.startedBy)}`;
  const note = [by, through, historyNote(entry)].filter(Boolean).join(": ");
  return { ...entry, atMs: happenedAtMs(entry), note, failures };
}

function toChangeInfo({ action, atMs, by }: PauseChange | RecordedChange): HistoryInfo {
  const outcome = action.toUpperCase() as Uppercase<typeof action>;
  const note = by === undefined ? "" : `by ${printable(by)}`;
  return { outcome, atMs, note, isManual: false, durationMs: undefined, attempts: 0, count: 1, failures: [] };
}

function historyNote({ outcome, reason, failures, result, resultOmittedReason }: HistoryEntry): string {
  if (reason !== undefined) return formatReason(reason);
  const last = failures.at(-1);
  if (outcome === "DEAD" && last !== undefined) return errorSummary(last.error, maxNoteLength);
  if (result !== undefined) return formatResult(result, maxNoteLength);
  return resultOmittedReason === undefined ? "" : printable(resultOmittedReason);
}

function toEventInfo(item: EventOrGap): EventInfo {
  if (item.kind === "dropped") {
    const text = `${pluralize(item.count, "event")} arrived too fast to display`;
    return { type: "DROPPED", atMs: undefined, timerId: undefined, runId: undefined, text };
  }

  const fields = isPlainObject(item.event) ? item.event : {};
  const { atMs, jobId, timerId = jobId, runId, fraction } = fields;
  return {
    type: item.type,
    atMs: typeof atMs === "number" ? atMs : undefined,
    timerId: typeof timerId === "string" ? timerId : undefined,
    runId: typeof runId === "string" ? runId : undefined,
    // The run ID has its own column.
    text: formatEventDetail({ ...fields, runId: undefined }),
    ...(item.type === "PROGRESS" && typeof fraction === "number" && { fraction }),
  };
}
