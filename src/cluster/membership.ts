/**
 * The members of the cluster: nodes join as learners and get a vote once they have caught up. Only the leader changes
 * them.
 */

import { hex } from "../journal/format/base.ts";
import type { NodeIdentity } from "../journal/replica/vote-file.ts";
import type { CancelWait, Clock, Logger, ReplicaJournal } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import { memberIds } from "../raft/core/membership.ts";
import type { Status } from "../raft/core/raw-node.ts";
import { type Member, type Members, packMembers } from "../raft/log/members.ts";
import type { ClusterNode, Timing } from "../raft/log/node.ts";
import { notLeader } from "../raft/log/replicated-log.ts";
import type { Credentials, NodeTls } from "../raft/transport/handshake.ts";
import { pause, until } from "../system/waiting.ts";
import type { SnapshotOffers } from "./replace-state.ts";

/** A learner this close to the end of the log has caught up. */
const caughtUpEntries = 1_000;
/** How often a change of membership is tried while another one is in progress. */
const attemptsMax = 20;
/** Time for a majority to confirm that this node leads, in election timeouts. */
const confirmedElections = 5;

interface MembershipContext {
  readonly node: ClusterNode;
  readonly clock: Clock;
  readonly timing: Timing;
  readonly journal: Pick<ReplicaJournal, "firstIndex">;
  /** Copies for nodes that need entries which are no longer in the journal; undefined if the journal has all entries. */
  readonly snapshots: SnapshotOffers | undefined;
  /** The members or their addresses have changed. */
  readonly onChange: () => void;
}

/** The members of the cluster, on one node. */
export class Membership {
  readonly #context: MembershipContext;
  readonly #node: ClusterNode;
  readonly #clock: Clock;
  readonly #timing: Timing;
  #seen: Members;
  #cancel: CancelWait | undefined;

  constructor(context: MembershipContext) {
    this.#context = context;
    this.#node = context.node;
    this.#clock = context.clock;
    this.#timing = context.timing;
    this.#seen = context.node.members;
  }

  get members(): Members {
    return this.#node.members;
  }

  get status(): Status {
    return this.#node.status();
  }

  /** Promotes learners while this node leads. If there are none, it only watches for changes. */
  start(): void {
    const { heartbeatMs, electionMs } = this.#timing;
    const isAwaited = this.#node.isLeading && this.members.confState.learners.length > 0;
    this.#cancel?.();
    this.#cancel = this.#clock.wakeAfter(isAwaited ? heartbeatMs : electionMs, () => {
      this.start();
      if (this.#seen !== this.members) {
        this.#seen = this.members;
        this.#context.onChange();
      }
      if (this.#node.isLeading) this.#promote();
    });
  }

  /** Stops leading: transfers the leadership to another node, if possible, for at most two election timeouts. */
  async stop(): Promise<void> {
    this.#node.retire();
    this.#cancel?.();
    this.#cancel = undefined;
    if (this.#node.isLeading) await this.handOver().catch(() => undefined);
  }

  /** Resolves when `to`, or else the node with the longest log, leads. Rejects with `KRON_CONFLICT` if it fails. */
  async handOver(to = this.#node.heir): Promise<number> {
    this.#requireLead();
    if (to === undefined || !this.members.confState.voters.includes(to)) {
      throw new KronError("KRON_CONFLICT", to === undefined ? "No other node can lead now" : `Node ${to} has no vote`);
    }
    this.#node.transferLeader(to);
    if (await until(this.#clock, () => this.#node.leader === to, 2 * this.#timing.electionMs)) return to;
    throw new KronError("KRON_CONFLICT", `Node ${to} did not take the lead`);
  }

  /**
   * Adds a node as a learner, once. A member with the same address has lost its disk, and is removed first, as it would
   * count as a voter that is down.
   */
  async admit(node: Omit<Member, "id">): Promise<Member> {
    this.#requireLead();
    const nodes = [...this.members.nodes.values()];
    const known = nodes.find(({ incarnation }) => incarnation === node.incarnation);
    if (known !== undefined) return known;
    const before = nodes.find(({ address }) => address === node.address);
    if (before !== undefined) {
      await this.#untilSilent(before);
      await this.remove(before.id);
    }
    const member = { ...node, id: this.members.lastId + 1 };
    await this.#change("ConfChangeAddLearnerNode", member.id, member);
    // It is promoted later, unless this node stops.
    if (this.#cancel !== undefined) this.start();
    const admitted = this.members.nodes.get(member.id);
    // Another node may have received the same number at the same time.
    return admitted?.incarnation === node.incarnation ? admitted : this.admit(node);
  }

  /**
   * Removes a node permanently. Rejects with `KRON_CONFLICT` if too few of the remaining voters are up to form a
   * majority.
   */
  async remove(id: number): Promise<void> {
    this.#requireLead();
    await this.#change("ConfChangeRemoveNode", id);
  }

  /** The first entry that a reachable node still needs; Infinity if this node does not lead. */
  firstNeeded(): number {
    const active = [...this.status.progress.values()].filter(({ recentActive }) => recentActive);
    return Math.min(Number.POSITIVE_INFINITY, ...active.map(({ match }) => match + 1));
  }

  /** Answers another node. Rejects with the reason, or with `KRON_NOT_LEADER` if it must ask another one. */
  async answer(method: string, params: unknown, cluster: string): Promise<unknown> {
    const [one, address, http] = Array.isArray(params) ? (params as unknown[]) : [];
    // A leader that cannot commit until others have its state still counts as the leader here.
    const isLeading = method === "snapshot" ? this.status.state === "leader" : this.#node.isLeading;
    if (!isLeading) {
      const leader = this.members.nodes.get(this.#node.leader);
      return ["elsewhere", leader?.address ?? null];
    }
    if (method === "join" && typeof one === "string" && typeof address === "string" && typeof http === "string") {
      const { id } = await this.admit({ incarnation: one, address, http });
      return ["done", id, cluster];
    }
    if (method === "end") return ["done", await this.#end()];
    if (method === "snapshot" && Number.isSafeInteger(one)) return ["done", ...(await this.#offer(one as number))];
    if (method === "transfer")
      return ["done", await this.handOver(Number.isSafeInteger(one) ? (one as number) : undefined)];
    if (method === "leave" && Number.isSafeInteger(one)) {
      await this.remove(one as number);
      return ["done"];
    }
    throw new KronError("KRON_FRAME_INVALID", `Expected a request of a node, got ${method}`);
  }

  /**
   * The end of the leader's log, after a majority has confirmed that it leads: so it includes all that a node
   * acknowledged before.
   */
  async #end(): Promise<number> {
    await this.#node.readIndex(confirmedElections * this.#timing.electionMs);
    this.#requireLead();
    return this.status.lastIndex;
  }

  /** Offers a snapshot that reaches at least `leastIndex`. Empty if that is 0 and the journal has all entries. */
  async #offer(leastIndex: number): Promise<readonly unknown[]> {
    const { snapshots, journal } = this.#context;
    const self = this.members.nodes.get(this.#node.leader);
    if (snapshots === undefined || self === undefined || (journal.firstIndex === 1 && leastIndex === 0)) return [];
    while (this.#node.appliedIndex < leastIndex) {
      this.#requireLead();
      await pause(this.#clock, 10);
    }
    return [self.id, self.address, ...(await snapshots.offer(leastIndex))];
  }

  #isUp(id: number): boolean {
    return id === this.status.id || this.#node.peers.isHeard(id, this.#timing.electionMs);
  }

  /** Waits until a majority of the voters, without this one, has answered, for at most an election timeout. */
  async #untilDispensable(id: number): Promise<void> {
    const startMs = this.#clock.monotonicMs();
    for (;;) {
      this.#requireLead();
      const { voters } = this.members.confState;
      const left = voters.filter((voter) => voter !== id);
      if (left.length === 0) throw new KronError("KRON_CONFLICT", `Node ${id} is the only one with a vote`);
      const silent = left.filter((voter) => voter !== this.status.id && !this.#node.peers.hasAnswered(voter, startMs));
      if (silent.length < left.length / 2) return;
      if (this.#clock.monotonicMs() - startMs > this.#timing.electionMs) {
        const down = silent.join(", ");
        throw new KronError("KRON_CONFLICT", `Expected a majority without node ${id}, but node ${down} is down`, {
          hint: `Start node ${down} again, or remove it first if it will not be back`,
        });
      }
      await pause(this.#clock, 10);
    }
  }

  /** A node that has just stopped may still count as up. */
  async #untilSilent({ id, address }: Member): Promise<void> {
    if (await until(this.#clock, () => !this.#isUp(id), 3 * this.#timing.electionMs)) return;
    throw new KronError("KRON_CONFLICT", `Expected an address of its own, but node ${id} is up at ${address}`, {
      hint: "Say with --raft where the others reach this node",
    });
  }

  /** Promotes learners that have nearly caught up, unless there would be no majority of voters that are up. */
  #promote(): void {
    const { progress, commit, config } = this.status;
    const ready = config.learners.find((id) => {
      const learner = progress.get(id);
      return learner?.state === "replicate" && learner.recentActive && learner.match + caughtUpEntries >= commit;
    });
    if (ready === undefined) return;
    const voters = [...config.voters, ready];
    if (voters.filter((id) => this.#isUp(id)).length <= voters.length / 2) return;
    this.#propose("ConfChangeAddNode", ready);
  }

  /** Proposes a change until it is applied: a change has no effect while another one is in progress. */
  async #change(type: "ConfChangeAddLearnerNode" | "ConfChangeRemoveNode", id: number, member?: Member): Promise<void> {
    const isWanted = type === "ConfChangeAddLearnerNode";
    const isDone = (): boolean => memberIds(this.members.confState).includes(id) === isWanted;
    for (let attempt = 1; !isDone(); attempt += 1) {
      this.#requireLead();
      if (attempt > attemptsMax) throw new KronError("KRON_DEADLINE", "No majority has agreed to the change in time");
      // Another node may have left since the last attempt.
      if (this.members.confState.voters.includes(id)) await this.#untilDispensable(id);
      this.#propose(type, id, member);
      await until(this.#clock, isDone, this.#timing.electionMs);
    }
  }

  #propose(
    type: "ConfChangeAddLearnerNode" | "ConfChangeAddNode" | "ConfChangeRemoveNode",
    id: number,
    member?: Member,
  ): void {
    const context = member === undefined ? new Uint8Array(0) : packMembers([member]);
    try {
      this.#node.proposeConfChange({ type, nodeId: id, context });
    } catch {
      // The leadership is being transferred. The caller notices it, and learners are checked again later.
    }
  }

  #requireLead(): void {
    if (!this.#node.isLeading) throw notLeader(this.#node);
  }
}

/** How a node takes part in a cluster. */
export interface ClusterSettings {
  /** `host:port` on which this node listens for the others. */
  readonly listen: string;
  /** Its address for the others, if that is different. */
  readonly address?: string | undefined;
  /** The address of its HTTP interface, to which other nodes redirect clients; empty if it has none. */
  readonly http: string;
  /** The secret that all nodes know, at least 32 bytes. */
  readonly key: Uint8Array;
  /** Nodes of the cluster to join, for a directory that belongs to none yet. Empty to found a cluster. */
  readonly join: readonly string[];
  /** Undefined: no encryption between nodes. */
  readonly tls: NodeTls | undefined;
  readonly timing: Timing;
  /** Logs problems between the nodes. */
  readonly logger: Logger;
}

/** The identity that a node sends to the others; without an `identity`, that of a node which has not joined yet. */
export function credentialsOf(
  { key, tls }: Pick<ClusterSettings, "key" | "tls">,
  identity?: NodeIdentity,
): Credentials {
  if (identity === undefined) return { cluster: "", id: 0, incarnation: "", key, tls };
  return { cluster: hex(identity.uuid), id: identity.id, incarnation: hex(identity.incarnation), key, tls };
}
