/**
 * Expensive schedules and filters. Each must get a response, and a long time zone scan must not block other callers.
 */

import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { type HttpRig, startRig } from "./http-rig.ts";

const test = suite("hostile schedules");
const maxCount = 10_000;
let rig: HttpRig;

test.before(async () => {
  rig = await startRig();
});
test.after(() => rig.close());

const newYork = { timezone: "America/New_York" };
/** 2:30 a.m. on the day that New York's clocks skip that time. */
const inGap = { ...newYork, cron: "30 2 8-14 3 +SUN" };

/** Each schedule, with a check on its number of due times through the year 9999, capped at `maxCount`. */
const accepted: readonly (readonly [description: string, schedule: object, due: (count: number) => boolean])[] = [
  ["every second", { cron: "* * * * * *" }, (count) => count === maxCount],
  ["every second of every year", { cron: "* * * * * * *" }, (count) => count === maxCount],
  ["the same range 190 times", { cron: `${"0-59,".repeat(190)}0 * * * *` }, (count) => count === maxCount],
  ["a leap day that falls on a Monday", { cron: "0 0 29 2 +MON", ...newYork }, (count) => count > 200 && count < 400],
  ["a time in a DST gap, run after the gap", inGap, (count) => count > 7_000 && count < 8_000],
  ["a time in a DST gap, skipped", { ...inGap, dst: "skip" }, (count) => count === 0],
];

// Must be the first test to use this time zone, because its transitions are cached afterward.
test("stays responsive while scanning 8,000 years of time zone transitions", async () => {
  let [isDone, responseCount] = [false, 0];
  const pending = nextRuns({ cron: "0 0 1 1 *", ...newYork }).finally(() => {
    isDone = true;
  });
  while (!isDone) {
    assert.is((await rig.send("GET", "/healthz")).status, 200);
    responseCount += 1;
  }
  assert.ok((await pending).length > 7_000);
  // Even a blocking scan would let a few requests through, before it starts and after it ends.
  assert.ok(responseCount > 8, `${responseCount} responses`);
});

for (const [description, schedule, isExpectedCount] of accepted) {
  test(`${description}: lists up to ${maxCount} due times`, async () => {
    const dueMs = await nextRuns(schedule);
    assert.ok(isExpectedCount(dueMs.length), `${dueMs.length} due times`);
    assert.ok(dueMs.every((ms, at) => at === 0 || ms > (dueMs[at - 1] ?? 0)));
  });
}

const rejected: readonly (readonly [description: string, schedule: object, error: RegExp])[] = [
  ["a date that doesn't exist", { cron: "0 0 30 2 *" }, /No date from 1970 to 9999 matches/],
  ["a step of zero", { cron: "*/0 * * * *" }, /a step from 1 to 60/],
  ["a 900-digit number", { cron: `1-${"9".repeat(900)} * * * *` }, /minute from 0 to 59/],
  ["an out-of-range year", { cron: "0 0 0 1 1 * 275760" }, /year/],
  [
    "a regular expression as a cron field",
    { cron: `${"(".repeat(100)}a+${")+".repeat(100)}$ * * * *` },
    /minute from 0 to 59/,
  ],
  ["a regular expression as a time zone", { cron: "* * * * *", timezone: "((a+)+)+$" }, /IANA time zone/],
];

for (const [description, schedule, error] of rejected) {
  test(`${description}: 400`, async () => {
    const { status, json, text } = await rig.send("PUT", "/v1/timers/u", {
      token: "admin",
      body: { task: "x", ...schedule },
    });
    assert.is(status, 400, text);
    assert.match((json as { readonly error: string }).error, error);
  });
}

test("too many due times requested: 400", async () => {
  const { status } = await rig.send("GET", `/v1/timers/t/next?count=${maxCount + 1}`, { token: "reader" });
  assert.is(status, 400);
});

/** This regular expression would backtrack catastrophically, but filters are plain strings. */
const pattern = "(a+)+$";
const filters = [
  ["/v1/timers?prefix=", [pattern]],
  ["/v1/timers?task=", [pattern]],
] as const;

for (const [path, names] of filters) {
  test(`${path}${pattern} matches literally`, async () => {
    for (const name of [pattern, `${"a".repeat(190)}!`]) {
      const created = await rig.send("PUT", `/v1/timers/${encodeURIComponent(name)}`, {
        token: "admin",
        body: { task: name, every: "1h" },
      });
      assert.is(created.status, 200, created.text);
    }
    const { status, json } = await rig.send("GET", path + encodeURIComponent(pattern), { token: "reader" });
    assert.equal([status, (json as readonly { id: string }[]).map(({ id }) => id)], [200, names]);
  });
}

test.run();

/** Creates a timer with `schedule` and returns its upcoming due times. */
async function nextRuns(schedule: object): Promise<readonly number[]> {
  const created = await rig.send("PUT", "/v1/timers/t", { token: "admin", body: { task: "x", ...schedule } });
  assert.is(created.status, 200, created.text);
  const { status, json } = await rig.send("GET", `/v1/timers/t/next?count=${maxCount}`, { token: "reader" });
  assert.is(status, 200);
  return (json as readonly string[]).map((text) => Date.parse(text));
}
