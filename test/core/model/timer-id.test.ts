import * as assert from "uvu/assert";
import { isStorableId, parseTimerId } from "../../../src/core/model/ids.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("timer IDs");

test("parseTimerId() accepts printable IDs of up to 1,024 bytes", () => {
  for (const id of [
    "a",
    "reports:daily",
    "invite reminder/42",
    "<img onerror=x>",
    "été",
    "😀",
    "x".repeat(1_024),
    "é".repeat(512),
  ])
    assert.is(parseTimerId(id), id);
  assert.is(parseTimerId("__proto__"), "__proto__");
});

test("parseTimerId() rejects invalid IDs with a reason", () => {
  const cases: readonly (readonly [unknown, RegExp])[] = [
    ["", /got an empty string/],
    ["x".repeat(1_025), /which is too long/],
    ["é".repeat(513), /which is too long/],
    [`${"x".repeat(1_023)}é`, /which is too long/],
    ["a\ud800", /lone surrogate/],
    ["a\u0000", /contains U\+0000/],
    ["a\nb", /contains U\+000A/],
    ["\u001b[2J", /contains U\+001B/],
    ["a\u007f", /contains U\+007F/],
    ["a\u009bb", /contains U\+009B/],
    ["a\u2028b", /contains U\+2028/],
    ["a\u2029", /contains U\+2029/],
    ["a\u202eb", /contains U\+202E/],
    ["a\u2066b", /contains U\+2066/],
    [" a", /leading or trailing whitespace/],
    ["a ", /leading or trailing whitespace/],
    ["   ", /leading or trailing whitespace/],
    ["\u00a0a", /leading or trailing whitespace/],
    ["\ufeffa", /leading or trailing whitespace/],
    [undefined, /got undefined/],
    [null, /got null/],
    [5, /got 5/],
    [["a"], /got an array/],
    [new String("a"), /got a String/],
    [{ toString: () => "a" }, /got an object/],
    [Symbol("a"), /got a symbol/],
  ];
  for (const [id, reason] of cases) {
    try {
      parseTimerId(id);
    } catch (error) {
      assert.ok(isKronError(error, "KRON_ID_INVALID"));
      assert.match(error.message, /^Expected an ID to be a string of 1 to 1024 bytes, got /);
      assert.match(error.message, reason);
      assert.ok(error.hint);
      continue;
    }
    assert.unreachable(String(reason));
  }
});

test("any well-formed string of 1 to 1,024 bytes can be stored as an ID", () => {
  for (const id of ["a", " ", "a".repeat(1_024), "ā".repeat(512), "🙂".repeat(256)]) assert.ok(isStorableId(id), id);
  for (const id of ["", "a".repeat(1_025), "ā".repeat(513), "🙂".repeat(256).slice(1)])
    assert.not.ok(isStorableId(id), id);
});

test.run();
