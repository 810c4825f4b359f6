/** Opens the data that each release wrote. If this fails after a release, fix the code: users have data like this. */

import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { codeOf, freshDirectory } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { checkFrozenData, frozenOptions, releasesPath, runCli } from "./frozen-data.ts";
import { loadDirectory } from "./frozen-files.ts";

const test = suite("data from earlier releases");
const versions = readdirSync(releasesPath);

async function check(flag: "--data-dir" | "--store", location: string): Promise<void> {
  await runCli("doctor", flag, location);
  const kron = new Kron({ ...frozenOptions, [flag === "--store" ? "store" : "dataDir"]: location });
  await kron.start();
  try {
    await checkFrozenData(kron, flag === "--store" ? undefined : location);
  } finally {
    await kron.shutdown();
  }
  await runCli("doctor", flag, location);
}

for (const version of versions) {
  for (const name of ["directory-file", "directory-lmdb"]) {
    test(`opens ${name} from ${version}`, async () => {
      const dataDir = freshDirectory();
      loadDirectory(join(releasesPath, version, name), dataDir);
      await check("--data-dir", dataDir);
    });
  }

  test(`restores a backup from ${version}`, async () => {
    const dataDir = freshDirectory();
    await runCli("restore", join(releasesPath, version, "backup.kron"), "--data-dir", dataDir);
    await check("--data-dir", dataDir);
  });
}

const unsupportedPath = join(releasesPath, "..", "unsupported", "0.1.0");

for (const name of ["directory-file", "directory-lmdb", "only the journal"]) {
  test(`rejects data in format 1, and leaves it as it was (${name})`, async () => {
    const dataDir = freshDirectory();
    copyDirectory(join(unsupportedPath, name === "directory-lmdb" ? name : "directory-file"), dataDir);
    if (name === "only the journal") rmSync(join(dataDir, "kron.snapshot.pages"));
    const journal = readFileSync(join(dataDir, "kron.aof"));

    assert.strictEqual(await codeOf(() => new Kron({ ...frozenOptions, dataDir }).start()), "KRON_DATA_VERSION");
    assert.ok(readFileSync(join(dataDir, "kron.aof")).equals(journal));
  });
}

test("rejects a backup in format 1", async () => {
  const restore = runCli("restore", join(unsupportedPath, "backup.kron"), "--data-dir", freshDirectory());
  await assert.rejects(restore, /pre-release/);
});

test.skipRest(postgresMissing);

test("rejects a store in format 1", async () => {
  const server = await PostgresServer.start("fsync=off");
  try {
    await server.restore("kron", readFileSync(join(unsupportedPath, "postgres.sql"), "utf8"));
    assert.strictEqual(
      await codeOf(() => new Kron({ ...frozenOptions, store: server.url }).start()),
      "KRON_DATA_VERSION",
    );
  } finally {
    await server.remove();
  }
});

for (const version of versions) {
  test(`opens a PostgreSQL dump from ${version}`, async () => {
    const server = await PostgresServer.start("fsync=off");
    try {
      await server.restore("kron", readFileSync(join(releasesPath, version, "postgres.sql"), "utf8"));
      await check("--store", server.url);
    } finally {
      await server.remove();
    }
  });
}

test.run();
