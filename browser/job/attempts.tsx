/** A run's attempts, and a job's earlier runs. */

import type { VNode } from "preact";
import type { JobRow } from "../../src/contract/results/job-views.ts";
import { describeOmittedAttempts, formatAttempts } from "../../src/contract/text/attempt-text.ts";
import { summarizeError } from "../../src/contract/text/step-text.ts";
import { outcomeReasons } from "../../src/core/model/record.ts";
import type { HistoryEntry, RunView } from "../../src/core/views/views.ts";
import { bidiIsolate, capitalize, formatDurationLabel, formatRoughDuration } from "../../src/text/prose.ts";
import { Icon, Section, Time } from "../components.tsx";
import { usePageState } from "../live.ts";
import { jobHref } from "../route.ts";
import { type Attempt, Attempts } from "../small-charts.tsx";
import { jobOutcomeLabels, outcomeLabels, stateLabel } from "../text.ts";

export function AttemptList(props: {
  readonly job: JobRow;
  readonly view: HistoryEntry | RunView;
  readonly attempts: readonly Attempt[];
  /** An attempt then spans waits and replays, so only the waterfall can time it. */
  readonly hasSteps: boolean;
}): VNode {
  const { job, view, attempts, hasSteps } = props;
  const { times, isLive } = usePageState();
  const used = formatAttempts({ ...job, attempt: "outcome" in view ? view.attempts : job.attempt }, hasSteps);
  const omitted = describeOmittedAttempts(attempts);
  return (
    <Section name="Attempts" note={hasSteps ? used : `${used} used`}>
      {attempts.length > 1 && !hasSteps && <Attempts attempts={attempts} isDead={isDead(view)} />}
      <ul class="lines">
        {attempts.toReversed().map(({ attempt, outcome, fromMs, toMs }, index) => {
          const failure = view.failures.find((each) => each.attempt === attempt);
          const { process, workerId } = failure ?? view;
          const where = process?.name ?? workerId;
          const isFailure = outcome !== "SUCCEEDED" && outcome !== "RUNNING" && outcome !== "CANCELLED";
          const failureIcon = index === 0 && isDead(view) ? "failed" : "retrying";
          const icon = isFailure ? failureIcon : outcomeLabels[outcome];

          return (
            <li key={attempt}>
              <Icon name={icon} />
              <span class="label">Attempt {attempt}</span>
              <span class="rest soft">
                {capitalize(stateLabel(outcome.toLowerCase().replaceAll("_", " "), isLive))}
                {failure?.error.step !== undefined && ` in step "${bidiIsolate(failure.error.step)}"`}
                {where && ` on ${where}`}
              </span>
              {!hasSteps && (
                <>
                  <span class="soft nowrap medium">
                    <Time atMs={fromMs}>{times.when(fromMs, { hasSeconds: true })}</Time>
                  </span>
                  <span class="end faint duration">
                    {(outcome === "RUNNING" ? formatRoughDuration : formatDurationLabel)(toMs - fromMs)}
                  </span>
                </>
              )}
            </li>
          );
        })}
      </ul>
      {omitted && <p class="faint below">{omitted}</p>}
    </Section>
  );
}

export function EarlierRuns({
  id,
  entries,
}: {
  readonly id: string;
  readonly entries: readonly HistoryEntry[];
}): VNode {
  return (
    <Section name="Earlier runs">
      <ul class="lines">
        {entries.map(({ runId, outcome, finishedAtMs, attempts, failures, reason, log = [] }) => (
          <li key={`${runId} ${finishedAtMs}`}>
            <Icon name={outcomeLabels[outcome]} />
            <span class="label">
              <Time atMs={finishedAtMs} />
            </span>
            <span class="rest soft anywhere">
              {jobOutcomeLabels[outcome]}
              {attempts > 1 && ` after ${attempts} attempts`}
              {outcome === "DEAD"
                ? failures.slice(-1).map(({ error }) => `: ${summarizeError(error)}`)
                : reason && `: ${outcomeReasons[reason] ?? reason}`}
            </span>
            {runId !== undefined && (
              <a class="link nowrap" href={jobHref(id, runId)}>
                {log.length > 0 ? "View run and log" : "View run"}
              </a>
            )}
          </li>
        ))}
      </ul>
    </Section>
  );
}

/** Returns a run's attempts, oldest first. */
export function listAttempts(view: HistoryEntry | RunView, nowMs: number): Attempt[] {
  const all: Attempt[] = view.failures.map(({ attempt, outcome, endedAtMs, durationMs }) => ({
    attempt,
    outcome,
    fromMs: endedAtMs - durationMs,
    toMs: endedAtMs,
  }));

  if ("state" in view) {
    if (view.state === "running")
      all.push({ attempt: view.attempt, outcome: "RUNNING", fromMs: view.startedAtMs ?? nowMs, toMs: nowMs });
  } else if (view.attempts > (all.at(-1)?.attempt ?? 0)) {
    const { attempts: attempt, outcome, finishedAtMs: toMs, durationMs = 0 } = view;
    all.push({ attempt, outcome: outcome === "SUCCEEDED" ? outcome : "CANCELLED", fromMs: toMs - durationMs, toMs });
  }
  return all;
}

function isDead(view: HistoryEntry | RunView | undefined): boolean {
  return view !== undefined && "outcome" in view && view.outcome === "DEAD";
}
