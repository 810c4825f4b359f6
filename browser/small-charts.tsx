/** Small inline charts. */

import type { VNode } from "preact";
import type { LastRun } from "../src/contract/results/dashboard-views.ts";
import { happenedAtMs, isMissedOnPurpose } from "../src/contract/text/history-text.ts";
import type { AttemptOutcome } from "../src/core/model/runs/outcome.ts";
import { dayMs, minuteMs } from "../src/core/time/units.ts";
import type { HistoryEntry } from "../src/core/views/views.ts";
import { pluralize } from "../src/text/format.ts";
import { formatDurationLabel, formatList, formatRoughDuration, sentence } from "../src/text/prose.ts";
import { usePageState, useWidth } from "./live.ts";
import { runHref } from "./route.ts";
import { outcomeLabels } from "./text.ts";
import { textWidth } from "./timeline/shapes.tsx";

/** A sparkline of the last 20 runs. Color shows the outcome, and height shows a successful run's duration. */
export function LastRuns({
  runs,
  isRunning,
}: {
  readonly runs: readonly LastRun[];
  readonly isRunning: boolean;
}): VNode | null {
  const all = [
    ...runs,
    ...(isRunning ? [{ outcome: "RUNNING" as const, durationMs: undefined, reason: undefined }] : []),
  ].slice(-20);
  if (all.length === 0) return null;

  const longestMs = Math.max(1, ...runs.map(({ durationMs = 0 }) => durationMs));
  return (
    <svg class="chart small" width={120} height={16} role="img" aria-label={describeOutcomes(all)}>
      {all.map(({ outcome, reason, durationMs = 0 }, index) => {
        const fixedHeight = outcome === "SKIPPED_OVERLAP" ? 2 : 14;
        const height = outcome === "SUCCEEDED" ? Math.max(3, Math.round((13 * durationMs) / longestMs)) : fixedHeight;
        const x = (20 - all.length + index) * 6;
        return (
          <rect
            key={x}
            class={outcomeClass(outcome, reason)}
            x={x + 0.5}
            y={15.5 - height}
            width={4}
            height={height}
            rx={1}
          />
        );
      })}
    </svg>
  );
}

/** A histogram of when an error occurred. */
export function FailureCounts({
  counts,
  isQuiet,
}: {
  readonly counts: readonly number[];
  readonly isQuiet: boolean;
}): VNode {
  const barClass = isQuiet ? "quiet" : "failed";
  const maxCount = Math.max(3, ...counts);
  return (
    <svg class="chart medium" width={168} height={28} aria-hidden="true">
      {counts.map((count, index) => {
        const height = count === 0 ? 1 : Math.max(4, Math.round(28 * Math.sqrt(count / maxCount)));
        const x = index * 6;
        return (
          <rect
            key={x}
            class={count === 0 ? "none" : barClass}
            x={x}
            y={28 - height}
            width={5}
            height={height}
            rx={1}
          />
        );
      })}
    </svg>
  );
}

/** A bar chart of a timer's run durations and outcomes. Each bar links to its run. `entries` must be oldest first. */
export function RunHistory({ entries }: { readonly entries: readonly HistoryEntry[] }): VNode {
  const { times } = usePageState();
  const [element, width] = useWidth();
  const step = width / entries.length;
  const longestMs = Math.max(1, ...entries.map(({ durationMs = 0 }) => durationMs));
  const spanMs = (entries.at(-1)?.scheduledAtMs ?? 0) - (entries[0]?.scheduledAtMs ?? 0);
  const labelEvery = Math.ceil(84 / Math.max(1, step));

  return (
    <div ref={element}>
      <svg class="chart" width={width} height={80} role="img" aria-label={describeOutcomes(entries)}>
        {entries.map((entry, index) => {
          const { timerId, runId, outcome, count, reason, scheduledAtMs, durationMs } = entry;
          const left = index * step;
          const fromEnd = entries.length - 1 - index;
          const height = Math.max(
            outcome === "DEAD" || outcome === "MISSED" ? 20 : 4,
            (44 * (durationMs ?? 0)) / longestMs,
          );
          const barWidth = Math.min(10, step - 3);
          const hasLabel = fromEnd % labelEvery === 0 && left + step / 2 > 24;
          return (
            <g key={`${scheduledAtMs} ${runId}`}>
              <g class={runId && "clickable"} onPointerUp={() => runId && location.assign(runHref(timerId, runId))}>
                <title>
                  {sentence(
                    count === 1
                      ? times.when(happenedAtMs(entry), { hasSeconds: true })
                      : times.range(scheduledAtMs, entry.lastScheduledAtMs),
                    count === 1 ? outcomeLabels[outcome] : `${pluralize(count, "run")} ${outcomeLabels[outcome]}`,
                    durationMs !== undefined && formatDurationLabel(durationMs),
                  )}
                </title>
                <rect class="target" x={left} width={step} height={52} rx={3} />
                <rect
                  class={outcomeClass(outcome, reason)}
                  x={left + (step - barWidth) / 2}
                  y={48 - height}
                  width={Math.max(0, barWidth)}
                  height={height}
                  rx={2}
                />
              </g>
              {hasLabel && (
                <text class="faint" x={Math.min(left + step / 2, width - 24)} y={66} text-anchor="middle">
                  {spanMs > 3 * dayMs
                    ? times.monthAndDay(scheduledAtMs)
                    : times.clock(scheduledAtMs, { hasSeconds: spanMs < 10 * minuteMs })}
                </text>
              )}
            </g>
          );
        })}
      </svg>
    </div>
  );
}

export interface Attempt {
  readonly attempt: number;
  readonly outcome: AttemptOutcome | "RUNNING";
  readonly fromMs: number;
  readonly toMs: number;
}

const minAttemptWidth = 20;

/**
 * A run's attempts on a time axis, drawn to scale but with a minimum width. The backoff between attempts is hatched.
 * Only a dead run's last attempt is red.
 */
export function Attempts({
  attempts,
  isDead,
}: {
  readonly attempts: readonly Attempt[];
  readonly isDead: boolean;
}): VNode {
  const { times } = usePageState();
  const [element, width] = useWidth();

  const fromMs = attempts[0]?.fromMs ?? 0;
  const spanMs = Math.max(1, (attempts.at(-1)?.toMs ?? 0) - fromMs);
  const baseWidth = Math.min(minAttemptWidth, width / attempts.length - 2);
  const pixels = (ms: number): number => (Math.max(0, ms) / spanMs) * (width - attempts.length * (baseWidth + 2));
  const leftOf = (index: number): number => pixels((attempts[index]?.fromMs ?? 0) - fromMs) + index * (baseWidth + 2);
  const clock = (atMs: number): string => times.clock(atMs, { hasSeconds: spanMs < 5 * minuteMs });
  const label = `${pluralize(attempts.length, "attempt")}: ${formatList(attempts.map(({ fromMs }) => clock(fromMs)))}`;
  const lastLeft = leftOf(attempts.length - 1);
  let nextLabelX = 0;

  return (
    <div ref={element}>
      <svg class="chart" width={width} height={62} role="img" aria-label={label}>
        {width > 0 &&
          attempts.map(({ attempt, outcome, fromMs, toMs }, index) => {
            const next = attempts[index + 1];
            const left = leftOf(index);
            const right = left + baseWidth + pixels(toMs - fromMs);

            const hasLabel = next === undefined || (left >= nextLabelX && left + 70 < Math.min(lastLeft, width - 64));
            if (hasLabel) nextLabelX = left + 70;
            const at = left + 64 > width ? ({ x: width, "text-anchor": "end" } as const) : { x: left };
            const waitLabel = `waited ${formatDurationLabel((next?.fromMs ?? 0) - toMs)}`;
            const waitWidth = next === undefined ? 0 : leftOf(index + 1) - right;

            const isFailure = outcome === "FAILED" || outcome === "TIMED_OUT" || outcome === "LOST";
            const failureClass = isDead && next === undefined ? "failed" : "retried";
            const className = isFailure ? failureClass : outcomeLabels[outcome];

            return (
              <g key={attempt}>
                <rect class={className} x={left} y={20} width={right - left} height={20} rx={4} />
                {isFailure && <path class="cross" d={`M${(left + right) / 2 - 3} 27l6 6m0-6l-6 6`} />}
                {waitWidth > 4 && <rect class="waited" x={right + 2} y={24} width={waitWidth - 4} height={12} />}
                {waitWidth > textWidth(waitLabel) + 100 && (
                  <text class="faint" x={right + waitWidth / 2} y={57} text-anchor="middle">
                    {waitLabel}
                  </text>
                )}
                {hasLabel && (
                  <text class="faint" y={12} {...at}>
                    Attempt {attempt}
                  </text>
                )}
                {hasLabel && (
                  <text class="faint" y={57} {...at}>
                    {clock(fromMs)}
                  </text>
                )}
              </g>
            );
          })}
      </svg>
    </div>
  );
}

/** A hatched bar for the time a job has waited so far, then a dotted line to its estimated start at `untilMs`. */
export function WaitingTime({ sinceMs, untilMs }: { readonly sinceMs: number; readonly untilMs: number }): VNode {
  const { times } = usePageState();
  const waitedMs = Math.max(0, times.nowMs - sinceMs);
  const now = `${Math.max(1, (100 * waitedMs) / (waitedMs + untilMs - times.nowMs))}%`;
  return (
    <svg class="chart" width="100%" height={62} aria-hidden="true">
      <text class="faint" y={12}>
        Waiting for {formatRoughDuration(waitedMs)}
      </text>
      <text class="faint" x="100%" y={12} text-anchor="end">
        Earliest start
      </text>
      <rect class="waiting" y={24} width={now} height={12} />
      <line class="dots" x1={now} x2="100%" y1={30} y2={30} />
      <rect class="running" x={now} y={22} width={2} height={16} />
      <text class="faint" y={57}>
        {times.when(sinceMs)}
      </text>
      <text class="faint" x="100%" y={57} text-anchor="end">
        about {times.when(untilMs)}
      </text>
    </svg>
  );
}

function outcomeClass(outcome: keyof typeof outcomeLabels, reason: string | undefined): string {
  return outcome === "SKIPPED_OVERLAP" || isMissedOnPurpose(reason) ? "quiet" : outcomeLabels[outcome];
}

function describeOutcomes(
  runs: readonly { readonly outcome: keyof typeof outcomeLabels; readonly count?: number }[],
): string {
  const counts = Object.entries(outcomeLabels).map(
    ([name, label]) =>
      [runs.reduce((sum, { outcome, count = 1 }) => (outcome === name ? sum + count : sum), 0), label] as const,
  );
  return sentence(...counts.map(([count, label]) => count > 0 && `${count} ${label}`));
}
