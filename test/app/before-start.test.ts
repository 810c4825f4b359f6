import { rmSync } from "node:fs";
import * as assert from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { BeforeStart } from "../../src/app/before-start.ts";
import { defaultRetry } from "../../src/core/model/timers/retry.ts";
import type { EncodedValue } from "../../src/core/values/encoded-value.ts";
import type { Registration } from "../../src/engine/commands/registration.ts";
import { maxQueuedRequests } from "../../src/ipc/protocol.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { yieldToEventLoop } from "../../src/system/system.ts";
import { VirtualClock } from "../../src/testing.ts";
import { activeJobs, runsOf } from "../support/inspect.ts";
import { codeOf, createKron, freshDirectory, nextRun, noop, removeDirectories } from "../support/runtimes.ts";
import { definitionOf } from "../support/state-lab.ts";
import { suite } from "../support/suite.ts";

const test = suite("calls before start()");

test.after(removeDirectories);

function registrationOf(id: string, payloadBytes: number): Registration {
  const definition = definitionOf({ retry: defaultRetry });
  return {
    id,
    definition,
    key: "",
    atMs: undefined,
    payload: new Uint8Array(payloadBytes) as EncodedValue,
    requestedAtMs: 0,
  };
}

const rejectUnexpectedCall = () => Promise.reject(new Error("no files are read"));
const unusedMethods = { execute: rejectUnexpectedCall };

function queue(ids: readonly string[], payloadBytes: number): BeforeStart {
  const beforeStart = new BeforeStart(rejectUnexpectedCall);
  for (const id of ids) beforeStart.schedule(registrationOf(id, payloadBytes), noop);
  return beforeStart;
}

test("limits the bytes in flight when applying queued changes, and preserves their order", async () => {
  const ids: string[] = [];
  let bytes = 0;
  let peakBytes = 0;
  const runtime = {
    ...unusedMethods,
    async schedule({ id, payload }: Registration) {
      const payloadBytes = payload?.length ?? 0;
      ids.push(id);
      bytes += payloadBytes;
      peakBytes = Math.max(peakBytes, bytes);
      await Promise.resolve();
      bytes -= payloadBytes;
      return { id, action: "created" } as const;
    },
  };
  const scheduled = Array.from({ length: 1_000 }, (_, n) => `t${n}`);
  const beforeStart = queue(scheduled, 256 * 1_024);
  await beforeStart.applyTo(runtime);
  beforeStart.clear();
  assert.equal([ids, beforeStart.timerCount], [scheduled, 0]);
  assert.ok(peakBytes < 64 * 2 ** 20, `${peakBytes} bytes in flight`);
  const rejecting = { ...unusedMethods, schedule: () => Promise.reject(new KronError("KRON_DISK_FULL", "no")) };
  const rejected = queue(["t"], 0);
  assert.is(await codeOf(() => rejected.applyTo(rejecting)), "KRON_DISK_FULL");
  assert.is(rejected.timerCount, 1);
});

test.slow("keeps the calls in flight below the connection's limit", async () => {
  let calls = 0;
  let peakCalls = 0;
  const runtime = {
    ...unusedMethods,
    async schedule({ id }: Registration) {
      calls += 1;
      peakCalls = Math.max(peakCalls, calls);
      await Promise.resolve();
      calls -= 1;
      return { id, action: "created" } as const;
    },
  };
  await queue(
    Array.from({ length: maxQueuedRequests + 10_000 }, (_, n) => `t${n}`),
    0,
  ).applyTo(runtime);
  assert.ok(peakCalls < maxQueuedRequests, `${peakCalls} calls in flight`);
});

test("a timer scheduled during start() is applied after the queued changes", async () => {
  const kron = createKron({ dataDir: freshDirectory() });
  await kron.schedule("t", { every: "1h" }, noop);
  let later: Promise<unknown> | undefined;
  kron.once("timer", () => {
    later = kron.schedule("t", { every: "2h" }, noop);
  });
  await kron.start();
  assert.equal(await later, { id: "t", action: "updated" });
  assert.equal((await kron.status("t"))?.options.every, "2h");
  await kron.shutdown();
});

test("a timer that's cancelled and rescheduled during start() stays scheduled", async () => {
  const kron = createKron({ dataDir: freshDirectory() });
  await kron.schedule("t", { every: "1h" }, noop);
  let later: Promise<unknown> | undefined;
  kron.once("timer", () => {
    later = Promise.all([kron.timers.cancel("t"), kron.schedule("t", { every: "2h" }, noop)]);
  });
  await kron.start();
  await later;
  const { state, options } = (await kron.status("t")) ?? {};
  assert.equal([state, options?.every], ["scheduled", "2h"]);
  await kron.shutdown();
});

test("reads before start() come from disk and include queued changes", async () => {
  const dataDir = freshDirectory();
  const first = createKron({ dataDir });
  assert.equal([await first.list(), await first.status("a")], [[], undefined]);
  assert.is(await codeOf(() => first.timers.history("a")), "KRON_TIMER_NOT_FOUND");
  for (const id of ["a", "b", "c"]) await first.schedule(id, { every: "1h", payload: id }, noop);
  await first.start();
  const done = nextRun(first, "RUN_SUCCEEDED");
  await first.timers.trigger("a");
  await done;
  await first.shutdown();

  const second = createKron({ dataDir });
  const states = async () => (await second.list()).map(({ id, state }) => `${id} ${state}`);
  assert.equal(await states(), ["a scheduled", "b scheduled", "c scheduled"]);
  assert.equal(
    [
      (await second.timers.history("a")).length,
      (await second.timers.nextRuns("a", 1)).length,
      await activeJobs(second),
    ],
    [1, 1, []],
  );
  assert.equal(await second.timers.pause("a"), { id: "a", changed: true });
  assert.equal(await second.timers.pause("a"), { id: "a", changed: false });
  assert.equal(await second.timers.cancel("b"), { id: "b", changed: true });
  await second.schedule("d", { every: "1h" }, noop);
  assert.equal(await states(), ["a paused", "b cancelled", "c scheduled", "d scheduled"]);
  // Nothing is written until `start()`.
  assert.is((await createKron({ dataDir }).status("a"))?.state, "scheduled");
  await second.start();
  assert.equal(
    (await second.list()).map(({ id, state }) => `${id} ${state}`),
    ["a paused", "b cancelled", "c scheduled", "d scheduled"],
  );
  await second.shutdown();
});

test("a read before start() doesn't duplicate warnings from queued changes", async () => {
  const warnings: string[] = [];
  const kron = createKron({ logger: { ...quiet, warn: (_fields, message) => warnings.push(message) } });
  await kron.schedule("t", { at: "2020-01-01T00:00:00Z" }, noop);
  await kron.status("t");
  await kron.start();
  await kron.shutdown();
  assert.equal(warnings, [
    "t: missed the run due at 2020-01-01T00:00:00.000Z; too late to run (see the misfire and expireAfter options)",
  ]);
});

test("closes the in-memory state only after the reads in progress have finished", async () => {
  const steps: string[] = [];
  const files = {
    execute: rejectUnexpectedCall,
    schedule: async () => ({ id: "t", action: "created" }) as const,
    async close() {
      steps.push("closed");
    },
  };
  const beforeStart = new BeforeStart(async () => files as never);
  let schedule = (): void => undefined;
  const scheduled = new Promise<void>((resolve) => {
    schedule = resolve;
  });
  const query = beforeStart.query(async () => {
    schedule();
    // Yield, which gives `applyTo` a chance to close the state too early.
    await yieldToEventLoop();
    steps.push("read");
  });
  await scheduled;
  await Promise.all([beforeStart.applyTo(files as never), query]);
  assert.equal(steps, ["read", "closed"]);
});

test("changes before start() are applied in call order", async () => {
  const kron = createKron();
  await kron.schedule("t", { every: "1h" }, noop);
  await kron.timers.pause("t");
  await kron.timers.cancel("t");
  assert.is((await kron.status("t"))?.state, "cancelled");
  await kron.schedule("t", { every: "2h" }, noop);
  await kron.timers.pause("t");
  await kron.timers.resume("t");
  await kron.schedule("paused", { every: "1h" }, noop);
  await kron.timers.pause("paused");
  await kron.start();
  const timers = await kron.list();
  assert.equal(
    timers.map(({ id, state }) => `${id} ${state}`),
    ["paused paused", "t scheduled"],
  );
  await kron.shutdown();
});

test("applies every change made before start(), even if none is awaited", async () => {
  const kron = createKron();
  const types: string[] = [];
  kron.on("timer", ({ type }) => types.push(type.slice("TIMER_".length)));
  const every = (hours: number) => kron.schedule("t", { every: `${hours}h` }, noop);
  const calls = [every(1), every(2), every(3), kron.timers.pause("t"), kron.timers.resume("t"), kron.timers.pause("t")];
  const rejected = codeOf(() => kron.timers.update("t", { every: "soon" }));
  const between = kron.status("t");
  await Promise.all([
    ...calls,
    kron.timers.update("t", { timeout: "1m" }),
    kron.timers.cancel("t"),
    every(4),
    kron.start(),
  ]);
  assert.equal(types, [
    "CREATED",
    "UPDATED",
    "UPDATED",
    "PAUSED",
    "RESUMED",
    "PAUSED",
    "UPDATED",
    "CANCELLED",
    "CREATED",
  ]);
  assert.equal(
    [await rejected, (await between)?.state, (await between)?.options.every],
    ["KRON_DURATION_INVALID", "paused", "3h"],
  );
  await kron.shutdown();
});

test("a job that's due immediately doesn't run if it was paused before start()", async () => {
  const kron = createKron();
  await kron.schedule("t", { after: 0 }, () => assert.unreachable("the job is paused"));
  await kron.timers.pause("t");
  await kron.schedule("last", { after: 0 }, noop);
  await kron.start();
  await kron.jobs.finished("last");
  assert.equal([(await kron.status("t"))?.state, await runsOf(kron, "t")], ["paused", []]);
  await kron.shutdown();
});

test.slow("an attached instance applies its queued changes in order, before any run starts", async () => {
  const dataDir = freshDirectory();
  const leader = createKron({ dataDir });
  await leader.schedule("again", { every: "1h" }, noop);
  await leader.start();
  const attached = createKron({ dataDir });
  await attached.timers.cancel("again");
  await attached.schedule("again", { every: "2h" }, noop);
  await attached.schedule("once", { after: 0, command: [process.execPath, "--version"] });
  await attached.timers.pause("once");
  await attached.start({ attach: true });
  assert.equal(
    (await attached.list()).map(({ id, state }) => `${id} ${state}`),
    ["again scheduled", "once paused"],
  );
  await attached.shutdown();
  await leader.shutdown();
});

test("overdue timers don't run if they were paused or cancelled before start()", async () => {
  const dataDir = freshDirectory();
  const first = createKron({ dataDir, clock: new VirtualClock(Date.now() - 2 * 3_600_000) });
  const options = { every: "1h", command: [process.execPath, "--eval", ""] } as const;
  for (const id of ["cancelled", "paused", "kept"]) await first.schedule(id, options);
  await first.start();
  await first.shutdown();

  const second = createKron({ dataDir });
  await second.timers.cancel("cancelled");
  await second.timers.pause("paused");
  const keptRun = nextRun(second, "RUN_SUCCEEDED");
  await second.start();
  await keptRun;
  for (const id of ["cancelled", "paused"]) {
    const ran = (await second.timers.history(id)).filter((entry) => entry.outcome !== "MISSED");
    assert.equal([ran, await runsOf(second, id)], [[], []], id);
  }
  await second.shutdown();
});

test("a queued change that fails doesn't fail start()", async () => {
  const dataDir = freshDirectory();
  const leader = createKron({ dataDir });
  await leader.schedule("t", { every: "1h" }, noop);
  await leader.start();
  const other = createKron({ dataDir });
  await other.timers.pause("t");
  await leader.timers.cancel("t");
  await leader.shutdown();
  await other.start();
  assert.is((await other.status("t"))?.state, "cancelled");
  await other.shutdown();
});

test("bulk changes before start() stay in order with other changes", async () => {
  const kron = createKron();
  await kron.pauseAll();
  await kron.resumeAll();
  for (const id of ["a", "b"]) await kron.schedule(id, { every: "1h" }, noop);
  assert.is((await kron.timers.pause({ all: true })).changedCount, 2);
  await kron.timers.resume("b");
  await kron.schedule("c", { every: "1h" }, noop);
  assert.is(await codeOf(() => kron.timers.trigger({ all: true })), "KRON_NOT_STARTED");
  await kron.start();
  const states = (await kron.list()).map(({ state }) => state);
  assert.equal([await kron.pauses(), states], [[], ["paused", "scheduled", "scheduled"]]);
  await kron.shutdown();
});

test("a queued bulk change still applies to its other timers if one of its IDs no longer exists", async () => {
  const dataDir = freshDirectory();
  const first = createKron({ dataDir });
  await first.schedule("gone", { every: "1h" }, noop);
  await first.start();
  await first.shutdown();
  const kron = createKron({ dataDir });
  await kron.schedule("kept", { every: "1h" }, noop);
  await kron.timers.pause({ ids: ["gone", "kept"] });
  await kron.timers.cancel({ ids: ["gone"] });
  rmSync(dataDir, { recursive: true });
  await kron.start();
  assert.is((await kron.status("kept"))?.state, "paused");
  await kron.shutdown();
});

test.run();
