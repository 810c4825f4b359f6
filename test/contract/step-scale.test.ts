import { equal, is, ok } from "uvu/assert";
import type { JobStep } from "../../src/contract/results/job-steps.ts";
import { stepLines } from "../../src/contract/text/step-lines.ts";
import { createStepScale } from "../../src/contract/text/step-scale.ts";
import { suite } from "../support/suite.ts";

const test = suite("the waterfall's scale");
const monthMs = 30 * 86_400_000;

/** Lays out steps and sleeps end to end. A negative length is a sleep. */
function stepsOf(lengths: readonly number[]): JobStep[] {
  let atMs = 0;
  return lengths.map((length, index) => {
    const [kind, startedAtMs, durationMs] = [length < 0 ? "sleep" : "step", atMs, Math.abs(length)] as const;
    atMs += durationMs;
    return { kind, name: `s${index}`, round: 1, outcome: "completed", tries: 1, startedAtMs, durationMs };
  });
}

function widthsOf(lengths: readonly number[], isLinear = false): number[] {
  const steps = stepsOf(lengths);
  const { positionOf } = createStepScale(steps, { isLinear });
  return steps.map(({ startedAtMs, durationMs = 0 }) => positionOf(startedAtMs + durationMs) - positionOf(startedAtMs));
}

test("a month's sleep leaves room for a 2 ms step, unless the scale is linear", () => {
  const percents = (isLinear: boolean) => widthsOf([2, -monthMs, 8], isLinear).map((width) => Math.round(100 * width));
  equal(
    [percents(false), percents(true)],
    [
      [17, 17, 67],
      [0, 100, 0],
    ],
  );
  equal(
    stepLines(stepsOf([2, -monthMs, 8]), 0, 6).map(({ bar }) => bar),
    ["█     ", " ─    ", "  ████"],
  );
});

test("a wait that's no longer than the work, or has no work beside it, isn't shortened", () => {
  for (const lengths of [
    [5_000, -2_000, 5_000],
    [-monthMs, -1_000],
  ])
    is(createStepScale(stepsOf(lengths)).breaks.length, 0);
});

test("for any mix, time only moves forward, fills the axis, and keeps the steps in proportion", () => {
  let seed = 1;
  const random = (): number => {
    seed = (seed * 48_271) % 2_147_483_647;
    return seed / 2_147_483_647;
  };

  for (let round = 0; round < 200; round++) {
    const lengths = Array.from({ length: 1 + (round % 60) }, () =>
      random() < 0.4 ? -Math.ceil(monthMs ** random()) : Math.ceil(60_000 ** random()),
    );
    const widths = widthsOf(lengths);
    ok(widths.every((width) => width > 0));
    ok(Math.abs(widths.reduce((sum, width) => sum + width) - 1) < 1e-6);

    const ratios = lengths.flatMap((length, index) => (length > 0 ? (widths[index] as number) / length : []));
    ok(ratios.every((ratio) => Math.abs(ratio / (ratios[0] as number) - 1) < 1e-3));
  }
});

test.run();
