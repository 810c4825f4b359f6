/** Finds every job the slow way, with no index, kept count, term, or prefilter, for tests to compare those with. */

import { comparePositions, type Position, positionOf, rankOf } from "../../../src/api/search/job-position.ts";
import type { QueryContext } from "../../../src/api/shared/query-context.ts";
import { jobOfRow, type LiveTimerJob, liveJobsOf } from "../../../src/api/shared/timer-jobs.ts";
import type { JobState } from "../../../src/contract/results/job-views.ts";
import { splitScopedId, type Tenant } from "../../../src/core/model/ids.ts";
import type { LoggedError } from "../../../src/core/model/runs/logged-error.ts";
import { jobIdOfRow } from "../../../src/core/model/runs/timer-job-id.ts";
import { stateOfTombstone } from "../../../src/core/state/timers/tombstones.ts";
import { decodeValue } from "../../../src/core/values/encoded-value.ts";
import { isFinishedState, lastErrorOf, type TimerStatus } from "../../../src/core/views/timer-status.ts";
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
  const { timers, tombstones } = state;
  const jobs: PlainJob[] = [];

  for (const row of await readAll(history)) {
    const tombstone = tombstones.get(row.timerId);
    const isLast = tombstone?.lastRow === row.seq && timers.indexOf(row.timerId) === undefined;
    const jobState = row.isOneShot ? isLast && stateOfTombstone(tombstone) : jobOfRow(state, row)?.state;
    if (!jobState || (row.task === undefined && row.definition?.notification !== undefined)) continue;

    const position: Position = [-row.seq, 0, 0, 0];
    jobs.push({
      ...splitScopedId(jobIdOfRow(row)),
      ...{ task: row.task, group: row.group, tags: row.tags, state: jobState, isRecurring: !row.isOneShot },
      ...{ error: row.detail?.failures?.at(-1)?.error, payload: decodeValue(row.payload) },
      ...{ position, mixedPosition: position },
    });
  }

  const add = (timerIndex: number, status: TimerStatus, timerJob?: LiveTimerJob): void => {
    const position = positionOf(engine, timerIndex, status, timerJob);
    const rank = rankOf(state, timerIndex, timerJob);
    jobs.push({
      ...splitScopedId(timerJob?.id ?? timers.ids.read(timerIndex)),
      task: engine.scheduler.router.taskOf(timerIndex),
      group: timers.groups.get(timerIndex),
      tags: state.tagsOf(timerIndex),
      state: status.state,
      isRecurring: timerJob !== undefined,
      error: timerJob ? timerJob.run?.failures?.latest().error : lastErrorOf(state, timerIndex),
      payload: timers.payload(timerIndex),
      position,
      mixedPosition: isFinishedState(status.state) ? position : [Number.MIN_SAFE_INTEGER, 0, -rank, timerIndex],
    });
  };
  for (let timerIndex = 0; timerIndex < timers.indexCount; timerIndex++) {
    if (!timers.has(timerIndex)) continue;
    const { target, notification } = state.definitionOf(timerIndex);
    if (!state.isJob(timerIndex))
      for (const job of liveJobsOf(engine, timerIndex, clock.nowMs())) add(timerIndex, job.status, job);
    else if (target.kind === "task" || notification === undefined)
      add(timerIndex, liveStatusOf(engine, timerIndex, clock.nowMs()));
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
