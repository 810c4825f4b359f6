/**
 * A worker: claims runs of its tasks, executes them, and reports how they ended.
 *
 * Temporary failures do not end it. Failed requests are repeated with growing waits, and each result is reported until the server has
 * confirmed it. A worker keeps its runs only as long as its lease. If it cannot reach the server for that time, or its process was frozen,
 * it aborts the signals of its runs. It still reports how they end; the server checks the fencing token.
 *
 * `TaskWorker` has four parts, which follow it in this file and call its methods: `WorkRequests`, `TaskRun`, `Heartbeats`, `ReportQueue`.
 */

import type {
  Claim,
  ClaimRequest,
  HeartbeatAnswer,
  ProgressReport,
  Report,
  ReportResult,
  StopOrder,
} from "../api/work-api.ts";
import { unreachable } from "../core/assert.ts";
import { BusyMap } from "../core/busy-map.ts";
import { isKronError, KronError } from "../core/errors.ts";
import { toLoggedError } from "../core/logged-error.ts";
import { keptResult } from "../core/payload.ts";
import { joinLogs, type KeptLine, type RunNotes, viewLine } from "../core/run-notes.ts";
import type { TaskLimit } from "../core/task-limit.ts";
import type { ProcessName } from "../core/views.ts";
import type { AttemptEnd, AttemptHandle, CancelWait, Clock, Logger, Random } from "../ports.ts";
import { randomId } from "../system/system.ts";
import { pause, within } from "../system/waiting.ts";
import { Backoff } from "./http-errors.ts";

/** A request for work. The server knows the tenant by the token. */
export type WorkRequest = Omit<ClaimRequest, "tenant" | "signal"> & { readonly requestId: string };

/** The registration of a worker. */
export interface WorkerIntroduction {
  readonly id: string;
  readonly tasks: readonly string[];
  readonly leaseMs: number;
  readonly limits?: readonly TaskLimit[];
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
export interface TaskWorkerParts {
  readonly id: string;
  readonly process?: ProcessName;
  /** The names of its tasks. */
  readonly tasks: readonly string[];
  /** The limits of its tasks, which the server applies. */
  readonly limits?: readonly TaskLimit[];
  /** Maximum number of concurrent runs. */
  readonly concurrency: number;
  readonly leaseMs: number;
  /** The grace in milliseconds: after it, another run takes the slot. */
  readonly graceMs: number;
  readonly wire: WorkerWire;
  readonly execute: Execute;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** How long the server may hold a request for work. Even an empty answer shows an idle worker that the server is still there. */
const claimWaitMs = 5_000;
/** Unconfirmed reports per slot. With more, the worker requests no work. */
const reportsPerSlot = 4;
/** Maximum number of runs that a heartbeat names. Overdue runs can raise the count above the concurrency. */
const renewedMax = 10_000;
/** Progress and log lines are sent with a heartbeat, at the latest after this time. */
const progressMs = 1_000;
/** The most runs whose progress and lines a heartbeat has, and about the most bytes of these. The others wait for the next one. */
const outputsMax = 1_000;
const outputBytesMax = 512 * 1024;
/** At a shutdown, runs have this time after their signal was aborted, and then their reports. */
const lastMs = 2_000;
/** Errors at registration that repeating cannot fix. */
const finalCodes = ["KRON_UNAUTHORIZED", "KRON_FORBIDDEN", "KRON_OPTION_INVALID", "KRON_ID_INVALID"] as const;

/** A worker of one server. */
export class TaskWorker {
  readonly parts: TaskWorkerParts;
  /** Active runs by fencing token. A run may have two attempts here, if the first does not stop. */
  readonly #runs = new BusyMap<number, TaskRun>();
  /** What the server does not have yet, by fencing token. */
  readonly #unsent = new Map<number, Pick<RunNotes, "log" | "progress">>();
  readonly #over = new AbortController();
  readonly #requests: WorkRequests;
  readonly #reports: ReportQueue;
  readonly #heartbeats: Heartbeats;
  readonly #whenIdle: (() => void)[] = [];
  #overdueCount = 0;
  #isFailing = false;

  constructor(parts: TaskWorkerParts) {
    this.parts = parts;
    this.#requests = new WorkRequests(this);
    this.#reports = new ReportQueue(this);
    this.#heartbeats = new Heartbeats(this);
  }

  /** Aborted when the worker has stopped. */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  get hasRuns(): boolean {
    return this.#runs.size > 0;
  }

  /** Registers the worker. Repeats this until it succeeds, or the server refuses the worker for good. */
  async register(): Promise<void> {
    const { id, tasks, limits = [], leaseMs, process, wire, clock, random } = this.parts;
    const backoff = new Backoff(random);
    while (!this.#over.signal.aborted) {
      try {
        await wire.register({ id, tasks, leaseMs, limits, ...(process && { process }) });
        this.#succeeded();
        return;
      } catch (error) {
        if (finalCodes.some((code) => isKronError(error, code))) throw error;
        this.noteFailure(error);
        await pause(clock, backoff.failed(), this.#over.signal);
      }
    }
  }

  /** Requests work from now on. Call it again when slots may be free. */
  work(): void {
    this.#requests.start();
  }

  /** Call it when there may be room for more runs. It has no effect before `work`. */
  askForMore(): void {
    this.#requests.askForMore();
  }

  /** Claims one run, if one is due within `waitMs`. Resolves when the server has confirmed its report. */
  async workOnce(waitMs: number): Promise<boolean> {
    const { id, tasks, wire, clock, random } = this.parts;
    const { signal } = this.#over;
    const sentAtMs = clock.monotonicMs();
    const request = { workerId: id, tasks, max: 1, waitMs, requestId: randomId(random) };
    try {
      const claims = await wire.claim(request, signal);
      this.take(claims, sentAtMs);
      await this.whenDone();
      return claims.length > 0;
    } catch (error) {
      // `stop` cancelled the request.
      if (signal.aborted) return false;
      throw error;
    }
  }

  /** Starts the runs of a request that was sent at `sentAtMs` of monotonic time. */
  take(claims: readonly Claim[], sentAtMs: number): void {
    this.#succeeded();
    if (this.#heartbeats.isStale(sentAtMs)) {
      // The lease ended before the answer was read, as this process was frozen. Other workers may have these runs, so they are released.
      for (const { runId, fencingToken } of claims) this.#reports.add({ runId, fencingToken, outcome: "released" }, 0);
      return;
    }
    // A claim does not renew the leases of earlier runs.
    if (this.#runs.size === 0) this.#heartbeats.renewed(sentAtMs);
    for (const claim of claims) if (!this.#runs.has(claim.fencingToken)) this.#begin(claim);
    if (this.#runs.size > 0) this.#heartbeats.keep();
  }

  /** Sends the progress of a run with the next heartbeat. */
  note(fencingToken: number, progress: unknown): void {
    if (!this.#runs.has(fencingToken)) return;
    this.#unsent.set(fencingToken, { ...this.#unsent.get(fencingToken), progress });
    this.#heartbeats.hurry(progressMs);
  }

  /** Sends a log line of a run with the next heartbeat, or with the report of its end. */
  noteLine(fencingToken: number, line: KeptLine): void {
    if (!this.#runs.has(fencingToken)) return;
    const before = this.#unsent.get(fencingToken);
    this.#unsent.set(fencingToken, { ...before, log: joinLogs(before?.log, { lines: [line], droppedCount: 0 }) });
    this.#heartbeats.hurry(progressMs);
  }

  /** Resolves when no run is active and the server has confirmed all reports. */
  async whenDone(): Promise<void> {
    if (this.#runs.size > 0) await new Promise<void>((resolve) => this.#whenIdle.push(resolve));
    await this.#reports.whenEmpty();
  }

  /**
   * Accepts no more work. Waits `drainMs` for runs to end, then aborts their signals, then abandons them; the server runs them again
   * after their lease. Rejects with `KRON_SHUTDOWN_TIMEOUT` if it had to abandon runs.
   */
  async stop(drainMs: number): Promise<void> {
    const { clock, wire } = this.parts;
    await this.#requests.stop();
    const done = this.whenDone();
    let isDone = await within(clock, done, drainMs);
    if (!isDone) {
      this.abortAll(new KronError("KRON_STOPPED", "The worker shuts down"));
      isDone = await within(clock, done, lastMs);
    }
    const left = [...this.#runs.values()].map(({ claim }) => claim.runId);
    for (const run of this.#runs.values()) run.giveUp();
    const unsent = this.#reports.count;
    this.#over.abort();
    this.#heartbeats.stop();
    await wire.close();
    if (isDone) return;
    const message = `Expected all runs to stop; ${left.length} did not, and ${unsent} results were not sent. The server repeats these runs`;
    throw new KronError("KRON_SHUTDOWN_TIMEOUT", message, {
      hint: "Pass context.signal on to what tasks wait for, or raise drain",
      details: { runs: left.slice(0, 20), unsent },
    });
  }

  /** Number of runs that could begin now. */
  get room(): number {
    const { concurrency } = this.parts;
    if (this.#reports.count >= concurrency * reportsPerSlot) return 0;
    return concurrency - this.#runs.size + this.#overdueCount;
  }

  #begin(claim: Claim): void {
    const run = new TaskRun(claim, this);
    this.#runs.set(claim.fencingToken, run);
    run.start();
  }

  /** An attempt did not stop in its grace. */
  noteOverdue({ claim: { runId, task } }: TaskRun): void {
    this.parts.logger.warn({ runId, task }, "A run was asked to stop but continues; its slot is free for another one");
    this.#overdueCount += 1;
    this.#requests.askForMore();
  }

  noteEnd(run: TaskRun, end: AttemptEnd): void {
    const { claim } = run;
    const { report, bytes, resultNote } = reportOf(run, end, (result) => this.parts.wire.carries(result));
    if (resultNote !== undefined) {
      this.parts.logger.warn({ runId: claim.runId, task: claim.task }, `A result was not sent: ${resultNote}`);
    }
    this.#runs.delete(claim.fencingToken);
    const unsent = this.#takeUnsent(claim.fencingToken);
    if (run.isOverdue) this.#overdueCount -= 1;
    this.#reports.add(unsent === undefined ? report : { ...report, ...unsent.output }, bytes + (unsent?.bytes ?? 0));
    this.#requests.askForMore();
    if (this.#runs.size === 0) for (const resolve of this.#whenIdle.splice(0)) resolve();
  }

  /** Sends a heartbeat with the ids of all runs and their progress. */
  sendHeartbeat(): Promise<HeartbeatAnswer> {
    const runIds = Array.from(this.#runs.values(), ({ claim }) => claim.runId).slice(0, renewedMax);
    return this.parts.wire.heartbeat(this.parts.id, this.#takeProgress(), runIds);
  }

  #takeProgress(): ProgressReport[] {
    const reports: ProgressReport[] = [];
    let bytes = 0;
    for (const fencingToken of this.#unsent.keys()) {
      if (reports.length === outputsMax || bytes > outputBytesMax) break;
      const unsent = this.#takeUnsent(fencingToken);
      reports.push({ runId: this.#runs.get(fencingToken)?.claim.runId ?? "", fencingToken, ...unsent?.output });
      bytes += unsent?.bytes ?? 0;
    }
    return reports;
  }

  /** The new lines and the progress of an attempt as members of a request, with their approximate size. */
  #takeUnsent(fencingToken: number): { readonly output: Partial<ProgressReport>; readonly bytes: number } | undefined {
    const unsent = this.#unsent.get(fencingToken);
    if (unsent === undefined) return undefined;
    this.#unsent.delete(fencingToken);
    const { log, progress } = unsent;
    const output = {
      ...(progress !== undefined && { progress }),
      ...(log !== undefined && { log: log.lines.map(viewLine), droppedLineCount: log.droppedCount }),
    };
    return { output, bytes: Buffer.byteLength(JSON.stringify(output)) };
  }

  /** Handles the answer to a heartbeat. */
  noteHeartbeat({ known, stop }: HeartbeatAnswer): void {
    this.#succeeded();
    for (const order of stop) this.#runs.get(order.fencingToken)?.abort(stopReason(order));
    if (!known) this.register().catch((error: unknown) => this.noteFailure(error));
  }

  abortAll(reason: Error): void {
    for (const run of [...this.#runs.values()]) run.abort(reason);
  }

  /** Logs a failure once, not for each repetition. */
  noteFailure(error: unknown): void {
    if (this.#isFailing) return;
    this.#isFailing = true;
    this.parts.logger.warn(
      { err: error },
      "The server does not answer as expected; the worker tries again until it does",
    );
  }

  #succeeded(): void {
    if (!this.#isFailing) return;
    this.#isFailing = false;
    this.parts.logger.warn({}, "The server answers again");
  }
}

/** The reason with which the signal is aborted. */
function stopReason({ runId, reason }: StopOrder): KronError {
  switch (reason) {
    case "timeout":
      return new KronError("KRON_RUN_TIMEOUT", `Run ${runId} has reached its timeout`);
    case "replaced":
      return new KronError("KRON_CANCELLED", `Run ${runId} was replaced by a later one`);
    case "requested":
      return new KronError("KRON_CANCELLED", `Run ${runId} was cancelled`);
    case "timer-cancelled":
      return new KronError("KRON_CANCELLED", `The timer of run ${runId} was cancelled`);
    case "lost":
      return new KronError("KRON_LEASE_LOST", `Run ${runId} no longer belongs to this worker`);
    default:
      return unreachable(reason);
  }
}

/** A report, its approximate size in bytes, and why its result was left out, if it was. */
interface SizedReport {
  readonly report: Report;
  readonly bytes: number;
  readonly resultNote?: string;
}

const baseBytes = 100;

/**
 * The report of an attempt. A cancelled attempt is marked so that it is not tried again, even if the server has forgotten the cancellation.
 * A result is left out if it cannot be sent or is larger than history allows. `carries` says whether the connection can send a value.
 */
function reportOf(
  { claim: { runId, fencingToken }, isCancelled }: Pick<TaskRun, "claim" | "isCancelled">,
  end: AttemptEnd,
  carries: (result: unknown) => boolean,
): SizedReport {
  if (end.kind !== "succeeded") {
    const [name, message, stack, code, details] = toLoggedError(end.error);
    const error = {
      name,
      message,
      ...(stack !== null && { stack }),
      ...(code !== null && { code }),
      ...(details !== undefined && { details }),
    };
    const bytes = baseBytes + message.length + (stack?.length ?? 0);
    return { report: { runId, fencingToken, outcome: "failed", error, ...(isCancelled && { noRetry: true }) }, bytes };
  }
  const report = { runId, fencingToken, outcome: "succeeded" } as const;
  const kept = keptResult(end.result);
  if (kept === undefined) return { report, bytes: baseBytes };
  if ("note" in kept) return { report, bytes: baseBytes, resultNote: kept.note };
  if (!carries(kept.value))
    return { report, bytes: baseBytes, resultNote: "JSON has no form for bytes and bigints; use text" };
  return { report: { ...report, result: kept.value }, bytes: baseBytes + kept.bytes };
}

/** Maximum number of runs per request. */
const claimsMax = 1_000;
const openMax = 2;
/** A server without due runs should hold the request. If it answers at once, this is the pause before the next one. */
const emptyMs = 1_000;

/**
 * Requests work when the worker has free slots. The server holds a request until a run is due, so an idle worker costs one open request.
 * While tasks end fast, a second request asks for the slots that became free meanwhile.
 */
class WorkRequests {
  readonly #worker: TaskWorker;
  readonly #backoff: Backoff;
  readonly #stopping = new AbortController();
  /** Number of runs that the open requests ask for. */
  #askedFor = 0;
  #open = 0;
  #isStarted = false;
  readonly #whenOver: (() => void)[] = [];

  constructor(worker: TaskWorker) {
    this.#worker = worker;
    this.#backoff = new Backoff(worker.parts.random);
  }

  /** Requests work from now on. A worker that takes only one run never calls it. */
  start(): void {
    this.#isStarted = true;
    this.askForMore();
  }

  /** Call it when slots may be free. Sends a request if it can bring more runs. */
  askForMore(): void {
    if (!this.#isStarted || this.#stopping.signal.aborted || this.#open >= openMax) return;
    const max = Math.min(claimsMax, this.#worker.room - this.#askedFor);
    // A second request must ask for more runs than the first. Otherwise each run that ends would cause a request.
    if (max > this.#askedFor) void this.#request(max);
  }

  /** Cancels all requests. Resolves when none is open. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    if (this.#open > 0) await new Promise<void>((resolve) => this.#whenOver.push(resolve));
  }

  async #request(max: number): Promise<void> {
    this.#askedFor += max;
    this.#open += 1;
    await this.#ask(max);
    this.#askedFor -= max;
    this.#open -= 1;
    if (this.#open === 0) for (const resolve of this.#whenOver.splice(0)) resolve();
    this.askForMore();
  }

  /** Repeats a request until it is answered, even with no runs. */
  async #ask(max: number): Promise<void> {
    const { id: workerId, tasks, wire, clock, random } = this.#worker.parts;
    const { signal } = this.#stopping;
    const requestId = randomId(random);
    while (!signal.aborted) {
      const sentAtMs = clock.monotonicMs();
      try {
        const claims = await wire.claim({ workerId, tasks, max, waitMs: claimWaitMs, requestId }, signal);
        this.#backoff.succeeded();
        this.#worker.take(claims, sentAtMs);
        const tookMs = clock.monotonicMs() - sentAtMs;
        if (claims.length === 0 && tookMs < emptyMs) await pause(clock, emptyMs, signal);
        return;
      } catch (error) {
        if (signal.aborted) return;
        this.#worker.noteFailure(error);
        await pause(clock, this.#backoff.failed(), signal);
      }
    }
  }
}

// One attempt of a task in this process. Its end is reported once.

/** A running attempt. */
class TaskRun {
  readonly claim: Claim;
  readonly #worker: TaskWorker;
  #handle: AttemptHandle | undefined;
  #reason: Error | undefined;
  #isOver = false;
  #isOverdue = false;
  #cancelWait: CancelWait | undefined;

  constructor(claim: Claim, worker: TaskWorker) {
    this.claim = claim;
    this.#worker = worker;
  }

  /** Whether it did not stop in its grace. Its slot is then free. */
  get isOverdue(): boolean {
    return this.#isOverdue;
  }

  /** Whether it was asked to stop because its run is cancelled. */
  get isCancelled(): boolean {
    return isKronError(this.#reason, "KRON_CANCELLED");
  }

  /** Starts the task, which may have ended when this returns. */
  start(): void {
    const { claim } = this;
    const { clock, execute } = this.#worker.parts;
    const handle = execute(claim, (end) => this.#end(end));
    // A synchronous task has already ended.
    if (this.#isOver) return;
    this.#handle = handle;
    if (claim.timeoutMs > 0) this.#cancelWait = clock.wakeAfter(claim.timeoutMs, () => this.#timeOut());
  }

  /** Aborts the signal of its context, once. */
  abort(reason: Error): void {
    if (this.#isOver || this.#reason !== undefined) return;
    this.#reason = reason;
    this.#cancelWait?.();
    this.#cancelWait = this.#worker.parts.clock.wakeAfter(this.#worker.parts.graceMs, () => {
      this.#isOverdue = true;
      this.#worker.noteOverdue(this);
    });
    this.#handle?.abort(reason);
  }

  /** Abandons the attempt: its end is ignored. */
  giveUp(): void {
    this.#isOver = true;
    this.#cancelWait?.();
  }

  #timeOut(): void {
    const { task, timeoutMs } = this.claim;
    this.abort(new KronError("KRON_RUN_TIMEOUT", `Expected the task "${task}" to end within ${timeoutMs} ms`));
  }

  #end(end: AttemptEnd): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#cancelWait?.();
    this.#worker.noteEnd(this, end);
  }
}

// The lease of a worker, as the worker must see it.
//
// The server renews the lease with each request. The worker cannot know when the request arrived, so it counts from the time at which the
// last answered request was sent. Heartbeats renew the lease while runs are active. If it still ends, because the server cannot be reached
// or this process was frozen, other workers may have the runs.

/** Longest time between heartbeats: their answers also report cancelled runs. */
const beatMsMax = 5_000;
const beatsPerLease = 3;
/** A failed heartbeat is repeated after this fraction of the interval. */
const triesPerBeat = 5;

/** Renews a lease while runs are active. */
class Heartbeats {
  readonly #worker: TaskWorker;
  readonly #beatMs: number;
  #signAtMs = Number.NEGATIVE_INFINITY;
  #isBeating = false;
  #isStopped = false;
  #beatDueMs = Number.POSITIVE_INFINITY;
  #cancelBeat: CancelWait = () => undefined;
  #cancelEnd: CancelWait | undefined;

  constructor(worker: TaskWorker) {
    this.#worker = worker;
    this.#beatMs = Math.min(beatMsMax, worker.parts.leaseMs / beatsPerLease);
  }

  /** Notes that the server answered a request that was sent at `sentAtMs` of monotonic time. */
  renewed(sentAtMs: number): void {
    this.#signAtMs = Math.max(this.#signAtMs, sentAtMs);
  }

  /** Whether a lease granted by a request that was sent at `sentAtMs` may have ended already. */
  isStale(sentAtMs: number): boolean {
    return this.#worker.parts.clock.monotonicMs() - sentAtMs >= this.#worker.parts.leaseMs;
  }

  /** Renews the lease from now on, until no run is active. */
  keep(): void {
    if (this.#isStopped) return;
    this.hurry(Math.max(0, this.#signAtMs + this.#beatMs - this.#worker.parts.clock.monotonicMs()));
    if (this.#cancelEnd === undefined) this.#watch();
  }

  /** Sends the next heartbeat within `withinMs`, as it has news. */
  hurry(withinMs: number): void {
    const dueMs = this.#worker.parts.clock.monotonicMs() + withinMs;
    if (this.#isStopped || this.#isBeating || dueMs >= this.#beatDueMs) return;
    this.#cancelBeat();
    this.#beatDueMs = dueMs;
    this.#cancelBeat = this.#worker.parts.clock.wakeAfter(withinMs, () => void this.#beat());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelBeat();
    this.#cancelEnd?.();
  }

  async #beat(): Promise<void> {
    const { clock } = this.#worker.parts;
    this.#beatDueMs = Number.POSITIVE_INFINITY;
    if (!this.#worker.hasRuns) return;
    const sentAtMs = clock.monotonicMs();
    let nextMs = this.#beatMs;
    this.#isBeating = true;
    try {
      const answer = await this.#worker.sendHeartbeat();
      this.renewed(sentAtMs);
      this.#worker.noteHeartbeat(answer);
    } catch (error) {
      nextMs /= triesPerBeat;
      this.#worker.noteFailure(error);
    }
    this.#isBeating = false;
    if (this.#worker.hasRuns) this.hurry(nextMs);
  }

  /** Checks the lease at its end. By then it has been renewed, unless the server did not answer. */
  #watch(): void {
    const { clock, leaseMs } = this.#worker.parts;
    const leftMs = (): number => this.#signAtMs + leaseMs - clock.monotonicMs();
    this.#cancelEnd = clock.wakeAfter(Math.max(0, leftMs()), () => {
      this.#cancelEnd = undefined;
      if (!this.#worker.hasRuns) return;
      // Node's timers may fire a millisecond early.
      if (leftMs() > 1) this.#watch();
      else this.#worker.abortAll(new KronError("KRON_LEASE_LOST", `The server did not answer for ${leaseMs} ms`));
    });
  }
}

// The queue of reports on how attempts ended. Reports that arrive while a request is open are sent together with the next one. Each is
// repeated until the server has answered, so that no result is lost. The server checks each report by its fencing token.

interface Queued {
  readonly report: Report;
  readonly bytes: number;
}

const batchMax = 1_000;
const batchBytesMax = 256 * 1024;
/** Maximum number of open requests. With two, the server has the next batch when it has written one. */
const sendingMax = 2;

/** Reports that the server has not confirmed. */
class ReportQueue {
  readonly #worker: TaskWorker;
  #waiting: Queued[] = [];
  #sending = 0;
  #sentCount = 0;
  readonly #whenEmpty: (() => void)[] = [];
  #isScheduled = false;

  constructor(worker: TaskWorker) {
    this.#worker = worker;
  }

  /** Number of unconfirmed reports. */
  get count(): number {
    return this.#waiting.length + this.#sentCount;
  }

  /** Queues a report of about `bytes` bytes. */
  add(report: Report, bytes: number): void {
    this.#waiting.push({ report, bytes });
    if (this.#isScheduled || this.#sending >= sendingMax) return;
    this.#isScheduled = true;
    // Reports from the same turn share a request.
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#sendNext();
    });
  }

  /** Resolves when the server has confirmed all reports. */
  whenEmpty(): Promise<void> {
    if (this.count === 0) return Promise.resolve();
    return new Promise((resolve) => this.#whenEmpty.push(resolve));
  }

  #sendNext(): void {
    while (this.#sending < sendingMax && this.#waiting.length > 0) void this.#deliver(this.#takeBatch());
  }

  #takeBatch(): readonly Report[] {
    let bytes = 0;
    let count = 0;
    for (const queued of this.#waiting) {
      if (count === batchMax || (count > 0 && bytes + queued.bytes > batchBytesMax)) break;
      bytes += queued.bytes;
      count += 1;
    }
    return this.#waiting.splice(0, count).map(({ report }) => report);
  }

  async #deliver(reports: readonly Report[]): Promise<void> {
    this.#sending += 1;
    this.#sentCount += reports.length;
    await this.#send(reports);
    this.#sentCount -= reports.length;
    this.#sending -= 1;
    this.#sendNext();
    this.#worker.askForMore();
    if (this.count === 0) for (const resolve of this.#whenEmpty.splice(0)) resolve();
  }

  /** Repeats a request until the server has answered or the queue is closed. */
  async #send(reports: readonly Report[]): Promise<void> {
    const { id, wire, clock, random } = this.#worker.parts;
    const { signal } = this.#worker;
    const backoff = new Backoff(random);
    const requestId = randomId(random);
    while (!signal.aborted) {
      try {
        const results = await wire.report(id, reports, requestId);
        for (const [index, result] of results.entries()) {
          const report = reports[index];
          if (!result.ok && report !== undefined) this.#logRefusal(report, result.reason ?? "not-active");
        }
        return;
      } catch (error) {
        if (isNoGood(error)) {
          await this.#sendHalves(reports, error);
          return;
        }
        this.#worker.noteFailure(error);
        await pause(clock, backoff.failed(), signal);
      }
    }
  }

  /** The server has refused a report, because of its fencing token or its content. */
  #logRefusal({ runId }: Report, reason: string): void {
    this.#worker.parts.logger.warn({ runId, reason }, "The server refused the report of a run");
  }

  /** Splits a refused request in two, until the invalid report is found. It is dropped, and its run is tried again when the lease ends. */
  async #sendHalves(reports: readonly Report[], error: KronError): Promise<void> {
    const [first] = reports;
    if (reports.length === 1 && first !== undefined) this.#logRefusal(first, `${error.code}: ${error.message}`);
    else {
      const half = Math.ceil(reports.length / 2);
      await this.#send(reports.slice(0, half));
      await this.#send(reports.slice(half));
    }
  }
}

/** Whether repeating a request cannot help. */
function isNoGood(error: unknown): error is KronError {
  return isKronError(error, "KRON_PAYLOAD_INVALID") || isKronError(error, "KRON_OPTION_INVALID");
}
