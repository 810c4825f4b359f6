/**
 * The log of a cluster, as a `Log` for the engine. The leader accepts entries, and every node receives the committed
 * ones in order. Proposals of one turn of the event loop are sent together.
 *
 * The outcome of a proposal is known when its index is committed: the entry there is the proposed one, or that of
 * another leader. A node that has lost the leadership and hears from no majority cannot know the outcome, and reports
 * that after a while (`KRON_OUTCOME_UNKNOWN`).
 */

import type { Entry } from "../../core/model/record.ts";
import { packCopy, unpackEntry } from "../../journal/format/codec.ts";
import type { CancelWait, Log, LogSink } from "../../ports.ts";
import { BusyMap } from "../../primitives/churn-map.ts";
import { KronError } from "../../primitives/errors.ts";
import { atEndOfTurn } from "../../system/system.ts";
import type { Entry as RaftEntry, Snapshot } from "../core/entry.ts";
import { type Member, packMembers } from "./members.ts";
import { ClusterNode, type NodeListener, type NodeOptions, readCommitted } from "./node.ts";

/** Called when the role of this node changes. */
export interface Roles {
  /** Proposals are accepted from now on. Everything committed before has reached the sink. */
  leading(): void;
  /** No proposals are accepted from now on. Called each time the leader changes. */
  following(leader: Member | undefined): void;
  /** A snapshot from the leader must replace the state. Nothing else follows. */
  replaced(snapshot: Snapshot): void;
}

interface ReplicatedLogOptions extends Omit<NodeOptions, "listener" | "id"> {
  /** This node, for the others. */
  readonly self: Member;
  readonly sink: LogSink;
  readonly roles: Roles;
}

/** An entry without records, for the beginning of a term or a change of membership. */
const blank: Entry = [0];
/** How long proposals may have no outcome after the leadership was lost. */
const unknownMs = 5_000;

/** One node's end of the log. */
export class ReplicatedLog implements Log, NodeListener {
  readonly node: ClusterNode;
  readonly #options: ReplicatedLogOptions;
  readonly #proposals = new Proposals();
  #queue: Proposal[] = [];
  #queuedBytes = 0;
  #cancelFlush: CancelWait | undefined;
  #cancelUnknown: CancelWait | undefined;
  #cancelAddress: CancelWait | undefined;
  #isClosed = false;

  constructor(options: ReplicatedLogOptions) {
    this.#options = options;
    this.node = new ClusterNode({ ...options, id: options.self.id, listener: this });
  }

  /** Begins to take part in the cluster. */
  start(): void {
    this.node.start();
  }

  get pendingCount(): number {
    return this.#queue.length + this.#proposals.count;
  }

  get pendingBytes(): number {
    return this.#queuedBytes + this.#proposals.bytes;
  }

  /** Throws `KRON_NOT_LEADER`, `KRON_STOPPED` and `KRON_PAYLOAD_INVALID`. */
  propose(entry: Entry): void {
    if (this.#isClosed) throw new KronError("KRON_STOPPED", "The log takes no more entries");
    if (!this.node.isLeading) throw this.notLeader();
    const data = packCopy(entry);
    this.#queue.push({ entry, data });
    this.#queuedBytes += data.length;
    this.#cancelFlush ??= atEndOfTurn(() => this.#flush());
  }

  /** The error for changes on this node. */
  notLeader(): KronError {
    return notLeader(this.node);
  }

  appended(entries: readonly RaftEntry[]): void {
    if (this.#proposals.count > 0) this.#proposals.append(entries);
  }

  committed(entries: readonly RaftEntry[]): void {
    const { sink } = this.#options;
    const lost: Entry[] = [];
    for (const committed of entries) {
      const { index, term, type, data } = committed;
      const own = this.#proposals.take(index, term, lost);
      const isBlank = type === "EntryConfChange" || data.length === 0;
      sink.committed(index, term, own ?? (isBlank ? blank : readCommitted(committed, unpackWhole)));
    }
    if (lost.length > 0) sink.refused(lost, this.notLeader());
    sink.settled();
  }

  leading(): void {
    this.#cancelUnknown?.();
    this.#cancelUnknown = undefined;
    this.#options.roles.leading();
    this.#cancelAddress ??= atEndOfTurn(() => this.#tellAddress());
  }

  /** Makes sure that the list of members has the current address of a founder, or of a leader that has moved. */
  #tellAddress(): void {
    this.#cancelAddress = undefined;
    const { self, clock, timing } = this.#options;
    const known = this.node.members.nodes.get(self.id);
    if (!this.node.isLeading || (known?.address === self.address && known.http === self.http)) return;
    // Another change may be pending. Then this one has no effect, and is repeated.
    this.#cancelAddress = clock.wakeAfter(timing.electionMs, () => this.#tellAddress(), false);
    const context = packMembers([self]);
    try {
      this.node.proposeConfChange({ type: "ConfChangeUpdateNode", nodeId: self.id, context });
    } catch {
      // The leadership was just lost or is being transferred. The next check finds out.
    }
  }

  following(leader: number): void {
    const { roles, sink, clock } = this.#options;
    roles.following(this.node.members.nodes.get(leader));
    const refused = [...this.#takeQueue().map(({ entry }) => entry), ...this.#proposals.takeUnappended()];
    if (refused.length > 0) sink.refused(refused, this.notLeader());
    if (this.#proposals.count > 0) this.#cancelUnknown ??= clock.wakeAfter(unknownMs, () => this.#giveUp());
  }

  replaced(snapshot: Snapshot): void {
    this.#giveUp();
    this.#options.roles.replaced(snapshot);
  }

  /** Accepts no more proposals, and waits for open ones while their outcome can still become known. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const { clock } = this.#options;
    const endMs = clock.monotonicMs() + unknownMs;
    while (this.pendingCount > 0 && this.node.isLeading && clock.monotonicMs() < endMs) {
      await new Promise<void>((resolve) => clock.wakeAfter(1, resolve));
    }
    this.node.stop();
    this.#cancelFlush?.();
    this.#cancelAddress?.();
    this.#giveUp();
  }

  #flush(): void {
    this.#cancelFlush = undefined;
    const { sink, journal } = this.#options;
    const queue = this.#takeQueue();
    if (queue.length === 0) return;
    if (journal.isRefused) {
      const error = new KronError("KRON_DISK_FULL", "The leader's disk refuses writes", {
        hint: "Free some space; meanwhile another node takes the lead",
      });
      sink.refused(entriesOf(queue), error);
      return;
    }
    try {
      this.node.propose(queue.map(({ data }) => data));
      this.#proposals.add(queue);
    } catch (cause) {
      sink.refused(entriesOf(queue), this.node.status().state === "leader" ? backlogFull(cause) : this.notLeader());
      return;
    }
    this.node.goOn();
  }

  #takeQueue(): Proposal[] {
    const queue = this.#queue;
    this.#queue = [];
    this.#queuedBytes = 0;
    return queue;
  }

  #giveUp(): void {
    this.#cancelUnknown?.();
    this.#cancelUnknown = undefined;
    const entries = [...entriesOf(this.#takeQueue()), ...this.#proposals.takeAll()];
    if (entries.length === 0) return;
    const error = new KronError(
      "KRON_OUTCOME_UNKNOWN",
      "The leader was lost before a majority of nodes confirmed the change",
      { hint: "Check whether the change was made before you repeat it" },
    );
    this.#options.sink.refused(entries, error);
  }
}

/** The error for what only a leader does, with the leader as far as it is known. */
export function notLeader({ members, leader: id }: ClusterNode): KronError {
  const leader = members.nodes.get(id);
  const message = leader === undefined ? "No node is known to lead now" : `Node ${leader.id} leads, not this one`;
  return new KronError("KRON_NOT_LEADER", message, {
    hint: leader === undefined ? "Try again in a moment" : `Ask ${leader.http === "" ? leader.address : leader.http}`,
    details: { leaderId: leader?.id ?? null, leaderHttp: leader?.http ?? null },
  });
}

function backlogFull(cause: unknown): KronError {
  return new KronError("KRON_BACKLOG_FULL", "Too many changes wait for a majority of the nodes", {
    cause,
    hint: "See `kron server status`: nodes are missing or slow",
  });
}

function entriesOf(proposals: readonly Proposal[]): Entry[] {
  return proposals.map(({ entry }) => entry);
}

function unpackWhole(data: Uint8Array): Entry {
  return unpackEntry(data, 0, data.length);
}

interface Proposal {
  readonly entry: Entry;
  readonly data: Uint8Array;
}

interface Appended extends Proposal {
  readonly term: number;
}

/** Proposals of this node without an outcome, in order, with the indexes of their entries. */
class Proposals {
  /** Proposals whose index is not known yet. */
  #unappended: Proposal[] = [];
  readonly #appended = new BusyMap<number, Appended>();
  #bytes = 0;

  get count(): number {
    return this.#unappended.length + this.#appended.size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  add(proposals: readonly Proposal[]): void {
    for (const proposal of proposals) {
      this.#unappended.push(proposal);
      this.#bytes += proposal.data.length;
    }
  }

  /** Records the indexes of new entries in the log. */
  append(entries: readonly RaftEntry[]): void {
    let next = 0;
    for (const { index, term, data } of entries) {
      const proposal = this.#unappended[next];
      if (proposal === undefined) break;
      if (proposal.data !== data) continue;
      this.#appended.set(index, { ...proposal, term });
      next += 1;
    }
    if (next > 0) this.#unappended = this.#unappended.slice(next);
  }

  /** The entry that was proposed here and is committed at `index`; undefined when another one is. */
  take(index: number, term: number, lost: Entry[]): Entry | undefined {
    const appended = this.#appended.get(index);
    if (appended === undefined) return undefined;
    this.#appended.delete(index);
    this.#bytes -= appended.data.length;
    if (appended.term === term) return appended.entry;
    lost.push(appended.entry);
    return undefined;
  }

  /** Removes and returns the proposals without an index: the leadership was lost before. */
  takeUnappended(): Entry[] {
    return this.#empty(this.#unappended.splice(0));
  }

  /** Removes and returns all proposals. */
  takeAll(): Entry[] {
    const all = [...this.#appended.values(), ...this.#unappended];
    this.#appended.clear();
    this.#unappended = [];
    return this.#empty(all);
  }

  #empty(proposals: readonly Proposal[]): Entry[] {
    for (const { data } of proposals) this.#bytes -= data.length;
    return proposals.map(({ entry }) => entry);
  }
}
