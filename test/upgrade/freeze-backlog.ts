import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { basename, join } from "node:path";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import type { KronOptions } from "../../src/index.ts";
import { isBun } from "../../src/system/process/bun.ts";
import { libraryPath } from "../support/library-path.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { instancesIn, writeOutbox } from "./frozen-backlog.ts";
import { saveDirectory, saveSchema } from "./frozen-files.ts";

/** Leaves a backlog under `target`, in a directory and in a cluster. */
export async function freezeDirectoryBacklogs(target: string): Promise<void> {
  for (const mode of ["directory", "cluster"] as const) {
    if (isBun && mode === "cluster") continue;

    const instances = instancesIn(freshDirectory(), mode);
    await runWriter(instances);
    for (const { dataDir } of instances) saveDirectory(dataDir, join(target, "backlog", basename(dataDir)));
  }
}

/** Likewise for PostgreSQL and its outbox. */
export async function freezeStoreBacklog(target: string): Promise<void> {
  const server = await PostgresServer.start();
  try {
    await runWriter([{ store: server.url }]);

    const producer = new Kron({ store: server.url, role: "producer" });
    await writeOutbox(producer, (sql) => server.sql(sql));
    await producer.shutdown();

    await saveSchema(server, join(target, "backlog", "postgres.sql"));
  } finally {
    await server.remove();
  }
}

async function runWriter(instances: readonly KronOptions[]): Promise<void> {
  const writer = fork(new URL("./backlog-writer.js", import.meta.url), [libraryPath, JSON.stringify(instances)]);
  const [, signal] = await once(writer, "exit");
  assert.strictEqual(signal, "SIGKILL", "The writer failed");
}
