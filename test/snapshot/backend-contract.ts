/** Contract tests that every snapshot backend must pass. */

import { deepEqual, ok, rejects, strictEqual, throws } from "node:assert/strict";
import type { SnapshotBackend, SnapshotBatch } from "../../src/ports.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import type { Suite } from "../support/suite.ts";

/** A fixture for one kind of backend, in its own directory. */
export interface BackendRig {
  /** Opens the backend at the fixture's main path. */
  open(): Promise<SnapshotBackend>;
  /** Opens a copy at `path`. */
  openAt(path: string): Promise<SnapshotBackend>;
  /** Returns the path of a sibling file. */
  path(name: string): string;
  /** Reads the backend's raw file. */
  readFile(): Buffer;
  writeFile(bytes: Uint8Array): void;
  /** Removes the directory. */
  dispose(): void;
}

/** Encodes a string as Latin-1. */
export function bytesOf(text: string): Uint8Array {
  return Buffer.from(text, "latin1");
}

/** Returns the key-value pairs from `from` up to, but not including, `to`, as strings. */
export function pairsOf(store: SnapshotBackend, from = "\x00", to = "\xff"): [string, string][] {
  const pairs: [string, string][] = [];
  store.visit({ from: bytesOf(from), to: bytesOf(to) }, (key, value) => {
    pairs.push([Buffer.from(key).toString("latin1"), Buffer.from(value).toString("latin1")]);
    return true;
  });
  return pairs;
}

/** Writes `pairs` in one batch. An undefined value removes the key. */
export function put(store: SnapshotBackend, pairs: Readonly<Record<string, string | undefined>>): Promise<void> {
  return store.write(async (batch) => {
    for (const [key, value] of Object.entries(pairs)) {
      if (value === undefined) batch.remove(bytesOf(key));
      else batch.put(bytesOf(key), bytesOf(value));
    }
  });
}

/** Waits for the next event loop iteration. */
export function yieldToEventLoop(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

const hasCode = (code: string) => (error: unknown) => isKronError(error) && error.code === code;

/** Registers the contract tests on a suite. */
export function testBackendContract(test: Suite, createRig: () => BackendRig): void {
  const add = (name: string, body: (store: SnapshotBackend, rig: BackendRig) => Promise<void>): void => {
    test(name, async () => {
      const rig = createRig();
      const store = await rig.open();
      try {
        await body(store, rig);
      } finally {
        await store.close();
        rig.dispose();
      }
    });
  };
  addReads(add);
  addOwnership(add);
  addWrites(add);
  addLongWrites(add);
  addFiles(add);
  addLargeContents(add);
}

type AddTest = (name: string, body: (store: SnapshotBackend, rig: BackendRig) => Promise<void>) => void;

function addReads(add: AddTest): void {
  add("starts out empty", async (store) => {
    strictEqual(store.bytes, 0);
    strictEqual(store.get(bytesOf("a")), undefined);
    deepEqual(pairsOf(store), []);
  });

  add("get() and visit() return what was written, including empty and binary values", async (store) => {
    const all = Buffer.from(Array.from({ length: 256 }, (_, index) => index)).toString("latin1");
    await put(store, { b: "two", a: "", ab: all, "a\x00": "zero", "\xff\xff": "last" });
    deepEqual(
      ["a", "a\x00", "ab", "b", "\xff\xff", "c", "aa"].map((key) => store.get(bytesOf(key))?.length),
      [0, 4, 256, 3, 4, undefined, undefined],
    );
    deepEqual(pairsOf(store), [
      ["a", ""],
      ["a\x00", "zero"],
      ["ab", all],
      ["b", "two"],
    ]);
    ok(store.bytes > 0);
  });

  add("visit() honors both bounds and can stop early", async (store) => {
    await put(store, Object.fromEntries(Array.from("bdfhj", (key) => [key, key])));
    const keys = (from: string, to: string): string =>
      pairsOf(store, from, to)
        .map(([key]) => key)
        .join("");
    deepEqual([keys("a", "z"), keys("b", "j"), keys("c", "i"), keys("bb", "jj")], ["bdfhj", "bdfh", "dfh", "dfhj"]);
    deepEqual([keys("z", "a"), keys("d", "d"), keys("e", "f"), keys("k", "z"), keys("a", "b")], ["", "", "", "", ""]);
    const seen: string[] = [];
    store.visit({ from: bytesOf("a"), to: bytesOf("z") }, (key) => {
      seen.push(String.fromCharCode(key[0] ?? 0));
      return seen.length < 2;
    });
    deepEqual(seen, ["b", "d"]);
  });
}

function addOwnership(add: AddTest): void {
  add("visit() propagates callback errors and allows nested reads", async (store) => {
    await put(store, { a: "1", b: "2" });
    const range = { from: bytesOf("a"), to: bytesOf("z") };
    throws(
      () =>
        store.visit(range, () => {
          throw new Error("callback failed");
        }),
      /^Error: callback failed$/,
    );
    const nestedReads: unknown[] = [];
    store.visit(range, (key, value) => {
      nestedReads.push(store.get(bytesOf("b"))?.[0], pairsOf(store).length, key[0], value[0]);
      return true;
    });
    deepEqual(nestedReads, [50, 2, 97, 49, 50, 2, 98, 50]);
  });

  add("copies bytes on both write and read", async (store) => {
    const key = bytesOf("key");
    const value = bytesOf("value");
    await store.write(async (batch) => {
      batch.put(key, value);
      key.fill(0);
      value.fill(0);
    });
    const stored = store.get(bytesOf("key"));
    strictEqual(Buffer.from(stored ?? []).toString(), "value");
    stored?.fill(0);
    strictEqual(Buffer.from(store.get(bytesOf("key")) ?? []).toString(), "value");
  });
}

function addWrites(add: AddTest): void {
  add("a write can add, update, and remove keys, and the last change to a key wins", async (store) => {
    await put(store, { a: "1", b: "2", c: "3" });
    await put(store, { b: undefined, c: "4", d: "5", nothing: undefined });
    await store.write(async (batch) => {
      batch.remove(bytesOf("a"));
      batch.put(bytesOf("a"), bytesOf("6"));
      batch.put(bytesOf("e"), bytesOf("7"));
      batch.put(bytesOf("e"), bytesOf("8"));
      batch.put(bytesOf("f"), bytesOf("9"));
      batch.remove(bytesOf("f"));
      batch.put(bytesOf("d"), bytesOf("10"));
      batch.remove(bytesOf("d"));
    });
    deepEqual(pairsOf(store), [
      ["a", "6"],
      ["c", "4"],
      ["e", "8"],
    ]);
    await put(store, { a: undefined, c: undefined, e: undefined });
    deepEqual(pairsOf(store), []);
    await put(store, {});
    await put(store, { z: "1" });
    deepEqual(pairsOf(store), [["z", "1"]]);
  });

  add("a write rolls back and rejects when its callback throws", async (store) => {
    await put(store, { a: "1" });
    const failing = store.write(async (batch) => {
      batch.put(bytesOf("a"), bytesOf("2"));
      await yieldToEventLoop();
      batch.put(bytesOf("b"), bytesOf("2"));
      throw new Error("callback failed");
    });
    await rejects(failing, /^Error: callback failed$/);
    deepEqual(pairsOf(store), [["a", "1"]]);
    await put(store, { b: "3" });
    deepEqual(pairsOf(store), [
      ["a", "1"],
      ["b", "3"],
    ]);
  });
}

function addLongWrites(add: AddTest): void {
  add("reads see the last committed state during a long write", async (store) => {
    await put(store, { a: "1" });
    await store.write(async (batch) => {
      for (let step = 0; step < 100; step += 1) {
        batch.put(bytesOf(`k${step}`), bytesOf("x".repeat(1000)));
        await yieldToEventLoop();
        deepEqual(pairsOf(store), [["a", "1"]]);
      }
    });
    strictEqual(pairsOf(store).length, 101);
  });

  add("rejects another write or a copy while a write is in progress", async (store, rig) => {
    const errorCodes: unknown[] = [];
    await store.write(async (batch) => {
      batch.put(bytesOf("a"), bytesOf("1"));
      for (const operation of [() => put(store, { a: "2" }), () => store.copyTo(rig.path("copy"))]) {
        await operation().catch((error: unknown) => errorCodes.push(isKronError(error) && error.code));
      }
    });
    deepEqual(errorCodes, ["KRON_SNAPSHOT_FAILED", "KRON_SNAPSHOT_FAILED"]);
    deepEqual(pairsOf(store), [["a", "1"]]);
  });

  add("rejects empty keys and keys over 64 bytes", async (store) => {
    for (const key of ["", "k".repeat(65)]) {
      for (const change of [
        (batch: SnapshotBatch) => batch.put(bytesOf(key), bytesOf("")),
        (batch: SnapshotBatch) => batch.remove(bytesOf(key)),
      ]) {
        await rejects(
          store.write(async (batch) => change(batch)),
          hasCode("KRON_SNAPSHOT_FAILED"),
        );
      }
    }
    await put(store, { ["k".repeat(64)]: "1" });
    strictEqual(pairsOf(store).length, 1);
  });

  add("close() aborts a write in progress without changing anything", async (store, rig) => {
    await put(store, { a: "1" });
    let closing: Promise<void> | undefined;
    const writing = store.write(async (batch) => {
      batch.put(bytesOf("a"), bytesOf("2"));
      closing = store.close();
      await yieldToEventLoop();
      throws(() => batch.put(bytesOf("b"), bytesOf("2")), hasCode("KRON_STOPPED"));
      throws(() => batch.remove(bytesOf("a")), hasCode("KRON_STOPPED"));
    });
    await rejects(writing, hasCode("KRON_STOPPED"));
    await closing;
    throws(() => store.get(bytesOf("a")), hasCode("KRON_STOPPED"));
    throws(() => pairsOf(store), hasCode("KRON_STOPPED"));
    await rejects(put(store, { a: "3" }), hasCode("KRON_STOPPED"));
    const reopened = await rig.open();
    deepEqual(pairsOf(reopened), [["a", "1"]]);
    await reopened.close();
  });
}

function addFiles(add: AddTest): void {
  add("persists writes across reopening", async (store, rig) => {
    await put(store, { a: "1", b: "2".repeat(9000) });
    await store.close();
    const reopened = await rig.open();
    deepEqual(pairsOf(reopened), [
      ["a", "1"],
      ["b", "2".repeat(9000)],
    ]);
    await put(reopened, { c: "3" });
    await reopened.close();
    const third = await rig.open();
    strictEqual(pairsOf(third).length, 3);
    await third.close();
  });

  add("copyTo() creates a file with the last committed state", async (store, rig) => {
    const path = rig.path("copy");
    await rejects(store.copyTo(path), hasCode("KRON_SNAPSHOT_FAILED"));
    await put(store, { a: "1", b: "2".repeat(300_000) });
    await store.copyTo(path);
    await put(store, { a: "changed" });
    const copy = await rig.openAt(path);
    deepEqual(pairsOf(copy, "a", "b"), [["a", "1"]]);
    strictEqual(copy.get(bytesOf("b"))?.length, 300_000);
    await copy.close();
    await store.copyTo(path);
    const second = await rig.openAt(path);
    deepEqual(pairsOf(second, "a", "b"), [["a", "changed"]]);
    await second.close();
  });
}

function addLargeContents(add: AddTest): void {
  add("stores multi-megabyte values alongside small ones", async (store, rig) => {
    const big = Buffer.alloc(5_000_000);
    for (let offset = 0; offset < big.length; offset += 1) big[offset] = (offset * 31) >>> 3;
    await store.write(async (batch) => {
      batch.put(bytesOf("big"), big);
      batch.put(bytesOf("small"), bytesOf("1"));
    });
    await store.close();
    const reopened = await rig.open();
    ok(big.equals(reopened.get(bytesOf("big")) ?? new Uint8Array(0)));
    await put(reopened, { big: "now small" });
    deepEqual(pairsOf(reopened), [
      ["big", "now small"],
      ["small", "1"],
    ]);
    await reopened.close();
  });

  add("handles 50,000 keys", async (store, rig) => {
    const keyOf = (number: number): Uint8Array => bytesOf(`k${String(number).padStart(6, "0")}`);
    await store.write(async (batch) => {
      for (let number = 0; number < 50_000; number += 1) {
        batch.put(keyOf((number * 7919) % 50_000), bytesOf(`${number}`.repeat(10)));
        if (number % 5_000 === 0) await yieldToEventLoop();
      }
    });
    await store.write(async (batch) => {
      for (let number = 0; number < 50_000; number += 3) batch.remove(keyOf(number));
    });
    await store.close();
    const reopened = await rig.open();
    let count = 0;
    let expected = 0;
    reopened.visit({ from: keyOf(0), to: keyOf(50_000) }, (key) => {
      while (expected % 3 === 0) expected += 1;
      count += 1;
      ok(Buffer.from(key).equals(keyOf(expected)));
      expected += 1;
      return true;
    });
    strictEqual(count, 33_333);
    strictEqual(reopened.get(keyOf(3)), undefined);
    ok(reopened.get(keyOf(4)) !== undefined);
    await reopened.close();
  });
}
