/** The detail screen for a timer or job: its schedule, recent and upcoming runs, and policies. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { CronSpec, TargetSpec } from "../../src/core/model/definition.ts";
import type { HistoryEntry, RunView, TimerRow, TimerView } from "../../src/core/views/views.ts";
import { Asks, AsksToRepeat, ChangeButton, type Closing, Question, Result, useStarted } from "../changes.tsx";
import {
  Code,
  Crumbs,
  Facts,
  jsonText,
  Section,
  type Shown,
  Sign,
  Time,
  Title,
  toneOf,
  useQueryText,
} from "../components.tsx";
import { ask, newRequestId, Refusal } from "../connection.ts";
import { useViewing } from "../live.ts";
import { href, type Route, runHref, searchHref, searchWord } from "../route.ts";
import { knownZone, policyWords, scheduleWords } from "../schedule-text.ts";
import { RunHistory } from "../small-charts.tsx";
import { capital, counted, duration, isolated, outcomeWords, sentence, shortId } from "../text.ts";
import { CronField, NextRuns, nextOf, tryCron } from "./cron.tsx";

const historyCount = 30;
const nextCount = 7;

interface Known {
  readonly row: TimerRow;
  /** Newest first. */
  readonly entries: readonly HistoryEntry[];
  readonly runs: readonly RunView[];
  readonly dueMs: readonly number[];
}

/** Route: `#/timer/report?cron=…`. */
export async function timerScreen({ id }: Route): Promise<Shown> {
  const [row, history, runs, dueMs] = await Promise.all([
    ask("timer.get", { id }),
    ask("timer.history", { id, limit: historyCount }),
    ask("run.list", { timerId: id, limit: 1 }),
    ask("timer.next", { id, count: nextCount }),
  ]);
  if (row === null) throw new Refusal({ error: { code: "KRON_TIMER_NOT_FOUND", message: `Timer not found: ${id}` } });
  return { title: id, content: <Timer row={row} entries={history.items} runs={runs.items} dueMs={dueMs} /> };
}

function Timer(known: Known): VNode {
  const {
    row: { timer, definition },
    entries,
    dueMs,
  } = known;
  const { id, state, payload, tags } = timer;
  const { schedule, target, jitterMs } = definition;
  const { times } = useViewing();
  const started = useStarted(id);
  const durations = entries
    .flatMap(({ outcome, durationMs }) => (outcome === "SUCCEEDED" ? (durationMs ?? []) : []))
    .sort((one, other) => one - other);
  const usualMs = durations[durations.length >> 1];
  const hasEnded = ["completed", "dead", "missed", "cancelled"].includes(state);
  const run = (): void =>
    started.start(() => ask(state === "dead" ? "timer.retry" : "timer.trigger", { id, requestId: newRequestId() }));
  return (
    <>
      <Crumbs steps={[["Timers", href("timers")], [shortId(id)]]} />
      <Title
        name={isolated(id)}
        says={
          <>
            {scheduleWords(schedule, id)}.{" "}
            <Result words={started.words}>
              <State {...known} />
            </Result>
          </>
        }
      >
        <div class="actions">
          {!hasEnded && (
            <Asks look="bare" question={(close) => <CancelQuestion timer={timer} close={close} />}>
              Cancel…
            </Asks>
          )}
          {!hasEnded && (
            <Asks question={(close) => <PauseQuestion timer={timer} close={close} />}>
              {state === "paused" ? "Resume…" : "Pause…"}
            </Asks>
          )}
          {state === "completed" && <AsksToRepeat id={id} isBusy={started.isBusy} run={run} />}
          {state !== "cancelled" && state !== "completed" && (
            <ChangeButton look="main" isBusy={started.isBusy} onClick={run}>
              {started.isBusy ? "Running…" : hasEnded ? "Run again" : "Run now"}
            </ChangeButton>
          )}
        </div>
      </Title>
      <div class="columns">
        <div>
          <Section
            name={entries.length > 1 ? `Last ${entries.length} runs` : "Last run"}
            note={
              entries.length > 1 && (
                <>
                  {usualMs !== undefined && `usually ${duration(usualMs)} · `}
                  <a class="link" href={searchHref(searchWord("id", id))}>
                    All runs
                  </a>
                </>
              )
            }
          >
            {entries.length === 0 && <p class="soft">No finished runs yet.</p>}
            {entries.length > 3 && <RunHistory entries={entries.toReversed()} />}
            <ul class="lines">
              {entries.slice(0, 3).map((entry, index) => (
                <EntryLine key={String(index)} entry={entry} />
              ))}
            </ul>
          </Section>
          {schedule.kind === "cron" && knownZone(schedule.timezone) !== undefined && !hasEnded ? (
            <OtherTime schedule={schedule} id={id} dueMs={dueMs} />
          ) : (
            !hasEnded && (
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
            <Facts facts={policyWords(definition)} />
          </Section>
          <Section name="Details">
            <Facts
              facts={[
                ["Target", <Target key="" target={target} />],
                ["Jitter", jitterMs > 0 && `up to ${duration(jitterMs)} later`],
                [
                  "Tags",
                  tags.length > 0 &&
                    tags.map((tag, index) => [
                      index > 0 && ", ",
                      <a key={tag} href={searchHref(searchWord("tag", tag))}>
                        {tag}
                      </a>,
                    ]),
                ],
                ["Created", <Time key="" atMs={timer.createdAtMs} />],
                ["Totals", totalsOf(timer)],
              ]}
            />
          </Section>
          {payload !== undefined && payload !== null && (
            <Section name="Payload">
              <Code wraps>{jsonText(payload)}</Code>
            </Section>
          )}
        </div>
      </div>
    </>
  );
}

/** Describes the timer's current state, or else its last outcome if that's notable. */
function State({ row: { timer }, entries: [last], runs: [run] }: Known): VNode | null {
  const { times } = useViewing();
  const { id, state, delayedBy, nextRetryAtMs } = timer;
  const link = (tone: string, runId: string | undefined, text: string): VNode =>
    runId === undefined ? (
      <span class={tone}>{text}</span>
    ) : (
      <a class={tone} href={runHref(id, runId)}>
        {text}
      </a>
    );
  if (state === "paused") return link("warn", undefined, "Paused.");
  if (state === "cancelled") return link("", undefined, "Cancelled.");
  if (state === "orphaned") return link("warn", undefined, "Waiting: no running process has a handler for it.");
  if (run?.state === "running")
    return link("live", run.runId, `Running since ${times.when(run.startedAtMs ?? run.dueAtMs)}.`);
  if (nextRetryAtMs !== undefined)
    return link("warn", run?.runId, `An attempt failed. Next attempt ${times.away(nextRetryAtMs)}.`);
  if (state === "waiting" || delayedBy !== undefined)
    return link("warn", run?.runId, sentence(`Waiting${delayedBy ? `: ${delayedBy}` : ""}`));
  if (last?.outcome === "DEAD") return link("bad", last.runId, `Failed ${times.recently(last.finishedAtMs)}.`);
  if (last?.outcome === "MISSED")
    return link("warn", undefined, `Missed a run ${times.recently(last.lastScheduledAtMs)}.`);
  return state === "completed" ? link("", undefined, "Completed.") : null;
}

function EntryLine({ entry }: { readonly entry: HistoryEntry }): VNode {
  const { timerId, runId, outcome, count, dueAtMs, durationMs, failures, isManual } = entry;
  const word = outcomeWords[outcome];
  const when = <Time atMs={dueAtMs} />;
  const error = outcome === "DEAD" ? `: ${isolated(failures.at(-1)?.error.message.slice(0, 300) ?? "")}` : "";
  return (
    <li>
      <Sign name={word} />
      <span class="day long">
        {runId === undefined ? (
          when
        ) : (
          <a class="link" href={runHref(timerId, runId)}>
            {when}
          </a>
        )}
      </span>
      <span class={`cut ${toneOf(word) || "soft"}`}>
        {count > 1 ? `${counted(count, "run")} ${word}` : capital(word)}
        {isManual && ", triggered manually"}
        {error}
      </span>
      <span class="end faint">{durationMs !== undefined && duration(durationMs)}</span>
    </li>
  );
}

function OtherTime({
  schedule,
  id,
  dueMs,
}: {
  readonly schedule: CronSpec;
  readonly id: string;
  readonly dueMs: readonly number[];
}): VNode {
  const { times } = useViewing();
  const [expression, type] = useQueryText("cron", schedule.expression);
  const other = { ...schedule, expression };
  const { cron, problem } = tryCron(other, id);
  const isOwn = expression === schedule.expression;
  return (
    <>
      <Section
        name="Try another schedule"
        note={
          <a
            class="link"
            href={href("cron", {
              cron: expression,
              in: schedule.timezone,
              dst: schedule.dst === "vixie" ? "" : schedule.dst,
            })}
          >
            Cron tester
          </a>
        }
      >
        <div class="try">
          <CronField expression={expression} type={type} isWrong={cron === undefined && !isOwn} />
          <div role="status">{cron === undefined && !isOwn ? problem : scheduleWords(other, id, times.zone.name)}</div>
        </div>
        <p class="faint below">This is only a preview. To change the schedule, edit the timer's definition.</p>
      </Section>
      <Section name={isOwn || cron === undefined ? "Next runs" : "Next runs with this expression"}>
        {isOwn || cron === undefined ? (
          <NextRuns dueMs={dueMs} schedule={schedule} id={id} times={times} />
        ) : (
          <NextRuns dueMs={nextOf(cron, times.nowMs, nextCount)} schedule={other} id={id} times={times} />
        )}
      </Section>
    </>
  );
}

function Target({ target }: { readonly target: TargetSpec }): VNode {
  if (target.kind === "task")
    return (
      <>
        task <a href={searchHref(searchWord("task", target.task))}>{target.task}</a>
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

function totalsOf({ succeededCount, deadCount, missedCount, skippedCount }: TimerView): string {
  const counts = { succeeded: succeededCount, failed: deadCount, missed: missedCount, skipped: skippedCount };
  return Object.entries(counts)
    .flatMap(([word, count]) => (count === 0 ? [] : counted(count, word, word)))
    .join(", ");
}

function PauseQuestion({ timer: { id, state, runningCount }, close }: Closing & { readonly timer: TimerView }): VNode {
  const [isPaused] = useState(state === "paused");
  const [catchUp, setCatchUp] = useState(false);
  if (!isPaused) {
    const says = `It won't run until it's resumed.${runningCount > 0 ? ` ${counted(runningCount, "active run")} will finish.` : ""}`;
    return (
      <Question
        title={`Pause ${shortId(id)}?`}
        says={says}
        yes="Pause"
        close={close}
        change={() => ask("timer.pause", { id })}
      />
    );
  }
  return (
    <Question
      title={`Resume ${shortId(id)}?`}
      says="It will run on its schedule again."
      yes="Resume"
      close={close}
      change={() => ask("timer.resume", { id, catchUp })}
    >
      <fieldset>
        <legend>Runs missed while paused</legend>
        <div class="options">
          {[false, true].map((value) => (
            <label key={value}>
              <input type="radio" name="catch-up" checked={catchUp === value} onChange={() => setCatchUp(value)} />
              <span>{value ? "Apply the misfire policy" : "Skip them"}</span>
            </label>
          ))}
        </div>
      </fieldset>
    </Question>
  );
}

function CancelQuestion({ timer: { id }, close }: Closing & { readonly timer: TimerView }): VNode {
  const says =
    "This removes the timer but keeps its history. If it's defined in code, it returns when your app restarts.";
  return (
    <Question
      title={`Cancel ${shortId(id)}?`}
      says={says}
      yes="Cancel timer"
      close={close}
      change={() => ask("timer.cancel", { id })}
    />
  );
}
