/** The leader's view of each member: how much of the log it has, and which messages to it are in flight. */

import { assert } from "../../primitives/assert.ts";

/**
 * How the leader replicates to a follower.
 *
 * - `probe` sends one `MsgApp` at a time, to find where the logs match.
 * - `replicate` sends as much as the inflight window allows.
 * - `snapshot` sends nothing until the snapshot transfer succeeds or fails.
 */
export type ProgressState = "probe" | "replicate" | "snapshot";

/** One member's replication progress. Invariant: `match < next`. */
export class Progress {
  readonly inflights: Inflights;
  state: ProgressState = "probe";
  /** The last index known to be on the member's disk. */
  match = 0;
  /** The next index to send. */
  next: number;
  /** The highest commit index sent to the member, unless that message is known to be lost. */
  sentCommit = 0;
  /** In the `snapshot` state, the index of the snapshot being sent. */
  pendingSnapshot = 0;
  /** Whether the member has responded since the last quorum check. */
  recentActive = false;
  /** The latest heartbeat round the member has acknowledged. */
  round = 0;
  /** Whether we're waiting for an append or heartbeat response before sending more. */
  #isFlowPaused = false;

  constructor(next: number, inflights: Inflights) {
    this.next = next;
    this.inflights = inflights;
  }

  /** Whether sending is currently throttled. */
  get isPaused(): boolean {
    return this.state === "snapshot" || this.#isFlowPaused;
  }

  /** Resets the progress for a new term or role. `next` is the index after our last entry. */
  reset(next: number): void {
    this.match = 0;
    this.next = next;
    this.sentCommit = 0;
    this.recentActive = false;
    this.round = 0;
    this.#resetState("probe");
  }

  becomeProbe(): void {
    // After a successful snapshot, we know the next index without waiting for a response.
    const next = this.state === "snapshot" ? Math.max(this.match, this.pendingSnapshot) + 1 : this.match + 1;
    this.#resetState("probe");
    this.#rewindTo(next);
  }

  becomeReplicate(): void {
    this.#resetState("replicate");
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#resetState("snapshot");
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.sentCommit = index;
  }

  /** Records a `MsgApp` with `count` entries, starting at `next`. */
  recordSent(count: number, bytes: number, commit: number): void {
    assert(this.state !== "snapshot", "No entries are sent during a snapshot transfer");
    if (count > 0 && this.state === "replicate") {
      this.next += count;
      this.inflights.add(this.next - 1, bytes);
    }

    this.#isFlowPaused = this.state === "replicate" ? this.inflights.isFull : this.#isFlowPaused || count > 0;
    this.sentCommit = Math.max(this.sentCommit, commit);
  }

  /** Resumes sending. Call this on a heartbeat response, since an unacknowledged `MsgApp` may have been lost. */
  resume(): void {
    this.#isFlowPaused = false;
  }

  /** Pauses sending until the member's next response. */
  pause(): void {
    this.#isFlowPaused = true;
  }

  /** Records that the member has everything up to `index`. Returns whether `match` advanced. */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;

    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.#isFlowPaused = false;
    return true;
  }

  /**
   * Handles a rejection of the entries after `rejected`, with a `hint` about where the logs might match. Returns
   * whether `next` moved back. It doesn't for a stale rejection that a later response has superseded (bug 33).
   */
  maybeDecrTo(rejected: number, hint: number): boolean {
    if (this.state === "replicate") {
      if (rejected <= this.match) return false;
      this.#rewindTo(this.match + 1);
      return true;
    }

    if (this.next - 1 !== rejected) return false;
    this.#rewindTo(Math.max(Math.min(rejected, hint + 1), this.match + 1));
    this.#isFlowPaused = false;
    return true;
  }

  #rewindTo(next: number): void {
    this.next = next;
    this.sentCommit = Math.min(this.sentCommit, next - 1);
  }

  #resetState(state: ProgressState): void {
    this.state = state;
    this.pendingSnapshot = 0;
    this.#isFlowPaused = false;
    this.inflights.clear();
  }
}

/**
 * The sliding window of unacknowledged `MsgApp` messages to one follower. Stores each one's last index and size, oldest
 * first.
 */
export class Inflights {
  readonly #maxCount: number;
  readonly #maxBytes: number;
  #messages: { readonly lastIndex: number; readonly bytes: number }[] = [];
  #bytes = 0;

  constructor(maxCount: number, maxBytes: number) {
    this.#maxCount = maxCount;
    this.#maxBytes = maxBytes;
  }

  get count(): number {
    return this.#messages.length;
  }

  /** Whether the window is full. The last message is allowed to overshoot the byte limit. */
  get isFull(): boolean {
    return this.count >= this.#maxCount || this.#bytes >= this.#maxBytes;
  }

  add(lastIndex: number, bytes: number): void {
    this.#messages.push({ lastIndex, bytes });
    this.#bytes += bytes;
  }

  /** Frees the messages whose entries are all at or below the acknowledged `index`. */
  freeTo(index: number): void {
    for (
      let oldest = this.#messages[0];
      oldest !== undefined && oldest.lastIndex <= index;
      oldest = this.#messages[0]
    ) {
      this.#bytes -= oldest.bytes;
      this.#messages.shift();
    }
  }

  clear(): void {
    this.#messages = [];
    this.#bytes = 0;
  }
}
