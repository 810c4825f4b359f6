/** Format 6 was never published. Its data and its processes are refused, and an export is the way to move. */

import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import type { KronOptions } from "../../src/index.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { allocatePeers } from "../support/modes.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { instancesIn, type Library } from "./frozen-backlog.ts";
import { frozenOptions, runCli } from "./frozen-data.ts";
import { loadDirectory } from "./frozen-files.ts";
import { createPatchedBuild, runPatchedCli } from "./patched-build.ts";

const test = suite("pre-release builds");
const source = repositoryPath("test/golden/unsupported/format-6");
const refusal = { code: "KRON_DATA_VERSION", hint: /kron export/ };

/** This build, with the version numbers of the last pre-release one. */
const oldBuild = createPatchedBuild([
  [/var maxFormat = \d+;/, "var maxFormat = 6;"],
  [/var minFormat = \d+;/, "var minFormat = 6;"],
  [/var minPeerFormat = \d+;/, "var minPeerFormat = 6;"],
  [/var minProtocol = \d+;/, "var minProtocol = 2;"],
  [/var maxProtocol = \d+;/, "var maxProtocol = 2;"],
  [/var schemaVersion = \d+;/, "var schemaVersion = 2;"],
  [/var minSchemaVersion = \d+;/, "var minSchemaVersion = 2;"],
]);
const { Kron: OldKron }: Library = await import(pathToFileURL(join(oldBuild, "index.js")).href);

async function assertCommandRefused(...args: readonly string[]): Promise<void> {
  const { exitCode, stderr } = await kronAsync(args);
  assert.notStrictEqual(exitCode, 0, args.join(" "));
  assert.match(stderr, refusal.hint, args.join(" "));
}

async function assertDirectoryRefused(options: KronOptions & { dataDir: string }): Promise<void> {
  const files = readdirSync(options.dataDir, { recursive: true, withFileTypes: true }).filter((each) => each.isFile());
  const paths = files.map(({ parentPath, name }) => join(parentPath, name));
  const before = new Map(paths.map((path) => [path, readFileSync(path)]));

  await using kron = new Kron({ ...frozenOptions, ...options });
  await assert.rejects(kron.start(), refusal);
  for (const command of ["doctor", "journal repair --accept-loss"])
    await assertCommandRefused(...command.split(" "), "--data-dir", options.dataDir);

  for (const [path, bytes] of before) assert.ok(readFileSync(path).equals(bytes), `${path} has changed`);
}

for (const name of ["directory-file", "directory-lmdb", "only the journal"]) {
  test(`refuses a directory, and leaves it as it was (${name})`, async () => {
    const dataDir = freshDirectory();
    loadDirectory(join(source, name === "directory-lmdb" ? name : "directory-file"), dataDir);
    if (name === "only the journal") rmSync(join(dataDir, "kron.snapshot.pages"));

    await assertDirectoryRefused({ dataDir });
  });
}

test("refuses a cluster node, with or without a snapshot, and leaves it as it was", async () => {
  const root = freshDirectory();
  loadDirectory(source, root);

  for (const node of instancesIn(root, "cluster").slice(0, 2)) await assertDirectoryRefused(node);
});

test("refuses a backup", () =>
  assertCommandRefused("restore", join(source, "backup.kron"), "--data-dir", freshDirectory()));

for (const [name, Leader, Other] of [
  ["an old app can't attach to this version", Kron, OldKron],
  ["this version can't attach to an old app", OldKron, Kron],
] as const) {
  test(name, async () => {
    const options = { ...frozenOptions, dataDir: freshDirectory() };
    await using leader = new Leader(options);
    await leader.start();

    await using other = new Other(options);
    await assert.rejects(other.start({ attach: true }), { code: "KRON_IPC_VERSION" });
  });
}

for (const [name, Member, Newcomer, hint] of [
  ["a node doesn't join a cluster whose format is too new for it", Kron, OldKron, /a newer version/],
  ["this version doesn't join an old cluster", OldKron, Kron, refusal.hint],
] as const) {
  test(name, async () => {
    const [first = "", second = ""] = Object.values(await allocatePeers("n1", "n2"));
    const secret = "the-secret-of-a-cluster-with-two-builds";
    const dataDir = freshDirectory();
    await using member = new Member({ ...frozenOptions, dataDir, cluster: { id: "n1", peers: { n1: first }, secret } });
    await member.start();

    const cluster = { id: "n2", peers: { n1: first, n2: second }, secret };
    await using newcomer = new Newcomer({ ...frozenOptions, dataDir: freshDirectory(), cluster });
    await assert.rejects(newcomer.start(), { code: "KRON_DATA_VERSION", hint });

    const args = ["cluster", "status", "--json", "--data-dir", dataDir];
    const status = await (Member === Kron ? runCli(...args) : runPatchedCli(oldBuild, ...args));
    assert.ok(status.includes(first) && !status.includes(second), status);
  });
}

test.skipRest(postgresMissing);

test("refuses a store, and leaves it as it was", async () => {
  const server = await PostgresServer.start("fsync=off");
  const dump = async () => (await server.dump("kron")).replace(/^\\(un)?restrict .*\n/gm, "");
  try {
    await server.restore("kron", readFileSync(join(source, "postgres.sql"), "utf8"));
    const before = await dump();

    await using kron = new Kron({ ...frozenOptions, store: server.url });
    await assert.rejects(kron.start(), refusal);
    for (const command of ["doctor", "store migrate"])
      await assertCommandRefused(...command.split(" "), "--store", server.url);

    assert.ok((await dump()) === before, "the schema has changed");
  } finally {
    await server.remove();
  }
});

test("an old worker refuses this version's store, and leaves it as it was", async () => {
  const server = await PostgresServer.start("fsync=off");
  const readHead = () => server.sql("select head::text from kron.head");
  try {
    const kron = new Kron({ ...frozenOptions, store: server.url });
    await kron.start();
    await kron.shutdown();
    const before = await readHead();

    await using old = new OldKron({ ...frozenOptions, store: server.url });
    await assert.rejects(old.start(), { code: "KRON_DATA_VERSION", hint: /a newer version/ });
    assert.strictEqual(await readHead(), before);
  } finally {
    await server.remove();
  }
});

test.run();
