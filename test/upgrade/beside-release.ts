/**
 * `node dist/test/upgrade/beside-release.js <checkout> [mode …]`: upgrades three apps from the release that's built in that
 * checkout, one at a time, rolls them back, and upgrades them again. Jobs wait across every restart.
 */

import assert from "node:assert/strict";
import { dirname, join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { Kron, KronOptions } from "../../src/index.ts";
import { libraryPath } from "../support/library-path.ts";
import { allocatePeers } from "../support/modes.ts";
import { freshDirectory } from "../support/runtimes.ts";
import type { Library } from "./frozen-backlog.ts";
import { runPatchedCli } from "./patched-build.ts";

const [checkout = "", ...chosenModes] = process.argv.slice(2);

const builds = { old: join(resolve(checkout), "dist/lib"), new: dirname(libraryPath) };
type Build = keyof typeof builds;

class Apps {
  readonly #deployment: readonly KronOptions[];
  readonly #running: Kron[] = [];
  readonly #stepCounts = new Map<string, number>();
  #tickCount = 0;
  #round = 0;

  constructor(deployment: readonly KronOptions[]) {
    this.#deployment = deployment;
  }

  async start(index: number, build: Build): Promise<void> {
    const library: Library = await import(pathToFileURL(join(builds[build], "index.js")).href);
    const kron = new library.Kron({ ...this.#deployment[index], logger: quiet });
    const count = (key: string): void => void this.#stepCounts.set(key, (this.#stepCounts.get(key) ?? 0) + 1);

    kron.task("echo", ({ payload }) => payload);
    kron.task("tick", () => void this.#tickCount++);
    kron.task("picky", { maxAttempts: 1 }, ({ payload }) => payload ?? assert.fail("No payload"));
    kron.task("flow", async ({ payload, step, sleep, invoke, waitFor }) => {
      await step("before", ({ idempotencyKey }) => count(idempotencyKey));
      await sleep("rest", 1);
      const answers = [await invoke("child", "echo", payload), await waitFor("go", { timeout: "1d" })];
      await step("after", ({ idempotencyKey }) => count(idempotencyKey));
      return answers;
    });
    await kron.schedule("ticks", { every: "1s", task: "tick" });

    this.#running[index] = kron;
    await kron.start().catch((error: unknown) => {
      if (!library.isKronError(error, "KRON_DIR_LOCKED")) throw error;
      return kron.start({ attach: true });
    });
  }

  async restart(index: number, build: Build): Promise<void> {
    await this.#running[index]?.shutdown();
    await this.start(index, build);
    await this.work();
  }

  /** Each app finishes what its neighbor left in the last round, and leaves the same for the next. */
  async work(): Promise<void> {
    const ticksBefore = this.#tickCount;
    const round = this.#round++;

    await Promise.all(
      this.#running.map(async (kron, index) => {
        if (round > 0) await finishJobs(kron, `${round - 1}:${(index + 1) % this.#running.length}`);
        await leaveJobs(kron, `${round}:${index}`);
      }),
    );
    await until(() => this.#tickCount > ticksBefore, "the timer fires");
    // Each round removes a job, which this erases.
    if (round % 2 === 1) for (const kron of this.#running) await kron.checkpoint();

    assert.deepEqual(new Set(this.#stepCounts.values()), new Set([1]), "each step runs once");
  }

  async stop(): Promise<void> {
    await Promise.all(this.#running.map((kron) => kron.shutdown()));
  }
}

async function leaveJobs(kron: Kron, key: string): Promise<void> {
  await kron.enqueue("flow", key, { id: `flow:${key}`, group: "ada" });
  await kron.enqueue("echo", key, { id: `later:${key}`, after: "1d", dependsOn: [`flow:${key}`] });
  await kron.schedule(`timer:${key}`, { cron: "0 3 1 1 *", task: "echo", payload: key });
  await (await kron.enqueue("picky", null, { id: `dead:${key}` })).finished();
  await kron.enqueueMany([1, 2, 3].map((payload) => ({ task: "echo", payload })));
  await until(async () => (await kron.jobs.get(`flow:${key}`))?.waitingFor?.name === "go", "the job waits");
}

async function finishJobs(kron: Kron, key: string): Promise<void> {
  const resultOf = async (name: string): Promise<unknown> => (await kron.jobs.finished(`${name}:${key}`)).result;

  await kron.jobs.signal(`flow:${key}`, "go", true);
  assert.deepEqual(await resultOf("flow"), [key, true]);
  await kron.jobs.promote(`later:${key}`);
  assert.strictEqual(await resultOf("later"), key);
  await kron.jobs.remove(`later:${key}`);

  await kron.jobs.update(`dead:${key}`, { payload: key });
  await kron.jobs.retry(`dead:${key}`);
  assert.strictEqual(await resultOf("dead"), key);

  assert.strictEqual((await (await kron.timers.trigger(`timer:${key}`)).finished()).result, key);
  await kron.timers.cancel(`timer:${key}`);
}

async function upgrade(deployment: readonly KronOptions[]): Promise<void> {
  const apps = new Apps(deployment);
  const locations = deployment.map(({ dataDir, store }) =>
    dataDir ? ["--data-dir", dataDir] : ["--store", `${store}`],
  );
  const runDoctor = async (build: Build): Promise<void> => {
    for (const location of new Map(locations.map((each) => [each[1], each])).values())
      await runPatchedCli(builds[build], "doctor", ...location);
  };

  await Promise.all(deployment.map((_, index) => apps.start(index, "old")));
  await apps.work();

  // Restarting the last old app leaves a new one as the leader.
  for (const [index, build] of (["new", "new", "old"] as const).entries()) await apps.restart(index, build);

  // The release takes over the log and snapshots that this build has written.
  for (const index of [0, 1]) await apps.restart(index, "old");
  await runDoctor("old");

  for (const index of [0, 1, 2]) await apps.restart(index, "new");
  await apps.stop();

  await runDoctor("new");
  await runDoctor("old");
}

const modes: Record<string, () => Promise<void>> = {
  directory: () => upgrade(Array(3).fill({ dataDir: freshDirectory() })),
  async postgres() {
    const server = await PostgresServer.start("fsync=off");
    await upgrade(Array(3).fill({ store: server.url })).finally(() => server.remove());
  },
  async cluster() {
    const [peers, secret] = [await allocatePeers("n1", "n2", "n3"), "the-secret-of-a-cluster-with-two-builds"];
    await upgrade(Object.keys(peers).map((id) => ({ dataDir: freshDirectory(), cluster: { id, peers, secret } })));
  },
};

for (const [name, run] of Object.entries(modes)) {
  if (chosenModes.length > 0 && !chosenModes.includes(name)) continue;
  await run();
  console.log(`ok ${name}`);
}
