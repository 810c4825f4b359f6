/** bench/TABLES.md: what each workload does, and all of its numbers. */

import { formatTable } from "../stats.ts";
import type { Workload } from "../workload.ts";
import { formatMultiple, pairedMultiple } from "./pairs.ts";
import {
  formatSummary,
  formatValue,
  generatedNotice,
  notMeasured,
  type Results,
  type Summary,
  summarize,
  type WorkloadResult,
} from "./results.ts";

export function renderTablesPage(workloads: readonly Workload[], results: Results): string {
  return [
    "# Every benchmark",
    generatedNotice,
    "Each section says what one workload does, and has all of its numbers. [Benchmarks](RESULTS.md) has the main ones, and " +
      "[the method](RESULTS.md#method).",
    ...workloads.flatMap((workload) => [
      `## ${workload.title}`,
      workload.description,
      renderWorkload(workload, results),
    ]),
  ].join("\n\n");
}

function renderWorkload(workload: Workload, results: Results): string {
  const { name, columns, rows } = workload;
  const result = results.workloads[name];
  if (result === undefined) return notMeasured;

  const measured = result.rows;
  const renderCell = (row: string, column: string): string => {
    const summary = summarize(results, name, row, column);
    if (summary === undefined) return "–";

    const range = summary.count === 1 ? "" : ` (${formatValue(summary.min)}–${formatValue(summary.max)})`;
    const cell = formatSummary(summary, columns[column]?.unit) + range;
    const multiple = multipleOf(workload, result, row, column);
    return multiple === undefined ? cell : `${cell}; ${formatMultiple(multiple)}`;
  };
  const tables = [...new Set(Object.values(columns).map(({ table }) => table))].map((table) => {
    const shown = Object.entries(columns).filter(([, column]) => column.table === table);
    const cells = Object.entries(rows).map(([row, title]) => [title, ...shown.map(([id]) => renderCell(row, id))]);
    const filled = cells.filter(([, ...values]) => values.some((value) => value !== "–"));
    if (filled.length === 0 && table !== undefined) return `**${table}:** ${notMeasured}`;
    return formatTable([table ?? "", ...shown.map(([, { title }]) => title)], filled);
  });

  const failures = Object.entries(measured).flatMap(([row, { error }]) =>
    error === undefined ? [] : `**${rows[row]} failed:** \`${error.replaceAll("`", "'")}\``,
  );
  return [...tables, ...failures].join("\n\n");
}

/** Compares a rate with its baseline's, if the row has one. */
function multipleOf(
  { columns, baselines }: Workload,
  { rows }: WorkloadResult,
  row: string,
  id: string,
): Summary | undefined {
  const column = columns[id];
  return column?.unit === "/s" ? pairedMultiple(rows[row], rows[baselines?.[row] ?? ""], [id, column]) : undefined;
}
