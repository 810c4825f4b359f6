/** The operations for screens. They are loaded with the first call, so a runtime that nobody watches pays nothing for them. */

import { type Tenant, tenantOf } from "../../core/ids.ts";
import type { InputOf, OutputOf } from "../operations.ts";
import { explainRun } from "./explain-run.ts";
import { failureList, lastPeriod } from "./failures.ts";
import { overview } from "./overview.ts";
import { isLive, processList, type Watched } from "./processes.ts";
import { Subjects, walkAll } from "./subjects.ts";
import { dayMs, walked } from "./sums.ts";
import { timeline } from "./timeline.ts";
import { timerTable } from "./timer-table.ts";

/** Their names. */
export type InsightName =
  | "overview"
  | "timeline"
  | "timer.table"
  | "failure.list"
  | "run.explain"
  | "process.list"
  | "tenant.list"
  | "pulse";

/** Their functions. */
export const insights: {
  readonly [Name in InsightName]: (watched: Watched, input: InputOf<Name>) => Promise<OutputOf<Name>>;
} = {
  overview: async (watched, input) => overview(watched, await Subjects.of(watched, tenantIn(input))),
  timeline: async (watched, input) => timeline(watched, await Subjects.of(watched, tenantIn(input)), input),
  "timer.table": async (watched, input) => timerTable(watched, await Subjects.of(watched, tenantIn(input)), input),
  "failure.list": async (watched, input) =>
    failureList(watched, await Subjects.of(watched, tenantIn(input)), lastPeriod(watched, input.spanMs ?? dayMs)),
  "run.explain": async (watched, input) => explainRun(watched, await Subjects.of(watched, tenantOf(input.id)), input),
  "process.list": (watched, input) => processList(watched, tenantIn(input)),
  "tenant.list": listTenants,
  async pulse(watched, input) {
    const { data, clock } = watched.engine;
    return {
      nowMs: clock.nowMs(),
      revision: data.appliedIndex,
      isLive: isLive(watched),
      lastAtMs: data.atMs,
      pause: data.pauses.of(tenantIn(input)),
    };
  },
};

function tenantIn({ tenant }: InputOf<"overview">): Tenant {
  return tenant || null;
}

const tenantsMax = 1_000;

function listTenants(watched: Watched): Promise<readonly string[]> {
  const { timers } = watched.engine.data;
  return walked(watched.engine, ["tenants"], async () => {
    const tenants = new Set<string>();
    await walkAll(watched, (slot) => {
      const tenant = timers.tenantOf(slot);
      if (tenant !== null && tenants.size < tenantsMax) tenants.add(tenant);
    });
    return [...tenants].sort();
  });
}
