/** The Now screen: a one-line status, then any issues, then current activity. */

import type { ComponentChildren, VNode } from "preact";
import type { Issue, Overview, RunningTimerGroup } from "../../src/api/dashboard/responses.ts";
import { truncateWithEllipsis } from "../../src/core/apply/error-pattern.ts";
import { zoneChanges } from "../../src/core/time/clock-changes.ts";
import { dayMs } from "../../src/core/time/units.ts";
import { formatCount } from "../../src/text/format.ts";
import {
  bidiIsolate,
  formatDurationLabel,
  formatList,
  formatRoughDuration,
  pluralize,
  sentence,
  sentences,
  shortId,
} from "../../src/text/prose.ts";
import { describeAfterStart, describeSameError, formatProcessState } from "../causes.ts";
import { ActionButton, ActionResult, useTriggeredRun } from "../changes.tsx";
import {
  Code,
  Icon,
  type IconName,
  type ScreenView,
  Section,
  StableList,
  Time,
  type WithChildren,
} from "../components.tsx";
import { callApi, newRequestId } from "../connection.ts";
import { usePageState } from "../live.ts";
import { href, runHref, searchHref, timerGroupHref, timerGroupSearchTerm } from "../route.ts";
import { clockChangesFor, describeZoneChange, findZone } from "../schedule-text.ts";
import { mutedKeys } from "../storage.ts";
import { describeTimerGroup, formatLocalClock, type TimeFormatter, timerGroupName, zoneCity } from "../text.ts";

/** Route: `#/now`. */
export async function overviewScreen(): Promise<ScreenView> {
  const overview = await callApi("overview", {});
  return {
    title: "Now",
    isComplete: overview.isComplete,
    content: overview.isEmpty ? <EmptyState /> : <Now overview={overview} />,
  };
}

function Now({ overview }: { readonly overview: Overview }): VNode {
  const { times, pulse } = usePageState();
  const muted = mutedKeys();
  const issues = overview.issues.filter((issue) => issue.kind !== "dead" || !muted.includes(issue.group.key));
  const unlistedCount = overview.issueCount - overview.issues.length;
  const issueCount = issues.length + unlistedCount;
  const untilMs = pulse.pause?.untilMs;
  const [first, second] = [
    !pulse.isLive && "Kron isn't running.",
    pulse.pause && (untilMs === undefined ? "Everything is paused." : `Paused until ${times.when(untilMs)}.`),
    issueCount > 0 && `${pluralize(issueCount, "issue needs", "issues need")} attention.`,
    pulse.isLive && !pulse.pause && describeTimerHealth(overview),
    overview.jobCount > 0 && `${pluralize(overview.jobCount, "job is", "jobs are")} pending.`,
    !overview.isComplete && "Checking…",
  ].filter(Boolean);
  const isScanPending = !overview.isComplete && overview.timerCount + overview.jobCount === 0;
  const upcoming = upcomingEvents(overview, times);
  return (
    <>
      <h1 class="lead">
        {first} <span>{second}</span>
      </h1>
      <div class="columns">
        <div>
          <StableList rows={issues} keyOf={keyOf}>
            {(shown) =>
              shown.length === 0 ? (
                <p class="soft">
                  {overview.isComplete ? "No issues." : "No issues found so far."} The{" "}
                  <a href={href("timeline")}>timeline</a> shows past and upcoming runs.
                </p>
              ) : (
                <ul class="items issues" aria-label="Issues">
                  {shown.map((issue) => (
                    <IssueItem key={keyOf(issue)} issue={issue} />
                  ))}
                </ul>
              )
            }
          </StableList>
          {!overview.isComplete && issues.length > 0 && (
            <p class="soft below">Still checking, so this list may change.</p>
          )}
          {unlistedCount > 0 && (
            <p class="soft below">
              <a href={href("timeline")}>{formatCount(unlistedCount)} more in the timeline</a>
            </p>
          )}
          {upcoming.length > 0 && (
            <Section name="Next 24 hours">
              <ul class="lines">
                {upcoming.map(({ atMs, text, link, url }) => (
                  <li key={text}>
                    <span class="soft nowrap">
                      <Time atMs={atMs}>{formatLocalClock(times.localMs(atMs - 1) + 1)}</Time>
                    </span>
                    <span class="rest">{text}</span>
                    <a class="link nowrap" href={url}>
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
            <p class="soft">{describeLastHour(overview)}</p>
          </Section>
          {overview.processes.length > 0 && (
            <Section
              name="Processes"
              note={
                overview.processCount > overview.processes.length && (
                  <a class="link" href={href("processes")}>
                    All {formatCount(overview.processCount)}
                  </a>
                )
              }
            >
              <ul class="lines">
                {overview.processes.map((process) => (
                  <li key={`${process.kind} ${process.name} ${process.pid}`}>
                    <span class="truncate">{process.name}</span>
                    <span class={process.state === "unresponsive" ? "end warn" : "end soft"}>
                      {formatProcessState(process, times)}
                      {process.state === "ready" &&
                        process.tasks.length > 0 &&
                        `, ${pluralize(process.tasks.length, "task")}`}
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
              !isScanPending &&
              `${formatCount(overview.runningCount)} of ${formatCount(overview.concurrency)}`
            }
          >
            <StableList rows={overview.running} keyOf={({ kind, id }) => `${kind} ${id}`}>
              {(shown) =>
                shown.length === 0 ? (
                  <p class="soft">{isScanPending ? "Checking…" : "Nothing is running."}</p>
                ) : (
                  <ul class="lines">
                    {shown.map((group) => (
                      <RunningLine
                        key={`${group.kind} ${group.id}`}
                        running={group}
                        isFinished={!overview.running.includes(group)}
                      />
                    ))}
                  </ul>
                )
              }
            </StableList>
          </Section>
        </div>
      </div>
    </>
  );
}

function IssueRow(
  props: WithChildren & { readonly icon: IconName; readonly name: string; readonly description: ComponentChildren },
): VNode {
  return (
    <li>
      <Icon name={props.icon} />
      <div>
        <h2>{props.name}</h2>
        <p class="description">{props.description}</p>
      </div>
      <div class="actions">{props.children}</div>
    </li>
  );
}

function IssueItem({ issue }: { readonly issue: Issue }): VNode {
  const { times } = usePageState();
  if (issue.kind === "dead") return <FailedItem issue={issue} />;
  if (issue.kind === "disk-full") {
    return (
      <IssueRow
        icon="failed"
        name="The disk is full"
        description="Kron can't start runs or save changes. It will resume automatically once you free up space."
      />
    );
  }
  if (issue.kind === "notification") {
    return (
      <IssueRow
        icon="failed"
        name={`Notifications for rule ${issue.rule} aren't being delivered`}
        description={`The first failure was ${times.recently(issue.sinceMs)}. Run "kron notify test" to check the channel.`}
      >
        <a class="button" href={searchHref("prefix:kron:notify:")}>
          View deliveries
        </a>
      </IssueRow>
    );
  }
  const { timerGroup, count } = issue;
  const isSingle = timerGroup.kind === "timer" || count === 1;
  if (issue.kind === "missed") {
    return (
      <IssueRow
        icon="missed"
        name={`${describeTimerGroup(timerGroup, count)} missed a run ${times.recently(issue.atMs)}`}
        description={`It won't be made up, and ${isSingle ? "the timer hasn't" : "the timers haven't"} run since.`}
      >
        <a
          class="button"
          href={
            timerGroup.kind === "timer"
              ? timerGroupHref(timerGroup)
              : searchHref(timerGroupSearchTerm(timerGroup), "is:missed")
          }
        >
          {isSingle ? "View details" : "View all"}
        </a>
      </IssueRow>
    );
  }
  return (
    <IssueRow
      icon="waiting"
      name={`${describeTimerGroup(timerGroup, count)} ${isSingle ? "is waiting" : "are waiting"}`}
      description={describeWaiting(issue, times)}
    >
      <a
        class="button"
        href={
          timerGroup.kind === "timer"
            ? timerGroupHref(timerGroup)
            : searchHref(timerGroupSearchTerm(timerGroup), "is:waiting")
        }
      >
        {isSingle ? "View details" : "View all"}
      </a>
    </IssueRow>
  );
}

function FailedItem({ issue: { timerGroup, group } }: { readonly issue: Extract<Issue, { kind: "dead" }> }): VNode {
  const { times } = usePageState();
  const { timerId, runId, atMs, attempts, message } = timerGroup.lastOpen ?? timerGroup.last;
  const triggered = useTriggeredRun(timerId);
  const isTimer = timerGroup.kind === "timer";
  const description = sentences(
    sentence(
      bidiIsolate(truncateWithEllipsis(message, 160)),
      isTimer && attempts > 1 && `gave up ${times.at(atMs)} after ${attempts} attempts`,
    ),
    isTimer &&
      timerGroup.count > 1 &&
      `${pluralize(timerGroup.count, "run has", "runs have")} failed with this error since ${times.when(timerGroup.firstAtMs)}.`,
    describeAfterStart(group, times),
    describeSameError(group, timerGroup, times),
  );
  return (
    <IssueRow
      icon={triggered.hasSucceeded ? "succeeded" : "failed"}
      name={`${describeTimerGroup(timerGroup, timerGroup.openCount)} failed${isTimer ? ` ${times.recently(atMs)}` : ""}`}
      description={<ActionResult message={triggered.message}>{description}</ActionResult>}
    >
      <a class="button" href={runHref(timerId, runId)}>
        View error
      </a>
      {isTimer ? (
        <ActionButton
          variant="main"
          isBusy={triggered.isBusy || triggered.hasSucceeded}
          onClick={() => triggered.start(() => callApi("timer.retry", { id: timerId, requestId: newRequestId() }))}
        >
          {triggered.isBusy ? "Running…" : "Retry"}
        </ActionButton>
      ) : (
        <a class="button" href={href("failures")}>
          View failures
        </a>
      )}
    </IssueRow>
  );
}

function RunningLine({
  running,
  isFinished,
}: {
  readonly running: RunningTimerGroup;
  readonly isFinished: boolean;
}): VNode {
  const { times } = usePageState();
  const { kind, count, timerId, runId, startedAtMs, fraction, typicalMs = 0 } = running;
  const elapsedMs = times.nowMs - startedAtMs;
  const isLong = count === 1 && typicalMs > Math.max(elapsedMs, 10_000);
  const doneFraction = count > 1 ? undefined : (fraction ?? (isLong ? elapsedMs / typicalMs : undefined));
  let label = formatRoughDuration(elapsedMs);
  if (count > 1) label = pluralize(count, kind === "task" ? "job" : "run");
  else if (fraction !== undefined) label = `${Math.floor(fraction * 100)}%`;
  else if (isLong) label = `about ${formatRoughDuration(typicalMs - elapsedMs)} left`;
  return (
    <li>
      <a
        class="link truncate"
        href={count === 1 ? runHref(timerId, runId) : searchHref(timerGroupSearchTerm(running), "is:running")}
      >
        {timerGroupName(running)}
      </a>
      <span class="end soft nowrap">
        {doneFraction !== undefined && !isFinished && (
          <progress value={doneFraction} aria-label={timerGroupName(running)} />
        )}
        {isFinished ? "finished" : label}
      </span>
    </li>
  );
}

function EmptyState(): VNode {
  const { source } = usePageState().session;
  return (
    <div class="standalone">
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

function keyOf(issue: Issue): string {
  if (issue.kind === "disk-full") return issue.kind;
  if (issue.kind === "notification") return `${issue.kind} ${issue.rule}`;
  return `${issue.kind} ${issue.timerGroup.kind} ${issue.timerGroup.id} ${issue.kind === "dead" ? issue.group.key : ""}`;
}

function describeTimerHealth({ isComplete, timerCount, unhealthyCount, issueCount }: Overview): string | false {
  if (timerCount === 0) return isComplete && issueCount === 0 && "No issues.";
  if (timerCount === 1) return unhealthyCount === 0 && "Your timer is on schedule.";
  if (unhealthyCount === 0) return `All ${formatCount(timerCount)} timers are on schedule.`;
  const count = timerCount - unhealthyCount;
  return `${formatCount(count)} of ${formatCount(timerCount)} timers ${count === 1 ? "is" : "are"} on schedule.`;
}

function describeWaiting(
  { unresponsive, unresponsiveCount, isOrphaned, delayedBy, sinceMs }: Extract<Issue, { kind: "waiting" }>,
  times: TimeFormatter,
): string {
  const [first] = unresponsive;
  const since = `Waiting since ${times.when(sinceMs)}`;
  if (first === undefined)
    return isOrphaned
      ? `${since}. No running process has a handler for it.`
      : `${since}${delayedBy ? ` (${delayedBy})` : ""}.`;
  const subject =
    unresponsiveCount === 1
      ? `${bidiIsolate(first.name)}, the only process that registers this task,`
      : `All ${formatCount(unresponsiveCount)} processes that register this task`;
  const lastMs = Math.max(...unresponsive.map(({ unresponsiveSinceMs = sinceMs }) => unresponsiveSinceMs));
  return `${subject} stopped responding ${times.at(lastMs)}. The jobs will run once ${unresponsiveCount === 1 ? "it's" : "one is"} back.`;
}

function describeLastHour({ isComplete, lastHour: { count, p50Ms, p99Ms } }: Overview): string {
  if (!isComplete) return `${pluralize(count, "run")} so far. Still counting…`;
  if (count === 0) return "No finished runs.";
  const formatDelay = (ms: number): string => formatDurationLabel(Math.max(1, ms));
  if (count === 1 || p50Ms === null || p99Ms === null) return `${pluralize(count, "run")}.`;
  if (count < 100 || p99Ms <= 1)
    return `${pluralize(count, "run")}. Start delay: ${count < 100 ? "max" : "p99"} ${formatDelay(p99Ms)}.`;
  return `${pluralize(count, "run")}. Start delay: p50 ${formatDelay(p50Ms)}, p99 ${formatDelay(p99Ms)}.`;
}

interface Upcoming {
  readonly atMs: number;
  readonly text: string;
  readonly link: string;
  readonly url: string;
}

const effects = {
  "run once": ["runs once", "run once"],
  shifted: ["runs right after", "run right after"],
} as const;

function upcomingEvents({ peak, zones }: Overview, times: TimeFormatter): Upcoming[] {
  const all: Upcoming[] = [];
  if (peak !== undefined) {
    const text = `${formatCount(peak.count)} ${peak.prefix ? `${bidiIsolate(peak.prefix)}* ` : ""}timers are due in the same minute. Add jitter to spread them out.`;
    all.push({ atMs: peak.atMs, text, link: "View timers", url: href("timers", { q: peak.prefix }) });
  }
  for (const { timezone, timers } of zones) {
    const zone = findZone(timezone);
    const [change] = zone === undefined ? [] : zoneChanges(zone, times.nowMs, times.nowMs + dayMs);
    if (change === undefined) continue;
    const affected = timers.map(({ id, schedule }) => ({
      id,
      effect: clockChangesFor(schedule, id, change.atMs - 1, change.atMs)[0]?.effect,
    }));
    // Timers that run throughout the day aren't worth mentioning.
    const effectSentences = (["run once", "shifted"] as const).map((effect) => {
      const ids = affected.filter((timer) => timer.effect === effect).map(({ id }) => shortId(id));
      return (
        ids.length > 0 &&
        `${formatList(ids.length > 3 ? [...ids.slice(0, 2), "others"] : ids)} ${effects[effect][ids.length === 1 ? 0 : 1]}.`
      );
    });
    const text = sentences(
      `Clocks${timezone === times.zone.name ? "" : ` in ${zoneCity(timezone)}`} ${describeZoneChange(change)}.`,
      ...effectSentences,
    );
    all.push({ atMs: change.atMs, text, link: "Timeline", url: href("timeline") });
  }
  return all.sort((a, b) => a.atMs - b.atMs);
}
