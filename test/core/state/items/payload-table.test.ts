import * as assert from "uvu/assert";
import { maxSmallBytes, PayloadTable } from "../../../../src/core/state/items/payload-table.ts";
import { type EncodedValue, encodeTrusted } from "../../../../src/core/values/encoded-value.ts";
import { suite } from "../../../support/suite.ts";

const test = suite("payload table");

test("repeated sets and deletes don't corrupt other payloads", () => {
  const table = new PayloadTable();
  const payloadOf = (itemIndex: number, round: number) => encodeTrusted({ to: `user-${itemIndex}@example.com`, round });
  const rounds = new Map<number, number>();
  for (let round = 0; round < 20; round++) {
    for (let itemIndex = 0; itemIndex < 5_000; itemIndex++) {
      if ((itemIndex * 7 + round) % 5 === 0) continue;
      table.set(itemIndex, payloadOf(itemIndex, round));
      rounds.set(itemIndex, round);
    }
    for (let itemIndex = round; itemIndex < 5_000; itemIndex += 3) {
      table.delete(itemIndex);
      rounds.delete(itemIndex);
    }
  }
  for (let itemIndex = 0; itemIndex < 5_000; itemIndex++) {
    const round = rounds.get(itemIndex);
    assert.equal(table.get(itemIndex), round === undefined ? undefined : payloadOf(itemIndex, round));
  }
});

test("a value on either side of the size threshold keeps its bytes, even after it's replaced", () => {
  const table = new PayloadTable();
  for (const size of [1, maxSmallBytes, maxSmallBytes + 1]) {
    const value = new Uint8Array(size).fill(7) as EncodedValue;
    table.set(0, value);
    assert.equal([table.has(0), table.hasLarge(0), table.bytesOf(0)], [true, size > maxSmallBytes, size]);

    const stored = table.get(0);
    table.set(0, encodeTrusted("other"));
    assert.equal(stored, value);

    table.set(0, null);
    assert.equal([table.has(0), table.get(0), table.bytesOf(0)], [false, undefined, 0]);
  }
});

test.run();
