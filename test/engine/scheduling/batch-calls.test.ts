/** Batches across processes, leaders, and formats. `handler/batch.test.ts` covers them through the public API. */

import assert from "node:assert/strict";
import type { Claim } from "../../../src/contract/work-api.ts";
import type { QueueDeclaration } from "../../../src/core/policy/queue.ts";
import { batchDefaults, encodeLimits, type QueueLimits } from "../../../src/core/policy/queue-limits.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("batch calls");
const batched = batchDefaults({ size: 3, waitMs: 1_000 });
const hourly = { count: 1, withinMs: 3_600_000 };

const declare = (limits: QueueLimits): QueueDeclaration => ["mail", ["mail"], ...encodeLimits(limits)];
const sizesOf = (claims: readonly Claim[]) => claims.map(({ call }) => call?.size);

/** Starts an engine that has 12 waiting jobs. */
async function startBacklog() {
  const rig = new EngineRig();
  const workers = new WorkerRig(rig);
  for (let n = 0; n < 12; n++) await rig.add(`job-${n}`, { task: "mail", after: 0 });

  const register = (id: string, limits: QueueLimits) =>
    rig.settle(workers.api.registerWorker({ id, tenant: null, tasks: ["mail"], queues: [declare(limits)] }));
  const runLocally = (limits: QueueLimits): void => {
    rig.engine.queues.declare(declare(limits));
    rig.task("mail", () => rig.sleep(10));
  };
  return { rig, workers, register, runLocally };
}

test("a worker's calls fit in its poll, and one with an ordinary handler gets a job for each slot", async () => {
  const { workers, register } = await startBacklog();
  await register("new", { ...batched, concurrency: 2 });
  await register("old", { concurrency: 2 });

  assert.deepEqual(sizesOf(await workers.claim("new", { max: 5 })), [3, 3, 3, 2, 2]);
  assert.deepEqual(sizesOf(await workers.claim("old", { max: 5 })), [undefined, undefined]);
});

test("a new leader replays a call as one, and counts its jobs singly until they finish", async () => {
  const { workers, register } = await startBacklog();
  await register("w", { ...batched, concurrency: 2 });
  const poll = { max: 3, requestId: "poll" };
  const claims = await workers.claim("w", poll);

  workers.restart();
  assert.deepEqual(await workers.claim("w", poll), claims);
  assert.deepEqual(await workers.claim("w", { max: 9 }), []);

  for (const claim of claims) await workers.succeed("w", claim);
  assert.strictEqual((await workers.claim("w", { max: 9 })).length, 6);
});

test("a call counts once toward a rate, for the next leader too", async () => {
  const { workers, register } = await startBacklog();
  await register("w", { ...batched, concurrency: 9, rate: { ...hourly, count: 2 } });
  await workers.claim("w", { max: 3 });

  workers.restart();
  assert.deepEqual(sizesOf(await workers.claim("w", { max: 9 })), [3, 3, 3]);
});

test("a job that's being cancelled isn't the one that pays for a call", async () => {
  const { rig, workers, register } = await startBacklog();
  await register("w", { ...batched, concurrency: 9, rate: hourly });

  rig.log.isHeld = true;
  void rig.changeJob("job-0", "cancel");
  await rig.clock.advance(0);
  const claims = workers.requestWork("w", { max: 3 });
  await rig.clock.advance(0);
  rig.log.isHeld = false;
  rig.log.commit();

  assert.deepEqual(sizesOf(await rig.settle(claims)), [3, 3, 3]);
  assert.deepEqual(await workers.claim("w", { max: 9 }), []);
});

test("a job that keeps being interrupted by crashes runs alone", async () => {
  const { rig, runLocally } = await startBacklog();
  const runningCounts: number[] = [];
  for (let n = 3; n < 12; n++) await rig.settle(rig.changeJob(`job-${n}`, "cancel"));

  for (let boot = 0; boot < 3; boot++) {
    await rig.clock.advance("10m");
    runLocally(batched);
    await rig.clock.advance(0);
    runningCounts.push([...rig.engine.scheduler.slots.values()].length);
    rig.restart();
  }
  assert.deepEqual(runningCounts, [3, 3, 1]);
});

test.run();
