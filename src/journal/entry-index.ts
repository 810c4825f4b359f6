/**
 * Positions and terms of the entries in a replica's journal, so that any entry can be read for a node that lacks it.
 * There is one mark for about 64 KiB of journal, and one for each term.
 */

import { assert } from "../core/assert.ts";
import { activeName } from "./files.ts";
import { FRAME_KIND, type FrameHeader } from "./frame.ts";

const markEveryBytes = 64 * 1024;

/** A segment with entries. */
export interface SegmentPlace {
  /** The file name, which changes when the segment is sealed. */
  name: string;
}

interface Mark {
  readonly index: number;
  readonly place: SegmentPlace;
  readonly offset: number;
}

interface Term {
  /** The first index of the term. */
  readonly index: number;
  readonly term: number;
}

/** Consecutive entries of a segment, up to before `end`. */
export interface Span {
  readonly place: SegmentPlace;
  /** The position from which to search for the first entry. */
  readonly offset: number;
  readonly end: number;
}

/** Entries by index. */
export class EntryIndex {
  #marks: Mark[] = [];
  #terms: Term[] = [];
  #place: SegmentPlace = { name: "" };
  #memberships: number[] = [];
  #lastIndex = 0;
  #isMarkWanted = true;

  /** The index of the last entry; 0 when there has been none. */
  get lastIndex(): number {
    return this.#lastIndex;
  }

  /** The first entry that can be read if the term before it is known; `lastIndex + 1` if there is none. */
  get firstIndex(): number {
    const first = this.#marks[0]?.index ?? this.#lastIndex + 1;
    return first === 1 ? 1 : Math.max(first, (this.#terms[0]?.index ?? 0) + 1);
  }

  /** Call it after the existing entries were added, with the last entry in the snapshot. */
  connect({ index, term }: { readonly index: number; readonly term: number }): void {
    const first = this.#marks[0]?.index;
    if (first === undefined) this.#lastIndex = index;
    if (first === undefined || first === index + 1) this.#terms.unshift({ index, term });
  }

  /** Adds the next entry, which is at `offset` of `segment`. */
  add(segment: string, offset: number, header: Readonly<Pick<FrameHeader, "seq" | "term" | "kind">>): void {
    const { seq: index, term, kind } = header;
    if (kind === FRAME_KIND.membership) this.#memberships.push(index);
    if (this.#place.name !== segment) {
      this.#place = { name: segment };
      this.#isMarkWanted = true;
    }
    const last = this.#marks.at(-1);
    if (this.#isMarkWanted || last === undefined || offset - last.offset >= markEveryBytes) {
      this.#marks.push({ index, place: this.#place, offset });
      this.#isMarkWanted = false;
    }
    if (this.#terms.at(-1)?.term !== term) this.#terms.push({ index, term });
    this.#lastIndex = index;
  }

  /** Removes the entries after `lastIndex`. */
  truncate(lastIndex: number): void {
    while ((this.#marks.at(-1)?.index ?? 0) > lastIndex) this.#marks.pop();
    while ((this.#terms.at(-1)?.index ?? 0) > lastIndex) this.#terms.pop();
    while ((this.#memberships.at(-1) ?? 0) > lastIndex) this.#memberships.pop();
    this.#lastIndex = lastIndex;
    this.#isMarkWanted = true;
  }

  /** Removes all entries so far, as some of them are damaged. Other nodes then get a snapshot in their place. */
  clear(): void {
    this.truncate(0);
  }

  /** The active segment was sealed, under this name. */
  seal(name: string): void {
    if (this.#place.name === activeName) this.#place.name = name;
  }

  /** Removes the entries of a dropped segment, and those before them. */
  drop(name: string): void {
    const last = this.#marks.findLastIndex(({ place }) => place.name === name);
    if (last >= 0) this.#marks.splice(0, last + 1);
  }

  /** The indexes of changes of membership, in order. */
  get memberships(): readonly number[] {
    return this.#memberships;
  }

  /** The term of an entry, also of the one before the first. */
  term(index: number): number {
    const at = this.#findLast(this.#terms, index);
    const found = this.#terms[at];
    if (index === 0) return 0;
    assert(found !== undefined && index <= this.#lastIndex, `the term of entry ${index} is not known`);
    return found.term;
  }

  /** The position of the entry, and the end of the entries that follow it. */
  spanOf(index: number): Span {
    const at = this.#findLast(this.#marks, index);
    const mark = this.#marks[at];
    assert(mark !== undefined && index <= this.#lastIndex, `entry ${index} is not in the journal`);
    return { place: mark.place, offset: mark.offset, end: this.#marks[at + 1]?.index ?? this.#lastIndex + 1 };
  }

  /** The position of the last of the sorted `items` whose index is at most `index`; -1 if there is none. */
  #findLast(items: readonly { readonly index: number }[], index: number): number {
    let low = 0;
    let high = items.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const item = items[middle];
      if (item !== undefined && item.index <= index) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }
}
