/**
 * Implements `failure.list`: dead runs grouped by error, with any known cause. We only report a cause that the history proves, so there are
 * none until the aggregate has caught up.
 */

import { cutText, errorPattern } from "../../core/apply/error-pattern.ts";
import { type FinishedRun, newestRun } from "../../core/model/history.ts";
import { lookupId } from "../../core/model/ids.ts";
import { formatRunId } from "../../core/model/run.ts";
import { stateOfEnded } from "../../core/state/tombstones.ts";
import { dayMs, hourMs, minuteMs } from "../../core/time/units.ts";
import { stableHash } from "../../primitives/hash.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import type { Asked } from "../handlers/reads.ts";
import { countIn, entryOf, FollowedSum, kept, roundedDown, type Sum, type WaitLimit } from "./aggregates.ts";
import { isDead, keyOf, others, type Subjects } from "./groups.ts";
import { median } from "./median.ts";
import { startsOf } from "./processes.ts";
import type { DeadRun, DeadSubject, FailureGroup, FailureList, Start, Subject } from "./responses.ts";

const comparedDays = 7;
const usualDaysMin = 5;
const comparedMessagesMax = 8;
const chartParts = 28;
const groupsMax = 1_000;
const subjectsMax = 200;
/** The maximum number of timers and jobs tracked as still failing. */
const openMax = 50_000;
const shown = { groups: 100, subjects: 10, ids: 1_000, messageChars: 300 };

/** One timer group's failures with one error. */
interface Tally {
  readonly subject: Subject;
  readonly byMinute: Map<number, { count: number; firstAtMs: number }>;
  last: DeadRun;
  /** The cached result of `recoveryOf`, valid while the timer's dead count is unchanged. */
  recovery?: { readonly deadCount: number; readonly sinceMs: number | undefined };
}

/** All failures with the same error. */
interface Group {
  readonly key: string;
  readonly errorName: string;
  /** Hourly counts, which are all we store for the earlier days that form the baseline. */
  readonly byHour: Map<number, number>;
  readonly tallies: Map<string, Tally>;
  firstAtMs: number;
  /** Sample messages, used to find the parts that vary. */
  readonly messages: Set<string>;
  /** The cached result of the history lookup in `startBefore`. */
  before?: { readonly startMs: number; readonly hadSucceeded: boolean };
}

/** A timer's or job's most recent failure. */
interface Open {
  readonly n: number;
  readonly group: Group;
  readonly tally: Tally;
  readonly run: DeadRun;
}

/** Returns a dead run's last error, along with its `FailureGroup.key`. */
export function errorOf(row: FinishedRun): { readonly key: string; readonly name: string; readonly message: string } {
  const [name, message] = row.detail?.failures?.at(-1)?.error ?? ["Error", ""];
  const text = `${name}: ${errorPattern(message)}`;
  return { key: [0, 1].map((seed) => stableHash(text, seed).toString(36)).join(""), name, message };
}

class FailureSum implements Sum {
  readonly groups = new Map<string, Group>();
  readonly open = new Map<string, Open>();
  readonly #subjects: Subjects;
  readonly #detailsFromMs: number;

  constructor(subjects: Subjects, detailsFromMs: number) {
    this.#subjects = subjects;
    this.#detailsFromMs = detailsFromMs;
  }

  add(row: FinishedRun): void {
    const { n, timerId, finishedAtMs: atMs, attempts } = row;
    const error = errorOf(row);
    const hasRoom = this.groups.size < groupsMax || this.groups.has(error.key);
    const {
      key,
      name: errorName,
      message,
    } = hasRoom ? error : { key: "others", name: "Error", message: "Other errors" };
    const group = entryOf(this.groups, key, () => {
      return {
        key,
        errorName,
        byHour: new Map(),
        tallies: new Map(),
        firstAtMs: atMs,
        messages: new Set<string>(),
      };
    });
    countIn(group.byHour, roundedDown(atMs, hourMs));
    group.firstAtMs = Math.min(group.firstAtMs, atMs);
    const isRecent = atMs >= this.#detailsFromMs;
    // Keep old failures of recurring timers, since a weekly timer is still failing days later.
    if (!isRecent && row.isOneShot) return;
    if (group.messages.size < comparedMessagesMax) group.messages.add(cutText(message, shown.messageChars));
    const name = this.#subjects.nameOf(timerId);
    const run = {
      timerId: name,
      runId: formatRunId(row.run),
      atMs,
      attempts,
      message: cutText(message, shown.messageChars),
    };
    const own = this.#subjects.ofRow(row);
    const subject = group.tallies.size < subjectsMax || group.tallies.has(keyOf(own)) ? own : others;
    const tally = entryOf(group.tallies, keyOf(subject), () => ({ subject, byMinute: new Map(), last: run }));
    if (atMs > tally.last.atMs) Object.assign(tally, { last: run, recovery: undefined });
    const known = this.open.get(timerId);
    if (known === undefined ? this.open.size < openMax : known.n < n) this.open.set(timerId, { n, group, tally, run });
    if (!isRecent) return;
    const minute = entryOf(tally.byMinute, roundedDown(atMs, minuteMs), () => ({ count: 0, firstAtMs: atMs }));
    minute.count += 1;
    minute.firstAtMs = Math.min(minute.firstAtMs, atMs);
  }
}

/** A half-open time range. */
export interface Period {
  readonly fromMs: number;
  readonly toMs: number;
}

/** Returns the last `spanMs`, with the start rounded down to the minute. */
export function lastPeriod({ engine }: Asked, spanMs: number): Period {
  const toMs = engine.clock.nowMs() + 1;
  return { fromMs: roundedDown(toMs - spanMs, minuteMs), toMs };
}

/** Lists the failures in a period, plus timers that failed earlier and haven't run since. `key` limits the result to one group. */
export async function failureList(
  asked: Asked,
  subjects: Subjects,
  period: Period,
  time: WaitLimit,
  key?: string,
): Promise<FailureList> {
  const { engine } = asked;
  const { tenant, prefixes } = subjects;
  const atMs = engine.clock.nowMs();
  const detailsFromMs = roundedDown(period.fromMs, 6 * hourMs);
  const followed = kept(engine, tenant, ["failures", prefixes, detailsFromMs], () => {
    const sinceMs = detailsFromMs - comparedDays * dayMs;
    return new FollowedSum(new FailureSum(subjects, detailsFromMs), { tenant, sinceMs, outcomes: ["DEAD"] });
  });
  const isWhole = await followed.catchUp(asked, time);
  const slices = new TimeSlice(systemClock());
  const open = await stillOpen(asked, followed.sum, period, slices);
  const found: (readonly [Group, FailureGroup])[] = [];
  for (const group of followed.sum.groups.values()) {
    const view = key === undefined || key === group.key ? viewOf(group, open, period, isWhole) : undefined;
    if (view !== undefined) found.push([group, view]);
    if (slices.isOver) await slices.next();
  }
  found.sort(
    ([, a], [, b]) => Number(b.needsSomebody) - Number(a.needsSomebody) || b.count - a.count || b.lastAtMs - a.lastAtMs,
  );
  const starts = isWhole ? startsOf(engine.data, tenant) : [];
  const groups: FailureGroup[] = [];
  for (const [group, view] of found.slice(0, shown.groups)) {
    const withCauses: DeadSubject[] = [];
    for (const subject of view.subjects) {
      const tally = group.tallies.get(keyOf(subject)) as Tally;
      const succeedsSinceMs = isWhole ? await recoveryOf(asked, tenant, tally) : undefined;
      withCauses.push({ ...subject, succeedsSinceMs });
    }
    groups.push({ ...view, subjects: withCauses, afterStart: await startBefore(asked, subjects, group, view, starts) });
  }
  const count = found.reduce((total, [, { counts }]) => counts.reduce((a, b) => a + b, total), 0);
  return { atMs, isWhole, fromMs: period.fromMs, count, groupCount: found.length, groups };
}

/** Returns the unresolved failures, which are those that are still their timer's latest result. Evicts the rest from the aggregate. */
async function stillOpen(
  { engine }: Asked,
  sum: FailureSum,
  period: Period,
  slices: TimeSlice,
): Promise<Map<Tally, DeadRun[]>> {
  const { data } = engine;
  const open = new Map<Tally, DeadRun[]>();
  for (const [id, { n, tally, run }] of sum.open) {
    const slot = data.timers.slotOf(id);
    const ended = slot === undefined ? data.endedIds.get(id) : undefined;
    const isOpen =
      slot === undefined
        ? ended?.lastRow === n && stateOfEnded(ended) === "dead"
        : isDead(data, slot) && data.timers.lastRow.get(slot) === n;
    const isDueAgain = slot !== undefined && data.timers.nextAtMs.get(slot) !== 0;
    if (!isOpen) sum.open.delete(id);
    else if (run.atMs < period.toMs && (run.atMs >= period.fromMs || isDueAgain)) {
      entryOf(open, tally, () => []).push(run);
    }
    if (slices.isOver) await slices.next();
  }
  return open;
}

/** Returns undefined if the group has no failures in the period. */
function viewOf(group: Group, open: Map<Tally, DeadRun[]>, period: Period, isWhole: boolean): FailureGroup | undefined {
  const { fromMs, toMs } = period;
  const counts = Array.from({ length: chartParts }, () => 0);
  let lastDayCount = 0;
  const subjects = [...group.tallies.values()].flatMap((tally): DeadSubject[] => {
    const openRuns = open.get(tally) ?? [];
    const earlier = openRuns.filter(({ atMs }) => atMs < fromMs);
    let count = earlier.length;
    let firstAtMs = earlier.reduce((first, { atMs }) => Math.min(first, atMs), toMs);
    for (const [minute, counted] of tally.byMinute) {
      if (minute < fromMs || minute >= toMs) continue;
      const part = Math.floor(((minute - fromMs) / (toMs - fromMs)) * chartParts);
      counts[part] = (counts[part] as number) + counted.count;
      count += counted.count;
      if (minute >= toMs - dayMs - minuteMs) lastDayCount += counted.count;
      firstAtMs = Math.min(firstAtMs, counted.firstAtMs);
    }
    if (count === 0) return [];
    const lastOpen = openRuns.reduce((a, b) => (a === undefined || b.atMs > a.atMs ? b : a), openRuns[0]);
    return [{ ...tally.subject, count, firstAtMs, last: tally.last, openCount: openRuns.length, lastOpen }];
  });
  if (subjects.length === 0) return undefined;
  const latest = subjects.reduce((a, b) => (b.last.atMs > a.last.atMs ? b : a)).last;
  const openIds = [...group.tallies.values()].flatMap((tally) => open.get(tally) ?? []).map(({ timerId }) => timerId);
  const isUsual = isWhole && isAsOnOtherDays(group, lastDayCount, toMs);
  subjects.sort((a, b) => Math.sign(b.openCount) - Math.sign(a.openCount) || b.last.atMs - a.last.atMs);
  return {
    key: group.key,
    parts: differingParts(latest.message, [...group.messages]),
    errorName: group.errorName,
    count: subjects.reduce((total, { count }) => total + count, 0),
    firstAtMs: Math.min(...subjects.map(({ firstAtMs }) => firstAtMs)),
    lastAtMs: latest.atMs,
    counts,
    subjects: subjects.slice(0, shown.subjects),
    subjectCount: subjects.length,
    openCount: openIds.length,
    openIds: openIds.slice(0, shown.ids),
    isUsual,
    needsSomebody: subjects.some((subject) => needsSomebody(subject, isUsual)),
  };
}

/** A steady daily failure rate is normal for a high-volume task, but a timer that fails every night still needs attention. */
export function needsSomebody({ kind, openCount }: DeadSubject, isUsual: boolean): boolean {
  return openCount > 0 && (!isUsual || kind === "timer");
}

function isAsOnOtherDays({ key, byHour }: Group, lastDayCount: number, toMs: number): boolean {
  const days = Array.from({ length: comparedDays }, () => 0);
  const lastDayFromMs = roundedDown(toMs - dayMs, hourMs);
  for (const [hour, count] of byHour) {
    const day = Math.floor((lastDayFromMs - hourMs - hour) / dayMs);
    if (day >= 0 && day < comparedDays) days[day] = (days[day] as number) + count;
  }
  const isDaily = key !== "others" && days.filter((count) => count > 0).length >= usualDaysMin;
  return isDaily && lastDayCount <= 2 * (median(days) as number);
}

/** Splits a message's first line into `FailureGroup.parts`. */
function differingParts(message: string, messages: readonly string[]): string[] {
  const compared = messages.map(partsOf);
  const parts = [""];
  for (const [at, part] of partsOf(message).entries()) {
    if (at % 2 === 1 && compared.some((other) => other[at] !== part)) parts.push(part, "");
    else parts[parts.length - 1] += part;
  }
  return parts;
}

/** Splits a message's first line wherever its pattern has a `…`. */
function partsOf(message: string): string[] {
  const [line = ""] = message.split("\n");
  const [first = "", ...fixed] = errorPattern(line).split("…");
  const parts = [first];
  let at = first.length;
  for (const text of fixed) {
    const next = text === "" ? line.length : line.indexOf(text, at + 1);
    if (next < 0) return [line];
    parts.push(line.slice(at, next), text);
    at = next + text.length;
  }
  return parts;
}

/** The maximum number of rows to read when looking for the first success. */
const successesMax = 5_000;

/**
 * Returns when a timer first succeeded after its last failure. Returns undefined if it hasn't, if it has since failed with another error,
 * or if the search gave up.
 */
async function recoveryOf(
  { engine, history }: Asked,
  tenant: Subjects["tenant"],
  tally: Tally,
): Promise<number | undefined> {
  const { subject, last } = tally;
  const timerId = lookupId(tenant, last.timerId) as string;
  const slot = engine.data.timers.slotOf(timerId);
  if (subject.kind !== "timer" || slot === undefined || isDead(engine.data, slot)) return undefined;
  const deadCount = engine.data.timers.deadCount.get(slot);
  if (tally.recovery?.deadCount === deadCount) return tally.recovery.sinceMs;
  const lastMs = engine.data.timers.lastFinishedAtMs.get(slot);
  const found = (sinceMs: number | undefined): number | undefined => {
    tally.recovery = { deadCount, sinceMs };
    return sinceMs;
  };
  const sinceMs = last.atMs + 1;
  if ((await newestRun(history, { timerId, sinceMs, outcomes: ["DEAD"] })) !== undefined) return found(undefined);
  // History is read newest first, so start with a short window in case the timer runs often.
  for (let [fromMs, withinMs] = [sinceMs, minuteMs]; fromMs <= lastMs; fromMs += withinMs, withinMs *= 16) {
    let [count, firstMs]: [number, number | undefined] = [0, undefined];
    const successes = history.read({ timerId, sinceMs: fromMs, beforeMs: fromMs + withinMs, outcomes: ["SUCCEEDED"] });
    for await (const { rows } of successes) {
      count += rows.length;
      if (count > successesMax) return found(undefined);
      firstMs = rows.at(-1)?.finishedAtMs ?? firstMs;
    }
    if (count > 0) return found(firstMs);
  }
  return undefined;
}

/**
 * Returns the process start after which an error first appeared. The same timer or task must have succeeded before that start, since a
 * restart can't be blamed for new work that fails.
 */
async function startBefore(
  { history }: Asked,
  { tenant }: Subjects,
  group: Group,
  view: FailureGroup,
  starts: readonly Start[],
): Promise<Start | undefined> {
  const { firstAtMs } = group;
  const start = starts.find(({ atMs }) => atMs <= firstAtMs);
  if (start === undefined || firstAtMs !== view.firstAtMs || start.atMs < firstAtMs - hourMs) return undefined;
  const first = view.subjects.find((subject) => subject.firstAtMs === firstAtMs);
  if (first === undefined) return undefined;
  const whose = first.kind === "task" ? { task: first.id } : { timerId: lookupId(tenant, first.last.timerId) };
  const before = {
    tenant,
    sinceMs: start.atMs - comparedDays * dayMs,
    beforeMs: start.atMs,
    outcomes: ["SUCCEEDED"],
  } as const;
  if (group.before?.startMs !== start.atMs) {
    group.before = {
      startMs: start.atMs,
      hadSucceeded: (await newestRun(history, { ...before, ...whose })) !== undefined,
    };
  }
  return group.before.hadSucceeded ? start : undefined;
}
