/**
 * Mutation testing for the Raft core. Applies each mutant in turn and prints which suite killed it:
 *
 *   npm run mutants -- [--only <part of a description>] [--simulation]
 *
 * `--simulation` runs only the simulator, to show how much it catches. Exits with 1 if a mutant survives.
 */

import { parseArgs } from "node:util";
import { mutants } from "./mutants.ts";
import { MutationRunner } from "./mutation-runner.ts";

const { values } = parseArgs({
  options: { only: { type: "string", default: "" }, simulation: { type: "boolean", default: false } },
});
const chosen = mutants.filter(({ description }) => description.includes(values.only));
const runner = new MutationRunner();
let survivors = 0;
try {
  if (runner.run(undefined) !== "survived") throw new Error("The tests fail or time out even without a mutant");
  for (const mutant of chosen) {
    const verdict = runner.run(mutant, values.simulation ? ["simulation"] : ["rules", "simulation"]);
    if (verdict === "survived") survivors += 1;
    console.log(`${verdict.padEnd(11)} ${mutant.description}`);
  }
} finally {
  runner.close();
}
console.log(`${chosen.length - survivors} of ${chosen.length} mutants killed`);
if (survivors > 0 || chosen.length === 0) process.exitCode = 1;
