/**
 * Takes an ID from a job, for a timer that an app declares. A request can choose a job's ID or trigger a timer, so refusing
 * the declaration would let anyone keep the next release from starting.
 */

import { scopedId, splitScopedId, tenantOf } from "../../core/model/ids.ts";
import { CancelMode, Kind, type LogRecord, payloadBytesOf, previousTimer } from "../../core/model/record.ts";
import type { LoggedError } from "../../core/model/runs/logged-error.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { encodeDefinition } from "../../core/model/timers/definition-codec.ts";
import type { TimerDefinition } from "../../core/model/timers/timer-definition.ts";
import { jobIdPrefix } from "../../core/options/job-options.ts";
import { isPrivilegeChange } from "../../core/policy/privileges.ts";
import type { EncodedValue } from "../../core/values/encoded-value.ts";
import { isKronError, type KronErrorCode } from "../../primitives/errors.ts";
import type { Engine } from "../engine.ts";
import { taskOf } from "./registration.ts";
import { ignoreOutcome } from "./timer-locks.ts";

/** What `schedule` throws for an enqueued job, for one that has a run with a payload, and for one that has a signal. */
const refusalCodes: readonly KronErrorCode[] = ["KRON_ID_TAKEN", "KRON_TIMER_STATE", "KRON_JOB_STATE"];

/** The format that added `RUN_DISCARDED`. */
const discardSinceFormat = 8;

/** Clears whatever made `error` refuse a declaration. Returns undefined unless that was a job. The caller has to plan again. */
export function makeWayFor(
  engine: Engine,
  timerIndex: number,
  { target }: TimerDefinition,
  error: unknown,
): Promise<void> | undefined {
  if (isRefusedByJob(engine, timerIndex, error)) return displaceJob(engine, timerIndex);

  const { state } = engine;
  const isRedirect = isPrivilegeChange(state.definitionOf(timerIndex).target.kind, target.kind);
  const runs = state.runs
    .ofTimer(timerIndex)
    .filter(({ payload }) => (payload === null ? state.timers.payloads.has(timerIndex) : payload.length > 0));
  return isRedirect && runs.length > 0 && isKronError(error, "KRON_TIMER_STATE")
    ? discardRuns(engine, timerIndex, runs)
    : undefined;
}

/** Whether `error` refuses a declaration because a task's job has its ID. */
function isRefusedByJob({ state }: Engine, timerIndex: number, error: unknown): boolean {
  const isTaskJob = state.isJob(timerIndex) && taskOf(state.definitionOf(timerIndex)) !== undefined;
  return isTaskJob && isKronError(error) && refusalCodes.includes(error.code);
}

/**
 * Cancels the job, or removes it if it has finished. Unless it completed, the same entry creates a dead copy under another
 * ID, as for a rejected outbox row. The job may change in the meantime, so the caller has to plan again.
 */
async function displaceJob(engine: Engine, timerIndex: number): Promise<void> {
  const { state, logWriter, logger } = engine;
  const { timers } = state;
  const id = timers.ids.read(timerIndex);
  engine.requireWritable();
  if (state.isIdFree(timerIndex)) return abandonAttempts(engine, timerIndex);

  const task = taskOf(state.definitionOf(timerIndex)) as string;
  const copyId = scopedId(tenantOf(id), `${jobIdPrefix(task)}:displaced-${state.recordCount}-${timerIndex}`);
  const needsCopy = timers.status.get(timerIndex) !== Status.COMPLETED;
  const copy = needsCopy ? deadCopyRecords(engine, timerIndex, copyId) : [];
  const release: LogRecord = state.evictable.has(timerIndex)
    ? [Kind.TIMER_REMOVED, id]
    : [Kind.TIMER_CANCELLED, timers.reference(timerIndex), CancelMode.LET_FINISH];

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
async function abandonAttempts(engine: Engine, timerIndex: number): Promise<void> {
  const error: LoggedError = ["KronError", "A declared timer took this job's ID", null, "KRON_ID_TAKEN"];
  const records = engine.state.runs.ofTimer(timerIndex).map((run) => lostRecord(engine, run, error));

  await Promise.all(records.map((record) => engine.logWriter.submit(record)));
}

/** Makes a timer's unfinished jobs dead, because their payloads mustn't reach its new target. */
async function discardRuns(engine: Engine, timerIndex: number, runs: readonly Run[]): Promise<void> {
  const { state, logWriter, logger } = engine;
  const { timeline } = engine.scheduler;
  const timerId = state.timers.ids.read(timerIndex);
  const jobIds = runs.map((run) => state.jobIdOf(run));
  const message = "This job's timer was declared with another kind of target, which can't take its payload";
  const error: LoggedError = ["KronError", message, null, "KRON_TIMER_STATE"];
  engine.requireWritable();

  const toRecord = (run: Run): LogRecord => {
    if (run.state === "running") return lostRecord(engine, run, error);
    return state.format >= discardSinceFormat ? [Kind.RUN_DISCARDED, run.id, error] : [Kind.RUN_EXPIRED, run.id];
  };

  // Otherwise a timer that's behind would start its next job at once.
  timeline.beginChange(timerIndex, { holdsRuns: true });
  try {
    await engine.upgradeFormatTo(discardSinceFormat);
    await Promise.all(runs.map((run) => logWriter.submit(toRecord(run))));
  } finally {
    timeline.endChange(timerIndex);
  }
  logger.warn({ timerId, jobIds }, "A timer was declared with another kind of target, which ended its unfinished jobs");
}

function lostRecord({ results }: Engine, run: Run, error: LoggedError): LogRecord {
  return results.failure(run, { kind: Kind.RUN_LOST, token: run.token, durationUs: 0, error, isFinal: true });
}

function deadCopyRecords({ state, clock }: Engine, timerIndex: number, copyId: string): LogRecord[] {
  const { timers } = state;
  const nowMs = clock.nowMs();
  const definition = encodeDefinition(state.definitionOf(timerIndex));
  const stored = timers.payloads.get(timerIndex);
  // The table may return a view of a buffer that it reuses.
  const payload = stored === undefined ? null : (new Uint8Array(stored) as EncodedValue);
  const labels = [timers.ownTags(timerIndex) ?? [], timers.groups.get(timerIndex) ?? ""] as const;

  const message = `A declared timer took this job's ID, "${splitScopedId(timers.ids.read(timerIndex)).name}"`;
  return [
    [Kind.TIMER_CREATED, copyId, definition, nowMs, nowMs, payload, ...labels],
    [Kind.RUN_REJECTED, previousTimer, ["KronError", message, null, "KRON_ID_TAKEN"]],
  ];
}
