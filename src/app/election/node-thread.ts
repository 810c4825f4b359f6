/**
 * Runs an app's node, a `ClusterNode` or a `StoreEngine`, in a worker thread. On the app's own event loop, a CPU-bound
 * handler would hold up every other process's calls and runs, and in a cluster, cause an election.
 */

import { SHARE_ENV, Worker } from "node:worker_threads";
import { stoppedError } from "../../attach/shutdown-errors.ts";
import { optionError } from "../../core/options/option-parser.ts";
import {
  type FromNode,
  type NodeThreadData,
  type NodeThreadListener,
  nodeThreadEntry,
  type ToNode,
} from "../../host/nodes/node-messages.ts";
import { parseErrorFrame } from "../../ipc/protocol.ts";
import { unreachable } from "../../primitives/assert.ts";
import { KronError, messageOf } from "../../primitives/errors.ts";
import { startOwnThread } from "../../system/process/own-thread.ts";
import { bundledHint, leaveDeletedDirectory } from "../../system/process/package-files.ts";
import { maxWaitMs, systemClock } from "../../system/system.ts";
import type { LocalRuntimeDeps } from "../runtimes/local-runtime.ts";

interface PendingCall {
  resolve(result: unknown): void;
  reject(error: KronError): void;
}

/** Keeps the thread's heap small. V8 would otherwise let it grow by tens of megabytes under load. */
const youngGenerationMb = { cluster: 4, store: 16 };

/**
 * The app's handle on its node, whose methods must all be async. It keeps the process alive until `unref` is called.
 */
export class NodeThread<Node> {
  readonly #worker: Worker;
  readonly #deps: LocalRuntimeDeps;
  readonly #listener: NodeThreadListener;
  readonly #exited: Promise<void>;
  readonly #pendingCalls = new Map<number, PendingCall>();
  #callCount = 0;
  #hasExited = false;
  #isClosing = false;
  #failure: KronError | undefined;

  /** Starts the node. Throws `KRON_OPTION_INVALID` if Kron is bundled into the app. */
  constructor(spec: NodeThreadData["spec"], deps: LocalRuntimeDeps, listener: NodeThreadListener) {
    const entry = nodeThreadEntry();
    if (entry === undefined) {
      const message = `Cannot start the ${spec.kind} node, because Kron is bundled into this application`;
      throw optionError(spec.kind, message, bundledHint);
    }

    this.#deps = deps;
    this.#listener = listener;

    const { logger, clock, random, middleware, outbox, store, ...settings } = deps.settings;
    const logLevels = (["debug", "info", "warn", "error"] as const).filter(
      (level) => logger.isLevelEnabled?.(level) !== false,
    );
    const workerData: NodeThreadData = {
      spec,
      settings,
      logLevels,
      execArgv: process.execArgv,
      argv: process.argv,
      drainMs: deps.drainMs(),
      isService: deps.isService,
    };
    const resourceLimits = { maxYoungGenerationSizeMb: youngGenerationMb[spec.kind] };
    leaveDeletedDirectory();
    const options = { name: "kron-node", workerData, env: SHARE_ENV, resourceLimits } as const;
    // A standalone scheduler has no app, so what NODE_OPTIONS preloads, such as a tracing SDK, is meant for this thread.
    this.#worker = deps.isService ? new Worker(entry, { ...options, execArgv: [] }) : startOwnThread(entry, options);

    this.#worker.on("message", (message: FromNode | object) => {
      // Under `node --watch`, Node.js also reports the thread's imports here.
      if ("kind" in message) this.#onMessage(message);
    });
    this.#worker.on("error", (cause) =>
      this.#onFailed(new KronError("KRON_INTERNAL", `The ${spec.kind} node crashed: ${messageOf(cause)}`, { cause })),
    );
    this.#exited = new Promise((resolve) => this.#worker.once("exit", () => resolve()));
    void this.#exited.then(() => {
      this.#hasExited = true;
      for (const { reject } of this.#pendingCalls.values()) reject(this.#failure ?? stoppedError());
    });
  }

  unref(): void {
    this.#worker.unref();
  }

  /**
   * Returns a function that calls the node's method. Once the thread has ended, it rejects with the failure, or
   * `KRON_STOPPED`.
   */
  method<Name extends keyof Node & string>(name: Name, { keepAlive = true } = {}): Node[Name] {
    return ((...args: readonly unknown[]) => this.#call(name, args, keepAlive)) as Node[Name];
  }

  /**
   * Transfers leadership, gives the node's own runs `drainMs` to finish, and ends the thread. Rejects like
   * `EngineHost.close`.
   */
  async close(drainMs: number): Promise<void> {
    const isRunning = !this.#isClosing && this.#failure === undefined;
    this.#isClosing = true;
    this.#worker.ref();
    try {
      if (isRunning) await this.#call("close", [drainMs]);
    } finally {
      await this.#exited;
    }
  }

  async #call(method: string, args: readonly unknown[], keepAlive = true): Promise<unknown> {
    if (this.#hasExited) throw this.#failure ?? stoppedError();
    const id = ++this.#callCount;
    this.#worker.postMessage({ id, method, args } satisfies ToNode);

    // The thread may be unreferenced, in which case nothing else keeps the process alive until it responds.
    const stopKeepingAlive = systemClock().wakeAfter(maxWaitMs, () => undefined, keepAlive);
    try {
      return await new Promise((resolve, reject) => this.#pendingCalls.set(id, { resolve, reject }));
    } finally {
      stopKeepingAlive();
      this.#pendingCalls.delete(id);
    }
  }

  #onMessage(message: FromNode): void {
    const { settings, events } = this.#deps;
    switch (message.kind) {
      case "leader":
        this.#listener.onLeader?.(message.leader);
        break;
      case "resolved":
        this.#pendingCalls.get(message.id)?.resolve(message.result);
        break;
      case "rejected": {
        const error = parseErrorFrame(message.error);
        if (message.cause !== undefined) error.cause = Object.assign(new Error(error.message), message.cause);
        this.#pendingCalls.get(message.id)?.reject(error);
        break;
      }
      case "shutdownRequested":
        this.#deps.shutdown(message.drainMs);
        break;
      case "warning":
        events.emit("warning", parseErrorFrame(message.error));
        break;
      case "failed":
        this.#onFailed(parseErrorFrame(message.error));
        break;
      case "log": {
        const { level, fields, error } = message;
        settings.logger[level]({ ...fields, ...(error && { err: parseErrorFrame(error) }) }, message.message);
        break;
      }
      default:
        unreachable(message);
    }
  }

  #onFailed(error: KronError): void {
    this.#failure = error;
    if (!this.#isClosing) this.#listener.onFailed(error);
  }
}
