/** Now: one sentence, then what needs somebody, then the rest. What is well is quiet. */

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

/** `#/now`. */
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
    !pulse.isLive && "Kron is not running.",
    pulse.pause && (untilMs === undefined ? "Everything is paused." : `Paused until ${times.when(untilMs)}.`),
    needCount > 0 && `${counted(needCount, "thing needs", "things need")} somebody.`,
    pulse.isLive && !pulse.pause && onTimeWords(overview),
    overview.jobCount > 0 && `${counted(overview.jobCount, "job has", "jobs have")} not ended.`,
    !overview.isWhole && "Kron still counts.",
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
                  {overview.isWhole ? "Nothing needs anybody." : "Nothing is found so far."} The{" "}
                  <a href={href("timeline")}>timeline</a> shows what ran and what will run.
                </p>
              ) : (
                <ul class="items needs" aria-label="Needs somebody">
                  {shown.map((need) => (
                    <NeedItem key={keyOf(need)} need={need} />
                  ))}
                </ul>
              )
            }
          </Steady>
          {!overview.isWhole && needs.length > 0 && (
            <p class="soft below">Kron still counts, so this list may change.</p>
          )}
          {unlistedCount > 0 && (
            <p class="soft below">
              <a href={href("timeline")}>{groupedNumber(unlistedCount)} more in the timeline</a>
            </p>
          )}
          {upcoming.length > 0 && (
            <Section name="In the next 24 hours">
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
                  <p class="soft">{lacksTimers ? "Kron still counts." : "Nothing runs at this moment."}</p>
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
        says="Kron cannot write, so it starts no run and accepts no change. It continues by itself when there is room."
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
          Show them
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
        says={`No run replaces it, and ${isOne ? "it has" : "they have"} not run since.`}
      >
        <a
          class="button"
          href={subject.kind === "timer" ? subjectHref(subject) : searchHref(subjectWord(subject), "is:missed")}
        >
          {isOne ? "Show it" : "Show them"}
        </a>
      </Item>
    );
  }
  return (
    <Item sign="waits" name={`${someOf(subject, count)} ${isOne ? "waits" : "wait"}`} says={waitingWords(need, times)}>
      <a
        class="button"
        href={subject.kind === "timer" ? subjectHref(subject) : searchHref(subjectWord(subject), "is:waiting")}
      >
        {isOne ? "Show it" : "Show them"}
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
      isTimer && attempts > 1 && `after ${attempts} attempts until ${times.when(atMs)}`,
    ),
    isTimer &&
      subject.count > 1 &&
      `${counted(subject.count, "run")} failed like this since ${times.when(subject.firstAtMs)}.`,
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
        See why
      </a>
      {isTimer ? (
        <ChangeButton
          look="main"
          isBusy={started.isBusy || started.hasSucceeded}
          onClick={() => started.start(() => ask("timer.retry", { id: timerId, requestId: newRequestId() }))}
        >
          {started.isBusy ? "Running…" : "Run again"}
        </ChangeButton>
      ) : (
        <a class="button" href={href("failures")}>
          Show them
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
  else if (fraction !== undefined) words = `${Math.floor(fraction * 100)} %`;
  else if (isLong) words = `about ${roughly(usualMs - tookMs)} left`;
  return (
    <li>
      <a class="link cut" href={count === 1 ? runHref(timerId, runId) : searchHref(subjectWord(running), "is:running")}>
        {subjectName(running)}
      </a>
      <span class="end soft nowrap">
        {done !== undefined && !hasEnded && <progress value={done} aria-label={subjectName(running)} />}
        {hasEnded ? "has ended" : words}
      </span>
    </li>
  );
}

function Empty(): VNode {
  const { source } = useViewing().session;
  return (
    <div class="alone">
      <h1 class="lead">
        No timers yet. <span>The first one shows up here by itself.</span>
      </h1>
      <Code>{`import { kron } from "kron-scheduler";\n\nawait kron.schedule("hello", { every: "10s" }, () => console.log("hello"));\nawait kron.start();`}</Code>
      <p class="soft">
        Or in a shell: <code>kron timer add hello --every 10s -- echo hello</code>
      </p>
      {source && (
        <p class="faint">
          Kron looks at <code>{source}</code>. Is this where your application keeps its timers?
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
  if (timerCount === 0) return isWhole && needCount === 0 && "All is well.";
  if (timerCount === 1) return troubledCount === 0 && "The only timer is on time.";
  if (troubledCount === 0) return `All ${groupedNumber(timerCount)} timers are on time.`;
  const count = timerCount - troubledCount;
  return `${groupedNumber(count)} of ${groupedNumber(timerCount)} timers ${count === 1 ? "is" : "are"} on time.`;
}

function waitingWords(
  { silent, isOrphaned, delayedBy, sinceMs }: Extract<Need, { kind: "waiting" }>,
  times: Times,
): string {
  const [first] = silent;
  const since = `Due since ${times.when(sinceMs)}.`;
  if (first === undefined)
    return sentences(
      since,
      isOrphaned ? "No process has its callback." : delayedBy && sentence(`The reason: ${delayedBy}`),
    );
  const who =
    silent.length === 1
      ? `Only the process ${isolated(first.name)} runs this task, and it has`
      : `All ${silent.length} processes that run this task have`;
  const lastMs = Math.max(...silent.map(({ silentSinceMs = sinceMs }) => silentSinceMs));
  return `${who} been silent since ${times.when(lastMs)}. The jobs are kept, and run when ${silent.length === 1 ? "it" : "one"} is back.`;
}

function lastHourWords({ isWhole, lastHour: { count, p50Ms, p99Ms } }: Overview): string {
  if (!isWhole) return `${counted(count, "run")} so far. Kron still counts.`;
  if (count === 0) return "No run has ended.";
  const within = (ms: number): string => `within ${duration(Math.max(1, ms))}`;
  if (count === 1 || p50Ms === null || p99Ms === null) return `${counted(count, "run")}.`;
  if (count < 100 || p99Ms <= 1)
    return `${counted(count, "run")}. ${count < 100 ? "All" : "99 of 100"} began ${within(p99Ms)} of their time.`;
  return `${counted(count, "run")}. Half began ${within(p50Ms)} of their time, 99 of 100 ${within(p99Ms)}.`;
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
    const text = `${groupedNumber(crowd.count)} timers${crowd.prefix ? ` of ${isolated(crowd.prefix)}*` : ""} are due in the same minute. The option jitter would spread them.`;
    all.push({ atMs: crowd.atMs, text, link: "Show them", address: href("timers", { q: crowd.prefix }) });
  }
  for (const { timezone, timers } of zones) {
    const zone = knownZone(timezone);
    const [change] = zone === undefined ? [] : zoneChanges(zone, times.nowMs, times.nowMs + dayMs);
    if (change === undefined) continue;
    const touched = timers.map(({ id, schedule }) => ({
      id,
      effect: changesOf(schedule, id, change.atMs - 1, change.atMs)[0]?.effect,
    }));
    // Timers that run all the time need no word.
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
