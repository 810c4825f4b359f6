/**
 * `node dist/test/upgrade/freeze-used.js <checkout>`: has the release that's built in that checkout write a used state to
 * test/golden/used/format-<number>. It never replaces one.
 */

import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import type { KronOptions } from "../../src/index.ts";
import { freshDirectory } from "../support/runtimes.ts";
import type { Library } from "./frozen-backlog.ts";
import { saveDirectory, saveSchema } from "./frozen-files.ts";
import { runPatchedCli } from "./patched-build.ts";
import { clusterIn, type Shown, usedStatesPath, writeUsedOutbox } from "./used-state.ts";

const checkout = resolve(process.argv[2] ?? "");
const build = join(checkout, "dist/lib");
const format = /maxFormat = (\d+)/.exec(readFileSync(join(checkout, "src/core/model/format.ts"), "utf8"))?.[1] ?? "";
const target = join(usedStatesPath, `format-${format}`);
mkdirSync(target);

async function runWriter(name: string, deployment: readonly KronOptions[]): Promise<void> {
  const writer = fork(new URL("./used-writer.js", import.meta.url), [build, format, JSON.stringify(deployment)]);
  let shown: Shown | undefined;
  writer.once("message", (message: Shown) => {
    shown = message;
  });

  await once(writer, "close");
  assert.ok(shown, "The writer failed");
  writeFileSync(join(target, `${name}.json`), `${JSON.stringify(shown)}\n`);
}

const dataDir = freshDirectory();
await runWriter("directory", [{ dataDir }]);
saveDirectory(dataDir, join(target, "directory"));
await runPatchedCli(build, "backup", join(target, "backup.kron"), "--data-dir", dataDir);

const nodes = clusterIn(freshDirectory());
await runWriter("cluster", nodes);
for (const node of nodes) saveDirectory(node.dataDir, join(target, basename(node.dataDir)));

const server = await PostgresServer.start("fsync=off");
try {
  await runWriter("postgres", [{ store: server.url }]);

  const { Kron }: Library = await import(pathToFileURL(join(build, "index.js")).href);
  const producer = new Kron({ store: server.url, role: "producer" });
  await writeUsedOutbox(producer, Number(format));
  await producer.shutdown();

  await saveSchema(server, join(target, "postgres.sql"));
} finally {
  await server.remove();
}
console.log(`Wrote ${target}`);
