/** The guide's module task, in a TypeScript project, under each way of running one. */

import { readFileSync } from "node:fs";
import { match } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { blocksOf } from "../docs/shell-session.ts";
import { suite } from "../support/suite.ts";
import { UserProject } from "./user-project.ts";

const test = suite("TypeScript module tasks", 600_000);

const guide = readFileSync(repositoryPath("docs/guide/long-jobs.md"), "utf8");
const example = blocksOf(guide, "ts").find((block) => block.includes("./jobs/hash.js")) ?? "";
const [definition = "", usage = ""] = example.split(/(?=const job =)/);
const digest = /^[\da-f]{64}$/m;

const tasks = `import { kron } from "kron-scheduler";\n${definition.replace("const hash", "export const hash")}`;
const app = `${tasks}\nasync function main(): Promise<void> { await kron.start(); ${usage} await kron.shutdown(); }\nvoid main();`;

/** `length` is how it imports its key length. */
const hashModule = (length: string): string => `
  import { scryptSync } from "node:crypto";
  import type { RunContext } from "kron-scheduler";
  import { length } from "${length}";

  export default function hash({ payload }: RunContext<{ text: string; salt: string }>): string {
    return scryptSync(payload.text, payload.salt, length).toString("hex");
  }`;

const compilerOptions = { module: "nodenext", rootDir: ".", outDir: "dist", strict: true, skipLibCheck: true };
const files = {
  "package.json": { name: "user", type: "module" },
  "tsconfig.json": {
    compilerOptions: { ...compilerOptions, rewriteRelativeImportExtensions: true, types: ["node"] },
    include: ["app.ts", "jobs"],
  },
  "app.ts": app,
  "tasks.ts": tasks,
  "jobs/hash.ts": hashModule("./length.ts"),
  "jobs/length.ts": "export const length: number = 32;",
  "hash.test.ts": `
    import { kron } from "kron-scheduler";
    import { createTestKron } from "kron-scheduler/testing";
    import { test } from "vitest";
    import { hash } from "./tasks.js";

    // Some of Vitest's reporters hide the console.
    const console = { log: (line: string) => process.stdout.write("\\n" + line + "\\n") };

    for (const round of [1, 2])
      test("hashes " + round, async () => {
        await createTestKron(kron);
        ${usage}
        await kron.shutdown();
      }, 60_000);`,
};

const project = new UserProject();

test("installs TypeScript and Vitest, but not tsx", () => {
  project.write(files);
  project.install("typescript @types/node@26 vitest@4");
});

for (const command of [
  "node app.ts",
  "npx tsc && node dist/app.js",
  "npx vitest run hash.test.ts",
  "npx vitest run hash.test.ts --pool threads",
  "npx -y tsx@4 app.ts",
]) {
  test(command, () => match(project.run(command), digest));
}

test("under Vitest, the module can use the project's aliases", () => {
  project.write({
    "jobs/hash.ts": hashModule("@/length"),
    "vitest.config.ts": 'export default { resolve: { alias: { "@": new URL("./jobs", import.meta.url).pathname } } };',
  });
  match(project.run("npx vitest run hash.test.ts"), digest);
});

test("installs tsx, and imports the way that tsc expects", () => {
  project.write({ "jobs/hash.ts": hashModule("./length.js") });
  project.run("npm install --no-audit --no-fund --prefer-offline tsx@4");
});

for (const command of [
  "npx tsx app.ts",
  "node --import tsx app.ts",
  "NODE_OPTIONS=--import=tsx node app.ts",
  "npx vitest run hash.test.ts",
]) {
  test(`with tsx: ${command}`, () => match(project.run(command), digest));
}

test("tsx runs it in a process of its own", () => {
  project.write({ "isolated.ts": app.replace("timeout:", 'isolate: "process", timeout:') });
  match(project.run("npx tsx isolated.ts"), digest);
});

test("tsx runs it in a CommonJS project", () => {
  project.write({ "package.json": { name: "user" }, "jobs/hash.ts": hashModule("./length") });
  match(project.run("npx tsx app.ts"), digest);
  match(project.run("node --import tsx app.ts"), digest);
});

test.run();
