/** The health rules' thresholds, hysteresis, and merging, tested with handwritten facts. */

import * as assert from "uvu/assert";
import { assessHealth, noTrackedIssues, updateTrackedIssues } from "../../../src/core/health/assess.ts";
import type { HealthFacts, RecentRuns, RuntimeFacts, Workload } from "../../../src/core/health/facts.ts";
import { summarize } from "../../api/health/scenarios.ts";
import { suite } from "../../support/suite.ts";

const test = suite("health rules");
const minute = 60_000;
const nowMs = Date.parse("2026-01-01T00:00:00Z");

function factsOf(task: Partial<Workload>, runtime: Partial<RuntimeFacts> = {}): HealthFacts {
  const identity = { tenant: null, queue: "mail", task: "mail", isPaused: false, hasProcess: true };
  const healthy = { role: "leading", sinceMs: 1, isDiskFull: false } as const;
  return {
    nowMs,
    runtime: { ...healthy, downNodes: [], unresponsive: [], failingRules: [], ...runtime },
    workloads: [{ ...identity, lastActiveMs: 0, lastSuccessMs: 0, lastDeathMs: 0, ...task }],
    pauses: [],
    areDeathsKnown: true,
    tenants: [],
    queues: [],
  };
}

/** `count` jobs that have just finished, the first `deadCount` of them dead. */
function recentRuns(count: number, deadCount = 0): RecentRuns {
  const times = { scheduledAtMs: nowMs, startedAtMs: nowMs, finishedAtMs: nowMs };
  const runs = Array.from({ length: count }, (_, n) => ({
    ...times,
    isJob: true,
    isDead: n < deadCount,
    failedAtMs: [],
  }));
  return { runs, longestMs: 1, error: undefined };
}

function waitingFor(minutes: number): Partial<Workload> {
  const waiting = { count: 1, sinceMs: nowMs - minutes * minute, arrivedCount: 0, drainedCount: 1 };
  return { waiting, recent: recentRuns(0) };
}

/** Assesses each set of facts in turn, and returns how many issues were open and resolved after each. */
function play(...steps: readonly HealthFacts[]): string[] {
  let tracked = noTrackedIssues;
  return steps.map((facts) => {
    tracked = updateTrackedIssues(facts, tracked);
    const { issueCount, resolved } = assessHealth(facts, tracked);
    return `${issueCount}/${resolved.length}`;
  });
}

test("a failure-rate issue opens at 10% and 3 dead jobs, and clears below 5%", () => {
  const dying = (count: number, deadCount: number) =>
    factsOf({ lastDeathMs: nowMs, recent: recentRuns(count, deadCount) });
  assert.equal(play(dying(3, 3)), ["1/0"]);
  assert.equal(play(dying(2, 2), dying(100, 9), dying(100, 10), dying(100, 5), dying(100, 4)), [
    ...["0/0", "0/0", "1/0", "1/0", "0/1"],
  ]);
});

test("a retry-storm issue opens at 25% of recent jobs and 10 jobs, and clears below 10%", () => {
  const retrying = (count: number, successCount: number) => {
    const failedAtMs = Array.from({ length: count }, () => nowMs);
    const facts = { count, unfinishedCount: count, sinceMs: nowMs, stuckSinceMs: 0, failedAtMs };
    return factsOf({ retrying: facts, recent: recentRuns(successCount) });
  };
  assert.equal(play(retrying(9, 0), retrying(10, 31), retrying(10, 30), retrying(10, 90), retrying(10, 91)), [
    ...["0/0", "0/0", "1/0", "1/0", "0/1"],
  ]);
});

test("a backlog issue opens at 15 minutes, and clears below half of that", () => {
  assert.equal(play(...[14, 15, 8, 7].map((age) => factsOf(waitingFor(age)))), ["0/0", "1/0", "1/0", "0/1"]);
});

test("an issue isn't reported as resolved just because its task is paused or can't be measured", () => {
  const behind = factsOf(waitingFor(20));
  const paused = factsOf({ ...waitingFor(20), isPaused: true });
  const unscanned = { ...behind, workloads: undefined };
  assert.equal(play(behind, paused, unscanned, factsOf({})), ["1/0", "0/0", "0/0", "0/1"]);
  assert.is(assessHealth(unscanned, noTrackedIssues).status, "unknown");
});

test("a check is pending until the history that it needs has been read", () => {
  const { status, checks } = assessHealth(factsOf({ lastDeathMs: nowMs }), noTrackedIssues);
  assert.equal([status, checks[2]], ["unknown", { name: "failure-rate", status: "pending" }]);
});

test("a no-process issue replaces the task's backlog and unresponsive-worker issues, and isn't raised during a deploy", () => {
  const unresponsive = [{ tenant: null, name: "worker-3", tasks: ["mail"], sinceMs: nowMs - 5 * minute }];
  const stranded = { ...waitingFor(20), hasProcess: false };
  const issuesOf = (facts: HealthFacts) => summarize(assessHealth(facts, noTrackedIssues));
  assert.equal(issuesOf(factsOf(stranded, { unresponsive })), ["critical no-process mail"]);
  assert.equal(issuesOf(factsOf({}, { unresponsive })), ["warning process-unresponsive"]);
  assert.equal(issuesOf(factsOf({ ...stranded, lastActiveMs: nowMs - 5_000 })), []);
});

test("no checks pass on a node without a leader, and a tenant sees only that Kron is down", () => {
  const facts = factsOf({}, { role: "no-leader", lowFreeBytes: 1, droppedDeadJobs: { count: 2, lastAtMs: nowMs } });
  const health = assessHealth(facts, noTrackedIssues);
  assert.equal(summarize(health), ["critical no-leader", "warning disk-low", "warning dead-jobs-dropped"]);
  assert.not(health.checks.some(({ status }) => status === "passed"));
  assert.equal(summarize(assessHealth(facts, noTrackedIssues, "acme")), ["critical no-leader"]);
});

test("a distrusted clock is critical", () => {
  assert.equal(summarize(assessHealth(factsOf({}, { isClockBehind: true }), noTrackedIssues)), [
    "critical clock-behind",
  ]);
});

test.run();
