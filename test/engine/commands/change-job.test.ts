import * as assert from "uvu/assert";
import { overlapPolicies } from "../../../src/core/model/items/definition.ts";
import { encodePayload } from "../../../src/core/model/payload.ts";
import type { HistoryFilter } from "../../../src/core/model/runs/history.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { assertRejects } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("cancelling and retrying jobs");

const abort = (rig: EngineRig, id: string) => rig.changeJob(id, "cancel", { abort: true });

test("cancel() kills an attempt that doesn't stop, and records the termination method", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1h", module: "./job.js", grace: "1s" });
  const { jobId } = await rig.settle(rig.commands.trigger("t"));
  assert.equal(await rig.settle(abort(rig, jobId)), { id: jobId, changed: true });
  const attempt = rig.targets.last;
  attempt.onTerminate = () => attempt.end({ kind: "lost", error: new Error("killed"), termination: "process-killed" });
  assert.is(attempt.aborts.length, 1);
  await rig.settle(abort(rig, jobId));
  assert.is(attempt.aborts.length, 1, "a second cancel() doesn't abort again");
  await rig.clock.advance("1s");
  const [row] = rig.history("t");
  assert.equal([row?.outcome, row?.reason, row?.termination], ["CANCELLED", "requested", "process-killed"]);
  assert.is((await rig.settle(abort(rig, jobId))).changed, false);
});

test("cancelling a job's run marks the job cancelled until a manual run succeeds", async () => {
  const rig = new EngineRig();
  let isDown = true;
  const work = (): void => {
    if (isDown) throw new Error("down");
  };
  await rig.add("t", { after: "1s" }, work);
  await rig.clock.advance("2s");
  await rig.settle(abort(rig, "t"));
  assert.is(rig.view("t").state, "cancelled");
  isDown = false;
  await rig.settle(rig.commands.trigger("t"));
  await rig.clock.advance("1s");
  assert.is(rig.view("t").state, "completed");
});

test("cancel() stops a run whose start is being written", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const work = new Work(rig, 10_000);
  await rig.add("first", { every: "1h" }, work.run);
  await rig.add("t", { every: "1h", module: "./job.js", grace: "1s" });
  await rig.settle(rig.commands.trigger("first"));
  const { jobId, state } = await rig.settle(rig.commands.trigger("t"));
  assert.is(state, "waiting");
  await rig.clock.advance("9s");
  rig.log.isHeld = true;
  await rig.clock.advance("2s");
  // The first run has finished, and the entry with its result also starts the next run.
  const cancelled = abort(rig, jobId);
  rig.log.release();
  assert.ok((await rig.settle(cancelled)).changed);
  await rig.clock.advance("10s");
  assert.equal(
    rig.history("t").map(({ outcome }) => outcome),
    ["CANCELLED"],
  );
  assert.is(rig.targets.attempts.length, 1, "the attempt started before the cancellation");
  for (const attempt of rig.targets.attempts) assert.equal([attempt.aborts.length, attempt.terminations], [1, 1]);
  assert.is(rig.engine.state.runningCount, 0);
  assert.ok(rig.engine.scheduler.slots.shared.freeCount > 0);
});

test("cancel() prevents a retry when the failure is still being written", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1h", module: "./job.js", retry: { base: "1s" } });
  const { jobId, runId } = await rig.settle(rig.commands.trigger("t"));
  rig.log.isHeld = true;
  rig.targets.last.end({ kind: "failed", error: new Error("no") });
  await rig.clock.settle();
  const cancelled = abort(rig, jobId);
  rig.log.release();
  assert.ok((await rig.settle(cancelled)).changed);
  await rig.clock.advance("1h");
  const [row] = rig.history("t").slice(-1);
  assert.equal([row?.runId, row?.outcome, row?.attempts], [runId, "CANCELLED", 1]);
});

test("retry() of a dead run creates a manual run with the same payload", async () => {
  const rig = new EngineRig();
  const payloads: unknown[] = [];
  await rig.add("t", { every: "1h", payload: "own", retry: false }, ({ payload, isManual }) => {
    payloads.push([payload, isManual]);
    if (payloads.length === 1) throw new Error("no");
  });
  const deadRun = await rig.settle(rig.commands.trigger("t", { payload: encodePayload("override") }));
  await rig.clock.advance(0);
  await rig.settle(rig.changeJob(deadRun.jobId, "retry"));
  await rig.clock.advance(0);
  assert.equal(payloads, [
    ["override", true],
    ["override", true],
  ]);
  assert.equal(
    rig.history("t").map(({ outcome }) => outcome),
    ["SUCCEEDED", "DEAD"],
  );
  await rig.settle(assertRejects(rig.changeJob(deadRun.jobId, "retry"), "KRON_JOB_STATE"));
});

test("concurrent retries of a dead run create a single run under every overlap policy", async () => {
  for (const overlap of overlapPolicies) {
    const rig = new EngineRig();
    let calls = 0;
    await rig.add("refund", { after: 0, overlap, retry: false }, () => {
      calls += 1;
      if (calls === 1) throw new Error("no");
    });
    await rig.clock.advance("1s");
    const retries = await rig.settle(Promise.allSettled([1, 2, 3].map(() => rig.changeJob("refund", "retry"))));
    await rig.clock.advance("1s");
    assert.equal([retries.map(({ status }) => status), calls], [["fulfilled", "rejected", "rejected"], 2], overlap);
  }
});

test("retry() preserves a dead run's null payload when the timer has another", async () => {
  const rig = new EngineRig();
  const payloads: unknown[] = [];
  await rig.add("t", { every: "1h", payload: "own", retry: false }, ({ payload }) => {
    payloads.push(payload);
    throw new Error("no");
  });
  const { jobId } = await rig.settle(rig.commands.trigger("t", { payload: encodePayload(null) }));
  await rig.settle(rig.changeJob(jobId, "retry"));
  await rig.clock.advance(0);
  assert.equal(payloads, [null, null]);
});

test("retry() uses each of a timer's dead jobs' own payload", async () => {
  const rig = new EngineRig();
  const payloads: unknown[] = [];
  await rig.add("t", { every: "1d", payload: "own", retry: false }, ({ payload }) => {
    payloads.push(payload);
    throw new Error("no");
  });
  const jobIds: string[] = [];
  for (const payload of [encodePayload("old"), undefined, encodePayload("new")])
    jobIds.push((await rig.settle(rig.commands.trigger("t", { payload }))).jobId);

  for (const jobId of jobIds) await rig.settle(rig.changeJob(jobId, "retry"));
  await rig.clock.advance(0);
  assert.equal(payloads.slice(3), ["old", "own", "new"]);
});

test("retry() doesn't run a timer's dead job if its payload can't be read", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1h", retry: false }, () => Promise.reject(new Error("boom")));
  await rig.settle(rig.commands.trigger("t", { payload: encodePayload("old") }));
  const { jobId } = await rig.settle(rig.commands.trigger("t", { payload: encodePayload("new") }));
  const read = rig.runHistory.read.bind(rig.runHistory);
  Object.assign(rig.runHistory, { missingRows: 1, read: (filter: HistoryFilter) => read({ ...filter, below: 2 }) });

  await rig.settle(assertRejects(rig.changeJob(jobId, "retry"), "KRON_JOB_STATE"));
  assert.is(rig.history("t").length, 2);
});

test("retry() completes a dead job, after which further retries are rejected", async () => {
  const rig = new EngineRig();
  let isDown = true;
  await rig.add("t", { after: 0, retry: false }, () => {
    if (isDown) throw new Error("The bank is unreachable");
  });
  await rig.clock.advance("1s");
  assert.is(rig.view("t").state, "dead");
  isDown = false;
  await rig.settle(rig.changeJob("t", "retry"));
  await rig.clock.advance("1s");
  assert.is(rig.view("t").state, "completed");
  await rig.settle(assertRejects(rig.changeJob("t", "retry"), "KRON_JOB_STATE"));
});

test("retry() rejects a dead job after any later success, to avoid repeating its side effects", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0, payload: 1, retry: false }, ({ payload }) => {
    if (payload === 1) throw new Error("The bank is unreachable");
  });
  await rig.clock.advance("1s");
  await rig.settle(rig.commands.trigger("t", { payload: encodePayload(2) }));
  await rig.clock.advance("1s");
  await rig.settle(assertRejects(rig.changeJob("t", "retry"), "KRON_JOB_STATE"));
  assert.equal([rig.view("t").state, rig.view("t").payload], ["completed", 2]);
});

test("retry() deduplicates by request ID, even after later changes", async () => {
  const rig = new EngineRig();
  let attempts = 0;
  await rig.add("t", { after: 0, retry: { maxAttempts: 3, base: "1h" } }, () => {
    attempts += 1;
    throw new Error("no");
  });
  await rig.clock.advance("1s");
  const retry = (requestId: string) => rig.changeJob("t", "retry", { requestId });
  const both = await rig.settle(Promise.all([retry("a"), retry("a")]));
  assert.equal(both[0], both[1]);
  await rig.clock.advance("1s");
  assert.equal(await rig.settle(retry("a")), both[0]);
  assert.is(attempts, 2);
  await rig.settle(retry("b"));
  await rig.clock.advance("1s");
  assert.is(rig.view("t").state, "dead");
  const newRun = await rig.settle(retry("c"));
  await rig.clock.advance("1s");
  assert.equal(await rig.settle(retry("c")), newRun);
  assert.is(attempts, 4);
  assert.ok(rig.engine.scheduler.slots.shared.freeCount > 0);
  assert.is(rig.engine.scheduler.startsProposed, 0);
});

test("retry() during shutdown makes the next attempt due without starting it", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0, retry: { base: "1h" } }, () => {
    throw new Error("no");
  });
  await rig.clock.advance("1s");
  assert.is(rig.view("t").state, "retrying");
  let isIdle = false;
  rig.engine.step("drain", () => {
    isIdle = true;
  });
  await rig.settle(rig.changeJob("t", "retry"));
  assert.is(rig.view("t").state, "waiting");
  assert.equal([isIdle, rig.engine.scheduler.startsProposed], [true, 0]);
});

test("retry() makes a run due while its handler is gone, and the run starts when the handler is back", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0, retry: { base: "1h" } }, ({ attempt }) => {
    if (attempt === 1) throw new Error("no");
  });
  await rig.clock.advance("1s");
  rig.leave("t");
  await rig.settle(rig.changeJob("t", "retry"));
  assert.equal([rig.engine.state.runs.size, rig.engine.scheduler.startsProposed], [1, 0]);
  rig.rejoin("t");
  await rig.clock.advance("1s");
  assert.is(rig.view("t").state, "completed");
});

test.run();
