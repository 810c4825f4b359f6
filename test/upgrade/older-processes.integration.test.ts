/** A process from before format 9 can't run beside this version, so that upgrade takes a full stop. */

import assert from "node:assert/strict";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { allocatePeers } from "../support/modes.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import type { Library } from "./frozen-backlog.ts";
import { frozenOptions, runCli } from "./frozen-data.ts";
import { createPatchedBuild, runPatchedCli } from "./patched-build.ts";

const test = suite("processes from older releases");
const secret = "the-secret-of-a-cluster-with-two-builds";

/** This build, with the version numbers and the handshake of format 8's release. */
const oldBuild = createPatchedBuild([
  [/var maxFormat = \d+;/, "var maxFormat = 8;"],
  [/var minWritableFormat = \d+;/, "var minWritableFormat = 8;"],
  [/welcome\.maxWaits, revision\d*\]/, "welcome.maxWaits]"],
  [/if \(body\[4\] === void 0\)/, "if (false)"],
]);
const { Kron: OldKron }: Library = await import(pathToFileURL(join(oldBuild, "index.js")).href);

for (const [name, Leader, Other] of [
  ["an old app can't attach to this version", Kron, OldKron],
  ["this version can't attach to an old app", OldKron, Kron],
] as const) {
  test(name, async () => {
    const options = { ...frozenOptions, dataDir: freshDirectory() };
    await using leader = new Leader(options);
    await leader.start();

    await using other = new Other(options);
    await assert.rejects(other.start({ attach: true }), { code: "KRON_IPC_VERSION", hint: /Stop every process/ });
  });
}

for (const [name, Member, Newcomer] of [
  ["a node doesn't join a cluster whose format is too new for it", Kron, OldKron],
  ["this version doesn't join an old cluster", OldKron, Kron],
] as const) {
  test(name, async () => {
    const [first = "", second = ""] = Object.values(await allocatePeers("n1", "n2"));
    const dataDir = freshDirectory();
    await using member = new Member({ ...frozenOptions, dataDir, cluster: { id: "n1", peers: { n1: first }, secret } });
    await member.start();

    const cluster = { id: "n2", peers: { n1: first, n2: second }, secret };
    await using newcomer = new Newcomer({ ...frozenOptions, dataDir: freshDirectory(), cluster });
    await assert.rejects(newcomer.start(), { code: "KRON_DATA_VERSION" });

    const args = ["cluster", "status", "--json", "--data-dir", dataDir];
    const status = await (Member === Kron ? runCli(...args) : runPatchedCli(oldBuild, ...args));
    assert.ok(status.includes(first) && !status.includes(second), status);
  });
}

test("a member that's upgraded on its own refuses the old leader, and the others carry on", async () => {
  const peers = await allocatePeers("n1", "n2", "n3");
  const optionsOf = (id: string) => ({ ...frozenOptions, dataDir: freshDirectory(), cluster: { id, peers, secret } });
  const options = optionsOf("n3");
  await using first = new OldKron(optionsOf("n1"));
  await using second = new OldKron(optionsOf("n2"));
  await using third = new OldKron(options);
  await Promise.all([first, second, third].map((kron) => kron.start()));
  await third.shutdown();
  await first.enqueue("mail", null, { id: "kept" });

  await using upgraded = new Kron(options);
  await assert.rejects(upgraded.start(), { code: "KRON_DATA_VERSION", hint: /Stop every node/ });
  assert.strictEqual((await second.jobs.get("kept"))?.state, "waiting");
});

test.skipRest(postgresMissing);

test("a worker from format 6 refuses this version's store, and leaves it as it was", async () => {
  const build = createPatchedBuild([[/var schemaVersion = \d+;/, "var schemaVersion = 2;"]]);
  const { Kron: OlderKron }: Library = await import(pathToFileURL(join(build, "index.js")).href);
  const server = await PostgresServer.start("fsync=off");
  const readHead = () => server.sql("select head::text from kron.head");
  try {
    const kron = new Kron({ ...frozenOptions, store: server.url });
    await kron.start();
    await kron.shutdown();
    const before = await readHead();

    await using old = new OlderKron({ ...frozenOptions, store: server.url });
    await assert.rejects(old.start(), { code: "KRON_DATA_VERSION", hint: /a newer version/ });
    assert.strictEqual(await readHead(), before);
  } finally {
    await server.remove();
  }
});

test.run();
