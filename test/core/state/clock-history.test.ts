import * as assert from "uvu/assert";
import { LivedTime, leapLastsMs } from "../../../src/core/state/clock-history.ts";
import { suite } from "../../support/suite.ts";

const test = suite("clock history");

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
const dayMs = 24 * hourMs;

/** Creates a history that starts at `dayMs`. */
function begun(): LivedTime {
  const lived = new LivedTime();
  lived.leap(0, dayMs);
  return lived;
}

test("a clock step starts a new span, unless it lands in or near the current one", () => {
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

test("an empty history treats all earlier time as elapsed", () => {
  const lived = new LivedTime();
  lived.leap(5 * dayMs, 4 * dayMs);
  assert.equal(lived.spans, [{ fromMs: 0, toMs: 5 * dayMs }]);
});

test("hasReturned is true only when a backward step undoes an earlier forward step", () => {
  const hasReturned = (...leaps: (readonly [beforeMs: number, atMs: number])[]): boolean => {
    const baseMs = Date.parse("2026-01-01T00:00:00Z");
    const lived = new LivedTime();
    lived.leap(0, baseMs);
    for (const [beforeMs, atMs] of leaps) lived.leap(baseMs + beforeMs, baseMs + atMs);
    return lived.hasReturned;
  };
  const ahead = [hourMs, 9 * dayMs] as const;
  assert.is(hasReturned(ahead, [9 * dayMs + hourMs, 2 * hourMs]), true);
  assert.is(
    hasReturned(ahead, [9 * dayMs + hourMs, hourMs + 5 * minuteMs]),
    false,
    "doesn't account for the elapsed hour",
  );
  assert.is(hasReturned(ahead, [12 * dayMs, 10 * dayMs]), false, "still within the current span");
  assert.is(
    hasReturned([hourMs, -9 * dayMs], [-9 * dayMs, dayMs], [dayMs, -5 * dayMs]),
    false,
    "earlier than the start of the log",
  );
  assert.equal([hasReturned(), new LivedTime().hasReturned], [false, false]);
});

test("a forward step of a day or more isn't trusted until it has lasted a minute", () => {
  assert.is(new LivedTime().settledMs(0, 5 * dayMs), 5 * dayMs);
  const lived = begun();
  assert.is(lived.settledMs(dayMs, dayMs + 5), dayMs + 5);
  assert.is(lived.settledMs(dayMs, 2 * dayMs - 1), 2 * dayMs - 1);
  assert.is(lived.settledMs(dayMs, 2 * dayMs), dayMs, "the step hasn't been recorded yet");
  lived.leap(dayMs + 7, 2 * dayMs);
  assert.is(lived.settledMs(2 * dayMs, 2 * dayMs + 5), 2 * dayMs + 5, "the step is less than a day");
  lived.leap(2 * dayMs + 7, 9 * dayMs);
  assert.is(lived.settledMs(9 * dayMs, 9 * dayMs + leapLastsMs - 1), 2 * dayMs + 7);
  assert.is(lived.settledMs(9 * dayMs, 9 * dayMs + leapLastsMs), 9 * dayMs + leapLastsMs);
});

test("a step that was reverted within a minute doesn't make the same step trusted later", () => {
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

test("merges the closest spans when there are too many, but never the latest two", () => {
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
