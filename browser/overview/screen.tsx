/** The Overview screen: a one-line verdict, then the issues or the checks that passed, then activity. */

import type { VNode } from "preact";
import type { ActivityEvent } from "../../src/contract/results/activity-view.ts";
import type { Overview, ProcessList } from "../../src/contract/results/dashboard-views.ts";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import { describeAbsence } from "../../src/contract/text/absence-text.ts";
import { formatLossWindow } from "../../src/contract/text/process-text.ts";
import { describeHealth, describeResolved } from "../../src/core/health/describe.ts";
import { dayMs } from "../../src/core/time/units.ts";
import { formatRoughDuration, sentences } from "../../src/text/prose.ts";
import { ActivityChart } from "../activity/chart.tsx";
import { describeEvent } from "../activity/event-text.ts";
import { Code, Link, type ScreenView, Section, Time } from "../components.tsx";
import { ApiError, callApi, toApiError } from "../connection.ts";
import { type HealthState, useHealth } from "../health.tsx";
import { absenceOf, isStoreDown, type PageState, usePageState } from "../live.ts";
import { href } from "../route.ts";
import { formatLocalClock } from "../text.ts";
import { HeldQueues } from "./held-queues.tsx";
import { HealthSection } from "./issues.tsx";
import { findNotices } from "./notices.ts";
import { ProcessesSection, QueuesSection, UpNextSection } from "./sidebar.tsx";

const maxRecentEvents = 8;

const example = `import { kron } from "kron-scheduler";

await kron.schedule("hello", { every: "10s" }, () => console.log("hello"));
await kron.start();`;

/** Each request succeeds or fails on its own, so one failure doesn't hide the rest. */
interface OverviewData {
  readonly overview: Overview | ApiError;
  readonly queues: readonly QueueView[] | ApiError;
  readonly processes: ProcessList | ApiError;
}

/** Route: `#/overview?range=24h`. */
export async function overviewScreen(): Promise<ScreenView> {
  const [overview, queues, processes] = await Promise.all([
    callApi("overview", {}).catch(toApiError),
    callApi("queue.list", {}).catch(toApiError),
    callApi("process.list", {}).catch(toApiError),
  ]);

  // A connection error fails the whole load, which leaves the previous data on screen.
  const connectionError = [overview, queues, processes].find(
    (result) => result instanceof ApiError && result.code === undefined,
  );
  if (connectionError !== undefined) throw connectionError;

  return {
    title: "Overview",
    isComplete: overview instanceof ApiError || overview.isComplete,
    content: <OverviewPage overview={overview} queues={queues} processes={processes} />,
  };
}

function OverviewPage({ overview, queues, processes }: OverviewData): VNode {
  const page = usePageState();
  const healthState = useHealth();
  const hasIssues = healthState.health?.issues.some(({ kind }) => kind !== "stopped");
  if (!(overview instanceof ApiError) && overview.isEmpty && !hasIssues && !page.isStale) return <FirstRun />;

  const knownQueues = queues instanceof ApiError ? [] : queues;
  const [verdict, detail] = describeStatus(page, healthState);
  return (
    <>
      <h1 class="lead">
        {verdict} <span>{detail}</span>
      </h1>
      <div class="columns overview">
        <div>
          <HealthSection queues={knownQueues} />
          <HeldQueues queues={knownQueues} />
          <ActivityChart />
          {!(overview instanceof ApiError) && <Next24Hours overview={overview} />}
          <Last24Hours
            queues={knownQueues}
            starts={processes instanceof ApiError ? [] : processes.starts}
            losses={processes instanceof ApiError ? [] : processes.losses}
          />
        </div>
        <div>
          <QueuesSection queues={queues} />
          <UpNextSection overview={overview} />
          <ProcessesSection list={processes} />
        </div>
      </div>
    </>
  );
}

/** Returns the headline's two sentences. */
function describeStatus({ pulse, times, isOffline }: PageState, state: HealthState): readonly [string, string] {
  const { health, isStale, apiError } = state;
  if (isOffline) return ["Status unknown.", `The dashboard can't reach ${isStoreDown() ? "the database" : "Kron"}.`];
  const absence = absenceOf(pulse);
  if (absence !== undefined) return [`${describeAbsence(absence).title}.`, describeAbsence(absence).detail];
  if (health === undefined) return apiError ? ["Status unknown.", "The health checks didn't run."] : ["Checking…", ""];
  if (isStale) return ["Status unknown.", `Last checked ${formatRoughDuration(times.nowMs - health.asOfMs)} ago.`];

  const { verdict, detail } = describeHealth(health);
  if (pulse.pause === undefined) return [verdict, detail];
  const { untilMs } = pulse.pause;
  return [untilMs === undefined ? "Everything is paused." : `Paused until ${times.when(untilMs)}.`, verdict];
}

function Next24Hours({ overview }: { readonly overview: Overview }): VNode | null {
  const { times } = usePageState();
  const notices = findNotices(overview, times);
  if (notices.length === 0) return null;
  return (
    <Section name="Next 24 hours">
      <ul class="lines timed">
        {notices.map(({ atMs, text, linkText, url }) => (
          <li key={text}>
            <span class="soft nowrap">
              {/* A clock change is labeled with the time that the clock shows just before it. */}
              <Time atMs={atMs}>{formatLocalClock(times.localMs(atMs - 1) + 1)}</Time>
            </span>
            <span class="rest">{text}</span>
            <a class="link soft nowrap" href={url}>
              {linkText}
            </a>
          </li>
        ))}
      </ul>
    </Section>
  );
}

/** Recoveries, restarts, lost processes, and the queue pauses and limit overrides that are still in effect. */
function Last24Hours({
  queues,
  starts,
  losses,
}: { readonly queues: readonly QueueView[] } & Pick<ProcessList, "starts" | "losses">): VNode | null {
  const { times } = usePageState();
  const { resolved = [] } = useHealth().health ?? {};

  const events: ActivityEvent[] = starts.map(({ atMs, name }) => ({ kind: "restart", atMs, process: name }));
  for (const { name: queue, pause, override } of queues) {
    if (pause !== undefined) events.push({ kind: "pause", atMs: pause.sinceMs, queue, by: pause.by });
    if (override !== undefined) events.push({ kind: "limits", atMs: override.atMs, queue, by: override.by });
  }

  const lines = [
    ...resolved.map((issue) => ({ atMs: issue.resolvedAtMs, text: describeResolved(issue) })),
    ...events.map((event) => ({ atMs: event.atMs, text: describeEvent(event) })),
    ...losses.map((loss) => {
      const { atMs, noticedAtMs = atMs, name } = loss;
      const window = formatLossWindow(loss, (ms) => times.brief(ms));
      return { atMs: noticedAtMs, text: sentences(describeEvent({ kind: "lost", atMs, process: name }), window) };
    }),
  ]
    .filter(({ atMs }) => atMs > times.nowMs - dayMs)
    .sort((a, b) => b.atMs - a.atMs);
  if (lines.length === 0) return null;

  return (
    <Section name="Last 24 hours" note={<Link href={href("timeline")}>Timeline</Link>}>
      <ul class="lines timed">
        {lines.slice(0, maxRecentEvents).map(({ atMs, text }) => (
          <li key={`${atMs} ${text}`}>
            <span class="soft nowrap">
              <Time atMs={atMs}>{times.brief(atMs)}</Time>
            </span>
            <span class="rest">{text}</span>
          </li>
        ))}
      </ul>
      {lines.length > maxRecentEvents && <p class="faint">and {lines.length - maxRecentEvents} earlier</p>}
    </Section>
  );
}

function FirstRun(): VNode {
  const { session, pulse } = usePageState();
  return (
    <div class="standalone">
      <h1 class="lead">
        No jobs or timers yet.{" "}
        <span>{pulse.isLive ? "Add one, and it'll appear here." : "Start your app, and they'll appear here."}</span>
      </h1>
      <Code wraps>{example}</Code>
      <p class="soft">
        Or without any code: <code>kron timer add hello --every 10s -- echo hello</code>
        {!pulse.isLive && (
          <>
            , then <code>kron runtime start</code>
          </>
        )}
      </p>
      {session.source && (
        <p class="faint">
          Reading from <code>{session.source}</code>. If you expected data here, check that your app uses the same
          location.
        </p>
      )}
    </div>
  );
}
