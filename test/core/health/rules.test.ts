/** The health rules, tested with handwritten facts. */

import * as assert from "uvu/assert";
import {
  assessHealth,
  healthWithoutLeader,
  noTrackedIssues,
  updateTrackedIssues,
} from "../../../src/core/health/assess.ts";
import {
  culpritOf,
  describeCheck,
  describeHealth,
  describeIssue,
  formatPercent,
  isLeftoverTimer,
} from "../../../src/core/health/describe.ts";
import type { HealthFacts, InstanceFacts, RuntimeFacts, Workload } from "../../../src/core/health/facts.ts";
import type { HealthIssue } from "../../../src/core/health/health.ts";
import { allowanceMsOf, findOutage } from "../../../src/core/health/judge.ts";
import { Tally } from "../../../src/core/health/tally.ts";
import { assertHas, summarize } from "../../api/health/scenarios.ts";
import { suite } from "../../support/suite.ts";

const test = suite("health rules");
const minute = 60_000;
const nowMs = Date.parse("2026-01-01T00:00:00Z");

function factsOf(task: Partial<Workload>, runtime: Partial<RuntimeFacts> = {}): HealthFacts {
  const healthy = { role: "leading", sinceMs: 1, isDiskFull: false } as const;
  return {
    nowMs,
    runtime: { ...healthy, downNodes: [], unresponsive: [], failingRules: [], ...runtime },
    workloads: [{ tenant: null, queue: "mail", task: "mail", waitingCount: 0, deadCount: 0, ...task }],
    pauses: [],
    tenants: [],
    queues: [],
  };
}

/** Each character is a job, oldest first: `.` succeeded, `x` is dead, `L` is late, and `?` still has time. */
function isFailing(jobs: string, { apartMs = 10 * minute, unresolvedCount = jobs.length } = {}): boolean {
  const counters = { ".": "succeeded", x: "lost", L: "late", "?": "open" } as const;
  const tally = new Tally();
  for (const [n, job] of [...jobs].entries()) tally.add(counters[job as "."], nowMs - (jobs.length - n) * apartMs);
  return findOutage({ slots: tally.slots, unresolvedCount }, nowMs) !== undefined;
}

test("a task is failing if its last 5 jobs, or half of its last 20, are bad", () => {
  for (const jobs of [".xxLxL", ".xxxxx??", ".?LLLLL??", "x.".repeat(10), "x"]) assert.ok(isFailing(jobs), jobs);
  for (const jobs of [".xxxx", "xxxxx.", `..${"x.".repeat(9)}`, "x.x.x.", "?", ""]) assert.not(isFailing(jobs), jobs);
});

test("a sample covers five minutes, but not the previous day or the jobs that were dismissed", () => {
  assert.not(isFailing(`${".".repeat(200)}${"x".repeat(40)}`, { apartMs: 1_000 }));
  assert.ok(isFailing("....x", { apartMs: 1_440 * minute }));
  assert.not(isFailing(".xxxxx", { unresolvedCount: 1 }));
});

test("a late backlog is stuck only while jobs keep arriving twice as fast as they succeed", () => {
  const isStuck = (...halves: (readonly [due: number, done: number])[]): boolean => {
    const tally = new Tally();
    for (const [half, [due, done]] of halves.entries()) {
      for (let n = 0; n < due + done; n++) tally.add(n < due ? "due" : "done", nowMs - (half === 0 ? 4 : 1) * minute);
    }
    const waiting = { sinceMs: 1, limitMs: 5 * minute };
    return findOutage({ slots: tally.slots, unresolvedCount: 0, waiting }, nowMs) !== undefined;
  };
  assert.equal(
    [isStuck(), isStuck([4, 2], [4, 2]), isStuck([4, 2], [3, 2]), isStuck([99, 2], [0, 2])],
    [true, true, false, false],
  );
});

test("a job's allowance follows expect.within, the usual time, and the timeout", () => {
  const minutesOf = (options: object, usualMs?: number, isUnderWay = true): number =>
    allowanceMsOf({ timeoutMs: 0, ...options }, { usualMs, isUnderWay }, isUnderWay) / minute;
  assert.equal(
    [minutesOf({}), minutesOf({}, undefined, false), minutesOf({}, 1), minutesOf({}, 4 * minute)],
    [60, 5, 5, 12],
  );
  assert.equal([minutesOf({ timeoutMs: 9 * minute }), minutesOf({ expectMs: minute, timeoutMs: 9 * minute })], [9, 1]);
});

test("a tally stays small without forgetting a job, and survives a snapshot", () => {
  const tally = new Tally();
  for (let n = 0; n < 2_000; n++) tally.addSuccess(nowMs + (n - (n % 7)) * minute, nowMs + n * minute);

  assert.is(tally.slots.length, 32);
  assert.is(
    tally.slots.reduce((total, { succeeded }) => total + succeeded, 0),
    2_000,
  );
  const restored = new Tally(tally.toStored());
  assert.equal([restored.slots, restored.usualMs], [tally.slots, tally.usualMs]);

  tally.forgetAfter(nowMs - minute);
  assert.equal(tally.slots, []);
});

test("an issue isn't resolved just because it can't be measured", () => {
  const finding = { kind: "missed", tenant: null, task: "mail", count: 1, severity: "warning", sinceMs: 1 } as const;
  const tracked = updateTrackedIssues(factsOf({ finding }), noTrackedIssues);
  const unscanned = { ...factsOf({}), workloads: undefined };

  assert.is(updateTrackedIssues(unscanned, tracked).open.length, 1);
  assert.is(assessHealth(unscanned, tracked).status, "unknown");
  assert.is(updateTrackedIssues(factsOf({}), tracked).resolved.length, 1);
});

test("no checks pass on a node without a leader, and a tenant sees only that Kron is down", () => {
  const facts = factsOf({}, { role: "no-leader", lowFreeBytes: 1, droppedDeadJobs: { count: 2, lastAtMs: nowMs } });
  const health = assessHealth(facts, noTrackedIssues);
  assert.equal(summarize(health), ["critical no-leader", "warning disk-low", "warning dead-jobs-dropped"]);
  assert.not(health.checks.some(({ status }) => status === "passed"));
  assert.equal(summarize(assessHealth(facts, noTrackedIssues, "acme")), ["critical no-leader"]);
});

test("a tenant hears that only this node is down, but not where the others are", () => {
  const facts = factsOf({}, { role: "stopped", peers: ["10.0.0.2:7380"] });
  assert.match(JSON.stringify(assessHealth(facts, noTrackedIssues)), "10.0.0.2");
  const seen = JSON.stringify(assessHealth(facts, noTrackedIssues, "acme"));
  assert.match(seen, "its other nodes");
  assert.not.match(seen, "10.0.0.2");
});

test("reserved IDs raise an issue before any has to be freed", () => {
  const healthAt = (count: number) =>
    assessHealth(factsOf({}, { reservedIds: { count, limit: 100 } }), noTrackedIssues);
  assert.equal([74, 75, 90].map(healthAt).map(summarize), [
    [],
    ["warning reserved-ids-limit"],
    ["critical reserved-ids-limit"],
  ]);
});

test("a distrusted clock is critical", () => {
  assert.equal(summarize(assessHealth(factsOf({}, { isClockBehind: true }), noTrackedIssues)), [
    "critical clock-behind",
  ]);
});

test("a full disk is critical, and replaces the warning about low space", () => {
  const health = assessHealth(factsOf({}, { isDiskFull: true, lowFreeBytes: 1 }), noTrackedIssues);
  assert.equal(summarize(health), ["critical disk-full"]);
  assert.match(health.issues[0]?.message ?? "", "disk is full");
});

test("a tenant's pause counts only that tenant's waiting jobs", () => {
  const mail = { queue: "mail", task: "mail", deadCount: 0 };
  const workloads = [
    { ...mail, tenant: "acme", waitingCount: 2 },
    { ...mail, tenant: "globex", waitingCount: 5 },
  ];
  const pauses = [{ tenant: "acme", sinceMs: 1 }];
  const { issues } = assessHealth({ ...factsOf({}), workloads, pauses }, noTrackedIssues);
  assertHas(issues[0] ?? {}, { kind: "paused", tenant: "acme", count: 2 });
});

test("an issue names the first ten paused groups, and counts the rest", () => {
  const pauses = Array.from({ length: 12 }, (_, n) => ({ tenant: null, queue: "mail", group: `g${n}`, sinceMs: 1 }));
  const { issues } = assessHealth({ ...factsOf({}), pauses }, noTrackedIssues);
  assert.match(issues[0]?.message ?? "", "g9, and 2 more");
});

test("a single dropped job is described in the singular", () => {
  const { issues } = assessHealth(factsOf({}, { droppedDeadJobs: { count: 1, lastAtMs: nowMs } }), noTrackedIssues);
  assert.match(issues[0]?.message ?? "", /^1 dead job was .* it\.$/);
});

test("an instance that's down is critical, unless another one is serving", () => {
  const severitiesOf = (...instances: InstanceFacts[]) =>
    assessHealth(factsOf({}, { instances }), noTrackedIssues).issues.map(({ severity }) => severity);
  const failed = { name: "web.0", state: "failed", crashes: 1 };
  const ready = { name: "web.1", state: "ready", crashes: 2 };

  assert.equal(severitiesOf(failed), ["critical"]);
  assert.equal(severitiesOf(failed, ready), ["warning"]);
  assert.equal(severitiesOf({ ...ready, crashes: 3 }), ["critical"]);
  assert.equal(severitiesOf({ ...ready, state: "stopped", crashes: 3 }), []);
});

test("a timer that misses runs is only a leftover if its callback is gone", () => {
  const missed = { check: "progress", kind: "missed", count: 1, sinceMs: 1, tenant: null } as const;
  assert.not(isLeftoverTimer(missed));
  assert.ok(isLeftoverTimer({ ...missed, isOrphaned: true }));
});

test("the advice for work that no process can run depends on whether it has a task", () => {
  const stuck = { check: "progress", kind: "stuck", cause: "no-process", count: 1, sinceMs: 1, tenant: null } as const;
  assert.match(describeIssue({ ...stuck, timerId: "report" }, nowMs).nextStep, "cancel the timer");
  assert.match(describeIssue({ ...stuck, task: "mail" }, nowMs).nextStep, "registers this task");
});

test("an issue behind a wait names it", () => {
  const late = { check: "progress", kind: "late", cause: "behind-wait", count: 1, sinceMs: 1, tenant: null } as const;
  assert.match(describeIssue({ ...late, reason: "approval" }, nowMs).cause, "approval");
});

test("an issue with payload files says how many there are", () => {
  for (const kind of ["payloads-damaged", "payloads-unreadable"] as const) {
    const issue = { check: "runtime", kind, sinceMs: 1, tenant: null } as const;
    assert.match(describeIssue({ ...issue, count: 1 }, nowMs).title, /^A /);
    assert.match(describeIssue({ ...issue, count: 3 }, nowMs).title, /^3 /);
  }
});

test("the advice for paused groups agrees with their number", () => {
  const issue = { check: "progress", kind: "groups-paused", names: ["ada"], sinceMs: 1, tenant: null } as const;
  assert.match(describeIssue({ ...issue, count: 1 }, nowMs).nextStep, /\bit\b/);
  assert.match(describeIssue({ ...issue, count: 3 }, nowMs).nextStep, /\bthem\b/);
});

test("a process that has stopped responding is a warning that names it", () => {
  const unresponsive = [{ name: "web.0", sinceMs: nowMs - minute, tenant: null }];
  const health = assessHealth(factsOf({}, { unresponsive }), noTrackedIssues);

  assert.equal(summarize(health), ["warning process-unresponsive"]);
  assert.match(health.issues.map((issue) => describeIssue(issue, nowMs).title).join(), "web.0");
});

test("the status isn't ok while a node is out of reach, but only a confirmed loss is an issue", () => {
  const assess = (isConfirmed: boolean, role: RuntimeFacts["role"] = "leading") =>
    assessHealth(factsOf({}, { role, downNodes: [{ name: "n3", sinceMs: 5, isConfirmed }] }), noTrackedIssues);

  assert.equal([assess(false).status, assess(false).issues], ["unknown", []]);
  assertHas(assess(true).issues[0] as HealthIssue, { kind: "node-down", names: ["n3"], sinceMs: 5 });
  assertHas(assess(true, "no-leader").issues[0] as HealthIssue, { kind: "no-leader", unreachable: ["n3"], sinceMs: 1 });
});

test("a stopped node doesn't speak for its cluster", () => {
  const { issues } = assessHealth(factsOf({}, { role: "stopped", peers: ["10.0.0.2:7380"] }), noTrackedIssues);
  assert.match(String(issues[0]?.message), /^This node is down.*10\.0\.0\.2:7380/);
});

test("a crash loop names its job, and the processes that it lost", () => {
  const issue = { kind: "crash-loop", crashCount: 3, jobId: "resize:1", runId: "run_1" } as const;
  assert.is(culpritOf(issue), "resize:1");
  const described = { ...issue, check: "progress", sinceMs: 1, tenant: null } as const;
  assert.match(describeIssue(described, nowMs).cause, /3 .* resize:1/);
  assert.match(describeIssue({ ...described, names: ["shop on web-1"] }, nowMs).cause, "shop on web-1");
});

test("the progress check shows how many tasks and timers are behind", () => {
  assert.is(describeCheck({ name: "progress", status: "failed", value: 3 }).value, "3 behind");
});

test("a share is only shown as 0% or 100% if that's exact", () => {
  assert.equal([0, 0.004, 0.005, 0.5, 0.999, 1].map(formatPercent), ["0%", "<1%", "1%", "50%", "99%", "100%"]);
});

test("the default view sums up a tenant's issues in one", () => {
  const pauses = ["mail", "print"].map((queue) => ({ tenant: "acme", queue, sinceMs: 1 }));
  const { issues } = assessHealth({ ...factsOf({}), pauses }, noTrackedIssues, null);
  assert.is(issues.length, 1);
  assertHas(issues[0] ?? {}, { kind: "tenant-issues", tenant: "acme", count: 2 });
});

test("nothing is called healthy without a leader", () => {
  const health = healthWithoutLeader(nowMs, nowMs);
  assert.match(describeHealth(health).detail, "haven't run");
  assert.is(describeCheck({ name: "progress", status: "pending" }).value, "Not measured");
  assert.is(describeCheck({ name: "runtime", status: "failed", value: 0 }).value, "Down");
});

test("the summary only mentions queues and timers if any are healthy", () => {
  const health = assessHealth(factsOf({}, { isDiskFull: true }), noTrackedIssues);
  assert.is(describeHealth(health).detail, "1 queue is healthy.");
  assert.is(describeHealth({ ...health, queueCount: 4, unhealthyQueueCount: 3 }).detail, "1 of 4 queues is healthy.");
  assert.is(describeHealth({ ...health, unhealthyQueueCount: 1 }).detail, "");
  assert.is(describeHealth({ ...health, queueCount: 0 }).detail, "");
});

test.run();
