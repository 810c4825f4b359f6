import * as assert from "uvu/assert";
import { itemGone } from "../../../src/core/apply/applied.ts";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import type { ItemDefinition } from "../../../src/core/model/items/item-definition.ts";
import { noRetry } from "../../../src/core/model/items/retry.ts";
import { JobIntent, Kind, type LogRecord, previousItem } from "../../../src/core/model/record.ts";
import { outcomeOf, Status } from "../../../src/core/model/runs/outcome.ts";
import { parseTarget } from "../../../src/core/options/target-options.ts";
import { pauseHistoryOf } from "../../../src/core/state/items/pause-history.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { cronOf, definitionOf, onceOf, StateLab, storedValue } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("applying timer records");

function createRecord(id: string, definition: ItemDefinition, nextAtMs: number): LogRecord {
  return [Kind.TIMER_CREATED, id, encodeDefinition(definition), 0, nextAtMs, null];
}

function updateRecord(timer: number, definition: ItemDefinition, nextAtMs: number, payload: unknown = null): LogRecord {
  return [
    Kind.TIMER_UPDATED,
    timer,
    encodeDefinition(definition),
    nextAtMs === -1 ? 0 : 7,
    nextAtMs,
    storedValue(payload),
  ];
}

function requestRecord(timer: number, dueMs: number): LogRecord {
  return [Kind.TIMER_UPDATED, timer, encodeDefinition(onceOf()), 7, dueMs, null, JobIntent.REQUEST];
}

test("TIMER_CREATED populates the columns and deduplicates equal definitions", () => {
  const lab = new StateLab();
  lab.create("a", definitionOf(), 11_000, { n: 1 });
  const { items, definitions } = lab.state;
  const itemIndex = lab.itemIndex("a");
  assert.is(items.status.get(itemIndex), Status.ACTIVE);
  assert.is(items.createdAtMs.get(itemIndex), 10_000);
  assert.is(lab.nextAtMs("a"), 11_000);
  assert.equal(items.payload(itemIndex), { n: 1 });
  lab.do([Kind.TIMER_CREATED, "b", items.definition.get(itemIndex), 0, 11_000, null]);
  lab.create("c", definitionOf(), 11_000);
  assert.is(definitions.size, 1);
  assert.is(items.payload(lab.itemIndex("b")), undefined);
});

test("TIMER_CREATED is rejected for an ID that can't be stored", () => {
  const lab = new StateLab();
  for (const id of ["", "a".repeat(1_025), "ā".repeat(513), "\ud800"]) {
    lab.rejected(createRecord(id, definitionOf(), 11_000), "KRON_ID_INVALID");
  }
  assert.is(lab.state.items.size, 0);
});

test("rejects a schedule change or cancellation until the due occurrence has an outcome", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.atMs = 11_000;
  const every2s = definitionOf({ schedule: { kind: "every", everyMs: 2_000 } });
  lab.rejected(updateRecord(timer, every2s, 13_000), "KRON_CONFLICT");
  lab.rejected([Kind.TIMER_CANCELLED, timer], "KRON_CONFLICT");
  assert.is(
    lab.do(updateRecord(timer, definitionOf({ retry: noRetry }), -1)).kind,
    "item",
    "the due time is unchanged",
  );
  lab.do([Kind.RUN_MISSED, timer, 11_000, 11_000, 1, 12_000, "updated"]);
  assert.is(lab.do(updateRecord(timer, every2s, 13_000)).kind, "item");
  assert.is(lab.do([Kind.TIMER_CANCELLED, timer]).kind, "item");
});

test("TIMER_CREATED is rejected for an existing ID unless that timer is cancelled", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.rejected(createRecord("a", definitionOf(), 12_000), "KRON_CONFLICT");
  lab.do([Kind.TIMER_PAUSED, timer]);
  lab.rejected(createRecord("a", definitionOf(), 12_000), "KRON_CONFLICT");
  assert.is(lab.nextAtMs("a"), 11_000);
});

test("rejects an unknown definition number, and doesn't store a rejected record's definition", () => {
  const lab = new StateLab();
  for (const number of [1, 0, -1, 0.5, 2 ** 40]) {
    lab.rejected([Kind.TIMER_CREATED, "a", number, 0, 11_000, null], "KRON_CONFLICT");
  }
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.rejected([Kind.TIMER_UPDATED, timer, 99, 0, -1, null], "KRON_CONFLICT");
  lab.rejected(createRecord("b", onceOf(), 0), "KRON_OPTION_INVALID");
  assert.is(lab.state.definitions.size, 1);
  assert.is(lab.state.items.size, 1);
});

test("recreating a cancelled timer preserves a definition that only that timer uses", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.do([Kind.TIMER_CANCELLED, timer]);
  lab.create("a", definitionOf(), 12_000);
  assert.is(lab.state.definitions.size, 1);
  assert.is(lab.status("a"), Status.ACTIVE);
  assert.is(lab.state.evictable.size, 0);
});

test("a timer that's recreated without a next time keeps its latest occurrence, unless that's still to come", () => {
  const lastScheduledAfter = (offsetMs: number): number => {
    const lab = new StateLab();
    const dueMs = lab.atMs + offsetMs;
    const timer = lab.create("a", definitionOf(), dueMs);
    lab.succeed(lab.due(timer, dueMs, dueMs + 1_000));
    lab.do([Kind.TIMER_CANCELLED, timer]);
    lab.create("a", definitionOf(), 0);
    return lab.state.items.lastScheduledAtMs.get(lab.itemIndex("a"));
  };
  assert.equal([0, 1].map(lastScheduledAfter), [new StateLab().atMs, 0]);
});

test("recreating a cancelled timer resets its due times and keeps its history", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.succeed(lab.due(timer, 11_000, 12_000));
  lab.do([Kind.TIMER_CANCELLED, timer]);
  lab.create("a", definitionOf({ overlap: "allow" }), 5_000);
  const { items, definitions } = lab.state;
  assert.is(items.lastScheduledAtMs.get(lab.itemIndex("a")), 0);
  assert.is(items.busyUntilMs.get(lab.itemIndex("a")), 0);
  assert.is(lab.history("a").length, 1);
  assert.is(definitions.size, 1);
});

test("TIMER_CREATED is rejected for a one-time timer without a due time", () => {
  const lab = new StateLab();
  lab.rejected(createRecord("a", onceOf(), 0), "KRON_OPTION_INVALID");
  lab.rejected(createRecord("a", definitionOf({ schedule: { kind: "after", afterMs: 5 } }), 0), "KRON_OPTION_INVALID");
  lab.create("b", cronOf("0 0 1 1 * 2020"), 0);
  assert.is(lab.nextAtMs("b"), 0);
});

test("an interval timer with no due time and no live run is due one period from now", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 0);
  assert.is(lab.nextAtMs("a"), 11_000);
  lab.do(updateRecord(timer, definitionOf({ schedule: { kind: "every", everyMs: 5_000 } }), 0));
  assert.is(lab.nextAtMs("a"), 15_000);
  lab.do([Kind.RUN_MISSED, timer, 15_000, 15_000, 1, 0, "late"]);
  assert.is(lab.nextAtMs("a"), 20_000);
});

test("a huge interval still produces a valid due time", () => {
  const lab = new StateLab();
  lab.create("a", definitionOf({ schedule: { kind: "every", everyMs: Number.MAX_SAFE_INTEGER } }), 0);
  assert.ok(Number.isSafeInteger(lab.nextAtMs("a")));
  assert.ok(lab.nextAtMs("a") < 8.64e15);
});

test("rejects new timers beyond the limit", () => {
  const lab = new StateLab({ maxEvictable: 10, maxItems: 2 });
  lab.create("a", definitionOf(), 11_000);
  const second = lab.create("b", definitionOf({ overlap: "allow" }), 11_000);
  lab.rejected(createRecord("c", cronOf("* * * * *"), 11_000), "KRON_LIMIT_REACHED");
  assert.is(lab.state.definitions.size, 2);
  lab.do([Kind.TIMER_CANCELLED, second]);
  lab.create("b", definitionOf(), 11_000);
});

test("TIMER_UPDATED with -1 changes the definition and payload, but not the due time or status", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000, "old");
  lab.do([Kind.TIMER_PAUSED, timer]);
  lab.do(updateRecord(timer, definitionOf({ retry: noRetry }), -1, "new"));
  const itemIndex = lab.itemIndex("a");
  assert.is(lab.nextAtMs("a"), 11_000);
  assert.is(lab.state.items.anchorMs.get(itemIndex), 0);
  assert.is(lab.status("a"), Status.PAUSED);
  assert.is(lab.state.items.payload(itemIndex), "new");
  assert.is(lab.state.definitions.get(lab.state.items.definition.get(itemIndex)).retry.maxAttempts, 1);
  assert.is(lab.state.definitions.size, 1);
  lab.do(updateRecord(timer, definitionOf({ retry: noRetry }), -1));
  assert.is(lab.state.items.payload(itemIndex), undefined);
});

test("TIMER_UPDATED with a due time reactivates a finished job but doesn't resume a paused timer", () => {
  const lab = new StateLab();
  const once = lab.create("once", onceOf(), 10_000);
  lab.succeed(lab.due(once, 10_000, 0));
  assert.is(lab.status("once"), Status.COMPLETED);
  lab.do(requestRecord(once, 20_000));
  assert.is(lab.status("once"), Status.ACTIVE);
  assert.is(lab.state.evictable.size, 0);
  assert.is(lab.state.items.anchorMs.get(lab.itemIndex("once")), 7);
  const paused = lab.create("paused", definitionOf(), 11_000);
  lab.do([Kind.TIMER_PAUSED, paused]);
  lab.do(updateRecord(paused, definitionOf(), 15_000));
  assert.is(lab.status("paused"), Status.PAUSED);
  assert.is(lab.nextAtMs("paused"), 15_000);
});

test("TIMER_UPDATED can't move a recurring timer back to a consumed occurrence", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.succeed(lab.due(timer, 11_000, 12_000));
  lab.rejected(updateRecord(timer, cronOf("* * * * *"), 11_000), "KRON_CONFLICT");
  assert.is(lab.state.definitions.size, 1);
  lab.do(updateRecord(timer, cronOf("* * * * *"), 11_001));
  const once = lab.create("once", onceOf(), 10_000);
  lab.succeed(lab.due(once, 10_000, 0));
  lab.rejected(requestRecord(once, 0), "KRON_OPTION_INVALID");
});

test("a request for a time that has already been used gets the next free one", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.succeed(lab.due(timer, 11_000, 12_000));
  lab.do([Kind.TIMER_PAUSED, timer]);
  lab.do(requestRecord(timer, 11_000));
  assert.equal([lab.status("a"), lab.nextAtMs("a")], [Status.PAUSED, 11_001]);
  for (const dueMs of [10_000, 9_000]) {
    const dead = lab.create(`dead-${dueMs}`, onceOf({ retry: noRetry }), 10_000);
    lab.fail(lab.due(dead, 10_000, 0), 0);
    lab.do(requestRecord(dead, dueMs));
    assert.equal([lab.status(`dead-${dueMs}`), lab.nextAtMs(`dead-${dueMs}`)], [Status.ACTIVE, 10_001]);
  }
});

test("TIMER_UPDATED can keep the due time only if the schedule is unchanged", () => {
  const lab = new StateLab();
  const timer = lab.create("a", onceOf(), 11_000);
  lab.rejected(updateRecord(timer, definitionOf(), -1), "KRON_CONFLICT");
  assert.is(lab.state.definitions.size, 1);
  lab.do(updateRecord(timer, definitionOf(), 12_000));
  assert.is(lab.nextAtMs("a"), 12_000);
});

test("a timer switched to a fixed delay doesn't wait for a manual run to finish", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  const run = lab.run([Kind.RUN_TRIGGERED, timer, 1, null]);
  lab.do(updateRecord(timer, definitionOf({ overlap: "delay" }), 0));
  assert.is(lab.nextAtMs("a"), 11_000);
  lab.succeed(run);
  assert.is(lab.nextAtMs("a"), 11_000);
});

test("only an active timer can be paused, and only a paused timer can be resumed", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.rejected([Kind.TIMER_RESUMED, timer], "KRON_TIMER_STATE");
  lab.do([Kind.TIMER_PAUSED, timer]);
  assert.is(lab.status("a"), Status.PAUSED);
  assert.match(lab.rejected([Kind.TIMER_PAUSED, timer], "KRON_TIMER_STATE"), "already paused");
  lab.rejected([Kind.RUN_DUE, timer, 11_000, 12_000, 0, 1], "KRON_TIMER_STATE");
  lab.do([Kind.TIMER_RESUMED, timer]);
  assert.is(lab.status("a"), Status.ACTIVE);
  lab.do([Kind.TIMER_CANCELLED, timer]);
  lab.rejected([Kind.TIMER_PAUSED, timer], "KRON_TIMER_STATE");
  assert.match(lab.rejected([Kind.TIMER_RESUMED, timer], "KRON_TIMER_STATE"), "has finished");
});

test("a cancelled timer rejects cancellations, updates, and new runs", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 11_000);
  lab.do([Kind.TIMER_CANCELLED, timer]);
  assert.is(lab.nextAtMs("a"), 0);
  assert.ok(lab.state.evictable.has(lab.itemIndex("a")));
  lab.rejected([Kind.TIMER_CANCELLED, timer], "KRON_TIMER_STATE");
  lab.rejected(updateRecord(timer, definitionOf(), 12_000), "KRON_TIMER_STATE");
  lab.rejected([Kind.RUN_DUE, timer, 11_000, 12_000, 0, 1], "KRON_TIMER_STATE");
  lab.rejected([Kind.RUN_TRIGGERED, timer, 1, null], "KRON_TIMER_STATE");
  lab.rejected([Kind.RUN_MISSED, timer, 11_000, 11_000, 1, 12_000, "late"], "KRON_CONFLICT");
});

test("RUN_MISSED and RUN_SKIPPED_OVERLAP record occurrences and advance the timer", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 1_000);
  const { items } = lab.state;
  lab.do([Kind.RUN_MISSED, timer, 1_000, 3_000, 3, 4_000, "orphaned"]);
  const itemIndex = lab.itemIndex("a");
  assert.is(items.missedCount.get(itemIndex), 3);
  assert.is(items.lastScheduledAtMs.get(itemIndex), 3_000);
  assert.is(outcomeOf(items.lastOutcome.get(itemIndex)), "MISSED");
  lab.do([Kind.RUN_SKIPPED_OVERLAP, timer, 4_000, 4_000, 1, 5_000]);
  assert.is(items.skippedCount.get(itemIndex), 1);
  assert.is(lab.nextAtMs("a"), 5_000);
  const [skipped, missed] = lab.history("a");
  assert.is(skipped?.outcome, "SKIPPED_OVERLAP");
  assert.is(skipped?.detail, undefined);
  assert.equal(missed?.detail, { reason: "orphaned" });
  assert.is(missed?.count, 3);
  assert.is(missed?.lastScheduledAtMs, 3_000);
});

test("rejects missed ranges that are out of order, repeated, or have an impossible count", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf(), 1_000);
  const missed = (first: number, last: number, count: number, next: number): LogRecord =>
    [...[Kind.RUN_MISSED, timer, first, last, count, next, "late"]] as unknown as LogRecord;
  for (const record of [
    missed(2_000, 2_000, 1, 3_000),
    missed(0, 0, 1, 3_000),
    missed(1_000, 999, 1, 3_000),
    missed(1_000, 2_000, 0, 3_000),
    missed(1_000, 2_000, 1, 3_000),
    missed(1_000, 1_000, 2, 3_000),
    missed(1_000, 2_000, 1_002, 3_000),
    missed(1_000, 2_000, 2, 2_000),
  ]) {
    lab.rejected(record, "KRON_CONFLICT");
  }
  assert.is(lab.nextAtMs("a"), 1_000);
  lab.do(missed(1_000, 2_000, 1_001, 2_001));
  lab.rejected(missed(1_000, 2_000, 2, 3_000), "KRON_CONFLICT");
});

test("a one-time timer finishes when its only occurrence is missed", () => {
  const lab = new StateLab();
  const timer = lab.create("a", onceOf(), 1_000);
  lab.rejected([Kind.RUN_MISSED, timer, 1_000, 1_000, 1, 2_000, "late"], "KRON_CONFLICT");
  lab.rejected([Kind.RUN_MISSED, timer, 1_000, 2_000, 2, 0, "late"], "KRON_CONFLICT");
  lab.do([Kind.RUN_MISSED, timer, 1_000, 1_000, 1, 0, "late"]);
  assert.is(lab.status("a"), Status.MISSED);
  assert.ok(lab.state.evictable.has(lab.itemIndex("a")));
});

test("previousItem refers to the previous record's timer, unless that record was rejected", () => {
  const lab = new StateLab();
  const pause: LogRecord = [Kind.TIMER_PAUSED, previousItem];
  const kinds = (...records: LogRecord[]) => lab.entry(...records).outcomes.map(({ kind }) => kind);
  assert.equal(kinds(createRecord("a", onceOf(), 1_000), createRecord("b", onceOf(), 1_000), pause), [
    "item",
    "item",
    "item",
  ]);
  assert.equal(kinds(pause, createRecord("a", onceOf(), 1_000), pause), ["rejected", "rejected", "rejected"]);
  assert.equal([lab.status("a"), lab.status("b")], [Status.ACTIVE, Status.PAUSED]);
});

test("an exhausted cron timer stays active with no due time", () => {
  const lab = new StateLab();
  const timer = lab.create("a", cronOf("0 0 1 1 * 2020"), 1_000);
  lab.do([Kind.RUN_MISSED, timer, 1_000, 1_000, 1, 0, "late"]);
  assert.is(lab.status("a"), Status.ACTIVE);
  assert.is(lab.nextAtMs("a"), 0);
});

test("evicting a timer keeps its history and invalidates its reference", () => {
  const lab = new StateLab({ maxEvictable: 2 });
  const timers = ["a", "b", "c"].map((id) => lab.create(id, onceOf(), 10_000));
  const itemIndex = lab.itemIndex("a");
  for (const timer of timers) lab.do([Kind.RUN_MISSED, timer, 10_000, 10_000, 1, 0, "late"]);
  assert.is(lab.state.items.indexOf("a"), undefined);
  assert.is(lab.history("a").length, 1);
  lab.rejected([Kind.TIMER_CANCELLED, timers[0] as number], "KRON_TIMER_NOT_FOUND");
  const reused = lab.create("d", onceOf(), 20_000);
  assert.is(lab.itemIndex("d"), itemIndex);
  assert.is.not(reused, timers[0]);
  assert.is(lab.state.items.lastScheduledAtMs.get(itemIndex), 0);
  for (const record of [
    [Kind.TIMER_PAUSED, timers[0]],
    [Kind.RUN_DUE, timers[0], 20_000, 0, 0, 1],
    [Kind.RUN_TRIGGERED, timers[0], 1, null],
  ]) {
    lab.rejected(record as unknown as LogRecord, "KRON_TIMER_NOT_FOUND");
  }
});

test("an eviction record evicts only finished timers", () => {
  const lab = new StateLab();
  const miss = (timer: number) => lab.do([Kind.RUN_MISSED, timer, 10_000, 10_000, 1, 0, "late"]);
  const [a, b, c] = ["a", "b", "c"].map((id) => lab.create(id, onceOf(), 10_000)) as [number, number, number];
  for (const timer of [a, b]) miss(timer);
  assert.is(lab.state.evictable.size, 2);
  // Unfinished and already evicted timers are ignored.
  lab.entry([Kind.TIMERS_EVICTED, [a, c, a]]);
  assert.equal(
    ["a", "b", "c"].map((id) => lab.state.items.indexOf(id) !== undefined),
    [false, true, true],
  );
  assert.equal(checkState(lab.state), []);
});

test("an evicted timer leaves only a tombstone", () => {
  const lab = new StateLab();
  const timer = lab.create("a", onceOf(), 10_000);
  const run = lab.due(timer, 10_000, 0);
  lab.entry([Kind.RUN_SUCCEEDED, run.id, run.token, 1, 0, null, null], [Kind.TIMERS_EVICTED, [timer]]);
  assert.is(lab.state.tombstones.get("a")?.lastRow, 1);
  assert.is(lab.state.items.size, 0);
  assert.is(lab.state.definitions.size, 0);
});

test("a timer isn't evicted until its live runs finish", () => {
  const lab = new StateLab({ maxEvictable: 1 });
  const timers = ["a", "b", "c"].map((id) => lab.create(id, definitionOf(), 10_000));
  const runs = timers.map((timer) => lab.due(timer, 10_000, 11_000));
  for (const timer of timers) lab.do([Kind.TIMER_CANCELLED, timer]);
  assert.is(lab.state.items.size, 3);
  for (const run of runs) lab.succeed(run);
  assert.is(lab.state.items.size, 1);
  assert.ok(lab.state.items.indexOf("c") !== undefined);
  assert.is(lab.state.evictable.size, 1);
});

test("a manual run keeps a finished one-time timer from being evicted", () => {
  const lab = new StateLab({ maxEvictable: 1 });
  const first = lab.create("a", onceOf(), 10_000);
  lab.succeed(lab.due(first, 10_000, 0));
  const run = lab.run([Kind.RUN_TRIGGERED, first, 1, encodeTrusted({ by: "hand" })]);
  const second = lab.create("b", onceOf(), 10_000);
  lab.succeed(lab.due(second, 10_000, 0));
  assert.is(lab.state.items.size, 2);
  lab.fail(run, 0);
  assert.is(lab.status("a"), Status.DEAD);
  assert.is(lab.state.items.indexOf("b"), undefined);
});

test("a cancelled task timer can't be recreated as a command while a run has a payload", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ target: { kind: "task", task: "t" } }), 11_000);
  const run = lab.run([Kind.RUN_TRIGGERED, timer, 0, encodeTrusted("payload")]);
  lab.run([Kind.RUN_CLAIMED, run.id, 1, 0]);
  lab.do([Kind.TIMER_CANCELLED, timer]);
  lab.rejected(createRecord("a", definitionOf({ target: parseTarget({ command: ["sh"] }) }), 11_000), "KRON_CONFLICT");
});

test("a task timer can't become a command while a run has a payload", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ target: { kind: "task", task: "t" } }), 11_000);
  const run = lab.run([Kind.RUN_TRIGGERED, timer, 0, encodeTrusted("payload")]);
  const update = updateRecord(timer, definitionOf({ target: parseTarget({ command: ["sh"] }) }), -1);
  lab.rejected(update, "KRON_CONFLICT");

  lab.succeed(lab.run([Kind.RUN_CLAIMED, run.id, 1, 0]));
  assert.is(lab.do(update).kind, "item");
});

test("a whole batch is rejected if it merges with a job that has since been removed", () => {
  const lab = new StateLab();
  const timer = lab.create("a", onceOf(), 11_000);
  lab.do([Kind.TIMER_CANCELLED, timer]);
  lab.do([Kind.TIMER_REMOVED, "a"]);

  const { outcomes } = lab.entry([Kind.REQUEST_RECORDED, "request", 2], createRecord("b", onceOf(), 11_000), [
    Kind.TIMER_UPDATED,
    timer,
    encodeDefinition(onceOf()),
    0,
    11_000,
    null,
    JobIntent.COALESCE,
  ]);
  assert.equal(outcomes.slice(-2), [itemGone, itemGone]);
  assert.is(lab.state.items.size, 0);
});

test("from format 8, a recurring timer keeps its latest 20 pauses and resumes, until it's removed", () => {
  const lab = new StateLab();
  const { state } = lab;
  const timer = lab.create("timer", definitionOf(), 9_000_000);
  const job = lab.create("job", onceOf(), 9_000_000);
  const itemIndex = lab.itemIndex("timer");
  const historyOf = (index: number) => pauseHistoryOf(state.items, index).map(({ action, by }) => `${action} ${by}`);

  state.format = 7;
  lab.entry([Kind.TIMER_PAUSED, timer], [Kind.TIMER_RESUMED, timer]);
  state.format = 8;
  lab.do([Kind.TIMER_PAUSED, job]);
  assert.equal([historyOf(itemIndex), historyOf(lab.itemIndex("job"))], [[], []]);

  for (let round = 0; round < 12; round++)
    lab.entry([Kind.TIMER_PAUSED, timer, `user${round}`], [Kind.TIMER_RESUMED, timer]);
  assert.equal(historyOf(itemIndex).slice(0, 2), ["paused user2", "resumed undefined"]);
  assert.is(historyOf(itemIndex).length, 20);

  lab.do([Kind.TIMER_CANCELLED, timer]);
  lab.do([Kind.TIMER_REMOVED, "timer"]);
  assert.equal(historyOf(itemIndex), []);
});

test.run();
