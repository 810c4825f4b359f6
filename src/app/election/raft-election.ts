/**
 * Follows the leader of a Raft cluster. This process runs a node in a thread, and the app always attaches to the
 * leader, even when that's its own node. To the app, a failover is therefore just a reconnect, and leases, fencing
 * tokens and request IDs do the rest.
 */

import { AppAttempts } from "../../attach/app-attempts.ts";
import { AppConnection, AppHandlers, type DialedLeader } from "../../attach/app-connection.ts";
import { readSpool, spoolResults } from "../../attach/app-processes.ts";
import { startEngineHeartbeat } from "../../attach/event-loop-ticks.ts";
import { stoppedError } from "../../attach/shutdown-errors.ts";
import type { EmbeddedNodeSettings } from "../../config/cluster-options.ts";
import type { EventName } from "../../contract/events/event-types.ts";
import type { InputOf } from "../../contract/operations.ts";
import type { Metric } from "../../contract/results/results.ts";
import { appLeaseMs } from "../../core/state/worker-table.ts";
import { FromApp, type Message } from "../../engine/apps/app-protocol.ts";
import type { ClusterNode } from "../../host/nodes/cluster-node.ts";
import type { KnownLeader } from "../../host/nodes/node-messages.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import { dial } from "../../raft/transport/handshake.ts";
import { systemClock } from "../../system/system.ts";
import { resolvesWithin, sleep } from "../../system/waiting.ts";
import { stoppedEarlyError } from "../call-arguments.ts";
import type { LocalRuntimeDeps } from "../runtimes/local-runtime.ts";
import { RemoteRuntime } from "../runtimes/remote-runtime.ts";
import { attachOrLead } from "./attach-or-lead.ts";
import type { Election } from "./election.ts";
import { NodeThread } from "./node-thread.ts";

const minRedialMs = 10;
const maxRedialMs = 1_000;
const maxDeliveryTries = 5;

/**
 * Starts this process's node, and resolves once the app is attached to the leader. It waits indefinitely for a quorum,
 * because giving up would turn a power outage into a crash loop. Rejects with the node's error, or with `KRON_STOPPED`
 * when `signal` is aborted.
 *
 * `onNode` is called as soon as the node exists, for whatever has to work during that wait.
 */
export async function joinCluster(
  dataDir: string,
  cluster: EmbeddedNodeSettings,
  deps: LocalRuntimeDeps,
  signal: AbortSignal,
  onNode: (node: Pick<ClusterNode, "metrics">) => Promise<void>,
): Promise<RemoteRuntime> {
  // Read this first, because the node deletes the file if its copy of the log has no running attempts.
  const spool = readSpool(dataDir) ?? [];
  const election = new RaftElection(dataDir, cluster, deps);
  const giveUp = (): void => election.stopDialing();
  signal.addEventListener("abort", giveUp);

  try {
    await onNode(election);
    for (const [id, messages] of spool) await election.deliver(id, messages);

    const attach = () => RemoteRuntime.open(election, deps, signal);
    const runtime = await attachOrLead({ attach }, signal, Number.POSITIVE_INFINITY);
    if (!deps.settings.keepAlive) election.thread.unref();
    return runtime;
  } catch (error) {
    await election.close(0).catch(() => undefined);
    throw signal.aborted ? stoppedEarlyError() : error;
  } finally {
    signal.removeEventListener("abort", giveUp);
  }
}

class RaftElection implements Election {
  readonly location = "the cluster";
  readonly callTimeoutMs = 30_000;
  readonly thread: NodeThread<ClusterNode>;
  failure: KronError | undefined;
  readonly #dataDir: string;
  readonly #cluster: EmbeddedNodeSettings;
  readonly #deps: LocalRuntimeDeps;
  #leader: KnownLeader | undefined;
  /** Aborted and replaced when the leader changes, which closes the connection to the previous one. */
  #tenure = new AbortController();
  #isDialing = true;
  #onFailed: (() => void) | undefined;

  constructor(dataDir: string, cluster: EmbeddedNodeSettings, deps: LocalRuntimeDeps) {
    this.#dataDir = dataDir;
    this.#cluster = cluster;
    this.#deps = deps;
    this.thread = new NodeThread({ kind: "cluster", dataDir, cluster, startsPaused: deps.hasSetup }, deps, {
      onLeader: (leader) => this.#setLeader(leader),
      onFailed: (error) => this.#fail(error),
    });
  }

  /** To a listener, `error` means that this instance has failed, rather than the leader. */
  forwardsEvent(name: EventName): boolean {
    return name !== "error";
  }

  get isFailed(): boolean {
    return this.failure !== undefined;
  }

  get isLeading(): boolean {
    return this.#leader?.isLocal === true && this.failure === undefined;
  }

  get unreachable(): KronError {
    const reason =
      this.#leader === undefined ? "The cluster has no leader" : `Cannot reach the leader at ${this.#leader.address}`;
    return new KronError("KRON_UNREACHABLE", reason, {
      hint: "A majority of the nodes must be running and able to reach each other. Check with `kron cluster status`",
    });
  }

  /** Waits for as long as it takes, so that the app reconnects the moment there's a leader. Rejects if its version doesn't fit. */
  readonly dial = async (): Promise<DialedLeader> => {
    const { clock, random, logger } = this.#deps.settings;
    const { address, listen } = this.#cluster;
    for (let delayMs = minRedialMs; this.#isDialing && this.failure === undefined;) {
      const leader = this.#leader;
      const { signal } = this.#tenure;
      if (leader !== undefined) {
        const credentials = { cluster: "", id: 0, incarnation: "", key: leader.key };
        const hello = { purpose: "app", cluster: leader.cluster, from: 0, incarnation: "", to: 0, address } as const;
        try {
          // Behind NAT, a node may be unable to reach its own advertised address.
          const target = leader.isLocal
            ? listen.replace(/^0\.0\.0\.0:/, "127.0.0.1:").replace("[::]", "[::1]")
            : leader.address;
          const { link } = await dial(target, { clock, random, credentials, signal }, hello);
          const setHeartbeat = this.thread.method("setHeartbeat");
          return {
            endpoint: link.release(),
            startHeartbeat: (_, attempts) => startEngineHeartbeat(attempts, setHeartbeat),
          };
        } catch (err) {
          if (isKronError(err, "KRON_DATA_VERSION")) throw err;
          logger.debug({ err }, "Cannot attach to the leader yet");
        }
      }

      await sleep(clock, delayMs, signal);
      delayMs = signal.aborted ? minRedialMs : Math.min(2 * delayMs, maxRedialMs);
    }

    throw this.failure ?? stoppedError();
  };

  /** A node that has stopped has no metrics. */
  metrics(input: InputOf<"runtime.metrics">): Promise<readonly Metric[]> {
    const collect = this.thread.method("metrics");
    return collect(input).catch(() => []);
  }

  /**
   * Attaches as an earlier app on this node, to deliver what it spooled. If that fails, its attempts count as
   * interrupted.
   */
  async deliver(id: string, messages: readonly Message[]): Promise<void> {
    // The leader would take the attempts that a truncated spool is missing for ones that never started.
    if (messages.at(-1)?.[0] !== FromApp.LEAVE) return;

    const { settings } = this.#deps;
    const attempts = AppAttempts.fromResults(
      settings,
      id,
      messages.filter(([kind]) => kind !== FromApp.LEAVE),
    );
    const options = { dial: this.dial, supervision: undefined, settings, attempts };

    for (let tries = 0; tries < maxDeliveryTries && attempts.results.length > 0; tries++) {
      try {
        const connection = await AppConnection.open({ ...options, handlers: new AppHandlers() });
        const closed = new Promise<void>((resolve) => connection.client.onClose(() => resolve()));
        await resolvesWithin(systemClock(), Promise.race([attempts.whenRecorded(), closed]), appLeaseMs);
        await connection.close();
      } catch (err) {
        if (!this.#isDialing || this.failure !== undefined) throw err;
        settings.logger.debug({ err }, "Cannot deliver the previous process's results yet");
        await sleep(systemClock(), maxRedialMs, this.#tenure.signal);
      }
    }
  }

  async onReady(): Promise<void> {
    if (this.#deps.hasSetup) await this.thread.method("resume")();
  }

  onFailed(listener: () => void): void {
    this.#onFailed = listener;
  }

  stopDialing(): void {
    this.#isDialing = false;
    this.#tenure.abort();
  }

  close(timeoutMs: number, attempts?: AppAttempts): Promise<void> {
    // This node's next app delivers them.
    if (attempts !== undefined && attempts.results.length > 0)
      spoolResults(this.#dataDir, attempts.id, [...attempts.results, [FromApp.LEAVE]]);

    this.stopDialing();
    return this.thread.close(timeoutMs);
  }

  #setLeader(leader: KnownLeader | undefined): void {
    if (leader?.address === this.#leader?.address) return;

    const previous = this.#tenure;
    this.#leader = leader;
    this.#tenure = new AbortController();
    previous.abort();
  }

  #fail(error: KronError): void {
    this.failure = error;
    // During the start, `dial` reports the failure instead.
    if (this.#onFailed === undefined) return;
    this.#onFailed();
    this.#deps.events.emit("error", error);
  }
}
