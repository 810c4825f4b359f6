/** A server node: an engine, an HTTP API for remote clients and workers, and `kron.sock` for local CLI commands. */

import { createHash } from "node:crypto";
import type { EventEmitter } from "node:events";
import { rmSync } from "node:fs";
import type { RequestListener } from "node:http";
import { hostname } from "node:os";
import { join } from "node:path";
import { openApi, type ServerApi } from "../../api/handlers/engine-api.ts";
import { clusterOf, type RuntimePhase, type ServedRuntime } from "../../api/handlers/served-runtime.ts";
import type { Replay } from "../../api/telemetry/event-feeds.ts";
import type { ApiStatus } from "../../api/telemetry/server-stats.ts";
import type { ClusterSettings } from "../../cluster/membership.ts";
import { openNode } from "../../cluster/open-node.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import { addressText, type NetworkAddress, optionError } from "../../core/options/option-parser.ts";
import type { ClusterView } from "../../core/views/cluster-view.ts";
import { EventHub } from "../../engine/events/event-hub.ts";
import type { KronEvents } from "../../engine/events/events.ts";
import type { CutRun } from "../../engine/execution/attempt.ts";
import { Recurrences } from "../../engine/scheduling/recurrences.ts";
import type { LockRuntimeJournal } from "../../history/runtime-journal.ts";
import { writePrivateFile } from "../../ipc/endpoint.ts";
import type { IpcMethod } from "../../ipc/methods.ts";
import { voteName } from "../../journal/fs/files.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import { KronError } from "../../primitives/errors.ts";
import { timings } from "../../raft/log/node.ts";
import { AuditWriter, CondensedAudit } from "../../server/audit/audit-writer.ts";
import { makeRateLimiter } from "../../server/auth/rate-limit.ts";
import { tokenFileName } from "../../server/auth/token-entries.ts";
import { TokenFile } from "../../server/auth/token-file.ts";
import { HttpServer } from "../../server/http/http-server.ts";
import {
  checkIsPrivate,
  currentCredentials,
  httpLimits,
  isLoopback,
  readCredentials,
  resolveHost,
  UnavailableServer,
  watchCredentials,
} from "../../server/http/node-server.ts";
import { lazily } from "../../system/process/package-files.ts";
import { packageVersion } from "../../system/version.ts";
import { within } from "../../system/waiting.ts";
import { systemZones } from "../../system/zone-source.ts";
import { Embedded } from "../local/engine-host.ts";
import { embeddedService, outputEvents } from "../local/local-service.ts";
import { serveOwnMetrics } from "../local/metrics-server.ts";
import { serveRuntime } from "../local/serve.ts";
import { httpFileName, reserve } from "../storage/service-files.ts";
import { type ClusterToken, clusterToken, hasWeakToken, type NodeSettings } from "./node-options.ts";

/** A server node's dependencies. */
export interface ServerNodeParts {
  readonly dataDir: string;
  readonly runtime: KronSettings;
  readonly node: NodeSettings;
  /** Receives the engine's events. */
  readonly events: EventEmitter<KronEvents>;
  /** Whether `events` should also receive routine run events, not just problems. */
  readonly wantsUsualRuns: boolean;
  /** The drain timeout when a client requests a shutdown. */
  readonly drainMs: number;
  /** Called when a client requests a shutdown. The caller should then call `stop`. */
  readonly onAskedToStop: (timeoutMs: number) => void;
  /** Aborts a start that's waiting for other nodes. */
  readonly signal?: AbortSignal;
  /** A placeholder that responds at the node's address until the real server is listening. */
  readonly unavailable?: UnavailableServer | undefined;
  /** Replays missed events from the journal. Without it, subscribers are told that events may be missing. */
  readonly replay?: Replay;
}

const dashboardCode = lazily(() => import("../../ui/on-server.ts"));

const clusterFileName = "kron.cluster.json";

const auditFileBytesMax = 64 * 1024 * 1024;
/** The rate limit for requests without a valid token, per address. */
const strangersLimit = { perSecond: 5, burst: 50, keysMax: 10_000 };
/** The rate limit for authenticated requests, per token. */
const callersLimit = { perSecond: 20_000, burst: 40_000, keysMax: 10_000 };
/** How long in-flight requests get to finish when the node closes. */
const closingMs = 5_000;

/** A running server node. */
export class ServerNode {
  readonly #parts: ServerNodeParts;
  readonly #embedded: Embedded;
  /** Everything to close besides the engine, in the order it was opened. */
  readonly #closers: (() => Promise<void> | void)[] = [];
  #phase: RuntimePhase = "starting";
  #ending: Promise<void> | undefined;
  #token: ClusterToken | undefined;
  #address = "";
  #listensAt: NetworkAddress | undefined;

  private constructor(parts: ServerNodeParts, embedded: Embedded) {
    this.#parts = parts;
    this.#embedded = embedded;
  }

  /** Opens the directory and starts listening. On failure, closes everything and rejects, for example with `KRON_LISTEN_FAILED`. */
  static async start(parts: ServerNodeParts): Promise<ServerNode> {
    const { dataDir, runtime, node: settings } = parts;
    const { credentialFiles, isInsecure, http } = settings;
    const ip = await resolveHost(http.host);
    checkIsPrivate(ip, credentialFiles !== undefined, isInsecure);
    if (credentialFiles === undefined && !isLoopback(ip))
      runtime.logger.warn(
        { address: addressText(http) },
        "NOT ENCRYPTED: anyone on the network can read tokens and payloads",
      );
    if (hasWeakToken(settings, settings.isClustered ? [ip, await resolveHost(settings.raft.host)] : [ip]))
      runtime.logger.warn({}, "The cluster token is short enough to guess. Only use it on this machine");
    const events = hubTo(parts.events, parts.wantsUsualRuns);
    const output = outputEvents(events, runtime.logger);
    const open = (lockJournal?: LockRuntimeJournal): Promise<Embedded> =>
      Embedded.open(dataDir, {
        // Run modules in separate processes, so that they can't crash the server.
        settings: { ...runtime, hostModules: true },
        recurrences: new Recurrences(systemZones()),
        events,
        output,
        waitsForApps: true,
        lockJournal,
      });
    const cluster = nodeCluster(dataDir, settings, runtime);
    const { disk = nodeDisk } = runtime;
    const context = { ...runtime, disk, signal: parts.signal };
    const embedded = await (cluster === undefined ? open() : openNode(dataDir, cluster, context, open));
    reserve(dataDir, "kron server start");
    const node = new ServerNode(parts, embedded);
    embedded.onWrittenAnew(() => events.emit("error", filesLostError(dataDir)));
    const service = embeddedService(embedded, {
      dataDir,
      mode: "server",
      events,
      disk: runtime.disk,
      phase: () => node.phase,
      drainMs: () => parts.drainMs,
      shutdown: (timeoutMs) => parts.onAskedToStop(timeoutMs),
    });
    try {
      await node.#serve(service, ip);
      return node;
    } catch (error) {
      await node.#close(() => embedded.closeNow());
      throw error;
    }
  }

  get #name(): string {
    return this.#parts.node.nodeId ?? `n${this.#embedded.cluster?.view().nodeId ?? 1}`;
  }

  /** The node's base URL. */
  get url(): string {
    return `${this.#parts.node.credentialFiles === undefined ? "http" : "https"}://${this.#address}`;
  }

  /** The path of the admin token's file. Undefined if the token was passed in or role-based tokens exist. */
  get tokenPath(): string | undefined {
    return this.#token?.path;
  }

  get phase(): RuntimePhase {
    return this.#embedded.engine.state === "failed" ? "failed" : this.#phase;
  }

  /** The number of timers, and of attempts running in this process and its attached apps. */
  get figures(): { readonly timers: number; readonly running: number } {
    const { data, runningCount } = this.#embedded.engine;
    return { timers: data.timers.size, running: runningCount };
  }

  /** The runs that `stop` had to interrupt. */
  get cutRuns(): readonly CutRun[] {
    return this.#embedded.engine.cutRuns;
  }

  /**
   * Gives running attempts `timeoutMs` to finish while still serving requests, then closes everything. Workers keep running and report
   * their results after the next start. Rejects with `KRON_SHUTDOWN_TIMEOUT` if runs were abandoned.
   */
  stop(timeoutMs: number): Promise<void> {
    this.#phase = "draining";
    this.#ending ??= this.#drainAndClose(timeoutMs);
    return this.#ending;
  }

  async #drainAndClose(timeoutMs: number): Promise<void> {
    const { clock } = this.#parts.runtime;
    const endMs = clock.monotonicMs() + timeoutMs;
    await within(clock, this.#embedded.drain(), timeoutMs);
    await this.#close(() => this.#embedded.close(Math.max(0, endMs - clock.monotonicMs())));
  }

  /**
   * Stops immediately so that the directory can be reopened. Resolves to a placeholder server for the meantime, if one could be started.
   */
  async stepAside(): Promise<UnavailableServer | undefined> {
    let unavailable: UnavailableServer | undefined;
    this.#phase = "draining";
    this.#ending ??= this.#close(async () => {
      unavailable = await this.#openUnavailable().catch(() => undefined);
      await this.#embedded.close(0);
    });
    // The leader records any attempts that don't stop as interrupted.
    await this.#ending.catch(() => undefined);
    return unavailable;
  }

  async #openUnavailable(): Promise<UnavailableServer | undefined> {
    const { node, runtime } = this.#parts;
    const { credentialFiles: files } = node;
    if (this.#listensAt === undefined) return undefined;
    return await UnavailableServer.listen(
      this.#listensAt,
      files === undefined ? undefined : readCredentials(files),
      runtime.clock,
    );
  }

  async #serve(service: Required<ServedRuntime>, ip: string): Promise<void> {
    const { dataDir, runtime, node, replay } = this.#parts;
    const api = openApi(service, { leaseMs: node.leaseMs, targets: node.targets, replay });
    const raft = addressText(node.advertised.raft ?? node.raft);
    const status: IpcMethod = {
      kind: "unary",
      call: async () => {
        const cluster = (await service.cluster?.()?.wholeView()) ?? null;
        return nodeStatus(api, { nodeId: this.#name, url: this.url, raft, version: packageVersion(), cluster });
      },
    };
    const socket = await serveRuntime(service, runtime.logger, runtime.random, [["server.status", status]]);
    this.#embedded.beforeClosing(() => socket.close());
    const server = await this.#listen(service, api, socket.methods, ip);
    // Respond to waiting workers and event subscribers before closing their connections.
    this.#closers.push(() => api.close());
    if (runtime.metrics !== undefined)
      this.#closers.push(await serveOwnMetrics(runtime.metrics, service, runtime.logger, node.hostNames));
    this.#listensAt = server.address;
    this.#address = addressText({ host: node.http.host, port: server.address.port });
    this.#phase = "running";
    writePrivateFile(join(dataDir, httpFileName), Buffer.from(`${this.#address}\n`));
    // `kron server status` must not try to contact a server that has exited.
    this.#closers.push(() => rmSync(join(dataDir, httpFileName), { force: true }));
    const cluster = { http_addr: this.#address, node_id: this.#name, raft_addr: addressText(node.raft) };
    writePrivateFile(join(dataDir, clusterFileName), Buffer.from(`${JSON.stringify(cluster, null, 2)}\n`));
  }

  async #listen(
    service: Required<ServedRuntime>,
    api: ServerApi,
    methods: ReadonlyMap<string, IpcMethod>,
    ip: string,
  ): Promise<HttpServer> {
    const { dataDir, runtime, node, unavailable } = this.#parts;
    const { clock, logger, random } = runtime;
    const tools = { disk: runtime.disk ?? nodeDisk, clock, logger };
    const place = {
      directory: dataDir,
      nodeId: this.#name,
      fileBytesMax: auditFileBytesMax,
      bytesMax: node.auditBytesMax,
    };
    const audit = new CondensedAudit(new AuditWriter({ ...tools, ...place }), clock);
    this.#closers.push(() => audit.close());
    this.#token = clusterToken(dataDir, node.clusterToken, random);
    const path = join(dataDir, tokenFileName);
    const { credentialFiles: files } = node;
    const advertised = node.advertised.http ?? node.http;
    const hostNames = [node.http.host, advertised.host, hostname(), ...node.hostNames];
    const credentials = files === undefined ? undefined : readCredentials(files);
    const version = packageVersion();
    const gate = {
      authenticator: new TokenFile({ ...tools, path, random, clusterToken: this.#token.token }),
      strangers: makeRateLimiter(strangersLimit, clock),
      callers: makeRateLimiter(callersLimit, clock),
      // With TLS, the certificate already verifies the host name.
      hostNames: files === undefined ? new Set(hostNames.map((name) => name.toLowerCase())) : undefined,
    };
    let dashboard: Promise<RequestListener> | undefined;
    await unavailable?.close();
    const server = await HttpServer.listen(
      {
        api,
        audit,
        clock,
        logger,
        nodeId: this.#name,
        version,
        httpAddress: addressText(advertised),
        limits: { ...httpLimits, connectionsPerAddressMax: node.connectionsPerAddressMax },
        cluster: service.cluster(),
        removeNode: (id) => clusterOf(service).remove(id),
        gate,
        dashboard: (request, response, closing) => {
          dashboard ??= dashboardCode().then(({ serverDashboard }) =>
            serverDashboard({ title: this.#name, dataDir, methods, gate, audit, logger, closing }),
          );
          dashboard
            .then((handle) => handle(request, response))
            .catch((err: unknown) => {
              logger.error({ err }, "Failed to load the dashboard");
              dashboard = undefined;
              response.destroy();
            });
        },
        credentials,
      },
      { host: ip, port: node.http.port },
    );
    this.#closers.push(() => server.close(closingMs));
    if (files !== undefined)
      this.#closers.push(watchCredentials(files, (renewed) => server.renew(renewed), { clock, logger }));
    return server;
  }

  /** Closes everything in reverse order, except that the audit log goes last so that it can record the shutdown. */
  async #close(closeRuntime: () => Promise<void>): Promise<void> {
    const [closeAudit, ...others] = this.#closers;
    for (const close of others.reverse()) await close();
    try {
      await closeRuntime();
    } finally {
      await closeAudit?.();
      this.#phase = "stopped";
    }
  }
}

/** A server must not run without its tokens and audit log, so it exits once its timers have been restored. */
function filesLostError(dataDir: string): KronError {
  const message = `The data directory ${dataDir} was deleted. Its timers have been restored, but its tokens and audit log are gone`;
  return new KronError("KRON_DIR_LOST", message, { hint: "Restore them from a backup and restart the server" });
}

function hubTo(emitter: EventEmitter<KronEvents>, wantsUsualRuns: boolean): EventHub {
  const listeners = emitter as EventEmitter;
  return new EventHub({
    has: (name, isUsual = false) => (wantsUsualRuns || !isUsual) && listeners.listenerCount(name) > 0,
    emit: (name, event) => {
      // An `error` event with no listener would crash the process.
      if (listeners.listenerCount(name) > 0) listeners.emit(name, event);
    },
  });
}

/** Returns undefined outside a cluster. Throws `KRON_OPTION_INVALID` if the cluster token is missing, or `KRON_TLS_INVALID`. */
function nodeCluster(
  dataDir: string,
  node: NodeSettings,
  { disk = nodeDisk, profile, clock, logger }: KronSettings,
): ClusterSettings | undefined {
  if (!node.isClustered && !disk.exists(join(dataDir, voteName))) return undefined;
  if (node.clusterToken === undefined) {
    const expected = "A cluster node requires a cluster token";
    throw optionError("--cluster-token", expected, "Set KRON_CLUSTER_TOKEN to the same value on every node");
  }
  return {
    listen: addressText(node.raft),
    join: node.join,
    address: node.advertised.raft && addressText(node.advertised.raft),
    http: addressText(node.advertised.http ?? node.http),
    // Use a hash, because the token itself is sent with HTTP requests.
    key: new Uint8Array(createHash("sha256").update(`kron-raft\n${node.clusterToken}`).digest()),
    tls: node.raftFiles && currentCredentials(node.raftFiles, { clock, logger }),
    timing: timings[profile],
    logger,
  };
}

/** The response to `server.status`. Times are in epoch milliseconds. */
export interface NodeStatus extends Pick<ApiStatus, "state" | "role" | "startedAtMs" | "timers"> {
  /** Why the node isn't accepting changes, or null if it is. */
  readonly reason: string | null;
  readonly nodeId: string;
  /** Null outside a cluster. */
  readonly cluster: ClusterView | null;
  readonly url: string;
  /** The address at which other nodes reach this one. */
  readonly raft: string;
  readonly pid: number;
  readonly version: string;
  /** Attempts running on this node or on its workers. */
  readonly running: number;
  readonly waiting: number;
  readonly workers: number;
}

/** Builds the node's status. `node.cluster` is the leader's view of the cluster. */
function nodeStatus(
  api: ServerApi,
  node: Pick<NodeStatus, "nodeId" | "url" | "raft" | "version" | "cluster">,
): NodeStatus {
  const { state, reason = null, role, startedAtMs, timers, workers } = api.status();
  const { runningHere, runningWithWorkers, waiting } = api.metrics();
  const running = runningHere + runningWithWorkers;
  const { cluster, ...place } = node;
  const own = { state, reason, ...place, role, pid: process.pid, startedAtMs };
  return { ...own, timers, running, waiting, workers, cluster };
}
