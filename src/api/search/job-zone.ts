/** Summarizes adjacent items for `JobIndex`, so that a query can rule them out together. */

import type { JobState } from "../../contract/results/job-views.ts";
import { isFinishedState } from "../../core/views/item-status.ts";
import { stableHash } from "../../primitives/hash.ts";
import { finishedPosition, mixedPosition, type Position } from "./job-position.ts";

/** How many items a leaf covers. */
export const zoneSize = 512;
/** Beyond this many ranges, the waiting jobs of any further priorities share one. */
const maxRanges = 12;
/** With two tags a job, about one zone in seventy is opened for a tag that it doesn't have. */
const tagFilterBits = 1 << 14;

/** The extremes of what a zone's jobs in one state are sorted by. For finished jobs, the rank is the last row. */
export class JobRange {
  readonly state: JobState;
  /** Undefined if it has several. */
  readonly priority: number | undefined;
  count = 0;
  ownerBits = 0;
  minPriority = Number.POSITIVE_INFINITY;
  maxPriority = Number.NEGATIVE_INFINITY;
  minPlaceMs = Number.POSITIVE_INFINITY;
  maxPlaceMs = Number.NEGATIVE_INFINITY;
  minRank = Number.POSITIVE_INFINITY;
  maxRank = Number.NEGATIVE_INFINITY;

  constructor(state: JobState, priority: number | undefined) {
    this.state = state;
    this.priority = priority;
  }

  include(other: JobRange): void {
    this.count += other.count;
    this.ownerBits |= other.ownerBits;
    this.minPriority = Math.min(this.minPriority, other.minPriority);
    this.maxPriority = Math.max(this.maxPriority, other.maxPriority);
    this.minPlaceMs = Math.min(this.minPlaceMs, other.minPlaceMs);
    this.maxPlaceMs = Math.max(this.maxPlaceMs, other.maxPlaceMs);
    this.minRank = Math.min(this.minRank, other.minRank);
    this.maxRank = Math.max(this.maxRank, other.maxRank);
  }
}

/** None of a range's jobs comes before `first` in a list, or after `last`. */
export interface Bounds {
  readonly zone: Zone;
  readonly range: JobRange;
  readonly first: Position;
  readonly last: Position;
}

export class Zone {
  /** It covers the item indexes in [from, to). */
  readonly from: number;
  readonly to: number;
  /** Undefined for a leaf. */
  readonly children: readonly Zone[] | undefined;
  readonly ranges: JobRange[] = [];
  /** The items that are or have a job that's in none of the ranges. */
  readonly unindexed = new Set<number>();
  readonly #atMs: number;
  /** A Bloom filter, which the first search for a tag builds. */
  #tagFilter: Uint8Array | undefined;
  /** Outside of this period, one of its jobs would be in another state, or another item would have one. */
  #validFromMs = 0;
  #validUntilMs = Number.POSITIVE_INFINITY;

  constructor(from: number, to: number, atMs: number, children?: readonly Zone[]) {
    this.from = from;
    this.to = to;
    this.children = children;
    this.#atMs = atMs;
  }

  /** Summarizes zones that are all valid at `atMs`. */
  static over(children: readonly Zone[], from: number, to: number, atMs: number): Zone {
    const zone = new Zone(from, to, atMs, children);
    for (const child of children) {
      for (const range of child.ranges) zone.#rangeFor(range.state, range.priority).include(range);
      for (const itemIndex of child.unindexed) zone.unindexed.add(itemIndex);
      zone.#validFromMs = Math.max(zone.#validFromMs, child.#validFromMs);
      zone.#validUntilMs = Math.min(zone.#validUntilMs, child.#validUntilMs);
    }
    return zone;
  }

  isValidAt(nowMs: number): boolean {
    return nowMs === this.#atMs || (nowMs >= this.#validFromMs && nowMs < this.#validUntilMs);
  }

  add(state: JobState, ownerBit: number, priority: number, placeMs: number, rank: number): void {
    if (state === "waiting") this.#validFromMs = Math.max(this.#validFromMs, placeMs);
    else if (state === "scheduled" || state === "retrying") this.#validUntilMs = Math.min(this.#validUntilMs, placeMs);

    const range = this.#rangeFor(state, priority);
    range.count += 1;
    range.ownerBits |= ownerBit;
    range.minPriority = Math.min(range.minPriority, priority);
    range.maxPriority = Math.max(range.maxPriority, priority);
    range.minPlaceMs = Math.min(range.minPlaceMs, placeMs);
    range.maxPlaceMs = Math.max(range.maxPlaceMs, placeMs);
    range.minRank = Math.min(range.minRank, rank);
    range.maxRank = Math.max(range.maxRank, rank);
  }

  addUnindexed(itemIndex: number, hasJobFromMs: number): void {
    if (hasJobFromMs <= this.#atMs) this.unindexed.add(itemIndex);
    else this.#validUntilMs = Math.min(this.#validUntilMs, hasJobFromMs);
  }

  /** Returns the range that has the jobs with this state and priority, if there are any. */
  rangeOf(state: JobState, priority: number | undefined): JobRange | undefined {
    for (const range of this.ranges)
      if (range.state === state && (range.priority ?? priority) === priority) return range;
    return undefined;
  }

  /** Whether its items may have all of `tags` among them. */
  mayHaveTags(tags: readonly string[], tagsOf: (itemIndex: number) => readonly string[]): boolean {
    if (tags.length === 0) return true;

    const filter = this.#tagFilter ?? new Uint8Array(tagFilterBits / 8);
    for (let itemIndex = this.from; filter !== this.#tagFilter && itemIndex < this.to; itemIndex++) {
      for (const tag of tagsOf(itemIndex))
        for (const bit of bitsOf(tag)) (filter[bit >> 3] as number) |= 1 << (bit & 7);
    }
    this.#tagFilter = filter;
    return tags.flatMap(bitsOf).every((bit) => ((filter[bit >> 3] as number) & (1 << (bit & 7))) !== 0);
  }

  /** `isMixed` is for a list of several states. */
  boundsOf(range: JobRange, isMixed: boolean, isReversed: boolean): Bounds {
    const { state, minRank, maxRank } = range;
    const { to } = this;
    const between = (lowest: Position, highest: Position): Bounds =>
      isReversed
        ? { zone: this, range, first: highest, last: lowest }
        : { zone: this, range, first: lowest, last: highest };

    if (isFinishedState(state)) return between(finishedPosition(maxRank), finishedPosition(minRank));
    if (isMixed) return between(mixedPosition(maxRank, this.from), mixedPosition(minRank, to));
    return between(
      { tier: range.minPriority, placeMs: range.minPlaceMs, rank: minRank, itemIndex: this.from },
      { tier: range.maxPriority, placeMs: range.maxPlaceMs, rank: maxRank, itemIndex: to },
    );
  }

  #rangeFor(state: JobState, priority: number | undefined): JobRange {
    const known = this.rangeOf(state, priority);
    if (known !== undefined) return known;

    const range = new JobRange(state, this.ranges.length < maxRanges ? priority : undefined);
    this.ranges.push(range);
    return range;
  }
}

function bitsOf(tag: string): number[] {
  const hash = stableHash(tag);
  return [hash % tagFilterBits, (hash >>> 16) % tagFilterBits];
}
