/** Calls made by handlers and HTTP requests during a graceful shutdown. */

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, get, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import https from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { Client } from "../../src/client.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import type { Kron } from "../../src/index.ts";
import type { Disk } from "../../src/ports.ts";
import { yieldToEventLoop } from "../../src/system/system.ts";
import { adminToken, ServerRig } from "../client/server-rig.ts";
import { listAll } from "../support/list-all.ts";
import { codeOf, createKron, freshDirectory, noop, readStored } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { startHeldJob } from "./held-job.ts";

const test = suite("calls during shutdown");

/** Defines the task and timers that `enqueueFollowUps` uses. */
async function declare(kron: Kron, ran: string[]): Promise<void> {
  kron.task("note", ({ timerId }) => ran.push(timerId));
  await kron.schedule("digest", { every: "1h" }, () => ran.push("digest"));
  await kron.schedule("reminder", { every: "1h", task: "note" });
}

async function enqueueFollowUps(kron: Kron): Promise<void> {
  await kron.enqueue("note", null, { id: "enqueued" });
  await kron.tenant("acme").enqueue("note", null, { id: "from-tenant" });
  await kron.schedule("scheduled", { after: 0, task: "note" });
  is((await (await kron.timers.trigger("digest")).get())?.state, "waiting");
  await kron.timers.pause("reminder");
  await kron.timers.resume("reminder");
  await kron.timers.cancel("reminder");
}

/** Starts the next release, and asserts that it runs everything `enqueueFollowUps` created. */
async function checkFollowUpsRun(next: Kron): Promise<void> {
  const ran: string[] = [];
  next.task("note", ({ timerId }) => ran.push(timerId));
  await next.schedule("digest", { every: "1h" }, () => ran.push("digest"));
  await next.start();
  await until(() => ran.length === 4, "four runs");
  equal(ran.sort(), ["digest", "enqueued", "from-tenant", "scheduled"]);
  is((await next.status("reminder"))?.state, "cancelled");
  equal(
    (await next.jobs.history("held")).map(({ outcome, attempts }) => [outcome, attempts]),
    [["SUCCEEDED", 1]],
  );
  await next.shutdown();
}

for (const subject of ["the leader", "an attached process"]) {
  test(`a job can enqueue follow-up work while ${subject} shuts down, and that work runs after the restart`, async () => {
    const dataDir = freshDirectory();
    const leader = createKron({ dataDir });
    await leader.start();
    const kron = subject === "an attached process" ? createKron({ dataDir }) : leader;
    await kron.start({ attach: true });
    const ran: string[] = [];
    await declare(kron, ran);
    const proceed = await startHeldJob(kron, () => enqueueFollowUps(kron));
    const closed = [kron.shutdown(), leader.shutdown()];
    proceed();
    await Promise.all(closed);
    equal(ran, []);
    await checkFollowUpsRun(createKron({ dataDir }));
  });
}

test("a job can enqueue follow-up work while there is no leader and its own process is shutting down", async () => {
  const dataDir = freshDirectory();
  const [leader, standby] = [createKron({ dataDir }), createKron({ dataDir })];
  await leader.start();
  is(await codeOf(() => standby.start()), "KRON_DIR_LOCKED");
  await standby.start({ attach: true });
  const ran: string[] = [];
  await declare(standby, ran);
  const proceed = await startHeldJob(standby, () => enqueueFollowUps(standby));
  const closed = once(standby, "warning").then(() => {
    proceed();
    return standby.shutdown();
  });
  await Promise.all([leader.shutdown(), closed]);
  equal(ran, []);
  await checkFollowUpsRun(createKron({ dataDir }));
});

test("a job runs elsewhere, even without retries, if its process shuts down while its start is being committed", async () => {
  const dataDir = freshDirectory();
  let beforeSync = (): Promise<void> => Promise.resolve();
  const disk: Disk = {
    ...nodeDisk,
    syncData: (file, done) => void beforeSync().then(() => nodeDisk.syncData(file, done)),
  };
  const [leader, leaving] = [createKron({ dataDir, disk, ipc: true }), createKron({ dataDir })];
  await leader.start();
  const job = await leader.enqueue("charge", null, { retry: false });
  await leaving.start({ attach: true });
  const stopped = new Promise<void>((resolve) => {
    beforeSync = () => leaving.shutdown().then(resolve);
  });
  leaving.task("charge", () => "in the old release");
  await stopped;
  // This write commits after the job's start.
  await leader.enqueue("other");
  leader.task("charge", ({ attempt }) => attempt);
  equal(await job.finished(), { state: "completed", result: 1, error: undefined });
  await leader.shutdown();
});

test("a shutdown doesn't wait for a parent whose child can no longer start", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  let onStarted: () => void = noop;
  const started = new Promise<void>((resolve) => {
    onStarted = resolve;
  });
  kron.task("page", noop);
  kron.task("book", async () => {
    onStarted();
    await until(() => kron.state === "draining", "the shutdown has begun");
    await (await kron.enqueue("page")).finished();
  });
  await kron.start();
  await kron.enqueue("book", null, { id: "book", maxAttempts: 1 });
  await started;

  await kron.shutdown({ drain: "1h" });

  const next = createKron({ dataDir });
  next.task("book", () => "bound");
  await next.start();
  is((await next.jobs.finished("book")).result, "bound");
  await next.shutdown();
});

test("an aborted job can still enqueue its remaining work", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  await kron.schedule("import", { every: "1h" }, async ({ signal }) => {
    await once(signal, "abort");
    await kron.enqueue("import-rest", null, { id: "rest" });
  });
  await kron.start();
  await kron.timers.trigger("import");
  await kron.shutdown({ drain: 0 });
  is((await readStored(dataDir, (next) => next.jobs.get("rest")))?.id, "rest");
});

test("an attached app's unawaited calls complete before it shuts down", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir }), createKron({ dataDir })];
  await leader.start();
  await attached.start({ attach: true });
  const calls = [attached.enqueue("mail"), attached.schedule("t", { every: "1h" }, noop)] as const;
  await attached.shutdown();
  const [job, timer] = await Promise.all(calls);
  equal([job.isDuplicate, timer.action], [false, "created"]);
  await leader.shutdown();
});

test("an attached app's listener can make several calls in response to the last run of a shutdown", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir }), createKron({ dataDir })];
  await leader.start();
  const alert = async (timerId: string): Promise<unknown> => {
    for (let count = 0; count < 3; count += 1) await attached.status(timerId);
    return (await attached.enqueue("alert")).isDuplicate;
  };
  const alerts: Promise<unknown>[] = [];
  attached.on("run", ({ type, jobId }) => type === "RUN_DEAD" && alerts.push(alert(jobId).catch(String)));
  await attached.start({ attach: true });
  const proceed = await startHeldJob(attached, () => Promise.reject(new Error("Declined")));
  const closed = attached.shutdown();
  proceed();
  await closed;
  equal(await Promise.all(alerts), [false]);
  await leader.shutdown();
});

test("a draining server accepts jobs over HTTP until its runs have finished", async () => {
  const rig = new ServerRig();
  await rig.start();
  const server = `http://${rig.address}`;
  const [kron, client] = [
    createKron({ dataDir: join(rig.directory, "data") }),
    new Client(server, { token: adminToken }),
  ];
  await kron.start({ attach: true });
  const proceed = await startHeldJob(kron, () => kron.enqueue("mail", null, { id: "from-job" }));
  const stopped = rig.stop(60_000);
  is((await client.enqueue("mail", null, { id: "from-client" })).isDuplicate, false);
  is((await fetch(`${server}/readyz`)).status, 503);
  proceed();
  await stopped;
  await rig.start();
  equal(
    (await listAll(kron)).map(({ id }) => id),
    ["from-client", "from-job", "held"],
  );
  await Promise.all([kron.shutdown(), client.close()]);
  await rig.dispose();
});

async function listen(): Promise<Server> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  return server;
}

/** Sends a request, and resolves once the server has received it. */
async function openRequest(server: Server, accept = "*/*"): Promise<ServerResponse> {
  const { port } = server.address() as AddressInfo;
  get({ host: "127.0.0.1", port, agent: false, headers: { accept } }, (response: IncomingMessage) => response.resume());
  const [, response] = await once(server, "request");
  return response as ServerResponse;
}

test("shutdown() waits for open HTTP requests, but not for event streams or later requests", async () => {
  const [kron, server] = [createKron(), await listen()];
  await kron.start();
  const [open, stream] = [await openRequest(server), await openRequest(server, "text/event-stream")];
  stream.writeHead(200, { "Content-Type": "text/event-stream" });
  const closed = kron.shutdown({ drain: "24d" });
  const later = await openRequest(server);
  is((await kron.enqueue("mail")).isDuplicate, false);
  is(kron.state, "draining");
  open.end();
  await closed;
  for (const response of [stream, later]) response.end();
  server.close();
});

test("finished() rejects for a job that can't start during the drain, so it doesn't delay the shutdown", async () => {
  const [kron, server] = [createKron(), await listen()];
  kron.task("pdf", noop);
  await kron.start();
  const proceed = await startHeldJob(kron, yieldToEventLoop);
  const response = await openRequest(server);
  const closed = kron.shutdown({ drain: "24d" });
  const job = await kron.enqueue("pdf");
  const [held, rejected] = [kron.jobs.finished("held"), codeOf(() => job.finished())];
  proceed();
  equal([(await held).state, await rejected, kron.state], ["completed", "KRON_STOPPED", "draining"]);
  is((await kron.jobs.finished("held")).state, "completed");
  response.end();
  await closed;
  server.close();
});

test("shutdown() waits for an HTTPS request whose server is already closed", async () => {
  const read = (name: string): Buffer => readFileSync(repositoryPath(`test/data/tls/${name}.pem`));
  const server = https.createServer({ key: read("server.key"), cert: read("server") }).listen(0, "127.0.0.1");
  const kron = createKron();
  await Promise.all([once(server, "listening"), kron.start()]);
  const { port } = server.address() as AddressInfo;
  https.get({ host: "127.0.0.1", port, agent: false, rejectUnauthorized: false }, (response) => response.resume());
  const [, response] = await once(server, "request");
  server.close();
  const closed = kron.shutdown({ drain: "24d" });
  await yieldToEventLoop();
  is((await kron.enqueue("mail")).isDuplicate, false);
  response.end();
  await closed;
});

test("logs a request that outlasts the drain timeout, and rejects its later calls", async () => {
  const warnings: unknown[] = [];
  const [kron, server] = [
    createKron({ logger: { ...quiet, warn: (fields) => warnings.push(fields) } }),
    await listen(),
  ];
  await kron.start();
  const response = await openRequest(server);
  await kron.shutdown({ drain: 20 });
  equal(warnings, [{ requests: 1 }]);
  is(await codeOf(() => kron.enqueue("mail")), "KRON_STOPPED");
  response.end();
  server.close();
});

test.run();
