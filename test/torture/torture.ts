/**
 * Repeatedly kills Kron at random moments, and checks that everything it acknowledged survives:
 *
 *   npm run torture -- [--rounds N | --minutes N] [--seed N] [--jobs N] [--store | --attach] [--keep]
 *
 * The seed is printed first. It determines the requests, disk faults, and kills, but not the timing, so a failure may
 * take several tries to reproduce.
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { formatFailure, torture } from "./rounds.ts";
import { findCoverageGaps, formatStats } from "./stats.ts";

const progressMs = 10_000;

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "300" },
    minutes: { type: "string" },
    seed: { type: "string", default: String(Math.floor(Math.random() * 2 ** 30)) },
    jobs: { type: "string", default: "3" },
    store: { type: "boolean", default: false },
    attach: { type: "boolean", default: false },
    keep: { type: "boolean", default: false },
  },
});
const [rounds, seed, jobs] = [Number(values.rounds), Number(values.seed), Number(values.jobs)];
if (![rounds, jobs].every((count) => Number.isSafeInteger(count) && count > 0) || !Number.isSafeInteger(seed)) {
  throw new Error("Expected positive integers for --rounds and --jobs, and an integer for --seed");
}
const minutes = values.minutes === undefined ? undefined : Number(values.minutes);
if (minutes !== undefined && !(minutes > 0)) throw new Error("Expected a positive number for --minutes");

const length = minutes === undefined ? `${rounds} rounds` : `${minutes} minutes`;
const shared = values.store ? "store" : values.attach ? "directory" : undefined;
console.log(`seed ${seed}, ${length}, ${jobs} concurrent ${values.store ? "databases" : "directories"}`);
const root = mkdtempSync(join(tmpdir(), "kron-torture-"));
const startedMs = performance.now();
let lastProgressMs = startedMs;
const { stats, failures } = await torture({
  ...(minutes === undefined ? { rounds } : { rounds: Number.POSITIVE_INFINITY, durationMs: minutes * 60_000 }),
  seed,
  jobs,
  root,
  keepFiles: values.keep,
  shared,
  onProgress: (totals) => {
    if (performance.now() - lastProgressMs < progressMs) return;
    lastProgressMs = performance.now();
    console.log(`${seconds()} s: ${formatStats(totals)}`);
  },
});
for (const failure of failures) console.log(`\n${formatFailure(failure, shared)}`);
const coverageGaps = failures.length === 0 ? findCoverageGaps(stats, shared) : [];
if (coverageGaps.length > 0) console.log(`\nInsufficient coverage: ${coverageGaps.join(", ")}`);
const hasPassed = failures.length + coverageGaps.length === 0;
console.log(`\n${formatStats(stats)}, in ${seconds()} s: ${hasPassed ? "no problems found" : "FAILED"}`);
if (!hasPassed) process.exitCode = 1;
else if (values.keep) console.log(`kept in ${root}`);
else rmSync(root, { recursive: true, force: true });

function seconds(): number {
  return Math.round((performance.now() - startedMs) / 1_000);
}
