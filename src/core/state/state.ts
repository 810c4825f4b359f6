/** The state that follows from the log. Only `apply` changes it, so equal logs give equal states on every node. */

import { BusyMap, BusySet, NumberMap } from "../../primitives/churn-map.ts";
import type { TimerDefinition } from "../model/definition.ts";
import type { HistorySink } from "../model/history.ts";
import type { Run } from "../model/run.ts";
import { taskLimitMax } from "../policy/task-limit.ts";
import { Alerts } from "./alerts.ts";
import { Changes } from "./changes.ts";
import { type Distrust, LivedTime } from "./clock-history.ts";
import { floatColumn, wordColumn } from "./column.ts";
import { DefinitionTable } from "./definition-table.ts";
import { type Pause, Pauses } from "./pauses.ts";
import { Restarts } from "./restarts.ts";
import { TimerTable } from "./timer-table.ts";
import { EndedIds } from "./tombstones.ts";
import { WorkerTable } from "./worker-table.ts";

/** Limits that are part of how the log is read: every node of a cluster must use the same. */
export interface StateLimits {
  /** How many ended timers the engine keeps in the state: so many dead ones, cancelled ones, and others. */
  readonly retiredMax: number;
  /** The most timers at a time, of any status; default and maximum 2^24. */
  readonly timersMax?: number;
}

/** Ten thousand retired timers. */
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
  distrust: Distrust | undefined;
  readonly restarts = new Restarts();
  readonly pauses = new Pauses();
  readonly alerts = new Alerts();
  readonly changes = new Changes();
  readonly retired = new RetiredTimers();
  readonly endedIds = new EndedIds();
  /** The latest format that records and snapshots may use, see `format.ts`. */
  format = 1;
  appliedIndex = 0;
  appliedTerm = 0;
  /** Records applied so far; the next record gets this plus one as its sequence number. */
  recordCount = 0;
  /** Rows of history so far; the newest has this number. */
  historyCount = 0;
  /** Receives new rows of history; they are dropped without one. It is no part of the state. */
  historySink: HistorySink | undefined;
  /** Attempts under way, over all timers. */
  runningCount = 0;
  /** Of these, the ones that workers have. */
  leasedCount = 0;
  /** The stamp of the latest entry. */
  atMs = 0;
  /** Which runtime wrote last, and whether it closed in good order. */
  boot = "";
  isRunning = false;
  /** The process of that runtime, see `processText`; empty if that is not known. */
  process = "";

  constructor(limits: StateLimits = defaultStateLimits) {
    this.limits = limits;
    this.timers = new TimerTable(limits.timersMax === undefined ? {} : { timersMax: limits.timersMax });
  }

  /** The pause of everything, or of its tenant, that covers the timer in `slot`. No pause covers a notification. */
  pauseOf(slot: number): Pause | undefined {
    const pause = this.pauses.ofSlot(this.timers, slot);
    return pause !== undefined && this.definitionOf(slot).notification === undefined ? pause : undefined;
  }

  /** The definition of the timer in `slot`. */
  definitionOf(slot: number): TimerDefinition {
    return this.definitions.get(this.timers.definition.get(slot));
  }

  /** The tags of the timer in `slot`, and those of its task. */
  tagsOf(slot: number): readonly string[] {
    const own = this.timers.ownTags(slot);
    const { target } = this.definitionOf(slot);
    if (target.kind !== "task" || target.tags === undefined) return own;
    return own.length === 0 ? target.tags : [...new Set([...target.tags, ...own])];
  }
}

const none: readonly Run[] = Object.freeze([]);
const several = -1;

/** Live runs. Changed by `apply` alone. */
export class RunTable {
  readonly #byId = new NumberMap<Run>();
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
    return this.#byId.get(id) !== undefined;
  }

  /** All runs, in the order in which they were made. */
  values(): IterableIterator<Run> {
    return this.#byId.values();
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

  /** The slot that ended last; undefined if there is none. */
  get newest(): number | undefined {
    return this.#last === 0 ? undefined : this.#last - 1;
  }

  /** The slot that ended before this one; undefined for the first. */
  before(slot: number): number | undefined {
    const before = this.#before.get(slot);
    return before === 0 ? undefined : before - 1;
  }

  /** All slots, the one that ended first at the beginning. Nothing may change meanwhile. */
  *keys(): Generator<number, void> {
    for (let next = this.#first; next !== 0; next = this.#after.get(next - 1)) yield next - 1;
  }
}

// Requests that were carried out, by the ids of their clients, with their runs. A client that got no answer repeats the
// id, and gets the first result. The latest are kept for a while.

/** A request that was carried out. */
export interface NotedRequest {
  readonly atMs: number;
  /** The id of each run, followed by its fencing token at that time; 0 for none. */
  readonly runs: readonly number[];
}

/** How much is remembered. */
export interface RequestLimits {
  readonly requestsMax: number;
  /** The length of all lists of runs together. */
  readonly numbersMax: number;
  readonly keptMs: number;
}

/** The latest 16,384 of the last ten minutes, if they were about 131,072 runs at most. */
const defaultRequestLimits: RequestLimits = { requestsMax: 16_384, numbersMax: 262_144, keptMs: 600_000 };

/** Noted requests by id. Changed by `apply` alone. */
export class RequestTable {
  readonly #limits: RequestLimits;
  /** In the order of the log, the oldest first. */
  readonly #byId = new BusyMap<string, NotedRequest>();
  #numberCount = 0;

  constructor(limits: RequestLimits = defaultRequestLimits) {
    this.#limits = limits;
  }

  get size(): number {
    return this.#byId.size;
  }

  get(id: string): NotedRequest | undefined {
    return this.#byId.get(id);
  }

  /** With their ids, the oldest first. */
  entries(): IterableIterator<[string, NotedRequest]> {
    return this.#byId[Symbol.iterator]();
  }

  /** Remembers a request that is not there yet, and forgets the oldest beyond the limits. */
  note(id: string, request: NotedRequest): void {
    this.#byId.set(id, request);
    this.#numberCount += request.runs.length;
    const { requestsMax, numbersMax, keptMs } = this.#limits;
    for (const [oldest, { atMs, runs }] of this.#byId) {
      const isWithin = this.#byId.size <= requestsMax && this.#numberCount <= numbersMax;
      // A clock that was set back makes no request old.
      if (isWithin && atMs >= request.atMs - keptMs) return;
      this.#byId.delete(oldest);
      this.#numberCount -= runs.length;
    }
  }
}

// When runs of tasks with a rate began, so that the next process or leader continues to count.

/** The starts of one task. */
export interface Starts {
  /** How long each start counts. */
  readonly withinMs: number;
  /** In the order of the log. */
  readonly timesMs: number[];
}

/** Starts by task. Changed by `apply` alone. */
export class TaskStarts {
  /** The task that was noted last is the last. */
  readonly #byTask = new Map<string, Starts>();

  /** When runs of the task have begun, as far as that still counted with the last of them. */
  of(task: string): readonly number[] {
    return this.#byTask.get(task)?.timesMs ?? [];
  }

  /** By task; the one that was noted last is the last. */
  entries(): Iterable<readonly [task: string, starts: Starts]> {
    return this.#byTask;
  }

  /** Notes a start that counts for `withinMs`, and forgets what no longer counts. */
  note(task: string, atMs: number, withinMs: number): void {
    const timesMs = this.#byTask.get(task)?.timesMs ?? [];
    // Times in the future come from a clock that was ahead.
    for (let i = timesMs.length - 1; i >= 0 && (timesMs[i] as number) > atMs; i--) timesMs[i] = atMs;
    timesMs.push(atMs);
    const outdatedCount = timesMs.findIndex((timeMs) => timeMs > atMs - withinMs);
    timesMs.splice(0, Math.max(outdatedCount, timesMs.length - taskLimitMax));
    this.restore(task, { withinMs, timesMs });
    for (const [oldest, starts] of this.#byTask) {
      if ((starts.timesMs.at(-1) as number) > atMs - starts.withinMs) return;
      this.#byTask.delete(oldest);
    }
  }

  /** Restores the result of `entries`, in the same order. */
  restore(task: string, starts: Starts): void {
    this.#byTask.delete(task);
    this.#byTask.set(task, starts);
  }
}
