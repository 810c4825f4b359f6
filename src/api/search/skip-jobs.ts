/**
 * Finds where a list's `offset` ends without visiting the jobs before it.
 *
 * Ranges that end before the offset are only counted. The ones that overlap it are merged by position. There can be many
 * of those, because new jobs reuse the indexes of evicted ones.
 */

import { isFinishedState } from "../../core/views/item-status.ts";
import { Heap, type HeapItem } from "../../primitives/heap.ts";
import { partitionPoint } from "../../primitives/partition-point.ts";
import { comparePositions, type Position } from "./job-position.ts";
import type { Bounds, Zone } from "./job-zone.ts";
import { walkInOrder } from "./zone-tree.ts";

/** A list that isn't reversed. */
export interface SkippedList {
  readonly root: Zone;
  /** The positions of its unfinished jobs that aren't indexed. */
  readonly others: readonly Position[];
  select(zone: Zone): Bounds[];
  /** How many of a range's jobs are in the list. */
  countOf(bounds: Bounds): number;
  /** `wasKnown` is whether an earlier call had done the sorting. */
  sort(bounds: Bounds): SortedJobs & { readonly wasKnown: boolean };
}

export interface SortedJobs {
  readonly length: number;
  positionAt(index: number): Position;
}

/** The first of some sorted jobs that hasn't been skipped. */
interface Head extends HeapItem {
  readonly jobs: SortedJobs;
  index: number;
  at: Position;
}

export interface Skipped {
  readonly count: number;
  /** The cursor for the rest of the list. */
  readonly after: Position;
}

/** Skipping is synchronous, so it stops early after this many ranges, or after sorting this many jobs more than the offset. */
const maxRanges = 2_048;
const maxSpareJobs = 65_536;

/** Skips up to `offset` of the unfinished jobs at the front of a list. */
export function skipJobs(list: SkippedList, offset: number): Skipped | undefined {
  const whole = skipWholeRanges(list, offset);
  if (whole === undefined) return undefined;

  let { count, after } = whole;
  const heads = new Heap<Head>((a, b) => comparePositions(a.at, b.at) < 0);
  const add = (jobs: SortedJobs): void => {
    const index = partitionPoint(jobs.length, (each) => comparePositions(jobs.positionAt(each), whole.after) <= 0);
    count += index;
    if (index < jobs.length) heads.set({ jobs, index, at: jobs.positionAt(index), position: -1 });
  };
  const skipUntil = (end?: Position): void => {
    for (let head = heads.first; head !== undefined && count < offset; head = heads.first) {
      if (end !== undefined && comparePositions(head.at, end) >= 0) return;
      after = head.at;
      count += 1;
      if (++head.index === head.jobs.length) heads.delete(head);
      else heads.set(Object.assign(head, { at: head.jobs.positionAt(head.index) }));
    }
  };

  const others = list.others.toSorted(comparePositions);
  add({ length: others.length, positionAt: (index) => others[index] as Position });

  const selectAhead = (zone: Zone): Bounds[] =>
    list.select(zone).filter(({ last }) => comparePositions(last, whole.after) > 0);
  let rangeCount = 0;
  let sortedCount = 0;
  for (const bounds of walkInOrder(list.root, selectAhead, false)) {
    if (isFinishedState(bounds.range.state)) break;
    skipUntil(bounds.first);
    // The ranges that start before `whole.after` are within both limits, so `count` has all of their jobs.
    if (count === offset || rangeCount++ === maxRanges || sortedCount > offset + maxSpareJobs) return { count, after };

    const jobs = list.sort(bounds);
    if (!jobs.wasKnown) sortedCount += jobs.length;
    add(jobs);
  }
  skipUntil();
  return { count, after };
}

/** Finds a position with at most `offset` jobs up to it, and counts the jobs of the ranges that end there or earlier. */
function skipWholeRanges(list: SkippedList, offset: number): Skipped | undefined {
  // Whatever comes before a range's first position is in an earlier range.
  const passed: { readonly bounds: Bounds; readonly count: number }[] = [];
  let atMost = list.others.length;
  for (const bounds of walkInOrder(list.root, list.select, false)) {
    if (atMost > offset || isFinishedState(bounds.range.state) || passed.length === maxRanges) break;
    const count = list.countOf(bounds);
    passed.push({ bounds, count });
    atMost += count;
  }

  const next = passed.pop()?.bounds.first;
  if (next === undefined) return undefined;
  const after: Position = { ...next, itemIndex: next.itemIndex - 1 };
  const ended = passed.filter(({ bounds }) => comparePositions(bounds.last, after) <= 0);
  return { count: ended.reduce((sum, { count }) => sum + count, 0), after };
}
