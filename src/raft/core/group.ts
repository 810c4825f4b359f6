import type { ConfState } from "./entry.ts";
import { memberIds, NO_MEMBERS } from "./membership.ts";
import { Inflights, Progress } from "./progress.ts";

/**
 * Tracks the membership as of the last applied change, along with each member's progress and vote. Corresponds to
 * etcd's `ProgressTracker`.
 */
export class Group {
  readonly #maxInflightMsgs: number;
  readonly #maxInflightBytes: number;
  readonly #progress = new Map<number, Progress>();
  readonly #votes = new Map<number, boolean>();
  #electorates: readonly ConfState[] = [];
  #members: ConfState = NO_MEMBERS;
  #ids: readonly number[] = [];

  constructor(maxInflightMsgs: number, maxInflightBytes: number) {
    this.#maxInflightMsgs = maxInflightMsgs;
    this.#maxInflightBytes = maxInflightBytes;
  }

  get members(): ConfState {
    return this.#members;
  }

  /** All members, including learners, sorted by ID. Messages are sent in this order to keep the core deterministic. */
  get ids(): readonly number[] {
    return this.#ids;
  }

  progressOf(id: number): Progress | undefined {
    return this.#progress.get(id);
  }

  isVoter(id: number): boolean {
    return this.#members.voters.includes(id);
  }

  /** Switches to a new membership. New members start with `next` as their next index. */
  change(members: ConfState, next: number): void {
    this.#members = members;
    this.#ids = memberIds(members);

    for (const id of this.#progress.keys()) if (!this.#ids.includes(id)) this.#progress.delete(id);
    for (const id of this.#ids) {
      if (this.#progress.has(id)) continue;
      const progress = new Progress(next, new Inflights(this.#maxInflightMsgs, this.#maxInflightBytes));
      // A new member hasn't had a chance to respond, so the next quorum check must not count it as inactive.
      progress.recentActive = true;
      this.#progress.set(id, progress);
    }
  }

  /** Resets all progress and votes. */
  reset(next: number): void {
    this.#votes.clear();
    for (const progress of this.#progress.values()) progress.reset(next);
  }

  /** Starts an election that has to win a majority in every one of `electorates`. */
  startElection(electorates: readonly ConfState[]): void {
    this.#votes.clear();
    this.#electorates = electorates;
  }

  /** Records a vote, ignoring repeats, and returns the election's result so far. */
  vote(id: number, isGranted: boolean): VoteResult {
    if (!this.#votes.has(id)) this.#votes.set(id, isGranted);

    const results = this.#electorates.map(({ voters }) => voteResult(voters, this.#votes));
    if (results.includes("lost")) return "lost";
    return results.includes("pending") ? "pending" : "won";
  }

  /** Returns the highest index that a quorum has on disk. */
  committed(): number {
    return quorumValue(this.#members.voters, (id) => this.#progress.get(id)?.match ?? 0);
  }

  /** Returns the latest heartbeat round that a quorum has acknowledged. The leader `self` counts if it's a voter. */
  confirmedRound(self: number): number {
    return quorumValue(this.#members.voters, (id) =>
      id === self ? Number.POSITIVE_INFINITY : (this.#progress.get(id)?.round ?? 0),
    );
  }

  /** Returns whether a quorum has been active since the last call. The leader `self` always counts as active. */
  checkActive(self: number): boolean {
    const isActive = isQuorum(
      this.#members.voters,
      (id) => id === self || this.#progress.get(id)?.recentActive === true,
    );
    for (const progress of this.#progress.values()) progress.recentActive = false;
    return isActive;
  }
}

/** An election's result so far. */
export type VoteResult = "won" | "lost" | "pending";

/**
 * Returns the highest value that a quorum has reached, or Infinity if there are no voters. `valueFor` returns a voter's
 * value.
 */
export function quorumValue(voters: readonly number[], valueFor: (id: number) => number): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY;

  // Use insertion sort, since this runs on every follower response and there are only a few voters.
  const descending: number[] = [];
  for (const id of voters) {
    const reached = valueFor(id);
    let position = descending.length;
    for (; position > 0 && (descending[position - 1] ?? 0) < reached; position--) {
      descending[position] = descending[position - 1] ?? 0;
    }
    descending[position] = reached;
  }

  // For example, with 4 or 5 voters, a majority has reached the third highest value.
  return descending[voters.length >> 1] ?? 0;
}

/** Whether `isActive` is true for a quorum. */
export function isQuorum(voters: readonly number[], isActive: (id: number) => boolean): boolean {
  return quorumValue(voters, (id) => (isActive(id) ? 1 : 0)) > 0;
}

/** Tallies an election. Voters missing from `votes` haven't responded yet. With no voters, the election is won. */
export function voteResult(voters: readonly number[], votes: ReadonlyMap<number, boolean>): VoteResult {
  if (voters.length === 0) return "won";

  const majority = (voters.length >> 1) + 1;
  let granted = 0;
  let missing = 0;
  for (const id of voters) {
    const vote = votes.get(id);
    if (vote === undefined) missing += 1;
    else if (vote) granted += 1;
  }

  if (granted >= majority) return "won";
  return granted + missing >= majority ? "pending" : "lost";
}
