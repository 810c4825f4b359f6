/** Makes the recorded timers match a configuration: read the marks, make a plan, make the changes, write the marks. */

import { redactedText } from "../core/redact.ts";
import { fingerprint, type Mark, planSync, type RecordedTimer, type SyncStep } from "../core/sync-plan.ts";
import type { DeclaredTimerOptions } from "./config.ts";
import type { ConfiguredTimer } from "./config-timers.ts";
import { type Marks, readMarks, writeMarks } from "./marks.ts";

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
  readonly dataDir: string;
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
  const { dataDir, source, timers, prune, adopt } = request;
  const all = readMarks(dataDir);
  const marks = all.get(source) ?? new Map<string, Mark>();
  const otherMarks = othersOf(all, source);
  const recorded = await store.recorded(new Set([...timers.map(({ id }) => id), ...marks.keys()]));
  const steps = planSync({ declared: timers, recorded, marks, otherMarks, prune, adopt });
  const isRefused = steps.some(({ kind }) => kind === "refuse");
  if (request.isDryRun || (isRefused && request.onRefused === "stop")) return { steps, isDone: false };
  const changes = changesOf(steps, timers);
  if (changes.length > 0) keepMarks(dataDir, all, withMarks(all, source, pendingMarks(steps, marks)));
  const updated = await store.apply(changes);
  keepMarks(dataDir, readMarks(dataDir), withMarks(readMarks(dataDir), source, settledMarks(steps, marks)));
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

function keepMarks(dataDir: string, before: Marks, after: Marks): void {
  if (textOf(before) !== textOf(after)) writeMarks(dataDir, after);
}

function textOf(marks: Marks): string {
  return JSON.stringify([...marks].map(([source, ids]) => [source, [...ids]]));
}
