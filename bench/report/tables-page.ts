/** bench/TABLES.md: what each workload does, and all of its numbers. */

import { formatTable } from "../stats.ts";
import type { Workload } from "../workload.ts";
import { formatSummary, formatValue, generatedNotice, notMeasured, type Results, summarize } from "./results.ts";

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
    const multiple = multipleOf(workload, results, row, column);
    return multiple === undefined ? cell : `${cell}, **${formatValue(multiple)}×**`;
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

/** Returns a rate's median over its baseline's, if the row has one. */
function multipleOf(workload: Workload, results: Results, row: string, column: string): number | undefined {
  const medianOf = (id = "") => summarize(results, workload.name, id, column)?.median;
  const [own, baseline] = [medianOf(row), medianOf(workload.baselines?.[row])];
  return workload.columns[column]?.unit === "/s" && own && baseline ? own / baseline : undefined;
}
