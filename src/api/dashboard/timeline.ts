/**
 * Implements `timeline`: past and upcoming runs as counts per row and time step, so the response size doesn't depend on the number of runs.
 *
 * The past is an incremental aggregate over the history (`aggregates.ts`), and the future comes from one scan of the timers. Both look up
 * rows in the same table, so a timer has its own row in both or in neither.
 *
 * The terminal UI queries all tenants at once. That yields only the future, in a single row, along with its busiest seconds.
 */

import type { TimerDefinition } from "../../core/model/definition.ts";
import type { FinishedRun } from "../../core/model/history.ts";
import { Status } from "../../core/model/outcome.ts";
import { formatRunId } from "../../core/model/run.ts";
import { parseDuration } from "../../core/time/duration.ts";
import { parseUtcMoment } from "../../core/time/moment.ts";
import { dayMs } from "../../core/time/units.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import type { InputOf } from "../contract/operations.ts";
import {
  countIn,
  entryOf,
  FollowedSum,
  kept,
  roundedDown,
  type Sum,
  unlessFirstIsLate,
  type WaitLimit,
} from "./aggregates.ts";
import { DueCounts, dueTimes, PeakFinder } from "./due-counts.ts";
import { errorOf, failureList, lastPeriod, needsSomebody } from "./failures.ts";
import { isAlive, keyOf, others, type Scope, Subjects } from "./groups.ts";
import { median } from "./median.ts";
import { isMissedByFault, lateMsMin, waitingSince } from "./overview.ts";
import { isLive, offTimes, startsOf, type Watched } from "./processes.ts";
import type { Mark, StepCounts, Subject, TimelineRow, TimelineView } from "./responses.ts";

const timerRowsMax = 120;
const rowsMax = 199;
const marksMax = 200;
const runningMarksMax = 10;
const sharedMax = 10_000;
const errorsMax = 50;
const startsMax = 50;

/** A row's finished runs, keyed by step number since the epoch. */
class PastRow {
  readonly subject: Subject;
  readonly succeeded = new Map<number, number>();
  readonly missed = new Map<number, number>();
  /** Keyed by error key. */
  readonly dead = new Map<string, Map<number, number>>();
  /** Undefined if there are too many, or if the row covers several timers. */
  marks: (Mark & { readonly errorKey: string | undefined })[] | undefined;
  tag: string | undefined;

  constructor(subject: Subject) {
    this.subject = subject;
    this.marks = subject.kind === "timer" ? [] : undefined;
  }
}

class PastSum implements Sum {
  readonly rows = new Map<string, PastRow>();
  /** Looks up shared groups by identity, to avoid building a key for each of a million timers. */
  readonly #shared = new Map<Subject, PastRow>();
  readonly #subjects: Subjects;
  readonly #stepMs: number;
  /** No window that uses this aggregate extends this far. */
  readonly #untilMs: number;
  readonly #match: string | undefined;

  constructor(subjects: Subjects, stepMs: number, untilMs: number, match: string | undefined) {
    this.#subjects = subjects;
    this.#stepMs = stepMs;
    this.#untilMs = untilMs;
    this.#match = match?.toLowerCase();
  }

  /**
   * Returns a group's row, or undefined if it doesn't match the filter. Some rows are reserved for tasks, prefixes and `isImportant`
   * groups.
   */
  rowOf(subject: Subject, isImportant = subject.kind !== "timer"): PastRow | undefined {
    const known = subject.kind === "timer" ? undefined : this.#shared.get(subject);
    if (known !== undefined) return known;
    if (this.#match !== undefined && !subject.id.toLowerCase().includes(this.#match)) return undefined;
    const hasRow = this.rows.size < (isImportant ? rowsMax : timerRowsMax) || this.rows.has(keyOf(subject));
    const row = entryOf(this.rows, keyOf(hasRow ? subject : others), () => new PastRow(hasRow ? subject : others));
    if (this.#shared.size >= sharedMax) this.#shared.clear();
    if (subject.kind !== "timer") this.#shared.set(subject, row);
    return row;
  }

  add(run: FinishedRun): void {
    const { outcome, count, scheduledAtMs } = run;
    const [fromMs, toMs] =
      run.run === 0 ? [scheduledAtMs, run.lastScheduledAtMs] : [firstStartOf(run), run.finishedAtMs];
    const row = fromMs < this.#untilMs ? this.rowOf(this.#subjects.ofRow(run)) : undefined;
    // Ignore occurrences skipped on purpose, by a pause, an update or an overlap policy.
    if (row === undefined || (run.run === 0 && !isMissedByFault(run))) return;
    row.tag ??= headingOf(run.tags);
    const step = Math.floor(fromMs / this.#stepMs);
    const errorKey = outcome === "DEAD" ? errorOf(run).key : undefined;
    if (outcome === "SUCCEEDED") countIn(row.succeeded, step);
    else if (outcome === "MISSED") this.#spread(row.missed, step, Math.floor(toMs / this.#stepMs), count);
    else if (errorKey !== undefined) {
      const key = row.dead.size < errorsMax || row.dead.has(errorKey) ? errorKey : "";
      countIn(
        entryOf(row.dead, key, () => new Map()),
        step,
      );
    }
    if (row.marks === undefined) return;
    const runId = run.run === 0 ? undefined : formatRunId(run.run);
    const dueAtMs = Math.min(run.isManual ? run.dueAtMs : scheduledAtMs, fromMs);
    row.marks.push({ outcome, timerId: row.subject.id, runId, dueAtMs, fromMs, toMs, count, errorKey });
    if (row.marks.length > 2 * marksMax) row.marks = undefined;
  }

  /**
   * Spreads a batch of missed occurrences, which is a single history row, evenly over its steps. No window needs more than the last 1,000.
   */
  #spread(counts: Map<number, number>, first: number, last: number, count: number): void {
    const upTo = (step: number): number => Math.ceil((count * (step - first)) / (last - first + 1));
    for (let step = Math.max(first, last - 1_000); step <= last; step++)
      countIn(counts, step, upTo(step + 1) - upTo(step));
  }
}

/** Picks a tag to file the row under. Tags like `customer:4711` identify a single timer, so they make poor headings. */
function headingOf(tags: readonly string[]): string | undefined {
  return tags.find((tag) => !tag.includes(":"));
}

function firstStartOf(run: FinishedRun): number {
  const first = run.attempts > 1 ? run.detail?.failures?.[0] : undefined;
  return first === undefined ? run.startedAtMs || run.finishedAtMs : Math.round(first.endedAtMs - first.tookUs / 1_000);
}

/** The current state of a row's timers. */
interface PresentRow {
  readonly due: DueCounts;
  readonly running: Mark[];
  timerCount: number;
  pausedCount: number;
  waitingCount: number;
  waitingSinceMs?: number;
  tag?: string | undefined;
  schedule?: TimerDefinition["schedule"];
  dueTimes?: readonly number[] | undefined;
}

/** The timeline's window, divided into steps. */
interface Steps {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly steps: number;
}

/** Returns the timeline of one tenant, or the forecast for all of them. */
export async function timeline(
  watched: Watched,
  subjects: Scope,
  input: InputOf<"timeline">,
  time: WaitLimit,
): Promise<TimelineView> {
  const { engine } = watched;
  const { since, span = 2 * dayMs, steps: wanted = 200, match } = input;
  const spanMs = parseDuration(span, "span", { minMs: 10_000, maxMs: 62 * dayMs });
  const atMs = engine.clock.nowMs();
  const stepMs = Math.ceil(spanMs / wanted);
  // Rounding down can start the first step before the window, so we add one more step.
  const beginMs = since === undefined ? atMs - spanMs / 2 : parseUtcMoment(since, "since", atMs);
  const picture = { fromMs: roundedDown(beginMs, stepMs), stepMs, steps: wanted + 1 };
  if (!(subjects instanceof Subjects)) return forecast(watched, subjects, picture, atMs);
  const { tenant, prefixes } = subjects;
  const toMs = picture.fromMs + picture.steps * stepMs;
  // As the window slides forward, it reuses the same aggregate for a quarter of its width.
  const quarterMs = Math.ceil(spanMs / 4);
  const sinceMs = roundedDown(picture.fromMs, quarterMs);
  const key = ["timeline", prefixes, stepMs, wanted, sinceMs, match];
  const followed = kept(engine, tenant, key, () => {
    const past = new PastSum(subjects, stepMs, toMs + quarterMs, match);
    return new FollowedSum(past, { tenant, sinceMs, beforeMs: toMs + spanMs + dayMs });
  });
  const { sum } = followed;
  const failures = await failureList(watched, subjects, lastPeriod(watched, dayMs), time.half().half());
  const usual = new Set(failures.groups.flatMap((group) => (group.isUsual ? [group.key] : [])));
  const troubled = new Set(
    failures.groups.flatMap(({ subjects: failed, isUsual }) =>
      failed.filter((one) => needsSomebody(one, isUsual)).map(({ kind, id }) => sum.rowOf({ kind, id }, true)),
    ),
  );
  const walking = subjects.share(watched, [...key, picture.fromMs], () =>
    scanPresent(watched, subjects, picture, (timerIndex, shared) => sum.rowOf(shared ?? subjects.ofTimer(timerIndex))),
  );
  const present = await unlessFirstIsLate(engine, tenant, key, walking, time);
  const isWhole = (await followed.catchUp(watched, time)) && failures.isWhole && present !== undefined;
  const slices = new TimeSlice(systemClock());
  const rows: TimelineRow[] = [];
  for (const past of sum.rows.values()) {
    const own = past.subject.kind === "timer" && troubled.has(past) ? new Set<string>() : usual;
    const row = viewOf(past, present?.rows.get(past), picture, own);
    const isLate =
      (row.waitingSinceMs ?? atMs) < atMs - lateMsMin && isLive(watched) && engine.data.pauses.of(tenant) === undefined;
    const isShown = present?.rows.has(past) === true || row.runCount > 0 || row.counts.missed !== undefined;
    if (isShown) rows.push({ ...row, needsSomebody: isLate || troubled.has(past) });
    if (slices.isOver) await slices.next();
  }
  return {
    atMs,
    isWhole,
    scanMs: present?.scanMs ?? 0,
    ...picture,
    all: totalOf(rows.map(({ counts }) => counts)),
    rows: rows.sort(inOrder),
    starts: startsOf(engine.data, tenant)
      .filter((start) => start.atMs >= picture.fromMs && start.atMs < toMs)
      .slice(0, startsMax),
    off: offTimes(watched).filter((off) => off.toMs > picture.fromMs && off.fromMs < toMs),
    peaks: [],
  };
}

async function forecast(watched: Watched, scope: Scope, picture: Steps, atMs: number): Promise<TimelineView> {
  const past = new PastRow(others);
  const peaks = new PeakFinder(watched.engine.data, { ...picture, nowMs: atMs });
  const { rows, scanMs } = await scanPresent(watched, scope, picture, (timerIndex) => {
    peaks.add(timerIndex);
    return past;
  });
  const row = { ...viewOf(past, rows.get(past), picture, new Set()), needsSomebody: false };
  const timeline = { atMs, isWhole: true, scanMs, ...picture, all: row.counts, rows: [row] };
  return { ...timeline, starts: [], off: [], peaks: peaks.finish() };
}

/** Scans the active timers. `rowOf` assigns each one to a row, or returns undefined to skip it. */
async function scanPresent(
  watched: Watched,
  subjects: Scope,
  picture: Steps,
  rowOf: (timerIndex: number, shared: Subject | undefined) => PastRow | undefined,
): Promise<{ readonly rows: Map<PastRow, PresentRow>; readonly scanMs: number }> {
  const { engine } = watched;
  const { data } = engine;
  const { timers } = data;
  const { fromMs, stepMs, steps } = picture;
  const nowMs = engine.clock.nowMs();
  const rows = new Map<PastRow, PresentRow>();
  const newRow = (): PresentRow => {
    const due = new DueCounts(engine, { fromMs, stepMs, steps, nowMs });
    return { due, running: [], timerCount: 0, pausedCount: 0, waitingCount: 0 };
  };
  const markRunning = (row: PresentRow, slot: number): void => {
    for (const run of data.runs.ofSlot(slot)) {
      if (run.state !== "running" || row.running.length >= runningMarksMax) continue;
      const named = { timerId: subjects.nameOf(timers.idOf(slot) ?? ""), runId: formatRunId(run.id) };
      const dueAtMs = run.attempt === 1 && !run.isManual ? run.scheduledAtMs : run.startedAtMs;
      row.running.push({ outcome: "RUNNING", ...named, dueAtMs, fromMs: run.startedAtMs, toMs: nowMs, count: 1 });
    }
  };
  const scanMs = await subjects.walk(watched, (slot, shared) => {
    const past = isAlive(data, slot) ? rowOf(slot, shared) : undefined;
    if (past === undefined) return;
    const row = entryOf(rows, past, newRow);
    row.timerCount += 1;
    if (row.timerCount === 1) row.tag = headingOf(data.tagsOf(slot));
    if (timers.status.get(slot) === Status.PAUSED) row.pausedCount += 1;
    // A delay of under a second doesn't count as waiting.
    const sinceMs = waitingSince(data, slot, nowMs - 1_000);
    if (sinceMs !== undefined) {
      row.waitingCount += 1;
      row.waitingSinceMs = Math.min(sinceMs, row.waitingSinceMs ?? sinceMs);
    }
    if (timers.runningRuns.get(slot) > 0) markRunning(row, slot);
    row.due.add(slot);
    if (past.subject.kind !== "timer") return;
    row.schedule = data.definitionOf(slot).schedule;
    row.dueTimes = dueTimes(engine, slot, Math.max(nowMs, fromMs), fromMs + steps * stepMs, marksMax);
  });
  const slices = new TimeSlice(systemClock());
  for (const { due } of rows.values()) await due.finish(slices);
  return { rows, scanMs };
}

function viewOf(
  past: PastRow,
  present: PresentRow | undefined,
  picture: Steps,
  usual: ReadonlySet<string>,
): Omit<TimelineRow, "needsSomebody"> {
  const { fromMs, stepMs, steps } = picture;
  const listOf = (...maps: readonly Map<number, number>[]): number[] =>
    Array.from({ length: steps }, (_, at) => maps.reduce((sum, map) => sum + (map.get(fromMs / stepMs + at) ?? 0), 0));
  const failedOf = (isUsual: boolean) =>
    [...past.dead].flatMap(([key, map]) => (usual.has(key) === isUsual ? [map] : []));
  const ran = {
    succeeded: listOf(past.succeeded),
    dead: listOf(...failedOf(false)),
    usual: listOf(...failedOf(true)),
  };
  const finished = past.marks?.filter((mark) => mark.toMs >= fromMs && mark.fromMs < fromMs + steps * stepMs);
  const hasAllMarks = finished !== undefined && finished.length <= marksMax;
  const marks = (hasAllMarks ? finished : []).map(({ errorKey, ...mark }) => ({
    ...mark,
    isUsual: usual.has(errorKey ?? "") || undefined,
  }));
  const {
    due,
    running = [],
    timerCount = 0,
    pausedCount = 0,
    waitingCount = 0,
    tag = past.tag,
    ...more
  } = present ?? {};
  return {
    ...past.subject,
    ...more,
    nextAtMs: due?.nextAtMs,
    timerCount,
    runCount: Object.values(ran)
      .flat()
      .reduce((a, b) => a + b, 0),
    tag: ["timer", "prefix"].includes(past.subject.kind) ? tag : undefined,
    counts: totalOf([{ ...ran, missed: listOf(past.missed), due: due?.counts ?? [] }]),
    marks: [...marks.sort((a, b) => a.fromMs - b.fromMs), ...running],
    hasAllMarks,
    usualMs: median(
      (past.marks ?? []).flatMap((mark) => (mark.outcome === "SUCCEEDED" ? [mark.toMs - mark.fromMs] : [])),
    ),
    pausedCount,
    waitingCount,
  };
}

/** Sums the counts, omitting all-zero arrays. */
function totalOf(all: readonly StepCounts[]): StepCounts {
  const total: { -readonly [Name in keyof StepCounts]: StepCounts[Name] } = {};
  for (const name of ["succeeded", "dead", "usual", "missed", "due"] as const) {
    const lists = all.map((counts) => counts[name] ?? []).filter((list) => list.some((count) => count > 0));
    if (lists.length > 0) total[name] = lists.reduce((sums, list) => sums.map((sum, at) => sum + (list[at] as number)));
  }
  return total;
}

function inOrder(a: TimelineRow, b: TimelineRow): number {
  const [one, other] = [a, b].map(({ needsSomebody: isTroubled, kind, tag, id }) => {
    const section = isTroubled
      ? "0"
      : { others: "4", task: "3", timer: "", prefix: "" }[kind] || (tag === undefined ? "2" : `1${tag}`);
    return `${section}\n${id}`;
  }) as [string, string];
  return one < other ? -1 : 1;
}
