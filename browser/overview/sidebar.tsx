/** The Overview's sidebar: queues, upcoming timers, and processes. */

import type { VNode } from "preact";
import type { Overview, ProcessList, ProcessRow } from "../../src/contract/results/dashboard-views.ts";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import { queueStatus, sortByUrgency } from "../../src/contract/text/queue-text.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { capitalize } from "../../src/text/prose.ts";
import { formatRate } from "../activity/shapes.ts";
import { ActivitySparkline } from "../activity/sparkline.tsx";
import { formatProcessState, isDown } from "../causes.ts";
import { Icon, Link, LoadError, Section, StableList, Time } from "../components.tsx";
import { ApiError, callApi } from "../connection.ts";
import { statusIcon, useFreshHealth } from "../health.tsx";
import { useLive, usePageState } from "../live.ts";
import { href, queueHref, timerGroupHref } from "../route.ts";
import { type TimeFormatter, timerGroupName } from "../text.ts";

const maxRows = 8;
/** Sparklines change slowly, and each poll also reads every queue's history. */
const sparklineIntervalMs = 5_000;

/** The queues that have issues, then the busiest of the rest in alphabetical order. */
export function QueuesSection({ queues }: { readonly queues: readonly QueueView[] | ApiError }): VNode | null {
  const health = useFreshHealth();
  const all = queues instanceof ApiError ? [] : queues;
  const key = all.length === 0 ? undefined : "";
  const activity = useLive(key, () => callApi("activity", { byQueue: true }), sparklineIntervalMs).value;

  if (queues instanceof ApiError) return <FailedSection name="Queues" apiError={queues} />;
  if (all.length === 0) return null;

  const rows = sortByUrgency(all, health, activity).slice(0, maxRows);
  const hasIcons = rows.some((queue) => queueStatus(queue, health).severity !== undefined);
  return (
    <Section name="Queues" note={<Link href={href("queues")}>{allLabel(all.length)}</Link>}>
      <StableList rows={rows} keyOf={({ name }) => name}>
        {(shown) => (
          <ul class="lines queues">
            {shown.map((queue) => {
              const status = queueStatus(queue, health);
              const { label } = status;
              const series = activity?.queues.find(({ name }) => name === queue.name);
              // An idle queue has no series. Its rate is zero if the overall rate is known, and unknown otherwise.
              const rate =
                series === undefined ? activity?.recent.completedPerMinute && 0 : series.recent.completedPerMinute;

              return (
                <li key={queue.name}>
                  {hasIcons && <Icon name={statusIcon(status)} />}
                  <a class="truncate" href={queueHref(queue.name)} title={`${queue.name}: ${label}`}>
                    {queue.name}
                  </a>
                  <span class="sr-only">{label}</span>
                  <ActivitySparkline series={series} />
                  <span class="rate soft">{rate !== undefined && `${formatRate(rate)}/min`}</span>
                </li>
              );
            })}
          </ul>
        )}
      </StableList>
    </Section>
  );
}

/** The timers that are due next. */
export function UpNextSection({ overview }: { readonly overview: Overview | ApiError }): VNode | null {
  const { times, pulse, isLive } = usePageState();
  if (overview instanceof ApiError) return <FailedSection name="Up next" subject="timers" apiError={overview} />;
  const { upcoming, timerCount } = overview;
  if (timerCount === 0) return null;

  const describeStart = (atMs: number): string => {
    if (!isLive) return "";
    if (pulse.pause !== undefined && atMs < (pulse.pause.untilMs ?? Number.POSITIVE_INFINITY)) return "paused";
    return atMs <= times.nowMs ? "now" : times.relative(atMs);
  };

  return (
    <Section name="Up next" note={<Link href={href("timers")}>{pluralize(timerCount, "timer")}</Link>}>
      {upcoming.length === 0 && <p class="soft">No upcoming runs.</p>}
      <ul class="lines timed">
        {upcoming.map(({ timerGroup, atMs, count }) => (
          <li key={`${timerGroup.kind} ${timerGroup.id}`}>
            <span class="soft nowrap">
              <Time atMs={atMs}>{times.brief(atMs)}</Time>
            </span>
            <a class="truncate" href={timerGroupHref(timerGroup)}>
              {timerGroupName(timerGroup)} {count > 1 && <span class="faint">× {formatCount(count)}</span>}
            </a>
            <span class="end soft">{describeStart(atMs)}</span>
          </li>
        ))}
      </ul>
    </Section>
  );
}

/** The processes, with unresponsive ones first. */
export function ProcessesSection({ list }: { readonly list: ProcessList | ApiError }): VNode | null {
  const { times, isLive } = usePageState();
  if (list instanceof ApiError) return <FailedSection name="Processes" apiError={list} />;
  if (list.processCount === 0) return null;
  return (
    <Section name="Processes" note={<Link href={href("processes")}>{allLabel(list.processCount)}</Link>}>
      <ul class="lines">
        {list.processes.slice(0, maxRows).map((process) => (
          <li key={`${process.kind} ${process.name} ${process.pid}`}>
            <span class="wrap">{process.name}</span>
            <span class={isDown(process) ? "end warn" : "end soft"}>
              {isLive || isDown(process) ? describeProcess(process, times) : "Unknown"}
            </span>
          </li>
        ))}
      </ul>
    </Section>
  );
}

function describeProcess(process: ProcessRow, times: TimeFormatter): string {
  if (process.state !== "ready") return capitalize(formatProcessState(process, times));
  return process.runningCount === 0 ? "Idle" : `${formatCount(process.runningCount)} running`;
}

function allLabel(count: number): string {
  return count > maxRows ? `View all ${formatCount(count)}` : "View all";
}

function FailedSection(props: {
  readonly name: string;
  readonly subject?: string;
  readonly apiError: ApiError;
}): VNode {
  return (
    <Section name={props.name}>
      <LoadError subject={props.subject ?? props.name.toLowerCase()} apiError={props.apiError} />
    </Section>
  );
}
