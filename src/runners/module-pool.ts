/** Executes batches in threads of this process. A batch is one task of piscina, which has one pool for each heap limit. */

import { EventEmitter } from "node:events";
import { MessageChannel, type MessagePort, receiveMessageOnPort } from "node:worker_threads";
import { Piscina } from "piscina";
import { KronError } from "../core/errors.ts";
import { toLoggedError } from "../core/logged-error.ts";
import type { CancelWait, Clock } from "../ports.ts";
import { pathOf } from "../system/file-path.ts";
import { within } from "../system/waiting.ts";
import {
  type Answer,
  type Batch,
  type BatchPool,
  entryPath,
  type PoolMessage,
  type PoolRequest,
  type ThreadMessage,
  unusable,
} from "./module-protocol.ts";

/** What `ModulePool` needs from its owner. */
export interface PoolParts {
  /** The system's clock, even if timers follow a virtual one: threads run in real time. */
  readonly clock: Clock;
  /** The most batches that the owner sends at a time. */
  readonly threads: number;
  /** How long a module may take to be loaded; default 10 s. */
  readonly loadTimeoutMs?: number;
}

/** Receives the messages of a pool. It must call `read` for output when it has passed that on. */
export type PoolListener = (message: PoolMessage, read?: () => void) => void;

const loadTimeoutMsDefault = 10_000;
/** A thread starts only while this one answers it. So if this one is blocked, that counts as one part of the load timeout. */
const loadParts = 10;
/** Idle threads end after this time, except one of each pool. */
const idleMsMax = 30_000;
/**
 * Time for a thread to end. A thread inside a system call ends when the call returns. Longer than the owner of its attempt waits before it
 * gives the attempt up or kills the process: otherwise the attempt would count as ended while the call continues.
 */
const endMsMax = 10_000;
/** How long `close` waits for a thread, from the time when it was told to end. */
const closeMsMax = 2_000;

/** A batch that piscina has. */
interface Task {
  readonly batch: Batch;
  readonly piscina: Piscina;
  readonly port: MessagePort;
  /** At its event `abort`, piscina ends the thread of the task. An `AbortController` costs much more time. */
  readonly signal: EventEmitter;
  state: "sent" | "loading" | "executing";
  cancelLoadWait?: CancelWait;
  /** The answer of a thread that ends after it. */
  lastAnswer?: Answer;
  /** Why this pool ended the thread, and the wait for that end. */
  termination?: { readonly error: unknown; readonly exited: Promise<unknown> };
}

/** The threads for modules in one process. */
export class ModulePool implements BatchPool {
  readonly isReady = true;
  readonly #parts: PoolParts;
  readonly #listener: PoolListener;
  readonly #entry = entryPath("./module-thread-entry.cjs");
  readonly #piscinas = new Map<string, Piscina>();
  readonly #tasks = new Map<number, Task>();
  /** Threads that are ending, with the time until which `close` waits for each. */
  readonly #endings = new Map<Promise<unknown>, number>();

  constructor(parts: PoolParts, listener: PoolListener) {
    this.#parts = parts;
    this.#listener = listener;
  }

  get threadCount(): number {
    return [...this.#piscinas.values()].reduce((sum, { threads }) => sum + threads.length, 0);
  }

  get isIdle(): boolean {
    return this.#tasks.size === 0;
  }

  send(request: PoolRequest): void {
    const task = this.#tasks.get(request.id);
    if (request.kind === "batch") void this.#run(request).then((answer) => this.#listener(answer));
    else if (request.kind === "abort") task?.port.postMessage(request);
    else if (task !== undefined) this.#terminate(task, new Error("another attempt of its batch did not stop"));
  }

  /** Asks all attempts to stop. */
  abortAll(reason: Error): void {
    for (const id of this.#tasks.keys()) this.send({ kind: "abort", id, index: "all", reason: toLoggedError(reason) });
  }

  async close(): Promise<void> {
    for (const key of this.#piscinas.keys()) this.#destroy(key);
    const { clock } = this.#parts;
    const nowMs = clock.monotonicMs();
    await Promise.all(
      [...this.#endings].map(([ending, untilMs]) => within(clock, ending, Math.max(0, untilMs - nowMs))),
    );
  }

  async #run(batch: Batch): Promise<Answer> {
    let task: Task | undefined;
    try {
      const piscina = this.#piscinaFor(batch);
      const { port1, port2: port } = new MessageChannel();
      task = { batch, piscina, port: port1, signal: new EventEmitter(), state: "sent" };
      this.#watch(task);
      return await piscina.run({ batch, port }, { signal: task.signal, transferList: [port] });
    } catch (error) {
      // Node may be unable to create a thread.
      return task === undefined ? threadLost(batch, error) : await this.#answerOfEnded(task, error);
    } finally {
      if (task !== undefined) this.#forget(task);
    }
  }

  /** Threads for one run have a pool of their own, so that they do not replace threads with loaded modules. */
  #piscinaFor({ maxHeapMb, runsMax }: Batch): Piscina {
    const key = `${maxHeapMb} ${runsMax === 1}`;
    const piscina = this.#piscinas.get(key) ?? this.#makePiscina(maxHeapMb, runsMax === 1 ? 0 : 1);
    this.#piscinas.set(key, piscina);
    if (this.#piscinas.size === 1) return piscina;
    // Pools without work end while there are too many threads.
    const busy = [piscina, ...Array.from(this.#tasks.values(), (task) => task.piscina)];
    for (const [otherKey, other] of this.#piscinas) {
      if (!busy.includes(other) && this.threadCount > this.#parts.threads) this.#destroy(otherKey);
    }
    return piscina;
  }

  #makePiscina(maxHeapMb: number, minThreads: number): Piscina {
    const piscina = new Piscina({
      filename: this.#entry,
      name: "run",
      minThreads,
      maxThreads: this.#parts.threads,
      idleTimeout: idleMsMax,
      // With atomics, the thread would block between batches. Timers left by one attempt would then fire during another.
      atomics: "disabled",
      recordTiming: false,
      ...(maxHeapMb > 0 && { resourceLimits: { maxOldGenerationSizeMb: maxHeapMb } }),
    });
    piscina.on("message", (sent: { readonly kronMessage?: ThreadMessage } | null | undefined) => {
      if (sent?.kronMessage !== undefined) this.#received(sent.kronMessage, undefined);
    });
    // A thread without a task has died. If it was starting, piscina starts no other for the task that waits for it.
    piscina.on("error", (error: unknown) => {
      for (const task of this.#tasks.values()) {
        this.#drain(task);
        if (task.piscina === piscina && task.state === "sent") this.#terminate(task, error);
      }
    });
    return piscina;
  }

  #destroy(key: string): void {
    const piscina = this.#piscinas.get(key) as Piscina;
    this.#piscinas.delete(key);
    // Otherwise piscina replaces threads that end later.
    piscina.options.minThreads = 0;
    this.#noteEnding(piscina.destroy());
  }

  #noteEnding(ending: Promise<unknown>): void {
    this.#endings.set(ending, this.#parts.clock.monotonicMs() + closeMsMax);
    void ending.then(() => this.#endings.delete(ending));
  }

  #watch(task: Task): void {
    const { clock, loadTimeoutMs = loadTimeoutMsDefault } = this.#parts;
    this.#tasks.set(task.batch.id, task);
    task.port.on("message", (message: ThreadMessage) => this.#received(message, task)).unref();
    const wait = (partsLeft: number): void => {
      task.cancelLoadWait = clock.wakeAfter(loadTimeoutMs / loadParts, () => {
        if (partsLeft > 1) return wait(partsLeft - 1);
        this.#drain(task);
        if (task.state === "sent") this.#terminate(task, new Error(`it did not answer within ${loadTimeoutMs} ms`));
        if (task.state !== "loading") return;
        const hint = "Its top level must end: check for an await that never settles, or an endless loop";
        const error = unusable(`Loading ${pathOf(task.batch.url)} took longer than ${loadTimeoutMs} ms`, hint);
        task.lastAnswer ??= notLoaded(task.batch, error);
        this.#terminate(task, error);
      });
    };
    wait(loadParts);
  }

  #forget(task: Task): void {
    // Messages use another channel than the answer, and may arrive after it.
    this.#drain(task);
    task.port.close();
    task.cancelLoadWait?.();
    this.#tasks.delete(task.batch.id);
  }

  /** Ends the thread of a task by force. Another thread may replace it at once. */
  #terminate(task: Task, error: unknown): void {
    if (task.termination !== undefined) return;
    const before = task.piscina.threads;
    task.signal.emit("abort");
    const thread = before.find((one) => !task.piscina.threads.includes(one));
    const exited = new Promise((resolve) => (thread === undefined ? resolve(undefined) : thread.once("exit", resolve)));
    task.termination = { error, exited };
    this.#noteEnding(exited);
  }

  /** The answer for a task whose thread has ended, or was told to. */
  async #answerOfEnded(task: Task, error: unknown): Promise<Answer> {
    const { batch, termination } = task;
    task.cancelLoadWait?.();
    if (termination !== undefined && task.lastAnswer === undefined)
      await within(this.#parts.clock, termination.exited, endMsMax);
    this.#drain(task);
    if (task.lastAnswer !== undefined) return task.lastAnswer;
    if (termination !== undefined || task.state !== "loading") return threadLost(batch, termination?.error ?? error);
    return notLoaded(batch, unusable(`Loading ${pathOf(batch.url)} ended its thread: ${toLoggedError(error)[1]}`));
  }

  #drain(task: Task): void {
    for (let next = receiveMessageOnPort(task.port); next !== undefined; next = receiveMessageOnPort(task.port)) {
      this.#received(next.message as ThreadMessage, task);
    }
  }

  #received(message: ThreadMessage, task: Task | undefined): void {
    if (message.kind === "output") this.#listener(message.output, () => Atomics.sub(message.unread, 0, 1));
    else if (message.kind === "trouble") this.#listener(message);
    else if (task === undefined) return;
    else if (message.kind === "loading") task.state = "loading";
    else if (message.kind === "step") {
      task.state = "executing";
      task.cancelLoadWait?.();
      this.#listener(message);
    } else {
      task.lastAnswer = message.answer;
      if (!message.isExiting) this.#terminate(task, undefined);
    }
  }
}

function notLoaded({ id }: Batch, error: KronError): Answer {
  return { kind: "answer", id, ends: [], unusable: toLoggedError(error) };
}

function threadLost({ id }: Batch, error: unknown): Answer {
  const [, why, , code] = toLoggedError(error);
  const message =
    code === "ERR_WORKER_OUT_OF_MEMORY"
      ? `The thread ran out of memory: ${code} (Raise maxHeap, or keep less in memory at a time)`
      : `The thread ended during the attempt: ${why}`;
  return { kind: "answer", id, ends: [], lost: toLoggedError(new KronError("KRON_RUNNER_LOST", message)) };
}
