/**
 * Merges what the checks have found about one task or timer into one issue, so that an outage is reported once,
 * whatever its symptoms.
 */

import type { Finding } from "./facts.ts";
import type { StallCause } from "./health.ts";

/** The findings that are symptoms of an outage, most specific first. They share their task's or timer's issue key. */
export const outageKinds: readonly Finding["kind"][] = [
  "crash-loop",
  "no-process",
  "hung",
  "failure-rate",
  "retry-storm",
  "dead-timer",
  "stalled",
  "late",
];

/**
 * These have keys of their own, unless the `severity` option makes them critical. They're then an outage's first or
 * last symptom.
 */
const lossKinds: readonly Finding["kind"][] = ["dead-jobs", "missed"];
const bySpecificity = [...outageKinds, ...lossKinds];

/** Whether a finding shares its task's or timer's issue key. */
export function isOutage({ kind, severity }: Finding): boolean {
  return outageKinds.includes(kind) || (severity === "critical" && lossKinds.includes(kind));
}

/** The findings that can explain a stall, even if they'd be less severe on their own. */
const explanations: Readonly<Partial<Record<StallCause, readonly Finding["kind"][]>>> = {
  failing: ["failure-rate", "retry-storm", "dead-timer"],
  hanging: ["hung"],
};

/**
 * Returns the most specific of the findings that account for the worst severity. `findings` share a key, and can't be
 * empty.
 */
export function mergeFindings<Item extends Finding>(findings: readonly Item[]): Item {
  const severity = findings.some((finding) => finding.severity === "critical") ? "critical" : "warning";
  const worst: readonly Finding[] = findings.filter((finding) => finding.severity === severity);
  const explainingKinds = worst.flatMap((finding) => (finding.kind === "stalled" && explanations[finding.cause]) || []);

  const candidates = findings
    .filter((finding) => worst.includes(finding) || explainingKinds.includes(finding.kind))
    .sort((a, b) => bySpecificity.indexOf(a.kind) - bySpecificity.indexOf(b.kind));
  return { ...(candidates[0] as Item), severity, sinceMs: Math.min(...candidates.map(({ sinceMs }) => sinceMs)) };
}
