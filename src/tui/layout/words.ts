/** Short forms of figures and times for the screen. */

import { durationText, groupedNumber } from "../../core/figures.ts";
import { formatInstant } from "../../core/time/instant.ts";
import type { Zone } from "../../core/time/zone.ts";

/** The wall-clock time in a zone: `12:03:04`. */
export function clockTime(ms: number, zone: Zone): string {
  return local(ms, zone).slice(11, 19);
}

/** `11-24 12:03:04`. */
export function dayTime(ms: number, zone: Zone): string {
  return local(ms, zone).slice(5, 19).replace("T", " ");
}

function local(ms: number, zone: Zone): string {
  const whole = Math.round(ms);
  return formatInstant(whole + zone.offsetMs(whole));
}

/** The two largest units of a duration: `2d 4h`, `3m 02s`, `45s`. */
export function span(ms: number): string {
  return durationText(ms, true);
}

/** The largest unit of a duration: `2d`, `3m`. */
export function gist(ms: number): string {
  return span(ms).split(" ")[0] ?? "";
}

/** The time until an instant: `in 3m 02s`, `now`, `4s late`. */
export function countdown(ms: number, nowMs: number): string {
  const left = ms - nowMs;
  if (left >= 1_000) return `in ${span(left)}`;
  return left > -2_000 ? "now" : `${span(-left)} late`;
}

/** A rate in few digits: `0`, `0.4`, `12.3`, `9,876`. */
export function rate(perSecond: number): string {
  return perSecond === 0 || perSecond >= 100 ? groupedNumber(perSecond) : perSecond.toFixed(1);
}

const bars = "▁▂▃▄▅▆▇█";

/** The lines of a chart of the last `width` values, from the top. Zero is a space, and any other value has a bar. */
export function chartLines(values: readonly number[], width: number, rows: number, max: number): string[] {
  const step = max / rows;
  return Array.from({ length: rows }, (_, at) => {
    // Each line shows the part of a value above the lines below it.
    const parts = values.slice(-width).map((value) => Math.min(step, value - ((rows - 1 - at) / rows) * max));
    const shown = parts.map((part) => (part > 0 ? bars[Math.floor((part / step) * (bars.length - 0.01))] : " "));
    return shown.join("").padStart(width);
  });
}

/** A bar of `width` columns, filled to `fraction`. */
export function bar(fraction: number, width: number): string {
  const done = Math.round(Math.max(0, Math.min(1, fraction)) * width);
  return "█".repeat(done) + "░".repeat(width - done);
}

/** The means of groups of `size` values. The last group is complete; the first may have fewer. */
export function gathered(values: readonly number[], size: number): number[] {
  const means: number[] = [];
  for (let end = values.length; end > 0; end -= size) {
    const part = values.slice(Math.max(0, end - size), end);
    means.unshift(part.reduce((sum, value) => sum + value, 0) / part.length);
  }
  return means;
}

/** The sign for the letter of an outcome. */
export function outcomeSign(letter: string): string {
  return signs.get(letter) ?? "?";
}

const signs: ReadonlyMap<string, string> = new Map([
  ["S", "●"],
  ["D", "✗"],
  ["C", "◌"],
  ["M", "·"],
  ["O", "○"],
]);
