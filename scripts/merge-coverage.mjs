// Merges the thousands of V8 coverage files from a test run into one. c8 is several times slower at this, because it
// merges them one by one, and most of their content is Node.js internals and source maps.

import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { mergeProcessCovs } from "@bcoe/v8-coverage";

/** How many files to hold in memory at once. */
const batchSize = 100;

/**
 * Replaces the coverage files in `directory` with one merged file, keeping only scripts whose URL starts with one of
 * `prefixes`.
 */
export function mergeCoverage(directory, prefixes) {
  const names = readdirSync(directory);
  let merged = { result: [] };
  for (let start = 0; start < names.length; start += batchSize) {
    const batch = names.slice(start, start + batchSize).map((name) => readCoverage(join(directory, name), prefixes));
    merged = mergeProcessCovs([merged, ...batch]);
  }
  for (const name of names) rmSync(join(directory, name));
  writeFileSync(join(directory, "coverage-sum.json"), JSON.stringify(merged));
}

function readCoverage(path, prefixes) {
  try {
    const { result } = JSON.parse(readFileSync(path, "utf8"));
    return { result: result.filter(({ url }) => prefixes.some((prefix) => url.startsWith(prefix))) };
  } catch (error) {
    // A process that's killed while writing leaves a truncated file.
    if (error instanceof SyntaxError) return { result: [] };
    throw error;
  }
}
