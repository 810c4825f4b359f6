/** Tests the checker itself, by showing it each kind of violation that it's supposed to catch. */

import * as assert from "uvu/assert";
import type { RunEvent, TimerEvent } from "../../src/index.ts";
import { suite } from "../support/suite.ts";
import type { Fact, Rule, SurveyedRow, SurveyedTimer } from "./facts.ts";
import { Occurrences } from "./occurrences.ts";
import { Recorder } from "./recorder.ts";
import { emptyStats, findCoverageGaps } from "./stats.ts";

const test = suite("torture/recorder");

const rule: Rule = { kind: "grid", key: "every 50", stepMs: 50, isAligned: false };
const maxRows = 100;

const requested = (requestNumber: number, action: "schedule" | "pause" | "cancel" | "trigger", mark = "m1"): Fact => ({
  kind: "requested",
  requestNumber,
  action,
  id: "t",
  ...(action === "schedule" && { mark, rule }),
});
const done = (requestNumber: number, runId?: string): Fact => ({
  kind: "done",
  requestNumber,
  changed: true,
  ...(runId !== undefined && { runId }),
});
const timer = (type: TimerEvent["type"], atMs: number): Fact => ({
  kind: "timer",
  event: { type, timerId: "t", atMs },
});
const run = (type: RunEvent["type"], runId: string, attempt: number): Fact => ({
  kind: "run",
  event: { type, timerId: "t", runId, attempt },
});
const started = (runId: string, attempt: number, token: number, scheduledMs: number): Fact => ({
  kind: "started",
  timerId: "t",
  runId,
  attempt,
  token,
  isManual: false,
  scheduledMs,
  dueMs: scheduledMs + 1,
});
const row = (runId: string, firstMs: number, token: number, more: Partial<SurveyedRow> = {}): SurveyedRow => ({
  outcome: "SUCCEEDED",
  runId,
  isManual: false,
  firstMs,
  lastMs: firstMs,
  count: 1,
  dueMs: firstMs + 1,
  attempts: 1,
  failures: [],
  token,
  ...more,
});
const survey = (rows: readonly SurveyedRow[], nextMs: number, more: Partial<SurveyedTimer> = {}): Fact => ({
  kind: "survey",
  timers: [{ id: "t", state: "scheduled", mark: "m1", rule, nextMs, jitterMs: 0, live: 0, rows, ...more }],
});

/** A timer that's created at 1,000 and runs twice. */
const setup: readonly Fact[] = [
  ...[requested(1, "schedule"), timer("TIMER_CREATED", 1_000), done(1)],
  ...[run("RUN_DUE", "r1", 0), run("RUN_STARTED", "r1", 1), started("r1", 1, 10, 1_050)],
  run("RUN_SUCCEEDED", "r1", 1),
  ...[run("RUN_DUE", "r2", 0), run("RUN_STARTED", "r2", 1), started("r2", 1, 20, 1_100)],
  run("RUN_SUCCEEDED", "r2", 1),
];
const rows = [row("r1", 1_050, 10), row("r2", 1_100, 20)] as const;

/**
 * Returns the problems found in a series of process reports. Each process exits, and the last one has finished all
 * runs.
 */
function findProblems(...processes: readonly (readonly Fact[])[]): string[] {
  const recorder = new Recorder(maxRows);
  for (const facts of processes) {
    for (const fact of facts) recorder.record(fact);
    recorder.onProcessExit();
  }
  recorder.finish();
  return recorder.problems;
}

function assertFinds(problems: readonly string[], expected: RegExp): void {
  assert.ok(
    problems.some((problem) => expected.test(problem)),
    `${expected} in ${JSON.stringify(problems)}`,
  );
}

test("finds no problems in a consistent trace", () => {
  assert.equal(findProblems(setup, [survey(rows, 1_150)]), []);
});

test("accepts a trigger that returns a run whose process died before reporting it", () => {
  const again: Fact[] = [{ kind: "triggered", runId: "r9" }, requested(1, "trigger"), done(1, "r9")];
  assert.equal(findProblems([...setup, requested(2, "trigger")], again, [survey(rows, 1_150)]), []);
});

test("accepts changes that went unreported when a process died", () => {
  const unreported = [...rows, row("r3", 1_150, 31, { attempts: 2, failures: [[1, "LOST"]] })];
  const lost = [run("RUN_DUE", "r3", 0), started("r3", 1, 30, 1_150)];
  const retried = [run("RUN_LOST", "r3", 1), started("r3", 2, 31, 1_150)];
  assert.equal(findProblems([...setup, ...lost], retried, [survey(unreported, 1_200)]), []);
});

test("detects a missing timer and an unexpected one", () => {
  assertFinds(findProblems(setup, [{ kind: "survey", timers: [] }]), /t: is missing, but should be active/);
  assertFinds(findProblems([survey([], 1_150)]), /was never scheduled/);
});

test("allows either start time for overlapping schedule changes, but not for sequential ones", () => {
  const other = { kind: "grid", key: "every 16", stepMs: 16, isAligned: false } as const;
  const [second, third] = [requested(2, "schedule", "m2"), requested(3, "schedule", "m3")].map((fact) => ({
    ...fact,
    rule: other,
  }));
  const [secondEvent, thirdEvent] = [timer("TIMER_UPDATED", 1_110), timer("TIMER_UPDATED", 1_118)];
  const overlapping = [second, third, secondEvent, thirdEvent, done(2), done(3)] as Fact[];
  const sequential = [second, secondEvent, done(2), third, thirdEvent, done(3)] as Fact[];
  const runs = [run("RUN_DUE", "r3", 0), started("r3", 1, 30, 1_134), run("RUN_SUCCEEDED", "r3", 1)];
  const end = survey([...rows, row("r3", 1_134, 30)], 1_150, { mark: "m3", rule: other });
  assert.equal(findProblems([...setup, ...overlapping, ...runs], [end]), []);
  assertFinds(findProblems([...setup, ...sequential, ...runs], [end]), /1126 has no outcome/);
});

test("detects a lost acknowledged definition", () => {
  const second = [requested(2, "schedule", "m2"), timer("TIMER_UPDATED", 1_120), done(2)];
  assertFinds(
    findProblems([...setup, ...second], [survey(rows, 1_150)]),
    /has definition m1, but the last acknowledged one is m2/,
  );
});

test("detects a lost pause or cancellation, but allows either result if it was never acknowledged", () => {
  const pause = [requested(2, "pause"), timer("TIMER_PAUSED", 1_120), done(2)];
  assertFinds(findProblems([...setup, ...pause], [survey(rows, 1_150)]), /is scheduled, but should be paused/);
  const cancel = [requested(2, "cancel"), timer("TIMER_CANCELLED", 1_120), done(2)];
  assertFinds(findProblems([...setup, ...cancel], [survey(rows, 1_150)]), /is scheduled, but should be cancelled/);
  assert.equal(findProblems([...setup, requested(2, "pause")], [survey(rows, 1_150)]), []);
  assert.equal(findProblems([...setup, requested(2, "pause")], [survey(rows, 1_150, { state: "paused" })]), []);
  assertFinds(
    findProblems([...setup, timer("TIMER_PAUSED", 1_120)], [survey(rows, 1_150)]),
    /without a matching request/,
  );
});

test("detects a finished run that's missing from the history or has a different outcome", () => {
  assertFinds(findProblems(setup, [survey([rows[0]], 1_150)]), /r2 was reported/);
  assertFinds(findProblems(setup, [survey([rows[1]], 1_150)]), /r1 was reported but is missing from the history/);
  assertFinds(findProblems(setup, [survey([], 1_150)]), /r2 was reported but is missing from the history/);
  const dead = row("r2", 1_100, 20, { outcome: "DEAD", failures: [[1, "FAILED"]] });
  assertFinds(
    findProblems(setup, [survey([rows[0], dead], 1_150)]),
    /r2 was reported as SUCCEEDED, but the history has DEAD/,
  );
  const others = [row("r0", 1_000, 5), ...rows];
  assertFinds(findProblems(setup, [survey(others, 1_150)]), /r0 is in the history but was never reported/);
  assertFinds(findProblems(setup, [survey([rows[0], { ...rows[1], token: 21 }], 1_150)]), /result of token 21/);
});

test("allows missing rows only when the history is full", () => {
  const many = Array.from({ length: maxRows }, (_, n) => ({ ...row(`x${n}`, 1_150 + n * 50, 100 + n), n }));
  const reported = many.flatMap(({ runId, firstMs, token }) => [
    started(runId ?? "", 1, token ?? 0, firstMs),
    run("RUN_SUCCEEDED", runId ?? "", 1),
  ]);
  const nextMs = 1_150 + maxRows * 50;
  assert.equal(findProblems([...setup, ...reported], [survey(many, nextMs)]), []);
  assertFinds(
    findProblems([...setup, ...reported], [survey(many.slice(1), nextMs)]),
    /x0 was reported but is missing from the history/,
  );
});

test("detects an attempt that starts twice, out of order, or after its run finished", () => {
  assertFinds(
    findProblems([...setup, started("r2", 1, 21, 1_100)], [survey(rows, 1_150)]),
    /r2 attempt 1 started twice/,
  );
  assertFinds(
    findProblems([...setup, started("r2", 2, 21, 1_100)], [survey(rows, 1_150)]),
    /started after its run was SUCC/,
  );
  const early = [started("r3", 1, 30, 1_150), started("r3", 2, 31, 1_150)];
  assertFinds(findProblems([...setup, ...early], [survey(rows, 1_200)]), /before attempt 1 reported a result/);
  assertFinds(findProblems([...setup, started("r3", 1, 20, 1_150)], [survey(rows, 1_200)]), /reuses token 20/);
  assertFinds(findProblems(setup, [started("r3", 1, 15, 1_150)], [survey(rows, 1_200)]), /token 15 after 20/);
  const withoutFailure = row("r3", 1_150, 31, { attempts: 2 });
  const processes = [[...setup, started("r3", 1, 30, 1_150)], [started("r3", 2, 31, 1_150)]] as const;
  assertFinds(
    findProblems(...processes, [survey([...rows, withoutFailure], 1_200)]),
    /r3 attempt 1 has no result in the history/,
  );
});

test("detects a run without an outcome", () => {
  assertFinds(findProblems([...setup, run("RUN_DUE", "r3", 0)], [survey(rows, 1_150)]), /r3 has no outcome/);
  assertFinds(
    findProblems([...setup, requested(2, "trigger"), done(2, "r9")], [survey(rows, 1_150)]),
    /r9 was triggered/,
  );
});

test("detects an occurrence with two runs", () => {
  const second = [started("r3", 1, 30, 1_100), run("RUN_SUCCEEDED", "r3", 1)];
  const both = [...rows, row("r3", 1_100, 30)];
  assertFinds(findProblems([...setup, ...second], [survey(both, 1_150)]), /1100 has two runs: r2 and r3/);
});

test("detects two runs with the same idempotency key across a schedule change", () => {
  const occurrences = new Occurrences();
  assert.is(occurrences.recordRun(1_100, 1_100, "r2"), undefined);
  occurrences.begin({ kind: "once", key: "at 1100" }, 1_200);
  assert.match(occurrences.recordRun(1_100, 1_200, "r3") ?? "", /1100 has two runs: r2 and r3/);
});

test("detects a first, middle, or last occurrence without an outcome", () => {
  const third = [started("r3", 1, 30, 1_200), run("RUN_SUCCEEDED", "r3", 1)];
  assertFinds(
    findProblems([...setup, ...third], [survey([...rows, row("r3", 1_200, 30)], 1_250)]),
    /1150 has no outcome under every 50; the next outcome is for 1200/,
  );
  assertFinds(
    findProblems(setup, [survey(rows, 1_200)]),
    /1150 has no outcome under every 50, but the next due time is 1200/,
  );
  const late = [requested(1, "schedule"), timer("TIMER_CREATED", 900), ...setup.slice(2)];
  assertFinds(findProblems(late, [survey(rows, 1_150)]), /950 has no outcome/);
  assertFinds(findProblems(setup, [survey(rows, 1_150, { nextMs: undefined })]), /has no next due time/);
});

test("accounts for a run that was cancelled before it started and is no longer in the history", () => {
  const occurrence = { timerId: "t", runId: "r3", attempt: 0, atMs: 1_151, scheduledAtMs: 1_150 };
  const replaced: Fact[] = [
    { kind: "run", event: { type: "RUN_DUE", ...occurrence } },
    { kind: "run", event: { type: "RUN_CANCELLED", ...occurrence } },
  ];
  const findGaps = (facts: readonly Fact[]) =>
    findProblems([...setup, ...facts], [survey(rows, 1_200)]).filter((problem) => /1150 has no outcome/.test(problem));
  assert.equal(findGaps(replaced), []);
  const unreported = replaced.slice(1);
  const unfinished: Fact = { kind: "unfinished", timerId: "t", runId: "r3", scheduledMs: 1_150, dueMs: 1_151 };
  assert.is(findGaps(unreported).length, 1);
  assert.equal(findGaps([unfinished, ...unreported]), [], "a survey can stand in for an unreported RUN_DUE");
  assert.is(findGaps([requested(2, "trigger"), ...replaced, done(2, "r3")]).length, 1, "a manual run doesn't count");
});

test("allows jitter to delay the next due time, but not to hide an occurrence", () => {
  const findWithJitter = (nextMs: number) => findProblems(setup, [survey(rows, nextMs, { jitterMs: 10 })]);
  assert.equal([1_150, 1_160].flatMap(findWithJitter), []);
  for (const nextMs of [1_105, 1_161, 1_205]) assertFinds(findWithJitter(nextMs), /1150 has no outcome/);
});

test("a due occurrence that a new cron expression shares may get its outcome after the change", () => {
  const cron = (key: string): Rule => ({ kind: "grid", key, stepMs: 2_000, isAligned: true });
  const occurrences = new Occurrences();
  occurrences.begin(cron("in New York"), 10_484);
  occurrences.begin(cron("in Riga"), 12_655);
  assertFinds([...occurrences.check(14_000, 0)], /12000 has no outcome/);

  occurrences.recordMissed("SKIPPED_OVERLAP", 12_000, 12_000, 1, 12_681);
  assert.equal([...occurrences.check(14_000, 0)], []);
});

test("detects occurrences lost in a schedule change", () => {
  const change: Fact[] = [
    { ...requested(2, "schedule", "m2"), rule: { ...rule, key: "every 70", stepMs: 70 } } as Fact,
  ];
  change.push(timer("TIMER_UPDATED", 1_240), done(2));
  const after = (nextMs: number) => [survey(rows, nextMs, { mark: "m2" })];
  assertFinds(
    findProblems([...setup, ...change], after(1_310)),
    /1150 has no outcome, but was due before every 50 ended at 1240/,
  );
  const missed: Fact = {
    kind: "missed",
    event: {
      type: "RUN_MISSED",
      timerId: "t",
      atMs: 1_240,
      firstAtMs: 1_150,
      lastAtMs: 1_200,
      count: 2,
      reason: "updated",
    },
  };
  const missedRow = {
    ...row("", 1_150, 0),
    outcome: "MISSED",
    runId: undefined,
    lastMs: 1_200,
    count: 2,
    dueMs: 1_240,
  };
  const complete = [survey([...rows, missedRow as SurveyedRow], 1_310, { mark: "m2" })];
  assert.equal(findProblems([...setup, missed, ...change], complete), []);
});

test("accepts an unacknowledged update that left the schedule unchanged", () => {
  const update = [requested(2, "schedule", "m2"), timer("TIMER_UPDATED", 1_160)];
  assert.equal(findProblems([...setup, ...update], [survey(rows, 1_150, { mark: "m2" })]), []);
});

test("flags a campaign that exercised too little to be meaningful", () => {
  const killedImmediately = { ...emptyStats(), rounds: 30, kills: 30 };
  assert.equal(findCoverageGaps(killedImmediately), ["no facts", "only 0 runs in 30 rounds"]);
  assert.equal(findCoverageGaps({ ...killedImmediately, facts: 900, runs: 300 }), []);
  const long = {
    ...killedImmediately,
    facts: 900,
    runs: 300,
    rounds: 100,
    tears: 9,
    fullDisks: 9,
    checkpoints: 9,
    lost: 9,
  };
  assert.equal(findCoverageGaps(long), [
    "no erasures",
    "no periods",
    "no payloadFilesWritten",
    "no payloadFilesDeleted",
    "no replayedSteps",
    "no signals",
    "no timedOutWaits",
    "no childResults",
    "no timedOutSteps",
    "no restartedJobs",
    "no holds",
    "no repairedTrees",
    "no cancelledTrees",
  ]);
});

test.run();
