import * as assert from "uvu/assert";
import { type ClockCorrection, withCorrection } from "../../../src/core/state/clock-corrections.ts";
import { clockToleranceMs } from "../../../src/core/state/clock-history.ts";
import { suite } from "../../support/suite.ts";

const test = suite("clock corrections");

const correctionOf = (record: number, stepMs = clockToleranceMs): ClockCorrection => ({
  sinceMs: 0,
  fromMs: 1,
  toMs: 1 + stepMs,
  record,
});

test("a full list drops its oldest small correction, or else its oldest", () => {
  const large = Array.from({ length: 63 }, (_, record) => correctionOf(record));
  const [small, next, last] = [correctionOf(63, clockToleranceMs - 1), correctionOf(64), correctionOf(65)];

  assert.equal(withCorrection(large, small), [...large, small]);
  assert.equal(withCorrection([...large, small], next), [...large, next]);
  assert.equal(withCorrection([...large, next], last), [...large.slice(1), next, last]);
});

test.run();
