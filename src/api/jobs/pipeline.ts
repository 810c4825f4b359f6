/** Finds everything that a job depends on, and everything that depends on it, as far as those are still in memory. */

import type { JobRow, JobState, Pipeline, PipelineEntry } from "../../contract/results/job-views.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import { finishedStateOf, isFinishedStatus } from "../../core/model/runs/outcome.ts";
import { maxDependencies } from "../../core/options/depends-on.ts";
import type { Dependency } from "../../core/state/items/dependency-table.ts";
import { isFinishedState } from "../../core/views/item-status.ts";
import type { Engine } from "../../engine/engine.ts";
import { liveStatusOf } from "../../engine/views.ts";

type Neighbor = Pick<Dependency, "id" | "status">;

const maxNamedJobs = 6;
/** These apply in each direction. They also end the walk if reused IDs have formed a cycle. */
const maxDepth = 10;
const maxEdges = 2 * maxDependencies;

/** Returns undefined if the job has neither dependencies nor dependents. `scopedId` includes its tenant. */
export function pipelineOf(engine: Engine, scopedId: string, job: JobRow): Pipeline | undefined {
  const { items, dependencies } = engine.state;
  const before = walk(scopedId, (id) => dependencies.get(items.indexOf(id) ?? -1)?.dependencies ?? []);
  const after = walk(scopedId, function* (id) {
    for (const { itemIndex } of dependencies.dependentsOf(id).keys())
      yield { id: items.ids.read(itemIndex), status: items.status.get(itemIndex) };
  });
  if (before.levels.length + after.levels.length === 0) return undefined;

  const stages = [
    ...before.levels.toReversed().map((level) => summarize(engine, level)),
    [{ id: job.id, state: job.state }],
    ...after.levels.map((level) => summarize(engine, level)),
  ];
  return { stages, isPartial: before.isPartial || after.isPartial };
}

/** Groups jobs by their longest path from `startId`, so that none shares a level with one that it depends on. */
function walk(
  startId: string,
  neighborsOf: (id: string) => Iterable<Neighbor>,
): { levels: Neighbor[][]; isPartial: boolean } {
  const found = new Map<string, Neighbor & { readonly depth: number }>();
  const queue = [{ id: startId, depth: 0 }];
  let edgeCount = 0;
  let isPartial = false;

  for (const from of queue) {
    const depth = from.depth + 1;
    for (const { id, status } of neighborsOf(from.id)) {
      isPartial = depth > maxDepth || ++edgeCount > maxEdges;
      if (isPartial) break;
      if (id === startId || found.get(id)?.depth === depth) continue;
      found.set(id, { id, status, depth });
      queue.push({ id, depth });
    }
    if (isPartial) break;
  }

  const levels = Array.from({ length: maxDepth }, (): Neighbor[] => []);
  for (const job of found.values()) levels[job.depth - 1]?.push(job);
  return { levels: levels.filter(({ length }) => length > 0), isPartial };
}

function summarize(engine: Engine, level: readonly Neighbor[]): PipelineEntry[] {
  const nowMs = engine.clock.nowMs();
  const jobs = level.map(({ id, status }) => {
    const itemIndex = isFinishedStatus(status) ? undefined : engine.state.items.indexOf(id);
    const state = itemIndex === undefined ? finishedStateOf(status) : liveStatusOf(engine, itemIndex, nowMs).state;
    return { id: splitScopedId(id).name, state };
  });
  if (jobs.length <= maxNamedJobs) return jobs;

  jobs.sort((a, b) => orderOf(a.state) - orderOf(b.state));
  const counts = new Map<JobState, number>();
  for (const { state } of jobs.splice(maxNamedJobs)) counts.set(state, (counts.get(state) ?? 0) + 1);
  return [...jobs, ...Array.from(counts, ([state, count]) => ({ state, count }))];
}

function orderOf(state: JobState): number {
  if (state === "completed") return 3;
  if (isFinishedState(state)) return 0;
  return state === "running" || state === "retrying" ? 1 : 2;
}
