import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import * as assert from "uvu/assert";
import { ChurnMap, ChurnSet, SortedIntMap } from "../../src/primitives/churn-map.ts";
import { fc } from "../support/fast-check.ts";
import { suite } from "../support/suite.ts";

const test = suite("high-churn collections");

test("ChurnMap behaves like a Map, including iteration order", () => {
  const step = fc.tuple(fc.constantFrom("set", "set", "delete", "delete", "clear"), fc.nat(40), fc.nat());
  fc.assert(
    fc.property(fc.array(step, { maxLength: 400, size: "max" }), (steps) => {
      const map = new ChurnMap<number, number>();
      const model = new Map<number, number>();
      for (const [operation, key, value] of steps) {
        if (operation === "set") {
          map.set(key, value);
          model.set(key, value);
        } else if (operation === "delete") assert.is(map.delete(key), model.delete(key));
        // Clear only rarely, since an empty map exercises little.
        else if (key === 0) {
          map.clear();
          model.clear();
        }
        assert.equal([map.size, map.has(key), map.get(key)], [model.size, model.has(key), model.get(key)]);
        if (value % 3 === 0) assert.is(map.first(), model.keys().next().value);
      }
      assert.equal([...map], [...model]);
      assert.equal([[...map.keys()], [...map.values()]], [[...model.keys()], [...model.values()]]);
    }),
  );
});

test("SortedIntMap behaves like a Map, and iterates in order when keys are added in order", () => {
  // Each step targets the key `back` below an increasing counter.
  const step = fc.record({ isSet: fc.boolean(), rise: fc.nat(2), back: fc.constantFrom(0, 0, 1, 2, 7, 90) });
  const steps = fc.array(step, { maxLength: 1_500, size: "max" });
  fc.assert(
    fc.property(fc.constantFrom(100, 2 ** 31 - 50, 2 ** 51), fc.boolean(), steps, (base, isAscending, all) => {
      const map = new SortedIntMap<{ readonly key: number }>();
      const model = new Map<number, { readonly key: number }>();
      let top = base;
      for (const { isSet, rise, back } of all) {
        top += isSet && isAscending ? rise + 1 : rise;
        const key = isSet && isAscending ? top : back === 90 ? (map.first()?.key ?? top) : top - back;
        assert.is(map.get(key), model.get(key));
        const entry = { key };
        for (const target of [map, model]) {
          if (isSet) target.set(key, entry);
          else target.delete(key);
        }
        assert.is(map.get(key), model.get(key));
        assert.is(map.size, model.size);
        assert.is(map.first(), map.values().next().value);
      }
      const sorted = (entries: Iterable<{ readonly key: number }>) => [...entries].sort((a, b) => a.key - b.key);
      assert.equal(isAscending ? [...map.values()] : sorted(map.values()), sorted(model.values()));
    }),
  );
});

test("SortedIntMap entries, including the last, can be deleted during iteration", () => {
  const map = new SortedIntMap<{ readonly key: number }>();
  for (const key of [...Array(200).keys(), -1, -2]) map.set(key, { key });
  const seen: number[] = [];
  for (const { key } of map.values()) {
    seen.push(key);
    map.delete(key);
    map.delete(key < 0 ? key - 1 : key + 1);
  }
  assert.equal([seen.length, seen.at(-2), seen.at(-1), map.size], [101, 198, -1, 0]);
});

test("ChurnSet items can be deleted during iteration", () => {
  const set = new ChurnSet<number>();
  for (let item = 0; item < 100; item++) set.add(item);
  const seen: number[] = [];
  for (const item of set) {
    seen.push(item);
    assert.is(set.delete(item), true);
    assert.is(set.delete(item + 1), item < 99);
  }
  assert.equal([seen.length, seen.at(-1), set.size, set.has(0)], [50, 98, 0, false]);
});

test("a minor GC frees entries deleted from a long-lived ChurnMap", () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as (options: { readonly type: "minor" }) => void;
  const map = new ChurnMap<number, object>();
  const heapBytesAfterGc = (): number => {
    for (let times = 0; times < 3; times++) collect({ type: "minor" });
    return getHeapStatistics().used_heap_size;
  };
  for (let key = 0; key < 100; key++) map.set(key, {});
  const beforeBytes = heapBytesAfterGc();
  for (let key = 100; key < 200_000; key++) {
    map.set(key, { text: [key, key, key, key] });
    map.delete(key - 100);
  }
  // A plain Map would retain all of them, about 10 MB, until a major GC.
  const retainedBytes = heapBytesAfterGc() - beforeBytes;
  assert.ok(retainedBytes < 2 ** 21, `${retainedBytes} bytes retained`);
});

test.run();
