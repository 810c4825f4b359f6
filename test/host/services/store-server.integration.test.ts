import assert from "node:assert/strict";
import { until } from "../../../scripts/harness/deadline.ts";
import { freePort } from "../../../scripts/harness/free-port.ts";
import { postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../../src/client.ts";
import { Stores } from "../../postgres/stores.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { Machine, newStore, untilReady } from "./machines.ts";

const test = suite("kron server start on PostgreSQL", 120_000);
const stores = new Stores(test);
test.skipRest(postgresMissing);

const token = "0123456789abcdef".repeat(3);

async function startServer(machine: Machine, ...flags: string[]) {
  const address = `127.0.0.1:${await freePort()}`;
  const server = machine.start(["server", "start", "--http", address, ...flags], { KRON_CLUSTER_TOKEN: token });
  return { server, address, url: `http://${address}` };
}

test("a standby takes over, and no job is lost or run twice", async () => {
  const store = newStore(stores.url);
  await using a = new Machine("a", store);
  await using b = new Machine("b", store);
  const active = await startServer(a);
  await untilReady(active.address, active.server);
  const standby = await startServer(b);
  await standby.server.waitForStderr(/Standing by/);
  assert.equal((await fetch(`${standby.url}/readyz`)).status, 503);
  assert.equal((await fetch(`${standby.url}/healthz`)).status, 200);

  const urls = [standby.url, active.url];
  const client = new Client(urls, { token });
  const worker = new Worker(urls, { token, logger: quiet });
  const started: unknown[] = [];
  const release = Promise.withResolvers<void>();
  worker.task("work", async ({ payload }) => {
    started.push(payload);
    if (payload === "long") await release.promise;
  });
  const running = worker.run();

  try {
    const jobs = [await client.enqueue("work", "long")];
    await until(() => started.length === 1, "the long job has started");
    const during = Array.from({ length: 20 }, (_, at) => client.enqueue("work", at));
    await during[0];
    active.server.child.kill("SIGKILL");
    jobs.push(...(await Promise.all(during)), await client.enqueue("work", "after"));
    assert.equal(JSON.parse((await a.run(["server", "status", "--json"])).stdout).server.nodeId[0], "b");

    // The same process leads again, once it has lost its lease.
    await stores.server.stop();
    await stores.server.restart();
    jobs.push(await client.enqueue("work", "restarted"));
    release.resolve();
    await Promise.all(jobs.map((job) => job.result()));
    assert.deepEqual([started.length, new Set(started).size], [jobs.length, jobs.length]);

    const third = await startServer(a);
    await third.server.waitForStderr(/Standing by/);
    assert.equal((await a.run(["server", "shutdown"])).exitCode, 0);
    assert.equal((await third.server.exited()).exitCode, 0, "it stops this machine's server");
    await untilReady(standby.address, standby.server);
  } finally {
    release.resolve();
    await worker.shutdown();
    await Promise.all([running, client.close()]);
  }
});

test("refuses a timer or an alert that it wouldn't run, and names the flag", async () => {
  const store = newStore(stores.url);
  await using a = new Machine("a", store);
  const kron = new Kron({ store, logger: quiet, allow: ["command", "http"] });
  await kron.start();

  try {
    await kron.schedule("tick", { every: "1h", command: ["true"] });
    const refused = (await startServer(a)).server;
    assert.equal((await refused.exited()).exitCode, 2);
    assert.match(refused.stderr, /"tick".*--allow command/);

    await kron.timers.cancel("tick");
    const { address, server } = await startServer(a);
    await untilReady(address, server);
    assert.doesNotMatch(server.stderr, /afterCrash/);

    const refusal = (target: string) => ({ code: "KRON_FORBIDDEN", message: new RegExp(`--allow ${target}`) });
    await assert.rejects(kron.schedule("tock", { every: "1h", command: ["true"] }), refusal("command"));
    const heartbeat = "http://127.0.0.1:1/beat";
    await assert.rejects(kron.schedule("beat", { every: "1h", task: "work", heartbeat }), refusal("http"));
    await assert.rejects(new Kron({ store, logger: quiet, notify: [{ http: heartbeat }] }).start(), refusal("http"));
    assert.match((await a.run(["timer", "add", "cli", "--every", "1h", "--", "true"])).stderr, /--allow command/);
  } finally {
    await kron.shutdown({ drain: 0 });
  }
});

test("a request sees a committed outbox row, and old events are replayed", async () => {
  const store = newStore(stores.url);
  await using a = new Machine("a", store);
  const producer = new Kron({ store, role: "producer", logger: quiet });
  const app = new Kron({ store, logger: quiet });
  const task = app.task("done", () => undefined);
  await app.start();
  await (await task.enqueue(null, { id: "earlier" })).result();
  await app.shutdown();
  const { address, server, url } = await startServer(a);
  await untilReady(address, server);
  const client = new Client(url, { token });

  try {
    // Without the trigger, only a poll would find the row.
    await stores.server.sql(
      `alter table ${new URL(store).searchParams.get("kron_schema")}.outbox disable trigger notify_kron`,
    );
    const { id } = await producer.enqueue("work");
    assert.equal((await client.jobs.get(id))?.id, id);

    const headers = { authorization: `Bearer ${token}`, "last-event-id": "000000001-000" };
    let text = "";
    for await (const bytes of (await fetch(`${url}/v1/events`, { headers, signal: AbortSignal.timeout(60_000) }))
      .body ?? []) {
      text += Buffer.from(bytes);
      if (/earlier|LOST|DROPPED/.test(text)) break;
    }
    assert.match(text, /earlier/);
  } finally {
    await Promise.all([producer.shutdown(), client.close()]);
  }
});

test("refuses a database whose commits aren't durable", async () => {
  await stores.server.sql("create database unsafe");
  await stores.server.sql("alter database unsafe set synchronous_commit = off");
  await using a = new Machine("a", new URL("/unsafe", stores.url).href);
  const { server } = await startServer(a);
  assert.notEqual((await server.exited()).exitCode, 0);
  assert.match(server.stderr, /synchronous_commit/);
});

test.run();
