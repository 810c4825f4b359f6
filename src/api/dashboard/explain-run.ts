/** Implements `run.explain`: a run plus the context needed to diagnose it. */

import type { InputOf } from "../../contract/operations.ts";
import type { FailureList, RunExplanation } from "../../contract/results/dashboard-views.ts";
import { typicalDurationMs } from "../../contract/text/history-text.ts";
import { isHandlerTarget } from "../../core/model/items/definition.ts";
import { type FinishedRun, newestRun } from "../../core/model/runs/history.ts";
import { formatRunId, parseRunId } from "../../core/model/runs/run.ts";
import { payloadOfRun } from "../../core/state/state.ts";
import { dayMs, minuteMs } from "../../core/time/units.ts";
import { decodeValue } from "../../core/values/encoded-value.ts";
import { viewRow, viewRun } from "../../engine/views.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { type Deadline, floorToMultiple } from "../shared/aggregates.ts";
import { type DashboardContext, downtimes } from "../shared/processes.ts";
import { RemovedJobs } from "../shared/removed-jobs.ts";
import { tailOutput } from "../shared/run-output.ts";
import { getTimer } from "../timers/read-timers.ts";
import { errorOf, lastPeriod, listFailures } from "./failures.ts";
import type { ItemGrouping } from "./groups.ts";
import { lastRunsOf } from "./last-runs.ts";

const maxSuccessStreak = 100;
const maxOutputLines = 200;

/** `runId` defaults to the item's oldest unfinished run, or else its latest. Rejects with `KRON_RUN_NOT_FOUND`. */
export async function explainRun(
  context: DashboardContext,
  grouping: ItemGrouping,
  { id, runId }: InputOf<"run.explain">,
  deadline: Deadline,
): Promise<RunExplanation> {
  const { engine, history, dataDir } = context;
  const { state } = engine;
  const timerId = grouping.nameOf(id);
  const wantedRunId = runId === undefined ? undefined : (parseRunId(runId) ?? -1);
  const itemIndex = state.items.indexOf(id);
  const liveRuns = itemIndex === undefined ? [] : state.runs.ofItem(itemIndex);
  const live = liveRuns.find((run) => (wantedRunId ?? run.id) === run.id);

  // Capture the live run first, because the state can change while we read the history.
  const liveDetails = live && {
    run: viewRun(engine, live),
    timerGroup: grouping.ofItemIndex(live.itemIndex),
    payload: decodeValue(payloadOfRun(state, live)),
  };
  const liveTarget = live && state.definitionOf(live.itemIndex).target;

  const row = liveDetails === undefined ? await newestRun(history, { timerId: id, run: wantedRunId }) : undefined;
  const details =
    liveDetails ?? (row && { entry: viewRow(row), timerGroup: grouping.ofRow(row), payload: decodeValue(row.payload) });
  if (details === undefined || (row !== undefined && (await new RemovedJobs(context).hasRow(row)))) {
    const message = `${runId === undefined ? "No runs" : `Run ${quote(runId)} not`} found for ${quote(timerId)}`;
    throw new KronError("KRON_RUN_NOT_FOUND", message, {
      hint: "The timer hasn't run yet, or its history has been pruned",
    });
  }

  const run = live?.id ?? row?.run ?? 0;
  const scheduledAtMs = live?.scheduledAtMs ?? row?.scheduledAtMs ?? 0;
  const latest = row && (await newestRun(history, { timerId: id, above: row.seq }));
  const failures = row?.outcome === "DEAD" ? await similarFailures(context, grouping, row, deadline) : undefined;
  // Handlers have no output file, and looking for one means querying every cluster node.
  const target = liveTarget ?? row?.definition?.target;
  const hasOutput = run !== 0 && dataDir !== undefined && (target === undefined || !isHandlerTarget(target));
  const isComplete = failures?.isComplete ?? true;
  const owner = await getTimer(context, { id, orNull: true, includeJobs: true });

  return {
    ...details,
    isComplete,
    timerId,
    timer: owner?.timer,
    typicalMs: typicalDurationMs(await lastRunsOf(context, id)),
    output: hasOutput ? await tailOutput({ ...context, dataDir }, id, formatRunId(run), maxOutputLines) : [],
    group: isComplete ? failures?.groups[0] : undefined,
    succeededBefore: details.timerGroup.kind === "task" ? 0 : await countSuccessesBefore(context, id, row?.seq),
    latest: latest && viewRow(latest),
    downtime: downtimes(context).find(({ fromMs, toMs }) => fromMs <= scheduledAtMs && scheduledAtMs < toMs),
  };
}

function similarFailures(
  context: DashboardContext,
  grouping: ItemGrouping,
  row: FinishedRun,
  deadline: Deadline,
): Promise<FailureList> {
  const lastDay = lastPeriod(context, dayMs);
  const fromMs = floorToMultiple(row.finishedAtMs - dayMs / 2, minuteMs);
  const period = row.finishedAtMs >= lastDay.fromMs ? lastDay : { fromMs, toMs: fromMs + dayMs };
  return listFailures(context, grouping, period, deadline, errorOf(row).key);
}

async function countSuccessesBefore(
  { history }: DashboardContext,
  timerId: string,
  below: number | undefined,
): Promise<number> {
  let count = 0;
  for await (const { rows } of history.read({ timerId, below })) {
    for (const { outcome } of rows) {
      if (outcome === "SKIPPED_OVERLAP") continue;
      if (outcome !== "SUCCEEDED" || count === maxSuccessStreak) return count;
      count += 1;
    }
  }
  return count;
}
