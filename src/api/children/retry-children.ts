/** Repairs a call that a retried parent has come back to. */

import type { Outcome } from "../../core/apply/applied.ts";
import { isCancelled } from "../../core/apply/steps/apply-steps.ts";
import { childIndexOf } from "../../core/apply/steps/end-children.ts";
import { ownDefinition } from "../../core/model/items/definition-codec.ts";
import { atomicBatch, type LogRecord, type RecordOf } from "../../core/model/record.ts";
import { type Children, isCompleted } from "../../core/model/runs/children.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { jobPlanOf } from "../../core/plan/change-plans.ts";
import { type AllowedTasks, checkMayInvoke } from "../../core/policy/privileges.ts";
import type { State } from "../../core/state/state.ts";
import { ignoreOutcome } from "../../engine/commands/item-locks.ts";
import { taskOf } from "../../engine/commands/registration.ts";
import type { Engine } from "../../engine/engine.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { heldGroupOf, rejectDeadlock } from "./ordered-groups.ts";

/** Someone who dismissed a child has dealt with it, perhaps by doing its work by hand. */
export const retriedStatuses: readonly number[] = [Status.DEAD, Status.CANCELLED, Status.MISSED];

/**
 * Retries the children that didn't complete, in one batch with `invoked`, so that none runs without its parent following it.
 * Resolves to undefined, and changes nothing, while one of them has yet to stop. Rejects with `KRON_FORBIDDEN` if that would
 * start a task that isn't `invocable`.
 */
export function retryChildren(
  context: QueryContext,
  line: readonly Run[],
  { prefix, outcomes }: Children,
  invoked: RecordOf<"RUN_INVOKED">,
  invocable: AllowedTasks,
): Promise<Outcome | undefined> {
  const { engine } = context;
  const { state, finishedItems, evictedDependents, admission } = engine;
  const ids = outcomes.flatMap((outcome, index) => (isCompleted(outcome) ? [] : [prefix + index]));

  const retry = async (): Promise<Outcome | undefined> => {
    // `apply` can only tell that a job is a child while it's in memory.
    await Promise.all(ids.map((id) => finishedItems.restore(id)));
    await evictedDependents.restore(ids);

    const children = ids.flatMap((id) => childIndexOf(state, id) ?? []);
    if (children.some((child) => isStopping(state, child))) return undefined;

    const retries = new Map(children.map((child) => [child, planRetry(context, child)]));
    for (const [child, records] of retries) {
      const definition = ownDefinition(state.definitionOf(child));
      if (records.length > 0) checkMayInvoke({ task: taskOf(definition), onDead: definition.onDead }, invocable);
    }

    const awaited = children.filter((child) => retries.get(child)?.length !== 0 || !state.evictable.has(child));
    rejectDeadlock(
      engine,
      line,
      awaited.map((child) => heldGroupOf(engine, child)),
    );
    return commit(engine, [...retries.values()].flat(), invoked);
  };
  return finishedItems.withPinned(new Set(ids), () => admission.run({ keys: ids }, retry));
}

function isStopping(state: State, itemIndex: number): boolean {
  const { items, runs } = state;
  return items.children.abandoned.has(itemIndex) || runs.ofItem(itemIndex).some((run) => isCancelled(state, run));
}

/** A child that refuses a plain retry, because it would only die the same way, keeps its outcome. */
function planRetry({ engine, commands }: QueryContext, itemIndex: number): readonly LogRecord[] {
  if (!retriedStatuses.includes(engine.state.items.status.get(itemIndex))) return [];

  const records = commands.tryPlan((context) => jobPlanOf("retry", false, undefined)(context, itemIndex));
  return "kind" in records ? [] : records;
}

async function commit(engine: Engine, retries: readonly LogRecord[], invoked: LogRecord): Promise<Outcome> {
  const { logWriter, backPressure } = engine;
  engine.requireWritable();
  const growth = backPressure.reserve([...retries, invoked]);

  try {
    return await logWriter.inSameEntry(atomicBatch, () => {
      for (const record of retries) logWriter.propose(record, ignoreOutcome);
      return logWriter.submit(invoked);
    });
  } finally {
    backPressure.release(growth);
  }
}
