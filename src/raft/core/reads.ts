/** A linearizable read request, as seen by the leader. */
export interface ReadRequest {
  /** The requesting node. */
  readonly from: number;
  readonly context: Uint8Array;
}

interface WaitingRead extends ReadRequest {
  /** The commit index when the request arrived. */
  readonly index: number;
  /** The first heartbeat round sent after the request arrived. */
  readonly round: number;
}

/** Reads beyond this limit are dropped, as if the request had been lost. */
const maxPendingReads = 10_000;

/**
 * A leader's pending reads (dissertation, 6.4). A read can proceed once a quorum acknowledges a heartbeat round that
 * was sent after it arrived, which proves there was no newer leader at the time. Rounds are numbered from 1 in each
 * term, and many reads can share one.
 */
export class ReadOnlyQueue {
  /** Reads that arrived before the leader knew the commit index. */
  #deferred: ReadRequest[] = [];
  #waiting: WaitingRead[] = [];
  #round = 0;
  #isRoundSent = true;

  clear(): void {
    this.#deferred = [];
    this.#waiting = [];
    this.#round = 0;
    this.#isRoundSent = true;
  }

  /** Defers a read until an entry from this term has committed. */
  defer(read: ReadRequest): void {
    if (this.#deferred.length < maxPendingReads) this.#deferred.push(read);
  }

  /** Removes and returns the reads deferred by `defer`. */
  takeDeferred(): readonly ReadRequest[] {
    const reads = this.#deferred;
    this.#deferred = [];
    return reads;
  }

  /** Whether a new read needs a new round. Once a round's heartbeats have been sent, later reads can't join it. */
  get needsRound(): boolean {
    return this.#isRoundSent;
  }

  /** Starts a round and returns its number. The caller must send the heartbeats. */
  beginRound(): number {
    this.#round += 1;
    this.#isRoundSent = false;
    return this.#round;
  }

  /** Call when the current round's heartbeats have been handed out in a `Ready`. */
  markRoundSent(): void {
    this.#isRoundSent = true;
  }

  /** Adds a read to the current round. */
  add(read: ReadRequest, index: number): void {
    if (this.#waiting.length < maxPendingReads) this.#waiting.push({ ...read, index, round: this.#round });
  }

  /** Call when a quorum has acknowledged `round`. Removes and returns the reads that this confirms, in order. */
  confirm(round: number): readonly (ReadRequest & { readonly index: number })[] {
    const count = this.#waiting.findIndex((read) => read.round > round);
    return this.#waiting.splice(0, count < 0 ? this.#waiting.length : count);
  }
}
