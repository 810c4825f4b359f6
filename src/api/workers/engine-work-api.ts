/** Implements the worker API on top of an engine. The types are in `work-api.ts`. */

import type { Outcome } from "../../core/apply/applied.ts";
import { lookupId, scopedId, splitScopedId, type Tenant } from "../../core/model/ids.ts";
import { fromLoggedError, toLoggedError } from "../../core/model/logged-error.ts";
import { checkPayload, copyPayload } from "../../core/model/payload.ts";
import { Kind, type LoggedError, type LogRecord, tokenOf } from "../../core/model/record.ts";
import { parseRunId, type Run } from "../../core/model/run.ts";
import { keepLine } from "../../core/model/run-details.ts";
import { optionError, readCount } from "../../core/options/option-parser.ts";
import { readTaskName } from "../../core/options/target-options.ts";
import type { Worker } from "../../core/state/worker-table.ts";
import type { Engine } from "../../engine/engine.ts";
import { abortError } from "../../engine/execution/attempt.ts";
import type { RunEnds } from "../../engine/execution/result-recorder.ts";
import type { WorkerLease } from "../../engine/execution/worker-registry.ts";
import type { Settle } from "../../engine/log-writer.ts";
import type { TenantScope } from "../../engine/scheduling/task-queues.ts";
import { BusySet } from "../../primitives/churn-map.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import type {
  Claim,
  ClaimRequest,
  HeartbeatAnswer,
  ProgressReport,
  Report,
  ReportResult,
  StopOrder,
  WorkerInfo,
  WorkerRegistration,
} from "../contract/work-api.ts";
import { requestKey } from "../handlers/handlers.ts";
import { Pollers } from "./pollers.ts";

const claimsMax = 1_000;
const waitMsMax = 60_000;
const progressBytesMax = 4 * 1024;

/** Serves worker registrations, heartbeats, claims and reports. */
export class EngineWorkApi {
  readonly #engine: Engine;
  readonly #workers: KnownWorkers;
  readonly #pollers: Pollers;
  readonly #reports: Reports;

  /** `leaseMs` is the lease duration for workers that don't specify one. */
  constructor(engine: Engine, leaseMs: number) {
    this.#engine = engine;
    this.#workers = new KnownWorkers(engine, leaseMs);
    const givingBack = new BusySet<number>();
    this.#pollers = new Pollers(engine, givingBack);
    this.#reports = new Reports(engine, givingBack);
  }

  /** Resolves all pending polls with no runs. */
  close(): void {
    this.#pollers.close();
  }

  /** Registers a worker or updates its registration. Rejects with `KRON_ID_INVALID` or `KRON_WORKERS_FULL`. */
  async registerWorker(worker: WorkerRegistration): Promise<void> {
    await this.#workers.register(worker);
  }

  /**
   * Renews a worker's leases. If `holds` lists the worker's run IDs, other runs aren't renewed, because the worker never received their
   * claims. Rejects with `KRON_PAYLOAD_INVALID` if the progress is too large, but renews the leases regardless.
   */
  async heartbeat(
    workerId: string,
    tenant: Tenant,
    progress: readonly ProgressReport[] = [],
    holds?: readonly string[],
  ): Promise<HeartbeatAnswer> {
    const worker = this.#workers.find(workerId, tenant);
    const { workforce } = this.#engine;
    const renewed = holds && new Set(holds.map((runId) => parseRunId(runId) ?? 0));
    if (worker !== undefined) workforce.hear(worker.number, renewed);
    const lost: StopOrder[] = [];
    for (const report of progress) {
      const { runId, fencingToken } = report;
      const lease = workforce.leases.get(parseRunId(runId) ?? 0);
      if (lease?.holder !== worker?.number || lease?.order.fencingToken !== fencingToken) {
        lost.push({ runId, fencingToken, reason: "lost" });
        continue;
      }
      takeOutput(this.#engine, lease.order.run, report);
    }
    const stopping = worker === undefined ? [] : this.#tellStops(worker.number);
    return { known: worker !== undefined, stop: [...stopping, ...lost] };
  }

  /** Returns the attempts that a worker must stop, and starts their grace periods. */
  #tellStops(worker: number): StopOrder[] {
    const stopping = this.#engine.workforce.deliverStops(worker);
    if (stopping.length > 0) this.#engine.rearm();
    return stopping.map(({ order, stopReason }): StopOrder => {
      return { runId: order.runId, fencingToken: order.fencingToken, reason: stopReason ?? "lost" };
    });
  }

  /**
   * Claims up to `max` runs of the given tasks, earliest due first. If none are waiting, resolves when the first one arrives, or with no
   * runs after `waitMs`. Unknown workers are registered automatically.
   */
  async claim(request: ClaimRequest): Promise<readonly Claim[]> {
    const { workerId, tenant, signal } = request;
    const requestId = requestKey(`claim ${workerId}`, tenant, request.requestId);
    const tasks = readTasks(request.tasks);
    const max = readCount(request.max, "max", 1, claimsMax);
    const waitMs = readCount(request.waitMs, "waitMs", 0, waitMsMax);
    const { number } = await this.#workers.findOrAdd(workerId, tenant ?? null, tasks);
    this.#engine.workforce.watch.hear(number);
    return await this.#pollers.poll({ worker: number, tasks, scope: tenant, max, waitMs, signal, requestId });
  }

  /**
   * Records attempt results, and returns whether each was accepted, in order. An undefined `tenant` covers all tenants. Repeating a
   * `requestId` returns the same results.
   */
  async report(
    workerId: string,
    tenant: Tenant | undefined,
    reports: readonly Report[],
    requestId?: string,
  ): Promise<readonly ReportResult[]> {
    readCount(reports.length, "the number of reports", 0, claimsMax);
    const worker = this.#workers.find(workerId, tenant ?? null);
    if (worker !== undefined) this.#engine.workforce.watch.hear(worker.number);
    return await this.#reports.take(
      worker?.number ?? 0,
      tenant,
      reports,
      requestKey(`report ${workerId}`, tenant, requestId),
    );
  }

  async workers(tenant?: Tenant): Promise<readonly WorkerInfo[]> {
    const { workers } = this.#engine.data;
    const infos = [...workers.values()].filter(({ number }) => !workers.isApp(number)).map((one) => this.#view(one));
    return tenant === undefined ? infos : infos.filter((info) => info.tenant === tenant);
  }

  #view({ number, id, isLost, tasks, leaseMs, registeredAtMs, seenAtMs, runningCount }: Worker): WorkerInfo {
    const { name, tenant } = splitScopedId(id);
    const { watch } = this.#engine.workforce;
    return {
      id: name,
      tenant,
      state: isLost ? "lost" : "alive",
      tasks,
      leaseMs,
      registeredAtMs,
      runningCount,
      lastSeenAtMs: watch.lastSeenAtMs(number) ?? seenAtMs,
      isWaiting: watch.isWaiting(number),
    };
  }
}

/** Stores a report's log lines and progress. Throws `KRON_PAYLOAD_INVALID` if the progress is too large. */
function takeOutput({ output }: Engine, run: Run, { log = [], droppedLineCount = 0, progress }: ProgressReport): void {
  const lines = log.filter(({ level }) => level !== "debug").map((line) => keepLine({ ...line, attempt: run.attempt }));
  if (lines.length > 0) output.addLines(run, { lines, droppedCount: droppedLineCount });
  if (progress === undefined) return;
  checkPayload(progress, "progress", progressBytesMax);
  // Copy it, because it may be a view into the whole request's buffer.
  output.setProgress(run, copyPayload(progress));
}

type Refused = NonNullable<ReportResult["reason"]>;

/** The approximate size limit for the records in one log entry. */
const entryBytesMax = 512 * 1024;
const ok: ReportResult = { ok: true };

interface Ending {
  readonly at: number;
  readonly record: LogRecord;
  readonly weight: number;
}

/** Records the attempt results that workers report. */
class Reports {
  readonly #engine: Engine;
  readonly #ends: RunEnds;
  readonly #givingBack: BusySet<number>;

  /** `givingBack` is shared with `Pollers`. */
  constructor(engine: Engine, givingBack: BusySet<number>) {
    this.#engine = engine;
    this.#givingBack = givingBack;
    this.#ends = engine.ends;
  }

  /** Rejects if the log doesn't accept the records, in which case the worker must report again. `worker` is 0 for an unknown worker. */
  async take(
    worker: number,
    scope: TenantScope,
    reports: readonly Report[],
    requestId: string | undefined,
  ): Promise<readonly ReportResult[]> {
    const results: ReportResult[] = reports.map(() => ok);
    const endings: Ending[] = [];
    const earlier = requestId === undefined ? nothingYet : this.#carriedOut(requestId);
    reports.forEach((report, at) => {
      const judged = this.#judge(worker, scope, report);
      if (typeof judged !== "string") endings.push({ at, ...this.#recordOf(judged, report) });
      else if (!isAbout(earlier.runs, report)) results[at] = { ok: false, reason: judged };
    });
    await Promise.all(
      [...chunksOf(endings)].map(async (chunk, index) => {
        const id = requestId === undefined ? undefined : partOf(requestId, earlier.parts + index);
        const outcomes = await this.#propose(chunk, id);
        outcomes.forEach((outcome, place) => {
          const { at } = chunk[place] as Ending;
          const isDone = outcome.kind !== "refused" || isAbout(outcome.earlier, reports[at] as Report);
          // Another report for this attempt got there first, or its lease expired.
          if (!isDone) results[at] = { ok: false, reason: "not-active" };
        });
      }),
    );
    return results;
  }

  /**
   * Returns what earlier requests with this ID have already done. A request can span several log entries, and only some of them may have
   * been written. Each entry is recorded as a numbered part, and a retry continues with the next number.
   */
  #carriedOut(requestId: string): { readonly runs: readonly number[]; readonly parts: number } {
    const { requests } = this.#engine.data;
    const runs: number[] = [];
    for (let parts = 0; ; parts++) {
      const noted = requests.get(partOf(requestId, parts));
      if (noted === undefined) return { runs, parts };
      for (const number of noted.runs) runs.push(number);
    }
  }

  /** Returns the reported attempt's lease, or the reason for rejecting the report. If several reasons apply, the first check wins. */
  #judge(worker: number, scope: TenantScope, { runId, fencingToken }: Report): WorkerLease | Refused {
    const { workforce, data } = this.#engine;
    const runNumber = parseRunId(runId) ?? 0;
    const verdict = workforce.leases.verify(worker, runNumber, fencingToken);
    const run = workforce.leases.get(runNumber)?.order.run;
    if (verdict === "not-active" || run === undefined) return "not-active";
    return scope !== undefined && data.timers.tenantOf(run.slot) !== scope ? "other-tenant" : verdict;
  }

  /** This bypasses `LeaseTable.complete`: if the log rejects the record, the lease must stay active so the worker can report again. */
  #recordOf(lease: WorkerLease, report: Report): Omit<Ending, "at"> {
    const { order, stopReason } = lease;
    const { run, fencingToken: token } = order;
    const tookUs = this.#engine.workforce.leases.elapsedUs(lease);
    try {
      takeOutput(this.#engine, run, report);
    } catch (error) {
      // Invalid progress is dropped. Rejecting the request would lose every result in it, and those jobs would run again.
      if (!isKronError(error, "KRON_PAYLOAD_INVALID")) throw error;
    }
    if (report.outcome === "released") return { record: [Kind.RUN_RELEASED, run.id, token], weight: 64 };
    if (report.outcome === "succeeded" && stopReason !== "timeout") {
      return this.#ends.of(run, token, { kind: "succeeded", tookUs, result: report.result, note: undefined });
    }
    const error =
      report.outcome === "failed" ? loggedErrorOf(report.error) : toLoggedError(abortError(order, "timeout"));
    const isFinal = report.outcome === "failed" && report.noRetry === true;
    return this.#ends.of(run, token, { kind: "failed", tookUs, error, abortReason: stopReason, isFinal });
  }

  #propose(chunk: readonly Ending[], requestId: string | undefined): Promise<readonly Outcome[]> {
    const { ledger } = this.#engine;
    const obstacle = ledger.whyNot();
    if (obstacle !== undefined) return Promise.reject(obstacle);
    return new Promise((resolve, reject) => {
      const outcomes: Outcome[] = [];
      let left = chunk.length;
      const settle = (place: number, outcome: Outcome | undefined, error: KronError | undefined): void => {
        left -= 1;
        if (outcome === undefined) reject(error);
        else outcomes[place] = outcome;
        if (left === 0) resolve(outcomes);
      };
      ledger.together(requestId, () => {
        chunk.forEach(({ record, weight }, place) => {
          const token = record[0] === Kind.RUN_RELEASED ? tokenOf(record) : undefined;
          if (token !== undefined) this.#givingBack.add(token);
          const told: Settle = (outcome, error) => {
            if (token !== undefined) this.#givingBack.delete(token);
            settle(place, outcome, error);
          };
          ledger.propose(record, told, weight);
        });
      });
    });
  }
}

const nothingYet = { runs: [], parts: 0 } as const;

function partOf(requestId: string, part: number): string {
  return part === 0 ? requestId : `${requestId}#${part}`;
}

/** Whether an earlier request covered this report's attempt. */
function isAbout(earlier: readonly number[] | undefined, { runId, fencingToken }: Report): boolean {
  const run = parseRunId(runId);
  // A run that was released before its first attempt has no token.
  return (
    earlier?.some((id, at) => at % 2 === 0 && id === run && [0, fencingToken].includes(earlier[at + 1] ?? -1)) === true
  );
}

function* chunksOf(endings: readonly Ending[]): Generator<readonly Ending[]> {
  let chunk: Ending[] = [];
  let bytes = 0;
  for (const ending of endings) {
    if (chunk.length > 0 && bytes + ending.weight > entryBytesMax) {
      yield chunk;
      chunk = [];
      bytes = 0;
    }
    chunk.push(ending);
    bytes += ending.weight;
  }
  if (chunk.length > 0) yield chunk;
}

/** Converts a worker's error, truncating it to the log's limits. */
function loggedErrorOf(error: Report["error"]): LoggedError {
  const { name = "Error", message = "The worker didn't report an error message", stack, code, details } = error ?? {};
  const plain = [name, message, stack ?? null, code ?? null] as const;
  return toLoggedError(fromLoggedError(details === undefined ? plain : [...plain, details]));
}

/** The default lease duration for workers. */
export const defaultLeaseMs = 30_000;
const leaseMsMin = 1_000;
const leaseMsMax = 86_400_000;
const tasksMax = 1_000;

/** Looks up and registers workers. */
class KnownWorkers {
  readonly #engine: Engine;
  readonly #leaseMs: number;

  /** `leaseMs` is the lease duration for workers that don't specify one. */
  constructor(engine: Engine, leaseMs: number) {
    this.#engine = engine;
    this.#leaseMs = leaseMs;
  }

  /** Returns a registered worker, unless it's lost. */
  find(id: string, tenant: Tenant): Worker | undefined {
    const worker = this.#engine.data.workers.withId(lookupId(tenant, id) ?? "");
    return worker?.isLost === true ? undefined : worker;
  }

  /** Returns the worker, first registering it with `tasks` if necessary. */
  async findOrAdd(id: string, tenant: Tenant, tasks: readonly string[]): Promise<Worker> {
    const known = this.#engine.data.workers.withId(lookupId(tenant, id) ?? "");
    if (known?.isLost === false) return known;
    // A lost worker may poll before it learns that it was marked lost. It keeps its earlier registration.
    return await this.register({
      id,
      tenant,
      tasks,
      leaseMs: known?.leaseMs,
      limits: known?.limits,
      tags: known?.tags,
      process: known?.process,
    });
  }

  /** Only writes to the log if something changed, because some clients register before every request. */
  async register({ id, tenant, tasks, leaseMs, limits = [], tags = [], process }: WorkerRegistration): Promise<Worker> {
    const name = scopedId(tenant, id);
    // Kron for Python workers always request 30 s and never send heartbeats, so the server's lease option has to override that value.
    const isDefault = leaseMs === undefined || leaseMs === defaultLeaseMs;
    const lease = isDefault ? this.#leaseMs : readCount(leaseMs, "leaseMs", leaseMsMin, leaseMsMax);
    const known = readTasks(tasks);
    const existing = this.find(id, tenant);
    const text = JSON.stringify([lease, known, limits, tags, process]);
    const textOf = (one: Worker): string =>
      JSON.stringify([one.leaseMs, one.tasks, one.limits ?? [], one.tags ?? [], one.process]);
    if (existing !== undefined && textOf(existing) === text) {
      this.#engine.workforce.hear(existing.number);
      return existing;
    }
    const record = [Kind.WORKER_REGISTERED, name, known, lease] as const;
    this.#engine.requireOpen();
    const isBare = limits.length + tags.length === 0 && process === undefined;
    const described = [...record, limits, process ?? null] as const;
    const outcome = await this.#engine.ledger.ask(
      isBare ? record : tags.length === 0 ? described : [...described, tags],
      64 + 3 * text.length,
    );
    if (outcome.kind === "refused")
      throw new KronError(outcome.code, `Cannot register worker "${id}": ${outcome.reason}`);
    const worker = this.find(id, tenant);
    if (worker === undefined) throw new KronError("KRON_CONFLICT", `Worker "${id}" was marked lost while registering`);
    return worker;
  }
}

/** Validates and deduplicates task names. Throws `KRON_OPTION_INVALID`. */
function readTasks(tasks: readonly string[]): readonly string[] {
  if (tasks.length > tasksMax) {
    throw optionError("tasks", `Expected at most ${tasksMax} tasks, got ${tasks.length}`);
  }
  return [...new Set(tasks.map((task, index) => readTaskName(task, `tasks[${index}]`)))];
}
