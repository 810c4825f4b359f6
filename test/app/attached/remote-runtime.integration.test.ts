/** Two instances on one data directory: the leader, and an app attached to it over the socket. */

import { deepStrictEqual } from "node:assert";
import { chmodSync, renameSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { maxValueDepth, maxValueObjects } from "../../../src/core/values/plain-data.ts";
import { isKronError, Kron, KronError, type RunEvent } from "../../../src/index.ts";
import { IpcClient } from "../../../src/ipc/client.ts";
import { defaultLimits } from "../../../src/ipc/protocol.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { runIdOf, runsOf, search } from "../../support/inspect.ts";
import { listAll } from "../../support/list-all.ts";
import { assertRejects } from "../../support/runtimes.ts";
import { skewedClock } from "../../support/skewed-clock.ts";
import { suite } from "../../support/suite.ts";

const test = suite("attached apps");

test("deeply nested error details don't break reads over the socket", async () => {
  const { leader, attached } = await startPair();
  leader.task("fail", { retry: false }, ({ payload }) => {
    throw Object.assign(new Error("failed"), { details: payload });
  });
  let details: unknown = 1;
  for (let depth = 1; depth <= maxValueDepth; depth++) {
    details = { details };
    await (await leader.enqueue("fail", details as object)).finished();
    assert.is((await listAll(attached)).length, depth);
    assert.is((await search(attached, { outcome: ["DEAD"] })).items.length, depth);
  }
  await close(attached, leader);
});

test("deeply nested, large and empty values read the same over the socket as in process", async () => {
  const { leader, attached } = await startPair();
  let deepest: unknown = 1;
  for (let depth = 0; depth < maxValueDepth; depth++) deepest = [deepest];
  const mostContainers = Array.from({ length: maxValueObjects - 1 }, () => []);
  leader.task("echo", ({ payload }) => payload);
  for (const [index, payload] of [undefined, null, deepest, mostContainers, mostContainers, mostContainers].entries()) {
    await leader.schedule(`waiting-${index}`, { task: "echo", after: "1d", payload });
  }
  for (const payload of [undefined, null, deepest]) {
    const { id } = await leader.enqueue("echo", payload);
    deepStrictEqual(await attached.jobs.finished(id), await leader.jobs.finished(id));
    deepStrictEqual(await attached.jobs.history(id), await leader.jobs.history(id));
  }
  deepStrictEqual(await listAll(attached), await listAll(leader));
  deepStrictEqual((await search(attached, {})).items, (await search(leader, {})).items);
  await close(attached, leader);
});

test("jobs that are enqueued together keep their order and their own results", async () => {
  const { leader, attached } = await startPair();
  const started: unknown[] = [];
  leader.task("echo", { concurrency: 1 }, ({ payload }) => {
    started.push(payload);
    return payload;
  });

  const numbers = Array.from({ length: 100 }, (_, n) => n);
  const enqueue = (n: number) => attached.enqueue("echo", n, n % 40 === 39 ? { id: `own-${n}` } : {});
  const jobs = await Promise.all(numbers.map(enqueue));
  assert.equal(await Promise.all(jobs.map((job) => job.result())), numbers);
  assert.equal(started, numbers);
  await close(attached, leader);
});

test("waiting for thousands of jobs leaves room for other calls and waits", async () => {
  const { leader, attached } = await startPair();
  const child = attached.task("child", () => "done");
  const parent = attached.task("parent", async () => (await child.enqueue()).result());
  const jobs = await Promise.all(
    Array.from({ length: defaultLimits.maxInFlight + 100 }, () => attached.enqueue("mail")),
  );
  const waits = Promise.all(jobs.map((job) => job.finished()));

  assert.is(await (await parent.enqueue()).result(), "done");
  await attached.jobs.cancelMany({ task: "mail" });
  assert.ok((await waits).every(({ state }) => state === "cancelled"));
  await close(attached, leader);
});

for (const refusal of ["KRON_IPC_OVERLOADED", "KRON_TOO_MANY_WRITES"] as const) {
  test(`a change's outcome stays unknown if its resend gets ${refusal}`, async () => {
    const { leader, attached } = await startPair();
    const { call } = IpcClient.prototype;
    let sendCount = 0;
    IpcClient.prototype.call = async function (method, ...rest) {
      if (method !== "app.enqueue") return call.call(this, method, ...rest);
      if (++sendCount > 1) throw new KronError(refusal, "The leader is busy");

      await call.call(this, method, ...rest);
      throw new KronError("KRON_DISCONNECTED", "The response was lost");
    };

    try {
      const enqueue = (id: string) => attached.enqueue("mail", null, { id }).catch(({ code }: KronError) => code);
      assert.is(await enqueue("received"), "KRON_OUTCOME_UNKNOWN");
      assert.ok(await leader.jobs.get("received"));
      assert.is(await enqueue("refused"), refusal);
    } finally {
      IpcClient.prototype.call = call;
      await close(attached, leader);
    }
  });
}

test("an instance started with attach: true runs its own callbacks", async () => {
  const { leader, attached } = await startPair();
  const ran: string[] = [];
  const result = await attached.schedule("there", { every: "1h", payload: { n: 1 } }, ({ payload, runId }) => {
    ran.push(runId);
    return { n: payload.n + 1 };
  });
  assert.equal(result, { id: "there", action: "created" });
  const succeeded = nextRunEvent(leader, "RUN_SUCCEEDED");
  const runId = runIdOf(await leader.timers.trigger("there"));
  assert.equal((await succeeded).result, { n: 2 });
  assert.equal(ran, [runId]);
  await close(attached, leader);
});

test("an attached instance supports the same API as the leader", async () => {
  const { leader, attached } = await startPair();
  await leader.schedule("mine", { every: "1h", payload: [1n, "x"] }, () => "done");
  const succeeded = nextRunEvent(attached, "RUN_SUCCEEDED");
  assert.is(await (await attached.timers.trigger("mine")).result(), "done");
  await succeeded;
  for (const id of ["mine", "none"]) assert.equal(await attached.status(id), await leader.status(id));
  assert.equal(await attached.list(), await leader.list());
  assert.equal(await attached.timers.history("mine"), await leader.timers.history("mine"));
  assert.equal(await attached.timers.history("mine", { limit: 1, until: 1 }), []);
  assert.equal(await attached.timers.nextRuns("mine", 3), await leader.timers.nextRuns("mine", 3));
  await attached.schedule("stuck", { every: "1h", grace: 0 }, ({ signal }) => {
    return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  });
  const runId = runIdOf(await leader.timers.trigger("stuck"));
  const [run] = await runsOf(attached, "stuck");
  assert.equal([run?.runId, run?.timerId, run?.state, run?.attempt], [runId, "stuck", "running", 1]);
  assert.equal(await runsOf(attached, "stuck"), await runsOf(leader, "stuck"));
  const cancelled = nextRunEvent(leader, "RUN_CANCELLED");
  assert.ok((await attached.jobs.cancel(`stuck@${runId}`, { abort: true })).changed);
  await cancelled;
  assert.equal(await runsOf(attached, "stuck"), []);
  assert.equal(await attached.timers.cancel("stuck"), { id: "stuck", changed: true });
  assert.equal(await attached.timers.pause("mine"), { id: "mine", changed: true });
  assert.is((await leader.status("mine"))?.state, "paused");
  assert.equal(await attached.timers.resume("mine"), { id: "mine", changed: true });
  assert.equal(await attached.timers.cancel("mine", { abort: true }), { id: "mine", changed: true });
  await attached.checkpoint();
  const stats = await attached.runtime();
  assert.equal({ ...stats, due: 0 }, { ...(await leader.runtime()), due: 0 });
  await close(attached, leader);
});

test("an attached instance returns the same errors as the leader", async () => {
  const { leader, attached } = await startPair();
  const codes: string[] = [];
  for (const call of [
    () => attached.schedule("x", { every: "-1s" }, () => undefined),
    () => attached.schedule("x", { cron: "99 * * * *" }, () => undefined),
    () => attached.schedule("x", { every: "1s" } as never),
    () => attached.timers.trigger("none"),
    () => attached.timers.history("none"),
    () => attached.timers.history("none", { limit: 0 }),
    () => attached.timers.nextRuns("none"),
    () => attached.jobs.cancel("none@run_0000000zzz"),
    () => attached.jobs.retry("none"),
    () => runsOf(attached, "none"),
  ] as (() => Promise<unknown>)[]) {
    codes.push(await call().then(String, (error) => error.code));
  }
  const optionInvalid = "KRON_OPTION_INVALID";
  const notFound = "KRON_TIMER_NOT_FOUND";
  assert.equal(codes, [
    "KRON_DURATION_INVALID",
    "KRON_CRON_INVALID",
    optionInvalid,
    notFound,
    notFound,
    optionInvalid,
    notFound,
    "KRON_JOB_NOT_FOUND",
    "KRON_JOB_NOT_FOUND",
    notFound,
  ]);
  await close(attached, leader);
});

test("after and enqueue() use the leader's clock, not the caller's", async () => {
  const dataDir = scratchDirectory();
  const leader = createKron(dataDir);
  await leader.start();
  for (const aheadMs of [86_400_000, -86_400_000]) {
    const attached = new Kron({ dataDir, logger: quiet, clock: skewedClock(aheadMs) });
    await attached.start({ attach: true });
    const beforeMs = Date.now();
    await attached.schedule("later", { task: "mail", after: "1h" });
    const { id: jobId } = await attached.enqueue("mail");
    const dueMs = await Promise.all(["later", jobId].map(async (id) => (await leader.jobs.get(id))?.dueAtMs ?? 0));
    const hours = dueMs.map((ms) => Math.abs(Math.round((ms - beforeMs) / 3_600_000)));
    assert.equal(hours, [1, 0]);
    await attached.shutdown();
  }
  await leader.shutdown();
});

test("log lines, progress and events reach listeners on both sides", async () => {
  const { leader, attached } = await startPair();
  const received: string[] = [];
  leader.on("log", ({ message }) => received.push(`leader ${message}`));
  attached.on("log", ({ message }) => received.push(`attached ${message}`));
  leader.on("job:progress", ({ fraction }) => received.push(`leader ${fraction}`));
  attached.on("job:progress", ({ fraction }) => received.push(`attached ${fraction}`));
  await attached.schedule("t", { every: "1h" }, ({ log, progress }) => {
    log.info("hello");
    progress(0.25);
  });
  const [leaderEvent, other] = [nextRunEvent(leader, "RUN_SUCCEEDED"), nextRunEvent(attached, "RUN_SUCCEEDED")];
  await attached.timers.trigger("t");
  await Promise.all([leaderEvent, other]);
  assert.equal(received.sort(), ["attached 0.25", "attached hello", "leader 0.25", "leader hello"]);
  await close(attached, leader);
});

test("the leader retries and records a callback that throws in an attached app", async () => {
  const { leader, attached } = await startPair();
  await attached.schedule("t", { every: "1h", retry: { maxAttempts: 2, base: "1ms" } }, ({ attempt }) => {
    throw Object.assign(new RangeError(`no ${attempt}`), { code: "E_NO" });
  });
  const dead = nextRunEvent(leader, "RUN_DEAD");
  await attached.timers.trigger("t");
  const { error } = await dead;
  assert.equal([error?.name, error?.message, error?.code], ["RangeError", "no 2", "E_NO"]);
  assert.is((await attached.timers.history("t"))[0]?.failures.length, 2);
  await close(attached, leader);
});

test("a run abandoned at shutdown is interrupted immediately and retried in another app", async () => {
  const { leader, attached, dataDir } = await startPair();
  const options = { every: "1h", retry: { maxAttempts: 3, base: "1ms" } } as const;
  let aborted = false;
  const started = nextRunEvent(leader, "RUN_STARTED");
  await attached.schedule(
    "t",
    options,
    ({ signal }) =>
      new Promise((resolve) => {
        signal.addEventListener("abort", () => {
          aborted = true;
          resolve(undefined);
        });
      }),
  );
  await attached.timers.trigger("t");
  await started;
  const firstResult = Promise.race([nextRunEvent(leader, "RUN_LOST"), nextRunEvent(leader, "RUN_SUCCEEDED")]);
  await attached.shutdown({ drain: 0 });
  assert.ok(aborted, "the callback was aborted");
  // That callback returned early, so its run goes to the next app, whose callback ignores the abort.
  assert.is((await firstResult).type, "RUN_LOST");
  const other = await attach(dataDir);
  const handlerStarted = nextRunEvent(leader, "RUN_STARTED");
  await other.schedule("t", options, () => new Promise(() => undefined));
  await handlerStarted;
  const interrupted = nextRunEvent(leader, "RUN_LOST");
  const again = nextRunEvent(leader, "RUN_SUCCEEDED");
  await assertRejects(other.shutdown({ drain: 0 }), "KRON_SHUTDOWN_TIMEOUT", /t\/run_/);
  assert.equal([(await interrupted).error?.code, (await interrupted).termination], ["KRON_STOPPED", "abandoned"]);
  const third = await attach(dataDir);
  await third.schedule("t", options, () => "at last");
  assert.is((await again).result, "at last");
  await close(third, leader);
});

test("an attached instance waits for its callbacks when it shuts down", async () => {
  const { leader, attached } = await startPair();
  let finish: () => void = () => undefined;
  await attached.schedule(
    "t",
    { every: "1h" },
    () =>
      new Promise<void>((resolve) => {
        finish = resolve;
      }),
  );
  const started = nextRunEvent(leader, "RUN_STARTED");
  const succeeded = nextRunEvent(leader, "RUN_SUCCEEDED");
  await attached.timers.trigger("t");
  await started;
  await until(() => String(finish).includes("native"), "the callback has started");
  const closed = attached.shutdown();
  setImmediate(finish);
  await closed;
  await succeeded;
  await close(leader);
});

test("reconnecting restores all callbacks, and calls made in the meantime wait for it", async () => {
  const { leader, attached, dataDir } = await startPair();
  await attached.schedule("t", { every: "1h" }, () => "ran");
  await attached.schedule("gone", { every: "1h" }, () => "never");
  const warned = new Promise<string>((resolve) => attached.once("warning", ({ code }) => resolve(code)));
  await leader.shutdown();
  assert.is(await warned, "KRON_UNREACHABLE");
  const calls = Promise.all([attached.schedule("new", { every: "1h" }, () => "new"), attached.timers.cancel("gone")]);
  assert.is(attached.state, "running");
  const again = createKron(dataDir);
  await again.start();
  assert.equal(await calls, [
    { id: "new", action: "created" },
    { id: "gone", changed: true },
  ]);
  assert.is((await (await again.timers.trigger("new")).finished()).result, "new");
  const succeeded = nextRunEvent(again, "RUN_SUCCEEDED");
  await until(async () => (await again.status("t"))?.state === "scheduled", "the timer is scheduled");
  await again.timers.trigger("t");
  assert.is((await succeeded).result, "ran");
  await close(attached, again);
});

test("registers tasks that are defined at any point while connecting or reconnecting", async () => {
  const dataDir = scratchDirectory();
  const [leader, attached] = [createKron(dataDir), createKron(dataDir)];
  await leader.start();
  const proxy = await proxySocket(dataDir);
  const tasks: string[] = [];
  const defineTask = (): void => void tasks.push(attached.task(`task-${tasks.length}`, () => undefined).name);
  const runEveryTask = async (): Promise<void> => {
    proxy.onRequest = undefined;
    for (const task of tasks) await leader.enqueue(task);
    const isFinished = async () => (await listAll(leader)).every(({ state }) => state === "completed");
    await until(isFinished, "every task has run");
  };
  defineTask();
  proxy.onRequest = defineTask;
  await attached.start({ attach: true });
  await runEveryTask();
  const disconnected = new Promise((resolve) => attached.once("warning", resolve));
  proxy.cutOnce();
  const read = attached.list();
  await disconnected;
  proxy.onRequest = defineTask;
  await read;
  await runEveryTask();
  await close(attached, leader);
  proxy.close();
});

test("retries trigger() after a lost response, and creates only one run", async () => {
  const dataDir = scratchDirectory();
  const leader = createKron(dataDir);
  await leader.start();
  await leader.schedule("t", { every: "1h" }, () => "ran");
  const proxy = await proxySocket(dataDir);
  const attached = await attach(dataDir);
  // The next thing the leader sends is the response.
  leader.once("run", () => proxy.cutOnce());
  const succeeded = nextRunEvent(leader, "RUN_SUCCEEDED");
  const runId = runIdOf(await attached.timers.trigger("t"));
  assert.is(proxy.cuts, 1);
  assert.is((await succeeded).runId, runId);
  assert.equal(
    (await leader.timers.history("t")).map((row) => row.runId),
    [runId],
  );
  await close(attached, leader);
  proxy.close();
});

test("start() retries when the response to a queued change is lost", async () => {
  const dataDir = scratchDirectory();
  const leader = createKron(dataDir);
  await leader.start();
  const proxy = await proxySocket(dataDir);
  const attached = createKron(dataDir);
  await attached.schedule("t", { every: "1h" }, () => "ran");
  leader.once("timer", () => proxy.cutOnce());
  await attached.start({ attach: true });
  assert.is(proxy.cuts, 1);
  assert.is((await (await leader.timers.trigger("t")).finished()).result, "ran");
  await close(attached, leader);
  proxy.close();
});

test("a retried start() doesn't run a job twice after cancelling and rescheduling it", async () => {
  const dataDir = scratchDirectory();
  const leader = createKron(dataDir);
  leader.task("mail", () => "sent");
  await leader.start();
  await leader.schedule("t", { task: "mail", after: "1h" });
  const proxy = await proxySocket(dataDir);
  const attached = createKron(dataDir);
  await attached.schedule("first", { every: "1h" }, () => "ran");
  const setup = () => Promise.all([attached.timers.cancel("t"), attached.schedule("t", { task: "mail", after: 0 })]);
  leader.on("timer", ({ type, timerId }) => {
    if (type === "TIMER_CREATED" && timerId === "t" && proxy.cuts === 0) proxy.cutOnce();
  });
  await attached.start({ attach: true, setup });
  assert.is(proxy.cuts, 1);
  await leader.jobs.finished("t");
  assert.is((await search(leader, { outcome: ["SUCCEEDED"] })).items.length, 1);
  assert.is((await (await leader.timers.trigger("first")).finished()).result, "ran");
  await close(attached, leader);
  proxy.close();
});

test("retries schedule() after a lost response, and creates only one run", async () => {
  const dataDir = scratchDirectory();
  const leader = createKron(dataDir);
  leader.task("mail", () => "sent");
  await leader.start();
  const proxy = await proxySocket(dataDir);
  const attached = await attach(dataDir);
  leader.once("timer", () => proxy.cutOnce());
  await attached.schedule("t", { task: "mail", after: 0 });
  assert.is(proxy.cuts, 1);
  await leader.jobs.finished("t");
  assert.is((await leader.timers.history("t")).length, 1);
  await close(attached, leader);
  proxy.close();
});

/**
 * Makes a call from an attached app and loses its response. The leader runs `interfere` before the call can be resent.
 */
async function loseResponse(call: (attached: Kron) => Promise<unknown>, interfere: (leader: Kron) => Promise<unknown>) {
  const dataDir = scratchDirectory();
  const leader = createKron(dataDir);
  await leader.start();
  await leader.enqueue("mail", "original", { id: "old", after: "1h" });
  const proxy = await proxySocket(dataDir);
  const attached = await attach(dataDir);

  const readJobs = async () => {
    const jobs = await Promise.all(["old", "new"].map((id) => leader.jobs.get(id)));
    return jobs.map((job) => `${job?.state} ${job?.payload}`).join();
  };
  const before = await readJobs();
  proxy.cutOnce(
    until(async () => (await readJobs()) !== before, "the call takes effect").then(() => interfere(leader)),
  );

  const code = await call(attached).then(
    () => undefined,
    (error) => error.code,
  );
  assert.is(proxy.cuts, 1);

  const [oldJob, newJob] = [await attached.jobs.get("old"), await attached.jobs.get("new")];
  await close(attached, leader);
  proxy.close();
  return { code, oldJob, newJob };
}

test("a resent enqueue() doesn't recreate a job that was cancelled in between", async () => {
  const { code, newJob } = await loseResponse(
    (attached) => attached.enqueue("mail", null, { id: "new", after: "1h" }),
    (leader) => leader.jobs.cancel("new"),
  );
  assert.equal([code, newJob?.state], [undefined, "cancelled"]);
});

test("a resent update() doesn't overwrite a later one", async () => {
  const { code, oldJob } = await loseResponse(
    (attached) => attached.jobs.update("old", { payload: "earlier" }),
    (leader) => leader.jobs.update("old", { payload: "later" }),
  );
  assert.equal([code, oldJob?.payload], [undefined, "later"]);
});

test("a resent clear() spares later jobs", async () => {
  const { code, newJob } = await loseResponse(
    (attached) => attached.queue("mail").clear(),
    (leader) => leader.enqueue("mail", null, { id: "new", after: "1h" }),
  );
  assert.equal([code, newJob?.state], [undefined, "scheduled"]);
});

test("retries retry() after a lost response, and creates only one more run", async () => {
  const dataDir = scratchDirectory();
  const leader = createKron(dataDir);
  await leader.start();
  let calls = 0;
  await leader.schedule("t", { every: "1h", retry: false }, () => {
    calls += 1;
    if (calls < 3) throw new Error("no");
  });
  const proxy = await proxySocket(dataDir);
  const attached = await attach(dataDir);
  const died = nextRunEvent(leader, "RUN_DEAD");
  const { id } = await attached.timers.trigger("t");
  await died;
  leader.once("run", () => proxy.cutOnce());
  const diedAgain = nextRunEvent(leader, "RUN_DEAD");
  const { changed } = await attached.jobs.retry(id);
  assert.equal([proxy.cuts, changed], [1, true]);
  assert.is((await diedAgain).jobId, id);
  assert.is((await leader.timers.history("t")).length, 2);
  assert.is(calls, 2);
  await close(attached, leader);
  proxy.close();
});

test("attach: true rejects with a hint if there is no leader", async () => {
  const kron = createKron(scratchDirectory());
  const error = await kron.start({ attach: true }).then(
    () => undefined,
    (reason: unknown) => reason,
  );
  assert.ok(isKronError(error, "KRON_UNREACHABLE"));
  assert.match(error.hint ?? "", "attach");
  await kron.start();
  await kron.shutdown();
});

test("an instance that found the directory locked becomes the leader when the holder exits", async () => {
  const { leader, attached, dataDir } = await startPair();
  await attached.shutdown();
  const standby = createKron(dataDir);
  await standby.schedule("t", { every: "1h" }, () => "ran here");
  await assertRejects(standby.start(), "KRON_DIR_LOCKED", /already in use by/);
  await standby.start({ attach: true });
  await leader.schedule("other", { every: "1h" }, () => "ran there");
  await leader.shutdown();
  await until(() => standby.status("t").catch(() => undefined), "the standby is the leader");
  const succeeded = nextRunEvent(standby, "RUN_SUCCEEDED");
  await standby.timers.trigger("t");
  assert.is((await succeeded).result, "ran here");
  await assertRejects(createKron(dataDir).start(), "KRON_DIR_LOCKED", /already in use by/);
  await close(standby);
  const again = createKron(dataDir);
  await again.start();
  await close(again);
});

test("finished() keeps waiting when its own process becomes the leader", async () => {
  const { leader, attached, dataDir } = await startPair();
  await attached.shutdown();
  const standby = createKron(dataDir);
  let finish: (result: string) => void = () => undefined;
  const handlerStarted = new Promise<void>((markStarted) => {
    standby.task("wait", () => {
      markStarted();
      return new Promise((resolve) => {
        finish = resolve;
      });
    });
  });
  await assertRejects(standby.start(), "KRON_DIR_LOCKED", /already in use by/);
  await standby.start({ attach: true });
  const finished = (await standby.enqueue("wait")).finished();
  await handlerStarted;
  await leader.shutdown();
  await until(() => standby.list().catch(() => undefined), "the standby is the leader");
  finish("here");
  assert.is((await finished).result, "here");
  await close(standby);
});

test("attach: true opens the directory itself if the leader has just exited", async () => {
  const { leader, attached, dataDir } = await startPair();
  await attached.shutdown();
  const standby = createKron(dataDir);
  await assertRejects(standby.start(), "KRON_DIR_LOCKED", /already in use by/);
  await leader.shutdown();
  await standby.start({ attach: true });
  await assertRejects(createKron(dataDir).start(), "KRON_DIR_LOCKED", /already in use by/);
  await close(standby);
});

test("start() on a locked directory suggests sharing it", async () => {
  const { leader, attached, dataDir } = await startPair();
  const error = await createKron(dataDir)
    .start()
    .then(
      () => undefined,
      (reason: unknown) => reason,
    );
  assert.ok(isKronError(error, "KRON_DIR_LOCKED"));
  assert.match(error.hint ?? "", 'attach: "auto"');
  await close(attached, leader);
});

test.run();

function createKron(dataDir: string): Kron {
  return new Kron({ dataDir, logger: quiet, snapshot: "file" });
}

async function attach(dataDir: string): Promise<Kron> {
  const attached = createKron(dataDir);
  await attached.start({ attach: true });
  return attached;
}

async function startPair(): Promise<{ leader: Kron; attached: Kron; dataDir: string }> {
  const dataDir = scratchDirectory();
  const leader = createKron(dataDir);
  await leader.start();
  return { leader, attached: await attach(dataDir), dataDir };
}

/**
 * Proxies the leader's socket. After `cutOnce`, it closes the connection instead of forwarding the leader's next
 * message.
 */
async function proxySocket(dataDir: string) {
  const [path, realPath] = ["kron.sock", "behind.sock"].map((name) => join(dataDir, name)) as [string, string];
  renameSync(path, realPath);
  const proxy = {
    cuts: 0,
    isArmed: false,
    onRequest: undefined as (() => void) | undefined,
    cutAfter: undefined as Promise<unknown> | undefined,
    /** Drops the next response, and cuts its connection once `after` has resolved. */
    cutOnce(after?: Promise<unknown>): void {
      proxy.cutAfter = after;
      proxy.isArmed = true;
    },
    close: () => void server.close(),
  };
  const server = createServer((client) => {
    const runtime = connect(realPath);
    client.on("data", (bytes) => runtime.write(bytes)).on("error", () => undefined);
    client.on("data", () => proxy.onRequest?.());
    client.on("close", () => runtime.destroy());
    runtime.on("error", () => undefined).on("close", () => client.destroy());
    runtime.on("data", (bytes) => {
      if (!proxy.isArmed) client.write(bytes);
      else {
        proxy.isArmed = false;
        proxy.cuts += 1;
        runtime.pause();
        void Promise.resolve(proxy.cutAfter).then(() => client.destroy());
      }
    });
  });
  await new Promise<void>((resolve) => server.listen(path, resolve));
  chmodSync(path, 0o600);
  return proxy;
}

async function close(...all: readonly Kron[]): Promise<void> {
  for (const kron of all) await kron.shutdown();
}

/** Resolves with the next run event of this type. */
function nextRunEvent(kron: Kron, type: RunEvent["type"]): Promise<RunEvent> {
  return new Promise((resolve) => {
    const listener = (event: RunEvent): void => {
      if (event.type !== type) return;
      kron.off("run", listener);
      resolve(event);
    };
    kron.on("run", listener);
  });
}
