/** The state that follows from the log. Only `apply` changes it, so equal logs give equal states on every node. */

import { BusyMap, BusySet } from "../busy-map.ts";
import type { TimerDefinition } from "../definition.ts";
import type { Run } from "../run.ts";
import { Changes } from "./changes.ts";
import { floatColumn, wordColumn } from "./column.ts";
import { DefinitionTable } from "./definition-table.ts";
import { History, type HistoryLimits } from "./history.ts";
import { LivedTime } from "./lived-time.ts";
import { RequestTable } from "./request-table.ts";
import { TaskStarts } from "./task-starts.ts";
import { TimerTable } from "./timer-table.ts";
import { WorkerTable } from "./worker-table.ts";

/** Limits that are part of how the log is read: every node of a cluster must use the same. */
export interface StateLimits {
  /** Finished one-shots and cancelled timers that the engine always remembers. */
  readonly retiredMax: number;
  /** The most timers at a time, of any status; default and maximum 2^24. */
  readonly timersMax?: number;
  readonly history?: Partial<HistoryLimits>;
}

/** Ten thousand retired timers, and the default history. */
export const defaultStateLimits: StateLimits = { retiredMax: 10_000 };

/** The replicated state, as of `appliedIndex`. */
export class State {
  readonly limits: StateLimits;
  readonly definitions = new DefinitionTable();
  readonly timers: TimerTable;
  readonly runs = new RunTable();
  readonly workers = new WorkerTable();
  readonly requests = new RequestTable();
  readonly taskStarts = new TaskStarts();
  readonly lived = new LivedTime();
  /** Finished occurrences that no checkpoint has written yet. */
  readonly history: History;
  readonly changes = new Changes();
  readonly retired = new RetiredTimers();
  /** The latest format that records and snapshots may use, see `format.ts`. */
  format = 1;
  appliedIndex = 0;
  appliedTerm = 0;
  /** Records applied so far; the next record gets this plus one as its sequence number. */
  recordCount = 0;
  /** Attempts under way, over all timers. */
  runningCount = 0;
  /** Of these, the ones that workers have. */
  leasedCount = 0;
  /** The stamp of the latest entry. */
  atMs = 0;
  /** Which runtime wrote last, and whether it closed in good order. */
  boot = "";
  isRunning = false;

  constructor(limits: StateLimits = defaultStateLimits) {
    this.limits = limits;
    this.timers = new TimerTable(limits.timersMax === undefined ? {} : { timersMax: limits.timersMax });
    this.history = new History(limits.history);
  }

  /** The definition of the timer in `slot`. */
  definitionOf(slot: number): TimerDefinition {
    return this.definitions.get(this.timers.definition.get(slot));
  }
}

const none: readonly Run[] = Object.freeze([]);
const several = -1;

/** Live runs. Changed by `apply` alone. */
export class RunTable {
  readonly #byId = new BusyMap<number, Run>();
  /** The id of a timer's only run, by slot; 0 for none, or `several`. */
  readonly #idOfSlot = floatColumn();
  readonly #several = new BusyMap<number, BusySet<Run>>();

  get size(): number {
    return this.#byId.size;
  }

  get(id: number): Run | undefined {
    return this.#byId.get(id);
  }

  has(id: number): boolean {
    return this.#byId.has(id);
  }

  /** All runs, in the order in which they were made. */
  values(): IterableIterator<Run> {
    return this.#byId.values();
  }

  keys(): IterableIterator<number> {
    return this.#byId.keys();
  }

  /** The runs of one timer, in the order in which they were made; stays as it is when the table changes. */
  ofSlot(slot: number): readonly Run[] {
    const id = this.#idOfSlot.get(slot);
    if (id === 0) return none;
    return id === several ? [...(this.#several.get(slot) as BusySet<Run>)] : [this.#byId.get(id) as Run];
  }

  add(run: Run): void {
    const id = this.#idOfSlot.get(run.slot);
    this.#byId.set(run.id, run);
    this.#idOfSlot.set(run.slot, id === 0 ? run.id : several);
    if (id === 0) return;
    const runs = this.#several.get(run.slot) ?? new BusySet<Run>();
    if (id !== several) runs.add(this.#byId.get(id) as Run);
    runs.add(run);
    this.#several.set(run.slot, runs);
  }

  remove(run: Run): void {
    this.#byId.delete(run.id);
    const runs = this.#several.get(run.slot);
    runs?.delete(run);
    const isLast = runs === undefined ? this.#idOfSlot.get(run.slot) === run.id : runs.size === 0;
    if (!isLast) return;
    this.#several.delete(run.slot);
    this.#idOfSlot.set(run.slot, 0);
  }
}

/**
 * Slots of timers that have ended, each with the number of the record that ended it, in the order of the log. So every node forgets the
 * same timer first.
 *
 * A chain through columns, as each job that ends is added here: a map takes five times as long.
 */
export class RetiredTimers {
  /** The number of the record by slot; 0 if the slot is not in the chain. */
  readonly #records = floatColumn();
  /** The neighbours of a slot, each as its slot plus 1; 0 for none. */
  readonly #before = wordColumn();
  readonly #after = wordColumn();
  /** Also slots plus 1. */
  #first = 0;
  #last = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(slot: number): boolean {
    return this.#records.get(slot) !== 0;
  }

  /** The number of the record that ended the timer in a slot; undefined if the slot is not here. */
  get(slot: number): number | undefined {
    return this.#records.get(slot) || undefined;
  }

  /** Adds a slot behind all others. */
  add(slot: number, record: number): void {
    this.delete(slot);
    this.#records.set(slot, record);
    this.#before.set(slot, this.#last);
    if (this.#last === 0) this.#first = slot + 1;
    else this.#after.set(this.#last - 1, slot + 1);
    this.#last = slot + 1;
    this.#size += 1;
  }

  delete(slot: number): void {
    if (!this.has(slot)) return;
    const before = this.#before.get(slot);
    const after = this.#after.get(slot);
    if (before === 0) this.#first = after;
    else this.#after.set(before - 1, after);
    if (after === 0) this.#last = before;
    else this.#before.set(after - 1, before);
    this.#records.set(slot, 0);
    this.#after.set(slot, 0);
    this.#size -= 1;
  }

  /** All slots, the one that ended first at the beginning. Nothing may change meanwhile. */
  *keys(): Generator<number, void> {
    for (let next = this.#first; next !== 0; next = this.#after.get(next - 1)) yield next - 1;
  }
}
