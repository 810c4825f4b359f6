/** What `kron timer status` and `kron top` say of a timer. */

import * as assert from "uvu/assert";
import { policyText, scheduleText, targetText } from "../../../bin/format/timer-text.ts";
import { labelledZone } from "../../../bin/format/times.ts";
import { parseScheduleOptions } from "../../../src/core/options/options.ts";
import { systemZones } from "../../../src/system/zone-source.ts";
import { suite } from "../../support/suite.ts";

const test = suite("timer text");
const utc = labelledZone(systemZones().get("UTC"));

test("targetText() names the task of a timer, and is empty for a callback", () => {
  assert.is(targetText({ kind: "task", task: "remind" }), "task remind");
  assert.is(targetText({ kind: "callback" }), undefined);
});

test("scheduleText() of a job says that it runs at once", () => {
  const text = (after: string) =>
    scheduleText(parseScheduleOptions("t", { after, task: "remind" }, () => undefined).definition, 0, utc);
  assert.equal([text("0ms"), text("1h")], ["immediately", "after 1h"]);
});

test("policyText() leaves out what has no effect", () => {
  const text = (options: object) =>
    policyText(parseScheduleOptions("t", { task: "remind", ...options }, () => undefined).definition);
  assert.is(text({ after: "1h" }), "overlap delay; misfire once, no time limit; 3 attempts, exponential from 30s");
  assert.is(text({ every: "1h" }), "overlap delay; misfire once within 1d; 3 attempts, exponential from 30s");
  assert.is(text({ every: "1h", misfire: "skip", retry: false }), "overlap delay; misfire skip; 1 attempt");
});

test.run();
