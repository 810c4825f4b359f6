/**
 * Each release's frozen backlog: the batches, retries, timers, and outbox rows that were waiting when it was killed.
 *
 * The same work is there once for each stage of an upgrade. A stage has its own tasks, so its jobs wait until the test
 * defines them. Half of the work is in a snapshot, and half only in the log.
 */

import assert from "node:assert/strict";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import type * as Package from "../../src/index.ts";
import type { Kron, KronOptions, RunContext } from "../../src/index.ts";

/** A build of Kron. */
export type Library = typeof Package;

const stages = ["opened", "upgraded", "restarted"] as const;
type Stage = (typeof stages)[number];

const generations = ["snapshot", "log"];
const batchGroups = ["ada", "ada", "bob"];
const retry = { maxAttempts: 100, base: "10s", maxDelay: "10s" } as const;

/** A cluster's data includes its addresses, so they're fixed, below the range of `freePort`. */
const peers = { n1: "127.0.0.1:9381", n2: "127.0.0.1:9382", n3: "127.0.0.1:9383" };
const secret = "the-secret-of-every-frozen-cluster";

/** Returns the options of each instance whose data is under `root`. */
export function instancesIn(root: string, mode: "directory" | "cluster"): (KronOptions & { dataDir: string })[] {
  if (mode === "directory") return [{ dataDir: join(root, "directory") }];
  return Object.keys(peers).map((id) => ({ dataDir: join(root, id), cluster: { id, peers, secret } }));
}

/** Populates a started instance. */
export async function writeBacklog({ batch }: Library, kron: Kron): Promise<void> {
  for (const stage of stages) {
    const neverFull = batch({ size: 10, wait: "10m" }, () => assert.fail("The batch must keep waiting"));
    kron.task(`${stage}:batch`, neverFull);
    kron.task(`${stage}:retry`, { retry }, () => {
      // A real stack trace would put local paths in the checked-in files.
      throw Object.assign(new Error("Out of stock"), { stack: "Error: Out of stock" });
    });
    await kron.queue(stage, { concurrency: 2 }).pause();
    kron.task(`${stage}:timer`, { queue: stage }, () => assert.fail("The queue is paused"));
  }

  for (const generation of generations) {
    for (const stage of stages) {
      await addWork(kron, stage, generation);
      const id = `${stage}:${generation}:retry`;
      await until(async () => (await kron.jobs.get(id))?.state === "retrying", `${id} fails`);
    }
    if (generation === "snapshot") await kron.checkpoint();
  }
}

/** Leaves rows in the outbox, as long as no worker is running. */
export async function writeOutbox(producer: Kron, execute: (sql: string) => Promise<unknown>): Promise<void> {
  for (const stage of stages) await addWork(producer, stage, "outbox", producer.within(execute));
}

async function addWork(kron: Kron, stage: Stage, source: string, transaction?: ReturnType<Kron["within"]>) {
  const { batched, retried, delayed, recurring } = idsOf(stage, source);
  const task = `${stage}:timer`;

  await kron.enqueueMany(
    batched.map((id, index) => ({ id, task: `${stage}:batch`, payload: orderOf(id), group: batchGroups[index] })),
  );
  await kron.enqueue(`${stage}:retry`, orderOf(retried), { id: retried });
  await (transaction ?? kron).enqueue(task, orderOf(delayed), { id: delayed, after: "10s" });
  await (transaction ?? kron).schedule(recurring, { task, every: "1s", payload: orderOf(recurring) });
}

/** Defines a stage's tasks, and asserts that each of its jobs runs once, and that its timers keep firing. */
export async function runStage({ batch }: Library, instances: readonly Kron[], stage: Stage, hasOutbox: boolean) {
  const calls: RunContext[] = [];
  const callsOf = (id: string): RunContext[] => calls.filter(({ timerId }) => timerId === id);
  const echo = (context: RunContext): unknown => {
    calls.push(context);
    return context.payload;
  };

  for (const kron of instances) {
    const echoAll = batch({ size: 10, wait: "100ms" }, (jobs) => jobs.map(echo));
    kron.task(`${stage}:batch`, echoAll);
    kron.task(`${stage}:retry`, { retry }, echo);
    kron.queue(stage, { concurrency: 2 });
    kron.task(`${stage}:timer`, { queue: stage }, echo);
  }

  const [kron] = instances as [Kron];
  assert.ok((await kron.queue(stage).status()).pause, "the queue is still paused");
  await kron.queue(stage).resume();

  for (const source of hasOutbox ? [...generations, "outbox"] : generations) {
    const { batched, retried, delayed, recurring } = idsOf(stage, source);
    await until(() => callsOf(recurring).length >= 2, `${recurring} keeps firing`);

    for (const id of [...batched, retried, delayed]) {
      const { state, result } = await kron.jobs.finished(id);
      assert.deepEqual({ state, result }, { state: "completed", result: orderOf(id) });
      assert.strictEqual(callsOf(id).length, 1, `${id} runs once`);
    }
    if (source !== "outbox") assert.notStrictEqual(callsOf(retried)[0]?.attempt, 1, `${retried} keeps its attempts`);
  }

  for (const { timerId, payload } of calls) assert.deepEqual(payload, orderOf(timerId));
}

function idsOf(stage: Stage, source: string) {
  const id = (name: string): string => `${stage}:${source}:${name}`;
  const batched = batchGroups.map((_, index) => id(`batch-${index}`));
  return { batched, retried: id("retry"), delayed: id("delayed"), recurring: id("recurring") };
}

/** About 2 KB as JSON, and different for each job. */
function orderOf(id: string) {
  const lines = Array.from({ length: 16 }, (_, index) => ({
    image: `https://cdn.example.org/products/${id}/${index}.webp`,
    price: index + 0.99,
    shipsAt: new Date(Date.UTC(2026, index)),
  }));
  return { id, customer: { name: "美咲", phone: null }, lines };
}
