import { runInNewContext } from "node:vm";
import * as assert from "uvu/assert";
import { AssertionError, assert as kronAssert, unreachable } from "../../src/primitives/assert.ts";
import { ERROR_CODES } from "../../src/primitives/error-codes.ts";
import {
  codeOf,
  isKronError,
  isMissingResponse,
  KronError,
  messageOf,
  outcomeUnknown,
} from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";

const test = suite("errors");

test("codeOf() handles errors from another realm, such as Node's errors under Jest", () => {
  assert.is(codeOf(runInNewContext('Object.assign(new Error("gone"), { code: "ENOENT" })')), "ENOENT");
  for (const error of [new Error("bare"), undefined, null, "ENOENT"]) assert.is(codeOf(error), undefined);
});

test("a change with no response becomes KRON_OUTCOME_UNKNOWN and keeps the original hint", () => {
  const late = new KronError("KRON_REQUEST_TIMEOUT", "late", { hint: "Use https" });
  assert.equal([late, new KronError("KRON_CONFLICT", "no"), new Error("no")].map(isMissingResponse), [
    true,
    false,
    false,
  ]);
  const unknown = outcomeUnknown(late);
  assert.equal([unknown.code, unknown.cause], ["KRON_OUTCOME_UNKNOWN", late]);
  assert.match(unknown.hint ?? "", /only created once\. Use https$/);
  assert.match(outcomeUnknown(new KronError("KRON_DISCONNECTED", "cut")).hint ?? "", /only created once$/);
  assert.is(outcomeUnknown(unknown), unknown);
});

test("KronError exposes its code, hint, cause, and details", () => {
  const cause = new Error("below");
  const error = new KronError("KRON_CONFLICT", "Expected this, got that", { hint: "Try", cause, details: { pid: 1 } });
  assert.is(error.name, "KronError");
  assert.is(error.code, "KRON_CONFLICT");
  assert.is(error.hint, "Try");
  assert.is(error.cause, cause);
  assert.equal(error.details, { pid: 1 });
  const bare = new KronError("KRON_CONFLICT", "Expected this, got that");
  assert.not.ok("cause" in bare);
  assert.is(bare.hint, undefined);
});

test("isKronError() checks the code and rejects other errors", () => {
  const error = new KronError("KRON_CONFLICT", "x");
  assert.ok(isKronError(error));
  assert.ok(isKronError(error, "KRON_CONFLICT"));
  assert.not.ok(isKronError(error, "KRON_STOPPED"));
  assert.not.ok(isKronError(new Error("x")));
  assert.not.ok(isKronError({ code: "KRON_CONFLICT" }));
});

test("messageOf() returns a string for any thrown value", () => {
  assert.equal([new Error("boom"), "text", undefined].map(messageOf), ["boom", "text", "undefined"]);
  assert.is(messageOf({ message: "No funds" }), "No funds");
  assert.is(messageOf(Object.create(null)), "The thrown value could not be read");
});

test("error codes start with KRON_, and their descriptions have no trailing period", () => {
  for (const [code, meaning] of Object.entries(ERROR_CODES)) {
    assert.match(code, /^KRON_[A-Z_]+$/);
    assert.not.match(meaning, /\.$/);
  }
});

test("assert() accepts true conditions and throws for false ones", () => {
  kronAssert(true, "it holds");
  assert.throws(
    () => kronAssert(false, "it holds"),
    (error: unknown) => error instanceof AssertionError && error.message === "Assertion failed: it holds",
  );
  assert.throws(() => unreachable("odd" as never), /Unexpected value odd/);
});

test("a subclass of KronError only matches its own instances", () => {
  class AppError extends KronError {}
  assert.instance(new AppError("KRON_CONFLICT", "no"), AppError);
  assert.instance(new AppError("KRON_CONFLICT", "no"), KronError);
  assert.not.instance(new KronError("KRON_CONFLICT", "no"), AppError);
});

test.run();
