/** Finds every job the slow way, with no index, kept count, term, or prefilter, for tests to compare those with. */

import { comparePositions, type Position, positionOf, rankOf } from "../../../src/api/search/job-position.ts";
import type { QueryContext } from "../../../src/api/shared/query-context.ts";
import { jobOfRow, type LiveTimerJob, liveJobsOf } from "../../../src/api/shared/timer-jobs.ts";
import type { JobState } from "../../../src/contract/results/job-views.ts";
import { splitScopedId, type Tenant } from "../../../src/core/model/ids.ts";
import type { LoggedError } from "../../../src/core/model/runs/logged-error.ts";
import { jobIdOfRow } from "../../../src/core/model/runs/timer-job-id.ts";
import { stateOfTombstone } from "../../../src/core/state/items/tombstones.ts";
import { decodeValue } from "../../../src/core/values/encoded-value.ts";
import { type ItemStatus, isFinishedState, lastErrorOf } from "../../../src/core/views/item-status.ts";
import { liveStatusOf } from "../../../src/engine/views.ts";
import { readAll } from "../../history/history-lab.ts";

export interface PlainJob {
  readonly name: string;
  readonly tenant: Tenant;
  readonly task: string | undefined;
  readonly group: string | undefined;
  readonly tags: readonly string[];
  readonly state: JobState;
  readonly isRecurring: boolean;
  readonly error: LoggedError | undefined;
  readonly payload: unknown;
  /** In a list of its own state, and in a list of several. */
  readonly position: Position;
  readonly mixedPosition: Position;
}

export async function scanEveryJob({ engine, history }: QueryContext): Promise<PlainJob[]> {
  const { state, clock } = engine;
  const { items, tombstones } = state;
  const jobs: PlainJob[] = [];

  for (const row of await readAll(history)) {
    const tombstone = tombstones.get(row.timerId);
    const isLast = tombstone?.lastRow === row.seq && items.indexOf(row.timerId) === undefined;
    const jobState = row.isOneShot ? isLast && stateOfTombstone(tombstone) : jobOfRow(state, row)?.state;
    if (!jobState || (row.task === undefined && row.definition?.notification !== undefined)) continue;

    const position: Position = { tier: -row.seq, placeMs: 0, rank: 0, itemIndex: 0 };
    jobs.push({
      ...splitScopedId(jobIdOfRow(row)),
      ...{ task: row.task, group: row.group, tags: row.tags, state: jobState, isRecurring: !row.isOneShot },
      ...{ error: row.detail?.failures?.at(-1)?.error, payload: decodeValue(row.payload) },
      ...{ position, mixedPosition: position },
    });
  }

  const add = (itemIndex: number, status: ItemStatus, timerJob?: LiveTimerJob): void => {
    const position = positionOf(engine, itemIndex, status, timerJob);
    const rank = rankOf(state, itemIndex, timerJob);
    jobs.push({
      ...splitScopedId(timerJob?.id ?? items.ids.read(itemIndex)),
      task: engine.scheduler.router.taskOf(itemIndex),
      group: items.groups.get(itemIndex),
      tags: state.tagsOf(itemIndex),
      state: status.state,
      isRecurring: timerJob !== undefined,
      error: timerJob ? timerJob.run?.failures?.latest().error : lastErrorOf(state, itemIndex),
      payload: items.payload(itemIndex),
      position,
      mixedPosition: isFinishedState(status.state)
        ? position
        : { tier: Number.MIN_SAFE_INTEGER, placeMs: 0, rank: -rank, itemIndex },
    });
  };
  for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
    if (!items.has(itemIndex)) continue;
    const { target, notification } = state.definitionOf(itemIndex);
    if (!state.isJob(itemIndex))
      for (const job of liveJobsOf(engine, itemIndex, clock.nowMs())) add(itemIndex, job.status, job);
    else if (target.kind === "task" || notification === undefined)
      add(itemIndex, liveStatusOf(engine, itemIndex, clock.nowMs()));
  }
  return jobs;
}

/** Sorts jobs as a list of `states` would. */
export function inListOrder(
  jobs: readonly PlainJob[],
  states: readonly JobState[],
  isOldestFirst: boolean,
): PlainJob[] {
  const field = states.length === 1 ? "position" : "mixedPosition";
  const sorted = jobs.toSorted((a, b) => comparePositions(a[field], b[field]));
  return isOldestFirst && (states.length > 1 || states.some(isFinishedState)) ? sorted.reverse() : sorted;
}
