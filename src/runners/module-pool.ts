/** Executes batches in threads of this process. A batch is one task of piscina, which has one pool for each heap limit. */

import { EventEmitter } from "node:events";
import { MessageChannel, type MessagePort, receiveMessageOnPort } from "node:worker_threads";
import { Piscina } from "piscina";
import { KronError } from "../core/errors.ts";
import { toLoggedError } from "../core/logged-error.ts";
import type { Clock } from "../ports.ts";
import { Silence, within } from "../system/waiting.ts";
import {
  type Answer,
  type Batch,
  type BatchPool,
  entryPath,
  notLoaded,
  type PoolMessage,
  type PoolRequest,
  type ThreadMessage,
  type ThreadOutput,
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
/** The messages of a batch of quick attempts are read together with its answer, or after this time. An event for each would cost more. */
const listenAfterMs = 20;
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
  /** Set when this pool ends the thread. */
  answer?: Answer | Promise<Answer>;
}

/** The threads for modules in one process. */
export class ModulePool implements BatchPool {
  readonly isReady = true;
  readonly #parts: PoolParts;
  readonly #listener: PoolListener;
  readonly #entry = entryPath("./module-thread-entry.cjs");
  readonly #piscinas = new Map<string, Piscina>();
  readonly #tasks = new Map<number, Task>();
  /** The waits of `close` for threads that were told to end. */
  readonly #endings = new Set<Promise<unknown>>();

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
    if (request.kind === "batch") {
      // Node may be unable to create a thread.
      const answered = this.#run(request).catch((error: unknown) => threadLost(request, error));
      void answered.then((answer) => this.#listener(answer));
    } else if (request.kind === "abort") task?.port.postMessage(request);
    else if (task !== undefined) this.#terminate(task, threadLost(task.batch, "it was terminated"), endMsMax);
  }

  /** Asks all attempts to stop. */
  abortAll(reason: Error): void {
    for (const id of this.#tasks.keys()) this.send({ kind: "abort", id, reason: toLoggedError(reason) });
  }

  async close(): Promise<void> {
    for (const key of this.#piscinas.keys()) this.#destroy(key);
    await Promise.all(this.#endings);
  }

  async #run(batch: Batch): Promise<Answer> {
    const { clock, loadTimeoutMs = loadTimeoutMsDefault } = this.#parts;
    const piscina = this.#piscinaFor(batch);
    const { port1, port2: port } = new MessageChannel();
    // A thread starts only while this one answers it, so the time in which this one is blocked must not count.
    const loadWait = new Silence(clock, loadTimeoutMs, () => this.#giveUpLoad(task, loadTimeoutMs));
    const task: Task = { batch, piscina, port: port1, signal: new EventEmitter(), state: "sent" };
    this.#tasks.set(batch.id, task);
    const listen = (): void => port1.on("message", (message: ThreadMessage) => this.#received(message, task)).unref();
    const cancelListen = batch.orders.length > 1 ? clock.wakeAfter(listenAfterMs, listen) : void listen();
    try {
      return await piscina.run({ batch, port }, { signal: task.signal, transferList: [port] });
    } catch (error) {
      this.#drain(task);
      if (task.answer !== undefined || task.state !== "loading") return await (task.answer ?? threadLost(batch, error));
      return notLoaded(batch, `ended its thread: ${toLoggedError(error)[1]}`);
    } finally {
      // Messages use another channel than the answer, and may arrive after it.
      this.#drain(task);
      port1.close();
      cancelListen?.();
      loadWait.stop();
      this.#tasks.delete(batch.id);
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
    piscina.on("message", (sent: { readonly kronMessage?: ThreadOutput } | null | undefined) => {
      if (sent?.kronMessage !== undefined) this.#passOutput(sent.kronMessage);
    });
    // A thread without a task has died. If it was starting, piscina starts no other for the task that waits for it.
    piscina.on("error", (error: unknown) => {
      for (const task of this.#tasks.values()) {
        this.#drain(task);
        if (task.piscina === piscina && task.state === "sent") this.#terminate(task, threadLost(task.batch, error));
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

  #noteEnding(exited: Promise<unknown>): void {
    const ending = within(this.#parts.clock, exited, closeMsMax);
    this.#endings.add(ending);
    void ending.then(() => this.#endings.delete(ending));
  }

  #giveUpLoad(task: Task, afterMs: number): void {
    const hint = "Its top level must end: check for an await that never settles, or an endless loop";
    this.#drain(task);
    if (task.state === "sent") this.#terminate(task, threadLost(task.batch, `it did not answer within ${afterMs} ms`));
    if (task.state === "loading") this.#terminate(task, notLoaded(task.batch, `took longer than ${afterMs} ms`, hint));
  }

  /** Ends the thread of a task by force. Another thread may replace it at once. The answer waits `waitMs` at most for that end. */
  #terminate(task: Task, answer: Answer, waitMs?: number): void {
    if (task.answer !== undefined) return;
    const before = task.piscina.threads;
    task.signal.emit("abort");
    const thread = before.find((one) => !task.piscina.threads.includes(one));
    const exited = new Promise((resolve) => (thread === undefined ? resolve(undefined) : thread.once("exit", resolve)));
    task.answer = waitMs === undefined ? answer : within(this.#parts.clock, exited, waitMs).then(() => answer);
    this.#noteEnding(exited);
  }

  #drain(task: Task): void {
    for (let next = receiveMessageOnPort(task.port); next !== undefined; next = receiveMessageOnPort(task.port)) {
      this.#received(next.message as ThreadMessage, task);
    }
  }

  #received(message: ThreadMessage, task: Task): void {
    if (Array.isArray(message)) task.state = "executing";
    if (Array.isArray(message) || message.kind === "cut") this.#listener(message);
    else if (message.kind === "output") this.#passOutput(message);
    else if (message.kind === "loading") task.state = "loading";
    else this.#terminate(task, message);
  }

  #passOutput({ output, unread }: ThreadOutput): void {
    this.#listener(output, () => Atomics.sub(unread, 0, 1));
  }
}

function threadLost({ id }: Batch, error: unknown): Answer {
  const [, why, , code] = toLoggedError(error);
  const message =
    code === "ERR_WORKER_OUT_OF_MEMORY"
      ? `The thread ran out of memory: ${code} (Raise maxHeap, or keep less in memory at a time)`
      : `The thread ended during the attempt: ${why}`;
  return { kind: "answer", id, lost: toLoggedError(new KronError("KRON_RUNNER_LOST", message)) };
}
