/** Runs docs/guide/frameworks.md as written against the real frameworks. */

import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { blocksOf, ShellSession } from "../docs/shell-session.ts";
import { suite } from "../support/suite.ts";

const test = suite("frameworks", 600_000);

const page = readFileSync(repositoryPath("docs/guide/frameworks.md"), "utf8");
const [installation = "", testRuns = ""] = blocksOf(page, "sh");
const root = scratchDirectory();
const directory = join(root, "app");
const maxStepMs = 120_000;

test("the frameworks install alongside Kron", () => {
  symlinkSync(repositoryPath(""), join(root, "kron"));
  mkdirSync(directory);
  writeFileSync(join(directory, "package.json"), '{ "name": "user", "version": "1.0.0", "type": "module" }\n');
  run(`npm install express@5 fastify@5 next@16 react@19 react-dom@19 @sentry/node@11`);
  run("npm install --save-dev jest@30 vitest@4");
  run(installation);
  for (const [, name = "", code = ""] of page.matchAll(/^```[jt]s file=(\S+)\n([\s\S]*?)^```$/gm)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), code);
  }
});

for (const name of ["express", "fastify"]) {
  test(`the ${name} app serves its timers and the dashboard`, () => assertServes(directory, `node ${name}-app.js`));
}

test("the Next.js app builds, and serves its timers and the dashboard", async () => {
  run("NEXT_TELEMETRY_DISABLED=1 npx next build");
  await assertServes(directory, "NEXT_TELEMETRY_DISABLED=1 npx next start", "… Ready in …");
});

test("next dev hot-reloads edited handlers", async () => {
  const path = join(directory, "timers.js");
  const code = readFileSync(path, "utf8").replace('cron: "0 3 * * *"', 'every: "100ms"');
  const write = (word: string): void => writeFileSync(path, code.replace("cleaning up", word));
  write("old code");
  const port = await freePort();
  const shell = new ShellSession(directory, { PORT: String(port), NEXT_TELEMETRY_DISABLED: "1" });
  const fetchRoute = async (): Promise<unknown> => (await fetch(`http://127.0.0.1:${port}/next-cleanup`)).json();
  const findRuns = (text: string): string[] => text.match(/(old|new) code/g) ?? [];
  try {
    await shell.type({ command: "npx next dev &", output: ["… Ready in …", "old code"] }, maxStepMs);
    await fetchRoute();
    write("new code");
    await until(
      async () => (await fetchRoute()) && findRuns(shell.text).includes("new code"),
      () => shell.text,
      maxStepMs,
    );
    const from = shell.text.indexOf("new code");
    await until(
      () => findRuns(shell.text.slice(from)).length > 10,
      () => shell.text,
      maxStepMs,
    );
    assert.not.match(shell.text.slice(from), /old code/);
  } finally {
    await shell.end();
  }
});

test("the Sentry middleware reports errors and spans, and doesn't leak a user between jobs", () => {
  const app = `
    import * as Sentry from "@sentry/node";
    import { Kron } from "kron-scheduler";
    import { sentry } from "./sentry.js";

    const items = [];
    const transport = () => ({ send: async ([, sent]) => (items.push(...sent), {}), flush: async () => true });
    Sentry.init({ dsn: "http://key@127.0.0.1:1/1", tracesSampleRate: 1, transport });
    const kron = new Kron({ dataDir: "data/sentry", middleware: [sentry], logger: false });
    kron.task("mail", { retry: false }, ({ payload }) => {
      if (payload === "ada") Sentry.setUser({ id: "ada" });
      throw new Error(payload);
    });
    await kron.start();
    for (const name of ["ada", "bob"]) await (await kron.enqueue("mail", name)).finished();
    await kron.shutdown();
    await Sentry.flush();
    const errors = items.flatMap(([, { exception, user }]) => (exception ? [[exception.values[0].value, user?.id]] : []));
    console.log(JSON.stringify({ errors, hasSpan: JSON.stringify(items).includes("queue.process") }));`;
  writeFileSync(join(directory, "sentry-app.js"), app);
  const errors = [
    ["ada", "ada"],
    ["bob", null],
  ];
  assert.equal(JSON.parse(run("node sentry-app.js")), { errors, hasSpan: true });
});

test("the sample test passes in Jest and Vitest", () => {
  assert.is(testRuns.trim().split("\n").length, 2);
  run(testRuns);
});

test("the sample test passes in Jest as CommonJS", () => {
  const [, code = ""] = /^```js file=timers\.test\.js\n([\s\S]*?)^```$/m.exec(page) ?? [];
  const required = code.replace(/^import (.*) from (.*);$/gm, "const $1 = require($2);");
  assert.match(required, 'const { createTestKron } = require("kron-scheduler/testing");');
  writeFileSync(join(directory, "required.test.cjs"), required);
  run("npx jest required");
  run(`npx jest required --config '{ "fakeTimers": { "enableGlobally": true } }'`);
});

test("the testing guide passes in Jest and Vitest, with fake timers", () => {
  const guide = readFileSync(repositoryPath("docs/guide/testing.md"), "utf8");
  const [tasks = ""] = blocksOf(guide, "js file=tasks.js");
  const [tests = ""] = blocksOf(guide, "js file=tasks.test.js");
  writeFileSync(join(directory, "tasks.js"), tasks);

  for (const [module, api, command] of [
    ["@jest/globals", "jest", "NODE_OPTIONS=--experimental-vm-modules npx jest"],
    ["vitest", "vi", "npx vitest run"],
  ] as const) {
    const fakeTimers = `import { ${api} } from "${module}";\n${api}.useFakeTimers();\n`;
    writeFileSync(join(directory, "tasks.test.js"), fakeTimers + tests.replace("node:test", module));
    run(`${command} tasks.test`);
  }
});

/** Runs shell commands, stopping at the first failure. */
function run(commands: string, cwd = directory): string {
  return execFileSync("/bin/sh", ["-ec", commands], { cwd, stdio: "pipe", encoding: "utf8" });
}

/** Starts an app, and checks that both its own route and the dashboard return its timer. */
async function assertServes(cwd: string, command: string, ready = "ready"): Promise<void> {
  const port = await freePort();
  const shell = new ShellSession(cwd, { PORT: String(port), DASHBOARD: "open" });
  try {
    await shell.type({ command: `${command} &`, output: [ready] }, maxStepMs);
    const nextCleanup = await (await fetch(`http://127.0.0.1:${port}/next-cleanup`)).text();
    assert.match(nextCleanup, /^\["[\d-]+T03:00:00\.000Z"\]$/);
    const dashboard = `http://127.0.0.1:${port}/kron`;
    const html = await (await fetch(dashboard)).text();
    assert.ok(html.includes("?file=kron.js"), `${html.slice(0, 500)}\n${shell.text}`);
    const headers = { "x-kron": "1", "content-type": "application/json" };
    const response = await fetch(`${dashboard}?call=timer.get`, { method: "POST", headers, body: '{"id":"cleanup"}' });
    assert.is(((await response.json()) as { readonly id: string }).id, "cleanup");
  } finally {
    await shell.end();
  }
}

test.run();
