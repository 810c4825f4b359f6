/**
 * Shows the progress of long operations on standard error. A terminal gets a single line that is redrawn. With `--progress`, a file or pipe
 * gets a new line every few seconds.
 *
 * These operations often block the event loop, so we can't clean up in a signal handler. The cursor stays below the line, which leaves the
 * terminal usable if the process is killed.
 */

import type { CancelWait, Clock, Progress } from "../../src/ports.ts";
import { bytesText, displayWidth, durationText, fitted, groupedNumber } from "../../src/text/format.ts";

/** Where progress is drawn. */
export interface ProgressScreen {
  /** The terminal's width, or undefined for a file or pipe. */
  readonly width: number | undefined;
  readonly isUnicode: boolean;
  write(text: string): void;
}

/** The subset of `Clock` that progress reporting uses. */
export type ProgressClock = Pick<Clock, "monotonicMs" | "wakeAfter">;

/** We avoid `systemClock()` because its module imports `node:crypto`, which would slow down every command's startup. */
const realClock: ProgressClock = {
  monotonicMs: () => performance.now(),
  wakeAfter(delayMs, wake) {
    const timer = setTimeout(wake, delayMs);
    // Don't keep the process alive just to show progress.
    timer.unref();
    return () => clearTimeout(timer);
  },
};

const quietMs = 300;
const drawEveryMs = 100;
const lineEveryMs = 2_000;
/** How many `add` calls to let pass between clock reads. */
const stepsPerUpdate = 8;
const lineWidth = 100;

/** A progress reporter that does nothing. */
export const noProgress: ShownProgress = {
  begin: () => undefined,
  add: () => undefined,
  clear: () => undefined,
  end: () => undefined,
};

/** A progress reporter that can be erased from the screen. */
export interface ShownProgress extends Progress {
  /** Erases the line to make room for other output. It reappears on the next update. */
  clear(): void;
  /** Erases the line permanently. */
  end(): void;
}

/** Shows a command's progress, one phase at a time. */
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
    // CUU, then ED: move up to the progress line and erase to the end of the screen.
    this.#screen.write("\u001b[1A\r\u001b[J");
  }

  end(): void {
    this.clear();
    this.#dueMs = Number.POSITIVE_INFINITY;
  }

  /** Keeps the line updating while the operation is waiting on I/O. */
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
    // Leave the last column empty, since some terminals wrap a full line.
    const line = progressLine(work, width - 1, isUnicode);
    // EL: erase what's left of a longer previous line.
    write(`${this.#isShown ? "\u001b[1A\r" : ""}${line}\u001b[K\n`);
    this.#isShown = true;
  }
}

/** A snapshot of the current phase. */
export interface WorkDone {
  /** The phase's label, such as `reading the journal`. */
  readonly what: string;
  readonly unit: string;
  readonly done: number;
  /** Undefined if the total isn't known. */
  readonly total: number | undefined;
  readonly elapsedMs: number;
}

const gap = "  ";
const barWidthMin = 10;
const barWidthMax = 40;

/** Formats a progress line to fit in `width` columns. To make room, it drops the amount, then the bar, then the rate. */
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

/** Rounds down, so it only shows 100% when the work is done. */
function shareText(work: WorkDone): string {
  const fraction = fractionOf(work);
  return fraction === undefined ? "" : `${String(Math.floor(fraction * 100)).padStart(3)}%`;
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
