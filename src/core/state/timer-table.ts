/**
 * All timers, one slot each, a column per field: some 40 bytes a timer, its id, and 60 more once it has run.
 *
 * A *slot* is an index and is used again after its timer was forgotten. A *reference* is a slot with the
 * number of times it has been given out, and is what records hold, so that a change meant for a forgotten
 * timer can never reach the one that took its slot.
 *
 *     reference = generation * 2^24 + slot        at most 16,777,216 timers at a time
 */

import { assert } from "../../primitives/assert.ts";
import { writeUtf8 } from "../../primitives/bytes.ts";
import { type Tenant, tenantSeparator } from "../model/ids.ts";
import type { LoggedError } from "../model/record.ts";
import { noTags } from "../model/tags.ts";
import { hourMs } from "../time/units.ts";
import type { Span } from "./clock-history.ts";
import { byteColumn, Column, floatColumn, wordColumn } from "./column.ts";
import { IdTable } from "./id-table.ts";
import { PayloadTable } from "./payload-table.ts";

const slotsMax = 2 ** 24;
/** A slot is given out this many times at most, so that references stay exact. */
const generationMax = 2 ** 29 - 1;
const separatorBytes = new DataView(new ArrayBuffer(3));
writeUtf8(tenantSeparator, separatorBytes, 0);

/** Limits of a timer table; smaller ones are for tests. */
export interface TimerTableLimits {
  /** The most timers at a time, of any status; at most 2^24. */
  readonly timersMax?: number;
  /** How often a slot is given to another timer before it is left empty; at most 2^29 - 1. */
  readonly generationMax?: number;
}

/** All data of timers. Everybody may read columns, ids and payloads; only `apply` and the loading of a snapshot write them. */
export class TimerTable {
  readonly definition = wordColumn();
  /** The sequence number of the record that defined the timer last. */
  readonly revision = floatColumn();
  readonly status = byteColumn();
  /** The instant from which `every` and `after` count, or the one `at` names. */
  readonly anchorMs = floatColumn();
  /** The scheduled time of the earliest occurrence without an outcome; 0 when there is none. */
  readonly nextAtMs = floatColumn();
  readonly createdAtMs = floatColumn();
  /** The scheduled time of the latest occurrence that has, or is getting, an outcome. */
  readonly lastScheduledAtMs = floatColumn();
  /** When the latest run became due, as the log stamped it. */
  readonly lastDueAtMs = floatColumn();
  readonly lastFinishedAtMs = floatColumn();
  /** When the latest run that the schedule asked for was finished; `delay` schedules from it. */
  readonly busyUntilMs = floatColumn();
  readonly lastTookUs = floatColumn();
  readonly lastOutcome = byteColumn();
  /** Runs that have not ended. */
  readonly liveRuns = wordColumn();
  /** Of these, the ones whose attempt is under way. */
  readonly runningRuns = wordColumn();
  /** Of these, the ones that wait for their first attempt. */
  readonly waitingRuns = wordColumn();
  readonly succeededCount = floatColumn();
  readonly deadCount = floatColumn();
  readonly missedCount = floatColumn();
  readonly skippedCount = floatColumn();
  /** Rows of history ever added. */
  readonly historyCount = floatColumn();
  /** The `n` of the newest of them; 0 for none. */
  readonly lastRow = floatColumn();
  /** The fencing token of the latest attempt that a worker had; 0 when there was none. */
  readonly lastToken = floatColumn();
  /** As `aheadOf`, 0 for none. */
  readonly aheadFromMs = floatColumn();
  readonly aheadToMs = floatColumn();
  /** Since when a success is owed, see `apply-alerts.ts`; 0 if none is. */
  readonly expectedMs = floatColumn();
  /** How long the longest success took, since a rule asks for slow runs. */
  readonly longestMs = floatColumn();

  readonly ids = new IdTable();
  #slotCount = 0;
  readonly #generation = wordColumn();
  readonly #free: number[] = [];
  readonly #freePosition = wordColumn();
  readonly payloads = new PayloadTable();
  /** By slot: the last error of the latest run that had one, unless a later run has succeeded at its first attempt. */
  readonly lastErrors = new Map<number, LoggedError>();
  /** The span that has scheduled a one-shot, until its run takes it over; see `setTraceparent`. */
  readonly traceparents = new Map<number, string>();
  /** The list of tags of each timer that has some; see `ownTags` and `setTags`. */
  readonly tags = new PayloadTable();
  readonly #retries = new Map<number, RetryWindow>();
  readonly #timersMax: number;
  readonly #generationMax: number;
  /** The public columns. Their order above is their order in snapshots. */
  readonly #columns: readonly Column[] = Object.values(this).filter((field) => field instanceof Column);

  constructor(limits: TimerTableLimits = {}) {
    this.#timersMax = limits.timersMax ?? slotsMax;
    this.#generationMax = limits.generationMax ?? generationMax;
    assert(this.#timersMax <= slotsMax && this.#generationMax <= generationMax, "references are exact");
  }

  get size(): number {
    return this.ids.size;
  }

  /** One more than the highest slot ever used; slots below it may be empty. */
  get slotCount(): number {
    return this.#slotCount;
  }

  /** The slot that the next `insert` takes. */
  get nextSlot(): number {
    return this.#free.at(-1) ?? this.#slotCount;
  }

  /** How many more timers fit. */
  get room(): number {
    return this.#free.length + Math.max(0, this.#timersMax - this.#slotCount);
  }

  /** Whether the table is full. */
  get isFull(): boolean {
    return this.room === 0;
  }

  slotOf(id: string): number | undefined {
    return this.ids.slotOf(id);
  }

  has(slot: number): boolean {
    return this.ids.has(slot);
  }

  /** Returns a new string at each call. To check whether a timer exists, call `has`. */
  idOf(slot: number): string | undefined {
    return this.ids.idOf(slot);
  }

  /** The tenant of the timer in a slot. A million timers may be asked for theirs, so no id is decoded. */
  tenantOf(slot: number): Tenant {
    return this.ids.partBefore(slot, separatorBytes) ?? null;
  }

  /** How often a slot was given to a timer that is forgotten now. */
  generationOf(slot: number): number {
    return this.#generation.get(slot);
  }

  reference(slot: number): number {
    return this.#generation.get(slot) * slotsMax + slot;
  }

  /** The slot a reference names, or undefined when its timer has been forgotten. */
  resolve(reference: number): number | undefined {
    // `%` would give a float, and V8 would compile everything again that gets this slot.
    const slot = reference & (slotsMax - 1);
    return this.ids.has(slot) && this.reference(slot) === reference ? slot : undefined;
  }

  /** Takes a slot for a new id, all columns zero. */
  insert(id: string): number {
    assert(!this.isFull, "there is room for a timer");
    const slot = this.nextSlot;
    this.ids.insert(slot, id);
    if (slot === this.#slotCount) this.#slotCount += 1;
    else this.#free.pop();
    this.#freePosition.set(slot, 0);
    return slot;
  }

  /** Forgets timers: their ids are free, their references are stale, their columns zero. */
  remove(slots: readonly number[]): void {
    this.ids.remove(slots);
    // Column by column, as neighbouring cells come from memory together.
    for (const column of this.#columns) column.clear(slots);
    for (const slot of slots) this.#release(slot);
  }

  #release(slot: number): void {
    this.payloads.delete(slot);
    this.tags.delete(slot);
    if (this.#retries.size > 0) this.#retries.delete(slot);
    if (this.lastErrors.size > 0) this.lastErrors.delete(slot);
    if (this.traceparents.size > 0) this.traceparents.delete(slot);
    if (this.#generation.get(slot) >= this.#generationMax) return;
    this.#generation.add(slot, 1);
    this.#free.push(slot);
    this.#freePosition.set(slot, this.#free.length);
  }

  /** Occurrences that ran while the wall clock was ahead, and whose time has not come yet. */
  aheadOf(slot: number): Span | undefined {
    const toMs = this.aheadToMs.get(slot);
    return toMs === 0 ? undefined : { fromMs: this.aheadFromMs.get(slot), toMs };
  }

  /** The payload, or undefined when the timer has none; to know whether it has one, ask `payloads.has`. */
  payload(slot: number): unknown {
    return this.payloads.get(slot);
  }

  /** The tags that were given to the timer itself. `State.tagsOf` adds those of its task. */
  ownTags(slot: number): readonly string[] {
    return (this.tags.get(slot) as readonly string[] | undefined) ?? noTags;
  }

  setTags(slot: number, tags: readonly string[]): void {
    this.tags.set(slot, tags.length === 0 ? undefined : tags);
  }

  setTraceparent(slot: number, traceparent: string | undefined): void {
    if (traceparent === undefined) this.traceparents.delete(slot);
    else this.traceparents.set(slot, traceparent);
  }

  noteRetry(slot: number, atMs: number): void {
    let window = this.#retries.get(slot);
    if (window === undefined) {
      window = new RetryWindow();
      this.#retries.set(slot, window);
    }
    window.add(atMs);
  }

  /** Retries in the seven days before `nowMs`, to the hour. */
  retriesIn7Days(slot: number, nowMs: number): number {
    return this.#retries.get(slot)?.total(nowMs) ?? 0;
  }

  /** The counts of a timer's retries, in a fixed order, for the digest; empty without any. */
  retryNumbers(slot: number): readonly number[] {
    return this.#retries.get(slot)?.numbers() ?? [];
  }

  /** Empty slots, the one that is given out next last. */
  get freeSlots(): readonly number[] {
    return this.#free;
  }

  /** Numbers that `copyNumbers` gives of a slot: how often it was given out, then every column. */
  get numberCount(): number {
    return this.#columns.length + 1;
  }

  /** Every number kept of a slot, in a fixed order, for the digest. */
  numbers(slot: number): number[] {
    return [this.reference(slot), ...this.#columns.map((column) => column.get(slot))];
  }

  /** As `numbers`, into the first `numberCount` cells of `into`, with the generation in place of the reference. */
  copyNumbers(slot: number, into: Float64Array): void {
    into[0] = this.#generation.get(slot);
    for (let i = 0; i < this.#columns.length; i++) into[i + 1] = (this.#columns[i] as Column).get(slot);
  }

  /** The position of an empty slot among `freeSlots`, from 1; 0 when it is never given out again. */
  freePosition(slot: number): number {
    return this.#freePosition.get(slot);
  }

  /**
   * Restores a timer, with its id in UTF-8 as `ids.copyInto` wrote it. Restore slots once, in growing order, then their numbers, and in
   * the end call `linkRestored`.
   */
  restore(slot: number, generation: number, bytes: DataView, from: number, to: number): void {
    assert(slot === this.#slotCount, "slots are restored in order");
    this.ids.restore(slot, bytes, from, to);
    this.#slotCount += 1;
    this.#generation.set(slot, generation);
  }

  /** Makes restored timers known by their ids. Returns false if two have the same one. */
  linkRestored(): boolean {
    return this.ids.linkRestored(this.#slotCount);
  }

  /**
   * Restores one of the numbers (`position` as in `copyNumbers`) of neighbouring slots from `slot` on, from `numbers[from,
   * to)`.
   */
  restoreNumbers(position: number, slot: number, numbers: Float64Array, from: number, to: number): void {
    (this.#columns[position - 1] as Column).setAll(slot, numbers, from, to);
  }

  restoreEmpty(slot: number, generation: number, freePosition: number): void {
    assert(slot === this.#slotCount, "slots are restored in order");
    this.#slotCount += 1;
    this.#generation.set(slot, generation);
    if (freePosition === 0) return;
    this.#freePosition.set(slot, freePosition);
    this.#free[freePosition - 1] = slot;
  }

  /** Restores the result of `retryNumbers`. */
  restoreRetries(slot: number, numbers: readonly number[]): void {
    this.#retries.set(slot, RetryWindow.of(numbers));
  }
}

/** Retries of one timer in a moving window of seven days, counted by the hour in 168 cells. */

const hours = 7 * 24;
const countMax = 65_535;

/** A counter of the last seven days. */
export class RetryWindow {
  readonly #cells = new Uint16Array(hours);
  #latestHour = 0;

  /** Counts one retry at `atMs`; one before the window's start is too old to count. */
  add(atMs: number): void {
    const hour = Math.floor(atMs / hourMs);
    this.#forgetUntil(hour);
    if (hour <= this.#latestHour - hours) return;
    this.#cells[hour % hours] = Math.min(countMax, this.#countOf(hour) + 1);
  }

  /** Retries in the seven days before `nowMs`. */
  total(nowMs: number): number {
    const nowHour = Math.floor(nowMs / hourMs);
    let sum = 0;
    for (let hour = Math.max(nowHour, this.#latestHour) - hours + 1; hour <= this.#latestHour; hour++) {
      if (hour >= 0) sum += this.#countOf(hour);
    }
    return sum;
  }

  /** The latest hour counted, then the cells, for the digest. */
  numbers(): number[] {
    return [this.#latestHour, ...this.#cells];
  }

  /** Restores the window from `numbers`. */
  static of(numbers: readonly number[]): RetryWindow {
    const window = new RetryWindow();
    const [latestHour, ...cells] = numbers;
    window.#latestHour = latestHour as number;
    window.#cells.set(cells);
    return window;
  }

  /** Every hour from 0 has a cell. */
  #countOf(hour: number): number {
    return this.#cells[hour % hours] as number;
  }

  #forgetUntil(hour: number): void {
    const steps = Math.min(hours, hour - this.#latestHour);
    for (let i = 0; i < steps; i++) this.#cells[(hour - i) % hours] = 0;
    this.#latestHour = Math.max(this.#latestHour, hour);
  }
}
