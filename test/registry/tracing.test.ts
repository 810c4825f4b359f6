/** Tracers patch `pg`, which mustn't cost Kron its own connections or its engine's thread. */

import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { equal } from "uvu/assert";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { Stores } from "../postgres/stores.ts";
import { suite } from "../support/suite.ts";

const test = suite("tracers", 600_000);
const stores = new Stores(test);

const directory = scratchDirectory();
const run = (program: string, ...args: readonly string[]) => promisify(execFile)(program, args, { cwd: directory });

const packages = ["pg@8", "dd-trace", "@opentelemetry/instrumentation-pg", repositoryPath("")];
const tracers = {
  "dd-trace": `require("dd-trace").init({ startupLogs: false });`,
  OpenTelemetry: `new (require("@opentelemetry/instrumentation-pg").PgInstrumentation)();`,
};

const app = `
const { Pool } = require("pg");
const { Kron } = require("kron-scheduler");
const [url, schema, connection] = process.argv.slice(2);

let hasThread = false;
// Only the engine's thread responds to calls.
process.on("worker", (worker) => worker.on("message", (message) => (hasThread ||= message?.kind === "resolved")));

async function main() {
  // A request holds the only connection throughout.
  const pool = new Pool({ connectionString: url, max: 1 });
  const client = await pool.connect();
  const isTraced = Object.hasOwn(Pool.prototype, "connect") || pool.listenerCount("connect") > 0;
  if (connection === "hooked") pool.on("connect", (...args) => args[0].query("set role postgres"));
  setInterval(() => require("node:assert").equal(pool.waitingCount, 0, "Kron is waiting for the app's pool"), 100);

  let warningCount = 0;
  const warn = (_fields, message) => (warningCount += message.includes("pool"));
  const logger = { debug() {}, info() {}, warn, error: console.error };
  const kron = new Kron({ store: connection === "url" ? { url, schema } : { pool, schema }, logger });
  const receipt = kron.task("receipt", () => "sent");
  await kron.start();

  await client.query("begin");
  const job = await kron.within(client).enqueue(receipt);
  await client.query("commit");
  const result = await job.result();

  await kron.shutdown();
  console.log(JSON.stringify({ isTraced, result, hasThread, warningCount }));
  process.exit();
}
main();
`;

let installing: Promise<unknown> | undefined;

async function runApp(tracer: string, connection: "url" | "pool" | "hooked"): Promise<unknown> {
  writeFileSync(join(directory, "package.json"), '{ "private": true }');
  installing ??= run("npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", ...packages);
  await installing;

  writeFileSync(join(directory, "app.cjs"), tracer + app);
  return JSON.parse((await run(process.execPath, "app.cjs", stores.url, stores.schema, connection)).stdout);
}

test.skipRest(postgresMissing);

for (const [name, tracer] of Object.entries(tracers)) {
  test(`with ${name}, Kron has its own connections and thread`, async () => {
    for (const connection of ["url", "pool"] as const)
      equal(await runApp(tracer, connection), { isTraced: true, result: "sent", hasThread: true, warningCount: 0 });
  });

  test(`with ${name}, the app's own connect listener still keeps the engine in its thread`, async () => {
    equal(await runApp(tracer, "hooked"), { isTraced: true, result: "sent", hasThread: false, warningCount: 1 });
  });
}

test.run();
