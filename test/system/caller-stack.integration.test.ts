/** Stack traces from the published package. */

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import type * as ClientPackage from "../../src/client.ts";
import type * as Package from "../../src/index.ts";
import { dashboard } from "../../src/ui.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { clientPath, libraryPath } from "../support/library-path.ts";
import { suite } from "../support/suite.ts";

const test = suite("stack traces");
const { Kron } = (await import(libraryPath)) as typeof Package;
const { Client, Worker } = (await import(clientPath)) as typeof ClientPackage;
const thisFile = fileURLToPath(import.meta.url);
const noop = (): void => undefined;

async function stackOf(call: () => unknown): Promise<string[]> {
  try {
    await call();
  } catch (error) {
    return `${(error as Error).stack}`.split("\n").filter((line) => line.startsWith("    at "));
  }
  return assert.fail(`${call} didn't throw`);
}

test("an error's stack starts at the caller's line, whether it's thrown synchronously or later", async () => {
  const dataDir = scratchDirectory();
  const kron = new Kron({ dataDir, ipc: false, snapshot: "file" });
  const task = kron.task("mail", noop);
  await kron.start();
  const payload = { a: { b: { c: { d: { e: new Map() } } } } } as object;
  const client = new Client("http://127.0.0.1:1");
  for (const call of [
    () => new Kron({ concurrency: -1 }),
    () => new Client("no address at all"),
    () => new Worker("http://127.0.0.1:1", { concurrency: -1 }),
    () => kron.task("", noop),
    () => kron.schedule("t", { cron: "0 25 * * *" }, noop),
    () => kron.tenant("acme").schedule("t", { every: "1h", payload }, noop),
    () => kron.enqueue("mail", payload),
    () => task.enqueue(payload),
    () => client.timers.pause(""),
    () => client.jobs.list("unreachable server"),
    () => dashboard(kron as never, {} as never),
    () => kron.timers.pause("unknown"),
    () => kron.tenant("acme").timers.trigger("unknown"),
    () => task.jobs.finished("unknown"),
    () => new Kron({ dataDir }).start(),
  ]) {
    const [first = ""] = await stackOf(call);
    assert.ok(first.includes(thisFile), `${call}: ${first}`);
  }
  await kron.shutdown();
});

test("stack traces keep private method names", async () => {
  const shipped = (await import(repositoryPath("dist/lib/index.js"))) as typeof Package;
  const kron = new shipped.Kron({ dataDir: scratchDirectory(), ipc: false, snapshot: "file" });
  await kron.start();
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 50;
  const stack = await new Promise<string>((resolve) => {
    kron.on("timer", () => resolve(`${new Error("here").stack}`));
    void kron.schedule("t", { every: "1h" }, noop);
  });
  Error.stackTraceLimit = stackTraceLimit;
  await kron.shutdown();
  assert.match(stack, /at (\w+\.)?#commit /);
  assert.doesNotMatch(stack, /#\w\w? /);
});

test("an uncaught error prints the app's line, or at most a single line of Kron's source", () => {
  const directory = scratchDirectory();
  const printed = (name: string, line: string): string => {
    const path = JSON.stringify(repositoryPath("dist/lib/index.js"));
    const head = name.endsWith(".mjs") ? `import { Kron } from ${path};` : `const { Kron } = require(${path});`;
    writeFileSync(join(directory, name), `${head}\nconst kron = new Kron({ dataDir: "data", ipc: false });\n${line}\n`);
    const { stderr } = spawnSync(process.execPath, ["--no-warnings", name], { cwd: directory, encoding: "utf8" });
    return stderr.split("\n")[1] ?? stderr;
  };
  for (const line of [
    'kron.schedule("t", { every: "5 parsecs" }, () => {});',
    'await kron.start(); await kron.timers.pause("t");',
  ]) {
    assert.strictEqual(printed("app.mjs", line), line);
  }
  assert.match(printed("sync.cjs", "new Kron({ concurrency: -1 });"), /^\s*throw withCallerStack\(\w+, \w+\);$/);
  assert.match(printed("late.cjs", 'void kron.start(); void kron.timers.pause("t");'), /\bnew KronError\(/);
});

test.run();
