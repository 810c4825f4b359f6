/** `kron import [file]`: creates the timers of an export, durably, without starting them. */

import type { Outcome } from "../../src/core/applied.ts";
import { encodeDefinition } from "../../src/core/definition.ts";
import { Status } from "../../src/core/outcome.ts";
import { Kind, type LogRecord, timerBefore } from "../../src/core/record.ts";
import { isFixedDelay, isSameRule, nextOccurrence } from "../../src/core/recurrence.ts";
import { missedBefore, type Planning } from "../../src/core/schedule-plan.ts";
import type { State } from "../../src/core/state/state.ts";
import { isOneShot } from "../../src/core/timer-kind.ts";
import type { Recurrences } from "../../src/engine/recurrences.ts";
import type { Progress } from "../../src/ports.ts";
import { systemClock } from "../../src/system/system.ts";
import { answer } from "../answer.ts";
import type { CommandContext, Options } from "../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { counted, printable, shortened } from "../text/printable.ts";
import { linesOf } from "./import-lines.ts";
import { type ImportedTimer, ImportReader } from "./import-parse.ts";
import { readPresent } from "./offline/files-client.ts";
import { EntryWriter, withLockedDirectory } from "./offline/locked-directory.ts";
import { makeRecurrences } from "./recurrences.ts";

type OnConflict = "fail" | "skip" | "replace";

interface Tally {
  created: number;
  replaced: number;
  skipped: number;
  /** The number of due times that differ by the time zone rules of this machine. */
  moved: number;
}

interface Sorted {
  readonly fresh: readonly ImportedTimer[];
  readonly taken: readonly ImportedTimer[];
}

interface ImportParts {
  readonly onConflict: OnConflict;
  readonly recurrences: Recurrences;
  readonly asOfMs: number | undefined;
  readonly tally: Tally;
  readonly progress: Progress;
}

const conflictsShown = 20;
const recordsPerEntryMax = 4_096;
const entryBytesMax = 1024 * 1024;
const recordBytes = 256;

/** Imports the timers, or prints the changes. */
export async function importLines(
  context: CommandContext,
  file: string | undefined,
  { onConflict = "fail", dryRun = false }: Options<never, "dryRun"> & { readonly onConflict?: OnConflict },
): Promise<ExitCodeValue> {
  const recurrences = makeRecurrences();
  const reader = new ImportReader(recurrences);
  for await (const line of linesOf(file ?? "-", context.progress)) reader.take(line);
  reader.finish();
  if (reader.problemCount > 0) return reportProblems(context, reader);
  const tally: Tally = { created: 0, replaced: 0, skipped: 0, moved: 0 };
  const places = await byDirectory(context, reader.timers, dryRun);
  // A conflict in one directory is found before another one is changed.
  if (dryRun || places.size > 1) {
    for (const [dataDir, timers] of places) {
      const sorted = sort(await readPresent({ ...context, dataDir }), timers, onConflict);
      if (dryRun) count(sorted, onConflict, tally);
    }
  }
  for (const [dataDir, timers] of dryRun ? [] : places) {
    await withLockedDirectory({ ...context, dataDir }, async (directory) => {
      const writer = new EntryWriter(directory);
      const sorted = sort(writer.state, timers, onConflict);
      context.progress.begin("writing timers", "timers", sorted.fresh.length + sorted.taken.length);
      try {
        const { asOfMs } = reader;
        await writeTimers(writer, sorted, { onConflict, recurrences, asOfMs, tally, progress: context.progress });
      } catch (error) {
        // Without a database, earlier parts are in the directory already.
        const done = context.dirOfTimer === undefined ? tally.created + tally.replaced : 0;
        const note = `note: up to ${counted(done, "timer")} were imported before this; import again to continue`;
        if (done > 0) context.output.message(note);
        throw error;
      }
    });
  }
  report(context, reader, tally, dryRun);
  return ExitCode.OK;
}

/** The timers by the directory that they belong to. */
async function byDirectory(
  { dataDir, dirOfTimer }: CommandContext,
  timers: readonly ImportedTimer[],
  isRead: boolean,
): Promise<ReadonlyMap<string, readonly ImportedTimer[]>> {
  if (dirOfTimer === undefined) return new Map([[dataDir, timers]]);
  const places = new Map<string, ImportedTimer[]>();
  for (const timer of timers) {
    const place = await dirOfTimer(timer.id, isRead);
    const there = places.get(place);
    if (there === undefined) places.set(place, [timer]);
    else there.push(timer);
  }
  return places;
}

/** Throws a `CommandError` if timers exist already and `--on-conflict` is `fail`. */
function sort(state: State, timers: readonly ImportedTimer[], onConflict: OnConflict): Sorted {
  const taken = timers.filter(({ id }) => isTaken(state, id));
  if (taken.length > 0 && onConflict === "fail") {
    const ids = taken.slice(0, conflictsShown).map(({ id }) => `"${shortened(id, 60)}"`);
    const more = taken.length > ids.length ? ` and ${taken.length - ids.length} more` : "";
    throw new CommandError(
      ExitCode.FAILURE,
      `Expected no timer to exist already, got ${counted(taken.length, "conflict")}: ${ids.join(", ")}${more}; nothing was changed`,
      "Use --on-conflict skip to keep them, or --on-conflict replace to change them",
    );
  }
  return { fresh: timers.filter(({ id }) => !isTaken(state, id)), taken };
}

function count({ fresh, taken }: Sorted, onConflict: OnConflict, tally: Tally): void {
  tally.created += fresh.length;
  tally[onConflict === "replace" ? "replaced" : "skipped"] += taken.length;
}

/** Writes the timers, entry by entry. All records of a timer are in one entry. */
async function writeTimers(
  writer: EntryWriter,
  { fresh, taken }: Sorted,
  { onConflict, recurrences, asOfMs, tally, progress }: ImportParts,
): Promise<void> {
  const { state } = writer;
  const { timers } = state;
  const clock = systemClock();
  const nextPlanning = (): PlanContext => ({ state, recurrences, nowMs: clock.nowMs(), asOfMs });
  let planning = nextPlanning();
  let records: LogRecord[] = [];
  let bytes = 0;
  const flush = async (): Promise<void> => {
    if (records.length > 0)
      for (const outcome of await writer.write([planning.nowMs, ...records])) requireTaken(outcome);
    [planning, records, bytes] = [nextPlanning(), [], 0];
  };
  const add = async (
    plan: TimerPlan | undefined,
    kind: "created" | "replaced",
    payloadBytes: number,
  ): Promise<void> => {
    tally[plan === undefined ? "skipped" : kind] += 1;
    if (plan === undefined) return;
    records.push(...plan.records);
    bytes += plan.records.length * recordBytes + payloadBytes;
    if (plan.isMoved) tally.moved += 1;
    progress.add(1, "timers");
    // A timer has at most three records and a limited payload, so an entry never gets much larger than this.
    if (records.length >= recordsPerEntryMax || bytes >= entryBytesMax) await flush();
  };
  // New ids come first. Their records name shared definitions, which the other changes may remove.
  const isNew = ({ id }: ImportedTimer): boolean => timers.slotOf(id) === undefined;
  const cancelled = fresh.filter((timer) => !isNew(timer));
  for (const timer of fresh.filter(isNew)) await add(planCreation(planning, timer), "created", timer.payloadBytes);
  await flush();
  for (const timer of cancelled) await add(planCreation(planning, timer), "created", timer.payloadBytes);
  for (const timer of taken) {
    const slot = onConflict === "skip" ? undefined : timers.slotOf(timer.id);
    const plan = slot === undefined ? undefined : planReplacement(planning, timer, slot);
    await add(plan, "replaced", timer.payloadBytes);
  }
  await flush();
}

function requireTaken(outcome: Outcome): void {
  if (outcome.kind !== "refused") return;
  const message = `A timer was refused (${outcome.code}): ${outcome.reason}`;
  throw new CommandError(ExitCode.FAILURE, message, "Import again with --on-conflict skip to continue with the others");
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
  const { historyLines, finishedTimers } = reader;
  const outcome = isDryRun ? "would be imported" : "imported";
  const notes = [
    [finishedTimers, "timer", " with nothing left to do (completed, dead, missed, cancelled)"],
    [historyLines, "line", " of history: an import creates only timers, and `kron restore` also restores history"],
  ] as const;
  answer(context, { outcome, ...tally, finishedTimers, historyLines }, () => {
    output.line(`${outcome}: ${tally.created} created, ${tally.replaced} replaced, ${tally.skipped} skipped`);
    for (const [count, what, why] of notes) {
      if (count > 0) output.message(`note: left out ${counted(count, what)}${why}`);
    }
    if (tally.moved > 0) {
      const moved = counted(tally.moved, "due time");
      output.message(`note: ${moved} moved, as this machine has other time zone rules`);
    }
  });
}

// The records that add an imported timer to a state. Its definition and due times stay, but occurrences that have run here do not run again.
// An audit checks that due times follow from the schedule. So the anchor is one period (for cron, one millisecond) before the next due time.

/** The parts that planning needs; `nowMs` is the time of the entry with the records. */
interface PlanContext extends Planning {
  /** Due times after this one were unknown to the export; undefined if it does not say. */
  readonly asOfMs: number | undefined;
}

/** The records for one timer, which belong in one entry. */
interface TimerPlan {
  readonly records: readonly LogRecord[];
  /** Whether the time zone rules of this machine give another due time than the export. */
  readonly isMoved: boolean;
}

interface DueTimes {
  readonly anchorMs: number;
  readonly nextAtMs: number;
  readonly isMoved?: boolean;
}

/** Whether there is a timer with this id that is not cancelled. */
function isTaken({ timers }: State, id: string): boolean {
  const slot = timers.slotOf(id);
  return slot !== undefined && timers.status.get(slot) !== Status.CANCELLED;
}

/** Creates the timer. A known definition is written as its number. */
function planCreation(context: PlanContext, timer: ImportedTimer): TimerPlan {
  const { id, definition, key, payload, isPaused } = timer;
  const { anchorMs, nextAtMs, isMoved = false } = dueTimes(context, timer, 0);
  const held = context.state.timers.slotOf(id) === undefined ? context.state.definitions.numberOf(key) : 0;
  const field = held === 0 ? encodeDefinition(definition) : held;
  const records: LogRecord[] = [[Kind.TIMER_CREATED, id, field, anchorMs, nextAtMs, payload ?? null]];
  if (isPaused) records.push([Kind.TIMER_PAUSED, timerBefore]);
  return { records, isMoved };
}

/** Changes the timer in `slot`, which is not cancelled; undefined if its only occurrence was already handled here. */
function planReplacement(context: PlanContext, timer: ImportedTimer, slot: number): TimerPlan | undefined {
  const { state } = context;
  const { timers } = state;
  const reference = timers.reference(slot);
  const lastMs = timers.lastScheduledAtMs.get(slot);
  const field = encodeDefinition(timer.definition);
  const payload = timer.payload ?? null;
  const records: LogRecord[] = [];
  let status = timers.status.get(slot);
  let isMoved = false;
  if (isSameSchedule(state, timer, slot)) {
    records.push([Kind.TIMER_UPDATED, reference, field, 0, -1, payload]);
  } else {
    const times = dueTimes(context, timer, lastMs);
    if (isOneShot(timer.definition) && times.nextAtMs === lastMs) return undefined;
    isMoved = times.isMoved === true;
    const pending = missedBefore(context, slot, "updated");
    if (pending !== undefined) records.push(pending);
    const hasRun = state.runs.ofSlot(slot).some((run) => !run.isManual);
    const nextAtMs = isFixedDelay(timer.definition) && hasRun ? 0 : times.nextAtMs;
    const another = isOneShot(state.definitionOf(slot)) ? 1 : 0;
    records.push([Kind.TIMER_UPDATED, reference, field, times.anchorMs, nextAtMs, payload, another]);
    if (status !== Status.PAUSED) status = Status.ACTIVE;
  }
  if (timer.isPaused && status === Status.ACTIVE) records.push([Kind.TIMER_PAUSED, reference]);
  if (!timer.isPaused && status === Status.PAUSED) records.push([Kind.TIMER_RESUMED, reference]);
  return { records, isMoved };
}

/** Whether the timer here has the same schedule, so that its due times stay. */
function isSameSchedule(state: State, { definition, anchorMs }: ImportedTimer, slot: number): boolean {
  if (!isSameRule(state.definitionOf(slot), definition)) return false;
  return !isOneShot(definition) || anchorMs === undefined || anchorMs === state.timers.anchorMs.get(slot);
}

/** The next due time from the export, but after `lastMs`, as earlier occurrences were already handled here. */
function dueTimes(context: PlanContext, timer: ImportedTimer, lastMs: number): DueTimes {
  const { nowMs } = context;
  const { definition, anchorMs, nextAtMs: wantedMs } = timer;
  const { schedule } = definition;
  switch (schedule.kind) {
    case "at":
      return { anchorMs: anchorMs ?? nowMs, nextAtMs: anchorMs ?? nowMs };
    case "after": {
      const fromMs = anchorMs ?? (wantedMs === undefined ? nowMs : wantedMs - schedule.afterMs);
      return { anchorMs: fromMs, nextAtMs: fromMs + schedule.afterMs };
    }
    case "every": {
      const { everyMs } = schedule;
      const fromMs = wantedMs === undefined ? Math.max(nowMs, lastMs) : wantedMs - everyMs;
      if (fromMs >= lastMs) return { anchorMs: fromMs, nextAtMs: fromMs + everyMs };
      if (isFixedDelay(definition)) return { anchorMs: lastMs, nextAtMs: lastMs + everyMs };
      const recurrence = context.recurrences.make(timer.id, definition, fromMs);
      return { anchorMs: fromMs, nextAtMs: nextOccurrence(recurrence, lastMs) ?? 0 };
    }
    default:
      return cronTimes(context, timer, lastMs);
  }
}

function cronTimes(context: PlanContext, { id, definition, nextAtMs }: ImportedTimer, lastMs: number): DueTimes {
  const { nowMs, asOfMs } = context;
  const recurrence = context.recurrences.make(id, definition, nowMs);
  if (nextAtMs === undefined) return before(nextOccurrence(recurrence, Math.max(nowMs, lastMs)), nowMs);
  if (nextAtMs <= lastMs) return before(nextOccurrence(recurrence, lastMs), nowMs);
  const foundMs = nextOccurrence(recurrence, nextAtMs - 1);
  // A `@reboot` timer has no next due time.
  if (foundMs === nextAtMs || foundMs === undefined) return before(foundMs, nowMs);
  // The zone rules differ: takes the first occurrence after those that the export knew, by the rules of this machine.
  const seenMs = Math.max(lastMs, Math.min(nextAtMs - 1, asOfMs ?? nextAtMs - 1));
  return { ...before(nextOccurrence(recurrence, seenMs), nowMs), isMoved: true };
}

function before(nextAtMs: number | undefined, atMs: number): DueTimes {
  return nextAtMs === undefined ? { anchorMs: atMs, nextAtMs: 0 } : { anchorMs: nextAtMs - 1, nextAtMs };
}
