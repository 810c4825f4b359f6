/** Syncing configured timers to an in-memory store, and the marks that record which config owns each timer. */

import * as assert from "uvu/assert";
import { type ConfiguredTimer, parseConfigTimers } from "../../src/config/config-timers.ts";
import { type SyncRequest, type SyncResult, syncTimers, type TimerStore } from "../../src/config/sync.ts";
import type { ScheduleOptions } from "../../src/core/options/timer-options.ts";
import type { StoredTimer } from "../../src/core/plan/sync-plan.ts";
import { maxMarkBytes, SyncMarks } from "../../src/core/state/sync-marks.ts";
import { redactDefinition } from "../../src/core/views/redact.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { suite } from "../support/suite.ts";

const test = suite("config sync");
const recurrences = new Recurrences(systemZones());
const every: ScheduleOptions = { every: "1h", command: ["true"] };
let marks = new SyncMarks();
let markWriteCount = 0;
let timers = new Map<string, StoredTimer>();

test.beforeEach(() => {
  marks = new SyncMarks();
  timers = new Map();
});

function configured(options: Record<string, ScheduleOptions>): readonly ConfiguredTimer[] {
  return parseConfigTimers(options, undefined, recurrences).timers;
}

/** Returns a store that throws after applying `failAt` changes. */
function createStore(failAt = Number.POSITIVE_INFINITY): TimerStore & { readonly applied: string[] } {
  const applied: string[] = [];
  return {
    applied,
    marks: async () => marks.all,
    mark: async (changed) => {
      for (const mark of changed) marks.set(mark);
      markWriteCount += changed.length;
    },
    getTimers: async (ids) => new Map([...timers].filter(([id]) => ids.has(id))),
    apply: async (changes) => {
      for (const change of changes) {
        if (applied.length === failAt) throw new Error("killed");
        if (change.kind === "cancel") timers.delete(change.id);
        else timers.set(change.timer.id, { ...change.timer, anchorMs: change.timer.atMs ?? 0 });
        applied.push(change.kind === "cancel" ? `-${change.id}` : change.timer.id);
      }
      return new Map(applied.filter((id) => id === "has-secret").map((id) => [id, "updated"]));
    },
  };
}

function run(
  declared: Record<string, ScheduleOptions>,
  overrides: Partial<SyncRequest> = {},
  target: TimerStore = createStore(),
): Promise<SyncResult> {
  const request = {
    source: "main",
    timers: configured(declared),
    prune: false,
    adopt: false,
  };
  return syncTimers({ ...request, isDryRun: false, onRejected: "stop", ...overrides }, target);
}

const kinds = ({ steps }: SyncResult): string[] => steps.map(({ kind, id }) => `${kind} ${id}`);
const markedIds = (source = "main"): string[] =>
  marks.all.flatMap(([id, markedBy]) => (markedBy === source ? [id] : [])).sort();

test("creates and marks timers, and a second sync writes nothing", async () => {
  assert.equal(kinds(await run({ a: every, b: every })), ["create a", "create b"]);
  assert.equal(markedIds(), ["a", "b"]);
  markWriteCount = 0;
  const secondStore = createStore();
  assert.equal(kinds(await run({ a: every, b: every }, {}, secondStore)), ["unchanged a", "unchanged b"]);
  assert.equal(secondStore.applied, []);
  assert.is(markWriteCount, 0);
});

test("a dry run changes nothing", async () => {
  const target = createStore();
  const result = await run({ a: every }, { isDryRun: true }, target);
  assert.is(result.isDone, false);
  assert.equal(target.applied, []);
  assert.equal(markedIds(), []);
});

test("prunes only marked timers, and only when asked to", async () => {
  await run({ a: every, b: every });
  timers.set("by-hand", { ...(configured({ x: every })[0] as ConfiguredTimer), id: "by-hand", anchorMs: 0 });
  assert.equal(kinds(await run({ a: every })), ["unchanged a", "keep b"]);
  assert.equal(markedIds(), ["a", "b"], "it can still be pruned later");
  assert.equal(kinds(await run({ a: every }, { prune: true })), ["unchanged a", "prune b"]);
  assert.equal([...timers.keys()].sort(), ["a", "by-hand"]);
  assert.equal(markedIds(), ["a"]);
});

test("timers from an interrupted sync can still be pruned", async () => {
  await run({ a: every, b: every, c: every }, {}, createStore(2)).then(
    () => assert.unreachable(),
    (error: Error) => assert.is(error.message, "killed"),
  );
  assert.equal([...timers.keys()], ["a", "b"]);
  assert.equal(markedIds(), ["a", "b", "c"], "marks are written first");
  assert.equal(kinds(await run({}, { prune: true })), ["prune a", "prune b", "untrack c"]);
  assert.is(timers.size, 0);
});

test("timers from an interrupted update can still be pruned", async () => {
  const other = { ...every, every: "2h" };
  for (const failAt of [0, 1]) {
    await run({ a: every, z: every });
    await run({ a: other, z: other }, {}, createStore(failAt)).catch(() => undefined);
    assert.equal(kinds(await run({}, { prune: true })), ["prune a", "prune z"]);
  }
});

test("doesn't prune a timer that was recreated outside the config", async () => {
  await run({ a: every }, {}, createStore(0)).catch(() => undefined);
  timers.set("a", { ...(configured({ a: { ...every, every: "3h" } })[0] as ConfiguredTimer), anchorMs: 0 });
  assert.equal(kinds(await run({}, { prune: true })), ["keep a"]);
  assert.is(timers.size, 1);
  assert.equal(markedIds(), []);
});

test("one config can't take another's timers without adopt", async () => {
  await run({ a: every });
  const other = { source: "other" };
  const conflicting = await run({ a: every, b: every }, other);
  assert.equal(kinds(conflicting), ["reject a", "create b"]);
  assert.is(conflicting.isDone, false);
  assert.is(timers.size, 1, "one conflict stops the whole sync");
  assert.is((await run({ a: every, b: every }, { ...other, onRejected: "skip" })).isDone, true);
  assert.equal([markedIds(), markedIds("other")], [["a"], ["b"]]);
  await run({ a: every, b: every }, { ...other, adopt: true });
  assert.equal([markedIds(), markedIds("other")], [[], ["a", "b"]]);
});

test("doesn't recreate a one-time timer that ran and was evicted", async () => {
  const once: ScheduleOptions = { after: "1h", command: ["true"] };
  await run({ a: once });
  timers.clear();
  assert.equal(kinds(await run({ a: once })), ["finished a"]);
  assert.equal(kinds(await run({ a: once })), ["finished a"], "on later syncs too");
  assert.equal(kinds(await run({ a: { ...once, after: "2h" } })), ["create a"]);
});

test("leaves it to the store to compare redacted secrets", async () => {
  const withRedactedSecrets = (target: TimerStore): TimerStore => ({
    ...target,
    getTimers: async (ids) =>
      new Map(
        [...(await target.getTimers(ids))].map(([id, timer]) => {
          return [id, { ...timer, definition: redactDefinition(timer.definition), hasRedactedSecrets: true }];
        }),
      ),
  });
  const declared = { "has-secret": { ...every, env: { TOKEN: "x" } }, other: { ...every, env: { TOKEN: "y" } } };
  await run(declared);
  const target = createStore();
  const dryRun = await run(declared, { isDryRun: true }, withRedactedSecrets(target));
  assert.equal(kinds(dryRun), ["unchanged has-secret", "unchanged other"]);
  assert.equal(target.applied, []);
  const result = await run(declared, {}, withRedactedSecrets(target));
  assert.equal(target.applied, ["has-secret", "other"]);
  assert.equal(kinds(result), ["update has-secret", "unchanged other"], "the store reports which timer changed");
});

test("marks have a size limit, and removing one frees its space", () => {
  const source = "s".repeat(maxMarkBytes / 2);
  marks.set(["a", source, "f00d", ""]);
  assert.equal(
    [marks.hasRoomFor([["a", source, "f00d", "cafe"]]), marks.hasRoomFor([["b", source, "f00d", ""]])],
    [true, false],
  );
  marks.set(["a", source, "", ""]);
  assert.ok(marks.hasRoomFor([["b", source, "f00d", ""]]));
});

test.run();
