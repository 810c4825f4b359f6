/**
 * What has changed since the last checkpoint, by page: 32 neighbouring slots of the timer table are written
 * together. `apply` touches a slot before it changes anything that belongs to it (columns, payload, retries,
 * live runs), which marks the page.
 *
 * A checkpoint freezes the marked pages and writes them over many turns, while entries continue being applied. A
 * frozen page that is about to change is written at that moment, so that what is written is the state as of
 * one index: copy on write.
 *
 *     clean ──touch──▶ dirty ──freeze──▶ frozen ──release──▶ clean
 *                                          │ touch: captured first, and dirty again
 */

import { assert } from "../../primitives/assert.ts";
import type { Run } from "../model/run.ts";
import { byteColumn } from "./column.ts";

/** Timer slots that are written together. With 256, changes of 1 % of all timers at random would write nearly every page again. */
export const slotsPerPage = 32;
const pageShift = Math.log2(slotsPerPage);
const clean = 0;
const dirty = 1;
const frozen = 2;

/** Writes a frozen page; called at the latest before its next change. */
export type CapturePage = (page: number) => void;

/** Called before a live run changes, after its page was captured. */
export type CaptureRun = (run: Run) => void;

/** Marks of changed pages, and of changed data outside of them. */
export class Changes {
  readonly #marks = byteColumn();
  #pages: number[] = [];
  #largePayloads = new Set<number>();
  #capture: CapturePage | undefined;
  #captureRun: CaptureRun | undefined;

  /** To be called before anything of the slot changes. `run`: the live run that changes. */
  touch(slot: number, run?: Run): void {
    this.#touchPage(slot);
    if (run !== undefined) this.#captureRun?.(run);
  }

  #touchPage(slot: number): void {
    const page = slot >>> pageShift;
    const mark = this.#marks.get(page);
    if (mark === dirty) return;
    if (mark === frozen) this.#capture?.(page);
    this.#pages.push(page);
    this.#marks.set(page, dirty);
  }

  /** To be called when a large payload is set or taken away, after `touch`. */
  touchLargePayload(slot: number): void {
    this.#largePayloads.add(slot);
  }

  /** Pages that have changed since the last `freeze`. */
  get pageCount(): number {
    return this.#pages.length;
  }

  /**
   * Freezes the changed pages. `capture` gets each frozen page before it changes again. Returns the pages to write and release, and the
   * slots whose large payloads have changed.
   */
  freeze(capture: CapturePage, captureRun?: CaptureRun): FrozenChanges {
    assert(this.#capture === undefined, "one checkpoint runs at a time");
    const taken: FrozenChanges = { pages: this.#pages, largePayloads: this.#largePayloads };
    this.#pages = [];
    this.#largePayloads = new Set();
    this.#capture = capture;
    this.#captureRun = captureRun;
    for (const page of taken.pages) this.#marks.set(page, frozen);
    return taken;
  }

  /** Whether the page is frozen and not yet written. */
  isFrozen(page: number): boolean {
    return this.#marks.get(page) === frozen;
  }

  /** The page has been written as it was when it was frozen. */
  release(page: number): void {
    if (this.isFrozen(page)) this.#marks.set(page, clean);
  }

  /** The checkpoint is over. Unless it was `written`, all that was frozen counts as changed again. */
  thaw(taken: FrozenChanges, isWritten: boolean): void {
    this.#capture = undefined;
    this.#captureRun = undefined;
    if (isWritten) return;
    for (const page of taken.pages) {
      if (this.#marks.get(page) !== dirty) this.#pages.push(page);
      this.#marks.set(page, dirty);
    }
    for (const slot of taken.largePayloads) this.#largePayloads.add(slot);
  }
}

/** The changes that one checkpoint has to write. */
export interface FrozenChanges {
  readonly pages: readonly number[];
  readonly largePayloads: ReadonlySet<number>;
}
