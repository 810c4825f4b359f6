/**
 * The log of a clustered runtime: a node over the journal of this directory, connected to the others. The engine sees a
 * `Log`.
 */

import type { Entry } from "../core/model/record.ts";
import type { ClusterView, NodeView } from "../core/views/cluster-view.ts";
import type { ClusterControl, RequestAnswer } from "../engine/cluster-control.ts";
import { errorBody, readError, toKronError } from "../ipc/protocol.ts";
import type { OpenedReplica } from "../journal/replica/replica.ts";
import type { Clock, Log, LogSink, Random } from "../ports.ts";
import { isKronError, KronError, type KronErrorCode, messageOf } from "../primitives/errors.ts";
import type { Snapshot } from "../raft/core/entry.ts";
import type { Message } from "../raft/core/message.ts";
import type { Members } from "../raft/log/members.ts";
import type { ClusterNode } from "../raft/log/node.ts";
import { ReplicatedLog, type Roles } from "../raft/log/replicated-log.ts";
import { type Credentials, checkKey } from "../raft/transport/handshake.ts";
import { callNode, Transport } from "../raft/transport/transport.ts";
import { clusterView } from "./cluster-view.ts";
import { askLeader } from "./leader-rpc.ts";
import { type ClusterSettings, credentialsOf, Membership } from "./membership.ts";
import type { SnapshotOffers } from "./replace-state.ts";

interface ClusterLogParts {
  readonly settings: ClusterSettings;
  readonly journal: OpenedReplica;
  /** The members as of the journal's commit index. */
  readonly members: Members;
  /** The format of the log, as far as it is applied. */
  readonly format: () => number;
  /** See `NodeOptions.logTimeMs`. */
  readonly logTimeMs: () => number;
  readonly clock: Clock;
  readonly random: Random;
  readonly sink: LogSink;
  readonly roles: Roles;
  readonly snapshots: SnapshotOffers | undefined;
  /** The cluster has replaced this node, or has a format that it cannot read. The node must stop. */
  readonly onReplaced: (error: KronError) => void;
  /**
   * Called when this node must stop, for example because a message shows that its log lacks entries it had confirmed.
   */
  readonly onFailed: (error: KronError) => void;
  /** This node lacks entries that the leader has only in a snapshot, which reaches to `index`. */
  readonly onBehind: (index: number) => void;
  /** The members or their addresses have changed. */
  readonly onMembers: (members: Members) => void;
}

/** How long a change waits for a leader, in election timeouts. */
const leaderWaitElections = 3;
const pauseMs = 100;
/** Errors after which a request was certainly not handled, so that it may be sent again. */
const unheard: readonly KronErrorCode[] = [
  "KRON_NOT_LEADER",
  "KRON_NOT_STARTED",
  "KRON_UNREACHABLE",
  "KRON_UNAUTHORIZED",
];

/** The cluster's log on one node. */
export class ClusterLog implements Log, ClusterControl {
  readonly membership: Membership;
  readonly #parts: ClusterLogParts;
  readonly #log: ReplicatedLog;
  readonly #transport: Transport;
  readonly #credentials: Credentials;
  readonly #answers = new Map<string, RequestAnswer>();

  private constructor(parts: ClusterLogParts, transport: Transport, credentials: Credentials) {
    const { settings, journal, clock, random, sink, roles, members } = parts;
    this.#parts = parts;
    this.#transport = transport;
    this.#credentials = credentials;
    const self = { id: credentials.id, incarnation: credentials.incarnation, address: transport.address };
    this.#log = new ReplicatedLog({
      journal,
      clock,
      sink,
      roles,
      members,
      timing: settings.timing,
      self: { ...self, http: settings.http },
      random: () => fractionOf(random),
      send: (messages) => this.#send(messages),
      snapshot: () => this.#snapshot(),
      logTimeMs: parts.logTimeMs,
    });
    this.membership = new Membership({
      node: this.#log.node,
      clock,
      timing: settings.timing,
      journal,
      snapshots: parts.snapshots,
      onChange: () => {
        transport.refresh();
        // Followers need no connections to each other until their leader is lost, and then need them at once.
        transport.dialAll();
        parts.onMembers(this.membership.members);
      },
    });
  }

  /** Listens for the other nodes; `start` begins to take part. Rejects as `Transport.listen` does. */
  static async open(parts: ClusterLogParts): Promise<ClusterLog> {
    const { settings, journal, clock, random, onReplaced } = parts;
    checkKey(settings.key);
    const credentials = credentialsOf(settings, journal.identity);
    let log: ClusterLog | undefined;
    let node: ClusterNode | undefined;
    const transport = await Transport.listen({
      clock,
      random,
      credentials,
      logger: settings.logger,
      onReplaced,
      listen: settings.listen,
      address: settings.address,
      snapshots: parts.snapshots ?? { open: () => undefined },
      format: parts.format,
      members: () => log?.membership.members ?? parts.members,
      onMessages: (messages) => log?.receive(messages),
      onUnreachable: (to) => node?.reportUnreachable(to),
      onGone: (id) => node?.reportGone(id),
      onCall: (method, params, signal) => {
        if (log === undefined) return Promise.reject(new KronError("KRON_NOT_STARTED", "The node is starting"));
        return log.#answer(method, params, signal);
      },
    });
    log = new ClusterLog(parts, transport, credentials);
    node = log.#log.node;
    return log;
  }

  /** Starts to take part in the cluster. */
  start(): void {
    this.#transport.dialAll();
    this.#log.start();
    this.membership.start();
    this.#parts.onMembers(this.membership.members);
  }

  get pendingCount(): number {
    return this.#log.pendingCount;
  }

  get pendingBytes(): number {
    return this.#log.pendingBytes;
  }

  /** The address of this node for the others. */
  get address(): string {
    return this.#transport.address;
  }

  /** The latest format that all other members read; 0 while that is unknown. */
  readableFormat(): number {
    return this.#transport.readableFormat();
  }

  view(): ClusterView {
    const { status, members } = this.membership;
    const { peers } = this.#log.node;
    return clusterView(status, members, {
      isUp: (id) => this.#transport.isUp(id),
      isHeard: (id) => peers.isHeard(id, this.#parts.settings.timing.electionMs),
      clockOf: (id) => peers.clockOf(id),
    });
  }

  async wholeView(): Promise<ClusterView> {
    const own = this.view();
    if (own.leaderId === null || own.leaderId === own.nodeId) return own;
    try {
      const [, led] = await this.#askLeader("view", [], 0);
      return { ...(led as ClusterView), nodeId: own.nodeId, appliedIndex: own.appliedIndex };
    } catch {
      return own;
    }
  }

  get isLeading(): boolean {
    return this.#log.node.isLeading;
  }

  async request(method: string, params: unknown, signal?: AbortSignal): Promise<unknown> {
    const asked = this.#askLeader("request", [method, params], leaderWaitElections, signal);
    const [, refusal, result] = await asked.catch((cause: unknown) => {
      if (isUnheard(cause)) throw this.notLeader();
      throw new KronError("KRON_OUTCOME_UNKNOWN", `Expected an answer from the leader: ${messageOf(cause)}`, {
        cause,
        hint: "The request may have been carried out: check before you repeat it",
      });
    });
    if (Array.isArray(refusal)) throw readError(refusal);
    return result;
  }

  async askNodes(method: string, params: unknown): Promise<ReadonlyMap<number, unknown>> {
    const answers = new Map<number, unknown>();
    const ask = async ({ id, isUp }: NodeView): Promise<void> => {
      const address = isUp ? this.#addressOf(id) : undefined;
      if (address !== undefined) answers.set(id, await this.#call(address, "ask", [method, params]));
    };
    // Nodes that do not answer are left out.
    await Promise.allSettled(this.view().nodes.map(ask));
    return answers;
  }

  answerRequests(method: string, answer: RequestAnswer): void {
    this.#answers.set(method, answer);
  }

  catchUp(timeoutMs: number): Promise<void> {
    return this.#log.node.readIndex(timeoutMs);
  }

  async handOver(to?: number): Promise<number> {
    const [, leader] = await this.#askLeader("transfer", [to ?? null]);
    return leader as number;
  }

  async remove(id: number): Promise<void> {
    // A leader that leaves transfers the leadership first, so that no election is needed.
    const isOwn = id === this.#credentials.id && this.membership.status.lead === id;
    if (isOwn && this.membership.members.confState.voters.length > 1) await this.handOver();
    await this.#askLeader("leave", [id]);
  }

  /** Answers another node, or this one when it leads. */
  async #answer(method: string, params: unknown, signal: AbortSignal): Promise<unknown> {
    if (this.isLeading && method === "view") return ["done", this.view()];
    const [name, given] = Array.isArray(params) ? (params as unknown[]) : [];
    if (method !== "ask" && !(this.isLeading && method === "request")) {
      return this.membership.answer(method, params, this.#credentials.cluster);
    }
    const answer = this.#answers.get(String(name));
    if (answer === undefined) throw new KronError("KRON_NOT_STARTED", "The node is starting");
    if (method === "ask") return answer(given, signal);
    try {
      return ["done", null, await answer(given, signal)];
    } catch (error) {
      // The refusal of a connection would lose the hint and the details.
      return isKronError(error, "KRON_NOT_LEADER") ? ["elsewhere", null] : ["done", errorBody(toKronError(error))];
    }
  }

  /** Waits for a leader for at most `elections` election timeouts. */
  #askLeader(
    method: string,
    params: readonly unknown[],
    elections = leaderWaitElections,
    signal?: AbortSignal,
  ): Promise<readonly unknown[]> {
    const { clock, settings } = this.#parts;
    const endMs = clock.monotonicMs() + elections * settings.timing.electionMs;
    return askLeader({
      clock,
      pauseMs,
      addressOf: () => this.#addressOf(this.membership.status.lead),
      send: (address) => this.#call(address, method, params, signal),
      mayRepeat: (error) => isUnheard(error) && clock.monotonicMs() < endMs,
    });
  }

  #addressOf(id: number): string | undefined {
    return id === this.#credentials.id ? this.address : this.#transport.addressOf(id);
  }

  /** Sends a request to a node, which may be this one. */
  #call(address: string, method: string, params: unknown, signal = new AbortController().signal): Promise<unknown> {
    const { clock, random } = this.#parts;
    if (address === this.address) return this.#answer(method, params, signal);
    return callNode(address, { clock, random, credentials: this.#credentials, signal }, method, params);
  }

  propose(entry: Entry): void {
    this.#log.propose(entry);
  }

  /** Why this node takes no changes. */
  notLeader(): KronError {
    return this.#log.notLeader();
  }

  /** Transfers the leadership, waits for open proposals, and stops taking part. The journal stays open. */
  async close(): Promise<void> {
    await this.membership.stop();
    await this.#log.close();
    await this.#transport.close();
  }

  /** Handles messages of other nodes. Throws `KRON_FRAME_INVALID` for invalid ones. */
  receive(messages: readonly Message[]): void {
    try {
      this.#hear(messages);
    } catch (error) {
      if (isKronError(error, "KRON_FRAME_INVALID")) throw error;
      // An error here would only end the connection, but this node has the fault.
      this.halt();
      this.#parts.onFailed(toKronError(error));
    }
  }

  /** The core only sees snapshots that this node has no need of, and answers that it has them. */
  #hear(messages: readonly Message[]): void {
    const { node } = this.#log;
    const isNeeded = ({ type, snapshot }: Message): boolean =>
      type === "MsgSnap" && snapshot !== undefined && !this.holds(snapshot.metadata.index, snapshot.metadata.term);
    const offer = messages.find(isNeeded);
    node.receive(offer === undefined ? messages : messages.filter((message) => !isNeeded(message)));
    if (offer !== undefined && offer.term >= node.status().term)
      this.#parts.onBehind(offer.snapshot?.metadata.index ?? 0);
  }

  /**
   * Whether this node already has everything in a snapshot: two logs are equal up to any entry that both have (Raft, section 7).
   */
  holds(index: number, term: number): boolean {
    const { journal } = this.#parts;
    if (index <= this.#log.node.status().commit) return true;
    return index <= journal.lastIndex && Math.max(1, journal.term(index)) === term;
  }

  /** Sends nothing more from this moment on. Call `close` afterwards. */
  halt(): void {
    this.#log.node.stop();
  }

  /** A snapshot message only announces a snapshot. The follower fetches it, and opens its directory again. */
  #send(messages: readonly Message[]): void {
    this.#transport.send(messages);
    for (const { type, to } of messages) {
      if (type !== "MsgSnap") continue;
      const { clock, settings } = this.#parts;
      clock.wakeAfter(settings.timing.electionMs, () => this.#log.node.reportSnapshot(to, "SnapshotFailure"), false);
    }
  }

  /** The first entry that is not only in snapshots. It is kept behind the applied entries, so that a follower under load can catch up. */
  #snapshot(): Snapshot {
    const { journal } = this.#parts;
    const index = journal.firstIndex - 1;
    const term = Math.max(1, journal.term(index));
    return { data: new Uint8Array(0), metadata: { index, term, confState: this.#log.node.members.confState } };
  }
}

function isUnheard(error: unknown): boolean {
  return isKronError(error) && unheard.includes(error.code);
}

function fractionOf(random: Random): number {
  const [a = 0, b = 0, c = 0, d = 0] = random.bytes(4);
  return ((a << 24) | (b << 16) | (c << 8) | d) / 2 ** 32 + 0.5;
}
