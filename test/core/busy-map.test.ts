import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import fc from "fast-check";
import * as assert from "uvu/assert";
import { BusyMap, BusySet, NumberMap } from "../../src/core/busy-map.ts";
import { suite } from "../support/suite.ts";

const test = suite("busy-map");

test("a busy map behaves as a map, with the same order", () => {
  const step = fc.tuple(fc.constantFrom("set", "set", "delete", "delete", "clear"), fc.nat(40), fc.nat());
  fc.assert(
    fc.property(fc.array(step, { maxLength: 400, size: "max" }), (steps) => {
      const map = new BusyMap<number, number>();
      const model = new Map<number, number>();
      for (const [what, key, value] of steps) {
        if (what === "set") {
          map.set(key, value);
          model.set(key, value);
        } else if (what === "delete") assert.is(map.delete(key), model.delete(key));
        // Rarely, as an empty map tests little.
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

test("a number map behaves as a map, also when its keys jump", () => {
  const key = fc
    .tuple(fc.constantFrom(0, 2 ** 30 - 3, 2 ** 31, 2 ** 51, 2 ** 53 - 7), fc.nat(6))
    .map(([base, more]) => base + more);
  fc.assert(
    fc.property(fc.array(fc.tuple(fc.boolean(), key, fc.nat()), { maxLength: 100, size: "max" }), (steps) => {
      const map = new NumberMap<number>();
      const model = new Map<number, number>();
      for (const [isSet, key, value] of steps) {
        assert.is(map.get(key), model.get(key));
        for (const one of [map, model]) {
          if (isSet) one.set(key, value);
          else one.delete(key);
        }
        assert.equal([map.size, [...map.values()]], [model.size, [...model.values()]]);
      }
    }),
  );
});

test("items may be deleted during a walk", () => {
  const set = new BusySet<number>();
  for (let item = 0; item < 100; item++) set.add(item);
  const seen: number[] = [];
  for (const item of set) {
    seen.push(item);
    assert.is(set.delete(item), true);
    assert.is(set.delete(item + 1), item < 99);
  }
  assert.equal([seen.length, seen.at(-1), set.size, set.has(0)], [50, 98, 0, false]);
});

test("removed items of an old busy map are collected quickly", () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as (options: { readonly type: "minor" }) => void;
  const map = new BusyMap<number, object>();
  const loggedBytes = (): number => {
    for (let times = 0; times < 3; times++) collect({ type: "minor" });
    return getHeapStatistics().used_heap_size;
  };
  for (let key = 0; key < 100; key++) map.set(key, {});
  const beforeBytes = loggedBytes();
  for (let key = 100; key < 200_000; key++) {
    map.set(key, { text: [key, key, key, key] });
    map.delete(key - 100);
  }
  // A plain map keeps all of them, some 10 MB, until there is a full collection.
  const keptBytes = loggedBytes() - beforeBytes;
  assert.ok(keptBytes < 2 ** 21, `${keptBytes} bytes are kept`);
});

test.run();
