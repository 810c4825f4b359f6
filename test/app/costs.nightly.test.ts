/** Costs and a group's own rate in every deployment mode, over HTTP, and across leaders. */

import assert from "node:assert/strict";
import { until } from "../../scripts/harness/deadline.ts";
import { Client, Worker } from "../../src/client.ts";
import { defineTask } from "../../src/index.ts";
import { Database } from "../../src/postgres/database.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { adminToken, ServerRig, silent } from "../client/server-rig.ts";
import { allocatePeers, createNode, deploy, isLeader, modes, skipReasonOf, stopAll } from "../support/modes.ts";
import { noop } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("costs in every mode");
const ask = defineTask<number>("ask", { group: () => "acme", cost: (tokens) => tokens });
const limits = { groupRate: "10/1h" };

const missing = (option: string) => ({ code: "KRON_OPTION_INVALID", details: { option, status: 400 } });

type Caller = Pick<Kron, "queue" | "jobs" | "enqueueMany">;

const jobs = [
  { task: ask, id: "derived", payload: 40 },
  { task: ask, id: "own", payload: 1, cost: 39.5 },
  { task: ask, id: "held", payload: 40 },
];

async function useUpRate(caller: Caller, enqueue = (): Promise<unknown> => caller.enqueueMany(jobs)): Promise<void> {
  await caller.queue("ask").update({ group: "acme", groupRate: "100/1h" });
  await enqueue();
  for (const id of ["derived", "own"]) await caller.jobs.finished(id);
}

async function checkHeldUntilRaised(caller: Caller): Promise<void> {
  await until(
    async () => (await caller.jobs.get("held"))?.delayedBy?.startsWith("rate limit of 100 per 1h for") === true,
    "the job is held",
  );
  await caller.queue("ask").update({ group: "acme", groupRate: "120/1h" });
  assert.strictEqual((await caller.jobs.finished("held")).state, "completed");
}

test("a cluster's next leader picks up the costs and debts", async () => {
  const peers = await allocatePeers("n1", "n2", "n3");
  const nodes = Object.keys(peers).map((id) => createNode(id, peers));
  for (const node of nodes) node.task(ask, limits, noop);
  try {
    await Promise.all(nodes.map((node) => node.start()));
    await useUpRate(nodes[0] as Kron);
    await (await (nodes[0] as Kron).enqueue(ask, 50, { group: "globex" })).result();

    const leading = await Promise.all(nodes.map(isLeader));
    await (nodes[leading.indexOf(true)] as Kron).shutdown();
    const survivor = nodes[leading.indexOf(false)] as Kron;
    await checkHeldUntilRaised(survivor);

    const job = await survivor.enqueue(ask, 1, { group: "globex" });
    await until(async () => /cost of 50 until/.test((await job.get())?.delayedBy ?? ""), "the debt holds the job");
  } finally {
    await stopAll(nodes);
  }
});

test("Client and Worker", async () => {
  const rig = new ServerRig();
  await rig.start();
  const client = new Client(rig.address, { token: adminToken });
  const worker = new Worker(rig.address, { token: adminToken, logger: silent });
  worker.task(ask, limits, noop);
  const running = worker.run();
  try {
    await useUpRate(client);
    await assert.rejects(client.jobs.update("held", { payload: 1 }), { code: "KRON_OPTION_INVALID" });
    await checkHeldUntilRaised(client);

    await assert.rejects(client.enqueue("ask", 5, { group: "other" }), missing("cost"));
    await worker.shutdown();
    await assert.rejects(client.enqueue("ask", 5, { cost: 5 }), missing("group"));
  } finally {
    await worker.shutdown();
    await running;
    client.close();
    await rig.dispose();
  }
});

for (const mode of modes) {
  // The modes that need PostgreSQL come last.
  test.skipRest(skipReasonOf(mode));
  test(mode, async () => {
    const { kron, cliFlags, close } = await deploy(mode);
    try {
      kron.task(ask, limits, noop);
      await useUpRate(kron);
      await checkHeldUntilRaised(kron);

      const byName = await kronAsync(["enqueue", "ask", "--cost", "1", ...cliFlags]);
      assert.match(byName.stderr, /derives its group/);
      assert.strictEqual(await kron.jobs.count({ task: "ask" }), jobs.length);
    } finally {
      await close();
    }
  });
}

test("PostgreSQL's next leader picks up a debt", async () => {
  const { kron, storage, close } = await deploy("postgres leader");
  const successor = new Kron({ store: storage.store, logger: false });
  try {
    for (const each of [kron, successor]) each.task(ask, limits, noop);
    await successor.start();
    await (await kron.enqueue(ask, 50)).result();
    await kron.shutdown();

    const job = await successor.enqueue(ask, 1);
    await until(async () => /cost of 50 until/.test((await job.get())?.delayedBy ?? ""), "the debt holds the job");
  } finally {
    await successor.shutdown();
    await close();
  }
});

test("a producer's transaction", async () => {
  const { kron, storage, close } = await deploy("postgres leader");
  const producer = new Kron({ store: storage.store, role: "producer", logger: false });
  const database = Database.open(storage.store as string);
  try {
    kron.task(ask, limits, noop);
    await producer.start();
    await useUpRate(producer, () => database.transaction((query) => producer.within(query).enqueueMany(jobs)));
    await checkHeldUntilRaised(producer);

    const free = await producer.tenant("acme").enqueue(ask, 0);
    const byName = await database.transaction((query) => producer.within(query).enqueue("ask", 1, { cost: 1 }));
    for (const { state, error } of [await free.finished(), await producer.jobs.finished(byName.id)])
      assert.deepEqual([state, error?.code], ["dead", "KRON_OPTION_INVALID"]);
  } finally {
    await Promise.all([producer.shutdown(), database.close()]);
    await close();
  }
});

test.run();
