/**
 * The interfaces between the core, the engine and the outside world, as types only.
 *
 * Each has one implementation for production, and one for tests that can simulate failures.
 */

import type { NotificationFormat, TargetSpec } from "./core/model/definition.ts";
import type { AttemptOutcome, Ending } from "./core/model/outcome.ts";
import type { Entry, LoggedError } from "./core/model/record.ts";
import type { TaskLimit } from "./core/policy/task-limit.ts";
import type { KronError } from "./primitives/errors.ts";

export type { Ending } from "./core/model/outcome.ts";

/** Cancels a wait of a `Clock`; has no effect after the wait has ended. */
export type CancelWait = () => void;

/** Time as the engine sees it. Wall time is for schedules, monotonic time for measuring. */
export interface Clock {
  /** Wall-clock time in whole milliseconds since 1970-01-01T00:00Z; may jump forwards and backwards. */
  nowMs(): number;
  /** Milliseconds since an arbitrary start, with a fraction; never goes back. All processes of the machine share the start. */
  monotonicMs(): number;
  /**
   * Calls `wake` once after `delayMs` (0 to 2^31 - 1) of monotonic time. With `keepAlive: false`, the wait does not keep the process
   * running.
   */
  wakeAfter(delayMs: number, wake: () => void, keepAlive?: boolean): CancelWait;
  /**
   * Virtual clocks only. The clock moves on only when `check` returns true: no work is pending that needs no virtual time, such as a write
   * to disk. Returns a function that removes the check.
   */
  onIdle?(check: () => boolean): () => void;
  /**
   * Virtual clocks only. Calls `listener` when the wall clock was set or the machine has slept. With a real clock, callers must compare the
   * clocks regularly. Returns a function that removes the listener.
   */
  onJump?(listener: () => void): () => void;
  /**
   * Virtual clocks only. Calls `fetch` before the clock moves on, when no work is pending. It resolves with whether it has found more work.
   * Returns a function that removes it.
   */
  onQuiet?(fetch: () => Promise<boolean>): () => void;
  /** Virtual clocks only. Calls `start`. The result tells whether something that it has begun waits for real time. */
  watch?(start: () => void): () => boolean;
  /** Virtual clocks only. How many real milliseconds the clock waits for an attempt that is at work. */
  readonly workMs?: number;
}

/** Makes the `Date` of an instant in epoch milliseconds, for output. */
export type ToDate = (ms: number) => Date;

/** Randomness that cannot be reproduced, for salts, tokens and seeds. `apply` never uses it. */
export interface Random {
  /** `count` unpredictable bytes. */
  bytes(count: number): Uint8Array;
}

/** A logger in the shape of pino's: an object of fields, then a message. */
export interface Logger {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
  /** If it returns false, Kron does not make frequent lines of this level. */
  isLevelEnabled?(level: "debug" | "info" | "warn" | "error"): boolean;
}

/** A file opened through a `Disk`; a small positive integer. */
export type FileHandle = number;

/**
 * The file system as the journal uses it. Every call throws a Node `ErrnoException` (`code`, `errno`) when it fails. Only the sync is
 * asynchronous, as it must not block the event loop.
 */
export interface Disk {
  /** Opens an existing file for reading. */
  openRead(path: string): FileHandle;
  /** Opens a file for reading and writing at given positions. With `create`, creates it (mode 0600) if it does not exist. */
  openWrite(path: string, options: { readonly create: boolean; readonly exclusive?: boolean }): FileHandle;
  close(file: FileHandle): void;
  /** Reads bytes from `position` into `into`, and returns their number; 0 at the end of the file. May read fewer than asked. */
  read(file: FileHandle, into: Uint8Array, position: number): number;
  /** Writes bytes of `from` at `position`, and returns their number. May write fewer than asked. */
  write(file: FileHandle, from: Uint8Array, position: number): number;
  /** The file's size in bytes. */
  size(file: FileHandle): number;
  truncate(file: FileHandle, bytes: number): void;
  /** Syncs the data of `file`, so that it survives a power failure. Calls `done` once, never before this returns. */
  syncData(file: FileHandle, done: (error: Error | null) => void): void;
  /** The same, but blocks; for recovery, new segments and shutdown, when there is no other work. */
  syncDataNow(file: FileHandle): void;
  /** Syncs the entries of a directory (creations, renames, removals), so that they survive a power failure. */
  syncDirectory(path: string): void;
  rename(from: string, to: string): void;
  remove(path: string): void;
  /** Names in a directory, unsorted. */
  list(path: string): string[];
  exists(path: string): boolean;
  /** Creates a directory (mode 0700) and its missing parents, if it does not exist. */
  makeDirectory(path: string): void;
  /** The type and attributes of the file at `path`, without following symbolic links; undefined if there is none. */
  stat(path: string):
    | {
        readonly kind: "file" | "directory" | "other";
        readonly mode: number;
        readonly uid: number;
        readonly bytes: number;
      }
    | undefined;
}

/** Receives the progress of long work. Calls are cheap, so every small part can be reported. Must not throw. */
export interface Progress {
  /** A part of the work begins: its name, its unit (`bytes`, `pages`, `timers`), and the total if it is known. */
  begin(what: string, unit: string, total?: number): void;
  /** `count` more units are done. Has no effect if the current part has another unit. */
  add(count: number, unit: string): void;
}

/** When a change is acknowledged: after a sync, after a sync that may wait `ms`, or before a sync that comes about every second. */
export type Durability =
  | { readonly kind: "always" }
  | { readonly kind: "group"; readonly ms: number }
  | { readonly kind: "everysec" };

/** Receives the results of proposed entries. Calls come one after another, never during `propose`. */
export interface LogSink {
  /**
   * `entry` is as safe as the durability policy promises. Called once for each entry, in the order of the indexes, with the same object
   * that was proposed if this process has proposed it.
   */
  committed(index: number, term: number, entry: Entry): void;
  /** A batch of `committed` calls has ended. */
  settled(): void;
  /** These entries were not written and never will be, for instance because of `KRON_DISK_FULL`. Later entries may be written. */
  refused(entries: readonly Entry[], error: KronError): void;
  /** The log has failed. The outcome of all entries that are not committed is unknown. */
  failed(error: KronError): void;
}

/** The durable, ordered log: a local journal, a replicated log, or a database. */
export interface Log {
  /** Adds an entry to the queue; the sink gets its result. Throws `KRON_STOPPED` after `close` or a failure. */
  propose(entry: Entry): void;
  /** Entries that are neither committed nor refused. */
  readonly pendingCount: number;
  /** The size of these entries on disk. */
  readonly pendingBytes: number;
  /** Waits for pending entries, syncs, closes the files and releases the lock. */
  close(): Promise<void>;
}

/** An entry of a replicated log as each node stores it: a proposal, or a change of the cluster's members. */
export interface ReplicaEntry {
  readonly index: number;
  readonly term: number;
  readonly type: "EntryNormal" | "EntryConfChange";
  /** For a proposal: an `Entry` as msgpack; empty when it has no records. For a change of members: any bytes. */
  readonly data: Uint8Array;
}

/** The state that a node must remember: its term, its vote in that term (0: none), and the last committed index. */
export interface ReplicaState {
  readonly term: number;
  readonly vote: number;
  readonly commit: number;
}

/** The durable log of one node of a cluster. All entries can be read, and the latest can be replaced. */
export interface ReplicaJournal {
  /** The state of the node when the journal was opened. */
  readonly state: ReplicaState;
  /** The first entry that can be read; `lastIndex + 1` when there is none. */
  readonly firstIndex: number;
  readonly lastIndex: number;
  /** The indexes of all membership changes in the journal, in order. */
  readonly membershipChanges: readonly number[];
  /** The term of an entry from `firstIndex - 1` on; 0 for entries that were written before there was a cluster. */
  term(index: number): number;
  /**
   * Entries from `from` up to but without `to`: at least one, and at most `bytesMax`, where each counts for its data and 24 bytes. Throws
   * `KRON_JOURNAL_CORRUPT`, and errors of the disk.
   */
  read(from: number, to: number, bytesMax: number): ReplicaEntry[];
  /**
   * Writes `state`, and `entries` in place of all existing entries from the first of them on. Calls `done` after the sync, never before
   * this returns. Only one write at a time. On a full disk it tries again until it succeeds.
   */
  write(state: ReplicaState, entries: readonly ReplicaEntry[], done: () => void): void;
  /** Whether the current write waits for space on a full disk. */
  readonly isRefused: boolean;
}

/** The result of a statement. Integers of 64 bits are strings, and bytes are a `Buffer`. */
export interface PgResult {
  readonly rows: readonly Readonly<Record<string, unknown>>[];
  /** The number of rows that were read or changed. */
  readonly rowCount: number | null;
}

/** The part of a `Pool` of the package `pg` that Kron uses. */
export interface PgPool {
  query(text: string, values?: unknown[]): Promise<PgResult>;
  connect(): Promise<{
    query(text: string, values?: unknown[]): Promise<PgResult>;
    on?(event: "error", listener: (error: Error) => void): unknown;
    off?(event: "error", listener: (error: Error) => void): unknown;
    release(error?: Error | boolean): void;
  }>;
}

/** Collects the changes of one atomic write to a snapshot. */
export interface SnapshotBatch {
  /** Sets `key` (1 to 64 bytes) to `value`; both are copied before this returns. */
  put(key: Uint8Array, value: Uint8Array): void;
  /** Removes `key`, if it exists. */
  remove(key: Uint8Array): void;
}

/** The keys from `from` on and below `to`, compared byte by byte. */
export interface SnapshotRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

/**
 * A store for the state as of an index: values under sorted keys, each with its own checksum, changed by atomic writes. Only one process at
 * a time may write.
 */
export interface SnapshotStore {
  readonly kind: "lmdb" | "file";
  /** The size of its file on disk. */
  readonly bytes: number;
  /** A copy of the value at `key`, or undefined. Throws `KRON_SNAPSHOT_CORRUPT` if its checksum is wrong. */
  get(key: Uint8Array): Uint8Array | undefined;
  /**
   * Calls `visit` with each pair of the range until it returns false. Key and value are valid only during the call. Throws
   * `KRON_SNAPSHOT_CORRUPT`.
   */
  visit(range: SnapshotRange, visit: (key: Uint8Array, value: Uint8Array) => boolean): void;
  /**
   * Makes one atomic change. `fill` may take many turns of the event loop. Resolves when everything is on disk. If `fill` or the disk
   * fails, nothing has changed, and this rejects with the error of `fill`, `KRON_DISK_FULL` or `KRON_SNAPSHOT_FAILED`. Only one write at a
   * time.
   */
  write(fill: (batch: SnapshotBatch) => Promise<void>): Promise<void>;
  /** Copies the latest write to a single file, without blocking the event loop. The copy is verified, and is either complete or absent. */
  copyTo(path: string): Promise<void>;
  close(): Promise<void>;
}

/** How much output of runs is kept: the option `output` with its defaults. */
export interface OutputLimits {
  readonly runBytes: number;
  readonly runs: number;
  readonly ageMs: number;
  /** Of all timers together, as the files take up space. */
  readonly bytes: number;
}

/** Kron writes a checkpoint when the first of these limits is reached. */
export interface CheckpointTriggers {
  readonly records: number;
  readonly bytes: number;
  readonly everyMs: number;
}

/** An attempt, as a runner gets it. Times are epoch milliseconds. */
export interface AttemptOrder {
  /** The slot of the timer, which identifies its callback. */
  readonly slot: number;
  readonly timerId: string;
  readonly target: TargetSpec;
  /** The id of the run, `run_…`. */
  readonly runId: string;
  readonly attempt: number;
  readonly maxAttempts: number;
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
  readonly dueAtMs: number;
  readonly startedAtMs: number;
  readonly missedCount: number;
  /** The longest the attempt may execute; 0 for no limit. The dispatcher enforces this, not the runner. */
  readonly timeoutMs: number;
  /** Set for the job of a notification. */
  readonly notification?: NotificationFormat | undefined;
  readonly payload: unknown;
  /** The same for all attempts of an occurrence; unique to it. */
  readonly idempotencyKey: string;
  /** Grows with every attempt of every timer. A store that remembers the largest token can refuse late writes of old attempts. */
  readonly fencingToken: number;
  /** The span that has handed the work over, as in W3C Trace Context. */
  readonly traceparent?: string | undefined;
  /** Set when the attempt begins, if the application uses OpenTelemetry. */
  span?: AttemptSpan | undefined;
}

/** The span of an attempt, see `src/engine/execution/tracing.ts`. */
export interface AttemptSpan {
  /** For the commands and requests of the attempt. */
  readonly traceparent: string | undefined;
  /** Calls a function with this span as the active one. */
  around<Result>(call: () => Result): Result;
  /** Call it once. */
  end(outcome: AttemptOutcome, error?: LoggedError): void;
}

/** Tells a service outside that a run has begun or ended. */
export interface Heartbeat {
  /** The option `heartbeat` of the timer. */
  readonly url: string;
  readonly step: "start" | "success" | "failure";
  readonly timerId: string;
  /** The same for both steps of a run. */
  readonly runKey: string;
}

/** How an attempt ended. `ending` is set if it was ended by force. */
export type AttemptEnd =
  /** `note`: why there is no result although there was one. */
  | { readonly kind: "succeeded"; readonly result: unknown; readonly note?: string }
  | { readonly kind: "failed"; readonly error: unknown; readonly ending?: Ending }
  /** The process, thread or connection of the attempt ended. How much was done is unknown. */
  | { readonly kind: "lost"; readonly error: unknown; readonly ending?: Ending };

/** Controls a running attempt. */
export interface AttemptHandle {
  /** Asks the attempt to stop, once. It may continue. */
  abort(reason: Error): void;
  /**
   * Ends the attempt by force after its grace; its end follows, with `ending`. Absent if it cannot be ended, as a callback in this process.
   */
  terminate?(): void;
  /**
   * How long it has been executing, in milliseconds; undefined while it waits, for instance for a thread; Infinity if it has never waited.
   * Absent for runners whose attempts never wait. Called when the timeout has passed since the start. The value from another process may be
   * old by a quarter of the timeout.
   */
  executingMs?(): number | undefined;
}

/** Executes attempts. */
export interface Runner {
  /**
   * Whether it can execute the target of the timer in this slot. After a change, the engine must be informed in the same turn
   * (`noteCallback`, `noteRunners`).
   */
  canRun(slot: number): boolean;
  /** The tasks that it can execute now, if any. When there is a new one, the engine must be informed (`wakeSoon`). */
  readonly tasks?: readonly string[];
  /** The limits of its tasks. After a change, the engine must be informed (`noteTasks`). */
  taskLimits?(): readonly TaskLimit[];
  /** How many more runs of a task it can execute; Infinity without a limit. */
  roomFor?(task: string): number;
  /**
   * Begins an attempt, whose start is already in the log. Calls `done` once, during `start` or later. An attempt that can no longer begin,
   * because its process or thread is gone, also needs an end: `lost`.
   */
  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle;
  /** Frees the callback of a timer that has ended. */
  free?(slot: number, reference: number): void;
}

/** A runner for targets that are in the definition: modules, commands, requests. */
export interface TargetRunner {
  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle;
  /** Ends all its attempts, by force if necessary, and closes its threads and processes. */
  close(): Promise<void>;
}

/** The file for the output of a run, see `src/logs`. */
export interface OutputFile {
  /** The path, to be opened for appending by the process that executes the attempt. File and folder are created when first needed. */
  readonly path: string;
  /** The maximum size of the file. Further output is dropped, and the file says so. */
  readonly bytesMax: number;
}

/** Provides the files for the output of runs. */
export interface OutputFiles {
  /** The file of one run, the same for all its attempts. */
  fileOf(timerId: string, runId: string): OutputFile;
}

/** A channel for messages between two processes. Each message is a tuple `[type, …fields]` of plain data. */
export interface Link {
  /**
   * Queues a message. All messages of one turn of the event loop share as few frames as possible. Ignored after the link was closed. Throws
   * `KRON_PAYLOAD_INVALID` if the message cannot be encoded.
   */
  send(message: readonly unknown[]): void;
  /**
   * Sets the only listener for incoming messages. It is called once for each frame, with the messages in order. Earlier messages are kept,
   * up to a limit, and delivered first.
   */
  onMessages(listener: (messages: readonly (readonly unknown[])[]) => void): void;
  /** Called once when the link or its connection is closed; `undefined` if one side closed it normally. */
  onClose(listener: (error: KronError | undefined) => void): void;
  /** Bytes in the queue that the socket has not taken yet. Senders that can wait use this as back-pressure. */
  readonly queuedBytes: number;
  close(): void;
}
