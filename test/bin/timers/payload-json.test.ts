import * as assert from "uvu/assert";
import { decodePayloadJson, encodePayloadJson } from "../../../src/admin/payload-json.ts";
import { isEqualPayload } from "../../../src/core/model/payload.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { fc } from "../../support/fast-check.ts";
import { suite } from "../../support/suite.ts";

const test = suite("JSON payload encoding");

const roundTrip = (value: unknown): unknown => decodePayloadJson(JSON.parse(JSON.stringify(encodePayloadJson(value))));

const key = fc.oneof(fc.constantFrom("$int64", "$bytes", "$object", "a"), fc.string());
const payloads = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 5 },
    fc.constant(null),
    fc.boolean(),
    fc.double({ noNaN: true, noDefaultInfinity: true }).map((number) => number + 0),
    fc.bigInt({ min: -(2n ** 63n), max: 2n ** 64n - 1n }),
    fc.string({ unit: "grapheme" }),
    fc.uint8Array(),
    fc.array(tie("value"), { maxLength: 4 }),
    fc.dictionary(key, tie("value"), { maxKeys: 3 }),
  ),
})).value;

test("any payload survives a JSON round trip", () => {
  fc.assert(
    fc.property(payloads, (payload) => {
      assert.ok(isEqualPayload(roundTrip(payload), payload));
    }),
    { numRuns: 1_000 },
  );
});

test("tags values that JSON can't represent and wraps objects that look like tags", () => {
  assert.equal(encodePayloadJson({ big: 2n ** 63n, bytes: Buffer.from("hi") }), {
    big: { $int64: "9223372036854775808" },
    bytes: { $bytes: "aGk=" },
  });
  assert.equal(encodePayloadJson({ $bytes: 1n }), { $object: { $bytes: { $int64: "1" } } });
  assert.equal(encodePayloadJson({ $bytes: 1, other: 2 }), { $bytes: 1, other: 2 });
});

test("rejects a tag with invalid content", () => {
  for (const invalid of [
    { $int64: 5 },
    { $int64: "five" },
    { $int64: "1".repeat(30) },
    { $bytes: "a" },
    { $bytes: "aGk" },
    { $bytes: "aGk=\n" },
    { $bytes: null },
    { $object: [] },
    { $object: "x" },
    { deep: [{ $int64: "" }] },
  ]) {
    try {
      decodePayloadJson(invalid);
      assert.unreachable(JSON.stringify(invalid));
    } catch (error) {
      assert.ok(isKronError(error, "KRON_PAYLOAD_INVALID"), JSON.stringify(invalid));
    }
  }
});

test("rejects excessive nesting and treats __proto__ as an ordinary key", () => {
  const deep: unknown = JSON.parse(`${"[".repeat(10_000)}${"]".repeat(10_000)}`);
  assert.throws(
    () => decodePayloadJson(deep),
    (error: unknown) => isKronError(error, "KRON_PAYLOAD_INVALID"),
  );
  const named = decodePayloadJson(JSON.parse('{"__proto__":{"x":1}}')) as object;
  assert.equal(Object.keys(named), ["__proto__"]);
  assert.is(Object.getPrototypeOf(named), Object.prototype);
});

test.run();
