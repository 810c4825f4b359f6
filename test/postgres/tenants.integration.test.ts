/** Tenants on PostgreSQL. They all share one log, so limits and pauses apply across them. */

import { equal, is, match } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { activeJobs } from "../support/inspect.ts";
import { listAll } from "../support/list-all.ts";
import { noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { type Application, checkNoDuplicateRuns, killApplication, startApplication } from "./applications.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres tenants");
const tenants = Array.from({ length: 8 }, (_, n) => `tenant-${n}`);
const stores = new Stores(test);

test.skipRest(postgresMissing);

test("every instance sees every tenant's timers, separately from timers with no tenant", async () => {
  const make = stores.createFactory();
  const [first, second] = [make(), make()];
  first.task("greet", ({ tenant, payload }) => `${tenant} ${payload}`);
  await first.schedule("own", { after: "1h" }, noop);
  await first.tenant("acme").schedule("early", { after: "1h" }, noop);
  await first.start();
  await second.start();
  for (const tenant of tenants) {
    const job = await second.tenant(tenant).enqueue("greet", 7, { id: "job" });
    is((await job.finished()).result, `${tenant} 7`);
    equal(
      (await listAll(first.tenant(tenant))).map(({ id }) => id),
      ["job"],
    );
  }
  const metrics = await second.metrics();
  match(metrics, /^kron_timers 2$/m);
  equal(metrics.match(/^kron_task_runs\{task="greet",state="running"\} 0$/gm)?.length, 1);
  equal([(await listAll(second)).map(({ id }) => id), (await listAll(second.tenant("acme"))).length], [["own"], 1]);
  await Promise.all([first.shutdown(), second.shutdown()]);
});

test("pauseAll() applies to all tenants, including new ones", async () => {
  const make = stores.createFactory();
  const [first, second] = [make(), make()];
  const [old = "", fresh = ""] = tenants;
  const ran: (string | null)[] = [];
  for (const kron of [first, second]) kron.task("mail", ({ tenant }) => ran.push(tenant));
  await first.start();
  await second.start();
  await (await first.tenant(old).enqueue("mail")).finished();
  await second.pauseAll({ reason: "move" });
  const jobs = await Promise.all(
    [first, first.tenant(old), first.tenant(fresh)].map((instance) => instance.enqueue("mail")),
  );
  match((await listAll(second.tenant(fresh)))[0]?.delayedBy ?? "", "everything is paused");
  equal(ran, [old]);
  is((await second.resumeAll()).runCount, 3);
  for (const job of jobs) await job.finished();
  await Promise.all([first.shutdown(), second.shutdown()]);
});

/** Enqueues one blocking job per tenant on two processes, and checks how many `limit` lets start. */
async function checkStarts(limit: { concurrency: number } | { rate: string }, expected: number): Promise<void> {
  const make = stores.createFactory();
  const [leader, follower] = [make(), make()];
  let startCount = 0;
  let finish = (): void => undefined;
  const finished = new Promise<void>((resolve) => {
    finish = resolve;
  });
  for (const kron of [leader, follower]) {
    kron.task("limited", limit, () => {
      startCount += 1;
      return finished;
    });
    kron.task("marker", () => undefined);
    await kron.start();
  }
  await Promise.all(tenants.map((tenant) => follower.tenant(tenant).enqueue("limited")));
  // Once a later job has finished, only the limit can be holding the earlier ones back.
  for (const tenant of tenants) await (await follower.tenant(tenant).enqueue("marker")).finished();
  await until(() => startCount >= expected, "the first jobs have started");
  const runs = (await Promise.all(tenants.map((tenant) => activeJobs(leader.tenant(tenant))))).flat();
  const counts = [startCount, runs.filter(({ state }) => state === "running").length];
  finish();
  await Promise.all([leader.shutdown(), follower.shutdown()]);
  equal(counts, [expected, expected]);
}

test("a task's concurrency limit holds across tenants in each process", () => checkStarts({ concurrency: 1 }, 2));

test("a task's rate limit holds across tenants and processes", () => checkStarts({ rate: "1/1h" }, 1));

test("every tenant's timers continue after the leader is killed", async () => {
  const start = (): Promise<Application> => startApplication(stores.url, "killed", "1h", tenants);
  const [first, ...others] = [await start(), await start(), await start()];
  await killApplication(first as Application);
  const stillRuns = (tenant: string, from: readonly number[]): boolean =>
    others.reduce((sum, instance, index) => sum + countFinishedRuns(instance, tenant, from[index]), 0) > 2;
  const from = others.map(({ lines }) => lines.length);
  await until(() => tenants.every((tenant) => stillRuns(tenant, from)), "every tenant's timer runs again");
  checkNoDuplicateRuns(first as Application, ...others);
  for (const instance of others) await killApplication(instance);
});

/** Counts a tenant's finished runs in a process, skipping the first `from` lines of its output. */
function countFinishedRuns({ lines }: Application, tenant: string, from = 0): number {
  return lines.slice(from).filter((line) => line.startsWith(`end ${tenant}/`)).length;
}

test.run();
