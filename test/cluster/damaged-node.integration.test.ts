/** A node whose journal is damaged has forgotten what it had promised to hold: it does not vote before it has that again. */

import { closeSync, openSync, writeSync } from "node:fs";
import { join } from "node:path";
import { equal, is, ok } from "uvu/assert";
import { until } from "../support/deadline.ts";
import { suite } from "../support/suite.ts";
import { leaderOf, type ServerProcess, startCluster } from "./server-cluster.ts";

const test = suite("damaged nodes", 150_000);
const timer = { every: "1h", task: "none" } as const;

let nodes: readonly ServerProcess[] = [];

test.before(async () => {
  nodes = await startCluster();
});

test("a damaged node gets the state from the others when it starts", async () => {
  const leader = await leaderOf(nodes);
  const [damaged] = nodes.filter((node) => node !== leader);
  ok(damaged !== undefined);
  await leader.client.schedule("before", timer);
  await damaged.client.status("before");
  await damaged.kill();
  damage(damaged);
  await damaged.restart();
  await damaged.process.said(/files of this node are damaged(.|\n)*has the state of the cluster again/);
  await until(() => damaged.client.status("before").catch(() => undefined), "it has the timer");
  const { problems } = (await damaged.command("doctor")) as { readonly problems: readonly unknown[] };
  equal(problems, []);
});

test("entries that only a damaged node and a lost one confirmed are not dropped", async () => {
  const leader = await leaderOf(nodes);
  const [behind, damaged] = nodes.filter((node) => node !== leader);
  ok(behind !== undefined && damaged !== undefined);
  await behind.kill();
  await leader.client.schedule("acknowledged", timer);
  await leader.kill();
  await damaged.kill();
  damage(damaged);

  await behind.restart();
  damaged.begin();
  await damaged.process.said(/No leader gives this node the state yet/);
  is((await behind.status())?.role === "Leader", false, "it had no vote but its own");
  damaged.process.child.kill("SIGTERM");
  is((await damaged.process.ended()).exitCode, 0, "it waits until it is told to end");

  damaged.begin();
  await damaged.process.said(/files of this node are damaged/);
  await leader.restart();
  await damaged.listening();
  for (const node of nodes) {
    await until(() => node.client.status("acknowledged").catch(() => undefined), "it has the timer");
  }
});

test.after(async () => {
  for (const node of nodes) {
    node.client.close();
    await node.kill();
  }
});

/** Spoils the first entries of the journal, with good ones behind them. */
function damage({ dataDir }: ServerProcess): void {
  const file = openSync(join(dataDir, "kron.aof"), "r+");
  writeSync(file, Buffer.alloc(512, 0xff), 0, 512, 512);
  closeSync(file);
}

test.run();
