/** What a run says about itself besides its times and errors: its process, its wait, who started it, its log lines and its progress. */

import { cutText } from "../../primitives/describe.ts";
import { isWhole } from "../options/option-parser.ts";
import { instantMsMax } from "../time/instant.ts";
import { isSecretName, redactedInText, redactedText } from "../views/redact-text.ts";
import type { LogLine, ProcessName, WaitReason } from "../views/views.ts";
import { wellFormed } from "./logged-error.ts";
import { checkPayload } from "./payload.ts";

/** The reasons for a late start, as commands print them after "waited for". The log has their position from 1, so add new ones at the end. */
export const waitReasons: Readonly<Record<WaitReason, string>> = {
  slot: "a free slot",
  process: "a process with its function",
  limit: "the limit of its task",
  run: "an earlier run of its timer",
  runtime: "Kron to run",
  pause: "the end of a pause",
};

const waitNames = Object.keys(waitReasons) as WaitReason[];

/** The number of a reason in the log, from 1. */
export function waitCode(reason: WaitReason): number {
  return waitNames.indexOf(reason) + 1;
}

/** Reverses `waitCode`; undefined for 0. */
export function waitReasonOf(code: number): WaitReason | undefined {
  return waitNames[code - 1];
}

/** The longest name of a process, a host or a user. */
export const nameCharsMax = 100;

/** A process as the log has it: `name@host:pid`. */
export function processText({ name, host, pid }: ProcessName): string {
  const part = (text: string): string => wellFormed(text.slice(0, nameCharsMax));
  return `${part(name)}@${part(host).replaceAll("@", "-")}:${pid}`;
}

/** Reverses `processText`; undefined for other text. */
export function parseProcess(text: string): ProcessName | undefined {
  const [, name = "", host = "", pid] = /^(.*)@([^@]*):(\d{1,15})$/s.exec(text) ?? [];
  return pid === undefined ? undefined : { name, host, pid: Number(pid) };
}

/** The levels of `context.log`. */
export const lineLevels: readonly LogLine["level"][] = ["debug", "info", "warn", "error"];

/** A log line as the log has it. `fields` is the JSON of an object. */
export type KeptLine = readonly [
  atMs: number,
  attempt: number,
  level: LogLine["level"],
  message: string,
  fields?: string,
];

/** The log lines of a run: the first and the latest, and how many between them were dropped. */
export interface KeptLog {
  readonly lines: readonly KeptLine[];
  readonly droppedCount: number;
}

/** What only some runs have. No member may be undefined. */
export interface RunNotes {
  /** Who has started it by hand. */
  readonly startedBy?: string;
  /** The span that has handed it over, as in W3C Trace Context. */
  readonly traceparent?: string;
  /** How late its first attempt began. It is here only if the other times of the run do not tell: with jitter, and after a failure. */
  readonly lateMs?: number;
  readonly log?: KeptLog;
  /** The latest that was reported. */
  readonly progress?: unknown;
}

/** How long after its due time the first attempt of a run began; undefined if it has not begun. */
export function lateMsOf(
  { scheduledAtMs, startedAtMs }: { readonly scheduledAtMs: number; readonly startedAtMs: number },
  notes: RunNotes | undefined,
): number | undefined {
  return startedAtMs === 0 ? undefined : Math.max(0, notes?.lateMs ?? startedAtMs - scheduledAtMs);
}

const linesMax = 100;
/** So many first lines of a run are never dropped. */
export const firstLinesKept = 10;
const logCharsMax = 32_000;
const lineCharsMax = 1_000;
/** The fields of a line are deep in an answer, whose levels are limited. */
const fieldsDepthMax = 8;

/** `log` with the lines of `more`. It keeps the first 10 lines, and as many of the latest as fit into 100 lines and 32,000 characters. */
export function joinLogs(log: KeptLog | undefined, more: KeptLog): KeptLog {
  const lines = [...(log?.lines ?? []), ...more.lines];
  let chars = charsOf(lines);
  let droppedCount = (log?.droppedCount ?? 0) + more.droppedCount;
  while (lines.length > firstLinesKept && (lines.length > linesMax || chars > logCharsMax)) {
    chars -= charsOf(lines.splice(firstLinesKept, 1));
    droppedCount += 1;
  }
  return { lines, droppedCount };
}

/** The characters of messages and fields. */
export function charsOf(lines: readonly KeptLine[]): number {
  let chars = 0;
  for (const { 3: message, 4: fields = "" } of lines) chars += message.length + fields.length;
  return chars;
}

/** A line that a function has logged, cut to its limits and without secrets. `message` and `fields` may be anything. Never throws. */
export function keepLine({
  atMs,
  attempt,
  level,
  message,
  fields,
}: Omit<LogLine, "fields"> & { readonly fields?: unknown }): KeptLine {
  const line = [Math.min(Math.max(0, atMs), instantMsMax), attempt, level] as const;
  try {
    const text = keptText(String(message));
    return fields === undefined ? [...line, text] : [...line, text, fieldsJson(fields)];
  } catch {
    // A getter has thrown, or the fields contain themselves.
    return [...line, typeof message === "string" ? keptText(message) : "", '{"text":"fields that cannot be read"}'];
  }
}

/** The arguments of `context.progress` as a run keeps them. */
export function keptProgress(fraction: number, note: unknown): { readonly fraction: number; readonly note?: string } {
  return note === undefined ? { fraction } : { fraction, note: wellFormed(String(note).slice(0, lineCharsMax)) };
}

function fieldsJson(fields: unknown): string {
  const isObject =
    typeof fields === "object" && fields !== null && !Array.isArray(fields) && !(fields instanceof Error);
  const json = JSON.stringify(isObject ? { ...fields } : { value: fields }, keptMember);
  return fieldsOf(json) === undefined ? JSON.stringify({ text: keptText(json) }) : json;
}

function keptMember(name: string, value: unknown): unknown {
  if (isSecretName(name)) return redactedText;
  if (value instanceof Error) return keptText(`${value.name}: ${value.message}`);
  return typeof value === "string" || typeof value === "bigint" ? keptText(String(value)) : value;
}

function keptText(text: string): string {
  return wellFormed(cutText(redactedInText(text.slice(0, 2 * lineCharsMax)), lineCharsMax));
}

/** The object in `json`; undefined if it is none, or too large or too deep for a line. */
function fieldsOf(json: string, charsMax = lineCharsMax): LogLine["fields"] {
  try {
    const fields: unknown = json.length > charsMax ? undefined : JSON.parse(json);
    checkPayload(fields, "fields");
    return json.startsWith("{") && depthOf(fields) <= fieldsDepthMax ? (fields as LogLine["fields"]) : undefined;
  } catch {
    // It is no JSON, or has a member `__proto__`.
    return undefined;
  }
}

function depthOf(value: unknown): number {
  return typeof value === "object" && value !== null ? 1 + Math.max(0, ...Object.values(value).map(depthOf)) : 0;
}

/** A line as users see it. */
export function viewLine([atMs, attempt, level, message, json = ""]: KeptLine): LogLine {
  const fields = json === "" ? undefined : fieldsOf(json, logCharsMax);
  return { atMs, attempt, level, message, ...(fields !== undefined && { fields }) };
}

/** Whether a value of the log is a line. */
export function isKeptLine(value: unknown): value is KeptLine {
  if (!Array.isArray(value) || value.length > 5) return false;
  const [atMs, attempt, level, message, fields = ""] = value as unknown[];
  const isTimed = isWhole(atMs) && atMs <= instantMsMax && isWhole(attempt);
  return (
    isTimed &&
    lineLevels.includes(level as LogLine["level"]) &&
    typeof message === "string" &&
    typeof fields === "string"
  );
}

/** The number of each level, as in pino; no line has the level `silent`. */
export const logRanks = { trace: 10, debug: 20, info: 30, warn: 40, error: 50, fatal: 60, silent: 100 } as const;

/** The level of a log line. */
export type LogLevel = keyof typeof logRanks;

/** Every `LogLevel`, the lightest first. */
export const logLevels = Object.keys(logRanks) as readonly LogLevel[];
