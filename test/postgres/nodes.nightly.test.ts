/** Processes that share a store despite skewed clocks, purged temp directories, small pools and lost connections. */

import { mkdirSync, readdirSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { equal, is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { parseStore } from "../../src/config/store-options.ts";
import { acquireLock } from "../../src/disk/lock.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import type { Kron, KronError, KronOptions, StoreOptions } from "../../src/index.ts";
import type { IpcSocket } from "../../src/ipc/connection.ts";
import type { IpcServer } from "../../src/ipc/server.ts";
import type { Clock, PgPool } from "../../src/ports.ts";
import { Database } from "../../src/postgres/database.ts";
import { StoreNode } from "../../src/postgres/store-node.ts";
import { RelayTables } from "../../src/postgres/tables/relay-tables.ts";
import { processName } from "../../src/system/process/process-name.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { module } from "../runners/module/task-handlers.ts";
import { activeJobs } from "../support/inspect.ts";
import { Relay } from "../support/link.ts";
import { codeOf, createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { skewedClock } from "../support/skewed-clock.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres nodes");
const stores = new Stores(test);
const dayMs = 86_400_000;

/** Creates a Kron instance on `schema` that has an `echo` task and records the warnings it logs. */
function node(schema: string, store: StoreOptions = {}, options: KronOptions = {}): Kron & { warnings: string[] } {
  const warnings: string[] = [];
  const warn = (_fields: object, message: string): void => {
    // These workers share a process on purpose.
    if (!message.includes("new Kron()")) warnings.push(message);
  };
  const logger = { ...quiet, warn };
  const connection = store.pool === undefined && { url: stores.url };
  const kron = createKron({
    dataDir: undefined,
    store: { ...connection, schema, lease: "1h", ...store },
    logger,
    ...options,
  });
  kron.task("echo", ({ payload }) => payload);
  return Object.assign(kron, { warnings });
}

async function echo(kron: Kron, payload: number): Promise<void> {
  is((await (await kron.enqueue("echo", payload)).finished()).result, payload);
}

async function describeFailure(call: Promise<unknown>): Promise<string> {
  const { code, message, hint } = (await call.then(() => ({})).catch((error) => error)) as KronError;
  return `${code}: ${message}\n${hint}`;
}

async function withTempDirectory(directory: string, work: () => Promise<void>): Promise<void> {
  const before = tmpdir();
  process.env.TMPDIR = directory;
  await work().finally(() => {
    process.env.TMPDIR = before;
  });
}

test.skipRest(postgresMissing);

test("processes attach, fail over and write snapshots after their temp files are deleted", async () => {
  const directory = freshDirectory();
  mkdirSync(directory);
  const clean = (): void => {
    for (const name of readdirSync(directory)) rmSync(join(directory, name), { recursive: true });
  };
  await withTempDirectory(directory, async () => {
    const [first, second, third] = [node("cleaned"), node("cleaned"), node("cleaned")];
    for (const kron of [first, second]) await kron.start();
    await (await first.enqueue("echo", 1, { id: "early" })).finished();
    await first.checkpoint();
    // The temp directory needs no journal lock, because a container image may not have the locking command.
    acquireLock((await first.runtime()).dataDir ?? "").release();
    clean();
    await third.start();
    await echo(third, 2);
    await first.checkpoint();
    clean();
    await first.shutdown();
    for (const kron of [second, third]) is((await kron.jobs.history("early"))[0]?.result, 1);
    await third.checkpoint();
    for (const kron of [second, third]) await kron.shutdown();
  });
  equal(readdirSync(directory), []);
});

test("start() names the temp directory when it isn't writable", () =>
  withTempDirectory("/dev/null/tmp", async () => {
    match(
      await describeFailure(node("unwritable").start()),
      /^KRON_DIR_UNUSABLE: .* temp directory \/dev\/null\/tmp: .*\n.*TMPDIR/,
    );
  }));

test("calls succeed while the app holds every connection in the pool that it passed to Kron", async () => {
  const { Pool } = createRequire(import.meta.url)("pg") as {
    Pool: new (options: object) => PgPool & { on(event: string, listener: () => void): void; end(): Promise<void> };
  };
  const pool = new Pool({ connectionString: stores.url, max: 1 });
  let connections = 0;
  pool.on("connect", () => connections++);
  const request = await pool.connect();
  const kron = node("pooled", { pool });
  await kron.start();
  await echo(kron, 1);
  await kron.shutdown();
  ok(connections > 1, "the pool's listeners also run for Kron's connections");
  is(kron.warnings.filter((message) => message.includes("your pool")).length, 1);
  request.release();
  await pool.end();
});

test("calls succeed with an exhausted custom pool, even after Kron's connection is terminated", async () => {
  const { Pool } = createRequire(import.meta.url)("pg") as {
    Pool: new (options: object) => PgPool & { on(event: string, listener: () => void): void; end(): Promise<void> };
  };
  const inner = new Pool({ connectionString: stores.url, max: 3, application_name: "custom-pool" });
  inner.on("error", () => undefined);
  const pool: PgPool = { connect: () => inner.connect(), query: (text, values) => inner.query(text, values) };
  const kron = node("custom_pool", { pool });
  await kron.start();
  await stores.pool.query(
    "select pg_terminate_backend(pid, 30000) from pg_stat_activity where application_name = 'custom-pool'",
  );
  await echo(kron, 0);
  const request = async (payload: number): Promise<void> => {
    const client = await pool.connect();
    await echo(kron, payload).finally(() => client.release());
  };
  await Promise.all([1, 2, 3, 4, 5, 6].map(request));
  is(kron.warnings.filter((message) => message.includes("your pool")).length, 1);
  await kron.shutdown();
  await inner.end();
});

test("a leader on another machine is replaced before its lease expires, once its connection has closed", async () => {
  const relay = await Relay.to(stores.server.port);
  const leader = node("vanished", { url: stores.url.replace(`${stores.server.port}`, `${relay.port}`) });
  const follower = node("vanished");
  for (const kron of [leader, follower]) await kron.start();
  const published = "select from vanished.head where address::json ->> 'backend' is not null";
  await until(async () => (await stores.pool.query(published)).rowCount === 1, "the leader has named its connection");

  relay.target = await freePort();
  relay.link.close();
  await echo(follower, 1);

  relay.target = stores.server.port;
  await echo(leader, 2);
  for (const kron of [leader, follower]) await kron.shutdown();
  relay.close();
});

test("a timer's module keeps saving its cursor after its engine is replaced", async () => {
  const relay = await Relay.to(stores.server.port);
  const leader = node("saving", { url: stores.url.replace(`${stores.server.port}`, `${relay.port}`) });
  const follower = node("saving");
  for (const kron of [leader, follower]) await kron.start();
  const published = "select from saving.head where address::json ->> 'backend' is not null";
  await until(async () => (await stores.pool.query(published)).rowCount === 1, "the leader has named its connection");

  const stopPath = freshDirectory();
  const savedPage = async () => Number((await activeJobs(follower))[0]?.cursor);
  await leader.schedule("scan", { after: 0, module, export: "saveUntil", payload: stopPath, declare: true });
  await until(async () => (await savedPage()) > 0, "the first save");

  relay.target = await freePort();
  relay.link.close();
  await echo(follower, 1);
  const page = await savedPage();
  relay.target = stores.server.port;
  await until(async () => (await savedPage()) > page, "the new leader has a save");

  mkdirSync(stopPath);
  const { state } = await follower.jobs.finished("scan");
  equal([state, (await follower.timers.history("scan"))[0]?.attempts], ["completed", 1]);
  for (const kron of [leader, follower]) await kron.shutdown();
  relay.close();
});

test("saveCursor waits while the database refuses writes", async () => {
  const kron = node("refusing");
  let code: unknown;
  kron.task("scan", async ({ saveCursor }) => {
    await stores.pool.query(`create sequence refusing.refusals;
      alter table refusing.log add constraint refuse check (nextval('refusing.refusals') < 0) not valid`);
    code = await codeOf(() => saveCursor(1));
  });
  await kron.start();
  const job = await kron.enqueue("scan");

  const refusedTwice = "select from pg_sequences where sequencename = 'refusals' and last_value >= 2";
  await until(async () => (await stores.pool.query(refusedTwice)).rows.length > 0, "two writes were refused");
  is(code, undefined);

  await stores.pool.query("alter table refusing.log drop constraint refuse");
  equal([(await job.finished()).state, code], ["completed", "none"]);
  await kron.shutdown();
});

test("a role that can only read can't send anything to the leader", async () => {
  const [leader, follower] = [node("guarded"), node("guarded")];
  for (const kron of [leader, follower]) await kron.start();
  await stores.pool.query(`create role reader login; grant usage on schema guarded to reader;
    grant select on all tables in schema guarded to reader; grant select on all sequences in schema guarded to reader`);
  const reader = Database.open(stores.url.replace("postgres@", "reader@"));
  const [row] = (await reader.query("select epoch, id from guarded.relay_connection")).rows;
  const tables = new RelayTables(reader, "guarded", Number(row?.epoch));
  const connection = String(row?.id);
  const chunk = { connection, number: 1_000, consumed: 0, bytes: Buffer.from("forged") };

  match(await describeFailure(tables.open("intruder")), /^42501/);
  match(await describeFailure(tables.exchange(false, [{ connection, first: 0, next: 0 }], [chunk])), /^42501/);

  await reader.close();
  for (const kron of [follower, leader]) await kron.shutdown();
});

test("a command waits a limited time for a leader that's starting", async () => {
  const settings = parseStore({ url: stores.url, schema: "starting" });
  const deps = { clock: systemClock(), random: systemRandom() };
  const leader = await StoreNode.open(settings, deps);
  const files = { directory: leader.directory, disk: nodeDisk, profile: "standard" } as const;
  await leader.lockJournal({ ...deps, ...files, durability: { kind: "always" }, report: noop });
  let elapsedMs = 0;
  let onPause = (): void => {
    elapsedMs += 3_000;
  };
  const clock: Clock = {
    nowMs: deps.clock.nowMs,
    monotonicMs: () => deps.clock.monotonicMs() + elapsedMs,
    wakeAfter: (ms, wake, keepAlive) => {
      if (ms === 50) onPause();
      return deps.clock.wakeAfter(ms, wake, keepAlive);
    },
  };
  const command = await StoreNode.open(settings, { ...deps, clock });
  try {
    match(await describeFailure(command.connectToLeader()), /^KRON_UNREACHABLE: .*\n.*starting, stopping/);
    is(await command.findExitedLeader(), undefined);
    onPause = () => {
      onPause = noop;
      leader.serve({ admit: (socket: IpcSocket) => void socket.resume() } as IpcServer);
    };
    ok((await command.connectToLeader())?.destroy());
  } finally {
    await command.close();
    await leader.close();
  }
});

test("a command keeps waiting across a change of leader", async () => {
  const settings = parseStore({ url: stores.url, schema: "between" });
  const deps = { clock: systemClock(), random: systemRandom() };
  const leader = await StoreNode.open(settings, deps);
  const files = { directory: leader.directory, disk: nodeDisk, profile: "standard" } as const;
  const lock = async () => leader.lockJournal({ ...deps, ...files, durability: { kind: "always" }, report: noop });
  const { abandon } = await lock();
  const server = { admit: (socket: IpcSocket) => void socket.on("error", noop).resume() } as IpcServer;
  const pauseActions = [async () => abandon(), () => lock().then(() => leader.serve(server))];
  const clock: Clock = {
    nowMs: deps.clock.nowMs,
    monotonicMs: deps.clock.monotonicMs,
    wakeAfter: (ms, wake, keepAlive) => {
      const onPause = ms === 50 ? pauseActions.shift() : undefined;
      if (onPause === undefined) return deps.clock.wakeAfter(ms, wake, keepAlive);
      void onPause().then(wake);
      return noop;
    },
  };
  const command = await StoreNode.open(settings, { ...deps, clock });
  try {
    ok((await command.connectToLeader())?.destroy());
  } finally {
    await command.close();
    await leader.close();
  }
});

test("a change whose response is lost rejects with KRON_OUTCOME_UNKNOWN, even if the retries can't connect", async () => {
  const [relay, closedPort] = [await Relay.to(stores.server.port), await freePort()];
  const leader = node("unanswered");
  const caller = node("unanswered", { url: stores.url.replace(`${stores.server.port}`, `${relay.port}`) });
  for (const kron of [leader, caller]) await kron.start();
  const payload = "x".repeat(5_000);
  relay.onRequest = (chunk, client) => {
    if (chunk.includes(payload)) relay.target = closedPort;
    if (relay.target === closedPort) client.destroy();
  };
  const code = codeOf(() => caller.enqueue("other", payload, { id: "order" }));
  await until(() => leader.jobs.get("order"), "the job exists");
  await caller.shutdown({ drain: 0 });
  is(await code, "KRON_OUTCOME_UNKNOWN");
  await leader.shutdown();
  relay.close();
});

test("start() retries when the response to a change in setup is lost", async () => {
  const leader = node("restarted");
  await leader.start();
  await leader.schedule("digest", { task: "echo", every: "1h" });
  const joining = node("restarted");
  const acme = joining.tenant("acme");
  await acme.schedule("answered", { every: "1h" }, () => "ran");
  const disconnect = () => stores.server.sqlSync("delete from restarted.relay_connection");
  leader.on("timer", ({ type }) => type === "TIMER_PAUSED" && disconnect());
  await joining.start({ setup: () => joining.timers.pause("digest") });
  is((await (await acme.timers.trigger("answered")).finished()).result, "ran");
  is((await joining.status("digest"))?.state, "paused");
  for (const kron of [joining, leader]) await kron.shutdown();
});

test("a leader whose clock is ahead or gets stepped uses the database's time and logs a warning", async () => {
  const clock = skewedClock(dayMs);
  const [ahead, next] = [node("skewed", {}, { clock }), node("skewed")];
  let ticks = 0;
  const declared = ahead.schedule("later", { task: "echo", after: "1h" });
  for (const kron of [ahead, next]) {
    await kron.schedule("tick", { cron: "* * * * * *" }, () => void ticks++);
    await kron.start();
  }
  await declared;
  is(Math.round((((await next.status("later"))?.nextRunAtMs ?? 0) - Date.now()) / 3_600_000), 1);
  match(ahead.warnings.join(), /machine's clock is 86\d{6} ms ahead of the database/);
  clock.aheadMs = 2 * dayMs;
  await echo(ahead, 1);
  await until(() => ticks > 0, "the timer runs");
  await ahead.shutdown();
  const before = ticks;
  await until(() => ticks > before, "the timer runs on the next leader");
  ok((await next.timers.history("tick")).every(({ scheduledAtMs }) => scheduledAtMs <= Date.now()));
  await next.shutdown();
});

test("a declared job doesn't expire after failover to a process that also declared it", async () => {
  // Both times move, or the store would notice the skew, and use the database's time.
  let skippedMs = 0;
  const real = systemClock();
  const clock = { ...real, nowMs: () => real.nowMs() + skippedMs, monotonicMs: () => real.monotonicMs() + skippedMs };

  const options = { clock, history: { age: "1m" } };
  const [first, second] = [node("declared", {}, options), node("declared", {}, options)];
  for (const kron of [first, second]) {
    await kron.schedule("migrate", { task: "echo", after: 0 });
    await kron.start();
  }
  await first.enqueue("echo", 1, { id: "job" });
  await until(async () => (await first.status("migrate"))?.state === "completed", "the task has run");
  await first.shutdown();
  await second.jobs.finished("job");

  skippedMs = 120_000;
  await until(async () => {
    await second.checkpoint().catch(() => undefined);
    return (await second.jobs.get("job")) === undefined;
  }, "the job has expired");
  is((await second.status("migrate"))?.state, "completed");
  await second.shutdown();
});

test("detects two apps sharing a schema by their names, or when one replaces the other's timer", async () => {
  const [shop, same] = [node("both", { application: "shop" }), node("both", { application: "shop" })];
  const unnamed = node("both");
  for (const [index, kron] of [shop, same, unnamed].entries()) {
    await kron.schedule("digest", { cron: `${index} 8 * * *` }, noop);
    await kron.start();
  }
  equal([shop.warnings, same.warnings], [[], []]);
  match(unnamed.warnings.join("\n"), /^The apps "kron-scheduler" and "shop" are both using schema both.*\n.*"digest"/);
  for (const kron of [unnamed, same, shop]) await kron.shutdown();
});

test("the engine's thread goes by its app's name", async () => {
  const kron = node("named", {}, { allow: ["command"] });
  await kron.start();
  await kron.schedule("greet", { after: 0, command: ["true"] });

  const run = await until(async () => (await kron.timers.history("greet"))[0], "the command has run");
  equal(run.process, processName());
  await kron.shutdown();
});

test("a producer with another name isn't told to leave its workers' schema", async () => {
  const worker = node("monorepo", { application: "worker" });
  const web = node("monorepo", { application: "web" }, { role: "producer" });
  for (const kron of [worker, web]) await kron.start();
  await echo(web, 1);

  equal([worker.warnings, web.warnings], [[], []]);
  for (const kron of [web, worker]) await kron.shutdown();
});

test.run();
