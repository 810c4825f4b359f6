/** Progress belongs to the payload and task that made it, so an edit of either has to say what happens to it. */

import type { Rejection } from "../../core/apply/applied.ts";
import { isHeldRun } from "../../core/apply/steps/apply-hold.ts";
import {
  checkRestart,
  hasRunUnderWay,
  jobInWait,
  jobRunning,
  ownRunOf,
  progressOfJob,
} from "../../core/apply/steps/apply-restart.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import { isHandlerTarget } from "../../core/model/items/definition.ts";
import {
  fieldsOf,
  Kind,
  keepDueTime,
  type TimerCreated,
  type TimerUpdated,
  toRecord,
} from "../../core/model/record.ts";
import { timerUpdatedWith } from "../../core/model/record-builders.ts";
import { failedStepOf } from "../../core/model/runs/ledger.ts";
import { hasProgress, isRewind, type Progress, type Restart, RestartMode } from "../../core/model/runs/restart.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import { planRestart, restartHint } from "../../core/plan/restart-plans.ts";
import { hasPayload } from "../../core/plan/schedule-plan.ts";
import { isPrivilegeChange } from "../../core/policy/privileges.ts";
import { isLostValue } from "../../core/values/encoded-value.ts";
import { quote } from "../../primitives/describe.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import type { Engine } from "../engine.ts";
import { type Registration, taskOf } from "./registration.ts";

type Change = TimerCreated | TimerUpdated;

/**
 * Returns `change` with what the request does to the job's progress, which `apply` checks again. Throws `KRON_TIMER_STATE` if
 * the caller has to choose.
 */
export function withRestart(engine: Engine, request: Registration, change: Change): Change {
  if (change[0] === Kind.TIMER_CREATED) return change;

  const { state } = engine;
  const { intent, definition, isDeclared } = request;
  const { timer, nextAtMs } = fieldsOf(change);
  const itemIndex = state.items.resolve(timer) as number;
  const isMove = intent === "move";
  if (!state.isJob(itemIndex) || !isOneShot(definition) || (!isMove && nextAtMs !== keepDueTime))
    return withTaskChange(engine, itemIndex, request, change);

  const before = state.definitionOf(itemIndex);
  const isSameTask = taskOf(definition) === taskOf(before);
  const progress = progressOfJob(state, itemIndex);
  const run = ownRunOf(state, itemIndex);
  const isRunning = isHandlerTarget(before.target) && run?.state === "running" && !engine.dispatcher.prefetch.has(run);

  // A declaration for another task displaces a task's job instead.
  const keepsJob = isDeclared && (isSameTask || taskOf(before) === undefined);
  if (
    keepsJob &&
    (isRunning || hasProgress(progress)) &&
    !isPrivilegeChange(before.target.kind, definition.target.kind)
  )
    return withStoredPayload(engine, itemIndex, request, change);

  const canMakeProgress = isHandlerTarget(definition.target) || hasProgress(progress);
  const isNewWork = canMakeProgress && !(isSameTask && hasPayload(state, itemIndex, request));
  const chosen: Restart | undefined = request.restart ?? (isNewWork ? { mode: RestartMode.NO_PROGRESS } : undefined);
  const staysHeld = run !== undefined && isHeldRun(run) && !isNewWork && !isRewind(chosen);
  if (staysHeld && (isMove || chosen !== undefined)) throw stillHeldError(request);

  // A new payload may change the lists that its calls pass, and the caller has chosen to keep their outcomes.
  const keepsCalls = isNewWork && chosen?.mode === RestartMode.KEEP;
  const restart: Restart | undefined = keepsCalls
    ? { mode: RestartMode.KEEP_ANY_LIST }
    : chosen && planRestart(request.id, progress, chosen);

  const rejection = checkRestart(state, itemIndex, restart, isMove);
  if (rejection !== undefined) throw needsRestartError(request, progress, rejection);
  return restart === undefined ? change : timerUpdatedWith(change, request, restart);
}

/**
 * A call can't change the task of a timer whose job is under way. A declaration can, because the app has to start, and then
 * costs that job its next attempt (see `former-task.ts`).
 */
function withTaskChange(
  { state }: Engine,
  itemIndex: number,
  request: Registration,
  change: TimerUpdated,
): TimerUpdated {
  const { id, definition, isDeclared } = request;
  const before = state.definitionOf(itemIndex);
  if (taskOf(definition) === taskOf(before) || !isHandlerTarget(before.target) || !isHandlerTarget(definition.target))
    return change;

  if (!hasRunUnderWay(state, itemIndex))
    return isOneShot(definition) ? change : timerUpdatedWith(change, request, { mode: RestartMode.NO_PROGRESS });

  if (isDeclared) return change;

  const name = quote(splitScopedId(id).name);
  throw new KronError("KRON_TIMER_STATE", `Cannot change the task of ${name}: it has a job that's under way`, {
    hint: "Wait for that job to finish or cancel it, then try again",
  });
}

/** A prefetched job only looks like it's running, so the edit can go ahead once it has been recalled. */
export function isRefusedByPrefetch({ state, dispatcher }: Engine, itemIndex: number, error: unknown): boolean {
  const run = ownRunOf(state, itemIndex);
  return isKronError(error, "KRON_TIMER_STATE") && run !== undefined && dispatcher.prefetch.has(run);
}

/**
 * A declaration can't choose, and refusing it would keep the app from starting. So the job keeps the payload that made its
 * progress, as a recurring timer's job does. Declaring a lost payload is how to recover it.
 */
function withStoredPayload(
  { state, logger }: Engine,
  itemIndex: number,
  request: Registration,
  change: TimerUpdated,
): TimerUpdated {
  if (hasPayload(state, itemIndex, request)) return change;

  const stored = state.items.payloads.get(itemIndex) ?? null;
  if (isLostValue(stored)) return change;

  const message = `Timer ${quote(splitScopedId(request.id).name)} keeps its old payload, because its job is under way`;
  logger.warn(
    { timerId: request.id },
    `${message}. To change it, update the job with from, startOver, or keepProgress`,
  );

  return toRecord(Kind.TIMER_UPDATED, { ...fieldsOf(change), payload: stored });
}

function stillHeldError({ id }: Registration): KronError {
  const message = `Cannot update ${quote(splitScopedId(id).name)}: it's held, and this change wouldn't free it`;
  return new KronError("KRON_TIMER_STATE", message, { hint: "To release it, retry it with keepProgress" });
}

function needsRestartError({ id, intent }: Registration, { error }: Progress, rejection: Rejection): KronError {
  const message = `Cannot update ${quote(splitScopedId(id).name)}: ${rejection.reason}`;
  if (intent === undefined)
    return new KronError("KRON_TIMER_STATE", message, { hint: "Update the job instead, or use another ID" });
  if (rejection === jobRunning)
    return new KronError("KRON_TIMER_STATE", message, { hint: "Pause it and let it stop, or pass keepProgress" });
  if (rejection === jobInWait) {
    const hint = "To end the wait, promote the job. To change when it ends, pass keepProgress";
    return new KronError("KRON_TIMER_STATE", message, { hint, details: { needs: "restart" } });
  }

  const from = failedStepOf(error);
  const details = { needs: "restart", ...(from !== undefined && { from }) };
  return new KronError("KRON_TIMER_STATE", message, { hint: restartHint, details });
}
