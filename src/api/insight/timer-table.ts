/** `timer.table`: the timers for a screen, the important ones first. One walk keeps only the rows of the page. */

import type { TimerDefinition } from "../../core/definition.ts";
import { lookupId } from "../../core/ids.ts";
import { Status } from "../../core/outcome.ts";
import { jitterOf } from "../../core/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import { nextDueMs } from "../../engine/views.ts";
import type { InputOf } from "../operations.ts";
import { type Asked, getTimer } from "../reads.ts";
import type { ListPosition } from "../results.ts";
import { addToFirst, readPosition } from "../timer-window.ts";
import type { LastRun, Subject, TableCounts, TableTimer, TimerTable } from "./answers.ts";
import { isAlive, isFailed, type Subjects } from "./subjects.ts";
import { entryOf, kept, median, walked } from "./sums.ts";

const lastRunsMax = 20;
const rememberedMax = 2_000;
const groupsMax = 100;

type Counts = { -readonly [Name in keyof TableCounts]: number };

interface Group {
  readonly counts: Counts;
  nextAtMs: number;
  /** Null if they differ. */
  schedule: TimerDefinition["schedule"] | null;
}

/** One page of the table. Throws `KRON_OPTION_INVALID`. */
export async function timerTable(asked: Asked, subjects: Subjects, input: InputOf<"timer.table">): Promise<TimerTable> {
  const { limit = 50 } = input;
  const { positions, ...table } = await walked(asked.engine, ["table", input], () =>
    walk(asked, subjects, input, limit + 1),
  );
  const rows: TableTimer[] = [];
  for (const [, name] of positions.slice(0, limit)) {
    const id = lookupId(subjects.tenant, name) as string;
    const lastRuns = await lastRunsOf(asked, id);
    const slot = asked.engine.data.timers.slotOf(id);
    const row = slot === undefined ? null : await getTimer(asked, { id, orNull: true });
    if (slot === undefined || row === null) continue;
    const { timer, definition } = row;
    rows.push({
      timer,
      schedule: definition.schedule,
      isFailed: isFailed(asked.engine.data, slot),
      lastRuns,
      usualMs: usualOf(lastRuns),
    });
  }
  return { ...table, rows, next: positions.length > limit ? (positions[limit - 1] as ListPosition) : null };
}

async function walk(asked: Asked, subjects: Subjects, input: InputOf<"timer.table">, wanted: number) {
  const { data, clock } = asked.engine;
  const { timers } = data;
  const { task, show } = input;
  const match = input.match?.toLowerCase();
  const after = input.after === undefined ? undefined : readPosition(input.after, "after");
  const isGrouped = match === undefined && task === undefined && show === undefined;
  const atMs = clock.nowMs();
  const counts = noCounts();
  const groups = new Map<Subject, Group>();
  const positions: ListPosition[] = [];
  let total = 0;
  await subjects.walk(asked, (slot, shared) => {
    const is = {
      failed: isFailed(data, slot),
      running: timers.runningRuns.get(slot) > 0,
      paused: timers.status.get(slot) === Status.PAUSED,
    };
    if (!is.failed && !isAlive(data, slot)) return;
    const dueMs = dueOf(data, slot);
    if (shared?.kind !== "task") addTo(counts, is);
    if (isGrouped && shared !== undefined) {
      const { schedule } = data.definitionOf(slot);
      const group = entryOf(groups, shared, () => ({ counts: noCounts(), nextAtMs: dueMs, schedule }));
      addTo(group.counts, is);
      group.nextAtMs = Math.min(group.nextAtMs, dueMs);
      if (
        group.schedule !== null &&
        group.schedule !== schedule &&
        JSON.stringify(group.schedule) !== JSON.stringify(schedule)
      )
        group.schedule = null;
      return;
    }
    if ((show !== undefined && !is[show]) || (task !== undefined && asked.engine.scheduler.tasks.taskOf(slot) !== task))
      return;
    // Jobs have a list for each task. Here they come only if they are asked for.
    if (shared?.kind === "task" && match === undefined && task === undefined) return;
    const nameOf = (): string => subjects.nameOf(timers.idOf(slot) ?? "");
    if (match !== undefined && !nameOf().toLowerCase().includes(match)) return;
    total += 1;
    const key = is.failed ? -2 : is.running ? -1 : dueMs;
    // The key alone excludes most timers. Reading the id takes longer.
    if (key > (positions[wanted - 1]?.[0] ?? never)) return;
    const position = [key, nameOf()] as const;
    if (after === undefined || isBefore(after, position)) addToFirst(positions, position, wanted, isBefore);
  });
  const listed =
    after !== undefined ? [] : [...groups].sort(([, a], [, b]) => b.counts.all - a.counts.all).slice(0, groupsMax);
  return {
    atMs,
    counts,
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
  return { all: 0, failed: 0, running: 0, paused: 0 };
}

function addTo(counts: Counts, is: Readonly<Record<"failed" | "running" | "paused", boolean>>): void {
  counts.all += 1;
  if (is.failed) counts.failed += 1;
  if (is.running) counts.running += 1;
  if (is.paused) counts.paused += 1;
}

/** The latest occurrences of a timer on record, the newest last. They are remembered, so the next call reads only new rows. */
export async function lastRunsOf({ engine, history }: Asked, timerId: string): Promise<readonly LastRun[]> {
  const { timers } = engine.data;
  const slot = timers.slotOf(timerId);
  const n = slot === undefined ? 0 : timers.lastRow.get(slot);
  if (slot === undefined || n === 0) return [];
  const remembered = kept(
    engine,
    ["last runs"],
    () => new Map<string, { readonly n: number; readonly runs: readonly LastRun[] }>(),
  );
  const known = remembered.get(timerId) ?? { n: 0, runs: [] };
  if (known.n === n) return known.runs;
  const counts = [timers.succeededCount, timers.deadCount, timers.missedCount, timers.skippedCount];
  const wanted = Math.min(
    lastRunsMax,
    counts.reduce((sum, column) => sum + column.get(slot), 0),
  );
  const newer: LastRun[] = [];
  for await (const { rows } of history.read({ timerId, above: known.n, below: n + 1 })) {
    for (const { outcome, startedAtMs, tookUs } of rows.slice(0, lastRunsMax)) {
      newer.unshift({ outcome, durationMs: startedAtMs === 0 ? undefined : tookUs / 1_000 });
    }
    if (newer.length >= wanted) break;
  }
  const runs = [...known.runs, ...newer].slice(-lastRunsMax);
  if (remembered.size >= rememberedMax) remembered.clear();
  remembered.set(timerId, { n, runs });
  return runs;
}

/** How long a run usually takes: the median of those that succeeded. */
export function usualOf(runs: readonly LastRun[]): number | undefined {
  return median(runs.flatMap(({ outcome, durationMs }) => (outcome === "SUCCEEDED" ? (durationMs ?? []) : [])));
}
