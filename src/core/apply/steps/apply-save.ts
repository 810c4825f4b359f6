/** The part of `apply` that adds a running attempt's saves to its ledger. */

import { traceFormat } from "../../model/format.ts";
import { fieldsOf, type RunLedgerSaved } from "../../model/record.ts";
import {
  decodeLedger,
  decodeSave,
  EntryKind,
  encodeLedger,
  endsRound,
  hasAdvanced,
  hasSteps,
  isOnlyReport,
  isOpenLedger,
  isWithinLimits,
  roundOf,
  type Save,
  timed,
  withSave,
} from "../../model/runs/ledger.ts";
import { appendEntries, canAppend } from "../../model/runs/open-ledger.ts";
import { savedKinds } from "../../model/runs/parse-ledger.ts";
import { carriedOver } from "../../model/runs/restart.ts";
import { excusedCountsOf, type Run } from "../../model/runs/run.ts";
import type { ResumePoint } from "../../model/runs/run-details.ts";
import { isValidLoggedLedger, maxFormat6LedgerBytes } from "../../older-formats/ledgers.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";
import { type Accepted, type Rejection, rejected } from "../applied.ts";
import { staleToken } from "../runs/end-attempt.ts";
import { bytesToEnd } from "./apply-children.ts";
import { keepItemPayload } from "./apply-restart.ts";
import { invalidLedger, keepIfReplaced } from "./apply-steps.ts";
import { applyReport, traceLedger } from "./apply-trace.ts";
import { endChildren } from "./end-children.ts";

/** Applies `RUN_LEDGER_SAVED`. This doesn't affect scheduling, so the run isn't reported to the engine as changed. */
export function saveLedger(state: State, atMs: number, record: RunLedgerSaved): Accepted | Rejection {
  const { run: id, token, ledger: bytes, sequence } = fieldsOf(record);
  const run = state.runs.get(id);
  if (run === undefined || run.state !== "running" || run.token !== token) return staleToken();

  const [lastToken, lastSequence] = run.metadata?.lastSave ?? [0, 0];
  if (sequence !== undefined && token === lastToken && sequence <= lastSequence) return { kind: "accepted" };

  if (hasSteps(bytes) && !isValidLoggedLedger(state, bytes, savedKinds)) return invalidLedger;

  // Copy it, because the record may hold a view of a much larger buffer.
  const copy = new Uint8Array(bytes) as EncodedValue;
  const save = saveIn(state.format, copy);
  const numbered = sequence !== undefined && { lastSave: [token, sequence] as const };
  if (isOnlyReport(save)) {
    state.changes.touch(run.itemIndex, run);
    run.metadata = { ...run.metadata, ...numbered };
    applyReport(state, atMs, run, save.report);
    return { kind: "accepted" };
  }

  if (endsRound(save)) return endRound(state, atMs, run, save);

  const added = addSave(state, atMs, run, save, copy);
  if (added === undefined) return rejected("KRON_LIMIT_REACHED", "the run has too many steps");

  // A handler that saves the same ledger before every crash is still in a crash loop.
  const { ledger, isProgress } = added;
  const resumedFrom = run.attempt > 1 && !hasOldRule(state, "noResumePoints") ? resumePointOf(run) : undefined;
  const metadata = {
    ...run.metadata,
    ledger,
    ...numbered,
    ...(isProgress && excusedCountsOf(run)),
    ...(resumedFrom !== undefined && { resumedFrom }),
  };

  state.changes.touch(run.itemIndex, run);
  state.runs.update(run, { metadata });
  if (hasSteps(copy)) applyReport(state, atMs, run, save.report);
  if (isProgress) run.progressAtMs = atMs;

  // An open ledger has grown since the attempt started.
  const isBack = resumedFrom !== undefined && !isOpenLedger(ledger) && resumedFrom.cursorHash === hashLedger(ledger);
  if (isProgress && isBack) undoProgress(state, run, resumedFrom);

  keepIfReplaced(state, run);
  keepItemPayload(state, run);
  return { kind: "accepted" };
}

/** Returns the run's ledger with a save added to it, and whether that has changed it. Returns undefined if it doesn't fit. */
function addSave(state: State, atMs: number, { metadata }: Run, save: Save, bytes: EncodedValue) {
  const { ledger: stored, children } = metadata ?? {};
  const reservedBytes = children && bytesToEnd(children.outcomes.length);
  if (state.format >= traceFormat && save.cursor === undefined && canAppend(stored)) {
    const ledger = appendEntries(stored, save.entries, atMs, reservedBytes);
    return ledger && { ledger, isProgress: ledger !== stored };
  }

  const before = decodeLedger(stored);
  const after = withSave(before, save, atMs);
  const ledger = hasSteps(stored) || hasSteps(bytes) ? encodeLedger(after) : bytes;
  const hasRoom = hasOldRule(state, "ledgerHasNoCounts")
    ? ledger.length <= maxFormat6LedgerBytes
    : isWithinLimits(after.entries, state.format, reservedBytes);
  return hasRoom ? { ledger, isProgress: hasAdvanced(before, after) } : undefined;
}

/** Replaces the run's ledger with that of its next round. Its attempt then snoozes. */
function endRound(state: State, atMs: number, run: Run, { cursor, entries, report }: Save): Accepted | Rejection {
  const before = decodeLedger(run.metadata?.ledger).entries;
  const [entry] = entries;
  if (entries.length > 1 || entry?.kind !== EntryKind.ROUND || roundOf(entries) > roundOf(before) + 1)
    return invalidLedger;
  // It's a resend.
  if (roundOf(entries) <= roundOf(before)) return { kind: "accepted" };

  state.changes.touch(run.itemIndex, run);
  // After a deploy, the handler may never have come back to its call.
  endChildren(state, atMs, run);
  applyReport(state, atMs, run, report);

  const ledger = encodeLedger({ cursor, entries: [timed(entry, atMs, undefined), ...carriedOver(before)] });
  traceLedger(state, atMs, run, ledger, "round");
  state.runs.update(run, { metadata: { ...run.metadata, ledger, ...excusedCountsOf(run) } });
  run.progressAtMs = atMs;

  keepIfReplaced(state, run);
  keepItemPayload(state, run);
  return { kind: "accepted" };
}

/** Leaves out what earlier formats don't store. */
function saveIn(format: number, bytes: EncodedValue): Save {
  const save = decodeSave(bytes);
  if (format >= traceFormat) return save;
  return { cursor: save.cursor, entries: save.entries.map((entry) => timed(entry, 0, undefined)) };
}

/** Returns what a run's attempt started with. */
function resumePointOf({ metadata, progressAtMs }: Run): ResumePoint {
  const { resumedFrom, ledger, excusedCount = 0, excusedFailureCount = 0 } = metadata ?? {};
  if (resumedFrom !== undefined) return resumedFrom;

  return {
    cursorHash: ledger === undefined ? null : hashLedger(ledger),
    excusedCount,
    excusedFailureCount,
    progressAtMs,
  };
}

/** An attempt that's back at the ledger that it started with has only repeated its steps, which isn't progress. */
function undoProgress(state: State, run: Run, { excusedCount, excusedFailureCount, progressAtMs }: ResumePoint): void {
  state.runs.update(run, { metadata: { ...run.metadata, excusedCount, excusedFailureCount } });
  run.progressAtMs = progressAtMs;
}

/** 32-bit FNV-1a, which saves keeping a second ledger. Snapshots store it, so it must never change. */
function hashLedger(ledger: EncodedValue): number {
  return ledger.reduce((hash, byte) => Math.imul(hash ^ byte, 0x01000193), 0x811c9dc5);
}
