import type { ConfState } from "./entry.ts";
import { memberIds, NO_MEMBERS } from "./membership.ts";
import { Inflights, Progress } from "./progress.ts";

/** The members of the group as of the last applied change, with the progress of each. */
export class Group {
  readonly #inflightMsgsMax: number;
  readonly #inflightBytesMax: number;
  readonly #progress = new Map<number, Progress>();
  readonly #votes = new Map<number, boolean>();
  #electorates: readonly ConfState[] = [];
  #members: ConfState = NO_MEMBERS;
  #ids: readonly number[] = [];

  constructor(inflightMsgsMax: number, inflightBytesMax: number) {
    this.#inflightMsgsMax = inflightMsgsMax;
    this.#inflightBytesMax = inflightBytesMax;
  }

  get members(): ConfState {
    return this.#members;
  }

  /** All members, including learners, ordered by id. Messages are sent in this order, so that runs are repeatable. */
  get ids(): readonly number[] {
    return this.#ids;
  }

  progressOf(id: number): Progress | undefined {
    return this.#progress.get(id);
  }

  isVoter(id: number): boolean {
    return this.#members.voters.includes(id);
  }

  /** Applies a new membership. For new members, `next` is the next entry to send. */
  change(members: ConfState, next: number): void {
    this.#members = members;
    this.#ids = memberIds(members);
    for (const id of this.#progress.keys()) if (!this.#ids.includes(id)) this.#progress.delete(id);
    for (const id of this.#ids) {
      if (this.#progress.has(id)) continue;
      const progress = new Progress(next, new Inflights(this.#inflightMsgsMax, this.#inflightBytesMax));
      // It had no chance to answer yet, and must not count as lost at the next check of the quorum.
      progress.recentActive = true;
      this.#progress.set(id, progress);
    }
  }

  /** Resets the progress of all members, and all votes. */
  reset(next: number): void {
    this.#votes.clear();
    for (const progress of this.#progress.values()) progress.reset(next);
  }

  /** Begins an election that must be won in each of `electorates`. */
  callElection(electorates: readonly ConfState[]): void {
    this.#votes.clear();
    this.#electorates = electorates;
  }

  /** Records the first vote of `id`. Returns the state of the election. */
  vote(id: number, isGranted: boolean): VoteResult {
    if (!this.#votes.has(id)) this.#votes.set(id, isGranted);
    const results = this.#electorates.map(({ voters }) => voteResult(voters, this.#votes));
    if (results.includes("lost")) return "lost";
    return results.includes("pending") ? "pending" : "won";
  }

  /** The last index that a quorum has on disk. */
  committed(): number {
    return reachedByQuorum(this.#members.voters, (id) => this.#progress.get(id)?.match ?? 0);
  }

  /** The last round of heartbeats that a quorum has answered. The leader `self` counts if it is a voter. */
  confirmedRound(self: number): number {
    return reachedByQuorum(this.#members.voters, (id) =>
      id === self ? Number.POSITIVE_INFINITY : (this.#progress.get(id)?.round ?? 0),
    );
  }

  /** Whether a quorum was active since the last call. The leader `self` always is. */
  checkActive(self: number): boolean {
    const isActive = isQuorum(
      this.#members.voters,
      (id) => id === self || this.#progress.get(id)?.recentActive === true,
    );
    for (const progress of this.#progress.values()) progress.recentActive = false;
    return isActive;
  }
}

/** The state of a vote. */
export type VoteResult = "won" | "lost" | "pending";

/** The highest value that a quorum has reached; Infinity without voters. `reachedBy` gives the value of a member. */
export function reachedByQuorum(voters: readonly number[], reachedBy: (id: number) => number): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY;
  // Insertion sort: this runs for each answer of a follower, and there are few.
  const descending: number[] = [];
  for (const id of voters) {
    const reached = reachedBy(id);
    let position = descending.length;
    for (; position > 0 && (descending[position - 1] ?? 0) < reached; position--) {
      descending[position] = descending[position - 1] ?? 0;
    }
    descending[position] = reached;
  }
  // With 4 or 5 voters this is the third highest value: a majority has at least that.
  return descending[voters.length >> 1] ?? 0;
}

/** Whether `isActive` is true for a quorum. */
export function isQuorum(voters: readonly number[], isActive: (id: number) => boolean): boolean {
  return reachedByQuorum(voters, (id) => (isActive(id) ? 1 : 0)) > 0;
}

/** The state of a vote; won without voters. Members without an entry in `votes` have not answered. */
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
