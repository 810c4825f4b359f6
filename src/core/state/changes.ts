/**
 * Tracks which pages have changed since the last checkpoint. A page is 32 adjacent items that are written together.
 * `apply` must touch an item before changing anything that belongs to it (columns, payload, retries, live runs), which
 * marks its page dirty.
 *
 * A checkpoint freezes the dirty pages and writes them over many event loop iterations, while entries continue to be
 * applied. A frozen page that's about to change is written first (copy-on-write), so the checkpoint reflects the state
 * at a single log index.
 *
 *     clean ──touch──▶ dirty ──freeze──▶ frozen ──release──▶ clean
 *                                          │ touch: captured first, and dirty again
 *
 * Large payloads go through the same states one by one, since a page's worth could be more than a hundred megabytes.
 */

import { assert } from "../../primitives/assert.ts";
import type { Run } from "../model/runs/run.ts";
import { byteColumn } from "./column.ts";

/** Items per page. At 256, changing a random 1% of the items would rewrite nearly every page. */
export const itemsPerPage = 32;
const pageShift = Math.log2(itemsPerPage);
const clean = 0;
const dirty = 1;
const frozen = 2;

/** Writes frozen data that's about to change. It must not throw. */
export interface Capture {
  page(page: number): void;
  largePayload?(itemIndex: number): void;
  /** Called before any live run changes, after its page has been captured. */
  run?(run: Run): void;
}

/** The changes that one checkpoint has to write. */
export interface FrozenChanges {
  readonly pages: readonly number[];
  /** The items whose large payloads were set or removed. */
  readonly largePayloads: readonly number[];
}

/** Dirty marks for pages, and for data stored outside of them. */
export class Changes {
  readonly #pages = new Marks();
  readonly #largePayloads = new Marks();
  #capture: Capture | undefined;

  /**
   * Called before each change to an item, so that data derived from it can be refreshed later. It must not read the
   * state.
   */
  observer: ((itemIndex: number) => void) | undefined;

  /** Call before changing anything that belongs to the item. Pass `run` if one of its live runs is changing. */
  touch(itemIndex: number, run?: Run): void {
    this.#touchPage(itemIndex);
    this.observer?.(itemIndex);

    const capture = this.#capture;
    if (capture === undefined) return;
    if (this.#largePayloads.release(itemIndex)) capture.largePayload?.(itemIndex);
    if (run !== undefined) capture.run?.(run);
  }

  /** Call before changing how every page is encoded. */
  touchAll(timerIndexCount: number, runs: Iterable<Run>): void {
    for (let itemIndex = 0; itemIndex < timerIndexCount; itemIndex += itemsPerPage) this.#touchPage(itemIndex);
    for (const run of runs) this.#capture?.run?.(run);
  }

  #touchPage(itemIndex: number): void {
    const page = itemIndex >>> pageShift;
    if (this.#capture !== undefined && this.#pages.release(page)) this.#capture.page(page);
    this.#pages.add(page);
  }

  /** Call after `touch` when a large payload is set or removed. */
  touchLargePayload(itemIndex: number): void {
    this.#largePayloads.add(itemIndex);
  }

  /** How many pages have changed since the last `freeze`. */
  get pageCount(): number {
    return this.#pages.dirtyCount;
  }

  /** How many large payloads have. */
  get largePayloadCount(): number {
    return this.#largePayloads.dirtyCount;
  }

  /**
   * Freezes whatever is dirty, and returns it to be released and written. Anything that changes before then goes to
   * `capture`.
   */
  freeze(capture: Capture): FrozenChanges {
    assert(this.#capture === undefined, "one checkpoint runs at a time");
    this.#capture = capture;
    return { pages: this.#pages.freeze(), largePayloads: this.#largePayloads.freeze() };
  }

  /** Returns whether the page was still frozen, in which case the caller must write it now. */
  release(page: number): boolean {
    return this.#pages.release(page);
  }

  /** Like `release`, for an item's large payload. */
  releaseLargePayload(itemIndex: number): boolean {
    return this.#largePayloads.release(itemIndex);
  }

  /** Ends the checkpoint. Unless `isWritten`, everything that was frozen becomes dirty again. */
  thaw({ pages, largePayloads }: FrozenChanges, isWritten: boolean): void {
    this.#capture = undefined;
    if (isWritten) return;

    for (const page of pages) this.#pages.add(page);
    for (const itemIndex of largePayloads) this.#largePayloads.add(itemIndex);
  }
}

/** Whether each of a set of numbered items is clean, dirty, or frozen. */
class Marks {
  readonly #marks = byteColumn();
  #dirty: number[] = [];

  get dirtyCount(): number {
    return this.#dirty.length;
  }

  add(item: number): void {
    if (this.#marks.get(item) === dirty) return;
    this.#marks.set(item, dirty);
    this.#dirty.push(item);
  }

  freeze(): readonly number[] {
    const items = this.#dirty;
    this.#dirty = [];
    for (const item of items) this.#marks.set(item, frozen);
    return items;
  }

  release(item: number): boolean {
    if (this.#marks.get(item) !== frozen) return false;
    this.#marks.set(item, clean);
    return true;
  }
}
