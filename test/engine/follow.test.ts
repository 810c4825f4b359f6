/** Engines that share a log. One leads, while the others apply its entries and can become leader at any point. */

import assert from "node:assert/strict";
import { digest } from "../../src/core/state/digest.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { EngineRig, Work } from "../support/engine-rig.ts";
import { suite } from "../support/suite.ts";

const test = suite("followers and failover");

test("a follower applies the leader's entries and emits their events without proposing anything", async () => {
  const leader = new EngineRig();
  const follower = new EngineRig({ isFollower: true });
  await leader.add("beat", { every: "1m", overlap: "skip" });
  follower.replicate(leader);
  follower.engine.onCallbackRegistered(0);
  await leader.clock.advance(180_000);
  await follower.clock.advance(600_000);
  follower.replicate(leader);
  assert.strictEqual(digest(follower.engine.state), digest(leader.engine.state));
  assert.strictEqual(follower.store.length, leader.store.length);
  assert.deepEqual(follower.runEvents("beat"), leader.runEvents("beat"));
  assert.strictEqual(follower.engine.dispatcher.activeCount, 0);
});

test("a follower rejects changes with KRON_NOT_LEADER", async () => {
  const follower = new EngineRig({ isFollower: true });
  await assert.rejects(follower.add("beat", { every: "1m" }), { code: "KRON_NOT_LEADER" });
  assert.strictEqual(follower.store.length, 0);
});

test("a new leader continues without losing or repeating runs", async () => {
  const leader = new EngineRig();
  const follower = new EngineRig({ isFollower: true });
  const options = { every: "1m", overlap: "skip", retry: { maxAttempts: 2, base: "10s", jitter: false } } as const;
  const first = new Work(leader, 30_000);
  await leader.add("beat", options, first.run);
  await leader.clock.advance(130_000);
  leader.crash();
  follower.replicate(leader);
  await follower.clock.advance(130_000);
  const second = new Work(follower, 1_000);
  follower.runner.register(0, second.run);
  follower.engine.step("lead");
  await follower.clock.advance(60_000);
  assert.deepEqual(first.startedAt, [60, 120]);
  // The attempt that died with the old leader is retried, and the next occurrence runs on time.
  assert.deepEqual(second.startedAt.length, 2);
  assert.deepEqual(follower.historySummary("beat"), ["SUCCEEDED @60", "SUCCEEDED @120", "SUCCEEDED @180"]);
});

test("stepping down aborts running attempts, and the next term retries them", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 30_000);
  await rig.add("slow", { every: "1m" }, work.run);
  await rig.clock.advance(61_000);
  assert.strictEqual(work.executing, 1);
  const entries = rig.store.length;
  rig.log.proposeError = new KronError("KRON_NOT_LEADER", "Not the leader");
  rig.engine.step("yield");
  await rig.clock.advance(300_000);
  assert.strictEqual(work.executing, 0);
  assert.strictEqual(work.contexts[0]?.signal.aborted, true);
  assert.strictEqual(rig.store.length, entries);
  assert.deepEqual(rig.engine.stopper.interruptedRuns, [], "a later shutdown doesn't report this run as interrupted");
  rig.log.proposeError = undefined;
  rig.engine.step("lead");
  await rig.clock.advance(15_000);
  assert.strictEqual(rig.engine.state.runs.size, 1, "the lost attempt is retried");
  assert.strictEqual(work.startedAt.length, 2);
});

test("a stopped engine ignores an election that its node wins before the log closes", async () => {
  const rig = new EngineRig({ isFollower: true });
  rig.engine.step("stop");
  rig.engine.step("lead");
  assert.strictEqual(rig.engine.phase, "stopped");
  assert.strictEqual(rig.clock.pendingTimeouts, 0, "a pending wait would keep the process alive");
});

test("rejects a change whose entry was overwritten by another leader", async () => {
  const rig = new EngineRig();
  await rig.add("beat", { every: "1m" });
  rig.log.isHeld = true;
  const change = rig.schedule("other", { every: "1m" });
  await rig.clock.advance(60_000);
  rig.engine.step("yield");
  const entries: unknown[] = [];
  rig.log.proposeError = new KronError("KRON_NOT_LEADER", "Not the leader");
  rig.log.drop(rig.log.proposeError, entries);
  await assert.rejects(change, { code: "KRON_NOT_LEADER" });
  assert.ok(entries.length >= 1);
  assert.strictEqual(rig.engine.logWriter.isWritable, true);
});

test("a new leader uses its own clock after a leader whose clock was a year ahead", async () => {
  const [leader, follower] = [new EngineRig(), new EngineRig({ isFollower: true })];
  const options = { cron: "* * * * *" };
  await leader.add("beat", options);
  await leader.add("once", { after: "30d" });
  follower.replicate(leader);
  await leader.clock.advance("5m10s");
  leader.clock.stepWallClock("365d");
  await leader.clock.advance("5s");
  leader.crash();
  follower.replicate(leader);
  await follower.clock.advance("5m20s");
  const work = new Work(follower, 0);
  for (const itemIndex of [0, 1]) follower.runner.register(itemIndex, work.run);
  follower.engine.step("lead");
  await follower.clock.advance("3m");
  assert.deepEqual(work.startedAt, [40, 100, 160]);
});

test("a follower doesn't execute the leader's command targets", async () => {
  const leader = new EngineRig();
  const follower = new EngineRig({ isFollower: true });
  await leader.add("backup", { after: 0, command: ["backup"] });
  follower.replicate(leader);
  await follower.clock.settle();
  assert.deepEqual([leader.targets.attempts.length, follower.targets.attempts.length], [1, 0]);
});

test("a delay moves once, whichever node's clock is set first", async () => {
  const stepMs = 2 * 3_600_000;
  for (const stepped of ["follower", "both", "leader"]) {
    const [first, second] = [new EngineRig(), new EngineRig({ isFollower: true })];
    const advance = async (): Promise<void> => {
      for (const { clock } of [first, second]) await clock.advance("31s");
    };
    const handOver = async (from: EngineRig, to: EngineRig): Promise<EngineRig> => {
      from.engine.step("yield");
      to.replicate(from);
      to.engine.step("lead");
      await advance();
      return to;
    };
    await first.add("job", { after: "30m" });
    const dueMs = Number(first.view("job").nextRunAtMs);
    second.replicate(first);

    if (stepped !== "follower") first.clock.stepWallClock(stepMs);
    if (stepped !== "leader") second.clock.stepWallClock(stepMs);
    await advance();
    await handOver(first, second);
    const leader = stepped === "leader" ? await handOver(second, first) : second;

    // Taking a correction back can't account for the time since the last entry.
    const lateMs = Number(leader.view("job").nextRunAtMs) - dueMs - stepMs;
    assert.ok(lateMs >= 0 && lateMs <= 31_000, `${stepped}: ${lateMs}`);
  }
});

test.run();
