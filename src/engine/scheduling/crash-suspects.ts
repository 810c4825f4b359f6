/**
 * Keeps a job that crashes its process from using up its neighbors' `maxInterruptions`.
 *
 * A crash interrupts every handler in the process, and nothing says which one caused it. After repeated crashes, those runs are
 * **suspects**, and each process starts them one at a time. The healthy ones finish, and only the culprit is interrupted again.
 *
 * A suspect's **probation** is how long it keeps the others waiting. It's limited, so that a long job can't block them for good, and it
 * doubles with each crash, so that a culprit that's slow to crash still ends up alone.
 */

import { isHandlerTarget } from "../../core/model/definition.ts";
import { maxInterruptionsOf } from "../../core/model/retry.ts";
import { chargedInterruptionsOf, type Run } from "../../core/model/run.ts";
import type { State } from "../../core/state/state.ts";
import { hourMs, minuteMs } from "../../core/time/units.ts";
import type { Clock } from "../../ports.ts";
import type { Lane, Lanes } from "./lanes.ts";
import type { Slot } from "./slots.ts";

/** A single crash usually has another cause, so it isn't worth slowing down the recovery. */
const minCrashCount = 2;
const minProbationMs = minuteMs;
const maxProbationMs = hourMs;

/** The suspects that are running, for one leader's term. */
export class CrashSuspects {
  readonly #state: State;
  readonly #clock: Clock;
  readonly #lanes: Lanes;
  /** When each probation ends, in monotonic time. */
  readonly #probations = new Map<Slot, number>();

  constructor(state: State, clock: Clock, lanes: Lanes) {
    this.#state = state;
    this.#clock = clock;
    this.#lanes = lanes;
  }

  /** Whether no process has a suspect on probation. */
  get isEmpty(): boolean {
    return this.#probations.size === 0;
  }

  /** Whether the run is a suspect. One crash is enough if it wouldn't survive a second. */
  has(run: Run | undefined): run is Run {
    if (run === undefined || chargedInterruptionsOf(run) === 0 || run.isSnoozed) return false;

    const { target, retry } = this.#state.definitionOf(run.timerIndex);
    const isRepeated = chargedInterruptionsOf(run) >= Math.min(minCrashCount, maxInterruptionsOf(retry));
    return isRepeated && isHandlerTarget(target) && run.failures?.latest().outcome === "LOST";
  }

  /** Call when an attempt takes a slot. */
  onStart(run: Run | undefined, slot: Slot): void {
    if (!this.has(run)) return;

    const probationMs = minProbationMs * 2 ** Math.max(0, chargedInterruptionsOf(run) - minCrashCount);
    this.#probations.set(slot, this.#clock.monotonicMs() + Math.min(probationMs, maxProbationMs));
  }

  /** Whether a worker (or this process, for 0) has a suspect on probation. One that's waiting for another job, or hangs, doesn't count. */
  isRunningIn(worker: number): boolean {
    if (this.#probations.size === 0) return false;

    for (const slot of this.#probations.keys()) {
      if (slot.worker === worker && slot.group !== undefined && !slot.hasReleasedSharedSlot) return true;
    }
    return false;
  }

  /** Whether a worker has to leave a lane's first job waiting, because it's a suspect or would overtake one in its group. */
  blocks(lane: Lane, worker: number): boolean {
    if (!this.isRunningIn(worker)) return false;

    const lanes = this.#lanes;
    return lane.groupState.lanes.some(
      (other) => (other === lane || lanes.isAhead(other, lane)) && this.has(lanes.peek(other).run),
    );
  }

  /** Ends the probations whose time is up, or whose attempt has finished. */
  expire(monotonicMs: number): void {
    for (const [slot, endsAtMs] of this.#probations) {
      if (slot.group === undefined || endsAtMs <= monotonicMs) this.#probations.delete(slot);
    }
  }

  /** Returns the monotonic time at which the next probation ends, or Infinity if there's none. */
  nextDeadlineMs(): number {
    return Math.min(...this.#probations.values());
  }
}
