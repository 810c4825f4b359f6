/** The requests that an attached app sends to the leader, both in and out of protocol order. */

import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { maxIdsPerRequest, packRegistration } from "../../../src/api/workers/app-requests.ts";
import { createAppId } from "../../../src/attach/app-processes.ts";
import { maxFormat } from "../../../src/core/model/format.ts";
import { parseRegistration } from "../../../src/engine/commands/registration.ts";
import { Recurrences } from "../../../src/engine/scheduling/recurrences.ts";
import type { LocalService } from "../../../src/host/local-service.ts";
import { lazyMethods } from "../../../src/host/serve.ts";
import { Kron } from "../../../src/index.ts";
import { IpcClient, type IpcClientOptions } from "../../../src/ipc/client.ts";
import type { IpcPeer } from "../../../src/ipc/methods.ts";
import type { Link } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { systemClock } from "../../../src/system/system.ts";
import { systemZones } from "../../../src/system/zone-source.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("attached app protocol");

const dataDir = scratchDirectory();
const leader = new Kron({ dataDir, logger: quiet, snapshot: "file" });
const clients: IpcClient[] = [];
const timer = parse("t", { cron: "0 9 * * *", payload: { n: 1 } });
const tuple = packRegistration(timer, 0);

test.before(() => leader.start());
test.after(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await leader.shutdown();
});

test("app.attach must be sent once, before any other app request", async () => {
  const client = await connect();
  for (const method of ["app.schedule", "app.register", "app.ready", "app.drain"]) {
    assert.is(await codeOf(() => client.call(method, null)), "KRON_IPC_PROTOCOL", method);
  }
  await client.link("app.attach", attachParams());
  assert.is(await codeOf(() => client.link("app.attach", attachParams())), "KRON_IPC_PROTOCOL");
  // The service is loaded now, so this exercises its own check that the connection has attached.
  const other = await connect();
  assert.is(await codeOf(() => other.call("app.ready")), "KRON_IPC_PROTOCOL");
});

test("connections that arrive while the service is loading share one instance", async () => {
  let services = 0;
  const runtime = {
    engine: { signals: {}, readerFormats: [] },
    attaching: { onServiceCreated: () => services++ },
  } as unknown as LocalService;
  const attach = lazyMethods(runtime, quiet).get("app.attach");
  assert.ok(attach?.kind === "link");
  // Both requests are invalid, so the service rejects them.
  const responses = [1, 2].map(() => attach.open("nobody", {} as Link, {} as IpcPeer));
  for (const response of responses) assert.is(await codeOf(async () => response), "KRON_IPC_PROTOCOL");
  assert.is(services, 1);
});

test("validates app.attach parameters", async () => {
  const client = await connect();
  for (const params of [
    1,
    "x",
    [],
    {},
    { ...attachParams(), id: "worker" },
    { ...attachParams(), id: createAppId() + "n".repeat(200) },
    { ...attachParams(), tokens: ["1"] },
    { ...attachParams(), key: 1, instance: 0 },
    { ...attachParams(), key: "k", instance: "0" },
    { ...attachParams(), key: "k".repeat(101), instance: 0 },
  ]) {
    assert.is(await codeOf(() => client.link("app.attach", params)), "KRON_IPC_PROTOCOL", JSON.stringify(params));
  }
});

test("validates an attached app's registration like a local one", async () => {
  const client = await attach();
  const changed = (at: number, value: unknown): unknown[] =>
    tuple.map((field, index) => (index === at ? value : field));
  const schedule = { ...timer.definition.schedule, expression: "* * * * 99" };
  const codes: [params: unknown, code: string][] = [
    [null, "KRON_IPC_PROTOCOL"],
    [{}, "KRON_IPC_PROTOCOL"],
    [tuple.slice(0, 4), "KRON_IPC_PROTOCOL"],
    [changed(0, ""), "KRON_ID_INVALID"],
    [changed(0, 5), "KRON_ID_INVALID"],
    [changed(1, [99]), "KRON_IPC_PROTOCOL"],
    [changed(1, "not a definition"), "KRON_IPC_PROTOCOL"],
    [packRegistration({ ...timer, definition: { ...timer.definition, schedule } }, 0), "KRON_CRON_INVALID"],
    [changed(2, "soon"), "KRON_IPC_PROTOCOL"],
    [changed(3, "x".repeat(300_000)), "KRON_PAYLOAD_INVALID"],
    [changed(4, -1), "KRON_IPC_PROTOCOL"],
  ];
  for (const [params, code] of codes)
    assert.is(await codeOf(() => client.call("app.schedule", { timer: params, requestId: "r" })), code);
  assert.equal(await client.call("app.schedule", { timer: tuple, requestId: "r" }), {
    id: "t",
    action: "created",
  });
  assert.equal((await leader.status("t"))?.payload, { n: 1 });
});

test("a row keeps its restrictions on its way to the leader", async () => {
  const client = await attach();
  await leader.schedule("backup", { after: "1h", command: ["true"] });
  const row = { ...parse("backup", { task: "mail", after: "1h" }), row: { key: "1", page: 0, writtenAtMs: 0 } };

  const timer = packRegistration(row, row.requestedAtMs);
  const code = await client.call("app.schedule", { timer, requestId: "row" }).catch((error) => error.code);
  assert.is(code, "KRON_FORBIDDEN");
});

test("equal delays end in call order, even if an earlier request was in transit for longer", async () => {
  const client = await attach();
  const enqueue = async (id: string, ageMs: number, isOutboxRow = false): Promise<number> => {
    const row = isOutboxRow ? { key: id, page: 0, writtenAtMs: 0 } : undefined;
    const job = { ...parse(id, { task: "mail", after: "1h" }), row };
    await client.call("app.enqueue", { jobs: [packRegistration(job, job.requestedAtMs + ageMs)], requestId: id });
    return (await leader.jobs.get(id))?.dueAtMs as number;
  };

  const firstDueMs = await enqueue("first", 0);
  assert.is(await enqueue("second", 600_000), firstDueMs);
  assert.ok((await enqueue("row", 600_000, true)) < firstDueMs, "an outbox row keeps its age");
});

test("app.register accepts active timers and returns the IDs it doesn't recognize", async () => {
  const client = await attach();
  await leader.schedule("here", { every: "1h" }, () => "here");
  await leader.schedule("cancelled", { every: "1h" }, () => "here");
  await leader.timers.cancel("cancelled");
  assert.equal(await client.call("app.register", { ids: ["here", "cancelled", "none"] }), {
    unknown: ["cancelled", "none"],
  });
  for (const ids of [undefined, "here", [5], Array(maxIdsPerRequest + 1).fill("here")]) {
    assert.is(await codeOf(() => client.call("app.register", { ids: ids ?? null })), "KRON_IPC_PROTOCOL");
  }
});

test("a draining app takes no new runs, and loses its active run when it disconnects", async () => {
  const client = await attach();
  await client.call("app.schedule", {
    timer: packRegistration(parse("away", { every: "1h", overlap: "allow" }), 0),
    requestId: "r",
  });
  await client.call("app.ready", { concurrency: 2 });
  const lost = new Promise((resolve) =>
    leader.on("run", ({ type, timerId }) => {
      if (type === "RUN_LOST" && timerId === "away") resolve(undefined);
    }),
  );
  // The client never responds on this link, so the run stays active.
  await leader.timers.trigger("away");
  await client.call("app.drain");
  const job = await leader.timers.trigger("away");
  assert.is((await job.get())?.state, "waiting", "a draining app takes no new runs");
  await client.close();
  await lost;
  assert.ok(isKronError(await client.call("app.ready").then(undefined, (error) => error), "KRON_DISCONNECTED"));
});

test.run();

/** Returns `app.attach` parameters for a local process that doesn't exist. */
function attachParams(): object {
  return { id: createAppId().replace(`/${process.pid}/`, `/${2 ** 22 + 1}/`), tokens: [], maxFormat };
}

function parse(id: string, options: object) {
  return parseRegistration(id, options, new Recurrences(systemZones()), 1_700_000_000_000);
}

async function connect(): Promise<IpcClient> {
  const options: IpcClientOptions = { clock: systemClock() };
  const client = await IpcClient.connect(dataDir, options);
  clients.push(client);
  return client;
}

async function attach(): Promise<IpcClient> {
  const client = await connect();
  await client.link("app.attach", attachParams());
  return client;
}
