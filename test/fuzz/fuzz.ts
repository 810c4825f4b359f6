/**
 * Runs a fuzzer: `npm run fuzz -- <target> [--seconds N] [--seed N] [--round N]`, by default for 10 seconds with a
 * random seed. Each round's seed is derived from the campaign's, and a failure prints the command to reproduce it.
 */

import { parseArgs } from "node:util";
import { freshSeed, Seeded } from "../support/seeded.ts";
import { startSandbox } from "./sandbox.ts";

/** Runs one round and resolves with a label for its outcome. Rejects if it finds a bug. */
type Round = (random: Seeded) => Promise<string>;

/** A campaign fails if its rounds produce fewer than `minLabels` distinct labels, since it didn't exercise enough. */
const targets: Readonly<Record<string, { readonly load: () => Promise<Round>; readonly minLabels: number }>> = {
  http: {
    async load() {
      const fuzzer = await (await import("./http-fuzz.ts")).HttpFuzzer.start();
      return (random) => fuzzer.round(random);
    },
    minLabels: 10,
  },
  ipc: { load: async () => (await import("./ipc-fuzz.ts")).fuzzRound, minLabels: 4 },
  reads: { load: async () => startSandbox("reads").round, minLabels: 30 },
  "value-reader": { load: async () => (await import("./value-reader-fuzz.ts")).fuzzRound, minLabels: 10 },
  values: { load: async () => startSandbox("values").round, minLabels: 3 },
};

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { seconds: { type: "string", default: "10" }, seed: { type: "string" }, round: { type: "string" } },
});
const [name = ""] = positionals;
const target = Object.hasOwn(targets, name) ? targets[name] : undefined;
if (target === undefined) {
  console.error(`Usage: npm run fuzz -- <${Object.keys(targets).join("|")}> [--seconds N] [--seed N] [--round N]`);
  process.exit(2);
}
const runRound = await target.load();
const seed = values.seed === undefined ? freshSeed() : Number(values.seed);
const endMs = performance.now() + Number(values.seconds) * 1_000;
console.log(`seed ${seed}`);

const labels = new Map<string, number>();
let round = values.round === undefined ? 0 : Number(values.round);
try {
  for (; performance.now() < endMs; round += 1) {
    const label = await runRound(new Seeded(seed + round));
    labels.set(label, (labels.get(label) ?? 0) + 1);
    if (values.round !== undefined) break;
  }
  for (const [label, count] of [...labels].sort()) console.log(`${String(count).padStart(9)}  ${label}`);
  const rounds = [...labels.values()].reduce((sum, count) => sum + count, 0);
  const isEnough = values.round === undefined ? labels.size >= target.minLabels : rounds > 0;
  console.log(`${rounds} rounds, ${isEnough ? "no bugs found" : "FAILED: too few distinct outcomes"}`);
  if (!isEnough) process.exitCode = 1;
} catch (error) {
  console.log(`Round ${round} failed. Reproduce it with: npm run fuzz -- ${name} --seed ${seed} --round ${round}`);
  console.log(error instanceof Error ? error.stack : error);
  process.exitCode = 1;
}
// Targets may keep a server or a child process for the whole campaign. They clean up in an `exit` listener.
process.exit();
