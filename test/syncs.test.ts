/**
 * Checks that each write reaches the operating system's sync before anything depends on it. A test that kills a process
 * can't tell, because the page cache survives, and `SimDisk` can't tell one directory's sync from another's.
 */

import { once } from "node:events";
import { appendFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import { equal } from "uvu/assert";
import { quiet } from "../scripts/harness/quiet.ts";
import { backUpDirectory, openBackup } from "../src/admin/backup.ts";
import { compactDirectory } from "../src/admin/journal-maintenance.ts";
import { repairDirectory } from "../src/admin/repair-directory.ts";
import { restoreDirectory } from "../src/admin/restore.ts";
import { nodeDisk } from "../src/disk/node-disk.ts";
import { directoryOrigin, markAsCopy } from "../src/host/storage/origin-file.ts";
import { ensureToken } from "../src/ipc/endpoint.ts";
import type { Disk } from "../src/ports.ts";
import { AuditWriter } from "../src/server/audit/audit-writer.ts";
import { openBackend } from "../src/snapshot/backends/open-backend.ts";
import { quarantine } from "../src/snapshot/backends/snapshot-files.ts";
import { systemClock } from "../src/system/system.ts";
import { entryOf, open, TestClock, type TestJournal, testRandom } from "./journal/harness.ts";
import { openNode } from "./journal/replica-harness.ts";
import { eventOf } from "./server/audit/audit-rig.ts";
import { assertSteps, traceFiles } from "./support/file-trace.ts";
import { createKron, freshDirectory, noop } from "./support/runtimes.ts";
import { diskError } from "./support/sim-disk.ts";
import { suite } from "./support/suite.ts";

const test = suite("syncs");
test.skipRest(process.platform === "win32" ? "Windows can't sync a directory" : undefined);

const progress = { begin: noop, add: noop };
let directory: string;

test.beforeEach(() => {
  directory = freshDirectory();
  mkdirSync(directory, { recursive: true, mode: 0o700 });
});

const trace = (work: (steps: string[]) => unknown) => traceFiles(directory, work);

function commit({ journal, sink }: TestJournal, number: number): Promise<void> {
  return new Promise((resolve) => {
    sink.onSettled = resolve;
    journal.propose(entryOf(number, 100));
  });
}

async function appendEntries(...numbers: number[]): Promise<void> {
  const opened = open(nodeDisk, { directory });
  for (const number of numbers) await commit(opened, number);
  await opened.journal.close();
}

/** Overwrites the payload of an entry that `commit` wrote. */
function damageEntry(number: number, segment = "kron.aof"): void {
  const path = join(directory, segment);
  const bytes = readFileSync(path);
  const offset = bytes.indexOf(Buffer.alloc(100, number));
  writeFileSync(path, bytes.fill(0xff, offset, offset + 100));
}

/** Leaves entries 1 and 2 in the journal, as if the process had died before it recorded their sync. */
async function leaveUnconfirmedEntries(): Promise<void> {
  await appendEntries();
  const marker = readFileSync(join(directory, "kron.sync"));
  await appendEntries(1, 2);
  writeFileSync(join(directory, "kron.sync"), marker);
}

async function recover(steps: string[]): Promise<void> {
  const { journal } = open(nodeDisk, { directory });
  steps.push("opened");
  await journal.close();
}

async function finishJob(dataDir = directory): Promise<void> {
  await using kron = createKron({ dataDir });
  const task = kron.task("mail", noop);
  await kron.start();
  await (await task.enqueue()).finished();
  await kron.checkpoint();
}

function openAuditLog(disk = nodeDisk): AuditWriter {
  const limits = { maxFileBytes: 2 ** 20, maxBytes: 2 ** 30 };
  return new AuditWriter({ ...limits, directory, disk, nodeId: "n1", clock: new TestClock(), logger: quiet });
}

test("a new journal is synced before its first entry is acknowledged", async () => {
  rmSync(directory, { recursive: true });
  const steps = await trace(async (steps) => {
    const opened = open(nodeDisk, { directory });
    await commit(opened, 1);
    steps.push("acknowledged");
    await opened.journal.close();
  });

  assertSteps(steps, "sync ..", "acknowledged");
  assertSteps(steps, "write kron.sync.new", "sync kron.sync.new", "rename kron.sync", "sync .", "rename kron.aof");
  assertSteps(steps, "sync kron.aof.next", "rename kron.aof", "sync .", "acknowledged");
  assertSteps(steps, "write kron.aof", "sync kron.aof", "acknowledged", "sync kron.sync");
});

test("recovery syncs what it finds before it counts that as durable", async () => {
  await leaveUnconfirmedEntries();

  assertSteps(await trace(recover), "sync .", "sync kron.aof", "write kron.sync", "sync kron.sync", "opened");
});

test("recovery saves a torn tail before it truncates and seals the segment", async () => {
  await leaveUnconfirmedEntries();
  damageEntry(2);
  const steps = await trace(recover);

  assertSteps(steps, "write *torn*", "sync *torn*", "sync .", "truncate kron.aof");
  assertSteps(steps, "truncate kron.aof", "sync kron.aof", "rename kron.aof.*", "sync .", "rename kron.aof");
});

test("a repair syncs each step before the next", async () => {
  await appendEntries(1, 2, 3);
  damageEntry(2);
  const steps = await trace(() => repairDirectory(directory, true));

  assertSteps(steps, "sync .", "write *torn*", "truncate kron.aof", "sync kron.aof", "rename kron.sync");
});

test("a repair durably sets later segments aside before it truncates the damaged one", async () => {
  await appendEntries(...Array.from({ length: 60 }, (_, at) => at + 1));
  const [first = ""] = readdirSync(directory)
    .filter((name) => /^kron\.aof\.\d/.test(name))
    .sort();
  damageEntry(2, first);
  const steps = await trace(() => repairDirectory(directory, true));

  assertSteps(steps, "rename *torn*", "sync .", "write *torn*", `truncate ${first}`);
});

test("a failed write is durably undone before it's rejected", async () => {
  const disk = { ...nodeDisk };
  const steps = await trace(async (steps) => {
    const { journal, sink } = open(disk, { directory });
    disk.write = failWrite;
    await new Promise((resolve) => {
      sink.rejected = () => resolve(steps.push("rejected"));
      journal.propose(entryOf(1));
    });

    disk.write = nodeDisk.write;
    await journal.close();
  });

  assertSteps(steps, "truncate kron.aof", "sync kron.aof", "rejected");
});

test("a vote is synced before it's sent", async () => {
  const steps = await trace(async (steps) => {
    const { journal } = await openNode(nodeDisk, { directory });
    await new Promise<void>((done) => journal.write({ term: 5, vote: 2, commit: 0 }, [], done));
    steps.push("sent");
    await journal.close();
  });

  assertSteps(steps, "write kron.vote", "sync kron.vote", "sent");
});

test("the history is synced before the snapshot that counts on it", async () => {
  const steps = await trace(() => finishJob());
  const beforeSnapshot = steps.slice(0, steps.indexOf("rename kron.snapshot.pages") + 1);

  assertSteps(beforeSnapshot, "write history/*", "sync history/*", "sync history", "sync .");
});

test("a compaction syncs the history that it rebuilds", async () => {
  await finishJob();
  rmSync(join(directory, "history"), { recursive: true });
  const steps = await trace((steps) =>
    compactDirectory({ dataDir: directory, progress, onNotice: noop, onHistoryRestored: () => steps.push("reported") }),
  );

  assertSteps(steps, "write history/*", "sync history/*", "reported");
});

for (const kind of ["file", "lmdb"] as const) {
  test(`a snapshot is synced before it's renamed, and its name afterward (${kind})`, async () => {
    const steps = await trace(async () => {
      const backend = await openBackend(join(directory, "state"), kind, { disk: nodeDisk, clock: systemClock() });
      await backend.write(async (batch) => batch.put(Buffer.from("key"), Buffer.from("value")));
      await backend.copyTo(join(directory, "copy"));
      await backend.close();
      quarantine(nodeDisk, join(directory, "copy"), 0);
    });

    assertSteps(steps, "sync state.next", "rename state", "sync .", "rename copy");
    assertSteps(steps, "sync copy.next", "rename copy", "sync .", "rename copy.damaged-*", "sync .");
  });
}

test("LMDB is told to sync an update before its commit returns", async () => {
  // LMDB syncs in native code, so all we can see is how it's opened.
  const lmdbPath = createRequire(import.meta.url).resolve("lmdb");
  const threadUrl = new URL("../src/snapshot/backends/lmdb-thread.js", import.meta.url);
  const code = `const open = (options) => require("node:worker_threads").parentPort.postMessage(options);
    require.cache[${JSON.stringify(lmdbPath)}] = { loaded: true, exports: { open } };
    import(${JSON.stringify(threadUrl)});`;
  const workerData = { path: join(directory, "state"), chunks: [], gate: new Int32Array(new SharedArrayBuffer(4)) };
  writeFileSync(workerData.path, "");

  const [{ noSync, overlappingSync }] = await once(new Worker(code, { eval: true, workerData }), "message");
  equal({ noSync, overlappingSync }, { noSync: false, overlappingSync: false });
});

test("a backup and its restore are synced before they take their names", async () => {
  const [dataDir, path] = [join(directory, "data"), join(directory, "backup")];
  await finishJob(dataDir);

  const written = await trace(() => backUpDirectory(dataDir, path, { progress, withUncommitted: false }));
  assertSteps(written, "sync backup.unfinished*", "rename backup", "sync .");

  const backup = await openBackup(path, progress);
  const restored = await trace(() => restoreDirectory(backup, join(directory, "copy"), progress));
  await backup.close();
  assertSteps(restored, "sync */history/*", "remove */unfinished", "sync *copy*", "rename copy", "sync .");
});

test("a directory's origin and token are synced", async () => {
  assertSteps(await trace(() => markAsCopy(directory)), "sync kron.origin");
  assertSteps(await trace(() => directoryOrigin(directory, () => false).claim()), "sync kron.origin");
  assertSteps(await trace(() => ensureToken(directory, testRandom())), "sync kron.token.next", "rename kron.token");
});

test("the audit log syncs its records, its repairs, and its failure marker", async () => {
  const recordEvent = (disk: Disk) => async (steps: string[]) => {
    const log = openAuditLog(disk);
    steps.push("opened");
    log.record(eventOf(null));
    await log.flushed();
    steps.push("flushed");
    await log.close();
  };

  assertSteps(await trace(recordEvent(nodeDisk)), "sync .", "write *.jsonl", "sync *.jsonl", "flushed");

  appendFileSync(join(directory, "kron.audit.jsonl"), '{"torn');
  assertSteps(await trace(recordEvent(nodeDisk)), "truncate *.jsonl", "sync *.jsonl", "opened");

  assertSteps(await trace(recordEvent({ ...nodeDisk, write: failWrite })), "opened", "sync .", "flushed");
});

function failWrite(): never {
  throw diskError("ENOSPC");
}

test.run();
