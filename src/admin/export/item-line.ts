/** An export's line for a job or timer that's in the state. */

import type { StoredDependent } from "../../core/model/items/dependent.ts";
import type { ImportedRun, ImportedState } from "../../core/model/items/imported-state.ts";
import { closeLedger } from "../../core/model/runs/open-ledger.ts";
import { mapDependencies } from "../../core/model/runs/row-references.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { encodeMetadata } from "../../core/model/runs/stored-metadata.ts";
import { timerJobIdOf } from "../../core/model/runs/timer-job-id.ts";
import { scheduleOptionsOf } from "../../core/options/definition-options.ts";
import { exportedColumnsOf } from "../../core/state/items/exported-columns.ts";
import { pauseHistoryOf } from "../../core/state/items/pause-history.ts";
import type { State } from "../../core/state/state.ts";
import { toJsonValue } from "../../core/values/json.ts";
import { redactDefinition, redactedOptions } from "../../core/views/redact.ts";
import { omitUndefined } from "../../primitives/omit-undefined.ts";
import { statusNameOf } from "./export-format.ts";

/** An item's line. Only the fields that the exporter itself reads are typed. */
export interface ItemLine {
  /** The options whose secrets were redacted. */
  readonly redacted?: readonly string[];
  readonly [name: string]: unknown;
}

/**
 * Builds the part of an item's line that people may edit. Unless `withSecrets` is set, secrets are replaced with
 * `[redacted]` and listed in `redacted`.
 */
export function itemLine(state: State, itemIndex: number, withSecrets: boolean): ItemLine {
  const { items } = state;
  const unredacted = state.delayedDefinitionOf(itemIndex);
  const definition = withSecrets ? unredacted : redactDefinition(unredacted);
  const redacted = withSecrets ? [] : redactedOptions(definition.target, definition.heartbeat);
  const anchorMs = exportedAnchorMs(state, itemIndex);
  const payload = items.payload(itemIndex);
  const group = items.groups.get(itemIndex);

  return {
    kind: "timer",
    id: items.idOf(itemIndex),
    status: statusNameOf(items.status.get(itemIndex)),
    options: {
      ...scheduleOptionsOf(definition, anchorMs),
      ...(items.tags.has(itemIndex) && { tags: items.ownTags(itemIndex) }),
      ...(group !== undefined && { group }),
      ...(payload !== undefined && { payload: toJsonValue(payload, "tagged") }),
    },
    anchorMs,
    nextAtMs: items.nextAtMs.get(itemIndex) || null,
    ...(items.runCounts.has(itemIndex) && { runCount: items.runCounts.get(itemIndex) }),
    ...(items.requestedAtMs.has(itemIndex) && { requestedAtMs: items.requestedAtMs.get(itemIndex) }),
    ...(definition.isScheduled && { isScheduled: true }),
    createdAtMs: items.createdAtMs.get(itemIndex),
    unfinishedRuns: items.liveRuns.get(itemIndex),
    ...(redacted.length > 0 && { redacted }),
  };
}

/** An import derives the due time from the anchor, so work back from a job's actual due time, which may have moved. */
function exportedAnchorMs(state: State, itemIndex: number): number {
  const anchorMs = state.items.anchorMs.get(itemIndex);
  if (!state.isJob(itemIndex)) return anchorMs;

  const { schedule } = state.delayedDefinitionOf(itemIndex);
  const afterMs = schedule.kind === "after" ? schedule.afterMs : 0;
  const nextAtMs = state.items.nextAtMs.get(itemIndex);
  return nextAtMs === 0 ? anchorMs : Math.max(0, nextAtMs - afterMs);
}

/** Returns everything else that's stored about an item. None of its attempts may be running. */
export function exportedStateOf(state: State, itemIndex: number): ImportedState {
  const { items } = state;
  const numbers: Record<string, number> = {};
  for (const [name, column] of exportedColumnsOf(items))
    if (column.get(itemIndex) !== 0) numbers[name] = column.get(itemIndex);

  // A recurring timer keeps its latest failure even once that job has been removed, and only knows which job if it's dead.
  const isRemoved = hasRemovedFailure(state, itemIndex);
  if (isRemoved) for (const name of ["reopenScheduledAtMs", "reopenKeyRun"]) delete numbers[name];
  const mayShowError =
    state.isJob(itemIndex) || state.tombstones.removalCount === 0 || "reopenScheduledAtMs" in numbers;

  const retries = items.retryNumbers(itemIndex);
  const runs = state.runs.ofItem(itemIndex).map(toImportedRun);
  const dependencies = state.dependencies.stored(itemIndex);
  const finishedBy = state.evictable.get(itemIndex) ?? Number.POSITIVE_INFINITY;

  const optional = omitUndefined({
    isKeyedByRank: items.pendingKeyRun(itemIndex) !== 0 || undefined,
    isEdited: items.revision.get(itemIndex) > finishedBy || undefined,
    lastError: mayShowError ? items.lastErrors.get(itemIndex) : undefined,
    failingSinceMs: items.failingSinceMs.get(itemIndex),
    retries: retries.length > 0 ? retries : undefined,
    traceparent: items.traceparents.get(itemIndex),
    pauses: items.pauseHistories.has(itemIndex) ? pauseHistoryOf(items, itemIndex) : undefined,
    changes: items.recordedChangesOf(itemIndex),
    ledger: isRemoved ? undefined : items.reopenLedgers.get(itemIndex),
    dependencies: dependencies && withoutFinishedRuns(state, dependencies),
    parentId: items.children.parentIdOf(itemIndex),
    abandoned: items.children.abandoned.get(itemIndex),
    runs: runs.length > 0 ? runs : undefined,
  });
  return { numbers, ...optional };
}

/** Whether a recurring timer's last job is dead, and has been removed. */
function hasRemovedFailure(state: State, itemIndex: number): boolean {
  const { ids, reopenKeyRun, reopenScheduledAtMs } = state.items;
  const scheduledAtMs = reopenScheduledAtMs.get(itemIndex);
  if (scheduledAtMs === 0 || state.isJob(itemIndex)) return false;

  const id = timerJobIdOf({ timerId: ids.read(itemIndex), keyRun: reopenKeyRun.get(itemIndex), scheduledAtMs });
  return state.tombstones.isRemoved(id, 0);
}

function toImportedRun(run: Run): ImportedRun {
  const { kind, itemIndex, item, token, worker, cancellation, finishedBy, failures, metadata, ...fields } = run;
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
