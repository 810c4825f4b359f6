/**
 * Queues runs behind the other runs of their timer, whether they're waiting for their first attempt or for a retry that's due. Once no
 * other run blocks it, a run becomes ready, and only needs a slot.
 */

import type { Run } from "../../core/model/run.ts";
import { TimedSet } from "../../core/plan/due-queue.ts";
import { ChurnMap, ChurnSet } from "../../primitives/churn-map.ts";

/** Offers a ready run to workers. Returns true if it was taken. */
export type OfferRun = (run: Run) => boolean;

/** Whether the timer lets a run start while `startingCount` of its other runs are about to. */
export type MayStart = (run: Run, startingCount: number) => boolean;

/** One timer's runs that haven't started their next attempt. */
interface TimerQueue {
  /** These go first: runs whose retry is due, and runs that were ready but couldn't start. */
  front: ChurnSet<Run> | undefined;
  /** Runs that are waiting for their first attempt. */
  readonly rest: ChurnSet<Run>;
  /** Runs that are ready, or whose start is proposed but not yet committed. */
  readonly starting: Set<Run>;
}

/** A queue of runs per timer, plus a FIFO of the runs that are ready. */
export class RunLists {
  readonly #mayStart: MayStart;
  readonly #offerToWorkers: OfferRun;
  readonly #queues = new ChurnMap<number, TimerQueue>();
  readonly #ready = new ChurnSet<Run>();

  constructor(mayStart: MayStart, offerToWorkers: OfferRun) {
    this.#mayStart = mayStart;
    this.#offerToWorkers = offerToWorkers;
  }

  /** Adds a run that's waiting for its first attempt. */
  addWaiting(run: Run): void {
    this.drop(run);
    const { rest } = this.#queueOf(run.timerIndex);
    // A released run is older than the ones already queued.
    if (run.id < (rest.first()?.id ?? 0)) this.addParked(run);
    else rest.add(run);
    this.promote(run.timerIndex);
  }

  /** Adds a run whose retry is due, or that was ready but couldn't start. */
  addParked(run: Run): void {
    const queue = this.#queueOf(run.timerIndex);
    if (queue.starting.delete(run)) this.#ready.delete(run);
    queue.front ??= new ChurnSet();
    queue.front.add(run);
  }

  /** Removes a run that has started, has finished, or is backing off. */
  drop(run: Run): void {
    const queue = this.#queues.get(run.timerIndex);
    if (queue === undefined) return;
    const { front, rest, starting } = queue;
    if (starting.delete(run)) this.#ready.delete(run);
    front?.delete(run);
    rest.delete(run);
    if (starting.size + rest.size + (front?.size ?? 0) === 0) this.#queues.delete(run.timerIndex);
  }

  /** Marks the timer's first run that can start as ready. Retries go first. */
  promote(timerIndex: number): void {
    const queue = this.#queues.get(timerIndex);
    if (queue !== undefined && !this.#promoteFirst(queue, queue.front)) this.#promoteFirst(queue, queue.rest);
  }

  get hasReady(): boolean {
    return this.#ready.size > 0;
  }

  /** Returns how many of the timer's other runs are ready or about to start. */
  othersStarting(run: Run): number {
    const starting = this.#queues.get(run.timerIndex)?.starting;
    return starting === undefined ? 0 : starting.size - Number(starting.has(run));
  }

  /** Takes the first ready run that can still start. Returns undefined if there's none, or if `predicate` rejects it. */
  takeReady(predicate?: (run: Run) => boolean): Run | undefined {
    for (let run = this.#ready.first(); run !== undefined; run = this.#ready.first()) {
      if (predicate?.(run) === false) return undefined;
      if (this.#mayStart(run, this.othersStarting(run))) {
        this.#ready.delete(run);
        return run;
      }
      // Another run got there first. This one is next in line to become ready.
      this.addParked(run);
    }
    return undefined;
  }

  #promoteFirst({ starting }: TimerQueue, runs: ChurnSet<Run> | undefined): boolean {
    const run = runs?.first();
    if (run === undefined || !this.#mayStart(run, starting.size)) return false;
    if (this.#offerToWorkers(run)) return true;
    runs?.delete(run);
    starting.add(run);
    this.#ready.add(run);
    return true;
  }

  #queueOf(timerIndex: number): TimerQueue {
    let queue = this.#queues.get(timerIndex);
    if (queue === undefined) {
      queue = { front: undefined, rest: new ChurnSet(), starting: new Set() };
      this.#queues.set(timerIndex, queue);
    }
    return queue;
  }
}

/** A priority queue of runs, ordered by retry time unless you pass another. */
export class DueRunQueue {
  readonly #runs = new TimedSet<Run>();
  readonly #handles = new Map<number, number>();

  /** Returns the earliest due time, or Infinity if the queue is empty. */
  peekDueMs(): number {
    return this.#runs.peekDueMs();
  }

  add(run: Run, dueMs = run.retryAtMs): void {
    this.drop(run);
    this.#handles.set(run.id, this.#runs.add(run, dueMs, run.id));
  }

  drop(run: Run): void {
    if (this.#handles.size === 0) return;
    const handle = this.#handles.get(run.id);
    if (handle === undefined) return;
    this.#handles.delete(run.id);
    this.#runs.remove(handle);
  }

  /** Removes and returns the first run, if it's due at `nowMs`. */
  takeDue(nowMs: number): Run | undefined {
    const run = this.#runs.takeDue(nowMs);
    if (run !== undefined) this.#handles.delete(run.id);
    return run;
  }
}
