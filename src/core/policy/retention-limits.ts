/** The options that decide when Kron deletes something. Those that exceed their defaults are stored with the data. */

import { defaultRetention } from "../model/runs/history.ts";

export const defaultLimits = {
  historyAgeMs: defaultRetention.ageMs,
  historyBytes: defaultRetention.bytes,
  outputAgeMs: 7 * 86_400_000,
  outputBytes: 64 * 2 ** 20,
  outputRuns: 20,
  auditBytes: 2 ** 30,
};

type LimitName = keyof typeof defaultLimits;

/** Only the limits that someone has set. */
export type RetentionLimits = { readonly [Name in LimitName]?: number | undefined };

export const limitNames = Object.keys(defaultLimits) as readonly LimitName[];

/** Picks the limits that exceed their defaults, and ignores anything else in `value`. */
export function pickRaisedLimits(value: unknown): RetentionLimits {
  const limits = Object(value) as RetentionLimits;
  const isRaised = (name: LimitName): boolean =>
    Number.isFinite(limits[name]) && Number(limits[name]) > defaultLimits[name];
  return Object.fromEntries(limitNames.filter(isRaised).map((name) => [name, limits[name]]));
}
