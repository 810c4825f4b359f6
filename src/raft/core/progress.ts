/** What a leader knows about each member, and what it has sent to it without an answer. */

import { assert } from "../../primitives/assert.ts";

/**
 * How a leader sends to a follower. `probe`: one `MsgApp` at a time, to find where the logs agree. `replicate`: as much
 * as the window allows. `snapshot`: nothing, until the snapshot has arrived or failed.
 */
export type ProgressState = "probe" | "replicate" | "snapshot";

/** The progress of one member. `match < next` always holds. */
export class Progress {
  readonly inflights: Inflights;
  state: ProgressState = "probe";
  /** The last entry known to be on the member's disk. */
  match = 0;
  /** The next entry to send. */
  next: number;
  /** The highest commit index sent to it, unless the message is known to be lost. */
  sentCommit = 0;
  /** In state `snapshot`: the index of the snapshot that is being sent. */
  pendingSnapshot = 0;
  /** Whether a message has come from it since the last check of the quorum. */
  recentActive = false;
  /** The last round of heartbeats it has answered. */
  round = 0;
  /** Whether to wait for an answer, or for the next answer to a heartbeat, before sending more. */
  #awaits = false;

  constructor(next: number, inflights: Inflights) {
    this.next = next;
    this.inflights = inflights;
  }

  /** Whether nothing may be sent now. */
  get isPaused(): boolean {
    return this.state === "snapshot" || this.#awaits;
  }

  /** Starts again, for a leader whose log ends before `next`. */
  reset(next: number): void {
    this.match = 0;
    this.next = next;
    this.sentCommit = 0;
    this.recentActive = false;
    this.round = 0;
    this.#enter("probe");
  }

  becomeProbe(): void {
    // After a snapshot that has arrived, the next entry is known before the member answers.
    const next = this.state === "snapshot" ? Math.max(this.match, this.pendingSnapshot) + 1 : this.match + 1;
    this.#enter("probe");
    this.#rewindTo(next);
  }

  becomeReplicate(): void {
    this.#enter("replicate");
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#enter("snapshot");
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.sentCommit = index;
  }

  /** Records a `MsgApp` with `count` entries from `next` on. */
  sent(count: number, bytes: number, commit: number): void {
    assert(this.state !== "snapshot", "No entries are sent beside a snapshot");
    if (count > 0 && this.state === "replicate") {
      this.next += count;
      this.inflights.add(this.next - 1, bytes);
    }
    this.#awaits = this.state === "replicate" ? this.inflights.isFull : this.#awaits || count > 0;
    this.sentCommit = Math.max(this.sentCommit, commit);
  }

  /** Sends again: the member has answered a heartbeat, so an unanswered `MsgApp` may be lost. */
  resume(): void {
    this.#awaits = false;
  }

  /** Sends nothing until the next answer to a heartbeat. */
  pause(): void {
    this.#awaits = true;
  }

  /** Records that the member has everything up to `index`. Returns whether that is new. */
  advanceTo(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.#awaits = false;
    return true;
  }

  /**
   * It refused entries after `rejected`, and may agree at `hint`. Returns whether `next` was moved back. It is not for
   * an old refusal that a later answer has overtaken (bug 33).
   */
  retreat(rejected: number, hint: number): boolean {
    if (this.state === "replicate") {
      if (rejected <= this.match) return false;
      this.#rewindTo(this.match + 1);
      return true;
    }
    if (this.next - 1 !== rejected) return false;
    this.#rewindTo(Math.max(Math.min(rejected, hint + 1), this.match + 1));
    this.#awaits = false;
    return true;
  }

  #rewindTo(next: number): void {
    this.next = next;
    this.sentCommit = Math.min(this.sentCommit, next - 1);
  }

  #enter(state: ProgressState): void {
    this.state = state;
    this.pendingSnapshot = 0;
    this.#awaits = false;
    this.inflights.clear();
  }
}

/** The unanswered `MsgApp` to one follower: for each, its last index and its bytes of entries, oldest first. */
export class Inflights {
  readonly #countMax: number;
  readonly #bytesMax: number;
  #messages: { readonly lastIndex: number; readonly bytes: number }[] = [];
  #bytes = 0;

  constructor(countMax: number, bytesMax: number) {
    this.#countMax = countMax;
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#messages.length;
  }

  /** Whether nothing more may be sent now. The last message may exceed the limit of bytes. */
  get isFull(): boolean {
    return this.count >= this.#countMax || this.#bytes >= this.#bytesMax;
  }

  add(lastIndex: number, bytes: number): void {
    this.#messages.push({ lastIndex, bytes });
    this.#bytes += bytes;
  }

  /** Removes the messages whose entries have arrived, as the follower has all up to `index`. */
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
