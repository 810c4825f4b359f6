/** Parses an item's line, validating it the same way `schedule` does. */

import type { InputOf } from "../../contract/operations.ts";
import { parseInput } from "../../contract/params.ts";
import { parseScopedId, scopedId, splitScopedId, type Tenant } from "../../core/model/ids.ts";
import { isZoned } from "../../core/model/items/definition.ts";
import { dependencyFields, dependentFields } from "../../core/model/items/dependent.ts";
import type { ImportedState } from "../../core/model/items/imported-state.ts";
import type { ItemDefinition } from "../../core/model/items/item-definition.ts";
import { isUnfinished } from "../../core/model/runs/children.ts";
import { toImportRecords } from "../../core/model/runs/exported-run.ts";
import { parseLedger } from "../../core/model/runs/parse-ledger.ts";
import { decodeMetadata } from "../../core/model/runs/stored-metadata.ts";
import type { ParsedDependsOn } from "../../core/options/depends-on.ts";
import { optionError, parseBoolean, parseInteger, validateOptions } from "../../core/options/option-parser.ts";
import { parseScheduleOptions } from "../../core/options/options.ts";
import { isOneShot, nextOccurrence } from "../../core/plan/recurrence.ts";
import { maxInstantMs } from "../../core/time/instant.ts";
import { rejectRedacted } from "../../core/views/redact.ts";
import { dependencyIdsOf, parseImportedDependsOn } from "../../engine/commands/registration.ts";
import type { Recurrences } from "../../engine/scheduling/recurrences.ts";
import { isPlainObject, type RawOptions } from "../../primitives/guards.ts";
import { statusNames } from "../export/export-format.ts";
import type { StoredLine } from "./imported-history.ts";
import { importedNameOf } from "./imported-id.ts";
import { replacementOf, validateState } from "./item-state.ts";
import { optionsOf, parseTime } from "./line-fields.ts";

/** What an import keeps in memory about an item. See `ImportParser.scheduleInputOf` for the rest. */
export interface ImportedItem {
  readonly id: string;
  readonly line: StoredLine;
  readonly isJob: boolean;
  readonly isPaused: boolean;
  readonly isFinished: boolean;
  readonly createdAtMs: number | undefined;
  readonly finishedAtMs: number;
  /** Whether it has a state that only a new item can be given. */
  readonly hasProgress: boolean;
  /** The unfinished children and dependencies that it's waiting for. */
  readonly awaitedIds: readonly string[];
  /** All but its state, which may be large. */
  readonly imported: Omit<ImportedInput, "state">;
  readonly payloadBytes: number;
}

type ImportedInput = NonNullable<InputOf<"timer.schedule">["imported"]>;
type ImportedProgress = Pick<ImportedInput, "runs" | "signals"> | undefined;

const timerFields: ReadonlySet<string> = new Set([
  ...["kind", "id", "status", "options", "anchorMs", "nextAtMs", "createdAtMs", "unfinishedRuns", "redacted"],
  ...["runCount", "requestedAtMs", "isScheduled", "state"],
  // Formats 1 and 2 have these instead of `state`.
  ...["waitingAtMs", "dependsOn", "runs", "signals"],
]);

const noIds: readonly string[] = [];

/** A valid line. Without `timer`, it's for one that has finished, and only describes its history lines. */
export interface ParsedItem {
  readonly id: string;
  readonly definition: ItemDefinition;
  readonly item: Omit<ImportedItem, "line"> | undefined;
}

/** Parses one export's items, in order. */
export class ItemParser {
  /** Items whose next due time differs under this machine's time zone rules. */
  rescheduled = 0;
  readonly #recurrences: Recurrences;
  readonly #format: number;
  /** The time of the last log entry that the export reflects, if known. */
  readonly #asOfMs: number | undefined;
  readonly #lineOfId = new Map<string, number>();
  readonly #unfinishedJobIds = new Set<string>();

  constructor(recurrences: Recurrences, format: number, asOfMs: number | undefined) {
    this.#recurrences = recurrences;
    this.#format = format;
    this.#asOfMs = asOfMs;
  }

  get count(): number {
    return this.#lineOfId.size;
  }

  /** Throws a `KronError` if the line is invalid. `length` is that of its text. */
  parse(fields: RawOptions, number: number, length: number): ParsedItem {
    const line = validateOptions(fields, "a timer's line", "", timerFields);
    const { status, unfinishedRuns } = line;
    const { tenant, name: exportedName } = splitScopedId(parseScopedId(line.id));
    const name = importedNameOf(exportedName);

    const request = parseScheduleOptions(name, optionsOf(line), (schedule) =>
      this.#recurrences.compileStored(name, schedule),
    );
    const id = scopedId(tenant, name);
    const { definition, atMs } = request;
    const isJob = isOneShot(definition);
    rejectRedacted(definition.target, "Fill it in, or export with --secrets");

    const firstLine = this.#lineOfId.get(id);
    if (firstLine !== undefined) throw optionError("id", `Duplicate timer ID (first used on line ${firstLine})`);
    this.#lineOfId.set(id, number);

    const createdAtMs = parseTime(line.createdAtMs, "createdAtMs");
    if (unfinishedRuns !== undefined) parseInteger(unfinishedRuns, "unfinishedRuns", 0, Number.MAX_SAFE_INTEGER);
    const anchorMs = parseTime(line.anchorMs, "anchorMs");
    const nextAtMs = parseTime(line.nextAtMs, "nextAtMs", 1);
    checkTimes(definition, atMs, anchorMs, nextAtMs);
    const runCount = parseInteger(line.runCount ?? 0, "runCount", 0, definition.times ?? 0);
    const isScheduled = parseBoolean(line.isScheduled ?? false, "isScheduled");

    const isFinished = parseStatus(status) === "finished";
    if (isFinished && line.state === undefined) return { id, definition, item: undefined };

    if (line.state !== undefined && (line.runs ?? line.signals ?? line.waitingAtMs ?? line.dependsOn) !== undefined)
      throw optionError("state", "A line that has a state can't have runs, signals, waitingAtMs, or dependsOn");
    const state = line.state === undefined ? undefined : validateState(line, definition);
    const dependsOn = this.#parseDependencies(line.dependsOn, tenant, definition);
    if (isJob && !isFinished) this.#unfinishedJobIds.add(id);

    const progress = parseProgress(this.#format === 1 ? withLedgers(line) : line, definition, nextAtMs);
    const waitingAtMs = parseWaitingTimes(line.waitingAtMs, definition, nextAtMs);
    const isPaused = status === "paused";
    const imported = {
      fromMs: this.#scheduleOriginMs(id, definition, anchorMs, nextAtMs),
      requestedAtMs: isJob ? parseTime(line.requestedAtMs, "requestedAtMs") : undefined,
      ...{ isPaused, runCount, isScheduled, ...progress },
      ...(waitingAtMs && { waitingAtMs }),
      ...(dependsOn && { dependsOn: { ...dependsOn } }),
    };

    const item = {
      ...{ id, isJob, isPaused, isFinished, createdAtMs, imported },
      finishedAtMs: state?.numbers.lastFinishedAtMs ?? 0,
      hasProgress: state !== undefined && replacementOf(state, definition) === undefined,
      awaitedIds: state === undefined ? dependencyIdsOf({ id, dependsOn }) : awaitedIdsOf(state),
      payloadBytes: (progress ?? state?.runs ?? state?.ledger) === undefined ? (request.payload?.length ?? 0) : length,
    };
    return { id, definition, item };
  }

  #parseDependencies(value: unknown, tenant: Tenant, definition: ItemDefinition): ParsedDependsOn | undefined {
    if (value === undefined) return undefined;

    const { jobs: exportedNames, on } = parseImportedDependsOn(value, definition);
    const jobs = exportedNames.map(importedNameOf);
    const unknown = jobs.find((name) => !this.#unfinishedJobIds.has(scopedId(tenant, name)));
    if (unknown === undefined) return { jobs, on };

    throw optionError("dependsOn", `Expected dependency "${unknown}" to be an unfinished job on an earlier line`);
  }

  #scheduleOriginMs(id: string, definition: ItemDefinition, anchorMs?: number, nextAtMs?: number): number | undefined {
    const { schedule } = definition;
    if (schedule.kind === "after" && anchorMs !== undefined) return anchorMs;
    if (nextAtMs === undefined || schedule.kind === "at") return undefined;
    if (!isZoned(schedule)) return nextAtMs - periodMsOf(schedule);

    const computedMs = nextOccurrence(this.#recurrences.create(id, definition, nextAtMs - 1), nextAtMs - 1);
    if (computedMs === nextAtMs) return nextAtMs - 1;
    // A `@reboot` timer has no next due time.
    if (computedMs === undefined) return undefined;

    // The time zone rules differ here, so resume after the last occurrence that the export accounts for.
    this.rescheduled += 1;
    return Math.min(nextAtMs - 1, this.#asOfMs ?? nextAtMs);
  }
}

function awaitedIdsOf({ dependencies: dependent, runs = [] }: ImportedState): readonly string[] {
  const { phase, dependencies = [] } = { ...(dependent && dependentFields(dependent)) };
  const childIds = runs.flatMap(({ metadata }) => {
    const { prefix = "", outcomes = [] } = decodeMetadata(metadata).children ?? {};
    return outcomes.flatMap((outcome, index) => (isUnfinished(outcome) ? prefix + index : []));
  });

  const ids =
    phase === "blocked" ? childIds.concat(dependencies.map((dependency) => dependencyFields(dependency).id)) : childIds;
  return ids.length > 0 ? ids : noIds;
}

/** Checks that the timestamps are consistent with the schedule, and that every due time fits in the log's range. */
function checkTimes(
  { schedule }: ItemDefinition,
  atMs: number | undefined,
  anchorMs: number | undefined,
  nextAtMs: number | undefined,
): void {
  if (atMs !== undefined && anchorMs !== undefined && anchorMs !== atMs) {
    throw optionError("anchorMs", `Expected anchorMs to equal at (${atMs}), got ${anchorMs}`);
  }

  const periodMs = periodMsOf(schedule);
  if (anchorMs !== undefined && anchorMs + periodMs > maxInstantMs) {
    throw optionError("anchorMs", `Expected anchorMs to be at most ${maxInstantMs - periodMs}, got ${anchorMs}`);
  }

  if (nextAtMs === undefined) return;
  const onceMs = atMs ?? (schedule.kind === "after" && anchorMs !== undefined ? anchorMs + schedule.afterMs : nextAtMs);
  if (onceMs !== nextAtMs) {
    throw optionError("nextAtMs", `Expected nextAtMs to equal the job's due time (${onceMs}), got ${nextAtMs}`);
  }
  if (nextAtMs < periodMs) {
    throw optionError("nextAtMs", `Expected nextAtMs to be at least ${periodMs}, got ${nextAtMs}`);
  }
}

function parseProgress(line: RawOptions, definition: ItemDefinition, nextAtMs: number | undefined): ImportedProgress {
  if (line.runs === undefined && line.signals === undefined) return undefined;

  const imported = { isPaused: false, runs: line.runs, signals: line.signals };
  const { runs = [], signals } = parseInput("timer.schedule", { id: "", options: {}, imported }).imported ?? {};
  const isJob = isOneShot(definition);
  if (signals !== undefined) {
    if (!isJob || runs.length > 0) throw optionError("signals", "Expected signals to be on a job that has no run");
    parseLedger(signals);
    return { signals };
  }

  toImportRecords(runs, isJob);
  if (!isJob)
    parseWaitingTimes(
      runs.map((run) => run.scheduledAtMs).sort((a, b) => a - b),
      definition,
      nextAtMs,
    );
  return { runs };
}

/** Format 1 called a run's ledger its checkpoint. */
function withLedgers(line: RawOptions): RawOptions {
  if (!Array.isArray(line.runs) || !line.runs.every(isPlainObject)) return line;
  return { ...line, runs: line.runs.map(({ checkpoint, ...run }) => ({ ...run, ledger: checkpoint })) };
}

/** The times must increase, and come before the item's next due time. */
function parseWaitingTimes(value: unknown, definition: ItemDefinition, nextAtMs = maxInstantMs): number[] | undefined {
  if (value === undefined) return undefined;
  if (!Array.isArray(value) || isOneShot(definition))
    throw optionError("waitingAtMs", "Expected waitingAtMs to be an array, on a recurring timer");

  const times: number[] = [];
  for (const each of value) times.push(parseInteger(each, "waitingAtMs", (times.at(-1) ?? 0) + 1, nextAtMs - 1));
  return times;
}

/** Returns the schedule's interval or delay, or 0 if it has neither. */
function periodMsOf(schedule: ItemDefinition["schedule"]): number {
  if (schedule.kind === "every") return schedule.everyMs;
  return schedule.kind === "after" ? schedule.afterMs : 0;
}

function parseStatus(value: unknown): "active" | "finished" {
  if (value === undefined || value === "active" || value === "paused") return "active";
  if (statusNames.some(([, name]) => name === value)) return "finished";
  const names = statusNames.map(([, name]) => `"${name}"`).join(", ");
  throw optionError("status", `Expected status to be one of ${names}`);
}
