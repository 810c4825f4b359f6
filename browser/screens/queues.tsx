/** The Queues screen: one row per queue, with issues first and then the busiest. */

import type { VNode } from "preact";
import type { ActivitySeries } from "../../src/contract/results/activity-view.ts";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import {
  describeStatuses,
  describeWork,
  drainsIn,
  filterQueues,
  formatAllLimits,
  type QueueStatus,
  queueStatus,
  type StatusLabel,
  sortByUrgency,
  sumCounts,
} from "../../src/contract/text/queue-text.ts";
import { formatPercent } from "../../src/core/health/describe.ts";
import { formatCount } from "../../src/text/format.ts";
import { capitalize, formatDurationLabel, sentences } from "../../src/text/prose.ts";
import { formatRate } from "../activity/shapes.ts";
import { ActivitySparkline } from "../activity/sparkline.tsx";
import { Code, Filter, Icon, Name, type ScreenView, StableList, Title } from "../components.tsx";
import { callApi, currentTenant } from "../connection.ts";
import { statusIcon, useFreshHealth } from "../health.tsx";
import { useLive, usePageState } from "../live.ts";
import { PauseButton } from "../queues/queue-dialogs.tsx";
import { currentRoute, href, hrefWithQuery, queueHref } from "../route.ts";

/** The states that get a column, and the CSS classes that hide some of them on narrow screens. */
const columns = [
  ["waiting", "right"],
  ["running", "right medium running"],
  ["retrying", "right"],
  ["scheduled", "right wide"],
  ["dead", "right dead"],
] as const;

const example = `kron.task("hello", ({ payload }) => console.log(payload));
await kron.start();
await kron.enqueue("hello", { name: "world" });`;

/** Route: `#/queues?q=mail`. */
export async function queuesScreen(): Promise<ScreenView> {
  const queues = await callApi("queue.list", {});
  return { title: "Queues", content: queues.length === 0 ? <NoQueues /> : <Queues queues={queues} /> };
}

function NoQueues(): VNode {
  return (
    <div class="standalone">
      <h1 class="lead">
        No queues yet. <span>Define a task, and its queue will show up here.</span>
      </h1>
      <Code wraps>{example}</Code>
    </div>
  );
}

function Queues({ queues }: { readonly queues: readonly QueueView[] }): VNode {
  const { isLive } = usePageState();
  const health = useFreshHealth();
  const activity = useLive("", () => callApi("activity", { byQueue: true })).value;
  const series = new Map(activity?.queues.map((queue) => [queue.name, queue]));

  const totals = sumCounts(queues);
  const tenants = useLive(currentTenant() === null ? "" : undefined, () => callApi("tenant.list", {}), 60_000).value;

  const description = sentences(
    describeStatuses(queues.map((queue) => queueStatus(queue, health))),
    describeWork(totals, isLive),
    Boolean(tenants?.length) && "Counts include every tenant's jobs.",
  );
  const totalRate = activity?.queues.reduce((sum, { recent }) => sum + (recent.completedPerMinute ?? 0), 0);

  const filter = currentRoute().query.get("q")?.trim() ?? "";
  const matching = sortByUrgency(filterQueues(queues, filter), health, activity);

  return (
    <>
      <Title name="Queues" description={description}>
        <div class="filters">
          {totals.blocked > 0 && (
            <a class="link soft" href={href("jobs", { state: "blocked" })}>
              {formatCount(totals.blocked)} blocked
            </a>
          )}
          <Filter label="Filter by queue or task" />
        </div>
      </Title>
      <StableList key={filter} rows={matching} keyOf={({ name }) => name}>
        {(rows) => (
          <table class="queue-table">
            <Headings />
            <tbody>
              {rows.map((queue) => (
                <QueueRow
                  key={queue.name}
                  queue={queue}
                  status={queueStatus(queue, health)}
                  series={series.get(queue.name)}
                  hasActivity={activity?.isComplete === true}
                />
              ))}
            </tbody>
            {rows.length > 1 && filter === "" && (
              <tfoot>
                <tr>
                  <td>
                    <div class="named">
                      <Icon name="none" />
                      Total
                    </div>
                  </td>
                  <td class="medium" />
                  {columns.map(([state, classes]) => (
                    <td key={state} class={classes}>
                      <Count count={totals[state]} href={href("jobs", { state })} />
                      {state === "running" && <span class="slots" />}
                    </td>
                  ))}
                  <td class="right throughput">{totalRate !== undefined && formatRate(totalRate)}</td>
                </tr>
              </tfoot>
            )}
          </table>
        )}
      </StableList>
      {matching.length === 0 ? (
        <p class="empty-list">
          No queues match this filter. <a href={hrefWithQuery({ q: "" })}>Clear filter</a>
        </p>
      ) : (
        <p class="faint below wide">
          Sparklines cover the last hour. Latency is the age of the oldest waiting job. Error rate is the share of
          attempts that failed in the last 10 minutes. “Drains in” is estimated from the last 5 minutes.
        </p>
      )}
    </>
  );
}

function Headings(): VNode {
  const { isLive } = usePageState();
  return (
    <thead>
      <tr>
        <th>Queue</th>
        <th class="medium status">Status</th>
        {columns.map(([state, classes]) => (
          <th key={state} class={classes}>
            {state === "running" && !isLive ? "Was running" : capitalize(state)}
          </th>
        ))}
        <th class="gap throughput">
          <div class="named">
            Throughput <span class="end">/min</span>
          </div>
        </th>
        <th class="right wide">Error rate</th>
        <th class="right medium">Latency</th>
        <th class="right drain">Drains in</th>
        <th class="gap widest limits">Limits</th>
        <th class="medium">
          <span class="sr-only">Actions</span>
        </th>
      </tr>
    </thead>
  );
}

function QueueRow(props: {
  readonly queue: QueueView;
  readonly status: QueueStatus;
  readonly series: ActivitySeries | undefined;
  /** False until the rates are known, so that they aren't shown as zero. */
  readonly hasActivity: boolean;
}): VNode {
  const { queue, status, series, hasActivity } = props;
  const { name, oldestWaitingMs } = queue;
  const slots = usePageState().isLive ? queue.slots : undefined;
  const { issue } = status;
  const { completedPerMinute, errorRate } = series?.recent ?? {};
  const drain = drainsIn(queue, series?.recent);
  const isRetrying = issue?.filter?.state === "retrying";
  const tones: Readonly<Record<string, string | undefined>> = {
    dead: "bad",
    retrying: isRetrying ? "warn" : undefined,
  };

  return (
    <tr>
      <td>
        <div class="named">
          <Icon name={statusIcon(status)} />
          <a href={queueHref(name)}>
            <b>
              <Name>{name}</Name>
            </b>
          </a>
        </div>
        {status.label !== "Healthy" && (
          <span class={`second truncate ${toneOf(status) ?? "faint"}`}>{status.label}</span>
        )}
      </td>
      <td class={`medium truncate ${toneOf(status) ?? "faint"}`}>{status.label}</td>
      {columns.map(([state, classes]) => (
        <td key={state} class={classes}>
          {state === "running" && slots !== undefined && queue.running === 0 ? (
            <span class="faint">0</span>
          ) : (
            <Count count={queue[state]} href={queueHref(name, { state })} tone={tones[state]} />
          )}
          {state === "running" && <span class="slots">{slots !== undefined && `/ ${formatCount(slots)}`}</span>}
        </td>
      ))}
      <td class="gap throughput">
        <div class="named">
          <ActivitySparkline series={series} />
          <span class="end">{completedPerMinute ? formatRate(completedPerMinute) : hasActivity && <Zero />}</span>
        </div>
      </td>
      <td class={`right wide ${isRetrying || issue?.kind === "failing" ? "warn" : "soft"}`}>
        {errorRate ? formatPercent(errorRate) : hasActivity && <Zero />}
      </td>
      <td class={`right medium ${issue?.filter?.state === "waiting" ? "warn" : "soft"}`}>
        {queue.waiting > 0 ? formatDurationLabel(oldestWaitingMs) : <Zero />}
      </td>
      <td class={`right drain ${toneOf(drain) ?? "soft"}`}>{drain.label || <Zero />}</td>
      <td class="gap widest soft truncate" title={formatAllLimits(queue)}>
        {formatAllLimits(queue) || <Zero />}
      </td>
      <td class="right medium">
        <PauseButton queue={queue} variant="bare" />
      </td>
    </tr>
  );
}

/** A count that links to its jobs, or a dash for zero. */
export function Count(props: {
  readonly count: number;
  readonly href: string;
  readonly tone?: string | undefined;
}): VNode {
  const { count, href, tone } = props;
  return count === 0 ? (
    <Zero />
  ) : (
    <a class={tone} href={href}>
      {formatCount(count)}
    </a>
  );
}

function Zero(): VNode {
  return <span class="zero" role="img" aria-label="None" />;
}

/** Returns the CSS class for a status's color, if it has one. */
export function toneOf({ severity }: StatusLabel): string | undefined {
  return severity && { critical: "bad", warning: "warn" }[severity];
}
