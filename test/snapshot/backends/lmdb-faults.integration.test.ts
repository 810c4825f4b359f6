/** Tests the LMDB backend with full or failing disks, damaged values, and concurrent readers. */

import { deepEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, statfsSync, statSync, writeFileSync } from "node:fs";
import { constants } from "node:os";
import { dirname, join } from "node:path";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import type { Disk, SnapshotBackend } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { openLmdbBackend } from "../../../src/snapshot/backends/lmdb-backend.ts";
import { isDiskError, lmdbWriteError } from "../../../src/snapshot/errors.ts";
import { emptyDisk, fillDisk, mountDisk } from "../../support/small-disk.ts";
import { suite } from "../../support/suite.ts";
import { pairsOf, put } from "../backend-contract.ts";
import { createTempDirectory, lmdbRig } from "../rigs.ts";

const test = suite("lmdb faults");
const hasCode = (code: string) => (error: unknown) => isKronError(error) && error.code === code;

function open(path: string, disk: Disk = nodeDisk): Promise<SnapshotBackend> {
  return openLmdbBackend(path, { disk });
}

test("creates private files and leaves no temporary ones", async () => {
  const { directory, dispose } = createTempDirectory();
  const path = join(directory, "kron.snapshot");
  const store = await open(path);
  await put(store, { a: "1" });
  await put(store, { b: "2" });
  await store.copyTo(`${path}.1`);
  deepEqual(readdirSync(directory).sort(), ["kron.snapshot", "kron.snapshot.1"]);
  strictEqual(statSync(path).mode & 0o777, 0o600);
  strictEqual(statSync(`${path}.1`).mode & 0o777, 0o600);
  await store.close();
  dispose();
});

test("detects a damaged key or value on open and when copying", async () => {
  const rig = lmdbRig();
  const store = await rig.open();
  await put(store, { big: "value ".repeat(2000), small: "needle", special: "x".repeat(5000) });
  const intact = rig.readFile();
  for (const text of ["needle", "value value", "special"]) {
    const damaged = Buffer.from(intact);
    const at = damaged.lastIndexOf(text) + 3;
    damaged[at] = (damaged[at] ?? 0) ^ 1;
    rig.writeFile(damaged);
    await rejects(rig.open(), hasCode("KRON_SNAPSHOT_CORRUPT"));
    await rejects(store.copyTo(rig.path("copy")), hasCode("KRON_SNAPSHOT_CORRUPT"));
    deepEqual([readdirSync(rig.path("")), rig.readFile()], [["kron.snapshot"], damaged]);
  }
  await store.close();
  rig.dispose();
});

test("treats a verifier failure as corruption only if it crashed after opening the file", async () => {
  const rig = lmdbRig();
  const store = await rig.open();
  await put(store, { a: "1" });
  await store.close();
  const opened = `echo '{"kind":"opened"}'`;
  const { execPath } = process;
  process.execPath = rig.path("node");
  try {
    await rejects(rig.open(), hasCode("KRON_SNAPSHOT_FAILED"), "the verifier can't be spawned");
    for (const [script, code] of [
      ["exit 0", "KRON_SNAPSHOT_FAILED"],
      ["exit 1", "KRON_SNAPSHOT_FAILED"],
      ["kill -SEGV $$", "KRON_SNAPSHOT_FAILED"],
      [`${opened}; kill -KILL $$`, "KRON_SNAPSHOT_FAILED"],
      [`${opened}; kill -SEGV $$`, "KRON_SNAPSHOT_CORRUPT"],
    ] as const) {
      writeFileSync(process.execPath, `#!/bin/sh\nulimit -c 0\n${script}\n`, { mode: 0o700 });
      await rejects(rig.open(), hasCode(code), script);
    }
  } finally {
    process.execPath = execPath;
  }
  rig.dispose();
});

test("rejects empty, truncated, garbage, and wrong-version files", async () => {
  const rig = lmdbRig();
  const store = await rig.open();
  await put(store, { a: "1" });
  await store.close();
  const intact = rig.readFile();
  const version = Buffer.from(intact);
  version.writeUInt32LE(1, 28);
  for (const bytes of [
    Buffer.alloc(0),
    intact.subarray(0, 100),
    intact.subarray(0, 4096),
    intact.subarray(0, 8192),
    Buffer.alloc(8192, 7),
    Buffer.alloc(8192),
    version,
  ]) {
    rig.writeFile(bytes);
    await rejects(async () => pairsOf(await rig.open()), hasCode("KRON_SNAPSHOT_CORRUPT"));
  }
  rig.dispose();
});

test("a read-only backend sees a stable state and writes nothing to the directory", async () => {
  const { directory, dispose } = createTempDirectory();
  const path = join(directory, "kron.snapshot");
  const writer = await open(path);
  await put(writer, { a: "1".repeat(5000), b: "2" });
  const original = pairsOf(writer);
  const { mtimeMs } = statSync(directory);
  const reader = await openLmdbBackend(path, { disk: nodeDisk, readOnly: true });
  strictEqual(statSync(directory).mtimeMs, mtimeMs);
  for (let round = 0; round < 4; round += 1) {
    await put(writer, { a: `${round}`.repeat(6000), c: `${round}` });
    deepEqual(pairsOf(reader), original);
  }
  await rejects(put(reader, { a: "no" }), hasCode("KRON_SNAPSHOT_FAILED"));
  await rejects(reader.copyTo(`${path}.1`), hasCode("KRON_SNAPSHOT_FAILED"));
  deepEqual(readdirSync(directory), ["kron.snapshot"]);
  await reader.close();
  await writer.close();
  dispose();
});

test("a reader copies the file again if a commit overlapped its copy", async () => {
  const rig = lmdbRig();
  const writer = await rig.open();
  await put(writer, { a: "1" });
  const first = rig.readFile();
  await put(writer, { a: "2" });
  const second = rig.readFile();
  await writer.close();
  // Simulate a copy that races with commits: an old header, and pages that have since been reused.
  rig.writeFile(first.fill(7, 8192));
  let opens = 0;
  const openRead = (path: string): number => {
    opens += 1;
    if (opens === 2) rig.writeFile(second);
    return nodeDisk.openRead(path);
  };
  const reader = await openLmdbBackend(rig.path("kron.snapshot"), { disk: { ...nodeDisk, openRead }, readOnly: true });
  deepEqual(pairsOf(reader), [["a", "2"]]);
  await reader.close();
  rig.dispose();
});

test("a failed LMDB write changes nothing, and the next one succeeds", async () => {
  const { directory, dispose } = createTempDirectory();
  const path = join(directory, "kron.snapshot");
  let isLockHidden = false;
  const disk: Disk = { ...nodeDisk, exists: (at) => !(isLockHidden && at.endsWith("-lock")) && nodeDisk.exists(at) };
  const store = await open(path, disk);
  // Put a directory where LMDB expects its lock file.
  const obstacles = [`${path}.next-lock`, `${path}-lock`];
  for (const obstacle of obstacles) {
    mkdirSync(obstacle);
    isLockHidden = true;
    await rejects(put(store, { a: "2", b: "2" }), hasCode("KRON_SNAPSHOT_FAILED"));
    isLockHidden = false;
    spawnSync("rmdir", [obstacle]);
    const state = pairsOf(store);
    await put(store, { a: "1" });
    deepEqual(state, obstacle === obstacles[0] ? [] : [["a", "1"]]);
  }
  deepEqual(pairsOf(store), [["a", "1"]]);
  deepEqual(readdirSync(directory), ["kron.snapshot"]);
  await store.close();
  dispose();
});

test("a failed copy leaves no files behind", async () => {
  const { directory, dispose } = createTempDirectory();
  const path = join(directory, "kron.snapshot");
  const store = await open(path);
  await put(store, { a: "1" });
  await rejects(store.copyTo(join(directory, "missing", "copy")), hasCode("KRON_SNAPSHOT_FAILED"));
  mkdirSync(join(directory, "taken"));
  await rejects(store.copyTo(join(directory, "taken")), hasCode("KRON_SNAPSHOT_FAILED"));
  deepEqual(readdirSync(directory).sort(), ["kron.snapshot", "taken"]);
  await store.close();
  dispose();
});

test("treats EIO, but not other read errors, as corruption", async () => {
  const rig = lmdbRig();
  const store = await rig.open();
  await put(store, { a: "1" });
  await store.close();
  const path = rig.path("kron.snapshot");
  for (const [code, expected] of [
    ["EIO", "KRON_SNAPSHOT_CORRUPT"],
    ["EACCES", "KRON_SNAPSHOT_FAILED"],
  ] as const) {
    const fail = (): never => {
      throw Object.assign(new Error(code), { code });
    };
    await rejects(open(path, { ...nodeDisk, openRead: fail }), hasCode(expected));
    await rejects(open(path, { ...nodeDisk, read: fail }), hasCode(expected));
  }
  rig.dispose();
});

test("maps LMDB errors to KRON_DISK_FULL or KRON_SNAPSHOT_FAILED", () => {
  const { ENOSPC, EDQUOT, EIO, EINVAL } = constants.errno;
  const path = join(temporary, "kron.snapshot");
  const kronCodeFor = (code: number | undefined): string =>
    lmdbWriteError(path, { kind: "failed", message: "m", code }).code;
  deepEqual([ENOSPC, EDQUOT, -30792].map(kronCodeFor), Array(3).fill("KRON_DISK_FULL"));
  deepEqual([EIO, EINVAL, -30781, undefined].map(kronCodeFor), Array(4).fill("KRON_SNAPSHOT_FAILED"));
  const missing = { kind: "unavailable", reason: "no binary" } as const;
  strictEqual(lmdbWriteError(path, missing).code, "KRON_SNAPSHOT_FAILED");
  const isDiskErrorCode = (code: number): boolean => isDiskError({ kind: "failed", message: "m", code });
  deepEqual([ENOSPC, EDQUOT, EIO, EINVAL].map(isDiskErrorCode), [true, true, true, false]);
  strictEqual(isDiskError(missing), false);
});

const temporary = dirname(process.execPath);
const smallDisk = mountDisk(3);
const largerDisk = mountDisk(32);
test.skipRest(smallDisk === undefined ? "mounting a file system requires root" : undefined);

test("rejects writes on a full disk, keeps serving reads, and recovers when space frees up", async () => {
  const disk = smallDisk ?? "";
  const path = join(disk, "kron.snapshot");
  const writeTooMuch = (store: SnapshotBackend): Promise<void> =>
    put(store, Object.fromEntries(Array.from({ length: 2000 }, (_, index) => [`k${index}`, "x".repeat(3000)])));
  const store = await open(path);
  await rejects(writeTooMuch(store), hasCode("KRON_DISK_FULL"));
  deepEqual(readdirSync(disk), []);
  await put(store, { a: "1", b: "y".repeat(100_000) });
  for (let round = 0; round < 3; round += 1) {
    await rejects(writeTooMuch(store), hasCode("KRON_DISK_FULL"));
    deepEqual(pairsOf(store, "a", "b"), [["a", "1"]]);
    ok(statfsSync(disk).bavail > 600, "the failed write's space is freed");
  }
  await put(store, { c: "3" });
  await store.copyTo(`${path}.1`);
  fillDisk(disk);
  await rejects(put(store, { d: "z".repeat(50_000) }), hasCode("KRON_DISK_FULL"));
  await rejects(store.copyTo(`${path}.1`), hasCode("KRON_DISK_FULL"));
  const reopened = await open(path);
  deepEqual(pairsOf(reopened, "c", "e"), [["c", "3"]]);
  await reopened.close();
  emptyDisk(disk);
  await put(store, { d: "4" });
  await store.close();
  const recovered = await open(path);
  strictEqual(pairsOf(recovered).length, 4);
  await recovered.close();
  strictEqual(readFileSync(`${path}.1`).subarray(24, 28).toString("hex"), "dec0efbe");
});

// Before 3.5.9, lmdb described the failed write in a 100-byte buffer, which large offsets and sizes overflow.
test("survives large writes that fail at the end of a large file", async () => {
  const disk = largerDisk ?? "";
  const megabytes = (prefix: string, length: number) =>
    Object.fromEntries(Array.from({ length }, (_, index) => [`${prefix}${index}`, "x".repeat(1 << 20)]));
  const store = await open(join(disk, "kron.snapshot"));
  await put(store, megabytes("old", 12));

  // Leave room for the lock file, and nothing else.
  for (let round = 0; round < 10; round += 1) {
    writeFileSync(join(disk, "room"), Buffer.alloc(16_384));
    fillDisk(disk);
    rmSync(join(disk, "room"));
    await rejects(put(store, megabytes("new", 3)), hasCode("KRON_DISK_FULL"));
    emptyDisk(disk);
    await put(store, { round: `${round}` });
  }

  strictEqual(pairsOf(store).length, 13);
  await store.close();
});

test.run();
