/**
 * The ledger: the only writer. Proposals of one turn of the event loop become one entry of the log. When the entry is committed, it is
 * applied to the state, and the callers get the outcomes. So nothing is acknowledged too early.
 *
 * An invalid record must not take the rest of its entry with it. When an entry can't be written, it's split into groups (the records of
 * one `together` call, or a single record), and only the invalid group is rejected.
 */

import type { Applied, Outcome } from "../core/apply/applied.ts";
import { apply } from "../core/apply/apply.ts";
import { type Entry, Kind, type LogRecord } from "../core/model/record.ts";
import { checkEntry } from "../core/model/record-shape.ts";
import type { State } from "../core/state/state.ts";
import type { CancelWait, Clock, Log, LogSink } from "../ports.ts";
import { BusyMap } from "../primitives/churn-map.ts";
import { isKronError, KronError, messageOf } from "../primitives/errors.ts";
import { fallbackResult } from "./execution/fallback-result.ts";

/**
 * Called once with the outcome of a record, or with the error because of which it is not in the log. Facts without a callback, such as ends
 * of attempts, are proposed again when the log accepts them.
 */
export type Settle = (outcome: Outcome | undefined, error: KronError | undefined) => void;

/** Acts on applied records. */
export interface LedgerListener {
  /** One entry was applied. */
  applied(entry: Entry, applied: Applied): void;
  /** A batch of entries was applied. This is the time to start runs. */
  settled(): void;
  /** The proposals of this turn are about to be written. Records that are proposed now are written with them. */
  gathered(): void;
  /** Returns a record to put at the start of the entry that is about to be written. It must be safe to lose or repeat. */
  leadingRecord(): LogRecord | undefined;
  /** An entry was not written. Its proposed starts will not happen. */
  refused(entry: Entry): void;
  /** Some records were invalid, which means that a check is missing further up. They're either replaced by a fallback or `refused`. */
  invalid(error: KronError): void;
  /** The disk is full (false), or accepts writes again (true). */
  writable(isWritable: boolean): void;
  /** The log has failed for good. */
  failed(error: KronError): void;
}

const recordsPerEntryMax = 4_096;
const entryWeightMax = 1 << 20;
const plainWeight = 64;
/** The largest record of an attempt's end, with its error or result. */
const owedWeight = 64 << 10;
const backlogBytesMax = 64 << 20;
/** The position of `count` in `RequestNoted`. */
const countAt = 2;
const retryWriteMs = 1_000;

type Batch = [atMs: number, ...records: LogRecord[]];

/** Gathers proposals, writes entries to the log, and applies committed ones. */
export class Ledger implements LogSink {
  readonly state: State;
  readonly #clock: Clock;
  #listener: LedgerListener | undefined;
  #log: Log | undefined;
  #batch: Batch = [0];
  #settles: (Settle | undefined)[] = [];
  #weight = 0;
  #isFlushQueued = false;
  /** The position in `#settles` of each group's first record. */
  #groupStarts: number[] = [];
  /** `open`: inside `together`, before its first record. `joining`: further records join that record's group. */
  #group: "none" | "open" | "joining" = "none";
  #inLog = new BusyMap<Entry, (Settle | undefined)[]>();
  /** How long the latest measured entry took from its proposal until it was durable. */
  writeMs = 0;
  #measured: Entry | undefined;
  #measuredSinceMs = 0;
  /** Facts that the disk refused. They are proposed again when there is space. */
  #owed: LogRecord[] = [];
  #isWritable = true;
  #cancelRetry: CancelWait | undefined;
  #failure: KronError | undefined;

  constructor(state: State, clock: Clock) {
    this.state = state;
    this.#clock = clock;
  }

  open(log: Log, listener: LedgerListener): void {
    this.#log = log;
    this.#listener = listener;
  }

  /** Set when the log has failed, and nothing can be confirmed any more. */
  get failure(): KronError | undefined {
    return this.#failure;
  }

  /** False while the disk is full. */
  get isWritable(): boolean {
    return this.#isWritable;
  }

  /** Proposals that are neither committed nor refused. */
  get pending(): { readonly entries: number; readonly bytes: number } {
    return { entries: this.#log?.pendingCount ?? 0, bytes: this.#log?.pendingBytes ?? 0 };
  }

  /** Why a new change would be refused now; undefined if it would not. */
  whyNot(): KronError | undefined {
    if (this.#failure !== undefined) return this.#failure;
    if (this.#log === undefined) return new KronError("KRON_NOT_STARTED", "The runtime is not running");
    if (this.#log.pendingBytes < backlogBytesMax) return undefined;
    return new KronError("KRON_BACKLOG_FULL", `More than ${backlogBytesMax} bytes of changes wait for the disk`, {
      hint: "Await the promises of earlier calls before making more",
    });
  }

  /** Adds a record to the entry of this turn. `weight` is its approximate size, which matters for large records. */
  propose(record: LogRecord, settle?: Settle, weight: number = plainWeight): void {
    const isFull = this.#batch.length > recordsPerEntryMax || this.#weight + weight > entryWeightMax;
    if (isFull && this.#group === "none") this.#flush();
    if (this.#group !== "joining") this.#groupStarts.push(this.#settles.length);
    if (this.#group === "open") this.#group = "joining";
    this.#batch.push(record);
    this.#settles.push(settle);
    this.#weight += weight;
    if (this.#isFlushQueued) return;
    this.#isFlushQueued = true;
    queueMicrotask(() => {
      this.#listener?.gathered();
      this.#isFlushQueued = false;
      this.#flush();
    });
  }

  /** Proposes a record, and resolves with its outcome. Rejects if the log does not get it. `requestId`: see `together`. */
  ask(record: LogRecord, weight?: number, requestId?: string): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      const settle: Settle = (outcome, error) => {
        if (outcome === undefined) reject(error);
        else resolve(outcome);
      };
      if (requestId === undefined) this.propose(record, settle, weight);
      else this.together(requestId, () => this.propose(record, settle, weight));
    });
  }

  /**
   * Puts all proposals of `propose` into one entry. With a `requestId`, a request that was carried out before is refused with its result,
   * see `Refusal.earlier`. Calls can be nested.
   */
  together<Result>(requestId: string | undefined, propose: () => Result): Result {
    const isOutermost = this.#group === "none";
    if (isOutermost) {
      if (this.#batch.length > recordsPerEntryMax / 2 || this.#weight > entryWeightMax / 2) this.#flush();
      this.#group = "open";
    }
    const request: [kind: typeof Kind.REQUEST_NOTED, id: string, count: number] | undefined =
      requestId === undefined ? undefined : [Kind.REQUEST_NOTED, requestId, 0];
    if (request !== undefined) this.propose(request);
    const before = this.#batch.length;
    try {
      return propose();
    } finally {
      if (isOutermost) this.#group = "none";
      if (request !== undefined) request[countAt] = this.#batch.length - before;
    }
  }

  /**
   * Writes the proposals of `propose` as an entry of their own, with the time that `propose` gets. So no timer becomes due between a long
   * plan and its entry. `requestId`: see `together`.
   */
  atOnce(requestId: string | undefined, propose: (nowMs: number) => void): void {
    this.#flush();
    const nowMs = this.#clock.nowMs();
    this.together(requestId, () => propose(nowMs));
    this.#flush(nowMs);
  }

  /** Resolves when all proposals so far are applied or refused. */
  caughtUp(): Promise<void> {
    this.#flush();
    const last = [...this.#inLog.values()].at(-1);
    // A callback without a record is called after the others of the entry.
    return last === undefined ? Promise.resolve() : new Promise((resolve) => last.push(() => resolve()));
  }

  #flush(atMs?: number): void {
    if (this.#batch.length === 1) return;
    const entry = this.#batch;
    const settles = this.#settles;
    let groupStarts = this.#groupStarts;
    this.#batch = [0];
    this.#settles = [];
    this.#groupStarts = [];
    this.#weight = 0;
    const leading = this.#listener?.leadingRecord();
    if (leading !== undefined) {
      entry.splice(1, 0, leading);
      settles.unshift(undefined);
      groupStarts = [0, ...groupStarts.map((start) => start + 1)];
    }
    entry[0] = atMs ?? this.#clock.nowMs();
    if (this.#write(entry, settles) === undefined) return;
    for (const [index, start] of groupStarts.entries()) {
      const end = groupStarts[index + 1] ?? settles.length;
      this.#writeGroup(entry[0], entry.slice(start + 1, end + 1) as LogRecord[], settles.slice(start, end));
    }
  }

  /** Writes one group as its own entry. If it's invalid, its callers get the error, but an attempt's result is still recorded. */
  #writeGroup(atMs: number, records: readonly LogRecord[], settles: (Settle | undefined)[]): void {
    const error = this.#write([atMs, ...records], settles);
    if (error === undefined) return;
    const isRejected = this.#write([atMs, ...records.map(fallbackResult)], settles) !== undefined;
    queueMicrotask(() => {
      if (isRejected) {
        for (const settle of settles) settle?.(undefined, error);
        this.#listener?.refused([atMs, ...records]);
      }
      this.#listener?.invalid(error);
    });
  }

  /** Sends an entry to the log, or refuses it if the log is unavailable. If the entry itself is invalid, does neither and returns the error. */
  #write(entry: Entry, settles: (Settle | undefined)[]): KronError | undefined {
    let obstacle: KronError | undefined;
    try {
      // The log must never get an entry that a start would refuse, also not the start of an older member.
      checkEntry(entry, "a proposal of this process", this.state.format);
      obstacle = this.#failure ?? this.#offer(entry);
    } catch (cause) {
      if (isKronError(cause, "KRON_DATA_VERSION")) return cause;
      return new KronError("KRON_PAYLOAD_INVALID", `Cannot write this change to the log: ${messageOf(cause)}`, {
        cause,
      });
    }
    if (obstacle !== undefined) {
      const error = obstacle;
      // Later, as the callback may propose again, even during this call.
      queueMicrotask(() => this.#refuse(entry, settles, error));
      return undefined;
    }
    this.#inLog.set(entry, settles);
    if (this.#measured === undefined) {
      this.#measured = entry;
      this.#measuredSinceMs = this.#clock.monotonicMs();
    }
    return undefined;
  }

  /** Returns the reason why the log is unavailable, if it is. Throws if the log can't encode the entry. */
  #offer(entry: Entry): KronError | undefined {
    try {
      if (this.#log === undefined) return new KronError("KRON_NOT_STARTED", "The runtime is not running");
      this.#log.propose(entry);
      return undefined;
    } catch (error) {
      if (error instanceof KronError && error.code !== "KRON_PAYLOAD_INVALID") return error;
      throw error;
    }
  }

  /** Applies an entry of an earlier runtime, without callbacks. Throws `KRON_JOURNAL_CORRUPT` or `KRON_DATA_VERSION`. */
  replay(index: number, term: number, entry: Entry): Applied {
    return apply(this.state, index, term, checkEntry(entry, `index ${index}`));
  }

  committed(index: number, term: number, entry: Entry): void {
    const settles = this.#inLog.get(entry);
    this.#inLog.delete(entry);
    if (entry === this.#measured) {
      this.writeMs = this.#clock.monotonicMs() - this.#measuredSinceMs;
      this.#measured = undefined;
    }
    const applied = apply(this.state, index, term, entry);
    // The caller comes first: a timer must have its callback when the scheduler checks it.
    if (settles !== undefined) {
      for (let i = 0; i < settles.length; i++) settles[i]?.(applied.outcomes[i], undefined);
    }
    this.#listener?.applied(entry, applied);
  }

  settled(): void {
    if (!this.#isWritable) {
      this.#isWritable = true;
      this.#listener?.writable(true);
    }
    this.#tellOwed();
    this.#listener?.settled();
  }

  refused(entries: readonly Entry[], error: KronError): void {
    if (isElsewhere(error)) {
      for (const entry of entries) this.#refuse(entry, this.#takeSettles(entry), error);
      return;
    }
    const wasWritable = this.#isWritable;
    this.#isWritable = false;
    for (const entry of entries) this.#refuse(entry, this.#takeSettles(entry), error);
    if (wasWritable) this.#listener?.writable(false);
    this.#retryLater();
  }

  #takeSettles(entry: Entry): readonly (Settle | undefined)[] {
    const settles = this.#inLog.get(entry) ?? [];
    this.#inLog.delete(entry);
    if (entry === this.#measured) this.#measured = undefined;
    return settles;
  }

  #refuse(entry: Entry, settles: readonly (Settle | undefined)[], error: KronError): void {
    for (let i = 0; i < settles.length; i++) {
      const record = entry[i + 1] as LogRecord;
      const settle = settles[i];
      if (settle !== undefined) settle(undefined, error);
      else if (this.#failure === undefined && !isElsewhere(error) && mustBeLogged(record)) this.#owed.push(record);
    }
    this.#listener?.refused(entry);
  }

  #tellOwed(): void {
    if (this.#owed.length === 0) return;
    const owed = this.#owed;
    this.#owed = [];
    for (const record of owed) this.propose(record, undefined, owedWeight);
  }

  /**
   * Proposes owed records again, once a second, until the disk accepts them. If there are none, a small record tests
   * the disk.
   */
  #retryLater(): void {
    this.#cancelRetry ??= this.#clock.wakeAfter(retryWriteMs, () => {
      this.#cancelRetry = undefined;
      if (this.#isWritable || this.#failure !== undefined) return;
      if (this.#owed.length === 0) this.propose([Kind.CLOCK_STEPPED, 0]);
      this.#tellOwed();
      this.#retryLater();
    });
  }

  failed(error: KronError): void {
    this.#failure = error;
    this.#stopRetrying();
    const inLog = this.#inLog;
    this.#inLog = new BusyMap();
    for (const settles of inLog.values()) for (const settle of settles) settle?.(undefined, error);
    this.#listener?.failed(error);
  }

  /** Accepts no more proposals. Entries in the log are settled when it closes. */
  close(): void {
    this.#tellOwed();
    this.#flush();
    this.#stopRetrying();
    this.#failure ??= new KronError("KRON_STOPPED", "The runtime has been shut down");
  }

  #stopRetrying(): void {
    this.#cancelRetry?.();
    this.#cancelRetry = undefined;
  }
}

/** Whether another process writes the log. It records the attempts of this one as lost, so nothing must be proposed again. */
function isElsewhere(error: KronError): boolean {
  return error.code === "KRON_NOT_LEADER" || error.code === "KRON_OUTCOME_UNKNOWN";
}

/** Facts are kept until the log has them: ends of attempts, rules for notifications, and the start of the runtime, for `@reboot` timers. */
function mustBeLogged(record: LogRecord): boolean {
  switch (record[0]) {
    case Kind.RUNTIME_STARTED:
    case Kind.RULES_DECLARED:
    case Kind.RUN_SUCCEEDED:
    case Kind.RUN_FAILED:
    case Kind.RUN_TIMED_OUT:
    case Kind.RUN_LOST:
    case Kind.RUN_LEASE_EXPIRED:
    case Kind.RUN_CANCELLED:
    case Kind.RUN_RELEASED:
      return true;
    default:
      return false;
  }
}
