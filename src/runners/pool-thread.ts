/**
 * One thread that executes modules. It is a piscina pool of its own, so that it can be ended alone and has its own
 * limits. It claims attempts one by one over shared cells, so attempts that it had not begun are not lost with it.
 */

import { MessageChannel, receiveMessageOnPort } from "node:worker_threads";
import { Piscina } from "piscina";
import { toLoggedError } from "../core/logged-error.ts";
import type { Clock } from "../ports.ts";
import { within } from "../system/waiting.ts";
import type { ModuleBatch } from "./module-batch.ts";
import type { ModuleJob } from "./module-job.ts";
import {
  type BatchReport,
  type BatchTask,
  batchesPerThread,
  cellCount,
  type ThreadMessage,
  ToThread,
} from "./module-protocol.ts";

/** Receives the messages and the end of a thread. */
export interface ThreadListener {
  received(thread: PoolThread, message: ThreadMessage): void;
  /** A batch has ended, and was removed from the thread's batches. */
  over(thread: PoolThread, batch: ModuleBatch, report: BatchReport): void;
  /** The thread has ended, by itself or by force. It still has its batches. */
  died(thread: PoolThread, error: unknown): void;
}

/**
 * Time for a thread to end. A thread inside a system call ends when the call returns. Longer than the owner of its attempt waits before it
 * gives the attempt up or kills the process: otherwise the attempt would count as ended while the call continues.
 */
const endMsMax = 10_000;

/** A thread and the batches it has. */
export class PoolThread {
  readonly maxHeapMb: number;
  readonly cells = new Int32Array(new SharedArrayBuffer(cellCount * Int32Array.BYTES_PER_ELEMENT));
  readonly beganAtMs = new Float64Array(new SharedArrayBuffer(cellCount * Float64Array.BYTES_PER_ELEMENT));
  readonly batches: ModuleBatch[] = [];
  /** The version that it has loaded, by file. */
  readonly versions = new Map<string, string>();
  /** The functions it has loaded, by the keys of their queues. */
  readonly loaded = new Set<string>();
  /** Attempts that it has executed or still has. */
  runCount = 0;
  idleSinceMs: number;
  /** Whether it gets no further batch, and ends after its last one. */
  isRetiring = false;
  /** The attempt that caused the thread to be ended. */
  culprit: ModuleJob | undefined;
  /** The code with which it called `process.exit`. */
  exitCode: number | undefined;
  /** Whether it is ended because loading its module took too long. */
  isLoadOverdue = false;
  readonly #clock: Clock;
  readonly #listener: ThreadListener;
  readonly #piscina: Piscina<unknown, BatchReport>;
  readonly #port;
  #batchCount = 0;
  #ending: Promise<void> | undefined;
  #cause: unknown;

  constructor(entryPath: string, maxHeapMb: number, clock: Clock, listener: ThreadListener) {
    this.maxHeapMb = maxHeapMb;
    this.#clock = clock;
    this.idleSinceMs = clock.monotonicMs();
    this.#listener = listener;
    this.#piscina = new Piscina({
      filename: entryPath,
      name: "run",
      minThreads: 0,
      maxThreads: 1,
      // The thread executes batches in order; the second one is there when the first ends.
      concurrentTasksPerWorker: batchesPerThread + 1,
      idleTimeout: Number.POSITIVE_INFINITY,
      // With atomics, the thread would block between batches. Timers left by one attempt would then fire during
      // another.
      atomics: "disabled",
      recordTiming: false,
      ...(maxHeapMb > 0 && { resourceLimits: { maxOldGenerationSizeMb: maxHeapMb } }),
    });
    this.#piscina.on("error", (error: unknown) => void this.end(error));
    this.#piscina.on("workerDestroy", () => void this.end(undefined));
    const { port1, port2 } = new MessageChannel();
    this.#port = port1;
    port1.on("message", (message: ThreadMessage) => listener.received(this, message));
    port1.unref();
    const { cells, beganAtMs } = this;
    const opening = this.#piscina.run({ kind: "open", port: port2, cells, beganAtMs }, { transferList: [port2] });
    opening.catch((error: unknown) => void this.end(error));
  }

  get isIdle(): boolean {
    return this.batches.length === 0;
  }

  /** The number of the next batch. */
  get nextSerial(): number {
    return this.#batchCount;
  }

  ship(batch: ModuleBatch, orders: readonly unknown[]): void {
    const { serial, queue } = batch;
    this.#batchCount += 1;
    this.batches.push(batch);
    this.runCount += batch.jobs.length;
    const task: BatchTask = { kind: "batch", serial, url: queue.url, exportName: queue.target.export, orders };
    this.#piscina.run(task).then(
      (report) => this.#over(batch, report),
      (error: unknown) => void this.end(error),
    );
  }

  abort(batch: ModuleBatch, job: ModuleJob, reason: Error): void {
    this.#port.postMessage([ToThread.ABORT, batch.serial, batch.jobs.indexOf(job), toLoggedError(reason)]);
  }

  /** Ends the thread by force. Resolves when it has ended and its listener was called. `error` is the reason. */
  end(error: unknown): Promise<void> {
    // The exit is reported before its reason.
    this.#cause ??= error;
    this.isRetiring = true;
    this.#ending ??= this.#end();
    return this.#ending;
  }

  #over(batch: ModuleBatch, report: BatchReport): void {
    // Messages use another channel than the report, and may arrive after it.
    this.#drain();
    const at = this.batches.indexOf(batch);
    if (at < 0) return;
    this.batches.splice(at, 1);
    // Attempts that were taken back do not count.
    this.runCount -= batch.jobs.length - report.executed;
    if (this.isIdle) this.idleSinceMs = this.#clock.monotonicMs();
    this.#listener.over(this, batch, report);
  }

  async #end(): Promise<void> {
    // piscina reports that a thread has ended before it removes the thread, and would then wait for a second end.
    await Promise.resolve();
    await within(this.#clock, this.#piscina.destroy(), endMsMax);
    this.#drain();
    this.#port.close();
    this.#listener.died(this, this.#cause);
  }

  #drain(): void {
    for (let next = receiveMessageOnPort(this.#port); next !== undefined; next = receiveMessageOnPort(this.#port)) {
      this.#listener.received(this, next.message as ThreadMessage);
    }
  }
}
