/** Formatting for times, time zones, and timer names. */

import type { GroupKey, ProcessStart } from "../src/contract/results/dashboard-views.ts";
import { repeatedTimeSuffix } from "../src/contract/text/history-text.ts";
import type { RunOutcome } from "../src/core/model/runs/outcome.ts";
import { dateOfDay, weekdayOfDay } from "../src/core/time/instant.ts";
import { dayMs, hourMs, minuteMs } from "../src/core/time/units.ts";
import type { Zone } from "../src/core/time/zone.ts";
import { currentZoneName, listZoneNames, systemZones } from "../src/system/zone-source.ts";
import { bidiIsolate, formatRoughDuration, shortId } from "../src/text/prose.ts";

/** The time zones this browser supports. */
export const zones = systemZones();

export const allZoneNames = listZoneNames();

/** Returns `New York` for `America/New_York`. */
export function zoneCity(zoneName: string): string {
  return currentZoneName(zoneName).replace(/^.*\//, "").replaceAll("_", " ");
}

/** Returns a timer group's display name, such as `report` or `renew:*`. */
export function timerGroupName({ kind, id }: GroupKey): string {
  if (kind === "others") return "all others";
  return shortId(kind === "prefix" ? `${id}*` : id);
}

/** Returns text like `shop-web started`. */
export function describeStart({ kind, name }: ProcessStart): string {
  return `${kind === "runtime" ? "Kron" : bidiIsolate(name ?? "an app")} started`;
}

/** Labels for outcomes, which double as CSS classes and icon names. A dead run is labeled "failed". */
export const outcomeLabels = {
  SUCCEEDED: "succeeded",
  DEAD: "failed",
  CANCELLED: "cancelled",
  MISSED: "missed",
  SKIPPED_OVERLAP: "skipped",
  RUNNING: "running",
} as const satisfies Record<RunOutcome | "RUNNING", string>;

/** The same labels for a job's runs, which use the name of the state that they left the job in. */
export const jobOutcomeLabels = { ...outcomeLabels, SUCCEEDED: "completed", DEAD: "dead" } as const;

const weekdays = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const nearDays = ["yesterday", "today", "tomorrow"];

/** Formats timestamps in a given time zone, relative to a given "now". */
export class TimeFormatter {
  readonly zone: Zone;
  readonly nowMs: number;

  constructor(zone: Zone, nowMs: number) {
    this.zone = zone;
    this.nowMs = nowMs;
  }

  /** Returns the local wall-clock time, as milliseconds since 1970. */
  localMs(atMs: number): number {
    return atMs + this.zone.offsetMs(atMs);
  }

  /** Returns `02:00`, or `02:00:07` with seconds. A time that occurs twice gets its offset: `02:00 (UTC+2)`. */
  clock(atMs: number, { hasSeconds = false } = {}): string {
    return formatLocalClock(this.localMs(atMs), hasSeconds) + repeatedTimeSuffix(this.zone, atMs);
  }

  /** Like `clock`, but never with an offset. On an axis, the position tells repeated times apart. */
  tick(atMs: number): string {
    return formatLocalClock(this.localMs(atMs));
  }

  /** Returns `yesterday 10:00 to 12:00`, `Fri 10:00 to Mon 09:00`, or a single time if both ends are the same. */
  range(fromMs: number, toMs: number): string {
    if (fromMs === toMs) return this.when(fromMs);
    const options = { hasSeconds: toMs - fromMs < minuteMs };
    if (this.#day(fromMs) === this.#day(toMs)) return `${this.when(fromMs, options)} to ${this.clock(toMs, options)}`;

    const isNear = [fromMs, toMs].every((atMs) => Math.abs(this.#day(atMs) - this.#day(this.nowMs)) <= 6);
    const dayOf = (atMs: number): string => (isNear ? this.weekday(atMs).slice(0, 3) : `${this.monthAndDay(atMs)},`);
    return [fromMs, toMs].map((atMs) => `${dayOf(atMs)} ${this.clock(atMs, options)}`).join(" to ");
  }

  /** Returns the day's name, such as `Monday`. */
  weekday(atMs: number): string {
    return weekdays[weekdayOfDay(this.#day(atMs))] ?? "";
  }

  /** Returns `Oct 26`, or `Oct 26, 2027` outside the current year. */
  monthAndDay(atMs: number): string {
    const { year, month, day } = dateOfDay(this.#day(atMs));
    return `${months[month - 1]} ${day}${this.#isThisYear(atMs) ? "" : `, ${year}`}`;
  }

  /** Returns text like `Mon, Oct 26`. */
  date(atMs: number): string {
    return `${this.weekday(atMs).slice(0, 3)}, ${this.monthAndDay(atMs)}`;
  }

  /** Returns `02:00`, `tomorrow 02:00`, or `Mon, Oct 26, 02:00`. */
  when(atMs: number, { hasSeconds = false } = {}): string {
    const near = this.#nearDay(atMs);
    const clock = this.clock(atMs, { hasSeconds });
    if (near === "today") return clock;
    if (near !== undefined) return `${near} ${clock}`;
    return `${this.#isThisYear(atMs) ? this.date(atMs) : this.monthAndDay(atMs)}, ${clock}`;
  }

  /** Like `when`, but shorter: `02:00` today, `Fri 02:00` within six days, and `Oct 26` otherwise. */
  brief(atMs: number): string {
    const days = Math.abs(this.#day(atMs) - this.#day(this.nowMs));
    if (days > 6) return this.monthAndDay(atMs);
    return days === 0 ? this.clock(atMs) : `${this.weekday(atMs).slice(0, 3)} ${this.clock(atMs)}`;
  }

  /** Returns `at 02:00`, `tomorrow at 02:00`, or `on Mon, Oct 26 at 02:00`. */
  at(atMs: number): string {
    const near = this.#nearDay(atMs);
    return `${near === "today" ? "" : `${near ?? `on ${this.date(atMs)}`} `}at ${this.clock(atMs)}`;
  }

  /** Like `at`, but returns `last night` for 22:00 to 06:00, once that night is over. */
  recently(atMs: number): string {
    const midnightMs = this.#day(this.nowMs) * dayMs;
    const sinceMidnightMs = this.localMs(atMs) - midnightMs;
    const wasNight = sinceMidnightMs >= -2 * hourMs && sinceMidnightMs < 6 * hourMs;
    return wasNight && this.localMs(this.nowMs) - midnightMs >= 6 * hourMs ? "last night" : this.at(atMs);
  }

  /** Returns a relative time: `in 16 h`, `3 min ago`. */
  relative(atMs: number): string {
    return atMs < this.nowMs
      ? `${formatRoughDuration(this.nowMs - atMs)} ago`
      : `in ${formatRoughDuration(atMs - this.nowMs)}`;
  }

  /** Returns text like `Mon, Oct 26, 02:00:07, Europe/Berlin`. */
  exact(atMs: number): string {
    return `${this.date(atMs)}, ${this.clock(atMs, { hasSeconds: true })}, ${this.zone.name}`;
  }

  #day(atMs: number): number {
    return Math.floor(this.localMs(atMs) / dayMs);
  }

  #isThisYear(atMs: number): boolean {
    return dateOfDay(this.#day(atMs)).year === dateOfDay(this.#day(this.nowMs)).year;
  }

  #nearDay(atMs: number): string | undefined {
    return nearDays[this.#day(atMs) - this.#day(this.nowMs) + 1];
  }
}

/** Formats a local time (a timestamp with its UTC offset already added) as `02:00`. */
export function formatLocalClock(localMs: number, hasSeconds = false): string {
  return new Date(localMs).toISOString().slice(-13, hasSeconds ? -5 : -8);
}

/** Returns a state's or a condition's label. Data that isn't live only shows what was running. */
export function stateLabel(label: string, isLive: boolean): string {
  return label === "running" && !isLive ? "was running" : label;
}
