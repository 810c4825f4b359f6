import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { pathToFileURL } from "node:url";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import type { KronOptions } from "../../src/index.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { instancesIn, type Library, writeOutbox } from "./frozen-backlog.ts";
import { saveDirectory, saveSchema } from "./frozen-files.ts";

/** Has the build at `libraryPath`, which writes `format`, leave a backlog in each deployment mode under `target`. */
export async function freezeBacklog(target: string, libraryPath: string, format: number): Promise<void> {
  for (const mode of ["directory", "cluster"] as const) {
    const instances = instancesIn(freshDirectory(), mode);
    await runWriter(libraryPath, instances);
    for (const { dataDir } of instances) saveDirectory(dataDir, join(target, basename(dataDir)));
  }

  const server = await PostgresServer.start();
  try {
    await runWriter(libraryPath, [{ store: server.url }]);

    const { Kron }: Library = await import(pathToFileURL(libraryPath).href);
    const producer = new Kron({ store: server.url, role: "producer" });
    await writeOutbox(producer, (sql) => server.sql(sql));
    await producer.shutdown();

    await saveSchema(server, join(target, "postgres.sql"));
  } finally {
    await server.remove();
  }

  writeFileSync(join(target, "format.txt"), `${format}\n`);
}

async function runWriter(libraryPath: string, instances: readonly KronOptions[]): Promise<void> {
  const writer = fork(new URL("./backlog-writer.js", import.meta.url), [libraryPath, JSON.stringify(instances)]);
  const [, signal] = await once(writer, "exit");
  assert.strictEqual(signal, "SIGKILL", "The writer failed");
}
