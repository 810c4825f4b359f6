/** What Kron costs a database that it shares with an application: connections, statements, and notifications. */

import { setTimeout as sleep } from "node:timers/promises";
import { equal, is, ok, throws } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { parseStore } from "../../src/config/store-options.ts";
import type { Kron, KronOptions } from "../../src/index.ts";
import { Database } from "../../src/postgres/database.ts";
import { createPresence } from "../../src/postgres/leader-presence.ts";
import { StoreNode } from "../../src/postgres/store-node.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { Relay } from "../support/link.ts";
import { poolerMissing, startPooler } from "../support/pooler.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres footprint");
const stores = new Stores(test);

/** Starts an instance whose connections have `name` as their `application_name`. */
async function start(name: string, store: object, options: KronOptions = {}): Promise<Kron> {
  const url = `${stores.url}?application_name=${name}`;
  const kron = createKron({ dataDir: undefined, store: { url, lease: "1h", ...store }, ...options });
  if (options.role !== "producer") kron.task("echo", ({ payload }) => payload);
  await kron.start();
  return kron;
}

async function countBackends(condition: string): Promise<number> {
  return (await stores.pool.query(`select from pg_stat_activity where ${condition}`)).rows.length;
}

test.skipRest(postgresMissing);

test("each role works within its smallest maxConnections, and rejects a smaller one", async () => {
  const schema = "capped";
  const leader = await start("leader", { schema, maxConnections: 7 });
  const producer = await start("producer", { schema, maxConnections: 1 }, { role: "producer" });

  const numbers = Array.from({ length: 50 }, (_, number) => number);
  equal(await Promise.all(numbers.map(async (number) => (await producer.enqueue("echo", number)).result())), numbers);
  await stores.pool.query(`insert into capped.outbox (job) values ('{"task":"echo"}')`);
  await until(async () => (await stores.pool.query("select from capped.outbox")).rowCount === 0, "an empty outbox");
  await leader.checkpoint();

  is(await countBackends("application_name = 'producer'"), 1);
  ok((await countBackends("application_name = 'leader'")) <= 7);
  throws(
    () => parseStore({ url: stores.url, maxConnections: 6 }),
    (error: unknown) => isKronError(error, "KRON_OPTION_INVALID"),
  );
  for (const kron of [producer, leader]) await kron.shutdown();
});

test("an app's statements share one connection, but don't wait for one that's blocked", async () => {
  const settings = parseStore(`${stores.url}?application_name=shared`);
  const [first, second] = [Database.openShared(settings), Database.openShared(settings)];
  await first.query("create table blocked ()");
  await Promise.all([first, second, first, second].map((database) => database.query("select 1")));
  is(await countBackends("application_name = 'shared'"), 1);
  await first.close();

  const { blocked } = await stores.pool.transaction(async (query) => {
    await query("lock table blocked");
    const blocked = second.query("select from blocked");
    await second.query("select 1");
    return { blocked };
  });
  await blocked;
  await second.close();
});

test("a producer only listens while it's waiting for the leader", async () => {
  const worker = await start("worker", { schema: "listeners" });
  const web = await start("web", { schema: "listeners" }, { role: "producer" });
  const countListeners = () => countBackends(`application_name = 'web' and query ~ 'listen "kron_(?!outbox)'`);
  await until(async () => (await countListeners()) === 0, "the producer stops listening", 20_000);

  const result = (await web.enqueue("later")).result();
  await until(async () => (await countListeners()) === 1, "the producer listens");
  worker.task("later", () => "done");
  is(await result, "done");
  for (const kron of [web, worker]) await kron.shutdown();
});

test("two idle workers send few statements", async () => {
  const relay = await Relay.to(stores.server.port);
  const store = { url: stores.url.replace(`:${stores.server.port}`, `:${relay.port}`), schema: "idle" };
  const workers = [await start("", store), await start("", store)];

  // A rate can only be measured in real time.
  await sleep(3_000);
  let count = 0;
  relay.onRequest = (chunk) => {
    if (chunk.includes('"idle".head')) count += 1;
  };
  await sleep(4_000);

  for (const kron of workers.reverse()) {
    relay.onRequest = undefined;
    await kron.shutdown();
  }
  relay.close();
  ok(count <= 3, `${count} statements about the leader`);
});

test("a follower doesn't take a database that has crashed for a copy", async () => {
  const warnings: object[] = [];
  const logger = { ...quiet, warn: (fields: object) => void warnings.push(fields) };
  const settings = parseStore({ url: stores.url, schema: "crashed", lease: "1h" });
  const node = await StoreNode.open(settings, { clock: systemClock(), random: systemRandom(), logger });
  const term = await node.table.acquire(0, await createPresence(node.table, "another", undefined));
  is(await node.findExitedLeader(), undefined);

  await stores.server.stop("SIGQUIT");
  await stores.server.restart();

  is(await node.findExitedLeader(), term?.epoch);
  await node.close();
  equal(warnings, []);
});

test("PGlite is rejected with a hint", () => {
  throws(
    () => parseStore({ pool: { query: () => undefined, execProtocol: () => undefined } }),
    (error: unknown) => isKronError(error, "KRON_OPTION_INVALID") && error.hint?.includes("createTestKron") === true,
  );
});

test.skipRest(poolerMissing);

test("a statement that times out ends on the server too, with or without a pooler", async () => {
  const pooler = await startPooler(stores.server, "transaction");
  const databases = [stores.url, pooler.url].map((url) => Database.open(url));
  await stores.pool.query("create table locked ()");

  try {
    await stores.pool.transaction(async (query) => {
      await query("lock table locked");
      const text = "insert into locked default values";
      const outcomes = await Promise.allSettled(
        databases.flatMap((database) => [database.query(text), database.transaction((inner) => inner(text))]),
      );

      ok(outcomes.every(({ status }) => status === "rejected"));
      await until(async () => (await countBackends("wait_event_type = 'Lock'")) === 0, "nothing is waiting", 2_000);
    });
  } finally {
    for (const database of databases) await database.close();
    await pooler.stop();
  }
});

test.run();
