import * as assert from "uvu/assert";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { noRetry } from "../../../src/core/model/items/retry.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { Failures } from "../../../src/core/model/runs/failures.ts";
import { Status } from "../../../src/core/model/runs/outcome.ts";
import type { Run } from "../../../src/core/model/runs/run.ts";
import type { State } from "../../../src/core/state/state.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { boom, cronOf, definitionOf, onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("state invariants");

interface Fixture {
  readonly lab: StateLab;
  readonly state: State;
  readonly items: State["items"];
  /**
   * Index of "a", an interval timer with a running, a retrying, and a waiting run. The evicted timer "gone" left an
   * unused index.
   */
  readonly itemIndex: number;
  readonly running: Run;
  readonly retrying: Run;
  readonly waiting: Run;
}

function createFixture(): Fixture {
  const lab = new StateLab({ maxEvictable: 1 });
  const timer = lab.create("a", definitionOf({ overlap: "allow", concurrency: 2 }), 11_000);
  for (const id of ["gone", "done"]) lab.do([Kind.TIMER_CANCELLED, lab.create(id, onceOf(), 11_000)]);
  const retrying = lab.due(timer, 11_000, 12_000);
  lab.fail(retrying, 20_000);
  const running = lab.due(timer, 12_000, 13_000);
  const waiting = lab.due(timer, 13_000, 14_000, 0);
  lab.succeed(lab.due(timer, 14_000, 15_000));
  const { state } = lab;
  return { lab, state, items: state.items, itemIndex: lab.itemIndex("a"), running, retrying, waiting };
}

/** Corrupts a valid state and asserts that `checkState` reports a problem matching `message`. */
function assertDetects(message: RegExp, corrupt: (fixture: Fixture) => unknown): void {
  const fixture = createFixture();
  assert.equal(checkState(fixture.state), []);
  corrupt(fixture);
  const problems = checkState(fixture.state);
  assert.ok(
    problems.some((problem) => message.test(problem)),
    `${message} in ${JSON.stringify(problems)}`,
  );
}

function overwrite<T extends object>(target: T, change: object): void {
  Object.assign(target, change);
}

test("detects counters that are invalid or don't match the runs", () => {
  assertDetects(/live run count of 4, but should have 3/, ({ items, itemIndex }) => items.liveRuns.add(itemIndex, 1));
  assertDetects(/running run count of 0, but should have 1/, ({ items, itemIndex }) =>
    items.runningRuns.add(itemIndex, -1),
  );
  assertDetects(/waiting run count of 2, but should have 1/, ({ items, itemIndex }) =>
    items.waitingRuns.add(itemIndex, 1),
  );
  assertDetects(/running attempt count is 2, but should be 1/, ({ state }) => overwrite(state, { runningCount: 2 }));
  assertDetects(/live run count of 1, but should have 0/, ({ lab, items }) =>
    items.liveRuns.add(lab.itemIndex("done"), 1),
  );
  assertDetects(/appliedIndex is -1/, ({ state }) => overwrite(state, { appliedIndex: -1 }));
  assertDetects(/atMs is 0.5/, ({ state }) => overwrite(state, { atMs: 0.5 }));
  assertDetects(/invalid column value -1/, ({ items, itemIndex }) => items.deadCount.add(itemIndex, -1));
});

test("detects runs with an invalid ID, timer, or fencing token", () => {
  assertDetects(/run 99 is stored under another ID/, ({ running }) => overwrite(running, { id: 99 }));
  assertDetects(/has no timer/, ({ running }) => overwrite(running, { item: 2 ** 24 * 7 }));
  assertDetects(/has no timer/, ({ running, lab }) => overwrite(running, { itemIndex: lab.itemIndex("done") }));
  assertDetects(/wasn't created by any record/, ({ running }) => overwrite(running, { id: 1_000 }));
  assertDetects(/wasn't created by any record/, ({ running }) => overwrite(running, { id: 0 }));
  assertDetects(/wasn't created by any record/, ({ running }) => overwrite(running, { id: 1.5 }));
  assertDetects(/more interruptions than attempts/, ({ running }) => overwrite(running, { interruptions: 9 }));
  assertDetects(/token that wasn't issued by any record/, ({ running }) => overwrite(running, { token: 1_000 }));
  assertDetects(/token older than the run/, ({ running }) => overwrite(running, { token: 1 }));
  assertDetects(/shares its fencing token/, ({ running, retrying }) => overwrite(retrying, { token: running.token }));
});

test("detects runs whose state contradicts their attempts", () => {
  assertDetects(/is waiting but has already started/, ({ waiting }) => overwrite(waiting, { attempt: 1 }));
  assertDetects(/is waiting but has already started/, ({ waiting }) => overwrite(waiting, { token: 9 }));
  assertDetects(/is waiting but has already started/, ({ waiting }) => overwrite(waiting, { retryAtMs: 9 }));
  assertDetects(/is waiting but has already started/, ({ waiting, retrying }) =>
    overwrite(waiting, { failures: retrying.failures }),
  );
  assertDetects(/is running but has no valid attempt/, ({ running }) => overwrite(running, { attempt: 0 }));
  assertDetects(/is running but has no valid attempt/, ({ running }) => overwrite(running, { attempt: 2 }));
  assertDetects(/is running but has no valid attempt/, ({ running }) => overwrite(running, { token: 0 }));
  assertDetects(/is running but has no valid attempt/, ({ running }) => overwrite(running, { startedAtMs: -1 }));
  assertDetects(/is running but has no valid attempt/, ({ running }) => overwrite(running, { retryAtMs: 5 }));
  assertDetects(/is retrying but has no valid failure/, ({ retrying }) => overwrite(retrying, { attempt: 0 }));
  assertDetects(/is retrying but has no valid failure/, ({ retrying }) => overwrite(retrying, { failures: null }));
  assertDetects(/is retrying but has no valid failure/, ({ retrying }) => overwrite(retrying, { token: 0 }));
  assertDetects(/is retrying but has no valid failure/, ({ retrying }) => overwrite(retrying, { retryAtMs: 0 }));
  assertDetects(/is finished but still listed as live/, ({ waiting }) => overwrite(waiting, { state: "finished" }));
  assertDetects(/failures out of order/, ({ retrying }) => {
    const failure = { attempt: 2, outcome: "FAILED", endedAtMs: 1, durationUs: 1, error: boom } as const;
    overwrite(retrying, { failures: Failures.of([{ ...failure, worker: null, token: 0, termination: null }]) });
  });
});

test("detects attempts beyond the retry limit, unless an earlier policy allowed them", () => {
  const fixture = createFixture();
  const { items, itemIndex, state } = fixture;
  const number = state.definitions.retain(definitionOf({ overlap: "allow", retry: noRetry }));
  state.definitions.release(items.definition.get(itemIndex));
  items.definition.set(itemIndex, number);
  assert.match(checkState(state)[0] ?? "", /has attempt 2 of 1/);
  items.revision.set(itemIndex, state.recordCount);
  assert.equal(checkState(state), []);
});

test("detects running attempts beyond the concurrency limit, unless the limit changed after they started", () => {
  assertDetects(/has 2 running attempts \(limit: 1\)/, ({ items, itemIndex, state, retrying }) => {
    const number = state.definitions.retain(definitionOf({ overlap: "skip" }));
    state.definitions.release(items.definition.get(itemIndex));
    items.definition.set(itemIndex, number);
    overwrite(retrying, { state: "running", attempt: 2, retryAtMs: 0 });
    state.runningCount += 1;
    items.runningRuns.add(itemIndex, 1);
  });
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "allow" }), 11_000);
  for (const at of [11_000, 12_000, 13_000]) lab.due(timer, at, at + 1_000);
  // `StateLab` checks the invariants after every entry, including this one.
  lab.do([Kind.TIMER_UPDATED, timer, encodeDefinition(definitionOf()), 0, -1, null]);
  assert.is(lab.state.runningCount, 3);
});

test("detects broken timer lookups and an incorrect timer count", () => {
  assertDetects(/can't be found by its ID/, ({ items }) => overwrite(items, { indexOf: () => undefined }));
  assertDetects(/can't be found by its reference/, ({ items, itemIndex }) =>
    overwrite(items, { reference: () => itemIndex + 5 }),
  );
  assertDetects(/timer count is 3, but should be 2/, ({ items }) => Object.defineProperty(items, "size", { value: 3 }));
});

test("detects miscounted, unused, and missing definitions", () => {
  assertDetects(/reference count of 2, but should have 1/, ({ state }) => state.definitions.retain(onceOf()));
  assertDetects(/isn't used by any timer/, ({ state }) => state.definitions.retain(cronOf("* * * * *")));
  assertDetects(/timer "a" has no definition/, ({ items, itemIndex }) => items.definition.set(itemIndex, 77));
});

test("detects data left behind by an evicted timer", () => {
  assertDetects(/unused timer index 1 has leftover column values/, ({ items }) => items.nextAtMs.set(1, 5));
  assertDetects(/unused timer index 1 has a leftover payload/, ({ items }) => items.payloads.set(1, encodeTrusted(5)));
  assertDetects(/unused timer index 1 is marked evictable/, ({ state }) => state.evictable.add(1, 1));
});

test("detects impossible statuses and due times", () => {
  assertDetects(/has the unknown status 0/, ({ items, itemIndex }) => items.status.set(itemIndex, 0));
  assertDetects(/has the unknown status 8/, ({ items, itemIndex }) => items.status.set(itemIndex, 8));
  assertDetects(/unknown last outcome/, ({ items, itemIndex }) => items.lastOutcome.set(itemIndex, 6));
  assertDetects(/defined by a record that doesn't exist yet/, ({ items, itemIndex }) =>
    items.revision.set(itemIndex, 1_000),
  );
  assertDetects(/is finished but has a due time/, ({ items, lab }) =>
    items.nextAtMs.set(lab.itemIndex("done"), 50_000),
  );
  assertDetects(/is finished but not evictable/, ({ state, lab }) => state.evictable.delete(lab.itemIndex("done")));
  assertDetects(/is evictable but not finished/, ({ state, itemIndex }) => state.evictable.add(itemIndex, 1));
  assertDetects(/is recurring but marked completed or dead/, ({ items, itemIndex }) =>
    items.status.set(itemIndex, Status.DEAD),
  );
  assertDetects(/is recurring but marked completed or dead/, ({ items, itemIndex }) =>
    items.status.set(itemIndex, Status.COMPLETED),
  );
  assertDetects(/is due at 14000, which is not after 14000/, ({ items, itemIndex }) =>
    items.nextAtMs.set(itemIndex, 14_000),
  );
  assertDetects(/neither a due time nor a run/, ({ lab }) => {
    lab.create("stuck", definitionOf(), 11_000);
    lab.state.items.nextAtMs.set(lab.itemIndex("stuck"), 0);
  });
  assertDetects(/is due at 11000, which is not after 11000/, ({ lab }) => {
    lab.create("once", onceOf(), 11_000);
    lab.state.items.lastScheduledAtMs.set(lab.itemIndex("once"), 11_000);
  });
});

test("detects jobs that break the lifecycle", () => {
  assertDetects(/is cancelled but still pending/, ({ retrying }) =>
    overwrite(retrying, { cancellation: { reason: "requested", abort: false } }),
  );
  assertDetects(/job with 2 runs that aren't cancelled/, ({ lab, items }) => {
    items.nextAtMs.set(lab.due(lab.create("job", onceOf(), 11_000), 11_000, 0).itemIndex, 12_000);
  });
  assertDetects(/finished job with an unfinished run/, ({ lab, items }) => {
    items.status.set(lab.due(lab.create("job", onceOf(), 11_000), 11_000, 0).itemIndex, Status.DEAD);
  });
  assertDetects(/state doesn't match its last run/, ({ lab, items }) =>
    items.status.set(lab.itemIndex("done"), Status.COMPLETED),
  );
});

test("detects a timer that's due although it has no runs left", () => {
  assertDetects(/is due, but has already run 2 times/, ({ lab, items }) => {
    lab.create("twice", definitionOf({ times: 2 }), 11_000);
    items.runCounts.set(lab.itemIndex("twice"), 2);
  });
});

test.run();
