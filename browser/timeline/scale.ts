/** Where an instant lies in the timeline. */

import type { TimelineView } from "../../src/api/dashboard/responses.ts";
import { hourMs, minuteMs } from "../../src/core/time/units.ts";

/** Below this width the names stand above their marks. */
const narrowWidth = 640;
const namesWidth = 196;
const stepWidthMin = 5;
/** Steps are round, as other ones would make regular runs look irregular. */
const stepChoicesMs = [
  ...[2, 5, 10, 15, 30].map((seconds) => seconds * 1_000),
  ...[1, 2, 5, 10, 15, 30].map((minutes) => minutes * minuteMs),
];

/** The time that one step of the counts covers in a picture of this width. */
export function stepMsOf(spanMs: number, width: number): number {
  const pixelMs = spanMs / (Math.min(width, 1_680) - namesWidthOf(width));
  return stepChoicesMs.find((stepMs) => stepMs / pixelMs >= stepWidthMin) ?? hourMs;
}

/** A step with something in it, cut to the picture. */
export interface Step {
  readonly index: number;
  readonly fromMs: number;
  readonly toMs: number;
  readonly left: number;
  readonly right: number;
  readonly count: number;
}

/** Now is always in the middle. The picture moves by whole pixels. */
export class Scale {
  readonly left: number;
  readonly right: number;
  readonly middle: number;
  readonly fromMs: number;
  readonly toMs: number;
  readonly isNarrow: boolean;
  readonly #pixelMs: number;

  constructor(width: number, spanMs: number, nowMs: number) {
    this.isNarrow = width < narrowWidth;
    this.left = namesWidthOf(width);
    this.right = width;
    this.middle = (this.left + this.right) / 2;
    this.#pixelMs = spanMs / Math.max(1, this.right - this.left);
    this.fromMs = Math.round(nowMs / this.#pixelMs) * this.#pixelMs - spanMs / 2;
    this.toMs = this.fromMs + spanMs;
  }

  /** The position of an instant, or the edge of the picture if it lies outside. */
  x(atMs: number): number {
    return Math.round(Math.min(this.right, this.left + Math.max(0, this.pixels(atMs - this.fromMs))) * 10) / 10;
  }

  /** The width of a length of time. */
  pixels(ms: number): number {
    return ms / this.#pixelMs;
  }

  /** Whether any part of this time is in the picture. */
  shows(fromMs: number, toMs = fromMs): boolean {
    return toMs >= this.fromMs && fromMs < this.toMs;
  }

  /** The steps in which the sum of `lists` is not zero, on one side of now. */
  steps(view: TimelineView, side: "past" | "future", ...lists: readonly (readonly number[] | undefined)[]): Step[] {
    const steps: Step[] = [];
    const [leftMin, rightMax] = side === "past" ? [this.left, this.middle] : [this.middle, this.right];
    for (let index = 0; index < view.steps; index++) {
      const count = lists.reduce((sum, list) => sum + (list?.[index] ?? 0), 0);
      const fromMs = view.fromMs + index * view.stepMs;
      const toMs = fromMs + view.stepMs;
      if (count === 0 || !this.shows(fromMs, toMs)) continue;
      // The step of now may be very thin, and what happened in it must be seen.
      const left = Math.min(Math.max(leftMin, this.x(fromMs)), rightMax - 2);
      steps.push({ index, fromMs, toMs, left, right: Math.max(left + 2, Math.min(rightMax, this.x(toMs))), count });
    }
    return steps;
  }
}

function namesWidthOf(width: number): number {
  return width < narrowWidth ? 0 : namesWidth;
}
