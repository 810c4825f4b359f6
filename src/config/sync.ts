/** Makes the recorded timers match a configuration: read the marks, make a plan, make the changes, write the marks. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { isPlainObject } from "../core/options/option-parser.ts";
import { fingerprint, type Mark, planSync, type RecordedTimer, type SyncStep } from "../core/plan/sync-plan.ts";
import { redactedText } from "../core/views/redact-text.ts";
import { replaceFile } from "../journal/fs/files.ts";
import { nodeDisk } from "../journal/fs/node-disk.ts";
import { codeOf, KronError, messageOf } from "../primitives/errors.ts";
import type { ConfiguredTimer } from "./config-timers.ts";
import type { DeclaredTimerOptions } from "./kron-options.ts";

/** A place with timers that can be read and changed: a runtime in this or another process, or a directory without a runtime. */
export interface TimerStore {
  /** The recorded timers with these ids that are not cancelled. */
  recorded(ids: ReadonlySet<string>): Promise<ReadonlyMap<string, RecordedTimer>>;
  /** Creates, updates and prunes timers, durably. Returns the ids of updated ones. */
  apply(changes: readonly TimerChange[]): Promise<ReadonlySet<string>>;
}

/** One change of a plan. */
export type TimerChange =
  | { readonly kind: "schedule"; readonly timer: ConfiguredTimer; readonly options: DeclaredTimerOptions }
  | { readonly kind: "cancel"; readonly id: string };

/** The input of a sync. */
export interface SyncRequest {
  readonly markStore: MarkStore;
  /** The configuration that declares the timers. */
  readonly source: string;
  readonly timers: readonly ConfiguredTimer[];
  readonly prune: boolean;
  readonly adopt: boolean;
  /** Whether to make only the plan. */
  readonly isDryRun: boolean;
  /** What to do with the other timers if some are refused. */
  readonly onRefused: "stop" | "skip";
}

/** The result; `isDone` is false for a dry run, and if refused timers prevented all changes. */
export interface SyncResult {
  readonly steps: readonly SyncStep[];
  readonly isDone: boolean;
}

/** Makes the plan and carries it out. Rejects with errors of `store`; earlier changes stay. */
export async function syncTimers(request: SyncRequest, store: TimerStore): Promise<SyncResult> {
  const { markStore, source, timers, prune, adopt } = request;
  const all = await markStore.read();
  const marks = all.get(source) ?? new Map<string, Mark>();
  const otherMarks = othersOf(all, source);
  const recorded = await store.recorded(new Set([...timers.map(({ id }) => id), ...marks.keys()]));
  const steps = planSync({ declared: timers, recorded, marks, otherMarks, prune, adopt });
  const isRefused = steps.some(({ kind }) => kind === "refuse");
  if (request.isDryRun || (isRefused && request.onRefused === "stop")) return { steps, isDone: false };
  const changes = changesOf(steps, timers);
  if (changes.length > 0) await keepMarks(markStore, all, withMarks(all, source, pendingMarks(steps, marks)));
  const updated = await store.apply(changes);
  const latest = await markStore.read();
  await keepMarks(markStore, latest, withMarks(latest, source, settledMarks(steps, marks)));
  return { steps: steps.map((step) => afterwards(step, updated)), isDone: true };
}

/** For a timer whose secrets could not be compared, the change itself shows whether it was different. */
function afterwards(step: SyncStep, updated: ReadonlySet<string>): SyncStep {
  if (step.kind !== "unchanged" || !step.isUnsure) return step;
  if (!updated.has(step.id)) return { ...step, isUnsure: false };
  const { id, declared, adopts } = step;
  const changes = [{ option: "secrets", before: redactedText, after: redactedText }];
  return { kind: "update", id, declared, adopts, changes };
}

function changesOf(steps: readonly SyncStep[], timers: readonly ConfiguredTimer[]): TimerChange[] {
  const byId = new Map(timers.map((timer) => [timer.id, timer]));
  return steps.flatMap((step): TimerChange[] => {
    if (step.kind === "prune") return [{ kind: "cancel", id: step.id }];
    const isScheduled =
      step.kind === "create" || step.kind === "update" || (step.kind === "unchanged" && step.isUnsure);
    const timer = isScheduled ? byId.get(step.id) : undefined;
    return timer === undefined ? [] : [{ kind: "schedule", timer, options: timer.options }];
  });
}

function othersOf(all: Marks, source: string): ReadonlyMap<string, string> {
  return new Map(
    [...all].filter(([name]) => name !== source).flatMap(([name, ids]) => [...ids.keys()].map((id) => [id, name])),
  );
}

/** The marks that may be true if the changes are interrupted. */
function pendingMarks(steps: readonly SyncStep[], before: ReadonlyMap<string, Mark>): Map<string, Mark> {
  const marks = new Map(before);
  for (const step of steps) {
    if (step.kind !== "create" && step.kind !== "update") continue;
    const pending = fingerprint(step.declared.definition, step.declared.atMs);
    marks.set(step.id, { ...before.get(step.id), pending });
  }
  return marks;
}

/** The marks after the changes. Timers that somebody else has changed are no longer marked. */
function settledMarks(steps: readonly SyncStep[], before: ReadonlyMap<string, Mark>): Map<string, Mark> {
  const marks = new Map<string, Mark>();
  for (const step of steps) {
    const mark = before.get(step.id);
    if ("declared" in step) marks.set(step.id, { settled: fingerprint(step.declared.definition, step.declared.atMs) });
    else if (step.kind === "keep" && step.why === "not-asked" && mark !== undefined) marks.set(step.id, mark);
  }
  return marks;
}

/** All marks, with those of `source` replaced. A timer is marked by one source only. */
function withMarks(all: Marks, source: string, own: ReadonlyMap<string, Mark>): Marks {
  const marks = new Map([...all].map(([name, ids]) => [name, new Map([...ids].filter(([id]) => !own.has(id)))]));
  marks.set(source, new Map(own));
  return new Map([...marks].filter(([, ids]) => ids.size > 0));
}

async function keepMarks(markStore: MarkStore, before: Marks, after: Marks): Promise<void> {
  if (textOf(before) !== textOf(after)) await markStore.write(after);
}

function textOf(marks: Marks): string {
  return JSON.stringify([...marks].map(([source, ids]) => [source, [...ids]]));
}

// Records which timers each configuration or crontab has declared, in `kron.declared.json` in the data directory. So
// pruning removes only timers that were declared before. The fingerprints of such a timer are its mark.
//
//     { "version": 1, "sources": { "/etc/kron.config.mjs": { "backup": { "settled": "872d…" } } } }
//
// The file is not part of the journal. It is written and synced before timers are changed (`pending`), and again
// afterwards (`settled`). After a crash it may name too many timers. A mark counts only if its fingerprint is that of
// the recorded timer. Without the file, as in a restored backup, nothing is pruned until the next sync has written it.
// Two syncs at the same moment may lose marks of one of them, never timers.

/** Marks of all sources: by source, then by timer. */
export type Marks = ReadonlyMap<string, ReadonlyMap<string, Mark>>;

/** Where marks are stored: in that file, or with the same content in the database of a store. */
export interface MarkStore {
  read(): Promise<Marks>;
  /** Replaces the marks, durably. */
  write(marks: Marks): Promise<void>;
}

/** The name of the file. */
export const marksName = "kron.declared.json";

const version = 1;

/** The marks of a data directory; none where there is no file. Throws `KRON_DIR_UNUSABLE` for one that cannot be read. */
export function readMarks(dataDir: string): Marks {
  const path = join(dataDir, marksName);
  try {
    return parseMarks(readFileSync(path, "utf8"));
  } catch (cause) {
    if (codeOf(cause) === "ENOENT") return new Map();
    throw new KronError("KRON_DIR_UNUSABLE", `Expected to read ${path}: ${messageOf(cause)}`, {
      cause,
      hint: "Remove the file: timers stay as they are, and are pruned again once the next sync has written it",
    });
  }
}

/** The marks in a data directory. */
export function fileMarks(dataDir: string): MarkStore {
  return {
    read: async () => readMarks(dataDir),
    write: async (marks) => replaceFile(nodeDisk, join(dataDir, marksName), Buffer.from(formatMarks(marks))),
  };
}

/** Serializes marks as JSON. */
export function formatMarks(marks: Marks): string {
  const sources = Object.fromEntries([...marks].map(([source, timers]) => [source, Object.fromEntries(timers)]));
  return `${JSON.stringify({ version, sources }, undefined, 1)}\n`;
}

/** Reverses `formatMarks`; undefined means that there are none. Throws if `text` is malformed. */
export function parseMarks(text: string | undefined): Marks {
  if (text === undefined) return new Map();
  const value: unknown = JSON.parse(text);
  if (!isPlainObject(value) || value.version !== version || !isPlainObject(value.sources)) {
    throw new TypeError(`Expected version ${version} of the file`);
  }
  const marks = new Map<string, ReadonlyMap<string, Mark>>();
  for (const [source, timers] of Object.entries(value.sources)) {
    if (!isPlainObject(timers)) throw new TypeError("Expected the timers of a source");
    marks.set(source, new Map(Object.entries(timers).map(([id, mark]) => [id, parseMark(mark)])));
  }
  return marks;
}

function parseMark(value: unknown): Mark {
  const { settled, pending } = isPlainObject(value) ? value : { settled: 0 };
  for (const one of [settled, pending]) {
    if (one !== undefined && typeof one !== "string") throw new TypeError("Expected fingerprints");
  }
  return { ...(typeof settled === "string" && { settled }), ...(typeof pending === "string" && { pending }) };
}
