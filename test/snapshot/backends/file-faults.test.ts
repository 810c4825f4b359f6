/** Tests the file backend against a failure in each disk call, power loss at each point, and damage to each byte. */

import { deepEqual, ok, rejects, strictEqual, throws } from "node:assert/strict";
import { createHash } from "node:crypto";
import type { SnapshotBackend } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { openFileBackend } from "../../../src/snapshot/backends/file-backend.ts";
import { footerBytes, hashBytes, packFooter, packHeader } from "../../../src/snapshot/backends/pages-file.ts";
import { PagesIndex } from "../../../src/snapshot/backends/pages-index.ts";
import { systemClock } from "../../../src/system/system.ts";
import { diskError, SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { bytesOf, pairsOf, put } from "../backend-contract.ts";
import { seededRoll } from "../damage.ts";

function packEntry(key: string, location: { position: number; bytes: number }): Buffer {
  const index = new PagesIndex();
  index.add(bytesOf(key), location);
  return index.bytesOf(0);
}

const test = suite("file backend faults");
const clock = systemClock();
const path = "/data/kron.snapshot.pages";
const hasCode = (code: string) => (error: unknown) => isKronError(error) && error.code === code;

function createDisk(): SimDisk {
  const disk = new SimDisk();
  disk.createDirectory("/data");
  return disk;
}

function open(disk: SimDisk): Promise<SnapshotBackend> {
  return openFileBackend(path, { disk, clock });
}

/** Returns a disk with the initial state already synced. */
async function createWrittenDisk(): Promise<SimDisk> {
  const disk = createDisk();
  const store = await open(disk);
  await put(store, { a: "old", b: "old".repeat(500), c: "old" });
  await store.close();
  return disk.copy();
}

const older = { a: "old", b: "old".repeat(500), c: "old" };
const newer = { a: "new", b: "old".repeat(500), d: "new".repeat(400) };

async function change(store: SnapshotBackend): Promise<void> {
  await put(store, { a: "new", c: undefined, d: "new".repeat(400) });
}

function contentOf(store: SnapshotBackend): Record<string, string> {
  return Object.fromEntries(pairsOf(store));
}

test("a failure in any disk call leaves the write atomic, and the next write succeeds", async () => {
  const initial = await createWrittenDisk();
  for (const code of ["EIO", "ENOSPC"]) {
    for (let call = 1; ; call += 1) {
      const disk = initial.copy();
      const store = await open(disk);
      const openFiles = disk.openCount;
      disk.failAt = { call: disk.calls + call, code };
      const before = disk.calls;
      let error: unknown;
      await change(store).catch((thrown: unknown) => {
        error = thrown;
      });
      const isPastLastCall = disk.calls - before < call;
      disk.failAt = undefined;
      if (error === undefined) deepEqual(contentOf(store), newer, `call ${call}`);
      else {
        // A write also reads the old file, and EIO from a read counts as corruption.
        const expected =
          code === "EIO"
            ? ["KRON_SNAPSHOT_FAILED", "KRON_SNAPSHOT_CORRUPT"]
            : ["KRON_DISK_FULL", "KRON_SNAPSHOT_FAILED"];
        ok(isKronError(error) && expected.includes(error.code), `call ${call}: ${error}`);
        deepEqual(contentOf(store), older, `call ${call}`);
        ok(!disk.paths().some((name) => name.endsWith(".next")) || disk.trace.at(-1) === "exists");
        await change(store);
        deepEqual(contentOf(store), newer);
      }
      // On the simulated disk, a failed close leaves the file open.
      const failed = disk.trace[before + call - 1];
      if (failed !== "close") strictEqual(disk.openCount, openFiles, `call ${call}: a file was left open by ${failed}`);
      await store.close();
      deepEqual(contentOf(await open(disk)), newer);
      if (isPastLastCall) break;
    }
  }
});

test("power loss at any point leaves either the old file or the new one", async () => {
  const initial = await createWrittenDisk();
  const roll = seededRoll(Number(process.env.KRON_SEED ?? 3));
  const seen = new Set<string>();
  for (let call = 1; ; call += 1) {
    const disk = initial.copy();
    const store = await open(disk);
    const crashed: SimDisk[] = [];
    const start = disk.calls;
    disk.failIf = () => {
      if (disk.calls === start + call && crashed.length === 0) {
        for (const fate of ["new", "old", "garbage", "mixed"] as const) {
          for (const names of ["all", "none", "some"] as const) {
            crashed.push(
              disk.crash({
                sector: () => (fate === "mixed" ? ((["new", "old", "garbage"] as const)[roll(3)] ?? "old") : fate),
                size: () => (roll(2) === 0 ? "new" : "old"),
                names: (count) => (names === "all" ? count : names === "none" ? 0 : roll(count + 1)),
              }),
            );
          }
        }
      }
      return undefined;
    };
    await change(store);
    disk.failIf = undefined;
    await store.close();
    for (const after of crashed) {
      const content = JSON.stringify(contentOf(await open(after)));
      ok(content === JSON.stringify(older) || content === JSON.stringify(newer), `call ${call}: ${content}`);
      seen.add(content);
    }
    if (disk.calls - start < call) break;
  }
  strictEqual(seen.size, 2);
  const disk = initial.copy();
  const store = await open(disk);
  await change(store);
  const after = disk.crash({ sector: () => "old", size: () => "old", names: () => 0 });
  deepEqual(contentOf(await open(after)), newer, "an acknowledged write survives");
});

test("detects a flipped, missing, or extra byte on open", async () => {
  const initial = await createWrittenDisk();
  const bytes = initial.contents(path);
  for (let offset = 0; offset < bytes.length; offset += 1) {
    const damaged = Buffer.from(bytes);
    damaged[offset] = (damaged[offset] ?? 0) ^ (1 << (offset % 8));
    initial.put(path, damaged);
    await rejects(open(initial), hasCode("KRON_SNAPSHOT_CORRUPT"));
  }
  for (const malformed of [
    Buffer.alloc(0),
    bytes.subarray(0, 63),
    bytes.subarray(0, -1),
    Buffer.concat([bytes, bytes]),
  ]) {
    initial.put(path, malformed);
    await rejects(open(initial), hasCode("KRON_SNAPSHOT_CORRUPT"));
  }
  strictEqual(initial.openCount, 0);
});

/** Concatenates `parts` and appends a valid SHA-256. */
function fileOf(...parts: readonly Uint8Array[]): Buffer {
  const bytes = Buffer.concat(parts);
  return Buffer.concat([bytes, createHash("sha256").update(bytes).digest()]);
}

test("rejects a newer version, and treats a malformed file with a valid hash as corrupt", async () => {
  const disk = createDisk();
  const newerHeader = packHeader();
  newerHeader[8] = 2;
  disk.put(path, fileOf(newerHeader, packFooter(16, 0)));
  await rejects(open(disk), hasCode("KRON_DATA_VERSION"));
  disk.put(path, Buffer.concat([newerHeader, packFooter(16, 0), Buffer.alloc(32)]));
  await rejects(openFileBackend(path, { disk, clock }), hasCode("KRON_SNAPSHOT_CORRUPT"));
  const entry = packEntry("a", { position: 16, bytes: 8 });
  for (const bad of [
    fileOf(Buffer.alloc(16), packFooter(16, 0)),
    fileOf(packHeader(), packFooter(15, 0)),
    fileOf(packHeader(), packFooter(17, 0)),
    fileOf(packHeader(), packFooter(2 ** 53, 0)),
    fileOf(packHeader(), Buffer.alloc(8), entry, packFooter(24, 0)),
    fileOf(packHeader(), Buffer.alloc(8), entry, packFooter(24, 2)),
  ]) {
    disk.put(path, bad);
    await rejects(open(disk), hasCode("KRON_SNAPSHOT_CORRUPT"));
  }
  disk.put(path, fileOf(packHeader(), packFooter(16, 0)));
  deepEqual(contentOf(await open(disk)), {});
  const unpack = (...entries: Uint8Array[]): unknown =>
    PagesIndex.parse(Buffer.concat(entries), entries.length, { from: 16, to: 24 });
  strictEqual(unpack(packEntry("", { position: 16, bytes: 8 })), "invalid entry size");
  strictEqual(unpack(packEntry("k".repeat(65), { position: 16, bytes: 8 })), "invalid entry size");
  strictEqual(unpack(entry, entry), "keys out of order");
  strictEqual(unpack(packEntry("a", { position: 15, bytes: 8 })), "value out of bounds");
  strictEqual(unpack(packEntry("a", { position: 16, bytes: 7 })), "value out of bounds");
  strictEqual(unpack(packEntry("a", { position: 17, bytes: 8 })), "value out of bounds");
  strictEqual(unpack(packEntry("a", { position: 2 ** 53, bytes: 8 })), "value out of bounds");
});

test("isolates a value that's corrupted after opening, and refuses to copy it", async () => {
  const disk = await createWrittenDisk();
  const store = await open(disk);
  const bytes = disk.contents(path);
  const offset = bytes.indexOf("oldoldold") + 4;
  const handle = disk.openWrite(path, { create: false });
  disk.write(handle, Uint8Array.of(1), offset);
  disk.close(handle);
  throws(() => store.get(bytesOf("b")), hasCode("KRON_SNAPSHOT_CORRUPT"));
  throws(() => contentOf(store), hasCode("KRON_SNAPSHOT_CORRUPT"));
  strictEqual(Buffer.from(store.get(bytesOf("a")) ?? []).toString(), "old");
  await rejects(store.copyTo("/data/copy"), hasCode("KRON_SNAPSHOT_CORRUPT"));
  deepEqual(disk.paths(), [path]);
  await put(store, { a: "new" });
  throws(() => store.get(bytesOf("b")), hasCode("KRON_SNAPSHOT_CORRUPT"));
  await store.close();
});

test("closes the file to replace it if the OS requires that, and reopens it if the rename still fails", async () => {
  const disk = await createWrittenDisk();
  const store = await open(disk);
  let failuresLeft = 1;
  disk.failIf = (call) => {
    if (call !== "rename" || failuresLeft === 0) return undefined;
    failuresLeft -= 1;
    return "EPERM";
  };
  await change(store);
  deepEqual(contentOf(store), newer);
  for (const code of ["EPERM", "EACCES", "EBUSY"]) {
    disk.failIf = (call) => (call === "rename" ? code : undefined);
    await rejects(put(store, { a: "never" }), hasCode("KRON_SNAPSHOT_FAILED"));
    disk.failIf = undefined;
    deepEqual(contentOf(store), newer);
  }
  await store.close();
  strictEqual(disk.openCount, 0);
});

test("stays usable if the directory sync fails after the old file was closed and replaced", async () => {
  const disk = await createWrittenDisk();
  const store = await open(disk);
  const renameErrors = ["EPERM"];
  disk.failIf = (call) => (call === "rename" ? renameErrors.pop() : call === "syncDirectory" ? "EIO" : undefined);
  await rejects(change(store), hasCode("KRON_SNAPSHOT_FAILED"));
  disk.failIf = undefined;
  await change(store);
  deepEqual(contentOf(store), newer);
  await store.close();
  strictEqual(disk.openCount, 0);
});

test("rejects a write even if its callback swallows a disk error", async () => {
  const disk = await createWrittenDisk();
  const store = await open(disk);
  const big = new Uint8Array(300_000);
  const writing = store.write(async (batch) => {
    disk.failAt = { call: disk.calls + 2, code: "ENOSPC" };
    throws(() => batch.put(bytesOf("big"), big), hasCode("KRON_DISK_FULL"));
    batch.put(bytesOf("small"), bytesOf("1"));
  });
  await rejects(writing, hasCode("KRON_DISK_FULL"));
  deepEqual(contentOf(store), older);
  await store.close();
});

test("copyTo() leaves no temporary file when any disk call fails", async () => {
  const initial = await createWrittenDisk();
  for (let call = 1; ; call += 1) {
    const disk = initial.copy();
    const store = await open(disk);
    const before = disk.calls;
    disk.failAt = { call: before + call, code: "ENOSPC" };
    const error = await store.copyTo("/data/copy").then(
      () => undefined,
      (thrown: unknown) => thrown,
    );
    if (error !== undefined) ok(isKronError(error), `call ${call}`);
    disk.failAt = undefined;
    ok(!disk.paths().includes("/data/copy.next"), `call ${call}`);
    strictEqual(disk.openCount, 1, `call ${call}`);
    await store.close();
    if (disk.calls - before < call) break;
  }
});

test("preserves the cause of an unrecognized disk error", async () => {
  const disk = createDisk();
  disk.failIf = (call) => (call === "openWrite" ? "EROFS" : undefined);
  const store = await open(disk);
  const error: unknown = await put(store, { a: "1" }).catch((thrown: unknown) => thrown);
  ok(isKronError(error, "KRON_SNAPSHOT_FAILED"));
  strictEqual((error.cause as NodeJS.ErrnoException).code, diskError("EROFS").code);
  strictEqual(footerBytes - hashBytes, 16);
});

test.run();
