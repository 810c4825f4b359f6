import { mkdirSync } from "node:fs";
import { is, ok } from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { createAppId, createProcessProbe } from "../../../src/attach/app-processes.ts";
import { startDirectoryHeartbeat } from "../../../src/attach/directory-heartbeat.ts";
import { freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("heartbeats in a data directory");

test.after(removeDirectories);

test("an app's thread keeps heartbeating while its event loop is blocked, and only for that app", () => {
  const dataDir = freshDirectory();
  mkdirSync(dataDir, { recursive: true });
  const [id, probe] = [createAppId(), createProcessProbe(dataDir, false)];
  const stop = startDirectoryHeartbeat(dataDir, id, quiet);

  const blocker = new Int32Array(new SharedArrayBuffer(4));
  let heartbeatCount = 0;
  for (let checks = 0; checks < 600 && heartbeatCount < 2; checks++) {
    Atomics.wait(blocker, 0, 0, 100);
    ok(!probe.takeHeartbeat(createAppId()));
    if (probe.takeHeartbeat(id)) heartbeatCount += 1;
  }

  stop();
  is(heartbeatCount, 2);
});

test.run();
