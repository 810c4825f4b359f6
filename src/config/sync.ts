/** Reconciles the stored timers with a config file: read the marks, plan, apply the changes, and write the marks back. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { isPlainObject } from "../core/options/option-parser.ts";
import { fingerprint, type Mark, planSync, type StoredTimer, type SyncStep } from "../core/plan/sync-plan.ts";
import { redactedPlaceholder } from "../core/views/redact-text.ts";
import { replaceFile } from "../journal/fs/files.ts";
import { nodeDisk } from "../journal/fs/node-disk.ts";
import { codeOf, KronError, messageOf } from "../primitives/errors.ts";
import type { ConfiguredTimer } from "./config-timers.ts";
import type { DeclaredTimerOptions } from "./kron-options.ts";

/** Somewhere timers can be read and changed: a runtime in this or another process, or an offline data directory. */
export interface TimerStore {
  /** Returns the stored timers with these IDs, excluding cancelled ones. */
  recorded(ids: ReadonlySet<string>): Promise<ReadonlyMap<string, StoredTimer>>;
  /** Durably creates, updates, and prunes timers. Returns the IDs of the ones it updated. */
  apply(changes: readonly SyncChange[]): Promise<ReadonlySet<string>>;
}

/** One change in a sync plan. */
export type SyncChange =
  | { readonly kind: "schedule"; readonly timer: ConfiguredTimer; readonly options: DeclaredTimerOptions }
  | { readonly kind: "cancel"; readonly id: string };

/** The input to `syncTimers`. */
export interface SyncRequest {
  readonly markStore: MarkStore;
  /** Identifies the config that declares the timers. */
  readonly source: string;
  readonly timers: readonly ConfiguredTimer[];
  readonly prune: boolean;
  readonly adopt: boolean;
  /** Plan only, without changing anything. */
  readonly isDryRun: boolean;
  /** What to do with the remaining timers if some are rejected. */
  readonly onRejected: "stop" | "skip";
}

/** `isDone` is false for a dry run, or if rejected timers prevented any changes. */
export interface SyncResult {
  readonly steps: readonly SyncStep[];
  readonly isDone: boolean;
}

/** Plans and executes a sync. If `store` fails, this rejects, and the changes made so far stay in place. */
export async function syncTimers(request: SyncRequest, store: TimerStore): Promise<SyncResult> {
  const { markStore, source, timers, prune, adopt } = request;
  const all = await markStore.read();
  const marks = all.get(source) ?? new Map<string, Mark>();
  const otherMarks = sourcesOfOtherTimers(all, source);
  const recorded = await store.recorded(new Set([...timers.map(({ id }) => id), ...marks.keys()]));
  const steps = planSync({ declared: timers, recorded, marks, otherMarks, prune, adopt });
  const hasRejections = steps.some(({ kind }) => kind === "reject");
  if (request.isDryRun || (hasRejections && request.onRejected === "stop")) return { steps, isDone: false };
  const changes = changesOf(steps, timers);
  if (changes.length > 0) await writeMarksIfChanged(markStore, all, withMarks(all, source, pendingMarks(steps, marks)));
  const updated = await store.apply(changes);
  const latest = await markStore.read();
  await writeMarksIfChanged(markStore, latest, withMarks(latest, source, settledMarks(steps, marks)));
  return { steps: steps.map((step) => resolveUnsureStep(step, updated)), isDone: true };
}

/** If a timer's secrets couldn't be compared up front, the result of the update reveals whether they differed. */
function resolveUnsureStep(step: SyncStep, updated: ReadonlySet<string>): SyncStep {
  if (step.kind !== "unchanged" || !step.isUncertain) return step;
  if (!updated.has(step.id)) return { ...step, isUncertain: false };
  const { id, declared, adopts } = step;
  const changes = [{ option: "secrets", before: redactedPlaceholder, after: redactedPlaceholder }];
  return { kind: "update", id, declared, adopts, changes };
}

function changesOf(steps: readonly SyncStep[], timers: readonly ConfiguredTimer[]): SyncChange[] {
  const byId = new Map(timers.map((timer) => [timer.id, timer]));
  return steps.flatMap((step): SyncChange[] => {
    if (step.kind === "prune") return [{ kind: "cancel", id: step.id }];
    const isScheduled =
      step.kind === "create" || step.kind === "update" || (step.kind === "unchanged" && step.isUncertain);
    const timer = isScheduled ? byId.get(step.id) : undefined;
    return timer === undefined ? [] : [{ kind: "schedule", timer, options: timer.options }];
  });
}

function sourcesOfOtherTimers(all: Marks, source: string): ReadonlyMap<string, string> {
  return new Map(
    [...all].filter(([name]) => name !== source).flatMap(([name, ids]) => [...ids.keys()].map((id) => [id, name])),
  );
}

/** Returns marks that stay valid even if the sync is interrupted partway. */
function pendingMarks(steps: readonly SyncStep[], before: ReadonlyMap<string, Mark>): Map<string, Mark> {
  const marks = new Map(before);
  for (const step of steps) {
    if (step.kind !== "create" && step.kind !== "update") continue;
    const pending = fingerprint(step.declared.definition, step.declared.atMs);
    marks.set(step.id, { ...before.get(step.id), pending });
  }
  return marks;
}

/** Returns the marks after a completed sync. Timers that someone else has changed lose their mark. */
function settledMarks(steps: readonly SyncStep[], before: ReadonlyMap<string, Mark>): Map<string, Mark> {
  const marks = new Map<string, Mark>();
  for (const step of steps) {
    const mark = before.get(step.id);
    if ("declared" in step) marks.set(step.id, { settled: fingerprint(step.declared.definition, step.declared.atMs) });
    else if (step.kind === "keep" && step.reason === "prune-disabled" && mark !== undefined) marks.set(step.id, mark);
  }
  return marks;
}

/** Replaces the marks for `source`. A timer can only be marked by one source. */
function withMarks(all: Marks, source: string, sourceMarks: ReadonlyMap<string, Mark>): Marks {
  const marks = new Map(
    [...all].map(([name, ids]) => [name, new Map([...ids].filter(([id]) => !sourceMarks.has(id)))]),
  );
  marks.set(source, new Map(sourceMarks));
  return new Map([...marks].filter(([, ids]) => ids.size > 0));
}

async function writeMarksIfChanged(markStore: MarkStore, before: Marks, after: Marks): Promise<void> {
  if (marksKey(before) !== marksKey(after)) await markStore.write(after);
}

function marksKey(marks: Marks): string {
  return JSON.stringify([...marks].map(([source, ids]) => [source, [...ids]]));
}

// `kron.declared.json`, in the data directory, tracks which timers each config file or crontab has declared, so that pruning only removes
// timers that were previously declared. A timer's fingerprints in this file are its "mark".
//
//     { "version": 1, "sources": { "/etc/kron.config.mjs": { "backup": { "settled": "872d…" } } } }
//
// The file isn't part of the journal. It's written and synced before timers change (`pending`), and again afterward (`settled`). After a
// crash it may list too many timers, but a mark only counts if its fingerprint matches the stored timer. If the file is missing, as in a
// restored backup, nothing is pruned until the next sync has written it. Concurrent syncs can lose marks, but never timers.

/** All marks, keyed by source and then by timer ID. */
export type Marks = ReadonlyMap<string, ReadonlyMap<string, Mark>>;

/** Persists marks, either in `kron.declared.json` or as the same JSON in PostgreSQL. */
export interface MarkStore {
  read(): Promise<Marks>;
  /** Durably replaces all marks. */
  write(marks: Marks): Promise<void>;
}

/** The name of the marks file. */
export const marksFileName = "kron.declared.json";

const version = 1;

/** Reads a data directory's marks, which are empty if the file doesn't exist. Throws `KRON_DIR_UNUSABLE` if it's unreadable. */
export function readMarks(dataDir: string): Marks {
  const path = join(dataDir, marksFileName);
  try {
    return parseMarks(readFileSync(path, "utf8"));
  } catch (cause) {
    if (codeOf(cause) === "ENOENT") return new Map();
    throw new KronError("KRON_DIR_UNUSABLE", `Cannot read ${path}: ${messageOf(cause)}`, {
      cause,
      hint: "Delete the file. Your timers won't be affected, and pruning resumes once the next sync has recreated it",
    });
  }
}

/** Returns a `MarkStore` backed by a data directory. */
export function createFileMarkStore(dataDir: string): MarkStore {
  return {
    read: async () => readMarks(dataDir),
    write: async (marks) => replaceFile(nodeDisk, join(dataDir, marksFileName), Buffer.from(formatMarks(marks))),
  };
}

/** Serializes marks as JSON. */
export function formatMarks(marks: Marks): string {
  const sources = Object.fromEntries([...marks].map(([source, timers]) => [source, Object.fromEntries(timers)]));
  return `${JSON.stringify({ version, sources }, undefined, 1)}\n`;
}

/** The inverse of `formatMarks`. Undefined yields no marks. Throws if `text` is malformed. */
export function parseMarks(text: string | undefined): Marks {
  if (text === undefined) return new Map();
  const value: unknown = JSON.parse(text);
  if (!isPlainObject(value) || value.version !== version || !isPlainObject(value.sources)) {
    throw new TypeError(`Expected file format version ${version}`);
  }
  const marks = new Map<string, ReadonlyMap<string, Mark>>();
  for (const [source, timers] of Object.entries(value.sources)) {
    if (!isPlainObject(timers)) throw new TypeError("Expected each source to be an object of timers");
    marks.set(source, new Map(Object.entries(timers).map(([id, mark]) => [id, parseMark(mark)])));
  }
  return marks;
}

function parseMark(value: unknown): Mark {
  const { settled, pending } = isPlainObject(value) ? value : { settled: 0 };
  for (const hash of [settled, pending]) {
    if (hash !== undefined && typeof hash !== "string") throw new TypeError("Expected fingerprints to be strings");
  }
  return { ...(typeof settled === "string" && { settled }), ...(typeof pending === "string" && { pending }) };
}
