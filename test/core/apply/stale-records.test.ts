/** Run records that another record has beaten to the log. */

import { equal, is } from "uvu/assert";
import { canReopen } from "../../../src/core/apply/runs/trigger-run.ts";
import { Kind, type LogRecord, previousItem } from "../../../src/core/model/record.ts";
import { Status } from "../../../src/core/model/runs/outcome.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { boom, definitionOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";
import { JobLab, keyOf } from "./job-lab.ts";

const test = suite("apply: stale run records");

test("an attempt that has ended can't report again", () => {
  for (const retryAtMs of [15_000, 0]) {
    const lab = new JobLab();
    const { id, token } = lab.fail(lab.start(), retryAtMs);

    lab.rejected([Kind.RUN_FAILED, id, token, 5, 20_000, 0, boom], "KRON_CONFLICT");
    lab.rejected([Kind.RUN_SNOOZED, id, token, 20_000], "KRON_CONFLICT");
    lab.rejected([Kind.RUN_LEDGER_SAVED, id, token, Buffer.of(1)], "KRON_CONFLICT");
    lab.rejected([Kind.RUN_RELEASED, id, token], "KRON_CONFLICT");
  }
});

test("a removed job gets no more runs", () => {
  const lab = new JobLab();
  lab.fail(lab.start(), 0);
  lab.do([Kind.TIMER_REMOVED, "a"]);

  lab.rejected([Kind.RUN_IMPORTED, lab.timer, 9_500], "KRON_TIMER_NOT_FOUND");
  lab.rejected([Kind.RUN_REOPENED, lab.timer, null], "KRON_TIMER_NOT_FOUND");
  lab.rejected([Kind.RUN_REJECTED, lab.timer, boom], "KRON_TIMER_NOT_FOUND");
  lab.rejected([Kind.RUN_DEPENDENCY_FAILED, lab.timer], "KRON_CONFLICT");
});

test("only an unfinished recurring timer imports runs", () => {
  const lab = new JobLab();
  const cancelled = lab.create("t", definitionOf(), 11_000);
  lab.do([Kind.TIMER_CANCELLED, cancelled]);

  for (const timer of [lab.timer, cancelled]) lab.rejected([Kind.RUN_IMPORTED, timer, 8_000], "KRON_TIMER_STATE");
});

test("imported runs come in order, before the timer's next occurrence", () => {
  const lab = new StateLab();
  const timer = lab.create("t", definitionOf({ overlap: "allow" }), 11_000);
  lab.entry([Kind.RUN_IMPORTED, timer, 8_000], [Kind.RUN_IMPORTED, previousItem, 9_000]);
  for (const atMs of [9_000, 11_000]) lab.rejected([Kind.RUN_IMPORTED, timer, atMs], "KRON_CONFLICT");

  equal(
    [...lab.state.runs.values()].map(({ scheduledAtMs }) => scheduledAtMs),
    [8_000, 9_000],
  );
});

test("a fixed delay waits for an imported run", () => {
  const lab = new StateLab();
  lab.run([Kind.RUN_IMPORTED, lab.create("t", definitionOf({ overlap: "delay" }), 11_000), 9_000]);
  is(lab.nextAtMs("t"), 0);
});

test("only a new job can be rejected", () => {
  const lab = new JobLab();
  lab.rejected([Kind.RUN_REJECTED, lab.create("t", definitionOf(), 11_000), boom], "KRON_CONFLICT");

  const run = lab.start();
  lab.merge(10_000);
  lab.rejected([Kind.RUN_REJECTED, lab.timer, boom], "KRON_CONFLICT");

  lab.succeed(run);
  lab.succeed(lab.start());
  lab.rejected([Kind.RUN_REJECTED, lab.timer, boom], "KRON_CONFLICT");
});

test("a rejected job can't be triggered or retried", () => {
  const lab = new JobLab();
  lab.run([Kind.RUN_REJECTED, lab.timer, boom]);

  const records: LogRecord[] = [
    [Kind.RUN_TRIGGERED, lab.timer, 0, null, 0, "ada"],
    [Kind.RUN_REOPENED, lab.timer, null, "ada"],
  ];
  for (const record of records) {
    lab.rejected(record, "KRON_TIMER_STATE");
    // Every caller gets the same rejection, so it mustn't pick up a name.
    is("metadata" in lab.do(record), false);
  }
});

test("a job that its dependency's retry has revived can still be retried, once", () => {
  const lab = new JobLab();
  const dependency = lab.block();
  lab.do([Kind.TIMER_CANCELLED, dependency]);
  lab.run([Kind.RUN_DEPENDENCY_FAILED, lab.timer]);
  lab.run([Kind.RUN_REOPENED, dependency, null]);

  lab.run([Kind.RUN_REOPENED, lab.timer, null]);
  lab.rejected([Kind.RUN_REOPENED, lab.timer, null], "KRON_TIMER_STATE");
});

test("a follow-up's failed dependency doesn't end the run before it", () => {
  const lab = new JobLab();
  const run = lab.start();
  lab.merge(10_000);
  lab.do([Kind.TIMER_CANCELLED, lab.block()]);

  lab.rejected([Kind.RUN_DEPENDENCY_FAILED, lab.timer], "KRON_CONFLICT");
  is(run.state, "running");
});

test("a trigger doesn't release a blocked job", () => {
  const lab = new JobLab();
  lab.block();
  is(lab.do([Kind.RUN_TRIGGERED, lab.timer, 0, null]).kind, "rejected");
});

test("a timer's dead job is retried once, with its cursor, unless the timer is cancelled", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 9_000);
  const dead = lab.fail(lab.due(timer, 9_000, 11_000), 0);
  const cursor = encodeTrusted(7);
  const retry: LogRecord = [Kind.RUN_REOPENED, timer, null, "ada", 9_000, 0, cursor];

  const run = lab.run(retry);
  equal([keyOf(run), run.metadata?.ledger, run.metadata?.startedBy], [keyOf(dead), new Uint8Array(cursor), "ada"]);
  lab.rejected(retry, "KRON_TIMER_STATE");

  lab.fail(lab.run([Kind.RUN_STARTED, run.id, 1]), 0);
  lab.do([Kind.TIMER_CANCELLED, timer]);
  lab.rejected(retry, "KRON_TIMER_STATE");
  is(canReopen(lab.state, run.itemIndex), false);
});

test("a triggered job's retry needs its scheduled time, to keep its key", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const dead = lab.fail(lab.run([Kind.RUN_TRIGGERED, timer, 1, null]), 0);

  lab.rejected([Kind.RUN_REOPENED, timer, null, "", 0, dead.id], "KRON_TIMER_STATE");
  equal(lab.run([Kind.RUN_REOPENED, timer, null, "", 10_000, dead.id]).metadata, { keyRun: dead.id });
});

test("a run that's running or finished can't expire", () => {
  const lab = new JobLab();
  const run = lab.start();
  lab.rejected([Kind.RUN_EXPIRED, run.id], "KRON_CONFLICT");

  lab.succeed(run);
  lab.rejected([Kind.RUN_EXPIRED, run.id], "KRON_CONFLICT");
});

test("an expired job is missed, or dead if a handler has seen it", () => {
  const waiting = new JobLab();
  waiting.run([Kind.RUN_EXPIRED, waiting.start(0).id]);
  const snoozed = new JobLab();
  snoozed.run([Kind.RUN_EXPIRED, snoozed.snooze(snoozed.start(), 15_000).id]);

  equal([waiting.status("a"), snoozed.status("a")], [Status.MISSED, Status.DEAD]);
});

test("a job has one run at a time, even if it allows overlap", () => {
  const lab = new JobLab(9_000, { overlap: "allow" });
  lab.start();
  lab.rejected([Kind.RUN_DUE, lab.timer, lab.merge(10_000), 0, 0, 1], "KRON_CONFLICT");
});

test("an occurrence can't start while the last one waits to retry", () => {
  const lab = new StateLab();
  const timer = lab.create("t", definitionOf(), 9_000);
  lab.fail(lab.due(timer, 9_000, 10_000), 15_000);
  lab.rejected([Kind.RUN_DUE, timer, 10_000, 11_000, 0, 1], "KRON_CONFLICT");
});

test("prefetching stops at twice a timer's concurrency", () => {
  const lab = new StateLab();
  const timer = lab.create("t", definitionOf({ overlap: "allow", concurrency: 1 }), 11_000);
  const prefetch = () => lab.do([Kind.RUN_STARTED, lab.run([Kind.RUN_TRIGGERED, timer, 0, null]).id, 1, 1]).kind;
  equal([prefetch(), prefetch(), prefetch()], ["run", "run", "rejected"]);
});

test.run();
