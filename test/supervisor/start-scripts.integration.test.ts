/** What the supervisor takes for the app, when something else runs first or loads it. */

import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { Machine } from "../host/services/machines.ts";
import { suite } from "../support/suite.ts";

const test = suite("a supervised app's start script", 120_000);

const startKron = `import { kron } from "kron-scheduler"; await kron.start();`;

test("a reload waits for the app, and not for a migration that starts Kron", async () => {
  await using machine = new Machine("a", "");
  machine.write(
    "package.json",
    JSON.stringify({ type: "module", scripts: { start: "node migrate.js && node app.js" } }),
  );
  machine.write("migrate.js", `${startKron} await kron.enqueue("backfill"); await kron.shutdown();`);
  machine.write("app.js", `${startKron} console.log("the app is up");`);
  await machine.start(["supervise", "npm", "start"]).waitForStdout(/the app is up/);

  assert.equal((await machine.run(["reload"])).exitCode, 0);
  machine.write("app.js", `throw new Error("A bad release");`);
  assert.equal((await machine.run(["reload"])).exitCode, 1);
});

test("a TypeScript entry point is loaded with the project's tsx", async () => {
  await using machine = new Machine("a", "");
  mkdirSync(join(machine.directory, "node_modules/tsx"));
  machine.write("node_modules/tsx/package.json", JSON.stringify({ type: "module", exports: "./loader.js" }));
  machine.write("node_modules/tsx/loader.js", `console.log("tsx is loaded"); process.exit();`);
  machine.write("app.ts", "");
  assert.match((await machine.run(["supervise", "app.ts"])).stdout, /tsx is loaded/);
});

test("the hint for a pm2 file keeps the interpreter's arguments", async () => {
  await using machine = new Machine("a", "");
  const apps = [{ script: "app.ts", interpreter: "node", interpreter_args: "--import tsx" }];
  machine.write("ecosystem.config.cjs", `module.exports = ${JSON.stringify({ apps })};`);
  const { stderr } = await machine.run(["supervise", "ecosystem.config.cjs"]);
  assert.match(stderr, /--node-arg=--import --node-arg=tsx/);
});

test.run();
