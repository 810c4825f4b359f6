import * as assert from "uvu/assert";
import { isEqualData } from "../../../src/core/values/plain-data.ts";
import { suite } from "../../support/suite.ts";

const test = suite("payload equality");

const values: readonly unknown[] = [
  null,
  true,
  0,
  1,
  "1",
  new Uint8Array([1, 2]),
  new Uint8Array([1, 3]),
  new Uint8Array([1]),
  [],
  [1, 2],
  [1, [2]],
  {},
  { a: 1 },
  { b: 1 },
  { a: 1, b: undefined },
  { a: { b: [1, null] } },
];

test("a payload equals its copy and nothing else", () => {
  for (const [i, a] of values.entries()) {
    for (const [j, b] of values.entries()) {
      assert.is(isEqualData(a, structuredClone(b)), i === j, `${JSON.stringify(a)} and ${JSON.stringify(b)}`);
    }
  }
});

test("treats null and undefined as equal, and ignores key order", () => {
  assert.ok(isEqualData(null, undefined));
  assert.ok(isEqualData(undefined, null));
  assert.not.ok(isEqualData(undefined, 0));
  assert.not.ok(isEqualData({}, undefined));
  assert.ok(isEqualData({ a: 1, b: 2 }, { b: 2, a: 1 }));
});

test("distinguishes arrays and byte arrays from objects with the same keys", () => {
  assert.not.ok(isEqualData([1], { 0: 1 }));
  assert.not.ok(isEqualData({ 0: 1 }, [1]));
  assert.not.ok(isEqualData(new Uint8Array([1]), { 0: 1 }));
  assert.not.ok(isEqualData([1], new Uint8Array([1])));
});

test.run();
