/** The error that a backup reports when none of its attempts can read the source's snapshot. */

import { readdirSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { backUpDirectory } from "../../../src/admin/backup.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import type { Progress } from "../../../src/ports.ts";
import { isKronError, type KronError } from "../../../src/primitives/errors.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { kron, scratchDirectory } from "../command-line.ts";

const test = suite("backup retries");

const progress: Progress = { begin: () => undefined, add: () => undefined };
let dataDir = "";

test.before(async () => {
  dataDir = join(scratchDirectory(), "data");
  // Two checkpoints, so that there's an older snapshot to fall back on.
  for (const id of ["a", "b"]) {
    const source = new Kron({ dataDir, logger: quiet, snapshot: "file" });
    await source.start();
    await source.schedule(id, { every: "1h", task: "mail" });
    await source.shutdown();
    assert.is(kron(["journal", "compact", "--data-dir", dataDir]).exitCode, 0);
  }
});

/** Runs a backup in which opening any of the source's snapshots fails with `code`, and returns its error. */
async function failBackup(code: string): Promise<KronError> {
  const target = scratchDirectory();
  const { openRead } = nodeDisk;
  nodeDisk.openRead = (path) => {
    if (path.startsWith(join(dataDir, "kron.snapshot"))) throw Object.assign(new Error(code), { code, path });
    return openRead(path);
  };
  const error = await backUpDirectory(dataDir, join(target, "backup"), { progress, withUncommitted: false })
    .catch((thrown: unknown) => thrown)
    .finally(() => {
      nodeDisk.openRead = openRead;
    });
  assert.ok(isKronError(error), String(error));
  assert.equal(readdirSync(target), []);
  return error;
}

test("reports that the files kept changing if the snapshot disappears on every attempt", async () => {
  const { code, hint, cause } = await failBackup("ENOENT");
  assert.is(code, "KRON_BACKUP_FAILED");
  assert.ok(hint);
  assert.ok(isKronError(cause, "KRON_SNAPSHOT_FAILED"));
});

test("doesn't blame a concurrent writer for an unreadable snapshot", async () => {
  assert.is((await failBackup("EACCES")).code, "KRON_SNAPSHOT_FAILED");
});

test.run();
