import * as assert from "uvu/assert";
import { apply } from "../../../src/core/apply/apply.ts";
import { applyItem, type TimerRecord } from "../../../src/core/apply/items/apply-item.ts";
import { applyRun, type RunRecord } from "../../../src/core/apply/runs/apply-run.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { Kind, type LogRecord } from "../../../src/core/model/record.ts";
import { digest } from "../../../src/core/state/digest.ts";
import { State } from "../../../src/core/state/state.ts";
import { maxMarkBytes } from "../../../src/core/state/sync-marks.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { cronOf, definitionOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("applying log entries");

test("counts entries and records, including rejected ones, and reports which timers changed", () => {
  const lab = new StateLab();
  const applied = lab.entry(
    [Kind.TIMER_CREATED, "a", encodeDefinition(definitionOf()), 0, 11_000, null],
    [Kind.TIMER_CREATED, "a", encodeDefinition(definitionOf()), 0, 11_000, null],
    [Kind.RUN_TRIGGERED, 0, 1, null],
    [Kind.CLOCK_STEPPED, 5],
  );
  assert.equal(
    applied.outcomes.map((outcome) => outcome.kind),
    ["item", "rejected", "run", "accepted"],
  );
  assert.equal(applied.itemIndexes, [0, 0]);
  assert.is(applied.runs[0]?.id, 3);
  const { state } = lab;
  assert.equal([state.appliedIndex, state.appliedTerm, state.recordCount, state.atMs], [1, 0, 4, 10_000]);
});

test("an empty entry advances the log position but not the time", () => {
  const { state } = new StateLab();
  apply(state, 1, 1, [10_000, [Kind.CLOCK_STEPPED, 5]]);
  apply(state, 2, 2, [0]);
  assert.equal([state.appliedIndex, state.appliedTerm, state.atMs], [2, 2, 10_000]);
});

test("requires consecutive indexes and non-decreasing terms", () => {
  const { state } = new StateLab();
  apply(state, 1, 3, [5]);
  assert.throws(() => apply(state, 1, 3, [5]), /in order, without gaps/);
  assert.throws(() => apply(state, 3, 3, [5]), /in order, without gaps/);
  assert.throws(() => apply(state, 2, 2, [5]), /terms never decrease/);
  apply(state, 2, 4, [5]);
  assert.equal([state.appliedIndex, state.appliedTerm], [2, 4]);
});

test("an entry with a corrupt definition changes nothing", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const before = digest(lab.state);
  for (const bad of [
    [Kind.TIMER_CREATED, "b", ["not", "one"], 0, 11_000, null],
    [Kind.TIMER_UPDATED, timer, { not: "one" }, 0, -1, null],
  ] as unknown as LogRecord[]) {
    assert.throws(
      () => lab.entry([Kind.RUN_DUE, timer, 11_000, 12_000, 0, 1], bad),
      (error: unknown) => isKronError(error, "KRON_JOURNAL_CORRUPT"),
    );
    assert.is(digest(lab.state), before);
  }
});

test("throws on an unknown record kind", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const emptyResult = { outcomes: [], itemIndexes: [], runs: [], evictable: [], runsToStop: [] };
  assert.throws(() => lab.do([99] as unknown as LogRecord), /Unexpected value 99/);
  assert.throws(() => applyRun(lab.state, 5, [99] as unknown as RunRecord, emptyResult), /Unexpected value 99/);
  assert.throws(
    () => applyItem(lab.state, 5, [99, timer] as unknown as TimerRecord, emptyResult),
    /Unexpected value 99/,
  );
});

test("tracks the latest runtime and whether it stopped cleanly", () => {
  const lab = new StateLab();
  lab.do([Kind.RUNTIME_STARTED, "boot-1"]);
  assert.is(lab.state.runtimeId, "boot-1");
  assert.ok(lab.state.isRunning);
  lab.do([Kind.RUNTIME_STOPPED]);
  assert.not.ok(lab.state.isRunning);
});

test("RUNTIME_STARTED can skip sequence numbers so that those of lost entries aren't reused", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const before = lab.state.recordCount;
  lab.do([Kind.RUNTIME_STARTED, "boot-1", 1_000]);
  assert.is(lab.state.recordCount, before + 1_001);
  assert.is(lab.due(timer, 11_000, 12_000).id, before + 1_002);
});

test("RUNTIME_STARTED makes @reboot timers due, unless they're already due", () => {
  const lab = new StateLab();
  const timer = lab.create("a", cronOf("@reboot"), 0);
  lab.create("other", cronOf("0 0 1 1 * 2020"), 0);
  lab.create("every", definitionOf(), 11_000);
  const applied = lab.entry([Kind.RUNTIME_STARTED, "boot-1"]);
  assert.equal(applied.itemIndexes, [lab.itemIndex("a")]);
  assert.is(lab.nextAtMs("a"), 10_000);
  assert.is(lab.nextAtMs("other"), 0);
  lab.atMs = 20_000;
  lab.do([Kind.RUNTIME_STARTED, "boot-2"]);
  assert.is(lab.nextAtMs("a"), 10_000);
  lab.succeed(lab.due(timer, 10_000, 0));
  assert.is(lab.nextAtMs("a"), 0);
  lab.do([Kind.RUNTIME_STARTED, "boot-3"]);
  assert.is(lab.nextAtMs("a"), 20_000);
});

test("RUNTIME_STARTED ignores cancelled and evicted @reboot timers", () => {
  const lab = new StateLab({ maxEvictable: 1 });
  const timers = ["a", "b", "c"].map((id) => lab.create(id, cronOf("@reboot"), 0));
  for (const timer of timers.slice(0, 2)) lab.do([Kind.TIMER_CANCELLED, timer]);
  const applied = lab.entry([Kind.RUNTIME_STARTED, "boot-1"]);
  assert.equal(applied.itemIndexes, [lab.itemIndex("c")]);
  assert.is(lab.nextAtMs("b"), 0);
});

test("a restart after a backward clock step doesn't repeat an @reboot occurrence", () => {
  const lab = new StateLab();
  const timer = lab.create("a", cronOf("@reboot"), 0);
  lab.do([Kind.RUNTIME_STARTED, "boot-1"]);
  lab.succeed(lab.due(timer, 10_000, 0));
  lab.atMs = 3_000;
  lab.do([Kind.RUNTIME_STARTED, "boot-2"]);
  assert.is(lab.nextAtMs("a"), 10_001);
});

test("sets none of a record's sync marks unless they all fit", () => {
  const lab = new StateLab();
  const small = ["a", "config", "fingerprint", ""] as const;
  const large = ["b", "config", "x".repeat(maxMarkBytes), ""] as const;

  lab.rejected([Kind.SYNC_MARKED, [small, large]], "KRON_LIMIT_REACHED");
  assert.equal(lab.state.syncMarks.all, []);
});

test("refuses a log that starts without declaring its format, and applies none of it", () => {
  const state = new State();
  assert.throws(
    () => apply(state, 1, 1, [10_000, [Kind.RUNTIME_STARTED, "boot"]]),
    (error: unknown) => isKronError(error) && error.code === "KRON_DATA_VERSION",
  );
  assert.is(state.appliedIndex, 0);
});

test.run();
