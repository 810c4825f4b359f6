/** Under `node --watch`, Node.js reports each import as a message from the thread or process that made it. */

import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { LiveProcess } from "../bin/live-process.ts";
import { libraryPath } from "../support/library-path.ts";
import { suite } from "../support/suite.ts";

const test = suite("node --watch");

test("modules and LMDB snapshots work", () => assertRuns({ dataDir: "data", snapshot: "lmdb" }));

test.skipRest(postgresMissing);

test("a store works", async () => {
  const postgres = await PostgresServer.start("fsync=off");
  try {
    await assertRuns({ store: postgres.url });
  } finally {
    await postgres.remove();
  }
});

test.run();

async function assertRuns(options: object): Promise<void> {
  const cwd = scratchDirectory();
  const app = `
    import { kron } from ${JSON.stringify(libraryPath)};
    kron.configure(${JSON.stringify(options)});
    const tasks = ["thread", "process"].map((isolate) => kron.task(isolate, { module: "./job.mjs", isolate }));
    await kron.start();
    for (const task of tasks) await (await task.enqueue()).result();
    await kron.checkpoint();
    await kron.shutdown();`;
  writeFileSync(join(cwd, "app.mjs"), app);
  writeFileSync(join(cwd, "job.mjs"), "export default () => {};");

  const watcher = new LiveProcess(spawn(process.execPath, ["--watch", "app.mjs"], { cwd }));
  const outcome = await watcher.line(/(Completed|Failed) running/);
  await watcher.kill();
  assert.match(outcome, "Completed", watcher.stderr);
}
