import * as assert from "uvu/assert";
import { IdTable, idHash } from "../../../src/core/state/id-table.ts";
import { viewOf } from "../../../src/primitives/bytes.ts";
import { codePoint } from "../../support/code-points.ts";
import { fc } from "../../support/fast-check.ts";
import { suite } from "../../support/suite.ts";

const test = suite("ID table");

const encoder = new TextEncoder();
const decoder = new TextDecoder();

test("maps IDs to indexes and back until they're removed", () => {
  const table = new IdTable();
  table.insert(5, "reports:daily");
  assert.is(table.slotOf("reports:daily"), 5);
  assert.is(table.idOf(5), "reports:daily");
  assert.ok(table.has(5));
  assert.is(table.size, 1);
  for (const other of ["reports:dail", "reports:daily ", "", "a".repeat(256)])
    assert.is(table.slotOf(other), undefined);
  table.remove([5]);
  assert.is(table.slotOf("reports:daily"), undefined);
  assert.is(table.idOf(5), undefined);
  assert.not.ok(table.has(5));
  assert.is(table.size, 0);
});

test("partBefore() returns the prefix before a separator", () => {
  const table = new IdTable();
  const mark = encoder.encode("␟");
  for (const [slot, id] of ["acme␟report", "report", "žurnāls␟a␟b", "x␞␟", "␞"].entries()) table.insert(slot, id);
  const parts = [0, 1, 2, 3, 4, 5].map((slot) => table.partBefore(slot, viewOf(mark)));
  assert.equal(parts, ["acme", undefined, "žurnāls", "x␞", undefined, undefined]);
});

test("idOf() never returns a stale cached ID", () => {
  const table = new IdTable();
  // These two indexes share an entry in the string cache.
  const slots = [3, 2_051];
  for (const name of ["first", "second"]) {
    for (const slot of slots) table.insert(slot, `${name}-${slot}`);
    for (const slot of [...slots, ...slots, 2_051]) assert.is(table.idOf(slot), `${name}-${slot}`);
    table.remove(slots);
    for (const slot of slots) assert.is(table.idOf(slot), undefined);
  }
});

test("reads and writes IDs as bytes", () => {
  const table = new IdTable();
  const bytes = encoder.encode("x žurnāls 📅 x");
  table.restore(2, viewOf(bytes), 2, bytes.length - 2);
  assert.ok(table.linkRestored(3));
  assert.is(table.idOf(2), "žurnāls 📅");
  assert.is(table.slotOf("žurnāls 📅"), 2);
  assert.is(table.byteLengthOf(2), bytes.length - 4);
  assert.is(table.byteLengthOf(3), 0);
  const copy = new Uint8Array(bytes.length);
  assert.is(table.copyInto(2, viewOf(copy), 4), bytes.length);
  assert.is(decoder.decode(copy.subarray(4)), "žurnāls 📅");
  assert.throws(() => table.copyInto(2, viewOf(copy), 5), RangeError);
  assert.throws(() => table.copyInto(3, viewOf(copy), 0), /index is in use/);
});

test("inserts an ID correctly after a failed lookup, whatever is looked up in between", () => {
  const table = new IdTable();
  table.insert(0, "held");
  for (const between of ["held", "other", "x".repeat(300)]) {
    const slot = table.size;
    assert.is(table.slotOf(`new-${slot}`), undefined);
    table.slotOf(between);
    table.insert(slot, `new-${slot}`);
    assert.is(table.slotOf(`new-${slot}`), slot);
    assert.is(table.idOf(slot), `new-${slot}`);
  }
  for (let time = 0; time < 2; time++) assert.is(table.slotOf("twice"), undefined);
  table.insert(7, "twice");
  assert.throws(() => table.insert(8, "twice"), /ID is new/);
});

test("asserts on an invalid ID or index, and leaves the table unchanged", () => {
  const table = new IdTable();
  table.insert(0, "a");
  assert.throws(() => table.insert(0, "b"), /index is unused/);
  assert.throws(() => table.insert(1, "a"), /ID is new/);
  assert.throws(() => table.insert(1, ""), /1 to 255 bytes/);
  assert.throws(() => table.insert(1, "ā".repeat(128)), /1 to 255 bytes/);
  assert.throws(() => table.insert(1, "a".repeat(256)), /at most 255/);
  for (const slot of [-1, 0.5, 2 ** 24]) assert.throws(() => table.insert(slot, "c"), /below 2\^24/);
  assert.throws(() => table.remove([1]), /index is in use/);
  assert.is(table.size, 1);
  table.insert(2 ** 24 - 1, "a".repeat(255));
  assert.is(table.slotOf("a".repeat(255)), 2 ** 24 - 1);
});

test("behaves like a map under random inserts and removals", () => {
  const text = fc.oneof(fc.nat(60).map(String), fc.string({ minLength: 1, maxLength: 40, unit: codePoint }));
  fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(40), text), { maxLength: 300, size: "max" }), (steps) => {
      const table = new IdTable();
      const model = new Map<string, number>();
      const slots = new Map<number, string>();
      for (const [slot, id] of steps) {
        const held = slots.get(slot);
        if (held !== undefined) {
          table.remove([slot]);
          slots.delete(slot);
          model.delete(held);
        } else if (!model.has(id)) {
          table.insert(slot, id);
          slots.set(slot, id);
          model.set(id, slot);
        }
        assert.is(table.size, model.size);
        assert.is(table.slotOf(id), model.get(id));
      }
      for (let slot = 0; slot <= 40; slot++) assert.is(table.idOf(slot), slots.get(slot));
      for (const [id, slot] of model) assert.is(table.slotOf(id), slot);
    }),
    { numRuns: 200, includeErrorInReport: true },
  );
});

test("garbage stays proportional to live data as 100,000 IDs churn", () => {
  const table = new IdTable();
  const count = 100_000;
  const name = (slot: number, round: number): string => `timer-${round}-${slot}`.padEnd(8 + (slot % 60), ".");
  for (let slot = 0; slot < count; slot++) table.insert(slot, name(slot, 0));
  const full = table.textBytes;
  for (let round = 1; round <= 3; round++) {
    for (let slot = 0; slot < count; slot++) {
      if (slot % 7 === 0) continue;
      table.remove([slot]);
      table.insert(slot, name(slot, round));
    }
    assert.ok(table.textBytes < full * 2.1, `${table.textBytes} bytes after ${full}`);
  }
  for (let slot = 0; slot < count; slot++) {
    const id = name(slot, slot % 7 === 0 ? 0 : 3);
    if (table.slotOf(id) !== slot || table.idOf(slot) !== id) assert.unreachable(`index ${slot} lost its ID`);
  }
  for (let slot = 100; slot < count; slot++) table.remove([slot]);
  assert.ok(table.textBytes < 500_000, `${table.textBytes} bytes for 100 IDs`);
  for (let slot = 0; slot < 100; slot++) assert.is(table.slotOf(name(slot, slot % 7 === 0 ? 0 : 3)), slot);
});

test("a table of ten IDs uses only 1 KiB of string storage", () => {
  const table = new IdTable();
  for (let slot = 0; slot < 10; slot++) table.insert(slot, `timer-${slot}`);
  assert.is(table.textBytes, 1_024);
});

test("finds IDs whose hashes collide in the low 10 bits", () => {
  const table = new IdTable();
  const chosen: string[] = [];
  for (let n = 0; chosen.length < 1_000; n++) {
    const bytes = encoder.encode(`id-${n}`);
    if ((idHash(viewOf(bytes), 0, bytes.length) & 1_023) === 0) chosen.push(`id-${n}`);
  }
  chosen.forEach((id, slot) => {
    table.insert(slot, id);
  });
  chosen.forEach((id, slot) => {
    assert.is(table.slotOf(id), slot);
  });
  for (let slot = 0; slot < chosen.length; slot += 2) table.remove([slot]);
  chosen.forEach((id, slot) => {
    assert.is(table.slotOf(id), slot % 2 === 0 ? undefined : slot);
  });
});

test("idHash() spreads similar IDs evenly across buckets and tags", () => {
  const buckets = new Uint32Array(1_024);
  const tags = new Uint32Array(256);
  const count = 65_536;
  for (let n = 0; n < count; n++) {
    const bytes = encoder.encode(`timer-${n}`);
    const hash = idHash(viewOf(bytes), 0, bytes.length);
    buckets[hash & 1_023] = (buckets[hash & 1_023] as number) + 1;
    tags[hash >>> 24] = (tags[hash >>> 24] as number) + 1;
  }
  // The means are 64 and 256. Allow six standard deviations either way.
  assert.ok(Math.max(...buckets) < 112 && Math.min(...buckets) > 16);
  assert.ok(Math.max(...tags) < 352 && Math.min(...tags) > 160);
});

test("idHash() distinguishes trailing zero bytes, and reads only the given range", () => {
  const hash = (...bytes: number[]): number => idHash(viewOf(Uint8Array.from([9, ...bytes, 9])), 1, bytes.length + 1);
  const hashes = [hash(1), hash(1, 0), hash(1, 0, 0), hash(1, 0, 0, 0), hash(1, 0, 0, 0, 0)];
  assert.is(new Set(hashes).size, 5);
  assert.is(hash(1, 2, 3, 4, 5), idHash(viewOf(Uint8Array.from([1, 2, 3, 4, 5])), 0, 5));
});

test("a restored table behaves like one built by inserts", () => {
  for (const count of [0, 1, 15, 16, 17, 100, 70_000]) {
    const restored = new IdTable();
    // Every third index is unused.
    const slots = Array.from({ length: count }, (_, n) => n + (n >> 1));
    for (const slot of slots) {
      const bytes = encoder.encode(`id-${slot}`);
      restored.restore(slot, viewOf(bytes), 0, bytes.length);
    }
    assert.ok(restored.linkRestored(2 * count));
    for (const slot of slots) assert.is(restored.slotOf(`id-${slot}`), slot);
    for (let slot = 200_000; slot < 200_500; slot++) restored.insert(slot, `id-${slot}`);
    restored.remove(slots);
    const held = [restored.slotOf("id-0"), restored.slotOf("id-200001"), restored.size];
    assert.equal(held, [undefined, 200_001, 500]);
  }
});

test("linkRestored() detects duplicate IDs but allows hash collisions", () => {
  const restore = (ids: readonly string[]): boolean => {
    const table = new IdTable();
    for (const [slot, id] of ids.entries()) table.restore(slot, viewOf(encoder.encode(id)), 0, id.length);
    return table.linkRestored(ids.length);
  };
  assert.ok(!restore(["a", "b", "a"]));
  const hashes = ["id-14375", "id-39715"].map((id) => idHash(viewOf(encoder.encode(id)), 0, id.length));
  assert.is(hashes[0], hashes[1]);
  assert.ok(restore(["id-14375", "id-39715"]));
});

test.run();
