/**
 * `npm run freeze -- <version>`: writes this build's data to test/golden/releases/<version>, for later versions to
 * open. Most copies are taken while Kron is running, so they're what a crash would leave behind.
 */

import assert from "node:assert/strict";
import { mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { maxFormat } from "../../src/core/model/format.ts";
import { libraryPath } from "../support/library-path.ts";
import { payloadFilesIn } from "../support/payload-load.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { freezeBacklog } from "./freeze-backlog.ts";
import { frozenOptions, releasesPath, runCli, writeFrozenData } from "./frozen-data.ts";
import { saveDirectory, saveSchema } from "./frozen-files.ts";
import { writeFrozenPayloads } from "./frozen-payloads.ts";

const version = process.argv[2] ?? "";
if (!/^\d+\.\d+\.\d+(-[\w.]+)?$/.test(version))
  throw new Error(`Expected the upcoming version, such as 1.0.0, got "${version}"`);
const datedHeading = new RegExp(`^## ${version} - \\d`, "m");
if (datedHeading.test(readFileSync(repositoryPath("CHANGELOG.md"), "utf8")))
  throw new Error(`${version} has been released, so its data must not change`);
const target = join(releasesPath, version);
rmSync(target, { recursive: true, force: true });
mkdirSync(target, { recursive: true });

for (const snapshot of ["file", "lmdb"] as const) {
  const dataDir = freshDirectory();
  const kron = new Kron({ ...frozenOptions, dataDir, snapshot });
  await kron.start();
  await writeFrozenData(kron, dataDir);
  saveDirectory(dataDir, join(target, `directory-${snapshot}`));
  if (snapshot === "file") await runCli("backup", join(target, "backup.kron"), "--data-dir", dataDir);
  await kron.shutdown({ drain: 0 });
}

const payloadsDir = freshDirectory();
await writeFrozenPayloads({ dataDir: payloadsDir });
await runCli("journal", "compact", "--data-dir", payloadsDir);
assert.strictEqual(payloadFilesIn(payloadsDir).length, 1);
saveDirectory(payloadsDir, join(target, "payload-file", "directory"));

const server = await PostgresServer.start();
try {
  const kron = new Kron({ ...frozenOptions, store: server.url, allow: ["command", "http"] });
  await kron.start();
  await writeFrozenData(kron);
  await saveSchema(server, join(target, "postgres.sql"));
  await kron.shutdown({ drain: 0 });

  await server.sql("drop schema kron cascade");
  await writeFrozenPayloads({ store: server.url });
  assert.strictEqual(await server.sql("select count(*) from kron.snapshot where number = 0"), "1");
  await saveSchema(server, join(target, "payload-file", "postgres.sql"));
} finally {
  await server.remove();
}

await freezeBacklog(join(target, "backlog"), libraryPath, maxFormat);
console.log(`Wrote ${target}`);
