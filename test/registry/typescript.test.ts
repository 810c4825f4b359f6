/** Runs timers whose `module` is a `.ts` file, under tsx and under plain Node.js. */

import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("TypeScript modules", 600_000);

const directory = join(scratchDirectory(), "app");

const app = `
import { Kron } from "kron-scheduler";

const isolations = ["thread", "process"] as const;
const kron: Kron = new Kron({ dataDir: "data/" + process.pid });
for (const isolate of isolations) await kron.schedule(isolate, { after: 0, module: "./job.ts", isolate, retry: false });
let remaining: number = isolations.length;
kron.on("run", async ({ type, timerId, error }) => {
  if (type === "RUN_DEAD") console.log(error);
  if (type !== "RUN_SUCCEEDED") return;
  const [run] = await kron.timers.history(timerId);
  console.log(run?.result);
  remaining -= 1;
  if (remaining === 0) await kron.shutdown();
});
await kron.start();
`;
const job = `
import { word } from "./word.ts";

interface Run {
  readonly timerId: string;
}

export default ({ timerId }: Run): string => word + " " + timerId;
`;

test("tsx installs alongside Kron", () => {
  mkdirSync(directory);
  const files = { "app.ts": app, "job.ts": job, "word.ts": 'export const word: string = "done in a";\n' };
  for (const [name, code] of Object.entries(files)) writeFileSync(join(directory, name), code);
  writeFileSync(join(directory, "package.json"), '{ "name": "user", "version": "1.0.0", "type": "module" }\n');
  run("npm install --no-audit --no-fund tsx@4", repositoryPath(""));
});

for (const command of ["node --import tsx app.ts", "npx tsx app.ts", "node app.ts"]) {
  test(command, () => {
    const lines = run(command).trim().split("\n").sort();
    assert.equal(lines, ["done in a process", "done in a thread"]);
  });
}

function run(command: string, ...extraArgs: readonly string[]): string {
  const [program = "", ...args] = [...command.split(" "), ...extraArgs];
  return execFileSync(program, args, { cwd: directory, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
}

test.run();
