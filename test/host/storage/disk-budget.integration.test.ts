import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { cpSync, readdirSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../../src/client.ts";
import { parseKronOptions } from "../../../src/config/kron-options.ts";
import { createBacklogLimits } from "../../../src/host/backlog-limits.ts";
import { DiskBudget } from "../../../src/host/storage/disk-budget.ts";
import type { KronOptions, RunContext } from "../../../src/index.ts";
import { adminToken, ServerRig } from "../../client/server-rig.ts";
import { Kron } from "../../support/shipped.ts";
import { emptyDisk, fillDisk, mountDisk } from "../../support/small-disk.ts";
import { suite } from "../../support/suite.ts";

const test = suite("disk budget", 120_000);
const disk = mountDisk(256) ?? "";
test.skipRest(disk === "" ? "mounting a small disk requires root" : undefined);

const mebibyte = 2 ** 20;

/** Takes the rest of the disk, as another program would. */
function leaveFree(bytes: number): void {
  const { bavail, bsize } = statfsSync(disk);
  writeFileSync(join(disk, "other"), Buffer.alloc(bavail * bsize - bytes));
}

function resize(size: string): void {
  execFileSync("mount", ["-o", `remount,size=${size}`, disk]);
}

test.afterEach(() => {
  for (const name of readdirSync(disk)) rmSync(join(disk, name), { recursive: true });
  resize("256m");
});

test("with default options, runs more jobs than fit in the space that other programs leave", async () => {
  leaveFree(48 * mebibyte);

  const notices: unknown[] = [];
  const logger = { ...quiet, warn: (fields: object) => void notices.push(fields) };
  const jobs = Array.from({ length: 5 }, () => ({ task: "upload", payload: randomBytes(200_000) }));
  for (let start = 0; start < 2; start++) {
    const kron = new Kron({ dataDir: join(disk, "app", "data"), logger });
    kron.task("upload", () => undefined);
    await kron.start();
    try {
      for (let batch = 0; batch < 30; batch++) {
        for (const job of await kron.enqueueMany(jobs)) await job.finished();
        assert.deepEqual(notices, []);
      }
    } finally {
      await kron.shutdown();
    }
  }
});

test("keeps to a budget that shrinks after the start", async () => {
  resize("16g");
  const notices: object[] = [];
  const logger = { ...quiet, warn: (fields: object) => void notices.push(fields) };
  const jobs = Array.from({ length: 5 }, () => ({ task: "upload", payload: randomBytes(200_000) }));
  const kron = new Kron({ dataDir: join(disk, "data"), logger });
  kron.task("upload", () => undefined);
  await kron.start();

  try {
    resize("48m");
    const limitBytes = async () => Number(/limit_bytes\{resource="disk"\} (.*)/.exec(await kron.metrics())?.[1]);
    await until(async () => (await limitBytes()) < 4.8 * mebibyte, "the disk is measured again");

    for (let batch = 0; batch < 50; batch++) {
      for (const job of await kron.enqueueMany(jobs)) await job.finished();
      assert.deepEqual(notices, []);
    }
  } finally {
    await kron.shutdown();
  }
});

test("keeps its dead jobs when another program takes most of the disk", async () => {
  const options = { dataDir: join(disk, "data"), logger: quiet };
  const first = new Kron(options);
  first.task("upload", { retry: false }, () => Promise.reject(new Error("Refused")));
  await first.start();
  for (let n = 0; n < 16; n++)
    await (await first.enqueue("upload", randomBytes(mebibyte), { id: `job-${n}` })).finished();
  await first.shutdown();

  leaveFree(16 * mebibyte);
  const second = new Kron(options);
  await second.start();
  await second.shutdown();

  rmSync(join(disk, "other"));
  const third = new Kron(options);
  await third.start();
  try {
    assert.strictEqual((await third.jobs.get("job-0"))?.state, "dead");
  } finally {
    await third.shutdown();
  }
});

/** Replaces one job's payload `count` times at once, which grows the journal but not the backlog. */
function mergeRequests(kron: Kron, count: number): Promise<string[]> {
  const merge = () => kron.enqueue("index", randomBytes(200_000), { id: "doc", unique: "waiting" });
  return Promise.all(
    Array.from({ length: count }, () =>
      merge().then(
        () => "accepted",
        ({ code }) => code,
      ),
    ),
  );
}

test("merged requests can't take the room that a checkpoint needs", async () => {
  resize("48m");
  const kron = new Kron({ dataDir: join(disk, "data"), logger: quiet });
  await kron.start();
  try {
    for (let n = 0; n < 12; n++) await kron.enqueue("upload", randomBytes(200_000));
    assert.deepEqual(new Set(await mergeRequests(kron, 250)), new Set(["accepted", "KRON_BACKLOG_FULL"]));

    await kron.checkpoint();
    await until(async () => (await mergeRequests(kron, 1))[0] === "accepted", "the journal has room");
  } finally {
    await kron.shutdown();
  }
});

test("starting compacts a journal that has outgrown its share, in case the process is short-lived", async () => {
  resize("16g");
  const [original, dataDir] = [join(disk, "original"), join(disk, "data")];
  const options = { dataDir: original, logger: quiet, segmentSize: "1MB", ipc: false };
  const first = new Kron(options);
  await first.start();
  for (let n = 0; n < 12; n++) await mergeRequests(first, 5);
  cpSync(original, dataDir, { recursive: true });
  await first.shutdown();
  rmSync(original, { recursive: true });

  resize("48m");
  const second = new Kron({ dataDir, logger: quiet });
  await second.start();
  const { bavail, bsize } = statfsSync(disk);
  await second.shutdown();
  assert.ok(bavail * bsize > 40 * mebibyte);
});

test("a full disk doesn't lift the backlog's limit", () => {
  resize("16m");
  fillDisk(disk);
  assert.strictEqual(new DiskBudget(disk, parseKronOptions({})).backlogBytes, 0);
});

test("running payloads get a share of the budget", () => {
  const limits = createBacklogLimits(new DiskBudget(disk, parseKronOptions({})), Number.POSITIVE_INFINITY);
  assert.strictEqual(Math.round(Number(limits.runningPayloadBytes) / mebibyte), 4);
});

test("twice the backlog fits only while snapshots will stay plain files", () => {
  const gainOf = (options: KronOptions, isLogShared = false): number =>
    Math.round(
      new DiskBudget(disk, parseKronOptions(options), { isLogShared }).backlogBytes /
        new DiskBudget(disk, parseKronOptions({ snapshot: "lmdb" })).backlogBytes,
    );
  const edge = { profile: "edge" } as const;
  assert.deepEqual([gainOf({}), gainOf(edge), gainOf(edge, true)], [2, 2, 1]);

  resize("64m");
  assert.deepEqual([gainOf({}), gainOf(edge)], [1, 1]);

  resize("1g");
  assert.deepEqual([gainOf({}), gainOf(edge), gainOf({ snapshot: "file" }), gainOf(edge, true)], [1, 2, 2, 1]);

  resize("256m");
  for (const name of ["kron.snapshot", "kron.snapshot.1"]) {
    writeFileSync(join(disk, name), "");
    assert.strictEqual(gainOf(edge), 1);
    rmSync(join(disk, name));
  }
});

test("the journal gets no more room when the budget becomes too small for a dense backlog", () => {
  const measureWith = (freeMebibytes: number) => {
    rmSync(join(disk, "other"), { force: true });
    leaveFree(freeMebibytes * mebibyte);
    const { backlogBytes, journalBytes } = new DiskBudget(disk, parseKronOptions({}));
    return { backlogBytes, journalBytes };
  };

  const before = measureWith(130);
  const after = measureWith(126);

  assert.ok(after.backlogBytes < before.backlogBytes / 2);
  assert.ok(after.journalBytes <= before.journalBytes);
});

test("the edge profile moves an LMDB snapshot to a plain file, with its jobs", async () => {
  const dataDir = join(disk, "data");
  for (const [earlierCount, options] of (
    [{ snapshot: "lmdb" }, { profile: "edge" }, { profile: "edge" }] as const
  ).entries()) {
    resize("2g");
    const kron = new Kron({ ...options, dataDir, logger: quiet });
    await kron.start();
    try {
      assert.strictEqual((await kron.jobs.list()).items.length, earlierCount);
      await kron.enqueue("upload", randomBytes(2_000));
      await kron.checkpoint();
    } finally {
      await kron.shutdown();
    }
    assert.strictEqual(readdirSync(dataDir).includes("kron.snapshot"), "snapshot" in options);
  }
});

test("a refusal counts the backlog and its limit in the jobs' own bytes", async () => {
  resize("48m");
  const kron = new Kron({ dataDir: join(disk, "data"), logger: quiet });
  await kron.start();
  try {
    const enqueue = () => kron.enqueue("upload", randomBytes(2 * mebibyte));
    await enqueue();
    const { usedBytes, requestedBytes, limitBytes } = await enqueue().catch((error) => error.details);
    assert.deepEqual(
      [usedBytes, requestedBytes, limitBytes].map((bytes) => Math.round(bytes / mebibyte)),
      [2, 2, 3],
    );
  } finally {
    await kron.shutdown();
  }
});

const errorPage = "<p>The service is down for maintenance.</p>".repeat(90);

/** Starts an app on a 16 MiB disk, with one task. `notices` gets the storage's warnings. */
async function startSmallApp(maxAttempts: number, handler: (context: RunContext) => unknown) {
  resize("16m");
  const notices: object[] = [];
  const warn = (fields: object) => {
    if ("kind" in fields && /-failed|low-disk/.test(String(fields.kind))) notices.push(fields);
  };
  const kron = new Kron({ dataDir: join(disk, "data"), concurrency: 20, logger: { ...quiet, warn } });
  const upload = kron.task("upload", { retry: { maxAttempts, base: "1h" } }, handler);
  await kron.start();

  const enqueue = (length: number) => upload.enqueueMany(Array.from({ length }, (_, n) => ({ payload: n })));
  return { kron, upload, notices, enqueue };
}

function failWithPage(): never {
  throw new Error(errorPage);
}

for (const ending of ["drained", "cleared"]) {
  test(`failing jobs can be ${ending}, even after a restart on a full disk`, async () => {
    const first = await startSmallApp(100, failWithPage);
    const last = (await first.enqueue(4_000)).at(-1)?.id ?? "";
    const isHeld = async (kron: Kron) => /disk space/.test((await kron.jobs.get(last))?.delayedBy ?? "");
    try {
      await until(() => isHeld(first.kron), "jobs are held back");
      assert.ok((await first.kron.health()).issues.some((issue) => "resource" in issue && issue.resource === "disk"));
    } finally {
      await first.kron.shutdown();
    }
    assert.deepEqual(first.notices, []);

    fillDisk(disk);
    let isDown = true;
    const { kron, upload } = await startSmallApp(100, () => isDown && failWithPage());
    try {
      await until(() => isHeld(kron), "jobs are still held back");
      emptyDisk(disk);
      isDown = false;

      if (ending === "cleared") {
        // Clearing makes room as it goes, which would let the held jobs start.
        await upload.queue.pause();
        await upload.queue.clear();
      } else await upload.jobs.promoteMany({ state: "retrying" });
      const state = ending === "cleared" ? "cancelled" : "completed";
      await until(async () => (await kron.jobs.get(last))?.state === state, "the last job has finished");
      await kron.checkpoint();
    } finally {
      await kron.shutdown();
    }
  });
}

test("dead jobs' errors don't fill the disk, even when they're all retried", async () => {
  const { kron, upload, notices, enqueue } = await startSmallApp(1, failWithPage);
  try {
    const last = (await enqueue(1_500)).at(-1);
    await until(async () => notices.length > 0 || (await kron.jobs.get(last?.id ?? ""))?.state === "dead", "they die");
    await kron.checkpoint();

    await upload.queue.pause();
    await upload.jobs.retryMany({ state: "dead" });
    await kron.checkpoint();
    assert.deepEqual(notices, []);
  } finally {
    await kron.shutdown();
  }
});

test("cursors can't be saved faster than checkpoints free the journal", async () => {
  const { kron, notices, enqueue } = await startSmallApp(3, async ({ saveCursor }) => {
    for (let page = 0; page < 30; page++) await saveCursor(randomBytes(50_000));
  });
  try {
    const jobs = await enqueue(20);
    for (const { id } of jobs)
      await until(async () => notices.length > 0 || (await kron.jobs.get(id))?.state === "completed", "it completes");
    assert.deepEqual(notices, []);
  } finally {
    await kron.shutdown();
  }
});

for (const mode of ["an attached app", "an HTTP worker"]) {
  test(`a cursor that doesn't fit snoozes its job in ${mode}, without using an attempt`, async () => {
    resize("16m");
    const server = new ServerRig(disk);
    await server.start();
    using client = new Client(server.address, { token: adminToken });

    const jobs = Array.from({ length: 40 }, () => ({ task: "upload" }));
    const options = { concurrency: jobs.length, logger: quiet };
    const app =
      mode === "an attached app"
        ? new Kron({ ...options, dataDir: join(server.directory, "data") })
        : new Worker(server.address, { ...options, token: adminToken });

    let running: Promise<void> | undefined;
    let canFinish = false;
    const upload = async ({ attempt, saveCursor }: RunContext) => {
      if (!canFinish) await saveCursor(randomBytes(60_000));
      await until(() => canFinish, "the job can finish");
      return attempt;
    };

    try {
      if (app instanceof Kron) {
        app.task("upload", upload);
        await app.start({ attach: true });
      } else running = app.task("upload", upload).run();
      await client.enqueueMany(jobs);
      const findSnoozed = async () => (await client.jobs.list({ state: "scheduled" })).items[0];
      await until(async () => (await findSnoozed()) !== undefined, "a job is snoozed");

      const id = (await findSnoozed())?.id ?? "";
      canFinish = true;
      await client.jobs.promote(id);
      await client.jobs.finished(id);
      assert.strictEqual((await client.jobs.get(id))?.result, 1);
    } finally {
      canFinish = true;
      await app.shutdown();
      await running;
      await server.dispose();
    }
  });
}

test.run();
