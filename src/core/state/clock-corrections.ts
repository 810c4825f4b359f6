/**
 * The times that a slow clock was set forward. No time passes in such a step, so it counts toward neither a delay nor
 * retention.
 */

import { clockToleranceMs } from "./clock-history.ts";

/** The clock was set from `fromMs` to `toMs`. */
export interface ClockCorrection {
  /** It had been that far behind since this time. */
  readonly sinceMs: number;
  readonly fromMs: number;
  readonly toMs: number;
  /** The number of the record that said so. */
  readonly record: number;
}

export type StoredCorrection = readonly [sinceMs: number, fromMs: number, toMs: number, record: number];

export function encodeCorrection({ sinceMs, fromMs, toMs, record }: ClockCorrection): StoredCorrection {
  return [sinceMs, fromMs, toMs, record];
}

export function decodeCorrection([sinceMs, fromMs, toMs, record]: StoredCorrection): ClockCorrection {
  return { sinceMs, fromMs, toMs, record };
}

/** Enough for a board that boots twice a day, at the default `history.age`. */
const maxCorrections = 64;

/** Appends a correction. If there are too many, drops the oldest small one, or else the oldest. */
export function withCorrection(corrections: readonly ClockCorrection[], added: ClockCorrection): ClockCorrection[] {
  if (corrections.length < maxCorrections) return [...corrections, added];

  const dropped = corrections.find(({ fromMs, toMs }) => toMs - fromMs < clockToleranceMs) ?? corrections[0];
  return [...corrections.filter((correction) => correction !== dropped), added];
}

/** Returns what a timestamp from the log would have been if the clock had been right. */
export function correctedMs(corrections: readonly ClockCorrection[], loggedMs: number): number {
  let ms = loggedMs;
  for (const { sinceMs, fromMs, toMs } of corrections) if (ms >= sinceMs && ms <= fromMs) ms += toMs - fromMs;
  return ms;
}
