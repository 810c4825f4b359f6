import * as assert from "uvu/assert";
import { errorPattern, truncateWithEllipsis } from "../../../src/core/apply/error-pattern.ts";
import { suite } from "../../support/suite.ts";

const test = suite("error patterns");

test("errorPattern() masks values that vary between jobs", () => {
  assert.is(errorPattern('Order 4711 of "Ada" failed.\n  at line 3'), "Order … of … failed.");
  assert.is(errorPattern("Can't reach ada@example.org at 10.0.0.7:25"), "Can't reach … at …");
  assert.is(errorPattern("No user 'bob' (9b1deb4d-3b7d-4bad-9bdd-2b0d7b3dcb6d)"), "No user … (…)");
});

test("errorPattern() keeps status codes and exit codes", () => {
  assert.is(errorPattern("Request 17 failed with status code 503"), "Request … failed with status code 503");
  assert.is(errorPattern("Expected exit code 0, got 2"), "Expected exit code 0, got 2");
});

test("errorPattern() keeps the command name and the pattern of its output", () => {
  assert.is(
    errorPattern('Expected exit code 0 of "./backup.sh", got exit code 1: "No room for \\"shop\\" on sda1"'),
    "Expected exit code 0 of ./backup.sh, got exit code 1: No room for … on …",
  );
  assert.is(
    errorPattern('Command "./backup.sh" failed with exit code 1: "No room for \\"shop\\" on sda1"'),
    "Command ./backup.sh failed with exit code 1: No room for … on …",
  );
});

test("truncation doesn't split surrogate pairs", () => {
  assert.is(truncateWithEllipsis("abcd", 4), "abcd");
  assert.is(truncateWithEllipsis("ab😀cd", 4), "ab…");
});

test.run();
