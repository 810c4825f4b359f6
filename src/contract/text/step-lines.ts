/** Draws what a job did as a waterfall in text, for the terminal UI and the CLI. Escape the lines for display. */

import { stringifyJson } from "../../core/values/json.ts";
import { formatCount } from "../../text/format.ts";
import type { Tone } from "../../text/palette.ts";
import type { JobStep } from "../results/job-steps.ts";
import {
  describeStep,
  firstStartOf,
  formatStepDuration,
  nameOfStep,
  numberOfTry,
  previewResult,
  summarizeTry,
  toneOfStep,
} from "./step-record.ts";
import { createStepScale, type StepScale, spanOf, triesOf } from "./step-scale.ts";

/** A line of the waterfall, for a terminal. */
export interface StepLine {
  /** Set on the first line of each round, if there's more than one. */
  readonly heading: string | undefined;
  readonly atMs: number;
  readonly name: string;
  readonly bar: string;
  readonly duration: string;
  readonly text: string;
  readonly tone: Tone;
  /** Its earlier tries' errors, and the start of its result. */
  readonly notes: readonly string[];
}

/** Draws steps as a waterfall, in the order given. Each bar is `barWidth` characters wide. */
export function stepLines(steps: readonly JobStep[], nowMs: number, barWidth: number): StepLine[] {
  const scale = createStepScale(steps);
  const hasRounds = steps.some(({ round }) => round > 1);

  return steps.map((step, index) => ({
    heading: hasRounds && step.round !== steps[index - 1]?.round ? `Round ${formatCount(step.round)}` : undefined,
    atMs: firstStartOf(step),
    name: nameOfStep(step),
    bar: drawBar(step, scale, barWidth),
    duration: formatStepDuration(step),
    text: describeStep(step, nowMs),
    tone: toneOfStep(step),
    notes: [
      ...(step.earlierTries ?? []).map((each, at) => `Try ${numberOfTry(step, at)}: ${summarizeTry(each)}`),
      previewResult(step, (value) => stringifyJson(value, "plain")),
    ].filter(Boolean),
  }));
}

function drawBar(step: JobStep, { positionOf }: StepScale, width: number): string {
  const cells = Array.from({ length: width }, () => " ");
  for (const each of triesOf(step)) {
    const { fromMs, toMs } = spanOf(each);
    const start = Math.min(width - 1, Math.floor(positionOf(fromMs) * width));
    const glyph = step.kind === "step" ? (each === step ? "█" : "▒") : "─";
    cells.fill(
      each.durationMs === undefined ? "◆" : glyph,
      start,
      Math.max(start + 1, Math.round(positionOf(toMs) * width)),
    );
  }
  return cells.join("");
}
