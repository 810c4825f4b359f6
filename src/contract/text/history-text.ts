/** Says when things happened to a timer, for the dashboard, the terminal UI, and the CLI. */

import type { PauseChange } from "../../core/model/items/pause-change.ts";
import type { RecordedChange } from "../../core/model/recorded-change.ts";
import { dayMs, minuteMs } from "../../core/time/units.ts";
import type { Zone } from "../../core/time/zone.ts";
import type { HistoryEntry, SearchItem } from "../../core/views/views.ts";
import { median } from "../../primitives/median.ts";
import { bidiIsolate, capitalize } from "../../text/prose.ts";
import type { LastRun } from "../results/dashboard-views.ts";

type Entry = Pick<HistoryEntry, "outcome" | "scheduledAtMs" | "startedAtMs" | "finishedAtMs">;

/** Whether an entry is about due times that passed without a run. Those are recorded later, even days later. */
export function isPassedOver({ outcome }: Pick<HistoryEntry, "outcome">): boolean {
  return outcome === "MISSED" || outcome === "SKIPPED_OVERLAP";
}

/** Returns when a run started, or when the first of an entry's missed or skipped runs was due. */
export function happenedAtMs(entry: Entry): number {
  return isPassedOver(entry) ? entry.scheduledAtMs : (entry.startedAtMs ?? entry.finishedAtMs);
}

/** How many of a timer's latest occurrences its sparkline and its typical duration cover. */
export const maxLastRuns = 20;

/** Returns the median duration of the last runs that succeeded. `runs` is oldest first. */
export function typicalDurationMs(runs: readonly LastRun[]): number | undefined {
  const succeeded = runs.slice(-maxLastRuns).filter(({ outcome }) => outcome === "SUCCEEDED");
  return median(succeeded.flatMap(({ durationMs }) => durationMs ?? []));
}

/** Returns the time to list a search result under. */
export function listedAtMs({ atMs, entry }: Pick<SearchItem, "atMs" | "entry">): number {
  return entry !== undefined && isPassedOver(entry) ? entry.scheduledAtMs : atMs;
}

/** Whether runs were missed because someone paused, changed, or cancelled their timer. */
export function isMissedOnPurpose(reason: string | undefined): boolean {
  return reason === "paused" || reason === "updated" || reason === "cancelled";
}

/** Returns text like `Paused by ada`, or `Edited by ada: payload, priority`. */
export function describeChange(change: PauseChange | RecordedChange): string {
  const { action, by, fields = [], signal } = { fields: undefined, signal: undefined, ...change };
  const who = by === undefined ? "" : ` by ${bidiIsolate(by)}`;
  const what = signal === undefined ? fields.join(", ") : `"${bidiIsolate(signal)}"`;
  const verb = action === "promoted" && signal !== undefined ? "Timed out" : capitalize(action);
  return `${verb}${who}${what && `: ${what}`}`;
}

/** Returns text like ` (UTC+2)` if the clock shows this time twice, as it goes back. Otherwise, an empty string. */
export function repeatedTimeSuffix(zone: Zone, atMs: number): string {
  const offsetMs = zone.offsetMs(atMs);
  const isRepeated = [zone.offsetMs(atMs - dayMs), zone.offsetMs(atMs + dayMs)].some(
    (otherMs) => otherMs !== offsetMs && zone.offsetMs(atMs + offsetMs - otherMs) === otherMs,
  );
  if (!isRepeated) return "";

  const minutes = Math.round(Math.abs(offsetMs) / minuteMs);
  const fraction = minutes % 60 === 0 ? "" : `:${String(minutes % 60).padStart(2, "0")}`;
  return ` (UTC${offsetMs < 0 ? "-" : "+"}${Math.floor(minutes / 60)}${fraction})`;
}
