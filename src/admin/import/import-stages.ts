import type { ImportedTimer } from "./imported-timer.ts";

type Staged = Pick<ImportedTimer, "id" | "isFinished" | "finishedAtMs" | "awaitedIds">;

/**
 * Splits timers into groups that can each be written concurrently. The finished ones come first, in the order that they'll
 * be evicted. Any other comes after the children and dependencies that it's waiting for, and otherwise keeps its place.
 */
export function splitIntoStages<Timer extends Staged>(timers: readonly Timer[]): Timer[][] {
  const unfinished = new Map(timers.filter(({ isFinished }) => !isFinished).map((timer) => [timer.id, timer]));
  const stages = [timers.filter(({ isFinished }) => isFinished).sort((a, b) => a.finishedAtMs - b.finishedAtMs)];
  const depths = findDepths(unfinished);

  for (const timer of unfinished.values()) {
    const depth = depths.get(timer.id) ?? 1;
    while (stages.length <= depth) stages.push([]);
    stages[depth]?.push(timer);
  }
  return stages;
}

/** A depth-first search. It's iterative because chains can be long, and it ignores an edge that would close a cycle. */
function findDepths(timers: ReadonlyMap<string, Staged>): Map<string, number> {
  const depths = new Map<string, number>();
  const path = [
    {
      id: "",
      depth: 0,
      remaining: [...timers.values()].flatMap((timer) => (timer.awaitedIds.length > 0 ? timer.id : [])),
    },
  ];

  for (let top = path.at(-1); top !== undefined; top = path.at(-1)) {
    const id = top.remaining.at(-1);
    if (id === undefined) {
      depths.set(top.id, top.depth);
      path.pop();
    } else if (depths.has(id) || !timers.has(id)) {
      top.depth = Math.max(top.depth, (depths.get(id) ?? 0) + 1);
      top.remaining.pop();
    } else {
      depths.set(id, 0);
      path.push({ id, depth: 1, remaining: [...(timers.get(id) as Staged).awaitedIds] });
    }
  }
  return depths;
}
