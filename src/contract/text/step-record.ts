/**
 * The wording for what a job did (`job.steps`), shared by the dashboard, the terminal UI, and the CLI. Names, errors, and
 * results are user data, so escape the text for display.
 */

import { summarizeMessage } from "../../core/model/runs/error-fingerprint.ts";
import { maxResultBytes, maxRoundResultBytes } from "../../core/model/runs/kept-results.ts";
import { formatCount, pluralize } from "../../text/format.ts";
import type { Tone } from "../../text/palette.ts";
import {
  bidiIsolate,
  formatDurationLabel,
  formatRoughDuration,
  sentences,
  truncateWithEllipsis,
} from "../../text/prose.ts";
import type { JobStep, JobSteps, StepTry } from "../results/job-steps.ts";
import { describeChildren } from "./children-text.ts";
import { triesOf } from "./step-scale.ts";

const tones: Readonly<Record<JobStep["outcome"], Tone>> = {
  completed: "good",
  failed: "bad",
  "timed-out": "warn",
  interrupted: "warn",
  running: "info",
  waiting: "info",
  abandoned: "dim",
};

const maxPreviewChars = 200;
const resultLimits = `Kron keeps up to ${maxResultBytes / 1_024} KiB for a step, and ${maxRoundResultBytes / 1_024} KiB for a round.`;

/** Returns the steps in the order that they began. */
export function inStartOrder(steps: readonly JobStep[]): JobStep[] {
  return steps.toSorted((a, b) => a.round - b.round || firstStartOf(a) - firstStartOf(b));
}

export function firstStartOf(step: JobStep): number {
  return (step.earlierTries?.[0] ?? step).startedAtMs;
}

/** Returns how long a step's function ran, over all of its tries. */
export function workingMsOf(step: JobStep): number {
  return step.kind === "step" ? triesOf(step).reduce((sum, { durationMs = 0 }) => sum + durationMs, 0) : 0;
}

/** Returns text like `14 min in all: 4 s working, and 14 min waiting. The slowest step was "pay", at 2 s.` */
export function summarizeSteps({ steps, totalMs, workingMs, omittedCount }: JobSteps): string {
  const ran = steps.filter((step) => workingMsOf(step) > 0);
  const slowest = ran.length > 1 && ran.reduce((a, b) => (workingMsOf(b) > workingMsOf(a) ? b : a));
  const round = slowest && steps.some((step) => step.round > 1) ? ` in round ${formatCount(slowest.round)}` : "";
  const tries = slowest && slowest.tries > 1 ? ` over ${formatCount(slowest.tries)} tries` : "";
  const [total, working, waiting] = [totalMs, workingMs, totalMs - workingMs].map(formatDurationLabel);
  return sentences(
    totalMs > 0 && `${total} in all: ${working} working, and ${waiting} waiting.`,
    slowest &&
      `The slowest step is "${bidiIsolate(slowest.name)}"${round}, at ${formatDurationLabel(workingMsOf(slowest))}${tries}.`,
    omittedCount > 0 && `${pluralize(omittedCount, "earlier entry is", "earlier entries are")} no longer kept.`,
  );
}

export function nameOfStep({ name }: JobStep): string {
  return name || "All steps";
}

export function toneOfStep({ kind, outcome }: JobStep): Tone {
  return kind === "restart" ? "warn" : tones[outcome];
}

/** Returns how long a step ran over all of its tries, or how long a wait took. */
export function formatStepDuration(step: JobStep): string {
  return formatTryDuration(workingMsOf(step) > 0 ? { ...step, durationMs: workingMsOf(step) } : step);
}

/** Returns nothing for an entry that's only a moment. */
export function formatTryDuration({ durationMs }: StepTry): string {
  return durationMs === undefined ? "" : formatDurationLabel(durationMs);
}

/** Says how a step or wait ended, or what it's doing. */
export function describeStep(step: JobStep, nowMs: number): string {
  const { kind, name, outcome, tries, untilMs, children } = step;
  if (kind === "restart") return name === "" ? "Started over" : "Restarted from here";
  // Only a wait for it shows that the handler received it.
  if (kind === "signal") return "Signal sent";
  if (children !== undefined) return describeChildren(children).join(", ");

  const onTry = tries > 1 ? ` on try ${formatCount(tries)}` : "";
  switch (outcome) {
    case "completed":
      if (kind === "step") return `Completed${onTry}`;
      return kind === "sleep" ? "Slept" : "Signal received";
    case "failed":
      return `Failed${onTry}${step.error ? `: ${summarizeTry(step)}` : ""}`;
    case "running":
      return `Running${onTry}`;
    case "interrupted":
      return `Interrupted${onTry}`;
    case "timed-out":
      return "Timed out";
    case "abandoned":
      return "The job ended first";
    case "waiting": {
      if (kind === "waitFor" && untilMs === undefined) return "Signal arrived, and the job has yet to resume";
      const end = (untilMs ?? 0) > nowMs ? `in ${formatRoughDuration((untilMs ?? 0) - nowMs)}` : "when the job resumes";
      return kind === "sleep" ? `Sleeping, wakes ${end}` : `Waiting for signal, times out ${end}`;
    }
  }
}

/** Returns why a try didn't succeed, as one line. */
export function summarizeTry({ error }: StepTry): string {
  return error === undefined ? "Interrupted" : summarizeMessage(error.message, maxPreviewChars) || error.name;
}

/** Returns the start of a step's result as one line, or why it's missing. It's empty if there's nothing to say. */
export function previewResult(
  { result, omittedResultBytes }: JobStep,
  toJson: (value: unknown) => string = JSON.stringify,
): string {
  if (omittedResultBytes !== undefined)
    return `Its result (${formatCount(omittedResultBytes)} bytes) wasn't kept. ${resultLimits}`;
  if (result === undefined) return "";

  const text = typeof result === "string" ? result : toJson(result);
  return truncateWithEllipsis(text.slice(0, 2 * maxPreviewChars).replace(/\s+/g, " "), maxPreviewChars);
}

/** Returns the number of the try at `index` in `triesOf`, which may lack the earliest ones. */
export function numberOfTry({ tries, earlierTries = [] }: JobStep, index: number): number {
  return tries - earlierTries.length + index;
}
