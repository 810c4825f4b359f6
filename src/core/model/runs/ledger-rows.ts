/** Turns a run's ledger, and the wait that it's in, into rows of its trace. */

import { decodeValue, type EncodedValue } from "../../values/encoded-value.ts";
import { childrenOf, progressOfCall } from "./children.ts";
import { maxResultBytes, maxRoundResultBytes } from "./kept-results.ts";
import { decodeLedger, EntryKind, isRound, type LedgerEntry, roundOf } from "./ledger.ts";
import { isLoggedError } from "./logged-error.ts";
import { isValidValue } from "./parse-ledger.ts";
import type { Run } from "./run.ts";
import { type StepError, toStepError } from "./step-report.ts";
import type { RowType, TraceRow } from "./trace.ts";

const typesByKind: Readonly<Partial<Record<EntryKind, RowType>>> = {
  [EntryKind.STEP]: "step",
  [EntryKind.FAILURE]: "failure",
  [EntryKind.SLEEP]: "sleep",
  [EntryKind.RECEIVED]: "received",
  [EntryKind.TIMEOUT]: "timeout",
  [EntryKind.CHILDREN]: "children",
  [EntryKind.SIGNAL]: "signal",
  [EntryKind.REWIND]: "restart",
};

/** Returns the rows of a ledger, oldest first. The latest results get the room. */
export function rowsOfLedger(ledger: EncodedValue | undefined, keepsResults = false): TraceRow[] {
  const { entries } = decodeLedger(ledger);
  const round = roundOf(entries);
  const shown = entries.filter((entry) => entry.kind in typesByKind && !isRound(entry));

  let room = maxRoundResultBytes;
  const keep = (result: EncodedValue | undefined): TraceRow["result"] => {
    if (result === undefined || result.length > Math.min(room, maxResultBytes)) return result?.length;
    room -= result.length;
    return result;
  };

  const toRow = (entry: LedgerEntry): TraceRow => {
    const { kind, name, atMs = 0, durationMs } = entry;
    const call = childrenOf(entry);
    return {
      type: typesByKind[kind] as RowType,
      name,
      round,
      startedAtMs: Math.max(0, atMs - (durationMs ?? 0)),
      durationMs,
      result: keepsResults ? keep(resultOf(entry)) : undefined,
      error: kind === EntryKind.FAILURE ? storedErrorOf(entry) : undefined,
      children: call && progressOfCall(call),
    };
  };
  return shown.reverse().map(toRow).reverse();
}

/** Returns the rows of a run's ledger that aren't in its trace yet, and one for the wait that it's in. */
export function currentRowsOf({ metadata, progressAtMs, retryAtMs }: Run, nowMs: number): TraceRow[] {
  const { ledger, keepsResults, trace, waitKey, children } = metadata ?? {};
  const rows = rowsOfLedger(ledger, keepsResults).slice(trace?.copiedCount);
  const since = (startedAtMs: number, endMs: number) => ({ startedAtMs, durationMs: Math.max(0, endMs - startedAtMs) });

  if (children !== undefined) {
    return rows.map((row) =>
      row.children && row.name === children.name
        ? { ...row, ...since(row.startedAtMs, nowMs), children: progressOfCall(children) }
        : row,
    );
  }
  if (waitKey === undefined || waitKey.kind === EntryKind.CHILDREN) return rows;

  // `beginWait` set `progressAtMs`, unless an older export left it out.
  const { kind, name } = waitKey;
  const times = since(progressAtMs || Math.min(nowMs, retryAtMs), nowMs);
  const round = roundOf(decodeLedger(ledger).entries);
  return [...rows, { type: kind === EntryKind.SLEEP ? "sleeping" : "waiting", name, round, ...times }];
}

function resultOf(entry: LedgerEntry): EncodedValue | undefined {
  const { kind, value } = entry;
  if (kind === EntryKind.SIGNAL) return value ?? undefined;
  return kind === EntryKind.STEP ? storedValueOf(entry) : undefined;
}

/** Returns the first half of a `StepValue`. Any worker may have stored it. */
function storedValueOf(entry: LedgerEntry): EncodedValue | undefined {
  const pair = decodeValue(entry.value ?? undefined);
  return Array.isArray(pair) && isValidValue(pair[0], Number.POSITIVE_INFINITY) ? pair[0] : undefined;
}

function storedErrorOf(entry: LedgerEntry): StepError | undefined {
  const pair = decodeValue(storedValueOf(entry));
  return Array.isArray(pair) && isLoggedError(pair[0]) ? toStepError(pair[0]) : undefined;
}
