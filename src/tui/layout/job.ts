/** Renders one job: what it's doing, why it hasn't started, and its error, attempts, and log. */

import type { JobDetails } from "../../contract/results/job-views.ts";
import { describeOmittedAttempts } from "../../contract/text/attempt-text.ts";
import {
  delayLines,
  delaysHeading,
  describeHold,
  describePipeline,
  estimateWaitMs,
  explainJob,
  pipelineLines,
} from "../../contract/text/job-text.ts";
import { stepLines } from "../../contract/text/step-lines.ts";
import { summarizeSteps } from "../../contract/text/step-record.ts";
import { summarizeError } from "../../contract/text/step-text.ts";
import { type Tone, toneOf } from "../../text/palette.ts";
import { formatDurationLabel, sentences } from "../../text/prose.ts";
import { displayWidth, wrapText } from "../../text/width.ts";
import { isLive, type Model, stateLabel } from "../model/model.ts";
import type { JobInfo } from "../source.ts";
import { abbreviate } from "./abbreviate.ts";
import { activityOf } from "./activity.ts";
import { cell, dayTime, heading, type Row, row, timesOf, wrapRows } from "./row.ts";

const labelWidth = 10;
/** Every frame lays out every line. */
const maxStepRows = 200;
const levelTones: Readonly<Record<string, Tone>> = { error: "bad", warn: "warn" };

/** Renders the job view, scrolled. */
export function jobRows(model: Model, columns: number, height: number): Row[] {
  const lines = jobLines(model, columns);
  return lines.slice(Math.max(0, Math.min(model.job?.scroll ?? 0, lines.length - height)));
}

/** Returns every line of the job view. */
export function jobLines(model: Model, columns: number): Row[] {
  if (model.job === undefined) return [];
  const { id, data, error } = model.job;
  if (data === undefined)
    return [heading(id, columns), ...wrapRows(error ?? "…", columns, error === undefined ? "dim" : "bad")];

  const { job, errorLines } = data;
  const times = timesOf(model);
  const waitMs = estimateWaitMs(data, activityOf(model, job.queue)?.recent.completedPerMinute);
  const section = (title: string, lines: readonly Row[]): Row[] =>
    lines.length === 0 ? [] : [heading(title, columns), ...lines];

  const fieldRows = data.fields.flatMap(([name, value]) =>
    wrapText(value, columns - labelWidth - 2, { breaksWords: true }).map((part, at) =>
      row([`  ${cell(at === 0 ? name : "", labelWidth)}`, "dim"], part),
    ),
  );

  return [
    heading(id, columns, [stateLabel(model, job.state), toneOf(job.state)]),
    ...wrapRows(explainJob(data, times, { waitMs, isLive: isLive(model) }), columns, "strong"),
    ...(job.hold === undefined ? [] : wrapRows(describeHold(job.hold), columns, "warn")),
    row(),
    ...section(
      delaysHeading(job),
      delayLines(data, times).flatMap((line) => wrapRows(line, columns, "warn")),
    ),
    ...section(
      "Error",
      errorLines.flatMap((line, at) => wrapRows(line, columns, at === 0 ? "bad" : "dim")),
    ),
    ...section("Steps", stepRows(model, data, columns)),
    ...section("Details", fieldRows),
    ...section("Pipeline", pipelineRows(data)),
    ...section("Failed attempts", attemptRows(model, data)),
    ...section("Log", logRows(model, data, columns)),
  ];
}

function stepRows({ zone, nowMs }: Model, { record }: JobInfo, columns: number): Row[] {
  if (record.steps.length === 0) return [];

  const width = Math.floor(columns / 6);
  const lines = stepLines(record.steps.slice(-maxStepRows), nowMs, width);
  const names = lines.map(({ name }) => name);
  const rows = lines.flatMap(({ heading: round, atMs, name, bar, duration, text, tone, notes }) => {
    const [time, took] = [`  ${dayTime(atMs, zone)}  `, `${cell(duration, 11, "right")}  `];
    // What doesn't fit beside the bar goes below it, since an error or a count is no use cut short.
    const fits = time.length + 2 * width + 1 + took.length + displayWidth(text) <= columns;
    return [
      ...(round === undefined ? [] : [row([`  ${round}`, "strong"])]),
      row(
        [time, "dim"],
        `${cell(abbreviate(name, names, width), width)} `,
        [bar, tone],
        [took, "dim"],
        [fits ? text : "", tone],
      ),
      ...(fits ? [] : [row([`    ${text}`, tone])]),
      ...notes.map((note) => row([`    ${note}`, "dim"])),
    ];
  });

  const rest =
    record.steps.length > maxStepRows && `These are the latest ${maxStepRows}. \`kron job show\` has them all.`;
  return [...wrapRows(sentences(summarizeSteps(record), rest), columns, "dim"), ...rows];
}

function pipelineRows(details: JobDetails): Row[] {
  const rows = pipelineLines(details).map(([state, text]) =>
    row([`  ${cell(state, labelWidth)}`, toneOf(state)], text),
  );
  const note = describePipeline(details);
  return note === "" ? rows : [...rows, row([`  ${note}`, "dim"])];
}

/** Oldest first, across all of the job's runs. */
function attemptRows({ zone }: Model, { run, history }: JobDetails): Row[] {
  const byRun = [...history.toReversed(), ...(run === undefined ? [] : [run])].map(({ failures }) => failures);
  // A job that dies because of a dependency has an error, but no attempt.
  const attempts = byRun.flat().filter(({ attempt }) => attempt > 0);
  const rows = attempts.map(({ attempt, outcome, endedAtMs, durationMs, error }) =>
    row(
      [`  ${dayTime(endedAtMs, zone)}  ${cell(`#${attempt}`, 4)}`, "dim"],
      [cell(outcome.toLowerCase().replace("_", " "), 10), toneOf(outcome)],
      [cell(formatDurationLabel(durationMs), 7, "right"), "dim"],
      `  ${summarizeError(error)}`,
    ),
  );
  const note = describeOmittedAttempts(...byRun);
  return note === "" ? rows : [...rows, row([`  ${note}`, "dim"])];
}

function logRows({ zone }: Model, { run, history }: JobDetails, columns: number): Row[] {
  return ((run ?? history[0])?.log ?? []).flatMap(({ atMs, level, message }) =>
    wrapText(message, columns - 18, { breaksWords: true }).map((part, at) =>
      row([`  ${cell(at === 0 ? dayTime(atMs, zone) : "", 16)}`, "dim"], [part, levelTones[level] ?? "plain"]),
    ),
  );
}
