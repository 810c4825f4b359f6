/** Tests how `kron timer status` and `kron tui` describe a timer. */

import * as assert from "uvu/assert";
import { describeClockChanges } from "../../../bin/format/clock-change-text.ts";
import { formatPolicies, formatSchedule, formatTarget } from "../../../bin/format/timer-text.ts";
import { withZoneLabels } from "../../../bin/format/times.ts";
import { parseScheduleOptions } from "../../../src/core/options/options.ts";
import { systemZones } from "../../../src/system/zone-source.ts";
import { suite } from "../../support/suite.ts";

const test = suite("timer descriptions");
const utc = withZoneLabels(systemZones().get("UTC"));

test("names a task target and omits a callback target", () => {
  assert.is(formatTarget({ kind: "task", task: "remind" }), "task remind");
  assert.is(formatTarget({ kind: "callback" }), undefined);
});

test('describes a zero delay as "immediately"', () => {
  const text = (after: string) =>
    formatSchedule(parseScheduleOptions("t", { after, task: "remind" }, () => undefined).definition, 0, utc);
  assert.equal([text("0ms"), text("1h")], ["immediately", "after 1h"]);
});

test("omits policy settings that have no effect", () => {
  const text = (options: object) =>
    formatPolicies(parseScheduleOptions("t", { task: "remind", ...options }, () => undefined).definition);
  assert.is(text({ after: "1h" }), "overlap delay; misfire once, no time limit; 3 attempts, exponential from 30s");
  assert.is(text({ every: "1h" }), "overlap delay; misfire once, no time limit; 3 attempts, exponential from 30s");
  assert.is(text({ every: "1h", misfire: "skip", retry: false }), "overlap delay; misfire skip; 1 attempt");
});

test("a clock change is only described when it's near the next run", () => {
  const options = { every: "1mo", starts: "2027-01-31T02:30", timezone: "Europe/Rome" };
  const { definition } = parseScheduleOptions("t", options, () => undefined);
  const countAt = (next: string) => describeClockChanges("t", definition, Date.parse(next)).length;
  assert.equal(["2027-09-30T00:30Z", "2027-10-31T00:30Z"].map(countAt), [0, 1]);
});

test.run();
