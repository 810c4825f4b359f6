import assert from "node:assert/strict";
import { LargePayloads } from "../../../../src/core/state/items/large-payloads.ts";
import type { Location, PayloadFiles } from "../../../../src/core/state/items/payload-files.ts";
import { suite } from "../../../support/suite.ts";

const test = suite("large payloads");

test("a scan fetches further ahead with each read, and passes over timers without a payload", () => {
  const fetched: number[][] = [];
  const files: Partial<PayloadFiles> = {
    retain: () => undefined,
    needsFetch: () => true,
    read: (location, ahead = (): Location[] => []) => {
      fetched.push([location, ...ahead()].map(({ position }) => position));
      return Uint8Array.of(0);
    },
  };
  const payloads = new LargePayloads(files as PayloadFiles);
  for (const itemIndex of [0, 1, 2, 3, 5, 6, 100, 101])
    payloads.restore(itemIndex, { file: 1, position: itemIndex, size: 1_000, checksum: 0 });

  for (const itemIndex of [0, 2, 100]) payloads.peek(itemIndex);
  assert.deepEqual(fetched, [[0, 1], [2, 3, 5], [100]]);
});

/** Has no room in memory, and records the size of each payload in each write. */
function createWithFiles({ isFull }: { readonly isFull: boolean }): { payloads: LargePayloads; writes: number[][] } {
  const writes: number[][] = [];
  const files: Partial<PayloadFiles> = {
    budgetBytes: 0,
    writeAll: (values) => {
      writes.push(values.map(({ length }) => length));
      return isFull ? undefined : values.map(({ length }) => ({ file: 1, position: 0, size: length, checksum: 0 }));
    },
  };
  return { payloads: new LargePayloads(files as PayloadFiles), writes };
}

test("an entry's payloads share a write, apart from a large one and any that it has deleted again", () => {
  const { payloads, writes } = createWithFiles({ isFull: false });

  payloads.startEntry();
  for (const [itemIndex, size] of [1_000, 2_000, 3_000, 500_000, 4_000].entries())
    payloads.add(itemIndex, new Uint8Array(size));
  payloads.delete(1);
  payloads.endEntry();

  assert.deepEqual(writes, [[1_000, 3_000], [500_000], [4_000]]);
  assert.deepEqual([payloads.bytes, payloads.filedBytes, payloads.residents()], [508_000, 508_000, []]);
});

test("payloads that can't be written stay in memory, as copies", () => {
  const { payloads } = createWithFiles({ isFull: true });
  const entry = Uint8Array.of(1, 2, 3, 4);

  payloads.startEntry();
  payloads.add(0, entry.subarray(0, 2));
  payloads.add(1, entry.subarray(2));
  payloads.endEntry();
  entry.fill(0);

  assert.deepEqual([payloads.get(0), payloads.get(1)], [Uint8Array.of(1, 2), Uint8Array.of(3, 4)]);
});

test.run();
