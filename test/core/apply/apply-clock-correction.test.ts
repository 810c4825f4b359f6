import * as assert from "uvu/assert";
import { Kind } from "../../../src/core/model/record.ts";
import { definitionOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("applying clock corrections");

test("a clock correction moves the due time back and records which occurrences ran early", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const itemIndex = lab.itemIndex("a");
  lab.atMs = 5_000_000;
  lab.do([Kind.RUN_MISSED, timer, 11_000, 4_999_000, 4_989, 5_000_000, "late"]);
  lab.succeed(lab.due(timer, 5_000_000, 5_001_000));
  lab.atMs = 20_000;
  lab.rejected([Kind.TIMER_CLOCK_CORRECTED, timer, 0, 5_001_000, 5_000_000], "KRON_CONFLICT");
  lab.rejected([Kind.TIMER_CLOCK_CORRECTED, timer, 0, 0, 0], "KRON_CONFLICT");
  assert.is(lab.do([Kind.TIMER_CLOCK_CORRECTED, timer, 0, 21_000, 5_000_000]).kind, "item");
  const { items } = lab.state;
  assert.equal([lab.nextAtMs("a"), items.lastScheduledAtMs.get(itemIndex)], [21_000, 20_000]);
  assert.equal([items.lastDueAtMs.get(itemIndex), items.busyUntilMs.get(itemIndex)], [20_000, 20_000]);
  assert.equal(items.aheadOf(itemIndex), { fromMs: 5_000_000, toMs: 5_000_000 });
  // The clock runs ahead again, first to about the same time and then to a different one.
  lab.atMs = 5_010_000;
  lab.succeed(lab.due(timer, 21_000, 5_010_000));
  lab.succeed(lab.due(timer, 5_010_000, 5_011_000));
  lab.atMs = 22_000;
  lab.do([Kind.TIMER_CLOCK_CORRECTED, timer, 0, 23_000, 5_010_000]);
  assert.equal(items.aheadOf(itemIndex), { fromMs: 5_000_000, toMs: 5_010_000 });
  lab.atMs = 1_000_000;
  lab.succeed(lab.due(timer, 23_000, 1_000_000));
  lab.succeed(lab.due(timer, 1_000_000, 1_001_000));
  lab.atMs = 24_000;
  lab.do([Kind.TIMER_CLOCK_CORRECTED, timer, 0, 25_000, 1_000_000]);
  assert.equal(items.aheadOf(itemIndex), { fromMs: 1_000_000, toMs: 1_000_000 });
  lab.do([Kind.TIMER_CANCELLED, timer]);
  lab.create("a", definitionOf(), 25_000);
  assert.is(items.aheadOf(itemIndex), undefined);
});

test("a clock correction drops early occurrences whose time has passed, so nothing in between is skipped", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 30_000);
  lab.atMs = 30_000;
  lab.succeed(lab.due(timer, 30_000, 31_000));
  lab.atMs = 10_000;
  lab.do([Kind.TIMER_CLOCK_CORRECTED, timer, 0, 11_000, 30_000]);
  lab.atMs = 90_000;
  lab.succeed(lab.due(timer, 11_000, 90_000));
  lab.succeed(lab.due(timer, 90_000, 91_000));
  lab.atMs = 80_000;
  lab.do([Kind.TIMER_CLOCK_CORRECTED, timer, 0, 81_000, 90_000]);
  assert.equal(lab.state.items.aheadOf(lab.itemIndex("a")), { fromMs: 90_000, toMs: 90_000 });
});

test("a clock correction during a fixed-delay run lets the run's result set the next due time", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "delay" }), 11_000);
  lab.atMs = 5_000_000;
  const run = lab.due(timer, 11_000, 0);
  lab.succeed(run, 5_001_000);
  const second = lab.due(timer, 5_001_000, 0);
  lab.atMs = 20_000;
  lab.rejected([Kind.TIMER_CLOCK_CORRECTED, timer, 0, 21_000, 0], "KRON_CONFLICT");
  lab.do([Kind.TIMER_CLOCK_CORRECTED, timer, 0, 0, 0]);
  lab.succeed(second, 21_000);
  assert.is(lab.nextAtMs("a"), 21_000);
  assert.is(lab.state.items.aheadOf(lab.itemIndex("a")), undefined);
});

test("a correction that would shorten delays is rejected", () => {
  new StateLab().rejected([Kind.CLOCK_CORRECTED, 0, 2_000, 1_000], "KRON_CONFLICT");
});

test("a clock correction moves back a snoozed run that has never failed", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.atMs = 5_000_000;
  const run = lab.due(timer, 11_000, 12_000);
  lab.run([Kind.RUN_SNOOZED, run.id, run.token, 5_005_000]);

  lab.atMs = 20_000;
  lab.run([Kind.RUN_RETRY_ADVANCED, run.id, 25_000]);
  assert.equal([run.startedAtMs, run.retryAtMs, run.failures], [20_000, 25_000, null]);
});

test.run();
