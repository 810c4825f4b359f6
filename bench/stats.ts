/** Percentiles and table formatting for the benchmarks. */

/** Returns the quantile for `fraction`, which is between 0 and 1, or NaN if there are no values. */
export function quantile(values: readonly number[], fraction: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  const position = (sorted.length - 1) * fraction;
  const [below = Number.NaN, above = Number.NaN] = [sorted[Math.floor(position)], sorted[Math.ceil(position)]];
  return below + (above - below) * (position % 1);
}

export function median(values: readonly number[]): number {
  return quantile(values, 0.5);
}

/** Formats a number with thousands separators and at most `digits` decimal places. */
export function formatNumber(value: number, digits = 0): string {
  return value.toLocaleString("en-US", { maximumFractionDigits: digits });
}

/** Formats a Markdown table. The first `textColumns` columns are left-aligned, and the rest are right-aligned. */
export function formatTable(columns: readonly string[], rows: readonly (readonly string[])[], textColumns = 1): string {
  const widths = columns.map((title, i) => Math.max(3, title.length, ...rows.map((row) => row[i]?.length ?? 0)));
  const rule = widths.map((width, i) => "-".repeat(width - 1) + (i < textColumns ? "-" : ":"));
  const pad = (cell: string, i: number): string => cell[i < textColumns ? "padEnd" : "padStart"](widths[i] ?? 0);
  return [columns, rule, ...rows].map((row) => `| ${row.map(pad).join(" | ")} |`).join("\n");
}

export function printTable(heading: string, columns: readonly string[], rows: readonly (readonly string[])[]): void {
  console.log(`\n### ${heading}\n\n${formatTable(columns, rows)}`);
}
