/**
 * One-shots that the state knows only as ended ids. Their rows in history have the rest. A read makes the record that would restore such a
 * timer, and shows its result; a change writes that record first, see `EndedTimers.restore`. So all other code sees an ordinary timer.
 */

import { restoreTimer } from "../../core/apply/apply-timer.ts";
import { encodeDefinition } from "../../core/model/definition-codec.ts";
import { type FinishedRun, type HistoryFilter, type HistorySource, newestRun } from "../../core/model/history.ts";
import type { EndState, RunOutcome } from "../../core/model/outcome.ts";
import { Kind, type TimerRestored } from "../../core/model/record.ts";
import { State } from "../../core/state/state.ts";
import { type EndedId, stateOfEnded } from "../../core/state/tombstones.ts";
import type { TimerRow } from "../../core/views/views.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { timerViewer } from "../views.ts";

/** A forgotten timer as it was read from history. */
export interface Forgotten {
  readonly ended: EndedId;
  readonly record: TimerRestored;
}

/**
 * The timer with an ended id; undefined for other ids, and if its last row is too old. Rejects with `KRON_SNAPSHOT_CORRUPT` if that row
 * may be damaged, as the work could otherwise be done twice.
 */
export async function readForgotten(state: State, history: HistorySource, id: string): Promise<Forgotten | undefined> {
  const ended = state.endedIds.get(id);
  if (ended === undefined) return undefined;
  const { lastRow, rowCount } = ended;
  const rows: FinishedRun[] = [];
  for await (const part of history.read({ timerId: id, below: lastRow + 1, above: rowCount > 1 ? 0 : lastRow - 1 })) {
    rows.push(...part.rows.slice(0, rowCount - rows.length));
    if (rows.length === rowCount) break;
  }
  if (rows[0]?.n === lastRow) return forgottenOf(ended, rows);
  if (!(await history.gaps()).isDamaged) return undefined;
  throw new KronError("KRON_SNAPSHOT_CORRUPT", `The history of the ended timer ${quote(id)} may be damaged`, {
    hint: "Run `kron doctor`. To do its work again, use another id",
  });
}

/** The timer that has these rows, the newest first; undefined if it was no one-shot then. */
export function forgottenOf(ended: EndedId, rows: readonly FinishedRun[]): Forgotten | undefined {
  const [last] = rows;
  if (last?.definition === undefined) return undefined;
  const { timerId, definition, n, createdAtMs, anchorMs } = last;
  const { target } = definition;
  const lastRun = rows.find(({ run }) => run !== 0);
  const countOf = (outcome: RunOutcome): number => rows.filter((row) => row.outcome === outcome).length;
  const errorRow = rows.find(({ outcome, detail }) => outcome === "SUCCEEDED" || detail?.failures !== undefined);
  const record: TimerRestored = [
    Kind.TIMER_RESTORED,
    timerId,
    encodeDefinition(definition),
    n,
    (rows.find(({ hasOwnPayload }) => !hasOwnPayload) ?? last).payload ?? null,
    last.tags.filter((tag) => target.kind !== "task" || target.tags?.includes(tag) !== true),
    errorRow?.detail?.failures?.at(-1)?.error ?? null,
    createdAtMs,
    anchorMs,
    (rows.find(({ isManual }) => !isManual) ?? { scheduledAtMs: 0 }).scheduledAtMs,
    lastRun?.finishedAtMs ?? 0,
    lastRun?.tookUs ?? 0,
    Math.max(...rows.map(({ detail }) => detail?.token ?? 0)),
    countOf("SUCCEEDED"),
    countOf("DEAD"),
    countOf("MISSED"),
  ];
  return { ended, record };
}

/** A state with so many timers is replaced, so that a long list takes no memory. */
const viewedMax = 256;
const sources = new WeakMap<TimerRow, Forgotten>();

/** Returns a function that gives a forgotten timer as users see it. It is for one answer. */
export function forgottenViewer(): (forgotten: Forgotten) => TimerRow {
  let state: State | undefined;
  return (forgotten) => {
    if (state === undefined || state.timers.size === viewedMax) state = new State();
    const row = timerViewer(state)(restoreTimer(state, forgotten.record, forgotten.ended), undefined);
    sources.set(row, forgotten);
    return row;
  };
}

/** What `forgottenViewer` has made a timer from; undefined for other timers. The view itself lacks the secrets. */
export function sourceOfView(row: TimerRow): Forgotten | undefined {
  return sources.get(row);
}

/** The newest row of a timer that is not in the state. History is searched if it is no ended id, as it may have been a recurring timer. */
export function lastRowOf(
  { endedIds }: State,
  history: HistorySource,
  timerId: string,
): Promise<FinishedRun | undefined> {
  const n = endedIds.get(timerId)?.lastRow;
  return newestRun(history, { timerId, ...(n !== undefined && { below: n + 1, above: n - 1 }) });
}

/** The last row of a forgotten timer. */
export type LastRow = readonly [row: FinishedRun, ended: EndedId];

/** The last rows of the forgotten timers in one of `states`, newest first. They come in parts, which may be empty. */
export async function* lastRowsOf(
  { endedIds }: State,
  history: HistorySource,
  states: readonly EndState[],
  filter: Pick<HistoryFilter, "tenant" | "task" | "tags" | "sinceMs">,
): AsyncGenerator<readonly LastRow[], void> {
  if (states.every((state) => endedIds.counts[state] === 0)) return;
  // Most rows are of runs that succeeded, and history skips them quickly.
  const maySucceed = states.includes("completed") || states.includes("cancelled");
  const outcomes = maySucceed ? undefined : (["DEAD", "CANCELLED", "MISSED"] as const);
  for await (const { rows } of history.read({ ...filter, outcomes })) {
    yield rows.flatMap((row) => {
      const ended = row.isOneShot ? endedIds.get(row.timerId) : undefined;
      return ended?.lastRow === row.n && states.includes(stateOfEnded(ended)) ? [[row, ended] as const] : [];
    });
  }
}
