import * as assert from "uvu/assert";
import { noPayload } from "../../../../src/core/model/payload.ts";
import { TimerTable } from "../../../../src/core/state/timers/timer-table.ts";
import { encodeTrusted } from "../../../../src/core/values/encoded-value.ts";
import { runAtOnce } from "../../../../src/system/time-slice.ts";
import { fc } from "../../../support/fast-check.ts";
import { suite } from "../../../support/suite.ts";

const test = suite("timer table");

test("a reference resolves until its timer is removed, and never to a timer that reuses the index", () => {
  const table = new TimerTable();
  const timerIndex = table.insert("a");
  const reference = table.reference(timerIndex);
  assert.is(table.resolve(reference), timerIndex);
  assert.is(table.resolve(reference + 1), undefined);
  table.remove([timerIndex]);
  assert.is(table.resolve(reference), undefined);
  assert.is(table.insert("b"), timerIndex);
  assert.is(table.resolve(reference), undefined);
  assert.is(table.reference(timerIndex), 2 ** 24 + timerIndex);
  assert.is(table.indexOf("a"), undefined);
  assert.is(table.idOf(timerIndex), "b");
  for (const stale of [-1, 0.5, 2 ** 24 - 1, Number.MAX_SAFE_INTEGER]) assert.is(table.resolve(stale), undefined);
});

test("removing a timer clears all its data", () => {
  const table = new TimerTable();
  const timerIndex = table.insert("a");
  table.nextAtMs.set(timerIndex, 5);
  table.liveRuns.set(timerIndex, 6);
  table.payloads.set(timerIndex, encodeTrusted({ a: 1 }));
  table.traceparents.set(timerIndex, "00-ab");
  table.recordRetry(timerIndex, 3_600_000);
  assert.is(table.retriesIn7Days(timerIndex, 3_600_000), 1);
  assert.is(table.retryNumbers(timerIndex).length, 169);
  table.remove([timerIndex]);
  assert.ok(
    table
      .numbers(timerIndex)
      .slice(1)
      .every((number) => number === 0),
  );
  assert.is(table.payload(timerIndex), undefined);
  assert.is(table.traceparents.size, 0);
  assert.is(table.retriesIn7Days(timerIndex, 3_600_000), 0);
  assert.equal(table.retryNumbers(timerIndex), []);
  assert.equal(table.freeIndexes, [timerIndex]);
  assert.is(table.size, 0);
  assert.is(table.indexCount, 1);
});

test("null and undefined both mean no payload", () => {
  const table = new TimerTable();
  for (const none of [null, noPayload]) {
    table.payloads.set(0, encodeTrusted(1));
    table.payloads.set(0, none);
    assert.is(table.payload(0), undefined);
  }
});

test("a table is full at its limit, and accepts another timer after a removal", () => {
  const table = new TimerTable({ maxTimers: 2 });
  table.insert("a");
  assert.not.ok(table.isFull);
  table.insert("b");
  assert.ok(table.isFull);
  assert.throws(() => table.insert("c"), /there is room/);
  table.remove([0]);
  assert.not.ok(table.isFull);
  assert.is(table.insert("c"), 0);
  table.remove([0]);
  assert.throws(() => table.insert("b"), /is new/);
  assert.throws(() => table.remove([7]), /index is in use/);
});

test("permanently retires an index once its generation counter is exhausted", () => {
  const table = new TimerTable({ maxGeneration: 1, maxTimers: 2 });
  for (const id of ["a", "b"]) {
    assert.is(table.insert(id), 0);
    table.remove([0]);
  }
  assert.equal(table.freeIndexes, []);
  assert.is(table.insert("c"), 1);
  assert.ok(table.isFull);
});

test("asserts that its limits keep references within a safe integer", () => {
  assert.throws(() => new TimerTable({ maxTimers: 2 ** 24 + 1 }), /references fit in a safe integer/);
  assert.throws(() => new TimerTable({ maxGeneration: 2 ** 29 }), /references fit in a safe integer/);
  assert.not.throws(() => new TimerTable({ maxTimers: 2 ** 24, maxGeneration: 2 ** 29 - 1 }));
});

test("IDs, indexes, and references match a map under random inserts and removals", () => {
  fc.assert(
    fc.property(fc.array(fc.tuple(fc.boolean(), fc.nat(20)), { maxLength: 200, size: "max" }), (steps) => {
      const table = new TimerTable();
      const model = new Map<string, number>();
      const stale: number[] = [];
      for (const [isInsert, n] of steps) {
        const id = `t${n}`;
        const timerIndex = table.indexOf(id);
        if (isInsert && timerIndex === undefined) model.set(id, table.reference(table.insert(id)));
        if (!isInsert && timerIndex !== undefined) {
          stale.push(model.get(id) as number);
          model.delete(id);
          table.remove([timerIndex]);
        }
        assert.is(table.size, model.size);
        for (const [name, reference] of model) assert.is(table.resolve(reference), table.indexOf(name));
        for (const reference of stale) assert.is(table.resolve(reference), undefined);
      }
    }),
    { numRuns: 100, includeErrorInReport: true },
  );
});

test("a table restored index by index equals the original", () => {
  const table = new TimerTable({ maxGeneration: 1 });
  for (const id of ["a", "b", "c", "d", "e"]) table.insert(id);
  table.nextAtMs.set(0, 5);
  table.recordRetry(0, 3_600_000);
  for (const id of ["e", "c", "b"]) table.remove([table.indexOf(id) ?? -1]);
  // "x" reuses the index of "b", which exhausts its generation counter.
  table.insert("x");
  table.remove([table.indexOf("x") ?? -1]);
  const restored = new TimerTable({ maxGeneration: 1 });
  const numbers = new Float64Array(table.numberCount);
  const bytes = new DataView(new ArrayBuffer(255));
  for (let timerIndex = 0; timerIndex < table.indexCount; timerIndex++) {
    table.copyNumbers(timerIndex, numbers);
    if (table.has(timerIndex)) {
      assert.is(table.ids.copyInto(timerIndex, bytes, 7), 7 + table.ids.byteLengthOf(timerIndex));
      restored.restore(timerIndex, numbers[0] ?? 0, bytes, 7, 7 + table.ids.byteLengthOf(timerIndex));
      for (let column = 1; column < numbers.length; column++) {
        restored.restoreNumbers(column, timerIndex, numbers, column, column + 1);
      }
    } else restored.restoreEmpty(timerIndex, numbers[0] ?? 0, table.freePosition(timerIndex));
  }
  assert.ok(runAtOnce(restored.linkRestored()));
  restored.restoreRetries(0, table.retryNumbers(0));
  assert.equal(restored.freeIndexes, table.freeIndexes);
  assert.is(restored.freeIndexes.length, 2);
  for (let timerIndex = 0; timerIndex < table.indexCount; timerIndex++) {
    assert.equal(restored.numbers(timerIndex), table.numbers(timerIndex));
    assert.is(restored.idOf(timerIndex), table.idOf(timerIndex));
    assert.equal(restored.retryNumbers(timerIndex), table.retryNumbers(timerIndex));
  }
  assert.is(restored.nextIndex, table.nextIndex);
  assert.is(restored.indexOf("d"), table.indexOf("d"));
});

test.run();
