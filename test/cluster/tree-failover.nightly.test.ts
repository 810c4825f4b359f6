/** A leader is killed while a tree of jobs is growing, and while it's being cancelled. */

import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { Stores } from "../postgres/stores.ts";
import { allocatePeers } from "../support/modes.ts";
import { freshDirectory } from "../support/runtimes.ts";
import type { KronOptions } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { findLeader, KillableApp } from "./killable-app.ts";
import { clusterSecret } from "./node-network.ts";
import type { TreeAppMethods, TreeAttempt } from "./tree-app.ts";

const test = suite("tree failover", 300_000);
const stores = new Stores(test);

const names = ["n1", "n2", "n3"];
const attemptsBeforeKill = 60;

interface Scene {
  readonly leader: KillableApp<TreeAppMethods>;
  readonly survivor: KillableApp<TreeAppMethods>;
  /** Enqueues a tree, and resolves to its root's ID once it's well under way. */
  plant(depth: number): Promise<string>;
  attempts(): TreeAttempt[];
}

const scenarios: Readonly<Record<string, (scene: Scene) => Promise<void>>> = {
  async "a growing tree has each child once, and wakes every parent"({ leader, survivor, plant, attempts }) {
    const depth = 5;
    const rootId = await plant(depth);
    await leader.kill();
    assert.strictEqual(attempts().filter(({ path }) => path === "").length, 1, "the root is still waiting");

    const leaves = Array.from({ length: 3 ** depth }, (_, leaf) => leaf.toString(3).padStart(depth, "0"));
    assert.deepEqual(await survivor.call("result", rootId), leaves);

    const jobCount = (3 ** (depth + 1) - 1) / 2;
    assert.strictEqual(new Set(attempts().map(({ jobId }) => jobId)).size, jobCount);
    assert.strictEqual(await survivor.call("count"), jobCount);
  },

  async "a cancelled tree stops growing"({ leader, survivor, plant }) {
    const rootId = await plant(100);
    assert.strictEqual(await leader.call("cancel", rootId), true);
    await leader.kill();

    const countUnfinished = () => survivor.call("count", "scheduled waiting running retrying");
    await until(async () => (await countUnfinished()) === 0, "the whole tree has stopped");
    assert.strictEqual(await survivor.call("count", "completed dead"), 0);
  },
};

function testScenarios(mode: string, createOptions: () => Promise<readonly KronOptions[]>): void {
  for (const [title, scenario] of Object.entries(scenarios)) {
    test(`${title}, though the leader ${mode} is killed`, async () => {
      const callsPath = `${freshDirectory()}.jsonl`;
      const apps = (await createOptions()).map(
        (options) => new KillableApp<TreeAppMethods>("./tree-app.js", callsPath, options),
      );
      try {
        await scenario(await createScene(apps, callsPath));
      } finally {
        await Promise.all(apps.map((app) => app.kill()));
      }
    });
  }
}

async function createScene(apps: readonly KillableApp<TreeAppMethods>[], callsPath: string): Promise<Scene> {
  const leader = await findLeader(apps);
  const attempts = (): TreeAttempt[] => {
    const lines = existsSync(callsPath) ? readFileSync(callsPath, "utf8").split("\n").slice(0, -1) : [];
    return lines.map((line) => JSON.parse(line));
  };
  const plant = async (depth: number): Promise<string> => {
    const id = await leader.call("plant", String(depth));
    await until(() => attempts().length >= attemptsBeforeKill, "the tree is growing");
    return id as string;
  };
  return { leader, survivor: apps.find((app) => app !== leader) as Scene["survivor"], plant, attempts };
}

testScenarios("of a cluster", async () => {
  const peers = await allocatePeers(...names);
  return names.map((id) => ({ dataDir: freshDirectory(), cluster: { id, peers, secret: clusterSecret } }));
});

test.skipRest(postgresMissing);

let schemaCount = 0;
testScenarios("on PostgreSQL", async () => {
  const store = { url: stores.url, schema: `trees_${++schemaCount}` };
  return names.map(() => ({ store }));
});

test.run();
