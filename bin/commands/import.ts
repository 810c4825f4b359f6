/** `kron import [file]`: creates the timers of an export, with the operations that other commands use. */

import { createReadStream } from "node:fs";
import type { Caller } from "../../src/api/operations.ts";
import type { TimerDefinition } from "../../src/core/definition.ts";
import { isKronError, KronError } from "../../src/core/errors.ts";
import { parseExactJson } from "../../src/core/exact-json.ts";
import { parseScopedId, reservedPrefix, scopedId, splitScopedId } from "../../src/core/ids.ts";
import {
  isPlainObject,
  optionError,
  type RawOptions,
  readCount,
  readOptions,
} from "../../src/core/options/option-reader.ts";
import { parseScheduleOptions } from "../../src/core/options/options.ts";
import { nextOccurrence } from "../../src/core/recurrence.ts";
import { refuseRedacted } from "../../src/core/redact.ts";
import { instantMsMax } from "../../src/core/time/instant.ts";
import type { Recurrences } from "../../src/engine/recurrences.ts";
import { nodeDisk } from "../../src/journal/node-disk.ts";
import type { Progress } from "../../src/ports.ts";
import { answer } from "../answer.ts";
import type { CommandContext, Options } from "../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { untaggedPayload } from "../payload-json.ts";
import { counted, printable, shortened } from "../text/printable.ts";
import { exportFormat, statusNames } from "./export.ts";
import { makeRecurrences } from "./recurrences.ts";
import { inGroups, withStore } from "./timer-store.ts";

type OnConflict = "fail" | "skip" | "replace";
type Tally = Record<"created" | "replaced" | "skipped", number>;

const conflictsShown = 20;
/** The most bytes of payloads that wait for the disk at a time. */
const groupBytesMax = 8 * 1024 * 1024;

/** Imports the timers, or prints the changes. */
export async function importLines(
  context: CommandContext,
  file: string | undefined,
  { onConflict = "fail", dryRun = false }: Options<never, "dryRun"> & { readonly onConflict?: OnConflict },
): Promise<ExitCodeValue> {
  const reader = new ImportReader(makeRecurrences());
  for await (const line of linesOf(file ?? "-", context.progress)) reader.take(line);
  reader.finish();
  if (reader.problemCount > 0) return reportProblems(context, reader);
  const tally: Tally = { created: 0, replaced: 0, skipped: 0 };
  try {
    await importInto(context, reader.timers, { onConflict, isDryRun: dryRun }, tally);
  } catch (error) {
    const done = dryRun ? 0 : tally.created + tally.replaced;
    const note = `note: up to ${counted(done, "timer")} were imported before this; continue with --on-conflict skip`;
    if (done > 0) context.output.message(note);
    throw error;
  }
  report(context, reader, tally, dryRun);
  return ExitCode.OK;
}

/** Imports timers into the directory of `context`, and counts them in `tally`. */
function importInto(
  context: CommandContext,
  timers: readonly ImportedTimer[],
  { onConflict, isDryRun }: { readonly onConflict: OnConflict; readonly isDryRun: boolean },
  tally: Tally,
): Promise<Tally> {
  return withStore(context, isDryRun, async (store) => {
    const existing = await store.recorded(new Set(timers.map(({ id }) => id)));
    if (existing.size > 0 && onConflict === "fail") throw conflictError([...existing.keys()]);
    context.progress.begin("writing timers", "timers", timers.length);
    const bytesMax = timers.reduce((most, { payloadBytes }) => Math.max(most, payloadBytes), 1);
    await inGroups(timers, Math.min(store.atOnce, Math.ceil(groupBytesMax / bytesMax)), async (timer) => {
      const exists = existing.has(timer.id);
      const isChanged = !(exists && onConflict === "skip") && (isDryRun || (await write(store.asked, timer, exists)));
      tally[isChanged ? (exists ? "replaced" : "created") : "skipped"] += 1;
      context.progress.add(1, "timers");
    });
    return tally;
  });
}

/** Whether anything has changed. */
async function write(
  asked: Caller,
  { id, options, fromMs, isPaused }: ImportedTimer,
  exists: boolean,
): Promise<boolean> {
  const scheduled = asked.call("timer.schedule", { id, options, isDeclared: true, imported: { fromMs, isPaused } });
  if (!exists) return (await scheduled).action !== "unchanged";
  // Both calls are sent at once, so that the timer does not run between them.
  const status = isPaused ? asked.call("timer.pause", { id }) : asked.call("timer.resume", { id, catchUp: true });
  const [{ action }, { changed }] = await Promise.all([scheduled, status.catch(ignoreEnded)]);
  return action !== "unchanged" || changed;
}

/** A one-shot that has ended here can be neither paused nor resumed. */
function ignoreEnded(error: unknown): { readonly changed: false } {
  if (isKronError(error, "KRON_TIMER_STATE")) return { changed: false };
  throw error;
}

function conflictError(ids: readonly string[]): CommandError {
  const shown = ids.slice(0, conflictsShown).map((id) => `"${shortened(id, 60)}"`);
  const more = ids.length > shown.length ? ` and ${ids.length - shown.length} more` : "";
  return new CommandError(
    ExitCode.FAILURE,
    `Expected no timer to exist already, got ${counted(ids.length, "conflict")}: ${shown.join(", ")}${more}; nothing was changed`,
    "Use --on-conflict skip to keep them, or --on-conflict replace to change them",
  );
}

function reportProblems(context: CommandContext, reader: ImportReader): ExitCodeValue {
  const { output } = context;
  const { problems, problemCount } = reader;
  answer(context, { outcome: "refused", problemCount, problems }, () => {
    for (const { line, message } of problems) output.message(`line ${line}: ${printable(message)}`);
    if (problemCount > problems.length) output.message(`… and ${problemCount - problems.length} more`);
    throw new CommandError(ExitCode.USAGE, `${counted(problemCount, "problem")} in the import, nothing was changed`);
  });
  return ExitCode.USAGE;
}

function report(context: CommandContext, reader: ImportReader, tally: Tally, isDryRun: boolean): void {
  const { output } = context;
  const { historyLines, finishedTimers, moved } = reader;
  const outcome = isDryRun ? "would be imported" : "imported";
  const notes = [
    [finishedTimers, "timer", " with nothing left to do (completed, dead, missed, cancelled)"],
    [historyLines, "line", " of history: an import creates only timers, and `kron restore` also restores history"],
  ] as const;
  answer(context, { outcome, ...tally, moved, finishedTimers, historyLines }, () => {
    output.line(`${outcome}: ${tally.created} created, ${tally.replaced} replaced, ${tally.skipped} skipped`);
    for (const [count, what, why] of notes) {
      if (count > 0) output.message(`note: left out ${counted(count, what)}${why}`);
    }
    if (moved > 0)
      output.message(`note: ${counted(moved, "due time")} moved, as this machine has other time zone rules`);
  });
}

// Reads the lines of an export, with the same checks as for the options of `schedule`. All errors are collected.

/** A timer to be created. */
interface ImportedTimer {
  readonly id: string;
  /** The options of `schedule`. */
  readonly options: RawOptions;
  /** The instant from which its schedule counts, so that its next due time is that of the export; undefined for now. */
  readonly fromMs: number | undefined;
  readonly isPaused: boolean;
  readonly payloadBytes: number;
}

/** An error in a line. */
export interface LineProblem {
  readonly line: number;
  readonly message: string;
}

const problemsKept = 20;

const headNames: ReadonlySet<string> = new Set([
  ...["kind", "version", "format", "source", "asOfEntry", "asOfMs", "exportedAtMs", "timers", "history"],
]);
const timerNames: ReadonlySet<string> = new Set([
  ...["kind", "id", "status", "options", "anchorMs", "nextAtMs", "createdAtMs", "unfinishedRuns", "redacted"],
]);

/** Reads the lines of an export, one after another. */
class ImportReader {
  readonly timers: ImportedTimer[] = [];
  readonly problems: LineProblem[] = [];
  problemCount = 0;
  /** The number of ignored lines of history. */
  historyLines = 0;
  /** The number of timers that had ended, which are not created. */
  finishedTimers = 0;
  /** The number of due times that differ by the time zone rules of this machine. */
  moved = 0;
  /** The time of the last entry in the export; undefined if it is not given. */
  #asOfMs: number | undefined;
  readonly #recurrences: Recurrences;
  readonly #lineOfId = new Map<string, number>();
  #hasHead = false;
  #timersExpected: number | undefined;

  constructor(recurrences: Recurrences) {
    this.#recurrences = recurrences;
  }

  take({ number, text }: NumberedLine): void {
    try {
      this.#take(parseLine(text), number);
    } catch (error) {
      if (!isKronError(error)) throw error;
      this.#addProblem(number, error.hint === undefined ? error.message : `${error.message} (${error.hint})`);
    }
  }

  /** Call it once, after the last line. */
  finish(): void {
    if (!this.#hasHead && this.problemCount === 0) {
      this.#addProblem(1, 'Expected a first line of kind "export", got nothing');
    }
    const expected = this.#timersExpected;
    if (expected === undefined || expected === this.#lineOfId.size || this.problemCount > 0) return;
    this.#addProblem(
      1,
      `Expected ${expected} timers, as this line says, got ${this.#lineOfId.size}: the file is incomplete`,
    );
  }

  #addProblem(line: number, message: string): void {
    this.problemCount += 1;
    if (this.problems.length < problemsKept) this.problems.push({ line, message });
  }

  #take(line: RawOptions, number: number): void {
    const { kind } = line;
    if (!this.#hasHead) {
      this.#hasHead = true;
      if (kind !== "export") throw wrongKind('"export" in the first line', kind);
      this.#takeHead(readOptions(line, "the first line", "", headNames));
    } else if (kind === "timer") this.#takeTimer(readOptions(line, "a timer's line", "", timerNames), number);
    else if (kind === "history") this.historyLines += 1;
    else throw wrongKind('"timer" or "history"', kind);
  }

  #takeHead({ format, timers, asOfMs }: RawOptions): void {
    if (format !== exportFormat) {
      throw new KronError("KRON_OPTION_INVALID", `Expected an export of format ${exportFormat}, got another`, {
        hint: "Use the version of Kron that wrote it, or a later one",
      });
    }
    if (timers !== undefined) this.#timersExpected = readCount(timers, "timers", 0, Number.MAX_SAFE_INTEGER);
    this.#asOfMs = readTime(asOfMs, "asOfMs");
  }

  #takeTimer(line: RawOptions, number: number): void {
    const { status, unfinishedRuns } = line;
    if (!isPlainObject(line.options)) throw optionError("options", "Expected options to be an object");
    const options = { ...line.options, payload: untaggedPayload(line.options.payload) };
    const { tenant, name: exportedName } = splitScopedId(parseScopedId(line.id));
    // An exported `onDead` job is named after a run ID, which this log may yet assign to a run of its own.
    const name = exportedName.startsWith(reservedPrefix) ? `imported:${exportedName}` : exportedName;
    const request = parseScheduleOptions(name, options, (schedule) => this.#recurrences.compile(name, schedule));
    const id = scopedId(tenant, name);
    const { definition, atMs, payloadBytes } = request;
    refuseRedacted(definition.target, "Fill it in, or export with --secrets");
    const before = this.#lineOfId.get(id);
    if (before !== undefined) throw optionError("id", `Expected each timer once, line ${before} has the same id`);
    this.#lineOfId.set(id, number);
    readTime(line.createdAtMs, "createdAtMs");
    if (unfinishedRuns !== undefined) readCount(unfinishedRuns, "unfinishedRuns", 0, Number.MAX_SAFE_INTEGER);
    const anchorMs = readTime(line.anchorMs, "anchorMs");
    const nextAtMs = readTime(line.nextAtMs, "nextAtMs", 1);
    checkTimes(definition, atMs, anchorMs, nextAtMs);
    if (readStatus(status) === "finished") {
      this.finishedTimers += 1;
      return;
    }
    const fromMs = this.#countsFromMs(id, definition, anchorMs, nextAtMs);
    this.timers.push({ id, options, fromMs, isPaused: status === "paused", payloadBytes });
  }

  #countsFromMs(id: string, definition: TimerDefinition, anchorMs?: number, nextAtMs?: number): number | undefined {
    const { schedule } = definition;
    if (schedule.kind === "after" && anchorMs !== undefined) return anchorMs;
    if (nextAtMs === undefined || schedule.kind === "at") return undefined;
    if (schedule.kind !== "cron") return nextAtMs - (schedule.kind === "every" ? schedule.everyMs : schedule.afterMs);
    const foundMs = nextOccurrence(this.#recurrences.make(id, definition, nextAtMs - 1), nextAtMs - 1);
    if (foundMs === nextAtMs) return nextAtMs - 1;
    // A `@reboot` timer has no next due time.
    if (foundMs === undefined) return undefined;
    // The zone rules differ: the timer continues after the occurrences that the export knew.
    this.moved += 1;
    return Math.min(nextAtMs - 1, this.#asOfMs ?? nextAtMs);
  }
}

function parseLine(text: string): RawOptions {
  let value: unknown;
  try {
    value = parseExactJson(text);
  } catch (error) {
    if (error instanceof KronError) throw error;
    throw new KronError("KRON_OPTION_INVALID", `Expected JSON: ${(error as Error).message}`);
  }
  if (isPlainObject(value)) return value;
  throw new KronError("KRON_OPTION_INVALID", "Expected an object of JSON");
}

/** The times must agree with the schedule, and all due times must be instants that the log can store. */
function checkTimes(
  { schedule }: TimerDefinition,
  atMs: number | undefined,
  anchorMs: number | undefined,
  nextAtMs: number | undefined,
): void {
  if (atMs !== undefined && anchorMs !== undefined && anchorMs !== atMs) {
    throw optionError("anchorMs", `Expected anchorMs to be the instant of at, ${atMs}, got ${anchorMs}`);
  }
  const periodMs = schedule.kind === "every" ? schedule.everyMs : schedule.kind === "after" ? schedule.afterMs : 0;
  if (anchorMs !== undefined && anchorMs + periodMs > instantMsMax) {
    throw optionError("anchorMs", `Expected anchorMs to be at most ${instantMsMax - periodMs}, got ${anchorMs}`);
  }
  if (nextAtMs === undefined) return;
  const onceMs = atMs ?? (schedule.kind === "after" && anchorMs !== undefined ? anchorMs + schedule.afterMs : nextAtMs);
  if (onceMs !== nextAtMs) {
    throw optionError("nextAtMs", `Expected nextAtMs to be the one due time, ${onceMs}, got ${nextAtMs}`);
  }
  if (nextAtMs < periodMs) {
    throw optionError("nextAtMs", `Expected nextAtMs to be at least ${periodMs}, got ${nextAtMs}`);
  }
}

/** Milliseconds since 1970. An export writes null for none. */
function readTime(value: unknown, what: string, min = 0): number | undefined {
  return value === undefined || value === null ? undefined : readCount(value, what, min, instantMsMax);
}

function readStatus(value: unknown): "active" | "finished" {
  if (value === undefined || value === "active" || value === "paused") return "active";
  if (statusNames.some(([, name]) => name === value)) return "finished";
  const names = statusNames.map(([, name]) => `"${name}"`).join(", ");
  throw optionError("status", `Expected status to be one of ${names}`);
}

function wrongKind(expected: string, got: unknown): KronError {
  const shown = typeof got === "string" ? `"${got.slice(0, 40)}"` : "none";
  return optionError("kind", `Expected kind to be ${expected}, got ${shown}`);
}

/** The longest line, in bytes: the largest payload fits even if every character is escaped. */
const lineBytesMax = 4 * 1024 * 1024;

const newline = 0x0a;

/** A line and its number, from 1. */
interface NumberedLine {
  readonly number: number;
  readonly text: string;
}

/** The lines of a file, or of standard input for `-`, without blank ones. Throws a `CommandError` if they cannot be read. */
export async function* linesOf(path: string, progress: Progress): AsyncGenerator<NumberedLine> {
  // The size of a pipe or device is unknown.
  progress.begin("reading lines", "bytes", path === "-" ? undefined : nodeDisk.stat(path)?.bytes || undefined);
  const source: AsyncIterable<Buffer> = path === "-" ? process.stdin : createReadStream(path);
  const decoder = new TextDecoder("utf-8", { fatal: true });
  let number = 1;
  let parts: Buffer[] = [];
  let bytes = 0;
  const take = (part: Buffer): void => {
    bytes += part.length;
    if (bytes > lineBytesMax) throw unreadable(number, `it is longer than ${counted(lineBytesMax, "byte")}`);
    parts.push(part);
  };
  const text = (): string => {
    const line = decode(decoder, Buffer.concat(parts), number);
    parts = [];
    bytes = 0;
    return line;
  };
  for await (const chunk of readable(source, path)) {
    progress.add(chunk.length, "bytes");
    let from = 0;
    for (let end = chunk.indexOf(newline); end >= 0; end = chunk.indexOf(newline, from)) {
      take(chunk.subarray(from, end));
      const line = text();
      if (line.trim() !== "") yield { number, text: line };
      number += 1;
      from = end + 1;
    }
    take(chunk.subarray(from));
  }
  const last = text();
  if (last.trim() !== "") yield { number, text: last };
}

async function* readable(source: AsyncIterable<Buffer>, path: string): AsyncGenerator<Buffer> {
  try {
    yield* source;
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === undefined) throw error;
    const exitCode = code === "ENOENT" ? ExitCode.NOT_FOUND : ExitCode.FAILURE;
    throw new CommandError(exitCode, `Cannot read ${printable(path)}: ${message}`);
  }
}

function decode(decoder: InstanceType<typeof TextDecoder>, bytes: Uint8Array, number: number): string {
  try {
    return decoder.decode(bytes);
  } catch {
    // The decoder gives no further reason.
    throw unreadable(number, "it is no UTF-8");
  }
}

function unreadable(number: number, why: string): CommandError {
  return new CommandError(ExitCode.USAGE, `Expected a line of JSON at line ${number}: ${why}; nothing was changed`);
}
