/**
 * `kron job list`, `status`, `history`, `logs`, `update`, and `signal`. Kron for Python calls its timers jobs, so the
 * reads also show timers.
 */

import { defaultJobsPerPage } from "../../../src/contract/operations/job-operations.ts";
import type { InputOf } from "../../../src/contract/operations.ts";
import type { JobDetails, JobList, JobView } from "../../../src/contract/results/job-views.ts";
import { type FactSource, listJobFacts } from "../../../src/contract/text/job-facts.ts";
import { describePipeline, pipelineLines } from "../../../src/contract/text/job-text.ts";
import { editHint } from "../../../src/contract/text/restart-hints.ts";
import { describeSignalResult } from "../../../src/contract/text/step-text.ts";
import { lookupId, timerIdOfJob } from "../../../src/core/model/ids.ts";
import { parseRunId } from "../../../src/core/model/runs/run.ts";
import { callOperation } from "../../../src/ipc/call-operation.ts";
import type { Caller } from "../../../src/ipc/caller.ts";
import { quote } from "../../../src/primitives/describe.ts";
import { isKronError, KronError } from "../../../src/primitives/errors.ts";
import { userName } from "../../../src/system/process/process-name.ts";
import { randomId, systemRandom } from "../../../src/system/system.ts";
import { toneOf } from "../../../src/text/palette.ts";
import { shellQuote } from "../../../src/text/shell.ts";
import { query, warnIfNotRunning, withConnection } from "../../connect/connect.ts";
import { type CommandContext, type Options, parseCountOption } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { type FilterFlags, parseFilterFlags } from "../../flags/filter-flags.ts";
import { type FlagValues, optionsFromFlags, withZoneForAt } from "../../flags/option-flags.ts";
import { parsePayloadOption } from "../../flags/payload-json.ts";
import { parseRestartFlags, type RestartFlags, toRestartFlag } from "../../flags/restart-flags.ts";
import { idOf } from "../../flags/tenant-flag.ts";
import { formatJobFacts } from "../../format/job-facts.ts";
import { printList, printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import {
  type Cell,
  type Column,
  type LabeledValue,
  printLabeled,
  printTable,
  type Table,
  withoutEmptyColumns,
} from "../../format/table.ts";
import { errorSummary, payloadPreview } from "../../format/timer-text.ts";
import { displayZone, formatFullTime, formatRelativeTime, reportPauses } from "../../format/times.ts";
import { maxPreviewedBytes, printHistory, timerStatus, timersTable } from "../timers/timers.ts";
import { printSteps } from "./job-steps.ts";

const maxValueLength = 400;
const maxPageSize = 1_000;

/** Lists a page of jobs. Without a filter, lists the timers first. */
export async function jobList(
  context: CommandContext,
  flags: FilterFlags & Options<"limit" | "cursor", "oldest">,
): Promise<ExitCodeValue> {
  const { output } = context;
  const { isJson, isJsonLines } = output.options;
  const { filter, hasCondition } = parseFilterFlags(context, flags);
  const limit = parseCountOption(flags.limit, "--limit", { fallback: defaultJobsPerPage, min: 1, max: 100_000 });
  const hasTimers = !hasCondition && !isJsonLines && (flags.tenant ?? flags.cursor) === undefined;
  // A script can't see the note about more timers, so it gets them all unless it asks for fewer.
  const maxTimers = isJson && flags.limit === undefined ? undefined : limit;
  const maxPayloadSize = isJson ? undefined : maxPreviewedBytes;

  const order = flags.oldest ? ("oldest" as const) : undefined;
  const input = { ...filter, ...(!hasCondition && { timer: "" }), order, cursor: flags.cursor };

  const { provenance, found, items, cursor, isInTenants } = await query(context, async (client) => {
    const timerInput = { omitJobs: true, maxPayloadSize, limit: maxTimers && maxTimers + 1 };
    const found = hasTimers ? await callOperation(client, "timer.list", timerInput) : [];
    const page = await fetchJobs(client, input, limit);
    return { found, ...page, isInTenants: page.items.length === 0 && !isJson && (await hasTenantsJobs(client, input)) };
  });

  const rows = found.slice(0, maxTimers);
  if (rows.length > 0 && !isJson) {
    printTable(output, timersTable(rows, displayZone(context), context.nowMs()));
    output.line();
  }
  const timers = rows.map(({ timer }) => timer);
  const fields = { runtime: provenance.runtime, ...(timers.length > 0 && { timers }), cursor };
  printList(context, fields, ["jobs", items], hasCondition ? "(no matching jobs)" : "(no jobs)", () =>
    jobsTable(items, context.nowMs()),
  );

  if (found.length > rows.length) output.message("note: for more timers, run `kron timer list`");
  if (cursor !== undefined && (!isJson || isJsonLines))
    output.message(`note: for more jobs, add --cursor ${printable(shellQuote(cursor))}`);
  if (isInTenants) output.message("note: only tenants have such jobs; add --all-tenants to list them");
  reportPauses(context, provenance);
  if (rows.length + items.length > 0) warnIfNotRunning(context, provenance, "nothing will run until it starts");
  return provenance.report();
}

/** A queue's counts include tenants' jobs, so an empty list has to say if it has left those out. */
async function hasTenantsJobs(client: Caller, filter: InputOf<"job.list">): Promise<boolean> {
  if (filter.tenant !== undefined || filter.allTenants === true) return false;
  return (await fetchJobs(client, { ...filter, allTenants: true }, 1)).items.length > 0;
}

/** A response may be short, because the runtime caps its time and size. */
async function fetchJobs(client: Caller, input: InputOf<"job.list">, limit: number): Promise<JobList> {
  const items: JobView[] = [];
  let { cursor } = input;
  do {
    const page = await client.call("job.list", {
      ...input,
      cursor,
      limit: Math.min(maxPageSize, limit - items.length),
    });
    items.push(...page.items);
    cursor = page.cursor;
  } while (cursor !== undefined && items.length < limit);
  return { items, cursor };
}

const columns: readonly Column[] = [
  { heading: "JOB", minWidth: 24, isId: true },
  { heading: "TASK", minWidth: 8 },
  { heading: "STATE" },
  { heading: "ATTEMPTS", align: "right", priority: 4 },
  { heading: "WHEN", priority: 2 },
];
const optionalColumns: readonly Column[] = [
  { heading: "WAIT", minWidth: 16, priority: 1 },
  { heading: "PAYLOAD", minWidth: 16, priority: 3 },
  { heading: "ERROR", minWidth: 16, priority: 1 },
];

function jobsTable(jobs: readonly JobView[], nowMs: number): Table {
  const rows = jobs.map((job): Cell[] => {
    const atMs = job.finishedAtMs ?? (job.state === "running" ? job.startedAtMs : job.dueAtMs);
    return [
      lookupId(job.tenant, job.id) ?? job.id,
      job.task ?? "-",
      [job.state, toneOf(job.state)],
      attemptsCell(job),
      atMs === undefined ? "-" : formatRelativeTime(atMs, nowMs),
      printable(waitCell(job)),
      payloadPreview(job.payload) || "-",
      job.error === undefined ? "-" : errorSummary(job.error),
    ];
  });
  return withoutEmptyColumns({ columns: [...columns, ...optionalColumns], rows }, columns.length);
}

/** A completed job has no total to count toward, and nor does one with steps, each of which gets a fresh set of attempts. */
function attemptsCell({ state, attempts, maxAttempts, timeline = [] }: JobView): string {
  return state === "completed" || timeline.length > 0 ? String(attempts) : `${attempts}/${maxAttempts}`;
}

function waitCell({ hold, waitingFor }: JobView): string {
  if (hold !== undefined) return `held at ${hold.step}`;
  return waitingFor === undefined ? "-" : `${waitingFor.kind} ${waitingFor.name}`;
}

/** Prints a job, or else the timer with that ID. Rejects with `KRON_JOB_NOT_FOUND` if there's neither. */
export async function jobStatus(
  context: CommandContext,
  name: string,
  { tenant }: Options<"tenant">,
): Promise<ExitCodeValue> {
  const id = idOf(name, tenant);
  const { provenance, job, record, details } = await query(context, async (client) => {
    const job = await client.call("job.get", { id });
    if (job === null) return { job, record: null, details: undefined };

    const details = context.output.options.isJson ? undefined : await client.call("job.explain", { id });
    return { job, record: await client.call("job.steps", { id }), details };
  });
  // A one-time timer with another kind of target has more to show than its job.
  if (job === null || record === null || (job.task ?? job.timerId) === undefined) {
    const exitCode = await timerStatus(context, id).catch((error) => rethrowForJob(error, name));
    if (job && record && !context.output.options.isJson) printSteps(context, job, record);
    return exitCode;
  }

  printResult(context, { runtime: provenance.runtime, job, steps: record }, () => {
    if (details === undefined) return;
    printLabeled(context.output, statusLines(context, { job, details, record }), 13);
    printSteps(context, job, record);
    if (details.pipeline !== undefined) printPipeline(context, details);
  });
  if (job.finishedAtMs === undefined) warnIfNotRunning(context, provenance, "the job won't run until it starts");
  return provenance.report();
}

/** Prints a job's finished runs. Rejects with `KRON_JOB_NOT_FOUND`. */
export async function jobHistory(
  context: CommandContext,
  name: string,
  options: Options<"tenant" | "limit" | "since" | "until">,
): Promise<ExitCodeValue> {
  const id = idOf(name, options.tenant);
  const { timer } = await query(context, async (client) => ({
    timer: await client.call("timer.get", { id, orNull: true, maxPayloadSize: 0 }),
  }));
  return printHistory(context, timer === null ? "job" : "timer", id, options);
}

/** Changes only the given options of a job. */
export async function jobUpdate(
  context: CommandContext,
  name: string,
  flags: FlagValues &
    RestartFlags &
    Options<"tenant" | "ifVersion", "andRetry"> & { readonly unset?: readonly string[] },
): Promise<void> {
  const unset = Object.fromEntries((flags.unset ?? []).map((option) => [option, null]));
  const restart = parseRestartFlags(flags);
  const options = { ...unset, ...withZoneForAt(optionsFromFlags(flags), context.zoneName) };
  if (Object.keys({ ...options, ...restart }).length === 0)
    throw new CommandError(ExitCode.USAGE, "No options to change", "Pass an option such as --after 1h");

  const input = {
    id: idOf(name, flags.tenant),
    options,
    ...restart,
    ...(flags.andRetry && { andRetry: true }),
    version: flags.ifVersion,
    by: userName(),
    requestId: randomId(systemRandom()),
  };
  const result = await withConnection(context, flags.andRetry ? "runtime" : "write", async ({ client, via }) => {
    const { action } = await client.call("job.update", input).catch(rethrowWithFlags);
    return { id: name, action, via };
  });
  printResult(context, result, () =>
    context.output.line(`${printable(name)}: ${result.action}${flags.andRetry ? " and retried" : ""}`),
  );
}

/** Delivers a signal to a job's `waitFor`. */
export async function jobSignal(
  context: CommandContext,
  job: string,
  name: string,
  json: string | undefined,
  { tenant, ifVersion }: Options<"tenant" | "ifVersion">,
): Promise<void> {
  const value = parsePayloadOption(json, "the value");
  const input = {
    id: idOf(job, tenant),
    name,
    ...(value !== undefined && { value }),
    version: ifVersion,
    by: userName(),
    requestId: randomId(systemRandom()),
  };

  const result = await withConnection(context, "write", async ({ client, via }) => {
    const { changed, waitingFor, hasTimedOut } = await client.call("job.signal", input);
    return { id: job, name, changed, waitingFor, hasTimedOut, via };
  });
  printResult(context, result, () => context.output.line(printable(`${job}: ${describeSignalResult(name, result)}`)));
}

/** Prints the output of a job, or of a run. Rejects with `KRON_JOB_NOT_FOUND`. */
export async function jobLogs(
  context: CommandContext,
  name: string,
  options: Options<"tenant" | "run", "follow">,
): Promise<void> {
  const { runLogs } = await import("../timers/run-logs.ts");
  // Run IDs are unique across tenants.
  const id = parseRunId(name) === undefined ? idOf(name, options.tenant) : name;
  const timerId = timerIdOfJob(id);
  if (timerId === undefined) return runLogs(context, id, options).catch((error) => rethrowForJob(error, name));

  const { run, history } = await query(context, (client) => client.call("job.explain", { id }));
  const runId = options.run ?? run?.runId ?? history[0]?.runId;
  if (runId === undefined) context.output.message("(the job hasn't started)");
  else await runLogs(context, timerId, { ...options, run: runId });
}

function rethrowWithFlags(error: unknown): never {
  if (!isKronError(error, "KRON_JOB_STATE") || error.hint === undefined) throw error;
  throw new KronError(error.code, error.message, { hint: editHint(error.hint, toRestartFlag), details: error.details });
}

function rethrowForJob(error: unknown, name: string): never {
  if (!isKronError(error, "KRON_TIMER_NOT_FOUND")) throw error;
  throw jobNotFoundError(name, error.hint?.startsWith("Did you mean") ? error.hint : undefined);
}

export function jobNotFoundError(
  name: string,
  hint = "Check the ID and the tenant with `kron job list --all-tenants`",
): KronError {
  return new KronError("KRON_JOB_NOT_FOUND", `Job ${quote(name)} not found`, { hint });
}

function printPipeline({ output }: CommandContext, details: JobDetails): void {
  output.line(`pipeline:    ${describePipeline(details)}`.trimEnd());
  for (const [state, text] of pipelineLines(details))
    output.line(`  ${output.colored(toneOf(state), state.padEnd(11))}${printable(text)}`);
}

function statusLines(context: CommandContext, source: FactSource): LabeledValue[] {
  const formatTime = (atMs: number): string => formatFullTime(atMs, displayZone(context), context.nowMs());
  const lines = formatJobFacts(listJobFacts(source), { formatTime, maxLength: maxValueLength });
  return [...lines, ["version", source.details.version]].map(([label, text]) => [`${label}:`, text]);
}
