/**
 * Turns attempts of modules into batches for one pool of threads, and the pool's answers into ends. The pool is in this process
 * (`module-pool.ts`) or in a host (`module-hosts.ts`).
 *
 * The pool gets a batch only when a thread can begin it. The reasons: `threads` limits all heap limits together, an attempt that waits ends
 * at once when it is aborted, and the size of a batch depends on the speed of those before it. Modules take turns.
 */

import type { ModuleTarget } from "../core/definition.ts";
import { KronError } from "../core/errors.ts";
import { fromLoggedError, toLoggedError } from "../core/logged-error.ts";
import type { Ending } from "../core/outcome.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, Clock, Logger, OutputFile, TargetRunner } from "../ports.ts";
import type { OutputSink } from "./callback-context.ts";
import { ModuleFile, missingVersion } from "./module-file.ts";
import {
  type Answer,
  type Batch,
  type BatchEnd,
  type BatchPool,
  orderFields,
  type PoolMessage,
  type Step,
  unusable,
} from "./module-protocol.ts";

/** What `ModuleRunner` needs from its owner. */
export interface RunnerParts {
  /** The system's clock, even if timers follow a virtual one: threads run in real time. */
  readonly clock: Clock;
  readonly logger: Logger;
  readonly output: OutputSink;
  /** The directory that relative paths of modules start from. */
  readonly baseDir: string;
  /** Batches at a time, from 1. */
  readonly threads: number;
  /** Where the output of an attempt goes; undefined: nowhere. */
  readonly outputOf: (order: AttemptOrder) => OutputFile | undefined;
}

const filesKeptMax = 1_000;
const succeeded: AttemptEnd = Object.freeze({ kind: "succeeded", result: undefined });

/** An attempt, from its order to its end. */
interface Attempt {
  readonly order: AttemptOrder;
  readonly file: ModuleFile;
  /** Undefined after its end. */
  done: ((end: AttemptEnd) => void) | undefined;
  /** Undefined while it waits. */
  batch?: SentBatch | undefined;
  abortReason?: Error;
  isTerminated?: boolean;
  /** Whether a thread has died before it began the batch of this attempt. That may be chance; a second time counts as an interruption. */
  wasDropped?: boolean;
}

/** A batch that the pool has. */
interface SentBatch {
  readonly id: number;
  readonly file: ModuleFile;
  readonly version: string;
  /** The attempts that have not begun. */
  readonly rest: Attempt[];
  /** The attempt under way, and when it began. */
  current: Attempt | undefined;
  beganAtMs: number;
}

/** Executes modules in a pool. Its owner passes the pool's messages to `receive`. */
export class ModuleRunner implements TargetRunner {
  /** Attempts that have not ended. */
  activeCount = 0;
  readonly #parts: RunnerParts;
  readonly #pool: BatchPool;
  readonly #onIdle: (() => void) | undefined;
  readonly #files = new Map<string, ModuleFile>();
  readonly #fileByTarget = new WeakMap<ModuleTarget, ModuleFile>();
  /** In the order of the modules' turns, and the oldest attempt first. The limit on concurrent attempts bounds their number. */
  readonly #waiting = new Map<ModuleFile, Set<Attempt>>();
  readonly #batches = new Map<number, SentBatch>();
  /** The batches that use a thread. A thread that was told to end is replaced at once. */
  readonly #running = new Set<SentBatch>();
  #lastId = 0;
  #isSendDue = false;
  #isClosed = false;

  /** `onIdle` is called each time the last attempt has ended. */
  constructor(parts: RunnerParts, pool: BatchPool, onIdle?: () => void) {
    this.#parts = parts;
    this.#pool = pool;
    this.#onIdle = onIdle;
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const file = this.#fileOf(order.target as ModuleTarget);
    const attempt: Attempt = { order, file, done, batch: undefined };
    this.activeCount += 1;
    const refusal = this.#isClosed ? attemptStopped() : file.refusal(this.#parts.clock);
    if (refusal !== undefined) this.#end(attempt, { kind: "failed", error: refusal });
    else {
      this.#waiting.set(file, (this.#waiting.get(file) ?? new Set<Attempt>()).add(attempt));
      this.#sendSoon();
    }
    return {
      abort: (reason) => this.#abort(attempt, reason),
      terminate: () => this.#terminate(attempt),
      executingMs: () => this.#executingMs(attempt),
    };
  }

  close(): Promise<void> {
    this.lose(attemptStopped(), "thread-terminated");
    return this.#pool.close();
  }

  /** The pool has ended. Attempts that were told to end by force get `ending`; all others are interrupted with `error`. */
  lose(error: Error, ending: Ending): void {
    this.#isClosed = true;
    const sent = [...this.#batches.values()].flatMap(({ current, rest }) => [current ?? [], rest].flat());
    const attempts = [...sent, ...[...this.#waiting.values()].flatMap((some) => [...some])];
    for (const all of [this.#batches, this.#running, this.#waiting]) all.clear();
    for (const attempt of attempts) this.#interrupt(attempt, error, ending);
  }

  /** Sends batches while threads are free. */
  sendWaiting(): void {
    for (const [file, waiting] of this.#waiting) {
      if (!this.#pool.isReady || this.#running.size >= this.#parts.threads) return;
      if (this.#isOnTrial(file)) continue;
      const attempts: Attempt[] = [];
      const { batchSize } = file;
      for (const attempt of waiting) {
        waiting.delete(attempt);
        if (attempts.push(attempt) === batchSize) break;
      }
      // The module goes behind the others, where this loop finds it again.
      this.#waiting.delete(file);
      if (waiting.size > 0) this.#waiting.set(file, waiting);
      if (attempts.length > 0) this.#send(file, attempts);
    }
  }

  /** Takes a message of the pool. */
  receive(message: PoolMessage): void {
    const { logger } = this.#parts;
    if (Array.isArray(message)) this.#step(message);
    else if (message.kind === "outside") {
      logger.info({ runId: message.runId, output: message.text }, "Output of a thread outside of attempts");
    } else if (message.kind === "trouble") {
      const fields = { runId: message.runId, error: fromLoggedError(message.error) };
      logger.warn(fields, "An attempt caused an error after its end, so its thread was replaced");
    } else this.#receiveOfBatch(message);
  }

  #receiveOfBatch(message: Extract<PoolMessage, { id: number }>): void {
    const { output } = this.#parts;
    const batch = this.#batches.get(message.id);
    if (batch === undefined) return;
    const order = batch.current?.order as AttemptOrder;
    if (message.kind === "answer") this.#answer(batch, message);
    else if (message.kind === "cut") this.#putBack(batch);
    else if (message.kind === "line") output.line(order, message.level, message.text, message.fields, message.atMs);
    else output.progress(order, message.fraction, message.note, message.atMs);
  }

  #fileOf(target: ModuleTarget): ModuleFile {
    const known = this.#fileByTarget.get(target);
    if (known !== undefined) return known;
    if (this.#files.size >= filesKeptMax) this.#files.clear();
    const { path, export: exportName, isolate, maxHeapMb, maxRunsPerThread } = target;
    const key = JSON.stringify([path, exportName, isolate, maxHeapMb, maxRunsPerThread]);
    const file = this.#files.get(key) ?? new ModuleFile(target, this.#parts.baseDir);
    this.#files.set(key, file);
    this.#fileByTarget.set(target, file);
    return file;
  }

  /** Waits for the end of the turn, so that attempts that start together are sent together. */
  #sendSoon(): void {
    if (this.#isSendDue) return;
    this.#isSendDue = true;
    queueMicrotask(() => {
      this.#isSendDue = false;
      this.sendWaiting();
    });
  }

  /** A new version of a module is first loaded by one thread: if that hangs, it must not block them all. */
  #isOnTrial(file: ModuleFile): boolean {
    for (const batch of this.#running) {
      if (batch.file === file && batch.current === undefined && batch.version !== file.loadedVersion) return true;
    }
    return false;
  }

  #send(file: ModuleFile, attempts: Attempt[]): void {
    const { clock, baseDir, outputOf } = this.#parts;
    const version = file.version(clock.monotonicMs());
    this.#lastId += 1;
    const id = this.#lastId;
    const batch: SentBatch = { id, file, version, rest: attempts, current: undefined, beganAtMs: 0 };
    if (version === missingVersion) {
      const hint = `Relative paths begin at ${baseDir}; if the application has moved, start it in its folder, or set baseDir to that`;
      this.#refuse(batch, unusable(`Expected a module at ${file.path}, there is no such file`, hint));
      return;
    }
    for (const attempt of attempts) attempt.batch = batch;
    this.#batches.set(id, batch);
    this.#running.add(batch);
    const { url, runsMax } = file;
    const { export: exportName, maxHeapMb } = file.target;
    const orders = attempts.map(({ order }) => toBatchOrder(order, outputOf(order)));
    this.#pool.send({ kind: "batch", id, url, exportName, version, maxHeapMb, runsMax, orders });
  }

  #abort(attempt: Attempt, reason: Error): void {
    const { batch, file, order } = attempt;
    if (attempt.done === undefined || attempt.abortReason !== undefined) return;
    attempt.abortReason = reason;
    if (batch !== undefined) {
      this.#pool.send({ kind: "abort", id: batch.id, fencingToken: order.fencingToken, reason: toLoggedError(reason) });
      return;
    }
    this.#waiting.get(file)?.delete(attempt);
    this.#end(attempt, { kind: "failed", error: reason });
  }

  #terminate(attempt: Attempt): void {
    this.#abort(attempt, attemptStopped());
    const { batch } = attempt;
    if (attempt.done === undefined || batch === undefined) return;
    attempt.isTerminated = true;
    if (batch.current === undefined || batch.current === attempt) this.#terminateThread(batch);
    // It waits behind another attempt, and the thread will not begin it.
    else this.#end(attempt, { kind: "failed", error: attempt.abortReason });
  }

  #terminateThread(batch: SentBatch): void {
    if (!this.#running.delete(batch)) return;
    this.#pool.send({ kind: "terminate", id: batch.id });
    this.#sendSoon();
  }

  #executingMs(attempt: Attempt): number | undefined {
    const { batch } = attempt;
    return batch?.current === attempt ? Math.max(0, this.#parts.clock.monotonicMs() - batch.beganAtMs) : undefined;
  }

  #step([id, atMs, end]: Step): void {
    const batch = this.#batches.get(id);
    if (batch === undefined) return;
    if (batch.current === undefined) {
      batch.file.noteLoaded(batch.version);
      this.#sendSoon();
    }
    this.#endCurrent(batch, end, atMs);
    batch.current = batch.rest.shift();
    batch.beganAtMs = atMs;
    // The thread had begun it before the abort arrived.
    if (batch.current?.isTerminated === true) this.#terminateThread(batch);
  }

  #answer(batch: SentBatch, { end, atMs, lost, unusable }: Answer): void {
    this.#batches.delete(batch.id);
    this.#running.delete(batch);
    this.#sendSoon();
    if (unusable !== undefined) this.#refuse(batch, fromLoggedError(unusable));
    else if (lost !== undefined) this.#loseThread(batch, fromLoggedError(lost));
    else this.#endCurrent(batch, end, atMs);
    this.#putBack(batch);
  }

  #endCurrent({ file, current, beganAtMs }: SentBatch, end: BatchEnd, atMs: number | undefined): void {
    if (current === undefined) return;
    if (atMs !== undefined) file.noteDuration(atMs - beganAtMs);
    this.#end(
      current,
      end?.kind === "failed" ? { kind: "failed", error: fromLoggedError(end.error) } : (end ?? succeeded),
    );
  }

  #loseThread({ current, rest }: SentBatch, error: Error): void {
    const lost = current === undefined ? rest.filter((one) => one.wasDropped || one.isTerminated) : [current];
    for (const attempt of lost) this.#interrupt(attempt, error, "thread-terminated");
    for (const attempt of rest) attempt.wasDropped = current === undefined;
  }

  /** Attempts that a thread has not begun go before the others of their module. */
  #putBack({ file, rest }: SentBatch): void {
    for (const attempt of rest) {
      attempt.batch = undefined;
      if (attempt.abortReason !== undefined) this.#end(attempt, { kind: "failed", error: attempt.abortReason });
    }
    const open = rest.splice(0).filter(({ done }) => done !== undefined);
    if (open.length === 0) return;
    this.#waiting.set(file, new Set([...open, ...(this.#waiting.get(file) ?? [])]));
    this.#sendSoon();
  }

  /** Fails the attempts of a module that cannot be used, and further ones for a while. */
  #refuse({ file, version, rest }: SentBatch, error: Error): void {
    const { clock, logger } = this.#parts;
    const waitMs = file.noteFailure(error, version, clock.monotonicMs());
    logger.warn({ module: file.path, waitMs, reason: error.message }, "A module cannot be used");
    const waiting = this.#waiting.get(file) ?? [];
    this.#waiting.delete(file);
    for (const attempt of [...rest, ...waiting]) this.#end(attempt, { kind: "failed", error });
  }

  #interrupt(attempt: Attempt, error: Error, ending: Ending): void {
    this.#end(
      attempt,
      attempt.isTerminated ? { kind: "failed", error: attempt.abortReason, ending } : { kind: "lost", error },
    );
  }

  /** Reports how an attempt ended. Later calls have no effect. */
  #end(attempt: Attempt, end: AttemptEnd): void {
    const { done } = attempt;
    if (done === undefined) return;
    attempt.done = undefined;
    this.activeCount -= 1;
    done(end);
    if (this.activeCount === 0) this.#onIdle?.();
  }
}

function toBatchOrder(order: AttemptOrder, file: OutputFile | undefined): Batch["orders"][number] {
  return [file?.path, file?.bytesMax ?? 0, ...orderFields.map((name) => order[name])];
}

/** The error of attempts that end with their runtime. */
function attemptStopped(): KronError {
  return new KronError("KRON_STOPPED", "The runtime was shut down before the attempt ended");
}
