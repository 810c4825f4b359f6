import assert from "node:assert/strict";
import { retentionMsOf } from "../../src/core/model/runs/history.ts";
import { scheduleOptionsOf } from "../../src/core/options/definition-options.ts";
import { parseScheduleOptions } from "../../src/core/options/options.ts";
import { withMinHistoryAge } from "../../src/core/options/policy-options.ts";
import { suite } from "../support/suite.ts";

const test = suite("a history.age below a minute, from rc.2");

const parse = (options: object) =>
  parseScheduleOptions("job", { task: "mail", after: 0, ...options }, () => undefined).definition;

test("a stored job is kept for a minute, and its options parse again, as an update needs", () => {
  const stored = { ...parse({}), history: { ageMs: 1 } };
  assert.deepEqual(parse(scheduleOptionsOf(stored, 0)).history, { ageMs: 60_000 });
  assert.strictEqual(retentionMsOf(true, stored.history.ageMs, 3_600_000), 60_000);
});

test("rounding up a row's or an export's age leaves its other options alone", () => {
  const policies = [undefined, { count: 2 }, { count: 2, age: "1s" }, { age: "2m" }];
  assert.deepEqual(
    policies.map((history) => parse(withMinHistoryAge({ history })).history),
    [undefined, { count: 2 }, { count: 2, ageMs: 60_000 }, { ageMs: 120_000 }],
  );
});

test.run();
