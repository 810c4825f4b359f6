import assert from "node:assert/strict";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { freePort } from "../../scripts/harness/free-port.ts";
import { migrateDirectory } from "../../src/admin/migrate/migrate-directory.ts";
import { acquireLock } from "../../src/disk/lock.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { readDirectory } from "../../src/host/storage/read-directory.ts";
import { overrideDisk } from "../../src/journal/reader.ts";
import { hashToken } from "../../src/server/auth/secrets.ts";
import { closeSnapshot } from "../../src/snapshot/read-snapshot.ts";
import { systemClock } from "../../src/system/system.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Kron, type KronError } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { frozenOptions, runCli } from "./frozen-data.ts";
import { checkMigrated } from "./oldest/check-migrated.ts";
import { assertIncludes, hashFiles, load, pathOf, refusalOf, releases } from "./oldest/old-data.ts";

const test = suite("migrating a directory or backup");
const options = { progress: { begin: () => undefined, add: () => undefined }, nowMs: Date.now };

async function assertStartIsRefused(dataDir: string): Promise<void> {
  const before = hashFiles(dataDir);
  await assert.rejects(new Kron({ ...frozenOptions, dataDir }).start(), ({ code, hint = "" }: KronError) => {
    assertIncludes(hint, `\`kron migrate --data-dir ${dataDir}\``);
    return code === "KRON_DATA_VERSION";
  });
  assert.deepEqual(hashFiles(dataDir), before);
}

async function assertHasToken(release: string, dataDir: string): Promise<void> {
  const { state, snapshot } = await readDirectory(dataDir, nodeDisk, systemClock());
  await closeSnapshot(snapshot);

  const digest = hashToken(readFileSync(pathOf(release, "token.txt"), "utf8"));
  const tokens = state.tokens?.map((token) => [token.name, token.role, token.digest]);
  assert.deepEqual(tokens, [["ci", "reader", digest]]);
}

for (const release of releases) {
  const journalCommand = release.startsWith("unnumbered") ? "log" : "journal";
  const shownPath = pathOf(release, "directory.json");

  test(`migrates a directory from ${release}, and keeps the original`, async () => {
    const dataDir = load(release);
    const original = hashFiles(dataDir);
    await assertStartIsRefused(dataDir);
    assertIncludes(await refusalOf("KRON_DATA_VERSION", "doctor", "--data-dir", dataDir), "kron migrate");

    await runCli("migrate", "--data-dir", dataDir);
    assert.deepEqual(await migrateDirectory(dataDir, options), { kind: "unnecessary" });

    const now = { ...hashFiles(dataDir), ...hashFiles(join(dataDir, "before-migration")) };
    for (const [name, hash] of Object.entries(original)) assert.equal(now[name], hash, name);
    await assertHasToken(release, dataDir);
    await checkMigrated({ dataDir }, shownPath);
  });

  test(`asks ${release} for a checkpoint, or takes its backup instead`, async () => {
    const dataDir = load(release, "before-checkpoint");
    const original = hashFiles(dataDir);
    await assertStartIsRefused(dataDir);

    const command = `kron ${journalCommand} compact --data-dir ${dataDir}`;
    const isAskedFor = ({ hint = "" }: KronError): boolean => hint.includes(`\`${command}\``);
    await assert.rejects(migrateDirectory(dataDir, options), isAskedFor);
    await assert.rejects(
      migrateDirectory(dataDir, { ...options, from: pathOf(release, "n1.kron") }),
      /isn't a backup of/,
    );
    assert.deepEqual(hashFiles(dataDir), original);

    const unsaved = load(release, "before-checkpoint");
    for (const name of readdirSync(unsaved))
      if (/^(kron.snapshot|history)/.test(name)) rmSync(join(unsaved, name), { recursive: true });
    await assertStartIsRefused(unsaved);
    await assert.rejects(migrateDirectory(unsaved, options), ({ hint = "" }: KronError) =>
      hint.includes(command.replace(dataDir, unsaved)),
    );

    await migrateDirectory(dataDir, { ...options, from: pathOf(release, "backup.kron") });
    await assertHasToken(release, dataDir);
    await checkMigrated({ dataDir }, shownPath);
  });

  test(`recognizes a journal that an offline command of ${release} started`, async () => {
    const dataDir = load(release, "offline");
    await assertStartIsRefused(dataDir);
    assertIncludes(await refusalOf("KRON_DATA_VERSION", "doctor", "--data-dir", dataDir), "kron migrate");
    assertIncludes(
      await refusalOf("KRON_DATA_VERSION", "migrate", "--data-dir", dataDir),
      `kron ${journalCommand} compact`,
    );
  });

  test(`restores a backup from ${release}`, async () => {
    const dataDir = freshDirectory();
    await runCli("restore", pathOf(release, "backup.kron"), "--data-dir", dataDir, "--as-original");
    await checkMigrated({ dataDir }, shownPath);
  });

  test(`migrates a cluster node from ${release} to a directory that can start a cluster`, async () => {
    const dataDir = load(release, "n1");
    const command = `kron backup last.kron --force --uncommitted --data-dir ${dataDir}`;
    await assert.rejects(migrateDirectory(dataDir, options), ({ hint = "" }: KronError) => hint.includes(command));

    await runCli("migrate", "--from", pathOf(release, "n1.kron"), "--data-dir", dataDir);
    const addresses = ["--raft", `127.0.0.1:${await freePort()}`, "--http", `127.0.0.1:${await freePort()}`];
    const env = { KRON_CLUSTER_TOKEN: "a".repeat(32) };
    const server = new KronProcess(["server", "start", ...addresses, "--bootstrap", "--data-dir", dataDir], { env });
    try {
      await server.waitForStderr(/now the cluster leader/);
      assertIncludes(await runCli("timer", "list", "--data-dir", dataDir), "mail");
    } finally {
      server.child.kill();
      await server.exited();
    }
  });
}

for (const release of ["format-1-early", "format-1"]) {
  test(`keeps the jobs that ${release} had evicted`, async () => {
    const [scratch, dataDir] = [freshDirectory(), freshDirectory()];
    mkdirSync(scratch, { recursive: true });
    writeFileSync(join(scratch, "crowd.kron"), gunzipSync(readFileSync(pathOf(release, "crowd.kron.gz"))));
    await runCli("restore", join(scratch, "crowd.kron"), "--data-dir", dataDir, "--as-original");

    const { state, snapshot } = await readDirectory(dataDir, nodeDisk, systemClock());
    await closeSnapshot(snapshot);
    for (const id of ["done", "once"]) assert.ok(state.tombstones.get(id), `${id} has been evicted`);
    await checkMigrated({ dataDir }, pathOf(release, "crowd.json"));
  });
}

test("respects the lock", async () => {
  const dataDir = load("format-2");
  const original = hashFiles(dataDir);

  const lock = acquireLock(dataDir);
  await refusalOf("KRON_DIR_LOCKED", "migrate", "--data-dir", dataDir).finally(() => lock.release());
  assert.deepEqual(hashFiles(dataDir), original);
});

test("says what it can't convert, and changes nothing", async () => {
  const dataDir = load("format-1");
  const history = join(dataDir, "history");
  rmSync(join(history, readdirSync(history).find((name) => name.startsWith("dead")) as string));
  const original = hashFiles(dataDir);

  assert.match(
    await refusalOf("KRON_DATA_VERSION", "migrate", "--data-dir", dataDir),
    /nothing was changed: .*history/,
  );
  assert.deepEqual(hashFiles(dataDir), original);
  assert.ok(!existsSync(join(dataDir, "kron.migrating")));
});

test("never overwrites the original of an earlier migration", async () => {
  const dataDir = load("format-2");
  mkdirSync(join(dataDir, "before-migration"));
  await assert.rejects(migrateDirectory(dataDir, options), /left from an earlier migration/);
});

test("recovers from a crash before any rename or sync", async () => {
  const expected = load("format-1-early");
  await migrateDirectory(expected, options);

  for (let crashAt = 0, hasCrashed = true; hasCrashed; crashAt++) {
    const dataDir = load("format-1-early");
    let count = 0;
    const crashing =
      <Args extends unknown[]>(operation: (...args: Args) => void) =>
      (...args: Args): void => {
        if (count++ >= crashAt) throw new Error("crashed");
        operation(...args);
      };
    const disk = overrideDisk(nodeDisk, {
      rename: crashing(nodeDisk.rename),
      syncDirectory: crashing(nodeDisk.syncDirectory),
    });

    await migrateDirectory(dataDir, options, disk).catch((error: Error) => assert.equal(error.message, "crashed"));
    hasCrashed = count > crashAt;
    if (existsSync(join(dataDir, "kron.migrating"))) await assertStartIsRefused(dataDir);

    await migrateDirectory(dataDir, options);
    const [original, expectedOriginal] = [dataDir, expected].map((path) => hashFiles(join(path, "before-migration")));
    assert.deepEqual(original, expectedOriginal, `after crash ${crashAt}`);
    assert.deepEqual(Object.keys(hashFiles(dataDir)), Object.keys(hashFiles(expected)), `after crash ${crashAt}`);
    await assertHasToken("format-1-early", dataDir);
  }
});

test.run();
