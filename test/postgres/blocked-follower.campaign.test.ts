/**
 * A follower keeps its runs while its event loop is blocked for longer than its lease, as long as a thread can heartbeat
 * for it. Otherwise, they run again.
 */

import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { buildSync } from "esbuild";
import { is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { appLeaseMs } from "../../src/core/state/worker-table.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres blocked follower");
const stores = new Stores(test);
const cwd = repositoryPath("");
const blockedMs = 1.5 * appLeaseMs;
const blockInHandler = `await kron.task("work", ({ attempt }) => attempt === 1 && block()).enqueue(null, { id: "job" });`;

interface FollowerOptions {
  /** Code that runs first, and can change the follower's `pool`. */
  readonly setup?: string;
  /** Turns the follower's source into arguments for Node. */
  readonly toArguments?: (source: string) => string[];
}

/** Runs `code` in a follower, and checks that the timer named `job` succeeds. */
async function checkSucceeds(code: string, { setup = "", toArguments = evaluate }: FollowerOptions = {}) {
  const leader = stores.createFactory()();
  await leader.start();

  const source = `import { Kron } from "./dist/lib/index.js";
    import pg from "pg";
    const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${blockedMs});
    const pool = new pg.Pool({ connectionString: "${stores.url}" });
    ${setup}
    const kron = new Kron({ store: { pool, schema: "${stores.schema}" }, logger: false });
    kron.start().then(async () => {
      ${code}
      await kron.jobs.finished("job");
      await kron.shutdown();
    });`;
  await promisify(execFile)(process.execPath, toArguments(source), { cwd, timeout: 120_000 });

  const [run] = await leader.jobs.history("job");
  await leader.shutdown();
  is(run?.outcome, "SUCCEEDED");
  is(run?.attempts, code === blockInHandler ? 2 : 1);
}

function evaluate(source: string): string[] {
  return ["--input-type=module", "-e", source];
}

function bundle(contents: string): string[] {
  const outfile = join(freshDirectory(), "app.cjs");
  buildSync({ stdin: { contents, resolveDir: cwd }, outfile, bundle: true, platform: "node", logLevel: "error" });
  return [outfile];
}

test.skipRest(postgresMissing);

test("keeps its first job, which arrives while it's blocked", () =>
  checkSucceeds(`await kron.task("work", () => {}).enqueue(null, { id: "job", after: "1s", retry: false }); block();`));

test("keeps its first callback's run, which arrives while it's blocked", () =>
  checkSucceeds(`await kron.schedule("job", { after: "1s", retry: false }, () => {}); block();`));

test("runs its job again if it's bundled, and so has no heartbeat thread", () =>
  checkSucceeds(blockInHandler, { toArguments: bundle }));

test("runs its job again if it has no permission to start threads", () => {
  const flags = ["--permission", "--allow-fs-read=*", "--allow-fs-write=*", "--allow-net"];
  return checkSucceeds(blockInHandler, { toArguments: (source) => [...flags, ...evaluate(source)] });
});

test("runs its job again if its connections need a hook that the thread can't copy", async () => {
  await stores.server.sql("create role guest login noinherit in role postgres");
  const setup = `pool.options.connectionString = "${stores.url.replace("postgres@", "guest@")}";
    pool.on("connect", (client) => client.query("set role postgres"));`;
  await checkSucceeds(blockInHandler, { setup });
});

test("closes the heartbeat's connection if it shuts down right afterward", async () => {
  const create = stores.createFactory();
  const [leader, follower] = [create(), create()];
  await leader.start();
  await follower.start();

  const work = follower.task("work", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockedMs));
  await (await work.enqueue()).finished();
  await follower.shutdown();

  const countConnections = `select count(*) from ${stores.schema}.relay_connection`;
  await until(async () => (await stores.server.sql(countConnections)) === "0", "every connection is closed");
  await leader.shutdown();
});

test.run();
