/**
 * `node dist/test/upgrade/oldest/write.js <built checkout> <name>`: has a release from before format 3 write
 * test/golden/used/<name>. This records how that data was made. Never run it to fix a test.
 */

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { freePort } from "../../../scripts/harness/free-port.ts";
import { PostgresServer } from "../../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { ignoreErrors } from "../../../src/primitives/errors.ts";
import { saveDirectory, saveSchema } from "../frozen-files.ts";

const [checkout, name] = process.argv.slice(2) as [string, string];
const target = repositoryPath(`test/golden/used/${name}`);
const scratch = mkdtempSync(join(tmpdir(), "kron-"));
const cliPath = join(checkout, "dist/lib/kron.js");
const isUnnumbered = name.startsWith("unnumbered");
const timerCommand = isUnnumbered ? "job" : "timer";
const env = { ...process.env, KRON_HOST_NAME: "web-1", KRON_PROCESS_NAME: "shop" };

const node = (...args: string[]): string =>
  execFileSync(process.execPath, args, { env, encoding: "utf8", cwd: scratch });
const cli = (...args: string[]): string => node(cliPath, ...args);
const use = (options: object, shownName: string): string =>
  node(
    fileURLToPath(new URL("workload.js", import.meta.url)),
    checkout,
    JSON.stringify(options),
    join(target, shownName),
  );

/** Writes the directory before and after its last checkpoint, and a backup. */
function writeDirectory(dataDir: string): void {
  use({ dataDir, ...(isUnnumbered ? { segmentBytes: 65_536 } : { segmentSize: 65_536 }) }, "directory.json");
  const { token } = JSON.parse(cli("token", "create", "ci", "--role", "reader", "--json", "--data-dir", dataDir));
  writeFileSync(join(target, "token.txt"), token);

  saveDirectory(dataDir, join(target, "before-checkpoint"));
  cli("backup", join(target, "backup.kron"), "--data-dir", dataDir);
  cli(isUnnumbered ? "log" : "journal", "compact", "--data-dir", dataDir);
  saveDirectory(dataDir, join(target, "directory"));
}

/** Writes a journal that no runtime has ever opened. */
function writeOffline(dataDir: string): void {
  cli(timerCommand, "add", "mail", "--every", "36500d", "--task", "echo", "--payload", "{}", "--data-dir", dataDir);
  saveDirectory(dataDir, join(target, "offline"));
  truncateSync(join(target, "offline", "kron.aof"), 4_096);
}

/** Writes a backup in which the first jobs have been evicted. */
function writeCrowd(dataDir: string): void {
  use({ dataDir, crowd: 12_000 }, "crowd.json");
  cli("backup", "crowd.kron", "--data-dir", dataDir);
  writeFileSync(join(target, "crowd.kron.gz"), gzipSync(readFileSync(join(scratch, "crowd.kron")), { level: 9 }));
}

async function writeStore(): Promise<void> {
  const server = await PostgresServer.start("fsync=off");
  try {
    use({ store: { url: server.url, lease: "2s" } }, "postgres.json");
    await delay(2_500);
    cli("backup", join(target, "postgres.kron"), "--force", "--store", server.url);
    await saveSchema(server, join(target, "postgres.sql"));
  } finally {
    await server.remove();
  }
}

/** Writes a node that has started a cluster, and been given a timer. */
async function writeNode(dataDir: string): Promise<void> {
  const addresses = ["--raft", `127.0.0.1:${await freePort()}`, "--http", `127.0.0.1:${await freePort()}`];
  const bootstrap = cli("server", "start", "--help").includes("--bootstrap") ? ["--bootstrap"] : [];
  const args = [cliPath, "server", "start", ...addresses, ...bootstrap, "--data-dir", dataDir];
  const server = spawn(process.execPath, args, {
    env: { ...env, KRON_CLUSTER_TOKEN: "a".repeat(32) },
    stdio: "ignore",
  });
  const exited = once(server, "exit");

  const addTimer = () => cli(timerCommand, "add", "mail", "--every", "36500d", "--task", "echo", "--data-dir", dataDir);
  for (let tries = 0; tries < 10; tries++) {
    await delay(2_000);
    if (existsSync(join(dataDir, "kron.vote")) && ignoreErrors(addTimer) !== undefined) break;
  }
  server.kill();
  await exited;

  cli("backup", join(target, "n1.kron"), "--force", "--uncommitted", "--data-dir", dataDir);
  saveDirectory(dataDir, join(target, "n1"));
  // A server has no option for its segments' size, and the rest is zeros.
  truncateSync(join(target, "n1", "kron.aof"), 65_536);
}

rmSync(target, { recursive: true, force: true });
mkdirSync(target, { recursive: true });
try {
  writeDirectory(join(scratch, "directory"));
  writeOffline(join(scratch, "offline"));
  if (name.startsWith("format-1")) writeCrowd(join(scratch, "crowd"));
  if (existsSync(join(checkout, "src/postgres"))) await writeStore();
  await writeNode(join(scratch, "n1"));
} finally {
  rmSync(scratch, { recursive: true, force: true });
}
