/**
 * A rolling deploy and a rollback with real processes, in every deployment mode. Each step must keep every limit and
 * pause.
 */

import assert from "node:assert/strict";
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { until } from "../../scripts/harness/deadline.ts";
import { Client } from "../../src/client.ts";
import { adminToken, ServerRig } from "../client/server-rig.ts";
import { deploy, modes, skipReasonOf } from "../support/modes.ts";
import { freshDirectory } from "../support/runtimes.ts";
import type { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { changes, type Release } from "./definitions.ts";

type Operator = Pick<Kron, "queue" | "queues" | "enqueue" | "enqueueMany" | "jobs">;

function tasksOf(kind: string, releases: readonly Release[]): string[] {
  return Object.entries(changes)
    .filter(([, change]) => releases.some((release) => release in change))
    .map(([task]) => `${kind}-${task}`);
}

/**
 * Pauses and overrides the old release's queues, and uses up their rates. Returns the IDs of jobs that must never
 * start.
 */
async function holdBack(kron: Operator): Promise<string[]> {
  for (const { name, tasks } of await kron.queues()) {
    if (name.startsWith("paused")) await kron.queue(name).pause();
    if (name.startsWith("overridden")) await kron.queue(name).update({ globalConcurrency: 1 });
    if (name.startsWith("rate")) await (await kron.enqueue(tasks[0] as string, ".")).result();
  }

  const tasks = ["paused", "rate"].flatMap((kind) => tasksOf(kind, ["old", "new"]));
  await kron.enqueueMany(tasks.map((task) => ({ task, id: task, payload: "." })));
  return tasks;
}

async function checkSchemas(kron: Operator, releases: readonly Release[]): Promise<void> {
  const payloads = [...releases, ...releases.toReversed(), ...releases];
  const jobs = await kron.enqueueMany(payloads.map((payload) => ({ task: "mail", payload, retry: false })));
  assert.deepEqual(
    await Promise.all(jobs.map((job) => job.result())),
    payloads.map((release) => [release, 1]),
  );

  const invalid = await kron.enqueue("mail", "neither");
  assert.strictEqual((await invalid.finished()).error?.code, "KRON_PAYLOAD_INVALID");
}

async function checkConcurrency(kron: Operator, releases: readonly Release[]): Promise<void> {
  const payload = freshDirectory();
  const tasks = ["concurrency", "overridden"].flatMap((kind) => tasksOf(kind, releases));
  const jobs = await kron.enqueueMany([...tasks, ...tasks, ...tasks].map((task) => ({ task, payload })));

  // Once a later job has finished in each process, it has had the chance to start these.
  for (const release of releases) await (await kron.enqueue(`only-${release}`)).result();
  const overLimit = (await kron.queues()).filter(
    ({ name, running }) => running > (name.startsWith("overridden") ? 1 : releases.length),
  );
  assert.deepEqual(overLimit, []);

  writeFileSync(payload, "");
  await Promise.all(jobs.map((job) => job.result()));
}

async function deployAndRollBack(kron: Operator, flags: readonly string[]): Promise<void> {
  const processes = new Map<Release, ChildProcess>();
  const start = async (release: Release): Promise<void> => {
    processes.set(release, fork(new URL("./release-process.js", import.meta.url), [release, ...flags]));
    await (await kron.enqueue(`only-${release}`)).result();
  };
  const stop = async (release: Release): Promise<void> => {
    const child = processes.get(release) as ChildProcess;
    child.disconnect();
    await once(child, "exit");
    processes.delete(release);
    await until(
      async () => (await kron.queues()).every(({ name }) => name !== `only-${release}`),
      "its queue is no longer listed",
    );
  };

  try {
    await start("old");
    const heldIds = await holdBack(kron);

    for (const step of [() => start("new"), () => stop("old"), () => start("old"), () => stop("new")]) {
      await step();
      const releases = [...processes.keys()];
      await checkConcurrency(kron, releases);
      await checkSchemas(kron, releases);
      for (const id of heldIds)
        assert.strictEqual((await kron.jobs.get(id))?.state, "waiting", `${id} with ${releases}`);
    }

    for (const { name, isPaused } of await kron.queues()) if (isPaused) await kron.queue(name).resume();
    for (const task of tasksOf("paused", ["old"])) await (await kron.enqueue(task, ".")).result();
  } finally {
    for (const child of processes.values()) if (child.kill("SIGKILL")) await once(child, "exit");
  }
}

const test = suite("two releases side by side", 300_000);

test("workers", async () => {
  const rig = new ServerRig();
  await rig.start();
  const client = new Client(rig.address, { token: adminToken });
  try {
    await deployAndRollBack(client, ["--server", rig.address, adminToken]);
  } finally {
    client.close();
    await rig.dispose();
  }
});

// Apps only execute for a cluster's leader, so there's no point in attaching them to a follower's directory.
for (const mode of modes.filter((each) => each !== "cluster follower")) {
  test.skipRest(skipReasonOf(mode));
  test(`apps in ${mode} mode`, async () => {
    const { kron, cliFlags, close } = await deploy(mode);
    await deployAndRollBack(kron, cliFlags).finally(close);
  });
}

test.run();
