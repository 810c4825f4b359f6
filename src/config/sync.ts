/**
 * Reconciles the stored timers with a config file: read the marks, plan, apply the changes, and update the marks.
 *
 * A mark records which config or crontab declared a timer, so that a sync only prunes its own timers. Marks are written
 * to the log before the timers change (`pending`), and again afterward (`settled`). An interrupted sync may leave stale
 * marks behind, but a mark only counts if its fingerprint matches the stored timer.
 */

import type { ScheduleResult } from "../contract/results/change-results.ts";
import { isOneShot } from "../core/plan/recurrence.ts";
import { fingerprint, type Mark, planSync, type StoredTimer, type SyncStep } from "../core/plan/sync-plan.ts";
import { type LoggedMark, markFields } from "../core/state/sync-marks.ts";
import { redactedPlaceholder } from "../core/views/redact-text.ts";
import type { ConfiguredTimer } from "./config-timers.ts";
import type { DeclaredTimerOptions } from "./kron-options.ts";

/** Somewhere timers can be read and changed: a runtime in this or another process, or an offline data directory. */
export interface TimerStore {
  /** Returns the stored timers with these IDs, excluding cancelled ones by default. */
  getTimers(
    ids: ReadonlySet<string>,
    options?: { readonly includeCancelled: boolean },
  ): Promise<ReadonlyMap<string, StoredTimer>>;
  /** Durably creates, updates, and prunes timers. Returns what `schedule` did with each timer, by ID. */
  apply(changes: readonly SyncChange[]): Promise<ScheduleActions>;
  /** Returns the marks of every source. */
  marks(): Promise<readonly LoggedMark[]>;
  /** Durably sets or removes marks. See `SyncMarks.set`. */
  mark(marks: readonly LoggedMark[]): Promise<void>;
}

type ScheduleActions = ReadonlyMap<string, ScheduleResult["action"]>;

export type SyncChange =
  | { readonly kind: "schedule"; readonly timer: ConfiguredTimer; readonly options: DeclaredTimerOptions }
  | { readonly kind: "cancel"; readonly id: string };

export interface SyncRequest {
  /** Identifies the config that declares the timers. */
  readonly source: string;
  /** The config file's path. A crontab has none. */
  readonly file?: string | undefined;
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
  const { source, timers, prune, adopt } = request;
  const marks = new Map<string, Mark>();
  const otherMarks = new Map<string, string>();
  for (const { id, source: markedBy, settled, pending } of (await store.marks()).map(markFields)) {
    if (markedBy === source) marks.set(id, { settled, pending });
    else otherMarks.set(id, markedBy);
  }

  const ids = new Set([...timers.map(({ id }) => id), ...marks.keys()]);
  const recorded = await store.getTimers(ids, { includeCancelled: true });
  const steps = planSync({ declared: timers, recorded, marks, otherMarks, prune, adopt });
  const hasRejections = steps.some(({ kind }) => kind === "reject");
  if (request.isDryRun || (hasRejections && request.onRejected === "stop")) return { steps, isDone: false };

  const pending = pendingMarks(steps, marks);
  await store.mark([...changedOwnerMarks(request, otherMarks.get(source)), ...changedMarks(source, marks, pending)]);
  const actions = await store.apply(changesOf(steps, timers, recorded));
  await store.mark(changedMarks(source, pending, settledMarks(steps, marks)));

  return { steps: steps.map((step) => resolveStep(step, actions.get(step.id))), isDone: true };
}

/** Whether a source is a crontab, or a config file that was made from one, and has its name. */
export function isCrontabSource(source: string): boolean {
  return source.startsWith("crontab ");
}

/**
 * A config file that has a crontab's name takes over its timers, and would prune whatever that crontab added later. So it
 * marks the name itself, as if it were one of its timers, until the crontab adopts it again.
 */
function changedOwnerMarks({ source, file }: SyncRequest, owner: string | undefined): LoggedMark[] {
  if (!isCrontabSource(source) || file === owner) return [];
  return file === undefined ? [[source, owner as string, "", ""]] : [[source, file, "owner", ""]];
}

/**
 * Corrects a step using the result of `schedule`. The plan can't compare redacted secrets, or see the time that was
 * declared for a one-time timer that has since been moved or evicted.
 */
function resolveStep(step: SyncStep, action: ScheduleResult["action"] | undefined): SyncStep {
  if (step.kind === "create" && isOneShot(step.declared.definition) && (action === "updated" || action === "unchanged"))
    return { ...step, kind: "finished" };
  if (step.kind !== "unchanged" || !step.isUncertain) return step;
  if (action !== "updated") return { ...step, isUncertain: false };

  const { id, declared, adopts } = step;
  const changes = [{ option: "secrets", before: redactedPlaceholder, after: redactedPlaceholder }];
  return { kind: "update", id, declared, adopts, changes };
}

/** A paused timer is declared even if it's unchanged, which resumes it if it's only paused because the data is a copy. */
function changesOf(
  steps: readonly SyncStep[],
  timers: readonly ConfiguredTimer[],
  recorded: ReadonlyMap<string, StoredTimer>,
): SyncChange[] {
  const byId = new Map(timers.map((timer) => [timer.id, timer]));
  return steps.flatMap((step): SyncChange[] => {
    if (step.kind === "prune") return [{ kind: "cancel", id: step.id }];
    const isRepeated = step.kind === "unchanged" && (step.isUncertain || recorded.get(step.id)?.isPaused === true);
    const isScheduled = step.kind === "create" || step.kind === "update" || isRepeated;
    const timer = isScheduled ? byId.get(step.id) : undefined;
    return timer === undefined ? [] : [{ kind: "schedule", timer, options: timer.options }];
  });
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

/**
 * Returns the marks after a completed sync. An undeclared timer keeps its mark only if it's unchanged and wasn't
 * pruned.
 */
function settledMarks(steps: readonly SyncStep[], before: ReadonlyMap<string, Mark>): Map<string, Mark> {
  const marks = new Map<string, Mark>();
  for (const step of steps) {
    const mark = before.get(step.id);
    if ("declared" in step) marks.set(step.id, { settled: fingerprint(step.declared.definition, step.declared.atMs) });
    else if (step.kind === "keep" && step.reason === "prune-disabled" && mark !== undefined) marks.set(step.id, mark);
  }
  return marks;
}

/** Returns the marks to write so that those of `source` go from `before` to `after`. */
function changedMarks(
  source: string,
  before: ReadonlyMap<string, Mark>,
  after: ReadonlyMap<string, Mark>,
): LoggedMark[] {
  return [...new Set([...before.keys(), ...after.keys()])].flatMap((id): LoggedMark[] => {
    const { settled = "", pending = "" } = after.get(id) ?? {};
    const { settled: oldSettled = "", pending: oldPending = "" } = before.get(id) ?? {};
    return settled === oldSettled && pending === oldPending ? [] : [[id, source, settled, pending]];
  });
}
