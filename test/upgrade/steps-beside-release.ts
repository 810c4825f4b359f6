/**
 * `node dist/test/upgrade/steps-beside-release.js <checkout> [mode …]`: leaves jobs waiting, retrying, held, and dead, and
 * finishes them after each stage of a rolling upgrade from the release that's built in that checkout, and of its rollback.
 */

import assert from "node:assert/strict";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { Kron, KronOptions } from "../../src/index.ts";
import { libraryPath } from "../support/library-path.ts";
import { allocatePeers } from "../support/modes.ts";
import { freshDirectory, removeDirectories } from "../support/runtimes.ts";
import type { Library } from "./frozen-backlog.ts";
import { flows, type Order, orders, runFlow } from "./step-flows.ts";

const [checkout = "", ...chosenModes] = process.argv.slice(2);
const builds = { old: join(resolve(checkout), "dist/lib/index.js"), new: libraryPath };
type Build = keyof typeof builds;
type FlowName = keyof typeof flows;
type JobSnapshot = NonNullable<Awaited<ReturnType<Kron["jobs"]["get"]>>>;

/** The build of each of three apps. The first two changes replace all at once, so that the executor is certain. */
const stages = ["ooo", "nnn", "ooo", "noo", "nno", "nnn", "onn", "oon", "ooo"];

async function start(options: KronOptions, build: Build): Promise<Kron> {
  const library: Library = await import(pathToFileURL(builds[build]).href);
  const kron = new library.Kron({ ...options, logger: quiet });
  for (const name of Object.keys(flows)) kron.task(name, { retry: { maxAttempts: 5, base: "1h" } }, runFlow);

  await kron.start().catch((error: unknown) => {
    if (!library.isKronError(error, "KRON_DIR_LOCKED")) throw error;
    return kron.start({ attach: true });
  });
  return kron;
}

/** Resolves once the job needs somebody to do something. */
async function settle(kron: Kron, id: string): Promise<JobSnapshot> {
  let job: JobSnapshot | undefined;
  await until(async () => {
    job = await kron.jobs.get(id);
    const isBrief = job?.task === "added" && job.state === "scheduled" && job.hold === undefined;
    return job !== undefined && job.state !== "waiting" && job.state !== "running" && !isBrief;
  }, `${id} has settled`);
  return job as JobSnapshot;
}

async function leave(kron: Kron, name: FlowName, id: string): Promise<void> {
  orders.set(id, { effects: [], isOpen: false, isFixed: false });
  await kron.enqueue(name, null, { id });
  await settle(kron, id);
  if (name !== "guarded" && name !== "indebted") return;

  await kron.jobs.promote(id);
  await settle(kron, id);
}

async function finish(kron: Kron, name: FlowName, id: string): Promise<string> {
  const order = orders.get(id) as Order;
  const { state, hold, error } = await settle(kron, id);
  Object.assign(order, { isOpen: true, isFixed: true });

  if (state === "dead") assert.deepEqual([name, error?.code], ["guarded", "KRON_STEP_SKIPPED"]);
  if (hold !== undefined) assert.match(name, /added|guarded/);

  // A held job may wake by itself in the meantime.
  await until(async () => {
    const job = await settle(kron, id);
    if (job.state === "completed") return true;

    assert.ok(job.hold === undefined || hold !== undefined, `${id} is held: ${job.hold?.message}`);
    if (name === "signalled") await kron.jobs.signal(id, "go", true);
    else if (job.state === "dead") await kron.jobs.retry(id);
    else if (job.hold === undefined) await kron.jobs.promote(id);
    else await kron.jobs.retry(id, { keepProgress: true }).catch(() => undefined);
    return false;
  }, `${id} has completed`);

  assert.deepEqual([id, order.effects], [id, ["a", "b"]]);
  return `${name} ${hold === undefined ? state : "held"}`;
}

async function upgrade(deployment: readonly KronOptions[]): Promise<void> {
  const names = Object.keys(flows) as FlowName[];
  const apps: Kron[] = [];
  for (const [stage, layout] of stages.entries()) {
    const changed = deployment.map((_, at) => at).filter((at) => layout[at] !== stages[stage - 1]?.[at]);
    await Promise.all(changed.map((at) => apps[at]?.shutdown()));
    const restart = async (at: number): Promise<void> => {
      apps[at] = await start(deployment[at] as KronOptions, layout[at] === "o" ? "old" : "new");
    };
    await Promise.all(changed.map(restart));

    const kron = apps[stage % apps.length] as Kron;
    const found = stage === 0 ? [] : await Promise.all(names.map((name) => finish(kron, name, `${name}:${stage - 1}`)));
    await Promise.all(names.map((name) => leave(kron, name, `${name}:${stage}`)));
    console.log(layout, found.join(", "));
  }
  await Promise.all(apps.map((kron) => kron.shutdown()));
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
removeDirectories();
