/** Decides how a timer is doing. Every list, page, chart, and count of timers reads this, and works out nothing itself. */

import { isInCode } from "../core/apply/items/define-item.ts";
import { Status } from "../core/model/runs/outcome.ts";
import type { Run } from "../core/model/runs/run.ts";
import { isFinishedState } from "../core/views/item-status.ts";
import { unresolvedLossOf } from "../core/views/unresolved-loss.ts";
import type { TimerCondition } from "../core/views/views.ts";
import type { Engine } from "./engine.ts";
import { itemStateOf } from "./views.ts";

/** Returns the first condition that applies, in the order that `TimerCondition` lists them. */
export function timerConditionOf(engine: Engine, itemIndex: number): TimerCondition {
  const { state } = engine;
  const timerState = itemStateOf(engine, itemIndex);
  const loss = unresolvedLossOf(state, itemIndex);

  if (!isFinishedState(timerState) && isGoneFromCode(engine, itemIndex)) return "undeclared";
  if (loss === "dying") return "dead";
  if (timerState === "orphaned") return "orphaned";
  if (loss === "expiring") return "missed";
  if (timerState === "paused") return "paused";
  if (state.items.liveRuns.get(itemIndex) > 0 && state.runs.ofItem(itemIndex).some(isBeingRetried)) return "retrying";

  // A schedule can end with a miss that was deliberate, or has been dismissed.
  return timerState === "missed" && !state.isJob(itemIndex) ? "completed" : timerState;
}

/** A paused timer has nothing to hold back, so it's never left over, although its code may be just as gone. */
function isGoneFromCode(engine: Engine, itemIndex: number): boolean {
  const { state, declaredTimers, orphanDeadlines } = engine;
  if (state.items.status.get(itemIndex) !== Status.PAUSED) return state.isLeftOver?.(itemIndex) === true;
  if (!isInCode(state, itemIndex) || !declaredTimers.hasWorker) return false;

  const isCallback = state.definitionOf(itemIndex).target.kind === "callback";
  if (isCallback && (engine.canRun(itemIndex) || orphanDeadlines.has(itemIndex))) return false;

  return !declaredTimers.isDeclaredAnywhere(state.items.ids.read(itemIndex));
}

/** An interruption, as by a deploy, isn't the job's failure. A job that has since got further, or snoozed, is past it. */
function isBeingRetried({ failures, isSnoozed, progressAtMs }: Run): boolean {
  const latest = failures?.latest();
  return latest !== undefined && latest.outcome !== "LOST" && !isSnoozed && progressAtMs <= latest.endedAtMs;
}
