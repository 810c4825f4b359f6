/** The Overview's issues, each with its cause and its fix. When there are none, the same space lists the checks. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import type { JobAction } from "../../src/contract/text/job-text.ts";
import { isAboutHeldJobs, queryOfIssue } from "../../src/contract/text/search-term.ts";
import {
  culpritOf,
  describeCheck,
  describeIssue,
  isLeftoverTimer,
  pauseTargetOf,
} from "../../src/core/health/describe.ts";
import { type HealthCheck, type HealthIssue, healthCheckNames } from "../../src/core/health/health.ts";
import { pluralize } from "../../src/text/format.ts";
import { shortId } from "../../src/text/prose.ts";
import {
  ActionButton,
  ActionResult,
  ConfirmButton,
  DialogButton,
  type TriggeredRun,
  useTriggeredRun,
} from "../actions.tsx";
import { ButtonLink, Icon, LoadError, Section, StableList, Time } from "../components.tsx";
import { callApi } from "../connection.ts";
import { issueIcon, useHealth } from "../health.tsx";
import { PageContext, usePageState } from "../live.ts";
import { JobActionDialog, type JobSelection, ResultMessage } from "../queues/job-actions.tsx";
import { GroupPauseButton } from "../queues/paused-groups.tsx";
import { EditLimitsButton, PauseButton } from "../queues/queue-dialogs.tsx";
import { TaskPauseButton } from "../queues/queue-tasks.tsx";
import { href, jobHref, queueHref, runHref, searchHref, searchTerm, timerHref } from "../route.ts";

/** Any further issues are collapsed behind a button, so they don't push the chart far down the page. */
const maxInitialIssues = 10;

const pendingChecks = healthCheckNames.map((name): HealthCheck => ({ name, status: "pending" }));

/** The Issues or Health checks section. */
export function HealthSection({ queues }: { readonly queues: readonly QueueView[] }): VNode {
  const page = usePageState();
  const { health, isStale, apiError } = useHealth();
  const [result, setResult] = useState("");
  const [isExpanded, setExpanded] = useState(false);

  const { issues = [], issueCount = 0, checks = pendingChecks, asOfMs = page.times.nowMs } = health ?? {};
  const rows = isExpanded ? issues : issues.slice(0, maxInitialIssues);
  const note = health && `Updated ${page.times.when(asOfMs, { hasSeconds: true })}`;
  const error = apiError !== undefined && !page.isOffline && <LoadError subject="health" apiError={apiError} />;

  return (
    // Actions are disabled while the issues may be out of date.
    <PageContext.Provider value={{ ...page, isStale: isStale || page.isStale }}>
      <StableList rows={rows} keyOf={({ key }) => key} marksRemoved>
        {(shown) =>
          shown.length === 0 ? (
            <Section name="Health checks" note={note}>
              {error || <Checks checks={checks} isStale={isStale} />}
            </Section>
          ) : (
            <Section name="Issues" note={note}>
              {error}
              <ul class="items issues" aria-label="Issues">
                {shown.map((issue) => (
                  <IssueRow
                    key={issue.key}
                    issue={issue}
                    asOfMs={asOfMs}
                    isOpen={issues.includes(issue)}
                    queue={queues.find(({ name }) => name === issue.queue)}
                    onResult={setResult}
                  />
                ))}
              </ul>
            </Section>
          )
        }
      </StableList>
      {rows.length < issues.length && (
        <button type="button" class="below" onClick={() => setExpanded(true)}>
          Show {pluralize(issues.length - rows.length, "more issue")}
        </button>
      )}
      {rows.length === issues.length && issueCount > issues.length && (
        <p class="soft below">
          {pluralize(issueCount - issues.length, "less urgent issue isn't", "less urgent issues aren't")} shown.
        </p>
      )}
      <p class={result ? "below" : undefined}>
        <ResultMessage>{result}</ResultMessage>
      </p>
    </PageContext.Provider>
  );
}

function Checks({ checks, isStale }: { readonly checks: readonly HealthCheck[]; readonly isStale: boolean }): VNode {
  return (
    <ul class="checks" aria-label="Health checks">
      {checks.map((check) => {
        const { title, value, rule } = describeCheck(check);
        const unknown = isStale ? "Unknown" : check.status === "pending" && "Checking…";
        return (
          <li key={check.name}>
            <span>{title}</span> {unknown ? <span class="faint">{unknown}</span> : <b>{value}</b>} <small>{rule}</small>
          </li>
        );
      })}
    </ul>
  );
}

interface IssueProps {
  readonly issue: HealthIssue;
  readonly queue: QueueView | undefined;
  readonly onResult: (message: string) => void;
}

/** `isOpen` is false for an issue that has cleared, but is being held in place under the pointer. */
function IssueRow(props: IssueProps & { readonly asOfMs: number; readonly isOpen: boolean }): VNode {
  const { issue, asOfMs, isOpen } = props;
  const { times, session } = usePageState();
  const triggered = useTriggeredRun(issue.timerId ?? "");
  const { title, cause, error, nextStep } = describeIssue(issue, asOfMs);
  const link = linkOf(issue);
  // An issue that has cleared has nothing left to fix, and its counts are out of date.
  const fixes = session.canChange && isOpen ? fixesOf(props, triggered) : [];

  return (
    <li class={isOpen ? undefined : "quiet"}>
      <Icon name={isOpen ? issueIcon(issue) : "succeeded"} />
      <div>
        <h3>{link === undefined ? title : <a href={link.url}>{title}</a>}</h3>{" "}
        <span class="since">
          {isOpen ? <Time atMs={issue.sinceMs}>since {times.brief(issue.sinceMs)}</Time> : "resolved"}
        </span>
        <p class="description">
          <ActionResult message={triggered.message}>
            {isOpen ? (
              <>
                {cause} {error !== undefined && <code dir="auto">{error}</code>}{" "}
                {fixes.length === 0 && error === undefined && withCode(nextStep)}
              </>
            ) : (
              "This is no longer an issue."
            )}
          </ActionResult>
        </p>
      </div>
      <div class="actions">
        {fixes.length > 0 && fixes}
        {fixes.length === 0 && link !== undefined && <ButtonLink href={link.url}>{link.label}</ButtonLink>}
      </div>
    </li>
  );
}

/** Renders the parts of a sentence that are in backticks as code. */
function withCode(text: string): readonly (VNode | string)[] {
  return text.split("`").map((part, index) => (index % 2 === 0 ? part : <code key={part}>{part}</code>));
}

/** Returns the page that has an issue's details. */
function linkOf(issue: HealthIssue): { readonly label: string; readonly url: string } | undefined {
  const { kind, filter, timerId, queue } = issue;
  const jobId = culpritOf(issue);
  if (jobId !== undefined) return { label: "View job", url: jobHref(jobId) };
  if (isAboutHeldJobs(issue) && filter === undefined)
    return { label: "View jobs", url: href("jobs", { state: "scheduled", q: queryOfIssue(issue) }) };
  if (kind === "dead-timer" && timerId !== undefined) return { label: "View error", url: runHref(timerId) };
  if (timerId !== undefined) return { label: "View timer", url: timerHref(timerId) };
  if (filter !== undefined)
    return { label: "View jobs", url: queueHref(filter.queue, { state: filter.state, q: queryOfIssue(issue) }) };
  if (queue !== undefined) return { label: "View queue", url: queueHref(queue) };
  if (kind === "tenant-issues") return { label: "View tenant", url: href("overview", { tenant: issue.tenant ?? "" }) };
  if (kind === "more-timers") return { label: "View timers", url: href("timers") };
  if (kind === "notifications-failing") return { label: "View deliveries", url: searchHref("prefix:kron:notify:") };
  const isAboutProcesses = ["node-down", "no-leader", "process-unresponsive", "app-down", "app-abandoned"].includes(
    kind,
  );
  return isAboutProcesses ? { label: "View processes", url: href("processes") } : undefined;
}

/** Returns the buttons that can resolve an issue, with the most useful one last. */
function fixesOf({ issue, queue, onResult }: IssueProps, triggered: TriggeredRun): readonly VNode[] {
  const { kind, filter, timerId: id } = issue;
  const jobButton = (action: JobAction, selection: JobSelection, label: string): VNode => (
    <DialogButton
      key={action}
      variant={action === "dismiss" ? "bare" : undefined}
      renderDialog={(close) => (
        <JobActionDialog action={action} selection={selection} onResult={onResult} close={close} />
      )}
    >
      {label}
    </DialogButton>
  );

  const pause = queue !== undefined && pauseTargetOf(issue) !== undefined ? [pauseButtonOf(queue, issue)] : [];
  if (filter?.state === "dead" || filter?.state === "missed") {
    const selection = { queue: filter.queue, state: filter.state, query: queryOfIssue(issue) };
    return [jobButton("dismiss", selection, "Dismiss…"), jobButton("retry", selection, "Retry…"), ...pause];
  }
  if (isAboutHeldJobs(issue)) {
    const selection = { queue: filter?.queue, state: "scheduled", query: queryOfIssue(issue) } as const;
    return [...pause, jobButton("release", selection, "Release…")];
  }
  if (pause.length > 0) return pause;

  const start = (): void => triggered.start((requestId) => callApi("timer.trigger", { id: id ?? "", requestId }));
  const run = (
    <ActionButton key="run" isBusy={triggered.isBusy || triggered.hasSucceeded} onClick={start}>
      Run now
    </ActionButton>
  );

  if (id !== undefined && isLeftoverTimer(issue)) {
    const cancel = <CancelTimerButton key="cancel" id={id} onResult={onResult} />;
    if (issue.kind === "undeclared" && issue.isOverdue) return [cancel, run];
    return kind === "missed" ? [<DismissButton key="dismiss" id={id} onResult={onResult} />, cancel] : [cancel];
  }

  if (id !== undefined && (kind === "dead-timer" || kind === "missed")) {
    const dismiss = <DismissButton key="dismiss" id={id} onResult={onResult} />;
    if (kind === "dead-timer")
      return [dismiss, jobButton("retry", { queue: undefined, state: "dead", query: searchTerm("id", id) }, "Retry…")];
    return [dismiss, run];
  }

  // A job in a crash loop keeps changing state.
  const jobId = culpritOf(issue);
  if (jobId !== undefined) {
    const cancel = jobButton(
      "cancel",
      { queue: undefined, state: "running", ids: [jobId], isAnyState: true },
      "Cancel job…",
    );
    const processes = (
      <ButtonLink key="processes" href={href("processes")}>
        View processes
      </ButtonLink>
    );
    return kind === "crash-loop" ? [cancel, processes] : [cancel];
  }

  if (queue === undefined) return [];
  if (kind === "task-paused" && issue.task !== undefined)
    return [<TaskPauseButton key="resume" queue={queue} task={issue.task} />];
  if ("cause" in issue && issue.cause === "waiting" && !queue.isShared)
    return [<EditLimitsButton key="limits" queue={queue} />];
  return kind === "paused" ? [<PauseButton key="resume" queue={queue} />] : [];
}

/** Pauses the queue, or only `task`. If there's a pause already, it ends that one. */
function pauseButtonOf(queue: QueueView, issue: HealthIssue): VNode {
  const { task, group } = pauseTargetOf(issue) ?? {};
  const pausedTask = queue.pausedTasks?.find((pause) => pause.task === issue.task)?.task;
  const part = queue.isPaused ? undefined : (pausedTask ?? task);
  if (part !== undefined) return <TaskPauseButton key="pause" queue={queue} task={part} />;
  if (group !== undefined && !queue.isPaused) return <GroupPauseButton key="pause" queue={queue} group={group} />;
  return <PauseButton key="pause" queue={queue} />;
}

function CancelTimerButton({ id, onResult }: { readonly id: string } & Pick<IssueProps, "onResult">): VNode {
  const cancel = async (): Promise<void> => {
    await callApi("timer.cancel", { id });
    onResult(`Cancelled ${shortId(id)}.`);
  };
  return (
    <ConfirmButton
      title={`Cancel ${shortId(id)}?`}
      description="The timer won't run again, but its history stays. If its app is only down, start that instead."
      confirmLabel="Cancel timer"
      onConfirm={cancel}
    >
      Cancel timer…
    </ConfirmButton>
  );
}

function DismissButton({ id, onResult }: { readonly id: string } & Pick<IssueProps, "onResult">): VNode {
  const dismiss = async (): Promise<void> => {
    await callApi("timer.dismiss", { id });
    onResult(`Dismissed the issue with ${shortId(id)}.`);
  };
  return (
    <ConfirmButton
      variant="bare"
      title={`Dismiss the issue with ${shortId(id)}?`}
      description="This clears it for everyone. The timer keeps its schedule, and is flagged again if the problem recurs."
      confirmLabel="Dismiss"
      onConfirm={dismiss}
    >
      Dismiss…
    </ConfirmButton>
  );
}
