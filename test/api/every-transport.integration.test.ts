/**
 * Runs the same queries and changes in-process, over the socket, over HTTP, offline against the files, and through the
 * CLI.
 */

import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is, match } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { type Callback, Client, Worker } from "../../src/client.ts";
import { scopedId } from "../../src/core/model/ids.ts";
import { processName } from "../../src/system/process/process-name.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { adminToken, ServerRig } from "../client/server-rig.ts";
import { activeJobs } from "../support/inspect.ts";
import { codeOf, createKron, freshDirectory } from "../support/runtimes.ts";
import type { Kron, TenantKron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("API parity across transports");
const rig = new ServerRig();
const dataDir = join(rig.directory, "data");
let attached: Kron;

/** Too long for the tag table's compact byte encoding. */
const manyTags = ["a", ...["x", "y", "z"].map((letter) => letter.repeat(99))];

type Transport = Pick<TenantKron, "list" | "status" | "timers" | "jobs">;

test.before(async () => {
  await rig.start();
  attached = createKron({ dataDir });
  await attached.start({ attach: true });
});
test.after(async () => {
  await attached.shutdown();
  await rig.dispose();
});

async function queryAll(transport: Transport) {
  const timers = await transport.list();
  const runs = await activeJobs(transport);
  const each = timers.map(async ({ id }) => [
    await transport.status(id),
    await transport.timers.history(id),
    await transport.timers.nextRuns(id, 2),
  ]);
  return {
    timers,
    runs,
    each: await Promise.all(each),
    run: await transport.jobs.get(runs[0]?.id ?? ""),
    filtered: [
      await transport.list({ state: "retrying", prefix: "f", task: "fail" }),
      await transport.jobs.list({ timer: "null" }),
    ],
    tagged: [await transport.list({ tags: ["a"] }), await transport.list({ tags: ["a", "b:1"] })].map(
      (found) => found.length,
    ),
    found: [
      (await transport.jobs.list("scheduled retrying tag:a")).items,
      (await transport.jobs.list("tag:a tag:b:1 error:no ab:1")).items,
      (await transport.jobs.list("completed")).items,
    ],
    ranges: [
      await transport.timers.history("null", { limit: 1, since: 0 }),
      await transport.timers.history("null", { until: new Date(0) }),
    ],
    missing: [
      await transport.status("none"),
      await codeOf(() => transport.timers.history("none")),
      await transport.jobs.get("none@20270101T000000.000Z"),
    ],
    invalid: [
      await codeOf(() => transport.list({ stat: "dead" } as object)),
      await codeOf(() => transport.jobs.list({ timer: "" })),
    ],
  };
}

test("every transport returns the same timers, runs and history", async () => {
  const worker = new Worker(rig.address, { token: adminToken, id: "w", logger: quiet });
  worker.task("echo", () => null).task("fail", () => Promise.reject(new Error("no")));
  const working = worker.run();
  for (const timers of [attached, attached.tenant("acme")]) {
    await timers.schedule("null", { task: "echo", cron: "0 9 1 1 *", timezone: "Europe/Rome", payload: null });
    await timers.schedule("fails", {
      task: "fail",
      after: 0,
      retry: { base: "90m" },
      payload: { aB: [1] },
      tags: ["a", "b:1"],
    });
    await timers.schedule("later", { task: "echo", at: "2090-01-01T00:00:00Z", jitter: "1m", tags: manyTags });
    await (await timers.timers.trigger("null")).finished();
    await until(async () => (await timers.status("fails"))?.state === "retrying", "the first attempt has failed");
  }
  await Promise.all([worker.shutdown(), working]);
  const cliJson = async (...args: string[]) =>
    JSON.parse((await kronAsync([...args, "--json", "--data-dir", dataDir])).stdout);
  const { timers: listed } = await cliJson("timer", "list");
  using root = new Client(rig.address, { token: adminToken });
  using acme = new Client(rig.address, { token: adminToken, tenant: "acme" });
  const expected = [await queryAll(attached), await queryAll(attached.tenant("acme"))] as const;
  const [defaultTenant, { timers, runs, each }] = expected;
  equal(
    timers.map(({ id, tenant, state, payload }) => [id, tenant, state, payload]),
    [
      ["fails", "acme", "retrying", { aB: [1] }],
      ["later", "acme", "scheduled", undefined],
      ["null", "acme", "scheduled", null],
    ],
  );
  equal(
    defaultTenant.found.map((items) => items.map(({ id, timerId = id }) => timerId).join()),
    ["later,fails", "fails", "null"],
  );
  equal(defaultTenant.tagged, [2, 1]);
  equal([runs[0]?.failures[0]?.workerId, (timers[0]?.options.retry || undefined)?.base], ["w", "1h 30m"]);
  is(JSON.stringify(each).includes('"result":null,"workerId":"w"'), true);
  equal([await queryAll(root), await queryAll(acme)], expected, "over HTTP");
  const all = [...timers, ...defaultTenant.timers];
  equal(await root.list({ allTenants: true }), all, "across all tenants");
  equal(listed, JSON.parse(JSON.stringify(all, (_, value) => value ?? null)), "through the CLI");

  const copy = freshDirectory();
  await attached.checkpoint();
  cpSync(dataDir, copy, { recursive: true, filter: (path) => !/\.(sock|lock|service)$/.test(path) });
  const kron = createKron({ dataDir: copy });
  await kron.start();
  equal([await queryAll(kron), await queryAll(kron.tenant("acme"))], expected, "in-process");
  await kron.shutdown();
});

test("records a run's process, log lines, progress and initiator wherever it executes", async () => {
  const handler: Callback = ({ log, progress }) => {
    log.info("skipped line 17", { token: "hidden", at: new Date(0) });
    progress(1, "all");
  };
  const embedded = createKron();
  await embedded.start();
  const worker = new Worker(rig.address, { token: adminToken, logger: quiet }).task("remote", handler);
  const working = worker.run();
  using client = new Client(rig.address, { token: adminToken, tenant: "facts" });
  for (const kron of [embedded, attached]) kron.task("local", handler);
  const transports = [
    [embedded, "local", /^ada$/],
    [attached.tenant("facts"), "local", /^ada$/],
    [client, "remote", /^token \S+ for ada$/],
  ] as const;
  for (const [transport, task, by] of transports) {
    await (transport as Client).schedule(task, { task, every: "1h" });
    await (await (transport as Client).timers.trigger(task, { by: "ada" })).finished();
    const [entry] = await transport.timers.history(task);
    equal(entry?.process, processName());
    equal(
      [entry?.log?.map(({ message }) => message), entry?.progress],
      [["skipped line 17"], { fraction: 1, note: "all" }],
    );
    match(entry?.startedBy ?? "", by);
    match(JSON.stringify(entry?.log), /1970/);
    is(JSON.stringify(entry).includes("hidden"), false);
  }
  await Promise.all([worker.shutdown(), working, embedded.shutdown()]);
});

test("update() changes only the given options on every transport", async () => {
  const embedded = createKron();
  await embedded.start();
  using client = new Client(rig.address, { token: adminToken, tenant: "client" });
  const transports = [embedded, embedded.tenant("own"), attached.tenant("socket"), client];
  for (const transport of transports) {
    const first = { task: "mail", cron: "0 9 1 1 *", timezone: "Asia/Tokyo", timeout: "5s", payload: 1 };
    await (transport as Client).schedule("t", { ...first, retry: { base: "2s" } });
    await transport.timers.update("t", { cron: "0 10 1 1 *", timeout: null, maxAttempts: 7, grace: undefined });
    const { options, payload } = await transport.timers.update("t", { retry: { backoff: "fixed" } });
    const { maxAttempts, base, backoff } = options.retry || {};
    equal([options.cron, options.timezone, options.timeout, payload], ["0 10 1 1 *", "Asia/Tokyo", undefined, 1]);
    equal([maxAttempts, base, backoff], [7, "2s", "fixed"]);
    const once = await transport.timers.update("t", { at: new Date("2090-01-01"), jitter: "1h", payload: null });
    const again = await transport.timers.update("t", { timeout: "1m" });
    equal([again.options.at, again.nextRunAtMs, again.payload], ["2090-01-01T00:00:00.000Z", once.nextRunAtMs, null]);
    const errorCodes = [
      await codeOf(() => transport.timers.update("t", { task: null } as object)),
      await codeOf(() => transport.timers.update("none", {})),
    ];
    is(
      await codeOf(() =>
        (transport as Client).schedule("t", { after: 0, http: { url: "http://a/", body: new Map() } }),
      ),
      // A tenant's handle takes no HTTP request at all.
      transport === embedded || transport === client ? "KRON_PAYLOAD_INVALID" : "KRON_OPTION_INVALID",
    );
    await transport.timers.cancel("t");
    is(
      await codeOf(() => (transport as Client).schedule("t", { task: "t", after: 0, tags: "a" as never })),
      "KRON_OPTION_INVALID",
    );
    errorCodes.push(await codeOf(() => transport.timers.update("t", { after: "1s" })));
    equal(errorCodes, ["KRON_OPTION_INVALID", "KRON_TIMER_NOT_FOUND", "KRON_TIMER_STATE"]);
  }
  await embedded.shutdown();
});

test("jobs are read, paged and changed in the same way on every transport, apart from timers", async () => {
  const embedded = createKron();
  await embedded.start();
  using client = new Client(rig.address, { token: adminToken, tenant: "jobs" });

  for (const api of [embedded, embedded.tenant("own"), attached.tenant("apart"), client] as Client[]) {
    const payload = { sentAt: new Date(0) };
    for (const id of ["a", "b", "c"]) await api.enqueue("idle", payload, { id, group: id });
    await api.schedule("once", { task: "idle", after: "1h" });
    await api.schedule("hourly", { task: "idle", every: "1h" });
    for (const id of ["a", "once"]) await api.jobs.update(id, { priority: 1 });
    equal(
      (await api.list()).map(({ id }) => id),
      ["hourly", "once"],
    );

    const job = await api.jobs.get("b");
    equal(
      [job?.state, job?.payload, job?.queue, await api.jobs.get("hourly")],
      ["waiting", payload, "idle", undefined],
    );
    equal((await api.jobs.list({ ids: ["b"] })).items, [job]);
    equal([await api.jobs.count({ ids: [] }), (await api.jobs.list({ ids: [] })).items], [0, []]);
    is(await codeOf(() => api.jobs.count({ state: [] })), "KRON_OPTION_INVALID");

    is((await api.jobs.cancelMany({ group: "c" })).changedCount, 1);
    const first = await api.jobs.list({ limit: 3 });
    const second = await api.jobs.list({ limit: 3, cursor: first.cursor });
    equal([[...first.items, ...second.items].map(({ id }) => id), second.cursor], [["once", "b", "a", "c"], undefined]);
    equal(await api.jobs.list({ offset: 3 }), second);
    is(await codeOf(() => api.jobs.list({ offset: 3, cursor: first.cursor })), "KRON_OPTION_INVALID");

    is((await api.jobs.cancelMany({ task: "idle", since: "24h" })).changedCount, 3);
    is((await api.jobs.cancelMany({ ids: ["hourly"] })).items[0]?.code, "KRON_JOB_NOT_FOUND");
    is((await api.status("hourly"))?.state, "scheduled");
    is(await api.jobs.count("cancelled"), 4);
    for (const filter of [{ query: "cancelled" }, { state: "cancelled" }] as const) {
      equal([await api.jobs.count(filter), (await api.jobs.removeMany(filter, { dryRun: true })).changedCount], [4, 4]);
    }
    is(await codeOf(() => api.jobs.remove("cancelled")), "KRON_JOB_NOT_FOUND");
    for (const filter of [{ query: " " }, { query: '""' }, { task: undefined }])
      is(await codeOf(() => api.jobs.removeMany(filter)), "KRON_OPTION_INVALID");
  }
  await embedded.shutdown();

  const post = async (path: string): Promise<number> => {
    const url = `${rig.address.replace(/^(?!http)/, "http://")}/v1/jobs/${path}?tenant_id=jobs`;
    return (await fetch(url, { method: "POST", headers: { authorization: `Bearer ${adminToken}` } })).status;
  };
  equal(await Promise.all(["a/retry", "b/promote", "hourly/cancel", "a/explode"].map(post)), [200, 409, 404, 400]);
  is((await client.jobs.get("a"))?.state, "waiting");
});

test("a job's update takes only a job's options on every transport", async () => {
  using client = new Client(rig.address, { token: adminToken, tenant: "edits" });
  await client.enqueue("idle", 1, { id: "a", after: "1d" });
  const before = await client.jobs.get("a");

  const url = `${rig.address.replace(/^(?!http)/, "http://")}/v1/jobs/a?tenant_id=edits`;
  const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
  const targets = [{ command: ["true"] }, { module: "./job.js" }, { http: url }, { heartbeat: url }];
  for (const options of [{ jitter: "1m" }, { misfire: null }, { every: "1h" }, ...targets]) {
    const input = { id: scopedId("edits", "a"), options };
    is(await codeOf(() => internalsOf(attached).execute("job.update", input, null)), "KRON_OPTION_INVALID");
    is(await codeOf(() => client.jobs.update("a", options as object)), "KRON_OPTION_INVALID");
    is((await fetch(url, { method: "PATCH", headers, body: JSON.stringify(options) })).status, 422);
  }
  equal(await client.jobs.get("a"), before);

  is((await fetch(url, { method: "PATCH", headers, body: JSON.stringify({ task: "other" }) })).status, 200);
  const { task, payload, maxAttempts } = await client.jobs.update("a", { payload: 2, maxAttempts: 7 });
  equal([task, payload, maxAttempts], ["other", 2, 7]);
});

test("a client's options can't select another tenant", async () => {
  using client = new Client(rig.address, { token: adminToken });
  const job = await attached.tenant("victim").enqueue("idle", "own", { after: "1d" });

  for (const name of ["tenantId", "tenant_id"]) {
    const options = { task: "idle", after: "1d", payload: "forged", [name]: "victim" };
    is(await codeOf(() => client.jobs.update(job.id, options)), "KRON_OPTION_INVALID");
    is(await codeOf(() => client.timers.update(job.id, options)), "KRON_OPTION_INVALID");
    is(await codeOf(() => client.schedule(job.id, options)), "KRON_OPTION_INVALID");
  }
  is((await job.get())?.payload, "own");
});

test("a bulk change affects only the caller's tenant on every transport", async () => {
  const embedded = createKron();
  await embedded.start();
  using client = new Client(rig.address, { token: adminToken, tenant: "many" });
  using root = new Client(rig.address, { token: adminToken });
  const transports = [embedded, embedded.tenant("own"), attached.tenant("more"), client, root];
  for (const transport of transports)
    for (const id of ["s:1", "s:2"]) await (transport as Client).schedule(id, { task: "t", every: "1h" });
  for (const transport of transports) {
    await transport.timers.pause("s:2");
    equal(await transport.timers.pauseMany({ prefix: "s:" }), {
      action: "pause",
      isDryRun: false,
      matchedCount: 2,
      changedCount: 1,
      skippedCount: 1,
      items: [
        { id: "s:1", changed: true },
        { id: "s:2", changed: false, reason: "Already paused" },
      ],
    });
    is((await transport.timers.cancelMany({ ids: ["many␟s:1"] })).items[0]?.code, "KRON_TIMER_NOT_FOUND");
    for (const selection of [{}, { all: false }, { prefix: "" }, { prefix: "", all: true }, { tags: [], prefix: "s:" }])
      is(await codeOf(() => transport.timers.cancelMany(selection)), "KRON_OPTION_INVALID");
    is(await codeOf(() => transport.timers.cancelMany({ prefix: "s:", task: null as never })), "KRON_OPTION_INVALID");
    const jobs = { queue: "t", query: "id:s:*", asOf: Date.now() + 60_000 };
    is((await transport.timers.dismissMany(jobs, { dryRun: true })).matchedCount, 2);
    is((await transport.timers.dismissMany({ ...jobs, asOf: 1 })).matchedCount, 0);
    equal(await transport.timers.dismiss("s:1"), { id: "s:1", changed: false });
  }
  await embedded.shutdown();
  const resume = (...args: string[]) => kronAsync(["timer", "resume", ...args, "--data-dir", dataDir]);
  is((await resume("--prefix", "")).exitCode, 2);
  equal((await resume("s:1", "many␟s:1")).stdout, "s:1: resumed\nmany␟s:1: resumed\n2 timers resumed\n");
  const { stdout } = await resume("--state", "paused", "--dry-run");
  equal(stdout, "s:2: would be resumed\n1 timer would be resumed\n");
});

test("update() preserves a timer's callback and secrets", async () => {
  const embedded = createKron({ timezone: "Europe/Rome" });
  await embedded.start();
  for (const kron of [embedded, attached]) {
    await kron.schedule("own", { every: "1h" }, ({ payload }) => payload);
    await kron.timers.update("own", { after: 0, payload: "new" });
    is((await kron.jobs.finished("own")).result, "new");
  }
  const command = [process.execPath, "--eval", "process.exit(process.env.TOKEN.length === 6 ? 0 : 1)"];
  await embedded.schedule("secret", { every: "1h", command, env: { TOKEN: "hidden" }, retry: false });
  const { options } = await embedded.timers.update("secret", { cron: "0 0 1 1 *" });
  equal([options.env, options.timezone], [{ TOKEN: "[redacted]" }, "Europe/Rome"]);
  is((await (await embedded.timers.trigger("secret")).finished()).state, "completed");
  await embedded.shutdown();
});

test("the kron: ID prefix is reserved on every transport", async () => {
  const embedded = createKron();
  const id = "kron:dead:run_0000000100";
  is(await codeOf(() => embedded.schedule(id, { task: "t", after: "1h" })), "KRON_ID_INVALID");
  await embedded.start();
  using client = new Client(rig.address, { token: adminToken, tenant: "reserved" });
  for (const transport of [embedded, attached.tenant("reserved"), client] as Client[]) {
    // Generated IDs normally start with the task name, but these names would make an invalid ID.
    for (const task of ["kron", "kron:x"]) match((await transport.enqueue(task)).id, /^job:/);
    is(await codeOf(() => transport.enqueue("a␟b")), "KRON_OPTION_INVALID");
    is(await codeOf(() => transport.enqueue("kron", null, { id })), "KRON_ID_INVALID");
    is(await codeOf(() => transport.enqueueMany([{ task: "other", id }])), "KRON_ID_INVALID");
    is(await codeOf(() => transport.schedule(id, { task: "t", after: "1h" })), "KRON_ID_INVALID");
  }
  is((await kronAsync(["timer", "add", id, "--after", "1h", "--task", "t", "--data-dir", dataDir])).exitCode, 2);

  embedded.task("fail", { retry: false, onDead: "refund" }, () => Promise.reject(new Error("declined")));
  await (await embedded.enqueue("fail")).finished();
  const [refund] = (await embedded.jobs.list({ prefix: "kron:dead:" })).items;
  is((await embedded.jobs.update(refund?.id ?? "", { payload: 1 })).payload, 1);
  const stateDir = freshDirectory();
  const exported = join(rig.directory, "reserved.jsonl");
  const line = { kind: "timer", id, options: { task: "refund", after: "1h" } };
  writeFileSync(exported, `{"kind":"export","format":1}\n${JSON.stringify(line)}\n`);
  is((await kronAsync(["import", exported, "--data-dir", stateDir])).exitCode, 0);
  match((await kronAsync(["job", "list", "--data-dir", stateDir])).stdout, `imported:${id}`);
  await embedded.shutdown();
});

test("an attached process can log fields that aren't an object", async () => {
  attached.task("log-array", ({ log }) => log.info("ids", [1, 2]));
  const job = await attached.enqueue("log-array");
  is((await job.finished()).state, "completed");
  equal((await attached.jobs.history(job.id))[0]?.log?.[0]?.fields, { value: [1, 2] });
});

test.run();
