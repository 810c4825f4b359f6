/** Real releases of an app, whose files are all that tells a restart from a deploy. */

import { deepEqual } from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { buildSync } from "esbuild";
import { freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("code identity");
test.after(removeDirectories);

const kronPath = fileURLToPath(import.meta.resolve("../../../lib/index.js"));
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
import { Kron } from ${JSON.stringify(kronPath)};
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

type Files = Record<string, string>;

interface Setup {
  readonly kind?: string;
  /** These replace or add to the first release's. */
  readonly files?: Files;
  /** What to leave out of a bundle, if there's to be one. */
  readonly external?: string[];
  readonly action?: string;
}

/** Runs the job up to its failure, writes `changes`, and resolves to the step that it's then held at, or its state. */
async function resumeAfter(changes: Files, setup: Setup): Promise<string> {
  const { kind = "inline", files, external, action = "begin" } = setup;
  const cwd = freshDirectory();
  mkdirSync(join(cwd, "node_modules"), { recursive: true });
  symlinkSync(join(cwd, "shared"), join(cwd, "node_modules/shared"));

  const run = async (written: Files, ...args: string[]): Promise<string> => {
    for (const [name, text] of Object.entries(written)) {
      mkdirSync(dirname(join(cwd, name)), { recursive: true });
      writeFileSync(join(cwd, name), text);
    }
    if (external !== undefined) bundle(cwd, external);

    const entry = external === undefined ? "app.mjs" : "bundle.mjs";
    return (await promisify(execFile)(process.execPath, [entry, kind, ...args], { cwd })).stdout.trim();
  };
  await run({ ...firstRelease, ...files }, action);
  return run(changes, "resume");
}

function bundle(cwd: string, external: string[]): void {
  buildSync({
    absWorkingDir: cwd,
    entryPoints: ["app.mjs"],
    outfile: "bundle.mjs",
    bundle: true,
    minify: true,
    platform: "node",
    format: "esm",
    external,
  });
}

const renamed = { "names.mjs": 'export const prefix = "mail";' };

const helperFrom = (specifier: string): Files => ({
  "helper.mjs": firstRelease["helper.mjs"].replace("./names.mjs", specifier),
});
const names = firstRelease["names.mjs"];

for (const [description, setup, changes = renamed] of [
  ["inline", {}],
  ["in a module", { kind: "module" }],
  ["in a bundle", { external: [kronPath] }],
  [
    "from TypeScript",
    { files: { ...helperFrom("./names.mts"), "names.mts": `import type { A } from "gone";\n${names}` } },
    { "names.mts": renamed["names.mjs"] },
  ],
  [
    "with a workspace package that has no require condition",
    {
      files: {
        ...helperFrom("shared"),
        "shared/package.json": JSON.stringify({ exports: { import: "./names.mjs" } }),
        "shared/names.mjs": names,
      },
    },
    { "shared/names.mjs": renamed["names.mjs"] },
  ],
] satisfies [string, Setup, Files?][]) {
  test(`a sweep that runs ${description} survives a restart, but is held by a rename in a helper's import`, async () => {
    const unchanged = { "handler.mjs": firstRelease["handler.mjs"] };
    deepEqual(await Promise.all([resumeAfter(unchanged, setup), resumeAfter(changes, setup)]), ["completed", "mail-d"]);
  });
}

const fillers = Array.from({ length: 1_000 }, (_, at) => `filler/${at}.mjs`);

for (const [description, files] of Object.entries({
  "a computed import()": {
    "between.mjs": 'const name = "names"; export const { prefix } = await import("./" + name + ".mjs");',
    ...helperFrom("./between.mjs"),
  },
  "a computed require()": {
    "between.cjs": 'const name = "./names.mjs"; exports.prefix = require(name).prefix;',
    ...helperFrom("./between.cjs"),
  },
  "more files than Kron reads": {
    ...Object.fromEntries(fillers.map((name) => [name, ""])),
    "between.mjs": `${fillers.map((name) => `import "./${name}";`).join("\n")}\nexport * from "./names.mjs";`,
    ...helperFrom("./between.mjs"),
  },
})) {
  test(`a rename behind ${description} holds the job`, async () => {
    deepEqual(await resumeAfter(renamed, { files }), "mail-d");
  });
}

test("a computed require() that has loaded none of the app's files doesn't make a restart count", async () => {
  const between = 'exports.prefix = "send"; exports.load = (name) => require(name);';
  deepEqual(await resumeAfter({}, { files: { "between.cjs": between, ...helperFrom("./between.cjs") } }), "completed");
});

test("a file that was replaced under the old process isn't taken for its code", async () => {
  deepEqual(await resumeAfter({}, { action: "replace" }), "mail-d");
});

test.run();
