import assert from "node:assert/strict";
import { RetryAfterError, SnoozeError } from "../../src/index.ts";
import { parseRetryAfter } from "../../src/runners/retry-after.ts";
import { createTestKron, VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("Retry-After");

/** The examples in RFC 9110, sections 10.2.3 and 5.6.7, each with a time at which it means two minutes. */
const rfcExamples = [
  ["Fri, 31 Dec 1999 23:59:59 GMT", "1999-12-31T23:57:59Z"],
  ["120", "1999-12-31T23:57:59Z"],
  ["Sun, 06 Nov 1994 08:49:37 GMT", "1994-11-06T08:47:37Z"],
  ["Sunday, 06-Nov-94 08:49:37 GMT", "1994-11-06T08:47:37Z"],
  ["Sun Nov  6 08:49:37 1994", "1994-11-06T08:47:37Z"],
] as const;

/** Passes the header to everything that takes one, and returns how many seconds each waited. */
async function waitsOf(header: string | null | undefined, now = "2027-03-01T00:00:00Z") {
  const clock = new VirtualClock(now);
  await using kron = await createTestKron({ clock, logger: false });
  const waits: Record<string, number> = {};
  const errors = {
    pause: undefined,
    snooze: new SnoozeError(header),
    retry: new RetryAfterError("Busy", header),
    when: new Error("Busy"),
  };

  await kron.queue("pause").pause({ group: "7", for: header ?? null });
  for (const [name, error] of Object.entries(errors)) {
    const retry = { base: "45s", when: () => name !== "when" || header };
    const task = kron.task(name, { retry }, ({ attempt, snoozeCount }) => {
      if (error !== undefined && attempt + snoozeCount === 1) throw error;
      waits[name] = (clock.nowMs() - Date.parse(now)) / 1_000;
    });
    await task.enqueue(null, { group: "7" });
  }

  await clock.advance("3m");
  return waits;
}

for (const [header, now] of rfcExamples) {
  test(`everything takes "${header}"`, async () => {
    assert.deepEqual(await waitsOf(header, now), { pause: 120, snooze: 120, retry: 120, when: 120 });
    assert.strictEqual(parseRetryAfter({ "retry-after": header, date: new Date(now).toUTCString() }), "120");
  });
}

test("seconds may be fractional, as some servers send them", async () => {
  assert.deepEqual(await waitsOf("119.25"), { pause: 119.25, snooze: 119.25, retry: 119.25, when: 119.25 });
  assert.strictEqual(parseRetryAfter({ "retry-after": "119.25" }), "120");
});

test("zero, a negative number, or a past date means no wait", async () => {
  for (const header of ["0", "-3", "Sunday, 06-Nov-94 08:49:37 GMT"])
    assert.deepEqual(await waitsOf(header), { pause: 0, snooze: 0, retry: 0, when: 0 });
});

test("without a header, a retry follows its policy, and a pause or a snooze lasts 30 seconds", async () => {
  for (const header of [null, undefined])
    assert.deepEqual(await waitsOf(header), { pause: 30, snooze: 30, retry: 45, when: 45 });
  assert.strictEqual(parseRetryAfter({}), undefined);
});

test("a header never starts or ends an indefinite pause", async () => {
  await using kron = await createTestKron({ logger: false });
  const queue = kron.queue("mail");
  await assert.rejects(queue.pause({ for: undefined }), { code: "KRON_OPTION_INVALID" });

  await queue.pause();
  for (const header of [null, "0", "120"]) assert.strictEqual((await queue.pause({ for: header })).changed, false);
});

test("a date may have a short year in this century or a leap second, but it must exist", () => {
  const secondsUntil = (date: string) =>
    parseRetryAfter({ "retry-after": date, date: "Sat, 31 Dec 2016 23:59:00 GMT" });
  assert.strictEqual(secondsUntil("Saturday, 31-Dec-16 23:59:30 GMT"), "30");
  assert.strictEqual(secondsUntil("Sat Dec 31 23:59:60 2016"), "60");
  for (const date of ["31 Feb 2017 00:00:00", "01 Foo 2017 00:00:00", "01 Jan 2017 24:00:00"])
    assert.strictEqual(secondsUntil(`Sun, ${date} GMT`), undefined);
});

test.run();
