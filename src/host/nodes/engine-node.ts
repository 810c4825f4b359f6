/**
 * A node is an engine with no handlers of its own. It listens on `kron.sock` and, in a cluster, on one port for other
 * nodes and their apps. `new Kron({ cluster })` runs one in a thread, and `kron server` adds HTTP to one.
 */

import { ClusterLog } from "../../cluster/cluster-log.ts";
import { waitForQuorum } from "../../cluster/discovery.ts";
import type { ClusterSettings } from "../../cluster/membership.ts";
import { openNode } from "../../cluster/open-node.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import { pickRaisedLimits } from "../../core/policy/retention-limits.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { Recurrences } from "../../engine/scheduling/recurrences.ts";
import type { LockRuntimeJournal } from "../../history/runtime-journal.ts";
import type { IpcMethod } from "../../ipc/methods.ts";
import { toKronError } from "../../ipc/protocol.ts";
import type { IpcServer } from "../../ipc/server.ts";
import { sleep } from "../../system/waiting.ts";
import { systemZones } from "../../system/zone-source.ts";
import { EngineHost } from "../engine-host.ts";
import {
  createLocalService,
  createOutputEmitter,
  type LocalService,
  type LocalServiceOptions,
} from "../local-service.ts";
import { serveRuntime } from "../serve.ts";

/** A node's dependencies. A failure after it has opened is emitted as an `error` event. */
export interface EngineNodeDeps extends Omit<LocalServiceOptions, "disk"> {
  readonly settings: KronSettings;
  /** Undefined for a standalone server. */
  readonly cluster: ClusterSettings | undefined;
  /** Aborts a start that's waiting for other nodes. */
  readonly signal: AbortSignal | undefined;
  /** Whether the node holds back runs if it becomes the leader now. */
  readonly startsPaused?: () => boolean;
}

const leaderRetryMs = 1_000;

/** An open node. Closing `host` closes all of it. */
export class EngineNode {
  readonly host: EngineHost;
  readonly service: LocalService;
  /** Undefined outside a cluster. */
  readonly log: ClusterLog | undefined;
  readonly #deps: EngineNodeDeps;

  private constructor(host: EngineHost, deps: EngineNodeDeps) {
    this.host = host;
    this.service = createLocalService(host, { ...deps, disk: deps.settings.disk });
    this.log = host.cluster instanceof ClusterLog ? host.cluster : undefined;
    this.#deps = deps;
  }

  /**
   * Opens the directory, after joining the cluster if the node is new. Rejects like `openNode` and `EngineHost.open`.
   */
  static async open(deps: EngineNodeDeps): Promise<EngineNode> {
    const { dataDir, settings, cluster, events, signal } = deps;
    const open = (lockJournal?: LockRuntimeJournal): Promise<EngineHost> =>
      EngineHost.open(dataDir, {
        // Run modules in separate processes, so that they can't crash the node.
        settings: { ...settings, hostModules: true },
        recurrences: new Recurrences(systemZones()),
        events,
        output: createOutputEmitter(events, settings.logger),
        startsPaused: deps.startsPaused,
        waitsForApps: true,
        allowsRemoteApps: cluster !== undefined,
        lockJournal,
      });

    const context = { ...settings, disk: settings.disk ?? nodeDisk, signal };
    return new EngineNode(await (cluster === undefined ? open() : openNode(dataDir, cluster, context, open)), deps);
  }

  /** Starts accepting commands and apps. Rejects like `IpcServer.listen`. */
  async serve(extraMethods: readonly (readonly [name: string, method: IpcMethod])[] = []): Promise<IpcServer> {
    const { settings, cluster, events } = this.#deps;
    const { host, log } = this;
    const socket = await serveRuntime(this.service, settings.logger, settings.random, extraMethods);
    const closing = new AbortController();
    host.beforeClosing(() => {
      closing.abort();
      return socket.close();
    });

    log?.acceptApps((app) => socket.admit(app));
    log?.handleRequests("app.timed", async (params) => {
      const [appId, report] = params as readonly unknown[];
      return host.engine.apps.onThreadHeartbeat(String(appId), report) ?? null;
    });
    log?.handleRequests("retention.raise", (limits) => host.raiseRetention(pickRaisedLimits(limits)));

    if (log !== undefined && cluster?.peers !== undefined) {
      const { signal } = closing;
      waitForQuorum(cluster, { ...settings, signal }, host.uuid, () => log.leaderAddress !== undefined).catch(
        (error: unknown) => {
          if (!signal.aborted) events.emit("error", toKronError(error));
        },
      );
    }

    if (log !== undefined) void this.#shareRetention(log, closing.signal);
    return socket;
  }

  /** Gives the leader this node's higher limits, as an attached app does. Otherwise, it would prune by the defaults. */
  async #shareRetention(log: ClusterLog, signal: AbortSignal): Promise<void> {
    const { givenLimits, clock } = this.#deps.settings;
    const limits = pickRaisedLimits(givenLimits);
    if (Object.keys(limits).length === 0) return;

    while (!signal.aborted) {
      try {
        await log.request("retention.raise", limits, signal);
        return;
      } catch {
        await sleep(clock, leaderRetryMs, signal);
      }
    }
  }
}
