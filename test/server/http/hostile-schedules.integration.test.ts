/** Schedules and filters that would keep a server busy: each is answered, and other callers do not wait for it. */

import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { type HttpRig, startRig } from "./http-rig.ts";

const test = suite("http, hostile schedules");
const countMax = 10_000;
let rig: HttpRig;

test.before(async () => {
  rig = await startRig();
});
test.after(() => rig.close());

const newYork = { timezone: "America/New_York" };
/** Half past two on the day on which no clock in New York shows that. */
const inGap = { ...newYork, cron: "30 2 8-14 3 +SUN" };

/** A timer's options, and its number of due times until the year 9999; `countMax` if there are more. */
const accepted: readonly (readonly [what: string, schedule: object, due: (count: number) => boolean])[] = [
  ["every second", { cron: "* * * * * *" }, (count) => count === countMax],
  ["every second of every year", { cron: "* * * * * * *" }, (count) => count === countMax],
  ["the same range 190 times", { cron: `${"0-59,".repeat(190)}0 * * * *` }, (count) => count === countMax],
  ["a leap day that is a Monday", { cron: "0 0 29 2 +MON", ...newYork }, (count) => count > 200 && count < 400],
  ["a time in a gap, made up after it", inGap, (count) => count > 7_000 && count < 8_000],
  ["a time in a gap, left out", { ...inGap, dst: "skip" }, (count) => count === 0],
];

// The first that needs this zone; the tests below find its changes of clocks known.
test("others are answered while eight thousand years of a zone are looked through", async () => {
  let [isDone, answers] = [false, 0];
  const asking = nextRuns({ cron: "0 0 1 1 *", ...newYork }).finally(() => {
    isDone = true;
  });
  while (!isDone) {
    assert.is((await rig.ask("GET", "/healthz")).status, 200);
    answers += 1;
  }
  assert.ok((await asking).length > 7_000);
  // Before it began, and behind it, there is room for some.
  assert.ok(answers > 8, `${answers} answers`);
});

for (const [what, schedule, isRight] of accepted) {
  test(`${what}: its next ${countMax} due times`, async () => {
    const dueMs = await nextRuns(schedule);
    assert.ok(isRight(dueMs.length), `${dueMs.length} due times`);
    assert.ok(dueMs.every((ms, at) => at === 0 || ms > (dueMs[at - 1] ?? 0)));
  });
}

const refused: readonly (readonly [what: string, schedule: object, error: RegExp])[] = [
  ["a date that never comes", { cron: "0 0 30 2 *" }, /No date from 1970 to 9999 matches/],
  ["a step of nothing", { cron: "*/0 * * * *" }, /a step from 1 to 60/],
  ["a number without end", { cron: `1-${"9".repeat(900)} * * * *` }, /minute from 0 to 59/],
  ["a year that no calendar has", { cron: "0 0 0 1 1 * 275760" }, /year/],
  [
    "a pattern in place of a field",
    { cron: `${"(".repeat(100)}a+${")+".repeat(100)}$ * * * *` },
    /minute from 0 to 59/,
  ],
  ["a pattern in place of a zone", { cron: "* * * * *", timezone: "((a+)+)+$" }, /IANA time zone/],
];

for (const [what, schedule, error] of refused) {
  test(`${what}: 400`, async () => {
    const { status, json, text } = await rig.ask("PUT", "/v1/timers/u", {
      token: "admin",
      body: { task: "x", ...schedule },
    });
    assert.is(status, 400, text);
    assert.match((json as { readonly error: string }).error, error);
  });
}

test("more due times than are told: 400", async () => {
  const { status } = await rig.ask("GET", `/v1/timers/t/next?count=${countMax + 1}`, { token: "reader" });
  assert.is(status, 400);
});

/** What would take a matcher of patterns for ever is a string like any other. */
const pattern = "(a+)+$";
const filters = [
  ["/v1/timers?prefix=", [pattern]],
  ["/v1/timers?task=", [pattern]],
  ["/v1/runs?timer_id=", []],
] as const;

for (const [path, names] of filters) {
  test(`${path}${pattern} finds ids with these letters`, async () => {
    for (const name of [pattern, `${"a".repeat(190)}!`]) {
      const made = await rig.ask("PUT", `/v1/timers/${encodeURIComponent(name)}`, {
        token: "admin",
        body: { task: name, every: "1h" },
      });
      assert.is(made.status, 200, made.text);
    }
    const { status, json } = await rig.ask("GET", path + encodeURIComponent(pattern), { token: "reader" });
    assert.equal([status, (json as readonly { id: string }[]).map(({ id }) => id)], [200, names]);
  });
}

test.run();

/** The next due times of a timer with this schedule. */
async function nextRuns(schedule: object): Promise<readonly number[]> {
  const made = await rig.ask("PUT", "/v1/timers/t", { token: "admin", body: { task: "x", ...schedule } });
  assert.is(made.status, 200, made.text);
  const { status, json } = await rig.ask("GET", `/v1/timers/t/next?count=${countMax}`, { token: "reader" });
  assert.is(status, 200);
  return (json as readonly string[]).map((text) => Date.parse(text));
}
