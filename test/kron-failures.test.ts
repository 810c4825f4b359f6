import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../scripts/harness/deadline.ts";
import { quiet } from "../scripts/harness/quiet.ts";
import { nodeDisk } from "../src/disk/node-disk.ts";
import type { Disk } from "../src/ports.ts";
import type { KronError } from "../src/primitives/errors.ts";
import { yieldToEventLoop } from "../src/system/system.ts";
import { copyDirectory } from "./support/copy-directory.ts";
import { liveRuns, runIdOf } from "./support/inspect.ts";
import { codeOf, createKron, freshDirectory, nextRun, noop, removeDirectories } from "./support/runtimes.ts";
import { suite } from "./support/suite.ts";

const test = suite("Kron failure handling");

test.after(removeDirectories);

/** Wraps the real disk with faults that a test can switch on. */
function faultyDisk() {
  const faults = { isFull: false, isStalled: false, syncFails: false, closeFails: false, rejectedWrites: 0 };
  const disk: Disk = {
    ...nodeDisk,
    close(file) {
      nodeDisk.close(file);
      if (faults.closeFails) throw Object.assign(new Error("permission denied"), { code: "EACCES" });
    },
    write(file, from, position) {
      if (!faults.isFull) return nodeDisk.write(file, from, position);
      faults.rejectedWrites += 1;
      throw Object.assign(new Error("no space left"), { code: "ENOSPC" });
    },
    syncData(file, done) {
      if (faults.syncFails) setImmediate(() => done(new Error("input/output error")));
      else if (faults.isStalled) setTimeout(disk.syncData, 20, file, done);
      else nodeDisk.syncData(file, done);
    },
  };
  return { faults, disk };
}

test("a full disk rejects changes and holds run results until space is freed", async () => {
  const { faults, disk } = faultyDisk();
  const kron = createKron({ disk });
  await kron.start();
  let release = (): void => undefined;
  const call = () =>
    new Promise<void>((resolve) => {
      release = resolve;
    });
  await kron.schedule("t", { every: "1h" }, call);
  await kron.timers.trigger("t");
  faults.isFull = true;
  assert.is(await codeOf(() => kron.timers.pause("t")), "KRON_DISK_FULL");
  assert.is((await kron.runtime()).isWritable, false);
  const { rejectedWrites } = faults;
  release();
  const done = nextRun(kron, "RUN_SUCCEEDED");
  await until(() => faults.rejectedWrites > rejectedWrites, "the disk rejects the result");
  assert.is((await kron.status("t"))?.state, "running");
  faults.isFull = false;
  await done;
  assert.is((await kron.runtime()).isWritable, true);
  assert.is((await kron.timers.pause("t")).changed, true);
  await kron.shutdown();
});

test.slow("saveCursor() waits out a full disk, so even an at-most-once job survives", async () => {
  const { faults, disk } = faultyDisk();
  const kron = createKron({ disk });
  const task = kron.task("import", { retry: false }, async ({ saveCursor }) => {
    faults.isFull = true;
    await saveCursor(1);
  });
  kron.on("writable", () => {
    faults.isFull = false;
  });
  await kron.start();

  assert.is((await (await task.enqueue()).finished()).state, "completed");
  await kron.shutdown();
});

test.slow("a stalled disk holds changes until it recovers, and health blames it rather than a job", async () => {
  const { faults, disk } = faultyDisk();
  const kron = createKron({ disk });
  const events: boolean[] = [];
  kron.on("writable", (isWritable) => events.push(isWritable));
  const task = kron.task("quick", { expect: { within: "1s" } }, () => {
    faults.isStalled = events.length === 0;
  });
  await kron.start();

  const first = await task.enqueue();
  await until(() => events.length > 0, "the stall is noticed");
  const second = task.enqueue();
  const { issues } = await kron.health();
  assert.equal(issues.map((issue) => ("cause" in issue ? issue.cause : issue.kind)).sort(), ["disk", "disk-stalled"]);

  faults.isStalled = false;
  await Promise.all([first.result(), (await second).result()]);
  assert.equal(events, [false, true]);
  await kron.shutdown();
});

test("a failed shutdown releases the directory and rejects with a code and a hint", async () => {
  const { faults, disk } = faultyDisk();
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir, disk });
  await kron.start();
  await kron.schedule("t", { every: "1h" }, () => undefined);
  await kron.checkpoint();
  faults.closeFails = true;
  const error = await kron.shutdown().then(
    () => undefined,
    (reason: KronError) => reason,
  );
  assert.equal([error?.code, typeof error?.hint], ["KRON_DIR_UNUSABLE", "string"]);
  const next = createKron({ dataDir });
  await next.start();
  await next.shutdown();
});

test("doesn't reuse run IDs lost to everysec durability or removed by a repair", async () => {
  for (const durability of ["everysec", "always"] as const) {
    const [dataDir, after] = [freshDirectory(), freshDirectory()];
    const kron = createKron({ dataDir, durability });
    await kron.schedule("pay", { every: "1h", overlap: "allow" }, noop);
    await kron.start();
    await kron.checkpoint();
    // Simulate a power loss: everything after this copy is acknowledged but lost.
    copyDirectory(dataDir, after);
    if (durability === "always") writeFileSync(join(after, `kron.aof.torn-${Date.now() + 1}`), "");
    const lost = [];
    for (let i = 0; i < 5; i++) lost.push(runIdOf(await kron.timers.trigger("pay")));
    await kron.shutdown();
    const next = createKron({ dataDir: after });
    await next.schedule("pay", { every: "1h", overlap: "allow" }, noop);
    await next.start();
    const runId = runIdOf(await next.timers.trigger("pay"));
    assert.equal(
      lost.filter((lostId) => lostId >= runId),
      [],
    );
    await next.shutdown();
  }
});

test("a failed sync fails the runtime and emits an error, and the next start recovers", async () => {
  for (const hasListener of [true, false]) {
    const { faults, disk } = faultyDisk();
    const dataDir = freshDirectory();
    const logged: string[] = [];
    const kron = createKron({ dataDir, disk, logger: { ...quiet, error: (_fields, message) => logged.push(message) } });
    const codes: string[] = [];
    if (hasListener) kron.on("error", ({ code }) => codes.push(code));
    await kron.start();
    await kron.schedule("t", { every: "1h" }, noop);
    faults.syncFails = true;
    assert.is(await codeOf(() => kron.timers.pause("t")), "KRON_JOURNAL_FAILED");
    assert.is(kron.state, "failed");
    assert.is(await codeOf(() => kron.schedule("u", { every: "1h" }, noop)), "KRON_JOURNAL_FAILED");
    assert.equal([codes.length, logged.length], hasListener ? [1, 0] : [0, 1]);
    await kron.shutdown();
    const restarted = createKron({ dataDir });
    await restarted.start();
    assert.ok((await restarted.status("t")) !== undefined);
    await restarted.shutdown();
  }
});

test("start() can be retried after failing on a full disk", async () => {
  const { faults, disk } = faultyDisk();
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir, disk });
  await kron.schedule("t", { every: "1h" }, noop);
  faults.isFull = true;
  assert.is(await codeOf(() => kron.start()), "KRON_DISK_FULL");
  assert.equal([kron.state, (await kron.runtime()).timers], ["new", 1]);
  faults.isFull = false;
  await kron.start();
  assert.is((await kron.status("t"))?.state, "scheduled");
  faults.isFull = true;
  await kron.shutdown();
  const full = createKron({ dataDir, disk });
  await full.schedule("u", { every: "1h" }, noop);
  assert.is(await codeOf(() => full.start()), "KRON_DISK_FULL");
  faults.isFull = false;
  await full.start();
  assert.is((await full.list()).length, 2);
  await full.shutdown();
});

test("cancel() during start() cancels a timer that was scheduled earlier", async () => {
  const kron = createKron();
  await kron.schedule("t", { every: "1h" }, noop);
  await kron.schedule("u", { every: "1h" }, noop);
  const started = kron.start();
  assert.is((await kron.timers.cancel("u")).changed, true);
  await started;
  assert.equal(
    (await kron.list()).filter(({ state }) => state !== "cancelled").map(({ id }) => id),
    ["t"],
  );
  await kron.shutdown();
});

test("logs failed attempts whether or not there's a run listener", async () => {
  const logged: { fields: Record<string, unknown>; message: string }[] = [];
  let onWarning = noop;
  const warn = (fields: object, message: string): void => {
    logged.push({ fields: { ...fields }, message });
    onWarning();
  };
  const kron = createKron({ logger: { ...quiet, warn } });
  const fail = (): void => {
    throw new TypeError("no such card");
  };
  const warningLogged = new Promise<void>((resolve) => {
    onWarning = resolve;
  });
  await kron.schedule("charge", { after: 0, retry: false }, fail);
  await kron.start();
  await warningLogged;
  const [{ fields, message } = { fields: {}, message: "" }] = logged;
  assert.equal([fields.jobId, fields.attempt, message], ["charge", 1, "charge: attempt 1 of 1 failed, giving up"]);
  assert.match(String(fields.error), /^TypeError: no such card\n +at fail /);
  const dead = nextRun(kron, "RUN_DEAD");
  await kron.schedule("again", { after: 0, retry: false }, fail);
  await dead;
  assert.is(logged.length, 2);
  await kron.shutdown();
});

test("a throwing logger doesn't prevent committed changes from taking effect", async () => {
  const fault = (): never => {
    throw new Error("the destination is closed");
  };
  const kron = createKron({ logger: { debug: fault, info: fault, warn: fault, error: fault } });
  const ranTimerIds = new Set<string>();
  await kron.schedule("bad", { every: "1h", retry: false }, fault);
  await kron.schedule("good", { every: "1h" }, ({ timerId }) => void ranTimerIds.add(timerId));
  await kron.start();
  await Promise.all([kron.timers.trigger("bad"), kron.timers.trigger("good")]);
  while ((await liveRuns(kron)).length > 0) await yieldToEventLoop();
  assert.equal([...ranTimerIds], ["good"]);
  assert.is((await kron.timers.history("bad"))[0]?.outcome, "DEAD");
  await kron.shutdown();
});

test("changes requested before shutdown are applied, even if they're queued behind others", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  await kron.start();
  const changes = [
    kron.schedule("t", { every: "1h" }, noop),
    kron.schedule("t", { every: "2h" }, noop),
    kron.timers.pause("t"),
  ];
  await Promise.all([...changes, kron.shutdown()]);
  const restarted = createKron({ dataDir });
  await restarted.start();
  const timer = await restarted.status("t");
  assert.equal([timer?.state, timer?.options.every], ["paused", "2h"]);
  await restarted.shutdown();
});

test("a storage failure is logged under err, which pino serializes", async () => {
  const { faults, disk } = faultyDisk();
  const logged: { kind?: string; err?: unknown }[] = [];
  const kron = createKron({ disk, logger: { ...quiet, warn: (fields) => void logged.push(fields) } });
  await kron.start();
  faults.isFull = true;
  await codeOf(() => kron.schedule("t", { after: "1h" }, noop));
  await codeOf(() => kron.checkpoint());
  faults.isFull = false;
  await kron.shutdown();
  for (const kind of ["write-failed", "checkpoint-failed"])
    assert.instance(logged.find((fields) => fields.kind === kind)?.err, Error, kind);
});

test("with everysec, nothing runs until the runtime's start has been synced", async () => {
  let syncCount = 0;
  const syncData: Disk["syncData"] = (file, done) =>
    nodeDisk.syncData(file, (error) => {
      syncCount += 1;
      done(error);
    });
  const kron = createKron({ durability: "everysec", disk: { ...nodeDisk, syncData } });
  kron.task("count", () => syncCount);
  await kron.start();

  assert.is.not(await (await kron.enqueue("count")).result(), 0);
  await kron.shutdown();
});

test("a removed job's idempotency key isn't reused after loading a snapshot", async () => {
  const [dataDir, at] = [freshDirectory(), Date.now()];
  const keys = new Set<unknown>();
  const rounds = 3;

  for (let round = 0; round < rounds; round++) {
    const producer = createKron({ dataDir });
    await producer.start();
    await producer.enqueue("key", null, { id: "job", at });
    await producer.checkpoint();
    await producer.shutdown();

    const consumer = createKron({ dataDir });
    consumer.task("key", ({ idempotencyKey }) => idempotencyKey);
    await consumer.start();
    keys.add((await consumer.jobs.finished("job")).result);
    await consumer.jobs.remove("job");
    await consumer.checkpoint();
    await consumer.shutdown();
  }

  assert.is(keys.size, rounds);
});

test.run();
