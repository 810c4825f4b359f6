/** Tenants are spread over spaces of the database, which the processes share out among themselves. */

import { equal, is, match, ok } from "uvu/assert";
import type { Kron } from "../../src/index.ts";
import { spaceOf, TenantShares } from "../../src/postgres/tenant-shares.ts";
import { systemRandom } from "../../src/system/system.ts";
import { until } from "../support/deadline.ts";
import { postgresMissing } from "../support/postgres-server.ts";
import { silent } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { type Application, checkEverySecond, checkOnce, end, startApplication } from "./applications.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres tenants");
const names = Array.from({ length: 1_000 }, (_, n) => `tenant-${n}`);
/** One in each of eight spaces. */
const tenants = Array.from({ length: 8 }, (_, at) => names.find((name) => spaceOf(name) === at + 1) ?? "");
const stores = new Stores(test);

/** How many spaces of tenants each process has, the fewest first. */
async function sharesOf(schema: string): Promise<number[]> {
  const text = `select count(*)::int as count from ${schema}.space where id > 0 and address is not null group by address`;
  return (await stores.pool.query(text)).rows.map(({ count }) => Number(count)).sort((a, b) => a - b);
}

test.skipRest(postgresMissing);

test("each runtime has the timers of all tenants, and those without a tenant are separate", async () => {
  const make = stores.make();
  const [first, second] = [make(), make()];
  first.task("greet", ({ tenant, payload }) => `${tenant} ${payload}`);
  await first.schedule("own", { after: "1h" }, silent);
  await first.tenant("acme").schedule("early", { after: "1h" }, silent);
  await first.start();
  await second.start();
  for (const tenant of tenants) {
    const job = await second.tenant(tenant).enqueue("greet", 7, { id: "job" });
    is((await job.finished()).result, `${tenant} 7`);
    equal(
      (await first.tenant(tenant).list()).map(({ id }) => id),
      ["job"],
    );
  }
  const metrics = await second.metrics();
  match(metrics, /^kron_timers 10$/m);
  equal(metrics.match(/^kron_task_runs\{task="greet",state="running"\} 0$/gm)?.length, 1);
  equal([(await second.list()).map(({ id }) => id), (await second.tenant("acme").list()).length], [["own"], 1]);
  await Promise.all([first.shutdown(), second.shutdown()]);
});

test("a pause of everything holds the spaces of all tenants, also new ones", async () => {
  const make = stores.make();
  const [first, second] = [make(), make()];
  const [old = "", fresh = ""] = tenants;
  const ran: (string | null)[] = [];
  for (const kron of [first, second]) kron.task("mail", ({ tenant }) => ran.push(tenant));
  await first.start();
  await second.start();
  await (await first.tenant(old).enqueue("mail")).finished();
  await second.pauseAll({ reason: "move" });
  const jobs = await Promise.all([first, first.tenant(old), first.tenant(fresh)].map((one) => one.enqueue("mail")));
  match((await second.tenant(fresh).list())[0]?.delayedBy ?? "", "everything is paused");
  equal(ran, [old]);
  is((await second.resumeAll()).runCount, 3);
  for (const job of jobs) await job.finished();
  await Promise.all([first.shutdown(), second.shutdown()]);
});

test("concurrency counts for each space by itself", async () => {
  const kron = stores.make({ concurrency: 1 })();
  const begun: (string | null)[] = [];
  let finish = (): void => undefined;
  const over = new Promise<void>((resolve) => {
    finish = resolve;
  });
  kron.task("wait", ({ tenant }) => {
    begun.push(tenant);
    return over;
  });
  await kron.start();
  const [one = "", other = ""] = tenants;
  const jobs = [one, one, other].map((tenant) => kron.tenant(tenant).enqueue("wait"));
  await until(() => begun.includes(one) && begun.includes(other), "a run in each space");
  is(begun.length, 2);
  finish();
  for (const job of jobs) await (await job).finished();
  await kron.shutdown();
});

test("without tenants there are no tables for them", async () => {
  const make = stores.make();
  const kron = make();
  await kron.start();
  await kron.schedule("own", { after: "1h" }, silent);
  const text = "select tablename from pg_tables where schemaname = $1 and tablename like 'space\\__%'";
  const { rows } = await stores.pool.query(text, [stores.schema]);
  await kron.shutdown();
  equal(rows, []);
});

test("a process that joins gets some of the spaces, and the others take over when it ends", async () => {
  const make = stores.make();
  const schema = stores.schema;
  const counts = new Map<string, number>();
  const start = async (): Promise<Kron> => {
    const kron = make();
    for (const tenant of tenants) {
      await kron.tenant(tenant).schedule("tick", { cron: "* * * * * *" }, ({ scheduledAtMs }) => {
        const key = `${tenant} ${scheduledAtMs}`;
        counts.set(key, (counts.get(key) ?? 0) + 1);
      });
    }
    await kron.start();
    return kron;
  };
  const nodes = [await start()];
  equal(await sharesOf(schema), [8]);
  nodes.push(await start());
  await until(async () => String(await sharesOf(schema)) === "4,4", "two have four each");
  nodes.push(await start(), await start());
  await until(async () => String(await sharesOf(schema)) === "2,2,2,2", "four have two each");
  await nodes[0]?.shutdown();
  await until(async () => (await sharesOf(schema)).reduce((sum, count) => sum + count, 0) === 8, "none is left alone");
  const before = counts.size;
  await until(() => counts.size >= before + 2 * tenants.length, "all continue");
  const histories = await Promise.all(tenants.map((tenant) => nodes[1]?.tenant(tenant).history("tick")));
  await Promise.all(nodes.slice(1).map((kron) => kron.shutdown()));
  ok([...counts.values()].every((count) => count === 1));
  for (const history of histories) checkEverySecond(history ?? []);
});

test("a space with constant runs moves to a process that joins, without interrupting them", async () => {
  const make = stores.make();
  const schema = stores.schema;
  const attempts: number[] = [];
  const endLast = new Map<unknown, () => void>();
  let isOver = false;
  const start = async (): Promise<Kron> => {
    const kron = make();
    // Each run lasts until the next one of its tenant has begun.
    kron.task("work", async ({ attempt, tenant }) => {
      attempts.push(attempt);
      endLast.get(tenant)?.();
      if (!isOver) await new Promise<void>((resolve) => endLast.set(tenant, resolve));
    });
    await kron.start();
    return kron;
  };
  const first = await start();
  for (const tenant of tenants.slice(0, 2)) {
    for (const id of ["one", "two"]) {
      await first.tenant(tenant).schedule(id, { every: "20ms", overlap: "skip", task: "work" });
    }
  }
  await until(() => attempts.length > 10, "runs");
  const second = await start();
  await until(async () => String(await sharesOf(schema)) === "1,1", "each has one");
  const before = attempts.length;
  await until(() => attempts.length > before + 20, "runs continue");
  isOver = true;
  for (const resolve of endLast.values()) resolve();
  await Promise.all([first.shutdown(), second.shutdown()]);
  equal(new Set(attempts), new Set([1]));
});

test("a process that has taken the spaces of a killed one gives none of them back to it", async () => {
  const kron = stores.make()();
  await kron.start();
  await kron.shutdown();
  const node = () => new TenantShares(stores.pool, stores.schema, systemRandom());
  const [survivor, killed, next] = [node(), node(), node()];
  const gives = async (spaces: number): Promise<boolean> => {
    await survivor.meet(spaces);
    return survivor.hasTooMany(spaces);
  };
  await gives(2);
  await killed.meet(2);
  equal([await gives(4), await gives(4)], [false, false]);
  await next.meet(0);
  is(await gives(4), true);
});

test("a new process gives no space to one that was killed just before its start", async () => {
  const kron = stores.make()();
  await kron.start();
  await kron.shutdown();
  const node = () => new TenantShares(stores.pool, stores.schema, systemRandom());
  const [killed, fresh] = [node(), node()];
  await killed.meet(2);
  for (let looks = 0; looks < 2; looks++) {
    await fresh.meet(4);
    is(fresh.hasTooMany(4), false);
  }
});

test("the spaces of a process that is killed continue in the others", async () => {
  const start = (): Promise<Application> => startApplication(stores.url, "killed", "1h", tenants);
  const [first, ...others] = [await start(), await start(), await start()];
  await until(async () => (await sharesOf("killed")).length === 3, "each process has spaces");
  await end(first as Application);
  const stillRuns = (tenant: string, from: readonly number[]): boolean =>
    others.reduce((sum, one, at) => sum + countOf(one, tenant, from[at]), 0) > 2;
  const from = others.map(({ lines }) => lines.length);
  await until(() => tenants.every((tenant) => stillRuns(tenant, from)), "the timers of all tenants continue");
  checkOnce(first as Application, ...others);
  for (const one of others) await end(one);
});

/** How many runs of a tenant have ended in a process, behind the first `from` lines. */
function countOf({ lines }: Application, tenant: string, from = 0): number {
  return lines.slice(from).filter((line) => line.startsWith(`end ${tenant}/`)).length;
}

test.run();
