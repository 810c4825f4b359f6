import * as assert from "uvu/assert";
import {
  isNonRetriable,
  NonRetriableError,
  RetryAfterError,
  retryDelayMs,
  snoozeMsOf,
} from "../../../src/core/model/items/retry.ts";
import { fromLoggedError, toLoggedError } from "../../../src/core/model/runs/logged-error.ts";
import { maxDurationMs } from "../../../src/core/time/duration.ts";
import { suite } from "../../support/suite.ts";

const test = suite("retry errors");

test("recognizes NonRetriableError and RetryAfterError in their logged form", () => {
  const cause = new Error("stolen");
  assert.ok(isNonRetriable(toLoggedError(new NonRetriableError("Card reported stolen", { cause }))));
  assert.not.ok(isNonRetriable(toLoggedError(cause)));
  const retryAfterError = toLoggedError(new RetryAfterError("Busy", "90s", { cause }));
  assert.is(retryAfterError[0], "RetryAfterError");
  assert.is(retryDelayMs(retryAfterError, 30_000, 0), 90_000);
  assert.throws(() => new RetryAfterError("Busy", "soon"), /delay/);
});

test("subclasses keep their retry behavior even with a custom name and details", () => {
  // More details than the log can store.
  const details = Object.fromEntries(Array.from({ length: 100 }, (_, i) => [`field${i}`, "x".repeat(50)]));
  class CardDeclined extends NonRetriableError {
    override name = "CardDeclined";
    readonly details = details;
  }
  class Throttled extends RetryAfterError {
    override name = "Throttled";
    readonly details = { status: 429 };
  }
  const declined = toLoggedError(new CardDeclined("No"));
  assert.equal([declined[0], isNonRetriable(declined), declined[4]?.field0], ["CardDeclined", true, details.field0]);
  // Errors from a thread or another process go through this round trip.
  assert.ok(isNonRetriable(toLoggedError(fromLoggedError(declined))));
  assert.equal(toLoggedError(new Throttled("Busy", "90s"))[4], { retryAfterMs: 90_000, status: 429 });
});

test("a Retry-After header in seconds sets a minimum delay, capped at one day", () => {
  const delayFor = (details?: object): number =>
    retryDelayMs(toLoggedError(Object.assign(new Error("429"), { details })), 30_000, 0);
  assert.equal(
    [delayFor(), delayFor({ retryAfter: "120" }), delayFor({ retryAfter: "5" }), delayFor({ retryAfter: "999999999" })],
    [30_000, 120_000, 30_000, 86_400_000],
  );
  assert.equal(
    [delayFor({ retryAfter: "9".repeat(400) }), delayFor({ retryAfter: "0000000060" })],
    [86_400_000, 60_000],
  );
  // HTTP dates and invalid delays fall back to the retry policy.
  assert.equal(
    [delayFor({ retryAfter: "Sun, 06 Nov 2026 08:49:37 GMT" }), delayFor({ retryAfterMs: -1 })],
    [30_000, 30_000],
  );
});

test("a delay in an error's details can't exceed the longest duration", () => {
  const errorWith = (name: string) => ["Error", "Busy", null, null, { [name]: Number.MAX_SAFE_INTEGER }] as const;
  assert.is(retryDelayMs(errorWith("retryAfterMs"), 0, 0), maxDurationMs);
  assert.is(snoozeMsOf(errorWith("snoozeMs")), maxDurationMs);
});

test.run();
