/**
 * A worker: claims runs of its tasks, executes them, and reports how they ended.
 *
 * Temporary failures do not end it. Failed requests are repeated with growing waits, and each result is reported until the server has
 * confirmed it. A worker keeps its runs only as long as its lease. If it cannot reach the server for that time, or its process was frozen,
 * it aborts the signals of its runs. It still reports how they end; the server checks the fencing token.
 */

import type {
  Claim,
  ClaimRequest,
  HeartbeatAnswer,
  ProgressReport,
  Report,
  ReportResult,
  StopOrder,
} from "../api/contract/work-api.ts";
import { toLoggedError } from "../core/model/logged-error.ts";
import { keptResult } from "../core/model/payload.ts";
import { joinLogs, type KeptLine, type RunNotes, viewLine } from "../core/model/run-details.ts";
import type { TaskTags } from "../core/model/tags.ts";
import type { TaskLimit } from "../core/policy/task-limit.ts";
import type { ProcessName } from "../core/views/views.ts";
import type { AttemptEnd, AttemptHandle, CancelWait, Clock, Logger, Random } from "../ports.ts";
import { BusyMap } from "../primitives/churn-map.ts";
import { isKronError, KronError, type KronErrorCode } from "../primitives/errors.ts";
import { randomId } from "../system/system.ts";
import { Conditions, pause, within } from "../system/waiting.ts";
import { Backoff } from "./http-errors.ts";

/** A request for work. The server knows the tenant by the token. */
export type WorkRequest = Omit<ClaimRequest, "tenant" | "signal"> & { readonly requestId: string };

/** The registration of a worker. */
export interface WorkerIntroduction {
  readonly id: string;
  readonly tasks: readonly string[];
  readonly leaseMs: number;
  readonly limits?: readonly TaskLimit[];
  readonly tags?: readonly TaskTags[];
  readonly process?: ProcessName | undefined;
}

/**
 * The connection to the server. Every call ends by its deadline and rejects with a `KronError`. The caller repeats it; a repeated request
 * id has the same effect and the same answer.
 */
export interface WorkerWire {
  register(worker: WorkerIntroduction): Promise<void>;
  /** `holds`: the ids of the worker's runs, whose leases are renewed. Other runs that the server assigned never arrived. */
  heartbeat(workerId: string, progress: readonly ProgressReport[], holds: readonly string[]): Promise<HeartbeatAnswer>;
  /** `signal` cancels the request. Runs that were already claimed are released. */
  claim(request: WorkRequest, signal: AbortSignal): Promise<readonly Claim[]>;
  report(workerId: string, reports: readonly Report[], requestId: string): Promise<readonly ReportResult[]>;
  /** Whether it can send this result, which is plain data. */
  carries(result: unknown): boolean;
  close(): Promise<void>;
}

/** Executes the task of a claim. `done` is called once, synchronously or later. */
type Execute = (claim: Claim, done: (end: AttemptEnd) => void) => AttemptHandle;

/** What `TaskWorker` needs. */
export interface TaskWorkerParts extends WorkerIntroduction {
  /** Maximum number of concurrent runs. */
  readonly concurrency: number;
  /** The grace in milliseconds: after it, another run takes the slot. */
  readonly graceMs: number;
  readonly wire: WorkerWire;
  readonly execute: Execute;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** An attempt in this process, until its end. */
interface TaskRun {
  readonly claim: Claim;
  handle?: AttemptHandle;
  abortReason?: Error;
  /** Cancels the wait for its timeout, or for the end of its grace. */
  cancelWait?: CancelWait;
  /** Whether it did not stop in its grace. Its slot is then free. */
  isOverdue?: boolean;
}

/** A report, and its approximate size in bytes. */
type SizedReport = readonly [report: Report, bytes: number];

/** How long the server may hold a request for work. Even an empty answer shows an idle worker that the server is still there. */
const claimWaitMs = 5_000;
/** A server without due runs should hold the request. If it answers at once, this is the pause before the next one. */
const emptyMs = 1_000;
/** The most open requests for work, and the most with reports. With two, the server has the next one when it has answered one. */
const openMax = 2;
/** The most runs in one request, and about the most bytes of reports, and of progress and lines. The others wait for the next one. */
const runsMax = 1_000;
const reportBytesMax = 256 * 1024;
const outputBytesMax = 512 * 1024;
/** The size of a report without its result or error. */
const baseBytes = 100;
/** Unconfirmed reports per slot. With more, the worker requests no work. */
const reportsPerSlot = 4;
/** Maximum number of runs that a heartbeat names. Overdue runs can raise the count above the concurrency. */
const renewedMax = 10_000;
/** Progress and log lines are sent with a heartbeat, at the latest after this time. */
const progressMs = 1_000;
/** Longest time between heartbeats: their answers also report cancelled runs. */
const beatMsMax = 5_000;
const beatsPerLease = 3;
/** A failed heartbeat is repeated after this fraction of the interval. */
const triesPerBeat = 5;
/** At a shutdown, runs have this time after their signal was aborted, and then their reports. */
const lastMs = 2_000;
/** Errors that repeating cannot fix: of a registration, and of reports. */
const refusedWorker = ["KRON_UNAUTHORIZED", "KRON_FORBIDDEN", "KRON_OPTION_INVALID", "KRON_ID_INVALID"] as const;
const refusedReport = ["KRON_PAYLOAD_INVALID", "KRON_OPTION_INVALID"] as const;

/** The error with which the signal is aborted when the server says so, and how its message ends. */
const stopErrors = {
  timeout: ["KRON_RUN_TIMEOUT", "has reached its timeout"],
  replaced: ["KRON_CANCELLED", "was replaced by a later one"],
  requested: ["KRON_CANCELLED", "was cancelled"],
  "timer-cancelled": ["KRON_CANCELLED", "was cancelled with its timer"],
  lost: ["KRON_LEASE_LOST", "no longer belongs to this worker"],
} as const satisfies Record<StopOrder["reason"], unknown>;

/** A worker of one server. Its private methods follow the way of a run: the request, the attempt, heartbeats, the report. */
export class TaskWorker {
  readonly #parts: TaskWorkerParts;
  /** Active runs by fencing token. A run may have two attempts here, if the first does not stop. */
  readonly #runs = new BusyMap<number, TaskRun>();
  #overdueCount = 0;
  /** Lines and progress that the server does not have yet. */
  readonly #unsent = new Map<TaskRun, Pick<RunNotes, "log" | "progress">>();
  /** Aborted when the worker takes no more work, and when it has stopped. */
  readonly #stopping = new AbortController();
  readonly #over = new AbortController();
  #isWorking = false;
  /** The open requests for work, and the number of runs that they ask for. */
  #askingCount = 0;
  #askedFor = 0;
  /** Reports that wait for a request, the open requests, and all reports that the server has not confirmed. */
  readonly #reports: SizedReport[] = [];
  #reportingCount = 0;
  #unconfirmedCount = 0;
  /** The server renews the lease when a request arrives. The worker cannot know that time, so this is when the last answered one was sent. */
  #renewedAtMs = Number.NEGATIVE_INFINITY;
  /** When the next heartbeat is sent: Infinity if none is planned, -Infinity while one is under way. */
  #beatAtMs = Number.POSITIVE_INFINITY;
  #cancelBeat: CancelWait | undefined;
  #cancelLeaseWatch: CancelWait | undefined;
  readonly #conditions = new Conditions();
  #isFailing = false;

  constructor(parts: TaskWorkerParts) {
    this.#parts = parts;
  }

  /** Registers the worker. Repeats this until it succeeds, or the server refuses the worker for good. */
  async register(): Promise<void> {
    const { concurrency, graceMs, wire, execute, clock, random, logger, ...introduction } = this.#parts;
    await this.#repeat(() => wire.register(introduction).then(() => this.#noteAnswer()), this.#over, refusedWorker);
  }

  /** Requests work from now on. */
  work(): void {
    this.#isWorking = true;
    this.#goOn();
  }

  /** Claims one run, if one is due within `waitMs`. Resolves when the server has confirmed its report. */
  async workOnce(waitMs: number): Promise<boolean> {
    const { signal } = this.#over;
    try {
      const count = await this.#claim(1, waitMs, randomId(this.#parts.random), signal);
      await this.#whenDone();
      return count > 0;
    } catch (error) {
      // `stop` cancelled the request.
      if (signal.aborted) return false;
      throw error;
    }
  }

  /** Starts the runs of a request that was sent at `sentAtMs` of monotonic time. */
  take(claims: readonly Claim[], sentAtMs: number): void {
    const { clock, leaseMs } = this.#parts;
    this.#noteAnswer();
    if (clock.monotonicMs() - sentAtMs >= leaseMs) {
      // The lease ended before the answer was read, as this process was frozen. Other workers may have these runs, so they are released.
      for (const { runId, fencingToken } of claims) this.#report({ runId, fencingToken, outcome: "released" }, 0);
      return;
    }
    // A claim does not renew the leases of earlier runs.
    if (this.#runs.size === 0) this.#renewedAtMs = Math.max(this.#renewedAtMs, sentAtMs);
    for (const claim of claims) if (!this.#runs.has(claim.fencingToken)) this.#begin(claim);
    this.#beatWithin(Math.max(0, this.#renewedAtMs + this.#beatMs - clock.monotonicMs()));
    if (this.#cancelLeaseWatch === undefined) this.#watchLease();
  }

  /** Sends the progress of a run with the next heartbeat. */
  note(fencingToken: number, progress: unknown): void {
    const run = this.#runs.get(fencingToken);
    if (run === undefined) return;
    this.#unsent.set(run, { ...this.#unsent.get(run), progress });
    this.#beatWithin(progressMs);
  }

  /** Sends a log line of a run with the next heartbeat, or with the report of its end. */
  noteLine(fencingToken: number, line: KeptLine): void {
    const run = this.#runs.get(fencingToken);
    if (run === undefined) return;
    const before = this.#unsent.get(run);
    this.#unsent.set(run, { ...before, log: joinLogs(before?.log, { lines: [line], droppedCount: 0 }) });
    this.#beatWithin(progressMs);
  }

  /**
   * Accepts no more work. Waits `drainMs` for runs to end, then aborts their signals, then abandons them; the server runs them again
   * after their lease. Rejects with `KRON_SHUTDOWN_TIMEOUT` if it had to abandon runs.
   */
  async stop(drainMs: number): Promise<void> {
    const { clock, wire } = this.#parts;
    this.#stopping.abort();
    await this.#conditions.when(() => this.#askingCount === 0);
    const done = this.#whenDone();
    let isDone = await within(clock, done, drainMs);
    if (!isDone) {
      this.#abortAll(new KronError("KRON_STOPPED", "The worker shuts down"));
      isDone = await within(clock, done, lastMs);
    }
    const left = [...this.#runs.values()];
    const unsent = this.#unconfirmedCount;
    this.#over.abort();
    for (const cancel of [this.#cancelBeat, this.#cancelLeaseWatch, ...left.map((run) => run.cancelWait)]) cancel?.();
    await wire.close();
    if (isDone) return;
    const message = `Expected all runs to stop; ${left.length} did not, and ${unsent} results were not sent. The server repeats these runs`;
    throw new KronError("KRON_SHUTDOWN_TIMEOUT", message, {
      hint: "Pass context.signal on to what tasks wait for, or raise drain",
      details: { runs: left.slice(0, 20).map(({ claim }) => claim.runId), unsent },
    });
  }

  #whenDone(): Promise<void> {
    return this.#conditions.when(() => this.#runs.size === 0 && this.#unconfirmedCount === 0);
  }

  /**
   * Call it when a run or a request has ended. It requests work for the free slots. The server holds a request until a run is due, so an
   * idle worker costs one open request. While tasks end fast, a second request asks for the slots that became free meanwhile.
   */
  #goOn(): void {
    const { concurrency } = this.#parts;
    this.#conditions.check();
    if (!this.#isWorking || this.#stopping.signal.aborted || this.#askingCount >= openMax) return;
    if (this.#unconfirmedCount >= concurrency * reportsPerSlot) return;
    const max = Math.min(runsMax, concurrency - this.#runs.size + this.#overdueCount - this.#askedFor);
    // A second request must ask for more runs than the first. Otherwise each run that ends would cause a request.
    if (max > this.#askedFor) void this.#ask(max);
  }

  async #ask(max: number): Promise<void> {
    const { clock, random } = this.#parts;
    const { signal } = this.#stopping;
    const requestId = randomId(random);
    this.#askedFor += max;
    this.#askingCount += 1;
    await this.#repeat(async () => {
      const sentAtMs = clock.monotonicMs();
      const count = await this.#claim(max, claimWaitMs, requestId, signal);
      if (count === 0 && clock.monotonicMs() - sentAtMs < emptyMs) await pause(clock, emptyMs, signal);
    }, this.#stopping);
    this.#askedFor -= max;
    this.#askingCount -= 1;
    this.#goOn();
  }

  /** Resolves with the number of runs that the server gave. */
  async #claim(max: number, waitMs: number, requestId: string, signal: AbortSignal): Promise<number> {
    const { id: workerId, tasks, wire, clock } = this.#parts;
    const sentAtMs = clock.monotonicMs();
    const claims = await wire.claim({ workerId, tasks, max, waitMs, requestId }, signal);
    this.take(claims, sentAtMs);
    return claims.length;
  }

  #begin(claim: Claim): void {
    const { clock, execute } = this.#parts;
    const { fencingToken, task, timeoutMs } = claim;
    const run: TaskRun = { claim };
    this.#runs.set(fencingToken, run);
    run.handle = execute(claim, (end) => this.#end(run, end));
    // A synchronous task has already ended.
    if (timeoutMs === 0 || !this.#runs.has(fencingToken)) return;
    run.cancelWait = clock.wakeAfter(timeoutMs, () => {
      this.#abort(run, new KronError("KRON_RUN_TIMEOUT", `Expected the task "${task}" to end within ${timeoutMs} ms`));
    });
  }

  #abortAll(reason: Error): void {
    for (const run of [...this.#runs.values()]) this.#abort(run, reason);
  }

  /** Aborts the signal of its context, once. */
  #abort(run: TaskRun, reason: Error): void {
    const { clock, graceMs, logger } = this.#parts;
    const { runId, task, fencingToken } = run.claim;
    if (run.abortReason !== undefined || !this.#runs.has(fencingToken) || this.#over.signal.aborted) return;
    run.abortReason = reason;
    run.cancelWait?.();
    run.cancelWait = clock.wakeAfter(graceMs, () => {
      logger.warn({ runId, task }, "A run was asked to stop but continues; its slot is free for another one");
      run.isOverdue = true;
      this.#overdueCount += 1;
      this.#goOn();
    });
    run.handle?.abort(reason);
  }

  /** The end of a run that `stop` has abandoned is ignored. */
  #end(run: TaskRun, end: AttemptEnd): void {
    if (this.#over.signal.aborted) return;
    run.cancelWait?.();
    this.#runs.delete(run.claim.fencingToken);
    if (run.isOverdue === true) this.#overdueCount -= 1;
    const [report, bytes] = end.kind === "succeeded" ? this.#success(run, end.result) : failure(run, end.error);
    const [output, outputBytes] = this.#takeUnsent(run);
    this.#report(output === undefined ? report : { ...report, ...output }, bytes + outputBytes);
    this.#goOn();
  }

  /** A result is left out if it cannot be sent or is larger than history allows. */
  #success({ claim: { runId, fencingToken, task } }: TaskRun, result: unknown): SizedReport {
    const { wire, logger } = this.#parts;
    const report = { runId, fencingToken, outcome: "succeeded" } as const;
    const kept = keptResult(result);
    if (kept === undefined) return [report, baseBytes];
    if ("value" in kept && wire.carries(kept.value)) return [{ ...report, result: kept.value }, baseBytes + kept.bytes];
    const why = "note" in kept ? kept.note : "JSON has no form for bytes and bigints; use text";
    logger.warn({ runId, task }, `A result was not sent: ${why}`);
    return [report, baseBytes];
  }

  /** The new lines and the progress of an attempt as members of a request, with their approximate size. */
  #takeUnsent(run: TaskRun): readonly [output: Partial<ProgressReport> | undefined, bytes: number] {
    const { log, progress } = this.#unsent.get(run) ?? {};
    if (!this.#unsent.delete(run)) return [undefined, 0];
    const output = {
      ...(progress !== undefined && { progress }),
      ...(log !== undefined && { log: log.lines.map(viewLine), droppedLineCount: log.droppedCount }),
    };
    return [output, Buffer.byteLength(JSON.stringify(output))];
  }

  get #beatMs(): number {
    return Math.min(beatMsMax, this.#parts.leaseMs / beatsPerLease);
  }

  /** Sends the next heartbeat within `ms`, if runs are active. */
  #beatWithin(ms: number): void {
    const atMs = this.#parts.clock.monotonicMs() + ms;
    if (this.#runs.size === 0 || this.#over.signal.aborted || atMs >= this.#beatAtMs) return;
    this.#cancelBeat?.();
    this.#beatAtMs = atMs;
    this.#cancelBeat = this.#parts.clock.wakeAfter(ms, () => void this.#beat());
  }

  async #beat(): Promise<void> {
    let nextMs = this.#beatMs;
    this.#beatAtMs = Number.NEGATIVE_INFINITY;
    try {
      if (this.#runs.size > 0) await this.#sendHeartbeat();
    } catch (error) {
      nextMs /= triesPerBeat;
      this.#noteFailure(error);
    }
    this.#beatAtMs = Number.POSITIVE_INFINITY;
    this.#beatWithin(nextMs);
  }

  /** Sends the ids of all runs and their progress. */
  async #sendHeartbeat(): Promise<void> {
    const { id, wire, clock } = this.#parts;
    const sentAtMs = clock.monotonicMs();
    const runIds = Array.from(this.#runs.values(), ({ claim }) => claim.runId).slice(0, renewedMax);
    const { known, stop } = await wire.heartbeat(id, this.#takeProgress(), runIds);
    this.#renewedAtMs = Math.max(this.#renewedAtMs, sentAtMs);
    this.#noteAnswer();
    for (const { runId, fencingToken, reason } of stop) {
      const run = this.#runs.get(fencingToken);
      const [code, how] = stopErrors[reason];
      if (run !== undefined) this.#abort(run, new KronError(code, `Run ${runId} ${how}`));
    }
    if (!known) this.register().catch((error: unknown) => this.#noteFailure(error));
  }

  #takeProgress(): ProgressReport[] {
    const reports: ProgressReport[] = [];
    let bytes = 0;
    for (const run of this.#unsent.keys()) {
      if (reports.length === runsMax || bytes > outputBytesMax) break;
      const [output, outputBytes] = this.#takeUnsent(run);
      reports.push({ runId: run.claim.runId, fencingToken: run.claim.fencingToken, ...output });
      bytes += outputBytes;
    }
    return reports;
  }

  /** Checks the lease at its end. By then it has been renewed, unless the server did not answer. */
  #watchLease(): void {
    const { clock, leaseMs } = this.#parts;
    const leftMs = (): number => this.#renewedAtMs + leaseMs - clock.monotonicMs();
    if (this.#runs.size === 0 || this.#over.signal.aborted) return;
    this.#cancelLeaseWatch = clock.wakeAfter(Math.max(0, leftMs()), () => {
      this.#cancelLeaseWatch = undefined;
      // Node's timers may fire a millisecond early.
      if (leftMs() > 1) this.#watchLease();
      else this.#abortAll(new KronError("KRON_LEASE_LOST", `The server did not answer for ${leaseMs} ms`));
    });
  }

  /** Reports of the same turn share a request, and so do those that come while requests are open. */
  #report(report: Report, bytes: number): void {
    this.#unconfirmedCount += 1;
    if (this.#reports.push([report, bytes]) === 1) queueMicrotask(() => this.#sendReports());
  }

  #sendReports(): void {
    while (this.#reportingCount < openMax && this.#reports.length > 0) {
      let sum = 0;
      const over = this.#reports.findIndex(([, bytes], at) => {
        sum += bytes;
        return at === runsMax || (at > 0 && sum > reportBytesMax);
      });
      const reports = this.#reports.splice(0, over === -1 ? runsMax : over).map(([report]) => report);
      this.#reportingCount += 1;
      void this.#deliver(reports).then(() => {
        this.#reportingCount -= 1;
        this.#unconfirmedCount -= reports.length;
        this.#sendReports();
        this.#goOn();
      });
    }
  }

  /** A refused request is split in two, until the invalid report is found. That is dropped, and its run is tried again after the lease. */
  async #deliver(reports: readonly Report[]): Promise<void> {
    const { id, wire, random, logger } = this.#parts;
    const requestId = randomId(random);
    const logRefusal = (at: number, reason = "not-active"): void =>
      logger.warn({ runId: reports[at]?.runId, reason }, "The server refused the report of a run");
    const send = async (): Promise<void> => {
      const results = await wire.report(id, reports, requestId);
      for (const [at, { ok, reason }] of results.entries()) if (!ok) logRefusal(at, reason);
    };
    await this.#repeat(send, this.#over, refusedReport).catch(async ({ code, message }: KronError) => {
      if (reports.length === 1) return logRefusal(0, `${code}: ${message}`);
      const half = Math.ceil(reports.length / 2);
      await this.#deliver(reports.slice(0, half));
      await this.#deliver(reports.slice(half));
    });
  }

  /** Repeats a request with growing waits, until it succeeds or `signal` is aborted. Rejects only with one of `finalCodes`. */
  async #repeat(
    request: () => Promise<void>,
    { signal }: AbortController,
    finalCodes: readonly KronErrorCode[] = [],
  ): Promise<void> {
    const { clock, random } = this.#parts;
    const backoff = new Backoff(random);
    while (!signal.aborted) {
      try {
        await request();
        return;
      } catch (error) {
        if (finalCodes.some((code) => isKronError(error, code))) throw error;
        if (!signal.aborted) this.#noteFailure(error);
        await pause(clock, backoff.failed(), signal);
      }
    }
  }

  /** Logs a failure once, not for each repetition. */
  #noteFailure(err: unknown): void {
    if (this.#isFailing) return;
    this.#isFailing = true;
    this.#parts.logger.warn({ err }, "The server does not answer as expected; the worker tries again until it does");
  }

  #noteAnswer(): void {
    if (this.#isFailing) this.#parts.logger.warn({}, "The server answers again");
    this.#isFailing = false;
  }
}

/** A cancelled attempt is marked so that it is not tried again, even if the server has forgotten the cancellation. */
function failure({ claim: { runId, fencingToken }, abortReason }: TaskRun, thrown: unknown): SizedReport {
  const [name, message, stack, code, details] = toLoggedError(thrown);
  const error = {
    name,
    message,
    ...(stack !== null && { stack }),
    ...(code !== null && { code }),
    ...(details !== undefined && { details }),
  };
  const verdict = isKronError(abortReason, "KRON_CANCELLED") && { noRetry: true };
  const bytes = baseBytes + message.length + (stack?.length ?? 0);
  return [{ runId, fencingToken, outcome: "failed", error, ...verdict }, bytes];
}
