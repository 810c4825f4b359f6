/**
 * Runs modules in threads of this process.
 *
 * Attempts wait in one queue per target. When a thread is free, the queues take turns to send it a batch: one attempt
 * while the module is new or slow, many while it is fast. Attempts that a thread has not begun after a few milliseconds
 * are taken back and go to another thread. When a thread ends, only the attempt that it had begun is lost.
 */

import { KronError } from "../core/errors.ts";
import { fromLoggedError, toLoggedError } from "../core/logged-error.ts";
import type { ModuleTarget } from "../core/target.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, Clock, Logger, OutputFile, TargetRunner } from "../ports.ts";
import type { OutputSink } from "./callback-context.ts";
import { ModuleBatch } from "./module-batch.ts";
import { type JobOwner, ModuleJob } from "./module-job.ts";
import { type BatchReport, FromThread, packOrder, type ThreadMessage, unreadCell } from "./module-protocol.ts";
import { ModuleQueue, missingVersion } from "./module-queue.ts";
import type { PoolThread, ThreadListener } from "./pool-thread.ts";
import { PoolThreads } from "./pool-threads.ts";
import { attemptStopped } from "./waiting-attempt.ts";

/** What `ModulePool` needs from its owner. */
export interface PoolParts {
  /** The system's clock, even if timers follow a virtual one: threads run in real time. */
  readonly clock: Clock;
  readonly logger: Logger;
  readonly output: OutputSink;
  /** The built file of `runners/module-thread-main.ts`, which a thread starts with. */
  readonly threadEntry: string;
  /** The directory that relative paths of modules start from. */
  readonly baseDir: string;
  /** Threads at a time, from 1. */
  readonly threads: number;
  /** How long a module may take to be loaded; default 10 s. */
  readonly loadTimeoutMs?: number;
  /** Where the output of an attempt goes; undefined: nowhere. */
  readonly outputOf: (order: AttemptOrder) => OutputFile | undefined;
}

const loadTimeoutMsDefault = 10_000;
/** A thread starts only while this one answers it. So if this one is blocked, that counts as one part of the load timeout. */
const loadParts = 10;
/** After this time without progress, attempts that a thread has not begun are taken back. */
const patrolMs = 5;

/** Executes modules in threads. */
export class ModulePool implements TargetRunner, JobOwner, ThreadListener {
  readonly #parts: PoolParts;
  readonly #queues: ModuleQueues;
  readonly #threads: PoolThreads;
  #isPumpDue = false;
  #cancelPatrol: (() => void) | undefined;
  #isClosed = false;

  constructor(parts: PoolParts) {
    this.#parts = parts;
    this.#queues = new ModuleQueues(parts.baseDir, parts.clock);
    this.#threads = new PoolThreads(parts, this);
  }

  /** Number of threads. */
  get threadCount(): number {
    return this.#threads.count;
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const queue = this.#queues.of(order.target as ModuleTarget);
    const job = new ModuleJob(order, queue, this, done);
    const refusal = this.#isClosed ? attemptStopped() : this.#refusalOf(queue);
    if (refusal !== undefined) {
      job.end({ kind: "failed", error: refusal });
      return job;
    }
    queue.add(job);
    this.#queues.waiting.add(queue);
    this.#pumpSoon();
    return job;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelPatrol?.();
    for (const queue of this.#queues.waiting) this.#endWaiting(queue, { kind: "lost", error: attemptStopped() });
    await this.#threads.close(attemptStopped());
  }

  /** See `JobOwner`. */
  abortJob(job: ModuleJob): void {
    const { batch, abortReason } = job;
    if (this.#withdraw(job)) job.end({ kind: "failed", error: abortReason });
    else if (batch !== undefined && abortReason !== undefined) this.#threads.of(batch)?.abort(batch, job, abortReason);
  }

  /** See `JobOwner`. */
  terminateJob(job: ModuleJob): void {
    const { batch } = job;
    const error = job.abortReason ?? attemptStopped();
    if (this.#withdraw(job)) job.end({ kind: "failed", error });
    // Otherwise it has ended already, and the message about it will arrive.
    else if (batch !== undefined && batch.current === job) {
      const thread = this.#threads.of(batch);
      if (thread === undefined) return;
      thread.culprit = job;
      this.#threads.retire(thread, error);
    }
  }

  /** See `JobOwner`. */
  executingMsOf(job: ModuleJob): number | undefined {
    const beganAtMs = job.batch?.beganAtMs(job);
    return beganAtMs === undefined ? undefined : this.#parts.clock.monotonicMs() - beganAtMs;
  }

  /** See `ThreadListener`. */
  received(thread: PoolThread, message: ThreadMessage): void {
    switch (message[0]) {
      case FromThread.TURN:
        batchOf(thread, message[1])?.settle(message[2], message[3]);
        return;
      case FromThread.LOADED:
        this.#loaded(thread, batchOf(thread, message[1]));
        return;
      case FromThread.UNUSABLE: {
        const [, serial, error, hint] = message;
        const batch = batchOf(thread, serial);
        if (batch !== undefined) this.#notUsable(batch, unusable(fromLoggedError(error).message, hint));
        thread.isRetiring = true;
        return;
      }
      case FromThread.EXITING:
        thread.exitCode = message[1];
        return;
      default:
        Atomics.sub(thread.cells, unreadCell, 1);
        this.#report(thread, message);
    }
  }

  /** See `ThreadListener`. */
  over(thread: PoolThread, batch: ModuleBatch, report: BatchReport): void {
    const { queue } = batch;
    const { isolate, maxRunsPerThread } = queue.target;
    batch.loadingOver();
    queue.batchCount -= 1;
    queue.batchSize.note(report.executed, report.tookMs);
    this.#putBack(queue, batch.takeBackAll());
    const isWorn = maxRunsPerThread > 0 && thread.runCount >= maxRunsPerThread;
    if (!report.isSound || isolate === "thread-per-run" || isWorn) thread.isRetiring = true;
    if (thread.isRetiring && thread.isIdle) this.#threads.retire(thread, undefined);
    this.#pump();
    if (thread.isIdle) this.#threads.watchIdle();
  }

  /** See `ThreadListener`. */
  died(thread: PoolThread, error: unknown): void {
    this.#threads.forget(thread);
    for (const batch of thread.batches.splice(0)) {
      const { queue } = batch;
      queue.batchCount -= 1;
      if (batch.isLoading && !this.#isClosed) {
        const timeout = thread.isLoadOverdue ? loadTimeout(queue.path, this.#loadTimeoutMs) : undefined;
        this.#notUsable(batch, timeout ?? diedLoading(queue.path, error, thread.exitCode));
      }
      batch.loadingOver();
      const left = batch.abandon((job) => endOf(thread, job, error));
      if (!this.#isClosed) this.#putBack(queue, left);
      else for (const job of left) job.end({ kind: "lost", error: attemptStopped() });
    }
    if (!this.#isClosed) this.#pump();
  }

  get #loadTimeoutMs(): number {
    return this.#parts.loadTimeoutMs ?? loadTimeoutMsDefault;
  }

  /** Takes a job back if it has not begun. */
  #withdraw(job: ModuleJob): boolean {
    if (job.batch !== undefined) return job.batch.takeBack(job);
    job.queue.forget();
    return true;
  }

  #refusalOf(queue: ModuleQueue): KronError | undefined {
    const nowMs = this.#parts.clock.monotonicMs();
    return queue.quarantine.refusal(nowMs, () => queue.version(nowMs));
  }

  /** Waits for the end of the turn, so that attempts started together are sent together. */
  #pumpSoon(): void {
    if (this.#isPumpDue) return;
    this.#isPumpDue = true;
    queueMicrotask(() => {
      this.#isPumpDue = false;
      this.#pump();
    });
  }

  /** Sends batches to threads, one of each queue in turn. */
  #pump(): void {
    for (let hasShipped = true; hasShipped && !this.#isClosed; ) {
      hasShipped = false;
      for (const queue of this.#queues.inTurn()) {
        if (!this.#threads.hasRoom) break;
        if (!this.#shipFrom(queue)) continue;
        hasShipped = true;
        this.#queues.hadTurn(queue);
      }
    }
    this.#patrolLater();
  }

  /** Sends a batch of the queue, if a thread can take it. */
  #shipFrom(queue: ModuleQueue): boolean {
    // A new module is first loaded by one thread, not by all.
    if (!queue.isProven && queue.loadingCount > 0) return false;
    const nowMs = this.#parts.clock.monotonicMs();
    const version = queue.version(nowMs);
    if (version === missingVersion) {
      this.#quarantine(queue, missing(queue.path, this.#parts.baseDir));
      return false;
    }
    const thread = this.#threads.threadFor(queue, version);
    if (thread === undefined) return false;
    const { maxRunsPerThread, isolate } = queue.target;
    const sizeMax = isolate === "thread-per-run" ? 1 : (maxRunsPerThread || Number.POSITIVE_INFINITY) - thread.runCount;
    const share = Math.ceil(queue.waitingCount / (1 + this.#threads.idleCount));
    const jobs = queue.take(Math.max(1, Math.min(queue.batchSize.size, sizeMax, share)));
    const batch = new ModuleBatch(thread.nextSerial, queue, jobs, thread, nowMs);
    if (!thread.loaded.has(queue.key)) this.#awaitLoad(thread, batch, version);
    const orders: unknown[] = [];
    for (const { order } of jobs) packOrder(orders, order, this.#parts.outputOf(order));
    queue.batchCount += 1;
    thread.ship(batch, orders);
    return true;
  }

  #awaitLoad(thread: PoolThread, batch: ModuleBatch, version: string): void {
    batch.version = version;
    batch.queue.loadingCount += 1;
    let left = loadParts;
    const wait = (): void => {
      batch.cancelLoadWait = this.#parts.clock.wakeAfter(this.#loadTimeoutMs / loadParts, () => {
        left -= 1;
        if (left > 0) return wait();
        thread.isLoadOverdue = true;
        this.#threads.retire(thread, undefined);
      });
    };
    wait();
  }

  #loaded(thread: PoolThread, batch: ModuleBatch | undefined): void {
    if (batch === undefined) return;
    const { queue, version } = batch;
    batch.loadingOver();
    thread.versions.set(queue.url, version);
    thread.loaded.add(queue.key);
    queue.quarantine.loaded();
    queue.isProven = true;
    this.#pumpSoon();
  }

  /** The batch's module cannot be used: ends its attempts and those in the queue. */
  #notUsable(batch: ModuleBatch, error: KronError): void {
    batch.loadingOver();
    for (const job of batch.takeBackAll()) job.end({ kind: "failed", error });
    this.#quarantine(batch.queue, error);
  }

  #quarantine(queue: ModuleQueue, error: KronError): void {
    const nowMs = this.#parts.clock.monotonicMs();
    queue.isProven = false;
    queue.quarantine.failed(error, nowMs, queue.version(nowMs));
    const waitMs = Math.round(queue.quarantine.waitMs(nowMs));
    this.#parts.logger.warn({ module: queue.path, waitMs, reason: error.message }, "A module cannot be used");
    this.#endWaiting(queue, { kind: "failed", error });
  }

  #endWaiting(queue: ModuleQueue, end: AttemptEnd): void {
    for (const job of queue.take(Number.POSITIVE_INFINITY)) job.end(end);
  }

  #putBack(queue: ModuleQueue, jobs: readonly ModuleJob[]): void {
    if (jobs.length === 0) return;
    queue.addFirst(jobs);
    this.#queues.waiting.add(queue);
  }

  #patrolLater(): void {
    if (this.#cancelPatrol !== undefined || this.#isClosed) return;
    for (const batch of this.#threads.batches()) {
      if (!batch.hasWaiting) continue;
      this.#cancelPatrol = this.#parts.clock.wakeAfter(patrolMs, () => this.#patrol(), false);
      return;
    }
  }

  /** Takes back attempts that wait behind a long one, or in a thread that is slow to begin while another is free. */
  #patrol(): void {
    this.#cancelPatrol = undefined;
    for (const batch of this.#threads.batches()) {
      if (batch.hasMoved()) continue;
      const isUnderWay = batch.current !== undefined;
      const isElsewhereFree = batch.queue.isProven && this.#threads.idleCount > 0;
      if (!isUnderWay && !isElsewhereFree) continue;
      if (isUnderWay) batch.queue.batchSize.noteSlow(this.#parts.clock.monotonicMs() - batch.shippedAtMs);
      this.#putBack(batch.queue, batch.takeBackAll());
    }
    this.#pump();
  }

  /** Passes on the output of an attempt, and output and errors that belong to none. */
  #report(thread: PoolThread, message: ThreadMessage): void {
    const { logger, output } = this.#parts;
    switch (message[0]) {
      case FromThread.LINE: {
        const [, serial, index, level, text, fields, atMs] = message;
        const order = batchOf(thread, serial)?.jobs[index]?.order;
        if (order !== undefined) output.line(order, level, text, fields, atMs);
        return;
      }
      case FromThread.PROGRESS: {
        const [, serial, index, fraction, note, atMs] = message;
        const order = batchOf(thread, serial)?.jobs[index]?.order;
        if (order !== undefined) output.progress(order, fraction, note, atMs);
        return;
      }
      case FromThread.OUTSIDE:
        logger.info({ runId: message[1] ?? undefined, output: message[2] }, "Output of a thread outside of attempts");
        return;
      case FromThread.TROUBLE: {
        const runId = message[1] ?? undefined;
        logger.warn(
          { runId, error: fromLoggedError(message[2]) },
          "An attempt caused an error after its end, so its thread was replaced",
        );
        thread.isRetiring = true;
        if (thread.isIdle) this.#threads.retire(thread, undefined);
        return;
      }
      default:
    }
  }
}

function batchOf(thread: PoolThread, serial: number): ModuleBatch | undefined {
  return thread.batches.find((batch) => batch.serial === serial);
}

function endOf(thread: PoolThread, job: ModuleJob, error: unknown): AttemptEnd {
  if (thread.culprit === job) return { kind: "failed", error, ending: "thread-terminated" };
  return { kind: "lost", error: threadLost(error, thread.exitCode) };
}

/** The error for a module that cannot be used. The hint is also in the message, as the history keeps no hints. */
function unusable(message: string, hint: string | undefined, cause?: unknown): KronError {
  return new KronError("KRON_MODULE_UNUSABLE", hint === undefined ? message : `${message} (${hint})`, { cause, hint });
}

/** Its file is not there. */
function missing(path: string, baseDir: string): KronError {
  const hint = `Relative paths begin at ${baseDir}; if the application has moved, start it in its folder, or set baseDir to that`;
  return unusable(`Expected a module at ${path}, there is no such file`, hint);
}

/** It was not loaded in time. */
function loadTimeout(path: string, timeoutMs: number): KronError {
  return unusable(
    `Loading ${path} took longer than ${timeoutMs} ms`,
    "Its top level must end: check for an await that never settles, or an endless loop",
  );
}

/** Its thread ended while it was being loaded. */
function diedLoading(path: string, error: unknown, exitCode: number | undefined): KronError {
  const why = exitCode === undefined ? toLoggedError(error)[1] : `it called process.exit(${exitCode})`;
  return unusable(`Loading ${path} ended its thread: ${why}`, undefined, error);
}

/** The thread ended while it executed an attempt. */
function threadLost(error: unknown, exitCode: number | undefined): KronError {
  const { code } = (error ?? {}) as { readonly code?: unknown };
  if (code === "ERR_WORKER_OUT_OF_MEMORY") {
    return new KronError("KRON_RUNNER_LOST", "The thread ran out of memory: ERR_WORKER_OUT_OF_MEMORY", {
      hint: "Raise maxHeap, or keep less in memory at a time",
      cause: error,
    });
  }
  if (exitCode !== undefined) {
    return new KronError("KRON_RUNNER_LOST", `The attempt called process.exit(${exitCode}), which ended its thread`, {
      hint: "Return from the function instead, or throw an error",
    });
  }
  const why = error === undefined ? "for no known reason" : toLoggedError(error)[1];
  return new KronError("KRON_RUNNER_LOST", `The thread ended during the attempt: ${why}`, { cause: error });
}

const queuesKeptMax = 1_000;

/** Finds or makes the queue of a target. */
class ModuleQueues {
  /** Queues with waiting attempts, in the order of their turns. */
  readonly waiting = new Set<ModuleQueue>();
  readonly #baseDir: string;
  readonly #clock: Clock;
  readonly #byKey = new Map<string, ModuleQueue>();
  readonly #byTarget = new WeakMap<ModuleTarget, ModuleQueue>();

  constructor(baseDir: string, clock: Clock) {
    this.#baseDir = baseDir;
    this.#clock = clock;
  }

  of(target: ModuleTarget): ModuleQueue {
    const known = this.#byTarget.get(target);
    if (known !== undefined) return known;
    const { path, export: exportName, isolate, maxHeapMb, maxRunsPerThread } = target;
    const key = JSON.stringify([path, exportName, isolate, maxHeapMb, maxRunsPerThread]);
    if (this.#byKey.size >= queuesKeptMax) this.#drop();
    const queue = this.#byKey.get(key) ?? new ModuleQueue(target, this.#baseDir);
    this.#byKey.set(key, queue);
    this.#byTarget.set(target, queue);
    return queue;
  }

  /** The queues that have waiting attempts at the time of the call. */
  *inTurn(): Iterable<ModuleQueue> {
    for (const queue of [...this.waiting]) {
      if (queue.waitingCount > 0) yield queue;
      else this.waiting.delete(queue);
    }
  }

  /** Moves the queue behind the others, after its turn. */
  hadTurn(queue: ModuleQueue): void {
    this.waiting.delete(queue);
    if (queue.waitingCount > 0) this.waiting.add(queue);
  }

  /** Drops unused queues, with their measurements. */
  #drop(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [key, queue] of this.#byKey) {
      if (queue.waitingCount === 0 && queue.batchCount === 0 && queue.quarantine.waitMs(nowMs) === 0) {
        this.#byKey.delete(key);
      }
    }
  }
}
