import type { ImportedItem } from "./imported-item.ts";

type Staged = Pick<ImportedItem, "id" | "isFinished" | "finishedAtMs" | "awaitedIds">;

/**
 * Splits items into groups that can each be written concurrently. The finished ones come first, in the order that they'll
 * be evicted. Any other comes after the children and dependencies that it's waiting for, and otherwise keeps its place.
 */
export function splitIntoStages<Item extends Staged>(items: readonly Item[]): Item[][] {
  const unfinished = new Map(items.filter(({ isFinished }) => !isFinished).map((item) => [item.id, item]));
  const stages = [items.filter(({ isFinished }) => isFinished).sort((a, b) => a.finishedAtMs - b.finishedAtMs)];
  const depths = findDepths(unfinished);

  for (const item of unfinished.values()) {
    const depth = depths.get(item.id) ?? 1;
    while (stages.length <= depth) stages.push([]);
    stages[depth]?.push(item);
  }
  return stages;
}

/** A depth-first search. It's iterative because chains can be long, and it ignores an edge that would close a cycle. */
function findDepths(items: ReadonlyMap<string, Staged>): Map<string, number> {
  const depths = new Map<string, number>();
  const path = [
    {
      id: "",
      depth: 0,
      remaining: [...items.values()].flatMap((item) => (item.awaitedIds.length > 0 ? item.id : [])),
    },
  ];

  for (let top = path.at(-1); top !== undefined; top = path.at(-1)) {
    const id = top.remaining.at(-1);
    if (id === undefined) {
      depths.set(top.id, top.depth);
      path.pop();
    } else if (depths.has(id) || !items.has(id)) {
      top.depth = Math.max(top.depth, (depths.get(id) ?? 0) + 1);
      top.remaining.pop();
    } else {
      depths.set(id, 0);
      path.push({ id, depth: 1, remaining: [...(items.get(id) as Staged).awaitedIds] });
    }
  }
  return depths;
}
