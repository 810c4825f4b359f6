/**
 * The test runner. Files run in child processes, with deadlines, and nothing can pass silently.
 *
 *     node dist/test/run.js [--tier NAME …] [--grep TEXT] [--all] [--no-skips] [--jobs N] [--root DIR]
 *                           [--shard 1/N] [--idle-timeout-ms N] [pattern …]
 *
 * Runs the unit tier by default (see `find-test-files.ts`). A pattern matches part of a file's path under the root,
 * `dist/test`, in any tier. `--all` runs every tier, with full campaigns and a fresh seed. `--no-skips` fails the run
 * if any test is skipped. `--grep` only runs the tests whose `suite: title` contains the text, and `--shard`
 * only runs one part of the files.
 *
 * A file passes if its process exits with 0 on its own, leaves no child holding its output open, and reports that every
 * registered test finished and passed. A pattern that matches nothing is a failure. The exit code is 0 only if at least
 * one test passed and nothing failed. The last line is always `N passed, N failed, N skipped`.
 */

import { availableParallelism } from "node:os";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import {
  assignProcesses,
  findTestFiles,
  type Shard,
  selectShard,
  type Tier,
  tiers,
} from "./support/find-test-files.ts";
import { type FileResult, killTestProcesses, listCurrentTests, runTestFiles } from "./support/run-test-files.ts";
import { freshSeed } from "./support/seeded.ts";

/**
 * How long a file may go without reporting. A test's own deadline fires first, because `suite.ts` can say more about
 * what hung.
 */
const defaultIdleTimeoutMs = 60_000;
const maxOutputTailChars = 64 * 1024;
/** Four per core, up to eight, because most files spend their time waiting on child processes and real time. */
const defaultJobs = Math.min(8, 4 * availableParallelism());

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
  process.once(signal, () => {
    printCurrentTests(0);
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
      tier: { type: "string", multiple: true },
      grep: { type: "string" },
      shard: { type: "string", default: "1/1" },
      "no-skips": { type: "boolean", default: false },
      jobs: { type: "string", default: String(defaultJobs) },
      root: { type: "string", default: dirname(fileURLToPath(import.meta.url)) },
      "idle-timeout-ms": { type: "string", default: String(defaultIdleTimeoutMs) },
    },
  });
  const jobs = parsePositiveInteger("--jobs", values.jobs);
  const idleTimeoutMs = parsePositiveInteger("--idle-timeout-ms", values["idle-timeout-ms"]);
  const selectedTiers =
    values.tier?.map(parseTier) ?? (values.all || positionals.length > 0 ? tiers : ["unit" as const]);
  const shard = parseShard(values.shard);
  const root = resolve(values.root);
  const { files, unmatched } = findTestFiles(root, positionals, selectedTiers);
  // In any other zone, Kron warns about cron expressions that have no time zone.
  process.env.TZ = "UTC";
  if (values.all) {
    process.env.TEST_FULL = "1";
    process.env.KRON_BASE_SEED ??= String(freshSeed());
    console.log(`KRON_BASE_SEED=${process.env.KRON_BASE_SEED}`);
  }

  const results: FileResult[] = [];
  const onResult = (result: FileResult): void => {
    results.push(result);
    if (hasTests(result) || result.problems.length > 0) print(result);
  };
  const work = async (queue: string[][]): Promise<void> => {
    for (let group = queue.shift(); group !== undefined; group = queue.shift()) {
      await runTestFiles(group, { root, selectedTiers, title: values.grep, stallTimeoutMs: idleTimeoutMs, onResult });
    }
  };

  // A campaign's deadline can be half an hour away, so don't wait for that to say where it is.
  setInterval(() => printCurrentTests(idleTimeoutMs), idleTimeoutMs).unref();

  const { demanding, others } = assignProcesses(root, selectShard(files, shard), selectedTiers);
  await Promise.all(Array.from({ length: Math.min(jobs, availableParallelism()) }, () => work(demanding)));
  await Promise.all(Array.from({ length: jobs }, () => work(others)));

  if (values.grep !== undefined && !results.some(hasTests)) console.log(`FAIL No test's title contains ${values.grep}`);
  return summarize(results, unmatched, !values["no-skips"]);
}

function parseTier(name: string): Tier {
  const tier = tiers.find((known) => known === name);
  if (tier === undefined) throw new Error(`--tier must be one of ${tiers.join(", ")}, got ${name}`);
  return tier;
}

function parseShard(text: string): Shard {
  const [, index = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.map(Number) ?? [];
  if (index < 1 || index > count) throw new Error(`--shard must be a part such as 2/3, got ${text}`);
  return { index, count };
}

function parsePositiveInteger(option: string, text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1) throw new Error(`${option} must be a positive integer, got ${text}`);
  return value;
}

function hasTests({ report }: FileResult): boolean {
  return report !== undefined && report.registered + report.skips.length > 0;
}

function printCurrentTests(minElapsedMs: number): void {
  for (const { file, name, startedMs } of listCurrentTests()) {
    const elapsedMs = performance.now() - startedMs;
    if (elapsedMs < minElapsedMs) continue;

    console.log(`…    ${file.replace(/\.js$/, "")} has spent ${Math.round(elapsedMs / 1000)} s in ${name}`);
  }
}

function print({ file, report, problems, output, seconds }: FileResult): void {
  const verdict = problems.length === 0 ? "ok  " : "FAIL";
  const counts = report === undefined ? "no report" : `${report.passed} of ${report.registered} tests`;
  console.log(`${verdict} ${file.replace(/\.js$/, "")} (${counts}, ${seconds.toFixed(1)} s)`);
  for (const skip of report?.skips ?? []) console.log(skip);
  if (problems.length > 0) console.log(`${output.slice(-maxOutputTailChars)}\n  ${problems.join("\n  ")}\n`);
}

function summarize(results: readonly FileResult[], unmatched: readonly string[], allowsSkips: boolean): number {
  let passed = 0;
  let failed = unmatched.length;
  let skipped = 0;
  for (const { report, problems } of results) {
    passed += report?.passed ?? 0;
    skipped += report?.skips.length ?? 0;
    if (problems.length > 0) failed += Math.max(1, report?.failed ?? 0);
  }
  // Rerun with `--all`, because a sampled campaign may skip the failing case.
  const rerunCommand =
    process.env.KRON_BASE_SEED === undefined
      ? "npm test --"
      : `KRON_BASE_SEED=${process.env.KRON_BASE_SEED} npm test -- --all`;
  for (const { file, problems, output } of results) {
    if (problems.length === 0) continue;
    console.log(`FAIL ${file}: ${firstLine(problems)}\n     rerun: ${rerunCommand} ${file.replace(/\.js$/, "")}`);
    // Repeated here because CI systems often keep only the end of a long log.
    console.log(/^ +FAIL .*(\n.*){0,8}/m.exec(output)?.[0].slice(0, 1_500) ?? output.slice(-500));
  }
  for (const pattern of unmatched) console.log(`FAIL No test file matches ${pattern}`);
  const hasForbiddenSkips = skipped > 0 && !allowsSkips;
  if (hasForbiddenSkips) console.log("FAIL Tests were skipped, and --no-skips is set");
  console.log(`${passed} passed, ${failed} failed, ${skipped} skipped`);
  return failed === 0 && passed > 0 && !hasForbiddenSkips ? 0 : 1;
}

function firstLine(problems: readonly string[]): string {
  return problems.map((problem) => problem.split("\n", 1)[0]).join("; ");
}
