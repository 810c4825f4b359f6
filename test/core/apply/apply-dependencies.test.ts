/** The states that only exist between records, and the races that `apply` has to reject. */

import { fail, throws } from "node:assert/strict";
import { equal, is, match, ok } from "uvu/assert";
import { lateAtMs } from "../../../src/core/apply/alerts/apply-alerts.ts";
import { checkDependencies } from "../../../src/core/apply/items/apply-dependencies.ts";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { JobIntent, Kind, type LogRecord } from "../../../src/core/model/record.ts";
import { Status } from "../../../src/core/model/runs/outcome.ts";
import { maxDependencies } from "../../../src/core/options/depends-on.ts";
import { planJobTrigger } from "../../../src/core/plan/change-plans.ts";
import { isStoredDependent } from "../../../src/core/state/items/dependency-table.ts";
import { definitionOf, onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("apply: dependencies");

const dueMs = 11_000;

function createChain() {
  const lab = new StateLab();
  const head = lab.create("head", onceOf(), dueMs);
  const tail = lab.create("tail", { ...onceOf(), expectMs: 1_000 }, dueMs);
  lab.do([Kind.TIMER_BLOCKED, "tail", 0, ["head"]]);
  return { lab, state: lab.state, head, tail, tailIndex: lab.itemIndex("tail") };
}

function mergedRequest(timer: number): LogRecord {
  return [Kind.TIMER_UPDATED, timer, encodeDefinition(onceOf()), 0, 20_000, null, JobIntent.COALESCE];
}

test("a blocked job can't start, be missed, or be late", () => {
  const { lab, state, head, tail, tailIndex } = createChain();
  is(lab.do([Kind.RUN_DUE, tail, dueMs, 0, 0, 1]).kind, "rejected");
  is(lab.do([Kind.RUN_MISSED, tail, dueMs, dueMs, 1, 0, "late"]).kind, "rejected");
  is(lateAtMs(state, tailIndex), Number.POSITIVE_INFINITY);

  lab.succeed(lab.due(head, dueMs, 0));
  ok(lateAtMs(state, tailIndex) < 10 * dueMs);
});

test("a retry that beats the dependent's death to the log saves it", () => {
  const { lab, state, head, tail } = createChain();
  lab.do([Kind.TIMER_CANCELLED, head]);
  equal([state.dependencies.failing.size, checkState(state)], [1, []]);

  lab.do([Kind.RUN_REOPENED, head, null]);
  is(lab.do([Kind.RUN_DEPENDENCY_FAILED, tail]).kind, "rejected");
  is(state.dependencies.failing.size, 0);
});

test("neither a request nor a retry can close a cycle", () => {
  const { lab, state, tail } = createChain();
  is(checkDependencies(state, [[Kind.TIMER_BLOCKED, "head", 0, ["tail"]]])?.code, "KRON_DEPENDENCY_INVALID");

  lab.create("other", onceOf(), dueMs);
  lab.do([Kind.TIMER_CANCELLED, tail]);
  lab.do([Kind.TIMER_BLOCKED, "head", 1, ["tail", "other"]]);
  is(lab.do([Kind.RUN_REOPENED, tail, null]).kind, "rejected");
});

test("a superseded run keeps its own dependencies", () => {
  const { lab, state, head, tail, tailIndex } = createChain();
  lab.succeed(lab.due(head, dueMs, 0));
  const run = lab.due(tail, state.items.nextAtMs.get(tailIndex), 0);
  const before = state.dependencies.ofRun(run);
  equal(before, [{ id: "head", status: Status.COMPLETED, row: 1 }]);

  lab.do([Kind.TIMER_CANCELLED, tail]);
  lab.create("tail", onceOf(), 2 * dueMs);
  equal(state.dependencies.ofRun(run), before);
  equal([state.dependencies.size, state.dependencies.unfinishedBytes, state.dependencies.finishedBytes], [0, 0, 0]);
});

test("doctor finds a job that would stay blocked forever", () => {
  const { state, tailIndex } = createChain();
  state.dependencies.set(tailIndex, ["blocked", "completed", 0, [["head", Status.COMPLETED, 1]]]);
  match(checkState(state).join(), /no unfinished dependency/);

  state.dependencies.set(tailIndex, ["blocked", "completed", 0, [["gone", Status.ACTIVE, 0]]]);
  match(checkState(state).join(), /blocked by "gone"/);

  state.dependencies.set(tailIndex, ["failed", "completed", 0, []]);
  match(checkState(state).join(), /failed dependent/);
});

test("stored dependents are validated", () => {
  const { state, tailIndex } = createChain();
  ok(isStoredDependent(state.dependencies.stored(tailIndex)));

  const entry = ["a", 1, 0];
  for (const list of [null, [7], [["a"]], [entry, entry]])
    is(isStoredDependent(["blocked", "finished", 0, list]), false);
});

test("the limit on dependencies includes those of a job's earlier requests", () => {
  const { state } = createChain();
  const ids = Array.from({ length: maxDependencies }, (_, n) => `job-${n}`);
  const definition = encodeDefinition(onceOf());
  const created = ids.map((id): LogRecord => [Kind.TIMER_CREATED, id, definition, 0, dueMs, null]);
  const check = (requested: string[]) =>
    checkDependencies(state, [...created, [Kind.TIMER_BLOCKED, "tail", 0, requested]]);

  is(check(ids)?.code, "KRON_DEPENDENCY_INVALID");
  is(check(["head", ...ids.slice(1)]), undefined);
});

test("retrying a dependent that died before it was due keeps its due time", () => {
  const { lab, head, tail } = createChain();
  lab.do([Kind.TIMER_CANCELLED, head]);
  lab.run([Kind.RUN_DEPENDENCY_FAILED, tail]);

  is(lab.run([Kind.RUN_REOPENED, tail, null]).retryAtMs, dueMs);
});

test("a blocked run can't expire", () => {
  const { lab, tail } = createChain();
  lab.do([Kind.TIMER_CANCELLED, tail]);
  const run = lab.run([Kind.RUN_REOPENED, tail, null]);

  lab.rejected([Kind.RUN_EXPIRED, run.id], "KRON_CONFLICT");
});

test("an earlier run can expire while its follow-up is blocked", () => {
  const { lab, state, head } = createChain();
  lab.create("other", onceOf(), dueMs);
  const run = lab.due(head, dueMs, 0);
  lab.do([Kind.RUN_LEDGER_SAVED, run.id, run.token, Buffer.of(1)]);
  lab.fail(run, 15_000);
  lab.entry(mergedRequest(head), [Kind.TIMER_BLOCKED, "head", 0, ["other"]]);

  lab.run([Kind.RUN_EXPIRED, run.id]);
  is(lab.history("head")[0]?.outcome, "DEAD");
  ok(state.dependencies.isBlocked(run.itemIndex));
});

test("a blocked run is cancelled when its job becomes a recurring timer", () => {
  const { lab, state, tail } = createChain();
  lab.do([Kind.TIMER_CANCELLED, tail]);
  lab.run([Kind.RUN_REOPENED, tail, null]);

  lab.do([Kind.TIMER_UPDATED, tail, encodeDefinition(definitionOf()), 0, 20_000, null]);
  is(lab.history("tail")[0]?.detail?.reason, "replaced");
  equal([state.runs.size, state.dependencies.size, lab.nextAtMs("tail")], [0, 0, 20_000]);
});

test("a prefetched run that absorbs a request has the dependencies of both", () => {
  const { lab, state, head, tail } = createChain();
  const other = lab.create("other", onceOf(), dueMs);
  lab.succeed(lab.due(head, dueMs, 0));
  const run = lab.due(tail, dueMs, 0);
  lab.entry(mergedRequest(tail), [Kind.TIMER_BLOCKED, "tail", 0, ["other"]]);

  lab.run([Kind.RUN_RELEASED, run.id, run.token]);
  equal(
    state.dependencies.ofRun(run).map(({ id }) => id),
    ["head", "other"],
  );
  is(lab.do([Kind.RUN_STARTED, run.id, 1]).kind, "rejected");

  lab.succeed(lab.due(other, dueMs, 0));
  is(lab.run([Kind.RUN_STARTED, run.id, 1]).state, "running");
});

test("a request keeps the dependencies of a run that's waiting, but not of one that has started", () => {
  const dependenciesAfter = (start: 0 | 1) => {
    const { lab, state, head, tail, tailIndex } = createChain();
    lab.create("other", onceOf(), dueMs);
    lab.succeed(lab.due(head, dueMs, 0));
    lab.due(tail, dueMs, 0, start);
    lab.entry(mergedRequest(tail), [Kind.TIMER_BLOCKED, "tail", 0, ["other"]]);
    return state.dependencies.get(tailIndex)?.dependencies.map(({ id }) => id);
  };
  equal([dependenciesAfter(0), dependenciesAfter(1)], [["head", "other"], ["other"]]);
});

test("a blocked job can't be triggered until it's cancelled", () => {
  const { lab, state, tail, tailIndex } = createChain();
  const context = { state, nowMs: lab.atMs, recurrences: { create: () => fail(), of: () => fail() } };
  const trigger = () => planJobTrigger(context, tailIndex, [Kind.RUN_TRIGGERED, tail, 1, null]);
  throws(trigger, { code: "KRON_TIMER_STATE" });

  lab.do([Kind.TIMER_CANCELLED, tail]);
  is(lab.entry(...trigger()).runs[0]?.state, "running");
});

test.run();
