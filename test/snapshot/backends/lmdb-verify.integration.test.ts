/** Targeted damage to a real LMDB file. lmdb-damage.integration.test.ts does the same at random. */

import { deepEqual, rejects, strictEqual } from "node:assert/strict";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";
import { type BackendRig, pairsOf, put } from "../backend-contract.ts";
import { readBytes } from "../damage.ts";
import { lmdbRig } from "../rigs.ts";

const test = suite("lmdb verification");
const pageBytes = 4096;

/** Builds a file with branch pages, large values, free pages, and a leaf in each tree. */
async function createIntactFile(): Promise<Buffer> {
  const rig = lmdbRig();
  const store = await rig.open();
  const keys = Array.from({ length: 300 }, (_, index) => `key ${String(index).padStart(3, "0")}`);
  await put(store, Object.fromEntries(keys.map((key) => [key, key.repeat(20)])));
  await put(store, { "key 007": "big ".repeat(1500), "key 200": "big ".repeat(3000) });
  for (const round of ["1", "2", "3"]) await put(store, { "key 100": round, "key 250": round.repeat(5000) });
  await store.close();
  const bytes = readBytes(rig.path("kron.snapshot"));
  rig.dispose();
  return bytes;
}

const intact = await createIntactFile();
const metaOffset = intact.readUInt32LE(152) > intact.readUInt32LE(pageBytes + 152) ? 0 : pageBytes;
const mainRoot = intact.readUInt32LE(metaOffset + 136) * pageBytes;
const freeRoot = intact.readUInt32LE(metaOffset + 88) * pageBytes;
const nodeAt = (page: number, index: number): number => page + 24 + intact.readUInt16LE(page + 24 + 2 * index);
const leaf = intact.readUInt32LE(nodeAt(mainRoot, 0)) * pageBytes;
const bigNode = nodeAt(leaf, 7);
const freeNode = nodeAt(freeRoot, 0);

type Damage = (bytes: Buffer) => unknown;

async function withFile<T>(damage: Damage, use: (rig: BackendRig) => Promise<T>): Promise<T> {
  const rig = lmdbRig();
  const bytes = Buffer.from(intact);
  const result = damage(bytes);
  rig.writeFile(result instanceof Buffer ? result : bytes);
  try {
    return await use(rig);
  } finally {
    rig.dispose();
  }
}

/** Performs a few writes, then reopens the file to verify it again and returns its contents. */
async function contentAfterWrites(rig: BackendRig): Promise<[string, string][]> {
  const store = await rig.open();
  for (const round of ["a", "b"]) await put(store, { "key 001": round, "key 299": round.repeat(9000) });
  await store.close();
  const reopened = await rig.open();
  const content = pairsOf(reopened);
  await reopened.close();
  return content;
}

const add =
  (offset: number, delta: number): Damage =>
  (bytes) =>
    bytes.writeUInt32LE(bytes.readUInt32LE(offset) + delta, offset);

const fatal: Readonly<Record<string, Damage>> = {
  "a wrong magic number": add(24, 1),
  "another data version": add(28, 1),
  "a wrong page size": add(pageBytes + 48, 4096),
  "unknown flags": add(metaOffset + 100, 4),
  "an absurd last page": (bytes) => bytes.writeUInt8(0x7f, metaOffset + 150),
  "a transaction number that would select the previous commit": add(metaOffset + 152, -3),
  "a root outside the file": add(metaOffset + 136, 1_000_000),
  "a wrong entry count": add(metaOffset + 128, 1),
  "a leaf marked as a branch": (bytes) => bytes.writeUInt16LE(1, leaf + 18),
  "a leaf without nodes": (bytes) => bytes.writeUInt16LE(0, leaf + 20),
  "a node that appears twice": (bytes) => bytes.copy(bytes, leaf + 24, leaf + 26, leaf + 28),
  "a child outside the file": add(nodeAt(mainRoot, 0), 1_000_000),
  "a branch that points to itself": (bytes) => bytes.writeUInt32LE(mainRoot / pageBytes, nodeAt(mainRoot, 0)),
  "a wrong key in a branch": (bytes) => bytes.write("key 000", nodeAt(mainRoot, 1) + 8),
  "a value larger than the file": (bytes) => bytes.writeUInt32LE(50_000_000, bigNode),
  "a large value on the wrong page": add(bigNode + 8 + 7, -1),
  "a missing tail": (bytes) => bytes.subarray(0, Math.max(mainRoot, leaf)),
};

for (const [name, damage] of Object.entries(fatal)) {
  test(`rejects a file with ${name}`, () =>
    withFile(damage, (rig) => rejects(rig.open(), (error) => isKronError(error, "KRON_SNAPSHOT_CORRUPT"))));
}

/** Reads don't notice these, but updating the file in place would crash or lose data. */
const latent: Readonly<Record<string, Damage>> = {
  "a live page listed as free": (bytes) => bytes.writeBigInt64LE(BigInt(leaf / pageBytes), freeNode + 24),
  "a free list longer than its value": add(freeNode + 16, 100_000),
  "a leaf with wrong free space": (bytes) => bytes.writeUInt16LE(4000, leaf + 22),
  "a leaf from a future transaction": add(leaf + 8, 1000),
};

for (const [name, damage] of Object.entries(latent)) {
  test(`loses nothing when writing to a file with ${name}`, async () => {
    const content = await withFile(damage, contentAfterWrites);
    strictEqual(content.length, 300);
    deepEqual(content, await withFile(() => undefined, contentAfterWrites));
  });
}

test.run();
