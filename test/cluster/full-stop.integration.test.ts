/** Stopping every node of a cluster while jobs are running. */

import { equal } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { allocatePeers, createNode, stopAll } from "../support/modes.ts";
import { freshDirectory } from "../support/runtimes.ts";
import type { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("stopping a whole cluster");

const instances: Kron[] = [];

test.after(() => stopAll(instances));

test("jobs that finish after the majority has stopped don't run again", async () => {
  // With two busy nodes, at least one isn't the next leader.
  const busyIds = ["n1", "n2"];
  const peers = await allocatePeers(...busyIds, "n3", "n4");
  const directories = Object.keys(peers).map((id) => [id, freshDirectory()] as const);
  const finishers: (() => void)[] = [];
  const startAll = (handler: () => unknown) =>
    Promise.all(
      directories.map(async ([id, dataDir]) => {
        const kron = createNode(id, peers, { dataDir });
        instances.push(kron);
        kron.task(id, handler);
        await kron.start();
        return kron;
      }),
    );

  const nodes = await startAll(() => new Promise((resolve) => finishers.push(() => resolve("first"))));
  for (const id of busyIds) await nodes[0]?.enqueue(id, null, { id });
  await until(() => finishers.length === busyIds.length, "both jobs are running");

  await Promise.all(nodes.splice(busyIds.length).map((kron) => kron.shutdown()));
  for (const finish of finishers) finish();
  await Promise.all(nodes.map((kron) => kron.shutdown({ timeout: "1s" })));

  const [restarted] = await startAll(() => "second");
  for (const id of busyIds) equal((await restarted?.jobs.finished(id))?.result, "first");
});

test.run();
