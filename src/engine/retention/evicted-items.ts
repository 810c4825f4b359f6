/**
 * One-time items that have been evicted, leaving only a tombstone in memory. Everything else about them is in their
 * history rows. A read builds the record that would restore the item and shows the result, while a change actually
 * writes that record first (see `FinishedItems.restore`). Either way, the rest of the code sees an ordinary item.
 */

import { restoreItem } from "../../core/apply/items/apply-eviction.ts";
import { maxFormat } from "../../core/model/format.ts";
import { encodeDefinition } from "../../core/model/items/definition-codec.ts";
import { Kind, type TimerRestored } from "../../core/model/record.ts";
import { type FinishedRun, type HistorySource, newestRun } from "../../core/model/runs/history.ts";
import { failedStepOf } from "../../core/model/runs/ledger.ts";
import type { FinishedState, RunOutcome } from "../../core/model/runs/outcome.ts";
import { keyRunOf } from "../../core/model/runs/run.ts";
import { stateOfTombstone, type Tombstone } from "../../core/state/items/tombstones.ts";
import { State } from "../../core/state/state.ts";
import type { TimerRow } from "../../core/views/views.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { createTimerViewer } from "../timer-viewer.ts";

/** An evicted item, reconstructed from the history. */
export interface EvictedItem {
  readonly tombstone: Tombstone;
  readonly record: TimerRestored;
}

/**
 * Reconstructs an evicted item. Returns undefined if `id` has no tombstone, or its last row has been pruned. Rejects
 * with `KRON_SNAPSHOT_CORRUPT` if that row may be damaged, since the job could otherwise run twice.
 */
export async function readEvictedItem(
  state: State,
  history: HistorySource,
  id: string,
): Promise<EvictedItem | undefined> {
  const tombstone = state.tombstones.get(id);
  if (tombstone === undefined) return undefined;

  const rows = await readRows(history, id, tombstone);
  if (rows[0]?.seq === tombstone.lastRow) return evictedItemOf(tombstone, rows);
  if (!(await history.gaps()).isDamaged) return undefined;
  throw new KronError("KRON_SNAPSHOT_CORRUPT", `The history of finished job ${quote(id)} may be damaged`, {
    hint: "Run `kron doctor`. To run the job again, use a different ID",
  });
}

/** Reconstructs an item from its rows, newest first. Returns undefined if it wasn't a one-time item. */
export function evictedItemOf(tombstone: Tombstone, rows: readonly FinishedRun[]): EvictedItem | undefined {
  const [last] = rows;
  if (last?.definition === undefined) return undefined;

  const { timerId, definition, seq, createdAtMs, anchorMs } = last;
  const { target } = definition;

  const lastRun = rows.find(({ run }) => run !== 0);
  const current = findCurrentRow(rows) ?? last;
  const countOf = (outcome: RunOutcome): number => rows.filter((row) => row.outcome === outcome).length;

  const ownTags = last.tags.filter((tag) => target.kind !== "task" || target.tags?.includes(tag) !== true);
  const errorRow = rows.find(({ outcome, detail }) => outcome === "SUCCEEDED" || detail?.failures !== undefined);
  const error = errorRow?.detail?.failures?.at(-1)?.error;
  // An earlier run's error is only kept for the step that a retry can restart from.
  const lastError = (errorRow === last || failedStepOf(error) !== undefined ? error : undefined) ?? null;
  const occurrences = rows.filter((row) => !row.isManual && row.scheduledAtMs <= row.dueAtMs + 1);
  const lastScheduledAtMs = Math.max(0, ...occurrences.map((row) => row.scheduledAtMs));
  const lastToken = Math.max(...rows.map(({ detail }) => detail?.token ?? 0));

  // See `cancelJob`.
  const wasCancelledEarly = current.run === 0 && current.scheduledAtMs > current.dueAtMs;
  const reopenScheduledAtMs = wasCancelledEarly ? 0 : current.scheduledAtMs;
  const reopenKeyRun = keyRunOf({ id: current.run, isManual: current.isManual, metadata: current.detail });

  const record: TimerRestored = [
    Kind.TIMER_RESTORED,
    timerId,
    encodeDefinition(definition),
    seq,
    current.payload ?? null,
    ownTags,
    lastError,
    createdAtMs,
    anchorMs,
    lastScheduledAtMs,
    lastRun?.finishedAtMs ?? 0,
    lastRun?.durationUs ?? 0,
    lastToken,
    countOf("SUCCEEDED"),
    countOf("DEAD"),
    countOf("MISSED"),
    reopenScheduledAtMs,
    reopenKeyRun,
    last.group ?? "",
    current.detail?.dependencies ?? null,
    current.detail?.ledger ?? null,
    current.detail?.parentId ?? "",
    ...(current.detail?.changes === undefined ? ([] as const) : ([current.detail.changes] as const)),
  ];
  return { tombstone, record };
}

/** The scratch state is replaced after this many items, so that a long listing uses bounded memory. */
const maxScratchItems = 256;

/** Returns a function that converts evicted items to their public view. Create one per request. */
export function createEvictedViewer(maxPayloadBytes?: number): (evicted: EvictedItem) => TimerRow {
  let state: State | undefined;
  return (evicted) => {
    if (state === undefined || state.items.size === maxScratchItems) {
      state = new State();
      state.format = maxFormat;
    }

    const itemIndex = restoreItem(state, evicted.record, evicted.tombstone);
    const finishedState = stateOfTombstone(evicted.tombstone);
    const row = createTimerViewer(state, maxPayloadBytes)(itemIndex, finishedState, finishedState);
    state.items.payloads.set(itemIndex, null);
    return row;
  };
}

/** Returns an evicted job's newest row, unless it has been pruned. */
export async function lastRowOf(
  { tombstones }: State,
  history: HistorySource,
  timerId: string,
): Promise<FinishedRun | undefined> {
  const seq = tombstones.get(timerId)?.lastRow;
  return seq === undefined ? undefined : newestRun(history, { timerId, below: seq + 1, above: seq - 1 });
}

/**
 * Given a finished job's last row, returns the one that has its payload and dependencies. They only differ if a
 * superseded run finished last.
 */
export async function currentRowOf(state: State, history: HistorySource, last: FinishedRun): Promise<FinishedRun> {
  if (!last.isOneShot || !last.hasOwnPayload) return last;

  const tombstone = state.tombstones.get(last.timerId);
  if (tombstone?.lastRow !== last.seq) return last;
  return findCurrentRow(await readRows(history, last.timerId, tombstone)) ?? last;
}

/** A superseded run may finish after the run that replaced it. */
function findCurrentRow(rows: readonly FinishedRun[]): FinishedRun | undefined {
  return rows.find(({ hasOwnPayload }) => !hasOwnPayload);
}

/** Reads an evicted job's rows, newest first. */
async function readRows(
  history: HistorySource,
  timerId: string,
  { lastRow, rowCount }: Tombstone,
): Promise<FinishedRun[]> {
  const rows: FinishedRun[] = [];
  for await (const batch of history.read({ timerId, below: lastRow + 1, above: rowCount > 1 ? 0 : lastRow - 1 })) {
    rows.push(...batch.rows.slice(0, rowCount - rows.length));
    if (rows.length === rowCount) break;
  }
  return rows;
}

/** An evicted item's last row. */
export type LastRow = readonly [row: FinishedRun, tombstone: Tombstone];

/** Yields the last rows of evicted items that are in one of `states`, newest first, in batches that may be empty. */
export async function* lastRowsOf(
  { tombstones }: State,
  history: HistorySource,
  states: readonly FinishedState[],
): AsyncGenerator<readonly LastRow[], void> {
  if (states.every((state) => tombstones.counts[state] === 0)) return;

  // Most rows are successes, and the history can skip those quickly.
  const outcomes = states.includes("completed") ? undefined : (["DEAD", "CANCELLED", "MISSED"] as const);
  for await (const { rows } of history.read({ outcomes })) {
    yield rows.flatMap((row) => {
      const tombstone = row.isOneShot ? tombstones.get(row.timerId) : undefined;
      return tombstone?.lastRow === row.seq && states.includes(stateOfTombstone(tombstone))
        ? [[row, tombstone] as const]
        : [];
    });
  }
}
