/** The state that follows from the log. Only `apply` changes it, so equal logs give equal states on every node. */

import { BusyMap, BusySet } from "../busy-map.ts";
import type { TimerDefinition } from "../definition.ts";
import type { Run } from "../run.ts";
import { Changes } from "./changes.ts";
import { floatColumn } from "./column.ts";
import { DefinitionTable } from "./definition-table.ts";
import { History, type HistoryLimits } from "./history.ts";
import { LivedTime } from "./lived-time.ts";
import { RequestTable } from "./request-table.ts";
import { RetiredTimers } from "./retired-timers.ts";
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
