/** The dashboard's queries. They're loaded on first use, so they cost nothing until someone opens a dashboard. */

import { type Tenant, tenantOf } from "../../core/model/ids.ts";
import { isPlainObject } from "../../core/options/option-parser.ts";
import { parseDuration } from "../../core/time/duration.ts";
import { dayMs } from "../../core/time/units.ts";
import type { InputOf, OutputOf } from "../contract/operations.ts";
import { WaitLimit, walked } from "./aggregates.ts";
import { explainRun } from "./explain-run.ts";
import { failureList, lastPeriod } from "./failures.ts";
import { allTenants, type Scope, Subjects, walkAll } from "./groups.ts";
import { overview } from "./overview.ts";
import { isLive, processList, type Watched } from "./processes.ts";
import { timeline } from "./timeline.ts";
import { timerTable } from "./timer-table.ts";

/** The names of the dashboard operations. */
export type InsightName =
  | "overview"
  | "timeline"
  | "timer.table"
  | "failure.list"
  | "run.explain"
  | "process.list"
  | "tenant.list"
  | "pulse";

/** Runs one of these queries. Undefined properties are dropped, because MCP would print them as null. */
export async function answerInsight<Name extends InsightName>(
  name: Name,
  ...asked: [Watched, InputOf<Name>, AbortSignal]
): Promise<OutputOf<Name>> {
  return withoutUndefined(await insights[name](...asked)) as OutputOf<Name>;
}

function withoutUndefined(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutUndefined);
  if (!isPlainObject(value)) return value;
  const members = Object.entries(value).filter(([, member]) => member !== undefined);
  return Object.fromEntries(members.map(([name, member]) => [name, withoutUndefined(member)]));
}

const insights: {
  readonly [Name in InsightName]: (
    watched: Watched,
    input: InputOf<Name>,
    signal: AbortSignal,
  ) => Promise<OutputOf<Name>>;
} = {
  overview: counting((watched, subjects, _, time) => overview(watched, subjects, time)),
  timeline: scoped(timeline),
  "timer.table": scoped(timerTable),
  "failure.list": counting((watched, subjects, { span = dayMs }, time) => {
    const spanMs = parseDuration(span, "span", { minMs: 60_000, maxMs: 31 * dayMs });
    return failureList(watched, subjects, lastPeriod(watched, spanMs), time);
  }),
  "run.explain": counting(explainRun),
  "process.list": (watched, input) => processList(watched, tenantIn(input)),
  "tenant.list": listTenants,
  async pulse(watched, input) {
    const { data, clock } = watched.engine;
    return {
      nowMs: clock.nowMs(),
      revision: data.appliedIndex,
      isLive: isLive(watched),
      lastAtMs: data.atMs,
      lacksLeader: watched.cluster?.()?.view().leaderId === null,
      pause: data.pauses.of(tenantIn(input)),
    };
  },
};

/** Wraps a query that needs the tenant's timer groups. The time spent finding them counts against `wait`. */
function counting<Input extends InputOf<"overview"> & { readonly id?: string }, Output>(
  answer: (watched: Watched, subjects: Subjects, input: Input, time: WaitLimit) => Promise<Output>,
): (watched: Watched, input: Input) => Promise<Output> {
  return async (watched, input) => {
    const time = deadlineOf(input);
    const tenant = input.id === undefined ? tenantIn(input) : tenantOf(input.id);
    return answer(watched, await Subjects.of(watched, tenant), input, time);
  };
}

/** Like `counting`, but covers all tenants if `tenant` is omitted. The dashboard's handler always sets it. */
function scoped<Input extends InputOf<"overview">, Output>(
  query: (watched: Watched, scope: Scope, input: Input, deadline: WaitLimit) => Promise<Output>,
): (watched: Watched, input: Input, signal: AbortSignal) => Promise<Output> {
  return (watched, input, signal) =>
    input.tenant === undefined
      ? query(watched, allTenants(signal), input, deadlineOf(input))
      : counting(query)(watched, input);
}

function deadlineOf({ wait = 2_000 }: InputOf<"overview">): WaitLimit {
  return new WaitLimit(parseDuration(wait, "wait", { minMs: 0, maxMs: 4_000 }));
}

function tenantIn({ tenant }: InputOf<"overview">): Tenant {
  return tenant || null;
}

const tenantsMax = 1_000;

function listTenants(watched: Watched): Promise<readonly string[]> {
  const { timers } = watched.engine.data;
  return walked(watched.engine, null, ["tenants"], async () => {
    const tenants = new Set<string>();
    await walkAll(watched, (slot) => {
      const tenant = timers.tenantOf(slot);
      if (tenant !== null && tenants.size < tenantsMax) tenants.add(tenant);
    });
    return [...tenants].sort();
  });
}
