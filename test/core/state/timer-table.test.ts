import * as assert from "uvu/assert";
import { TimerTable } from "../../../src/core/state/timer-table.ts";
import { fc } from "../../support/fast-check.ts";
import { suite } from "../../support/suite.ts";

const test = suite("timer table");

test("a reference resolves until its timer is removed, and never to a timer that reuses the index", () => {
  const table = new TimerTable();
  const slot = table.insert("a");
  const reference = table.reference(slot);
  assert.is(table.resolve(reference), slot);
  assert.is(table.resolve(reference + 1), undefined);
  table.remove([slot]);
  assert.is(table.resolve(reference), undefined);
  assert.is(table.insert("b"), slot);
  assert.is(table.resolve(reference), undefined);
  assert.is(table.reference(slot), 2 ** 24 + slot);
  assert.is(table.slotOf("a"), undefined);
  assert.is(table.idOf(slot), "b");
  for (const stale of [-1, 0.5, 2 ** 24 - 1, Number.MAX_SAFE_INTEGER]) assert.is(table.resolve(stale), undefined);
});

test("removing a timer clears all its data", () => {
  const table = new TimerTable();
  const slot = table.insert("a");
  table.nextAtMs.set(slot, 5);
  table.liveRuns.set(slot, 6);
  table.payloads.set(slot, { a: 1 });
  table.traceparents.set(slot, "00-ab");
  table.noteRetry(slot, 3_600_000);
  assert.is(table.retriesIn7Days(slot, 3_600_000), 1);
  assert.is(table.retryNumbers(slot).length, 169);
  table.remove([slot]);
  assert.ok(
    table
      .numbers(slot)
      .slice(1)
      .every((number) => number === 0),
  );
  assert.is(table.payload(slot), undefined);
  assert.is(table.traceparents.size, 0);
  assert.is(table.retriesIn7Days(slot, 3_600_000), 0);
  assert.equal(table.retryNumbers(slot), []);
  assert.equal(table.freeSlots, [slot]);
  assert.is(table.size, 0);
  assert.is(table.slotCount, 1);
});

test("null and undefined both mean no payload", () => {
  const table = new TimerTable();
  for (const none of [null, undefined]) {
    table.payloads.set(0, 1);
    table.payloads.set(0, none);
    assert.is(table.payload(0), undefined);
  }
});

test("a table is full at its limit, and accepts another timer after a removal", () => {
  const table = new TimerTable({ timersMax: 2 });
  table.insert("a");
  assert.not.ok(table.isFull);
  table.insert("b");
  assert.ok(table.isFull);
  assert.throws(() => table.insert("c"), /there is room/);
  table.remove([0]);
  assert.not.ok(table.isFull);
  assert.throws(() => table.insert("b"), /is new/);
  assert.throws(() => table.remove([7]), /index is in use/);
});

test("permanently retires an index once its generation counter is exhausted", () => {
  const table = new TimerTable({ generationMax: 1, timersMax: 2 });
  for (const id of ["a", "b"]) {
    assert.is(table.insert(id), 0);
    table.remove([0]);
  }
  assert.equal(table.freeSlots, []);
  assert.is(table.insert("c"), 1);
  assert.ok(table.isFull);
});

test("asserts that its limits keep references within a safe integer", () => {
  assert.throws(() => new TimerTable({ timersMax: 2 ** 24 + 1 }), /references fit in a safe integer/);
  assert.throws(() => new TimerTable({ generationMax: 2 ** 29 }), /references fit in a safe integer/);
  assert.ok(Number.isSafeInteger((2 ** 29 - 1) * 2 ** 24 + 2 ** 24 - 1));
});

test("IDs, indexes, and references match a map under random inserts and removals", () => {
  fc.assert(
    fc.property(fc.array(fc.tuple(fc.boolean(), fc.nat(20)), { maxLength: 200, size: "max" }), (steps) => {
      const table = new TimerTable();
      const held = new Map<string, number>();
      const stale: number[] = [];
      for (const [inserts, n] of steps) {
        const id = `t${n}`;
        const slot = table.slotOf(id);
        if (inserts && slot === undefined) held.set(id, table.reference(table.insert(id)));
        if (!inserts && slot !== undefined) {
          stale.push(held.get(id) as number);
          held.delete(id);
          table.remove([slot]);
        }
        assert.is(table.size, held.size);
        for (const [name, reference] of held) assert.is(table.resolve(reference), table.slotOf(name));
        for (const reference of stale) assert.is(table.resolve(reference), undefined);
      }
    }),
    { numRuns: 100, includeErrorInReport: true },
  );
});

test("a table restored index by index equals the original", () => {
  const table = new TimerTable({ generationMax: 1 });
  for (const id of ["a", "b", "c", "d", "e"]) table.insert(id);
  table.nextAtMs.set(0, 5);
  table.noteRetry(0, 3_600_000);
  for (const id of ["e", "c", "b"]) table.remove([table.slotOf(id) ?? -1]);
  // "x" reuses the index of "b", which exhausts its generation counter.
  table.insert("x");
  table.remove([table.slotOf("x") ?? -1]);
  const again = new TimerTable({ generationMax: 1 });
  const numbers = new Float64Array(table.numberCount);
  const bytes = new DataView(new ArrayBuffer(255));
  for (let slot = 0; slot < table.slotCount; slot++) {
    table.copyNumbers(slot, numbers);
    if (table.has(slot)) {
      assert.is(table.ids.copyInto(slot, bytes, 7), 7 + table.ids.byteLengthOf(slot));
      again.restore(slot, numbers[0] ?? 0, bytes, 7, 7 + table.ids.byteLengthOf(slot));
      for (let place = 1; place < numbers.length; place++) {
        again.restoreNumbers(place, slot, numbers, place, place + 1);
      }
    } else again.restoreEmpty(slot, numbers[0] ?? 0, table.freePosition(slot));
  }
  assert.ok(again.linkRestored());
  again.restoreRetries(0, table.retryNumbers(0));
  assert.equal(again.freeSlots, table.freeSlots);
  assert.is(again.freeSlots.length, 2);
  for (let slot = 0; slot < table.slotCount; slot++) {
    assert.equal(again.numbers(slot), table.numbers(slot));
    assert.is(again.idOf(slot), table.idOf(slot));
    assert.equal(again.retryNumbers(slot), table.retryNumbers(slot));
  }
  assert.is(again.nextSlot, table.nextSlot);
  assert.is(again.slotOf("d"), table.slotOf("d"));
});

test.run();
