/** Two instances on one data directory: the leader, and an app attached to it over the socket. */

import { deepStrictEqual } from "node:assert";
import { chmodSync, renameSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { payloadBytesMax, payloadDepthMax } from "../../../src/core/model/payload.ts";
import { isKronError, Kron, type RunEvent } from "../../../src/index.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { until } from "../../support/deadline.ts";
import { quiet } from "../../support/quiet.ts";
import { skewedClock } from "../../support/skewed-clock.ts";
import { suite } from "../../support/suite.ts";

const test = suite("attached apps");

test("deeply nested error details don't break reads over the socket", async () => {
  const { holder, attached } = await pair();
  holder.task("fail", { retry: false }, ({ payload }) => {
    throw Object.assign(new Error("failed"), { details: payload });
  });
  let details: unknown = 1;
  for (let depth = 1; depth <= payloadDepthMax; depth++) {
    details = { details };
    await (await holder.enqueue("fail", details as object)).finished();
    assert.is((await attached.list()).length, depth);
    assert.is((await attached.search({ outcome: ["DEAD"] })).items.length, depth);
  }
  await close(attached, holder);
});

test("the deepest, largest and emptiest values read the same over the socket as in process", async () => {
  const { holder, attached } = await pair();
  let deepest: unknown = 1;
  for (let depth = 0; depth < payloadDepthMax; depth++) deepest = [deepest];
  const mostContainers = Array.from({ length: payloadBytesMax - 5 }, () => []);
  holder.task("echo", ({ payload }) => payload);
  for (const [at, payload] of [undefined, null, deepest, mostContainers, mostContainers, mostContainers].entries()) {
    await holder.schedule(`waiting-${at}`, { task: "echo", after: "1d", payload });
  }
  for (const payload of [undefined, null, deepest]) {
    const { timerId } = await holder.enqueue("echo", payload);
    deepStrictEqual(await attached.finished(timerId), await holder.finished(timerId));
    deepStrictEqual(await attached.history(timerId), await holder.history(timerId));
  }
  deepStrictEqual(await attached.list(), await holder.list());
  deepStrictEqual((await attached.search({})).items, (await holder.search({})).items);
  await close(attached, holder);
});

test("an instance started with attach: true runs its own callbacks", async () => {
  const { holder, attached } = await pair();
  const ran: string[] = [];
  const result = await attached.schedule("there", { every: "1h", payload: { n: 1 } }, ({ payload, runId }) => {
    ran.push(runId);
    return { n: payload.n + 1 };
  });
  assert.equal(result, { timerId: "there", action: "created" });
  const succeeded = next(holder, "RUN_SUCCEEDED");
  const { runId } = await holder.trigger("there");
  assert.equal((await succeeded).result, { n: 2 });
  assert.equal(ran, [runId]);
  await close(attached, holder);
});

test("an attached instance supports the same API as the leader", async () => {
  const { holder, attached } = await pair();
  await holder.schedule("mine", { every: "1h", payload: [1n, "x"] }, () => "done");
  const succeeded = next(attached, "RUN_SUCCEEDED");
  const { state } = await attached.trigger("mine");
  assert.is(state, "running");
  await succeeded;
  for (const id of ["mine", "none"]) assert.equal(await attached.status(id), await holder.status(id));
  assert.equal(await attached.list(), await holder.list());
  assert.equal(await attached.history("mine"), await holder.history("mine"));
  assert.equal(await attached.history("mine", { limit: 1, before: 1 }), []);
  assert.equal(await attached.nextRuns("mine", 3), await holder.nextRuns("mine", 3));
  await attached.schedule("stuck", { every: "1h", grace: 0 }, ({ signal }) => {
    return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  });
  const { runId } = await holder.trigger("stuck");
  const [run] = await attached.runs({ timerId: "stuck" });
  assert.equal([run?.runId, run?.timerId, run?.state, run?.attempt], [runId, "stuck", "running", 1]);
  assert.equal(await attached.runs({ timerId: "stuck" }), await holder.runs({ timerId: "stuck" }));
  const cancelled = next(holder, "RUN_CANCELLED");
  assert.equal(await attached.cancelRun(runId), { timerId: "stuck", runId, state: "stopping" });
  await cancelled;
  assert.equal(await attached.runs({ timerId: "stuck" }), []);
  assert.equal(await attached.cancel("stuck"), { timerId: "stuck", changed: true });
  assert.equal(await attached.pause("mine"), { timerId: "mine", changed: true });
  assert.is((await holder.status("mine"))?.state, "paused");
  assert.equal(await attached.resume("mine"), { timerId: "mine", changed: true });
  assert.equal(await attached.cancel("mine", { abort: true }), { timerId: "mine", changed: true });
  await attached.checkpoint();
  const figures = await attached.runtime();
  assert.equal({ ...figures, due: 0 }, { ...(await holder.runtime()), due: 0 });
  await close(attached, holder);
});

test("an attached instance returns the same errors as the leader", async () => {
  const { holder, attached } = await pair();
  const codes: string[] = [];
  for (const ask of [
    () => attached.schedule("x", { every: "-1s" }, () => undefined),
    () => attached.schedule("x", { cron: "99 * * * *" }, () => undefined),
    () => attached.schedule("x", { every: "1s" } as never),
    () => attached.trigger("none"),
    () => attached.history("none"),
    () => attached.history("none", { limit: 0 }),
    () => attached.nextRuns("none"),
    () => attached.cancelRun("run_0000000zzz"),
    () => attached.retry("none"),
    () => attached.runs({ timerId: "none" }),
  ] as (() => Promise<unknown>)[]) {
    codes.push(await ask().then(String, (error) => error.code));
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
    "KRON_RUN_NOT_FOUND",
    notFound,
    notFound,
  ]);
  await close(attached, holder);
});

test("after and enqueue() use the leader's clock, not the caller's", async () => {
  const dataDir = scratchDirectory();
  const holder = makeKron(dataDir);
  await holder.start();
  for (const aheadMs of [86_400_000, -86_400_000]) {
    const attached = new Kron({ dataDir, logger: quiet, clock: skewedClock(aheadMs) });
    await attached.start({ attach: true });
    const beforeMs = Date.now();
    await attached.schedule("later", { task: "mail", after: "1h" });
    const { timerId } = await attached.enqueue("mail");
    const dueMs = await Promise.all(["later", timerId].map(async (id) => (await holder.status(id))?.nextRunAtMs ?? 0));
    const hours = dueMs.map((ms) => Math.abs(Math.round((ms - beforeMs) / 3_600_000)));
    assert.equal(hours, [1, 0]);
    await attached.shutdown();
  }
  await holder.shutdown();
});

test("log lines, progress and events reach listeners on both sides", async () => {
  const { holder, attached } = await pair();
  const told: string[] = [];
  holder.on("log", ({ message }) => told.push(`holder ${message}`));
  attached.on("log", ({ message }) => told.push(`attached ${message}`));
  holder.on("progress", ({ fraction }) => told.push(`holder ${fraction}`));
  attached.on("progress", ({ fraction }) => told.push(`attached ${fraction}`));
  await attached.schedule("t", { every: "1h" }, ({ log, progress }) => {
    log.info("hello");
    progress(0.25);
  });
  const [one, other] = [next(holder, "RUN_SUCCEEDED"), next(attached, "RUN_SUCCEEDED")];
  await attached.trigger("t");
  await Promise.all([one, other]);
  assert.equal(told.sort(), ["attached 0.25", "attached hello", "holder 0.25", "holder hello"]);
  await close(attached, holder);
});

test("the leader retries and records a callback that throws in an attached app", async () => {
  const { holder, attached } = await pair();
  await attached.schedule("t", { every: "1h", retry: { maxAttempts: 2, base: "1ms" } }, ({ attempt }) => {
    throw Object.assign(new RangeError(`no ${attempt}`), { code: "E_NO" });
  });
  const dead = next(holder, "RUN_DEAD");
  await attached.trigger("t");
  const { error } = await dead;
  assert.equal([error?.name, error?.message, error?.code], ["RangeError", "no 2", "E_NO"]);
  assert.is((await attached.history("t"))[0]?.failures.length, 2);
  await close(attached, holder);
});

test("a run abandoned at shutdown is interrupted immediately and retried in another app", async () => {
  const { holder, attached, dataDir } = await pair();
  const options = { every: "1h", retry: { maxAttempts: 3, base: "1ms" } } as const;
  let aborted = false;
  const started = next(holder, "RUN_STARTED");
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
  await attached.trigger("t");
  await started;
  const lost = next(holder, "RUN_LOST");
  await assertRejects(
    attached.shutdown({ drain: 0 }).then(() => Promise.reject(new Error("in order"))),
    /in order/,
  );
  assert.ok(aborted, "the callback was aborted");
  // That callback stopped in time, so its run wasn't interrupted. The next app's callback ignores the abort.
  void lost.catch(() => undefined);
  const other = await attach(dataDir);
  const begun = next(holder, "RUN_STARTED");
  await other.schedule("t", options, () => new Promise(() => undefined));
  await other.trigger("t");
  await begun;
  const gone = next(holder, "RUN_LOST");
  const again = next(holder, "RUN_SUCCEEDED");
  await assertRejects(other.shutdown({ drain: 0 }), /t\/run_/);
  assert.equal([(await gone).error?.code, (await gone).ending], ["KRON_STOPPED", "given-up"]);
  const third = await attach(dataDir);
  await third.schedule("t", options, () => "at last");
  assert.is((await again).result, "at last");
  await close(third, holder);
});

test("an attached instance waits for its callbacks when it shuts down", async () => {
  const { holder, attached } = await pair();
  let finish: () => void = () => undefined;
  await attached.schedule(
    "t",
    { every: "1h" },
    () =>
      new Promise<void>((resolve) => {
        finish = resolve;
      }),
  );
  const started = next(holder, "RUN_STARTED");
  const succeeded = next(holder, "RUN_SUCCEEDED");
  await attached.trigger("t");
  await started;
  await until(() => String(finish).includes("native"), "the callback has started");
  const closed = attached.shutdown();
  setImmediate(finish);
  await closed;
  await succeeded;
  await close(holder);
});

test("reconnecting restores all callbacks, and calls made in the meantime wait for it", async () => {
  const { holder, attached, dataDir } = await pair();
  await attached.schedule("t", { every: "1h" }, () => "ran");
  await attached.schedule("gone", { every: "1h" }, () => "never");
  const warned = new Promise<string>((resolve) => attached.once("warning", ({ code }) => resolve(code)));
  await holder.shutdown();
  assert.is(await warned, "KRON_UNREACHABLE");
  const calls = Promise.all([attached.schedule("new", { every: "1h" }, () => "new"), attached.cancel("gone")]);
  assert.is(attached.state, "running");
  const again = makeKron(dataDir);
  await again.start();
  assert.equal(await calls, [
    { timerId: "new", action: "created" },
    { timerId: "gone", changed: true },
  ]);
  assert.is((await (await again.trigger("new")).finished()).result, "new");
  const succeeded = next(again, "RUN_SUCCEEDED");
  await until(async () => (await again.status("t"))?.state === "scheduled", "the timer is scheduled");
  await again.trigger("t");
  assert.is((await succeeded).result, "ran");
  await close(attached, again);
});

test("retries trigger() after a lost response, and creates only one run", async () => {
  const dataDir = scratchDirectory();
  const holder = makeKron(dataDir);
  await holder.start();
  await holder.schedule("t", { every: "1h" }, () => "ran");
  const cutter = await cutConnections(dataDir);
  const attached = await attach(dataDir);
  // The next thing the leader sends is the response.
  holder.once("run", () => cutter.cutOnce());
  const ended = next(holder, "RUN_SUCCEEDED");
  const { runId } = await attached.trigger("t");
  assert.is(cutter.cuts, 1);
  assert.is((await ended).runId, runId);
  assert.equal(
    (await holder.history("t")).map((row) => row.runId),
    [runId],
  );
  await close(attached, holder);
  cutter.close();
});

test("start() retries when the response to a queued change is lost", async () => {
  const dataDir = scratchDirectory();
  const holder = makeKron(dataDir);
  await holder.start();
  const cutter = await cutConnections(dataDir);
  const attached = makeKron(dataDir);
  await attached.schedule("t", { every: "1h" }, () => "ran");
  holder.once("timer", () => cutter.cutOnce());
  await attached.start({ attach: true });
  assert.is(cutter.cuts, 1);
  assert.is((await (await holder.trigger("t")).finished()).result, "ran");
  await close(attached, holder);
  cutter.close();
});

test("a retried start() doesn't run a job twice after cancelling and rescheduling it", async () => {
  const dataDir = scratchDirectory();
  const holder = makeKron(dataDir);
  holder.task("mail", () => "sent");
  await holder.start();
  await holder.schedule("t", { task: "mail", after: "1h" });
  const cutter = await cutConnections(dataDir);
  const attached = makeKron(dataDir);
  await attached.schedule("first", { every: "1h" }, () => "ran");
  await attached.cancel("t");
  await attached.schedule("t", { task: "mail", after: 0 });
  holder.on("timer", ({ type, timerId }) => {
    if (type === "TIMER_CREATED" && timerId === "t" && cutter.cuts === 0) cutter.cutOnce();
  });
  await attached.start({ attach: true });
  assert.is(cutter.cuts, 1);
  await holder.finished("t");
  assert.is((await holder.search({ outcome: "SUCCEEDED" })).items.length, 1);
  assert.is((await (await holder.trigger("first")).finished()).result, "ran");
  await close(attached, holder);
  cutter.close();
});

test("retries schedule() after a lost response, and creates only one run", async () => {
  const dataDir = scratchDirectory();
  const holder = makeKron(dataDir);
  holder.task("mail", () => "sent");
  await holder.start();
  const cutter = await cutConnections(dataDir);
  const attached = await attach(dataDir);
  holder.once("timer", () => cutter.cutOnce());
  await attached.schedule("t", { task: "mail", after: 0 });
  assert.is(cutter.cuts, 1);
  await holder.finished("t");
  assert.is((await holder.history("t")).length, 1);
  await close(attached, holder);
  cutter.close();
});

test("retries retry() after a lost response, and creates only one more run", async () => {
  const dataDir = scratchDirectory();
  const holder = makeKron(dataDir);
  await holder.start();
  let calls = 0;
  await holder.schedule("t", { every: "1h", retry: false }, () => {
    calls += 1;
    if (calls < 3) throw new Error("no");
  });
  const cutter = await cutConnections(dataDir);
  const attached = await attach(dataDir);
  const died = next(holder, "RUN_DEAD");
  await attached.trigger("t");
  await died;
  holder.once("run", () => cutter.cutOnce());
  const diedAgain = next(holder, "RUN_DEAD");
  const { runId, isNewRun } = await attached.retry("t");
  assert.equal([cutter.cuts, isNewRun], [1, true]);
  assert.is((await diedAgain).runId, runId);
  assert.is((await holder.history("t")).length, 2);
  assert.is(calls, 2);
  await close(attached, holder);
  cutter.close();
});

test("attach: true rejects with a hint if there is no leader", async () => {
  const kron = makeKron(scratchDirectory());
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
  const { holder, attached, dataDir } = await pair();
  await attached.shutdown();
  const standby = makeKron(dataDir);
  await standby.schedule("t", { every: "1h" }, () => "ran here");
  await assertRejects(standby.start(), /already in use by/);
  await standby.start({ attach: true });
  await holder.schedule("other", { every: "1h" }, () => "ran there");
  await holder.shutdown();
  await until(() => standby.status("t").catch(() => undefined), "the standby is the leader");
  const succeeded = next(standby, "RUN_SUCCEEDED");
  await standby.trigger("t");
  assert.is((await succeeded).result, "ran here");
  await assertRejects(makeKron(dataDir).start(), /already in use by/);
  await close(standby);
  const again = makeKron(dataDir);
  await again.start();
  await close(again);
});

test("finished() keeps waiting when its own process becomes the leader", async () => {
  const { holder, attached, dataDir } = await pair();
  await attached.shutdown();
  const standby = makeKron(dataDir);
  let end: (result: string) => void = () => undefined;
  const begun = new Promise<void>((begin) => {
    standby.task("wait", () => {
      begin();
      return new Promise((resolve) => {
        end = resolve;
      });
    });
  });
  await assertRejects(standby.start(), /already in use by/);
  await standby.start({ attach: true });
  const finished = (await standby.enqueue("wait")).finished();
  await begun;
  await holder.shutdown();
  await until(() => standby.list().catch(() => undefined), "the standby is the leader");
  end("here");
  assert.is((await finished).result, "here");
  await close(standby);
});

test("attach: true opens the directory itself if the leader has just exited", async () => {
  const { holder, attached, dataDir } = await pair();
  await attached.shutdown();
  const standby = makeKron(dataDir);
  await assertRejects(standby.start(), /already in use by/);
  await holder.shutdown();
  await standby.start({ attach: true });
  await assertRejects(makeKron(dataDir).start(), /already in use by/);
  await close(standby);
});

test("start() on a locked directory suggests attach: true", async () => {
  const { holder, attached, dataDir } = await pair();
  const error = await makeKron(dataDir)
    .start()
    .then(
      () => undefined,
      (reason: unknown) => reason,
    );
  assert.ok(isKronError(error, "KRON_DIR_LOCKED"));
  assert.match(error.hint ?? "", "attach: true");
  await close(attached, holder);
});

test.run();

function makeKron(dataDir: string): Kron {
  return new Kron({ dataDir, logger: quiet, snapshot: "file" });
}

async function attach(dataDir: string): Promise<Kron> {
  const attached = makeKron(dataDir);
  await attached.start({ attach: true });
  return attached;
}

async function pair(): Promise<{ holder: Kron; attached: Kron; dataDir: string }> {
  const dataDir = scratchDirectory();
  const holder = makeKron(dataDir);
  await holder.start();
  return { holder, attached: await attach(dataDir), dataDir };
}

/** Proxies the leader's socket. After `cutOnce`, it closes the connection instead of forwarding the leader's next message. */
async function cutConnections(dataDir: string) {
  const [path, behind] = ["kron.sock", "behind.sock"].map((name) => join(dataDir, name)) as [string, string];
  renameSync(path, behind);
  const cutter = {
    cuts: 0,
    isArmed: false,
    cutOnce(): void {
      cutter.isArmed = true;
    },
    close: () => void server.close(),
  };
  const server = createServer((client) => {
    const runtime = connect(behind);
    client.on("data", (bytes) => runtime.write(bytes)).on("error", () => undefined);
    client.on("close", () => runtime.destroy());
    runtime.on("error", () => undefined).on("close", () => client.destroy());
    runtime.on("data", (bytes) => {
      if (!cutter.isArmed) client.write(bytes);
      else {
        cutter.isArmed = false;
        cutter.cuts += 1;
        client.destroy();
      }
    });
  });
  await new Promise<void>((resolve) => server.listen(path, resolve));
  chmodSync(path, 0o600);
  return cutter;
}

async function close(...all: readonly Kron[]): Promise<void> {
  for (const kron of all) await kron.shutdown();
}

/** Resolves with the next run event of this type. */
function next(kron: Kron, type: RunEvent["type"]): Promise<RunEvent> {
  return new Promise((resolve) => {
    const listener = (event: RunEvent): void => {
      if (event.type !== type) return;
      kron.off("run", listener);
      resolve(event);
    };
    kron.on("run", listener);
  });
}

async function assertRejects(promise: Promise<unknown>, pattern: RegExp): Promise<void> {
  const error = await promise.then(
    () => undefined,
    (reason: unknown) => reason,
  );
  assert.match(String(error), pattern);
}
