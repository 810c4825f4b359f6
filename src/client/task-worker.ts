/**
 * The worker loop: claims runs, executes them, and reports their results.
 *
 * Transient failures don't stop it. Failed requests are retried with backoff, and each result is resent until the server acknowledges it. A
 * worker holds its runs only for the duration of its lease. If it can't reach the server for that long, or its process was suspended, it
 * aborts the runs' signals. It still reports their results, and the server uses the fencing token to reject stale ones.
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

/** A request for work. The server infers the tenant from the token. */
export type WorkRequest = Omit<ClaimRequest, "tenant" | "signal"> & { readonly requestId: string };

/** What a worker sends when it registers. */
export interface WorkerIntroduction {
  readonly id: string;
  readonly tasks: readonly string[];
  readonly leaseMs: number;
  readonly limits?: readonly TaskLimit[];
  readonly tags?: readonly TaskTags[];
  readonly process?: ProcessName | undefined;
}

/**
 * The transport to the server. Every call has a deadline, and rejects with a `KronError`. The caller retries, and repeating a request ID
 * has no further effect and returns the same response.
 */
export interface WorkerWire {
  register(worker: WorkerIntroduction): Promise<void>;
  /** `holds` lists the run IDs whose leases to renew. Any other runs that the server assigned never reached this worker. */
  heartbeat(workerId: string, progress: readonly ProgressReport[], holds: readonly string[]): Promise<HeartbeatAnswer>;
  /** `signal` cancels the request, releasing any runs already claimed. */
  claim(request: WorkRequest, signal: AbortSignal): Promise<readonly Claim[]>;
  report(workerId: string, reports: readonly Report[], requestId: string): Promise<readonly ReportResult[]>;
  /** Whether the transport can encode this result, which is already known to be plain data. */
  carries(result: unknown): boolean;
  close(): Promise<void>;
}

/** Executes a claim's task. `done` is called exactly once, possibly synchronously. */
type Execute = (claim: Claim, done: (end: AttemptEnd) => void) => AttemptHandle;

/** Dependencies and settings of `TaskWorker`. */
export interface TaskWorkerParts extends WorkerIntroduction {
  /** The maximum number of concurrent runs. */
  readonly concurrency: number;
  /** How long an aborted run may keep its slot before the slot is given to another run. */
  readonly graceMs: number;
  readonly wire: WorkerWire;
  readonly execute: Execute;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** An attempt that's running in this process. */
interface TaskRun {
  readonly claim: Claim;
  handle?: AttemptHandle;
  abortReason?: Error;
  /** Cancels the pending timeout or grace period. */
  cancelWait?: CancelWait;
  /** True if it outlived its grace period, which frees its slot. */
  isOverdue?: boolean;
}

/** A report and its approximate size in bytes. */
type SizedReport = readonly [report: Report, bytes: number];

/** How long the server may hold a poll. Even an empty response tells an idle worker that the server is still up. */
const claimWaitMs = 5_000;
/** A server with no due runs should hold the poll. If it responds immediately instead, wait this long before polling again. */
const emptyMs = 1_000;
/** The maximum number of concurrent polls, and separately of report requests. With two, the server always has the next one queued. */
const openMax = 2;
/**
 * Per-request limits on runs, report bytes and output bytes. The byte limits are approximate, and any excess waits for the next request.
 */
const runsMax = 1_000;
const reportBytesMax = 256 * 1024;
const outputBytesMax = 512 * 1024;
/** The size of a report, excluding its result or error. */
const baseBytes = 100;
/** Backpressure: the worker stops polling once it has this many unacknowledged reports per slot. */
const reportsPerSlot = 4;
/** The maximum number of runs in a heartbeat. Overdue runs can push the count above the concurrency limit. */
const renewedMax = 10_000;
/** Progress and log lines are sent with a heartbeat within this time. */
const progressMs = 1_000;
/** The longest interval between heartbeats, whose responses also deliver cancellations. */
const beatMsMax = 5_000;
const beatsPerLease = 3;
/** A failed heartbeat is retried after the heartbeat interval divided by this. */
const triesPerBeat = 5;
/** During a shutdown, how long aborted runs get to stop and report their results. */
const lastMs = 2_000;
/** Errors that retrying can't fix, for registrations and for reports respectively. */
const refusedWorker = ["KRON_UNAUTHORIZED", "KRON_FORBIDDEN", "KRON_OPTION_INVALID", "KRON_ID_INVALID"] as const;
const refusedReport = ["KRON_PAYLOAD_INVALID", "KRON_OPTION_INVALID"] as const;

/** The error code and message suffix for each reason the server can give for stopping a run. */
const stopErrors = {
  timeout: ["KRON_RUN_TIMEOUT", "timed out"],
  replaced: ["KRON_CANCELLED", "was replaced by a newer run"],
  requested: ["KRON_CANCELLED", "was cancelled"],
  "timer-cancelled": ["KRON_CANCELLED", "was cancelled along with its timer"],
  lost: ["KRON_LEASE_LOST", "no longer belongs to this worker"],
} as const satisfies Record<StopOrder["reason"], unknown>;

/** Executes runs for one server or cluster. The private methods follow a run's lifecycle: poll, attempt, heartbeats, report. */
export class TaskWorker {
  readonly #parts: TaskWorkerParts;
  /** Active runs by fencing token. The same run can have two attempts here if the first one doesn't stop. */
  readonly #runs = new BusyMap<number, TaskRun>();
  #overdueCount = 0;
  /** Log lines and progress that haven't been sent yet. */
  readonly #unsent = new Map<TaskRun, Pick<RunNotes, "log" | "progress">>();
  /** Aborted when the worker stops accepting work, and when it has fully stopped, respectively. */
  readonly #stopping = new AbortController();
  readonly #over = new AbortController();
  #isWorking = false;
  /** The number of polls in flight, and the total number of runs they request. */
  #askingCount = 0;
  #askedFor = 0;
  /** Queued reports, the number of report requests in flight, and the total number of unacknowledged reports. */
  readonly #reports: SizedReport[] = [];
  #reportingCount = 0;
  #unconfirmedCount = 0;
  /** The server renews the lease when a request arrives. We can't know when that was, so we conservatively use its send time. */
  #renewedAtMs = Number.NEGATIVE_INFINITY;
  /** When the next heartbeat is due: Infinity if none is scheduled, or -Infinity while one is in flight. */
  #beatAtMs = Number.POSITIVE_INFINITY;
  #cancelBeat: CancelWait | undefined;
  #cancelLeaseWatch: CancelWait | undefined;
  readonly #conditions = new Conditions();
  #isFailing = false;

  constructor(parts: TaskWorkerParts) {
    this.#parts = parts;
  }

  /** Registers the worker, retrying until it succeeds or the server rejects it permanently. */
  async register(): Promise<void> {
    const { concurrency, graceMs, wire, execute, clock, random, logger, ...introduction } = this.#parts;
    await this.#repeat(() => wire.register(introduction).then(() => this.#noteAnswer()), this.#over, refusedWorker);
  }

  /** Starts polling for work. */
  work(): void {
    this.#isWorking = true;
    this.#goOn();
  }

  /** Claims one run, if one becomes due within `waitMs`. Resolves once the server has acknowledged its result. */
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

  /** Starts the runs returned by a poll that was sent at monotonic time `sentAtMs`. */
  take(claims: readonly Claim[], sentAtMs: number): void {
    const { clock, leaseMs } = this.#parts;
    this.#noteAnswer();
    if (clock.monotonicMs() - sentAtMs >= leaseMs) {
      // The lease expired before we read the response, as happens when this process is suspended. Other workers may have these runs by now,
      // so release them.
      for (const { runId, fencingToken } of claims) this.#report({ runId, fencingToken, outcome: "released" }, 0);
      return;
    }
    // A claim doesn't renew the leases of earlier runs.
    if (this.#runs.size === 0) this.#renewedAtMs = Math.max(this.#renewedAtMs, sentAtMs);
    for (const claim of claims) if (!this.#runs.has(claim.fencingToken)) this.#begin(claim);
    this.#beatWithin(Math.max(0, this.#renewedAtMs + this.#beatMs - clock.monotonicMs()));
    if (this.#cancelLeaseWatch === undefined) this.#watchLease();
  }

  /** Queues a run's progress for the next heartbeat. */
  note(fencingToken: number, progress: unknown): void {
    const run = this.#runs.get(fencingToken);
    if (run === undefined) return;
    this.#unsent.set(run, { ...this.#unsent.get(run), progress });
    this.#beatWithin(progressMs);
  }

  /** Queues a run's log line for the next heartbeat or its final report. */
  noteLine(fencingToken: number, line: KeptLine): void {
    const run = this.#runs.get(fencingToken);
    if (run === undefined) return;
    const before = this.#unsent.get(run);
    this.#unsent.set(run, { ...before, log: joinLogs(before?.log, { lines: [line], droppedCount: 0 }) });
    this.#beatWithin(progressMs);
  }

  /**
   * Stops accepting work and waits up to `drainMs` for runs to finish. It then aborts their signals, and finally abandons them, leaving the
   * server to retry them when their leases expire. Rejects with `KRON_SHUTDOWN_TIMEOUT` if it had to abandon any.
   */
  async stop(drainMs: number): Promise<void> {
    const { clock, wire } = this.#parts;
    this.#stopping.abort();
    await this.#conditions.when(() => this.#askingCount === 0);
    const done = this.#whenDone();
    let isDone = await within(clock, done, drainMs);
    if (!isDone) {
      this.#abortAll(new KronError("KRON_STOPPED", "The worker is shutting down"));
      isDone = await within(clock, done, lastMs);
    }
    const left = [...this.#runs.values()];
    const unsent = this.#unconfirmedCount;
    this.#over.abort();
    for (const cancel of [this.#cancelBeat, this.#cancelLeaseWatch, ...left.map((run) => run.cancelWait)]) cancel?.();
    await wire.close();
    if (isDone) return;
    const message = `The worker shut down with unfinished work (runs still active: ${left.length}, results not sent: ${unsent}). The server will retry these runs`;
    throw new KronError("KRON_SHUTDOWN_TIMEOUT", message, {
      hint: "Pass context.signal to whatever your handlers await, or increase `drain`",
      details: { runs: left.slice(0, 20).map(({ claim }) => claim.runId), unsent },
    });
  }

  #whenDone(): Promise<void> {
    return this.#conditions.when(() => this.#runs.size === 0 && this.#unconfirmedCount === 0);
  }

  /**
   * Polls for work to fill the free slots. Call it whenever a run or a request finishes. The server holds a poll until a run is due, so an
   * idle worker costs one open request. When jobs finish quickly, a second poll covers the slots freed in the meantime.
   */
  #goOn(): void {
    const { concurrency } = this.#parts;
    this.#conditions.check();
    if (!this.#isWorking || this.#stopping.signal.aborted || this.#askingCount >= openMax) return;
    if (this.#unconfirmedCount >= concurrency * reportsPerSlot) return;
    const max = Math.min(runsMax, concurrency - this.#runs.size + this.#overdueCount - this.#askedFor);
    // A second poll must request more runs than the first. Otherwise every finished run would trigger a request.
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

  /** Resolves to the number of runs claimed. */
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
    // A synchronous handler has already finished.
    if (timeoutMs === 0 || !this.#runs.has(fencingToken)) return;
    run.cancelWait = clock.wakeAfter(timeoutMs, () => {
      this.#abort(run, new KronError("KRON_RUN_TIMEOUT", `Task "${task}" timed out after ${timeoutMs} ms`));
    });
  }

  #abortAll(reason: Error): void {
    for (const run of [...this.#runs.values()]) this.#abort(run, reason);
  }

  /** Aborts the run's signal, at most once, and starts its grace period. */
  #abort(run: TaskRun, reason: Error): void {
    const { clock, graceMs, logger } = this.#parts;
    const { runId, task, fencingToken } = run.claim;
    if (run.abortReason !== undefined || !this.#runs.has(fencingToken) || this.#over.signal.aborted) return;
    run.abortReason = reason;
    run.cancelWait?.();
    run.cancelWait = clock.wakeAfter(graceMs, () => {
      logger.warn({ runId, task }, "Run is still executing after being aborted; freeing its slot");
      run.isOverdue = true;
      this.#overdueCount += 1;
      this.#goOn();
    });
    run.handle?.abort(reason);
  }

  /** Results of runs that `stop` abandoned are ignored. */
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

  /** Omits the result if it can't be sent or is too large for the history. */
  #success({ claim: { runId, fencingToken, task } }: TaskRun, result: unknown): SizedReport {
    const { wire, logger } = this.#parts;
    const report = { runId, fencingToken, outcome: "succeeded" } as const;
    const kept = keptResult(result);
    if (kept === undefined) return [report, baseBytes];
    if ("value" in kept && wire.carries(kept.value)) return [{ ...report, result: kept.value }, baseBytes + kept.bytes];
    const why = "note" in kept ? kept.note : "JSON can't represent binary data or bigints, so convert them to strings";
    logger.warn({ runId, task }, `Handler result was not sent: ${why}`);
    return [report, baseBytes];
  }

  /** Removes an attempt's unsent log lines and progress, and returns them as request fields with their approximate size. */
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

  /** Ensures that a heartbeat is sent within `ms`, if any runs are active. */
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

  /** Sends the IDs of all active runs, along with any new progress. */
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

  /** Checks the lease when it's due to expire. By then it will have been renewed, unless the server isn't responding. */
  #watchLease(): void {
    const { clock, leaseMs } = this.#parts;
    const leftMs = (): number => this.#renewedAtMs + leaseMs - clock.monotonicMs();
    if (this.#runs.size === 0 || this.#over.signal.aborted) return;
    this.#cancelLeaseWatch = clock.wakeAfter(Math.max(0, leftMs()), () => {
      this.#cancelLeaseWatch = undefined;
      // Node's timers may fire a millisecond early.
      if (leftMs() > 1) this.#watchLease();
      else this.#abortAll(new KronError("KRON_LEASE_LOST", `The server didn't respond for ${leaseMs} ms`));
    });
  }

  /** Queues a report. Reports from the same tick are batched, as are those that arrive while requests are in flight. */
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

  /** Bisects a rejected batch to isolate the invalid report. That report is dropped, and its run is retried when its lease expires. */
  async #deliver(reports: readonly Report[]): Promise<void> {
    const { id, wire, random, logger } = this.#parts;
    const requestId = randomId(random);
    const logRefusal = (at: number, reason = "not-active"): void =>
      logger.warn({ runId: reports[at]?.runId, reason }, "The server rejected a run's result");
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

  /** Retries a request with backoff until it succeeds or `signal` is aborted. Only rejects with one of `finalCodes`. */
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

  /** Logs once per outage rather than once per retry. */
  #noteFailure(err: unknown): void {
    if (this.#isFailing) return;
    this.#isFailing = true;
    this.#parts.logger.warn({ err }, "Request to the server failed; retrying until it succeeds");
  }

  #noteAnswer(): void {
    if (this.#isFailing) this.#parts.logger.warn({}, "The server is responding again");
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
