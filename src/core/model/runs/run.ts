/** A live run, from the record that creates it until it has an outcome. */

import { keyedHash } from "../../../primitives/hash.ts";
import { formatInstant } from "../../time/instant.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { scopedId, tenantOf } from "../ids.ts";
import type { RetryPolicy } from "../items/retry.ts";
import { type CancelReason, Kind, type LogRecord } from "../record.ts";
import type { Failures } from "./failures.ts";
import type { RunOutcome } from "./outcome.ts";
import type { AttemptLimits, RunMetadata } from "./run-details.ts";

/**
 * A run is `waiting` for its first attempt, `running` an attempt, `retrying` (waiting until `retryAtMs`), or
 * `finished`. A run that was snoozed or moved is stored as `retrying` too; see `isBackingOff`.
 */
export type RunState = "waiting" | "running" | "retrying" | "finished";

/** A request to cancel a run, which is stored on the run until its attempt ends. */
export interface Cancellation {
  readonly reason: CancelReason;
  /** Whether the running attempt is to be aborted, rather than left to finish. */
  readonly abort: boolean;
  /**
   * The number of the record that superseded the run, if it came from `unique: "waiting"`. See `absorbCoalescedRun`.
   */
  readonly coalescedBy?: number;
}

/** An unfinished run. Only `apply` modifies it. */
export interface Run {
  readonly kind: "run";
  /**
   * The sequence number of the record that created the run, so IDs are unique and increasing for the life of the log.
   */
  readonly id: number;
  /** The item's index and reference. */
  readonly itemIndex: number;
  readonly item: number;
  /** Whether the run was triggered or reopened manually. False for a pending job, which a trigger only promotes. */
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
  /** When the run was created in the log. */
  readonly dueAtMs: number;
  readonly missedCount: number;
  /**
   * The run's own payload, from a manual trigger or pinned when a newer run superseded it. Null means the item's. See
   * `payloadOfRun`.
   */
  payload: EncodedValue | null;
  state: RunState;
  /** The current or latest attempt number, or 0 before the first. */
  attempt: number;
  /** The current attempt's fencing token: the sequence number of the record that started it. */
  token: number;
  /** The number of the worker that holds or held this attempt's lease, or 0 for the runtime itself. */
  worker: number;
  startedAtMs: number;
  /**
   * When its first attempt started, or 0 before that. The first interruption resets it, because a deploy says nothing
   * about the job. So does a wait, or a snooze that `isExcusedSnooze`.
   */
  triedSinceMs: number;
  /** When its progress or cursor last changed, or 0. */
  progressAtMs: number;
  /** When the next attempt is due, while `retrying`. */
  retryAtMs: number;
  /** How many attempts were interrupted. These don't count toward `maxAttempts`. */
  interruptions: number;
  /** The first 4 and last 16 unsuccessful attempts, or null if there are none. */
  failures: Failures | null;
  /** The process that runs or ran this attempt (see `formatProcess`), or "" if unknown. */
  process: string;
  /** What delayed the first attempt, as a `waitCode`. 0 means nothing did. */
  waitedFor: number;
  /** Replaced rather than mutated. */
  metadata: RunMetadata | undefined;
  /** Whether its latest attempt ended in a snooze. */
  isSnoozed: boolean;
  cancellation: Cancellation | undefined;
  /**
   * The record that finished the run. An entry's consumers need it, because they only see the run as it is after the
   * whole entry.
   */
  finishedBy?: LogRecord;
}

/** Whether the run is waiting to retry after a failed or interrupted attempt. */
export function isBackingOff({ state, attempt, isSnoozed }: Run): boolean {
  return state === "retrying" && attempt > 0 && !isSnoozed;
}

/** Whether the run is waiting for its children or for a deploy, rather than for its `retryAtMs`. */
export function isOpenEnded({ metadata }: Run): boolean {
  return metadata?.children !== undefined || metadata?.hold !== undefined;
}

/** Whether a handler may have seen the run's idempotency key. */
export function hasStarted(run: Run): boolean {
  return run.attempt > 0 || run.metadata?.snoozeCount !== undefined || isReopened(run);
}

/** Whether the run is a manual retry, which has an earlier run's idempotency key. */
export function isReopened({ isManual, metadata }: Run): boolean {
  return isManual && metadata?.keyRun !== undefined;
}

/** Returns the timeout and grace period that the running attempt started with, given its item's current definition. */
export function limitsOf({ metadata }: Run, definition: AttemptLimits): AttemptLimits {
  return metadata?.limits ?? definition;
}

/** Returns the run's outcome if `record` is what finished it. */
export function outcomeFrom(record: LogRecord, run: Run): RunOutcome | undefined {
  if (run.finishedBy !== record) return undefined;
  if (record[0] === Kind.RUN_SUCCEEDED) return "SUCCEEDED";
  if (record[0] === Kind.RUN_EXPIRED && run.failures === null) return "MISSED";
  return run.cancellation === undefined ? "DEAD" : "CANCELLED";
}

/** Returns how many of the run's interruptions count toward `maxInterruptions`. */
export function chargedInterruptionsOf({ interruptions, metadata }: Run): number {
  return interruptions - (metadata?.excusedCount ?? 0);
}

/** Returns how many of the run's attempts count toward `maxAttempts`. */
export function chargedAttemptsOf({ attempt, interruptions, metadata }: Run): number {
  return attempt - interruptions - (metadata?.excusedFailureCount ?? 0);
}

/** Returns the metadata that excuses a running attempt's predecessors, once it has made progress. */
export function excusedCountsOf({ attempt, interruptions }: Run): RunMetadata {
  const failureCount = attempt - 1 - interruptions;
  return {
    ...(interruptions > 0 && { excusedCount: interruptions }),
    ...(failureCount > 0 && { excusedFailureCount: failureCount }),
  };
}

/** Returns how long the run's attempts have taken, not counting one that's running. */
export function workedUsOf({ metadata, failures, attempt, state }: Run): number {
  if (metadata?.workedUs !== undefined) return metadata.workedUs;

  const ended = failures?.list().filter((failure) => state !== "running" || failure.attempt < attempt) ?? [];
  return ended.reduce((sum, { durationUs }) => sum + durationUs, 0);
}

/** Returns the highest attempt number the run may reach, barring further interruptions or progress. */
export function attemptLimitOf(run: Run, { maxAttempts }: RetryPolicy): number {
  return run.attempt - chargedAttemptsOf(run) + maxAttempts;
}

const digits = "0123456789abcdefghijklmnopqrstuvwxyz";
const lowIdCount = 36 ** 5;
/** Scratch space for the ID being formatted, minus its last digit. */
const units = Array.from("run_000000000", (character) => character.charCodeAt(0));

/** Caches all but the last digit of the latest formatted ID, since consecutive runs usually share that prefix. */
const prefixCache = { firstId: Number.NaN, prefix: "" };

/** Formats a run ID as `run_` plus ten base-36 digits, so that IDs sort in log order. */
export function formatRunId(id: number): string {
  const digit = id - prefixCache.firstId;
  if (digit >= 0 && digit < 36) return prefixCache.prefix + digits.charAt(digit);

  // With PostgreSQL, IDs have 51 bits, and `toString(36)` is several times slower than this.
  const high = Math.floor(id / lowIdCount);
  if (high >= lowIdCount) return `run_${id.toString(36)}`;

  const low = (id - high * lowIdCount) | 0;
  writeDigits(high, 4, 5);
  writeDigits(low / 36, 9, 4);
  prefixCache.firstId = id - (low % 36);
  prefixCache.prefix = String.fromCharCode(...units);
  return prefixCache.prefix + digits.charAt(low % 36);
}

/** Writes `count` digits into `units`, starting at `at`. */
function writeDigits(number: number, at: number, count: number): void {
  for (let i = at + count - 1, remaining = number | 0; i >= at; i--, remaining = (remaining / 36) | 0) {
    units[i] = digits.charCodeAt(remaining % 36);
  }
}

/** The inverse of `formatRunId`. Returns undefined if the string isn't a run ID. */
export function parseRunId(text: string): number | undefined {
  if (!/^run_[0-9a-z]{1,12}$/.test(text)) return undefined;
  const id = Number.parseInt(text.slice(4), 36);
  return Number.isSafeInteger(id) && formatRunId(id) === text ? id : undefined;
}

/** A live run, or a history row with its detail. */
interface KeyedRun extends Pick<Run, "id" | "isManual"> {
  readonly metadata: Pick<RunMetadata, "keyRun"> | undefined;
}

/**
 * Returns the number of the record that a run's idempotency key is derived from, or 0 if the key comes from its
 * scheduled time.
 */
export function keyRunOf({ id, isManual, metadata }: KeyedRun): number {
  return metadata?.keyRun ?? (isManual ? id : 0);
}

/** The fields that identify a unit of work. */
export interface RunIdentity {
  readonly timerId: string;
  /** See `keyRunOf`. */
  readonly keyRun: number;
  readonly scheduledAtMs: number;
}

/** With the suffix and a tenant of ordinary length, this fits in the 255 characters that services such as Stripe allow. */
const maxKeyIdLength = 200;

/** Returns a key that's unique to a unit of work, and the same for all of its attempts and retries. */
export function idempotencyKeyOf({ timerId, keyRun, scheduledAtMs }: RunIdentity): string {
  return `${shortenId(timerId)}:${keyRun === 0 ? formatInstant(scheduledAtMs) : formatRunId(keyRun)}`;
}

/** Handlers derive the next job's ID from their key, so keys that contained whole IDs would grow with every step. */
function shortenId(id: string): string {
  if (id.length <= maxKeyIdLength) return id;

  const hash = new Uint32Array(4);
  for (const half of [0, 2]) keyedHash(id, Uint32Array.of(half, 0), hash.subarray(half));
  return scopedId(tenantOf(id), Array.from(hash, (word) => word.toString(16).padStart(8, "0")).join(""));
}
