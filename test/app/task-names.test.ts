import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { Kron, type Task } from "../../src/index.ts";
import { createTestKron } from "../../src/testing.ts";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("two definitions of one task");

const clash = { code: "KRON_OPTION_INVALID", message: /email\.mjs.*sms\.mjs/ };

/** Returns a function that writes a file in one project, and evaluates it as a reloader would. */
function createProject(): (path: string, source: string) => Promise<(kron: Kron) => Task> {
  const directory = freshDirectory();
  let version = 0;
  return async (path, source) => {
    const file = join(directory, path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, source);
    return (await import(`${pathToFileURL(file)}?version=${++version}`)).default;
  };
}

const sending = (result: string): string =>
  `export default (kron) => { const task = kron.task("send", () => "${result}"); return task; };`;

const resultOf = async (task: Task): Promise<unknown> => (await task.enqueue(null)).result();

test("another file can't take a task's name, before or after the start", async () => {
  await using kron = createKron();
  const load = createProject();
  const email = (await load("email.mjs", sending("email")))(kron);
  const defineSms = await load("sms.mjs", sending("sms"));

  assert.throws(() => defineSms(kron), clash);
  await kron.start();
  assert.throws(() => defineSms(kron), clash);
  assert.strictEqual(await resultOf(email), "email");
});

test("two source files in a server directory can't share a name", async () => {
  await using kron = createKron();
  const load = createProject();
  (await load("server/email.mjs", sending("email")))(kron);
  const defineSms = await load("server/ssr/sms.mjs", sending("sms"));
  assert.throws(() => defineSms(kron), clash);
});

test("two files can't share a name through a helper", async () => {
  await using kron = createKron();
  const load = createProject();
  await load("define.mjs", `export default (kron, handler) => ({ ...kron.task("send", handler) });`);
  const throughHelper = (result: string): string =>
    `import define from "./define.mjs"; export default (kron) => ({ ...define(kron, () => "${result}") });`;

  (await load("email.mjs", throughHelper("email")))(kron);
  const defineSms = await load("sms.mjs", throughHelper("sms"));
  assert.throws(() => defineSms(kron), clash);
});

for (const [name, first, second] of [
  ["an edited file", "email.mjs", "email.mjs"],
  ["another Next.js chunk", ".next/server/instrumentation.mjs", ".next/server/chunks/12.mjs"],
  ["a chunk in a custom distDir", "out/server/chunks/7.mjs", "out/server/app/route.mjs"],
  ["Nitro's bundle for rendering", ".output/server/index.mjs", ".output/server/_ssr/router-DNJKgKSM.mjs"],
  ["a webpack hot update", "main.mjs", "main.1f2e.hot-update.mjs"],
] as const) {
  test(`${name} replaces its task`, async () => {
    await using kron = createKron();
    const load = createProject();
    const old = (await load(first, sending("old")))(kron);
    await kron.start();
    (await load(second, sending("new")))(kron);
    assert.strictEqual(await resultOf(old), "new");
  });
}

test("any file can define a task that has been stopped", async () => {
  await using kron = createKron();
  const load = createProject();
  await kron.start();
  await (await load("email.mjs", sending("email")))(kron).stop();
  assert.strictEqual(await resultOf((await load("sms.mjs", sending("sms")))(kron)), "sms");
});

test("a test can replace one of the app's tasks", async () => {
  const app = new Kron({ logger: false });
  const email = (await createProject()("email.mjs", sending("email")))(app);
  await using kron = await createTestKron(app);
  kron.task("send", () => "stub");
  assert.strictEqual(await resultOf(email), "stub");
});

test.run();
