/** A leader is killed while jobs are being restarted, through itself and through its followers. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { Stores } from "../postgres/stores.ts";
import { allocatePeers } from "../support/modes.ts";
import { freshDirectory } from "../support/runtimes.ts";
import type { KronOptions } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { findLeader, KillableApp, noAnswer } from "./killable-app.ts";
import { clusterSecret } from "./node-network.ts";
import type { RestartAppMethods, StepCall } from "./restart-app.ts";

const test = suite("restart failover", 300_000);
const stores = new Stores(test);

const names = ["n1", "n2", "n3"];
const restarts = ["retryFrom", "retryManyFrom", "retryOver", "updateFrom"] as const;
const jobsPerLane = 6;

type App = KillableApp<RestartAppMethods>;
type Restart = (typeof restarts)[number];

async function checkRestarts(options: readonly KronOptions[]): Promise<void> {
  const callsPath = `${freshDirectory()}.jsonl`;
  const apps: App[] = options.map((each) => new KillableApp("./restart-app.js", callsPath, each));
  try {
    const { survivor, outcomes } = await restartWhileKilling(apps);
    for (const { id, restart, answer } of outcomes) {
      const { payload, restartCount } = (await survivor.call("inspect", id)) as Record<string, unknown>;
      const allowedCounts = answer === true ? [1] : answer === noAnswer ? [0, 1] : [0];
      assert.ok(allowedCounts.includes(restartCount as number), `${id} got ${answer}, and ${restartCount} restarts`);
      assert.strictEqual(payload, restart === "updateFrom" && restartCount === 1 ? "new" : "old", id);

      // This runs an edited job, and shows that any other has kept the steps that it should have.
      assert.strictEqual(await survivor.call("retry", id), true, id);
      await survivor.call("inspect", id);

      const renewed = restartCount === 0 ? [] : [...(restart === "retryOver" ? ["reserve"] : []), "charge", "ship"];
      assert.deepEqual(stepsByKey(callsPath, id), ["reserve", "charge", "ship", ...renewed], id);
    }
  } finally {
    await Promise.all(apps.map((app) => app.kill()));
  }
}

/** Each app makes every kind of restart at once, over and over. The leader is killed as the first round is answered. */
async function restartWhileKilling(apps: readonly App[]) {
  const lanes = apps.flatMap((app, index) =>
    restarts.map((restart) => {
      const ids = Array.from({ length: jobsPerLane }, (_, job) => `${restart}-${index}-${job}`);
      return { app, restart, ids };
    }),
  );
  for (const { app, ids } of lanes)
    for (const state of await Promise.all(ids.map((id) => app.call("enqueue", id)))) assert.strictEqual(state, "dead");

  const leader = await findLeader(apps);
  const outcomes: { readonly id: string; readonly restart: Restart; readonly answer: unknown }[] = [];
  await Promise.all(
    lanes.map(async ({ app, restart, ids }) => {
      for (const id of ids) {
        const answer = await app.call(restart, id);
        if (outcomes.push({ id, restart, answer }) === lanes.length) await leader.kill();
      }
    }),
  );

  assert.ok(
    outcomes.some(({ answer }) => answer === noAnswer),
    "the kill cut a restart short",
  );
  return { survivor: apps.find((app) => app !== leader) as App, outcomes };
}

/** Returns a step's name for each key that a job has used, in order. An interrupted step repeats its key. */
function stepsByKey(callsPath: string, id: string): string[] {
  const lines = readFileSync(callsPath, "utf8").split("\n").slice(0, -1);
  const calls = lines.map((line) => JSON.parse(line) as StepCall).filter(({ jobId }) => jobId === id);
  return [...new Map(calls.map(({ key, step }) => [key, step])).values()];
}

test("a restart takes effect once or not at all when a cluster's leader is killed", async () => {
  const peers = await allocatePeers(...names);
  await checkRestarts(
    names.map((id) => ({ dataDir: freshDirectory(), cluster: { id, peers, secret: clusterSecret } })),
  );
});

test.skipRest(postgresMissing);

test("a restart takes effect once or not at all when the leader on PostgreSQL is killed", () =>
  checkRestarts(names.map(() => ({ store: stores.url }))));

test.run();
