import { deepEqual, ok } from "node:assert/strict";
import { heapBytesOf } from "../../../src/core/values/heap-bytes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("heap bytes");

test("a small integer or a constant lives in its slot, and any other scalar takes more", () => {
  deepEqual([7, -7, true, null, undefined].map(heapBytesOf), [0, 0, 0, 0, 0]);
  ok([0.5, 2 ** 40, 1n, "", new Date(0)].every((value) => heapBytesOf(value) > 0));
});

test("text, keys, and bytes count by their length, and text with a wide character counts twice", () => {
  const growthOf = (create: (length: number) => unknown) => heapBytesOf(create(2_000)) - heapBytesOf(create(1_000));
  const values = [
    (length: number) => "é".repeat(length),
    (length: number) => "€".padEnd(length),
    (length: number) => new Uint8Array(length),
    (length: number) => ({ ["k".repeat(length)]: ["v".repeat(length)] }),
    (length: number) => Array(length).fill({}),
  ];
  deepEqual(values.map(growthOf), [1_000, 2_000, 1_000, 2_000, 64_000]);
});

test.run();
