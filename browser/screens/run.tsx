/** The run detail screen: attempts, errors, related events, and actions. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { RunExplained } from "../../src/api/dashboard/responses.ts";
import { waitReasons } from "../../src/core/model/run-details.ts";
import type { AttemptView, ErrorInfo, HistoryEntry, RunView } from "../../src/core/views/views.ts";

import { afterStartWords, othersOf } from "../causes.ts";
import {
  Asks,
  AsksToRepeat,
  ChangeButton,
  type Closing,
  Question,
  Result,
  type Started,
  useStarted,
} from "../changes.tsx";
import {
  Code,
  Crumbs,
  Facts,
  jsonText,
  Section,
  ShellCommand,
  type Shown,
  Sign,
  type SignName,
  Title,
} from "../components.tsx";
import { ask, newRequestId } from "../connection.ts";
import { useViewing } from "../live.ts";
import { href, type Route, readRoute, replaceQuery, runHref, subjectHref, timerHref } from "../route.ts";
import { type Attempt, Attempts } from "../small-charts.tsx";
import {
  capital,
  counted,
  duration,
  isolated,
  outcomeWords,
  sentence,
  sentences,
  shortId,
  subjectName,
  type Times,
} from "../text.ts";
import { groupHref } from "./failures.tsx";

/** Route: `#/run/report?run=…`. Shows the latest run if `run` is omitted. */
export async function runScreen({ id, query }: Route): Promise<Shown> {
  const runId = query.get("run") ?? query.get("shown");
  const explained = await ask("run.explain", { id, ...(runId && { runId }) });
  return { title: `Run of ${id}`, isWhole: explained.isWhole, content: <Run explained={explained} /> };
}

function Run({ explained }: { readonly explained: RunExplained }): VNode | null {
  const { times, session } = useViewing();
  const { timerId: id, entry, run, timer, subject, payload, output } = explained;
  const started = useStarted(id);
  const view = entry ?? run;
  if (view === undefined) return null;
  const attempts = attemptsOf(view, times.nowMs);
  const happenings = happeningsOf(explained, times);
  const tenant = session.tenant ?? readRoute().query.get("tenant");
  const { log = [], droppedLineCount = 0 } = view;
  return (
    <>
      <Crumbs
        steps={[
          subject.kind === "task" ? [`Task ${subjectName(subject)}`, subjectHref(subject)] : ["Timers", href("timers")],
          timer === undefined ? [isolated(id)] : [isolated(id), timerHref(id)],
          [`${times.date(view.dueAtMs)}, ${times.clock(view.dueAtMs)}`],
        ]}
      />
      <Title
        name={headline(explained, times)}
        says={<Result words={started.words}>{summary(explained, times)}</Result>}
      >
        <div class="actions">
          <Actions explained={explained} started={started} />
        </div>
      </Title>
      <div class="columns">
        <div>
          {attempts.length > 0 && <Attempts attempts={attempts} />}
          <Errors failures={view.failures} isOver={entry?.outcome === "SUCCEEDED"} />
          {happenings.length > 0 && (
            <Section name="Related events">
              <ul class="lines">
                {happenings.map(({ sign, text, link }) => (
                  <li key={text}>
                    <Sign name={sign} />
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
          )}
          {log.length > 0 && (
            <Section
              name="Log"
              note={droppedLineCount > 0 && `${counted(droppedLineCount, "line")} omitted after the first 10`}
            >
              <Code wraps>
                {log.map(({ atMs, level, message, fields }, index) => (
                  <span key={String(index)} class="block">
                    <span class="faint">{times.clock(atMs, true)}</span>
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
          {entry?.result !== undefined && (
            <Section name="Result">
              <Code wraps>{jsonText(entry.result)}</Code>
            </Section>
          )}
        </div>
        <div>
          <Section name="Details">
            <Facts facts={factsOf(view, attempts, subject.kind === "task", times)} />
          </Section>
          {payload !== undefined && payload !== null && (
            <Section name="Payload">
              <Code wraps>{jsonText(payload)}</Code>
            </Section>
          )}
          {timer?.state !== "cancelled" && !tenant && <ShellCommand words={["kron", ...commandOf(explained)]} />}
        </div>
      </div>
    </>
  );
}

function Actions({
  explained,
  started,
}: {
  readonly explained: RunExplained;
  readonly started: Started;
}): VNode | null {
  const { timerId: id, run, timer, payload } = explained;
  const requestId = newRequestId();
  if (run !== undefined) {
    const { runId, state } = run;
    const says =
      state === "running" ? "Kron signals it to stop and won't retry it." : "It won't run. This can't be undone.";
    const cancel = (close: () => void): VNode => (
      <Question
        title="Cancel this run?"
        says={says}
        yes="Cancel run"
        close={close}
        change={() => ask("run.cancel", { runId })}
      />
    );
    return (
      <>
        <Asks question={cancel}>Cancel…</Asks>
        {state === "retrying" && (
          <ChangeButton look="main" onClick={() => started.start(() => ask("run.retry", { runId, requestId }))}>
            Retry now
          </ChangeButton>
        )}
      </>
    );
  }
  if (timer?.state === "cancelled") return null;
  // The server doesn't let dashboard users set the payload for command, module, or HTTP targets.
  const takesPayload = [timer?.options.command, timer?.options.module, timer?.options.http].every(
    (target) => target === undefined,
  );
  const isOpen = explained.entry?.outcome === "DEAD" && explained.latest?.outcome !== "SUCCEEDED";
  const again = (): void => {
    keepRunInAddress(explained);
    started.start(() =>
      isRetried(explained)
        ? ask("timer.retry", { id, requestId })
        : ask("timer.trigger", { id, requestId, ...(hasOwnPayload(explained) && { payload }) }),
    );
  };
  return (
    <>
      {takesPayload && (
        <Asks
          isBusy={started.isBusy}
          question={(close) => <ChangesQuestion explained={explained} started={started} close={close} />}
        >
          Edit payload and run…
        </Asks>
      )}
      {isOpen ? (
        <ChangeButton look="main" isBusy={started.isBusy} onClick={again}>
          {started.isBusy ? "Running…" : "Retry"}
        </ChangeButton>
      ) : (
        <AsksToRepeat id={id} isBusy={started.isBusy} run={again} />
      )}
    </>
  );
}

/**
 * Pins the current run in the URL, which would otherwise switch to the new run. Uses `shown` because changing `run` remounts the screen and
 * would lose the action's result.
 */
function keepRunInAddress({ entry }: RunExplained): void {
  if (!readRoute().query.has("run")) replaceQuery({ shown: entry?.runId });
}

/**
 * Whether `timer.retry` applies. It's preferable to a trigger because it reuses the stored payload with its types intact, but works only
 * for the latest run.
 */
function isRetried({ entry, latest, timer }: RunExplained): boolean {
  const isBusy = timer?.state === "running" || timer?.state === "retrying" || timer?.state === "waiting";
  return entry?.outcome === "DEAD" && latest === undefined && !isBusy;
}

function hasOwnPayload({ payload, timer }: RunExplained): boolean {
  return payload !== undefined && jsonText(payload) !== jsonText(timer?.payload);
}

function commandOf(explained: RunExplained): readonly string[] {
  const { timerId, run, payload } = explained;
  if (run !== undefined && run.state !== "retrying") return ["run", "cancel", run.runId];
  if (run !== undefined || isRetried(explained)) return ["timer", "retry", timerId];
  return ["timer", "trigger", timerId, ...(hasOwnPayload(explained) ? ["--payload", JSON.stringify(payload)] : [])];
}

function ChangesQuestion({
  explained,
  started,
  close,
}: Closing & { readonly explained: RunExplained; readonly started: Started }): VNode {
  const [text, setText] = useState(jsonText(explained.payload ?? {}));
  const change = async (): Promise<void> => {
    const payload: unknown = JSON.parse(text);
    keepRunInAddress(explained);
    started.follow((await ask("timer.trigger", { id: explained.timerId, payload, requestId: newRequestId() })).runId);
  };
  return (
    <Question
      title="Edit payload and run"
      says="Applies to this run only. The timer isn't changed."
      yes="Run"
      close={close}
      change={change}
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
    </Question>
  );
}

/** Shows the last error with its stack trace, plus any earlier errors with a different message. */
function Errors({
  failures,
  isOver,
}: {
  readonly failures: readonly AttemptView[];
  readonly isOver: boolean;
}): VNode | null {
  const last = failures.at(-1);
  if (last === undefined) return null;
  const { error, attempt } = last;
  const others = failures.filter((other) => other.error.message !== error.message);
  const where =
    others.length === 0 && failures.length > 1
      ? `same error on ${isOver ? "" : "all "}${failures.length} attempts`
      : `attempt ${attempt}`;
  return (
    <section aria-label="Error">
      <div class={`error ${isOver ? "past" : ""} ${error.message.length > 200 ? "long" : ""}`}>
        <strong dir="auto">{error.message || error.name}</strong>
        <p class="soft">
          {sentence(
            error.name !== "Error" && error.name,
            !error.message.includes(error.code ?? "") && error.code,
          ).replace(/\.$/, ". ")}
          {capital(where)}
        </p>
      </div>
      <Stack error={error} />
      {error.details !== undefined && (
        <div class="below">
          <Code wraps>{jsonText(error.details)}</Code>
        </div>
      )}
      {others.length > 0 && (
        <ul class="lines below" aria-label="Other errors">
          {others.map((other) => (
            <li key={other.attempt}>
              <span class="faint nowrap">Attempt {other.attempt}</span>
              <span class="rest clamped" dir="auto">
                {other.error.message}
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
  const [isWhole, setWhole] = useState(false);
  const lines = (error.stack ?? "")
    .split("\n")
    .filter((line) => /^\s+at /.test(line))
    .map((line) => line.trim().replace("file://", ""));
  const own = lines.filter((line) => !/node_modules|\bnode:|<anonymous>\)$/.test(line));
  if (lines.length === 0) return null;
  const shown = isWhole || own.length === 0 ? lines : own;
  return (
    <div class="below">
      <Code>
        {shown.join("\n")}
        {shown.length < lines.length && (
          <button type="button" class="inline" onClick={() => setWhole(true)}>
            {counted(lines.length - shown.length, "more frame")} in Node.js and libraries
          </button>
        )}
      </Code>
    </div>
  );
}

function headline({ timerId, entry, run }: RunExplained, times: Times): string {
  const id = shortId(timerId);
  if (entry === undefined)
    return `${id} ${{ running: "is running", waiting: "is waiting", retrying: "is waiting to retry" }[run?.state ?? "waiting"]}`;
  const verb = entry.outcome === "SUCCEEDED" || entry.outcome === "DEAD" ? "" : "was ";
  return `${id} ${verb}${outcomeWords[entry.outcome]} ${times.recently(entry.runId === undefined ? entry.dueAtMs : entry.finishedAtMs)}`;
}

function summary({ entry, run, timer, usualMs }: RunExplained, times: Times): string {
  const { isManual, dueAtMs = 0 } = entry ?? run ?? {};
  const due = `${isManual ? "Triggered manually" : "Due"} ${times.at(dueAtMs)}`;
  const usually = usualMs !== undefined && `Usually takes ${duration(usualMs)}.`;
  if (run?.retryAtMs !== undefined)
    return `${due}. Attempt ${run.attempt} of ${run.maxAttempts} failed. Next attempt ${times.away(run.retryAtMs)}.`;
  if (run?.state === "waiting")
    return sentences(sentence(due), timer?.delayedBy && sentence(`Waiting: ${timer.delayedBy}`));
  if (entry === undefined)
    return sentences(sentence(due, `running for ${duration(times.nowMs - (run?.startedAtMs ?? dueAtMs))}`), usually);
  const { outcome, finishedAtMs, attempts, reason } = entry;
  const next =
    timer?.nextRunAtMs !== undefined && timer.state !== "paused" && `Next run: ${times.when(timer.nextRunAtMs)}.`;
  if (outcome === "DEAD")
    return sentences(`${due}. Gave up ${times.at(finishedAtMs)} after ${counted(attempts, "attempt")}.`, next);
  return sentences(
    sentence(due, attempts > 1 && `finished after ${attempts} attempts`, reason),
    outcome === "SUCCEEDED" && usually,
    next,
  );
}

function attemptsOf(view: HistoryEntry | RunView, nowMs: number): Attempt[] {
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

function factsOf(
  view: HistoryEntry | RunView,
  attempts: readonly Attempt[],
  isJob: boolean,
  times: Times,
): (readonly [string, VNode | string | false | undefined])[] {
  const { isManual, startedBy, lateMs = 0, waitedFor, process, workerId, missedCount, runId, progress } = view;
  const [first, last] = [attempts[0], attempts.at(-1)];
  const wholeMs = (last?.toMs ?? 0) - (first?.fromMs ?? 0);
  const waitMs = wholeMs - attempts.reduce((sum, { fromMs, toMs }) => sum + toMs - fromMs, 0);
  const hasAll = attempts.length === last?.attempt;
  return [
    [
      "Trigger",
      isManual
        ? `manual${startedBy ? `, by ${isolated(startedBy)}` : ""}`
        : `${isJob ? "job" : "schedule"}${missedCount > 0 ? `, also covering ${counted(missedCount, "earlier occurrence")}` : ""}`,
    ],
    ["Started", first && `${times.when(first.fromMs, true)}, ${lateMs >= 1 ? `${duration(lateMs)} late` : "on time"}`],
    ["Waited for", waitedFor && waitReasons[waitedFor]],
    [
      "Duration",
      first &&
        `${duration(wholeMs)}${hasAll && attempts.length > 1 ? `, including ${duration(waitMs)} of backoff` : ""}`,
    ],
    ["Progress", progressWords(progress)],
    ["Process", process ? `${process.name}${process.host ? ` on ${process.host}` : ""}` : workerId],
    ["Run ID", runId && <code>{runId}</code>],
  ];
}

/** Workers written in other languages can report progress in any shape. */
function progressWords(progress: unknown): string {
  if (progress === undefined || progress === null) return "";
  const { fraction, note } = progress as { readonly fraction?: unknown; readonly note?: unknown };
  if (typeof fraction !== "number") return JSON.stringify(progress);
  return `${Math.floor(fraction * 100)}%${typeof note === "string" && note !== "" ? `, ${isolated(note)}` : ""}`;
}

interface Happening {
  readonly sign: SignName;
  readonly text: string | undefined;
  readonly link?: readonly [name: string, address: string];
}

function happeningsOf(
  { timerId, group, subject, off, succeededBefore, latest, entry }: RunExplained,
  times: Times,
): Happening[] {
  const all: Happening[] = [];
  if (off !== undefined)
    all.push({
      sign: "waits",
      text: `Kron was down when this run was due, from ${off.isExact ? "" : "about "}${times.when(off.fromMs)} to ${times.when(off.toMs)}`,
    });
  if (group !== undefined) {
    const link = [`View all ${counted(group.count, "", "").trim()}`, groupHref(group)] as const;
    const own = group.subjects.find(({ kind, id }) => kind === subject.kind && id === subject.id);
    const between = ({ firstAtMs, last }: (typeof group.subjects)[number]): string =>
      times.when(firstAtMs) === times.when(last.atMs)
        ? times.at(firstAtMs)
        : `from ${times.when(firstAtMs)} to ${times.when(last.atMs)}`;
    all.push({ sign: "started", text: afterStartWords(group, times)?.slice(0, -1) });
    if (own !== undefined && own.count > 1) {
      const what = counted(own.count, `${subjectName(own)} run`);
      all.push({
        sign: group.isUsual ? "scheduled" : "failed",
        text: `${what} failed with this error ${between(own)}${group.isUsual ? ", in line with previous days" : ""}`,
        link,
      });
    }
    for (const other of othersOf(group, subject).slice(0, 3)) {
      const runs = other.kind === "timer" ? "" : `${counted(other.count, "run")} of `;
      all.push({
        sign: "failed",
        text: `${runs}${subjectName(other)} failed with the same error ${between(other)}`,
        link,
      });
      if (other.succeedsSinceMs !== undefined)
        all.push({
          sign: "succeeded",
          text: `${subjectName(other)} recovered ${times.at(other.succeedsSinceMs)}`,
        });
    }
  }
  if (succeededBefore > 0 && entry?.outcome === "DEAD") {
    const runs = succeededBefore === 1 ? "run" : `${succeededBefore} runs`;
    all.push({
      sign: "succeeded",
      text: `The previous ${runs} succeeded`,
      link: ["History", timerHref(timerId)],
    });
  }
  if (latest !== undefined) {
    const word = outcomeWords[latest.outcome];
    const verb = word === "succeeded" || word === "failed" ? word : `was ${word}`;
    all.push({
      sign: word,
      text: `The latest run ${verb} ${times.at(latest.finishedAtMs)}`,
      ...(latest.runId && { link: ["View run", runHref(timerId, latest.runId)] }),
    });
  }
  return all.filter(({ text }) => text !== undefined);
}
