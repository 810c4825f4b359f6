/** Erasure on demand in every deployment mode, and what `kron journal compact` says about it. */

import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is, not, ok } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import type { Erasure } from "../../../src/contract/results/erasure-results.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { allocatePeers, createNode, deploy, isLeader, skipReasonOf, stopAll } from "../../support/modes.ts";
import { codeOf, createKron, freshDirectory } from "../../support/runtimes.ts";
import type { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { definePlantedTasks, findInFiles, findInTables } from "./markers.ts";

const test = suite("erasure in every mode", 120_000);
const marker = "zq7gone";

/** The IDs have no marker, since the replies to these calls keep them for ten minutes. */
async function plant(kron: Kron): Promise<void> {
  const jobs = [
    await kron.enqueue("echo", "someone else", { id: "other" }),
    await kron.enqueue("succeed", marker, { group: "customer", tags: [marker] }),
    await kron.enqueue("fail", marker, { group: "customer" }),
  ];
  await kron.enqueue("echo", marker, { group: "customer", after: "1d" });
  await Promise.allSettled(jobs.map((job) => job.result()));
  await until(async () => (await kron.jobs.count({ task: "mourn", state: "completed" })) === 1, "onDead has run");
  await kron.checkpoint();
}

async function compact(flags: readonly string[]): Promise<{ status: unknown; isErased: boolean; erasure: Erasure }> {
  const { exitCode: status, stdout, stderr } = await kronAsync(["journal", "compact", "--json", ...flags]);
  ok(stdout !== "", stderr);
  return { ...JSON.parse(stdout), status };
}

for (const mode of ["attached", "server", "postgres leader", "postgres follower"] as const) {
  test(`checkpoint() erases a removed group: ${mode}`, async () => {
    const reason = skipReasonOf(mode);
    if (reason !== undefined) return test.skipRest(reason);

    const { kron, storage, cliFlags, close } = await deploy(
      mode,
      {},
      { define: definePlantedTasks, setup: async () => undefined },
    );
    const find = async (): Promise<string[]> =>
      storage.dataDir === undefined
        ? findInTables(storage.store as string, marker)
        : findInFiles(storage.dataDir, marker);
    try {
      await plant(kron);
      not.equal(await find(), []);

      await kron.jobs.removeMany({ group: "customer" });
      await kron.checkpoint();
      equal(await find(), []);
      is((await kron.jobs.get("other"))?.result, "someone else");

      const { status, isErased, erasure } = await compact(cliFlags);
      equal([status, isErased, erasure.left], [0, true, []]);
    } finally {
      await close();
    }
  });
}

test("on PostgreSQL, a worker that only starts and shuts down finishes an overdue pass", async () => {
  if (postgresMissing !== undefined) return test.skipRest(postgresMissing);

  const server = await PostgresServer.start("fsync=off");
  const store = { url: server.url };
  try {
    const clock = new VirtualClock(Date.now() - 3 * 86_400_000);
    await using past = createKron({ dataDir: undefined, store, clock });
    await past.start();
    await past.jobs.remove((await past.enqueue("echo", marker, { after: "90d" })).id);
    await past.shutdown();
    not.equal(await findInTables(server.url, marker), []);

    await using worker = createKron({ dataDir: undefined, store });
    await worker.start();
    await worker.shutdown();
    equal(await findInTables(server.url, marker), []);
  } finally {
    await server.remove();
  }
});

test("a cluster names a node that's down, which erases when it's back", async () => {
  const peers = await allocatePeers("n1", "n2", "n3");
  const directories = Object.keys(peers).map(() => freshDirectory());
  const open = (at: number): Kron => {
    const kron = createNode(`n${at + 1}`, peers, { dataDir: directories[at] as string });
    definePlantedTasks(kron);
    return kron;
  };
  const nodes = directories.map((_, at) => open(at));
  const find = (at: number): string[] => findInFiles(directories[at] as string, marker);

  try {
    await Promise.all(nodes.map((node) => node.start()));
    const leader = (await Promise.all(nodes.map(isLeader))).indexOf(true);
    const [follower, down] = [(leader + 1) % 3, (leader + 2) % 3];
    const kron = nodes[leader] as Kron;
    const flags = ["--data-dir", directories[follower] as string];

    await plant(kron);
    await until(() => find(down).length > 0, "every node has the marker");
    writeFileSync(join(directories[follower] as string, `kron.aof.torn-${Date.now()}`), marker);
    await nodes[down]?.shutdown();
    await kron.jobs.removeMany({ group: "customer" });

    const { status, isErased, erasure } = await compact(flags);
    const left = erasure.left.filter((leftover) => leftover.kind === "node").map(({ address }) => address);
    equal([status, isErased, left], [6, false, [peers[`n${down + 1}`]]]);
    equal(find(follower), []);

    nodes[down] = open(down);
    await nodes[down].start();
    await until(
      () => find(down).length === 0,
      () => `the node has erased ${find(down)}`,
    );
    await until(async () => (await codeOf(() => kron.checkpoint())) === "none", "the leader has heard from it");
    equal((await compact(flags)).erasure.left, []);
    equal([0, 1, 2].flatMap(find), []);
    is((await nodes[down].jobs.get("other"))?.result, "someone else");
  } finally {
    await stopAll(nodes);
  }
});

test("the leader erases its journal even if a node has only just stopped", async () => {
  const peers = await allocatePeers("n1", "n2", "n3");
  const directories = Object.keys(peers).map(() => freshDirectory());
  const nodes = directories.map((dataDir, at) => createNode(`n${at + 1}`, peers, { dataDir }));

  try {
    await Promise.all(nodes.map((node) => node.start()));
    const leader = (await Promise.all(nodes.map(isLeader))).indexOf(true);
    const kron = nodes[leader] as Kron;
    const { id } = await kron.enqueue("echo", marker, { after: "1d" });
    const down = (leader + 1) % 3;
    await until(() => directories.every((each) => findInFiles(each, marker).length > 0), "every node has the marker");
    await nodes[down]?.shutdown();
    await kron.jobs.remove(id);

    const error = await kron.checkpoint().catch((cause) => cause);
    equal(
      (error.details as Erasure).left.map(({ kind }) => kind),
      ["node"],
    );
    equal(findInFiles(directories[leader] as string, marker), []);
  } finally {
    await stopAll(nodes);
  }
});

test("with Kron stopped, the command erases what was removed and what has expired, and output too", async () => {
  const dataDir = freshDirectory();
  const flags = ["--data-dir", dataDir];
  const clock = new VirtualClock(new Date(Date.now() - 40 * 86_400_000).toISOString());
  const old = createKron({ dataDir, clock });
  definePlantedTasks(old);
  await old.start();
  await old.enqueue("succeed", "zq7expired", { id: "zq7expired" });
  await old.schedule(`${marker}-timer`, { every: "100d", command: ["echo", marker], group: marker });
  await old.timers.trigger(`${marker}-timer`);
  await until(async () => {
    await clock.advance("1s");
    return (await old.jobs.count({ state: "completed" })) === 2;
  }, "both have run");
  await old.timers.removeMany({ group: marker });
  await old.jobs.removeMany({ group: marker });
  await old.shutdown();
  ok(
    findInFiles(dataDir, marker).some((name) => name.startsWith("logs")),
    `${readdirSync(dataDir)}`,
  );

  const { status, erasure } = await compact(flags);
  equal([status, erasure.left, findInFiles(dataDir, "zq7")], [0, [], []]);
  is((await kronAsync(["doctor", ...flags])).exitCode, 0);
});

test.run();
