/** The Job screen: its state, why it hasn't started, its attempts, and the actions that its state allows. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { JobDetails, JobRow, JobState } from "../../src/contract/results/job-views.ts";
import {
  actionsFor,
  appliesTo,
  canCopy,
  canEditAndRun,
  conditionsHeading,
  confirmCopy,
  describeCondition,
  describeJobResult,
  describeNoAttempts,
  describePipeline,
  estimateWaitMs,
  explainJob,
  failedRootOf,
  isStalled,
  type JobAction,
  jobActions,
  jobStateText,
  needsConfirmation,
} from "../../src/contract/text/job-text.ts";
import {
  awaitedSignalOf,
  describeTimeline,
  followUpNote,
  hasProgress,
  isWaitingForChildren,
  summarizeError,
  timelineLines,
} from "../../src/contract/text/step-text.ts";
import { outcomeReasons } from "../../src/core/model/record.ts";
import { fingerprintOf, fingerprintTerm } from "../../src/core/model/runs/error-fingerprint.ts";
import { waitReasons } from "../../src/core/model/runs/run-details.ts";
import type { HistoryEntry, LedgerView, RunView } from "../../src/core/views/views.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { bidiIsolate, capitalize, formatDurationLabel, formatRoughDuration, shortId } from "../../src/text/prose.ts";
import { ActionButton, ConfirmDialog, DialogButton, type DialogProps } from "../actions.tsx";
import {
  Breadcrumbs,
  DescriptionList,
  formatApiError,
  Icon,
  type IconName,
  iconTone,
  JsonSection,
  type ScreenView,
  Section,
  ShellCommand,
  Time,
  Title,
} from "../components.tsx";
import { ApiError, callApi, newRequestId, toApiError } from "../connection.ts";
import { refreshAfter, useLive, usePageState } from "../live.ts";
import { changeJobs, JobActionDialog, type JobSelection, ResultMessage } from "../queues/job-actions.tsx";
import { EditLimitsButton, PauseButton } from "../queues/queue-dialogs.tsx";
import {
  currentRoute,
  href,
  jobHref,
  queueHref,
  type Route,
  redirect,
  replaceQuery,
  searchTerm,
  timerHref,
} from "../route.ts";
import { type Attempt, Attempts, WaitingTime } from "../small-charts.tsx";
import { jobOutcomeLabels, outcomeLabels } from "../text.ts";
import { RetryDialog } from "./job-restart.tsx";
import {
  describeTrigger,
  EditPayloadDialog,
  Errors,
  formatProgress,
  listAttempts,
  RelatedEvents,
  RunOutput,
} from "./job-run.tsx";
import { SignalDialog, Steps } from "./job-steps.tsx";

/** The icon for each state. */
export const stateIcons: Readonly<Record<JobState, IconName>> = {
  waiting: "waiting",
  running: "running",
  retrying: "retrying",
  scheduled: "scheduled",
  blocked: "scheduled",
  paused: "paused",
  dead: "failed",
  dismissed: "dismissed",
  completed: "succeeded",
  cancelled: "cancelled",
  missed: "missed",
};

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
  const details = await callApi("job.explain", { id }).catch((error: unknown) => {
    const { code } = toApiError(error);
    if (code !== "KRON_JOB_NOT_FOUND") throw error;
    throw new ApiError({ error: { code, message: `There's no job ${shortId(id)}. It may have aged out of history` } });
  });

  return { title: id, content: <Job details={details} /> };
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

function Job({ details }: { readonly details: JobDetails }): VNode {
  const { times, session } = usePageState();
  const { job, run, history, conditions, idempotencyKey } = details;
  const { id, queue, state } = job;
  const [result, setResult] = useState<VNode | string>();
  const activity = useLive(state === "waiting" ? queue : undefined, () => callApi("activity", { queue })).value;
  const waitMs = estimateWaitMs(details, activity?.recent.completedPerMinute);

  // A pending job's history is from before it was retried or replaced.
  const current = run ?? (conditions.length === 0 ? history[0] : undefined);
  const runId = currentRoute().query.get("shown") ?? current?.runId;
  const live = useLive(runId, () => callApi("run.explain", { id: job.timerId ?? id, runId }));
  const explanation = live.key === runId ? live.value : undefined;
  const earlier = runId === current?.runId ? undefined : explanation?.entry;
  const view = earlier ?? current;
  const payload = earlier === undefined ? details.payload : explanation?.payload;

  const showResult = (message: VNode | string): void => {
    replaceQuery({ shown: "" });
    setResult(message);
  };

  const rootId = earlier === undefined ? failedRootOf(job, history[0]) : undefined;
  const hasNeverStarted = view !== undefined && "outcome" in view && view.attempts === 0;
  const attempts = view === undefined || hasNeverStarted ? [] : listAttempts(view, times.nowMs);
  const ledger = details.kept ?? current ?? {};
  const steps = timelineLines(earlier ?? ledger, run?.retryAtMs, times.nowMs);
  const progress = hasProgress(ledger) ? ledger : undefined;
  const earlierRuns = history.filter((entry) => entry !== current);
  // Before a job is due, the limits say nothing about when it will start.
  const hasConditions = state === "waiting" || isStalled(conditions);
  const hasTenant = (session.tenant ?? currentRoute().query.get("tenant")) !== null;

  const badge = (
    <span class={`badge ${iconTone(stateIcons[state])}`}>
      <Icon name={stateIcons[state]} />
      {state}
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
            <ResultMessage>{result}</ResultMessage> {explainJob(details, times, waitMs)}
          </>
        }
      >
        <Actions job={job} payload={payload} progress={progress} onResult={showResult} />
      </Title>
      <div class="columns">
        <div>
          {earlier !== undefined && (
            <p class="box soft">
              Showing an earlier run, which finished {times.at(earlier.finishedAtMs)}.{" "}
              <a href={jobHref(id)}>Show the latest</a>
            </p>
          )}
          {waitMs !== undefined && <WaitingTime sinceMs={job.atMs} untilMs={times.nowMs + waitMs} />}
          {hasConditions && <Conditions details={details} />}
          {rootId !== undefined && (
            <p class="box">
              {job.error?.message}. <a href={jobHref(rootId)}>View the root cause</a>
            </p>
          )}
          {view !== undefined && rootId === undefined && (
            <Errors
              failures={view.failures}
              hasRecovered={attempts.at(-1)?.outcome === "SUCCEEDED"}
              isRetrying={view === run}
            >
              {earlier === undefined && <SameErrorLink job={job} />}
            </Errors>
          )}
          {steps.length > 0 && <Steps lines={steps} note={describeTimeline(earlier ?? ledger)} />}
          {details.pipeline !== undefined && <Pipeline details={details} />}
          {explanation !== undefined && <RelatedEvents details={explanation} />}
          {view !== undefined && <RunOutput view={view} output={explanation?.output ?? []} />}
          {view !== undefined && attempts.length > 0 && <AttemptList job={job} view={view} attempts={attempts} />}
          {earlierRuns.length > 0 && <EarlierRuns id={id} entries={earlierRuns} />}
          {!hasConditions &&
            steps.length + attempts.length + earlierRuns.length === 0 &&
            details.pipeline === undefined && <p class="soft">{describeNoAttempts(details, times)}</p>}
        </div>
        <div>
          <Details details={details} view={view} />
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
  if (isWaitingForChildren(job)) return ["kron", "job", "status", id];
  return ["kron", "job", commands[state] ?? "status", rootId ?? id, ...(state === "running" ? ["--abort"] : [])];
}

function isDead(view: HistoryEntry | RunView | undefined): boolean {
  return view !== undefined && "outcome" in view && view.outcome === "DEAD";
}

interface ActionProps {
  readonly job: JobRow;
  readonly onResult: (message: VNode | string) => void;
}

function Actions(props: ActionProps & { readonly payload: unknown; readonly progress: LedgerView | undefined }): VNode {
  const { job, payload, progress, onResult } = props;
  const { times } = usePageState();
  const { id, queue, state } = job;
  const [isBusy, setBusy] = useState(false);
  // This state lives here rather than in the button, which disappears if the job's state changes while the dialog is
  // open.
  const [request, setRequest] = useState<{ readonly action: JobAction; readonly selection: JobSelection }>();
  const [isEditing, setEditing] = useState(false);
  const [isRetrying, setRetrying] = useState(false);
  const [signalToSend, setSignalToSend] = useState<string>();
  const signal = awaitedSignalOf(job);

  const finish = (message: VNode | string): void => {
    setEditing(false);
    setRetrying(false);
    setSignalToSend(undefined);
    setRequest(undefined);
    setBusy(false);
    onResult(message);
  };

  const start = (action: JobAction): void => {
    if (action === "retry" && (progress ?? job.parentId) !== undefined) {
      setRetrying(true);
      return;
    }

    const selection = { queue, state, ids: [id], rows: [job] };
    if (needsConfirmation(job, action)) {
      setRequest({ action, selection });
      return;
    }

    setBusy(true);
    refreshAfter(changeJobs(action, selection, { timezone: times.zone.name, requestId: newRequestId() })).then(
      ({ changedCount }) => finish(describeJobResult(action, state, id, changedCount)),
      (error: unknown) => finish(<span class="bad">{formatApiError(toApiError(error))}</span>),
    );
  };

  return (
    <div class="actions">
      {canEditAndRun(job) && <ActionButton onClick={() => setEditing(true)}>Edit payload and run…</ActionButton>}
      {actionsFor(state)
        .filter((action) => appliesTo(job, action))
        .map((action) => {
          const { label } = jobActions[action];
          return (
            <ActionButton
              key={action}
              variant={action === jobStateText[state].primary && signal === undefined ? "main" : undefined}
              isBusy={isBusy}
              onClick={() => start(action)}
            >
              {`${label}${action === "cancel" ? " job" : ""}${needsConfirmation(job, action) ? "…" : ""}`}
            </ActionButton>
          );
        })}
      {signal !== undefined && (
        <ActionButton variant="main" onClick={() => setSignalToSend(signal)}>
          Send signal…
        </ActionButton>
      )}
      {signalToSend !== undefined && (
        <SignalDialog id={id} name={signalToSend} onResult={finish} close={() => setSignalToSend(undefined)} />
      )}
      {canCopy(job) && (
        <DialogButton renderDialog={(close) => <CopyDialog job={job} onResult={onResult} close={close} />}>
          Enqueue a copy…
        </DialogButton>
      )}
      {isEditing && (
        <EditPayloadDialog
          job={job}
          payload={payload}
          progress={progress}
          onRun={(jobId) =>
            finish(
              jobId === id ? (
                "Queued with the new payload."
              ) : (
                <>
                  Queued <a href={jobHref(jobId)}>a new job</a>.
                </>
              ),
            )
          }
          close={() => setEditing(false)}
        />
      )}
      {isRetrying && <RetryDialog job={job} progress={progress} onResult={finish} close={() => setRetrying(false)} />}
      {request !== undefined && <JobActionDialog {...request} close={() => setRequest(undefined)} onResult={finish} />}
    </div>
  );
}

function CopyDialog({ job: { id, task }, onResult, close }: ActionProps & DialogProps): VNode {
  const [copyId] = useState(() => `${task?.slice(0, 100)}:copy:${newRequestId()}`);
  const copy = async (): Promise<void> => {
    const created = await callApi("job.copy", { id, copyId });
    close();
    onResult(
      <>
        Enqueued <a href={jobHref(created.id)}>a copy</a>.
      </>,
    );
  };
  return <ConfirmDialog {...confirmCopy(id)} close={close} onConfirm={copy} />;
}

/** Lists every start condition, with a button next to the first queue pause or limit that's blocking the job. */
function Conditions({ details: { job, conditions } }: { readonly details: JobDetails }): VNode {
  const { times } = usePageState();
  const fixable = conditions.find(
    ({ kind, isBlocking }) => isBlocking && (kind === "queuePause" || /(rate|concurrency)$/i.test(kind)),
  );
  const queue = useLive(fixable && job.queue, () => callApi("queue.get", { queue: job.queue ?? "" })).value;
  const Fix = fixable?.kind === "queuePause" ? PauseButton : EditLimitsButton;

  return (
    <Section name={conditionsHeading(job)}>
      <ul class="lines">
        {conditions.map((condition) => {
          const { kind, isBlocking } = condition;
          const [name, value] = describeCondition(condition, job, times);
          return (
            <li key={kind}>
              <Icon name={isBlocking ? "waiting" : "passed"} />
              <span class={isBlocking ? "label warn" : "label"}>
                {name}
                {isBlocking && <span class="sr-only"> (blocking)</span>}
              </span>
              <span class={isBlocking ? "rest" : "rest soft"}>{value}</span>
              {condition === fixable && queue !== undefined && <Fix queue={queue} variant="text" />}
            </li>
          );
        })}
      </ul>
    </Section>
  );
}

/** Draws a column for each stage. */
function Pipeline({ details }: { readonly details: JobDetails }): VNode {
  return (
    <Section name="Pipeline" note={describePipeline(details)}>
      <ol class="pipeline">
        {details.pipeline?.stages.map((stage, depth) => (
          <li key={String(depth)}>
            <ul class="lines">
              {stage.map((entry) => (
                <li key={"id" in entry ? `job ${entry.id}` : entry.state}>
                  <Icon name={stateIcons[entry.state]} />
                  {"id" in entry ? (
                    <a
                      class="rest"
                      href={jobHref(entry.id)}
                      aria-current={entry.id === details.job.id ? "page" : undefined}
                    >
                      {shortId(entry.id)}
                    </a>
                  ) : (
                    <span class="soft">{formatCount(entry.count)} more</span>
                  )}
                  <span class="end soft">{entry.state}</span>
                </li>
              ))}
            </ul>
          </li>
        ))}
      </ol>
    </Section>
  );
}

function SameErrorLink({ job: { queue, state, error } }: { readonly job: JobRow }): VNode | null {
  if (queue === undefined || error === undefined) return null;
  const q = fingerprintTerm(fingerprintOf([error.name, error.message, null, error.code ?? null]));
  return <a href={queueHref(queue, { state, q })}>View {state} jobs with this error</a>;
}

function AttemptList(props: {
  readonly job: JobRow;
  readonly view: HistoryEntry | RunView;
  readonly attempts: readonly Attempt[];
}): VNode {
  const { job, view, attempts } = props;
  const { times } = usePageState();
  return (
    <Section name="Attempts" note={`${"outcome" in view ? view.attempts : job.attempt} of ${job.maxAttempts} used`}>
      {attempts.length > 1 && <Attempts attempts={attempts} isDead={isDead(view)} />}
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
                {capitalize(outcome.toLowerCase().replaceAll("_", " "))}
                {failure?.error.step !== undefined && ` in step "${bidiIsolate(failure.error.step)}"`}
                {where && ` on ${where}`}
              </span>
              <span class="soft nowrap medium">
                <Time atMs={fromMs}>{times.when(fromMs, { hasSeconds: true })}</Time>
              </span>
              <span class="end faint duration">
                {(outcome === "RUNNING" ? formatRoughDuration : formatDurationLabel)(toMs - fromMs)}
              </span>
            </li>
          );
        })}
      </ul>
    </Section>
  );
}

function EarlierRuns({ id, entries }: { readonly id: string; readonly entries: readonly HistoryEntry[] }): VNode {
  return (
    <Section name="Earlier runs">
      <ul class="lines">
        {entries.map(({ runId, outcome, finishedAtMs, attempts, failures, reason }) => (
          <li key={`${runId} ${finishedAtMs}`}>
            <Icon name={outcomeLabels[outcome]} />
            <span class="label">
              <Time atMs={finishedAtMs} />
            </span>
            <span class="rest soft truncate">
              {jobOutcomeLabels[outcome]}
              {attempts > 1 && ` after ${attempts} attempts`}
              {outcome === "DEAD"
                ? failures.slice(-1).map(({ error }) => `: ${summarizeError(error)}`)
                : reason && `: ${outcomeReasons[reason] ?? reason}`}
            </span>
            {runId !== undefined && (
              <a class="link nowrap" href={jobHref(id, runId)}>
                View run
              </a>
            )}
          </li>
        ))}
      </ul>
    </Section>
  );
}

function Details(props: { readonly details: JobDetails; readonly view: HistoryEntry | RunView | undefined }): VNode {
  const { job, tags, snoozeCount } = props.details;
  const { view } = props;
  const { times } = usePageState();
  const { timerId, parentId, queue, state, task, group, priority, cost, createdAtMs } = job;
  const filterLink = (name: string, value: string | undefined): VNode | string | undefined =>
    value && queue ? <a href={queueHref(queue, { state, q: searchTerm(name, value) })}>{value}</a> : value;

  return (
    <Section name="Details">
      <DescriptionList
        items={[
          ["ID", shortId(job.id) !== job.id && job.id],
          ["Parent", parentId && <a href={jobHref(parentId)}>{shortId(parentId)}</a>],
          ["Timer", timerId && <a href={timerHref(timerId)}>{shortId(timerId)}</a>],
          ["Trigger", timerId && view && describeTrigger(view)],
          ["Task", filterLink("task", task)],
          ["Queue", queue && <a href={queueHref(queue)}>{queue}</a>],
          ["Group", filterLink("group", group)],
          ["Priority", `${priority} (lower runs first)`],
          ["Cost", cost === undefined ? undefined : formatCount(cost)],
          [
            timerId ? "Due" : "Enqueued",
            <Time atMs={createdAtMs}>{times.when(createdAtMs, { hasSeconds: true })}</Time>,
          ],
          ["Waited for", view?.waitedFor && waitReasons[view.waitedFor]],
          ["Retry policy", job.maxAttempts === 1 ? "No retries" : `Up to ${job.maxAttempts} attempts`],
          [
            (view?.timeline ?? job.waitingFor) ? "Waited" : "Snoozed",
            snoozeCount > 0 && pluralize(snoozeCount, "time"),
          ],
          ["Progress", formatProgress(job.progress)],
          ["Tags", tags.join(", ")],
        ]}
      />
    </Section>
  );
}
