/**
 * Checks search against a ledger of every run known to have finished. Each one must be found exactly once with its
 * outcome, unless the search reports that its part of the history was pruned.
 */

import type { RunOutcome } from "../../src/index.ts";
import type { Fact, FoundRun } from "./facts.ts";

const outcomeByEvent: Readonly<Record<string, RunOutcome>> = {
  RUN_SUCCEEDED: "SUCCEEDED",
  RUN_DEAD: "DEAD",
  RUN_CANCELLED: "CANCELLED",
};

export class HistoryLedger {
  readonly problems: string[] = [];
  readonly #finished = new Map<string, FoundRun>();
  /** The runs that had finished when the current survey began. */
  #expected: readonly FoundRun[] = [];
  #surveyedRunIds: readonly string[] = [];
  readonly #isPruned: boolean;
  #wasDiskFull = false;

  constructor(isPruned: boolean) {
    this.#isPruned = isPruned;
  }

  /** On a full disk, pruning deletes before it records, so a kill in between makes pruned rows look missing. */
  get mayReportMissingRows(): boolean {
    return this.#isPruned && this.#wasDiskFull;
  }

  record(fact: Fact): void {
    if (fact.kind === "run") {
      const { type, runId, atMs = 0 } = fact.event;
      const outcome = outcomeByEvent[type];
      if (outcome !== undefined) this.#finished.set(runId, { runId, outcome, atMs });
    } else if (fact.kind === "disk") this.#wasDiskFull ||= fact.fault === "full";
    else if (fact.kind === "surveying") this.#expected = [...this.#finished.values()];
    else if (fact.kind === "survey") {
      this.#surveyedRunIds = fact.timers.flatMap(({ rows }) => rows.flatMap(({ runId }) => runId ?? []));
    } else if (fact.kind === "searched") this.#check(fact);
  }

  #check({ runs, prunedUntilMs, isDamaged }: Extract<Fact, { kind: "searched" }>): void {
    const { problems } = this;
    if (isDamaged && this.mayReportMissingRows) return;
    if (isDamaged) problems.push("search reports damaged history");
    if (prunedUntilMs !== undefined && !this.#isPruned) problems.push("search reports pruning, but no limit applies");
    const found = new Map<string, FoundRun>();
    for (const run of runs) {
      if (found.has(run.runId)) problems.push(`search found ${run.runId} twice`);
      found.set(run.runId, run);
      this.#finished.set(run.runId, run);
    }
    for (const { runId, outcome, atMs } of this.#expected) {
      const actual = found.get(runId)?.outcome;
      const isPruned = actual === undefined && prunedUntilMs !== undefined && atMs <= prunedUntilMs;
      if (actual !== outcome && !isPruned)
        problems.push(`${runId} was ${outcome}, but search found ${actual ?? "nothing"}`);
    }
    for (const runId of prunedUntilMs === undefined ? this.#surveyedRunIds : []) {
      if (!found.has(runId)) problems.push(`${runId} is in its timer's history, but search found nothing`);
    }
  }
}
