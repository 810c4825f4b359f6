/** The paths, bodies, statuses and messages that Kron for Python's clients and workers rely on. */

import { once } from "node:events";
import { request } from "node:http";
import { json as readJson } from "node:stream/consumers";
import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { type HttpRig, startRig } from "./http-rig.ts";
import { openTestApi } from "./test-api.ts";

const test = suite("Kron for Python HTTP compatibility");
let rig: HttpRig;

test.before(async () => {
  const started = await startRig();
  rig = {
    ...started,
    send: (method, path, requestOptions) => started.send(method, path, { ...requestOptions, isPython: true }),
  };
});
test.after(() => rig.close());

/** Builds a request body the way the Python client does, with null for every unset option. */
function newTimer(name: string, overrides: object = {}): object {
  const unset = { cron: null, every: null, after: null, at: null };
  return { name, task: "send", payload: { to: "all" }, ...unset, timezone: "UTC", max_attempts: 3, ...overrides };
}

function pick(value: unknown, ...names: readonly string[]): object {
  const object = value as Readonly<Record<string, unknown>>;
  return Object.fromEntries(names.map((name) => [name, object[name]]));
}

test("creating a timer returns its summary", async () => {
  const { status, json } = await rig.send("POST", "/v1/timers", {
    token: "operator",
    body: newTimer("summary", { every: "15m" }),
  });
  assert.is(status, 200);
  assert.equal(pick(json, "id", "tenant_id", "state", "target", "last_status", "fencing_token"), {
    id: "summary",
    tenant_id: null,
    state: "Scheduled",
    last_status: "TIMER_CREATED",
    fencing_token: 0,
    target: { kind: "worker_task", task: "send", payload: { to: "all" } },
  });
  assert.match((json as { next_run_at: string }).next_run_at, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/);
});

test("other clients without a User-Agent, such as node:http, get the standard format", async () => {
  const path = "/v1/timers/usual";
  const stateFor = async (method: string, target: string, headers: object, body?: object) => {
    const allHeaders = { authorization: "Bearer operator", "content-type": "application/json", ...headers };
    const outgoing = request({
      host: "127.0.0.1",
      port: rig.port,
      method,
      path: target,
      agent: false,
      headers: allHeaders,
    });
    const [response] = await once(outgoing.end(body && JSON.stringify(body)), "response");
    return pick(await readJson(response), "state", "last_status");
  };
  const options = { task: "send", every: "15m" };
  const standard = { state: "scheduled", last_status: undefined };
  assert.equal(
    await stateFor("POST", "/v1/timers", { connection: "keep-alive" }, { name: "usual", ...options }),
    standard,
  );
  assert.equal(await stateFor("PUT", path, {}, options), standard);
  assert.equal(await stateFor("GET", path, {}), standard);
  assert.equal(await stateFor("GET", path, { "content-length": 0 }), {
    state: "Scheduled",
    last_status: "TIMER_CREATED",
  });
});

test("status returns a summary, and null for a missing timer", async () => {
  await rig.send("POST", "/v1/timers", { token: "admin", body: newTimer("there", { after: "1h" }) });
  const { json } = await rig.send("GET", "/v1/timers/there", { token: "reader" });
  assert.is((json as { id: string }).id, "there");
  const none = await rig.send("GET", "/v1/timers/none", { token: "reader" });
  assert.equal([none.status, none.text], [200, "null"]);
  const history = await rig.send("GET", "/v1/timers/none/history", { token: "reader" });
  assert.equal([history.status, history.json], [200, []]);
});

test("lists timers as an array sorted by name, with a Content-Length", async () => {
  for (const name of ["list-b", "list-a"])
    await rig.send("POST", "/v1/timers", { token: "admin", body: newTimer(name, { after: "1h" }) });
  const { json, headers } = await rig.send("GET", "/v1/timers", { token: "reader" });
  const names = (json as { id: string }[]).map(({ id }) => id).filter((id) => id.startsWith("list-"));
  assert.equal(names, ["list-a", "list-b"]);
  // The Python client reads until the connection closes and doesn't support chunked encoding.
  assert.ok(headers["content-length"] !== undefined);
});

test("the server's lease replaces the Python worker's fixed 30 seconds, but no other requested lease", async () => {
  const testApi = await openTestApi({ leaseMs: 600_000 });
  const server = await startRig({ api: testApi.api });
  const requests = { python: { lease_seconds: 30 }, seconds: { lease_seconds: 45 }, node: { lease_ms: 30_000 } };
  for (const [id, lease] of Object.entries(requests)) {
    const body = { worker_id: id, tasks: ["work"], ...lease };
    await server.send("POST", "/v1/workers/register", { token: "worker", body });
  }
  const leases = Object.fromEntries((await testApi.api.workers()).map(({ id, leaseMs }) => [id, leaseMs]));
  await server.close();
  await testApi.close();
  assert.equal(leases, { python: 600_000, seconds: 45_000, node: 30_000 });
});

test("a worker registers, polls, and reports success", async () => {
  const worker = { worker_id: "w1", tasks: ["work"] };
  const registered = await rig.send("POST", "/v1/workers/register", {
    token: "worker",
    body: { ...worker, lease_seconds: 30 },
  });
  assert.equal([registered.status, registered.json], [200, { registered: true }]);
  const body = newTimer("work", { task: "work", after: "0s" });
  await rig.send("POST", "/v1/timers", { token: "operator", body });
  const polled = await rig.send("POST", "/v1/workers/poll", { token: "worker", body: worker });
  const run = polled.json as { run_id: string; fencing_token: number };
  assert.equal(pick(run, "timer", "tenant_id", "task", "payload", "attempt"), {
    timer: "work",
    tenant_id: null,
    task: "work",
    payload: { to: "all" },
    attempt: 1,
  });
  const heartbeat = await rig.send("POST", "/v1/workers/heartbeat", { token: "worker", body: { worker_id: "w1" } });
  assert.is((heartbeat.json as { ok: boolean }).ok, true);
  const report = { worker_id: "w1", fencing_token: run.fencing_token };
  const succeeded = await rig.send("POST", `/v1/runs/${run.run_id}/succeed`, { token: "worker", body: report });
  assert.equal([succeeded.status, succeeded.json], [200, { ok: true }]);
  const history = await rig.send("GET", "/v1/timers/work/history", { token: "reader" });
  const types = (history.json as { type: string }[]).map(({ type }) => type);
  assert.equal(types, ["TIMER_CREATED", "RUN_CLAIMED", "RUN_SUCCEEDED"]);
});

test("rejects stale or foreign reports with Kron for Python's messages", async () => {
  const body = newTimer("late", { task: "late", after: "0s" });
  await rig.send("POST", "/v1/timers", { token: "operator", body });
  const polled = await rig.send("POST", "/v1/workers/poll", {
    token: "worker",
    body: { worker_id: "w1", tasks: ["late"] },
  });
  const { run_id: id, fencing_token: token } = polled.json as { run_id: string; fencing_token: number };
  const report = async (path: string, worker: string, fencing: number): Promise<readonly [number, unknown]> => {
    const reportBody = { worker_id: worker, fencing_token: fencing, error: "boom" };
    const { status, json } = await rig.send("POST", `/v1/runs/${path}/fail`, { token: "worker", body: reportBody });
    return [status, (json as { error?: string }).error];
  };
  assert.equal(await report(id, "w2", token), [400, "IPC unavailable: worker is not run owner"]);
  assert.equal(await report(id, "w1", token - 1), [400, "IPC unavailable: stale fencing token"]);
  assert.equal(await report(id, "w1", token), [200, undefined]);
  assert.equal(await report(id, "w1", token), [400, "IPC unavailable: run not active"]);
});

test("rejects a missing token or an insufficient role", async () => {
  const without = await rig.send("GET", "/v1/timers");
  assert.equal([without.status, without.json], [401, { error: "unauthorized" }]);
  const reader = await rig.send("POST", "/v1/timers", { token: "reader", body: newTimer("x", { after: "1s" }) });
  assert.equal([reader.status, reader.json], [403, { error: "forbidden", required_role: "operator" }]);
});

test("rejects invalid schedules and explains why", async () => {
  const errorFor = async (overrides: object): Promise<readonly [number, string]> => {
    const { status, json } = await rig.send("POST", "/v1/timers", {
      token: "operator",
      body: newTimer("x", overrides),
    });
    return [status, (json as { error: string }).error];
  };
  const scheduleError = "invalid cron expression: expected exactly one of cron, every, after, at";
  assert.equal(await errorFor({}), [400, scheduleError]);
  assert.equal(await errorFor({ every: "1s", after: "1s" }), [400, scheduleError]);
  assert.match((await errorFor({ every: "soon" }))[1], /^invalid cron expression: .*"soon"/);
  const missing = await rig.send("POST", "/v1/timers", { token: "operator", body: { name: "x" } });
  assert.is(missing.status, 400);
  const wrong = await rig.send("POST", "/v1/timers", { token: "operator", body: { task: "x", every: "1s" } });
  assert.is(wrong.status, 422);
});

test("shutdown doesn't require a body", async () => {
  const { status, json } = await rig.send("POST", "/v1/runtime/shutdown", { token: "admin" });
  assert.equal([status, json], [200, { shutdown: "requested" }]);
});

test.run();
