/**
 * Compares this build with others: runs and jobs a second, each in a new process, the builds in turn. So a change of the machine's speed
 * affects all of them. `node dist/bench/compare.js [--rounds 5] [--load callbacks] <directory of a built clone> …`
 */

import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import type { Figures } from "./support/build-load.ts";
import { median, printTable, show } from "./support/figures.ts";

const { values, positionals: others } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: "string", default: "5" },
    load: { type: "string", multiple: true, default: ["callbacks", "jobs", "one-shots"] },
  },
});
const program = fileURLToPath(new URL("./support/build-load.js", import.meta.url));
const builds = [fileURLToPath(new URL("../..", import.meta.url)), ...others];

const rows: string[][] = [];
for (const load of values.load) {
  const results = builds.map((): Figures[] => []);
  for (let round = 0; round < Number(values.rounds); round++) {
    // Each round begins with another build.
    for (let turn = round; turn < round + builds.length; turn++) {
      const index = turn % builds.length;
      const printed = execFileSync(process.execPath, [program, builds[index] ?? "", load], { encoding: "utf8" });
      results[index]?.push(JSON.parse(printed) as Figures);
    }
  }
  const [own = []] = results;
  for (const name of Object.keys(own[0] ?? {})) {
    const ratesOf = (figures: Figures[]): number[] => figures.map((one) => one[name]?.perSecond ?? Number.NaN);
    const ownRate = median(ratesOf(own));
    for (const [index, figures] of results.entries()) {
      const rates = ratesOf(figures);
      rows.push([
        name,
        others[index - 1] ?? "this",
        show(median(rates)),
        `${show(Math.min(...rates))} to ${show(Math.max(...rates))}`,
        show(median(figures.map((one) => one[name]?.processorUs ?? Number.NaN)), 1),
        index === 0 ? "" : show(ownRate / median(rates), 2),
      ]);
    }
  }
}
printTable(
  `Builds in turn, medians of ${values.rounds} rounds`,
  ["load", "build", "a second", "range", "processor µs each", "speed of this ÷ that"],
  rows,
);
