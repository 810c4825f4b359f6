/**
 * Runs an app's cluster node in a worker thread. On the app's own event loop, a CPU-bound handler would delay heartbeats and cause an
 * election. This thread also renews the app's lease while the app's event loop is blocked, so the separate heartbeat thread
 * (`heartbeat.ts`) isn't needed.
 */

import { SHARE_ENV, Worker } from "node:worker_threads";
import type { InputOf } from "../../api/contract/operations.ts";
import type { Metric } from "../../api/contract/results.ts";
import type { EmbeddedNodeSettings } from "../../config/cluster-options.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { parseErrorFrame } from "../../ipc/protocol.ts";
import { unreachable } from "../../primitives/assert.ts";
import { KronError, messageOf } from "../../primitives/errors.ts";
import { packageFile } from "../../system/process/package-files.ts";
import { maxWaitMs } from "../../system/system.ts";
import { startTicking } from "../event-loop-ticks.ts";
import type { LocalRuntimeDeps } from "../local/local-runtime.ts";
import type { FromNode, KnownLeader, NodeThreadData, ToNode } from "./node-messages.ts";

/** Callbacks for what the node reports. */
export interface NodeThreadListener {
  onLeader(leader: KnownLeader | undefined): void;
  /** The node has stopped permanently. Not called after `stop`. */
  onFailed(error: KronError): void;
}

/** Keeps the thread's heap small. V8 would otherwise let it grow by tens of megabytes under load. */
const resourceLimits = { maxYoungGenerationSizeMb: 4 };

/** The app's handle on its node. It keeps the process alive until `unref` is called. */
export class NodeThread {
  readonly #worker: Worker;
  readonly #deps: LocalRuntimeDeps;
  readonly #listener: NodeThreadListener;
  readonly #exited: Promise<void>;
  readonly #catchUpWaiters: (() => void)[] = [];
  /** The callers of `metrics`, by request ID. */
  readonly #metricsWaiters = new Map<number, (metrics: readonly Metric[]) => void>();
  #requestCount = 0;
  #hasExited = false;
  #isStopping = false;
  #stopError: KronError | undefined;

  /** Starts the node. Throws `KRON_OPTION_INVALID` if Kron is bundled into the app. */
  constructor(dataDir: string, cluster: EmbeddedNodeSettings, deps: LocalRuntimeDeps, listener: NodeThreadListener) {
    const entry = packageFile("./node-thread-main.js", () => import.meta.url);
    if (entry === undefined) {
      const message = "Cannot start the cluster node, because Kron is bundled into this application";
      throw optionError("cluster", message, "Mark kron-scheduler as external in your bundler");
    }
    const { logger, clock, random, middleware, outbox, ...settings } = deps.settings;
    const logLevels = (["debug", "info", "warn", "error"] as const).filter(
      (level) => logger.isLevelEnabled?.(level) !== false,
    );
    const workerData: NodeThreadData = {
      dataDir,
      cluster,
      settings,
      logLevels,
      execArgv: process.execArgv,
      drainMs: deps.drainMs(),
    };
    this.#deps = deps;
    this.#listener = listener;
    // An empty `execArgv` keeps the application's `--import` and `--require` hooks out of the thread.
    this.#worker = new Worker(entry, { name: "kron-node", workerData, execArgv: [], env: SHARE_ENV, resourceLimits });
    this.#worker.on("message", (message: FromNode) => this.#onMessage(message));
    this.#worker.on("error", (cause) =>
      this.#onFailed(new KronError("KRON_INTERNAL", `The cluster node crashed: ${messageOf(cause)}`, { cause })),
    );
    this.#exited = new Promise((resolve) => this.#worker.once("exit", () => resolve()));
    void this.#exited.then(() => {
      this.#hasExited = true;
      for (const resolve of this.#metricsWaiters.values()) resolve([]);
    });
  }

  unref(): void {
    this.#worker.unref();
  }

  /** Renews the app's lease whenever its event loop is blocked. Returns a function that stops the heartbeat. */
  startHeartbeat(appId: string): () => void {
    const { ticks, stop } = startTicking();
    this.#post({ kind: "heartbeat", app: { id: appId, ticks } });
    return () => {
      stop();
      this.#post({ kind: "heartbeat" });
    };
  }

  /** Resolves once the local journal has every committed entry, or the node has given up trying. */
  catchUp(): Promise<void> {
    this.#post({ kind: "catchUp" });
    return Promise.race([this.#exited, new Promise<void>((resolve) => this.#catchUpWaiters.push(resolve))]);
  }

  /** Resolves to the node's metrics, which don't need a quorum. There are none once it has stopped. */
  metrics(input: InputOf<"runtime.metrics">): Promise<readonly Metric[]> {
    if (this.#hasExited) return Promise.resolve([]);
    const id = ++this.#requestCount;
    this.#post({ kind: "metrics", id, input });
    // The thread may be unreferenced, in which case nothing else keeps the process alive until it responds.
    const stopKeepingAlive = this.#deps.settings.clock.wakeAfter(maxWaitMs, () => undefined);
    return new Promise<readonly Metric[]>((resolve) => this.#metricsWaiters.set(id, resolve)).finally(() => {
      stopKeepingAlive();
      this.#metricsWaiters.delete(id);
    });
  }

  /** Transfers leadership, gives the node's own runs `drainMs` to finish, and ends the thread. Rejects like `EngineHost.close`. */
  async stop(drainMs: number): Promise<void> {
    this.#isStopping = true;
    this.#worker.ref();
    this.#post({ kind: "stop", drainMs });
    await this.#exited;
    if (this.#stopError !== undefined) throw this.#stopError;
  }

  #post(message: ToNode): void {
    this.#worker.postMessage(message);
  }

  #onMessage(message: FromNode): void {
    const { settings, events } = this.#deps;
    switch (message.kind) {
      case "leader":
        this.#listener.onLeader(message.leader);
        break;
      case "caughtUp":
        this.#catchUpWaiters.shift()?.();
        break;
      case "metrics":
        this.#metricsWaiters.get(message.id)?.(message.metrics);
        break;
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
    if (this.#isStopping) this.#stopError = error;
    else this.#listener.onFailed(error);
  }
}
