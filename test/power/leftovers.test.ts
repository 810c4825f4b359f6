/** Whatever a power cut leaves half done, the next attempt repairs or removes. */

import { linkSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { backUpDirectory, type OpenedBackup, openBackup } from "../../src/admin/backup.ts";
import { restoreDirectory } from "../../src/admin/restore.ts";
import { prepareDirectory } from "../../src/disk/directory.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { directoryOrigin } from "../../src/host/storage/origin-file.ts";
import { reserveDirectory } from "../../src/host/storage/service-files.ts";
import type { Progress } from "../../src/ports.ts";
import { codeOf } from "../../src/primitives/errors.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("leftovers of a power cut");

const root = mkdtempSync(join(tmpdir(), "kron-leftovers-"));
const fresh = (): string => mkdtempSync(join(root, "test-"));
const progress: Progress = { begin: () => undefined, add: () => undefined };
/** A file's name can reach the disk without its size, or its size without its data. */
const unwrittenContents = ["", "\0\0"];

test.after(() => rmSync(root, { recursive: true }));

async function createBackup(): Promise<OpenedBackup> {
  const [dataDir, path] = [fresh(), join(fresh(), "backup")];
  const kron = new Kron({ dataDir, logger: quiet });
  const task = kron.task("greet", () => "hello");
  await kron.start();
  await (await task.enqueue()).result();
  await kron.shutdown();

  await backUpDirectory(dataDir, path, { progress, withUncommitted: false });
  return openBackup(path, progress);
}

test("a .gitignore that lost its content is written again", () => {
  for (const content of unwrittenContents) {
    const directory = fresh();
    writeFileSync(join(directory, ".gitignore"), content);

    prepareDirectory(directory, nodeDisk);
    assert.is(readFileSync(join(directory, ".gitignore"), "utf8"), "*\n");
  }
});

test("a kron.origin that lost its content doesn't make the directory a copy", () => {
  for (const content of unwrittenContents) {
    const directory = fresh();
    writeFileSync(join(directory, "kron.origin"), content);

    assert.is(directoryOrigin(directory, () => false).isCopy(), false);
  }
});

test("a service's reservation is never rewritten in place", () => {
  const directory = fresh();
  reserveDirectory(directory, "kron supervise");
  linkSync(join(directory, "kron.service"), join(directory, "earlier"));

  reserveDirectory(directory, "kron server start");
  assert.is(readFileSync(join(directory, "earlier"), "utf8"), "kron supervise\n");
  assert.is(readFileSync(join(directory, "kron.service"), "utf8"), "kron server start\n");
});

test.slow("a restore removes what an interrupted one left, and nothing else", async () => {
  const [backup, parent] = [await createBackup(), fresh()];
  const unrelated = ["data.restoring-notes", "logs.restoring-0123abcd"];
  for (const name of ["data.restoring-0123abcd", ...unrelated])
    mkdirSync(join(parent, name, "history"), { recursive: true });

  await restoreDirectory(backup, join(parent, "data"), progress).finally(backup.close);
  assert.equal(readdirSync(parent).sort(), ["data", ...unrelated]);
});

test.slow("a restore whose files a later one removes fails, instead of finishing without them", async () => {
  const [backup, parent] = [await createBackup(), fresh()];
  const begin = (step: string): void => {
    if (step !== "writing history") return;
    for (const name of readdirSync(parent)) rmSync(join(parent, name), { recursive: true });
  };

  const restoring = restoreDirectory(backup, join(parent, "data"), { ...progress, begin }).finally(backup.close);
  assert.is(await restoring.catch(codeOf), "KRON_BACKUP_FAILED");
  assert.equal(readdirSync(parent), []);
});

test.run();
