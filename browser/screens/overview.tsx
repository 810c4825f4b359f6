/** The Now screen: a one-line verdict, then any issues, then current activity. */

import type { ComponentChildren, VNode } from "preact";
import type { Need, Overview, RunningSubject } from "../../src/api/dashboard/responses.ts";
import { cutText } from "../../src/core/apply/error-pattern.ts";
import { zoneChanges } from "../../src/core/time/clock-changes.ts";
import { dayMs } from "../../src/core/time/units.ts";
import { groupedNumber } from "../../src/text/format.ts";
import { afterStartWords, processState, sameErrorWords } from "../causes.ts";
import { ChangeButton, Result, useStarted } from "../changes.tsx";
import { type Around, Code, Section, type Shown, Sign, type SignName, Steady, Time } from "../components.tsx";
import { ask, newRequestId } from "../connection.ts";
import { useViewing } from "../live.ts";
import { href, runHref, searchHref, subjectHref, subjectWord } from "../route.ts";
import { changesOf, changeWords, knownZone } from "../schedule-text.ts";
import { mutedKeys } from "../storage.ts";
import {
  cityOf,
  clockOfLocal,
  counted,
  duration,
  isolated,
  listed,
  roughly,
  sentence,
  sentences,
  shortId,
  someOf,
  subjectName,
  type Times,
} from "../text.ts";

/** Route: `#/now`. */
export async function nowScreen(): Promise<Shown> {
  const overview = await ask("overview", {});
  return {
    title: "Now",
    isWhole: overview.isWhole,
    content: overview.isEmpty ? <Empty /> : <Now overview={overview} />,
  };
}

function Now({ overview }: { readonly overview: Overview }): VNode {
  const { times, pulse } = useViewing();
  const muted = mutedKeys();
  const needs = overview.needs.filter((need) => need.kind !== "dead" || !muted.includes(need.group.key));
  const unlistedCount = overview.needCount - overview.needs.length;
  const needCount = needs.length + unlistedCount;
  const untilMs = pulse.pause?.untilMs;
  const [first, second] = [
    !pulse.isLive && "Kron isn't running.",
    pulse.pause && (untilMs === undefined ? "Everything is paused." : `Paused until ${times.when(untilMs)}.`),
    needCount > 0 && `${counted(needCount, "issue needs", "issues need")} attention.`,
    pulse.isLive && !pulse.pause && onTimeWords(overview),
    overview.jobCount > 0 && `${counted(overview.jobCount, "job is", "jobs are")} pending.`,
    !overview.isWhole && "Checking…",
  ].filter(Boolean);
  const lacksTimers = !overview.isWhole && overview.timerCount + overview.jobCount === 0;
  const upcoming = upcomingOf(overview, times);
  return (
    <>
      <h1 class="lead">
        {first} <span>{second}</span>
      </h1>
      <div class="columns">
        <div>
          <Steady rows={needs} keyOf={keyOf}>
            {(shown) =>
              shown.length === 0 ? (
                <p class="soft">
                  {overview.isWhole ? "No issues." : "No issues found so far."} The{" "}
                  <a href={href("timeline")}>timeline</a> shows past and upcoming runs.
                </p>
              ) : (
                <ul class="items needs" aria-label="Issues">
                  {shown.map((need) => (
                    <NeedItem key={keyOf(need)} need={need} />
                  ))}
                </ul>
              )
            }
          </Steady>
          {!overview.isWhole && needs.length > 0 && <p class="soft below">Still checking, so this list may change.</p>}
          {unlistedCount > 0 && (
            <p class="soft below">
              <a href={href("timeline")}>{groupedNumber(unlistedCount)} more in the timeline</a>
            </p>
          )}
          {upcoming.length > 0 && (
            <Section name="Next 24 hours">
              <ul class="lines">
                {upcoming.map(({ atMs, text, link, address }) => (
                  <li key={text}>
                    <span class="soft nowrap">
                      <Time atMs={atMs}>{clockOfLocal(times.localMs(atMs - 1) + 1)}</Time>
                    </span>
                    <span class="rest">{text}</span>
                    <a class="link nowrap" href={address}>
                      {link}
                    </a>
                  </li>
                ))}
              </ul>
            </Section>
          )}
        </div>
        <div>
          <Section name="Last hour">
            <p class="soft">{lastHourWords(overview)}</p>
          </Section>
          {overview.processes.length > 0 && (
            <Section
              name="Processes"
              note={
                overview.processCount > overview.processes.length && (
                  <a class="link" href={href("processes")}>
                    All {groupedNumber(overview.processCount)}
                  </a>
                )
              }
            >
              <ul class="lines">
                {overview.processes.map((process) => (
                  <li key={`${process.kind} ${process.name} ${process.pid}`}>
                    <span class="cut">{process.name}</span>
                    <span class={process.state === "silent" ? "end warn" : "end soft"}>
                      {processState(process, times)}
                      {process.state === "ready" &&
                        process.tasks.length > 0 &&
                        `, ${counted(process.tasks.length, "task")}`}
                    </span>
                  </li>
                ))}
              </ul>
            </Section>
          )}
          <Section
            name="Running"
            note={
              overview.concurrency > 0 &&
              !lacksTimers &&
              `${groupedNumber(overview.runningCount)} of ${groupedNumber(overview.concurrency)}`
            }
          >
            <Steady rows={overview.running} keyOf={({ kind, id }) => `${kind} ${id}`}>
              {(shown) =>
                shown.length === 0 ? (
                  <p class="soft">{lacksTimers ? "Checking…" : "Nothing is running."}</p>
                ) : (
                  <ul class="lines">
                    {shown.map((one) => (
                      <RunningLine
                        key={`${one.kind} ${one.id}`}
                        running={one}
                        hasEnded={!overview.running.includes(one)}
                      />
                    ))}
                  </ul>
                )
              }
            </Steady>
          </Section>
        </div>
      </div>
    </>
  );
}

function Item(
  props: Around & { readonly sign: SignName; readonly name: string; readonly says: ComponentChildren },
): VNode {
  return (
    <li>
      <Sign name={props.sign} />
      <div>
        <h2>{props.name}</h2>
        <p class="says">{props.says}</p>
      </div>
      <div class="actions">{props.children}</div>
    </li>
  );
}

function NeedItem({ need }: { readonly need: Need }): VNode {
  const { times } = useViewing();
  if (need.kind === "dead") return <FailedItem need={need} />;
  if (need.kind === "disk-full") {
    return (
      <Item
        sign="failed"
        name="The disk is full"
        says="Kron can't start runs or save changes. It will resume automatically once you free up space."
      />
    );
  }
  if (need.kind === "notification") {
    return (
      <Item
        sign="failed"
        name={`Notifications for rule ${need.rule} aren't being delivered`}
        says={`The first failure was ${times.recently(need.sinceMs)}. Run "kron notify test" to check the channel.`}
      >
        <a class="button" href={searchHref("prefix:kron:notify:")}>
          View deliveries
        </a>
      </Item>
    );
  }
  const { subject, count } = need;
  const isOne = subject.kind === "timer" || count === 1;
  if (need.kind === "missed") {
    return (
      <Item
        sign="missed"
        name={`${someOf(subject, count)} missed a run ${times.recently(need.atMs)}`}
        says={`It won't be made up, and ${isOne ? "the timer hasn't" : "the timers haven't"} run since.`}
      >
        <a
          class="button"
          href={subject.kind === "timer" ? subjectHref(subject) : searchHref(subjectWord(subject), "is:missed")}
        >
          {isOne ? "View details" : "View all"}
        </a>
      </Item>
    );
  }
  return (
    <Item
      sign="waits"
      name={`${someOf(subject, count)} ${isOne ? "is waiting" : "are waiting"}`}
      says={waitingWords(need, times)}
    >
      <a
        class="button"
        href={subject.kind === "timer" ? subjectHref(subject) : searchHref(subjectWord(subject), "is:waiting")}
      >
        {isOne ? "View details" : "View all"}
      </a>
    </Item>
  );
}

function FailedItem({ need: { subject, group } }: { readonly need: Extract<Need, { kind: "dead" }> }): VNode {
  const { times } = useViewing();
  const { timerId, runId, atMs, attempts, message } = subject.lastOpen ?? subject.last;
  const started = useStarted(timerId);
  const isTimer = subject.kind === "timer";
  const says = sentences(
    sentence(
      isolated(cutText(message, 160)),
      isTimer && attempts > 1 && `gave up ${times.at(atMs)} after ${attempts} attempts`,
    ),
    isTimer &&
      subject.count > 1 &&
      `${counted(subject.count, "run has", "runs have")} failed with this error since ${times.when(subject.firstAtMs)}.`,
    afterStartWords(group, times),
    sameErrorWords(group, subject, times),
  );
  return (
    <Item
      sign={started.hasSucceeded ? "succeeded" : "failed"}
      name={`${someOf(subject, subject.openCount)} failed${isTimer ? ` ${times.recently(atMs)}` : ""}`}
      says={<Result words={started.words}>{says}</Result>}
    >
      <a class="button" href={runHref(timerId, runId)}>
        View error
      </a>
      {isTimer ? (
        <ChangeButton
          look="main"
          isBusy={started.isBusy || started.hasSucceeded}
          onClick={() => started.start(() => ask("timer.retry", { id: timerId, requestId: newRequestId() }))}
        >
          {started.isBusy ? "Running…" : "Retry"}
        </ChangeButton>
      ) : (
        <a class="button" href={href("failures")}>
          View failures
        </a>
      )}
    </Item>
  );
}

function RunningLine({ running, hasEnded }: { readonly running: RunningSubject; readonly hasEnded: boolean }): VNode {
  const { times } = useViewing();
  const { kind, count, timerId, runId, startedAtMs, fraction, usualMs = 0 } = running;
  const tookMs = times.nowMs - startedAtMs;
  const isLong = count === 1 && usualMs > Math.max(tookMs, 10_000);
  const done = count > 1 ? undefined : (fraction ?? (isLong ? tookMs / usualMs : undefined));
  let words = roughly(tookMs);
  if (count > 1) words = counted(count, kind === "task" ? "job" : "run");
  else if (fraction !== undefined) words = `${Math.floor(fraction * 100)}%`;
  else if (isLong) words = `about ${roughly(usualMs - tookMs)} left`;
  return (
    <li>
      <a class="link cut" href={count === 1 ? runHref(timerId, runId) : searchHref(subjectWord(running), "is:running")}>
        {subjectName(running)}
      </a>
      <span class="end soft nowrap">
        {done !== undefined && !hasEnded && <progress value={done} aria-label={subjectName(running)} />}
        {hasEnded ? "finished" : words}
      </span>
    </li>
  );
}

function Empty(): VNode {
  const { source } = useViewing().session;
  return (
    <div class="alone">
      <h1 class="lead">
        No timers yet. <span>They'll appear here as soon as you add one.</span>
      </h1>
      <Code>{`import { kron } from "kron-scheduler";\n\nawait kron.schedule("hello", { every: "10s" }, () => console.log("hello"));\nawait kron.start();`}</Code>
      <p class="soft">
        Or from the CLI: <code>kron timer add hello --every 10s -- echo hello</code>
      </p>
      {source && (
        <p class="faint">
          Reading from <code>{source}</code>. If you expected timers here, check that your app uses the same location.
        </p>
      )}
    </div>
  );
}

function keyOf(need: Need): string {
  if (need.kind === "disk-full") return need.kind;
  if (need.kind === "notification") return `${need.kind} ${need.rule}`;
  return `${need.kind} ${need.subject.kind} ${need.subject.id} ${need.kind === "dead" ? need.group.key : ""}`;
}

function onTimeWords({ isWhole, timerCount, troubledCount, needCount }: Overview): string | false {
  if (timerCount === 0) return isWhole && needCount === 0 && "No issues.";
  if (timerCount === 1) return troubledCount === 0 && "Your timer is on schedule.";
  if (troubledCount === 0) return `All ${groupedNumber(timerCount)} timers are on schedule.`;
  const count = timerCount - troubledCount;
  return `${groupedNumber(count)} of ${groupedNumber(timerCount)} timers ${count === 1 ? "is" : "are"} on schedule.`;
}

function waitingWords(
  { silent, isOrphaned, delayedBy, sinceMs }: Extract<Need, { kind: "waiting" }>,
  times: Times,
): string {
  const [first] = silent;
  const since = `Waiting since ${times.when(sinceMs)}`;
  if (first === undefined)
    return isOrphaned
      ? `${since}. No running process has a handler for it.`
      : `${since}${delayedBy ? ` (${delayedBy})` : ""}.`;
  const who =
    silent.length === 1
      ? `${isolated(first.name)}, the only process that registers this task,`
      : `All ${silent.length} processes that register this task`;
  const lastMs = Math.max(...silent.map(({ silentSinceMs = sinceMs }) => silentSinceMs));
  return `${who} stopped responding ${times.at(lastMs)}. The jobs will run once ${silent.length === 1 ? "it's" : "one is"} back.`;
}

function lastHourWords({ isWhole, lastHour: { count, p50Ms, p99Ms } }: Overview): string {
  if (!isWhole) return `${counted(count, "run")} so far. Still counting…`;
  if (count === 0) return "No finished runs.";
  const within = (ms: number): string => duration(Math.max(1, ms));
  if (count === 1 || p50Ms === null || p99Ms === null) return `${counted(count, "run")}.`;
  if (count < 100 || p99Ms <= 1)
    return `${counted(count, "run")}. Start delay: ${count < 100 ? "max" : "p99"} ${within(p99Ms)}.`;
  return `${counted(count, "run")}. Start delay: p50 ${within(p50Ms)}, p99 ${within(p99Ms)}.`;
}

interface Upcoming {
  readonly atMs: number;
  readonly text: string;
  readonly link: string;
  readonly address: string;
}

const effects = {
  "run once": ["runs once", "run once"],
  "made up": ["runs right after", "run right after"],
} as const;

function upcomingOf({ crowd, zones }: Overview, times: Times): Upcoming[] {
  const all: Upcoming[] = [];
  if (crowd !== undefined) {
    const text = `${groupedNumber(crowd.count)} ${crowd.prefix ? `${isolated(crowd.prefix)}* ` : ""}timers are due in the same minute. Add jitter to spread them out.`;
    all.push({ atMs: crowd.atMs, text, link: "View timers", address: href("timers", { q: crowd.prefix }) });
  }
  for (const { timezone, timers } of zones) {
    const zone = knownZone(timezone);
    const [change] = zone === undefined ? [] : zoneChanges(zone, times.nowMs, times.nowMs + dayMs);
    if (change === undefined) continue;
    const touched = timers.map(({ id, schedule }) => ({
      id,
      effect: changesOf(schedule, id, change.atMs - 1, change.atMs)[0]?.effect,
    }));
    // Timers that run throughout the day aren't worth mentioning.
    const words = (["run once", "made up"] as const).map((effect) => {
      const ids = touched.filter((timer) => timer.effect === effect).map(({ id }) => shortId(id));
      return (
        ids.length > 0 &&
        `${listed(ids.length > 3 ? [...ids.slice(0, 2), "others"] : ids)} ${effects[effect][ids.length === 1 ? 0 : 1]}.`
      );
    });
    const text = sentences(
      `Clocks${timezone === times.zone.name ? "" : ` in ${cityOf(timezone)}`} ${changeWords(change)}.`,
      ...words,
    );
    all.push({ atMs: change.atMs, text, link: "Timeline", address: href("timeline") });
  }
  return all.sort((one, other) => one.atMs - other.atMs);
}
