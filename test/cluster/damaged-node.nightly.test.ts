/**
 * A node with a corrupt journal may have lost entries that it acknowledged, so it mustn't vote until it has recovered
 * them.
 */

import { closeSync, openSync, writeSync } from "node:fs";
import { join } from "node:path";
import { equal, is, ok } from "uvu/assert";
import { kronAsync } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";
import { addTimer, leaderOf, type ServerProcess, startCluster, waitForTimer } from "./server-cluster.ts";

const test = suite("damaged nodes", 150_000);

let nodes: readonly ServerProcess[] = [];

// A node that has recovered has a new, almost empty journal, so each test needs a fresh cluster to damage.
test.beforeEach(async () => {
  nodes = await startCluster();
});

test("a damaged node restores its state from the cluster at startup", async () => {
  const leader = await leaderOf(nodes);
  const [damaged] = nodes.filter((node) => node !== leader);
  ok(damaged !== undefined);
  await addTimer(nodes, "before");
  await waitForTimer(damaged, "before");
  await damaged.kill();
  damage(damaged);
  for (const command of [
    ["journal", "repair"],
    ["backup", `${damaged.dataDir}.kron`],
  ]) {
    const { stderr } = await kronAsync([...command, "--data-dir", damaged.dataDir]);
    ok(stderr.includes("from the rest of its cluster"), stderr);
  }

  await damaged.restart();
  await damaged.process.waitForStderr(/node's files are damaged(.|\n)*Restored this node's state/);
  await waitForTimer(damaged, "before");
  const { problems } = (await damaged.command("doctor")) as { readonly problems: readonly unknown[] };
  equal(problems, []);
});

test("an entry acknowledged only by a damaged node and an unreachable leader isn't lost", async () => {
  const leader = await leaderOf(nodes);
  const [behind, damaged] = nodes.filter((node) => node !== leader);
  ok(behind !== undefined && damaged !== undefined);
  await behind.kill();
  await addTimer([leader, damaged], "acknowledged");
  await leader.kill();
  await damaged.kill();
  damage(damaged);

  await behind.restart();
  damaged.spawn();
  await damaged.process.waitForStderr(/Cannot fetch the cluster state from a leader yet/);
  is((await behind.status())?.role === "Leader", false, "the lagging node can't win an election");
  damaged.process.child.kill("SIGTERM");
  is((await damaged.process.exited()).exitCode, 0, "the damaged node keeps waiting until it's stopped");

  damaged.spawn();
  await damaged.process.waitForStderr(/node's files are damaged/);
  await leader.restart();
  await damaged.listening();
  for (const node of nodes) await waitForTimer(node, "acknowledged");
});

test.afterEach(async () => {
  for (const node of nodes) {
    node.client.close();
    await node.kill();
  }
});

/** Corrupts the journal's first entries and leaves the later ones intact. */
function damage({ dataDir }: ServerProcess): void {
  const file = openSync(join(dataDir, "kron.aof"), "r+");
  writeSync(file, Buffer.alloc(512, 0xff), 0, 512, 512);
  closeSync(file);
}

test.run();
