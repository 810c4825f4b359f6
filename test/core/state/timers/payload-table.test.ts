import * as assert from "uvu/assert";
import { maxSmallBytes, PayloadTable } from "../../../../src/core/state/timers/payload-table.ts";
import { type EncodedValue, encodeTrusted } from "../../../../src/core/values/encoded-value.ts";
import { suite } from "../../../support/suite.ts";

const test = suite("payload table");

test("repeated sets and deletes don't corrupt other payloads", () => {
  const table = new PayloadTable();
  const payloadOf = (timerIndex: number, round: number) =>
    encodeTrusted({ to: `user-${timerIndex}@example.com`, round });
  const rounds = new Map<number, number>();
  for (let round = 0; round < 20; round++) {
    for (let timerIndex = 0; timerIndex < 5_000; timerIndex++) {
      if ((timerIndex * 7 + round) % 5 === 0) continue;
      table.set(timerIndex, payloadOf(timerIndex, round));
      rounds.set(timerIndex, round);
    }
    for (let timerIndex = round; timerIndex < 5_000; timerIndex += 3) {
      table.delete(timerIndex);
      rounds.delete(timerIndex);
    }
  }
  for (let timerIndex = 0; timerIndex < 5_000; timerIndex++) {
    const round = rounds.get(timerIndex);
    assert.equal(table.get(timerIndex), round === undefined ? undefined : payloadOf(timerIndex, round));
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
