/** Dumps, restores, and long-running transactions. */

import { equal, is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { type OpenSnapshot, PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { Kron, KronError, RunContext } from "../../src/index.ts";
import type { PgPool } from "../../src/ports.ts";
import { LogTable } from "../../src/postgres/tables/log-table.ts";
import { kron as command } from "../bin/command-line.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { search } from "../support/inspect.ts";
import { listAll } from "../support/list-all.ts";
import { codeOf, createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { databaseOver, freshLogTable } from "./log-tables.ts";

const test = suite("postgres backups");
let server: PostgresServer;

/** An app with a `charge` timer that records its runs and data loss warnings. */
class Shop {
  readonly kron: Kron;
  readonly runs: Pick<RunContext, "idempotencyKey" | "fencingToken">[] = [];
  readonly losses: KronError[] = [];

  constructor(schema: string, lease = "1h") {
    this.kron = createKron({ dataDir: undefined, store: { url: server.url, schema, lease } });
    this.kron.task(
      "charge",
      ({ idempotencyKey, fencingToken }) => void this.runs.push({ idempotencyKey, fencingToken }),
    );
    this.kron.on("warning", (error) => error.code === "KRON_CHANGES_LOST" && this.losses.push(error));
  }

  async start(): Promise<this> {
    await this.kron.schedule("charge", { cron: "0 0 1 1 *", task: "charge" });
    await this.kron.start();
    return this;
  }

  async charge(): Promise<void> {
    for (let remaining = 3; remaining > 0; remaining -= 1) await (await this.kron.timers.trigger("charge")).finished();
  }
}

function checkKeysAndTokens(runs: Shop["runs"]): void {
  is(
    new Set(runs.map(({ idempotencyKey }) => idempotencyKey)).size,
    runs.length,
    "each run has a unique idempotency key",
  );
  ok(
    runs.every(({ fencingToken }, index) => fencingToken > (runs[index - 1]?.fencingToken ?? 0)),
    "fencing tokens increase",
  );
}

test.skipRest(postgresMissing);

test.before(async () => {
  server = await PostgresServer.start("fsync=off");
});
test.after(() => server.remove());

test("a dump contains every timer that existed when it started, despite later checkpoints", async () => {
  const store = { url: server.url, schema: "dumped", lease: "1h" };
  const kron = createKron({ dataDir: undefined, store });
  kron.task("mail", () => undefined);
  await kron.start();
  const snapshots: OpenSnapshot[] = [];
  for (const id of ["a", "b", "c"]) {
    await (await kron.enqueue("mail", id, { id })).finished();
    snapshots.push((await Promise.all([server.openSnapshot(), kron.checkpoint()]))[0]);
  }
  await kron.shutdown();
  const dumps = await Promise.all(snapshots.map((snapshot) => server.dump("dumped", snapshot)));
  await Promise.all(snapshots.map((snapshot) => snapshot.close()));
  for (const [index, dump] of dumps.entries()) {
    await server.restore("dumped", dump);
    const restored = createKron({ dataDir: undefined, store });
    await restored.start();
    equal(
      (await listAll(restored)).map(({ id }) => id),
      ["a", "b", "c"].slice(0, index + 1),
    );
    equal((await search(restored)).items.map(({ payload }) => payload).reverse(), ["a", "b", "c"].slice(0, index + 1));
    await restored.shutdown();
  }
});

test("a backup or an export has the jobs in the outbox, or says that it lacks them", async () => {
  const store = { url: server.url, schema: "outboxed" };
  const flags = ["--store", `${server.url}?kron_schema=outboxed`];
  const backUp = (...extra: string[]) => kronAsync(["backup", freshDirectory(), "--json", ...extra, ...flags]);
  await using first = createKron({ dataDir: undefined, store });
  await first.start();
  await first.shutdown();

  await using web = createKron({ dataDir: undefined, store, role: "producer" });
  await web.enqueueMany([1, 2, 3].map((payload) => ({ task: "mail", payload, after: "1d" })));
  for (const { exitCode, stdout, stderr } of await Promise.all([backUp(), kronAsync(["export", ...flags])])) {
    is(exitCode, 6);
    match(stdout + stderr, /3 jobs .*outbox/);
  }
  const accepted = await backUp("--accept-loss");
  equal([accepted.exitCode, JSON.parse(accepted.stdout).jobsAndTimers], [0, 0]);
  match(accepted.stderr, /3 jobs .*outbox/);

  await using worker = createKron({ dataDir: undefined, store });
  await worker.start();
  // Without the trigger, a row waits for the worker's next poll.
  await server.sql("drop trigger notify_kron on outboxed.outbox");
  await web.enqueue("mail", 4, { after: "1d" });
  const whole = await backUp();
  equal([whole.exitCode, JSON.parse(whole.stdout).jobsAndTimers], [0, 4]);
});

test("each restore of the same dump yields new keys and higher tokens, and warns that changes may be lost", async () => {
  const shops = [await new Shop("restored").start()];
  await shops[0]?.kron.shutdown();
  const dump = await server.dump("restored");
  for (const isRestored of [false, true, true, false]) {
    if (isRestored) await server.restore("restored", dump);
    const shop = await new Shop("restored").start();
    shops.push(shop);
    await shop.charge();
    await shop.kron.shutdown();
    equal(
      shop.losses.map(({ details }) => details?.isCertain),
      isRestored ? [false] : [],
    );
  }
  checkKeysAndTokens(shops.flatMap(({ runs }) => runs));
});

test("a leader that hasn't noticed a restore doesn't delete the outbox rows that came back with it", async () => {
  const { kron } = await new Shop("returned").start();
  const dump = await server.dump("returned");
  const insert = `insert into returned.outbox (job)
    values ('{"task": "charge", "id": "order", "after": "1h", "requestId": "first"}')`;
  const isDrained = async () => (await server.sql("select count(*) from returned.outbox")) === "0";
  await server.sql(insert);
  await until(isDrained, "the job is picked up");

  await server.restore("returned", `${dump}; ${insert}; select pg_catalog.setval('returned.lease', 0);`);
  await until(isDrained, "the job is picked up again");
  await kron.shutdown();

  const next = await new Shop("returned").start();
  const job = await next.kron.jobs.get("order");
  await next.kron.shutdown();
  is(job?.state, "scheduled");
});

test("an idle leader detects a restore, reports the lost entries, and continues with new keys and tokens", async () => {
  const shop = await new Shop("replaced", "2s").start();
  const dump = await server.dump("replaced");
  await shop.charge();
  await shop.kron.schedule("lost", { after: "1h", task: "charge" });
  await server.restore("replaced", dump);
  await until(() => shop.losses.length > 0, "the loss is reported");
  match(String(shop.losses[0]?.message), /lost committed entries \d+ to \d+ \(changes made after 20/);
  equal(
    (await shop.kron.list()).map(({ id }) => id),
    ["charge"],
  );
  await shop.charge();
  await shop.kron.shutdown();
  checkKeysAndTokens(shop.runs);
});

test("start() and CLI commands both report missing entries", async () => {
  const store = `${server.url}?kron_schema=damaged`;
  const shop = await new Shop("damaged").start();
  await shop.charge();
  await shop.kron.shutdown();
  const dump = await server.dump("damaged");
  for (const rows of ["position = 3", "position > 3", "true"]) {
    await server.restore("damaged", `${dump}; delete from damaged.log where ${rows};`);
    is(await codeOf(() => createKron({ dataDir: undefined, store }).start()), "KRON_JOURNAL_CORRUPT", rows);
  }
  const { exitCode, stderr } = command(["timer", "list", "--store", store]);
  ok(exitCode !== 0);
  match(stderr, /missing data: expected entries up to \d+ or later, found none/);
});

test("the leader's statements don't read more pages as changes pile up behind a long-running transaction", async () => {
  const direct = await freshLogTable(server);
  const { database } = direct;
  let pages = 0;
  // Runs each statement twice, first under EXPLAIN ANALYZE in a transaction that's rolled back.
  const query: PgPool["query"] = async (sql, values) => {
    const measured = database.transaction(async (txQuery) => {
      const { rows } = await txQuery(`explain (analyze, buffers, format json) ${sql}`, values);
      pages += JSON.parse(String(rows[0]?.["QUERY PLAN"]))[0].Plan["Shared Hit Blocks"];
      throw new Error("rollback");
    });
    await measured.catch((error) => is(error.message, "rollback"));
    return database.query(sql, values);
  };
  const table = new LogTable(databaseOver(query), direct.schema, 60_000);
  const snapshot = await server.openSnapshot();
  let epoch = (await direct.acquire())?.epoch ?? 0;
  let seq = 0;
  const change = async (logTable: LogTable): Promise<void> => {
    ok(await logTable.append(seq, seq + 1, epoch, new Uint8Array(200)));
    seq += 1;
    ok(await logTable.renew(epoch, seq));
  };
  const pagesAfter = async (changes: number): Promise<number> => {
    while (seq < changes) await change(direct);
    pages = 0;
    await change(table);
    await table.head();
    epoch = (await table.acquire(epoch))?.epoch ?? 0;
    return pages;
  };
  // The primary key's B-tree gains its second level at about 400 rows, so measure after that.
  const [early, late] = [await pagesAfter(500), await pagesAfter(1_300)];
  ok(early > 0 && late <= early + 5, `${early} pages, then ${late}`);
  await snapshot.close();
  await database.close();
});

test.run();
