/**
 * Shows the progress of long work on standard error: on a terminal a line that is redrawn, elsewhere with `--progress` a line from time to
 * time.
 *
 * Such work often blocks the event loop, so signals end the process at once. Therefore the cursor is below the line.
 */

import type { CancelWait, Clock, Progress } from "../../src/ports.ts";
import { bytesText, displayWidth, durationText, fitted, groupedNumber } from "../../src/text/format.ts";

/** The place where progress is shown. */
export interface ProgressScreen {
  /** The width of the terminal; undefined for a pipe or a file, which gets whole lines. */
  readonly width: number | undefined;
  readonly isUnicode: boolean;
  write(text: string): void;
}

/** The part of a clock that progress needs. */
export type ProgressClock = Pick<Clock, "monotonicMs" | "wakeAfter">;

/** Not `systemClock()`, whose file also has randomness: every command loads this file, and few need `node:crypto`. */
const realClock: ProgressClock = {
  monotonicMs: () => performance.now(),
  wakeAfter(delayMs, wake) {
    const timer = setTimeout(wake, delayMs);
    // Showing progress does not keep the process running.
    timer.unref();
    return () => clearTimeout(timer);
  },
};

const quietMs = 300;
const drawEveryMs = 100;
const lineEveryMs = 2_000;
/** Steps between two reads of the clock. */
const stepsPerUpdate = 8;
const lineWidth = 100;

/** Shows nothing. */
export const noProgress: ShownProgress = {
  begin: () => undefined,
  add: () => undefined,
  clear: () => undefined,
  end: () => undefined,
};

/** Progress that may be on the screen. */
export interface ShownProgress extends Progress {
  /** Removes the line, so that other output can take its place. It returns with the next progress. */
  clear(): void;
  /** Removes the line for ever. */
  end(): void;
}

/** Shows the progress of one command, one part of it after another. */
export class ProgressLine implements ShownProgress {
  readonly #screen: ProgressScreen;
  readonly #clock: ProgressClock;
  #part = { what: "", unit: "", total: undefined as number | undefined, beganMs: 0 };
  #done = 0;
  #steps = 0;
  #dueMs: number;
  #isShown = false;
  #cancelWake: CancelWait | undefined;

  constructor(screen: ProgressScreen, clock: ProgressClock = realClock) {
    this.#screen = screen;
    this.#clock = clock;
    this.#dueMs = clock.monotonicMs() + (screen.width === undefined ? lineEveryMs : quietMs);
  }

  begin(what: string, unit: string, total?: number): void {
    this.#part = { what, unit, total, beganMs: this.#clock.monotonicMs() };
    this.#done = 0;
    this.#update();
    if (Number.isFinite(this.#dueMs)) this.#cancelWake ??= this.#wakeLater();
  }

  add(count: number, unit: string): void {
    if (unit !== this.#part.unit) return;
    this.#done += count;
    this.#steps += 1;
    if (this.#steps % stepsPerUpdate === 0) this.#update();
  }

  clear(): void {
    this.#cancelWake?.();
    this.#cancelWake = undefined;
    if (!this.#isShown) return;
    this.#isShown = false;
    // CUU, then ED: goes up to the line, and deletes everything below.
    this.#screen.write("\u001b[1A\r\u001b[J");
  }

  end(): void {
    this.clear();
    this.#dueMs = Number.POSITIVE_INFINITY;
  }

  /** While the work waits, this updates the line. */
  #wakeLater(): CancelWait {
    return this.#clock.wakeAfter(
      drawEveryMs,
      () => {
        this.#update();
        this.#cancelWake = this.#wakeLater();
      },
      false,
    );
  }

  #update(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    const { width, isUnicode, write } = this.#screen;
    const { beganMs, ...part } = this.#part;
    const work = { ...part, done: this.#done, elapsedMs: nowMs - beganMs };
    this.#dueMs = nowMs + (width === undefined ? lineEveryMs : drawEveryMs);
    if (width === undefined) {
      write(`${progressLine(work, lineWidth, false)}\n`);
      return;
    }
    // One column stays free, as some terminals break a full line.
    const line = progressLine(work, width - 1, isUnicode);
    // EL: deletes the rest of an earlier, longer line.
    write(`${this.#isShown ? "\u001b[1A\r" : ""}${line}\u001b[K\n`);
    this.#isShown = true;
  }
}

/** The current work. */
export interface WorkDone {
  /** Its name: `reading the journal`. */
  readonly what: string;
  readonly unit: string;
  readonly done: number;
  /** Undefined if it is unknown. */
  readonly total: number | undefined;
  readonly elapsedMs: number;
}

const gap = "  ";
const barWidthMin = 10;
const barWidthMax = 40;

/** The line, at most `width` columns wide. If it is too long, first the amount is left out, then the bar, then the rate. */
export function progressLine(work: WorkDone, width: number, isUnicode: boolean): string {
  const start = [work.what, shareText(work)].filter((part) => part !== "");
  const [amount, rate, left] = [amountText(work), rateText(work), leftText(work)];
  const ends = [[amount, rate, left], [rate, left], [left], []].map((parts) => parts.filter((part) => part !== ""));
  const fraction = fractionOf(work);
  if (fraction !== undefined) {
    for (const end of ends.slice(0, 2)) {
      const room = width - displayWidth([...start, "", ...end].join(gap));
      if (room >= barWidthMin)
        return [...start, bar(fraction, Math.min(barWidthMax, room), isUnicode), ...end].join(gap);
    }
  }
  for (const end of ends) {
    const line = [...start, ...end].join(gap);
    if (displayWidth(line) <= width) return line;
  }
  return fitted(start.join(gap), width);
}

function fractionOf({ done, total }: WorkDone): number | undefined {
  return total === undefined || total <= 0 ? undefined : Math.min(1, done / total);
}

/** Never 100 % before the end. */
function shareText(work: WorkDone): string {
  const fraction = fractionOf(work);
  return fraction === undefined ? "" : `${String(Math.floor(fraction * 100)).padStart(3)} %`;
}

function amountText({ done, total, unit }: WorkDone): string {
  if (unit === "") return "";
  if (unit === "bytes") return total === undefined ? bytesText(done) : `${bytesText(done)} of ${bytesText(total)}`;
  return total === undefined
    ? `${groupedNumber(done)} ${unit}`
    : `${groupedNumber(done)} of ${groupedNumber(total)} ${unit}`;
}

function rateText({ done, unit, elapsedMs }: WorkDone): string {
  if (done === 0 || elapsedMs <= 0) return "";
  const perSecond = Math.round((done * 1_000) / elapsedMs);
  return unit === "bytes" ? `${bytesText(perSecond)}/s` : `${groupedNumber(perSecond)}/s`;
}

function leftText(work: WorkDone): string {
  const fraction = fractionOf(work);
  if (fraction === undefined) return durationText(work.elapsedMs);
  if (fraction === 0) return "";
  return `${durationText(Math.max(1_000, (work.elapsedMs * (1 - fraction)) / fraction))} left`;
}

function bar(fraction: number, width: number, isUnicode: boolean): string {
  const filled = Math.floor(fraction * width);
  const [full, empty] = isUnicode ? ["█", "░"] : ["#", "."];
  return full.repeat(filled) + empty.repeat(width - filled);
}
