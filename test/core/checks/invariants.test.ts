import * as assert from "uvu/assert";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { encodeDefinition } from "../../../src/core/model/definition-codec.ts";
import { Status } from "../../../src/core/model/outcome.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { noRetry } from "../../../src/core/model/retry.ts";
import type { Run } from "../../../src/core/model/run.ts";
import type { State } from "../../../src/core/state/state.ts";
import { boom, cronOf, definitionOf, onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("state invariants");

interface Scene {
  readonly lab: StateLab;
  readonly state: State;
  readonly timers: State["timers"];
  /** Index of "a", an interval timer with a running, a retrying, and a waiting run. The evicted timer "gone" left an unused index. */
  readonly slot: number;
  readonly running: Run;
  readonly retrying: Run;
  readonly waiting: Run;
}

function scene(): Scene {
  const lab = new StateLab({ retiredMax: 1 });
  const timer = lab.create("a", definitionOf({ overlap: "allow", concurrency: 2 }), 11_000);
  for (const id of ["gone", "done"]) lab.do([Kind.TIMER_CANCELLED, lab.create(id, onceOf(), 11_000)]);
  const retrying = lab.due(timer, 11_000, 12_000);
  lab.fail(retrying, 20_000);
  const running = lab.due(timer, 12_000, 13_000);
  const waiting = lab.due(timer, 13_000, 14_000, 0);
  lab.succeed(lab.due(timer, 14_000, 15_000));
  const { state } = lab;
  return { lab, state, timers: state.timers, slot: lab.slot("a"), running, retrying, waiting };
}

/** Corrupts a valid state and asserts that `checkState` reports a problem matching `message`. */
function finds(message: RegExp, damage: (scene: Scene) => unknown): void {
  const made = scene();
  assert.equal(checkState(made.state), []);
  damage(made);
  const problems = checkState(made.state);
  assert.ok(
    problems.some((problem) => message.test(problem)),
    `${message} in ${JSON.stringify(problems)}`,
  );
}

function damaged<T extends object>(target: T, change: object): void {
  Object.assign(target, change);
}

test("detects counters that are invalid or don't match the runs", () => {
  finds(/live run count of 4, but should have 3/, ({ timers, slot }) => timers.liveRuns.add(slot, 1));
  finds(/running run count of 0, but should have 1/, ({ timers, slot }) => timers.runningRuns.add(slot, -1));
  finds(/waiting run count of 2, but should have 1/, ({ timers, slot }) => timers.waitingRuns.add(slot, 1));
  finds(/running attempt count is 2, but should be 1/, ({ state }) => damaged(state, { runningCount: 2 }));
  finds(/live run count of 1, but should have 0/, ({ lab, timers }) => timers.liveRuns.add(lab.slot("done"), 1));
  finds(/appliedIndex is -1/, ({ state }) => damaged(state, { appliedIndex: -1 }));
  finds(/atMs is 0.5/, ({ state }) => damaged(state, { atMs: 0.5 }));
  finds(/invalid column value -1/, ({ timers, slot }) => timers.deadCount.add(slot, -1));
});

test("detects runs with an invalid ID, timer, or fencing token", () => {
  finds(/run 99 is stored under another ID/, ({ running }) => damaged(running, { id: 99 }));
  finds(/has no timer/, ({ running }) => damaged(running, { timer: 2 ** 24 * 7 }));
  finds(/has no timer/, ({ running, lab }) => damaged(running, { slot: lab.slot("done") }));
  finds(/wasn't created by any record/, ({ running }) => damaged(running, { id: 1_000 }));
  finds(/wasn't created by any record/, ({ running }) => damaged(running, { id: 0 }));
  finds(/wasn't created by any record/, ({ running }) => damaged(running, { id: 1.5 }));
  finds(/more interruptions than attempts/, ({ running }) => damaged(running, { interruptions: 9 }));
  finds(/token that wasn't issued by any record/, ({ running }) => damaged(running, { token: 1_000 }));
  finds(/token older than the run/, ({ running }) => damaged(running, { token: 1 }));
  finds(/shares its fencing token/, ({ running, retrying }) => damaged(retrying, { token: running.token }));
});

test("detects runs whose state contradicts their attempts", () => {
  finds(/is waiting but has already started/, ({ waiting }) => damaged(waiting, { attempt: 1 }));
  finds(/is waiting but has already started/, ({ waiting }) => damaged(waiting, { token: 9 }));
  finds(/is waiting but has already started/, ({ waiting }) => damaged(waiting, { retryAtMs: 9 }));
  finds(/is waiting but has already started/, ({ waiting, retrying }) =>
    damaged(waiting, { failures: retrying.failures }),
  );
  finds(/is running but has no valid attempt/, ({ running }) => damaged(running, { attempt: 0 }));
  finds(/is running but has no valid attempt/, ({ running }) => damaged(running, { attempt: 2 }));
  finds(/is running but has no valid attempt/, ({ running }) => damaged(running, { token: 0 }));
  finds(/is running but has no valid attempt/, ({ running }) => damaged(running, { startedAtMs: -1 }));
  finds(/is running but has no valid attempt/, ({ running }) => damaged(running, { retryAtMs: 5 }));
  finds(/is retrying but has no valid failure/, ({ retrying }) => damaged(retrying, { attempt: 0 }));
  finds(/is retrying but has no valid failure/, ({ retrying }) => damaged(retrying, { failures: null }));
  finds(/is retrying but has no valid failure/, ({ retrying }) => damaged(retrying, { token: 0 }));
  finds(/is retrying but has no valid failure/, ({ retrying }) => damaged(retrying, { retryAtMs: 0 }));
  finds(/is finished but still listed as live/, ({ waiting }) => damaged(waiting, { state: "finished" }));
  finds(/failures out of order/, ({ retrying }) => {
    const failure = { attempt: 2, outcome: "FAILED", endedAtMs: 1, tookUs: 1, error: boom } as const;
    damaged(retrying, { failures: [failure] });
  });
});

test("detects attempts beyond the retry limit, unless an earlier policy allowed them", () => {
  const made = scene();
  const { timers, slot, state } = made;
  const number = state.definitions.addUser(definitionOf({ overlap: "allow", retry: noRetry }));
  state.definitions.dropUser(timers.definition.get(slot));
  timers.definition.set(slot, number);
  assert.match(checkState(state)[0] ?? "", /has attempt 2 of 1/);
  timers.revision.set(slot, state.recordCount);
  assert.equal(checkState(state), []);
});

test("detects running attempts beyond the concurrency limit, unless the limit changed after they started", () => {
  finds(/has 2 running attempts \(limit: 1\)/, ({ timers, slot, state, retrying }) => {
    const number = state.definitions.addUser(definitionOf({ overlap: "skip" }));
    state.definitions.dropUser(timers.definition.get(slot));
    timers.definition.set(slot, number);
    damaged(retrying, { state: "running", attempt: 2, retryAtMs: 0 });
    state.runningCount += 1;
    timers.runningRuns.add(slot, 1);
  });
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "allow" }), 11_000);
  for (const at of [11_000, 12_000, 13_000]) lab.due(timer, at, at + 1_000);
  // `StateLab` checks the invariants after every entry, including this one.
  lab.do([Kind.TIMER_UPDATED, timer, encodeDefinition(definitionOf()), 0, -1, null]);
  assert.is(lab.state.runningCount, 3);
});

test("detects broken timer lookups and an incorrect timer count", () => {
  finds(/can't be found by its ID/, ({ timers }) => damaged(timers, { slotOf: () => undefined }));
  finds(/can't be found by its reference/, ({ timers, slot }) => damaged(timers, { reference: () => slot + 5 }));
  finds(/timer count is 3, but should be 2/, ({ timers }) => Object.defineProperty(timers, "size", { value: 3 }));
});

test("detects miscounted, unused, and missing definitions", () => {
  finds(/reference count of 2, but should have 1/, ({ state }) => state.definitions.addUser(onceOf()));
  finds(/isn't used by any timer/, ({ state }) => state.definitions.addUser(cronOf("* * * * *")));
  finds(/timer "a" has no definition/, ({ timers, slot }) => timers.definition.set(slot, 77));
});

test("detects data left behind by an evicted timer", () => {
  finds(/unused timer index 1 has leftover column values/, ({ timers }) => timers.nextAtMs.set(1, 5));
  finds(/unused timer index 1 has a leftover payload/, ({ timers }) => timers.payloads.set(1, 5));
  finds(/unused timer index 1 is marked retired/, ({ state }) => state.retired.add(1, 1));
});

test("detects impossible statuses and due times", () => {
  finds(/has the unknown status 0/, ({ timers, slot }) => timers.status.set(slot, 0));
  finds(/has the unknown status 8/, ({ timers, slot }) => timers.status.set(slot, 8));
  finds(/unknown last outcome/, ({ timers, slot }) => timers.lastOutcome.set(slot, 6));
  finds(/defined by a record that doesn't exist yet/, ({ timers, slot }) => timers.revision.set(slot, 1_000));
  finds(/is finished but has a due time/, ({ timers, lab }) => timers.nextAtMs.set(lab.slot("done"), 50_000));
  finds(/is finished but not retired/, ({ state, lab }) => state.retired.delete(lab.slot("done")));
  finds(/is retired but not finished/, ({ state, slot }) => state.retired.add(slot, 1));
  finds(/is recurring but marked completed or dead/, ({ timers, slot }) => timers.status.set(slot, Status.DEAD));
  finds(/is recurring but marked completed or dead/, ({ timers, slot }) => timers.status.set(slot, Status.COMPLETED));
  finds(/is due at 14000, which is not after 14000/, ({ timers, slot }) => timers.nextAtMs.set(slot, 14_000));
  finds(/neither a due time nor a run/, ({ lab }) => {
    lab.create("still", definitionOf(), 11_000);
    lab.state.timers.nextAtMs.set(lab.slot("still"), 0);
  });
  finds(/is due at 11000, which is not after 11000/, ({ lab }) => {
    lab.create("once", onceOf(), 11_000);
    lab.state.timers.lastScheduledAtMs.set(lab.slot("once"), 11_000);
  });
});

test.run();
