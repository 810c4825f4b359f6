/** Finds a time zone's offset changes and their effect on a schedule, for `kron explain` and the dashboard. */

import type { ZonedSpec } from "../model/items/definition.ts";
import { compileCalendar } from "./calendar.ts";
import { compileCron, type DstPolicy } from "./cron.ts";
import { parseCron } from "./cron-parse.ts";
import { formatInstant } from "./instant.ts";
import type { Zone } from "./zone.ts";

/** A change in a time zone's UTC offset. */
export interface ZoneChange {
  /** A `gap` skips some local times, and an `overlap` repeats them. */
  readonly kind: "gap" | "overlap";
  readonly atMs: number;
  readonly offsetBeforeMs: number;
  readonly offsetAfterMs: number;
}

/** An offset change that affects due times. */
export interface ClockChange extends ZoneChange {
  /** How many due times fall in the gap or overlap, and the first of them in local milliseconds. */
  readonly count: number;
  readonly firstLocalMs: number;
  readonly effect: "shifted" | "skipped" | "run twice" | "run once";
}

/** Returns the offset changes of `zone` in (fromMs, untilMs]. */
export function zoneChanges(zone: Zone, fromMs: number, untilMs: number): ZoneChange[] {
  const changes: ZoneChange[] = [];
  for (let span = zone.spanAt(Math.floor(fromMs / 1_000)); span.end * 1_000 <= untilMs;) {
    const offsetBeforeMs = span.offset * 1_000;
    span = zone.spanAt(span.end);
    const offsetAfterMs = span.offset * 1_000;
    // A span can also end without an offset change.
    if (offsetAfterMs === offsetBeforeMs) continue;
    const kind = offsetAfterMs > offsetBeforeMs ? "gap" : "overlap";
    changes.push({ kind, atMs: span.start * 1_000, offsetBeforeMs, offsetAfterMs });
  }
  return changes;
}

/** What's needed to evaluate a schedule in local time. `zone` must be UTC. */
interface UtcOptions {
  readonly zone: Zone;
  readonly hashSeed: number;
}

/** Returns those of `changes` that affect a timer's due times before it ends, each with its effect. */
export function effectsOf(
  changes: readonly ZoneChange[],
  {
    schedule,
    endsMs = Number.POSITIVE_INFINITY,
  }: { readonly schedule: ZonedSpec; readonly endsMs?: number | undefined },
  inUtc: UtcOptions,
): ClockChange[] {
  return changes
    .flatMap((change) => effectOf(change, schedule, inUtc) ?? [])
    .filter(({ atMs, firstLocalMs, offsetBeforeMs }) => Math.min(atMs, firstLocalMs - offsetBeforeMs) <= endsMs);
}

function effectOf(change: ZoneChange, schedule: ZonedSpec, inUtc: UtcOptions): ClockChange | undefined {
  const { kind, atMs, offsetBeforeMs, offsetAfterMs } = change;
  const local =
    schedule.kind === "cron"
      ? compileCron(schedule.expression, { ...schedule, ...inUtc })
      : compileCalendar(schedule, inUtc.zone);
  const beforeMs = atMs + Math.min(offsetBeforeMs, offsetAfterMs) - 1;
  const count = local.count(beforeMs, beforeMs + Math.abs(offsetAfterMs - offsetBeforeMs));
  const firstLocalMs = local.next(beforeMs);
  if (firstLocalMs === undefined || count === 0) return undefined;

  const rule = dstPolicyOf(schedule);
  if (kind === "gap") return { ...change, count, firstLocalMs, effect: rule === "fixed" ? "shifted" : "skipped" };
  return { ...change, count, firstLocalMs, effect: rule === "wildcard" ? "run twice" : "run once" };
}

/** Returns the concrete policy that `schedule` follows. */
export function dstPolicyOf(schedule: ZonedSpec): Exclude<DstPolicy, "vixie"> {
  return schedule.kind === "cron" ? resolveDstPolicy(schedule.expression, schedule.dst) : "fixed";
}

/** Resolves `vixie` to the concrete policy that applies to `expression`. */
export function resolveDstPolicy(expression: string, dst: DstPolicy): Exclude<DstPolicy, "vixie"> {
  if (dst !== "vixie") return dst;
  const parsed = parseCron(expression, 0);
  return parsed.kind === "fields" && parsed.fields.wildcard ? "wildcard" : "fixed";
}

/** Describes the effect, as in `02:30:00 occurs twice; it runs the first time only`. */
export function describeEffect({ kind, atMs, offsetAfterMs, count, firstLocalMs, effect }: ClockChange): string {
  const clock = (localMs: number): string => formatInstant(localMs).slice(11, 19);
  const first = clock(firstLocalMs);
  const words =
    count === 1
      ? { subject: first, gap: "does not exist", overlap: "occurs twice", is: "it is", runs: "it runs" }
      : {
          subject: `${count} due times starting at ${first}`,
          gap: "do not exist",
          overlap: "occur twice",
          is: "they are",
          runs: "they run",
        };

  const effects = {
    shifted: `there is one run at ${clock(atMs + offsetAfterMs)} instead`,
    skipped: `${words.is} skipped`,
    "run twice": `${words.runs} both times`,
    "run once": `${words.runs} the first time only`,
  };
  return `${words.subject} ${words[kind]}; ${effects[effect]}`;
}
