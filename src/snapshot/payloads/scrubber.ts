/**
 * Nothing else reads a payload until its job starts, which may be months away. Reading a few now and then makes damage
 * show up as a health issue while there's time to act on it. See `PayloadFiles.countFaults`.
 */

import type { State } from "../../core/state/state.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import { ignoreErrors } from "../../primitives/errors.ts";
import { TimeSlice } from "../../system/time-slice.ts";

const intervalMs = 3_600_000;
/** Each round visits this fraction of the items, so a pass takes a day. */
const roundFraction = 1 / 24;
/** A very large backlog takes longer instead. */
const maxRoundBytes = 256 << 20;

/** Slowly reads every payload that's in a file. It never wakes a process that has none. */
export class Scrubber {
  readonly #state: State;
  readonly #clock: Clock;
  /** Where the next round starts. */
  #itemIndex: number | undefined;
  /** Stays set during a round. */
  #cancelWake: CancelWait | undefined;
  #isStopped = false;

  constructor(state: State, clock: Clock) {
    this.#state = state;
    this.#clock = clock;
  }

  /** Schedules the next round, if there's anything to read. */
  schedule(): void {
    const { items, payloadFiles } = this.#state;
    if (this.#isStopped || items.payloads.large.filedCount === 0 || payloadFiles?.ownsOriginals !== true) return;
    this.#cancelWake ??= this.#clock.wakeAfter(intervalMs, () => void this.#runRound(), false);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelWake?.();
  }

  async #runRound(): Promise<void> {
    const { items } = this.#state;
    const { large } = items.payloads;
    const slice = new TimeSlice(this.#clock);
    const count = Math.ceil(roundFraction * items.indexCount);
    // Start from the time, so that a process that's often restarted doesn't always read the same ones.
    this.#itemIndex ??= count * Math.floor(this.#clock.nowMs() / intervalMs);

    for (let visited = 0, bytes = 0; visited < count && bytes < maxRoundBytes && !this.#isStopped; visited++) {
      const itemIndex: number = this.#itemIndex % items.indexCount;
      this.#itemIndex = itemIndex + 1;

      // The files report whatever goes wrong.
      ignoreErrors(() => large.peek(itemIndex));
      bytes += large.bytesOf(itemIndex);
      if (slice.spend(large.bytesOf(itemIndex))) await slice.next();
    }

    this.#cancelWake = undefined;
    this.schedule();
  }
}
