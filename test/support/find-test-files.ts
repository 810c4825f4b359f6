/** Selects the test files for a run of `run.ts`. */

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";

/**
 * - `unit`: `npm test`. Fast, deterministic and offline, and needs nothing but Node.js.
 * - `integration`: needs many processes, PostgreSQL, tmux or Chromium. Also has the `test.slow` tests of unit files.
 * - `nightly`: integration tests that are too slow to run before every merge.
 * - `campaign`: long fault injection runs.
 * - `registry`: tests that install packages.
 */
export const tiers = ["unit", "integration", "nightly", "campaign", "registry"] as const;

export type Tier = (typeof tiers)[number];

export interface Shard {
  readonly index: number;
  readonly count: number;
}

/** This doesn't depend on the number of cores, so that a file has the same neighbors on every machine. */
const maxFilesPerProcess = 60;

export function tierOf(file: string): Tier {
  if (file.startsWith("registry/")) return "registry";
  if (file.endsWith(".campaign.test.js")) return "campaign";
  if (file.endsWith(".nightly.test.js")) return "nightly";
  return file.endsWith(".integration.test.js") ? "integration" : "unit";
}

export function isLongRunning(file: string): boolean {
  return tierOf(file) === "campaign" || tierOf(file) === "registry";
}

/**
 * Returns part `index` of `count`, counting from 1. Files are dealt out in order of their paths, which separates slow
 * neighbors.
 */
export function selectShard(files: readonly string[], { index, count }: Shard): string[] {
  const sorted = files.toSorted();
  return files.filter((file) => sorted.indexOf(file) % count === index - 1);
}

/**
 * Returns the compiled test files under `root` that are in one of `selectedTiers` and match one of `patterns` (if any
 * are given). The largest come first, so that a run doesn't end with one slow file. `unmatched` lists the patterns that
 * match nothing.
 */
export function findTestFiles(
  root: string,
  patterns: readonly string[],
  selectedTiers: readonly Tier[],
): { readonly files: readonly string[]; readonly unmatched: readonly string[] } {
  const built = readdirSync(root, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".test.js"));
  if (built.length === 0) throw new Error(`No test files under ${root}; run \`npm run build\` first`);

  const hasSlowTests = (name: string): boolean =>
    tierOf(name) === "unit" && /\btest\.slow\b/.test(readFileSync(join(root, name), "utf8"));
  const candidates = built.filter(
    (name) => selectedTiers.includes(tierOf(name)) || (selectedTiers.includes("integration") && hasSlowTests(name)),
  );

  const files = candidates
    .filter((name) => patterns.length === 0 || patterns.some((pattern) => name.includes(pattern)))
    .map((name) => ({ name, rank: tiers.indexOf(tierOf(name)), size: readWithHelpers(join(root, name)).length }))
    .sort((a, b) => b.rank - a.rank || b.size - a.size)
    .map(({ name }) => name);
  return { files, unmatched: patterns.filter((pattern) => !candidates.some((name) => name.includes(pattern))) };
}

/**
 * Returns the files for each process. `demanding` processes need a core each. When only the unit tier runs, neighboring
 * files share a process, because loading Kron takes longer than most of their tests.
 */
export function assignProcesses(
  root: string,
  files: readonly string[],
  selectedTiers: readonly Tier[],
): { readonly demanding: string[][]; readonly others: string[][] } {
  const isUnitRun = selectedTiers.every((tier) => tier === "unit");
  const demanding: string[][] = [];
  const isolated: string[][] = [];
  const shareable: string[] = [];
  for (const file of files) {
    if (needsOwnCore(root, file)) demanding.push([file]);
    else if (isUnitRun && !needsOwnProcess(root, file)) shareable.push(file);
    else isolated.push([file]);
  }

  const shared: string[][] = [];
  shareable.sort();
  while (shareable.length > 0) shared.push(shareable.splice(0, maxFilesPerProcess));

  return { demanding, others: [...shared, ...isolated] };
}

/** Whether a file could leave something to the next one in its process: a changed global, or a child process. */
function needsOwnProcess(root: string, file: string): boolean {
  const signs =
    /process\.env\S* =\s|assign\(process\.env|process\.chdir|globalThis|syncBuiltinESMExports|setFlagsFromString|\b(spawn|fork)\(/;
  return signs.test(readFileSync(join(root, file), "utf8"));
}

/**
 * Whether a file needs a core to itself. Once a process is killed or suspended, the others race Kron's own leases and
 * grace periods, which, unlike the tests' deadlines, don't stretch on a busy machine.
 */
function needsOwnCore(root: string, file: string): boolean {
  return isLongRunning(file) || /SIGKILL|SIGSTOP|\.kill\(\)/.test(readWithHelpers(join(root, file)));
}

/** Returns a file's code, along with that of the helpers it imports from its own directory. */
function readWithHelpers(path: string): string {
  const code = readFileSync(path, "utf8");
  const helpers = Array.from(code.matchAll(/ from "(\.\/[^"]+)"/g), ([, name = ""]) => join(dirname(path), name));
  return [code, ...helpers.filter(existsSync).map((helper) => readFileSync(helper, "utf8"))].join("");
}
