/** The dashboard's queries. They're loaded on first use, so they cost nothing until someone opens a dashboard. */

import type { dashboardOperations } from "../../contract/operations/dashboard-operations.ts";
import type { InputOf } from "../../contract/operations.ts";
import { decodeTenant, tenantOf } from "../../core/model/ids.ts";
import { parseDuration } from "../../core/time/duration.ts";
import { dayMs } from "../../core/time/units.ts";
import { clusterHealthOf } from "../../core/views/cluster-view.ts";
import { isPlainObject } from "../../primitives/guards.ts";
import { getJobDetails } from "../jobs/explain-job.ts";
import { getJobTable } from "../jobs/list-jobs.ts";
import { cachedScan, Deadline } from "../shared/aggregates.ts";
import type { Handlers } from "../shared/handler-table.ts";
import { absenceOf, type DashboardContext } from "../shared/processes.ts";
import { activity } from "./activity.ts";
import { explainRun } from "./explain-run.ts";
import { lastPeriod, listFailures } from "./failures.ts";
import { allTenants, ItemGrouping, type Scope, scanAllItems } from "./groups.ts";
import { getJobStates } from "./job-states.ts";
import { matchGroups } from "./match-groups.ts";
import { overview } from "./overview.ts";
import { previewRemoval } from "./preview-removal.ts";
import { getProcessList } from "./process-list.ts";
import { getQueueDetails } from "./queue-details.ts";
import { timeline } from "./timeline.ts";
import { timerTable } from "./timer-table.ts";

type Queries = Handlers<typeof dashboardOperations, DashboardContext>;

export const dashboardHandlers = withoutUndefinedProperties({
  overview: withGrouping((context, grouping, _, deadline) => overview(context, grouping, deadline)),
  activity: (context, input) => activity(context, input, deadlineOf(input)),
  timeline: withScope(timeline),
  "timer.table": withScope(timerTable),
  "failure.list": withGrouping((context, grouping, { span = dayMs }, deadline) => {
    const spanMs = parseDuration(span, "span", { minMs: 60_000, maxMs: 31 * dayMs });
    return listFailures(context, grouping, lastPeriod(context, spanMs), deadline);
  }),
  "run.explain": withGrouping(explainRun),
  "job.table": (context, input, signal) => getJobTable(context, input, deadlineOf(input), signal),
  "job.explain": getJobDetails,
  "job.removal": previewRemoval,
  "queue.details": (context, input) => getQueueDetails(context, input, deadlineOf(input)),
  "group.match": matchGroups,
  "process.list": getProcessList,
  "job.states": getJobStates,
  "tenant.list": listTenants,
  async pulse(context, input) {
    const { state, clock } = context.engine;
    const absence = absenceOf(context);
    const cluster = context.cluster?.()?.view();
    return {
      nowMs: clock.nowMs(),
      revision: state.appliedIndex,
      isLive: absence === undefined,
      lastAtMs: state.atMs,
      lacksLeader:
        absence?.kind === "no-leader" || (cluster !== undefined && clusterHealthOf(cluster).leaderId === null),
      absence,
      pause: state.pauses.of(decodeTenant(input.tenant)),
    };
  },
});

/** Drops undefined properties from every response, because MCP would print them as null. */
function withoutUndefinedProperties(queries: Queries): Queries {
  const wrapped = Object.entries(queries).map(([name, query]) => [
    name,
    async (...args: [DashboardContext, never, AbortSignal]) => withoutUndefined(await query(...args)),
  ]);
  return Object.fromEntries(wrapped);
}

function withoutUndefined(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutUndefined);
  if (!isPlainObject(value)) return value;
  const properties = Object.entries(value).filter(([, property]) => property !== undefined);
  return Object.fromEntries(properties.map(([name, property]) => [name, withoutUndefined(property)]));
}

/** Wraps a query that needs the tenant's timer groups. The time spent finding them counts against `wait`. */
function withGrouping<Input extends InputOf<"overview"> & { readonly id?: string }, Output>(
  query: (context: DashboardContext, grouping: ItemGrouping, input: Input, deadline: Deadline) => Promise<Output>,
): (context: DashboardContext, input: Input) => Promise<Output> {
  return async (context, input) => {
    const deadline = deadlineOf(input);
    const tenant = input.id === undefined ? decodeTenant(input.tenant) : tenantOf(input.id);
    return query(context, await ItemGrouping.of(context, tenant), input, deadline);
  };
}

/** Like `withGrouping`, but covers all tenants if `tenant` is omitted. The dashboard's handler always sets it. */
function withScope<Input extends InputOf<"overview">, Output>(
  query: (context: DashboardContext, scope: Scope, input: Input, deadline: Deadline) => Promise<Output>,
): (context: DashboardContext, input: Input, signal: AbortSignal) => Promise<Output> {
  return (context, input, signal) =>
    input.tenant === undefined
      ? query(context, allTenants(signal), input, deadlineOf(input))
      : withGrouping(query)(context, input);
}

function deadlineOf({ wait = 2_000 }: InputOf<"overview">): Deadline {
  return new Deadline(parseDuration(wait, "wait", { minMs: 0, maxMs: 4_000 }));
}

const maxTenants = 1_000;

function listTenants(context: DashboardContext): Promise<readonly string[]> {
  const { items } = context.engine.state;
  return cachedScan(context.engine, null, ["tenants"], async () => {
    const tenants = new Set<string>();
    await scanAllItems(context, (itemIndex) => {
      const tenant = items.tenantOf(itemIndex);
      if (tenant !== null && tenants.size < maxTenants) tenants.add(tenant);
    });
    return [...tenants].sort();
  });
}
