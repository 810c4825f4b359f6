/**
 * Keeps a `Zone` for every 512 items, and one for every eight zones of the level below, up to a root that covers them all.
 * A query only descends into the zones that it can't rule out, and a change only erases the zones above its item.
 *
 * A zone never changes once it's in the tree, so a query that yields keeps the root that it started with.
 */

import type { State } from "../../core/state/state.ts";
import { Heap, type HeapItem } from "../../primitives/heap.ts";
import type { SlicedWork } from "../../system/time-slice.ts";
import { comparePositions } from "./job-position.ts";
import { type Bounds, Zone, zoneSize } from "./job-zone.ts";

const fanOut = 8;
/** The root then covers the 2^24 items that a table can hold. Level 0 has the leaves. */
const rootLevel = 5;

/** Summarizes the items of the leaf that starts at `from`. */
export type CreateLeaf = (from: number, nowMs: number) => Zone;

export class ZoneTree {
  readonly #items: State["items"];
  /** By level, and then from left to right. If a zone is missing, so are the ones above it. */
  readonly #levels = Array.from({ length: rootLevel + 1 }, (): (Zone | undefined)[] => []);

  constructor(items: State["items"]) {
    this.#items = items;
  }

  erase(itemIndex: number): void {
    let number = Math.floor(itemIndex / zoneSize);
    for (const zones of this.#levels) {
      if (number < zones.length) {
        if (zones[number] === undefined) return;
        zones[number] = undefined;
      }
      number = Math.floor(number / fanOut);
    }
  }

  /** Whether none of a leaf's items have changed since it was made. */
  has(leaf: Zone): boolean {
    return this.#levels[0]?.[leaf.from / zoneSize] === leaf;
  }

  clear(): void {
    for (const zones of this.#levels) zones.length = 0;
  }

  /** Returns the root, after making every zone that's missing or out of date. */
  rootAt(nowMs: number, createLeaf: CreateLeaf): Zone {
    return this.#zoneAt(rootLevel, 0, nowMs, createLeaf);
  }

  /** Makes the leaves that `rootAt` would have to, and yields after each. */
  *refresh(nowMs: () => number, createLeaf: CreateLeaf, level = rootLevel, number = 0): SlicedWork<void> {
    const atMs = nowMs();
    if (this.#levels[level]?.[number]?.isValidAt(atMs)) return;

    if (level === 0) {
      this.#zoneAt(level, number, atMs, createLeaf);
      yield;
    } else {
      for (const child of this.#childrenOf(level, number)) yield* this.refresh(nowMs, createLeaf, level - 1, child);
    }
  }

  #zoneAt(level: number, number: number, nowMs: number, createLeaf: CreateLeaf): Zone {
    const zones = this.#levels[level] as (Zone | undefined)[];
    const known = zones[number];
    if (known?.isValidAt(nowMs)) return known;

    const size = zoneSize * fanOut ** level;
    const from = number * size;
    // The clock may have outdated it, and could make the zones above it look valid again.
    if (level === 0) this.erase(from);
    const children = this.#childrenOf(level, number).map((child) => this.#zoneAt(level - 1, child, nowMs, createLeaf));
    const zone = level === 0 ? createLeaf(from, nowMs) : Zone.over(children, from, from + size, nowMs);

    while (zones.length < number) zones.push(undefined);
    zones[number] = zone;
    return zone;
  }

  /** Returns the numbers of a zone's children, apart from those past the end of the table. */
  #childrenOf(level: number, number: number): number[] {
    const total = level === 0 ? 0 : Math.ceil(this.#items.indexCount / (zoneSize * fanOut ** (level - 1)));
    const children: number[] = [];
    for (let child = number * fanOut; child < Math.min(total, (number + 1) * fanOut); child++) children.push(child);
    return children;
  }
}

/** Yields the leaves from left to right, except that a zone that isn't wanted stands in for those below it. */
export function* descend(zone: Zone, isWanted: (zone: Zone) => boolean): Generator<Zone, void> {
  if (zone.children === undefined || !isWanted(zone)) yield zone;
  else for (const child of zone.children) yield* descend(child, isWanted);
}

/** Yields the bounds that `select` gives for the leaves, in the order that they start in a list. */
export function* walkInOrder(
  root: Zone,
  select: (zone: Zone) => readonly Bounds[],
  isReversed: boolean,
): Generator<Bounds, void> {
  const sign = isReversed ? -1 : 1;
  const compare = (a: Bounds, b: Bounds): number => sign * comparePositions(a.first, b.first);
  const heap = new Heap<HeapItem & { readonly bounds: Bounds }>((a, b) => compare(a.bounds, b.bounds) < 0);
  const add = (zone: Zone): void => {
    // Nothing below a zone starts before its earliest range does.
    const selected = zone.children === undefined ? select(zone) : select(zone).toSorted(compare).slice(0, 1);
    for (const bounds of selected) heap.set({ bounds, position: -1 });
  };

  add(root);
  for (let next = heap.first; next !== undefined; next = heap.first) {
    heap.delete(next);
    const { children } = next.bounds.zone;
    if (children === undefined) yield next.bounds;
    else children.forEach(add);
  }
}
