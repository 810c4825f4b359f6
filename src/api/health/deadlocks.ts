/**
 * Finds the jobs that can't move because they're waiting for each other. A **waiter** is a handler in `result()`, which
 * keeps its queue's slot, or a parent in `invoke()`, which keeps its turn in an ordered group.
 *
 * Every waiter starts out as stuck. One whose jobs can all still move is then cleared, which may clear others, and those
 * that remain are deadlocked.
 */

import { parseRunId, type Run } from "../../core/model/runs/run.ts";
import type { Engine } from "../../engine/engine.ts";
import { type GroupState, isGroupFull, type Lane, type QueueState } from "../../engine/scheduling/lanes.ts";
import { increment } from "../../primitives/maps.ts";
import { heldGroupOf, unfinishedChildrenOf } from "../children/ordered-groups.ts";

/** What a deadlocked job needs: a slot, or its turn in an ordered group. */
export type Deadlock = "slots" | "order";

/** The deadlocks at one moment. */
export class Deadlocks {
  readonly #engine: Engine;
  /** The stuck waiters, each with the item indexes of the jobs that it's waiting for. */
  readonly #awaited = new Map<Run, readonly number[]>();
  /** How many of each queue's and group's slots they hold. */
  readonly #heldCounts = new Map<QueueState | GroupState, number>();

  constructor(engine: Engine) {
    this.#engine = engine;
    this.#findWaiters();

    for (let count = 0; count !== this.#awaited.size;) {
      count = this.#awaited.size;
      this.#countHeldSlots();
      for (const [run, jobs] of this.#awaited) if (!jobs.some((job) => this.#isStuck(job))) this.#awaited.delete(run);
    }
  }

  /** Returns the deadlock that a job is in, or is waiting behind, if any. */
  of(itemIndex: number): Deadlock | undefined {
    if (this.#awaited.size === 0) return undefined;

    // The set grows as we follow what each waiter is waiting for.
    const jobs = new Set([itemIndex]);
    for (const job of jobs) {
      const deadlock = this.#blockerOf(job);
      if (deadlock !== undefined) return deadlock;
      for (const run of this.#engine.state.runs.ofItem(job))
        for (const next of this.#awaited.get(run) ?? []) jobs.add(next);
    }
    return undefined;
  }

  #findWaiters(): void {
    const { state, scheduler } = this.#engine;
    for (const { run, awaitedId = "" } of scheduler.slots.awaiting) {
      const job = state.items.indexOf(awaitedId) ?? state.runs.get(parseRunId(awaitedId) ?? 0)?.itemIndex;
      if (run !== undefined && job !== undefined) this.#awaited.set(run, [job]);
    }

    const addParent = (run: Run): void => {
      if (run.metadata?.children !== undefined && !this.#awaited.has(run))
        this.#awaited.set(run, unfinishedChildrenOf(state, run));
    };
    if (scheduler.router.hasOrderedQueues)
      for (const run of state.runs.parents())
        if (heldGroupOf(this.#engine, run.itemIndex) !== undefined) addParent(run);

    // Any other parent holds nothing, so it only matters if a waiter is waiting for it.
    for (const jobs of this.#awaited.values()) for (const job of jobs) state.runs.ofItem(job).forEach(addParent);
  }

  #countHeldSlots(): void {
    this.#heldCounts.clear();
    for (const { run, group, isCounted } of this.#engine.scheduler.slots.awaiting) {
      if (run === undefined || group === undefined || !isCounted || !this.#awaited.has(run)) continue;
      increment(this.#heldCounts, group);
      increment(this.#heldCounts, group.queue);
    }
  }

  #isStuck(itemIndex: number): boolean {
    return this.#isWaiter(itemIndex) || this.#blockerOf(itemIndex) !== undefined;
  }

  #isWaiter(itemIndex: number): boolean {
    return this.#engine.state.runs.ofItem(itemIndex).some((run) => this.#awaited.has(run));
  }

  /** Returns what a due job needs, if only stuck waiters could give it up. */
  #blockerOf(itemIndex: number): Deadlock | undefined {
    const { scheduler } = this.#engine;
    const lane = scheduler.dueLaneOf(itemIndex);
    if (lane === undefined) return undefined;

    const ahead = scheduler.lanes.jobAheadOf(lane, itemIndex);
    if (ahead !== undefined && this.#isWaiter(ahead)) return "order";
    return this.#areSlotsHeld(lane) ? "slots" : undefined;
  }

  #areSlotsHeld(lane: Lane): boolean {
    const { router, slots } = this.#engine.scheduler;
    const { groupState: group } = lane;
    const { queue } = group;
    if (this.#heldCounts.get(group) === group.runningCount && isGroupFull(group)) return true;
    if (this.#heldCounts.get(queue) !== queue.runningCount) return false;

    const isFull = (worker: number): boolean =>
      slots.isClosed("globalConcurrency", queue, worker) || slots.isClosed("concurrency", queue, worker);
    const workers = router.workersFor(lane);
    return workers.length > 0 && workers.every(isFull);
  }
}
