import { once } from "node:events";
import * as assert from "uvu/assert";
import { maxFormat } from "../../src/core/model/format.ts";
import { Kind } from "../../src/core/model/record.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { EngineRig, Work } from "../support/engine-rig.ts";
import { codeOf } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { WorkerRig } from "../support/worker-rig.ts";

const test = suite("log failures");

test("disk full: rejects changes, lets running attempts finish, and recovers when space frees up", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 2_000);
  await rig.add("t", { every: "1s", overlap: "skip" }, work.run);
  await rig.add("u", { every: "1h" }, work.run);
  await rig.clock.advance("1500ms");
  rig.log.isFull = true;
  for (const call of [
    () => rig.schedule("v", { every: "1s" }),
    () => rig.commands.pause("t"),
    () => rig.commands.cancel("u", false),
    () => rig.commands.trigger("u"),
  ]) {
    assert.is(await rig.settle(codeOf(call())), "KRON_DISK_FULL");
  }
  assert.is(rig.engine.logWriter.isWritable, false);
  await rig.clock.advance("10s");
  assert.is(work.startedAt.length, 1, "nothing new starts");
  assert.is(rig.view("t").state, "running", "the result isn't durable yet");
  rig.log.isFull = false;
  await rig.clock.advance("2s");
  assert.equal(rig.eventsOf("writable"), [false, true]);
  assert.equal(rig.historySummary("t").slice(0, 2), ["SUCCEEDED @1", "SKIPPED_OVERLAP 11x@2"]);
  assert.is(rig.engine.scheduler.startsProposed, 0);
  assert.is((await rig.settle(rig.commands.trigger("u"))).state, "running");
});

test.slow("disk full: the engine backs off instead of spinning", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "10ms", overlap: "skip" });
  await rig.clock.advance("1s");
  rig.log.isFull = true;
  // `advance` rejects if the engine schedules an endless chain of zero-length waits.
  await rig.clock.advance("20s");
  const missedBefore = rig.view("t").missedCount;
  rig.log.isFull = false;
  await rig.clock.advance("2s");
  assert.ok(rig.view("t").missedCount > missedBefore);
});

test("disk full: a rejected cancel() doesn't take effect later", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1h", retry: { base: "10s" } }, ({ attempt }) => {
    if (attempt === 1) throw new Error("no");
  });
  await rig.settle(rig.commands.trigger("t"));
  rig.log.isFull = true;
  assert.is(await rig.settle(codeOf(rig.commands.cancel("t", true))), "KRON_DISK_FULL");
  rig.log.isFull = false;
  await rig.clock.advance("20s");
  assert.equal([rig.view("t").state, rig.view("t").succeededCount], ["scheduled", 1]);
});

for (const ending of ["throws its error", "times out"]) {
  test(`disk full: an attempt that ${ending} isn't counted, unlike later ones that end the same way`, async () => {
    const rig = new EngineRig();
    let calls = 0;
    await rig.add("job", { after: "1s", timeout: "5s", retry: { maxAttempts: 2, base: "1s" } }, async ({ signal }) => {
      calls += 1;
      rig.log.isFull = calls === 1;
      await codeOf(rig.schedule(`child-${calls}`, { every: "1h" }));
      if (ending === "times out") await once(signal, "abort");
      throw signal.reason ?? new KronError("KRON_DISK_FULL", "No space left");
    });
    await rig.clock.advance("10s");

    rig.log.isFull = false;
    await rig.clock.advance("30s");
    assert.equal([calls, rig.view("job").state], [3, "dead"]);
  });
}

for (const [stallMs, expectedCalls] of [
  [1_000, 1],
  [4_500, 2],
  [20_000, 2],
] as const) {
  test(`a timeout only counts if the disk had recovered by then (stalled for ${stallMs} ms)`, async () => {
    const rig = new EngineRig();
    let calls = 0;
    await rig.add("job", { after: "1s", timeout: "5s", retry: { maxAttempts: 1 } }, async ({ signal }) => {
      calls += 1;
      await once(signal, "abort");
      throw signal.reason;
    });
    await rig.clock.advance("1s");

    rig.engine.logWriter.stalled(true);
    await rig.clock.advance(stallMs);
    rig.engine.logWriter.stalled(false);
    await rig.clock.advance("30s");
    assert.equal([calls, rig.view("job").state], [expectedCalls, "dead"]);
  });
}

test("disk full at startup: timers run once the start record can be written", async () => {
  const rig = new EngineRig();
  await rig.add("boot", { cron: "@reboot" });
  rig.crash();
  rig.start();
  rig.log.isFull = true;
  await rig.add("boot", { cron: "@reboot" });
  await rig.clock.advance("5s");
  assert.equal(rig.historySummary("boot"), []);
  rig.log.isFull = false;
  await rig.clock.advance("5s");
  assert.is(rig.engine.state.runtimeId, "boot-2");
  assert.equal(
    rig.history("boot").map(({ outcome }) => outcome),
    ["SUCCEEDED"],
  );
});

test("disk full at startup: the format is still raised before any other record", async () => {
  const rig = new EngineRig();
  rig.log.isFull = true;
  await rig.clock.settle();
  assert.equal(rig.store.entries(), []);

  rig.log.isFull = false;
  await rig.add("t", { every: "1h" });

  assert.equal(rig.store.entries()[0]?.[1], [Kind.FORMAT_RAISED, maxFormat]);
});

test("disk full: a lost worker is recorded once space frees up", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await work.claim("gone");
  const isLost = () => rig.engine.state.workers.withId("gone")?.isLost;
  rig.log.isFull = true;
  await rig.clock.advance("2m");
  assert.is(isLost(), false);
  rig.log.isFull = false;
  await rig.clock.advance("1m");
  assert.is(isLost(), true);
});

test("disk full: a due run and a retry each start exactly once after space frees up", async () => {
  const rig = new EngineRig({ concurrency: 3 });
  const work = new Work(rig, 10);
  await rig.add("start", { at: "2026-01-01T00:00:10Z" }, work.run);
  let calls = 0;
  await rig.add("retry", { after: "1s", retry: { base: "9s" } }, () => {
    calls += 1;
    if (calls === 1) throw new Error("no");
  });
  await rig.clock.advance("5s");
  rig.log.isFull = true;
  await rig.clock.advance("20s");
  rig.log.isFull = false;
  await rig.clock.advance("2s");
  assert.equal([work.startedAt.length, calls], [1, 2]);
  assert.is(rig.engine.scheduler.startsProposed, 0);
});

test("a batch that's rejected up front releases its reservations, and results are recorded later", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const work = new Work(rig, 1_000);
  await rig.add("t", { every: "2s", overlap: "skip" }, work.run);
  await rig.clock.advance("2500ms");
  rig.log.proposeError = new KronError("KRON_TOO_MANY_WRITES", "too much");
  assert.is(await rig.settle(codeOf(rig.commands.pause("t"))), "KRON_TOO_MANY_WRITES");
  await rig.clock.advance("2s");
  rig.log.proposeError = undefined;
  assert.is((await rig.settle(rig.commands.pause("t"))).changed, true);
  await rig.settle(rig.commands.resume("t"));
  await rig.clock.advance("5s");
  assert.is(rig.view("t").deadCount, 0);
  assert.ok(rig.view("t").succeededCount >= 3);
});

test("a start rejected by a full write backlog is retried once the disk catches up", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 0);
  await rig.add("late", { after: "1s" }, work.run);
  await rig.add("other", { every: "1h" });
  rig.log.isHeld = true;
  const pausing = rig.commands.pause("other");
  await rig.clock.settle();
  rig.log.proposeError = new KronError("KRON_TOO_MANY_WRITES", "too much");
  await rig.clock.advance("2s");
  rig.log.proposeError = undefined;
  rig.log.release();
  await rig.settle(pausing);
  assert.is(work.startedAt.length, 1);
});

test("failed log: rejects all callers, reports the error, and stops running work", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 60_000);
  await rig.add("t", { every: "1s", overlap: "allow" }, work.run);
  await rig.clock.advance("1500ms");
  rig.log.isHeld = true;
  const waiting = [codeOf(rig.commands.pause("t")), codeOf(rig.schedule("u", { every: "1s" }))];
  await rig.clock.settle();
  rig.log.fail();
  assert.equal(await Promise.all(waiting), ["KRON_JOURNAL_FAILED", "KRON_JOURNAL_FAILED"]);
  assert.is(rig.engine.phase, "failed");
  assert.equal(
    rig.eventsOf("error").map(({ code }) => code),
    ["KRON_JOURNAL_FAILED"],
  );
  assert.is(work.contexts[0]?.signal.aborted, true);
  await rig.clock.advance("10s");
  assert.is(work.startedAt.length, 1);
  assert.is(await codeOf(rig.commands.pause("t")), "KRON_JOURNAL_FAILED");
  let isIdle = false;
  rig.engine.step("drain", () => {
    isIdle = true;
  });
  assert.ok(isIdle, "drain doesn't wait for results that can never be durable");
  rig.engine.step("stop");
});

test("failed log: drain waits only for running attempts", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0 }, () => rig.sleep(5_000));
  await rig.clock.advance("1s");
  rig.log.fail();
  let isIdle = false;
  rig.engine.step("drain", () => {
    isIdle = true;
  });
  await rig.clock.advance("3900ms");
  assert.is(isIdle, false);
  await rig.clock.advance("200ms");
  assert.is(isIdle, true);
});

test("drain waits for an uncommitted start, and for that attempt's result", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 1_000);
  await rig.add("t", { every: "1h" }, work.run);
  rig.log.isHeld = true;
  const triggered = rig.commands.trigger("t");
  await rig.clock.settle();
  let isIdle = false;
  rig.engine.step("drain", () => {
    isIdle = true;
  });
  assert.is(isIdle, false);
  rig.log.release();
  await rig.settle(triggered);
  assert.is(isIdle, false);
  await rig.clock.advance("2s");
  assert.is(isIdle, true);
  assert.is(rig.view("t").succeededCount, 1);
});

test("a start that commits after stop doesn't execute, and the next runtime records it as lost", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 0);
  await rig.add("t", { every: "1h", retry: { base: "1s" } }, work.run);
  rig.log.isHeld = true;
  const triggered = rig.commands.trigger("t");
  await rig.clock.settle();
  rig.engine.step("stop");
  await rig.log.close();
  await rig.settle(triggered);
  assert.is(work.startedAt.length, 0);
  assert.is(rig.store.entries().at(-1)?.at(-1)?.toString(), String(Kind.RUNTIME_STOPPED));
  rig.restart();
  await rig.add("t", { every: "1h", retry: { base: "1s" } }, work.run);
  await rig.clock.advance("2s");
  assert.equal([work.startedAt.length, rig.history("t")[0]?.failures[0]?.outcome], [1, "LOST"]);
});

test("results held back by a full disk are written at shutdown if space has freed up", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0 }, () => rig.sleep(100));
  await rig.clock.advance("50ms");
  rig.log.isFull = true;
  await rig.clock.advance("200ms");
  rig.log.isFull = false;
  rig.engine.step("drain");
  rig.engine.step("stop");
  await rig.log.close();
  assert.is(rig.view("t").succeededCount, 1);
});

test("rejects changes after stop with KRON_STOPPED", async () => {
  const rig = new EngineRig();
  rig.engine.step("stop");
  assert.is(await codeOf(rig.schedule("t", { every: "1s" })), "KRON_STOPPED");
});

test.run();
