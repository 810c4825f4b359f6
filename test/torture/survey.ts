/** A survey captures all timers and their history at one moment, using only the public API. */

import type { JitterOptions } from "../../src/core/options/timer-options.ts";
import { parseDuration } from "../../src/core/time/duration.ts";
import type { HistoryEntry, Kron } from "../../src/index.ts";
import { liveRuns, search } from "../support/inspect.ts";
import type { Fact, FoundRun, Mark, SurveyedRow, SurveyedTimer } from "./facts.ts";

const maxRows = 100_000;

/**
 * Reports a survey. Each history reflects the event loop iteration in which it was requested, but can take longer to
 * read, so the `surveying` fact marks that moment in the trace.
 */
export async function survey(kron: Kron, reportFact: (fact: Fact) => void): Promise<void> {
  const listed = await kron.list();
  reportFact({ kind: "surveying" });
  const timers = listed.map(async (timer): Promise<SurveyedTimer> => {
    const { id, state, payload, nextRunAtMs, options, runningCount, waitingCount } = timer;
    const { mark, rule } = payload as Mark;
    return {
      id,
      state,
      mark,
      rule,
      nextMs: nextRunAtMs,
      jitterMs: options.jitter === undefined ? 0 : parseDuration((options.jitter as JitterOptions).maxDelay, "jitter"),
      live: runningCount + waitingCount,
      rows: (await kron.timers.history(id, { limit: maxRows })).map(surveyRow).reverse(),
    };
  });
  for (const { timerId, runId, isManual, scheduledAtMs, dueAtMs } of await liveRuns(kron)) {
    if (isManual) reportFact({ kind: "triggered", runId });
    else reportFact({ kind: "unfinished", timerId, runId, scheduledMs: scheduledAtMs, dueMs: dueAtMs });
  }
  reportFact({ kind: "survey", timers: await Promise.all(timers) });
  reportFact(await searchAll(kron));
}

async function searchAll(kron: Kron): Promise<Fact> {
  const runs: FoundRun[] = [];
  for (let cursor: string | undefined; ;) {
    const { items, next, searchedToMs: _, ...gaps } = await search(kron, { state: ["finished"], limit: 500, cursor });
    for (const { runId, outcome, atMs } of items) if (runId && outcome) runs.push({ runId, outcome, atMs });
    if (next === undefined) return { kind: "searched", runs, ...gaps };
    cursor = next;
  }
}

function surveyRow(entry: HistoryEntry): SurveyedRow {
  const { outcome, runId, isManual, scheduledAtMs, lastScheduledAtMs, count, dueAtMs, attempts, failures } = entry;
  const token = (entry.result as { token?: number } | undefined)?.token;
  return {
    outcome,
    runId,
    isManual,
    firstMs: scheduledAtMs,
    lastMs: lastScheduledAtMs,
    count,
    dueMs: dueAtMs,
    startedMs: entry.startedAtMs,
    attempts,
    failures: failures.map(({ attempt, outcome: attemptOutcome }) => [attempt, attemptOutcome] as const),
    token,
  };
}
