import * as assert from "uvu/assert";
import { ClockHistory, stepConfirmMs } from "../../../src/core/state/clock-history.ts";
import { suite } from "../../support/suite.ts";

const test = suite("clock history");

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
const dayMs = 24 * hourMs;

/** Creates a history that starts at `dayMs`. */
function createHistory(): ClockHistory {
  const history = new ClockHistory();
  history.recordStep(0, dayMs);
  return history;
}

test("a clock step starts a new span, unless it lands in or near the current one", () => {
  const history = createHistory();
  history.recordStep(dayMs + hourMs, dayMs + hourMs + minuteMs - 1);
  history.recordStep(dayMs + hourMs, dayMs + 5);
  assert.equal(history.spans, [{ fromMs: dayMs, toMs: dayMs + hourMs }]);
  history.recordStep(dayMs + 10, dayMs + hourMs + minuteMs);
  assert.equal(history.spans, [
    { fromMs: dayMs, toMs: dayMs + hourMs },
    { fromMs: dayMs + hourMs + minuteMs, toMs: dayMs + hourMs + minuteMs },
  ]);
});

test("an empty history treats all earlier time as elapsed", () => {
  const history = new ClockHistory();
  history.recordStep(5 * dayMs, 4 * dayMs);
  assert.equal(history.spans, [{ fromMs: 0, toMs: 5 * dayMs }]);
});

test("isStepUndone is true only when a backward step undoes an earlier forward step", () => {
  const isStepUndone = (...steps: (readonly [beforeMs: number, atMs: number])[]): boolean => {
    const baseMs = Date.parse("2026-01-01T00:00:00Z");
    const history = new ClockHistory();
    history.recordStep(0, baseMs);
    for (const [beforeMs, atMs] of steps) history.recordStep(baseMs + beforeMs, baseMs + atMs);
    return history.isStepUndone;
  };
  const ahead = [hourMs, 9 * dayMs] as const;
  assert.is(isStepUndone(ahead, [9 * dayMs + hourMs, 2 * hourMs]), true);
  assert.is(
    isStepUndone(ahead, [9 * dayMs + hourMs, hourMs + 5 * minuteMs]),
    false,
    "doesn't account for the elapsed hour",
  );
  assert.is(isStepUndone(ahead, [12 * dayMs, 10 * dayMs]), false, "still within the current span");
  assert.is(
    isStepUndone([hourMs, -9 * dayMs], [-9 * dayMs, dayMs], [dayMs, -5 * dayMs]),
    false,
    "earlier than the start of the log",
  );
  assert.equal([isStepUndone(), new ClockHistory().isStepUndone], [false, false]);
});

test("a forward step of a day or more isn't trusted until it has lasted a minute", () => {
  assert.is(new ClockHistory().trustedNowMs(0, 5 * dayMs), 5 * dayMs);
  const history = createHistory();
  assert.is(history.trustedNowMs(dayMs, dayMs + 5), dayMs + 5);
  assert.is(history.trustedNowMs(dayMs, 2 * dayMs - 1), 2 * dayMs - 1);
  assert.is(history.trustedNowMs(dayMs, 2 * dayMs), dayMs, "the step hasn't been recorded yet");
  history.recordStep(dayMs + 7, 2 * dayMs);
  assert.is(history.trustedNowMs(2 * dayMs, 2 * dayMs + 5), 2 * dayMs + 5, "the step is less than a day");
  history.recordStep(2 * dayMs + 7, 9 * dayMs);
  assert.is(history.trustedNowMs(9 * dayMs, 9 * dayMs + stepConfirmMs - 1), 2 * dayMs + 7);
  assert.is(history.trustedNowMs(9 * dayMs, 9 * dayMs + stepConfirmMs), 9 * dayMs + stepConfirmMs);
});

test("a step that was reverted within a minute doesn't make the same step trusted later", () => {
  for (const [lastedMs, expectedMs] of [
    [stepConfirmMs - 1, dayMs + hourMs],
    [stepConfirmMs, 9 * dayMs + hourMs],
  ] as const) {
    const history = createHistory();
    history.recordStep(dayMs, 9 * dayMs);
    history.recordStep(9 * dayMs + lastedMs, dayMs + 5 * minuteMs);
    history.recordStep(dayMs + hourMs, 9 * dayMs + hourMs);
    assert.is(history.trustedNowMs(9 * dayMs + hourMs, 9 * dayMs + hourMs), expectedMs);
  }
});

test("merges the closest spans when there are too many, but never the latest two", () => {
  const history = createHistory();
  for (let n = 2; n <= 40; n++) history.recordStep(n * dayMs - hourMs - n * minuteMs, n * dayMs);
  assert.is(history.spans.length, 16);
  assert.equal(history.spans.slice(-2), [
    { fromMs: 39 * dayMs, toMs: 40 * dayMs - hourMs - 40 * minuteMs },
    { fromMs: 40 * dayMs, toMs: 40 * dayMs },
  ]);
  // The oldest gaps were the shortest.
  assert.equal(history.spans[0], { fromMs: dayMs, toMs: 26 * dayMs - hourMs - 26 * minuteMs });
  const copy = new ClockHistory();
  copy.restore(history.spans);
  assert.equal(copy.spans, history.spans);
  // Now the latest gap is the shortest.
  history.recordStep(40 * dayMs, 40 * dayMs + minuteMs);
  assert.equal([history.spans.length, history.spans.at(-1)?.fromMs], [16, 40 * dayMs + minuteMs]);
});

test.run();
