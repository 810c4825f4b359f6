/**
 * Compares this build's throughput with other builds. The builds are interleaved, so changes in machine speed affect them equally.
 *
 * Usage: `node dist/bench/compare.js [--seconds 20] [--load callbacks] <path to a built clone> …`. `--seconds` applies to each workload.
 *
 * A cold workload gets a new process for every sample. A warm one reuses its process and takes short samples, so it's much less noisy.
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import type { Samples } from "./support/build-load.ts";
import { formatNumber, median, printTable, quantile } from "./support/stats.ts";

const warmLoads = ["callbacks", "callbacks-1", "callbacks-4096", "flow"];
const coldLoads = ["jobs", "backlog", "one-shots", "triggers"];
const { values, positionals: others } = parseArgs({
  allowPositionals: true,
  options: {
    seconds: { type: "string", default: "20" },
    load: { type: "string", multiple: true, default: [...warmLoads, ...coldLoads] },
  },
});
const program = fileURLToPath(new URL("./support/build-load.js", import.meta.url));
const builds = [fileURLToPath(new URL("../..", import.meta.url)), ...others];

/** A process that runs one workload on one build. It blocks between samples. */
interface WorkloadProcess {
  sample(): Promise<Samples>;
  end(): Promise<unknown>;
}

async function start(build: string, load: string): Promise<WorkloadProcess> {
  const child = spawn(process.execPath, [program, build, load], { stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(child, "exit");
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const nextLine = async (): Promise<string> => {
    const { done, value } = await lines.next();
    if (done === true) throw new Error(`Workload "${load}" failed on ${build}`);
    return value;
  };
  await nextLine();
  return {
    async sample() {
      child.stdin.write("\n");
      return JSON.parse(await nextLine()) as Samples;
    },
    end() {
      child.stdin.end();
      return exited;
    },
  };
}

/** Returns results indexed by build, then by round. */
async function measure(load: string): Promise<Samples[][]> {
  const warmProcesses: WorkloadProcess[] = [];
  if (warmLoads.includes(load)) for (const build of builds) warmProcesses.push(await start(build, load));
  const results = builds.map((): Samples[] => []);
  const untilMs = performance.now() + Number(values.seconds) * 1_000;
  for (let round = 0; performance.now() < untilMs; round++) {
    // Rotate which build goes first.
    for (let turn = round; turn < round + builds.length; turn++) {
      const at = turn % builds.length;
      const workload = warmProcesses[at] ?? (await start(builds[at] ?? "", load));
      results[at]?.push(await workload.sample());
      if (warmProcesses.length === 0) await workload.end();
    }
  }
  for (const workload of warmProcesses) await workload.end();
  return results;
}

/** Formats the median and the interquartile range. */
function formatSpread(samples: readonly number[], digits = 0): string {
  const [low, middle, high] = [0.25, 0.5, 0.75].map((share) => formatNumber(quantile(samples, share), digits));
  return `${middle} (${low} to ${high})`;
}

for (const load of values.load) {
  const results = await measure(load);
  const [current = []] = results;
  const rows = Object.keys(current[0] ?? {}).flatMap((name) =>
    results.map((rounds, at) => {
      const rates = rounds.map((samples) => samples[name]?.perSecond ?? Number.NaN);
      const ratios = rates.map((rate, round) => (current[round]?.[name]?.perSecond ?? Number.NaN) / rate);
      const cpuUs = median(rounds.map((samples) => samples[name]?.cpuUs ?? Number.NaN));
      return [
        name,
        others[at - 1] ?? "this",
        formatSpread(rates),
        formatNumber(cpuUs, 1),
        at === 0 ? "" : formatSpread(ratios, 2),
      ];
    }),
  );
  printTable(
    `${load}: median and interquartile range of ${current.length} rounds`,
    ["metric", "build", "ops/s", "CPU µs/op", "speed, this ÷ that"],
    rows,
  );
}
