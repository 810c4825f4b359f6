/**
 * Takes an ID from a job, for a timer that an app declares. A request can choose a job's ID or trigger a timer, so refusing
 * the declaration would let anyone keep the next release from starting.
 */

import { scopedId, splitScopedId, tenantOf } from "../../core/model/ids.ts";
import { encodeDefinition } from "../../core/model/items/definition-codec.ts";
import type { ItemDefinition } from "../../core/model/items/item-definition.ts";
import { CancelMode, Kind, type LogRecord, payloadBytesOf, previousItem } from "../../core/model/record.ts";
import type { LoggedError } from "../../core/model/runs/logged-error.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { jobIdPrefix } from "../../core/options/job-options.ts";
import { isPrivilegeChange } from "../../core/policy/privileges.ts";
import type { EncodedValue } from "../../core/values/encoded-value.ts";
import { isKronError, type KronErrorCode } from "../../primitives/errors.ts";
import type { Engine } from "../engine.ts";
import { ignoreOutcome } from "./item-locks.ts";
import { taskOf } from "./registration.ts";

/** What `schedule` throws for an enqueued job, for one that has a run with a payload, and for one that has a signal. */
const refusalCodes: readonly KronErrorCode[] = ["KRON_ID_TAKEN", "KRON_TIMER_STATE", "KRON_JOB_STATE"];

/** Clears whatever made `error` refuse a declaration. Returns undefined unless that was a job. The caller has to plan again. */
export function makeWayFor(
  engine: Engine,
  itemIndex: number,
  { target }: ItemDefinition,
  error: unknown,
): Promise<void> | undefined {
  if (isRefusedByJob(engine, itemIndex, error)) return displaceJob(engine, itemIndex);

  const { state } = engine;
  const isRedirect = isPrivilegeChange(state.definitionOf(itemIndex).target.kind, target.kind);
  const runs = state.runs
    .ofItem(itemIndex)
    .filter(({ payload }) => (payload === null ? state.items.payloads.has(itemIndex) : payload.length > 0));
  return isRedirect && runs.length > 0 && isKronError(error, "KRON_TIMER_STATE")
    ? discardRuns(engine, itemIndex, runs)
    : undefined;
}

/** Whether `error` refuses a declaration because a task's job has its ID. */
function isRefusedByJob({ state }: Engine, itemIndex: number, error: unknown): boolean {
  const isTaskJob = state.isJob(itemIndex) && taskOf(state.definitionOf(itemIndex)) !== undefined;
  return isTaskJob && isKronError(error) && refusalCodes.includes(error.code);
}

/**
 * Cancels the job, or removes it if it has finished. Unless it completed, the same entry creates a dead copy under another
 * ID, as for a rejected outbox row. The job may change in the meantime, so the caller has to plan again.
 */
async function displaceJob(engine: Engine, itemIndex: number): Promise<void> {
  const { state, logWriter, logger } = engine;
  const { items } = state;
  const id = items.ids.read(itemIndex);
  engine.requireWritable();
  if (state.isIdFree(itemIndex)) return abandonAttempts(engine, itemIndex);

  const task = taskOf(state.definitionOf(itemIndex)) as string;
  const copyId = scopedId(tenantOf(id), `${jobIdPrefix(task)}:displaced-${state.recordCount}-${itemIndex}`);
  const needsCopy = items.status.get(itemIndex) !== Status.COMPLETED;
  const copy = needsCopy ? deadCopyRecords(engine, itemIndex, copyId) : [];
  const release: LogRecord = state.evictable.has(itemIndex)
    ? [Kind.TIMER_REMOVED, id]
    : [Kind.TIMER_CANCELLED, items.reference(itemIndex), CancelMode.LET_FINISH];

  await logWriter.inSameEntry(undefined, () => {
    for (const record of copy) logWriter.propose(record, ignoreOutcome, 256 + payloadBytesOf(record));
    return logWriter.submit(release);
  });
  logger.warn({ timerId: id, task, ...(needsCopy && { copyId }) }, "A declared timer took the ID of a job");
}

/**
 * A cancelled job's last attempt still has its payload, so the ID can't go to a command, module, or request until that
 * run ends. Its handler may never return, so we stop waiting for it, as we do when a lease expires.
 */
async function abandonAttempts(engine: Engine, itemIndex: number): Promise<void> {
  const error: LoggedError = ["KronError", "A declared timer took this job's ID", null, "KRON_ID_TAKEN"];
  const records = engine.state.runs.ofItem(itemIndex).map((run) => lostRecord(engine, run, error));

  await Promise.all(records.map((record) => engine.logWriter.submit(record)));
}

/** Makes a timer's unfinished jobs dead, because their payloads mustn't reach its new target. */
async function discardRuns(engine: Engine, itemIndex: number, runs: readonly Run[]): Promise<void> {
  const { state, logWriter, logger } = engine;
  const { timeline } = engine.scheduler;
  const timerId = state.items.ids.read(itemIndex);
  const jobIds = runs.map((run) => state.jobIdOf(run));
  const message = "This job's timer was declared with another kind of target, which can't take its payload";
  const error: LoggedError = ["KronError", message, null, "KRON_TIMER_STATE"];
  engine.requireWritable();

  const toRecord = (run: Run): LogRecord =>
    run.state === "running" ? lostRecord(engine, run, error) : [Kind.RUN_DISCARDED, run.id, error];

  // Otherwise a timer that's behind would start its next job at once.
  const endChange = timeline.beginChange(itemIndex, { holdsRuns: true });
  try {
    await Promise.all(runs.map((run) => logWriter.submit(toRecord(run))));
  } finally {
    endChange();
  }
  logger.warn({ timerId, jobIds }, "A timer was declared with another kind of target, which ended its unfinished jobs");
}

function lostRecord({ results }: Engine, run: Run, error: LoggedError): LogRecord {
  return results.failure(run, { kind: Kind.RUN_LOST, token: run.token, durationUs: 0, error, isFinal: true });
}

function deadCopyRecords({ state, clock }: Engine, itemIndex: number, copyId: string): LogRecord[] {
  const { items } = state;
  const nowMs = clock.nowMs();
  const definition = encodeDefinition(state.definitionOf(itemIndex));
  const stored = items.payloads.get(itemIndex);
  // The table may return a view of a buffer that it reuses.
  const payload = stored === undefined ? null : (new Uint8Array(stored) as EncodedValue);
  const labels = [items.ownTags(itemIndex) ?? [], items.groups.get(itemIndex) ?? ""] as const;

  const message = `A declared timer took this job's ID, "${splitScopedId(items.ids.read(itemIndex)).name}"`;
  return [
    [Kind.TIMER_CREATED, copyId, definition, nowMs, nowMs, payload, ...labels],
    [Kind.RUN_REJECTED, previousItem, ["KronError", message, null, "KRON_ID_TAKEN"]],
  ];
}
