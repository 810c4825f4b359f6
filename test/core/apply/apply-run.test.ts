import * as assert from "uvu/assert";
import { Tally } from "../../../src/core/health/tally.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import type { ItemDefinition } from "../../../src/core/model/items/item-definition.ts";
import { defaultRetry, noRetry } from "../../../src/core/model/items/retry.ts";
import { encodePayload } from "../../../src/core/model/payload.ts";
import { Kind, type LogRecord } from "../../../src/core/model/record.ts";
import { outcomeOf, Status } from "../../../src/core/model/runs/outcome.ts";
import type { Run } from "../../../src/core/model/runs/run.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { boom, boomWith, cronOf, definitionOf, onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("applying run records");
const fixedDelay = definitionOf({ overlap: "delay" });

function update(lab: StateLab, timer: number, definition: ItemDefinition, nextAtMs = -1): void {
  assert.is(lab.do([Kind.TIMER_UPDATED, timer, encodeDefinition(definition), 0, nextAtMs, null]).kind, "item");
}

test("RUN_DUE creates a running or waiting run and advances the timer", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.atMs = 11_005;
  const run = lab.run([Kind.RUN_DUE, timer, 11_000, 12_000, 4, 1]);
  const { items } = lab.state;
  const itemIndex = lab.itemIndex("a");
  assert.is(run.id, 2);
  assert.is(run.token, 2);
  assert.is(run.attempt, 1);
  assert.is(run.state, "running");
  assert.is(run.startedAtMs, 11_005);
  assert.is(run.missedCount, 4);
  assert.is(run.isManual, false);
  assert.is(items.lastScheduledAtMs.get(itemIndex), 11_000);
  assert.is(items.lastDueAtMs.get(itemIndex), 11_005);
  assert.is(lab.nextAtMs("a"), 12_000);
  assert.is(lab.state.runningCount, 1);
  const waiting = lab.due(timer, 12_000, 13_000, 0);
  assert.is(waiting.state, "waiting");
  assert.is(waiting.attempt, 0);
  assert.is(items.waitingRuns.get(itemIndex), 1);
  assert.is(items.liveRuns.get(itemIndex), 2);
});

test("RUN_DUE is rejected for any occurrence but the next", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const exhausted = lab.create("exhausted", cronOf("0 0 1 1 * 2020"), 0);
  for (const [scheduledAtMs, nextAtMs] of [
    [10_999, 12_000],
    [11_001, 12_000],
    [0, 12_000],
    [11_000, 11_000],
    [11_000, 1],
  ] as const) {
    lab.rejected([Kind.RUN_DUE, timer, scheduledAtMs, nextAtMs, 0, 1], "KRON_CONFLICT");
  }
  lab.rejected([Kind.RUN_DUE, exhausted, 0, 0, 0, 1], "KRON_CONFLICT");
  lab.due(timer, 11_000, 12_000);
  lab.rejected([Kind.RUN_DUE, timer, 11_000, 12_000, 0, 1], "KRON_CONFLICT");
  assert.is(lab.state.runs.size, 1);
});

test("a one-time timer has a single occurrence", () => {
  const lab = new StateLab();
  const timer = lab.create("a", onceOf(), 11_000);
  lab.rejected([Kind.RUN_DUE, timer, 11_000, 12_000, 0, 1], "KRON_CONFLICT");
  lab.due(timer, 11_000, 0);
  assert.is(lab.nextAtMs("a"), 0);
});

test("allows one active and one waiting run unless overlap is allowed", () => {
  for (const overlap of ["delay", "skip", "queue", "replace"] as const) {
    const lab = new StateLab();
    const timer = lab.create("a", definitionOf({ overlap }), 11_000);
    const first = lab.due(timer, 11_000, 12_000);
    lab.rejected([Kind.RUN_DUE, timer, 12_000, 13_000, 0, 1], "KRON_CONFLICT");
    const second = lab.due(timer, 12_000, 13_000, 0);
    lab.rejected([Kind.RUN_DUE, timer, 13_000, 14_000, 0, 0], "KRON_LIMIT_REACHED");
    lab.rejected([Kind.RUN_TRIGGERED, timer, 0, null], "KRON_LIMIT_REACHED");
    lab.rejected([Kind.RUN_TRIGGERED, timer, 1, null], "KRON_CONFLICT");
    lab.rejected([Kind.RUN_STARTED, second.id, 1], "KRON_CONFLICT");
    lab.succeed(first);
    assert.is(lab.run([Kind.RUN_STARTED, second.id, 1]).state, "running");
  }
});

test("limits running attempts only by concurrency when overlap is allowed", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "allow", concurrency: 2 }), 11_000);
  const first = lab.due(timer, 11_000, 12_000);
  lab.due(timer, 12_000, 13_000);
  lab.rejected([Kind.RUN_DUE, timer, 13_000, 14_000, 0, 1], "KRON_CONFLICT");
  const third = lab.due(timer, 13_000, 14_000, 0);
  const fourth = lab.due(timer, 14_000, 15_000, 0);
  lab.rejected([Kind.RUN_STARTED, third.id, 1], "KRON_CONFLICT");
  lab.succeed(first);
  lab.run([Kind.RUN_STARTED, third.id, 1]);
  assert.is(fourth.state, "waiting");
  const unlimited = lab.create("unlimited", definitionOf({ overlap: "allow" }), 11_000);
  for (let i = 11; i < 20; i++) lab.due(unlimited, i * 1_000, (i + 1) * 1_000);
  assert.is(lab.state.runningCount, 11);
});

test.slow("live run counters don't overflow at 16 bits", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "allow" }), 1);
  const records = Array.from({ length: 65_537 }, (_, i): LogRecord => [Kind.RUN_DUE, timer, i + 1, i + 2, 0, 0]);
  lab.entry(...records);
  assert.is(lab.state.items.liveRuns.get(lab.itemIndex("a")), 65_537);
  assert.is(lab.state.items.waitingRuns.get(lab.itemIndex("a")), 65_537);
});

test("RUN_TRIGGERED creates a run without consuming an occurrence", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.do([Kind.TIMER_PAUSED, timer]);
  const run = lab.run([Kind.RUN_TRIGGERED, timer, 1, encodeTrusted({ x: 1 })]);
  assert.ok(run.isManual);
  assert.equal(run.payload, encodePayload({ x: 1 }));
  assert.is(run.scheduledAtMs, 10_000);
  assert.is(lab.nextAtMs("a"), 11_000);
  lab.succeed(run);
  assert.is(lab.nextAtMs("a"), 11_000);
  assert.is(lab.state.items.busyUntilMs.get(lab.itemIndex("a")), 0);
  assert.ok(lab.history("a")[0]?.isManual);
});

test("RUN_STARTED is accepted once, and only for the next attempt", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const run = lab.due(timer, 11_000, 12_000, 0);
  lab.rejected([Kind.RUN_STARTED, run.id, 2], "KRON_CONFLICT");
  lab.rejected([Kind.RUN_STARTED, run.id, 0], "KRON_CONFLICT");
  lab.rejected([Kind.RUN_STARTED, 99, 1], "KRON_CONFLICT");
  lab.run([Kind.RUN_STARTED, run.id, 1]);
  assert.is(run.token, 6);
  lab.rejected([Kind.RUN_STARTED, run.id, 1], "KRON_CONFLICT");
  lab.rejected([Kind.RUN_STARTED, run.id, 2], "KRON_CONFLICT");
});

test("only the current fencing token can finish an attempt, and a finished run is immutable", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const waiting = lab.due(timer, 11_000, 12_000, 0);
  lab.rejected([Kind.RUN_SUCCEEDED, waiting.id, 0, 1, 0, null, null], "KRON_CONFLICT");
  lab.run([Kind.RUN_STARTED, waiting.id, 1]);
  const oldToken = waiting.token;
  lab.fail(waiting, 20_000);
  lab.rejected([Kind.RUN_SUCCEEDED, waiting.id, oldToken, 1, 0, null, null], "KRON_CONFLICT");
  lab.run([Kind.RUN_STARTED, waiting.id, 2]);
  assert.ok(waiting.token > oldToken);
  lab.rejected([Kind.RUN_SUCCEEDED, waiting.id, oldToken, 1, 0, null, null], "KRON_CONFLICT");
  lab.rejected([Kind.RUN_FAILED, waiting.id, oldToken, 1, 0, 0, boom], "KRON_CONFLICT");
  lab.succeed(waiting);
  for (const record of [
    [Kind.RUN_SUCCEEDED, waiting.id, waiting.token, 1, 0, null, null],
    [Kind.RUN_LOST, waiting.id, waiting.token, 1, 0, 0, boom],
    [Kind.RUN_CANCELLED, waiting.id, "requested", 0],
    [Kind.RUN_STARTED, waiting.id, 3],
  ]) {
    lab.rejected(record as unknown as LogRecord, "KRON_CONFLICT");
  }
  assert.is(lab.history("a").length, 1);
});

test("records a success with its result, result note, and earlier failures", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "allow" }), 11_000);
  lab.run([Kind.RUN_SUCCEEDED, lab.due(timer, 11_000, 12_000).id, 2, 7, 0, encodeTrusted({ ok: true }), null]);
  lab.run([Kind.RUN_SUCCEEDED, lab.due(timer, 12_000, 13_000).id, 4, 8, 0, null, "too large"]);
  const run = lab.due(timer, 13_000, 14_000);
  lab.fail(run, 20_000);
  lab.run([Kind.RUN_STARTED, run.id, 2]);
  lab.succeed(run);
  const [retried, withNote, plain] = lab.history("a");
  assert.is(retried?.attempts, 2);
  assert.is(retried?.detail?.failures?.length, 1);
  assert.equal(withNote?.detail, { resultOmittedReason: "too large" });
  assert.equal(plain?.detail, { encodedResult: Buffer.from(encodeTrusted({ ok: true })) });
  assert.is(plain?.durationUs, 7);
  const itemIndex = lab.itemIndex("a");
  assert.is(lab.state.items.succeededCount.get(itemIndex), 3);
  assert.is(outcomeOf(lab.state.items.lastOutcome.get(itemIndex)), "SUCCEEDED");
});

test("retries a failure while attempts remain, then marks the run dead", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const run = lab.due(timer, 11_000, 12_000);
  const kinds = [Kind.RUN_TIMED_OUT, Kind.RUN_LOST, Kind.RUN_FAILED] as const;
  for (const [index, kind] of kinds.entries()) {
    if (index > 0) lab.run([Kind.RUN_STARTED, run.id, index + 1]);
    lab.run([kind, run.id, run.token, 5, 30_000, 0, boom]);
  }
  assert.is(run.state, "finished");
  const [row] = lab.history("a");
  assert.is(row?.outcome, "DEAD");
  assert.is(row?.attempts, 3);
  assert.equal(
    row?.detail?.failures?.map((failure) => [failure.attempt, failure.outcome]),
    [
      [1, "TIMED_OUT"],
      [2, "LOST"],
      [3, "FAILED"],
    ],
  );
  const { items } = lab.state;
  assert.is(items.deadCount.get(lab.itemIndex("a")), 1);
  assert.is(items.retriesIn7Days(lab.itemIndex("a"), 10_000), 2);
  assert.is(lab.state.runningCount, 0);
});

test("interruptions have their own limit and don't count as failures", () => {
  const lab = new StateLab();
  const retry = { ...defaultRetry, maxAttempts: 2, maxInterruptions: 2 };
  const timer = lab.create("a", definitionOf({ retry, overlap: "allow" }), 11_000);
  const interrupt = (run: Run) => lab.run([Kind.RUN_LOST, run.id, run.token, 5, 30_000, 0, boom, null, 1]);
  const run = lab.due(timer, 11_000, 12_000);
  interrupt(run);
  lab.run([Kind.RUN_STARTED, run.id, 2]);
  lab.fail(run, 30_000);
  lab.run([Kind.RUN_STARTED, run.id, 3]);
  interrupt(run);
  lab.run([Kind.RUN_STARTED, run.id, 4]);
  assert.is(run.interruptions, 2);
  assert.is(lab.fail(run, 30_000).state, "finished", "two attempts have failed");
  const other = lab.due(timer, 12_000, 13_000);
  for (const attempt of [2, 3]) {
    interrupt(other);
    lab.run([Kind.RUN_STARTED, other.id, attempt]);
  }
  assert.is(interrupt(other).state, "finished", "the interruption limit is exceeded");
});

test("a failure finishes the run if it has no retry time or its timer is cancelled", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "allow" }), 11_000);
  assert.is(lab.fail(lab.due(timer, 11_000, 12_000), 0).state, "finished");
  const run = lab.due(timer, 12_000, 13_000);
  lab.do([Kind.TIMER_CANCELLED, timer]);
  assert.is(lab.fail(run, 30_000).state, "finished");
  assert.is(lab.status("a"), Status.CANCELLED);
});

test("a scheduled retry still runs after maxAttempts is lowered", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const run = lab.due(timer, 11_000, 12_000);
  lab.fail(run, 30_000);
  update(lab, timer, definitionOf({ retry: noRetry }));
  lab.run([Kind.RUN_STARTED, run.id, 2]);
  assert.is(lab.fail(run, 40_000).state, "finished");
  assert.is(lab.history("a")[0]?.outcome, "DEAD");
});

test("RUN_CANCELLED finishes a run in any state", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "allow" }), 11_000);
  const waiting = lab.due(timer, 11_000, 12_000, 0);
  const running = lab.due(timer, 12_000, 13_000);
  const retrying = lab.due(timer, 13_000, 14_000);
  lab.fail(retrying, 30_000);
  for (const run of [waiting, running, retrying]) lab.run([Kind.RUN_CANCELLED, run.id, "requested", 0]);
  const itemIndex = lab.itemIndex("a");
  const { items } = lab.state;
  assert.equal(
    [items.liveRuns.get(itemIndex), items.runningRuns.get(itemIndex), items.waitingRuns.get(itemIndex)],
    [0, 0, 0],
  );
  assert.is(lab.history("a")[0]?.detail?.failures?.length, 1);
  assert.equal(lab.history("a")[2]?.detail, { reason: "requested" });
});

test("records how an attempt was forcibly terminated, along with the error details", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "allow" }), 11_000);
  const failed = lab.due(timer, 11_000, 12_000);
  const error = boomWith({ signal: "SIGKILL" });
  lab.run([Kind.RUN_TIMED_OUT, failed.id, failed.token, 5, 30_000, 0, error, "process-killed"]);
  assert.equal(
    failed.failures?.list().map(({ termination, error: [, , , , details] }) => [termination, details]),
    [["process-killed", { signal: "SIGKILL" }]],
  );
  lab.run([Kind.RUN_STARTED, failed.id, 2]);
  lab.fail(failed, 30_000);
  assert.is(failed.failures?.list()[1]?.termination, null);
  const cancelled = lab.due(timer, 12_000, 13_000);
  lab.run([Kind.RUN_CANCELLED, cancelled.id, "requested", 0, "thread-terminated"]);
  assert.equal(lab.history("a")[0]?.detail, { reason: "requested", termination: "thread-terminated" });
});

test("a fixed delay restarts when the run finishes, whatever the outcome", () => {
  const lab = new StateLab();
  const timer = lab.create("a", fixedDelay, 11_000);
  const first = lab.due(timer, 11_000, 0);
  lab.fail(first, 20_000);
  assert.is(lab.nextAtMs("a"), 0);
  lab.run([Kind.RUN_STARTED, first.id, 2]);
  lab.succeed(first, 25_000);
  assert.is(lab.nextAtMs("a"), 25_000);
  lab.run([Kind.RUN_CANCELLED, lab.due(timer, 25_000, 0).id, "requested", 26_000]);
  assert.is(lab.nextAtMs("a"), 26_000);
});

test("a fixed delay survives a backward clock step during a run", () => {
  const lab = new StateLab();
  const timer = lab.create("a", fixedDelay, 11_000);
  const run = lab.due(timer, 11_000, 0);
  lab.atMs = 2_000;
  lab.succeed(run, 3_000);
  assert.is(lab.nextAtMs("a"), 11_001);
});

test("a fixed delay continues when the result record has no next due time", () => {
  const lab = new StateLab();
  const timer = lab.create("a", fixedDelay, 11_000);
  const run = lab.due(timer, 11_000, 0);
  update(lab, timer, definitionOf({ overlap: "delay", retry: noRetry }));
  // This record was proposed before the update applied, when the run still had an attempt left.
  lab.fail(run, 30_000, 0);
  assert.is(lab.nextAtMs("a"), 12_000);
});

test("an earlier run's result can't set the due time before a later occurrence", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "allow" }), 11_000);
  const early = lab.due(timer, 11_000, 12_000);
  lab.due(timer, 12_000, 0);
  lab.succeed(early, 11_500);
  assert.is(lab.nextAtMs("a"), 12_001);
});

test("finishing a run doesn't set a cron timer's due time", () => {
  const lab = new StateLab();
  const timer = lab.create("a", cronOf("0 0 1 1 * 2020"), 11_000);
  lab.succeed(lab.due(timer, 11_000, 0), 15_000);
  assert.is(lab.nextAtMs("a"), 0);
  assert.is(lab.status("a"), Status.ACTIVE);
});

test("a job takes its status from its latest run, even a manual one", () => {
  const lab = new StateLab();
  const timer = lab.create("a", onceOf(), 11_000);
  lab.fail(lab.due(timer, 11_000, 0), 0);
  assert.is(lab.status("a"), Status.DEAD);
  const manual = lab.run([Kind.RUN_TRIGGERED, timer, 1, null]);
  assert.is(lab.status("a"), Status.ACTIVE);
  lab.succeed(manual);
  assert.is(lab.status("a"), Status.COMPLETED);
  lab.run([Kind.RUN_CANCELLED, lab.run([Kind.RUN_TRIGGERED, timer, 1, null]).id, "requested", 0]);
  assert.is(lab.status("a"), Status.CANCELLED);
});

test("a run retains its first 4 and last 16 failures", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ retry: { ...defaultRetry, maxAttempts: 30 } }), 11_000);
  const run = lab.due(timer, 11_000, 12_000);
  for (let attempt = 1; attempt < 30; attempt++) {
    lab.fail(run, 20_000);
    lab.run([Kind.RUN_STARTED, run.id, attempt + 1]);
  }
  lab.fail(run, 0);
  const attempts = lab.history("a")[0]?.detail?.failures?.map(({ attempt }) => attempt);
  assert.equal(attempts, [1, 2, 3, 4, ...Array.from({ length: 16 }, (_, at) => 15 + at)]);
  assert.is(lab.history("a")[0]?.attempts, 30);
});

test("drops the tally that has been idle the longest to make room for another", () => {
  const lab = new StateLab();
  const { tallies } = lab.state;
  for (let n = 0; n < 10_000; n++) tallies.set(`task-${n}`, new Tally());

  const timer = lab.create("a", definitionOf(), 11_000);
  lab.fail(lab.due(timer, 11_000, 12_000), 0);
  assert.equal([tallies.size, tallies.first()], [10_000, "task-1"]);
  assert.ok(tallies.get(timer));
});

test.run();
