/** Lists what a job is waiting for, and what's waiting for it. */

import { splitScopedId } from "../../core/model/ids.ts";
import { finishedStateOf, isFinishedStatus, Status } from "../../core/model/runs/outcome.ts";
import type { Dependency } from "../../core/state/timers/dependency-table.ts";
import type { Engine } from "../../engine/engine.ts";
import { liveStatusOf } from "../../engine/views.ts";
import type { JobDetails, RelatedJobs } from "../contract/job-views.ts";

const maxListedJobs = 50;

/** Returns a job's dependencies and dependents, as far as the dependents are still in memory. */
export function relatedJobsOf(engine: Engine, id: string): Pick<JobDetails, "dependencies" | "dependents"> {
  const { timers, dependencies } = engine.state;
  const own = dependencies.get(timers.indexOf(id) ?? -1)?.dependencies;
  const dependents = Array.from(dependencies.dependentsOf(id).keys(), ({ timerIndex }) => ({
    id: timers.ids.read(timerIndex),
    status: timers.status.get(timerIndex),
  }));

  return {
    ...(own !== undefined && { dependencies: listJobs(engine, own) }),
    ...(dependents.length > 0 && { dependents: listJobs(engine, dependents) }),
  };
}

function listJobs(engine: Engine, all: readonly Pick<Dependency, "id" | "status">[]): RelatedJobs {
  const listed = all.toSorted((a, b) => orderOf(a.status) - orderOf(b.status)).slice(0, maxListedJobs);
  const jobs = listed.map(({ id, status }) => {
    const timerIndex = isFinishedStatus(status) ? undefined : engine.state.timers.indexOf(id);
    const state =
      timerIndex === undefined ? finishedStateOf(status) : liveStatusOf(engine, timerIndex, engine.clock.nowMs())[0];
    return { id: splitScopedId(id).name, state };
  });

  return { total: all.length, jobs };
}

function orderOf(status: number): number {
  if (status === Status.COMPLETED) return 2;
  return isFinishedStatus(status) ? 0 : 1;
}
