/** Runs the parts of docs/guide/frameworks.md that need no build: Express, Fastify, Sentry, Jest, and Vitest. */

import { readFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { blocksOf } from "../../docs/shell-session.ts";
import { suite } from "../../support/suite.ts";
import { guideSection, Project } from "./project.ts";

const test = suite("libraries", 600_000);

const project = new Project();
const testingSection = guideSection("Jest and Vitest");
const [testRuns = ""] = blocksOf(testingSection, "sh");

test.before(() => {
  project.install("express@5 fastify@5 @sentry/node@11 jest@30 vitest@4");
  for (const heading of ["Express", "Fastify", "Sentry", "Jest and Vitest"]) project.copyFromGuide(heading);
});

for (const name of ["express", "fastify"]) {
  test(`the ${name} app serves its timers and the dashboard`, async () => {
    await using server = await project.serve(`node ${name}-app.js`);

    assert.match(await (await fetch(`${server.url}/next-cleanup`)).text(), /^\["[\d-]+T03:00:00\.000Z"\]$/);
    assert.match(await (await fetch(`${server.url}/kron`)).text(), "?file=kron.js");
    assert.is((await server.post("/kron?call=timer.get", { id: "cleanup" })).id, "cleanup");
  });
}

test("the Sentry middleware reports spans and only real errors, and doesn't leak a user between jobs", () => {
  const app = `
    import * as Sentry from "@sentry/node";
    import { kron, SnoozeError } from "kron-scheduler";
    import { sentry } from "./sentry.js";

    const items = [];
    const transport = () => ({ send: async ([, sent]) => (items.push(...sent), {}), flush: async () => true });
    Sentry.init({ dsn: "http://key@127.0.0.1:1/1", tracesSampleRate: 1, transport });
    kron.configure({ dataDir: "data/sentry", middleware: [sentry], logger: false });
    kron.task("mail", { retry: false }, ({ payload, snoozeCount }) => {
      if (snoozeCount === 0) throw new SnoozeError(1);
      if (payload === "ada") Sentry.setUser({ id: "ada" });
      throw new Error(payload);
    });
    await kron.start();
    for (const name of ["ada", "bob"]) await (await kron.enqueue("mail", name)).finished();
    await new Promise((resolve) => {
      kron.task("import", async ({ saveCursor }) => {
        resolve();
        for (let page = 1; ; page++) await saveCursor(page);
      }).enqueue();
    });
    await kron.shutdown();
    await Sentry.flush();
    const errors = items.flatMap(([, { exception, user }]) => (exception ? [[exception.values[0].value, user?.id]] : []));
    console.log(JSON.stringify({ errors, hasSpan: JSON.stringify(items).includes("queue.process") }));`;
  project.write("sentry-app.js", app);
  const errors = [
    ["ada", "ada"],
    ["bob", null],
  ];
  assert.equal(JSON.parse(project.run("node sentry-app.js")), { errors, hasSpan: true });
});

test("the sample test passes in Jest and Vitest", () => {
  assert.is(testRuns.trim().split("\n").length, 2);
  project.run(testRuns);
});

test("the sample test passes in Jest as CommonJS", () => {
  const [code = ""] = blocksOf(testingSection, "js file=timers.test.js");
  const required = code.replace(/^import (.*) from (.*);$/gm, "const $1 = require($2);");
  assert.match(required, 'const { createTestKron } = require("kron-scheduler/testing");');
  project.write("required.test.cjs", required);
  project.run("npx jest required");
  project.run(`npx jest required --config '{ "fakeTimers": { "enableGlobally": true } }'`);
});

test("the testing guide passes in Jest and Vitest, with fake timers", () => {
  const guide = readFileSync(repositoryPath("docs/guide/testing.md"), "utf8");
  const [tasks = ""] = blocksOf(guide, "js file=tasks.js");
  const [tests = ""] = blocksOf(guide, "js file=tasks.test.js");
  project.write("tasks.js", tasks);

  for (const [module, api, command] of [
    ["@jest/globals", "jest", "NODE_OPTIONS=--experimental-vm-modules npx jest"],
    ["vitest", "vi", "npx vitest run"],
  ] as const) {
    const fakeTimers = `import { ${api} } from "${module}";\n${api}.useFakeTimers();\n`;
    project.write("tasks.test.js", fakeTimers + tests.replace("node:test", module));
    project.run(`${command} tasks.test`);
  }
});

test.run();
