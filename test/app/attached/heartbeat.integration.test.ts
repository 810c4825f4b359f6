import { execFileSync } from "node:child_process";
import { closeSync, mkdirSync, openSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { is, ok } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { createAppId, createProcessProbe } from "../../../src/attach/app-processes.ts";
import { AttemptBoard } from "../../../src/attach/attempt-board.ts";
import { startDirectoryHeartbeat } from "../../../src/attach/directory-heartbeat.ts";
import { freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("heartbeats in a data directory");

test.after(removeDirectories);

test("an app's thread heartbeats while its event loop is blocked and its thread pool is full", async () => {
  const dataDir = freshDirectory();
  mkdirSync(dataDir, { recursive: true });
  const [id, probe] = [createAppId(), createProcessProbe(dataDir, false)];
  const stop = startDirectoryHeartbeat(dataDir, { id, board: new AttemptBoard() }, quiet);

  // Opening a FIFO holds a pool thread until there's a writer.
  const fifo = join(dataDir, "fifo");
  const poolSize = process.platform === "win32" ? 0 : Number(process.env.UV_THREADPOOL_SIZE ?? 4);
  if (poolSize > 0) execFileSync("mkfifo", [fifo]);
  const readers = Array.from({ length: poolSize }, () => open(fifo, "r"));

  const blocker = new Int32Array(new SharedArrayBuffer(4));
  let heartbeatCount = 0;
  for (let checks = 0; checks < 600 && heartbeatCount < 2; checks++) {
    Atomics.wait(blocker, 0, 0, 100);
    ok(!probe.takeHeartbeat(createAppId()));
    if (probe.takeHeartbeat(id)) heartbeatCount += 1;
  }

  stop();
  const writer = openSync(fifo, "a+");
  for (const reader of readers) await (await reader).close();
  closeSync(writer);
  is(heartbeatCount, 2);
});

test("an app's thread heartbeats while the app is cut off, even though its event loop is turning", async () => {
  const dataDir = freshDirectory();
  mkdirSync(dataDir, { recursive: true });
  const [id, probe] = [createAppId(), createProcessProbe(dataDir, false)];

  const stop = startDirectoryHeartbeat(dataDir, { id, board: new AttemptBoard() }, quiet, () => true);
  await until(() => probe.takeHeartbeat(id), "a heartbeat").finally(stop);
});

test.run();
