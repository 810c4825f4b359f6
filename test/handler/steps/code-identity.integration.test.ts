/** Real releases of an app, whose files are all that tells a restart from a deploy. */

import { deepEqual } from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("code identity");
test.after(removeDirectories);

const kronUrl = JSON.stringify(import.meta.resolve("../../../lib/index.js"));
const firstRelease = {
  "names.mjs": 'export const prefix = "send";',
  "helper.mjs": `import { prefix } from "./names.mjs";
export const send = ({ step }, row, work) => step(\`\${prefix}-\${row}\`, work);`,
  "handler.mjs": `import { appendFileSync, readFileSync } from "node:fs";
import { send } from "./helper.mjs";
export default async (context) => {
  // A retry finds another row first.
  for (const row of context.attempt === 1 ? "abc" : "dabc") {
    if (readFileSync("sent", "utf8").includes(row)) continue;
    await send(context, row, () => {
      if (row === "c" && context.attempt === 1) throw new Error("503");
      appendFileSync("sent", row);
    });
  }
};`,
  "app.mjs": `import { writeFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { Kron } from ${kronUrl};
import handler from "./handler.mjs";
const [kind, action] = process.argv.slice(2);
const kron = new Kron({ dataDir: "data", logger: false, middleware: [(_, next) => next()] });
const retry = { base: "1h" };
if (kind === "module") kron.task("sweep", { retry, module: "./handler.mjs" });
else kron.task("sweep", { retry }, handler);
if (action === "replace") writeFileSync("names.mjs", 'export const prefix = "mail";');
await kron.start();
await kron.enqueue("sweep", null, { id: "job" });
if (action === "resume") await kron.jobs.promote("job");
let job;
const end = action === "resume" ? "completed" : "retrying";
while (!(job = await kron.jobs.get("job")).hold && job.state !== end) await delay(20);
console.log(job.hold?.step ?? job.state);
await kron.shutdown();`,
  sent: "",
};

/** Runs the job up to its failure, writes `changes`, and resolves to the step that it's then held at, or its state. */
async function resumeAfter(kind: string, changes: Record<string, string>, action = "begin"): Promise<string> {
  const cwd = freshDirectory();
  mkdirSync(cwd);
  const run = async (files: Record<string, string>, ...args: string[]): Promise<string> => {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
    return (await promisify(execFile)(process.execPath, ["app.mjs", kind, ...args], { cwd })).stdout.trim();
  };
  await run(firstRelease, action);
  return run(changes, "resume");
}

const renamed = { "names.mjs": 'export const prefix = "mail";' };

for (const kind of ["inline", "module"]) {
  test(`a sweep that runs ${kind} survives a restart, but is held by a rename in a helper's import`, async () => {
    const unchanged = { "helper.mjs": firstRelease["helper.mjs"] };
    deepEqual(await Promise.all([resumeAfter(kind, unchanged), resumeAfter(kind, renamed)]), ["completed", "mail-d"]);
  });
}

test("a file that was replaced under the old process isn't taken for its code", async () => {
  deepEqual(await resumeAfter("inline", {}, "replace"), "mail-d");
});

test.run();
