/** Implements `run.explain`: a run plus the context needed to diagnose it. */

import { type FinishedRun, newestRun } from "../../core/model/history.ts";
import { givenPayload } from "../../core/model/payload.ts";
import { formatRunId, parseRunId } from "../../core/model/run.ts";
import { dayMs, minuteMs } from "../../core/time/units.ts";
import { viewRow, viewRun } from "../../engine/views.ts";
import { runLogPath } from "../../logs/run-log-paths.ts";
import { lastLinesOf } from "../../logs/run-log-reader.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import type { InputOf } from "../contract/operations.ts";
import { getTimer } from "../handlers/reads.ts";
import { roundedDown, type WaitLimit } from "./aggregates.ts";
import { errorOf, failureList, lastPeriod } from "./failures.ts";
import type { Subjects } from "./groups.ts";
import { lastRunsOf, usualOf } from "./last-runs.ts";
import { offTimes, type Watched } from "./processes.ts";
import type { FailureList, RunExplained } from "./responses.ts";

const successesMax = 100;
const outputLinesMax = 200;

/** `runId` defaults to the timer's oldest unfinished run, or else its latest. Rejects with `KRON_RUN_NOT_FOUND`. */
export async function explainRun(
  watched: Watched,
  subjects: Subjects,
  { id, runId }: InputOf<"run.explain">,
  time: WaitLimit,
): Promise<RunExplained> {
  const { engine, history } = watched;
  const { data } = engine;
  const timerId = subjects.nameOf(id);
  const wanted = runId === undefined ? undefined : (parseRunId(runId) ?? -1);
  const slot = data.timers.slotOf(id);
  const live = slot === undefined ? undefined : data.runs.ofSlot(slot).find((run) => (wanted ?? run.id) === run.id);
  // Capture the live run first, because the state can change while we read the history.
  const now = live && {
    run: viewRun(engine, live),
    subject: subjects.ofSlot(live.slot),
    payload: givenPayload(live.payload ?? data.timers.payload(live.slot)),
  };
  const row = now === undefined ? await newestRun(history, { timerId: id, run: wanted }) : undefined;
  const own =
    now ?? (row && { entry: viewRow(id, row), subject: subjects.ofRow(row), payload: givenPayload(row.payload) });
  if (own === undefined) {
    const message = `${runId === undefined ? "No runs" : `Run ${quote(runId)} not`} found for ${quote(timerId)}`;
    throw new KronError("KRON_RUN_NOT_FOUND", message, {
      hint: "The timer hasn't run yet, or its history has been pruned",
    });
  }
  const run = live?.id ?? row?.run ?? 0;
  const scheduledAtMs = live?.scheduledAtMs ?? row?.scheduledAtMs ?? 0;
  const latest = row && (await newestRun(history, { timerId: id, above: row.n }));
  const failures = row?.outcome === "DEAD" ? await failuresLike(watched, subjects, row, time) : undefined;
  const isWhole = failures?.isWhole ?? true;
  return {
    ...own,
    isWhole,
    timerId,
    timer: (await getTimer(watched, { id, orNull: true }))?.timer,
    usualMs: usualOf(await lastRunsOf(watched, id)),
    output:
      run === 0 || watched.dataDir === undefined
        ? []
        : lastLinesOf(runLogPath(watched.dataDir, id, formatRunId(run)), outputLinesMax),
    group: isWhole ? failures?.groups[0] : undefined,
    succeededBefore: own.subject.kind === "task" ? 0 : await successesBefore(watched, id, row?.n),
    latest: latest && viewRow(id, latest),
    off: offTimes(watched).find(({ fromMs, toMs }) => fromMs <= scheduledAtMs && scheduledAtMs < toMs),
  };
}

function failuresLike(watched: Watched, subjects: Subjects, row: FinishedRun, time: WaitLimit): Promise<FailureList> {
  const lastDay = lastPeriod(watched, dayMs);
  const fromMs = roundedDown(row.finishedAtMs - dayMs / 2, minuteMs);
  const period = row.finishedAtMs >= lastDay.fromMs ? lastDay : { fromMs, toMs: fromMs + dayMs };
  return failureList(watched, subjects, period, time, errorOf(row).key);
}

async function successesBefore({ history }: Watched, timerId: string, below: number | undefined): Promise<number> {
  let count = 0;
  for await (const { rows } of history.read({ timerId, below })) {
    for (const { outcome } of rows) {
      if (outcome === "SKIPPED_OVERLAP") continue;
      if (outcome !== "SUCCEEDED" || count === successesMax) return count;
      count += 1;
    }
  }
  return count;
}
