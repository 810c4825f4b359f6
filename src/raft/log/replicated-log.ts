/**
 * Adapts a Raft node to the engine's `Log` interface. The leader accepts entries, and every node receives the committed
 * ones in order. Proposals made in the same event loop iteration are sent together.
 *
 * We learn a proposal's outcome when its index commits, or when an entry from a later term does. A deposed leader that
 * can't reach a majority never finds out, and eventually reports `KRON_OUTCOME_UNKNOWN`.
 */

import type { Entry } from "../../core/model/record.ts";
import { packCopy, unpackEntry } from "../../journal/format/codec.ts";
import type { CancelWait, Log, LogSink } from "../../ports.ts";
import { ChurnMap } from "../../primitives/churn-map.ts";
import { ignoreErrors, KronError } from "../../primitives/errors.ts";
import { atEndOfTurn } from "../../system/system.ts";
import type { Entry as RaftEntry, Snapshot } from "../core/entry.ts";
import { type Member, packMembers } from "./members.ts";
import { decodeCommitted, type NodeListener, type NodeOptions, RaftNode } from "./node.ts";

export interface RoleListener {
  /** Proposals are now accepted. All earlier entries have reached the sink. */
  leading(): void;
  /** Proposals are no longer accepted. Called on every leader change. */
  following(leader: Member | undefined): void;
  /** The state must be replaced with a snapshot from the leader. This is the last callback. */
  replaced(snapshot: Snapshot): void;
}

interface ReplicatedLogOptions extends Omit<NodeOptions, "listener" | "id"> {
  /** This node's identity and advertised addresses. */
  readonly self: Member;
  readonly sink: LogSink;
  readonly roles: RoleListener;
}

/** Stands in for a new leader's no-op entry or a membership change. */
const blank: Entry = [0];
/** How long to wait for the outcome of pending proposals after losing leadership. */
const outcomeTimeoutMs = 5_000;

/** One node's view of the replicated log. */
export class ReplicatedLog implements Log, NodeListener {
  readonly node: RaftNode;
  readonly #options: ReplicatedLogOptions;
  readonly #proposals = new PendingProposals();
  #queue: Proposal[] = [];
  #queuedBytes = 0;
  #cancelFlush: CancelWait | undefined;
  #cancelOutcomeTimeout: CancelWait | undefined;
  #cancelPublishAddress: CancelWait | undefined;
  #isClosed = false;

  constructor(options: ReplicatedLogOptions) {
    this.#options = options;
    this.node = new RaftNode({ ...options, id: options.self.id, listener: this });
  }

  /** Starts participating in the cluster. */
  start(): void {
    this.node.start();
  }

  get pendingCount(): number {
    return this.#queue.length + this.#proposals.count;
  }

  get pendingBytes(): number {
    return this.#queuedBytes + this.#proposals.bytes;
  }

  /** Throws `KRON_NOT_LEADER`, `KRON_STOPPED`, or `KRON_PAYLOAD_INVALID`. */
  propose(entry: Entry): void {
    if (this.#isClosed) throw new KronError("KRON_STOPPED", "The log is closed");
    if (!this.node.isLeading) throw this.notLeaderError();

    const data = packCopy(entry);
    this.#queue.push({ entry, data });
    this.#queuedBytes += data.length;
    this.#cancelFlush ??= atEndOfTurn(() => this.#flush());
  }

  /** Creates the error for a write sent to a node that isn't the leader. */
  notLeaderError(): KronError {
    return notLeaderError(this.node);
  }

  appended(entries: readonly RaftEntry[]): void {
    if (this.#proposals.count > 0) this.#proposals.append(entries);
  }

  committed(entries: readonly RaftEntry[]): void {
    const { sink } = this.#options;
    const lost: Entry[] = [];
    for (const committed of entries) {
      const { index, term, type, data } = committed;
      const proposed = this.#proposals.take(index, term, lost);
      const isBlank = type === "EntryConfChange" || data.length === 0;
      sink.committed(index, term, proposed ?? (isBlank ? blank : decodeCommitted(committed, decodeEntry)));
    }

    this.#proposals.takeSuperseded(entries.at(-1)?.term ?? 0, lost);
    if (lost.length > 0) sink.rejected(lost, this.notLeaderError());
    sink.settled();
  }

  leading(): void {
    this.#cancelOutcomeTimeout?.();
    this.#cancelOutcomeTimeout = undefined;
    this.#options.roles.leading();
    this.#cancelPublishAddress ??= atEndOfTurn(() => this.#publishAddress());
  }

  /** Publishes our current addresses to the membership, in case we just bootstrapped the cluster or have moved. */
  #publishAddress(): void {
    this.#cancelPublishAddress = undefined;
    const { self, clock, timing } = this.#options;
    const published = this.node.members.nodes.get(self.id);
    const isCurrent =
      published?.address === self.address && published.http === self.http && published.name === self.name;
    if (!this.node.isLeading || isCurrent) return;

    // This change is ignored if another one is pending, so check again later.
    this.#cancelPublishAddress = clock.wakeAfter(timing.electionMs, () => this.#publishAddress(), false);
    const context = packMembers([self]);
    // If we just lost leadership or are transferring it, the next check will notice.
    ignoreErrors(() => this.node.proposeConfChange({ type: "ConfChangeUpdateNode", nodeId: self.id, context }));
  }

  following(leader: number): void {
    const { roles, sink, clock } = this.#options;
    roles.following(this.node.members.nodes.get(leader));

    const rejected = [...this.#takeQueue().map(({ entry }) => entry), ...this.#proposals.takeUnappended()];
    if (rejected.length > 0) sink.rejected(rejected, this.notLeaderError());

    if (this.#proposals.count > 0)
      this.#cancelOutcomeTimeout ??= clock.wakeAfter(outcomeTimeoutMs, () => this.#failPending());
  }

  stalled(isStalled: boolean): void {
    if (!this.#isClosed) this.#options.sink.stalled?.(isStalled);
  }

  replaced(snapshot: Snapshot): void {
    this.#failPending();
    this.#options.roles.replaced(snapshot);
  }

  /**
   * Stops accepting proposals, and waits up to `outcomeTimeoutMs` for pending ones while this node is still the leader.
   */
  async close(): Promise<void> {
    this.#isClosed = true;

    const { clock } = this.#options;
    const deadlineMs = clock.monotonicMs() + outcomeTimeoutMs;
    while (this.pendingCount > 0 && this.node.isLeading && clock.monotonicMs() < deadlineMs) {
      await new Promise<void>((resolve) => clock.wakeAfter(1, resolve));
    }

    this.node.stop();
    this.#cancelFlush?.();
    this.#cancelPublishAddress?.();
    this.#failPending();
  }

  #flush(): void {
    this.#cancelFlush = undefined;
    const { sink, journal } = this.#options;
    const queue = this.#takeQueue();
    if (queue.length === 0) return;

    if (journal.isDiskFull) {
      const error = new KronError("KRON_DISK_FULL", "The leader can't write to its disk", {
        hint: "Free up disk space. In the meantime, another node will become the leader if a majority can write",
      });
      sink.rejected(entriesOf(queue), error);
      return;
    }

    try {
      this.node.propose(queue.map(({ data }) => data));
      this.#proposals.add(queue);
    } catch (cause) {
      const isLeader = this.node.status().state === "leader";
      sink.rejected(entriesOf(queue), isLeader ? backlogFullError(cause) : this.notLeaderError());
      return;
    }

    this.node.processReady();
  }

  #takeQueue(): Proposal[] {
    const queue = this.#queue;
    this.#queue = [];
    this.#queuedBytes = 0;
    return queue;
  }

  #failPending(): void {
    this.#cancelOutcomeTimeout?.();
    this.#cancelOutcomeTimeout = undefined;

    const entries = [...entriesOf(this.#takeQueue()), ...this.#proposals.takeAll()];
    if (entries.length === 0) return;

    const error = new KronError(
      "KRON_OUTCOME_UNKNOWN",
      "Leadership was lost before a majority of nodes confirmed the change",
      { hint: "Check whether the change was applied before retrying" },
    );
    this.#options.sink.rejected(entries, error);
  }
}

/** Creates the error for a leader-only operation, naming the leader if it's known. */
export function notLeaderError({ members, leader: id }: RaftNode): KronError {
  const leader = members.nodes.get(id);
  if (leader === undefined) {
    return new KronError("KRON_NOT_LEADER", "The cluster has no known leader", {
      hint: "Try again in a moment",
      details: { leaderId: null, leaderHttp: null },
    });
  }

  return new KronError("KRON_NOT_LEADER", `This node isn't the leader (node ${leader.name ?? leader.id} is)`, {
    hint: `Send the request to ${leader.http === "" ? leader.address : leader.http}`,
    details: { leaderId: leader.id, leaderHttp: leader.http },
  });
}

function backlogFullError(cause: unknown): KronError {
  return new KronError("KRON_TOO_MANY_WRITES", "Too many changes are waiting to be replicated to a majority of nodes", {
    cause,
    hint: "Some nodes are down or slow. Run `kron server status` to see which",
  });
}

function entriesOf(proposals: readonly Proposal[]): Entry[] {
  return proposals.map(({ entry }) => entry);
}

function decodeEntry(data: Uint8Array): Entry {
  return unpackEntry(data, 0, data.length);
}

interface Proposal {
  readonly entry: Entry;
  readonly data: Uint8Array;
}

interface AppendedProposal extends Proposal {
  readonly term: number;
}

/** This node's proposals whose outcome isn't known yet, in order. */
class PendingProposals {
  /** Proposals that haven't been assigned an index yet. */
  #unappended: Proposal[] = [];
  readonly #appended = new ChurnMap<number, AppendedProposal>();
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

  /** Matches newly appended entries to their proposals, to learn their indexes. */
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

  /**
   * Returns our proposal if it's the one that committed at `index`. If another leader's entry replaced it, adds it to
   * `lost` instead.
   */
  take(index: number, term: number, lost: Entry[]): Entry | undefined {
    const appended = this.#appended.get(index);
    if (appended === undefined) return undefined;

    this.#appended.delete(index);
    this.#bytes -= appended.data.length;
    if (appended.term === term) return appended.entry;
    lost.push(appended.entry);
    return undefined;
  }

  /**
   * Moves the proposals from before `committedTerm` to `lost`. Terms never decrease along the log, so they can no
   * longer commit, and we may reuse their indexes if we lead again.
   */
  takeSuperseded(committedTerm: number, lost: Entry[]): void {
    for (let index = this.#appended.first(); index !== undefined; index = this.#appended.first()) {
      if ((this.#appended.get(index) as AppendedProposal).term >= committedTerm) return;
      this.take(index, committedTerm, lost);
    }
  }

  /** Removes and returns the proposals that weren't appended before we lost leadership. */
  takeUnappended(): Entry[] {
    return this.#release(this.#unappended.splice(0));
  }

  /** Removes and returns all proposals. */
  takeAll(): Entry[] {
    const all = [...this.#appended.values(), ...this.#unappended];
    this.#appended.clear();
    this.#unappended = [];
    return this.#release(all);
  }

  #release(proposals: readonly Proposal[]): Entry[] {
    for (const { data } of proposals) this.#bytes -= data.length;
    return proposals.map(({ entry }) => entry);
  }
}
