/** The sizing table in the PostgreSQL guide. */

import { formatTable } from "../stats.ts";
import { payloadBytes } from "../store-worker.ts";
import { backlogs } from "../workloads/takeover.ts";
import { formatValue, notMeasured, type Results, summarize } from "./results.ts";

export function renderSizing(results: Results): string {
  const rows: string[][] = [];
  for (const [count, title] of Object.entries(backlogs)) {
    const medianOf = (metric: string) => summarize(results, "takeover", "kron-postgres", `${metric}-${count}`)?.median;
    const formatMb = (metric: string): string => {
      const value = medianOf(metric);
      return value === undefined ? "–" : formatValue(value, "MB");
    };

    const coldMs = medianOf("start");
    if (coldMs === undefined) return notMeasured;
    const startMs = Math.max(coldMs, medianOf("start-finished") ?? 0);

    // Loading gets 80% of `drain`. Allow for twice the time, and round up to a multiple of the default.
    const drainSeconds = Math.ceil((2 * startMs) / 0.8 / 10_000) * 10;
    // This is the rule that the page gives for `TMPDIR`.
    const neededMb = (Number(count) * (3.2 * payloadBytes + 2_000)) / 1e6 + 64;
    rows.push([
      `${title} of 2 KB`,
      `${formatValue(startMs / 1_000)} s`,
      ...["read-finished", "memory", "memory-intake", "temp-intake"].map(formatMb),
      formatValue(neededMb, "MB"),
      `${drainSeconds} s`,
    ]);
  }

  const titles = [
    "Load time",
    "Read to load",
    "Memory to load",
    "Memory to enqueue",
    "`TMPDIR` used",
    "`TMPDIR` needed",
  ];
  const table = formatTable(["Backlog", ...titles, "`drain`"], rows);
  return `${table}\n\nMeasured on ${results.workloads.takeover?.machine.description}.`;
}
