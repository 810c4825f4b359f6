/**
 * A server on a store. HTTP needs the state in its own thread, so a server only serves while it holds the lease. It
 * takes that from an app, which then attaches to it, but waits for another server. While it waits, it follows the log,
 * so that taking over doesn't depend on the size of the backlog.
 */

import type { KronSettings } from "../../config/kron-options.ts";
import type { StoreSettings } from "../../config/store-options.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import type { StoreNode } from "../../postgres/store-node.ts";
import { pingDatabase } from "../../postgres/store-ping.ts";
import { isKronError } from "../../primitives/errors.ts";
import { sleep } from "../../system/waiting.ts";
import type { ServerEngine } from "../nodes/server-node.ts";
import { StoreEngine } from "../nodes/store-engine.ts";
import { ServerTargets } from "./server-targets.ts";
import { openServiceDirectory, type ServiceDirectoryOptions } from "./service-directory.ts";

export interface StoreServerDeps extends Pick<ServiceDirectoryOptions, "dataDir" | "store" | "drainMs"> {
  readonly runtime: KronSettings;
  /** Aborts waiting for the database or for the lease. */
  readonly signal: AbortSignal;
  /** Creates the hub for one term's events. */
  readonly createEvents: () => EventHub;
  /** Called when a client requests a shutdown. */
  readonly onStopRequested: (drainMs: number) => void;
  /** Called when another server turns out to be the active one. */
  readonly onStandby: () => void;
  /** Called when this one has lost the lease. The caller should stop serving, and call `lead` again. */
  readonly onDeposed: () => void;
}

const pollMs = 250;

/** Lasts as long as its process, for any number of terms. */
export class StoreServer {
  readonly #deps: StoreServerDeps;
  readonly #targets: ServerTargets;
  #opened: { readonly engine: StoreEngine; readonly node: StoreNode } | undefined;
  #closeDirectory: (() => Promise<void>) | undefined;
  #closingEngine: Promise<void> | undefined;

  private constructor(deps: StoreServerDeps) {
    this.#deps = deps;
    this.#targets = new ServerTargets(deps.runtime);
  }

  /** Rejects like `openServiceDirectory`. */
  static async open(deps: StoreServerDeps): Promise<StoreServer> {
    const server = new StoreServer(deps);
    const shutdown = async (drainMs: number) => {
      const term = server.#opened?.engine.term;
      if (term === undefined) deps.onStopRequested(drainMs);
      await term?.service.shutdown(drainMs);
      return term?.host.engine.stopper.interruptedRuns ?? [];
    };

    server.#closeDirectory = await openServiceDirectory({ ...deps, mode: "server", shutdown });
    return server;
  }

  /**
   * Resolves once this process leads. Rejects like `StoreEngine.open`, or with `KRON_OPTION_INVALID` if the store has a
   * timer or alert that it wouldn't run.
   */
  async lead(store: StoreSettings): Promise<ServerEngine> {
    this.#opened ??= await this.#connect(store);
    const { engine, node } = this.#opened;

    const { host, service, socket, barrier } = await this.#waitForTerm(engine, node);
    this.#targets.checkStored(host.engine.state);
    await engine.resume();
    node.onDeposed(this.#deps.onDeposed);

    return {
      host,
      service,
      barrier,
      pingStore: () => pingDatabase(node.table.database),
      serve: async (methods = []) => socket.add(methods),
      drain: () => engine.drain(),
      close: (timeoutMs) => this.#closeEngine(timeoutMs),
      // The engine has already ended its term, and keeps its state and its running commands for the next one.
      closeNow: async () => undefined,
    };
  }

  async close(): Promise<void> {
    // If the server was stopped normally, that has reported the failure.
    await this.#closeEngine(0).catch(() => undefined);
    await this.#closeDirectory?.();
  }

  async #connect(store: StoreSettings) {
    const { runtime, drainMs, signal, createEvents, onStopRequested } = this.#deps;
    const server = { createEvents, checkDefinition: this.#targets.check };
    const context = { settings: runtime, drainMs, isService: true, shutdown: onStopRequested, server };
    const opened = await StoreEngine.open(store, context, { signal, isServer: true });

    await opened.engine.declare(this.#targets.digests);
    return opened;
  }

  async #waitForTerm(engine: StoreEngine, node: StoreNode) {
    const { runtime, signal, onStandby } = this.#deps;
    const aborted = new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve(), { once: true }));

    // Loading comes first, so that a server that refuses to lead disturbs nobody, and one that does is quick about it.
    await Promise.race([engine.standBy(), aborted]);
    signal.throwIfAborted();
    await engine.inspectStandby((state) => this.#targets.checkStored(state));

    for (let isStandingBy = false; ;) {
      signal.throwIfAborted();
      try {
        const { exitedEpoch, isAlive } = await node.findReplaceableLeader();
        await engine.lead({ exitedEpoch, isPaused: true, isLeaderAlive: isAlive });
        if (engine.term !== undefined) return engine.term;
      } catch (error) {
        const isLocked = isKronError(error, "KRON_STORE_LOCKED");
        if (!isLocked && !isKronError(error, "KRON_STORE_FAILED")) throw error;
        if (isLocked && !isStandingBy) onStandby();
        isStandingBy ||= isLocked;
      }

      engine.keepFollowing();
      await sleep(runtime.clock, pollMs, signal);
    }
  }

  #closeEngine(timeoutMs: number): Promise<void> {
    this.#closingEngine ??= this.#opened?.engine.close(timeoutMs) ?? Promise.resolve();
    return this.#closingEngine;
  }
}
