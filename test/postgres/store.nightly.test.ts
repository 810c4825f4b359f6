/** Several Kron instances sharing one database. */

import { setImmediate } from "node:timers/promises";
import { equal, is, match, ok, throws } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { parseStore } from "../../src/config/store-options.ts";
import { parseRunId } from "../../src/core/model/runs/run.ts";
import type { Kron, RunContext } from "../../src/index.ts";
import { StoreNode } from "../../src/postgres/store-node.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { startHeldJob } from "../app/held-job.ts";
import { activeJobs, runIdOf } from "../support/inspect.ts";
import { listAll } from "../support/list-all.ts";
import { codeOf, createKron as makeLocal } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { checkEverySecond } from "./applications.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres store");
const stores = new Stores(test);

/** Counts the runs of each occurrence. */
function createCounter(): {
  readonly counts: Map<number, number>;
  readonly callback: (run: { scheduledAt: Date }) => void;
} {
  const counts = new Map<number, number>();
  const callback = ({ scheduledAt }: { scheduledAt: Date }): void => {
    counts.set(scheduledAt.getTime(), (counts.get(scheduledAt.getTime()) ?? 0) + 1);
  };
  return { counts, callback };
}

/** Writes roughly `megabytes` of log. */
async function fill(kron: Kron, megabytes: number): Promise<void> {
  for (let number = 0; number < 5 * megabytes; number += 1) {
    await kron.schedule("large", { after: "1h", task: "mail", payload: `${number}`.padEnd(200_000) });
  }
}

async function hasRow(tableAndCondition: string, schema = stores.schema): Promise<boolean> {
  return (await stores.pool.query(`select from ${schema}.${tableAndCondition}`)).rows.length > 0;
}

async function isPruned(schema: string): Promise<boolean> {
  return !(await hasRow("log where last = 1 and frames is not null", schema));
}

/**
 * Triggers a timer on every event loop iteration until the first call settles, and asserts that the runs were created
 * in call order.
 */
async function checkOrder({ timers }: Pick<Kron, "timers">): Promise<void> {
  const calls: Promise<{ readonly id: string }>[] = [];
  let hasSettled = false;
  while (!hasSettled) {
    calls.push(timers.trigger("t").finally(() => (hasSettled = true)));
    await setImmediate();
  }
  const numbers = (await Promise.all(calls)).map((job) => parseRunId(runIdOf(job)) ?? 0);
  is(
    numbers.findIndex((number, index) => number < (numbers[index - 1] ?? 0)),
    -1,
  );
}

test.skipRest(postgresMissing);

test("calls stay in order while their process isn't the leader", async () => {
  let checked: Promise<void> | undefined;
  const warn = (_: object, message: string): void => {
    if (message.includes("no longer the leader")) checked ??= setImmediate().then(() => checkOrder(leader));
  };
  const leader = stores.createFactory({ logger: { ...quiet, warn } })();
  await leader.start();
  await leader.schedule("t", { task: "none", every: "1h", overlap: "allow" });
  const deps = { clock: systemClock(), random: systemRandom() };
  const other = await StoreNode.open(parseStore({ url: stores.url, schema: stores.schema }), deps);
  const term = await other.table.acquire((await other.table.head()).epoch);
  await other.table.release(term?.epoch ?? 0);
  await other.close();
  await leader.schedule("fenced", { task: "none", every: "1h" });
  ok(checked !== undefined);
  await checked;
  await leader.shutdown();
});

test("jobs enqueued for tenants while the only process is draining run after the restart", async () => {
  const make = stores.createFactory();
  const [old, next] = [make(), make()];
  const ran: string[] = [];
  for (const [name, kron] of Object.entries({ old, next })) kron.task("mail", () => ran.push(name));
  await old.start();
  await old.tenant("known").list();
  await old.schedule("later", { task: "mail", after: "1h" });
  const proceed = await startHeldJob(old, async () => {
    for (const timers of [old, old.tenant("known"), old.tenant("new")]) await timers.enqueue("mail");
  });
  const stopped = old.shutdown();
  const rejected = codeOf(() => old.jobs.finished("later")).then((code) => [code, old.state]);
  proceed();
  await stopped;
  equal(await rejected, ["KRON_STOPPED", "draining"]);
  await next.start();
  is((await next.jobs.finished("held")).state, "completed");
  await until(() => ran.length === 3, "all three jobs have run");
  equal(ran, ["next", "next", "next"]);
  await next.shutdown();
});

test("two instances run each occurrence exactly once, and the second continues after the first shuts down", async () => {
  const make = stores.createFactory();
  const [first, second] = [make(), make()];
  const { counts, callback } = createCounter();
  for (const kron of [first, second]) await kron.schedule("tick", { cron: "* * * * * *" }, callback);
  await Promise.all([first.start(), second.start()]);
  await until(() => counts.size >= 2, "two occurrences");
  await first.shutdown();
  const before = counts.size;
  await until(() => counts.size >= before + 2, "two more occurrences");
  const history = await second.timers.history("tick");
  await second.shutdown();
  ok([...counts.values()].every((count) => count === 1));
  checkEverySecond(history);
});

test("runs in other processes continue when the leader shuts down", async () => {
  const make = stores.createFactory();
  const [first, second, third] = [make(), make(), make()];
  for (const kron of [first, second, third]) await kron.start();
  let context: RunContext | undefined;
  let finish = (): void => undefined;
  third.task("encode", (run) => {
    context = run;
    return new Promise<void>((resolve) => {
      finish = resolve;
    });
  });
  const { id } = await third.enqueue("encode");
  await until(() => context !== undefined, "the run has started");
  await first.shutdown();
  is((await activeJobs(second)).length, 1);
  finish();
  await third.jobs.finished(id);
  equal(
    (await second.jobs.history(id)).map(({ outcome, attempts }) => [outcome, attempts]),
    [["SUCCEEDED", 1]],
  );
  is(context?.signal.aborted, false);
  await Promise.all([second.shutdown(), third.shutdown()]);
});

test("every instance accepts reads and writes, whichever one is the leader", async () => {
  const make = stores.createFactory();
  const [first, second] = [make(), make()];
  await first.start();
  await second.start();
  let payload: unknown;
  first.task("greet", (run) => {
    payload = run.payload;
    return "hello";
  });
  const job = await second.enqueue("greet", { name: "Ada" });
  const { state, result } = await job.finished();
  equal([state, result, payload], ["completed", "hello", { name: "Ada" }]);
  await second.schedule("later", { after: "1h" }, () => undefined);
  is((await first.status("later"))?.state, "scheduled");
  await first.timers.pause("later");
  is((await second.status("later"))?.state, "paused");
  await Promise.all([first.shutdown(), second.shutdown()]);
});

test("a checkpoint uploads a snapshot and prunes the entries it covers", async () => {
  const make = stores.createFactory();
  const first = make();
  first.task("add", ({ payload }) => payload);
  await first.start();
  const countQuery = (name: string): string => `select count(*)::int as count from ${stores.schema}.${name}`;
  const countRows = async (name: string): Promise<number> =>
    Number((await stores.pool.query(countQuery(name))).rows[0]?.count);
  let jobs = 0;
  for (let round = 0; round < 4; round += 1) {
    const batch = Array.from({ length: 500 }, (_, index) => ({
      task: "add",
      id: `job-${jobs + index}`,
      payload: index,
    }));
    jobs += batch.length;
    const created = await first.enqueueMany(batch);
    await Promise.all(created.map((job) => job.finished()));
    await first.checkpoint();
  }
  equal([await countRows("snapshot where part = -1"), await countRows("log where frames is not null")], [1, 1]);
  const before = await listAll(first);
  await first.shutdown();
  const second = make();
  await second.start();
  equal(await listAll(second), before);
  is((await second.jobs.history("job-7"))[0]?.result, 7);
  await second.shutdown();
});

test("takes a snapshot within a megabyte of entries, so a successor has little to replay", async () => {
  const kron = stores.createFactory()();
  await kron.start();
  await fill(kron, 0.8);
  await until(() => isPruned(stores.schema), "the first entry is pruned");
  await kron.shutdown();
});

test("waiting payloads aren't uploaded again until as much has been written", async () => {
  const kron = stores.createFactory()();
  const { schema } = stores;
  await kron.start();
  for (let number = 0; number < 10; number += 1) await kron.enqueue("mail", `${number}`.padEnd(200_000));
  await kron.checkpoint();
  const readLatest = () => stores.server.sql(`select max(number) from ${schema}.snapshot`);
  const latest = await readLatest();
  await fill(kron, 0.8);

  // By the time that two more stores have been filled and pruned, this one has had its lull.
  for (let round = 0; round < 2; round += 1) {
    const control = stores.createFactory()();
    await control.start();
    await fill(control, 0.8);
    await until(() => isPruned(stores.schema), "the store without a backlog is pruned");
    await control.shutdown();
  }
  const afterLull = await readLatest();

  await fill(kron, 2);
  await until(async () => (await readLatest()) !== afterLull, "the log has outgrown the payloads");
  await kron.shutdown();
  is(afterLull, latest);
});

test("while a snapshot is overdue, a standby tails the log and uses that state when it becomes leader", async () => {
  const starts: unknown[] = [];
  let hasStandby = false;
  const info = (fields: object, message: string): void => {
    if (message === "The engine has started") starts.push(Object(fields).wasStandby);
    hasStandby ||= message.includes("is the standby");
  };
  const make = stores.createFactory({ logger: { ...quiet, info } }, "4s");
  const [leader, standby, last] = [make(), make(), make()];
  leader.task("add", ({ payload }) => payload);
  await leader.start();
  await standby.start();
  const add = async (id: string): Promise<unknown> => (await leader.enqueue("add", id, { id })).finished();
  await add("copied");
  await leader.checkpoint();
  await add("logged");
  await stores.pool.transaction(async (query) => {
    // Snapshots can still be read, but not written.
    await query(`lock table ${stores.schema}.snapshot in exclusive mode`);
    await fill(leader, 5);
    await until(() => hasStandby, "there is a standby");
    await add("late");
    await leader.shutdown();
    await until(() => starts.length === 2, "the standby is the leader");
  });
  await standby.checkpoint();
  await standby.shutdown();
  await last.start();
  for (const id of ["copied", "logged", "late"])
    equal(
      (await last.jobs.history(id)).map(({ result }) => result),
      [id],
    );
  match(String((await last.jobs.get("large"))?.payload), /^24 /);
  await last.shutdown();
  equal(starts, [false, true, false]);
});

test("writes continue during a long read of the tables, such as pg_dump", async () => {
  const kron = stores.createFactory()();
  kron.task("add", ({ payload }) => payload);
  await kron.start();
  const add = async (): Promise<unknown> => (await (await kron.enqueue("add", 1)).finished()).result;
  await add();
  await kron.checkpoint();
  await stores.pool.transaction(async (query) => {
    await query(`lock table ${stores.schema}.log, ${stores.schema}.snapshot in access share mode`);
    await add();
    await kron.checkpoint();
    is(await add(), 1);
  });
  await kron.checkpoint();
  await kron.shutdown();
});

test("shutdown() doesn't wait for a blocked snapshot upload", async () => {
  const kron = stores.createFactory()();
  await kron.start();
  await kron.schedule("later", { after: "1h" }, () => undefined);
  await stores.pool.transaction(async (query) => {
    // This blocks snapshots but not writes to the log.
    await query(`lock table ${stores.schema}.snapshot`);
    const checkpointCode = codeOf(() => kron.checkpoint());
    await until(
      async () => (await query("select from pg_locks where not granted")).rows.length > 0,
      "the upload is blocked",
    );
    await kron.shutdown();
    is(await checkpointCode, "KRON_STOPPED");
  });
});

test("finished() keeps waiting across a failover", async () => {
  const make = stores.createFactory();
  const [first, second] = [make(), make()];
  await first.start();
  await second.start();
  let isDone = false;
  second.task("wait", async () => {
    await until(() => isDone, "the test releases the handler");
    return "done";
  });
  const job = await second.enqueue("wait");
  const finished = job.finished();
  await until(async () => (await activeJobs(second)).some(({ state }) => state === "running"), "the job is running");
  await first.shutdown({ drain: 0 });
  isDone = true;
  is((await finished).result, "done");
  is((await second.jobs.get(job.id))?.state, "completed");
  await second.shutdown();
});

test("warns about a second worker for the store in this process, unless the first has stopped", async () => {
  let warningCount = 0;
  const warn = (_fields: unknown, message: string) => {
    if (message.includes("new Kron()")) warningCount += 1;
  };
  const make = stores.createFactory({ logger: { ...quiet, warn } });
  const [stopped, first, second] = [make(), make(), make()];
  await stopped.start();
  await stopped.shutdown();

  await first.start();
  is(warningCount, 0);
  await second.start();
  is(warningCount, 1);
  for (const kron of [second, first]) await kron.shutdown();
});

test("rejects a database with synchronous_commit off, unless the durability option allows it", async () => {
  await stores.pool.query("alter role postgres set synchronous_commit = off");
  const make = stores.createFactory();
  is(await codeOf(() => make().start()), "KRON_STORE_UNUSABLE");
  const kron = stores.createFactory({ durability: "everysec" })();
  await kron.start();
  await kron.shutdown();
  await stores.pool.query("alter role postgres reset synchronous_commit");
});

test("retries a failed cleanup after a snapshot, without uploading the snapshot again", async () => {
  const kron = stores.createFactory()();
  await kron.start();
  await fill(kron, 1);
  const { pool, schema } = stores;
  // Fail the first deletion with a deadlock. Sequences aren't rolled back.
  await pool.query(`create sequence ${schema}.deletions;
    create function ${schema}.fail() returns trigger language plpgsql as
      $$begin if nextval('${schema}.deletions') = 1 then raise deadlock_detected; end if; return null; end$$;
    create trigger fail before delete on ${schema}.log execute function ${schema}.fail()`);
  await kron.checkpoint();
  const { rows } = await pool.query(`select from ${schema}.log where frames is not null`);
  const wasUploadedAgain = await hasRow("snapshot where number > 1");
  await kron.shutdown();
  equal([rows.length, wasUploadedAgain], [1, false]);
});

test("timers survive a restart", async () => {
  const make = stores.createFactory();
  const first = make();
  await first.start();
  await first.schedule("later", { after: "1h", payload: { n: 1 } }, () => undefined);
  await first.shutdown();
  const second = make();
  await second.start();
  equal((await second.status("later"))?.payload, { n: 1 });
  await second.shutdown();
});

test("rejects a missing or invalid store URL, since every machine would otherwise run every timer", async () => {
  throws(() => makeLocal({ store: undefined }), /got undefined/);
  is(await codeOf(() => makeLocal({ dataDir: undefined, store: "mysql://host/db" })), "KRON_OPTION_INVALID");
});

test.run();
