/**
 * Mutation testing. Applies each mutant in turn, and exits with 1 unless the test that it names fails:
 *
 *     npm run mutants -- [pattern …]
 *
 * A pattern matches part of a mutant's description, its file, or its test's file.
 */

import { parseArgs } from "node:util";
import { killTestProcesses } from "../support/run-test-files.ts";
import { mutants } from "./mutants.ts";
import { MutationRunner } from "./mutation-runner.ts";

const { positionals: patterns } = parseArgs({ allowPositionals: true });
const isMatch = (text: string): boolean => patterns.length === 0 || patterns.some((pattern) => text.includes(pattern));
const chosen = mutants.filter(({ bug, file, killedBy: [testFile] }) => [bug, file, testFile].some(isMatch));

process.env.TZ = "UTC";
// The bundle isn't mutated, so the tests have to load the unbundled build.
process.env.TEST_KRON_PROGRAM = "dist/bin/kron.js";

const runner = new MutationRunner();
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.once(signal, () => process.exit(1));
process.once("exit", () => {
  killTestProcesses();
  runner.close();
});

let killedCount = 0;
for (const mutant of chosen) {
  const { kind, result } = await runner.run(mutant);
  if (kind === "killed") killedCount += 1;

  console.log(`${kind.padEnd(8)} ${mutant.bug} (${mutant.killedBy[0]}, ${result.seconds.toFixed(1)} s)`);
  if (kind === "broken") console.log(`${result.output}\n  ${result.problems.join("\n  ") || "The test didn't run"}\n`);
}

console.log(`${killedCount} of ${chosen.length} mutants killed`);
if (killedCount < chosen.length || chosen.length === 0) process.exitCode = 1;
