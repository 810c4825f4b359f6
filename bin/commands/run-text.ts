/** Runs in words: the same in `kron search`, in histories and in the live view. Payloads are shown without members that may be secrets. */

import { tookText } from "../../src/core/figures.ts";
import { lookupId } from "../../src/core/ids.ts";
import { redacted } from "../../src/core/redact.ts";
import { waitReasons } from "../../src/core/run-notes.ts";
import {
  type ErrorInfo,
  type HistoryEntry,
  type LogLine,
  lateMsMin,
  type ProcessName,
  type RunFacts,
  type SearchItem,
} from "../../src/core/views.ts";
import { jsonText } from "../output.ts";
import { counted, printable, shortened } from "../text/printable.ts";
import type { LabelledText } from "../text/table.ts";
import { reasonText, resultText } from "./timer-text.ts";

const headCharactersMax = 80;
const detailCharactersMax = 120;
const valueCharactersMax = 2_000;

/** The id of an item's timer with its tenant, as commands take it. */
export function scopedIdOf({ tenant, timerId }: SearchItem): string {
  return lookupId(tenant, timerId) ?? "";
}

/** The beginning of a payload as JSON; undefined for none. */
export function payloadHead(payload: unknown, charactersMax = headCharactersMax): string | undefined {
  return payload === undefined ? undefined : shortened(jsonText(redacted(payload)), charactersMax);
}

/** An error in one line. */
export function errorHead({ name, message }: ErrorInfo, charactersMax = detailCharactersMax): string {
  return shortened(`${name}: ${message}`, charactersMax);
}

/** What is worth saying about a finished occurrence in one line; empty if nothing is. */
export function entryDetail(entry: HistoryEntry): string {
  const parts: string[] = [];
  if (entry.isManual) parts.push(byHand(entry));
  if (entry.count > 1) parts.push(`${entry.count} occurrences`);
  if (entry.missedCount > 0) parts.push(`after ${entry.missedCount} missed`);
  if (entry.reason !== undefined) parts.push(reasonText(entry.reason));
  const failure = entry.failures.at(-1);
  if (failure !== undefined) {
    const { outcome, error } = failure;
    parts.push(shortened(`${outcome}: ${error.name}: ${error.message}`, detailCharactersMax));
    if (error.details !== undefined) parts.push(shortened(membersText(error.details), detailCharactersMax));
  }
  const ending = entry.ending ?? failure?.ending;
  if (ending !== undefined) parts.push(ending);
  if (entry.resultNote !== undefined) parts.push(shortened(entry.resultNote, detailCharactersMax));
  if (entry.waitedFor !== undefined) parts.push(lateText(entry));
  return parts.join(", ");
}

/** The same for anything that a search has found. Its error comes first. */
export function itemDetail({ entry, run, error, delayedBy }: SearchItem): string {
  if (error !== undefined) return errorHead(error);
  if (entry !== undefined) return entryDetail(entry);
  return printable(delayedBy ?? progressText(run?.progress) ?? "");
}

/** Everything about an item, as lines with labels. `time` writes an instant. */
export function itemLines(item: SearchItem, time: (ms: number) => string): LabelledText[] {
  const { entry, run, task, tags, error, delayedBy } = item;
  const known = entry ?? run;
  const { startedAtMs, process, workerId, failures = [], log = [], droppedLineCount } = known ?? {};
  const attempts = entry?.attempts ?? run?.attempt ?? 0;
  const lines: readonly (readonly [label: string, text: string | undefined])[] = [
    ["timer:", printable(scopedIdOf(item))],
    ["state:", `${item.outcome ?? item.state}${attempts > 1 ? `, ${attempts} attempts` : ""}`],
    ["error:", error && errorHead(error, valueCharactersMax)],
    ["", error?.details && shortened(membersText(error.details), valueCharactersMax)],
    ["reason:", entry?.reason && reasonText(entry.reason)],
    ["count:", entry !== undefined && entry.count > 1 ? counted(entry.count, "occurrence") : undefined],
    ["delayed:", delayedBy && printable(delayedBy)],
    ["task:", task && printable(task)],
    ["tags:", tags.length === 0 ? undefined : printable(tags.join(", "))],
    ["payload:", payloadHead(item.payload, valueCharactersMax)],
    ["run:", item.runId && `${item.runId}${known?.isManual ? `, ${byHand(known)}` : ""}`],
    ["due:", time(known?.scheduledAtMs ?? item.atMs)],
    ["began:", known?.lateMs === undefined ? undefined : lateText(known)],
    ["running:", run?.state === "running" && startedAtMs !== undefined ? `since ${time(startedAtMs)}` : undefined],
    ["retry:", run?.retryAtMs === undefined ? undefined : time(run.retryAtMs)],
    ["finished:", entry && time(entry.finishedAtMs)],
    ["took:", entry?.durationMs === undefined ? undefined : tookText(entry.durationMs)],
    ["process:", process && processLine(process)],
    ["worker:", workerId && printable(workerId)],
    ["progress:", progressText(known?.progress)],
    ["result:", entry?.result === undefined ? entry?.resultNote : resultText(entry.result, valueCharactersMax)],
    ...failures.map(({ attempt, outcome, endedAtMs, process: own, error: failed }) => {
      const where = own === undefined ? "" : ` in ${processLine(own)}`;
      return [`attempt ${attempt}:`, `${outcome} at ${time(endedAtMs)}${where}: ${errorHead(failed)}`] as const;
    }),
    ...log.map((line, at) => [at === 0 ? "log:" : "", printable(logLineText(line, time))] as const),
    [
      "",
      droppedLineCount === undefined ? undefined : `(${counted(droppedLineCount, "line")} after the first 10 not kept)`,
    ],
  ];
  return lines.flatMap(([label, text]) => (text === undefined ? [] : [[label, text] as const]));
}

/** `2026-11-24 07:00:00 CET warn skipped a line customer="ada"`. It may have control characters. */
export function logLineText({ atMs, level, message, fields }: LogLine, time: (ms: number) => string): string {
  return `${time(atMs)} ${level} ${message} ${membersText(fields ?? {})}`.trimEnd();
}

/** Strings are quoted, so that they stay on one line: `exitCode=2 stderr="…"`. */
function membersText(members: Readonly<Record<string, unknown>>): string {
  return Object.entries(members)
    .map(([name, value]) => `${name}=${jsonText(value)}`)
    .join(" ");
}

function byHand({ startedBy }: RunFacts): string {
  return startedBy === undefined ? "by hand" : `by hand (${printable(startedBy)})`;
}

function lateText({ lateMs = 0, waitedFor }: RunFacts): string {
  if (lateMs < lateMsMin) return "on time";
  return `${tookText(lateMs)} late${waitedFor === undefined ? "" : `: waited for ${waitReasons[waitedFor]}`}`;
}

function processLine({ name, host, pid }: ProcessName): string {
  return printable(`${name} on ${host} (pid ${pid})`);
}

/** `50 %, half of the files`, or as JSON what a worker in another language has sent. */
function progressText(progress: unknown): string | undefined {
  const { fraction, note } = (progress ?? {}) as { readonly fraction?: unknown; readonly note?: unknown };
  if (typeof fraction !== "number") return payloadHead(progress);
  return shortened(`${Math.round(fraction * 100)} %${note === undefined ? "" : `, ${note}`}`, detailCharactersMax);
}
