/** Processes that share a store while one of them, or the database server, is killed or suspended. */

import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { fileURLToPath } from "node:url";
import { equal, is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { parseStore } from "../../src/config/store-options.ts";
import type { PgResult } from "../../src/ports.ts";
import { Database } from "../../src/postgres/database.ts";
import { StoreNode } from "../../src/postgres/store-node.ts";
import { LogTable } from "../../src/postgres/tables/log-table.ts";
import { listPayloadRows } from "../../src/postgres/tables/payload-rows.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { Relay } from "../support/link.ts";
import { codeOf, createKron } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { checkNoDuplicateRuns, killApplication, linesAfter, startApplication } from "./applications.ts";
import { addBacklog } from "./backlog.ts";
import { checkLoad } from "./load.ts";

const test = suite("postgres faults");
let server: PostgresServer;
const urlThrough = ({ port }: Relay): string => server.url.replace(`:${server.port}`, `:${port}`);

test.skipRest(postgresMissing);

test.before(async () => {
  server = await PostgresServer.start();
});
test.after(() => server.remove());

test("fails over without waiting for the lease when the leader is killed", async () => {
  await addBacklog({ store: { url: server.url, schema: "killed" } });
  const first = await startApplication(server.url, "killed", "1h");
  await until(() => linesAfter(first, "run").length > 1, "the first process runs the timer");
  const second = await startApplication(server.url, "killed", "1h");
  await until(() => second.lines.includes("standby"), "the second process is the standby");

  // A follower gets runs too, so only those that are due after the kill prove a failover.
  await killApplication(first);
  const killedAtMs = Date.now();
  const laterRuns = () => linesAfter(second, "end").filter((scheduledAtMs) => Number(scheduledAtMs) > killedAtMs);
  await until(() => laterRuns().length > 1, "the second process runs the timer");
  checkNoDuplicateRuns(first, second);
  is(second.lines.includes("kept"), true);

  await killApplication(second);
  const third = await startApplication(server.url, "killed", "1h");
  await until(() => linesAfter(third, "end").length > 0, "a new process on the same machine runs the timer");
  await killApplication(third);
});

test("fails over without waiting for the lease when the leader is killed during startup", async () => {
  const program = fileURLToPath(new URL("./starting.js", import.meta.url));
  is(spawnSync(process.execPath, [program, server.url, "starting"]).signal, "SIGKILL");
  const next = await startApplication(server.url, "starting", "1h");
  await until(() => linesAfter(next, "end").length > 0, "the next process runs the timer");
  await killApplication(next);
});

test("removes a dead process's temp directory even if its PID has been reused", async () => {
  const open = (): Promise<StoreNode> =>
    StoreNode.open(parseStore({ url: server.url }), { clock: systemClock(), random: systemRandom() });
  const node = await open();
  const stale = node.directory.replace(new RegExp(`-${process.pid}-\\d+-`), `-${process.pid}-1-`);
  mkdirSync(stale);
  const next = await open();
  // The cleanup happens when a node creates its own directory, on first use.
  equal(
    [next.directory, node.directory, stale].map((path) => existsSync(path)),
    [true, true, false],
  );
  for (const storeNode of [next, node]) await storeNode.close();
});

test("a suspended leader repeats no runs when it resumes, and attaches to its successor", async () => {
  await addBacklog({ store: { url: server.url, schema: "suspended" } });
  const first = await startApplication(server.url, "suspended");
  await until(() => linesAfter(first, "end").length > 0, "the first process runs the timer");
  const second = await startApplication(server.url, "suspended");
  await until(() => second.lines.includes("standby"), "the second process is the standby");
  first.process.kill("SIGSTOP");
  await until(() => linesAfter(second, "end").length > 1, "the second process runs the timer");
  const before = first.lines.length;
  first.process.kill("SIGCONT");
  await until(() => linesAfter(second, "end").length > 4, "the second process continues");
  checkNoDuplicateRuns(first, second);
  await killApplication(second);
  await until(
    () => linesAfter({ ...first, lines: first.lines.slice(before) }, "end").length > 1,
    "the first process runs the timer again",
  );
  checkNoDuplicateRuns(first, second);
  await killApplication(first);
});

test("shutdown() settles when the network drops all traffic to the database", async () => {
  const relay = await Relay.to(server.port);
  const url = urlThrough(relay);
  const kron = createKron({ dataDir: undefined, store: { url, schema: "blackholed", lease: "1h" } });
  let runs = 0;
  await kron.schedule("tick", { every: "20ms" }, () => {
    runs += 1;
  });
  await kron.start();
  await until(() => runs > 0, "a run");
  relay.link.cut();
  await kron.shutdown({ drain: 100 }).catch(() => undefined);
  relay.close();
});

test("a process that can't reach its database exits on SIGTERM, however long its lease is", async () => {
  const relay = await Relay.to(server.port);
  const application = await startApplication(urlThrough(relay), "terminated", "1h");
  await until(() => linesAfter(application, "end").length > 0, "a run has finished");
  const exited = once(application.process, "exit");
  relay.link.cut();
  application.process.kill("SIGTERM");
  await exited;
  relay.close();
});

test("shutdown() aborts start() while another process holds the lease", async () => {
  const options = { dataDir: undefined, store: { url: server.url, schema: "held", lease: "1h" } };
  const first = createKron(options);
  await first.start();
  await first.shutdown();
  const database = Database.open(server.url);
  await new LogTable(database, "held", 3_600_000).acquire();
  await database.close();
  const second = createKron(options);
  const code = codeOf(() => second.start());
  await second.shutdown();
  is(await code, "KRON_STOPPED");
});

test("a failing start() rejects with KRON_STOPPED during shutdown, so the app doesn't retry", async () => {
  const brokenServer = createServer((socket) => {
    void kron.shutdown();
    socket.destroy();
  });
  await once(brokenServer.listen(0, "127.0.0.1"), "listening");
  const url = `postgres://postgres@127.0.0.1:${(brokenServer.address() as AddressInfo).port}/postgres`;
  const kron = createKron({ dataDir: undefined, store: { url } });
  is(await codeOf(() => kron.start()), "KRON_STOPPED");
  brokenServer.close();
});

test("a follower on the leader's machine loses its run when it's cut off from the database", async () => {
  const relay = await Relay.to(server.port);
  const store = { schema: "cut_off_follower" };
  const leader = createKron({ dataDir: undefined, store: { ...store, url: server.url } });
  const follower = createKron({ dataDir: undefined, store: { ...store, url: urlThrough(relay) } });
  const cut = new Promise<void>((resolve) => follower.task("work", () => resolve(relay.link.cut())));
  await leader.start();
  await follower.start();

  const job = await leader.enqueue("work");
  await cut;
  leader.task("work", ({ attempt }) => attempt);
  is(await job.result(), 2);

  relay.link.restore();
  await follower.shutdown();
  await leader.shutdown();
  relay.close();
});

test("a statement on a pool with no timeouts fails when the server doesn't respond", async () => {
  const forever = new Promise<never>(() => undefined);
  const database = Database.open({ query: () => forever, connect: () => forever });
  match(await database.query("select 1").then(String, String), "No response");
});

test("transactions set an idle timeout, so the server frees the locks of a suspended or partitioned process", async () => {
  const database = Database.open(server.url);
  const sql = "select setting::int as ms from pg_settings where name = 'idle_in_transaction_session_timeout'";
  const limitMs = await database.transaction(async (query) => (await query(sql)).rows[0]?.ms);
  is(limitMs, 30_000);
  is((await database.query(sql)).rows[0]?.ms, 0, "the timeout doesn't outlast the transaction");
  await database.close();
});

test("starting a transaction takes one round trip", async () => {
  const requests: string[] = [];
  const query = async (sql: string): Promise<PgResult> => {
    requests.push(sql);
    return { rows: [], rowCount: 0 };
  };
  const database = Database.open({ query, connect: async () => ({ query, release: () => undefined }) });
  await database.transaction((execute) => execute("select 1"));
  equal(requests.slice(1), ["select 1", "commit"]);
});

test("close() can be called twice", async () => {
  const database = Database.open(server.url);
  await database.query("select 1");
  await Promise.all([database.close(), database.close()]);
  await database.close();
});

test("losing a connection during a transaction affects only that transaction", async () => {
  const database = Database.open(server.url);
  const transaction = database.transaction(async (query) => {
    const { rows } = await query("select pg_backend_pid() as pid");
    await database.query("select pg_terminate_backend($1)", [rows[0]?.pid]);
    // An unhandled error would crash this process within a few event loop iterations.
    for (let turns = 0; turns < 100; turns += 1) await database.query("select 1");
    await query("select 1");
  });
  match(await transaction.then(String, String), "Error");
  await database.close();
});

test("timers resume after a database outage that outlasts the lease", async () => {
  const messages: string[] = [];
  const warn = (_fields: object, message: string): void => void messages.push(message);
  const store = { url: server.url, schema: "outage", lease: "1s" };
  await addBacklog({ store: { ...store, lease: "1h" } });
  const kron = createKron({ dataDir: undefined, store, logger: { ...quiet, warn } });
  let runs = 0;
  await kron.schedule("tick", { every: "20ms" }, () => {
    runs += 1;
  });
  await kron.start();
  await until(() => runs > 0, "a run");
  await server.stop("SIGKILL");
  await until(() => messages.some((message) => message.startsWith("The store is unavailable")), "the outage is logged");
  const before = runs;
  await server.restart();
  await until(() => runs > before, "another run");
  is((await kron.status("tick"))?.id, "tick");
  await kron.shutdown();
});

test("no acknowledged job is lost or runs twice over a slow network", async () => {
  const relay = await Relay.to(server.port);
  await checkLoad(urlThrough(relay), async () => {
    relay.link.delayMs = 150;
  });
  relay.close();
});

for (const signal of ["SIGKILL", "SIGQUIT"] as const) {
  test(`no acknowledged job is lost or runs twice when the server gets ${signal} under load`, async () => {
    const crash = async (): Promise<void> => {
      await server.stop(signal);
      await server.restart();
    };
    await checkLoad(server.url, crash, { hasStandby: true });
  });
}

const largePayloadOf = (id: string): string => "".padEnd(100_000, `${id} `);

/**
 * Adds jobs with consecutive IDs, 42 to a payload file. Every tenth one is for `straggle`, and the rest for `send`.
 * Their priorities make them run in another order.
 */
async function addLargeJobs(kron: Kron, from: number, to: number): Promise<void> {
  for (let first = from; first < to; first += 10) {
    const ids = Array.from({ length: 10 }, (_, at) => `job-${first + at}`);
    await kron.enqueueMany(
      ids.map((id, at) => ({ task: at === 0 ? "straggle" : "send", id, priority: at, payload: largePayloadOf(id) })),
    );
  }
}

/** Leaves jobs in a store, and resolves to the IDs of their files. */
async function fillStore(schema: string, jobCount: number): Promise<number[]> {
  const kron = new Kron({ store: { url: server.url, schema, lease: "1h" }, logger: quiet });
  await kron.start();
  await addLargeJobs(kron, 0, jobCount);
  await kron.checkpoint();
  await kron.shutdown();
  return withTable(schema, listFiles);
}

async function withTable<Result>(schema: string, read: (table: LogTable) => Promise<Result>): Promise<Result> {
  const database = Database.open(server.url);
  return read(new LogTable(database, schema, 0)).finally(() => database.close());
}

async function listFiles(table: LogTable): Promise<number[]> {
  return [...(await listPayloadRows(table)).keys()];
}

test("payload files are written, fetched, moved, and deleted through crashes and a handover, 2 ms away", async () => {
  const relay = await Relay.to(server.port);
  relay.link.delayMs = 1;
  const store = { url: urlThrough(relay), schema: "payloads", lease: "2s" };
  const original = await fillStore(store.schema, 400);
  ok(original.length >= 8);

  const isIntact = new Map<string, boolean>();
  let allowedCount = 0;
  const handle = async ({ jobId, payload }: { jobId: string; payload: unknown }): Promise<void> => {
    await until(() => isIntact.size < allowedCount, "the next round");
    isIntact.set(jobId, isIntact.get(jobId) !== false && payload === largePayloadOf(jobId));
  };
  const [first, second] = [new Kron({ store, logger: quiet }), new Kron({ store, logger: quiet })];
  for (const kron of [first, second]) {
    kron.task("send", { concurrency: 4 }, handle);
    await kron.start();
  }

  for (let round = 0; round < 3; round++) {
    await addLargeJobs(second, 400 + 100 * round, 500 + 100 * round);
    const checkpoint = second.checkpoint().catch(() => undefined);
    allowedCount += 150;
    await until(() => isIntact.size >= allowedCount - 100, "the round is under way");

    if (round === 1) await first.shutdown({ drain: 100 });
    await server.stop("SIGKILL");
    await server.restart();
    await checkpoint;
    await until(() => isIntact.size >= allowedCount, "the round has finished");
  }

  allowedCount = Number.POSITIVE_INFINITY;
  await until(() => isIntact.size === 630, "only the stragglers are left");
  await until(async () => {
    await second.enqueue("unhandled");
    await second.checkpoint();
    const current = await withTable(store.schema, listFiles);
    return current.length > 0 && !current.some((id) => original.includes(id));
  }, "the stragglers have moved to new files");
  await second.shutdown();

  const last = new Kron({ store, logger: quiet });
  last.task("straggle", handle);
  await last.start();
  await until(() => isIntact.size === 700, "the stragglers have run");
  await last.shutdown();
  relay.close();
  ok([...isIntact.values()].every(Boolean));
});

test("a bulk cancel across 100 payload files, 20 ms away, doesn't cost the lease", async () => {
  const schema = "distant";
  ok((await fillStore(schema, 4_300)).length >= 100);

  const relay = await Relay.to(server.port);
  relay.link.delayMs = 10;
  const kron = new Kron({ store: { url: urlThrough(relay), schema, lease: "4s" }, logger: quiet });
  await kron.start();
  const readEpoch = () => withTable(schema, async (table) => (await table.head()).epoch);
  const epoch = await readEpoch();

  // On a slow machine, the change outlasts the call.
  match(await codeOf(() => kron.jobs.cancelMany({ task: "straggle" })), /^(none|KRON_OUTCOME_UNKNOWN)$/);
  for (let count = 10; count <= 430; count += 10)
    await until(
      async () => (await kron.jobs.count({ task: "straggle", state: "waiting" })) <= 430 - count,
      `${count} jobs are cancelled`,
    );
  is((await kron.jobs.get("job-2000"))?.payload, largePayloadOf("job-2000"));
  is(await readEpoch(), epoch);
  await kron.shutdown();
  relay.close();
});

test.run();
