/**
 * Tracks which pages have changed since the last checkpoint. A page is 32 adjacent timers that are written together. `apply` must touch a
 * timer before changing anything that belongs to it (columns, payload, retries, live runs), which marks its page dirty.
 *
 * A checkpoint freezes the dirty pages and writes them over many event loop iterations, while entries continue to be applied. A frozen page
 * that's about to change is written first (copy-on-write), so the checkpoint reflects the state at a single log index.
 *
 *     clean ──touch──▶ dirty ──freeze──▶ frozen ──release──▶ clean
 *                                          │ touch: captured first, and dirty again
 */

import { assert } from "../../primitives/assert.ts";
import type { Run } from "../model/run.ts";
import { byteColumn } from "./column.ts";

/** Timers per page. At 256, changing a random 1% of the timers would rewrite nearly every page. */
export const timersPerPage = 32;
const pageShift = Math.log2(timersPerPage);
const clean = 0;
const dirty = 1;
const frozen = 2;

/** Writes a frozen page. Called just before the page changes, if it hasn't been written yet. */
export type CapturePage = (page: number) => void;

/** Called before a live run changes, after its page has been captured. */
export type CaptureRun = (run: Run) => void;

/** Dirty marks for pages, and for data stored outside of them. */
export class Changes {
  readonly #marks = byteColumn();
  #pages: number[] = [];
  #largePayloads = new Set<number>();
  #capture: CapturePage | undefined;
  #captureRun: CaptureRun | undefined;

  /** Called before each change to a timer, so that data derived from it can be refreshed later. It must not read the state. */
  observer: ((timerIndex: number) => void) | undefined;

  /** Call before changing anything that belongs to the timer. Pass `run` if one of its live runs is changing. */
  touch(timerIndex: number, run?: Run): void {
    this.#touchPage(timerIndex);
    this.observer?.(timerIndex);
    if (run !== undefined) this.#captureRun?.(run);
  }

  /** Call before changing how every page is encoded. */
  touchAll(timerIndexCount: number, runs: Iterable<Run>): void {
    for (let timerIndex = 0; timerIndex < timerIndexCount; timerIndex += timersPerPage) this.#touchPage(timerIndex);
    for (const run of runs) this.#captureRun?.(run);
  }

  #touchPage(timerIndex: number): void {
    const page = timerIndex >>> pageShift;
    const mark = this.#marks.get(page);
    if (mark === dirty) return;
    if (mark === frozen) this.#capture?.(page);
    this.#pages.push(page);
    this.#marks.set(page, dirty);
  }

  /** Call after `touch` when a large payload is set or removed. */
  touchLargePayload(timerIndex: number): void {
    this.#largePayloads.add(timerIndex);
  }

  /** How many pages have changed since the last `freeze`. */
  get pageCount(): number {
    return this.#pages.length;
  }

  /**
   * Freezes the dirty pages. `capture` is called with each frozen page before it changes again. Returns the pages to write and release, and
   * the timers whose large payloads changed.
   */
  freeze(capture: CapturePage, captureRun?: CaptureRun): FrozenChanges {
    assert(this.#capture === undefined, "one checkpoint runs at a time");
    const frozenChanges: FrozenChanges = { pages: this.#pages, largePayloads: this.#largePayloads };
    this.#pages = [];
    this.#largePayloads = new Set();
    this.#capture = capture;
    this.#captureRun = captureRun;
    for (const page of frozenChanges.pages) this.#marks.set(page, frozen);
    return frozenChanges;
  }

  /** Whether the page is frozen and not yet written. */
  isFrozen(page: number): boolean {
    return this.#marks.get(page) === frozen;
  }

  /** Call once a frozen page has been written. */
  release(page: number): void {
    if (this.isFrozen(page)) this.#marks.set(page, clean);
  }

  /** Ends the checkpoint. Unless `isWritten`, everything that was frozen becomes dirty again. */
  thaw(frozenChanges: FrozenChanges, isWritten: boolean): void {
    this.#capture = undefined;
    this.#captureRun = undefined;
    if (isWritten) return;
    for (const page of frozenChanges.pages) {
      if (this.#marks.get(page) !== dirty) this.#pages.push(page);
      this.#marks.set(page, dirty);
    }
    for (const timerIndex of frozenChanges.largePayloads) this.#largePayloads.add(timerIndex);
  }
}

/** The changes that one checkpoint has to write. */
export interface FrozenChanges {
  readonly pages: readonly number[];
  readonly largePayloads: ReadonlySet<number>;
}
