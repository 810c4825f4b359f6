/**
 * Runs modules in worker threads. Each execution is one piscina task, and different heap limits use separate piscina
 * pools.
 */

import { EventEmitter } from "node:events";
import { MessageChannel, type MessagePort, receiveMessageOnPort } from "node:worker_threads";
import { Piscina } from "piscina";
import { toLoggedError } from "../../core/model/runs/logged-error.ts";
import type { Clock } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { IdleTimeout, resolvesWithin } from "../../system/waiting.ts";
import {
  type Execution,
  type ExecutionPool,
  type ExecutionResult,
  entryPath,
  loadFailure,
  type PoolMessage,
  type PoolRequest,
  type ThreadMessage,
  type ThreadOutput,
} from "./module-protocol.ts";

export interface PoolDeps {
  /** Always the system clock, even if timers use a virtual one, because threads run in real time. */
  readonly clock: Clock;
  /** The maximum number of executions that the caller sends concurrently. */
  readonly threads: number;
  /** How long a module may take to load. Defaults to 10 seconds. */
  readonly loadTimeoutMs?: number;
}

/** Receives a pool's messages. For output, it must call `acknowledge` once it has forwarded the message. */
export type PoolListener = (message: PoolMessage, acknowledge?: () => void) => void;

const defaultLoadTimeoutMs = 10_000;
/**
 * A thread at its heap limit gets 16 MB more to stop in, and aborts the whole process if that isn't enough. With the
 * default in Node.js 24, one collection can promote 64 MB.
 */
const maxYoungGenerationSizeMb = 12;
/** Idle threads exit after this long. A pool of reusable threads keeps its last one. */
const idleTimeoutMs = 30_000;
/**
 * How long to wait for a terminated thread, which can't exit while it's in a system call. This must be longer than the
 * caller waits before abandoning the attempt or killing the process. Otherwise the attempt would count as finished
 * while the system call was still running.
 */
const exitTimeoutMs = 10_000;
/** How long `close` waits for a thread, measured from when the thread was terminated. */
const closeTimeoutMs = 2_000;

/** An execution that has been submitted to piscina. */
interface Submission {
  readonly execution: Execution;
  readonly piscina: Piscina;
  readonly port: MessagePort;
  /** On `abort`, piscina terminates the execution's thread. An emitter is much cheaper than an `AbortController`. */
  readonly signal: EventEmitter;
  state: "sent" | "loading" | "executing";
  /** What the thread reported. It wins over anything that happens to the thread afterwards. */
  result?: ExecutionResult;
  /** Set when this pool terminates the thread: the result to use if the thread hasn't reported one. */
  termination?: Promise<ExecutionResult>;
}

/** The module threads in one process. */
export class ModulePool implements ExecutionPool {
  readonly isReady = true;
  readonly #deps: PoolDeps;
  readonly #listener: PoolListener;
  readonly #entry = entryPath("./module-thread-entry.cjs");
  readonly #piscinas = new Map<string, Piscina>();
  readonly #submissions = new Map<number, Submission>();
  /** Terminated threads that `close` still has to wait for. */
  readonly #pendingExits = new Set<Promise<unknown>>();

  constructor(deps: PoolDeps, listener: PoolListener) {
    this.#deps = deps;
    this.#listener = listener;
  }

  get threadCount(): number {
    return [...this.#piscinas.values()].reduce((sum, { threads }) => sum + threads.length, 0);
  }

  get isIdle(): boolean {
    return this.#submissions.size === 0;
  }

  send(request: PoolRequest): void {
    const { id } = request;
    const submission = this.#submissions.get(id);
    if (request.kind === "task") {
      // `#run` rejects if Node.js can't create a thread.
      void this.#run(request)
        .catch(threadLost)
        .then((result) => this.#listener({ kind: "result", id, result }));
    } else if (request.kind !== "terminate") submission?.port.postMessage(request);
    else if (submission !== undefined) this.#terminate(submission, threadLost("it was terminated"), exitTimeoutMs);
  }

  abortAll(reason: Error): void {
    for (const id of this.#submissions.keys()) this.send({ kind: "abort", id, reason: toLoggedError(reason) });
  }

  async close(): Promise<void> {
    for (const [id, submission] of this.#submissions) {
      this.#drain(submission);
      if (submission.result !== undefined) this.#listener({ kind: "result", id, result: submission.result });
    }

    for (const key of this.#piscinas.keys()) this.#destroy(key);
    await Promise.all(this.#pendingExits);
  }

  async #run(execution: Execution): Promise<ExecutionResult> {
    const { clock, loadTimeoutMs = defaultLoadTimeoutMs } = this.#deps;
    const piscina = this.#piscinaFor(execution);
    const { port1: port, port2: threadPort } = new MessageChannel();

    // A new thread needs the main thread in order to start, so time that the main thread spends blocked must not count.
    const loadTimeout = new IdleTimeout(clock, loadTimeoutMs, () => this.#onLoadTimeout(submission, loadTimeoutMs));
    const submission: Submission = { execution, piscina, port, signal: new EventEmitter(), state: "sent" };
    this.#submissions.set(execution.id, submission);
    port.on("message", (message: ThreadMessage) => this.#onMessage(message, submission)).unref();

    let failure: ExecutionResult | undefined;
    try {
      await piscina.run({ execution, port: threadPort }, { signal: submission.signal, transferList: [threadPort] });
    } catch (error) {
      this.#drain(submission);
      const crash = loadFailure(execution, `crashed its thread: ${toLoggedError(error)[1]}`);
      failure = await (submission.termination ?? (submission.state === "loading" ? crash : threadLost(error)));
    }

    // piscina has its own channel, so it can settle before the execution's messages are emitted.
    this.#drain(submission);
    port.close();
    loadTimeout.stop();
    this.#submissions.delete(execution.id);
    return submission.result ?? failure ?? threadLost("it sent no result");
  }

  /** Single-use threads get their own pool, so that they don't displace threads that have modules loaded. */
  #piscinaFor({ maxHeapMb, maxRuns }: Execution): Piscina {
    const key = `${maxHeapMb} ${maxRuns === 1}`;
    const piscina = this.#piscinas.get(key) ?? this.#createPiscina(maxHeapMb, maxRuns === 1 ? 0 : 1);
    this.#piscinas.set(key, piscina);
    if (this.#piscinas.size === 1) return piscina;

    // Destroy idle pools while there are too many threads.
    const busy = [piscina, ...Array.from(this.#submissions.values(), (submission) => submission.piscina)];
    for (const [otherKey, other] of this.#piscinas) {
      if (!busy.includes(other) && this.threadCount > this.#deps.threads) this.#destroy(otherKey);
    }
    return piscina;
  }

  #createPiscina(maxHeapMb: number, minThreads: number): Piscina {
    const piscina = new Piscina({
      filename: this.#entry,
      name: "run",
      minThreads,
      maxThreads: this.#deps.threads,
      idleTimeout: idleTimeoutMs,
      // With atomics, the thread would block between executions. Timers left by one attempt would then fire during
      // another.
      atomics: "disabled",
      recordTiming: false,
      ...(maxHeapMb > 0 && { resourceLimits: { maxOldGenerationSizeMb: maxHeapMb, maxYoungGenerationSizeMb } }),
    });

    piscina.on("message", (message: { readonly kronMessage?: ThreadOutput } | null | undefined) => {
      if (message?.kronMessage !== undefined) this.#forwardOutput(message.kronMessage);
    });

    // An idle thread died. If it was still starting, piscina won't start another for the execution that was waiting on
    // it.
    piscina.on("error", (error: unknown) => {
      for (const submission of this.#submissions.values()) {
        this.#drain(submission);
        if (submission.piscina === piscina && submission.state === "sent")
          this.#terminate(submission, threadLost(error));
      }
    });

    return piscina;
  }

  #destroy(key: string): void {
    const piscina = this.#piscinas.get(key) as Piscina;
    this.#piscinas.delete(key);
    // Otherwise piscina would replace the threads as they exit.
    piscina.options.minThreads = 0;
    this.#trackExit(piscina.destroy());
  }

  #trackExit(exited: Promise<unknown>): void {
    const pendingExit = resolvesWithin(this.#deps.clock, exited, closeTimeoutMs);
    this.#pendingExits.add(pendingExit);
    void pendingExit.then(() => this.#pendingExits.delete(pendingExit));
  }

  #onLoadTimeout(submission: Submission, afterMs: number): void {
    this.#drain(submission);
    const { execution, state } = submission;
    const hint = "Check its top-level code for an await that never settles or an infinite loop";
    if (state === "sent") this.#terminate(submission, threadLost(`it didn't respond within ${afterMs} ms`));
    if (state === "loading")
      this.#terminate(submission, loadFailure(execution, `took longer than ${afterMs} ms`, hint));
  }

  /**
   * Kills an execution's thread, which can be replaced immediately. The result waits up to `waitMs` for the thread to
   * exit.
   */
  #terminate(submission: Submission, result: ExecutionResult, waitMs?: number): void {
    if (submission.termination !== undefined) return;

    const { piscina, signal } = submission;
    const before = piscina.threads;
    signal.emit("abort");
    const thread = before.find((candidate) => !piscina.threads.includes(candidate));

    const exited = new Promise((resolve) => (thread === undefined ? resolve(undefined) : thread.once("exit", resolve)));
    submission.termination =
      waitMs === undefined
        ? Promise.resolve(result)
        : resolvesWithin(this.#deps.clock, exited, waitMs).then(() => result);
    this.#trackExit(exited);
  }

  /** Handles the messages that the thread has sent but the port hasn't emitted yet. */
  #drain(submission: Submission): void {
    const { port } = submission;
    for (let next = receiveMessageOnPort(port); next !== undefined; next = receiveMessageOnPort(port)) {
      this.#onMessage(next.message as ThreadMessage, submission);
    }
  }

  #onMessage(message: ThreadMessage, submission: Submission): void {
    if (message.kind === "output") this.#forwardOutput(message);
    else if (message.kind === "call") this.#listener(message);
    else if (message.kind === "loading") submission.state = "loading";
    else if (message.kind === "started") {
      submission.state = "executing";
      this.#listener({ ...message, id: submission.execution.id });
    } else {
      submission.result = message.result;
      if (!message.isReusable) this.#terminate(submission, message.result);
    }
  }

  #forwardOutput({ output, unread }: ThreadOutput): void {
    this.#listener(output, () => Atomics.sub(unread, 0, 1));
  }
}

function threadLost(error: unknown): ExecutionResult {
  const [, reason, , code] = toLoggedError(error);
  const message =
    code === "ERR_WORKER_OUT_OF_MEMORY"
      ? `The thread ran out of memory: ${code} (Raise maxHeap, or reduce the module's memory use)`
      : `The thread died during the attempt: ${reason}`;
  return { kind: "lost", error: toLoggedError(new KronError("KRON_RUNNER_LOST", message)) };
}
