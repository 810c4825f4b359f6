import assert from "node:assert/strict";
import { Client, type RunContext, Worker } from "../../src/client.ts";
import { suite } from "../support/suite.ts";
import { adminToken, ServerRig, silent } from "./server-rig.ts";

const test = suite("a worker with a backlog of short jobs");
const rig = new ServerRig();

test.before(() => rig.start());
test.after(() => rig.dispose());

test("each job runs once, in its first attempt, across workers that shut down in the middle", async () => {
  const client = new Client(rig.address, { token: adminToken });
  const payloads = Array.from({ length: 1_500 }, (_, number) => ({
    number,
    at: new Date(number),
    bytes: Buffer.of(1),
  }));
  await Promise.all(payloads.map((payload) => client.enqueue("mail", payload)));

  const seen: RunContext<{ readonly number: number }>[] = [];
  while (seen.length < payloads.length) {
    const stopAt = Math.min(payloads.length, seen.length + 300);
    const worker = new Worker(rig.address, { token: adminToken, concurrency: 4, logger: silent });
    let shutdown: Promise<void> | undefined;
    worker.task<{ readonly number: number }>("mail", (context) => {
      if (seen.push(context) === stopAt) shutdown = worker.shutdown();
    });
    await worker.run();
    await shutdown;

    const { running, waiting } = await client.queue("mail").counts();
    assert.deepEqual([running, waiting], [0, payloads.length - seen.length]);
  }

  assert.deepEqual(
    seen.map(({ payload }) => payload).sort((a, b) => a.number - b.number),
    payloads,
  );
  assert.ok(seen.every(({ attempt }) => attempt === 1));
  client.close();
});

test("a queue with a concurrency of 1 keeps its order across workers, and around an urgent job", async () => {
  const client = new Client(rig.address, { token: adminToken });
  const numbers = Array.from({ length: 600 }, (_, number) => number);
  await client.enqueueMany(numbers.map((payload) => ({ task: "serial", payload })));

  const seen: number[] = [];
  for (const stopAt of [300, numbers.length + 1]) {
    const worker = new Worker(rig.address, { token: adminToken, logger: silent });
    let shutdown: Promise<void> | undefined;
    worker.task<number>("serial", { concurrency: 1 }, async ({ payload }) => {
      if (seen.push(payload) === stopAt) shutdown = worker.shutdown();
      if (payload === 200) await client.enqueue("serial", -1, { priority: -1 });
    });
    await worker.run();
    await shutdown;
  }

  assert.deepEqual(seen, numbers.toSpliced(201, 0, -1));
  client.close();
});

test.run();
