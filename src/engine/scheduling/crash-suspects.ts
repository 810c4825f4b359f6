/**
 * Keeps a job that crashes its process from using up its neighbors' `maxInterruptions`.
 *
 * A crash interrupts every handler in the process, and nothing says which one caused it. After repeated crashes, those
 * runs are **suspects**, and each process starts them one at a time. The healthy ones finish, and only the culprit is
 * interrupted again.
 *
 * A suspect's **probation** is how long it keeps the others waiting. It's limited, so that a long job can't block them
 * for good, and it doubles with each crash, so that a culprit that's slow to crash still ends up alone.
 *
 * A run that wouldn't survive another crash is also kept apart from those that have only been through one, so they get
 * a probation too.
 */

import { isHandlerTarget } from "../../core/model/items/definition.ts";
import { maxInterruptionsOf } from "../../core/model/items/retry.ts";
import { chargedInterruptionsOf, type Run } from "../../core/model/runs/run.ts";
import type { State } from "../../core/state/state.ts";
import { hourMs, minuteMs } from "../../core/time/units.ts";
import type { Clock } from "../../ports.ts";
import type { Lane, Lanes } from "./lanes.ts";
import type { Slot } from "./slot.ts";

/** A single crash usually has another cause, so it isn't worth slowing down the recovery. */
const minCrashCount = 2;
const minProbationMs = minuteMs;
const maxProbationMs = hourMs;

/** The crashes that a run has been through. */
interface Crashes {
  readonly count: number;
  /** Whether one more would leave it dead. */
  readonly isAtLimit: boolean;
}

/** The suspects that are running, for one leader's term. */
export class CrashSuspects {
  readonly #state: State;
  readonly #clock: Clock;
  readonly #lanes: Lanes;
  /** When each probation ends, in monotonic time. */
  readonly #probations = new Map<Slot, Crashes & { readonly endsAtMs: number }>();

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
  has(run: Run | undefined): boolean {
    const crashes = this.#crashesOf(run);
    return crashes !== undefined && (crashes.count >= minCrashCount || crashes.isAtLimit);
  }

  /** Call when an attempt takes a slot. */
  onStart(run: Run | undefined, slot: Slot): void {
    const crashes = this.#crashesOf(run);
    if (crashes === undefined) return;

    this.#probations.set(slot, { ...crashes, endsAtMs: this.#clock.monotonicMs() + probationMsOf(crashes) });
  }

  /**
   * Whether a worker (or this process, for 0) has a run on probation, optionally one that matches. One that's waiting
   * for another job, or hangs, doesn't count.
   */
  isRunningIn(worker: number, matches?: (crashes: Crashes) => boolean): boolean {
    if (this.#probations.size === 0) return false;

    for (const [slot, crashes] of this.#probations) {
      const isRunning = slot.worker === worker && slot.group !== undefined && !slot.hasReleasedSharedSlot;
      if (isRunning && matches?.(crashes) !== false) return true;
    }
    return false;
  }

  /**
   * Whether a worker has to leave a lane's first job waiting, because of a probation or so as not to overtake such a
   * job in its group.
   */
  blocks(lane: Lane, worker: number): boolean {
    if (!this.isRunningIn(worker)) return false;

    const lanes = this.#lanes;
    return lane.groupState.lanes.some((other) => {
      if (other !== lane && !lanes.isAhead(other, lane)) return false;

      const waiting = this.#crashesOf(lanes.peek(other).run);
      return waiting !== undefined && this.isRunningIn(worker, (running) => mustRunApart(running, waiting));
    });
  }

  /** Ends the probations whose time is up, or whose attempt has finished. */
  expire(monotonicMs: number): void {
    for (const [slot, { endsAtMs }] of this.#probations) {
      if (slot.group === undefined || endsAtMs <= monotonicMs) this.#probations.delete(slot);
    }
  }

  /** Returns the monotonic time at which the next probation ends, or Infinity if there's none. */
  nextDeadlineMs(): number {
    let firstMs = Number.POSITIVE_INFINITY;
    for (const { endsAtMs } of this.#probations.values()) firstMs = Math.min(firstMs, endsAtMs);
    return firstMs;
  }

  /**
   * Returns undefined unless the run is a handler's, has been through a crash, and had its last attempt interrupted.
   */
  #crashesOf(run: Run | undefined): Crashes | undefined {
    if (run === undefined || chargedInterruptionsOf(run) === 0 || run.isSnoozed) return undefined;

    const { target, retry } = this.#state.definitionOf(run.itemIndex);
    if (!isHandlerTarget(target) || run.failures?.latest().outcome !== "LOST") return undefined;

    const count = chargedInterruptionsOf(run);
    return { count, isAtLimit: count >= maxInterruptionsOf(retry) };
  }
}

function mustRunApart(a: Crashes, b: Crashes): boolean {
  return a.isAtLimit || b.isAtLimit || Math.min(a.count, b.count) >= minCrashCount;
}

function probationMsOf({ count, isAtLimit }: Crashes): number {
  if (count < minCrashCount) return minProbationMs;
  return isAtLimit ? maxProbationMs : Math.min(minProbationMs * 2 ** (count - minCrashCount), maxProbationMs);
}
