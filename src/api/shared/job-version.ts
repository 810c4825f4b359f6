/**
 * A job's version stands for what someone saw of it: how it ended, its payload and group, and its steps and wait. An action
 * that names a version is refused once any of those has changed, so a dialog that was left open can't undo a later repair.
 *
 * It reads `state:work:progress`. An action that doesn't depend on where the job has got to, such as a cancellation, ignores
 * the last part. Otherwise nobody could stop a job that keeps finishing steps.
 */

import { createHash } from "node:crypto";
import type { BulkAction } from "../../contract/results/change-results.ts";
import { progressOfJob, progressOfRun } from "../../core/apply/steps/apply-restart.ts";
import { timerIdOfJob } from "../../core/model/ids.ts";
import { encodeWaitKey } from "../../core/model/runs/ledger.ts";
import { finishedStateOf, isFinishedStatus } from "../../core/model/runs/outcome.ts";
import type { Progress } from "../../core/model/runs/restart.ts";
import { isReopened } from "../../core/model/runs/run.ts";
import { stateOfTombstone } from "../../core/state/items/tombstones.ts";
import type { Engine } from "../../engine/engine.ts";
import { currentRowOf, lastRowOf } from "../../engine/retention/evicted-items.ts";
import { KronError } from "../../primitives/errors.ts";
import type { QueryContext } from "./query-context.ts";
import { fetchPayload } from "./stored-payload.ts";
import { findLiveJob } from "./timer-jobs.ts";

interface Seen extends Partial<Pick<Progress, "ledger" | "waitKey">> {
  readonly state: string;
  /** Tells one of its runs from the next. */
  readonly lastRow: number;
  readonly payload?: Uint8Array | undefined;
  readonly group?: string | undefined;
}

const unfinished = "unfinished";
const progressActions: readonly BulkAction[] = ["retry", "promote", "trigger"];
const hasChanged = "This job has changed since you opened it";
const hint = "Nothing was changed. Look at the job again";

/** Returns a job's version, which stays the same when it's evicted or restored. */
export async function readVersion({ engine, history }: QueryContext, id: string): Promise<string> {
  const { state } = engine;
  await fetchPayload(state, id);

  const tombstone = state.items.indexOf(id) === undefined ? state.tombstones.get(id) : undefined;
  const last = tombstone && (await lastRowOf(state, history, id));
  if (tombstone === undefined || last === undefined) return versionOf(engine, id);

  const { payload, group, detail } = await currentRowOf(state, history, last);
  return format({ state: stateOfTombstone(tombstone), lastRow: last.seq, payload, group, ledger: detail?.ledger });
}

/** Throws `KRON_TIMER_STATE` if the job has changed since `version`. Call it from a plan, once the job has been restored. */
export function requireVersion(engine: Engine, id: string, version: string | undefined, action?: BulkAction): void {
  if (version === undefined) return;

  const compared = action === undefined || progressActions.includes(action) ? String : withoutProgress;
  if (compared(version) !== compared(versionOf(engine, id))) throw changedError(engine, id, version);
}

/** Like `requireVersion`, for an action that only reads the job's work, wherever the job is. */
export async function requireSameWork(context: QueryContext, id: string, version: string | undefined): Promise<void> {
  if (version !== undefined && withoutProgress(version) !== withoutProgress(await readVersion(context, id)))
    throw new KronError("KRON_JOB_STATE", hasChanged, { hint });
}

function withoutProgress(version: string): string {
  return version.split(":", 2).join(":");
}

function changedError(engine: Engine, id: string, version: string): KronError {
  const [seenState] = version.split(":");
  const hasMovedOn = seenState !== unfinished && seenState !== seenOf(engine, id).state;
  const message = hasMovedOn ? `This job is no longer ${seenState}` : hasChanged;
  return new KronError("KRON_TIMER_STATE", message, { hint });
}

function versionOf(engine: Engine, id: string): string {
  return format(seenOf(engine, id));
}

function seenOf(engine: Engine, id: string): Seen {
  const { state } = engine;
  const itemIndex = state.items.indexOf(id);
  if (itemIndex === undefined) {
    // A recurring timer's job only gets another payload as it's retried.
    const live = timerIdOfJob(id) === undefined ? undefined : findLiveJob(engine, id);
    const retry = live?.run && isReopened(live.run) ? live.run.id : 0;
    if (live !== undefined) return { state: unfinished, lastRow: retry, ...(live.run && progressOfRun(live.run)) };

    const tombstone = state.tombstones.ofTimerJob(id);
    return { state: tombstone ? stateOfTombstone(tombstone) : "finished", lastRow: tombstone?.lastRow ?? 0 };
  }

  const { status, lastRow, payloads, groups } = state.items;
  const code = status.get(itemIndex);
  return {
    state: isFinishedStatus(code) ? finishedStateOf(code) : unfinished,
    lastRow: lastRow.get(itemIndex),
    payload: payloads.get(itemIndex),
    group: groups.get(itemIndex),
    ...progressOfJob(state, itemIndex),
  };
}

function format({ state, lastRow, payload, group, ledger, waitKey }: Seen): string {
  return `${state}:${hashOf([lastRow, group], payload)}:${hashOf(waitKey ? encodeWaitKey(waitKey) : [], ledger)}`;
}

function hashOf(fields: readonly unknown[], bytes: Uint8Array = new Uint8Array()): string {
  return createHash("sha256").update(JSON.stringify(fields)).update(bytes).digest("hex").slice(0, 10);
}
