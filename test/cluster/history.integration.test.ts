/** Search, run logs, bulk operations, global pauses and tombstones on a cluster of three real servers. */

import { equal, is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../src/client.ts";
import { suite } from "../support/suite.ts";
import { leaderOf, nodesOf, type ServerProcess, startCluster, token } from "./server-cluster.ts";

const test = suite("cluster history", 150_000);

let nodes: readonly ServerProcess[] = [];
let client: Client;
let worker: Worker;
const refunded: unknown[] = [];

test.before(async () => {
  nodes = await startCluster();
  const urls = nodes.map(({ url }) => url);
  client = new Client(urls, { token });
  worker = new Worker(urls, { token, logger: quiet, concurrency: 1_000 });
  worker.task("mail", () => undefined);
  worker.task("refund", { tags: ["money"] }, ({ payload, isManual, log, progress }) => {
    log.info("contacted the bank");
    progress(0.5);
    if (!isManual) throw new Error("Declined by the bank");
    refunded.push(payload);
  });
  void worker.run();
});

test.after(async () => {
  await worker.shutdown({ drain: 0 });
  client.close();
  for (const node of nodes) {
    node.client.close();
    await node.kill();
  }
});

test("a node that catches up from a snapshot has the full history when it becomes leader", async () => {
  const [first, second, lagging] = nodes as [ServerProcess, ServerProcess, ServerProcess];
  const { cluster } = (await lagging.command("cluster", "status")) as { cluster: { nodeId: number } };
  await lagging.kill();
  await (await client.enqueue("refund", { order: 42 }, { id: "refund:42", retry: false })).finished();
  // The state retains only the latest 10,000 finished jobs. The payloads fill the journal's first segment.
  const payload = "x".repeat(350);
  for (let offset = 0; offset < 12_000; offset += 1_000) {
    const jobs = Array.from({ length: 1_000 }, (_, n) => ({ task: "mail", id: `mail:${offset + n}`, payload }));
    await (await client.enqueueMany(jobs)).at(-1)?.finished();
  }
  await client.pauseAll({ for: "2h", reason: "migration" });
  const { cursor } = await client.jobs.list({ task: "mail", limit: 3 });
  const secondPage = await client.jobs.list({ task: "mail", limit: 3, cursor });
  const isUnresponsive = async () =>
    (await nodesOf(await leaderOf([first, second]))).find(({ health }) => health === "unresponsive");
  await until(isUnresponsive, "the leader reports the node as unresponsive");
  await first.compactWithNodeDown();

  await lagging.restart();
  await until(async () => {
    const leader = await leaderOf(nodes);
    if (leader === lagging) return leader;
    // The transfer is rejected until the node has caught up.
    await leader.command("cluster", "transfer", String(cluster.nodeId)).catch(() => undefined);
    return undefined;
  }, "the restarted node is the leader");
  ok(/too far behind/.test(lagging.process.stderr), "the node fetched a snapshot");
  await first.kill();

  equal(await client.jobs.list({ task: "mail", limit: 3, cursor }), secondPage);
  const [found] = await client.jobs.history("refund:42");
  const { log, progress, process: executor } = found ?? {};
  equal([found?.jobId, log?.map(({ message }) => message)], ["refund:42", ["contacted the bank"]]);
  equal([progress, executor?.pid], [{ fraction: 0.5 }, process.pid]);
  is((await client.enqueue("mail", undefined, { id: "mail:7" })).isDuplicate, true);
  // A follower forwards the change to the leader.
  is(((await second.command("job", "retry", "--tag", "money")) as { changedCount: number }).changedCount, 1);
  is((await lagging.status())?.pauses[0]?.reason, "migration");
  is((await client.resumeAll()).waitingCount, 1);
  is((await client.jobs.finished("refund:42")).state, "completed");
  equal(refunded, [{ order: 42 }]);
  const { items } = (await second.command("search", "id:refund:42")) as { items: { outcome: string }[] };
  is(items.at(-1)?.outcome, "DEAD");
});

test.run();
