/**
 * The table of history rows: 64 bytes a row, so that adding one, reading it or taking it off its list touches one
 * line of the processor's cache, and not one for each field as columns would.
 *
 *     0            8        16          24           32    40       48      52      56     60
 *     ├────────────┼────────┼───────────┼────────────┼─────┼────────┼───────┼───────┼──────┼───────┤
 *     │ scheduled  │ due    │ started   │ finished   │ run │ tookUs │ older │ newer │ slot │ flags │
 *     └────────────┴────────┴───────────┴────────────┴─────┴────────┴───────┴───────┴──────┴───────┘
 *
 *     flags        outcome:3, isManual:1, has counts:1, has detail:1, has worker:1, …, attempts:16
 *
 * What most rows lack stands aside: counts and workers in columns, which take memory only where they are used, and
 * details in a map.
 */

import type { HistoryDetail, HistoryRow } from "../history.ts";
import { outcomeCode, outcomeOf, type RunOutcome } from "../outcome.ts";
import { floatColumn, wordColumn } from "./column.ts";

const rowFloats = 8;
const rowWords = 16;
/** Rows are kept in chunks of 1 MiB, so that growing copies nothing; only the first one grows by doubling. */
const chunkShift = 14;
const chunkRows = 2 ** chunkShift;
const chunkMask = chunkRows - 1;
const firstRows = 64;

const float = { scheduled: 0, due: 1, started: 2, finished: 3, run: 4, took: 5 } as const;
const word = { older: 12, newer: 13, slot: 14, flags: 15 } as const;
const flag = { isManual: 8, hasCounts: 16, hasDetail: 32, hasWorker: 64 } as const;
const attemptsShift = 16;
const attemptsMax = 65_535;

/** A row that is filled again and again. */
export type ReusedRow = { -readonly [Field in keyof HistoryRow]: HistoryRow[Field] };

/** A row to be filled by `HistoryRows.readInto`. Made field by field: spreading parts together is ten times slower. */
export function emptyRow(): ReusedRow {
  return {
    outcome: "SUCCEEDED",
    run: 0,
    isManual: false,
    attempts: 0,
    scheduledAtMs: 0,
    lastScheduledAtMs: 0,
    dueAtMs: 0,
    startedAtMs: 0,
    finishedAtMs: 0,
    tookUs: 0,
    count: 1,
    missedCount: 0,
    process: "",
    waitedFor: 0,
    detail: undefined,
  };
}

/** Rows by number, from 0 on; a number never written belongs to slot 0 and reads as nothing of use. */
export class HistoryRows {
  readonly #floats: Float64Array[] = [];
  /** The same memory. */
  readonly #words: Uint32Array[] = [];
  readonly #lastScheduled = floatColumn();
  readonly #count = floatColumn();
  readonly #missed = floatColumn();
  readonly #details = new Map<number, HistoryDetail>();
  /** Of rows that have no other detail. */
  readonly #workers = new HistoryWorkers();

  /** Writes a row at `at`, where none is, or one that was released. */
  write(at: number, slot: number, row: HistoryRow): void {
    const chunk = at >>> chunkShift;
    const floatAt = (at & chunkMask) * rowFloats;
    if (!(floatAt < (this.#floats[chunk]?.length ?? 0))) this.#grow(chunk, at & chunkMask);
    const floats = this.#floats[chunk] as Float64Array;
    floats[floatAt + float.scheduled] = row.scheduledAtMs;
    floats[floatAt + float.due] = row.dueAtMs;
    floats[floatAt + float.started] = row.startedAtMs;
    floats[floatAt + float.finished] = row.finishedAtMs;
    floats[floatAt + float.run] = row.run;
    floats[floatAt + float.took] = row.tookUs;
    let flags = outcomeCode(row.outcome) | (Math.min(row.attempts, attemptsMax) << attemptsShift);
    if (row.isManual) flags |= flag.isManual;
    if (row.count !== 1 || row.missedCount !== 0 || row.lastScheduledAtMs !== row.scheduledAtMs) {
      flags |= flag.hasCounts;
      this.#lastScheduled.set(at, row.lastScheduledAtMs);
      this.#count.set(at, row.count);
      this.#missed.set(at, row.missedCount);
    }
    if (row.detail !== undefined) flags |= this.#keepDetail(at, row.detail);
    const words = this.#words[chunk] as Uint32Array;
    const wordAt = floatAt * 2;
    words[wordAt + word.slot] = slot;
    words[wordAt + word.flags] = flags;
  }

  /** Reads a row into a new object. */
  read(at: number): HistoryRow {
    const row = emptyRow();
    this.readInto(at, row);
    return row;
  }

  /** Fills `row`, so that many can be read without making an object of each. */
  readInto(at: number, row: ReusedRow): void {
    const chunk = at >>> chunkShift;
    const floatAt = (at & chunkMask) * rowFloats;
    const floats = this.#floats[chunk] as Float64Array;
    const flags = (this.#words[chunk] as Uint32Array)[floatAt * 2 + word.flags] as number;
    const hasCounts = (flags & flag.hasCounts) !== 0;
    const scheduledAtMs = floats[floatAt + float.scheduled] as number;
    row.outcome = outcomeOf(flags & 7) as RunOutcome;
    row.run = floats[floatAt + float.run] as number;
    row.isManual = (flags & flag.isManual) !== 0;
    row.attempts = flags >>> attemptsShift;
    row.scheduledAtMs = scheduledAtMs;
    row.lastScheduledAtMs = hasCounts ? this.#lastScheduled.get(at) : scheduledAtMs;
    row.dueAtMs = floats[floatAt + float.due] as number;
    row.startedAtMs = floats[floatAt + float.started] as number;
    row.finishedAtMs = floats[floatAt + float.finished] as number;
    row.tookUs = floats[floatAt + float.took] as number;
    row.count = hasCounts ? this.#count.get(at) : 1;
    row.missedCount = hasCounts ? this.#missed.get(at) : 0;
    row.detail = (flags & (flag.hasDetail | flag.hasWorker)) === 0 ? undefined : this.#detailOf(at, flags);
  }

  /** Frees a row. The caller has removed it from its list. */
  release(at: number): void {
    // Most have none, and need not be fetched from the memory to know.
    if (this.#details.size > 0) this.#details.delete(at);
    if (this.#workers.size > 0) this.#workers.delete(at);
  }

  /** The timer slot that the row belongs to. */
  slotOf(at: number): number {
    return this.#word(at, word.slot);
  }

  /** The row before this one in its list. */
  olderThan(at: number): number {
    return this.#word(at, word.older);
  }

  /** The row after this one in its list. */
  newerThan(at: number): number {
    return this.#word(at, word.newer);
  }

  setOlder(at: number, older: number): void {
    (this.#words[at >>> chunkShift] as Uint32Array)[(at & chunkMask) * rowWords + word.older] = older;
  }

  setNewer(at: number, newer: number): void {
    (this.#words[at >>> chunkShift] as Uint32Array)[(at & chunkMask) * rowWords + word.newer] = newer;
  }

  /** Returns the flag that says where it is. */
  #keepDetail(at: number, detail: HistoryDetail): number {
    const { worker, token } = detail;
    if (worker === undefined || token === undefined || !isWorkerAlone(detail)) {
      this.#details.set(at, detail);
      return flag.hasDetail;
    }
    this.#workers.set(at, worker, token);
    return flag.hasWorker;
  }

  #detailOf(at: number, flags: number): HistoryDetail | undefined {
    return (flags & flag.hasWorker) === 0 ? this.#details.get(at) : this.#workers.get(at);
  }

  #word(at: number, which: number): number {
    return (this.#words[at >>> chunkShift] as Uint32Array)[(at & chunkMask) * rowWords + which] as number;
  }

  /** Makes the chunk `chunk`, or makes the first one longer, so that it has the row. */
  #grow(chunk: number, row: number): void {
    let rows = chunkRows;
    if (chunk === 0) for (rows = firstRows; rows <= row; ) rows *= 2;
    const floats = new Float64Array(rows * rowFloats);
    const old = this.#floats[chunk];
    if (old !== undefined) floats.set(old);
    this.#floats[chunk] = floats;
    this.#words[chunk] = new Uint32Array(floats.buffer);
  }
}

/** Whether the only detail is a worker, as for most runs of tasks. */
function isWorkerAlone({ failures, result, resultNote, reason, ending }: HistoryDetail): boolean {
  return (
    failures === undefined &&
    result === undefined &&
    resultNote === undefined &&
    reason === undefined &&
    ending === undefined
  );
}

/** The worker and token of the last attempt of each row, in 12 bytes instead of an object. Each id is stored once. */
export class HistoryWorkers {
  readonly #number = wordColumn();
  readonly #token = floatColumn();
  readonly #numbers = new Map<string, number>();
  /** By number; 0 is for none. */
  readonly #ids: string[] = [""];
  readonly #rowCounts = [0];
  readonly #free: number[] = [];

  get size(): number {
    return this.#numbers.size;
  }

  set(at: number, id: string, token: number): void {
    const number = this.#numbers.get(id) ?? this.#hold(id);
    this.#rowCounts[number] = (this.#rowCounts[number] as number) + 1;
    this.#number.set(at, number);
    this.#token.set(at, token);
  }

  get(at: number): { readonly worker: string; readonly token: number } {
    return { worker: this.#ids[this.#number.get(at)] as string, token: this.#token.get(at) };
  }

  delete(at: number): void {
    const number = this.#number.get(at);
    if (number === 0) return;
    this.#number.set(at, 0);
    const left = (this.#rowCounts[number] as number) - 1;
    this.#rowCounts[number] = left;
    if (left > 0) return;
    this.#numbers.delete(this.#ids[number] as string);
    this.#ids[number] = "";
    this.#free.push(number);
  }

  #hold(id: string): number {
    const number = this.#free.pop() ?? this.#ids.length;
    this.#ids[number] = id;
    this.#rowCounts[number] = 0;
    this.#numbers.set(id, number);
    return number;
  }
}
