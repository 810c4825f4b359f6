/** The states that only exist between records, and the races that `apply` has to reject. */

import { equal, is, match, ok } from "uvu/assert";
import { selectTimers } from "../../../src/admin/export.ts";
import { lateAtMs } from "../../../src/core/apply/apply-alerts.ts";
import { checkDependencies } from "../../../src/core/apply/apply-dependencies.ts";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { Status } from "../../../src/core/model/runs/outcome.ts";
import { isStoredDependent } from "../../../src/core/state/timers/dependency-table.ts";
import { onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("apply: dependencies");

const dueMs = 11_000;

function createChain() {
  const lab = new StateLab();
  const head = lab.create("head", onceOf(), dueMs);
  const tail = lab.create("tail", { ...onceOf(), expectMs: 1_000 }, dueMs);
  lab.do([Kind.TIMER_BLOCKED, "tail", 0, ["head"]]);
  return { lab, state: lab.state, head, tail, tailIndex: lab.timerIndex("tail") };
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
  const run = lab.due(tail, state.timers.nextAtMs.get(tailIndex), 0);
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

test("an export leaves out blocked jobs once a dependency has started", () => {
  const { lab, state, head } = createChain();
  lab.create("last", onceOf(), dueMs);
  lab.do([Kind.TIMER_BLOCKED, "last", 0, ["tail"]]);
  equal(selectTimers(state).omittedIds, []);

  const run = lab.due(head, dueMs, 0);
  equal(selectTimers(state).omittedIds, ["head", "tail", "last"]);

  lab.succeed(run);
  equal(selectTimers(state).omittedIds, ["tail", "last"]);
});

test.run();
