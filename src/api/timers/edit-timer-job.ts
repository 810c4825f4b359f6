/** Retries a recurring timer's dead job with another payload. It stays the same job, so only one caller can. */

import type { InputOf } from "../../contract/operations.ts";
import type { ScheduleResult } from "../../contract/results/change-results.ts";
import { splitScopedId, timerIdOfJob } from "../../core/model/ids.ts";
import { encodePayload, noPayload } from "../../core/model/payload.ts";
import type { ChangePlan } from "../../core/plan/change-plans.ts";
import { checkMayPassPayload } from "../../core/policy/privileges.ts";
import { jobNotFoundError } from "../../engine/commands/find-item.ts";
import { taskOf } from "../../engine/commands/registration.ts";
import { requireTimersOptions } from "../../engine/commands/stale-options.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { requireVersion } from "../shared/job-version.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { findFinishedJob, findLiveJob, jobOfRow, planFinishedJob, timerOfJob } from "../shared/timer-jobs.ts";

/** Implements `job.update` for such a job. Rejects with `KRON_JOB_NOT_FOUND` or `KRON_JOB_STATE`. */
export async function editTimerJob(context: QueryContext, input: InputOf<"job.update">): Promise<ScheduleResult> {
  const { engine, commands, call } = context;
  const { state } = engine;
  const { id, options, version, task } = input;
  const name = quote(splitScopedId(id).name);
  if (timerOfJob(state, id) === undefined) throw jobNotFoundError(state, id);

  const { payload: value, group, cost, ...others } = options;
  if (input.andRetry !== true || value === undefined || Object.values(others).some((other) => other !== undefined)) {
    const timerName = quote(splitScopedId(timerIdOfJob(id) as string).name);
    const hint = `Update its timer, ${timerName}, instead. If the job is dead, you can pass only a payload, with andRetry`;
    throw new KronError("KRON_JOB_STATE", `Cannot update ${name}: a timer created it`, { hint });
  }

  const payload = encodePayload(value) ?? noPayload;
  const found = await findFinishedJob(context, id);
  if (found === undefined && findLiveJob(engine, id) === undefined) throw jobNotFoundError(state, id);
  await engine.evictedDependents.restore([id]);

  const plan: ChangePlan = (planning, itemIndex) => {
    const definition = state.definitionOf(itemIndex);
    if (task !== undefined && task !== taskOf(definition)) throw jobNotFoundError(state, id);
    requireVersion(engine, id, version);
    checkMayPassPayload(definition, input.targets);
    requireTimersOptions(state, itemIndex, { group, cost });

    const job = found && jobOfRow(state, found.row);
    if (job === undefined) throw new KronError("KRON_JOB_STATE", `Cannot retry ${name}: it isn't dead`);
    return planFinishedJob(planning, job, { ...input, action: "retry", payload });
  };

  const result = { id, action: "updated" } as const;
  await commands.changeJobWith(
    id,
    plan,
    call?.map(() => result),
  );
  return result;
}
