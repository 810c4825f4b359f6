/** Percentiles and table output for the benchmarks. */

/** Returns the quantile for `fraction`, which is between 0 and 1, or NaN if there are no values. */
export function quantile(values: readonly number[], fraction: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * fraction))] ?? Number.NaN;
}

export function median(values: readonly number[]): number {
  return quantile(values, 0.5);
}

/** Formats a number with thousands separators and at most `digits` decimal places. */
export function formatNumber(value: number, digits = 0): string {
  return value.toLocaleString("en-US", { maximumFractionDigits: digits });
}

/** Prints a Markdown table that can be pasted into RESULTS.md. */
export function printTable(heading: string, columns: readonly string[], rows: readonly (readonly string[])[]): void {
  console.log(`\n### ${heading}\n`);
  console.log(`| ${columns.join(" | ")} |`);
  console.log(`|${columns.map(() => "---").join("|")}|`);
  for (const row of rows) console.log(`| ${row.join(" | ")} |`);
}
