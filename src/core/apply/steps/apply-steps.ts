/**
 * The part of `apply` that handles sleeps and signals.
 *
 * A wait is a snooze with a key. The handler never decides how it ended: a signal's entry is added when it arrives, and
 * if there's still none when the next attempt starts, that start adds a timeout. The log orders the two.
 *
 * A job that has no run yet keeps its *early signals* in `reopenLedgers`, which a pending job has no other use for.
 */

import { traceFormat } from "../../model/format.ts";
import { fieldsOf, type RecordOf, type TimerUpdated } from "../../model/record.ts";
import {
  bytesOfEntry,
  decodeLedger,
  EntryKind,
  findEntry,
  hasRoomForWait,
  hasSteps,
  isEntryName,
  isSignal,
  isWithinLimits,
  type LedgerEntry,
  maxAwaitedSignalBytes,
  maxSignalBytes,
  numbered,
  storeLedger,
  timed,
  type WaitKey,
  withSave,
} from "../../model/runs/ledger.ts";
import { notesSinceFormat } from "../../model/runs/ledger-notes.ts";
import { isOpenWaitEntry, type OpenWait, openWaitEntry, openWaitOf } from "../../model/runs/open-wait.ts";
import { isValidValue } from "../../model/runs/parse-ledger.ts";
import { excusedCountsOf, hasStarted, type Run } from "../../model/runs/run.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import type { State } from "../../state/state.ts";
import { type EncodedValue, isEqualValue } from "../../values/encoded-value.ts";
import { type ItemChange, type ItemOutcome, type Rejection, rejected } from "../applied.ts";
import { noteChanges } from "../items/apply-changes.ts";

/** Where a signal goes: to a run or, if the job has none yet, to the ledger that its run will take over. */
export interface SignalTarget {
  readonly run: Run | undefined;
  readonly ledger: EncodedValue | undefined;
}

/**
 * Returns the target for a job's signal: its oldest run that will carry on, or else its pending one. A recurring timer's
 * job is named by `runId`. Returns undefined if nothing is left to receive it.
 */
export function signalTargetOf(state: State, itemIndex: number, runId: number): SignalTarget | undefined {
  const { runs, items } = state;
  const candidates = runs.ofItem(itemIndex).filter(({ id }) => runId === 0 || id === runId);
  const run = candidates.find((each) => !isCancelled(state, each));
  if (run !== undefined) return { run, ledger: run.metadata?.ledger };

  const isPending = runId === 0 && state.isJob(itemIndex) && items.nextAtMs.get(itemIndex) !== 0;
  return isPending ? { run: undefined, ledger: earlySignalsOf(state, itemIndex) } : undefined;
}

/** Whether the run is snoozed until it gets this signal. */
export function isWaitingForSignal(run: Run | undefined, name: string): boolean {
  const key = run?.metadata?.waitKey;
  return key?.kind === EntryKind.SIGNAL && key.name === name;
}

/** Whether making the run due would time out a `waitFor`. */
export function wouldTimeOut({ metadata, retryAtMs }: Run, nowMs: number): boolean {
  return metadata?.waitKey?.kind === EntryKind.SIGNAL && retryAtMs > nowMs;
}

export const repeatedSignal = rejected("KRON_CONFLICT", "it already has that signal");
export const invalidLedger = rejected("KRON_PAYLOAD_INVALID", "the steps or signals are invalid");

export function checkSignal({ run, ledger }: SignalTarget, signal: LedgerEntry): Rejection | undefined {
  const { kind, name, value } = signal;
  if (!isEntryName(name) || !isValidValue(value, maxSignalBytes)) return invalidLedger;

  const signals = decodeLedger(ledger).entries.filter(isSignal);
  if (findEntry(signals, kind, name)) return repeatedSignal;

  const bytes = signals.reduce((sum, entry) => sum + bytesOfEntry(entry), bytesOfEntry(signal));
  const maxBytes = isWaitingForSignal(run, name) ? maxAwaitedSignalBytes : maxSignalBytes;
  return bytes > maxBytes ? rejected("KRON_LIMIT_REACHED", "it has too many signals") : undefined;
}

/**
 * Whether a request would apply a job's signals to another payload. A run that has started keeps its own if the request
 * `canFollow` it, as one for a new run does.
 */
export function wouldRedirectSignals(
  state: State,
  itemIndex: number,
  request: TimerUpdated,
  canFollow: boolean,
): boolean {
  const { items, runs, dependencies } = state;
  const run = runs.ofItem(itemIndex).find(({ payload, cancellation }) => payload === null && !cancellation);
  const ledger = items.nextAtMs.get(itemIndex) === 0 ? run?.metadata?.ledger : earlySignalsOf(state, itemIndex);
  if (!state.isJob(itemIndex) || !decodeLedger(ledger).entries.some(isSignal)) return false;

  // Once followed, a blocked run would no longer wait for its dependencies.
  if (canFollow && run !== undefined && hasStarted(run)) return dependencies.isBlocked(itemIndex);

  // A large payload may be in a file that not every node can read, so it always counts as different.
  const payload = fieldsOf(request).payload ?? undefined;
  return items.payloads.hasLarge(itemIndex) || !isEqualValue(items.payloads.get(itemIndex), payload);
}

export function applySignal(change: ItemChange, record: RecordOf<"TIMER_SIGNALED">): ItemOutcome | Rejection {
  const { state, atMs, itemIndex, applied } = change;
  const { run: runId, name, value, changes } = fieldsOf(record);
  const target = signalTargetOf(state, itemIndex, runId);
  if (target === undefined) return rejected("KRON_TIMER_STATE", "it has finished or been cancelled");

  const { run, ledger } = target;
  // Copy it, because the record may hold a view of a buffer that's reused.
  const entry: LedgerEntry = { kind: EntryKind.SIGNAL, name, value: new Uint8Array(value) as EncodedValue };
  const rejection = checkSignal(target, entry);
  if (rejection !== undefined) return rejection;

  state.changes.touch(itemIndex, run);
  noteChanges(state, itemIndex, changes, run);
  if (run === undefined) {
    state.items.setReopenLedger(itemIndex, withEntries(ledger, [entry], atMs));
    return { kind: "item", itemIndex };
  }

  state.runs.update(run, { metadata: { ...run.metadata, ledger: withEntries(ledger, [entry], atMs) } });
  keepIfReplaced(state, run);
  if (wouldTimeOut(run, atMs) && (isWaitingForSignal(run, name) || leaveWaitOpen(state, atMs, run, run.retryAtMs))) {
    run.retryAtMs = Math.max(1, atMs);
    applied.runs.push(run);
  }
  return { kind: "item", itemIndex };
}

/** Lets a run that's in a `waitFor` wake without ending it. Returns false if it can't. See `open-wait.ts`. */
function leaveWaitOpen(state: State, atMs: number, run: Run, untilMs: number): boolean {
  const name = run.metadata?.waitKey?.name;
  if (name === undefined || state.format < notesSinceFormat) return false;

  const note = openWaitEntry({ name, sinceMs: run.progressAtMs, untilMs });
  const ledger = withEntries(run.metadata?.ledger, [note], atMs);
  if (!isWithinLimits(decodeLedger(ledger).entries)) return false;

  state.runs.update(run, { metadata: { ...run.metadata, ledger } });
  return true;
}

/** Removes the note that `leaveWaitOpen` added, and returns the wait if it was still open. */
function takeOpenWait(state: State, run: Run): OpenWait | undefined {
  const { cursor, entries } = decodeLedger(run.metadata?.ledger);
  if (state.format < notesSinceFormat || !entries.some(isOpenWaitEntry)) return undefined;

  const ledger = storeLedger({ cursor, entries: entries.filter((entry) => !isOpenWaitEntry(entry)) });
  state.runs.update(run, { metadata: { ...run.metadata, ledger } });
  return openWaitOf(entries);
}

/** Whether a run that's due was only woken to look at a signal with another name. */
export function isWaitOpen({ metadata }: Run, nowMs: number): boolean {
  return (openWaitOf(decodeLedger(metadata?.ledger).entries)?.untilMs ?? 0) > nowMs;
}

/** Call as a running attempt snoozes with a key. Returns false if the signal arrived, or the children finished, during that attempt. */
export function beginWait(state: State, atMs: number, run: Run, waitKey: WaitKey, untilMs: number): boolean {
  const open = takeOpenWait(state, run);
  // Even an empty ledger keeps a later request from replacing the run.
  const ledger = withEntries(run.metadata?.ledger, [], atMs);

  // Reaching a wait is progress, like finishing a step.
  state.runs.update(run, { metadata: { ...run.metadata, ledger, waitKey, ...excusedCountsOf(run) } });
  run.progressAtMs = open !== undefined && waitKey.kind === EntryKind.SIGNAL ? open.sinceMs : atMs;
  if (waitKey.kind === EntryKind.CHILDREN) return run.metadata?.children !== undefined;

  const { entries } = decodeLedger(ledger);
  if (findEntry(entries, waitKey.kind, waitKey.name) !== undefined) return false;

  // The handler hasn't seen the signals since its attempt began. If the wait was open, one from that millisecond woke it.
  const unseenFromMs = run.startedAtMs + Number(open !== undefined);
  const isUnseen = ({ kind, name, atMs = 0 }: LedgerEntry): boolean =>
    kind === EntryKind.SIGNAL && atMs >= unseenFromMs && !findEntry(entries, EntryKind.RECEIVED, name);
  return !(waitKey.kind === EntryKind.SIGNAL && entries.some(isUnseen) && leaveWaitOpen(state, atMs, run, untilMs));
}

/** Call as an attempt starts. Whatever made the run due has ended its wait, unless that was left open. */
export function endWait(state: State, atMs: number, run: Run): void {
  if (run.metadata?.waitKey === undefined) return;

  const { waitKey, ...metadata } = run.metadata;
  // Only a worker that saves steps as it begins a wait can leave no room.
  const hasRoom = hasRoomForWait(metadata.ledger, waitKey, state.format) || hasOldRule(state, "ledgerHasNoCounts");
  const ends = (hasRoom ? endOf(metadata.ledger, waitKey) : []).filter(({ kind }) =>
    kind === EntryKind.TIMEOUT
      ? !isWaitOpen(run, atMs)
      : !(kind === EntryKind.RECEIVED && hasOldRule(state, "noReceivedEntries")),
  );

  // `beginWait` set this time, unless an older export left it out.
  const isTimed = state.format >= traceFormat && run.progressAtMs !== 0;
  const entries = isTimed ? ends.map((entry) => timed(entry, atMs, atMs - run.progressAtMs)) : ends;
  state.runs.update(run, { metadata: { ...metadata, ledger: withEntries(metadata.ledger, entries, atMs) } });
}

/** A timeout doesn't use up the signal's name, so the handler can wait for it again. */
function endOf(ledger: EncodedValue | undefined, { kind, name }: WaitKey): readonly LedgerEntry[] {
  if (kind === EntryKind.SLEEP) return [{ kind, name, value: null }];
  // Only the children can end this wait. After a promotion, the handler simply waits again.
  if (kind === EntryKind.CHILDREN) return [];

  const { entries } = decodeLedger(ledger);
  const timeouts = new Set(entries.filter((entry) => entry.kind === EntryKind.TIMEOUT).map((entry) => entry.name));
  let use = 1;
  while (timeouts.has(numbered(name, use))) use += 1;
  return findEntry(entries, kind, name)
    ? [{ kind: EntryKind.RECEIVED, name, value: null }]
    : [{ kind: EntryKind.TIMEOUT, name: numbered(name, use), value: null }];
}

/** Returns the signals that a job without a run is keeping for its next one. */
export function earlySignalsOf({ items }: State, itemIndex: number): EncodedValue | undefined {
  const ledger = items.reopenLedgers.get(itemIndex);
  return hasSteps(ledger) ? ledger : undefined;
}

/** Gives a job's new run the signals that arrived before it existed. */
export function takeEarlySignals(state: State, run: Run): void {
  const { items, runs } = state;
  const ledger = earlySignalsOf(state, run.itemIndex);
  if (ledger === undefined) return;

  items.setReopenLedger(run.itemIndex, undefined);
  runs.update(run, { metadata: { ...run.metadata, ledger } });
}

/** Once a run has progress to lose, a later request follows it instead of replacing it. */
export function keepIfReplaced(state: State, run: Run): void {
  if (isOnlyReplaced(state, run)) run.cancellation = undefined;
}

/** Whether a run has been cancelled for good. See `keepIfReplaced`. */
export function isCancelled(state: State, run: Run): boolean {
  return run.cancellation !== undefined && !isOnlyReplaced(state, run);
}

function isOnlyReplaced(state: State, { cancellation, itemIndex }: Run): boolean {
  return cancellation?.reason === "replaced" && !cancellation.abort && state.isJob(itemIndex);
}

function withEntries(ledger: EncodedValue | undefined, entries: readonly LedgerEntry[], atMs: number): EncodedValue {
  if (entries.length === 0 && hasSteps(ledger)) return ledger as EncodedValue;
  return storeLedger(withSave(decodeLedger(ledger), { cursor: undefined, entries }, atMs));
}
