import * as assert from "uvu/assert";
import { encodeValue } from "../../../src/core/values/encoded-value.ts";
import { storedBytesOf } from "../../../src/core/values/stored-bytes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("stored bytes");

test("is close to a value's encoded size", () => {
  for (const value of ["x".repeat(900), "停".repeat(900), { list: [1.5, null, new Uint8Array(900)] }])
    assert.ok(Math.abs(storedBytesOf(value) - Number(encodeValue(value, "value", 4_096)?.length)) < 50);
});

test("doesn't change when an object does", () => {
  const progress = { note: "" };
  const bytes = storedBytesOf(progress);
  progress.note = "Edited by a listener";
  assert.is(storedBytesOf(progress), bytes);
});

test.run();
