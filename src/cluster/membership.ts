/**
 * Manages cluster membership. Nodes join as learners and are promoted to voters once they've caught up. Only the leader
 * makes changes.
 */

import { hex } from "../journal/format/base.ts";
import type { NodeIdentity } from "../journal/replica/vote-file.ts";
import type { CancelWait, Clock, Logger, ReplicaJournal } from "../ports.ts";
import { ignoreErrors, KronError } from "../primitives/errors.ts";
import { memberIds } from "../raft/core/membership.ts";
import type { Status } from "../raft/core/raw-node.ts";
import { type Member, type Members, packMembers } from "../raft/log/members.ts";
import type { RaftNode, Timing } from "../raft/log/node.ts";
import { notLeaderError } from "../raft/log/replicated-log.ts";
import type { Credentials } from "../raft/transport/handshake.ts";
import { pollUntil, sleep } from "../system/waiting.ts";
import type { SnapshotOffers } from "./snapshot-offers.ts";

/** A learner within this many entries of the commit index counts as caught up. */
const caughtUpEntries = 1_000;
/** How many times to propose a membership change, which is ignored while another is in progress. */
const maxAttempts = 20;
/** How many election timeouts to wait for a majority to confirm our leadership. */
const readTimeoutElections = 5;
const pollMs = 10;

interface MembershipContext {
  readonly node: RaftNode;
  readonly clock: Clock;
  readonly timing: Timing;
  readonly journal: Pick<ReplicaJournal, "firstIndex">;
  /** Snapshots for nodes that need compacted entries. Undefined if the journal is never compacted. */
  readonly snapshots: SnapshotOffers | undefined;
  /** Returns a member's current address, which may be newer than the stored one. */
  readonly addressOf: (id: number) => string | undefined;
  /** Called when the members or their addresses change. */
  readonly onChange: () => void;
}

/** Handles joins, promotions, removals, and leadership transfers on one node. */
export class Membership {
  readonly #context: MembershipContext;
  readonly #node: RaftNode;
  readonly #clock: Clock;
  readonly #timing: Timing;
  #lastSeenMembers: Members;
  #cancel: CancelWait | undefined;

  constructor(context: MembershipContext) {
    this.#context = context;
    this.#node = context.node;
    this.#clock = context.clock;
    this.#timing = context.timing;
    this.#lastSeenMembers = context.node.members;
  }

  get members(): Members {
    return this.#node.members;
  }

  get status(): Status {
    return this.#node.status();
  }

  /** Whether this node has applied its own promotion. */
  get isVoter(): boolean {
    return this.members.confState.voters.includes(this.status.id);
  }

  /** Starts polling for membership changes and, while this node is the leader, for learners to promote. */
  start(): void {
    const { heartbeatMs, electionMs } = this.#timing;
    const hasLearners = this.#node.isLeading && this.members.confState.learners.length > 0;

    this.#cancel?.();
    this.#cancel = this.#clock.wakeAfter(hasLearners ? heartbeatMs : electionMs, () => {
      this.start();
      if (this.#lastSeenMembers !== this.members) {
        this.#lastSeenMembers = this.members;
        this.#context.onChange();
      }
      if (this.#node.isLeading) this.#promote();
    });
  }

  /** Stops polling and transfers leadership if possible, waiting up to two election timeouts. */
  async stop(): Promise<void> {
    this.#node.retire();
    this.#cancel?.();
    this.#cancel = undefined;
    if (this.#node.isLeading) await this.transferLeadership().catch(() => undefined);
  }

  /**
   * Transfers leadership to `to`, which defaults to the most up-to-date voter, and resolves to its ID. Rejects with
   * `KRON_NOT_LEADER`, or with `KRON_CONFLICT` if there's no eligible voter or the transfer times out.
   */
  async transferLeadership(to = this.#node.bestTransferee): Promise<number> {
    this.#requireLeadership();
    if (to === undefined) throw new KronError("KRON_CONFLICT", "No other node is able to become the leader right now");
    if (!this.members.confState.voters.includes(to))
      throw new KronError("KRON_CONFLICT", `Node ${this.#nameOf(to)} isn't a voter`);

    this.#node.transferLeader(to);
    if (await pollUntil(this.#clock, () => this.#node.leader === to, 2 * this.#timing.electionMs)) return to;
    throw new KronError("KRON_CONFLICT", `The leadership transfer to node ${this.#nameOf(to)} timed out`);
  }

  /**
   * Adds a node as a learner. Idempotent. An existing member with the same address or name must have lost its disk, so
   * we remove it first rather than keep counting it as a voter that's down.
   */
  async addLearner(node: Omit<Member, "id">): Promise<Member> {
    this.#requireLeadership();
    const nodes = [...this.members.nodes.values()];
    const existing = nodes.find(({ incarnation }) => incarnation === node.incarnation);
    if (existing !== undefined) return existing;

    const previous = nodes.find(
      ({ id, name }) => this.#context.addressOf(id) === node.address || (name !== undefined && name === node.name),
    );
    if (previous !== undefined) {
      await this.#waitUntilDown(previous);
      await this.remove(previous.id);
      return this.addLearner(node);
    }

    const member = { ...node, id: this.members.lastId + 1 };
    await this.#change("ConfChangeAddLearnerNode", member.id, member);
    // Restart polling at the faster rate so the learner is promoted promptly, unless we're stopping.
    if (this.#cancel !== undefined) this.start();

    const admitted = this.members.nodes.get(member.id);
    // A concurrent join may have been given the same ID, in which case we try again.
    return admitted?.incarnation === node.incarnation ? admitted : this.addLearner(node);
  }

  /**
   * Permanently removes a node. Rejects with `KRON_CONFLICT` if the remaining voters that are up wouldn't form a
   * majority.
   */
  async remove(id: number): Promise<void> {
    this.#requireLeadership();
    await this.#change("ConfChangeRemoveNode", id);
  }

  /**
   * Whether the cluster is still too small to accept changes. A new one starts with a single voter, and an acknowledged
   * change must not live on one disk. A cluster that has had a member removed is past that stage, however small it's
   * become.
   */
  isForming(expectedSize: number): boolean {
    const { confState, lastId } = this.members;
    return confState.voters.length <= expectedSize / 2 && memberIds(confState).length === lastId;
  }

  /** Returns the first index that an active node still needs, or Infinity if this node isn't the leader. */
  firstNeededIndex(): number {
    const active = [...this.status.progress.values()].filter(({ recentActive }) => recentActive);
    return Math.min(Number.POSITIVE_INFINITY, ...active.map(({ match }) => match + 1));
  }

  /**
   * Waits until each node has the entries through `index` or counts as down, which takes a while if it has only just
   * stopped. Gives up after a few election timeouts.
   */
  async waitUntilReplicated(index: number): Promise<void> {
    // Each quorum check clears `recentActive`, even for a node that's up.
    const isReplicated = (): boolean =>
      [...this.status.progress].every(([id, node]) => node.match >= index || !(node.recentActive || this.#isUp(id)));
    await pollUntil(this.#clock, isReplicated, 3 * this.#timing.electionMs);
  }

  /**
   * Handles an RPC from another node. Resolves to `["done", …]`, or to `["redirect", leaderAddress]` if this node isn't
   * the leader.
   */
  async handleRequest(method: string, params: unknown, cluster: string): Promise<unknown> {
    const [firstParam, address, http, name] = Array.isArray(params) ? (params as unknown[]) : [];
    // A new leader may be unable to commit until its followers have its snapshot, so it has to serve snapshots before
    // then.
    const isLeading = method === "snapshot" ? this.status.state === "leader" : this.#node.isLeading;
    if (!isLeading) return ["redirect", this.#context.addressOf(this.#node.leader) ?? null];

    if (
      method === "join" &&
      typeof firstParam === "string" &&
      typeof address === "string" &&
      typeof http === "string"
    ) {
      const { id } = await this.addLearner({
        incarnation: firstParam,
        address,
        http,
        ...(typeof name === "string" && { name }),
      });
      return ["done", id, cluster];
    }

    const integer = Number.isSafeInteger(firstParam) ? (firstParam as number) : undefined;
    if (method === "lastIndex") return ["done", await this.#confirmedLastIndex()];
    if (method === "snapshot" && integer !== undefined) return ["done", ...(await this.#offer(integer))];
    if (method === "transfer") return ["done", await this.transferLeadership(integer)];
    if (method === "leave" && integer !== undefined) {
      await this.remove(integer);
      return ["done"];
    }

    throw new KronError("KRON_FRAME_INVALID", `Unknown or malformed cluster request: ${method}`);
  }

  /**
   * Returns the leader's last index, once a majority has confirmed its leadership. That guarantees the log includes
   * every committed entry the caller ever acknowledged.
   */
  async #confirmedLastIndex(): Promise<number> {
    await this.#node.readIndex(readTimeoutElections * this.#timing.electionMs);
    this.#requireLeadership();
    return this.status.lastIndex;
  }

  /**
   * Offers a snapshot that covers at least `minIndex`. Resolves to an empty array if that's 0 and the journal is still
   * complete.
   */
  async #offer(minIndex: number): Promise<readonly unknown[]> {
    const { snapshots, journal } = this.#context;
    const self = this.members.nodes.get(this.#node.leader);
    if (snapshots === undefined || self === undefined || (journal.firstIndex === 1 && minIndex === 0)) return [];

    while (this.#node.appliedIndex < minIndex) {
      this.#requireLeadership();
      await sleep(this.#clock, pollMs);
    }
    return [self.id, this.#context.addressOf(self.id), ...(await snapshots.offer(minIndex))];
  }

  /** The label that `kron cluster status` shows. Numbers follow the join order, so node 2 may be named n3. */
  #nameOf(id: number): string {
    return this.members.nodes.get(id)?.name ?? String(id);
  }

  #isUp(id: number): boolean {
    return id === this.status.id || this.#node.peers.hasHeardFrom(id, this.#timing.electionMs);
  }

  /** Waits up to an election timeout for a majority of the voters other than `id` to respond to a heartbeat. */
  async #waitForQuorumWithout(id: number): Promise<void> {
    const startMs = this.#clock.monotonicMs();
    for (;;) {
      this.#requireLeadership();
      const { voters } = this.members.confState;
      const remaining = voters.filter((voter) => voter !== id);
      if (remaining.length === 0)
        throw new KronError("KRON_CONFLICT", `Cannot remove node ${this.#nameOf(id)}: it's the only voter`);

      const unresponsive = remaining.filter(
        (voter) => voter !== this.status.id && !this.#node.peers.hasRespondedSince(voter, startMs),
      );
      if (unresponsive.length < remaining.length / 2) return;

      if (this.#clock.monotonicMs() - startMs > this.#timing.electionMs) {
        const down = unresponsive.map((voter) => `node ${this.#nameOf(voter)}`).join(" and ");
        const message = `Cannot remove node ${this.#nameOf(id)}: with ${down} down, there would be no majority`;
        throw new KronError("KRON_CONFLICT", message, {
          hint: `Restart ${down}, or first remove any node that isn't coming back`,
        });
      }
      await sleep(this.#clock, pollMs);
    }
  }

  /** Waits for a member to count as down, which takes a while if it has only just stopped. */
  async #waitUntilDown({ id, name }: Member): Promise<void> {
    if (await pollUntil(this.#clock, () => !this.#isUp(id), 3 * this.#timing.electionMs)) return;
    throw new KronError("KRON_CONFLICT", `Node ${name ?? id} is still running at ${this.#context.addressOf(id)}`, {
      hint: "Give this node its own address and ID",
    });
  }

  /** Promotes a learner that has caught up, unless that would leave the cluster without a majority of live voters. */
  #promote(): void {
    const { progress, commit, config } = this.status;
    const caughtUpId = config.learners.find((id) => {
      const learner = progress.get(id);
      return learner?.state === "replicate" && learner.recentActive && learner.match + caughtUpEntries >= commit;
    });
    if (caughtUpId === undefined) return;

    const voters = [...config.voters, caughtUpId];
    if (voters.filter((id) => this.#isUp(id)).length <= voters.length / 2) return;
    this.#propose("ConfChangeAddNode", caughtUpId);
  }

  /** Keeps proposing a change until it's applied, because a proposal is ignored while another change is in progress. */
  async #change(type: "ConfChangeAddLearnerNode" | "ConfChangeRemoveNode", id: number, member?: Member): Promise<void> {
    const shouldBeMember = type === "ConfChangeAddLearnerNode";
    const isDone = (): boolean => memberIds(this.members.confState).includes(id) === shouldBeMember;

    for (let attempt = 1; !isDone(); attempt += 1) {
      this.#requireLeadership();
      if (attempt > maxAttempts)
        throw new KronError("KRON_REQUEST_TIMEOUT", "Timed out waiting for a majority to commit the membership change");

      // Check on every attempt, since another node may have left in the meantime.
      if (this.members.confState.voters.includes(id)) await this.#waitForQuorumWithout(id);
      this.#propose(type, id, member);
      await pollUntil(this.#clock, isDone, this.#timing.electionMs);
    }
  }

  #propose(
    type: "ConfChangeAddLearnerNode" | "ConfChangeAddNode" | "ConfChangeRemoveNode",
    id: number,
    member?: Member,
  ): void {
    const context = member === undefined ? new Uint8Array(0) : packMembers([member]);
    // This fails during a leadership transfer. Callers will notice, and learners are checked again later.
    ignoreErrors(() => this.#node.proposeConfChange({ type, nodeId: id, context }));
  }

  #requireLeadership(): void {
    if (!this.#node.isLeading) throw notLeaderError(this.#node);
  }
}

export interface ClusterSettings {
  /** The ID that the operator gave this node. Required with `peers`. */
  readonly name?: string | undefined;
  /**
   * Every node's address by name, including this one's. With this, a new node decides for itself whether to join or
   * bootstrap.
   */
  readonly peers?: Readonly<Record<string, string>> | undefined;
  /** The `host:port` to listen on for peers. */
  readonly listen: string;
  /** The address advertised to peers, if it differs from `listen`. */
  readonly address?: string | undefined;
  /** The HTTP address that other nodes redirect clients to, or an empty string if there is none. */
  readonly http: string;
  /** The cluster's shared secret, at least 32 bytes. */
  readonly key: Uint8Array;
  /**
   * Addresses of existing nodes to join through or fetch the state from. For a new node that has none, see
   * `discovery.ts`.
   */
  readonly join: readonly string[];
  /** If false, a new node with neither `peers` nor `join` waits for a cluster to contact it, and never creates one. */
  readonly canBootstrap?: boolean;
  readonly timing: Timing;
  /** Logs connection problems and leadership changes. */
  readonly logger: Logger;
}

/** Builds a node's handshake credentials. Omit `identity` for a node that hasn't joined yet. */
export function createCredentials({ key }: Pick<ClusterSettings, "key">, identity?: NodeIdentity): Credentials {
  if (identity === undefined) return { cluster: "", id: 0, incarnation: "", key };
  return { cluster: hex(identity.uuid), id: identity.id, incarnation: hex(identity.incarnation), key };
}
