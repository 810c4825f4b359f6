/** Short texts for timers, the ends of their runs, and events, without secrets: the same in commands and in the live view. */

import { oneShotMisfire, type TargetSpec, type TimerDefinition } from "../../src/core/definition.ts";
import { tookText } from "../../src/core/figures.ts";
import { isPlainObject } from "../../src/core/options/option-reader.ts";
import { type CancelReason, type MissReason, missReasons } from "../../src/core/record.ts";
import { formatDuration } from "../../src/core/time/duration.ts";
import type { EventType } from "../../src/engine/event-types.ts";
import { dependsOnZone } from "../../src/system/zone-source.ts";
import { jsonVersion } from "../context.ts";
import { jsonText, type Output } from "../output.ts";
import { counted, printable, shortened } from "../text/printable.ts";
import { type DisplayZone, localTime } from "./times.ts";

/** `0 9 * * MON-FRI Europe/Rome`, `every 10s`, `after 1h`, `at once`, `at 2026-11-24 07:00:00 CET`. */
export function scheduleText({ schedule }: TimerDefinition, anchorMs: number, zone: DisplayZone): string {
  switch (schedule.kind) {
    case "cron": {
      const { expression, timezone } = schedule;
      const isClear = timezone === "UTC" && (zone.name === "UTC" || !dependsOnZone(expression));
      return printable(isClear ? expression : `${expression} ${timezone}`);
    }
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
  const { overlap, misfire, retry, timeoutMs, jitterMs, concurrency, expectMs, heartbeat, onDead } = definition;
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
  if (expectMs !== undefined) parts.push(`expect within ${formatDuration(expectMs)}`);
  if (heartbeat !== undefined) parts.push("heartbeat");
  if (onDead !== undefined) parts.push(`on dead ${onDead}`);
  return parts.join("; ");
}

function withinText(withinMs: number): string {
  return withinMs < oneShotMisfire.withinMs ? ` within ${formatDuration(withinMs)}` : ", no time limit";
}

const reasons: Readonly<Record<string, string>> = {
  ...missReasons,
  overlap: "the run before had not ended",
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

/** An event to print. `DROPPED`: the number of events that were not read fast enough. */
export interface ShownEvent {
  readonly type: EventType | "DROPPED";
  readonly event: unknown;
  /** The log entry of the event; undefined for events that are not in the log. */
  readonly index?: number | undefined;
}

const detailCharactersMax = 200;
const typeWidth = 19;
/** The width of a time with milliseconds, in a zone whose name has three letters. */
const timeWidth = 27;

/** An event as JSON. */
export function eventJson({ type, event, index }: ShownEvent): object {
  return { version: jsonVersion, ...(index !== undefined && { index }), type, ...membersOf(event) };
}

/** `2026-11-24 07:00:00.250 UTC  RUN_FAILED  nightly  run_… attempt 1 in 25ms: Error: boom`. */
export function eventLine({ type, event }: ShownEvent, zone: DisplayZone, output: Output): string {
  const members = membersOf(event);
  const { atMs, timerId } = members;
  const time = typeof atMs === "number" ? localTime(atMs, zone, true) : "";
  const tone = /FAILED|DEAD|LOST|TIMED_OUT|ERROR|WARNING|DROPPED/.test(type) ? "bad" : "strong";
  const parts = [time.padEnd(timeWidth), output.toned(tone, type.padEnd(typeWidth))];
  if (typeof timerId === "string") parts.push(printable(timerId));
  parts.push(eventDetail(members));
  return parts.join("  ").trimEnd();
}

function membersOf(event: unknown): Readonly<Record<string, unknown>> {
  const { type: _type, ...members } = isPlainObject(event) ? event : {};
  return members;
}

/** The details of an event, without its type, time and timer. */
export function eventDetail(members: Readonly<Record<string, unknown>>): string {
  const { runId, attempt, durationMs, error, reason, result, message, count, fraction, note, deltaMs } = members;
  const parts: string[] = [];
  const run = typeof runId === "string" ? [runId] : [];
  if (typeof attempt === "number" && attempt > 0) run.push(`attempt ${attempt}`);
  if (run.length > 0) parts.push(run.join(" "));
  if (typeof durationMs === "number" && durationMs > 0) parts.push(`in ${tookText(durationMs)}`);
  if (typeof count === "number") parts.push(counted(count, "timerId" in members ? "occurrence" : "event"));
  if (typeof reason === "string") parts.push(`(${reasonText(reason)})`);
  if (typeof deltaMs === "number") parts.push(`by ${deltaMs} ms`);
  if (typeof fraction === "number") parts.push(`${Math.round(fraction * 100)} %`);
  for (const text of [message, note]) if (typeof text === "string") parts.push(shortened(text, detailCharactersMax));
  if (isPlainObject(error)) {
    parts.push(shortened(`${String(error.name)}: ${String(error.message)}`, detailCharactersMax));
  } else if (result !== undefined) parts.push(resultText(result, detailCharactersMax));
  return parts.join(" ");
}

/** The result of a run: data as JSON, and for a command its exit code and last line, as in `exit code 0: 118 files copied`. */
export function resultText(result: unknown, charactersMax: number): string {
  if (!isPlainObject(result) || typeof result.exitCode !== "number" || typeof result.stdout !== "string") {
    return shortened(jsonText(result), charactersMax);
  }
  const last = result.stdout.trimEnd().split("\n").at(-1)?.trim() ?? "";
  return shortened(`exit code ${result.exitCode}${last === "" ? "" : `: ${last}`}`, charactersMax);
}
