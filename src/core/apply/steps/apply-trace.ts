/** The part of `apply` that keeps a run's trace and its working time. A run without steps has neither. */

import { traceFormat } from "../../model/format.ts";
import { maxRoundResultBytes } from "../../model/runs/kept-results.ts";
import {
  decodeLedger,
  EntryKind,
  encodeLedger,
  failedStepOf,
  hasSteps,
  isOnPath,
  isWithinLimits,
  roundOf,
  withSave,
} from "../../model/runs/ledger.ts";
import { notesSinceFormat } from "../../model/runs/ledger-notes.ts";
import { currentRowsOf, rowsOfLedger } from "../../model/runs/ledger-rows.ts";
import { errorFields, type LoggedError } from "../../model/runs/logged-error.ts";
import { type Run, workedUsOf } from "../../model/runs/run.ts";
import { type StepReport, toStepError } from "../../model/runs/step-report.ts";
import { encodeRows, type TraceRow, withRows } from "../../model/runs/trace.ts";
import { endedNamesOf, openTriesOf } from "../../model/runs/tries.ts";
import { type TryMark, tryEntry, withLastMark, withTryMarks } from "../../model/runs/try-marks.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { renewHold } from "./apply-hold.ts";

/** What a trace keeps besides its newest rows: after a round without results, which is about 1,000 rows, and at most. */
const maxEarlierRoundsBytes = 32 * 1024;
const maxEarlierBytes = 1024 * 1024;

/** How an attempt ended, as far as its steps are concerned. */
export interface AttemptEnd {
  readonly durationUs: number;
  readonly error?: LoggedError;
  /** Whether something besides the handler ended it. */
  readonly isInterrupted?: boolean;
  /** Whether its process or its lease was lost, so that nobody knows when it stopped. */
  readonly isLost?: boolean;
}

/** Stores what the running attempt says about its steps. The caller must already have called `changes.touch`. */
export function applyReport(state: State, atMs: number, run: Run, report: StepReport | undefined): void {
  if (state.format < traceFormat) return;

  const { keepsResults, ...metadata } = run.metadata ?? {};
  const rows = report?.tries?.map(
    ({ name, startedAgoMs, failure }): TraceRow => ({
      type: failure === undefined ? "running" : "try",
      name,
      // `openTriesOf` fills this in, which spares every report from decoding the ledger.
      round: 0,
      startedAtMs: Math.max(run.startedAtMs, atMs - startedAgoMs),
      durationMs: failure?.durationMs,
      error: failure?.error,
    }),
  );
  const reported = {
    ...(report?.keepsResults && { keepsResults: true as const }),
    ...(rows && { tries: encodeRows(rows) }),
  };
  state.runs.update(run, { metadata: { ...metadata, ...reported } });
  if (report?.hold !== undefined) renewHold(state, atMs, run, report.hold);
}

/** Call as an attempt ends, if another may follow. */
export function traceAttempt(state: State, atMs: number, run: Run, end: AttemptEnd): void {
  if (state.format < traceFormat) return;

  traceTries(state, atMs, run, end);
  if (!isTraced(run)) return;

  // A lost attempt worked at least until its last save.
  const durationUs = Math.max(0, end.durationUs, (run.progressAtMs - run.startedAtMs) * 1_000);
  run.metadata = { ...run.metadata, workedUs: workedUsOf(run) + durationUs };
}

/**
 * Call after `traceAttempt`, if the attempt was lost or timed out. The mark is part of format 9, so every process has to
 * store it, but only an older handler reads it.
 */
export function markLastStep(state: State, run: Run): void {
  if (state.format < notesSinceFormat || !hasSteps(run.metadata?.ledger)) return;

  const { cursor, entries: before } = decodeLedger(run.metadata?.ledger);
  const entries = withLastMark(before, run.startedAtMs);
  if (entries !== undefined && isWithinLimits(entries))
    state.runs.update(run, { metadata: { ...run.metadata, ledger: encodeLedger({ cursor, entries }) } });
}

/**
 * Call as a run finishes, before it loses its ledger. Returns how long it has worked, if it has steps. Leave out `end`
 * if its last attempt has been traced.
 */
export function completeTrace(state: State, atMs: number, run: Run, end?: AttemptEnd): number | undefined {
  if (end !== undefined) traceAttempt(state, atMs, run, end);
  if (!isTraced(run) || state.format < traceFormat) return undefined;

  addRows(state, run, currentRowsOf(run, atMs), maxEarlierBytes);
  const { workedUs = 0, ...metadata } = run.metadata as NonNullable<Run["metadata"]>;
  run.metadata = metadata;
  return workedUs;
}

/** Call before a round or a restart replaces the run's ledger with `next`. */
export function traceLedger(
  state: State,
  atMs: number,
  run: Run,
  next: EncodedValue,
  cause: "round" | "restart",
): void {
  if (state.format < traceFormat) return;

  traceTries(state, atMs, run, { durationUs: 0 });
  const maxRoundsBytes = run.metadata?.keepsResults ? maxRoundResultBytes : maxEarlierRoundsBytes;
  const trace = withRows(
    run.metadata?.trace,
    currentRowsOf(run, atMs),
    cause === "round" ? maxRoundsBytes : maxEarlierBytes,
  );

  // A restart's own row is new.
  const copiedCount = rowsOfLedger(next).length - Number(cause === "restart");
  state.runs.update(run, { metadata: { ...run.metadata, trace: { ...trace, copiedCount } } });
}

function isTraced({ metadata }: Run): boolean {
  return hasSteps(metadata?.ledger) || metadata?.trace !== undefined;
}

/** Moves the attempt's steps that have no stored outcome to the trace. */
function traceTries(state: State, atMs: number, run: Run, { error, isInterrupted, isLost }: AttemptEnd): void {
  const failedStep = failedStepOf(error);
  if (run.metadata?.tries === undefined && failedStep === undefined) return;

  const reported = openTriesOf(run);
  const isUnreported = failedStep !== undefined && !reported.some(({ name }) => name === failedStep);
  const unreported = isUnreported ? unreportedTryOf(run, atMs, failedStep, error as LoggedError) : [];

  const rows = [...reported, ...unreported].map((row): TraceRow => {
    if (row.type !== "running") return row;

    const durationMs = isLost || unreported.includes(row) ? undefined : Math.max(0, atMs - row.startedAtMs);
    const type = row.name === failedStep && !isInterrupted ? "try" : "interrupted";
    return {
      ...row,
      type,
      durationMs,
      error: error && (isInterrupted || type === "try") ? toStepError(error) : undefined,
    };
  });

  const { tries, ...metadata } = run.metadata ?? {};
  state.runs.update(run, { metadata });
  if (rows.length === 0) return;

  copyRestarts(state, run);
  addRows(state, run, rows, maxEarlierBytes);
  markTried(state, atMs, run, rows);
}

/** Copies the ledger's rows up to its last restart, so that the tries that follow aren't taken for earlier ones. */
function copyRestarts(state: State, run: Run): void {
  const { ledger, keepsResults, trace } = run.metadata ?? {};
  if (!decodeLedger(ledger).entries.some(({ kind }) => kind === EntryKind.REWIND)) return;

  const rows = rowsOfLedger(ledger, keepsResults);
  const copiedCount = Math.max(trace?.copiedCount ?? 0, rows.findLastIndex(({ type }) => type === "restart") + 1);
  const copied = withRows(trace, rows.slice(trace?.copiedCount, copiedCount), maxEarlierBytes);
  state.runs.update(run, { metadata: { ...run.metadata, trace: { ...copied, copiedCount } } });
}

/** Lets the next attempt tell these steps from new ones, and notice if it doesn't come back to them. */
function markTried(state: State, atMs: number, run: Run, tries: readonly TraceRow[]): void {
  const before = decodeLedger(run.metadata?.ledger);
  const entries = tries.map(({ name }) => tryEntry(name, "begun"));
  const { cursor, entries: added } = withSave(before, { cursor: undefined, entries }, atMs);

  const hasMarks = state.format >= notesSinceFormat;
  const marks = new Map<string, TryMark>(tries.flatMap(({ type, name }) => (type === "try" ? [[name, "failed"]] : [])));
  const after = hasMarks ? withTryMarks(added, marks) : added;
  if ((hasMarks || before.entries.some(isOnPath)) && isWithinLimits(after))
    state.runs.update(run, { metadata: { ...run.metadata, ledger: encodeLedger({ cursor, entries: after }) } });
}

/** An attempt that's aborted, or in an older version, only names one step. A mistake's may never have run. */
function unreportedTryOf({ metadata }: Run, atMs: number, name: string, error: LoggedError): TraceRow[] {
  const { entries } = decodeLedger(metadata?.ledger);
  if (errorFields(error).details?.isMistake === true || endedNamesOf(entries).has(name)) return [];
  return [{ type: "running", name, round: roundOf(entries), startedAtMs: atMs, durationMs: undefined }];
}

function addRows(state: State, run: Run, rows: readonly TraceRow[], maxBytes: number): void {
  state.runs.update(run, { metadata: { ...run.metadata, trace: withRows(run.metadata?.trace, rows, maxBytes) } });
}
