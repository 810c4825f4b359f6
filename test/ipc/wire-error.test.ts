/** Error serialization: which fields survive, which are dropped, and how unknown errors are handled. */

import { equal, is, ok } from "uvu/assert";
import { errorBody, parseErrorFrame, toKronError } from "../../src/ipc/protocol.ts";
import { packCopy, unpackValue } from "../../src/journal/format/codec.ts";
import { AssertionError } from "../../src/primitives/assert.ts";
import { isKronError, KronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";

const test = suite("IPC errors");

/** Round-trips `error` through the wire format. */
function roundTrip(error: KronError): KronError {
  const bytes = packCopy(errorBody(error));
  return parseErrorFrame(unpackValue(bytes, 0, bytes.length) as readonly unknown[]);
}

test("preserves code, message, hint and details, including their absence", () => {
  const full = roundTrip(new KronError("KRON_CONFLICT", "No", { hint: "Try again", details: { at: 1, list: ["a"] } }));
  equal(
    [full.code, full.message, full.hint, full.details],
    ["KRON_CONFLICT", "No", "Try again", { at: 1, list: ["a"] }],
  );
  const bare = roundTrip(new KronError("KRON_CONFLICT", "No"));
  equal([bare.hint, bare.details], [undefined, undefined]);
  ok(isKronError(bare));
});

test("drops unserializable or oversized details, truncates long messages and replaces lone surrogates", () => {
  const unserializable = roundTrip(new KronError("KRON_CONFLICT", "No", { details: { map: new Map([[1, 2]]) } }));
  is(unserializable.details, undefined);
  is(roundTrip(new KronError("KRON_CONFLICT", "No", { details: { x: "x".repeat(20_000) } })).details, undefined);
  const long = roundTrip(new KronError("KRON_CONFLICT", "x".repeat(10_000), { hint: "\ud800!" }));
  is(long.message.length, 4_097);
  is(long.hint, "\ufffd!");
});

test("maps an unknown code to KRON_INTERNAL and preserves it in the details", () => {
  const unknownCode = parseErrorFrame(["KRON_FUTURE_CODE", "Something", null, { a: 1 }]);
  equal([unknownCode.code, unknownCode.details], ["KRON_INTERNAL", { a: 1, code: "KRON_FUTURE_CODE" }]);
  is(parseErrorFrame(["toString", "x", null, null]).code, "KRON_INTERNAL");
});

test("a malformed error tuple is a protocol violation", () => {
  for (const body of [[], ["KRON_CONFLICT"], [1, "x", null, null], ["K", 1, null, null], ["K", "x", 1, null]]) {
    try {
      parseErrorFrame(body);
      ok(false, JSON.stringify(body));
    } catch (error) {
      ok(isKronError(error, "KRON_IPC_PROTOCOL"), JSON.stringify(body));
    }
  }
  is(parseErrorFrame(["KRON_CONFLICT", "x", null, [1]]).details, undefined, "details that aren't a map are ignored");
});

test("converts any thrown value to a KronError, and rethrows failed assertions as uncaught", async () => {
  is(toKronError(new TypeError("oops")).message, "oops");
  is(toKronError("text").message, "text");
  const unreadable = toKronError({
    toString() {
      throw new Error("no");
    },
  });
  is(unreadable.message, "The thrown value could not be read");
  const kronError = new KronError("KRON_CONFLICT", "No");
  is(toKronError(kronError), kronError);
  const uncaught = new Promise((resolve) => process.once("uncaughtException", resolve));
  const failed = new AssertionError("invariant violated");
  is(toKronError(failed).code, "KRON_INTERNAL");
  is(await uncaught, failed);
});

test.run();
