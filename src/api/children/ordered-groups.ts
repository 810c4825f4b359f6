/** A waiting parent keeps its turn in an ordered group, so nothing that it waits for can be in line behind it. */

import { childIndexOf } from "../../core/apply/steps/end-children.ts";
import { splitScopedId, tenantOf } from "../../core/model/ids.ts";
import { isUnfinished } from "../../core/model/runs/children.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { optionError } from "../../core/options/option-parser.ts";
import type { State } from "../../core/state/state.ts";
import { type Registration, taskOf } from "../../engine/commands/registration.ts";
import type { Engine } from "../../engine/engine.ts";
import { quote } from "../../primitives/describe.ts";
import { lineOf } from "./ancestors.ts";

/** The latest call that could close a cycle of ordered groups. */
const latestCalls = new WeakMap<Engine, Promise<unknown>>();

/** If a run or an ancestor holds an ordered group, its call waits for the others like it, so that it can see their children. */
export function inTurn<Result>(engine: Engine, run: Run, call: () => Promise<Result>): Promise<Result> {
  const holdsGroup =
    engine.scheduler.router.hasOrderedQueues && byHeldGroup(engine, lineOf(engine.state, run)).size > 0;
  if (!holdsGroup) return call();

  const result = (latestCalls.get(engine) ?? Promise.resolve()).then(call, call);
  latestCalls.set(engine, result);
  return result;
}

/**
 * Throws `KRON_OPTION_INVALID` if a child in one of these groups would wait behind a run in `line`, directly or through other
 * waiting parents.
 */
export function rejectDeadlock(
  engine: Engine,
  line: readonly Run[],
  childGroups: readonly (string | undefined)[],
): void {
  const { state } = engine;
  const ancestors = byHeldGroup(engine, line);
  if (ancestors.size === 0) return;

  const visited = new Set<Run>();
  const groups = new Set(childGroups);
  let holders: ReadonlyMap<string, Run> | undefined;

  // The set grows as we go.
  for (const group of groups) {
    if (group === undefined) continue;

    const blocker = ancestors.get(group);
    if (blocker !== undefined) {
      const id = quote(splitScopedId(state.jobIdOf(blocker)).name);
      const message = `A child would never start, because it depends on the ordered group of ${id}, which waits for it`;
      throw optionError("group", message, "Give the child another queue or group, or do its work in a step");
    }

    holders ??= byHeldGroup(engine, state.runs.parents());
    for (const child of descendantsOf(engine, holders.get(group), visited)) groups.add(heldGroupOf(engine, child));
  }
}

/** Yields the item index of each unfinished job that a run is waiting for, unless the run has been `visited`. */
function* descendantsOf(engine: Engine, parent: Run | undefined, visited: Set<Run>): Generator<number> {
  if (parent?.metadata?.children === undefined || visited.has(parent)) return;
  visited.add(parent);

  for (const child of unfinishedChildrenOf(engine.state, parent)) {
    yield child;
    yield* descendantsOf(engine, engine.state.runs.ofItem(child)[0], visited);
  }
}

/** Returns the item indexes of the children that a run is waiting for. */
export function unfinishedChildrenOf(state: State, parent: Run): number[] {
  if (parent.metadata?.children === undefined) return [];

  const { prefix, outcomes } = parent.metadata.children;
  return Array.from(outcomes).flatMap((outcome, index) =>
    isUnfinished(outcome) ? (childIndexOf(state, prefix + index) ?? []) : [],
  );
}

function byHeldGroup(engine: Engine, runs: Iterable<Run>): Map<string, Run> {
  const holders = new Map<string, Run>();
  for (const run of runs) {
    const group = heldGroupOf(engine, run.itemIndex);
    if (group !== undefined) holders.set(group, run);
  }
  return holders;
}

/** Like `orderedGroupOf`, for a job that exists. */
export function heldGroupOf(engine: Engine, itemIndex: number): string | undefined {
  if (!engine.scheduler.router.hasOrderedQueues) return undefined;

  const { ids, groups } = engine.state.items;
  const definition = engine.state.definitionOf(itemIndex);
  return orderedGroupOf(engine, { id: ids.read(itemIndex), definition, group: groups.get(itemIndex) });
}

/** Returns a key for a job's queue and group, if the queue is ordered. */
export function orderedGroupOf(
  { queues }: Engine,
  { id, definition, group = "" }: Pick<Registration, "id" | "definition" | "group">,
): string | undefined {
  const task = taskOf(definition);
  const queue = task === undefined ? undefined : queues.of(task, tenantOf(id));
  return queue?.isOrdered ? `${queue.key}\0${group}` : undefined;
}
