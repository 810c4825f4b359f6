import assert from "node:assert/strict";
import { until } from "../../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { Stores } from "../../postgres/stores.ts";
import { HookServer } from "../../support/hook-server.ts";
import { suite } from "../../support/suite.ts";
import { Machine, newStore } from "./machines.ts";

const test = suite("a supervisor's alerts on PostgreSQL", 180_000);
const stores = new Stores(test);
test.skipRest(postgresMissing);

const importKron = `import { kron } from "kron-scheduler";`;

test("a crash loop sends an alert, although no leader lasts until its health check", async () => {
  await using a = new Machine("a", newStore(stores.url));
  const hook = await HookServer.start();
  const notify = `kron.configure({ notify: [{ http: "${hook.url}", on: ["critical"] }] });`;
  a.write("app.js", `${importKron} ${notify} await kron.start(); setTimeout(() => process.exit(1), 100);`);

  const supervisor = a.start(["supervise", "app.js", "--max-restarts", "100"]);
  await supervisor.waitForStderr(/after 3 failures/);
  await until(() => hook.calls.some(({ body }) => body.includes("app-0 on a keeps crashing")), "the alert is sent");
});

test("an abandoned instance is still an issue after another machine's deploy", async () => {
  const store = newStore(stores.url);
  await using a = new Machine("a", store);
  await using b = new Machine("b", store);
  b.write("app.js", `${importKron} await kron.start();`);
  await b.start(["supervise", "app.js"]).waitForStderr(/is ready/);
  a.write("app.js", `throw new Error("A bad release");`);
  await a.run(["supervise", "app.js", "--max-restarts", "0"]);

  assert.equal((await b.run(["reload"])).exitCode, 0);
  assert.match((await b.run(["health"])).stdout, /app-0 on a is down/);

  a.write("app.js", `${importKron} await kron.start();`);
  await a.start(["supervise", "app.js"]).waitForStderr(/is ready/);
  await until(async () => (await b.run(["health"])).exitCode === 0, "the issue has cleared");
});

test.run();
