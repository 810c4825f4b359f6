/**
 * What an export has about an item besides its options and its next due time: its counters, its unfinished runs, and
 * its place in a tree or a pipeline. The same object is in the file, as tagged JSON, and in `TIMER_STATE_IMPORTED`.
 */

import { isPlainObject } from "../../../primitives/guards.ts";
import { decodeValue, type EncodedValue } from "../../values/encoded-value.ts";
import {
  type ChecksOf,
  findInvalid,
  isBoolean,
  isCount,
  isText,
  isTime,
  isTrue,
  listOf,
  nullable,
  objectOf,
  optional,
  upTo,
} from "../field-checks.ts";
import { maxFormat } from "../format.ts";
import type { CancelMode } from "../record.ts";
import { changesSinceFormat, type RecordedChange } from "../recorded-change.ts";
import type { AttemptRecord } from "../runs/failures.ts";
import { isFailure, isRunPayload, metadataChecks } from "../runs/imported-row.ts";
import { isLoggedError, type LoggedError } from "../runs/logged-error.ts";
import { Status } from "../runs/outcome.ts";
import { isValidValue } from "../runs/parse-ledger.ts";
import type { Run } from "../runs/run.ts";
import type { StoredMetadata } from "../runs/stored-metadata.ts";
import type { StoredDependent } from "./dependent.ts";
import type { PauseChange } from "./pause-change.ts";

/** A state shares a log entry with its item's payload, and an entry has at most 16 MiB. */
export const maxStateBytes = 11 << 20;

export interface ImportedState {
  /** The `ItemTable` columns that aren't 0, by name. See `exportedColumnsOf`. */
  readonly numbers: Readonly<Record<string, number>>;
  readonly isKeyedByRank?: true;
  /** Whether it was edited after it finished. See `State.mustRetain`. */
  readonly isEdited?: true;
  readonly lastError?: LoggedError;
  readonly failingSinceMs?: number;
  /** See `ItemTable.retryNumbers`. */
  readonly retries?: readonly number[];
  readonly traceparent?: string;
  readonly pauses?: readonly PauseChange[];
  readonly changes?: readonly RecordedChange[];
  /** See `ItemTable.reopenLedgers`. */
  readonly ledger?: EncodedValue;
  readonly dependencies?: StoredDependent;
  readonly parentId?: string;
  /** See `ChildTable.abandoned`. */
  readonly abandoned?: CancelMode;
  /** Oldest first. */
  readonly runs?: readonly ImportedRun[];

  // The import adds the rest, from the file's other fields and lines.

  /** Only for an item that has finished. */
  readonly status?: number;
  /** Set if it has no due time, although its schedule would give it one. */
  readonly isIdle?: true;
  /** How many history rows were imported with it, and the newest one. */
  readonly rowCount?: number;
  readonly lastRow?: number;
}

/** A run that's waiting or retrying. An export ends the running attempts first, so it has no lease or cancellation. */
export interface ImportedRun
  extends Omit<
    Run,
    "kind" | "itemIndex" | "item" | "token" | "worker" | "cancellation" | "finishedBy" | "failures" | "metadata"
  > {
  readonly failures: readonly AttemptRecord[];
  readonly metadata: StoredMetadata;
}

const runChecks: ChecksOf<ImportedRun> = {
  id: isCount,
  isManual: isBoolean,
  scheduledAtMs: isTime,
  dueAtMs: isTime,
  missedCount: isCount,
  payload: nullable(isRunPayload),
  state: (value) => value === "waiting" || value === "retrying",
  attempt: isCount,
  startedAtMs: isTime,
  triedSinceMs: isTime,
  progressAtMs: isTime,
  retryAtMs: isTime,
  interruptions: isCount,
  failures: listOf(isFailure),
  process: isText,
  waitedFor: upTo(15),
  metadata: objectOf(metadataChecks),
  isSnoozed: isBoolean,
};

const pauseChecks: ChecksOf<PauseChange> = {
  action: (value) => value === "paused" || value === "resumed",
  atMs: isTime,
  by: optional(isText),
};

/** The latest hour, and a count for each of a week's. */
const retryNumberCount = 1 + 7 * 24;

function isColumnValue([name, value]: readonly [string, unknown]): boolean {
  if (name === "declaredTime") return upTo(Number.MAX_SAFE_INTEGER)(value);
  return name.endsWith("Ms") ? isTime(value) : isCount(value);
}

const stateChecks: ChecksOf<ImportedState> = {
  numbers: (value) => isPlainObject(value) && Object.entries(value).every(isColumnValue),
  isKeyedByRank: optional(isTrue),
  isEdited: optional(isTrue),
  lastError: optional(isLoggedError),
  failingSinceMs: optional(isTime),
  retries: optional((value) => listOf(isCount)(value) && (value as number[]).length === retryNumberCount),
  traceparent: optional(isText),
  pauses: optional(listOf(objectOf(pauseChecks))),
  changes: metadataChecks.changes,
  ledger: metadataChecks.ledger,
  dependencies: metadataChecks.dependencies,
  parentId: optional(isText),
  abandoned: optional(upTo(2)),
  runs: optional(listOf(objectOf(runChecks))),
  status: optional((value) => upTo(Status.DISMISSED)(value) && (value as number) >= Status.COMPLETED),
  isIdle: optional(isTrue),
  rowCount: optional(isCount),
  lastRow: optional(isCount),
};

/** Returns the name of the first invalid or unknown field, if there is one. It doesn't compare fields. */
export function findInvalidState(state: unknown): string | undefined {
  return findInvalid(state, stateChecks, "state");
}

/** Whether a value from disk or from another process is an encoded `ImportedState`. */
export function isEncodedState(value: unknown, format = maxFormat): boolean {
  if (!isValidValue(value, maxStateBytes)) return false;

  const state = decodeValue(value as EncodedValue);
  return findInvalidState(state) === undefined && (format >= changesSinceFormat || !hasChanges(state as ImportedState));
}

/** `state` needn't have been validated yet. */
function hasChanges(state: ImportedState): boolean {
  if (findInvalidState(state) !== undefined) return false;
  return state.changes !== undefined || (state.runs ?? []).some(({ metadata }) => metadata.changes !== undefined);
}
