/**
 * Wires a Raft node to this directory's journal and to the transport, and presents the result to the engine as a `Log`.
 */

import type { Socket } from "node:net";
import type { Entry } from "../core/model/record.ts";
import { type ClusterView, clusterHealthOf, type NodeView } from "../core/views/cluster-view.ts";
import type { ClusterControl, ClusterOutages, RequestHandler } from "../engine/cluster-control.ts";
import { errorBody, parseErrorFrame, toKronError } from "../ipc/protocol.ts";
import type { FileReplicaJournal } from "../journal/replica/replica.ts";
import type { Clock, Log, LogSink, Random } from "../ports.ts";
import { isKronError, KronError, type KronErrorCode, messageOf } from "../primitives/errors.ts";
import type { Snapshot } from "../raft/core/entry.ts";
import type { Message } from "../raft/core/message.ts";
import type { Members } from "../raft/log/members.ts";
import type { RaftNode } from "../raft/log/node.ts";
import { ReplicatedLog, type RoleListener } from "../raft/log/replicated-log.ts";
import { createDialQueue } from "../raft/transport/dial-queue.ts";
import { type Credentials, validateClusterKey } from "../raft/transport/handshake.ts";
import { callNode, Transport } from "../raft/transport/transport.ts";
import { clusterView } from "./cluster-view.ts";
import { describeNode } from "./discovery.ts";
import { callLeader } from "./leader-rpc.ts";
import { type ClusterSettings, createCredentials, Membership } from "./membership.ts";
import type { SnapshotOffers } from "./snapshot-offers.ts";

interface ClusterLogDeps {
  readonly settings: ClusterSettings;
  readonly journal: FileReplicaJournal;
  /** The membership as of the journal's commit index. */
  readonly members: Members;
  /** Returns the log's format version as of the applied index. */
  readonly format: () => number;
  /** See `NodeOptions.logTimeMs`. */
  readonly logTimeMs: () => number;
  /** See `NodeOptions.unsetBeforeMs`. */
  readonly unsetBeforeMs?: () => number;
  /** Whether the leader has recorded the named node as lost. */
  readonly isLost?: (name: string) => boolean;
  readonly outages?: ClusterControl["outages"];
  readonly clock: Clock;
  readonly random: Random;
  readonly sink: LogSink;
  readonly roles: RoleListener;
  readonly snapshots: SnapshotOffers | undefined;
  /** Called if this node has been removed or replaced, or can't read the log's format. It must then stop. */
  readonly onFatalRejection: (error: KronError) => void;
  /** Called on a fatal error, such as discovering that our log is missing entries we acknowledged. */
  readonly onFailed: (error: KronError) => void;
  /** Called when we need entries that the leader has compacted into a snapshot at `index`. */
  readonly onBehind: (index: number) => void;
  /** Called when the members or their addresses change. */
  readonly onMembers: (members: Members) => void;
}

/** How many election timeouts a request waits for a leader. */
const leaderWaitElections = 3;
const retryDelayMs = 100;
/** Errors that prove a request wasn't handled, so it's safe to retry. */
const retryableCodes: readonly KronErrorCode[] = [
  "KRON_NOT_LEADER",
  "KRON_NOT_STARTED",
  "KRON_UNREACHABLE",
  "KRON_UNAUTHORIZED",
];

/** One node's handle on the cluster's log. */
export class ClusterLog implements Log, ClusterControl {
  readonly membership: Membership;
  readonly #deps: ClusterLogDeps;
  readonly #log: ReplicatedLog;
  readonly #transport: Transport;
  readonly #credentials: Credentials;
  readonly #dial = createDialQueue();
  readonly #handlers = new Map<string, RequestHandler>();
  /** Whether `roles` has been notified that this node is the leader. */
  #isLeading = false;
  /**
   * Reads that are waiting for the leader. They're abandoned once it's replaced, since a suspended leader never
   * responds.
   */
  readonly #forwardedReads = new Set<AbortController>();
  #admitApp: ((socket: Socket) => void) | undefined;
  #onLeaderChange: () => void = () => undefined;

  private constructor(deps: ClusterLogDeps, transport: Transport, credentials: Credentials) {
    const { settings, journal, clock, random, sink, roles, members } = deps;
    this.#deps = deps;
    this.#transport = transport;
    this.#credentials = credentials;

    const self = { id: credentials.id, incarnation: credentials.incarnation, address: transport.address };
    this.#log = new ReplicatedLog({
      journal,
      clock,
      sink,
      roles: {
        leading: () => this.#leadIfFormed(),
        following: (leader) => {
          this.#isLeading = false;
          this.#abandonReads();
          roles.following(leader);
          this.#onLeaderChange();
        },
        replaced: (snapshot) => roles.replaced(snapshot),
      },
      members,
      timing: settings.timing,
      self: { ...self, http: settings.http, name: settings.name },
      random: () => randomFraction(random),
      send: (messages) => this.#send(messages),
      snapshot: () => this.#snapshot(),
      logTimeMs: deps.logTimeMs,
      unsetBeforeMs: deps.unsetBeforeMs,
    });

    this.membership = new Membership({
      node: this.#log.node,
      clock,
      timing: settings.timing,
      journal,
      snapshots: deps.snapshots,
      addressOf: (id) => this.#addressOf(id),
      onChange: () => {
        transport.refresh();
        // Followers don't talk to each other until the leader fails, but then they need those connections immediately.
        transport.dialAll();
        deps.onMembers(this.membership.members);
        this.#leadIfFormed();
      },
    });
  }

  #leadIfFormed(): void {
    const { settings, roles } = this.#deps;
    const expectedSize = Object.keys(settings.peers ?? {}).length;
    if (this.#isLeading || !this.#log.node.isLeading || this.membership.isForming(expectedSize)) return;

    this.#isLeading = true;
    roles.leading();
    this.#onLeaderChange();
  }

  /**
   * Starts listening for peers. Call `start` to begin participating. Rejects with `KRON_NODE_CLONED`, or like
   * `Transport.listen`.
   */
  static async open(deps: ClusterLogDeps): Promise<ClusterLog> {
    const { settings, journal, clock, random, onFatalRejection } = deps;
    validateClusterKey(settings.key);
    requireOwnDirectory(settings.name, deps.members.nodes.get(journal.identity.id)?.name);

    const credentials = createCredentials(settings, journal.identity);
    let log: ClusterLog | undefined;
    let node: RaftNode | undefined;
    const transport = await Transport.listen({
      clock,
      random,
      credentials,
      logger: settings.logger,
      onFatalRejection,
      listen: settings.listen,
      address: settings.address,
      peers: settings.peers,
      snapshots: deps.snapshots ?? { open: () => undefined },
      format: deps.format,
      members: () => log?.membership.members ?? deps.members,
      onMessages: (messages) => log?.receive(messages),
      onUnreachable: (to) => node?.reportUnreachable(to),
      onGone: (id) => node?.reportGone(id),
      appListener: () => (log?.isLeading === true ? log.#admitApp : undefined),
      onCall: (method, params, signal) => {
        if (method === "describe") return Promise.resolve(describeNode(settings, credentials.cluster, true));
        if (log === undefined) return Promise.reject(new KronError("KRON_NOT_STARTED", "The node is still starting"));
        return log.#handleCall(method, params, signal);
      },
    });

    log = new ClusterLog(deps, transport, credentials);
    node = log.#log.node;
    return log;
  }

  /** Starts participating in the cluster. */
  start(): void {
    this.#transport.dialAll();
    this.#log.start();
    this.membership.start();
    this.#deps.onMembers(this.membership.members);
  }

  get pendingCount(): number {
    return this.#log.pendingCount;
  }

  get pendingBytes(): number {
    return this.#log.pendingBytes;
  }

  /** The address advertised to peers. */
  get address(): string {
    return this.#transport.address;
  }

  /** The address of the node that's accepting changes. Undefined while there's no known leader. */
  get leaderAddress(): string | undefined {
    const { leader } = this.#log.node;
    if (leader !== this.#credentials.id) return this.#transport.addressOf(leader);
    return this.#isLeading ? this.address : undefined;
  }

  /** Sets the listener that's called when `leaderAddress` may have changed. */
  onLeaderChange(listener: () => void): void {
    this.#onLeaderChange = listener;
  }

  /** Passes connections from apps to `admit` whenever this node is the leader. */
  acceptApps(admit: (socket: Socket) => void): void {
    this.#admitApp = admit;
  }

  /** Returns the newest format that each other member can read, or 0 if that's unknown. */
  readableFormats(): readonly number[] {
    return this.#transport.readableFormats();
  }

  view(): ClusterView {
    const { status, members } = this.membership;
    const { peers } = this.#log.node;
    // A node only stores its new address once it leads.
    const nodes = new Map(
      Array.from(members.nodes, ([id, node]) => [id, { ...node, address: this.#addressOf(id) ?? node.address }]),
    );

    return clusterView(
      status,
      { ...members, nodes },
      {
        isUp: (id) => this.#transport.isUp(id),
        isResponsive: (id) => peers.hasHeardFrom(id, this.#deps.settings.timing.electionMs),
        isLost: this.#deps.isLost,
        clockOffsetOf: (id) => peers.clockOffsetOf(id),
      },
    );
  }

  outages(): ClusterOutages | undefined {
    return this.#deps.outages?.();
  }

  async leaderView(): Promise<ClusterView> {
    const localView = this.view();
    if (localView.leaderId === null || localView.leaderId === localView.nodeId) return localView;

    try {
      const [, leaderView] = await this.#callLeader("view", [], { elections: 0 });
      return { ...(leaderView as ClusterView), nodeId: localView.nodeId, appliedIndex: localView.appliedIndex };
    } catch {
      return localView;
    }
  }

  get isLeading(): boolean {
    return this.#isLeading;
  }

  async request(method: string, params: unknown, signal?: AbortSignal): Promise<unknown> {
    const pending = this.#callLeader("request", [method, params], { signal });
    const [, error, result] = await pending.catch((cause: unknown) => {
      if (isSafeToRetry(cause)) throw this.notLeaderError();
      throw new KronError("KRON_OUTCOME_UNKNOWN", `The leader didn't respond: ${messageOf(cause)}`, {
        cause,
        hint: "The request may have been applied. Check before retrying",
      });
    });

    if (Array.isArray(error)) throw parseErrorFrame(error);
    return result;
  }

  async readFromLeader(params: unknown, signal?: AbortSignal): Promise<{ readonly result: unknown } | undefined> {
    const { leaderId } = clusterHealthOf(this.view());
    if (leaderId === null || leaderId === this.#credentials.id) return undefined;

    const read = new AbortController();
    const abandon = (): void => read.abort();
    this.#forwardedReads.add(read);
    signal?.addEventListener("abort", abandon);
    const options = { elections: 0, signal: read.signal };
    const response = await this.#callLeader("request", ["read", params], options).catch(() => undefined);
    this.#forwardedReads.delete(read);
    signal?.removeEventListener("abort", abandon);
    signal?.throwIfAborted();

    if (response === undefined) return undefined;
    const [, error, result] = response;
    if (Array.isArray(error)) throw parseErrorFrame(error);
    return { result };
  }

  #abandonReads(): void {
    for (const read of this.#forwardedReads) read.abort();
  }

  async broadcast(method: string, params: unknown): Promise<ReadonlyMap<number, unknown>> {
    const responses = new Map<number, unknown>();
    const queryNode = async ({ id, isUp, health }: NodeView): Promise<void> => {
      const address = isUp && health !== "unresponsive" ? this.#addressOf(id) : undefined;
      if (address !== undefined) responses.set(id, await this.#call(address, "query", [method, params]));
    };

    // Nodes that fail to respond are omitted.
    await Promise.allSettled(this.view().nodes.map(queryNode));
    return responses;
  }

  handleRequests(method: string, handler: RequestHandler): void {
    this.#handlers.set(method, handler);
  }

  catchUp(timeoutMs: number): Promise<void> {
    return this.#log.node.readIndex(timeoutMs);
  }

  async transferLeadership(to?: number): Promise<number> {
    const [, leader] = await this.#callLeader("transfer", [to ?? null]);
    return leader as number;
  }

  async remove(id: number): Promise<void> {
    // A leader that's removing itself transfers leadership first, so the cluster doesn't have to wait out an election
    // timeout.
    const isLeaderLeaving = id === this.#credentials.id && this.membership.status.lead === id;
    if (isLeaderLeaving && this.membership.members.confState.voters.length > 1) await this.transferLeadership();
    await this.#callLeader("leave", [id]);
  }

  /** Handles an RPC from a peer or from this node itself. */
  async #handleCall(method: string, params: unknown, signal: AbortSignal): Promise<unknown> {
    if (this.#log.node.isLeading && method === "view") return ["done", this.view()];
    // The cluster is still forming.
    if (this.#log.node.isLeading && !this.isLeading && method === "request") return ["redirect", null];

    const [name, args] = Array.isArray(params) ? (params as unknown[]) : [];
    if (method !== "query" && !(this.isLeading && method === "request")) {
      return this.membership.handleRequest(method, params, this.#credentials.cluster);
    }

    const handler = this.#handlers.get(String(name));
    if (handler === undefined) throw new KronError("KRON_NOT_STARTED", "The node is still starting");
    if (method === "query") return handler(args, signal);

    try {
      return ["done", null, await handler(args, signal)];
    } catch (error) {
      // Return the error as a result, because a rejection frame would lose its hint and details.
      return isKronError(error, "KRON_NOT_LEADER") ? ["redirect", null] : ["done", errorBody(toKronError(error))];
    }
  }

  /** Sends an RPC to the leader, waiting up to `elections` election timeouts for there to be one. */
  #callLeader(
    method: string,
    params: readonly unknown[],
    { elections = leaderWaitElections, signal }: { elections?: number; signal?: AbortSignal | undefined } = {},
  ): Promise<readonly unknown[]> {
    const { clock, settings } = this.#deps;
    const deadlineMs = clock.monotonicMs() + elections * settings.timing.electionMs;
    return callLeader({
      clock,
      retryDelayMs,
      addressOf: () => this.#addressOf(this.membership.status.lead),
      send: (address) => this.#call(address, method, params, signal),
      shouldRetry: (error) => isSafeToRetry(error) && signal?.aborted !== true && clock.monotonicMs() < deadlineMs,
    });
  }

  #addressOf(id: number): string | undefined {
    return id === this.#credentials.id ? this.address : this.#transport.addressOf(id);
  }

  /** Sends an RPC to a node, which can be this one. */
  #call(address: string, method: string, params: unknown, signal = new AbortController().signal): Promise<unknown> {
    const { clock, random } = this.#deps;
    if (address === this.address) return this.#handleCall(method, params, signal);
    return callNode(address, { clock, random, credentials: this.#credentials, signal }, method, params, this.#dial);
  }

  propose(entry: Entry): void {
    this.#log.propose(entry);
  }

  /** Creates the error for a write sent to a node that isn't the leader. */
  notLeaderError(): KronError {
    return this.#log.notLeaderError();
  }

  /** Transfers leadership, waits for pending proposals, and disconnects from the cluster. The journal stays open. */
  async close(): Promise<void> {
    this.#abandonReads();
    await this.membership.stop();
    await this.#log.close();
    await this.#transport.close();
  }

  /** Handles messages from peers. Throws `KRON_FRAME_INVALID` for an invalid one. */
  receive(messages: readonly Message[]): void {
    try {
      this.#dispatch(messages);
    } catch (error) {
      if (isKronError(error, "KRON_FRAME_INVALID")) throw error;
      // Rethrowing would only close the connection, but the fault is in this node.
      this.halt();
      this.#deps.onFailed(toKronError(error));
    }
  }

  /** Diverts snapshots that we need to `onBehind`. The core only sees redundant ones, which it simply acknowledges. */
  #dispatch(messages: readonly Message[]): void {
    const { node } = this.#log;
    const isNeeded = ({ type, snapshot }: Message): boolean =>
      type === "MsgSnap" && snapshot !== undefined && !this.covers(snapshot.metadata.index, snapshot.metadata.term);
    const offer = messages.find(isNeeded);

    node.receive(offer === undefined ? messages : messages.filter((message) => !isNeeded(message)));
    if (offer !== undefined && offer.term >= node.status().term)
      this.#deps.onBehind(offer.snapshot?.metadata.index ?? 0);
  }

  /**
   * Whether our log already covers a snapshot. Two logs are identical up to any entry that they share (Raft, section
   * 5.3).
   */
  covers(index: number, term: number): boolean {
    const { journal } = this.#deps;
    if (index <= this.#log.node.status().commit) return true;
    return index <= journal.lastIndex && Math.max(1, journal.term(index)) === term;
  }

  /** Immediately stops sending messages. Call `close` afterward. */
  halt(): void {
    this.#log.node.stop();
  }

  /**
   * `MsgSnap` only announces a snapshot, which the follower then downloads before reopening its directory. We report it
   * as failed after an election timeout, so the announcement repeats until the follower catches up.
   */
  #send(messages: readonly Message[]): void {
    this.#transport.send(messages);
    for (const { type, to } of messages) {
      if (type !== "MsgSnap") continue;
      const { clock, settings } = this.#deps;
      clock.wakeAfter(settings.timing.electionMs, () => this.#log.node.reportSnapshot(to, "SnapshotFailure"), false);
    }
  }

  /**
   * Describes the compacted prefix of the log. It ends at the journal's start rather than at the applied index, so that
   * a follower can catch up under load.
   */
  #snapshot(): Snapshot {
    const { journal } = this.#deps;
    const index = journal.firstIndex - 1;
    const term = Math.max(1, journal.term(index));
    return { data: new Uint8Array(0), metadata: { index, term, confState: this.#log.node.members.confState } };
  }
}

/** Two nodes that share an identity could both vote in the same term. */
function requireOwnDirectory(name: string | undefined, storedName: string | undefined): void {
  if (name === undefined || storedName === undefined || name === storedName) return;
  const message = `This is node ${name}, but its data directory belongs to node ${storedName}`;
  throw new KronError("KRON_NODE_CLONED", message, {
    hint: "If the directory or disk image was copied from that node, delete the data directory here and start again",
    details: { name, storedName },
  });
}

function isSafeToRetry(error: unknown): boolean {
  return isKronError(error) && retryableCodes.includes(error.code);
}

function randomFraction(random: Random): number {
  const [a = 0, b = 0, c = 0, d = 0] = random.bytes(4);
  return ((a << 24) | (b << 16) | (c << 8) | d) / 2 ** 32 + 0.5;
}
