/** A linearizable read request, as seen by the leader. */
export interface Read {
  /** The requesting node. */
  readonly from: number;
  readonly context: Uint8Array;
}

interface WaitingRead extends Read {
  /** The commit index when the request arrived. */
  readonly index: number;
  /** The first heartbeat round sent after the request arrived. */
  readonly round: number;
}

/** Reads beyond this limit are dropped, as if the request had been lost. */
const waitingMax = 10_000;

/**
 * A leader's pending reads (dissertation, 6.4). A read can proceed once a quorum acknowledges a heartbeat round that was sent after it
 * arrived, which proves there was no newer leader at the time. Rounds are numbered from 1 in each term, and many reads can share one.
 */
export class Reads {
  /** Reads that arrived before the leader knew the commit index. */
  #early: Read[] = [];
  #waiting: WaitingRead[] = [];
  #round = 0;
  #hasLeft = true;

  clear(): void {
    this.#early = [];
    this.#waiting = [];
    this.#round = 0;
    this.#hasLeft = true;
  }

  /** Defers a read until an entry from this term has committed. */
  keepEarly(read: Read): void {
    if (this.#early.length < waitingMax) this.#early.push(read);
  }

  /** Removes and returns the reads deferred by `keepEarly`. */
  takeEarly(): readonly Read[] {
    const reads = this.#early;
    this.#early = [];
    return reads;
  }

  /** Whether a new read needs a new round. Once a round's heartbeats have been sent, later reads can't join it. */
  get needsRound(): boolean {
    return this.#hasLeft;
  }

  /** Starts a round and returns its number. The caller must send the heartbeats. */
  beginRound(): number {
    this.#round += 1;
    this.#hasLeft = false;
    return this.#round;
  }

  /** Call when the current round's heartbeats have been handed out in a `Ready`. */
  roundHasLeft(): void {
    this.#hasLeft = true;
  }

  /** Adds a read to the current round. */
  await(read: Read, index: number): void {
    if (this.#waiting.length < waitingMax) this.#waiting.push({ ...read, index, round: this.#round });
  }

  /** Call when a quorum has acknowledged `round`. Removes and returns the reads that this confirms, in order. */
  confirm(round: number): readonly (Read & { readonly index: number })[] {
    const count = this.#waiting.findIndex((read) => read.round > round);
    return this.#waiting.splice(0, count < 0 ? this.#waiting.length : count);
  }
}
