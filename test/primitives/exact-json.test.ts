/** Parsing JSON without silently rounding integers. */

import * as assert from "uvu/assert";
import { isKronError } from "../../src/primitives/errors.ts";
import { checkIntegers, parseExactJson } from "../../src/primitives/exact-json.ts";
import { suite } from "../support/suite.ts";

const test = suite("exact JSON");

test("parseExactJson() accepts exact integers, floats, and long digit runs inside strings", () => {
  const text =
    '{"id":9007199254740992,"text":"9007199254740993 \\\\\\" 9007199254740993","share":0.1234567890123456789}';
  assert.equal(parseExactJson(text), JSON.parse(text));
  assert.equal(parseExactJson("[1e300,-9007199254740991]"), [1e300, -9007199254740991]);
  assert.is(parseExactJson(JSON.stringify(2 ** 60)), 2 ** 60);
});

test("a decimal point doesn't let an integer be rounded, but a float may be printed in full", () => {
  assert.throws(
    () => parseExactJson("1234567890123456789.0"),
    (error: unknown) => isKronError(error, "KRON_PAYLOAD_INVALID"),
  );
  for (const text of ["1234567890123456768.000000", "1234567890123456800.0", "1.234567890123456789e18"])
    assert.is(parseExactJson(text), Number(text));
});

test("parseExactJson() rejects invalid JSON and integers that would be rounded", () => {
  // A double holds this one exactly, but prints it as 1541815603606036500.
  const snowflake = "1541815603606036480";
  for (const digits of [snowflake, "9007199254740993", "-9007199254740993", "18446744073709551615", "1".repeat(400)]) {
    try {
      parseExactJson(`{"deep":[{"id":${digits}}]}`);
      assert.unreachable(digits);
    } catch (error) {
      assert.ok(isKronError(error, "KRON_PAYLOAD_INVALID"), String(error));
      assert.match(error.message, digits.slice(0, 40));
    }
  }
  assert.throws(
    () => parseExactJson("{"),
    (error: unknown) => error instanceof SyntaxError,
  );
});

test("checkIntegers() takes linear time on an unterminated string", () => {
  // Quadratic time would take hours.
  checkIntegers(`1234567890123456"${'\\"'.repeat(1_000_000)}`);
});

test.run();
