import * as assert from "uvu/assert";
import { LivedTime, leapLastsMs } from "../../../src/core/state/clock-history.ts";
import { suite } from "../../support/suite.ts";

const test = suite("lived-time");

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
const dayMs = 24 * hourMs;

/** Begun at a day, and gone on for an hour. */
function begun(): LivedTime {
  const lived = new LivedTime();
  lived.leap(0, dayMs);
  return lived;
}

test("leap() begins a span, unless the clock stays in the one of now or close to it", () => {
  const lived = begun();
  lived.leap(dayMs + hourMs, dayMs + hourMs + minuteMs - 1);
  lived.leap(dayMs + hourMs, dayMs + 5);
  assert.equal(lived.spans, [{ fromMs: dayMs, toMs: dayMs + hourMs }]);
  lived.leap(dayMs + 10, dayMs + hourMs + minuteMs);
  assert.equal(lived.spans, [
    { fromMs: dayMs, toMs: dayMs + hourMs },
    { fromMs: dayMs + hourMs + minuteMs, toMs: dayMs + hourMs + minuteMs },
  ]);
});

test("all time before the first that is known counts as lived", () => {
  const lived = new LivedTime();
  lived.leap(5 * dayMs, 4 * dayMs);
  assert.equal(lived.spans, [{ fromMs: 0, toMs: 5 * dayMs }]);
});

test("hasReturned is true only if the clock is back where it would have been without the leap forward", () => {
  const hasReturned = (...leaps: (readonly [beforeMs: number, atMs: number])[]): boolean => {
    const baseMs = Date.parse("2026-01-01T00:00:00Z");
    const lived = new LivedTime();
    lived.leap(0, baseMs);
    for (const [beforeMs, atMs] of leaps) lived.leap(baseMs + beforeMs, baseMs + atMs);
    return lived.hasReturned;
  };
  const ahead = [hourMs, 9 * dayMs] as const;
  assert.is(hasReturned(ahead, [9 * dayMs + hourMs, 2 * hourMs]), true);
  assert.is(hasReturned(ahead, [9 * dayMs + hourMs, hourMs + 5 * minuteMs]), false, "an hour has passed since");
  assert.is(hasReturned(ahead, [12 * dayMs, 10 * dayMs]), false, "within the current span");
  assert.is(hasReturned([hourMs, -9 * dayMs], [-9 * dayMs, dayMs], [dayMs, -5 * dayMs]), false, "before the log");
  assert.equal([hasReturned(), new LivedTime().hasReturned], [false, false]);
});

test("settledMs() is the time before a leap of a day until that has lasted a minute", () => {
  assert.is(new LivedTime().settledMs(0, 5 * dayMs), 5 * dayMs);
  const lived = begun();
  assert.is(lived.settledMs(dayMs, dayMs + 5), dayMs + 5);
  assert.is(lived.settledMs(dayMs, 2 * dayMs - 1), 2 * dayMs - 1);
  assert.is(lived.settledMs(dayMs, 2 * dayMs), dayMs, "nothing tells of the leap yet");
  lived.leap(dayMs + 7, 2 * dayMs);
  assert.is(lived.settledMs(2 * dayMs, 2 * dayMs + 5), 2 * dayMs + 5, "less than a day");
  lived.leap(2 * dayMs + 7, 9 * dayMs);
  assert.is(lived.settledMs(9 * dayMs, 9 * dayMs + leapLastsMs - 1), 2 * dayMs + 7);
  assert.is(lived.settledMs(9 * dayMs, 9 * dayMs + leapLastsMs), 9 * dayMs + leapLastsMs);
});

test("a leap that was taken back within a minute does not confirm the same leap later", () => {
  for (const [lastedMs, settledMs] of [
    [leapLastsMs - 1, dayMs + hourMs],
    [leapLastsMs, 9 * dayMs + hourMs],
  ] as const) {
    const lived = begun();
    lived.leap(dayMs, 9 * dayMs);
    lived.leap(9 * dayMs + lastedMs, dayMs + 5 * minuteMs);
    lived.leap(dayMs + hourMs, 9 * dayMs + hourMs);
    assert.is(lived.settledMs(9 * dayMs + hourMs, 9 * dayMs + hourMs), settledMs);
  }
});

test("of many spans the closest are joined, and the latest two are kept", () => {
  const lived = begun();
  for (let n = 2; n <= 40; n++) lived.leap(n * dayMs - hourMs - n * minuteMs, n * dayMs);
  assert.is(lived.spans.length, 16);
  assert.equal(lived.spans.slice(-2), [
    { fromMs: 39 * dayMs, toMs: 40 * dayMs - hourMs - 40 * minuteMs },
    { fromMs: 40 * dayMs, toMs: 40 * dayMs },
  ]);
  // The oldest gaps were the shortest.
  assert.equal(lived.spans[0], { fromMs: dayMs, toMs: 26 * dayMs - hourMs - 26 * minuteMs });
  const copy = new LivedTime();
  copy.restore(lived.spans);
  assert.equal(copy.spans, lived.spans);
});

test.run();
