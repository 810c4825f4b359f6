/** `kron.backup` writes a data directory that starts as it is, or nothing. */

import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is, match, ok } from "uvu/assert";
import { acquireLock } from "../../src/disk/lock.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { deploy, skipReasonOf } from "../support/modes.ts";
import { assertRejects, codeOf, createKron, freshDirectory, noop, readStored } from "../support/runtimes.ts";
import type { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("kron.backup", 120_000);

const later = { after: "1d" };

async function startKron(dataDir = freshDirectory()): Promise<Kron> {
  const kron = createKron({ dataDir });
  await kron.start();
  await kron.enqueue("mail", 1, later);
  return kron;
}

function countJobs(dataDir: string): Promise<number> {
  return readStored(dataDir, (copy) => copy.jobs.count({ task: "mail" }));
}

for (const mode of ["embedded", "attached", "supervised", "server"] as const) {
  test(`${mode}: the copy has the history and every earlier change, even one that wasn't awaited`, async () => {
    const { kron, close } = await deploy(mode);
    const path = join(scratchDirectory(), "nightly", "kron");
    try {
      await (await kron.task("double", ({ payload }) => 2 * Number(payload)).enqueue(21, { id: "done" })).finished();
      await kron.checkpoint();
      await Promise.all([kron.enqueue("mail", "x".repeat(100_000), { id: "waiting", ...later }), kron.backup(path)]);
    } finally {
      await close();
    }

    equal(readdirSync(join(path, "..")), ["kron"]);
    is((await kronAsync(["doctor", "--data-dir", path])).exitCode, 0);
    const [done, waiting] = await readStored(path, ({ jobs }) => Promise.all([jobs.get("done"), jobs.get("waiting")]));
    equal([done?.result, waiting?.payload], [42, "x".repeat(100_000)]);
  });
}

test("it works during writes and checkpoints, and the copy doesn't run the original's commands", async () => {
  await using kron = await startKron();
  await kron.schedule("payroll", { every: "1h", command: [process.execPath, "--version"] });
  const path = join(scratchDirectory(), "kron");

  let isDone = false;
  const backup = kron.backup(path).finally(() => {
    isDone = true;
  });
  for (let count = 1; !isDone; count++) {
    await kron.enqueue("other", count, later);
    if (count % 200 === 0) await kron.checkpoint();
  }
  await backup;

  is(await countJobs(path), 1);
  is(await readStored(path, async ({ timers }) => (await timers.get("payroll"))?.state), "paused");
});

test("it never replaces anything, and only one of two backups to one path succeeds", async () => {
  await using kron = await startKron();
  const root = scratchDirectory();
  const [path, file, empty] = [join(root, "kron"), join(root, "file"), join(root, "empty")];

  const codes = await Promise.all([codeOf(kron.backup(path)), codeOf(kron.backup(path))]);
  equal(codes.sort(), ["KRON_BACKUP_FAILED", "none"]);

  await kron.enqueue("mail", 2, later);
  writeFileSync(file, "mine");
  for (const taken of [path, file, join(file, "kron")]) await assertRejects(kron.backup(taken), "KRON_BACKUP_FAILED");
  mkdirSync(empty);
  await kron.backup(empty);

  equal([await countJobs(path), await countJobs(empty), readFileSync(file, "utf8")], [1, 2, "mine"]);
  equal(readdirSync(root).sort(), ["empty", "file", "kron"]);
});

test("it rejects a bad path, one inside the data directory, and a call before the start", async () => {
  const [dataDir, link] = [freshDirectory(), join(scratchDirectory(), "link")];
  await assertRejects(createKron().backup(link), "KRON_NOT_STARTED");

  await using kron = await startKron(dataDir);
  symlinkSync(dataDir, link);
  for (const path of ["", 7, undefined, "s3://bucket/kron", dataDir, join(dataDir, "a", "b"), join(link, "a")])
    await assertRejects(kron.backup(path as string), "KRON_OPTION_INVALID");
  ok(!existsSync(join(dataDir, "a")));
});

test("it leaves nothing behind if the history is missing", async () => {
  const dataDir = freshDirectory();
  await using kron = await startKron(dataDir);
  await (await kron.task("quick", noop).enqueue()).finished();
  await kron.checkpoint();
  rmSync(join(dataDir, "history"), { recursive: true });

  const root = scratchDirectory();
  const { hint } = await assertRejects(kron.backup(join(root, "kron")), "KRON_BACKUP_FAILED");
  match(hint ?? "", "kron backup --accept-loss");
  equal(readdirSync(root), []);
});

test("it removes what a killed backup left behind, but not the files of one in progress", async () => {
  await using kron = await startKron();
  const root = scratchDirectory();
  for (const name of [".kron-backup-killed", ".kron-backup-running"]) {
    mkdirSync(join(root, name), { mode: 0o700 });
    writeFileSync(join(root, name, "backup"), "");
  }

  const lock = acquireLock(join(root, ".kron-backup-running"));
  await kron.backup(join(root, "kron")).finally(() => lock.release());
  equal(readdirSync(root).sort(), [".kron-backup-running", "kron"]);
});

for (const mode of ["cluster follower", "postgres leader"] as const) {
  test.skipRest(skipReasonOf(mode));

  test(`${mode}: it says to use the command`, async () => {
    const { kron, close } = await deploy(mode);
    const root = scratchDirectory();
    const { hint } = await assertRejects(kron.backup(join(root, "kron")), "KRON_OPTION_INVALID").finally(close);
    match(hint ?? "", "`kron backup ");
    equal(readdirSync(root), []);
  });
}

test.run();
