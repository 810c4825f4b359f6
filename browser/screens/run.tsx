/** The run detail screen: attempts, errors, related events, and actions. */

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { RunExplanation } from "../../src/api/dashboard/responses.ts";
import { outcomeReasons } from "../../src/core/model/record.ts";
import { summarizeMessage } from "../../src/core/model/runs/error-fingerprint.ts";
import { waitReasons } from "../../src/core/model/runs/run-details.ts";
import type { AttemptView, ErrorInfo, HistoryEntry, RunView } from "../../src/core/views/views.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { bidiIsolate, capitalize, formatDurationLabel, sentence, sentences, shortId } from "../../src/text/prose.ts";
import {
  ActionButton,
  ActionResult,
  CancelRunDialog,
  ConfirmDialog,
  DialogButton,
  type DialogProps,
  RunAgainButton,
  type TriggeredRun,
  useTriggeredRun,
} from "../actions.tsx";
import { describeAfterStart, otherTimerGroups } from "../causes.ts";
import {
  Breadcrumbs,
  Code,
  DescriptionList,
  formatJson,
  Icon,
  type IconName,
  type ScreenView,
  Section,
  ShellCommand,
  Title,
  type WithChildren,
} from "../components.tsx";
import { callApi, newRequestId } from "../connection.ts";
import { usePageState } from "../live.ts";
import {
  currentRoute,
  href,
  jobHref,
  type Route,
  redirect,
  replaceQuery,
  runHref,
  timerGroupHref,
  timerHref,
} from "../route.ts";
import { type Attempt, Attempts } from "../small-charts.tsx";
import { outcomeLabels, type TimeFormatter, timerGroupName } from "../text.ts";
import { groupHref } from "./failures.tsx";

/**
 * Route: `#/run/report?run=…`. Without `run`, shows the oldest unfinished run, or else the latest one. A job's run
 * redirects to the job.
 */
export async function runScreen(route: Route): Promise<ScreenView> {
  const { id, query } = route;
  const runId = query.get("run") ?? query.get("shown");
  const details = await callApi("run.explain", { id, ...(runId && { runId }) });
  if (details.isJob) return redirect(route, jobHref(id, details.latest && details.entry?.runId));
  return { title: `Run of ${id}`, isComplete: details.isComplete, content: <Run details={details} /> };
}

function Run({ details }: { readonly details: RunExplanation }): VNode | null {
  const { times, session } = usePageState();
  const { timerId: id, entry, run, timer, timerGroup, payload, output } = details;
  const triggered = useTriggeredRun(id);
  const view = entry ?? run;
  if (view === undefined) return null;

  const attempts = listAttempts(view, times.nowMs);
  const tenant = session.tenant ?? currentRoute().query.get("tenant");
  return (
    <>
      <Breadcrumbs
        steps={[
          timerGroup.kind === "task"
            ? [`Task ${timerGroupName(timerGroup)}`, timerGroupHref(timerGroup)]
            : ["Timers", href("timers")],
          timer === undefined ? [bidiIsolate(id)] : [bidiIsolate(id), timerHref(id)],
          [`${times.date(view.dueAtMs)}, ${times.clock(view.dueAtMs)}`],
        ]}
      />
      <Title
        name={headline(details, times)}
        description={<ActionResult message={triggered.message}>{summary(details, times)}</ActionResult>}
      >
        <div class="actions">
          <Actions details={details} triggered={triggered} />
        </div>
      </Title>
      <div class="columns">
        <div>
          {attempts.length > 0 && <Attempts attempts={attempts} isDead={entry?.outcome === "DEAD"} />}
          <Errors failures={view.failures} hasRecovered={entry?.outcome === "SUCCEEDED"} isRetrying={view === run} />
          <RelatedEvents details={details} />
          <RunOutput view={view} output={output} />
        </div>
        <div>
          <Section name="Details">
            <DescriptionList items={detailRows(view, attempts, timerGroup.kind === "task", times)} />
          </Section>
          {payload !== undefined && payload !== null && (
            <Section name="Payload">
              <Code wraps>{formatJson(payload)}</Code>
            </Section>
          )}
          {timer?.state !== "cancelled" && !tenant && <ShellCommand args={["kron", ...cliArgsFor(details)]} />}
        </div>
      </div>
    </>
  );
}

function Actions({
  details,
  triggered,
}: {
  readonly details: RunExplanation;
  readonly triggered: TriggeredRun;
}): VNode | null {
  const { timerId: id, run, timer, payload } = details;
  const requestId = newRequestId();

  if (run !== undefined) {
    const { runId, state } = run;
    const cancel = (close: () => void): VNode => (
      <CancelRunDialog runId={runId} isRunning={state === "running"} close={close} />
    );
    return (
      <>
        <DialogButton renderDialog={cancel}>Cancel…</DialogButton>
        {state === "retrying" && (
          <ActionButton
            variant="main"
            onClick={() => triggered.start(() => callApi("run.retry", { runId, requestId }))}
          >
            Retry now
          </ActionButton>
        )}
      </>
    );
  }

  if (timer?.state === "cancelled") return null;
  // The server doesn't let dashboard users set the payload for command, module, or HTTP targets.
  const acceptsPayload = [timer?.options.command, timer?.options.module, timer?.options.http].every(
    (target) => target === undefined,
  );
  const isJob = (timer?.options.after ?? timer?.options.at) !== undefined;

  const track = (runId: string): void => {
    pinRunInUrl(details);
    triggered.track(runId);
  };
  const rerun = (): void => {
    pinRunInUrl(details);
    triggered.start(() =>
      canRetry(details)
        ? callApi("timer.retry", { id, requestId })
        : callApi("timer.trigger", { id, requestId, ...(hasOwnPayload(details) && { payload }) }),
    );
  };

  return (
    <>
      {acceptsPayload && (
        <DialogButton
          isBusy={triggered.isBusy}
          renderDialog={(close) => (
            <EditPayloadDialog id={id} payload={payload} isJob={isJob} onRun={track} close={close} />
          )}
        >
          Edit payload and run…
        </DialogButton>
      )}
      {canRetry(details) ? (
        <ActionButton variant="main" isBusy={triggered.isBusy} onClick={rerun}>
          {triggered.isBusy ? "Running…" : "Retry"}
        </ActionButton>
      ) : (
        <RunAgainButton id={id} isBusy={triggered.isBusy} run={rerun} />
      )}
    </>
  );
}

/**
 * Pins the current run in the URL, which would otherwise switch to the new run. Uses `shown` because changing `run`
 * remounts the screen and would lose the action's result.
 */
function pinRunInUrl({ entry }: RunExplanation): void {
  if (!currentRoute().query.has("run")) replaceQuery({ shown: entry?.runId });
}

/**
 * Whether `timer.retry` applies. It's preferable to a trigger because it reuses the stored payload with its types
 * intact, but works only for the latest run.
 */
function canRetry({ entry, latest, timer }: RunExplanation): boolean {
  const isBusy = timer?.state === "running" || timer?.state === "retrying" || timer?.state === "waiting";
  return entry?.outcome === "DEAD" && latest === undefined && !isBusy;
}

function hasOwnPayload({ payload, timer }: RunExplanation): boolean {
  return payload !== undefined && formatJson(payload) !== formatJson(timer?.payload);
}

function cliArgsFor(details: RunExplanation): readonly string[] {
  const { timerId, run, payload } = details;
  if (run !== undefined && run.state !== "retrying") return ["timer", "cancel", "--run", run.runId];
  if (run !== undefined || canRetry(details)) return ["timer", "retry", timerId];
  return ["timer", "trigger", timerId, ...(hasOwnPayload(details) ? ["--payload", JSON.stringify(payload)] : [])];
}

/** Starts a run with an edited payload. The text is tagged JSON, so dates, bigints, and bytes keep their types. */
export function EditPayloadDialog(
  props: DialogProps & {
    readonly id: string;
    readonly payload: unknown;
    readonly isJob: boolean;
    readonly onRun: (runId: string) => void;
  },
): VNode {
  const { id, isJob, onRun, close } = props;
  const [text, setText] = useState(formatJson(props.payload ?? {}));
  // Resubmitting the same payload after a lost response must not start a second run.
  const requestId = useMemo(newRequestId, [text]);

  const submit = async (): Promise<void> => {
    const payload: unknown = JSON.parse(text);
    onRun((await callApi("timer.trigger", { id, payload, requestId })).runId);
  };

  return (
    <ConfirmDialog
      title="Edit payload and run"
      description={
        isJob
          ? "This replaces the job's payload and starts a new run."
          : "Applies to this run only. The timer isn't changed."
      }
      confirmLabel="Run"
      close={close}
      onConfirm={submit}
    >
      <label class="field">
        <span>Payload (JSON)</span>
        <textarea
          rows={8}
          spellcheck={false}
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
      </label>
    </ConfirmDialog>
  );
}

/** A run's log lines, captured output, and result. */
export function RunOutput({
  view,
  output,
}: {
  readonly view: HistoryEntry | RunView;
  readonly output: readonly string[];
}): VNode {
  const { times } = usePageState();
  const { log = [], droppedLineCount = 0 } = view;
  const entry = "outcome" in view ? view : undefined;

  return (
    <>
      {log.length > 0 && (
        <Section
          name="Log"
          note={droppedLineCount > 0 && `${pluralize(droppedLineCount, "line")} omitted after the first 10`}
        >
          <Code wraps>
            {log.map(({ atMs, level, message, fields }, index) => (
              <span key={String(index)} class="block">
                <span class="faint">{times.clock(atMs, { hasSeconds: true })}</span>
                {`  ${level === "info" ? "" : `${level}: `}${message}`}
                {fields && <span class="soft"> {JSON.stringify(fields)}</span>}
              </span>
            ))}
          </Code>
        </Section>
      )}
      {output.length > 0 && (
        <Section name="Output" note={output.length >= 200 && "last 200 lines"}>
          <Code wraps>{output.join("\n")}</Code>
        </Section>
      )}
      {view.cursor !== undefined && (
        <Section name="Cursor">
          <Code wraps>{formatJson(view.cursor)}</Code>
        </Section>
      )}
      {entry?.result !== undefined && (
        <Section name="Result">
          <Code wraps>{formatJson(entry.result)}</Code>
        </Section>
      )}
    </>
  );
}

/**
 * Shows the last error with its stack trace, plus any earlier errors with a different message. `children` extend the
 * summary line.
 */
export function Errors({
  failures,
  hasRecovered,
  isRetrying,
  children,
}: WithChildren & {
  readonly isRetrying: boolean;
  readonly failures: readonly AttemptView[];
  readonly hasRecovered: boolean;
}): VNode | null {
  const last = failures.at(-1);
  if (last === undefined) return null;

  const { error, attempt } = last;
  const { noRetry: _, ...details } = error.details ?? {};
  const others = failures.filter((other) => other.error.message !== error.message);
  const all = hasRecovered || attempt > failures.length ? "" : "all ";
  const attemptLabel =
    others.length === 0 && failures.length > 1
      ? `same error on ${all}${failures.length} attempts`
      : `attempt ${attempt}`;

  return (
    <section aria-label="Error">
      <div
        class={`error ${hasRecovered ? "past" : ""} ${isRetrying ? "retrying" : ""} ${error.message.length > 200 ? "long" : ""}`}
      >
        <strong dir="auto">{error.message.trim() || error.name}</strong>
        <p class="soft">
          {sentence(
            error.name !== "Error" && error.name,
            !error.message.includes(error.code ?? "") && error.code,
          ).replace(/\.$/, ". ")}
          {capitalize(attemptLabel)}. {children}
        </p>
      </div>
      <Stack error={error} />
      {Object.keys(details).length > 0 && (
        <div class="below">
          <Code wraps>{formatJson(details)}</Code>
        </div>
      )}
      {others.length > 0 && (
        <ul class="lines below" aria-label="Other errors">
          {others.map((other) => (
            <li key={other.attempt}>
              <span class="faint nowrap">Attempt {other.attempt}</span>
              <span class="rest clamped" dir="auto">
                {summarizeMessage(other.error.message)}
              </span>
            </li>
          ))}
        </ul>
      )}
    </section>
  );
}

/** Shows only the app's own stack frames at first, with a button to expand the rest. */
function Stack({ error }: { readonly error: ErrorInfo }): VNode | null {
  const [isExpanded, setExpanded] = useState(false);
  const lines = (error.stack ?? "")
    .split("\n")
    .filter((line) => /^\s+at /.test(line))
    .map((line) => line.trim().replace("file://", ""));
  const appFrames = lines.filter((line) => !/node_modules|\bnode:|<anonymous>\)$/.test(line));
  if (lines.length === 0) return null;

  const shown = isExpanded || appFrames.length === 0 ? lines : appFrames;
  return (
    <div class="below">
      <Code>
        {shown.join("\n")}
        {shown.length < lines.length && (
          <button type="button" class="inline" onClick={() => setExpanded(true)}>
            {pluralize(lines.length - shown.length, "more frame")} in Node.js and libraries
          </button>
        )}
      </Code>
    </div>
  );
}

function headline({ timerId, entry, run }: RunExplanation, times: TimeFormatter): string {
  const id = shortId(timerId);
  if (entry === undefined)
    return `${id} is ${run?.state === "retrying" ? "waiting to retry" : (run?.state ?? "waiting")}`;
  const verb = entry.outcome === "SUCCEEDED" || entry.outcome === "DEAD" ? "" : "was ";
  return `${id} ${verb}${outcomeLabels[entry.outcome]} ${times.recently(entry.runId === undefined ? entry.dueAtMs : entry.finishedAtMs)}`;
}

function summary({ entry, run, timer, typicalMs }: RunExplanation, times: TimeFormatter): string {
  const { isManual, dueAtMs = 0 } = entry ?? run ?? {};
  const due = `${isManual ? "Triggered manually" : "Due"} ${times.at(dueAtMs)}`;
  const usually = typicalMs !== undefined && `Usually takes ${formatDurationLabel(typicalMs)}.`;

  if (run?.state === "scheduled") return `${due}. Next attempt ${times.relative(run.retryAtMs ?? dueAtMs)}.`;
  if (run?.state === "retrying" && run.retryAtMs !== undefined)
    return `${due}. Attempt ${run.attempt} of ${run.maxAttempts} failed. Next attempt ${times.relative(run.retryAtMs)}.`;
  if (run?.state === "waiting")
    return sentences(sentence(due), timer?.delayedBy && sentence(`Waiting: ${timer.delayedBy}`));
  if (entry === undefined)
    return sentences(
      sentence(due, `running for ${formatDurationLabel(times.nowMs - (run?.startedAtMs ?? dueAtMs))}`),
      usually,
    );

  const { outcome, finishedAtMs, attempts, reason } = entry;
  const next =
    timer?.nextRunAtMs !== undefined && timer.state !== "paused" && `Next run: ${times.when(timer.nextRunAtMs)}.`;
  if (outcome === "DEAD")
    return sentences(`${due}. Gave up ${times.at(finishedAtMs)} after ${pluralize(attempts, "attempt")}.`, next);
  return sentences(
    sentence(due, attempts > 1 && `finished after ${attempts} attempts`, reason && (outcomeReasons[reason] ?? reason)),
    outcome === "SUCCEEDED" && usually,
    next,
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

function detailRows(
  view: HistoryEntry | RunView,
  attempts: readonly Attempt[],
  isJob: boolean,
  times: TimeFormatter,
): (readonly [string, VNode | string | false | undefined])[] {
  const { lateMs = 0, waitedFor, process, workerId, runId, progress } = view;
  const first = attempts[0];
  const last = attempts.at(-1);
  const totalMs = (last?.toMs ?? 0) - (first?.fromMs ?? 0);
  const waitMs = totalMs - attempts.reduce((sum, { fromMs, toMs }) => sum + toMs - fromMs, 0);
  const host = process?.host ? ` on ${process.host}` : "";
  const hasAllAttempts = attempts.length === last?.attempt;

  return [
    ["Trigger", describeTrigger(view, isJob)],
    [
      "Started",
      first &&
        `${times.when(first.fromMs, { hasSeconds: true })}, ${lateMs >= 1 ? `${formatDurationLabel(lateMs)} late` : "on time"}`,
    ],
    ["Waited for", waitedFor && waitReasons[waitedFor]],
    [
      "Duration",
      first &&
        `${formatDurationLabel(totalMs)}${hasAllAttempts && attempts.length > 1 ? `, including ${formatDurationLabel(waitMs)} of backoff` : ""}`,
    ],
    ["Progress", formatProgress(progress)],
    ["Process", process ? `${process.name}${host}` : workerId],
    ["Run ID", runId && <code>{runId}</code>],
  ];
}

/** Formats a run's progress. Workers written in other languages can report it in any shape. */
export function formatProgress(progress: unknown): string {
  if (progress === undefined || progress === null) return "";
  const { fraction, note } = progress as { readonly fraction?: unknown; readonly note?: unknown };
  if (typeof fraction !== "number") return JSON.stringify(progress);
  return `${Math.floor(fraction * 100)}%${typeof note === "string" && note !== "" ? `, ${bidiIsolate(note)}` : ""}`;
}

/** What may explain a run's outcome, such as a restart or other runs with the same error. */
export function RelatedEvents({ details }: { readonly details: RunExplanation }): VNode | null {
  const { times } = usePageState();
  const relatedEvents = findRelatedEvents(details, times);
  if (relatedEvents.length === 0) return null;

  return (
    <Section name="Related events">
      <ul class="lines">
        {relatedEvents.map(({ icon, text, link }) => (
          <li key={text}>
            <Icon name={icon} />
            <span class="rest">{text}</span>
            {link && (
              <a class="link nowrap" href={link[1]}>
                {link[0]}
              </a>
            )}
          </li>
        ))}
      </ul>
    </Section>
  );
}

interface RelatedEvent {
  readonly icon: IconName;
  readonly text: string | undefined;
  readonly link?: readonly [name: string, url: string];
}

function findRelatedEvents(
  { timerId, group, timerGroup, downtime, succeededBefore, latest, entry, isJob }: RunExplanation,
  times: TimeFormatter,
): RelatedEvent[] {
  const all: RelatedEvent[] = [];
  if (downtime !== undefined)
    all.push({
      icon: "waiting",
      text: `Kron was down when this run was due, from ${downtime.isExact ? "" : "about "}${times.when(downtime.fromMs)} to ${times.when(downtime.toMs)}`,
    });

  if (group !== undefined) {
    const link = [`View all ${formatCount(group.count)}`, groupHref(group)] as const;
    const current = group.timerGroups.find(({ kind, id }) => kind === timerGroup.kind && id === timerGroup.id);
    const between = ({ firstAtMs, last }: (typeof group.timerGroups)[number]): string =>
      times.when(firstAtMs) === times.when(last.atMs)
        ? times.at(firstAtMs)
        : `from ${times.when(firstAtMs)} to ${times.when(last.atMs)}`;

    all.push({ icon: "started", text: describeAfterStart(group, times)?.slice(0, -1) });
    if (current !== undefined && current.count > 1) {
      const runs = pluralize(current.count, `${timerGroupName(current)} run`);
      all.push({
        icon: "failed",
        text: `${runs} failed with this error ${between(current)}`,
        link,
      });
    }

    for (const other of otherTimerGroups(group, timerGroup).slice(0, 3)) {
      const runs = other.kind === "timer" ? "" : `${pluralize(other.count, "run")} of `;
      all.push({
        icon: "failed",
        text: `${runs}${timerGroupName(other)} failed with the same error ${between(other)}`,
        link,
      });
      if (other.recoveredAtMs !== undefined)
        all.push({
          icon: "succeeded",
          text: `${timerGroupName(other)} recovered ${times.at(other.recoveredAtMs)}`,
        });
    }
  }

  if (succeededBefore > 0 && entry?.outcome === "DEAD") {
    const runs = succeededBefore === 1 ? "run" : `${succeededBefore} runs`;
    all.push({
      icon: "succeeded",
      text: `The previous ${runs} succeeded`,
      link: ["History", timerHref(timerId)],
    });
  }

  if (latest !== undefined && !isJob) {
    const label = outcomeLabels[latest.outcome];
    const verb = label === "succeeded" || label === "failed" ? label : `was ${label}`;
    all.push({
      icon: label,
      text: `The latest run ${verb} ${times.at(latest.finishedAtMs)}`,
      ...(latest.runId && { link: ["View run", runHref(timerId, latest.runId)] }),
    });
  }

  return all.filter(({ text }) => text !== undefined);
}

function describeTrigger({ isManual, startedBy, missedCount }: HistoryEntry | RunView, isJob: boolean): string {
  if (isManual) return startedBy ? `manual, by ${bidiIsolate(startedBy)}` : "manual";

  const source = isJob ? "job" : "schedule";
  return missedCount > 0 ? `${source}, also covering ${pluralize(missedCount, "earlier occurrence")}` : source;
}
