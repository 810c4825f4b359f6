/** Imitates the hosts whose `process.execPath` is the app itself, and checks that Kron never launches it. */

import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import sea from "node:sea";
import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import { Kron } from "../../../src/kron.ts";
import { openSnapshotBackend } from "../../../src/snapshot/backends/open-backend.ts";
import { systemClock } from "../../../src/system/system.ts";
import { put } from "../../snapshot/backend-contract.ts";
import { createTempDirectory } from "../../snapshot/rigs.ts";
import { suite } from "../../support/suite.ts";

const test = suite("an executable that isn't Node.js");
const { execPath } = process;
const { isSea } = sea;
const hosts = {
  Electron: () => Object.assign(process.versions, { electron: "38.0.0" }),
  "a single executable": () => Object.assign(sea, { isSea: () => true }),
};
let temp: ReturnType<typeof createTempDirectory>;

const wasLaunched = () => existsSync(join(temp.directory, "app.launched"));
const openSnapshot = () =>
  openSnapshotBackend(temp.directory, {
    disk: nodeDisk,
    clock: systemClock(),
    preference: "auto",
    recency: () => 0,
    maxPlainBytes: 0,
  });

function restoreNode(): void {
  process.execPath = execPath;
  Reflect.deleteProperty(process.versions, "electron");
  Object.assign(sea, { isSea });
}

test.beforeEach(() => {
  temp = createTempDirectory();
});

test.afterEach(() => {
  restoreNode();
  temp.dispose();
});

for (const [name, pretend] of Object.entries(hosts)) {
  const imitate = (): void => {
    pretend();
    process.execPath = join(temp.directory, "app");
    writeFileSync(process.execPath, '#!/bin/sh\n: > "$0.launched"\n', { mode: 0o755 });
  };

  test(`in ${name}, a large snapshot stays in a plain file`, async () => {
    imitate();
    const snapshot = await openSnapshot();
    await put(snapshot, { invoice: "due" }).finally(() => snapshot.close());
    assert.equal([snapshot.kind, wasLaunched()], ["file", false]);
  });

  test(`in ${name}, an LMDB snapshot is refused, and left as it was`, async () => {
    const snapshot = await openSnapshot();
    await put(snapshot, { invoice: "due" }).finally(() => snapshot.close());

    imitate();
    const code = await openSnapshot().catch((error) => error.code);
    assert.equal([code, wasLaunched()], ["KRON_SNAPSHOT_FAILED", false]);

    restoreNode();
    const reopened = await openSnapshot();
    await reopened.close();
    assert.is(reopened.kind, "lmdb");
  });

  test(`in ${name}, a module runs in a thread, but not in a process`, async () => {
    imitate();
    const module = join(temp.directory, "report.mjs");
    writeFileSync(module, 'export default () => "sent";');
    const kron = new Kron({ dataDir: join(temp.directory, "data"), logger: quiet });
    await kron.start();

    try {
      await kron.schedule("thread", { after: 0, module });
      await kron.schedule("process", { after: 0, module, isolate: "process", maxAttempts: 1 });
      const [inThread, inProcess] = await Promise.all(["thread", "process"].map((id) => kron.jobs.finished(id)));
      assert.equal(
        [inThread?.result, inProcess?.error?.code, wasLaunched()],
        ["sent", "KRON_PLATFORM_UNSUPPORTED", false],
      );
    } finally {
      await kron.shutdown();
    }
  });
}

test.run();
