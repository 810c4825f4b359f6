import * as assert from "uvu/assert";
import { LivedTime, leapLastsMs } from "../../../src/core/state/lived-time.ts";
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

test("mistaken is the latest span after now, and isKnown shows whether the clock has reached now before", () => {
  const lived = begun();
  assert.equal([lived.mistaken, lived.isKnown], [undefined, false]);
  lived.leap(2 * dayMs, 9 * dayMs);
  assert.equal([lived.mistaken, lived.isKnown], [undefined, true]);
  lived.leap(9 * dayMs + 5, 2 * dayMs + 5);
  assert.equal([lived.mistaken, lived.isKnown], [{ fromMs: 9 * dayMs, toMs: 9 * dayMs + 5 }, true]);
  const first = begun();
  first.leap(2 * dayMs, hourMs);
  assert.equal([first.mistaken, first.isKnown], [{ fromMs: dayMs, toMs: 2 * dayMs }, false]);
  assert.equal([new LivedTime().mistaken, new LivedTime().isKnown], [undefined, false]);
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
