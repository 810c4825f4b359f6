/** An export's line for a job or timer that's in the state. */

import { closeLedger } from "../../core/model/runs/open-ledger.ts";
import { mapDependencies } from "../../core/model/runs/row-references.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { encodeMetadata } from "../../core/model/runs/stored-metadata.ts";
import { timerJobIdOf } from "../../core/model/runs/timer-job-id.ts";
import type { StoredDependent } from "../../core/model/timers/dependent.ts";
import type { ImportedRun, ImportedState } from "../../core/model/timers/imported-state.ts";
import { scheduleOptionsOf } from "../../core/options/definition-options.ts";
import type { State } from "../../core/state/state.ts";
import { exportedColumnsOf } from "../../core/state/timers/exported-columns.ts";
import { pauseHistoryOf } from "../../core/state/timers/pause-history.ts";
import { toJsonValue } from "../../core/values/json.ts";
import { redactDefinition, redactedOptions } from "../../core/views/redact.ts";
import { omitUndefined } from "../../primitives/omit-undefined.ts";
import { statusNameOf } from "./export-format.ts";

/** A timer's line. Only the fields that the exporter itself reads are typed. */
export interface TimerLine {
  /** The options whose secrets were redacted. */
  readonly redacted?: readonly string[];
  readonly [name: string]: unknown;
}

/**
 * Builds the part of a timer's line that people may edit. Unless `withSecrets` is set, secrets are replaced with
 * `[redacted]` and listed in `redacted`.
 */
export function timerLine(state: State, timerIndex: number, withSecrets: boolean): TimerLine {
  const { timers } = state;
  const unredacted = state.delayedDefinitionOf(timerIndex);
  const definition = withSecrets ? unredacted : redactDefinition(unredacted);
  const redacted = withSecrets ? [] : redactedOptions(definition.target, definition.heartbeat);
  const anchorMs = exportedAnchorMs(state, timerIndex);
  const payload = timers.payload(timerIndex);
  const group = timers.groups.get(timerIndex);

  return {
    kind: "timer",
    id: timers.idOf(timerIndex),
    status: statusNameOf(timers.status.get(timerIndex)),
    options: {
      ...scheduleOptionsOf(definition, anchorMs),
      ...(timers.tags.has(timerIndex) && { tags: timers.ownTags(timerIndex) }),
      ...(group !== undefined && { group }),
      ...(payload !== undefined && { payload: toJsonValue(payload, "tagged") }),
    },
    anchorMs,
    nextAtMs: timers.nextAtMs.get(timerIndex) || null,
    ...(timers.runCounts.has(timerIndex) && { runCount: timers.runCounts.get(timerIndex) }),
    ...(timers.requestedAtMs.has(timerIndex) && { requestedAtMs: timers.requestedAtMs.get(timerIndex) }),
    ...(definition.isScheduled && { isScheduled: true }),
    createdAtMs: timers.createdAtMs.get(timerIndex),
    unfinishedRuns: timers.liveRuns.get(timerIndex),
    ...(redacted.length > 0 && { redacted }),
  };
}

/** An import derives the due time from the anchor, so work back from a job's actual due time, which may have moved. */
function exportedAnchorMs(state: State, timerIndex: number): number {
  const anchorMs = state.timers.anchorMs.get(timerIndex);
  if (!state.isJob(timerIndex)) return anchorMs;

  const { schedule } = state.delayedDefinitionOf(timerIndex);
  const afterMs = schedule.kind === "after" ? schedule.afterMs : 0;
  const nextAtMs = state.timers.nextAtMs.get(timerIndex);
  return nextAtMs === 0 ? anchorMs : Math.max(0, nextAtMs - afterMs);
}

/** Returns everything else that's stored about a timer. None of its attempts may be running. */
export function exportedStateOf(state: State, timerIndex: number): ImportedState {
  const { timers } = state;
  const numbers: Record<string, number> = {};
  for (const [name, column] of exportedColumnsOf(timers))
    if (column.get(timerIndex) !== 0) numbers[name] = column.get(timerIndex);

  // A recurring timer keeps its latest failure even once that job has been removed, and only knows which job if it's dead.
  const isRemoved = hasRemovedFailure(state, timerIndex);
  if (isRemoved) for (const name of ["reopenScheduledAtMs", "reopenKeyRun"]) delete numbers[name];
  const mayShowError =
    state.isJob(timerIndex) || state.tombstones.removalCount === 0 || "reopenScheduledAtMs" in numbers;

  const retries = timers.retryNumbers(timerIndex);
  const runs = state.runs.ofTimer(timerIndex).map(toImportedRun);
  const dependencies = state.dependencies.stored(timerIndex);
  const finishedBy = state.evictable.get(timerIndex) ?? Number.POSITIVE_INFINITY;

  const optional = omitUndefined({
    isKeyedByRank: timers.pendingKeyRun(timerIndex) !== 0 || undefined,
    isEdited: timers.revision.get(timerIndex) > finishedBy || undefined,
    lastError: mayShowError ? timers.lastErrors.get(timerIndex) : undefined,
    failingSinceMs: timers.failingSinceMs.get(timerIndex),
    retries: retries.length > 0 ? retries : undefined,
    traceparent: timers.traceparents.get(timerIndex),
    pauses: timers.pauseHistories.has(timerIndex) ? pauseHistoryOf(timers, timerIndex) : undefined,
    ledger: isRemoved ? undefined : timers.reopenLedgers.get(timerIndex),
    dependencies: dependencies && withoutFinishedRuns(state, dependencies),
    parentId: timers.children.parentIdOf(timerIndex),
    abandoned: timers.children.abandoned.get(timerIndex),
    runs: runs.length > 0 ? runs : undefined,
  });
  return { numbers, ...optional };
}

/** Whether a recurring timer's last job is dead, and has been removed. */
function hasRemovedFailure(state: State, timerIndex: number): boolean {
  const { ids, reopenKeyRun, reopenScheduledAtMs } = state.timers;
  const scheduledAtMs = reopenScheduledAtMs.get(timerIndex);
  if (scheduledAtMs === 0 || state.isJob(timerIndex)) return false;

  const id = timerJobIdOf({ timerId: ids.read(timerIndex), keyRun: reopenKeyRun.get(timerIndex), scheduledAtMs });
  return state.tombstones.isRemoved(id, 0);
}

function toImportedRun(run: Run): ImportedRun {
  const { kind, timerIndex, timer, token, worker, cancellation, finishedBy, failures, metadata, ...fields } = run;
  // A fencing token only has meaning in its own log.
  const { lastSave, ...kept } = encodeMetadata(metadata ?? {});
  return {
    ...fields,
    failures: failures?.list() ?? [],
    metadata: omitUndefined({ ...kept, ledger: kept.ledger && closeLedger(kept.ledger) }),
  };
}

/** An import renumbers the runs, so all it can use of `earlierRun` is whether that one is still unfinished. */
function withoutFinishedRuns(state: State, dependent: StoredDependent): StoredDependent {
  return mapDependencies(dependent, (dependency) =>
    state.runs.has(dependency.earlierRun ?? 0) ? dependency : { ...dependency, earlierRun: undefined },
  );
}
