/**
 * Runs deterministic cluster simulations:
 *
 *   npm run sim -- [--seed N] [--seeds N] [--steps M] [--damage]
 *
 * `--seed` alone runs that seed twice and compares the traces. `--seeds` runs that many consecutive seeds, starting at
 * `--seed` or a random one. With `--damage`, nodes lose everything on disk except their vote.
 */

import { parseArgs } from "node:util";
import { type Report, simulate } from "./simulate.ts";

/** Stop after this many failures, which is plenty to debug. */
const maxFailures = 10;

const { values } = parseArgs({
  options: {
    seed: { type: "string" },
    seeds: { type: "string" },
    steps: { type: "string", default: "2000" },
    damage: { type: "boolean", default: false },
  },
});
const first = Number(values.seed ?? Math.floor(Math.random() * 2 ** 31));
const count = Number(values.seeds ?? 1);
const steps = Number(values.steps);
if (![first, count, steps].every((value) => Number.isSafeInteger(value) && value >= 0)) {
  throw new Error("Expected non-negative integers for --seed, --seeds, and --steps");
}

const startedMs = performance.now();
const totals = { steps: 0, acknowledged: 0, servedReads: 0, entries: 0 };
let failed = 0;
console.log(`seeds: ${count}, starting at ${first}, ${steps} steps each`);
for (let seed = first; seed < first + count && failed < maxFailures; seed++) {
  try {
    const run = (): Report => simulate(seed, steps, values.damage ? "damaging" : "usual");
    const report = run();
    if (values.seed !== undefined && count === 1) compare(report, run());
    totals.steps += report.steps;
    totals.acknowledged += report.acknowledged;
    totals.servedReads += report.servedReads;
    totals.entries += report.entries;
  } catch (error) {
    failed += 1;
    console.log(`\nseed ${seed}: ${error instanceof Error ? error.stack : String(error)}`);
  }
}
const seconds = (performance.now() - startedMs) / 1_000;
const { acknowledged, servedReads, entries } = totals;
console.log(
  `${totals.steps} steps, ${entries} entries, ${acknowledged} writes, ${servedReads} reads, ${seconds.toFixed(1)} s`,
);
// Guard against a vacuous pass: require an average of one acknowledged write per cluster, and at least one checked
// read.
const isEnough = acknowledged > 0 && servedReads > 0 && acknowledged >= count - failed;
if (failed > 0) console.log(`FAILED: ${failed} seeds`);
else console.log(isEnough ? "no violations found" : "FAILED: too few operations completed");
if (failed > 0 || !isEnough) process.exitCode = 1;

function compare(firstRun: Report, secondRun: Report): void {
  console.log(firstRun);
  if (firstRun.trace !== secondRun.trace)
    throw new Error(`The simulation isn't deterministic: the second run produced trace ${secondRun.trace}`);
}
