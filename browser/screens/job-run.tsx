/** The parts of the Job screen that describe one run: its errors, output, and related events. */

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { RunExplanation } from "../../src/contract/results/dashboard-views.ts";
import type { JobRow } from "../../src/contract/results/job-views.ts";
import { summarizeError } from "../../src/contract/text/step-text.ts";
import type { AttemptView, ErrorInfo, HistoryEntry, LedgerView, RunView } from "../../src/core/views/views.ts";
import { formatCount, formatIndentedJson, pluralize } from "../../src/text/format.ts";
import { bidiIsolate, capitalize, sentence, withoutBidiControls } from "../../src/text/prose.ts";
import { ConfirmDialog, type DialogProps } from "../actions.tsx";
import { describeAfterStart, otherTimerGroups } from "../causes.ts";
import { bindText, Code, Icon, type IconName, JsonSection, Section, type WithChildren } from "../components.tsx";
import { callApi, newRequestId } from "../connection.ts";
import { usePageState } from "../live.ts";
import { jobHref, timerHref } from "../route.ts";
import type { Attempt } from "../small-charts.tsx";
import { outcomeLabels, type TimeFormatter, timerGroupName } from "../text.ts";
import { groupHref } from "./failures.tsx";
import { useRestart } from "./job-restart.tsx";

/** Starts a run with an edited payload. The text is tagged JSON, so dates, bigints, and bytes keep their types. */
export function EditPayloadDialog(
  props: DialogProps & {
    readonly job: JobRow;
    readonly payload: unknown;
    /** Its steps or cursor, if it has any. */
    readonly progress: LedgerView | undefined;
    readonly onRun: (jobId: string) => void;
  },
): VNode {
  const { onRun, close } = props;
  // The choices describe the job as it was when the dialog opened.
  const [{ job, progress }] = useState(props);
  const { id, timerId } = job;
  const isJob = timerId === undefined;
  const { restart, fields, isUnwantedChild } = useRestart(job, isJob ? progress : undefined, "edit");
  const [text, setText] = useState(formatIndentedJson(props.payload ?? {}));
  const [group, setGroup] = useState(job.group ?? "");
  const hasGroup = isJob && job.group !== undefined;
  // Resubmitting the same payload after a lost response must not start a second run.
  const updateRequestId = useMemo(newRequestId, [text, group, JSON.stringify(restart)]);
  const requestId = useMemo(newRequestId, [text, group, JSON.stringify(restart)]);

  const submit = async (): Promise<void> => {
    const payload: unknown = JSON.parse(text);
    if (!isJob) return onRun((await callApi("timer.trigger", { id: timerId, payload, requestId })).jobId);

    const options = hasGroup ? { payload, group } : { payload };
    await callApi("job.update", { id, options, ...restart, requestId: updateRequestId });
    const keepProgress = isUnwantedChild || undefined;
    const [item] = (await callApi("job.change", { action: "retry", ids: [id], keepProgress, requestId })).items;
    if (item?.code !== undefined) throw new Error(`The payload was saved, but the job wasn't retried. ${item.reason}`);
    onRun(id);
  };

  return (
    <ConfirmDialog
      title="Edit payload and run"
      description={
        isJob ? "This replaces the job's payload and retries it." : "This creates a new job. The timer isn't changed."
      }
      confirmLabel="Run"
      isDisabled={restart === undefined}
      close={close}
      onConfirm={submit}
    >
      <label class="field">
        <span>Payload (JSON)</span>
        <textarea rows={fields === undefined ? 8 : 5} spellcheck={false} {...bindText(text, setText)} />
      </label>
      {hasGroup && (
        <label class="field">
          <span>Group</span>
          <input required spellcheck={false} {...bindText(group, setGroup)} />
        </label>
      )}
      {fields}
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
      {view.cursor !== undefined && <JsonSection name="Cursor" value={view.cursor} />}
      {entry?.result !== undefined && <JsonSection name="Result" value={entry.result} />}
    </>
  );
}

/**
 * Shows the last error with its stack trace, plus any earlier errors with a different message or step. `children` extend the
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
  const others = failures.filter((other) => other.error.message !== error.message || other.error.step !== error.step);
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
        <strong dir="auto">{withoutBidiControls(error.message.trim() || error.name)}</strong>
        <p class="soft">
          {error.step !== undefined && <span class="anywhere">In step "{bidiIsolate(error.step)}". </span>}
          {sentence(
            error.name !== "Error" && bidiIsolate(error.name),
            !error.message.includes(error.code ?? "") && bidiIsolate(error.code ?? ""),
          ).replace(/\.$/, ". ")}
          {capitalize(attemptLabel)}. {children}
        </p>
      </div>
      <Stack error={error} />
      {Object.keys(details).length > 0 && (
        <div class="below">
          <Code wraps>{formatIndentedJson(details)}</Code>
        </div>
      )}
      {others.length > 0 && (
        <ul class="lines below" aria-label="Other errors">
          {others.map((other) => (
            <li key={other.attempt}>
              <span class="faint nowrap">Attempt {other.attempt}</span>
              <span class="rest clamped" dir="auto">
                {withoutBidiControls(summarizeError(other.error))}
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
  { timerId, group, timerGroup, downtime, succeededBefore, latest, entry }: RunExplanation,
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

  if (latest?.jobId !== undefined && latest.jobId !== entry?.jobId) {
    const label = outcomeLabels[latest.outcome];
    const verb = label === "succeeded" || label === "failed" ? label : `was ${label}`;
    all.push({
      icon: label,
      text: `The timer's latest job ${verb} ${times.at(latest.finishedAtMs)}`,
      link: ["View job", jobHref(latest.jobId)],
    });
  }

  return all.filter(({ text }) => text !== undefined);
}

/** Says what started a timer's job. */
export function describeTrigger({ isManual, startedBy, missedCount }: HistoryEntry | RunView): string {
  if (isManual) return startedBy ? `manual, by ${bidiIsolate(startedBy)}` : "manual";
  return missedCount > 0 ? `schedule, also covering ${pluralize(missedCount, "earlier occurrence")}` : "schedule";
}
