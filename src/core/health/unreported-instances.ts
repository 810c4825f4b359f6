/**
 * On a store, a leader only knows about the instances whose supervisors have reported to it. One that it hasn't heard of
 * hasn't recovered, so its issue stays open for a while. It can't stay for good, since the machine may have been retired.
 */

import type { Finding, HealthFacts } from "./facts.ts";
import { type IssueReport, nameInKey } from "./issue-report.ts";
import { thresholds } from "./thresholds.ts";

/** Continues the open issues about instances on machines that the leader has no report from. */
export function findUnreportedInstances({ runtime, nowMs }: HealthFacts, open: readonly IssueReport[]): Finding[] {
  const { role, instances } = runtime;
  // A tenant's facts have no instances, since they're only for operators to see.
  if (role !== "leading" || instances === undefined) return [];

  const reportedHosts = new Set(instances.map(({ name }) => hostOf(name)));
  const isServing = instances.some(({ state, crashes }) => state === "ready" && crashes === 0);

  return open.flatMap(({ key, kind, severity, sinceMs }): Finding | [] => {
    if (kind !== "app-abandoned" && kind !== "app-down") return [];
    const name = nameInKey(key);
    const host = hostOf(name);
    if (host === undefined || reportedHosts.has(host)) return [];

    const common = { names: [name], tenant: null, severity: isServing ? "warning" : severity, sinceMs } as const;
    if (kind === "app-abandoned")
      return nowMs - sinceMs < thresholds.abandonedInstanceMs ? { ...common, kind, isAbandoned: true } : [];
    // A supervisor that's still trying reports to a new leader at once.
    return nowMs - runtime.sinceMs < thresholds.settledWorkersMs ? { ...common, kind, isAbandoned: false } : [];
  });
}

/** An instance is only named after its machine on a store, as in `app-0 on web-1`. */
function hostOf(name: string): string | undefined {
  return /^app-\d+ on (.+)$/s.exec(name)?.[1];
}
