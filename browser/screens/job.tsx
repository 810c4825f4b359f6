/** The Job screen: loads a job, and lays out the parts in `browser/job`. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { JobSteps } from "../../src/contract/results/job-steps.ts";
import type { JobDetails, JobRow, JobState, JobView } from "../../src/contract/results/job-views.ts";
import {
  describeHold,
  describeNoAttempts,
  estimateWaitMs,
  explainJob,
  failedRootOf,
} from "../../src/contract/text/job-text.ts";
import {
  awaitedSignalOf,
  currentRunOf,
  followUpNote,
  isWaitingForChildren,
} from "../../src/contract/text/step-text.ts";
import { bidiIsolate, shortId, withoutBidiControls } from "../../src/text/prose.ts";
import {
  Breadcrumbs,
  Icon,
  iconTone,
  JsonSection,
  type ScreenView,
  Section,
  ShellCommand,
  Title,
} from "../components.tsx";
import { ApiError, callApi, toApiError } from "../connection.ts";
import { Actions } from "../job/actions.tsx";
import { AttemptList, EarlierRuns, listAttempts } from "../job/attempts.tsx";
import { Delays } from "../job/delays.tsx";
import { Details } from "../job/details.tsx";
import { Errors, SameErrorLink } from "../job/errors.tsx";
import { Pipeline } from "../job/pipeline.tsx";
import { RelatedEvents } from "../job/related-events.tsx";
import { RunOutput } from "../job/run-output.tsx";
import { stateIcons } from "../job/state-icons.ts";
import { Steps } from "../job/steps.tsx";
import { useLive, usePageState } from "../live.ts";
import { ResultMessage } from "../queues/job-actions.tsx";
import { currentRoute, href, jobHref, queueHref, type Route, redirect, replaceQuery, timerHref } from "../route.ts";
import { WaitingTime } from "../small-charts.tsx";
import { stateLabel } from "../text.ts";

/** The `kron job` command to suggest for each state. */
const commands: Partial<Readonly<Record<JobState, string>>> = {
  running: "cancel",
  retrying: "promote",
  scheduled: "promote",
  paused: "resume",
  dead: "retry",
  dismissed: "retry",
  missed: "retry",
};

/** Route: `#/job/<id>?shown=…`, where `shown` is the ID of an earlier run. */
export async function jobScreen(route: Route): Promise<ScreenView> {
  const { id } = route;
  const loading = Promise.all([
    callApi("job.get", { id }),
    callApi("job.explain", { id }),
    callApi("job.steps", { id }),
  ]);
  const [facts, details, record] = await loading.catch((error: unknown) => {
    const { code } = toApiError(error);
    if (code !== "KRON_JOB_NOT_FOUND") throw error;
    throw new ApiError({ error: { code, message: `There's no job ${shortId(id)}. It may have aged out of history` } });
  });

  return { title: id, content: <Job facts={facts} details={details} record={record} /> };
}

/** Route: `#/run/<timer>?run=…`, which leads to the run's job. Without `run`, it's the current or latest one. */
export async function runScreen(route: Route): Promise<ScreenView> {
  const { id, query } = route;
  const { entry, run, latest } = await callApi("run.explain", { id, runId: query.get("run") ?? undefined });

  const { jobId, runId } = entry ?? run ?? {};
  return redirect(
    route,
    jobId === undefined ? timerHref(id) : jobHref(jobId, latest?.jobId === jobId ? runId : undefined),
  );
}

interface JobProps {
  /** Null if it was removed between the calls. */
  readonly facts: JobView | null;
  readonly details: JobDetails;
  readonly record: JobSteps;
}

function Job({ facts, details, record }: JobProps): VNode {
  const { times, session, isLive } = usePageState();
  const { job, run, history, idempotencyKey } = details;
  const { id, queue, state } = job;
  const [result, setResult] = useState<{
    readonly message: VNode | string;
    readonly atMs: number;
    readonly lastFinishedAtMs?: number | undefined;
  }>();
  const activity = useLive(state === "waiting" ? queue : undefined, () => callApi("activity", { queue })).value;
  const waitMs = estimateWaitMs(details, activity?.recent.completedPerMinute);

  const current = currentRunOf(details);
  const runId = currentRoute().query.get("shown") ?? current?.runId;
  const live = useLive(runId, () => callApi("run.explain", { id: job.timerId ?? id, runId }));
  const explanation = live.key === runId ? live.value : undefined;
  const earlier = runId === current?.runId ? undefined : explanation?.entry;
  const isUnknownRun =
    runId !== current?.runId && live.error?.key === runId && live.error?.apiError.code === "KRON_RUN_NOT_FOUND";
  const view = earlier ?? current;
  const payload = earlier === undefined ? details.payload : explanation?.payload;

  const showResult = (message: VNode | string): void => {
    replaceQuery({ shown: "" });
    setResult({ message, atMs: times.nowMs, lastFinishedAtMs: history[0]?.finishedAtMs });
  };
  // A message such as "Queued" only holds until the job has run. A cancellation ends a run too, but stays true.
  const isResultStale = result && state !== "cancelled" && result.lastFinishedAtMs !== history[0]?.finishedAtMs;

  const rootId = earlier === undefined ? failedRootOf(job, history[0]) : undefined;
  const hasNeverStarted = view !== undefined && "outcome" in view && view.attempts === 0;
  const attempts = view === undefined || hasNeverStarted ? [] : listAttempts(view, times.nowMs);
  // The record is that of its latest run, and those that it retries.
  const hasSteps = record.steps.length > 0 && earlier === undefined;
  const earlierRuns = history.filter((entry) => entry !== current);
  const hasTenant = (session.tenant ?? currentRoute().query.get("tenant")) !== null;

  const entry = view !== undefined && "outcome" in view ? view : undefined;
  const hasSucceeded = entry?.outcome === "SUCCEEDED";
  const errors = view !== undefined && view.failures.length > 0 && rootId === undefined && (
    <Errors failures={view.failures} hasRecovered={hasSucceeded} isRetrying={view === run}>
      {earlier === undefined && <SameErrorLink job={job} />}
    </Errors>
  );

  const badge = (
    <span class={`badge ${iconTone(stateIcons[state])}`}>
      <Icon name={stateIcons[state]} />
      {stateLabel(state, isLive)}
    </span>
  );

  return (
    <>
      <Breadcrumbs
        steps={
          queue === undefined
            ? [["Timers", href("timers")], [shortId(job.timerId ?? id), timerHref(job.timerId ?? id)], [state]]
            : [
                ["Jobs", href("jobs")],
                [shortId(queue), queueHref(queue)],
                [state, queueHref(queue, { state })],
              ]
        }
      />
      <Title
        name={shortId(id)}
        badge={badge}
        description={
          <>
            <ResultMessage
              update={isResultStale ? `It has run since your change ${times.at(result.atMs)}.` : undefined}
            >
              {result?.message}
            </ResultMessage>{" "}
            {explainJob(details, times, { waitMs, isLive })}
          </>
        }
      >
        <Actions details={details} changes={facts?.changes} onResult={showResult} />
      </Title>
      <div class="columns">
        <div>
          {isUnknownRun && (
            <p class="box warn" role="status">
              This job has no run {shortId(runId ?? "")}. It may have aged out of history. Showing the job as it is now.
            </p>
          )}
          {earlier !== undefined && (
            <p class="box soft">
              Showing an earlier run, which finished {times.at(earlier.finishedAtMs)}.{" "}
              <a href={jobHref(id)}>Show the latest</a>
            </p>
          )}
          {job.hold !== undefined && (
            <p class="box" role="status">
              <b class="warn block">Held at "{bidiIsolate(job.hold.step)}"</b>
              {withoutBidiControls(describeHold(job.hold))}
            </p>
          )}
          {waitMs !== undefined && <WaitingTime sinceMs={job.atMs} untilMs={times.nowMs + waitMs} />}
          <Delays details={details} />
          {rootId !== undefined && (
            <p class="box">
              {job.error?.message}. <a href={jobHref(rootId)}>View the root cause</a>
            </p>
          )}
          {entry?.result !== undefined && <JsonSection name="Result" value={entry.result} />}
          {!hasSucceeded && errors}
          {hasSteps && <Steps record={record} details={details} />}
          {details.pipeline !== undefined && <Pipeline details={details} />}
          {explanation !== undefined && <RelatedEvents details={explanation} />}
          {view !== undefined && (
            <RunOutput
              view={view}
              output={explanation?.output ?? []}
              hasOtherLogs={earlierRuns.some(({ log, runId }) => log?.length && runId !== view.runId)}
            />
          )}
          {view !== undefined && attempts.length > 0 && (
            <AttemptList job={job} view={view} attempts={attempts} hasSteps={record.steps.length > 0} />
          )}
          {hasSucceeded && errors && <Section name="Earlier errors">{errors}</Section>}
          {earlierRuns.length > 0 && <EarlierRuns id={id} entries={earlierRuns} />}
          {state !== "waiting" &&
            !hasSteps &&
            attempts.length + earlierRuns.length === 0 &&
            details.pipeline === undefined && <p class="soft">{describeNoAttempts(details, times)}</p>}
        </div>
        <div>
          {facts !== null && <Details job={facts} details={details} record={record} run={view} />}
          {idempotencyKey !== undefined && (
            <Section name="Idempotency key">
              <p class="soft">
                <code>{idempotencyKey}</code>
              </p>
            </Section>
          )}
          {payload !== undefined && payload !== null && <JsonSection name="Payload" value={payload} />}
          {details.followUp !== undefined && earlier === undefined && (
            <JsonSection name={`Follow-up (${followUpNote})`} value={details.followUp.payload ?? null} />
          )}
          {!hasTenant && <ShellCommand args={suggestCommand(job, rootId)} />}
        </div>
      </div>
    </>
  );
}

function suggestCommand(job: JobRow, rootId: string | undefined): string[] {
  const { id, state } = job;
  const signal = awaitedSignalOf(job);
  if (signal !== undefined) return ["kron", "job", "signal", id, signal];
  if (isWaitingForChildren(job) || job.hold !== undefined) return ["kron", "job", "status", id];
  return ["kron", "job", commands[state] ?? "status", rootId ?? id, ...(state === "running" ? ["--abort"] : [])];
}
