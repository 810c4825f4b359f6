/**
 * Compares a small app's startup time and memory use between this build and others. Each start is a new process, and the builds are
 * interleaved.
 *
 * Usage: `node dist/bench/start.js [--rounds 31] <path to a built clone> …`
 */

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { formatNumber, median, printTable } from "./support/stats.ts";

/** An app with 20 timers, half of them cron. Its startup time is measured from process start. */
const application = `
  const { Kron } = await import(process.argv[1]);
  const kron = new Kron({ dataDir: process.argv[2] });
  for (let i = 1; i <= 10; i++) {
    kron.schedule("every-" + i, { every: i + "h" }, () => {});
    kron.schedule("cron-" + i, { cron: i + " 3 1 1 *" }, () => {});
  }
  await kron.start();
  const startMs = performance.now();
  await new Promise((done) => setTimeout(done, 100));
  console.log(JSON.stringify([startMs, process.memoryUsage().rss / 2 ** 20]));
  await kron.shutdown();
`;

type Start = readonly [startMs: number, memoryMb: number];

/** Loading extra certificates is slow enough to mask a difference between builds. */
const env = { ...process.env, NODE_EXTRA_CA_CERTS: undefined };

function start(build: string, dataDir: string): Start {
  const library = pathToFileURL(resolve(build, "dist/lib/index.js")).href;
  const args = ["--input-type=module", "-e", application, library, dataDir];
  return JSON.parse(execFileSync(process.execPath, args, { encoding: "utf8", env, stdio: "pipe" })) as Start;
}

const { values, positionals: others } = parseArgs({
  allowPositionals: true,
  options: { rounds: { type: "string", default: "31" } },
});
const builds = [fileURLToPath(new URL("../..", import.meta.url)), ...others];
const results = builds.map(() => ({ first: [] as Start[], later: [] as Start[] }));
for (let round = 0; round < Number(values.rounds); round++) {
  // Rotate which build goes first.
  for (let turn = round; turn < round + builds.length; turn++) {
    const index = turn % builds.length;
    const directory = mkdtempSync(join(tmpdir(), "kron-bench-"));
    for (const kind of ["first", "later"] as const)
      results[index]?.[kind].push(start(builds[index] ?? "", join(directory, "data")));
    rmSync(directory, { recursive: true });
  }
}

const rows = (["first", "later"] as const).flatMap((kind) =>
  results.map(({ [kind]: starts }, index) => {
    const cells = ([0, 1] as const).flatMap((metric) => {
      const ratios = starts.map(
        (sample, round) => (results[0]?.[kind][round]?.[metric] ?? Number.NaN) / sample[metric],
      );
      return [
        formatNumber(median(starts.map((sample) => sample[metric])), 1),
        index === 0 ? "" : formatNumber(median(ratios), 3),
      ];
    });
    return [kind, others[index - 1] ?? "this", ...cells];
  }),
);
printTable(
  `Startup, medians of ${values.rounds} rounds`,
  ["start", "build", "ms", "this ÷ that", "memory MB", "this ÷ that"],
  rows,
);
