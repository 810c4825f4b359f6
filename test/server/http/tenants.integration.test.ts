/** Tenant isolation over HTTP: no ID, however it's spelled, reaches another tenant's timers. */

import { get } from "node:http";
import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { type HttpResponse, type HttpRig, startRig } from "./http-rig.ts";

const test = suite("HTTP tenant isolation");
let rig: HttpRig;

test.beforeEach(async () => {
  rig = await startRig();
});
test.afterEach(() => rig.close());

/** `token` looks like `operator@acme`. A token without a tenant can access every tenant. */
const send = (token: string, method: string, path: string, body?: unknown): Promise<HttpResponse> =>
  rig.send(method, path, { token, body });

async function create(token: string, name: string, task: string, more: object = {}): Promise<void> {
  const response = await send(token, "POST", "/v1/timers", { id: name, task, every: "1d", ...more });
  assert.is(response.status, 200, response.text);
}

async function poll(
  token: string,
  worker = "w",
): Promise<{ timer_id: string; tenant_id: string | null; run_id: string; fencing_token: number }[]> {
  const body = { worker_id: worker, tasks: ["send"], max: 10, wait_ms: 0 };
  return ((await send(token, "POST", "/v1/workers/poll", body)).json as { runs: never }).runs;
}

const namesOf = ({ json }: HttpResponse): unknown[] =>
  (json as { id: string; tenant_id: string | null }[]).map(({ id, tenant_id }) => [tenant_id, id]);

test("each tenant, including the default one, has its own ID namespace", async () => {
  for (const tenant of ["@acme", "@globex", ""])
    await create(`operator${tenant}`, "daily", `task${tenant}`.replace("@", "-"));
  const taskOf = async (token: string): Promise<unknown> =>
    ((await send(token, "GET", "/v1/timers/daily")).json as { options: { task: string } }).options.task;
  assert.equal(await Promise.all(["reader@acme", "reader@globex", "reader"].map(taskOf)), [
    "task-acme",
    "task-globex",
    "task",
  ]);
  assert.equal(namesOf(await send("reader@acme", "GET", "/v1/timers")), [["acme", "daily"]]);
  assert.is(namesOf(await send("reader", "GET", "/v1/timers")).length, 3);
  assert.equal(namesOf(await send("reader", "GET", "/v1/timers?tenant_id=globex")), [["globex", "daily"]]);
  await send("operator@acme", "DELETE", "/v1/timers/daily");
  assert.is(await taskOf("reader@globex"), "task-globex");
  const stateOf = async (token: string): Promise<string> =>
    ((await send(token, "GET", "/v1/timers/daily")).json as { state: string }).state;
  assert.equal(await Promise.all(["reader@acme", "reader@globex", "reader"].map(stateOf)), [
    "cancelled",
    "scheduled",
    "scheduled",
  ]);
});

test("a tenant can't read or change another tenant's timers and runs", async () => {
  await create("operator@acme", "secret", "send", { payload: { card: "4711" } });
  const { run_id: runId } = (await send("operator@acme", "POST", "/v1/timers/secret/trigger", {})).json as {
    run_id: string;
  };
  const before = (await send("reader@acme", "GET", "/v1/timers/secret")).text;
  const spellings = ["secret", "acme%E2%90%9Fsecret", "acme%00secret", "..%2Facme%2Fsecret"];
  for (const token of ["@globex", "@ACME"]) {
    for (const name of spellings) {
      const timer = `/v1/timers/${name}`;
      const job = `/v1/jobs/${name}@${runId}`;
      const readPaths = [
        timer,
        `${timer}/history`,
        `${timer}/next`,
        `${timer}/occurrences`,
        "/v1/timers",
        job,
        `/v1/finished/${name}@${runId}`,
      ];
      for (const path of readPaths) {
        const { text, status } = await send(`reader${token}`, "GET", path);
        assert.not.match(text, /4711|"id":"secret"/, `${path} ${status}`);
        assert.ok(["null", "[]"].includes(text) || status === 404 || status === 400, `${path}: ${status} ${text}`);
      }
      for (const [method, path, body] of [
        ["PATCH", timer, { task: "mine" }],
        ["DELETE", `${timer}?abort=true`],
        ["POST", `${timer}/pause`, {}],
        ["POST", `${timer}/resume`, {}],
        ["POST", `${timer}/trigger`, {}],
        ["POST", `${job}/cancel`, {}],
        ["POST", `${job}/retry`, {}],
        ["PATCH", job, { payload: 1 }],
      ] as const) {
        const { status, text } = await send(`operator${token}`, method, path, body);
        assert.ok(status === 404 || status === 400, `${method} ${path}: ${status} ${text}`);
      }
    }
  }
  assert.is((await send("reader@acme", "GET", "/v1/timers/secret")).text, before);
});

test("a tenant token can't specify another tenant in the query or body", async () => {
  const sent = [
    await send("reader@acme", "GET", "/v1/timers?tenant_id=globex"),
    await send("operator@acme", "POST", "/v1/timers", { id: "a", task: "send", every: "1d", tenant_id: "globex" }),
    await send("operator@acme", "PUT", "/v1/timers/a?tenant_id=globex", { task: "send", every: "1d" }),
  ];
  for (const { status, json } of sent) {
    assert.is(status, 400);
    assert.is((json as { error: string }).error, "token tenant does not match requested tenant");
  }
  assert.is(
    (await send("operator@acme", "POST", "/v1/timers", { id: "a", task: "send", every: "1d", tenant_id: "acme" }))
      .status,
    200,
  );
  assert.equal(namesOf(await send("reader", "GET", "/v1/timers")), [["acme", "a"]]);
});

test("enqueue is scoped to the caller's tenant and is atomic", async () => {
  const enqueue = (token: string, jobs: readonly object[], more: object = {}) =>
    send(token, "POST", "/v1/jobs", { jobs, ...more });
  const job = { task: "send", id: "once", max_attempts: 5, payload: { to: "ada" } };
  const created = [{ id: "once", is_duplicate: false }];
  for (const token of ["operator@acme", "operator@globex", "operator"])
    assert.equal((await enqueue(token, [job])).json, created, token);
  assert.equal((await enqueue("operator", [job], { tenant_id: "acme" })).json, [{ id: "once", is_duplicate: true }]);
  const { max_attempts: maxAttempts, payload } = (await send("reader@acme", "GET", "/v1/jobs/once")).json as Record<
    string,
    object
  >;
  assert.is(maxAttempts, 5);
  assert.equal(payload, { to: "ada" });
  assert.is((await enqueue("operator@acme", [job], { tenant_id: "globex" })).status, 400);
  assert.is((await enqueue("worker@acme", [job])).status, 403);
  assert.is(
    (
      await enqueue("operator@acme", [
        { task: "send", id: "half" },
        { task: "send", id: "" },
      ])
    ).status,
    400,
  );
  assert.is((await enqueue("operator@acme", [{ task: "send", command: ["true"] }])).status, 422);
  assert.equal(namesOf(await send("reader@acme", "GET", "/v1/timers")), [["acme", "once"]]);
  assert.equal(
    (await poll("worker@acme")).map(({ timer_id, tenant_id }) => [tenant_id, timer_id]),
    [["acme", "once"]],
  );
});

test("a tenant's workers can claim and complete only that tenant's runs", async () => {
  for (const tenant of ["@acme", "@globex", ""])
    await create(`operator${tenant}`, "due", "send", { every: undefined, after: "0s" });
  const [acme, ...more] = await poll("worker@acme");
  assert.equal([acme?.tenant_id, acme?.timer_id, more.length], ["acme", "due", 0]);
  const succeed = (token: string, worker = "w"): Promise<HttpResponse> => {
    const body = { worker_id: worker, fencing_token: acme?.fencing_token };
    return send(token, "POST", `/v1/runs/${acme?.run_id}/succeed`, body);
  };
  // The same worker ID under another tenant is a different worker.
  assert.is((await succeed("worker@globex")).status, 400);
  assert.is((await succeed("worker")).status, 400);
  assert.equal((await poll("worker")).map(({ tenant_id: tenant }) => tenant).sort(), ["globex", null].sort());
  assert.equal((await succeed("worker@acme")).json, { ok: true });
  const workersOf = async (token: string): Promise<number> =>
    ((await send(token, "GET", "/v1/workers")).json as unknown[]).length;
  assert.equal([await workersOf("reader@acme"), await workersOf("reader@globex")], [1, 0]);
});

test("a worker whose token has no tenant can select one", async () => {
  for (const tenant of ["@acme", "@globex"]) {
    await create(`operator${tenant}`, "due", "send", { every: undefined, after: "0s" });
  }
  const body = { worker_id: "w", tasks: ["send"], max: 10, wait_ms: 0 };
  const polled = await send("worker", "POST", "/v1/workers/poll?tenant_id=acme", body);
  const { runs } = polled.json as { runs: { tenant_id: string; run_id: string; fencing_token: number }[] };
  assert.equal(
    runs.map(({ tenant_id: tenant }) => tenant),
    ["acme"],
  );
  const [run] = runs;
  const report = { worker_id: "w", fencing_token: run?.fencing_token };
  const succeeded = await send("worker", "POST", `/v1/runs/${run?.run_id}/succeed?tenant_id=acme`, report);
  assert.equal(succeeded.json, { ok: true });
});

test("metrics and status are scoped to the caller's tenant", async () => {
  await create("operator@acme", "a", "send");
  for (const name of ["b", "c"]) await create("operator@globex", name, "send");
  await send("operator@acme", "POST", "/v1/timers/a/trigger", {});
  await poll("worker@globex");
  const stats = async (token: string): Promise<unknown[]> => {
    const { text } = await send(token, "GET", "/metrics");
    const { json } = await send(token, "GET", "/v1/cluster/status");
    const { timers, workers } = json as { timers: number; workers: number };
    return [/^kron_timers (\d+)/m.exec(text)?.[1], /^kron_runs_waiting (\d+)/m.exec(text)?.[1], timers, workers];
  };
  assert.equal(await stats("reader@acme"), ["1", "1", 1, 0]);
  assert.equal(await stats("reader@globex"), ["2", "0", 2, 1]);
  assert.equal(await stats("reader"), ["3", "1", 3, 1]);
  assert.not.match((await send("reader@acme", "GET", "/metrics")).text, /journal|http|events/);
});

test("a token that can't define commands can't pass payloads to them either", async () => {
  const command = { every: "1d", command: ["cat"], tenant_id: "acme" };
  assert.is((await send("admin", "PUT", "/v1/timers/report", command)).status, 200);
  const trigger = (token: string, body: object) =>
    send(token, "POST", "/v1/timers/report/trigger?tenant_id=acme", body);
  for (const token of ["operator@acme", "admin@acme", "operator"]) {
    assert.is((await trigger(token, { payload: "rm" })).status, 403, token);
  }
  assert.is((await trigger("operator@acme", {})).status, 200);
  assert.is((await trigger("admin", { payload: "ls" })).status, 200);
});

test("a tenant never receives another tenant's events", async () => {
  // Subscribing once turns on buffering, so later subscribers can replay these events.
  rig.api.events({}, () => undefined).close();
  for (const name of ["first", "last"]) {
    for (const tenant of ["acme", "globex"]) await create(`operator@${tenant}`, `${name}-for-${tenant}`, "send");
  }
  for (const [tenant, otherTenant] of [
    ["acme", "globex"],
    ["globex", "acme"],
  ] as const) {
    const received = await eventsUntil(`reader@${tenant}`, `last-for-${tenant}`);
    assert.match(received, `first-for-${tenant}`);
    assert.not.match(received, `for-${otherTenant}`);
  }
});

/** Reads the event stream from the oldest buffered event until it contains `text`. */
function eventsUntil(token: string, text: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const options = { port: rig.port, path: "/v1/events?after=0-0", headers: { authorization: `Bearer ${token}` } };
    const sent = get({ ...options, agent: false }, (response) => {
      let received = "";
      response.setEncoding("utf8").on("data", (more: string) => {
        received += more;
        if (!received.includes(text)) return;
        resolve(received);
        sent.destroy();
      });
    });
    sent.once("error", reject);
  });
}

async function enqueue(token: string, id: string): Promise<void> {
  const response = await send(token, "POST", "/v1/jobs", { jobs: [{ id, task: "send", after: "1d" }] });
  assert.is(response.status, 200, response.text);
}

test("a tenant can't read or change anyone else's jobs", async () => {
  for (const token of ["operator@acme", "operator"]) await enqueue(token, "secret");
  const read = (path: string) => send("reader@globex", "GET", path);
  const post = (path: string, body: object) => send("operator@globex", "POST", path, body);

  for (const query of ["", "ids=secret", "ids=acme%E2%90%9Fsecret", "prefix=acme", "query=id:acme%E2%90%9Fsecret"]) {
    assert.equal((await read(`/v1/jobs?all_tenants=true&${query}`)).json, { items: [] });
    assert.equal((await read(`/v1/job-count?all_tenants=true&${query}`)).json, { count: 0 });
    assert.equal((await read(`/v1/job-count?by=task&all_tenants=true&${query}`)).json, {
      count: 0,
      items: [],
      omitted_count: 0,
    });
  }
  assert.is((await read("/v1/jobs?tenant_id=acme")).status, 400);
  assert.equal((await read("/v1/jobs?queue=send")).json, { items: [] });

  for (const id of ["secret", "acme␟secret", "␟secret"]) {
    assert.is((await read(`/v1/jobs/${encodeURIComponent(id)}`)).json, null);
    assert.is((await post(`/v1/jobs/${encodeURIComponent(id)}/cancel`, {})).status, 404);
    for (const path of ["/v1/job-changes", "/v1/timer-changes"]) {
      for (const filter of [{ ids: [id] }, { all: true }]) {
        assert.is((await post(path, { action: "cancel", all_tenants: true, ...filter })).status, 200);
        await post(path, { action: "cancel", tenant: "acme", ...filter });
      }
    }
  }
  assert.equal((await send("reader", "GET", "/v1/job-count?state=scheduled&all_tenants=true")).json, { count: 2 });
});

test("a bulk change is never widened by a null, or redirected by a misplaced tenant", async () => {
  await enqueue("operator", "own");
  for (const path of ["/v1/job-changes", "/v1/timer-changes"]) {
    for (const more of [{ tenant: "acme" }, { tenant_id: "acme" }, { group: null }, { ids: null }]) {
      const { json, text } = await send("operator", "POST", path, { action: "cancel", task: "send", ...more });
      assert.is((json as { code?: string }).code, "KRON_OPTION_INVALID", JSON.stringify(more) + text);
    }
  }
});

test("a tenant only counts and clears its own jobs in a shared queue", async () => {
  for (const token of ["operator@acme", "operator@globex", "operator"]) await enqueue(token, "job");
  const countOf = async (token: string): Promise<number> =>
    ((await send(token, "GET", "/v1/queues/send")).json as { scheduled: number }).scheduled;
  assert.equal([await countOf("reader@acme"), await countOf("reader")], [1, 3]);

  for (const query of ["?tenant_id=", "?tenant_id=globex"])
    assert.is((await send("operator@acme", "POST", `/v1/queues/send/clear${query}`, {})).status, 400);
  assert.is((await send("operator@acme", "POST", "/v1/queues/send/clear", {})).status, 200);
  assert.equal([await countOf("reader@globex"), await countOf("reader")], [1, 2]);
});

test("an empty tenant_id is rejected", async () => {
  await enqueue("operator", "own");
  for (const path of ["/v1/jobs", "/v1/jobs/own"])
    assert.is((await send("reader", "GET", `${path}?tenant_id=`)).status, 400, path);
  assert.is((await send("operator", "POST", "/v1/queues/send/pause?tenant_id=", {})).status, 400);
});

test("a null group doesn't change every group's limits", async () => {
  const update = (group: string | null) =>
    send("operator", "PATCH", "/v1/queues/plans", { group, limits: { group_rate: "600/1m" } });
  assert.is((await update(null)).status, 422);
  assert.is((await update("acme")).status, 200);
});

test.run();
