/** The detail screen for a timer: its schedule, recent and upcoming runs, and policies. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { TimerDetails } from "../../src/contract/results/timer-details.ts";
import {
  describeChange,
  happenedAtMs,
  isMissedOnPurpose,
  typicalDurationMs,
} from "../../src/contract/text/history-text.ts";
import { confirmJobAction, describeWaiting, hasJobPage } from "../../src/contract/text/job-text.ts";
import { otherLimitsApply } from "../../src/contract/text/queue-text.ts";
import { describeEndingWait, describeWaitUntil } from "../../src/contract/text/step-text.ts";
import { type CronSpec, isZoned, type TargetSpec } from "../../src/core/model/items/definition.ts";
import { nextOccurrence } from "../../src/core/plan/recurrence.ts";
import { pausedByCopy } from "../../src/core/state/items/pause-history.ts";
import { isFinishedState } from "../../src/core/views/item-status.ts";
import type { HistoryEntry, RunView, TimerRow, TimerView } from "../../src/core/views/views.ts";
import { pluralize } from "../../src/text/format.ts";
import { bidiIsolate, formatDurationLabel, sentence, shortId } from "../../src/text/prose.ts";
import {
  ActionButton,
  ActionResult,
  ConfirmButton,
  ConfirmDialog,
  DialogButton,
  type DialogProps,
  useTriggeredRun,
} from "../actions.tsx";
import {
  Breadcrumbs,
  DescriptionList,
  JsonSection,
  Link,
  type ScreenView,
  Section,
  Time,
  Title,
  useQueryParam,
} from "../components.tsx";
import { ApiError, callApi, newRequestId } from "../connection.ts";
import { usePageState } from "../live.ts";
import { href, hrefWithQuery, jobHref, type Route, redirect, runHref, searchHref, searchTerm } from "../route.ts";
import { describePolicies, describeSchedule, findZone } from "../schedule-text.ts";
import { RunHistory } from "../small-charts.tsx";
import { TimerHistory } from "../timer-history.tsx";
import { RemoveTimerButton } from "../timer-remove.tsx";
import { CronField, cronTesterHref, NextRuns, nextDueTimes, tryParseCron } from "./cron-tester.tsx";

const historyCount = 30;
const nextRunCount = 7;

interface TimerData {
  readonly row: TimerDetails;
  /** Newest first. */
  readonly entries: readonly HistoryEntry[];
  readonly runs: readonly RunView[];
  readonly dueMs: readonly number[];
  /** A one-time timer is a job, so its actions carry the version that's on screen. */
  readonly version: string | undefined;
}

/** Route: `#/timer/report?cron=…`. A one-time timer that targets a task redirects to the Job screen. */
export async function timerScreen(route: Route): Promise<ScreenView> {
  const { id } = route;
  const row = await callApi("timer.get", { id, orNull: true });
  const isJob = row === null ? (await callApi("job.explain", { id }).catch(() => null)) !== null : hasJobPage(row);
  if (isJob) return redirect(route, jobHref(id));
  if (row === null) throw new ApiError({ error: { code: "KRON_TIMER_NOT_FOUND", message: `Timer not found: ${id}` } });

  const { kind } = row.definition.schedule;
  const [history, runs, dueMs, details] = await Promise.all([
    callApi("timer.history", { id, limit: historyCount }),
    callApi("run.list", { timerId: id, limit: 1 }),
    callApi("timer.next", { id, count: nextRunCount }),
    kind === "after" || kind === "at" ? callApi("job.explain", { id }) : undefined,
  ]);

  return {
    title: id,
    content: <Timer row={row} entries={history.items} runs={runs} dueMs={dueMs} version={details?.version} />,
  };
}

function Timer(data: TimerData): VNode {
  const {
    row: { timer, definition, pauses = [], changes = [] },
    entries,
    dueMs,
    version,
  } = data;
  const { id, state, payload, tags } = timer;
  const { schedule, target, jitterMs } = definition;
  const { times } = usePageState();
  const triggered = useTriggeredRun(id);

  // Once a later run has started, the triggered one is no longer news.
  const isSuperseded =
    !triggered.isBusy && triggered.runId !== undefined && triggered.runId !== (data.runs[0] ?? entries[0])?.runId;

  // Among the runs, an earlier change would hide that there were more in between.
  const hasMoreEntries = entries.length === historyCount;
  const listedFromMs = hasMoreEntries ? Math.min(...entries.map(happenedAtMs)) : 0;
  const allChanges = [...pauses, ...changes];
  const listedChanges = allChanges.filter(({ atMs }) => atMs >= listedFromMs);
  const earlierChanges = allChanges.filter(({ atMs }) => atMs < listedFromMs);

  const typicalMs = typicalDurationMs(entries.toReversed());
  const isUndeclared = timer.condition === "undeclared";
  const lastState = timer.condition === "dead" ? "dead" : "completed";
  const isFinished = isFinishedState(state);
  const isActive = !isFinished && !isUndeclared;
  const isJob = schedule.kind === "after" || schedule.kind === "at";
  // A retry keeps the idempotency key. Triggering a pending job promotes it, and returns a run ID that we can track.
  const canReopen = isJob && (state === "dead" || state === "missed" || state === "dismissed");
  const isHeld = isJob && data.runs[0]?.state === "scheduled" && data.runs[0].hold !== undefined;
  const canRun =
    !isHeld &&
    (!isUndeclared || (isJob && target.kind !== "callback")) &&
    state !== "cancelled" &&
    state !== "completed" &&
    !(isJob && (state === "running" || state === "paused"));
  const wait = isJob ? data.runs[0]?.waitingFor : undefined;
  const runLabel = canReopen ? "Retry" : "Run now";
  const run = (): void =>
    triggered.start((requestId) =>
      canReopen ? retry(id, { version, requestId }) : callApi("timer.trigger", { id, version, requestId }),
    );

  return (
    <>
      <Breadcrumbs steps={[["Timers", href("timers")], [shortId(id)]]} />
      <Title
        name={bidiIsolate(id)}
        description={
          <>
            {describeSchedule(schedule, id)}. <Status {...data} />{" "}
            <ActionResult message={!isSuperseded && triggered.message}>
              <Loss {...data} /> <LatestRun {...data} />
            </ActionResult>
          </>
        }
      >
        <div class="actions">
          {!isFinished && <CancelButton timer={timer} />}
          {(state === "cancelled" || isUndeclared) && <RemoveTimerButton id={id} />}
          {isActive && (
            <DialogButton
              renderDialog={(close) => <PauseDialog timer={timer} pausedBy={pauses.at(-1)?.by} close={close} />}
            >
              {state === "paused" ? "Resume…" : "Pause…"}
            </DialogButton>
          )}
          {state === "completed" && (
            <ConfirmButton
              isBusy={triggered.isBusy}
              title={`Run ${shortId(id)} again?`}
              description="This starts a new run, which may repeat earlier side effects."
              confirmLabel="Run again"
              onConfirm={async () => run()}
            >
              Run again…
            </ConfirmButton>
          )}
          {isHeld && (
            <ConfirmButton
              variant="main"
              {...confirmJobAction("release", "scheduled", id)}
              onConfirm={() => retry(id, { version, requestId: newRequestId(), keepProgress: true })}
            >
              Release…
            </ConfirmButton>
          )}
          {canRun && wait !== undefined && (
            <ConfirmButton
              isBusy={triggered.isBusy}
              title={`Run ${shortId(id)} now?`}
              description={describeEndingWait(wait)}
              confirmLabel="Run job"
              onConfirm={async () => run()}
            >
              Run now…
            </ConfirmButton>
          )}
          {canRun && wait === undefined && (
            <ActionButton variant="main" isBusy={triggered.isBusy} onClick={run}>
              {runLabel}
            </ActionButton>
          )}
        </div>
      </Title>
      <div class="columns">
        <div>
          <Section
            name="History"
            note={
              entries.length > 1 && (
                <>
                  {typicalMs !== undefined && `usually ${formatDurationLabel(typicalMs)} · `}
                  <Link href={href("jobs", { state: lastState, q: searchTerm("id", id) })}>All jobs</Link>
                </>
              )
            }
          >
            {entries.length === 0 && <p class="soft">No finished runs yet.</p>}
            {entries.length > 3 && <RunHistory entries={entries.toReversed()} />}
            <TimerHistory entries={entries} changes={listedChanges} />
            {hasMoreEntries && (
              <p class="faint below">
                These are the latest {historyCount}.{" "}
                <Link href={searchHref(searchTerm("id", id))}>Search all runs</Link>
              </p>
            )}
          </Section>
          {earlierChanges.length > 0 && (
            <Section name="Earlier changes">
              <TimerHistory entries={[]} changes={earlierChanges} />
            </Section>
          )}
          {schedule.kind === "cron" && findZone(schedule.timezone) !== undefined && isActive ? (
            <SchedulePreview definition={definition} schedule={schedule} id={id} dueMs={dueMs} />
          ) : (
            isActive && (
              <Section
                name="Next runs"
                note={
                  schedule.kind === "every" &&
                  definition.overlap === "delay" &&
                  "each interval starts when the previous run finishes"
                }
              >
                <NextRuns dueMs={dueMs} schedule={schedule} id={id} times={times} />
              </Section>
            )
          )}
        </div>
        <div>
          <Section name="Policies">
            <DescriptionList items={describePolicies(definition, times)} />
          </Section>
          <Section name="Details">
            <DescriptionList
              items={[
                ["Target", <Target key="" target={target} />],
                ["Time zone", isZoned(schedule) && <ZoneLink key="" name={schedule.timezone} />],
                ["Jitter", jitterMs > 0 && `up to ${formatDurationLabel(jitterMs)}`],
                [
                  "Tags",
                  tags.length > 0 &&
                    tags.map((tag, index) => [
                      index > 0 && ", ",
                      <a key={tag} href={searchHref(searchTerm("tag", tag))}>
                        {tag}
                      </a>,
                    ]),
                ],
                ["Created", <Time key="" atMs={timer.createdAtMs} />],
                ["Totals", formatTotals(timer)],
              ]}
            />
          </Section>
          {payload !== undefined && payload !== null && <JsonSection name="Payload" value={payload} />}
        </div>
      </div>
    </>
  );
}

/** Retries a one-time timer's job, or releases it with `keepProgress`. */
async function retry(
  id: string,
  options: Pick<TimerData, "version"> & { readonly requestId: string; readonly keepProgress?: true },
): Promise<{ readonly runId: string }> {
  const [item] = (await callApi("job.change", { action: "retry", ids: [id], ...options })).items;
  if (item?.runId !== undefined) return { runId: item.runId };
  throw new ApiError({ error: { code: "KRON_JOB_STATE", message: item?.reason ?? "" } });
}

/** Says so if the timer isn't following its schedule. */
function Status({ row: { timer, pauses } }: TimerData): VNode | null {
  const { times } = usePageState();
  const { state, condition } = timer;
  if (condition === "undeclared") return <span class="warn">No longer in the code, so it starts no jobs.</span>;
  if (state === "paused") {
    const last = pauses?.at(-1);
    return (
      <span class="warn">{last === undefined ? "Paused" : `${describeChange(last)} ${times.at(last.atMs)}`}.</span>
    );
  }

  if (state === "cancelled") return <span>Cancelled.</span>;
  return isFinishedState(state) ? <span>Ended.</span> : null;
}

/** Says so if the timer's latest job was lost, which lasts while the next one runs, or was missed on purpose. */
function Loss({ row: { timer }, entries }: TimerData): VNode | null {
  const { times } = usePageState();
  const { id, condition } = timer;
  if (condition === "dead") {
    const dead = entries.find(({ outcome }) => outcome === "DEAD");
    return (
      <a class="bad" href={dead === undefined ? searchHref(searchTerm("id", id), "is:dead") : runHref(id, dead.runId)}>
        Failed{dead && ` ${times.recently(dead.finishedAtMs)}`}.
      </a>
    );
  }

  const isLoss = condition === "missed";
  const missed = (isLoss ? entries : entries.slice(0, 1)).find(
    ({ outcome, reason }) => outcome === "MISSED" && isMissedOnPurpose(reason) !== isLoss,
  );
  if (missed === undefined) return isLoss ? <span class="warn">Missed a run.</span> : null;

  const what = missed.count === 1 ? "a run" : `${pluralize(missed.count, "run")}, the last`;
  const why = missed.reason === "paused" && "while paused";
  return (
    <span class={isLoss ? "warn" : ""}>
      {sentence(`Missed ${what} ${times.recently(missed.lastScheduledAtMs)}`, why)}
    </span>
  );
}

/** Describes the timer's unfinished run, or what's holding up its next one. */
function LatestRun({ row: { timer }, runs: [run] }: TimerData): VNode | null {
  const { times, isLive } = usePageState();
  const { id, state, condition, delayedBy, nextRetryAtMs } = timer;
  const link = (tone: string, runId: string | undefined, text: string): VNode =>
    runId === undefined ? (
      <span class={tone}>{text}</span>
    ) : (
      <a class={tone} href={runHref(id, runId)}>
        {text}
      </a>
    );

  if (condition === "undeclared" && run === undefined) return null;
  if (state === "orphaned") return link("warn", undefined, describeWaiting(timer, times));
  if (run?.state === "scheduled" && run.hold !== undefined)
    return link("warn", run.runId, `Held at "${bidiIsolate(run.hold.step)}".`);
  if (run?.state === "running" && !isLive)
    return link(
      "soft",
      run.runId,
      `It was running, in an attempt that started ${times.at(run.startedAtMs ?? run.dueAtMs)}.`,
    );
  if (run?.state === "running")
    return condition === "retrying"
      ? link("warn", run.runId, `An attempt failed. Retrying since ${times.when(run.startedAtMs ?? run.dueAtMs)}.`)
      : link("live", run.runId, `Running since ${times.when(run.startedAtMs ?? run.dueAtMs)}.`);
  if (run?.state === "scheduled" && run.waitingFor !== undefined)
    return link(
      "live",
      run.runId,
      `${describeWaitUntil(run.waitingFor, run.retryAtMs ?? 0, (atMs) => times.when(atMs))}.`,
    );
  if (nextRetryAtMs !== undefined)
    return link("warn", run?.runId, `An attempt failed. Next attempt ${times.relative(nextRetryAtMs)}.`);
  if (state === "waiting" || delayedBy !== undefined) return link("warn", run?.runId, describeWaiting(timer, times));
  return null;
}

/** Links to the same page in a timer's own zone. */
function ZoneLink({ name }: { readonly name: string }): VNode {
  return <a href={hrefWithQuery({ zone: name })}>{name}</a>;
}

function SchedulePreview({
  definition,
  schedule,
  id,
  dueMs,
}: {
  readonly definition: TimerRow["definition"];
  readonly schedule: CronSpec;
  readonly id: string;
  readonly dueMs: readonly number[];
}): VNode {
  const { times } = usePageState();
  const [expression, setExpression] = useQueryParam("cron", schedule.expression);
  const preview = { ...schedule, expression };
  const { cron, problem } = tryParseCron(preview, id);
  const isUnchanged = expression === schedule.expression;

  return (
    <>
      <Section name="Try another schedule" note={<Link href={cronTesterHref(preview, id)}>Cron tester</Link>}>
        <div class="cron-input">
          <CronField
            expression={expression}
            setExpression={setExpression}
            isInvalid={cron === undefined && !isUnchanged}
          />
          <div role="status">
            {cron === undefined && !isUnchanged ? problem : describeSchedule(preview, id, times.zone.name)}
          </div>
        </div>
        <p class="faint below">This is only a preview. To change the schedule, edit the timer's definition.</p>
      </Section>
      <Section name={isUnchanged || cron === undefined ? "Next runs" : "Next runs with this expression"}>
        {isUnchanged || cron === undefined ? (
          <NextRuns dueMs={dueMs} schedule={schedule} id={id} times={times} />
        ) : (
          <NextRuns
            dueMs={nextDueTimes(
              (afterMs) => nextOccurrence({ definition, anchorMs: 0, cron }, afterMs),
              times.nowMs,
              nextRunCount,
            )}
            schedule={preview}
            id={id}
            times={times}
          />
        )}
      </Section>
    </>
  );
}

function Target({ target }: { readonly target: TargetSpec }): VNode {
  if (target.kind === "task")
    return (
      <>
        task <a href={searchHref(searchTerm("task", target.task))}>{target.task}</a>
      </>
    );
  if (target.kind === "module")
    return (
      <code>
        {target.path}
        {target.export !== "default" && `#${target.export}`}
      </code>
    );
  if (target.kind === "command") return <code>{target.command.join(" ")}</code>;
  return target.kind === "http" ? (
    <code>
      {target.method} {target.url}
    </code>
  ) : (
    <span>in-process callback</span>
  );
}

function formatTotals({ succeededCount, deadCount, missedCount, skippedCount }: TimerView): string {
  const counts = { succeeded: succeededCount, dead: deadCount, missed: missedCount, skipped: skippedCount };
  return Object.entries(counts)
    .flatMap(([label, count]) => (count === 0 ? [] : pluralize(count, label, label)))
    .join(", ");
}

function PauseDialog({
  timer: { id, state, runningCount, options },
  pausedBy,
  close,
}: DialogProps & { readonly timer: TimerView; readonly pausedBy: string | undefined }): VNode {
  const [isPaused] = useState(state === "paused");
  // Nobody chose to skip the runs that came due while a copy of the data had it paused.
  const [catchUp, setCatchUp] = useState(pausedBy === pausedByCopy);

  if (!isPaused) {
    const description = `It won't run on its schedule until it's resumed.${runningCount > 0 ? ` ${pluralize(runningCount, "active run")} will finish.` : ""}`;
    return (
      <ConfirmDialog
        title={`Pause ${shortId(id)}?`}
        description={description}
        confirmLabel="Pause"
        close={close}
        onConfirm={() => callApi("timer.pause", { id })}
      />
    );
  }

  const isJob = (options.after ?? options.at) !== undefined;
  const description = isJob
    ? "If it's overdue, its misfire policy applies."
    : `This ends the timer's pause. ${otherLimitsApply}`;
  return (
    <ConfirmDialog
      title={`Resume ${shortId(id)}?`}
      description={description}
      confirmLabel="Resume"
      close={close}
      onConfirm={() => callApi("timer.resume", { id, catchUp })}
    >
      {!isJob && (
        <fieldset>
          <legend>Runs missed while paused</legend>
          <div class="options">
            {[false, true].map((value) => (
              <label key={value}>
                <input type="radio" name="catch-up" checked={catchUp === value} onChange={() => setCatchUp(value)} />
                <span>{value ? "Apply the misfire policy" : "Don't run them"}</span>
              </label>
            ))}
          </div>
        </fieldset>
      )}
    </ConfirmDialog>
  );
}

function CancelButton({ timer: { id, options } }: { readonly timer: TimerView }): VNode {
  const isJob = (options.after ?? options.at) !== undefined;
  const description = isJob
    ? "Kron won't start any more attempts, but one that's already running can finish."
    : "The timer won't run again, but its history stays. If it's defined in code, it returns when your app restarts.";
  return (
    <ConfirmButton
      variant="bare"
      title={`Cancel ${shortId(id)}?`}
      description={description}
      confirmLabel={isJob ? "Cancel job" : "Cancel timer"}
      onConfirm={() => callApi("timer.cancel", { id })}
    >
      Cancel…
    </ConfirmButton>
  );
}
