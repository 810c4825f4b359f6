/** Short texts for events and results of runs. */

import { isPlainObject } from "../../src/core/options/option-reader.ts";
import type { EventType } from "../../src/engine/event-types.ts";
import { jsonVersion } from "../context.ts";
import { jsonText, type Output } from "../output.ts";
import { counted, printable, shortened } from "../text/printable.ts";
import { type DisplayZone, localTime, tookText } from "../text/times.ts";
import { reasonText } from "./timer-text.ts";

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
