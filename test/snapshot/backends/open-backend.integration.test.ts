/** Tests how a directory's snapshot backend is chosen, and migration between backends. */

import { deepEqual, ok, rejects, strictEqual, throws } from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import type { SnapshotBackend } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { openFileBackend } from "../../../src/snapshot/backends/file-backend.ts";
import { openLmdbBackend } from "../../../src/snapshot/backends/lmdb-backend.ts";
import { probeLmdb } from "../../../src/snapshot/backends/lmdb-write.ts";
import { type OpenBackendOptions, openSnapshotBackend } from "../../../src/snapshot/backends/open-backend.ts";
import { olderSnapshotPath, quarantine } from "../../../src/snapshot/backends/snapshot-files.ts";
import { systemClock } from "../../../src/system/system.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { bytesOf, pairsOf, put, testBackendContract, yieldToEventLoop } from "../backend-contract.ts";
import { createTempDirectory } from "../rigs.ts";

const test = suite("snapshot backend selection");
const clock = systemClock();
const hasCode = (code: string) => (error: unknown) => isKronError(error) && error.code === code;
const clockOnly = "const systemClock = () => ({ monotonicMs: () => performance.now() });";
const workingProbe = async (): Promise<undefined> => undefined;
const failingProbe = async (): Promise<string> => "no binary";

/** Reads the version that these tests store under the key "age". Higher is newer. */
function age(store: SnapshotBackend): number {
  return Number(Buffer.from(store.get(bytesOf("age")) ?? "0").toString());
}

function open(directory: string, options: Partial<OpenBackendOptions> = {}): Promise<SnapshotBackend> {
  return openSnapshotBackend(directory, {
    disk: nodeDisk,
    clock,
    preference: "auto",
    recency: age,
    maxPlainBytes: 0,
    ...options,
  });
}

async function inDirectory(body: (directory: string) => Promise<void>): Promise<void> {
  const { directory, dispose } = createTempDirectory();
  try {
    await body(directory);
  } finally {
    dispose();
  }
}

test("auto uses a plain file for a small snapshot and switches to LMDB as it grows", () =>
  inDirectory(async (directory) => {
    const store = await open(directory, { maxPlainBytes: 50_000 });
    await put(store, { a: "1" });
    deepEqual([store.kind, readdirSync(directory)], ["file", ["kron.snapshot.pages"]]);
    await put(store, { b: "x".repeat(60_000) });
    strictEqual(store.kind, "file");
    await put(store, { c: "3" });
    deepEqual([store.kind, readdirSync(directory)], ["lmdb", ["kron.snapshot"]]);
    strictEqual(pairsOf(store).length, 3);
    await store.close();
  }));

test("after a switch, the other backend's older generation is deleted once it has been replaced", () =>
  inDirectory(async (directory) => {
    const store = await open(directory, { maxPlainBytes: 50_000 });
    await put(store, { a: "x".repeat(60_000) });
    await store.copyTo(olderSnapshotPath(directory, "file"));

    await put(store, { b: "2" });
    await store.copyTo(join(directory, "copy"));
    deepEqual(readdirSync(directory), ["copy", "kron.snapshot", "kron.snapshot.pages.1"]);

    await store.copyTo(olderSnapshotPath(directory, "lmdb"));
    deepEqual(readdirSync(directory), ["copy", "kron.snapshot", "kron.snapshot.1"]);
    await store.close();
  }));

test("with maxPlainBytes: 0, auto picks LMDB but creates nothing until the first write", () =>
  inDirectory(async (directory) => {
    const store = await open(directory);
    deepEqual([store.kind, store.bytes, pairsOf(store), store.get(bytesOf("a"))], ["lmdb", 0, [], undefined]);
    deepEqual(readdirSync(directory), []);
    await rejects(store.copyTo(join(directory, "copy")), hasCode("KRON_SNAPSHOT_FAILED"));
    await put(store, { a: "1" });
    deepEqual(readdirSync(directory), ["kron.snapshot"]);
    await put(store, { b: "2" });
    await store.copyTo(join(directory, "copy"));
    ok(store.bytes > 0);
    await store.close();
    throws(() => store.get(bytesOf("a")), hasCode("KRON_STOPPED"));
    const reopened = await open(directory);
    strictEqual(pairsOf(reopened).length, 2);
    await reopened.close();
  }));

test("auto falls back to a plain file without LMDB and reports why", () =>
  inDirectory(async (directory) => {
    const reasons: string[] = [];
    const store = await open(directory, { probe: failingProbe, onPlainFile: (reason) => reasons.push(reason) });
    deepEqual(reasons, []);
    await put(store, { a: "1" });
    await put(store, { a: "2" });
    deepEqual(reasons, ["no binary"]);
    deepEqual([store.kind, readdirSync(directory)], ["file", ["kron.snapshot.pages"]]);
    await store.close();
  }));

test("never falls back from an explicitly requested backend", () =>
  inDirectory(async (directory) => {
    await rejects(open(directory, { preference: "lmdb", probe: failingProbe }), hasCode("KRON_SNAPSHOT_FAILED"));
    const file = await open(directory, { preference: "file", probe: failingProbe });
    strictEqual(file.kind, "file");
    await put(file, { a: "1" });
    await file.close();
    const lmdb = await open(directory, { preference: "lmdb" });
    strictEqual(lmdb.kind, "file");
    await lmdb.close();
  }));

for (const [from, to] of [
  ["lmdb", "file"],
  ["file", "lmdb"],
] as const) {
  test(`reads an existing ${from} snapshot and migrates it to ${to} on the first write`, () =>
    inDirectory(async (directory) => {
      const first = await open(directory, { preference: from });
      await put(first, Object.fromEntries(Array.from({ length: 900 }, (_, index) => [`k${index}`, "v".repeat(3000)])));
      await first.close();
      const second = await open(directory, { preference: to });
      strictEqual(second.kind, from);
      strictEqual(pairsOf(second).length, 900);
      await rejects(
        second.write(() => Promise.reject(new Error("callback failed"))),
        /callback failed/,
      );
      strictEqual(second.kind, from);
      await put(second, { k1: "changed", k2: undefined });
      strictEqual(second.kind, to);
      strictEqual(pairsOf(second).length, 899);
      deepEqual(readdirSync(directory), [to === "lmdb" ? "kron.snapshot" : "kron.snapshot.pages"]);
      await second.close();
      const third = await open(directory, { preference: to });
      strictEqual(Buffer.from(third.get(bytesOf("k1")) ?? []).toString(), "changed");
      await third.close();
    }));
}

test("uses the newer snapshot when both backends have one, and leaves a single file after the next write", async () => {
  for (const [lmdbAge, fileAge, preference] of [
    ["1", "2", "lmdb"],
    ["2", "1", "file"],
    ["2", "2", "lmdb"],
    ["1", "2", "file"],
  ] as const) {
    await inDirectory(async (directory) => {
      const lmdb = await openLmdbBackend(join(directory, "kron.snapshot"), { disk: nodeDisk });
      await put(lmdb, { age: lmdbAge, lmdb: "1", stale: "1" });
      await lmdb.close();
      const file = await openFileBackend(join(directory, "kron.snapshot.pages"), { disk: nodeDisk, clock });
      await put(file, { age: fileAge, file: "1" });
      await file.close();
      const store = await open(directory, { preference, probe: workingProbe });
      const newest = fileAge > lmdbAge ? "file" : "lmdb";
      strictEqual(age(store), 2);
      strictEqual(store.kind, newest);
      await put(store, { more: "1" });
      const keys = pairsOf(store).map(([key]) => key);
      deepEqual(keys, newest === "file" ? ["age", "file", "more"] : ["age", "lmdb", "more", "stale"]);
      deepEqual(readdirSync(directory), [preference === "lmdb" ? "kron.snapshot" : "kron.snapshot.pages"]);
      await store.close();
    });
  }
});

test("reports a damaged file's path, and opens once the file is quarantined", () =>
  inDirectory(async (directory) => {
    const path = join(directory, "kron.snapshot");
    const pages = join(directory, "kron.snapshot.pages");
    const file = await openFileBackend(pages, { disk: nodeDisk, clock });
    await put(file, { a: "1" });
    await file.close();
    for (const bad of [path, pages]) {
      if (bad === pages) await put(await openLmdbBackend(path, { disk: nodeDisk }), { b: "2" });
      writeFileSync(bad, "garbage");
      const error: unknown = await open(directory).catch((thrown: unknown) => thrown);
      ok(isKronError(error, "KRON_SNAPSHOT_CORRUPT"));
      strictEqual(error.details?.path, bad);
      strictEqual(quarantine(nodeDisk, bad, 5), `${bad}.damaged-5`);
      strictEqual(readFileSync(`${bad}.damaged-5`, "utf8"), "garbage");
      const store = await open(directory);
      strictEqual(pairsOf(store).length, 1);
      await store.close();
    }
    writeFileSync(path, "again");
    strictEqual(quarantine(nodeDisk, path, 5), `${path}.damaged-5-2`);
  }));

test("removes leftovers from interrupted writes", () =>
  inDirectory(async (directory) => {
    const leftovers = [
      "kron.snapshot.next",
      "kron.snapshot.next-lock",
      "kron.snapshot.1.next",
      "kron.snapshot.pages.next",
    ];
    for (const name of [...leftovers, "kron.snapshot.damaged-1"]) writeFileSync(join(directory, name), "x");
    await (await open(directory)).close();
    deepEqual(readdirSync(directory), ["kron.snapshot.damaged-1"]);
  }));

test("doesn't fall back when the LMDB probe fails on a full disk", () =>
  inDirectory(async (directory) => {
    let isFull = true;
    const disk = {
      ...nodeDisk,
      write: (...call: Parameters<typeof nodeDisk.write>): number => {
        if (isFull) throw Object.assign(new Error("full"), { code: "ENOSPC" });
        return nodeDisk.write(...call);
      },
    };
    const store = await open(directory, { disk });
    await rejects(put(store, { a: "1" }), hasCode("KRON_DISK_FULL"));
    isFull = false;
    await put(store, { a: "1" });
    strictEqual(store.kind, "lmdb");
    strictEqual(await probeLmdb(directory, nodeDisk), undefined, "the probe also works next to an existing file");
    await store.close();
  }));

test("reports why the LMDB probe process failed", () =>
  inDirectory(async (directory) => {
    const { execPath } = process;
    try {
      process.execPath = "/bin/false";
      strictEqual(await probeLmdb(directory, nodeDisk), "the probe process exited with 1");
      process.execPath = "/bin/true";
      strictEqual(await probeLmdb(directory, nodeDisk), "the probe process exited with no result");
    } finally {
      process.execPath = execPath;
    }
  }));

test("without the lmdb package, a new directory gets a plain file, and an LMDB file is rejected but left alone", () =>
  inDirectory(async (directory) => {
    const isolatedDirectory = join(directory, "elsewhere");
    cpSync(fileURLToPath(new URL("../../../src", import.meta.url)), join(isolatedDirectory, "src"), {
      recursive: true,
    });
    writeFileSync(join(isolatedDirectory, "package.json"), '{"type":"module"}');
    const script = `
      import { nodeDisk } from "./src/disk/node-disk.js";
      import { openSnapshotBackend } from "./src/snapshot/backends/open-backend.js";
      ${clockOnly}
      const options = { disk: nodeDisk, clock: systemClock(), preference: "auto", recency: () => 1, maxPlainBytes: 0 };
      try {
        const store = await openSnapshotBackend(process.argv[2], options);
        await store.write(async (batch) => batch.put(Buffer.from("b"), Buffer.from("2")));
        process.stdout.write(store.kind);
        await store.close();
      } catch (error) {
        process.stdout.write(error.code);
      }`;
    writeFileSync(join(isolatedDirectory, "main.js"), script);
    const run = (): string =>
      spawnSync(process.execPath, [join(isolatedDirectory, "main.js"), directory], { encoding: "utf8" }).stdout;
    strictEqual(run(), "file");
    const store = await open(directory);
    await put(store, { a: "1" });
    await store.close();
    const before = readFileSync(join(directory, "kron.snapshot"));
    strictEqual(run(), "KRON_SNAPSHOT_FAILED");
    deepEqual(readFileSync(join(directory, "kron.snapshot")), before);
  }));

test("close() aborts a migration in progress", () =>
  inDirectory(async (directory) => {
    const first = await open(directory, { preference: "file" });
    await put(first, { a: "1" });
    await first.close();
    const second = await open(directory, { preference: "lmdb" });
    const writing = second.write(async (batch) => {
      void second.close();
      await yieldToEventLoop();
      batch.put(bytesOf("b"), bytesOf("2"));
    });
    await rejects(writing, hasCode("KRON_STOPPED"));
    deepEqual(readdirSync(directory), ["kron.snapshot.pages"]);
  }));

test.run();

const contract = suite("snapshot backend selection, plain file on a simulated disk");
testBackendContract(contract, () => {
  const disk = new SimDisk();
  disk.createDirectory("/data");
  const path = "/data/kron.snapshot.pages";
  const options = { disk, clock, preference: "file", recency: age } as const;
  return {
    open: () => openSnapshotBackend("/data", options),
    openAt: (copyPath) => openFileBackend(copyPath, options),
    path: (name) => join("/data", name),
    readFile: () => disk.contents(path),
    writeFile: (bytes) => disk.put(path, bytes),
    dispose: () => undefined,
  };
});
contract.run();
