import { scopedId, type Tenant } from "../../core/model/ids.ts";
import { maxResultBytes } from "../../core/model/payload.ts";
import { maxCursorBytes } from "../../core/model/runs/cursor.ts";
import type { HistoryDetail, HistoryRow } from "../../core/model/runs/history.ts";
import type { ImportedRow } from "../../core/model/runs/imported-row.ts";
import { mapDependencies } from "../../core/model/runs/row-references.ts";
import { parseRunId } from "../../core/model/runs/run.ts";
import { formatProcess, type WaitReason, waitCode } from "../../core/model/runs/run-details.ts";
import { optionError, parseInteger, parseString } from "../../core/options/option-parser.ts";
import { isStoredDependent } from "../../core/state/items/dependency-table.ts";
import type { EncodedValue } from "../../core/values/encoded-value.ts";
import { encodeValue } from "../../core/values/encoded-value.ts";
import { fromTaggedJson } from "../../core/values/json.ts";
import { isPlainObject, type RawOptions } from "../../primitives/guards.ts";
import { omitUndefined } from "../../primitives/omit-undefined.ts";
import { importedIdOf, importedNameOf } from "./imported-id.ts";

type ParsedRun = HistoryRow & Pick<ImportedRow, "detail">;

/** See `historyLine`. */
export interface StoredFields {
  readonly row: number;
  readonly task?: string;
  readonly tags?: readonly string[];
  readonly group?: string;
  /** Null if it was lost. */
  readonly payload?: EncodedValue | null;
  readonly hasOwnPayload?: boolean;
  /** See `inputLine`. */
  readonly isInput?: boolean;
  readonly detail: HistoryDetail;
}

/** Returns undefined for a line from before export format 3. It leaves most validation to `findInvalidField`. */
export function parseStored(line: RawOptions): StoredFields | undefined {
  if (line.stored === undefined) return undefined;

  const stored = fieldsOf(fromTaggedJson(line.stored), "stored");
  const detail = fieldsOf(stored.detail, "stored.detail");
  const { dependencies, parentId } = detail;
  return {
    ...stored,
    row: parseInteger(stored.row, "stored.row", 1),
    detail: {
      ...detail,
      ...(typeof parentId === "string" && { parentId: importedNameOf(parentId) }),
      ...(isStoredDependent(dependencies) && {
        dependencies: mapDependencies(dependencies, (each) => ({ ...each, id: importedIdOf(each.id) })),
      }),
    },
  };
}

/** The inverse of `viewRow`. It only converts, and leaves validation to `findInvalidField`. */
export function parseRun(line: RawOptions, tenant: Tenant, isOneTime: boolean): ParsedRun {
  const { outcome, isManual, attempts, scheduledAtMs, lastScheduledAtMs, dueAtMs, finishedAtMs, count } = line;
  const { resultOmittedReason, reason, termination, startedBy, lateMs, progress, missedCount } = line;
  const run = line.runId === undefined || line.runId === null ? 0 : parseRunId(parseString(line.runId, "runId"));
  const failures = listOf(line.failures, "failures").map((failure) => parseFailure(failure, tenant));
  const lines = listOf(line.log, "log").map(({ atMs, attempt, level, message, fields }) =>
    fields === undefined ? [atMs, attempt, level, message] : [atMs, attempt, level, message, JSON.stringify(fields)],
  );

  const keyRun = isOneTime ? (line.keyRun ?? 0) : (parseRunId(String(line.jobId).split("@").at(-1) as string) ?? 0);
  const detail = {
    ...{ resultOmittedReason, reason, termination, startedBy, lateMs, progress },
    failures: failures.length > 0 ? failures : undefined,
    encodedResult: encodeValue(fromTaggedJson(line.result), "result", maxResultBytes),
    ledger: encodeValue(fromTaggedJson(line.cursor), "cursor", maxCursorBytes),
    worker: parseWorker(line.workerId, tenant),
    keyRun: keyRun === (isManual ? run : 0) ? undefined : keyRun,
    log: lines.length > 0 ? { lines, droppedCount: line.droppedLineCount ?? 0 } : undefined,
  };

  return {
    ...{
      outcome,
      run,
      isManual,
      attempts,
      scheduledAtMs,
      lastScheduledAtMs,
      dueAtMs,
      finishedAtMs,
      count,
      missedCount,
    },
    startedAtMs: line.startedAtMs ?? 0,
    durationUs: toMicroseconds(line.durationMs),
    process: parseProcessName(line.process) ?? "",
    waitedFor: waitCode(line.waitedFor as WaitReason),
    detail: omitUndefined(detail),
  } as unknown as ParsedRun;
}

function parseFailure(failure: RawOptions, tenant: Tenant): object {
  const { attempt, outcome, endedAtMs, termination = null } = failure;
  const { name, message, stack = null, code = null, details } = fieldsOf(failure.error, "error");
  return omitUndefined({
    ...{ attempt, outcome, endedAtMs, termination },
    durationUs: toMicroseconds(failure.durationMs),
    error: details === undefined ? [name, message, stack, code] : [name, message, stack, code, details],
    worker: parseWorker(failure.workerId, tenant) ?? null,
    // A fencing token only has meaning in its own log.
    token: 0,
    process: parseProcessName(failure.process),
  });
}

function parseWorker(name: unknown, tenant: Tenant): string | undefined {
  return name === undefined ? undefined : scopedId(tenant, parseString(name, "workerId"));
}

function parseProcessName(value: unknown): string | undefined {
  if (value === undefined) return undefined;

  const { name, host, pid } = fieldsOf(value, "process");
  if (typeof name !== "string" || typeof host !== "string") throw optionError("process", "Expected a name and a host");
  return formatProcess({ name, host, pid: parseInteger(pid, "process.pid", 0) });
}

function toMicroseconds(durationMs: unknown): unknown {
  return typeof durationMs === "number" ? Math.round(durationMs * 1_000) : (durationMs ?? 0);
}

export function fieldsOf(value: unknown, label: string): RawOptions {
  if (isPlainObject(value)) return value;
  throw optionError(label, `Expected ${label} to be an object`);
}

function listOf(value: unknown = [], label: string): RawOptions[] {
  if (Array.isArray(value)) return value.map((item) => fieldsOf(item, `each of ${label}`));
  throw optionError(label, `Expected ${label} to be an array`);
}
