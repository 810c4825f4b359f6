import * as assert from "uvu/assert";
import { formatClockSkew, formatCount, formatShortDuration } from "../../src/text/format.ts";
import { suite } from "../support/suite.ts";

const test = suite("number and duration formatting");

test("formats numbers with thousands separators", () => {
  const shown = [0, 7, 999, 1_000, 12_345, 999_999, 1_000_000, -1_000].map(formatCount);
  assert.equal(shown, ["0", "7", "999", "1,000", "12,345", "999,999", "1,000,000", "-1,000"]);
});

test("formats durations with the two largest units, optionally at a fixed width", () => {
  const durations = [-5, 999, 45_000, 180_000, 182_000, 86_400_000 + 60_000];
  assert.equal(
    durations.map((ms) => formatShortDuration(ms)),
    ["0s", "0s", "45s", "3m", "3m 2s", "1d"],
  );
  assert.equal(
    durations.map((ms) => formatShortDuration(ms, { isFixedWidth: true })),
    ["0s", "0s", "45s", "3m 00s", "3m 02s", "1d 00h"],
  );
});

test("formats clock skew with a sign, in seconds once it's large", () => {
  assert.equal([null, 0, 40.4, -12_400].map(formatClockSkew), ["", "0ms", "+40ms", "-12s"]);
});

test.run();
