/** Runs the recipe in docs/guide/recipes.md that exits once nothing is due, and `keepAlive: false`, in every mode. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { clusterSecret as secret } from "../cluster/node-network.ts";
import { allocatePeers, deploy } from "../support/modes.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Kron, type KronOptions } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { blocksOf } from "./shell-session.ts";

const test = suite("running what's due, and exiting");
const page = readFileSync(repositoryPath("docs/guide/recipes.md"), "utf8");
const [recipe = ""] = blocksOf(page.slice(page.indexOf("## Run what's due")), "js");
const dueCount = 20;

test("on a directory", () => check({ dataDir: freshDirectory() }, { isEmbedded: true }));

for (const mode of ["attached", "supervised"] as const) {
  test(mode, async () => {
    const { storage, close } = await deploy(mode);
    await check(storage, { attach: true }).finally(close);
  });
}

test("in a cluster", async () => {
  await check({ dataDir: freshDirectory(), cluster: { id: "solo", peers: await allocatePeers("solo"), secret } });
});

test.skipRest(postgresMissing);

for (const option of ["store", "outbox"]) {
  test(`on PostgreSQL, with ${option}`, async () => {
    const server = await PostgresServer.start("fsync=off");
    try {
      const storage = option === "store" ? { store: server.url } : { outbox: server.url, dataDir: freshDirectory() };
      await check(storage);

      // This job is still a row when the worker starts.
      await countRuns(
        { ...storage, role: "producer", keepAlive: false },
        'await kron.start(); await kron.enqueue("mail");',
      );
      assert.strictEqual(await countRuns(storage, recipe), 1);
    } finally {
      await server.remove();
    }
  });
}

test.run();

async function check(storage: KronOptions, { attach = false, isEmbedded = false } = {}): Promise<void> {
  await enqueueJobs(storage, attach);
  assert.strictEqual(await countRuns(storage, recipe.replace("start({", `start({ attach: ${attach},`)), dueCount);

  if (isEmbedded) await enqueueJobs(storage, attach);
  const withoutKeepAlive = countRuns({ ...storage, keepAlive: false }, `await kron.start({ attach: ${attach} });`);
  if (isEmbedded) assert.strictEqual(await withoutKeepAlive, dueCount);
  else await assert.rejects(withoutKeepAlive, { stderr: /KRON_OPTION_INVALID.*keepAlive/s });
}

async function enqueueJobs(storage: KronOptions, attach: boolean): Promise<void> {
  await using kron = new Kron({ ...storage, logger: quiet });
  await kron.start({ attach });
  await kron.enqueueMany(Array.from({ length: dueCount }, () => ({ task: "mail" })));
  await kron.enqueue("mail", undefined, { after: "1d" });
}

/** Runs `code` in a new process until it exits, and returns how many jobs it ran. */
async function countRuns(options: KronOptions, code: string): Promise<number> {
  const script = `
    import { Kron } from ${JSON.stringify(new URL("../support/shipped.js", import.meta.url))};
    const kron = new Kron(${JSON.stringify({ ...options, concurrency: 2 })});
    kron.task("mail", () => console.log("sent"));
    ${code.replace('import { kron } from "kron-scheduler";', "")}`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", script]);
  return stdout.split("sent\n").length - 1;
}
