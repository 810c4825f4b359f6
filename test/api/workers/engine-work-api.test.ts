import * as assert from "uvu/assert";
import { EngineWorkApi, listWorkers } from "../../../src/api/workers/engine-work-api.ts";
import type { Claim } from "../../../src/contract/work-api.ts";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { parseRunId, type Run } from "../../../src/core/model/runs/run.ts";
import { viewRun } from "../../../src/engine/views.ts";
import { codeOf, isKronError } from "../../../src/primitives/errors.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { attemptRefOf, WorkerRig } from "../../support/worker-rig.ts";

const test = suite("worker API");

test("claim() returns a due run, and report() records its result in the history", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { every: "10s", task: "mail", payload: { to: "a" } });
  assert.equal(await work.claim("w"), []);
  await rig.clock.advance("10s");
  const claim = await work.claimOne("w");
  assert.equal(claim.timerId, "t");
  assert.equal([claim.task, claim.payload, claim.attempt, claim.maxAttempts], ["mail", { to: "a" }, 1, 3]);
  assert.ok(claim.fencingToken > 0);
  assert.is(claim.idempotencyKey, "t:2026-01-01T00:00:10.000Z");
  assert.is(rig.view("t").state, "running");
  await rig.clock.advance("2s");
  assert.equal(await work.succeed("w", claim, "sent"), ["ok"]);
  assert.equal(await work.succeed("w", claim), ["not-active"]);
  const [row] = rig.history("t");
  assert.equal([row?.outcome, row?.durationMs, row?.result], ["SUCCEEDED", 2_000, "sent"]);
  assert.equal(rig.runEvents("t"), ["RUN_DUE 0", "RUN_CLAIMED 1", "RUN_SUCCEEDED 1"]);
  assert.is(rig.view("t").nextRunAtMs, rig.clock.nowMs() + 10_000);
  assert.equal(checkState(rig.engine.state), []);
});

test("an empty report waits for a stalled log, as a result does", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: 0, task: "mail" });
  const claim = await work.claimOne("w");

  rig.log.isHeld = true;
  const answered: string[] = [];
  const result = work.api.report("w", undefined, [{ ...attemptRefOf(claim), outcome: "succeeded" }]);
  const probe = work.api.report("w", undefined, []).then(() => answered.push("probe"));
  await rig.clock.advance("10s");
  assert.equal(answered, []);

  rig.log.release();
  await rig.settle(Promise.all([result, probe]));
  assert.equal([answered, rig.history("t")[0]?.outcome], [["probe"], "SUCCEEDED"]);
});

test("claim() long-polls, and a due run goes straight to the longest-waiting worker", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { every: "10s", task: "mail" });
  const responses: string[] = [];
  const poll = (name: string, tasks: string[]) =>
    work.requestWork(name, { waitMs: 60_000, tasks }).then((claims) => {
      responses.push(`${name} ${claims.length}@${(rig.clock.nowMs() - Date.parse("2026-01-01")) / 1_000}`);
    });
  const all = [poll("other", ["print"]), poll("first", ["print", "mail"]), poll("second", ["mail"])];
  await rig.clock.advance("10s");
  assert.equal(responses, ["first 1@10"]);
  await rig.clock.advance("60s");
  await Promise.all(all);
  // The first worker let its lease expire, so the run moved to the second.
  assert.equal(responses, ["first 1@10", "second 1@40", "other 0@60"]);
});

test("a run whose payload one worker rejected goes to another, even if that one hasn't waited as long", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await work.claim("new");
  await rig.add("t", { after: 0, task: "mail" });
  const error = { name: "NonRetriableError", message: "Unknown field", code: "KRON_PAYLOAD_INVALID" };
  await work.report("old", { ...attemptRefOf(await work.claimOne("old")), outcome: "failed", error });

  const polls = ["old", "new"].map(async (name) => (await work.requestWork(name, { waitMs: 1_000 })).length);
  await rig.clock.advance("2s");

  assert.equal(await Promise.all(polls), [0, 1]);
});

test("an expired lease retries the run immediately and invalidates the old fencing token", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: "1s", task: "mail", retry: { maxAttempts: 1, maxInterruptions: 1 } });
  await rig.clock.advance("1s");
  const lost = await work.claimOne("stalled");
  await rig.clock.advance("29s");
  assert.is(rig.view("t").state, "running");
  await rig.clock.advance("2s");
  assert.is(rig.view("t").state, "waiting");
  assert.equal(await work.succeed("stalled", lost), ["not-active"]);
  const claim = await work.claimOne("w");
  assert.equal([claim.runId, claim.attempt, claim.idempotencyKey], [lost.runId, 2, lost.idempotencyKey]);
  assert.ok(claim.fencingToken > lost.fencingToken);
  assert.equal(await work.report("stalled", { ...attemptRefOf(lost), outcome: "succeeded" }), ["not-lease-holder"]);
  assert.equal(await work.report("w", { ...attemptRefOf(lost), outcome: "succeeded" }), ["stale-token"]);
  assert.equal(await work.fail("w", claim), ["ok"]);
  const [row] = rig.history("t");
  assert.is(row?.outcome, "DEAD");
  assert.equal(
    row?.failures.map(({ outcome, error }) => [outcome, error.code ?? error.message]),
    [
      ["LOST", "KRON_LEASE_LOST"],
      ["FAILED", "boom"],
    ],
  );
  assert.equal(
    rig
      .eventsOf("worker")
      .map(({ type, workerId }) => `${type} ${workerId}`)
      .slice(0, 2),
    ["WORKER_REGISTERED stalled", "WORKER_LOST stalled"],
  );
  assert.equal(checkState(rig.engine.state), []);
});

test.slow("accepts a result that arrived on time but was read after an event loop stall", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  const { clock } = rig;
  for (const id of ["finishes", "hangs"]) await rig.add(id, { after: 0, task: "mail", timeout: "5s" });
  await rig.add("other", { every: "100ms" }, () => undefined);
  const [first, second] = [await work.claimOne("w"), await work.claimOne("w")];
  const monotonicMs = clock.monotonicMs.bind(clock);
  clock.monotonicMs = () => monotonicMs() + 60_000;
  await clock.advance("500ms");
  assert.equal(await work.succeed("w", first), ["ok"]);
  await clock.advance("1m");
  assert.equal(await work.succeed("w", second), ["not-active"]);
});

test("a worker with an expired lease gets no runs from its pending poll", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: "1s", task: "mail", retry: { maxAttempts: 2, backoff: "fixed", base: "1s" } });
  await rig.clock.advance("1s");
  await work.claimOne("stalled");
  const stalledPoll = work.requestWork("stalled", { waitMs: 60_000 });
  const healthyPoll = work.requestWork("alive", { waitMs: 60_000 });
  await rig.clock.advance("40s");
  assert.is((await stalledPoll).length, 0);
  assert.is((await healthyPoll)[0]?.attempt, 2);
});

test("the server's default lease only applies to workers that don't request one", async () => {
  const rig = new EngineRig();
  const api = new EngineWorkApi(rig.engine, 3_000);
  await rig.settle(api.registerWorker({ id: "explicit", tenant: null, tasks: ["mail"], leaseMs: 30_000 }));
  await rig.settle(api.registerWorker({ id: "default", tenant: null, tasks: ["mail"] }));
  const leases = Object.fromEntries(listWorkers(rig, {}).map(({ id, leaseMs }) => [id, leaseMs]));
  assert.equal(leases, { explicit: 30_000, default: 3_000 });
});

test("re-registering with a shorter lease also applies to a worker's current runs", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: 0, task: "mail" });
  const register = (leaseMs: number) =>
    rig.settle(work.api.registerWorker({ id: "w", tenant: null, tasks: ["mail"], leaseMs }));
  await register(3_600_000);
  await work.claimOne("w");
  await rig.clock.advance("1m");
  await register(10_000);
  await rig.clock.advance("9s");
  assert.is(rig.view("t").state, "running", "registering counts as a heartbeat");
  await rig.clock.advance("2s");
  assert.is(rig.view("t").state, "waiting");
  assert.equal(
    listWorkers(rig, {}).map(({ state }) => state),
    ["lost"],
  );
});

test("workers that went unresponsive while the disk was full are marked lost once it's writable", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  const register = (id: string, tasks: string[]) =>
    rig.settle(work.api.registerWorker({ id, tenant: null, tasks, leaseMs: 30_000 }));
  for (const id of ["back", "gone"]) await register(id, ["mail"]);
  rig.log.isFull = true;
  await rig.clock.advance("31s");
  rig.log.isFull = false;
  await register("back", ["mail", "print"]);
  await rig.clock.advance("10s");
  assert.equal(
    listWorkers(rig, {}).map(({ id, state }) => `${id} ${state}`),
    ["back alive", "gone lost"],
  );
});

test("heartbeats renew leases, and leases survive a restart", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: "1s", task: "mail" });
  await rig.clock.advance("1s");
  const claim = await work.claimOne("w");
  for (let i = 0; i < 6; i++) {
    await rig.clock.advance("20s");
    if (i === 3) work.restart();
    assert.equal(await rig.settle(work.api.heartbeat("w", null)), { known: true, stop: [] });
  }
  assert.is(rig.view("t").state, "running");
  assert.equal(await work.succeed("w", claim), ["ok"]);
  assert.is(rig.view("t").state, "completed");
});

test("runs claimed by a disconnected worker go to other workers", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { every: "10s", task: "mail" });
  const disconnect = new AbortController();
  const waiting = work.requestWork("gone", { waitMs: 60_000, signal: disconnect.signal });
  disconnect.abort();
  assert.equal(await rig.settle(waiting), []);
  await rig.clock.advance("10s");
  const late = new AbortController();
  const claiming = work.requestWork("late", { signal: late.signal });
  // Abort while the claim is being written to the log.
  queueMicrotask(() => queueMicrotask(() => queueMicrotask(() => late.abort())));
  assert.equal(await rig.settle(claiming), []);
  const claim = await work.claimOne("w");
  assert.is(claim.attempt, 1);
  assert.equal(checkState(rig.engine.state), []);
});

test("repeating a claim() request ID returns the attempts that the worker still holds", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  for (const id of ["a", "b"]) await rig.add(id, { every: "10s", task: "mail" });
  await rig.clock.advance("10s");
  const claims = await work.claim("w", { max: 5, requestId: "r" });
  assert.is(claims.length, 2);
  assert.equal(await work.claim("w", { max: 5, requestId: "r" }), claims);
  assert.equal(await work.claim("other", { max: 5, requestId: "r" }), []);
  await work.succeed("w", claims[0] as Claim);
  assert.equal(await work.claim("w", { max: 5, requestId: "r" }), claims.slice(1));
});

test("repeating a claim() request ID omits runs that are being released", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: 0, task: "mail" });
  const claim = await work.claimOne("w", { requestId: "r" });
  rig.log.isHeld = true;
  // The connection drops before the response arrives, and the worker retries on a new one.
  work.api.releaseUndelivered([claim]);
  await rig.clock.settle();
  const again = work.requestWork("w", { requestId: "r" });
  await rig.clock.settle();
  rig.log.release();
  assert.equal(await rig.settle(again), []);
  assert.is((await work.claimOne("w")).attempt, 1);
});

test("a duplicate claim() sent while the first is in flight gets the same response and doesn't flood the log", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("a", { after: "10s", task: "mail" });
  await rig.add("b", { cron: "*/10 * * * * *", task: "print" });
  await work.claim("w");
  await rig.clock.advance("10s");
  const running = await work.claimOne("other", { tasks: ["print"] });
  rig.log.isHeld = true;
  const request = { tasks: ["mail", "print"], requestId: "r" };
  const [first, again] = [work.requestWork("w", request), work.requestWork("w", { ...request, waitMs: 60_000 })];
  await rig.clock.settle();
  rig.log.release();
  const claims = await rig.settle(first);
  assert.is(claims.length, 1);
  await rig.clock.advance("15s");
  // Some occurrences have now been skipped. The next claim proposes that record.
  await work.succeed("other", running);
  assert.equal(await rig.settle(again), claims);
  assert.ok(rig.store.entries().length < 20, `${rig.store.entries().length} entries`);
});

test("repeating a report() request ID accepts the remaining results, across multiple log entries", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  for (let n = 0; n < 20; n++) await rig.add(`t${n}`, { after: 0, task: "mail" });
  const claims = await work.claim("w", { max: 20 });
  const result = "x".repeat(60_000);
  const send = async (count: number): Promise<number> => {
    const reports = claims
      .slice(0, count)
      .map((claim) => ({ ...attemptRefOf(claim), outcome: "succeeded", result }) as const);
    const results = await rig.settle(work.api.report("w", undefined, reports, "r"));
    return results.filter(({ ok }) => ok).length;
  };
  assert.equal([await send(1), await send(20), await send(20)], [1, 20, 20]);
  assert.equal([rig.engine.state.runs.size, rig.history("t19")[0]?.outcome], [0, "SUCCEEDED"]);
});

test("claim() caps each response at about 1 MiB of payloads", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  const payload = "x".repeat(250_000);
  for (let n = 0; n < 8; n++) await rig.add(`t${n}`, { every: "1h", task: "mail", payload });
  await rig.clock.advance("1h");
  assert.equal([(await work.claim("w", { max: 20 })).length, (await work.claim("w", { max: 20 })).length], [5, 3]);
});

test("claim() distributes due runs among the waiting workers", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  for (let n = 0; n < 6; n++) await rig.add(`t${n}`, { every: "10s", task: "mail" });
  const all = ["a", "b", "c"].map((name) => work.requestWork(name, { max: 6, waitMs: 60_000 }));
  await rig.clock.advance("10s");
  assert.equal(
    (await Promise.all(all)).map(({ length }) => length),
    [2, 2, 2],
  );
});

test("a worker is told to stop a cancelled or timed-out run, and gets its grace period", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: 0, task: "mail", timeout: "10s", grace: "5s", retry: false });
  await rig.add("u", { after: 0, task: "mail", grace: "5s" });
  const claims = await work.claim("w", { max: 2 });
  await rig.clock.advance("10s");
  const response = await rig.settle(work.api.heartbeat("w", null));
  assert.equal(
    response.stop.map(({ reason }) => reason),
    ["timeout"],
  );
  await rig.clock.advance("5s");
  assert.equal([rig.view("t").state, rig.history("t")[0]?.failures[0]?.termination], ["dead", "abandoned"]);
  const [, second] = claims;
  assert.ok(second !== undefined);
  await rig.settle(rig.commands.cancel("u", true));
  const { stop } = await rig.settle(work.api.heartbeat("w", null));
  assert.equal(stop, [{ ...attemptRefOf(second), reason: "timer-cancelled" }]);
  assert.equal(await work.fail("w", second), ["ok"]);
  assert.is(rig.history("u")[0]?.outcome, "CANCELLED");
});

test("an attempt interrupted by a worker's shutdown is reassigned immediately and doesn't count toward maxAttempts", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: 0, task: "mail", maxAttempts: 2 });
  const claim = await work.claimOne("w");
  assert.equal(await work.report("w", { ...attemptRefOf(claim), outcome: "interrupted" }), ["ok"]);
  const { attempt, maxAttempts } = await work.claimOne("other");
  assert.equal([attempt, maxAttempts], [2, 3]);
});

test("a cancelled run isn't reassigned when it's released", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: 0, task: "mail" });
  const claim = await work.claimOne("w");
  assert.ok((await rig.settle(rig.changeJob(claim.jobId, "cancel", { abort: true }))).changed);
  assert.equal(await work.report("w", { ...attemptRefOf(claim), outcome: "released" }), ["ok"]);
  assert.equal(await work.claim("other"), []);
  assert.equal([rig.history("t")[0]?.outcome, rig.history("t")[0]?.reason], ["CANCELLED", "timer-cancelled"]);
  assert.equal(checkState(rig.engine.state), []);
});

test("heartbeat() renews only the leases of the runs that the worker lists", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  for (const id of ["a", "b"]) await rig.add(id, { after: 0, task: "mail" });
  const [a, b] = await work.claim("w", { max: 2 });
  assert.ok(a !== undefined && b !== undefined);
  for (let n = 0; n < 3; n++) {
    await rig.clock.advance("15s");
    await rig.settle(work.api.heartbeat("w", null, [{ ...attemptRefOf(a), progress: n }], [a.runId]));
  }
  assert.equal([rig.view("a").state, rig.view("b").state], ["running", "waiting"]);
  assert.is(viewRun(rig.engine, rig.engine.state.runs.get(parseRunId(a.runId) ?? 0) as Run).progress, 2);
  const { known, stop } = await rig.settle(work.api.heartbeat("w", null, [{ ...attemptRefOf(b), progress: 1 }]));
  assert.equal([known, stop.map(({ reason }) => reason)], [true, ["lost"]]);
  assert.equal(await rig.settle(work.api.heartbeat("nobody", null)), { known: false, stop: [] });
});

test("heartbeat() drops progress of more than 4 KiB, but renews the lease", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: 0, task: "mail" });
  const claim = await work.claimOne("w");
  const sendProgress = (value: string): Promise<unknown> =>
    rig.settle(
      work.api.heartbeat("w", null, [{ ...attemptRefOf(claim), progress: value }]).then(() => "accepted", codeOf),
    );
  for (let n = 0; n < 3; n++) {
    await rig.clock.advance("15s");
    assert.is(await sendProgress("x".repeat(4_094)), "KRON_PAYLOAD_INVALID");
  }
  assert.is(rig.view("t").state, "running");
  assert.is(await sendProgress("x".repeat(4_093)), "accepted");
});

test("a task timer waits indefinitely for a worker, then applies its misfire policy", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("often", { every: "1m", task: "mail", overlap: "skip" });
  await rig.add("once", { after: "1m", task: "mail" });
  await rig.clock.advance("10m");
  assert.equal([rig.view("often").state, rig.view("once").state], ["waiting", "waiting"]);
  assert.equal(rig.history("often"), []);
  const claims = await work.claim("w", { max: 9 });
  assert.equal(
    claims.map(({ timerId, missedCount }) => [timerId, missedCount]),
    [
      ["often", 9],
      ["once", 0],
    ],
  );
  assert.equal(rig.historySummary("often"), ["MISSED(late) 9x@60"]);
});

test("invalid progress in a final report doesn't lose its result", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: 0, task: "mail" });
  const report = {
    ...attemptRefOf(await work.claimOne("w")),
    outcome: "succeeded",
    progress: "x".repeat(5_000),
  } as const;
  assert.equal(await rig.settle(work.api.report("w", null, [report])), [{ ok: true }]);
  assert.is(rig.view("t").succeededCount, 1);
});

test("a worker's attempt keeps the timeout it was claimed with when its timer is updated", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { every: "1d", task: "mail", timeout: "1h" });
  await rig.settle(rig.commands.trigger("t"));
  const claim = await work.claimOne("w");
  await rig.add("t", { every: "1d", task: "mail", timeout: "1s" });
  await rig.clock.advance("20s");
  await work.api.heartbeat("w", null);
  await rig.clock.advance("20s");
  await work.succeed("w", claim);
  assert.is(rig.runEvents("t").at(-1), "RUN_SUCCEEDED 1");
});

test("without autoRegister, an unknown worker gets no runs until it registers", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: "1s", task: "mail" });
  await rig.clock.advance("1s");
  const error = await rig.settle(work.requestWork("w", { autoRegister: false }).catch((reason) => reason));
  assert.ok(isKronError(error, "KRON_WORKER_NOT_FOUND"));

  await rig.settle(work.api.registerWorker({ id: "w", tenant: null, tasks: ["mail"], leaseMs: 5_000 }));
  assert.is((await work.claimOne("w", { autoRegister: false })).leaseMs, 5_000);
});

test("resent log lines are stored once", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { after: "1s", task: "mail" });
  await rig.clock.advance("1s");
  const attempt = attemptRefOf(await work.claimOne("w"));
  const output = (logOffset: number, ...messages: string[]) => {
    const log = messages.map((message) => ({ atMs: 0, attempt: 1, level: "info", message }) as const);
    return { ...attempt, logOffset, log };
  };

  for (const report of [output(0, "a"), output(0, "a", "b"), output(0, "a")])
    await work.api.heartbeat("w", null, [report]);
  await work.report("w", { ...output(1, "b", "c"), outcome: "succeeded" });
  assert.equal(
    rig.history("t")[0]?.log?.map(({ message }) => message),
    ["a", "b", "c"],
  );
});

test("an attempt keeps its timeout through updates and a restart, and the next attempt gets the new one", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.add("t", { every: "1d", task: "mail", timeout: "1h" });
  await rig.settle(rig.commands.trigger("t"));
  const claim = await work.claimOne("w");
  for (const timeout of ["2s", "1s"]) await rig.add("t", { every: "1d", task: "mail", timeout });

  work.restart();
  await rig.clock.advance("20s");
  assert.equal((await work.api.heartbeat("w", null)).stop, []);

  await work.fail("w", claim);
  await rig.clock.advance("1m");
  assert.is((await work.claimOne("w")).timeoutMs, 1_000);
});

test.run();
