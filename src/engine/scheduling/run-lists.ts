/**
 * Runs that wait for other runs of their timer: those that wait for the first attempt, and those whose next attempt is due. When no other
 * run of the timer prevents it, a run becomes ready and only needs a slot.
 */

import type { Run } from "../../core/model/run.ts";
import { TimedSet } from "../../core/plan/due-queue.ts";
import { BusyMap, BusySet } from "../../primitives/churn-map.ts";

/** Receives ready runs that a worker will execute. */
export type TakeReady = (run: Run) => boolean;

/** Whether the timer allows a run to begin while `startingCount` others of it are about to begin. */
export type MayStart = (run: Run, startingCount: number) => boolean;

/** The runs of one timer that have not begun their next attempt. */
interface Line {
  /** Those that come first: their next attempt is due, or they were ready and could not begin. */
  front: BusySet<Run> | undefined;
  /** Those that wait for their first attempt. */
  readonly rest: BusySet<Run>;
  /** Runs that are ready, or whose start is proposed and not yet committed. */
  readonly starting: Set<Run>;
}

/** A line of runs for each timer slot, and the ready ones in order. */
export class RunLists {
  readonly #mayStart: MayStart;
  readonly #takeAway: TakeReady;
  readonly #lines = new BusyMap<number, Line>();
  readonly #ready = new BusySet<Run>();

  constructor(mayStart: MayStart, takeAway: TakeReady) {
    this.#mayStart = mayStart;
    this.#takeAway = takeAway;
  }

  /** Takes a run that waits for its first attempt. */
  addWaiting(run: Run): void {
    this.drop(run);
    const { rest } = this.#lineOf(run.slot);
    // A run that was given back is older than those in line.
    if (run.id < (rest.first()?.id ?? 0)) this.addParked(run);
    else rest.add(run);
    this.promote(run.slot);
  }

  /** Takes a run whose next attempt is due, or that was ready and could not begin. */
  addParked(run: Run): void {
    const line = this.#lineOf(run.slot);
    if (line.starting.delete(run)) this.#ready.delete(run);
    line.front ??= new BusySet();
    line.front.add(run);
  }

  /** Removes a run that has begun, ended, or must wait for its next attempt. */
  drop(run: Run): void {
    const line = this.#lines.get(run.slot);
    if (line === undefined) return;
    const { front, rest, starting } = line;
    if (starting.delete(run)) this.#ready.delete(run);
    front?.delete(run);
    rest.delete(run);
    if (starting.size + rest.size + (front?.size ?? 0) === 0) this.#lines.delete(run.slot);
  }

  /** Makes the timer's first run that may start now ready; those between two attempts go first. */
  promote(slot: number): void {
    const line = this.#lines.get(slot);
    if (line !== undefined && !this.#promoteFirst(line, line.front)) this.#promoteFirst(line, line.rest);
  }

  get hasReady(): boolean {
    return this.#ready.size > 0;
  }

  /** How many other runs of its timer are ready, or about to begin. */
  othersStarting(run: Run): number {
    const starting = this.#lines.get(run.slot)?.starting;
    return starting === undefined ? 0 : starting.size - Number(starting.has(run));
  }

  /** The first ready run that still may start; undefined if there is none, or it is not wanted. */
  takeReady(isWanted?: (run: Run) => boolean): Run | undefined {
    for (let run = this.#ready.first(); run !== undefined; run = this.#ready.first()) {
      if (isWanted?.(run) === false) return undefined;
      if (this.#mayStart(run, this.othersStarting(run))) {
        this.#ready.delete(run);
        return run;
      }
      // Another run came first. This one is the first to become ready again.
      this.addParked(run);
    }
    return undefined;
  }

  #promoteFirst({ starting }: Line, runs: BusySet<Run> | undefined): boolean {
    const run = runs?.first();
    if (run === undefined || !this.#mayStart(run, starting.size)) return false;
    if (this.#takeAway(run)) return true;
    runs?.delete(run);
    starting.add(run);
    this.#ready.add(run);
    return true;
  }

  #lineOf(slot: number): Line {
    let line = this.#lines.get(slot);
    if (line === undefined) {
      line = { front: undefined, rest: new BusySet(), starting: new Set() };
      this.#lines.set(slot, line);
    }
    return line;
  }
}

/** Runs by a time: by default that of their next attempt. */
export class RunRetries {
  readonly #runs = new TimedSet<Run>();
  readonly #handles = new Map<number, number>();

  /** When the next attempt of the first run is due; Infinity if there is none. */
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

  /** Removes and returns the first run if its next attempt is due at `nowMs`. */
  takeDue(nowMs: number): Run | undefined {
    const run = this.#runs.takeDue(nowMs);
    if (run !== undefined) this.#handles.delete(run.id);
    return run;
  }
}
