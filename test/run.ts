/**
 * The test runner: one process and one deadline per test file, and no way to pass in silence.
 *
 *     node dist/test/run.js [--all] [--jobs N] [--root DIR] [--silence-ms N] [pattern …]
 *
 * A pattern is a part of a file's path below the root, which is `dist/test`. `*.slow.test.ts` run when a pattern names
 * them, and with `--all`. A file passes when its process exits 0 by itself, leaves no child behind that holds its
 * output, and reports that every test it registered finished and passed. A pattern that matches nothing counts
 * as a failure. The exit code is 0 only if at least one test passed and nothing failed; the last line is always
 * `N passed, N failed, N skipped`.
 */

import { availableParallelism } from "node:os";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { findTestFiles } from "./support/find-test-files.ts";
import { type FileResult, killTestProcesses, runTestFile } from "./support/run-test-file.ts";

/** For a test, this comes after its own deadline, as `suite.ts` says better what hangs. */
const usualSilenceMs = 60_000;
const outputTailCharsMax = 64 * 1024;
/** Six for each processor, as most files mostly wait: for processes that start, and for real time to pass. */
const usualJobs = Math.min(12, 6 * availableParallelism());

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
  process.once(signal, () => {
    killTestProcesses();
    process.exit(1);
  });
}

try {
  process.exitCode = await main();
} catch (error) {
  killTestProcesses();
  console.log(error instanceof Error ? error.message : error);
  console.log("0 passed, 1 failed, 0 skipped");
  process.exitCode = 1;
}

async function main(): Promise<number> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      all: { type: "boolean", default: false },
      jobs: { type: "string", default: String(usualJobs) },
      root: { type: "string", default: dirname(fileURLToPath(import.meta.url)) },
      "silence-ms": { type: "string", default: String(usualSilenceMs) },
    },
  });
  const jobs = wholeNumber("--jobs", values.jobs);
  const silenceMs = wholeNumber("--silence-ms", values["silence-ms"]);
  const { files, unmatched } = findTestFiles(values.root, positionals, values.all);
  // In another zone Kron warns of cron expressions without a zone.
  process.env.TZ = "UTC";
  if (values.all) process.env.TEST_WHOLE = "1";
  const results: FileResult[] = [];
  const queue = [...files];
  const work = async (): Promise<void> => {
    for (let file = queue.shift(); file !== undefined; file = queue.shift()) {
      const result = await runTestFile(values.root, file, silenceMs);
      results.push(result);
      print(result);
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  return summarize(results, unmatched);
}

function wholeNumber(option: string, text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1)
    throw new Error(`${option} must be a whole number from 1, not ${text}`);
  return value;
}

function print({ file, report, troubles, output, seconds }: FileResult): void {
  const verdict = troubles.length === 0 ? "ok  " : "FAIL";
  const counts = report === undefined ? "no report" : `${report.passed} of ${report.registered} tests`;
  console.log(`${verdict} ${file.replace(/\.js$/, "")} (${counts}, ${seconds.toFixed(1)} s)`);
  if (report !== undefined && report.skipped > 0) console.log(output.match(/^skipped: .*$/gm)?.join("\n") ?? "");
  if (troubles.length > 0) console.log(`${output.slice(-outputTailCharsMax)}\n  ${troubles.join("\n  ")}\n`);
}

function summarize(results: readonly FileResult[], unmatched: readonly string[]): number {
  let passed = 0;
  let failed = unmatched.length;
  let skipped = 0;
  for (const { report, troubles } of results) {
    passed += report?.passed ?? 0;
    skipped += report?.skipped ?? 0;
    if (troubles.length > 0) failed += Math.max(1, report?.failed ?? 0);
  }
  // A sample of a campaign may lack the case that has failed.
  const again = process.env.TEST_WHOLE === undefined ? "npm test --" : "npm test -- --all";
  for (const { file, troubles } of results)
    if (troubles.length > 0)
      console.log(`FAIL ${file}: ${firstLine(troubles)}\n     again, alone: ${again} ${file.replace(/\.js$/, "")}`);
  for (const pattern of unmatched) console.log(`FAIL No test file matches ${pattern}`);
  console.log(`${passed} passed, ${failed} failed, ${skipped} skipped`);
  return failed === 0 && passed > 0 ? 0 : 1;
}

function firstLine(troubles: readonly string[]): string {
  return troubles.map((trouble) => trouble.split("\n", 1)[0]).join("; ");
}
