/**
 * Checks Raft's safety properties (figure 3 in the paper) across all simulated nodes: at most one leader and one vote
 * per term, matching logs, committed entries that stay on a quorum's disks and in every later leader's log, and
 * identical applied entries.
 */

import type { ConfState, Entry, HardState } from "../../../src/raft/core/entry.ts";
import { isQuorum } from "../../../src/raft/core/group.ts";
import type { Message } from "../../../src/raft/core/message.ts";
import type { SimDisk } from "./disk.ts";

/** Thrown when an invariant is violated. */
export class InvariantViolation extends Error {}

interface KnownEntry {
  readonly previousTerm: number;
  readonly entry: Entry;
}

interface AppliedEntry {
  readonly entry: Entry;
  readonly digest: number;
}

/** The parts of a node that the checker can inspect. */
export interface ObservedNode {
  readonly id: number;
  readonly disk: SimDisk;
  /** The applied configuration and the one before it. A leader may have committed under either. */
  readonly members: readonly ConfState[];
  /** Returns the term at `index`, including unwritten entries, or undefined if there's no such entry. */
  termAt(index: number): number | undefined;
}

export class InvariantChecker {
  readonly #nodes: ReadonlyMap<number, ObservedNode>;
  readonly #leaders = new Map<number, number>();
  readonly #votes = new Map<number, number>();
  /** Entries by term and index. Two logs that share an entry must be identical up to it. */
  readonly #entries = new Map<number, KnownEntry>();
  /** The first entry applied at each index, starting at `#first`. */
  readonly #applied: AppliedEntry[] = [];
  readonly #first: number;
  /** The last entry known to be committed, and the term in which it was committed. */
  #committed = { index: 0, term: 0, inTerm: 0 };

  constructor(nodes: ReadonlyMap<number, ObservedNode>, firstIndex: number) {
    this.#nodes = nodes;
    this.#first = firstIndex;
  }

  /** The highest index that any node has applied. */
  get lastApplied(): number {
    return this.#first + this.#applied.length - 1;
  }

  /** The applied entries, in order. */
  get history(): readonly Entry[] {
    return this.#applied.map(({ entry }) => entry);
  }

  onElected(node: ObservedNode, term: number): void {
    const { id, disk } = node;
    const previous = this.#leaders.get(term) ?? id;
    this.#leaders.set(term, id);
    if (previous !== id)
      throw new InvariantViolation(`Election Safety: nodes ${previous} and ${id} are both leaders in term ${term}`);
    const { index, term: entryTerm, inTerm } = this.#committed;
    if (inTerm >= term || index < disk.storage.firstIndex()) return;
    if (node.termAt(index) !== entryTerm) {
      throw new InvariantViolation(
        `Leader Completeness: node ${id} leads term ${term} without entry ${index} of term ${entryTerm}`,
      );
    }
  }

  onWrite({ id, disk }: ObservedNode, entries: readonly Entry[]): void {
    let previousTerm = entries[0] === undefined ? 0 : disk.storage.term(entries[0].index - 1);
    for (const entry of entries) {
      const key = entry.term * 2 ** 24 + entry.index;
      const known = this.#entries.get(key);
      if (known === undefined) this.#entries.set(key, { previousTerm, entry });
      else if (known.previousTerm !== previousTerm || known.entry.data !== entry.data) {
        throw new InvariantViolation(
          `Log Matching: node ${id} has a different entry ${entry.index} in term ${entry.term}`,
        );
      }
      previousTerm = entry.term;
    }
  }

  /** Checks that a node has persisted whatever an outgoing response acknowledges. */
  onSend({ id, disk }: ObservedNode, message: Message): void {
    const { type, term, index, reject } = message;
    if (type !== "MsgAppResp" && type !== "MsgVoteResp") return;
    if (disk.durableTerm < term)
      throw new InvariantViolation(`Node ${id} responded in term ${term} before persisting it`);
    // A response from an earlier term may be released by the same write that overwrites its entries. It's late, but it
    // was true at the time.
    if (reject || term < disk.durableTerm) return;
    if (type === "MsgAppResp" && disk.durableIndex < index)
      throw new InvariantViolation(`Node ${id} acknowledged entry ${index} before persisting it`);
  }

  /** Checks that a persisted hard state doesn't change the node's vote within a term. */
  onHardState(id: number, { term, vote }: Pick<HardState, "term" | "vote">): void {
    const key = term * 64 + id;
    const previous = this.#votes.get(key) ?? vote;
    if (vote !== 0) this.#votes.set(key, vote);
    if (previous !== vote)
      throw new InvariantViolation(`Node ${id} voted for both ${previous} and ${vote} in term ${term}`);
  }

  /** Checks that a leader's commit index is durable on a quorum. */
  onCommit(node: ObservedNode, index: number, term: number): void {
    const { id, members } = node;
    if (index <= this.#committed.index) return;
    const entryTerm = node.termAt(index) ?? 0;
    const isHeld = (member: number): boolean => this.#nodes.get(member)?.disk.holds(index, entryTerm) === true;
    if (!members.some(({ voters }) => isQuorum(voters, isHeld))) {
      throw new InvariantViolation(`Node ${id} committed entry ${index} before a quorum persisted it`);
    }
    this.#committed = { index, term: entryTerm, inTerm: term };
  }

  /** Checks the next entry that a node applies, and returns the digest of its resulting state. */
  onApply(id: number, entry: Entry, digest: number): number {
    const next = mix(digest, entry);
    const known = this.#applied[entry.index - this.#first];
    if (known === undefined) {
      if (entry.index !== this.lastApplied + 1)
        throw new InvariantViolation(`Node ${id} skipped entries before ${entry.index}`);
      this.#applied.push({ entry, digest: next });
    } else if (known.entry.data !== entry.data || known.entry.term !== entry.term || known.digest !== next) {
      throw new InvariantViolation(`State Machine Safety: node ${id} applied a different entry ${entry.index}`);
    }
    return next;
  }

  /** Checks that a restored snapshot matches the state at `index`. */
  onRestore(id: number, index: number, digest: number): void {
    const known = index < this.#first ? 0 : this.#applied[index - this.#first]?.digest;
    if (known !== digest)
      throw new InvariantViolation(`Node ${id} restored a snapshot at index ${index} that matches no applied state`);
  }
}

function mix(digest: number, { index, term, data }: Entry): number {
  let sum = Math.imul(digest ^ index, 0x01000193) ^ Math.imul(term, 0x9e3779b1);
  for (const byte of data) sum = Math.imul(sum ^ byte, 0x01000193);
  return sum >>> 0;
}
