/** A run while it lives: from the moment its occurrence became due until its one outcome. */

import { formatInstant } from "../time/instant.ts";
import type { AttemptOutcome, Ending } from "./outcome.ts";
import type { LoggedError } from "./record.ts";
import type { RetryPolicy } from "./retry.ts";
import type { RunNotes } from "./run-details.ts";

/** Where a live run is. `waiting` for its first attempt, `running` one, or `retrying`: waiting for the next. */
export type RunState = "waiting" | "running" | "retrying" | "finished";

/** How an earlier attempt of a run ended. Times in milliseconds since 1970, duration in microseconds. */
export interface AttemptRecord {
  readonly attempt: number;
  readonly outcome: AttemptOutcome;
  readonly endedAtMs: number;
  readonly tookUs: number;
  readonly error: LoggedError;
  /** The id of the worker that had it, with its tenant; null for what the runtime executed itself. */
  readonly worker: string | null;
  /** Its fencing token, where a worker had it; else 0. */
  readonly token: number;
  /** How it was ended by force; null when it ended by itself. */
  readonly ending: Ending | null;
  /** As `Run.process`; absent if that is not known. */
  readonly process?: string;
}

/** Failed attempts that a run remembers: the first and the latest. */
export const failuresMax = 20;
/** How many of the kept failures are the first ones. */
export const firstFailuresKept = 4;

/** One occurrence while it is carried out. Only `apply` changes it. */
export interface Run {
  readonly kind: "run";
  /** The sequence number of the record that made it; unique and growing for the life of the log. */
  readonly id: number;
  /** The timer's slot and reference. */
  readonly slot: number;
  readonly timer: number;
  /** Triggered by hand, not by the schedule. */
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
  /** When the log recorded it as due. */
  readonly dueAtMs: number;
  readonly missedCount: number;
  /** The run's own payload: from a manual trigger, or from an earlier one-shot. Null means that of the timer; see `payloadOfRun`. */
  payload: unknown;
  state: RunState;
  /** The number of the current or latest attempt; 0 while it waits for the first. */
  attempt: number;
  /** The fencing token of the current attempt: the sequence number of the record that started it. */
  token: number;
  /** The number of the worker that has, or had, this attempt under a lease; 0 for what the runtime executes itself. */
  worker: number;
  startedAtMs: number;
  /** When the next attempt is due, while `retrying`. */
  retryAtMs: number;
  /** How many attempts were interrupted. These do not count as failed. */
  interruptions: number;
  /** Attempts that did not succeed: the first 4 and the last 16, or null before the first. */
  failures: AttemptRecord[] | null;
  /** The process that has, or had, this attempt, see `processText`; empty if that is not known. */
  process: string;
  /** What its first attempt has waited for, see `waitCode`; 0 for nothing. */
  waitedFor: number;
  /** Replaced as a whole with each change. */
  notes: RunNotes | undefined;
}

/** The number of the last attempt that a run may have, unless more of them are interrupted. */
export function lastAttemptOf({ interruptions }: Run, { maxAttempts }: RetryPolicy): number {
  return maxAttempts + interruptions;
}

const digits = "0123456789abcdefghijklmnopqrstuvwxyz";
const lowIds = 36 ** 5;
/** The characters of the name that is being made, without the last one. */
const units = Array.from("run_000000000", (character) => character.charCodeAt(0));

/** The last name without its last digit, and the first id that has it. Runs that are named in a row mostly share it. */
const last = { firstId: Number.NaN, prefix: "" };

/** `run_` and the id in base 36, ten digits, so that names sort as the log does. */
export function formatRunId(id: number): string {
  const digit = id - last.firstId;
  if (digit >= 0 && digit < 36) return last.prefix + digits.charAt(digit);
  // In a database ids have 51 bits, and `toString(36)` takes several times as long as this.
  const high = Math.floor(id / lowIds);
  if (high >= lowIds) return `run_${id.toString(36)}`;
  const low = (id - high * lowIds) | 0;
  writeDigits(high, 4, 5);
  writeDigits(low / 36, 9, 4);
  last.firstId = id - (low % 36);
  last.prefix = String.fromCharCode(...units);
  return last.prefix + digits.charAt(low % 36);
}

/** Writes `count` digits to `units` from `at` on. */
function writeDigits(number: number, at: number, count: number): void {
  for (let i = at + count - 1, left = number | 0; i >= at; i--, left = (left / 36) | 0) {
    units[i] = digits.charCodeAt(left % 36);
  }
}

/** Reverses `formatRunId`; undefined for other text. */
export function parseRunId(text: string): number | undefined {
  if (!/^run_[0-9a-z]{1,12}$/.test(text)) return undefined;
  const id = Number.parseInt(text.slice(4), 36);
  return Number.isSafeInteger(id) && formatRunId(id) === text ? id : undefined;
}

/** The data that identifies an occurrence. */
export interface NamedOccurrence {
  readonly timerId: string;
  readonly runId: string;
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
}

/** The same for all attempts of an occurrence; unique to it: its due time, or its run if it has none. */
export function idempotencyKeyOf({ timerId, runId, isManual, scheduledAtMs }: NamedOccurrence): string {
  return `${timerId}:${isManual ? runId : formatInstant(scheduledAtMs)}`;
}
