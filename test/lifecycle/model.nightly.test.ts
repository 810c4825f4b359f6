/** Runs the random sequences from `model.test.ts` against an attached app, a server, a cluster, and PostgreSQL. */

import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { Stores } from "../postgres/stores.ts";
import { roundsOf, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { checkSequence } from "./check.ts";
import { checkDependencies } from "./check-dependencies.ts";
import { checkQueue } from "./check-queue.ts";
import { checkReleases } from "./check-releases.ts";
import { checkRetention } from "./check-retention.ts";
import { checkTrees } from "./check-trees.ts";
import type { Deployment } from "./deployments.ts";
import { Attached, Replicas, Servers } from "./distributed.ts";
import { generateRepairs, generateSequence } from "./sequence.ts";

const test = suite("lifecycle model");
const stores = new Stores(test);

function testMode(name: string, create: () => Deployment, { hasApps = true } = {}): void {
  for (let round = 0; round < roundsOf(5); round++) {
    const seed = seedFromEnvironment() + round;
    test(`${name} follows the lifecycle (seed ${seed})`, () => checkSequence(generateSequence(seed, 100), create()));
    test(`${name} restarts jobs (seed ${seed})`, () => checkSequence(generateRepairs(seed, 60), create()));
    test(`${name} starts jobs in order, within limits (seed ${seed})`, () => checkQueue(seed, 50, create()));
    test(`${name} releases dependents once (seed ${seed})`, () => checkDependencies(seed, 60, create()));
    test(`${name} grows, stops, and repairs trees (seed ${seed})`, () => checkTrees(seed, 80, create()));
    test(`${name} prunes without changing an outcome (seed ${seed})`, () => checkRetention(seed, 40, create()));
    if (hasApps) test(`${name} follows its releases' timers (seed ${seed})`, () => checkReleases(seed, 60, create()));
  }
}

testMode("an attached app", () => new Attached());
testMode("a server", () => new Servers(1), { hasApps: false });
testMode("a cluster", () => new Servers(3), { hasApps: false });

test.skipRest(postgresMissing);

const disconnectAll =
  "select pg_terminate_backend(pid) from pg_stat_activity where datname is not null and pid <> pg_backend_pid()";
let schemaCount = 0;
testMode(
  "PostgreSQL",
  () => new Replicas(stores.url, `model_${++schemaCount}`, () => stores.server.sql(disconnectAll)),
);

test.run();
