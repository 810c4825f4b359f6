/** Writes a release's data. Most copies are taken while Kron is running, so they're what a crash would leave behind. */

import assert from "node:assert/strict";
import { join } from "node:path";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { payloadFilesIn } from "../support/payload-load.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { frozenOptions, runCli, writeFrozenData } from "./frozen-data.ts";
import { saveDirectory, saveSchema } from "./frozen-files.ts";
import { writeFrozenPayloads } from "./frozen-payloads.ts";

/** Writes data directories and a backup under `target`. */
export async function freezeDirectories(target: string): Promise<void> {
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
}

/** Writes PostgreSQL dumps under `target`. */
export async function freezeStores(target: string): Promise<void> {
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
}
