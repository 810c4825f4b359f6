/** Short texts for the schedule, policies and target of a timer, without secrets. */

import { oneShotMisfire, type TimerDefinition } from "../../src/core/definition.ts";
import type { CancelReason, MissReason } from "../../src/core/record.ts";
import type { TargetSpec } from "../../src/core/target.ts";
import { formatDuration } from "../../src/core/time/duration.ts";
import { printable } from "../text/printable.ts";
import { type DisplayZone, localTime } from "../text/times.ts";

/** `0 9 * * MON-FRI Europe/Rome`, `every 10s`, `after 1h`, `at once`, `at 2026-11-24 07:00:00 CET`. */
export function scheduleText({ schedule }: TimerDefinition, anchorMs: number, zone: DisplayZone): string {
  switch (schedule.kind) {
    case "cron":
      return printable(
        schedule.timezone === "UTC" ? schedule.expression : `${schedule.expression} ${schedule.timezone}`,
      );
    case "every":
      return `every ${formatDuration(schedule.everyMs)}`;
    case "after":
      return schedule.afterMs === 0 ? "at once" : `after ${formatDuration(schedule.afterMs)}`;
    default:
      return `at ${localTime(anchorMs, zone, true)}`;
  }
}

/** The policies in one line. */
export function policyText(definition: TimerDefinition): string {
  const { overlap, misfire, retry, timeoutMs, jitterMs, concurrency } = definition;
  const parts = [
    `overlap ${overlap}`,
    `misfire ${misfire.mode}${misfire.mode === "skip" ? "" : withinText(misfire.withinMs)}`,
    retry.maxAttempts === 1
      ? "1 attempt"
      : `${retry.maxAttempts} attempts, ${retry.backoff} from ${formatDuration(retry.baseMs)}`,
  ];
  if (timeoutMs > 0) parts.push(`timeout ${formatDuration(timeoutMs)}`);
  if (jitterMs > 0) parts.push(`jitter ${formatDuration(jitterMs)}`);
  if (concurrency > 0) parts.push(`concurrency ${concurrency}`);
  return parts.join("; ");
}

function withinText(withinMs: number): string {
  return withinMs < oneShotMisfire.withinMs ? ` within ${formatDuration(withinMs)}` : ", no time limit";
}

const reasons: Readonly<Record<string, string>> = {
  late: "too late to run",
  orphaned: "no process could execute it",
  overlap: "the run before had not ended",
  paused: "the timer was paused",
  updated: "the timer was changed",
  cancelled: "the timer was cancelled",
  "timer-cancelled": "the timer was cancelled",
  requested: "by a user",
  replaced: "a later run replaced it",
} satisfies Record<MissReason | CancelReason | "overlap", string>;

/** Why an occurrence did not run, or a run was cancelled. */
export function reasonText(reason: string): string {
  return reasons[reason] ?? printable(reason);
}

/** `module ./report.js (export run, process)`, `command pg_dump "a b"`, `POST https://…`; undefined for a callback. */
export function targetText(target: TargetSpec): string | undefined {
  switch (target.kind) {
    case "module": {
      const { path, export: exportName, isolate } = target;
      const more = [exportName === "default" ? "" : `export ${exportName}`, isolate === "thread" ? "" : isolate];
      const text = more.filter((part) => part !== "").join(", ");
      return printable(`module ${path}${text === "" ? "" : ` (${text})`}`);
    }
    case "command":
      return `command ${commandText(target)}`;
    case "http":
      return printable(`${target.method} ${target.url}`);
    case "task":
      return printable(`task ${target.task}`);
    default:
      return undefined;
  }
}

/** The command of a timer as its user typed it; for a shell only that text. Undefined for other targets. */
export function commandText(target: TargetSpec): string | undefined {
  if (target.kind !== "command") return undefined;
  const { command, shell } = target;
  return printable(shell || command.at(-2) === "-c" ? (command.at(-1) ?? "") : command.map(word).join(" "));
}

/** Quoted if a shell would not read it as one word. */
function word(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : JSON.stringify(text);
}
