/** The rows of the waterfall. An open group has an axis of its own, so its steps fill the width however long the job was. */

import { Fragment, type VNode } from "preact";
import { useState } from "preact/hooks";
import type { JobStep } from "../../../src/contract/results/job-steps.ts";
import {
  describeStep,
  formatStepDuration,
  nameOfStep,
  previewResult,
  toneOfStep,
} from "../../../src/contract/text/step-record.ts";
import {
  createStepScale,
  lengthOf,
  type StepScale,
  spanOf,
  sumOf,
  triesOf,
  workingSpansOf,
} from "../../../src/contract/text/step-scale.ts";
import { formatCount, pluralize } from "../../../src/text/format.ts";
import { formatDurationLabel, withoutBidiControls } from "../../../src/text/prose.ts";
import { Icon, type IconName } from "../../components.tsx";
import { usePageState } from "../../live.ts";
import { groupSteps, type StepGroup } from "./groups.ts";
import { ChildLinks, StepDetails, type StepFacts } from "./step-details.tsx";
import { Axis, type Bar, shadeBreaks, Track } from "./track.tsx";

interface RowsProps {
  /** In start order. */
  readonly steps: readonly JobStep[];
  readonly facts: StepFacts;
  readonly isLinear: boolean;
}

const icons: Readonly<Record<JobStep["outcome"], IconName>> = {
  completed: "succeeded",
  failed: "failed",
  "timed-out": "waiting",
  interrupted: "retrying",
  running: "running",
  waiting: "scheduled",
  abandoned: "cancelled",
};

const textClasses: Readonly<Record<string, string>> = { bad: "bad", warn: "warn", info: "live" };
/** A group's bar only has room for so many marks. */
const maxMarks = 100;

export function Rows({
  label,
  offset = 0,
  ...props
}: RowsProps & { readonly label: string; readonly offset?: number }): VNode {
  const { steps, facts, isLinear } = props;
  const scale = createStepScale(steps, { isLinear });
  const groups = groupSteps(steps, offset);
  const hasRounds = steps[0]?.round !== steps.at(-1)?.round;
  const keys = keysOf(steps);

  return (
    <div class="waterfall" style={{ "--breaks": shadeBreaks(scale) }}>
      <Axis scale={scale} />
      <ol aria-label={label}>
        {groups?.map((group) => (
          <GroupRow key={group.key} {...props} group={group} scale={scale} isLast={group === groups.at(-1)} />
        )) ??
          steps.map((step, index) => (
            <Fragment key={keys[index]}>
              {hasRounds && step.round !== steps[index - 1]?.round && (
                <li class="round">Round {formatCount(step.round)}</li>
              )}
              <StepRow step={step} facts={facts} scale={scale} />
            </Fragment>
          ))}
      </ol>
    </div>
  );
}

/** Returns keys that outlast a step's changes, so that an open row stays open. */
export function keysOf(steps: readonly JobStep[]): string[] {
  const counts = new Map<string, number>();
  return steps.map(({ round, kind, name }) => {
    const key = `${round} ${kind} ${name}`;
    counts.set(key, (counts.get(key) ?? 0) + 1);
    return `${counts.get(key)} ${key}`;
  });
}

export function StepRow(props: {
  readonly step: JobStep;
  readonly facts: StepFacts;
  readonly scale: Pick<StepScale, "positionOf">;
  readonly showsRound?: boolean;
}): VNode {
  const { step, facts, scale, showsRound } = props;
  const { kind, outcome, tries, children } = step;
  const { times, isLive } = usePageState();
  const [isOpen, setOpen] = useState(false);
  const text = outcome === "running" && !isLive ? "Was running" : describeStep(step, times.nowMs);
  const isPlain = kind === "step" && outcome === "completed" && tries === 1;
  const preview = isOpen ? "" : previewResult(step);

  return (
    <li aria-current={isUnfinished(step) ? "step" : undefined}>
      <div class="step">
        <Icon name={kind === "restart" ? "retrying" : kind === "signal" ? "skipped" : icons[outcome]} />
        <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          <bdi>{withoutBidiControls(nameOfStep(step))}</bdi>
          {showsRound && <span class="faint"> in round {formatCount(step.round)}</span>}
        </button>
        <Track bars={barsOf(step)} scale={scale} />
        <span class="took soft">{formatStepDuration(step)}</span>
        <p class="truncate">
          <span class={`outcome ${isPlain ? "sr-only" : (textClasses[toneOfStep(step)] ?? "soft")}`}>
            {children?.count ? (
              <ChildLinks call={children} facts={facts} name={step.name} />
            ) : (
              withoutBidiControls(text)
            )}
          </span>
          {preview && (
            <span class="faint" dir="auto">
              {withoutBidiControls(preview)}
            </span>
          )}
        </p>
      </div>
      {isOpen && <StepDetails step={step} facts={facts} />}
    </li>
  );
}

function GroupRow(
  props: RowsProps & { readonly group: StepGroup; readonly scale: StepScale; readonly isLast: boolean },
): VNode {
  const { group, scale, isLast, facts, isLinear } = props;
  const { label, steps, offset } = group;
  const troubled = steps.filter(hasTrouble);
  const hasFailed = steps.some(({ outcome }) => outcome === "failed");
  const current = steps.find(isUnfinished);
  // Where the job is, or where it stopped, is what people come for.
  const [choice, setChoice] = useState<boolean>();
  const isOpen = choice ?? (isLast && (current !== undefined || hasFailed));

  const whole = createStepScale(steps, { isLinear: true });
  const working = workingSpansOf(steps);
  const bars: Bar[] = [
    { ...whole, look: "wait" },
    ...(working.length > maxMarks ? [{ ...whole, look: "work" }] : working.map((span) => ({ ...span, look: "work" }))),
    ...troubled
      .slice(0, maxMarks)
      .flatMap(barsOf)
      .filter(({ look }) => /bad|warn/.test(look)),
  ];
  const problems = troubled.length > 0 && `${formatCount(troubled.length)} with problems`;

  return (
    <li>
      <div class="step group">
        <svg class="icon faint" viewBox="0 0 16 16" aria-hidden="true">
          <path d={isOpen ? "M4 6l4 4 4-4" : "M6 4l4 4-4 4"} />
        </svg>
        <button
          type="button"
          aria-expanded={isOpen}
          onClick={() => setChoice(!isOpen)}
          title={`${pluralize(steps.length, "entry", "entries")}, ${formatDurationLabel(sumOf(working))} working`}
        >
          {label}
        </button>
        <Track bars={bars} scale={scale} />
        <span class="took soft">{formatDurationLabel(lengthOf(whole))}</span>
        {problems && <p class={hasFailed ? "bad" : "warn"}>{problems}</p>}
      </div>
      {isOpen && <Rows {...{ label, steps, offset, facts, isLinear }} />}
    </li>
  );
}

/** Whether a step failed, timed out, or needed another try. */
export function hasTrouble({ outcome, tries }: JobStep): boolean {
  return tries > 1 || outcome === "failed" || outcome === "timed-out" || outcome === "interrupted";
}

function isUnfinished({ outcome }: JobStep): boolean {
  return outcome === "running" || outcome === "waiting";
}

function barsOf(step: JobStep): Bar[] {
  const shape = step.kind === "step" ? "work" : "wait";
  const bars = triesOf(step).map((each): Bar => {
    const isLast = each === step;
    const tone = isLast ? (textClasses[toneOfStep(step)] ?? "") : "warn";
    return { ...spanOf(each), look: `${each.durationMs === undefined ? "moment" : shape} ${tone}` };
  });

  // A line joins the tries, across their backoffs.
  const [first] = bars;
  return first && bars.length > 1 ? [{ fromMs: first.fromMs, toMs: step.startedAtMs, look: "backoff" }, ...bars] : bars;
}
