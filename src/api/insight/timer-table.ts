/** `timer.table`: the timers for a screen, the important ones first. One walk keeps only the rows of the page. */

import type { TimerDefinition } from "../../core/definition.ts";
import { describe } from "../../core/describe.ts";
import { lookupId } from "../../core/ids.ts";
import { optionError } from "../../core/options/option-reader.ts";
import { type RunOutcome, Status } from "../../core/outcome.ts";
import { jitterOf } from "../../core/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import { nextDueMs, timerViewer } from "../../engine/views.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import type { InputOf } from "../operations.ts";
import type { Asked } from "../reads.ts";
import type { ListPosition } from "../results.ts";
import { addToFirst } from "../timer-window.ts";
import type { LastRun, Subject, TableCounts, TableTimer, TimerTable } from "./answers.ts";
import { median } from "./median.ts";
import { isAlive, isDead, type Subjects } from "./subjects.ts";
import { entryOf, kept, type WaitLimit, walked } from "./sums.ts";

const lastRunsMax = 20;
const rememberedMax = 2_000;
const groupsMax = 100;
/** Each request reads the last runs of at least this many timers. */
const timersReadMin = 10;

type Counts = { -readonly [Name in keyof TableCounts]: number };

interface Group {
  readonly counts: Counts;
  nextAtMs: number;
  /** Null if they differ. */
  schedule: TimerDefinition["schedule"] | null;
}

/** One page of the table. Throws `KRON_OPTION_INVALID`. */
export async function timerTable(
  asked: Asked,
  subjects: Subjects,
  input: InputOf<"timer.table">,
  time: WaitLimit,
): Promise<TimerTable> {
  const { limit = 50 } = input;
  const { data, scheduler } = asked.engine;
  const { positions, ...table } = await walked(asked.engine, subjects.tenant, ["table", input], () =>
    walk(asked, subjects, input, limit + 1),
  );
  const rows: TableTimer[] = [];
  const remembered = rememberedRuns(asked);
  let [isWhole, readCount] = [true, 0];
  for (const [, name] of positions.slice(0, limit)) {
    const id = lookupId(subjects.tenant, name) as string;
    const known = remembered.get(id)?.runs;
    // Rows that are shown already must not keep the others waiting.
    const mayRead = !time.isOver || (known === undefined && readCount++ < timersReadMin);
    const lastRuns = mayRead ? await lastRunsOf(asked, id) : (known ?? []);
    const slot = data.timers.slotOf(id);
    if (slot === undefined) continue;
    if (!mayRead && data.timers.lastRow.get(slot) !== (remembered.get(id)?.n ?? 0)) isWhole = false;
    const { state, nextRetryAtMs, nextRunAtMs, runningCount } = timerViewer(data)(
      slot,
      scheduler.prospectOf(slot),
    ).timer;
    rows.push({
      id: name,
      state,
      schedule: data.definitionOf(slot).schedule,
      nextAtMs: state === "paused" ? undefined : (nextRetryAtMs ?? nextRunAtMs),
      runningCount,
      isDead: isDead(data, slot),
      lastRuns,
      usualMs: usualOf(lastRuns),
    });
  }
  return { ...table, isWhole, rows, next: positions.length > limit ? positions[limit - 1]?.join() : undefined };
}

/** The position that `TimerTable.next` names. Throws `KRON_OPTION_INVALID`. */
function readCursor(cursor: string): ListPosition {
  const [, key, id = ""] = /^(-?\d+),(.*)$/s.exec(cursor) ?? [];
  if (key !== undefined) return [Number(key), id];
  throw optionError("cursor", `Expected cursor to be the next of a page, got ${describe(cursor)}`);
}

async function walk(asked: Asked, subjects: Subjects, input: InputOf<"timer.table">, wanted: number) {
  const { data, clock } = asked.engine;
  const { timers } = data;
  const { task, show } = input;
  const match = input.match?.toLowerCase();
  const after = input.cursor === undefined ? undefined : readCursor(input.cursor);
  const isGrouped = match === undefined && task === undefined && show === undefined;
  const atMs = clock.nowMs();
  const counts = noCounts();
  const groups = new Map<Subject, Group>();
  const positions: ListPosition[] = [];
  let total = 0;
  let jobCount = 0;
  const nameOf = (slot: number): string => subjects.nameOf(timers.idOf(slot) ?? "");
  await subjects.walk(asked, (slot, shared) => {
    const is = {
      dead: isDead(data, slot),
      running: timers.runningRuns.get(slot) > 0,
      paused: timers.status.get(slot) === Status.PAUSED,
    };
    if (!is.dead && !isAlive(data, slot)) return;
    const dueMs = dueOf(data, slot);
    if (shared?.kind === "task") jobCount += 1;
    else addTo(counts, is);
    if (isGrouped && shared !== undefined) {
      const { schedule } = data.definitionOf(slot);
      const group = entryOf(groups, shared, () => ({ counts: noCounts(), nextAtMs: dueMs, schedule }));
      addTo(group.counts, is);
      group.nextAtMs = Math.min(group.nextAtMs, dueMs);
      if (group.schedule !== null && group.schedule !== schedule)
        group.schedule = JSON.stringify(group.schedule) === JSON.stringify(schedule) ? schedule : null;
      return;
    }
    if ((show !== undefined && !is[show]) || (task !== undefined && asked.engine.scheduler.tasks.taskOf(slot) !== task))
      return;
    // Jobs have a list for each task. Here they come only if they are asked for.
    if (shared?.kind === "task" && match === undefined && task === undefined) return;
    if (match !== undefined && !nameOf(slot).toLowerCase().includes(match)) return;
    total += 1;
    const key = is.dead ? -2 : is.running ? -1 : dueMs;
    // The key alone excludes most timers. Reading the id takes longer.
    if (key > (positions[wanted - 1]?.[0] ?? never)) return;
    const position = [key, nameOf(slot)] as const;
    if (after === undefined || isBefore(after, position)) addToFirst(positions, position, wanted, isBefore);
  });
  const listed =
    after !== undefined ? [] : [...groups].sort(([, a], [, b]) => b.counts.all - a.counts.all).slice(0, groupsMax);
  return {
    atMs,
    counts,
    jobCount,
    total,
    positions,
    groups: listed.map(([subject, { counts, nextAtMs, schedule }]) => {
      return {
        ...subject,
        counts,
        nextAtMs: nextAtMs === never ? undefined : nextAtMs,
        schedule: schedule ?? undefined,
      };
    }),
  };
}

const never = Number.MAX_SAFE_INTEGER;

function dueOf(state: State, slot: number): number {
  const dueMs = nextDueMs(state, slot);
  return dueMs === undefined ? never : dueMs + jitterOf(state, slot, dueMs);
}

function isBefore(a: ListPosition, b: ListPosition): boolean {
  return a[0] === b[0] ? a[1] < b[1] : a[0] < b[0];
}

function noCounts(): Counts {
  return { all: 0, dead: 0, running: 0, paused: 0 };
}

function addTo(counts: Counts, is: Readonly<Record<"dead" | "running" | "paused", boolean>>): void {
  counts.all += 1;
  if (is.dead) counts.dead += 1;
  if (is.running) counts.running += 1;
  if (is.paused) counts.paused += 1;
}

/** The latest occurrences of a timer, the newest last. They are remembered, so the next call reads only new rows. */
export async function lastRunsOf(asked: Asked, timerId: string): Promise<readonly LastRun[]> {
  const { timers, endedIds } = asked.engine.data;
  const slot = timers.slotOf(timerId);
  const { rowCount = 0, lastRow: n = 0 } =
    slot === undefined
      ? (endedIds.get(timerId) ?? {})
      : { rowCount: timers.historyCount.get(slot), lastRow: timers.lastRow.get(slot) };
  if (rowCount === 0) return [];
  const remembered = rememberedRuns(asked);
  const known = remembered.get(timerId) ?? { n: 0, runs: [] };
  if (known.n === n) return known.runs;
  const wanted = Math.min(lastRunsMax, rowCount);
  const newer: LastRun[] = [];
  for await (const { rows } of asked.history.read({ timerId, above: known.n, below: n + 1 })) {
    for (const { outcome, startedAtMs, tookUs } of rows.slice(0, lastRunsMax)) {
      newer.unshift({ outcome, durationMs: startedAtMs === 0 ? undefined : tookUs / 1_000 });
    }
    if (newer.length >= wanted) break;
  }
  const runs = [...known.runs, ...newer].slice(-wanted);
  if (remembered.size >= rememberedMax) remembered.clear();
  remembered.set(timerId, { n, runs });
  return runs;
}

/** By the id of the timer, with the number of the newest row. */
function rememberedRuns({ engine }: Asked): Map<string, { readonly n: number; readonly runs: readonly LastRun[] }> {
  return kept(engine, null, ["last runs"], () => new Map());
}

const letters: Readonly<Record<RunOutcome, string>> = {
  SUCCEEDED: "S",
  DEAD: "D",
  CANCELLED: "C",
  MISSED: "M",
  SKIPPED_OVERLAP: "O",
};

/** `timer.outcomes`: the last runs of each timer as letters. The text is empty for an unknown timer. */
export async function timerOutcomes(
  asked: Asked,
  { ids }: InputOf<"timer.outcomes">,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const slices = new TimeSlice(systemClock());
  const texts: string[] = [];
  for (const id of ids) {
    texts.push((await lastRunsOf(asked, id)).map(({ outcome }) => letters[outcome]).join(""));
    if (slices.isOver) await slices.next();
    signal.throwIfAborted();
  }
  return texts;
}

/** How long a run usually takes: the median of those that succeeded. */
export function usualOf(runs: readonly LastRun[]): number | undefined {
  return median(runs.flatMap(({ outcome, durationMs }) => (outcome === "SUCCEEDED" ? (durationMs ?? []) : [])));
}
