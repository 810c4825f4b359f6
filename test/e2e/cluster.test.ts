import * as assert from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../src/client.ts";
import { leaderOf, startCluster, token } from "../cluster/server-cluster.ts";
import { suite } from "../support/suite.ts";

const test = suite("three-node cluster, end to end");

test("a job acknowledged by the leader runs once after the leader is killed", async () => {
  const nodes = await startCluster();
  const urls = nodes.map(({ url }) => url);
  const client = new Client(urls, { token, deadline: "60s" });
  await client.enqueue("charge", { cents: 500 }, { id: "order-42" });

  const leader = await leaderOf(nodes);
  await leader.kill();
  const charges: unknown[] = [];
  const worker = new Worker(urls, { token, logger: quiet });
  worker.task("charge", ({ payload }) => charges.push(payload));
  const running = worker.run();

  assert.is((await client.jobs.finished("order-42")).state, "completed");
  assert.equal(charges, [{ cents: 500 }]);
  await worker.shutdown();
  await running;
  await Promise.all(nodes.map((node) => node.kill()));
});

test.run();
