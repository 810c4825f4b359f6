/** Which problems with the database a start waits out, and which it reports. */

import { rejects } from "node:assert/strict";
import { mock } from "node:test";
import { is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { StoreElection } from "../../src/app/election/store-election.ts";
import { parseStore } from "../../src/config/store-options.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { type LeadOptions, StoreEngine } from "../../src/host/nodes/store-engine.ts";
import { Kron, type KronError, type KronOptions } from "../../src/index.ts";
import { StoreNode } from "../../src/postgres/store-node.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { spawnKron } from "../bin/live-process.ts";
import { Relay } from "../support/link.ts";
import { poolerMissing, startPooler } from "../support/pooler.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("starting on postgres");
test.skipRest(postgresMissing);
const stores = new Stores(test);

const urlAt = (port: number): string => `postgres://postgres@127.0.0.1:${port}/postgres`;
const loginError = { code: "KRON_STORE_FAILED", hint: /password and database/ };

/** `warned` resolves to the first error that the app logs. */
function createApp(options: KronOptions) {
  const { promise: warned, resolve } = Promise.withResolvers<KronError>();
  const warn = ({ err }: { readonly err?: unknown }) => void (err && resolve(err as KronError));
  const kron = createKron({ dataDir: undefined, logger: { ...quiet, warn }, ...options });
  return { kron, warned, echo: kron.task("echo", ({ payload }) => payload) };
}

test("start() logs the address of an unreachable database, and finishes once it's up", async () => {
  const relay = await Relay.to(await freePort());
  const { kron, warned, echo } = createApp({ store: { url: urlAt(relay.port), schema: "late" } });
  const started = Promise.all([kron.start(), echo.enqueue("early")]);
  match((await warned).message, `127.0.0.1:${relay.port}`);

  relay.target = stores.server.port;
  const [, job] = await started;
  is(await job.result(), "early");
  await kron.shutdown();
  relay.close();
});

test("shutdown() ends the wait, for start() and the calls behind it", async () => {
  const { kron, warned, echo } = createApp({ store: urlAt(await freePort()) });
  const rejections = [kron.start(), echo.enqueue()].map((call) => rejects(call, { code: "KRON_STOPPED" }));
  await warned;
  await Promise.all([kron.shutdown(), ...rejections]);
});

test("start() outwaits a leader that's loading, and says why", async () => {
  const store = { url: stores.url, schema: "loading", lease: "4s" };
  const deps = { clock: systemClock(), random: systemRandom() };
  const leader = await StoreNode.open(parseStore(store), deps);
  const options = { ...deps, directory: leader.directory, disk: nodeDisk, profile: "standard" } as const;
  const log = await leader.lockJournal({ ...options, durability: { kind: "always" }, report: () => undefined });

  // The second warning comes after a call would have given up.
  let warningCount = 0;
  const warn = ({ err }: { readonly err?: KronError }): void => {
    if (err?.code === "KRON_UNREACHABLE" && ++warningCount === 2) void log.abandon();
  };
  const { kron } = createApp({ store, logger: { ...quiet, warn } });
  await kron.start().finally(() => leader.close());
  await kron.shutdown();
  is(warningCount, 2);
});

test("start() outlasts its own slow load, even if that costs it the lease", async () => {
  const store = { url: stores.url, schema: "slow", lease: "4s" };
  const rival = await StoreNode.open(parseStore(store), { clock: systemClock(), random: systemRandom() });

  // The first timeout has already passed when the load ends.
  const { join } = StoreElection.prototype;
  mock.method(StoreElection.prototype, "join", function (this: StoreElection, signal: AbortSignal) {
    const { callTimeoutMs } = this;
    const joined = join.call(Object.assign(this, { callTimeoutMs: 0 }), signal);
    Object.assign(this, { callTimeoutMs });
    return joined;
  });

  const { lead } = StoreEngine.prototype;
  const { mock: leads } = mock.method(StoreEngine.prototype, "lead");
  leads.mockImplementationOnce(async function (this: StoreEngine, options: LeadOptions) {
    const isNewTerm = await lead.call(this, options);
    // The rival loses if the leader appends an entry at the same moment.
    const { epoch } = await rival.table.head();
    await until(async () => (await rival.table.acquire(epoch)) !== undefined, "the rival has taken the lease");
    await this.standDown();
    return isNewTerm;
  });

  // With `disk`, the engine stays in this thread.
  const kron = new Kron({ store, logger: quiet, disk: nodeDisk } as KronOptions);
  try {
    await kron.start();
    ok(leads.callCount() > 1);
  } finally {
    mock.restoreAll();
    await Promise.all([kron.shutdown(), rival.close()]);
  }
});

test("an outbox in another database doesn't hold up the start, and is read once it's up", async () => {
  const relay = await Relay.to(await freePort());
  const store = { url: stores.url, schema: "on_time" };
  const { kron, warned } = createApp({ store, outbox: { url: urlAt(relay.port), schema: "late_outbox" } });
  const ran = new Promise((resolve) => kron.task("note", ({ payload }) => resolve(payload)));
  await kron.start();
  await warned;

  relay.target = stores.server.port;
  const producer = createKron({ role: "producer", outbox: { url: stores.url, schema: "late_outbox" } });
  await producer.enqueue("note", "late");
  is(await ran, "late");
  await Promise.all([producer.shutdown(), kron.shutdown()]);
  relay.close();
});

test("kron runtime start exits if the database is unreachable", async () => {
  is(await spawnKron(["runtime", "start", "--store", urlAt(await freePort())]).exited(), 4);
});

test("start() rejects if the password is wrong or missing, or the database doesn't exist", async () => {
  const { server } = stores;
  await server.addUserWithPassword("ada", "secret");
  const urls = ["ada:wrong@", "ada@"].map((user) => server.url.replace("postgres@", user));
  for (const store of [...urls, `${server.url}-none`]) await rejects(createApp({ store }).kron.start(), loginError);
});

test.skipRest(poolerMissing);

test("start() rejects if a pooler doesn't know the database", async () => {
  const pooler = await startPooler(stores.server, "transaction");
  await rejects(createApp({ store: `${pooler.url}-none` }).kron.start(), loginError).finally(() => pooler.stop());
});

test.run();
