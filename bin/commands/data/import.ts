/** `kron import [file]`: recreates the timers in an export through the regular API operations. */

import { createReadStream } from "node:fs";
import { type ImportedTimer, ImportReader, type NumberedLine } from "../../../src/admin/import.ts";
import { inGroups } from "../../../src/admin/timer-store.ts";
import type { Caller } from "../../../src/api/contract/operations.ts";
import { nodeDisk } from "../../../src/journal/fs/node-disk.ts";
import type { Progress } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { counted } from "../../../src/text/format.ts";
import { makeRecurrences } from "../../connect/recurrences.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { answer } from "../../format/print-result.ts";
import { printable, shortened } from "../../format/printable.ts";
import { withTimerStore } from "../config/timer-store.ts";

type OnConflict = "fail" | "skip" | "replace";
type Tally = Record<"created" | "replaced" | "skipped", number>;

const conflictsShown = 20;
/** Limits the payload bytes that are waiting to be written at any one time. */
const groupBytesMax = 8 * 1024 * 1024;

/** Imports the timers, or only reports what would change with `--dry-run`. */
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
    const note = `note: up to ${counted(done, "timer")} may already be imported; rerun with --on-conflict skip to continue`;
    if (done > 0) context.output.message(note);
    throw error;
  }
  report(context, reader, tally, dryRun);
  return ExitCode.OK;
}

/** Writes the timers, updating `tally` as it goes so that the counts survive a failure. */
function importInto(
  context: CommandContext,
  timers: readonly ImportedTimer[],
  { onConflict, isDryRun }: { readonly onConflict: OnConflict; readonly isDryRun: boolean },
  tally: Tally,
): Promise<Tally> {
  return withTimerStore(context, isDryRun, async (store) => {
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

/** Creates or replaces one timer, and resolves to whether anything changed. */
async function write(
  asked: Caller,
  { id, options, fromMs, isPaused }: ImportedTimer,
  exists: boolean,
): Promise<boolean> {
  const scheduled = asked.call("timer.schedule", { id, options, isDeclared: true, imported: { fromMs, isPaused } });
  if (!exists) return (await scheduled).action !== "unchanged";
  // Send both calls together, so that the timer can't fire between them.
  const status = isPaused ? asked.call("timer.pause", { id }) : asked.call("timer.resume", { id, catchUp: true });
  const [{ action }, { changed }] = await Promise.all([scheduled, status.catch(ignoreEnded)]);
  return action !== "unchanged" || changed;
}

/** A job that has already finished here can't be paused or resumed. */
function ignoreEnded(error: unknown): { readonly changed: false } {
  if (isKronError(error, "KRON_TIMER_STATE")) return { changed: false };
  throw error;
}

function conflictError(ids: readonly string[]): CommandError {
  const shown = ids.slice(0, conflictsShown).map((id) => `"${shortened(id, 60)}"`);
  const more = ids.length > shown.length ? ` and ${ids.length - shown.length} more` : "";
  return new CommandError(
    ExitCode.FAILURE,
    `${counted(ids.length, "timer")} already ${ids.length === 1 ? "exists" : "exist"}: ${shown.join(", ")}${more}; nothing was changed`,
    "Use --on-conflict skip to keep existing timers, or --on-conflict replace to overwrite them",
  );
}

function reportProblems(context: CommandContext, reader: ImportReader): ExitCodeValue {
  const { output } = context;
  const { problems, problemCount } = reader;
  answer(context, { outcome: "refused", problemCount, problems }, () => {
    for (const { line, message } of problems) output.message(`line ${line}: ${printable(message)}`);
    if (problemCount > problems.length) output.message(`… and ${problemCount - problems.length} more`);
    throw new CommandError(ExitCode.USAGE, `${counted(problemCount, "problem")} in the import; nothing was changed`);
  });
  return ExitCode.USAGE;
}

function report(context: CommandContext, reader: ImportReader, tally: Tally, isDryRun: boolean): void {
  const { output } = context;
  const { historyLines, finishedTimers, moved } = reader;
  const outcome = isDryRun ? "would be imported" : "imported";
  const notes = [
    [finishedTimers, "timer", " that had already finished (completed, dead, missed, or cancelled)"],
    [historyLines, "line", " of history; to restore history too, use `kron backup` and `kron restore`"],
  ] as const;
  answer(context, { outcome, ...tally, moved, finishedTimers, historyLines }, () => {
    output.line(`${outcome}: ${tally.created} created, ${tally.replaced} replaced, ${tally.skipped} skipped`);
    for (const [count, what, why] of notes) {
      if (count > 0) output.message(`note: ignored ${counted(count, what)}${why}`);
    }
    if (moved > 0)
      output.message(`note: ${counted(moved, "due time")} changed, because this machine has different time zone rules`);
  });
}

/** Large enough for the biggest payload, even if every character is escaped. */
const lineBytesMax = 4 * 1024 * 1024;

const newline = 0x0a;

/** Yields the nonblank lines of a file, or of standard input for `-`. Throws a `CommandError` if they can't be read. */
export async function* linesOf(path: string, progress: Progress): AsyncGenerator<NumberedLine> {
  // Pipes and devices have no known size.
  progress.begin("reading lines", "bytes", path === "-" ? undefined : nodeDisk.stat(path)?.bytes || undefined);
  const source: AsyncIterable<Buffer> = path === "-" ? process.stdin : createReadStream(path);
  const decoder = new TextDecoder("utf-8", { fatal: true });
  let number = 1;
  let parts: Buffer[] = [];
  let bytes = 0;
  const take = (part: Buffer): void => {
    bytes += part.length;
    if (bytes > lineBytesMax) throw unreadable(number, `is too long (limit: ${counted(lineBytesMax, "byte")})`);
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
    // The decoder's error has no useful detail.
    throw unreadable(number, "isn't valid UTF-8");
  }
}

function unreadable(number: number, why: string): CommandError {
  return new CommandError(ExitCode.USAGE, `Line ${number} ${why}; nothing was changed`);
}
