/**
 * Compares this build with others: runs and jobs a second. The builds take turns, so a change of the machine's speed affects all of them.
 * `node dist/bench/compare.js [--seconds 20] [--load callbacks] <directory of a built clone> …`; the time is for each load.
 *
 * A cold load gets a new process in each turn. A warm load keeps its process, and its turns are short, so its figures vary much less.
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import type { Figures } from "./support/build-load.ts";
import { median, printTable, quantile, show } from "./support/figures.ts";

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

/** A process with one load on one build. It stands still between its turns. */
interface Loaded {
  takeTurn(): Promise<Figures>;
  end(): Promise<unknown>;
}

async function start(build: string, load: string): Promise<Loaded> {
  const child = spawn(process.execPath, [program, build, load], { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(child, "exit");
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const nextLine = async (): Promise<string> => {
    const { done, value } = await lines.next();
    if (done === true) throw new Error(`The load "${load}" has failed on ${build}`);
    return value;
  };
  await nextLine();
  return {
    async takeTurn() {
      child.stdin.write("\n");
      return JSON.parse(await nextLine()) as Figures;
    },
    end() {
      child.stdin.end();
      return ended;
    },
  };
}

/** The figures of each build, by round. */
async function measure(load: string): Promise<Figures[][]> {
  const kept: Loaded[] = [];
  if (warmLoads.includes(load)) for (const build of builds) kept.push(await start(build, load));
  const results = builds.map((): Figures[] => []);
  const untilMs = performance.now() + Number(values.seconds) * 1_000;
  for (let round = 0; performance.now() < untilMs; round++) {
    // Each round begins with another build.
    for (let turn = round; turn < round + builds.length; turn++) {
      const at = turn % builds.length;
      const loaded = kept[at] ?? (await start(builds[at] ?? "", load));
      results[at]?.push(await loaded.takeTurn());
      if (kept.length === 0) await loaded.end();
    }
  }
  for (const loaded of kept) await loaded.end();
  return results;
}

/** The median, and the range of the middle half. */
function spread(figures: readonly number[], digits = 0): string {
  const [low, middle, high] = [0.25, 0.5, 0.75].map((share) => show(quantile(figures, share), digits));
  return `${middle} (${low} to ${high})`;
}

for (const load of values.load) {
  const results = await measure(load);
  const [own = []] = results;
  const rows = Object.keys(own[0] ?? {}).flatMap((name) =>
    results.map((rounds, at) => {
      const rates = rounds.map((figures) => figures[name]?.perSecond ?? Number.NaN);
      const ratios = rates.map((rate, round) => (own[round]?.[name]?.perSecond ?? Number.NaN) / rate);
      const processorUs = median(rounds.map((figures) => figures[name]?.processorUs ?? Number.NaN));
      return [name, others[at - 1] ?? "this", spread(rates), show(processorUs, 1), at === 0 ? "" : spread(ratios, 2)];
    }),
  );
  printTable(
    `${load}: medians of ${own.length} rounds, and the middle half`,
    ["measured", "build", "a second", "processor µs each", "speed of this ÷ that"],
    rows,
  );
}
