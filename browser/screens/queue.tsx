/** The Queue screen: its activity, its jobs, and what's using its limits. */

import type { VNode } from "preact";
import type { QueueDetails } from "../../src/contract/results/job-views.ts";
import type { QueueLoad } from "../../src/contract/results/queue-load.ts";
import { describePause } from "../../src/contract/text/job-text.ts";
import {
  defaultJobState,
  describeOldestDelay,
  describeWork,
  formatGroup,
  formatGroupLimits,
  groupConcurrencyOf,
  type QueueStatus,
  queueStatus,
} from "../../src/contract/text/queue-text.ts";
import { describeIssue } from "../../src/core/health/describe.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { bidiIsolate, capitalize, sentence, sentences, shortId, withoutBidiControls } from "../../src/text/prose.ts";
import { ActivityChart } from "../activity/chart.tsx";
import { Breadcrumbs, ExpandableLines, Link, type ScreenView, Section, Title } from "../components.tsx";
import { callApi } from "../connection.ts";
import { useFreshHealth } from "../health.tsx";
import { usePageState } from "../live.ts";
import { GroupLimitsButton, RemoveGroupLimitsButton } from "../queues/group-limit-dialogs.tsx";
import { JobList } from "../queues/job-list.tsx";
import { PausedGroups } from "../queues/paused-groups.tsx";
import { EditLimitsButton, PauseButton } from "../queues/queue-dialogs.tsx";
import { QueueLimits } from "../queues/queue-limits.tsx";
import { QueueTasks } from "../queues/queue-tasks.tsx";
import { href, queueHref, type Route, searchTerm } from "../route.ts";
import { Count, toneOf } from "./queues.tsx";

/** Route: `#/queue/media?state=dead&q=…&range=24h`. */
export async function queueScreen({ id }: Route): Promise<ScreenView> {
  return { title: id, content: <Queue details={await callApi("queue.details", { queue: id })} /> };
}

interface DetailsProps {
  readonly details: QueueDetails & QueueLoad;
}

function Queue({ details }: DetailsProps): VNode {
  const { queue, groups, errors, tasks, tenants, processes } = details;
  const { name } = queue;
  const status = queueStatus(queue, useFreshHealth());
  const { isLive } = usePageState();

  return (
    <>
      <Breadcrumbs steps={[["Queues", href("queues")], [shortId(name)]]} />
      <Title name={name} description={<Summary details={details} status={status} />}>
        <div class="actions">
          <EditLimitsButton queue={queue} />
          <PauseButton queue={queue} variant={queue.isPaused ? "main" : undefined} />
        </div>
      </Title>
      <div class="columns queue">
        <div>
          <ActivityChart queue={name} />
          {tenants.length > 0 && <Tenants details={details} />}
          <JobList queue={name} defaultState={defaultJobState(queue, status.issue)} />
        </div>
        <div>
          <QueueLimits details={details} />
          {groups.length > 0 && <Groups details={details} />}
          {errors.length > 0 && <TopErrors details={details} />}
          <QueueTasks queue={queue} tasks={tasks} />
          <GroupLimits details={details} />
          <PausedGroups queue={queue} />
          <Section name="Processes">
            <ul class="lines">
              {processes.map(({ name, runningCount }, index) => (
                <li key={name + String(index)}>
                  <span class="wrap">{name}</span>
                  <span class="end soft">{isLive ? `${formatCount(runningCount)} running` : "Unknown"}</span>
                </li>
              ))}
              {processes.length === 0 && (
                <li class="soft">{isLive ? "No running process handles this queue." : "Unknown."}</li>
              )}
            </ul>
          </Section>
        </div>
      </div>
    </>
  );
}

function Summary({ details, status }: DetailsProps & { readonly status: QueueStatus }): VNode {
  const { times, isLive } = usePageState();
  const { pause, pauseAll } = details.queue;
  const { issue, label } = status;
  const text = issue && describeIssue(issue, times.nowMs);

  return (
    <>
      {pause !== undefined && issue?.check !== "pauses" && <b class="warn">{sentence(describePause(pause, times))} </b>}
      {(text !== undefined || pause === undefined) && (
        <b class={toneOf(status)}>{label === "Unknown" ? "Status unknown" : label}. </b>
      )}
      {text?.cause ??
        sentences(
          describeWork(details.queue, isLive),
          (pause ?? pauseAll) === undefined && describeOldestDelay(details, times),
        )}{" "}
      {text?.error && <code>{bidiIsolate(text.error)}</code>}
    </>
  );
}

/** The list of jobs only has those without a tenant, so this accounts for the rest of the queue's load. */
function Tenants({ details: { queue, tenants, tenantCount } }: DetailsProps): VNode {
  const states = ["waiting", "running", "retrying", "dead"] as const;
  return (
    <section>
      <table class="group-table">
        <thead>
          <tr>
            <th>
              <h2>{tenantCount > tenants.length ? `Busiest of ${pluralize(tenantCount, "tenant")}` : "Tenants"}</h2>
            </th>
            {states.map((state) => (
              <th key={state} class="right">
                {capitalize(state)}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {tenants.map(({ tenant, ...counts }) => (
            <tr key={tenant}>
              <td class="truncate">
                <Link href={queueHref(queue.name, { tenant })}>{tenant}</Link>
              </td>
              {states.map((state) => (
                <td key={state} class="right">
                  <Count count={counts[state]} href={queueHref(queue.name, { tenant, state })} />
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      <p class="faint">The jobs, groups, and errors on this page are those without a tenant.</p>
    </section>
  );
}

function GroupLimits({ details: { queue, groups } }: DetailsProps): VNode | null {
  const { session } = usePageState();
  const { groupLimits = [], groupLimitCount = 0 } = queue;
  if (groupLimitCount === 0 && !session.canChange) return null;

  // The busiest groups come first, since only a few show at first.
  const busiest = groups.flatMap(({ group, limits }) => (limits === undefined ? [] : { group, limits }));
  const others = groupLimits.filter(({ group }) => !busiest.some((each) => each.group === group));
  const rows = [...busiest, ...others];
  const note = groupLimitCount > rows.length && `${rows.length} of ${formatCount(groupLimitCount)}`;

  return (
    <Section name="Group limits" note={note}>
      <ExpandableLines>
        {rows.map(({ group, limits }) => (
          <li key={group}>
            <span class="truncate">
              <a class="link" href={queueHref(queue.name, { q: searchTerm("group", group) })}>
                {formatGroup(group)}
              </a>
              <br />
              <span class="soft">{formatGroupLimits(limits)}</span>
            </span>
            <span class="end">
              <GroupLimitsButton queue={queue} group={group} />
            </span>
            <RemoveGroupLimitsButton queue={queue} group={group} />
          </li>
        ))}
      </ExpandableLines>
      <GroupLimitsButton queue={queue} />
    </Section>
  );
}

function Groups({ details: { queue, groups, usage } }: DetailsProps): VNode {
  const hasRetries = groups.some(({ retryingCount }) => retryingCount > 0);
  return (
    <section>
      <table class="group-table">
        <thead>
          <tr>
            <th>
              <h2>Busiest groups</h2>
            </th>
            <th class="right">Waiting</th>
            {hasRetries && <th class="right">Retrying</th>}
            <th class="right">Running</th>
          </tr>
        </thead>
        <tbody>
          {groups.map((each) => {
            const { group, waitingCount, retryingCount, runningCount } = each;
            const link = (state: string): string => queueHref(queue.name, { state, q: searchTerm("group", group) });
            const startedState = retryingCount > 0 ? "retrying" : "running";
            // The limit counts a batch as one, and this table counts its jobs.
            const limit = usage.isBatched ? Infinity : groupConcurrencyOf(each, queue.limits);
            const isFull = runningCount >= limit;

            return (
              <tr key={group}>
                <td class="truncate">
                  <Link href={link(waitingCount > 0 ? "waiting" : startedState)}>{formatGroup(group)}</Link>
                </td>
                <td class="right">
                  <Count count={waitingCount} href={link("waiting")} />
                </td>
                {hasRetries && (
                  <td class="right">
                    <Count count={retryingCount} href={link("retrying")} />
                  </td>
                )}
                <td class={`right ${isFull ? "warn" : "soft"}`}>
                  <Count count={runningCount} href={link("running")} />
                  {limit !== Infinity && runningCount > 0 && ` of ${formatCount(limit)}`}
                </td>
              </tr>
            );
          })}
        </tbody>
      </table>
    </section>
  );
}

/** Lists an error once for its dead jobs and once for its retrying ones, so that each count links to a single tab. */
function TopErrors({ details: { queue, errors, hasAllErrors } }: DetailsProps): VNode {
  const rows = errors.flatMap(({ name, message, query, deadCount, retryingCount }) => [
    { text: withoutBidiControls(message || name), query, state: "dead", count: deadCount },
    { text: withoutBidiControls(message || name), query, state: "retrying", count: retryingCount },
  ]);

  return (
    <Section name="Top errors">
      <ul class="lines top-errors">
        {rows
          .filter(({ count }) => count > 0)
          .map(({ text, query, state, count }) => {
            const link = queueHref(queue.name, { state, q: query });
            return (
              <li key={link}>
                <a class="link truncate" href={link} title={text} dir="auto">
                  {text}
                </a>
                <a class="end soft" href={link}>
                  {`${formatCount(count)}${state === "dead" && !hasAllErrors ? "+" : ""} ${state}`}
                </a>
              </li>
            );
          })}
      </ul>
    </Section>
  );
}
