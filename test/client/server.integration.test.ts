/** `Client` and `Worker` against a real server. */

import { deepStrictEqual } from "node:assert";
import { rejects } from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { z } from "zod";
import { until } from "../../scripts/harness/deadline.ts";
import {
  batch,
  Client,
  defineTask,
  isKronError,
  type RunContext,
  SnoozeError,
  Worker,
  type WorkerOptions,
} from "../../src/client.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { module, resumable } from "../runners/module/task-handlers.ts";
import { codeOf } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { receivedValue, sentValue } from "../support/typed-values.ts";
import { adminToken, ServerRig, silent } from "./server-rig.ts";

const test = suite("client and worker against a server");
const rig = new ServerRig();
const workers: Worker[] = [];
let client: Client;

test.before(async () => {
  await rig.start();
  client = new Client(rig.address, { token: adminToken });
});
test.afterEach(async () => {
  for (const worker of workers.splice(0)) await worker.shutdown({ drain: 2_000 });
});
test.after(async () => {
  client.close();
  await rig.dispose();
});

function createWorker(options: WorkerOptions = {}): Worker {
  const worker = new Worker(rig.address, { token: adminToken, logger: silent, ...options });
  workers.push(worker);
  return worker;
}

/** Waits until the timer has a history entry, and returns the newest. */
async function waitForResult(id: string) {
  for (;;) {
    const [newest] = await client.jobs.history(id);
    if (newest !== undefined) return newest;
    await new Promise((resolve) => setImmediate(resolve));
  }
}

test("a client can pass a local time, or a delay that has gone negative", async () => {
  const local = { at: "2097-01-31T09:00", timezone: "Europe/Rome" };
  const { id } = await client.enqueue("local", null, local);
  assert.is((await client.jobs.get(id))?.dueAtMs, Date.parse("2097-01-31T08:00Z"));
  assert.is((await client.jobs.update(id, { ...local, timezone: "UTC" })).dueAtMs, Date.parse("2097-01-31T09:00Z"));
  assert.is((await client.jobs.update(id, { after: -3 })).state, "waiting");
  await client.jobs.remove(id);

  await client.schedule("local", { task: "local", ...local });
  assert.is((await client.schedule("local", { task: "local", at: "2097-01-31T08:00Z" })).action, "unchanged");
  await client.timers.remove("local");
});

test("a job resumes from its cursor after a failure and a worker's shutdown", async () => {
  const job = await client.enqueue("backfill", null, { retry: { maxAttempts: 2, base: 1 } });
  const worker = createWorker().task("backfill", { module, export: "resumable", isolate: "process" });
  void worker.run();
  await until(async () => Array.isArray((await client.jobs.get(job.id))?.cursor), "the retry has saved");
  await worker.shutdown({ drain: "1h" });

  const expected = [{ since: new Date(5), id: 7n }];
  deepStrictEqual((await client.jobs.get(job.id))?.cursor, expected);
  await createWorker().task("backfill", resumable).runOnce();
  deepStrictEqual(await job.result(), expected);
});

test("a running worker stops a task, and takes it up again with a new handler and limits", async () => {
  const job = await client.enqueue("swap", null, { retry: { maxAttempts: 2, base: 1 } });
  const worker = createWorker({ lease: "3s" }).task("swap", { concurrency: 1 }, resumable);
  void worker.run();
  await until(async () => Array.isArray((await client.jobs.get(job.id))?.cursor), "the retry has saved");

  await worker.stopTask("swap", { drain: "1h" });
  const atMostOnce = await client.enqueue("swap", null, { retry: false });
  await until(async () => (await client.queue("swap").status()).processCount === 0, "the task is unregistered");

  worker.task("swap", { concurrency: 2 }, () => "new");
  deepStrictEqual([await job.result(), await atMostOnce.result()], ["new", "new"]);
});

test("runOnce polls for a task that was just added", async () => {
  const worker = createWorker().task("unused", () => undefined);
  await worker.runOnce({ wait: 1 });
  await client.enqueue("just-added");

  deepStrictEqual(await worker.task("just-added", () => undefined).runOnce({ wait: "1s" }), true);
});

test("a running worker loads a new task's module, and drops the task if that fails", async () => {
  const errors: { err?: unknown }[] = [];
  const worker = createWorker({ lease: "3s", logger: { ...silent, error: (fields) => void errors.push(fields) } });
  await worker.task("unused", () => undefined).runOnce({ wait: 1 });

  worker.task("late", { module, export: "missing" });
  await until(() => errors.some(({ err }) => isKronError(err, "KRON_MODULE_UNUSABLE")), "the error is logged");

  void worker.task("late", { module, export: "collect" }).run();
  deepStrictEqual(await (await client.enqueue("late")).result(), []);
});

test("a worker reads a job's dependencies in a handler or a process, even across a restart", async () => {
  const worker = createWorker();
  worker.task("part", () => sentValue);
  worker.task("join-isolated", { module, export: "collect", isolate: "process" });
  worker.task("join", async ({ dependencies }) => {
    await rig.stop();
    const [results] = await Promise.all([dependencies(), rig.start()]);
    return results;
  });
  void worker.run();

  const expected = [{ id: "part", state: "completed", result: receivedValue }];
  const [part, isolated] = await Promise.all([
    client.enqueue("part", null, { id: "part" }),
    client.enqueue("join-isolated", null, { dependsOn: ["part"] }),
  ]);
  deepStrictEqual(await isolated.result(), expected);

  const job = await client.enqueue("join", null, { retry: false, dependsOn: { jobs: [part], on: "finished" } });
  deepStrictEqual(await job.result(), expected);
  await rejects(client.enqueue("join", null, { dependsOn: ["unknown"] }), { code: "KRON_DEPENDENCY_INVALID" });
});

test("only the current attempt can read its dependencies over HTTP", async () => {
  const post = (path: string, body: object) => {
    const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
    return fetch(`http://${rig.address}${path}`, { method: "POST", headers, body: JSON.stringify(body) });
  };
  assert.is((await post("/v1/jobs", { jobs: [{ task: "foreign-join", depends_on: ["unknown"] }] })).status, 409);
  await post("/v1/jobs", { jobs: [{ task: "foreign-join", depends_on: [] }] });
  const claim = await post("/v1/workers/poll", { worker_id: "foreign", tasks: ["foreign-join"] });
  const { run_id: runId, fencing_token: token } = (await claim.json()) as Record<string, unknown>;

  const path = `/v1/runs/${runId}/dependencies`;
  assert.equal(await (await post(path, { fencing_token: token })).json(), { items: [] });
  assert.is((await post(path, { fencing_token: 0 })).status, 404);
  assert.is((await post(`${path}?tenant_id=other`, { fencing_token: token })).status, 404);
  await post(`/v1/runs/${runId}/succeed`, { worker_id: "foreign", fencing_token: token });
});

test("a worker that snoozes until a timestamp fails that attempt", async () => {
  const post = async (path: string, body: object) => {
    const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
    const request = { method: "POST", headers, body: JSON.stringify({ worker_id: "foreign", ...body }) };
    return (await (await fetch(`http://${rig.address}${path}`, request)).json()) as Record<string, unknown>;
  };
  const { id } = await client.enqueue("oversleep", null, { retry: false });
  const { run_id: runId, fencing_token: token } = await post("/v1/workers/poll", { tasks: ["oversleep"] });

  await post(`/v1/runs/${runId}/snooze`, { fencing_token: token, snooze_ms: 1.8e12 });
  assert.is((await client.jobs.get(id))?.state, "dead");
});

test("a client coalesces, promotes and removes a job, and workers snooze it", async () => {
  const post = async (path: string, body: object) => {
    const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
    const request = { method: "POST", headers, body: JSON.stringify({ worker_id: "foreign", ...body }) };
    return (await (await fetch(`http://${rig.address}${path}`, request)).json()) as Record<string, unknown>;
  };
  await client.enqueue("nap", 1, { id: "nap", after: "1h" });
  assert.is((await client.enqueue("nap", 2, { id: "nap", unique: "waiting" })).isDuplicate, true);
  assert.is((await client.jobs.promote("nap")).changed, true);
  const { run_id: runId, fencing_token: token } = await post("/v1/workers/poll", { tasks: ["nap"] });
  await post(`/v1/runs/${runId}/snooze`, { fencing_token: token, snooze_ms: 3_600_000 });
  assert.is((await client.jobs.get("nap"))?.state, "scheduled");
  await client.jobs.promote("nap");
  const worker = createWorker();
  worker.task("nap", { retry: { when: () => false } }, ({ payload, attempt, snoozeCount }) => {
    if (snoozeCount < 2) throw new SnoozeError(0);
    return [payload, attempt, snoozeCount];
  });
  void worker.run();
  const { result, error } = await client.jobs.finished("nap");
  assert.equal([result, error], [[2, 1, 2], undefined]);
  await client.jobs.remove("nap");
  assert.is(await client.jobs.get("nap"), undefined);
  const declare = async () => (await client.schedule("nap", { task: "nap", after: "1h", declare: true })).action;
  assert.equal([await declare(), await declare()], ["created", "unchanged"]);
  await client.timers.remove("nap");
});

test("jobs inherit the tags of a worker's task across server restarts, but not from other tenants", async () => {
  await client.enqueue("parcel", 1, { id: "parcel:early", tags: ["own"] });
  const worker = createWorker().task("parcel", { tags: ["post", "eu"] }, () => undefined);
  assert.is(await worker.runOnce(), true);
  await rig.stop();
  await rig.start();
  await client.enqueue("parcel", 2, { id: "parcel:late" });
  const tagsOfJobs = async () => (await client.jobs.list("task:parcel")).items.map(({ tags }) => tags.join());
  assert.equal(await tagsOfJobs(), ["post,eu", "post,eu,own"]);
  const registered = await fetch(`http://${rig.address}/v1/workers/register?tenant_id=acme`, {
    method: "POST",
    headers: { authorization: `Bearer ${adminToken}`, "content-type": "application/json" },
    body: JSON.stringify({
      worker_id: "w",
      tasks: ["parcel"],
      tags: [{ task: "parcel", tags: ["x"] }],
    }),
  });
  assert.is(registered.status, 200);
  assert.is(await worker.runOnce(), true);
  assert.equal(await tagsOfJobs(), ["post,eu", "post,eu,own"]);
  await client.enqueue("parcel", 3, { id: "parcel:last" });
  assert.is(
    await createWorker()
      .task("parcel", () => undefined)
      .runOnce(),
    true,
  );
  assert.equal(await tagsOfJobs(), ["", "post,eu", "post,eu,own"]);
});

test("the search endpoint accepts late=true and explains invalid tags and outcomes", async () => {
  const get = async (path: string): Promise<string> => {
    const response = await fetch(`http://${rig.address}/v1/${path}`, {
      headers: { authorization: `Bearer ${adminToken}` },
    });
    return `${response.status} ${await response.text()}`;
  };
  assert.match(await get("search?late=true"), /^200 /);
  assert.match(await get("search?outcome=dead"), /^400 .*Use one of SUCCEEDED, DEAD/);
  for (const path of ["search", "timers"]) assert.match(await get(`${path}?tags=a,b`), /^400 .*with no spaces, commas/);
  assert.is(await codeOf(() => client.timers.pauseMany({ tags: ["a,b"] })), "KRON_OPTION_INVALID");
});

test("a worker executes a run and its result appears in the history", async () => {
  const id = "digest";
  const worker = createWorker();
  const seen: RunContext[] = [];
  worker.task("mail", (context) => {
    seen.push(context);
    if (context.attempt === 1) throw new TypeError("No such mailbox");
    return { sent: 3 };
  });
  const running = worker.run();
  const payload = { to: "ada" };
  const retry = { maxAttempts: 2, base: 1 };
  const { action } = await client.schedule(id, { after: 1, task: "mail", payload, retry });
  assert.is(action, "created");
  const { outcome, attempts, result, failures, workerId } = await waitForResult(id);
  assert.equal([outcome, attempts, result, workerId], ["SUCCEEDED", 2, { sent: 3 }, worker.id]);
  assert.equal([failures[0]?.error.name, failures[0]?.error.message], ["TypeError", "No such mailbox"]);
  assert.equal(seen[0]?.payload, payload);
  assert.is(seen[0]?.idempotencyKey, seen[1]?.idempotencyKey);
  assert.ok((seen[0]?.fencingToken ?? 0) < (seen[1]?.fencingToken ?? 0));
  await worker.shutdown();
  await running;
});

test("each schedule() with after runs once, and another task's ID is rejected", async () => {
  const worker = createWorker();
  const keys = new Set<string>();
  worker.task("index", ({ idempotencyKey }) => void keys.add(idempotencyKey));
  void worker.run();
  const send = async (method: string, query: string, body: object): Promise<unknown> => {
    const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
    const response = await fetch(`http://${rig.address}/v1/timers/page${query}`, {
      method,
      headers,
      body: JSON.stringify(body),
    });
    return ((await response.json()) as { action: string }).action;
  };
  const options = { task: "index", after: 0 };
  const calls = [
    () => client.schedule("page", options),
    () => client.schedule("page", options),
    () => send("PUT", "?request_id=a", options),
    async () => assert.is(await send("PUT", "?request_id=a", options), "updated"),
  ];
  const counts: number[] = [];
  for (const call of calls) {
    await call();
    await client.jobs.finished("page");
    counts.push(keys.size);
  }
  assert.equal(counts, [1, 2, 3, 3]);
  const { timer } = await client.schedule("page", { task: "index", after: "1h" });
  assert.is(await send("PATCH", "", { payload: 1 }), "updated");
  assert.is((await client.status("page"))?.nextRunAtMs, timer.nextRunAtMs);
  assert.is(await codeOf(() => client.enqueue("invoice", 1, { id: "page" })), "KRON_ID_TAKEN");
  const at = new Date("2100-01-01T00:00Z");
  const delayed = await client.enqueue("invoice", 1, { at, expireAfter: "1h" });
  assert.is((await client.jobs.get(delayed.id))?.dueAtMs, at.getTime());
  assert.is(await codeOf(() => client.schedule("page", { task: "invoice", after: 0 })), "KRON_ID_TAKEN");
});

test("a worker keeps each group in order, and stops at a cursor for a pause", async () => {
  const event = defineTask<{ customer: string; number: number }>("event", { group: ({ customer }) => customer });
  const seen: string[] = [];
  const worker = createWorker().task(event, { ordered: true }, ({ payload, attempt }) => {
    seen.push(payload.customer + payload.number);
    if (attempt === 1) throw new Error("Down");
  });
  worker.task("backfill", async ({ cursor, saveCursor }) => {
    if (cursor !== undefined) return cursor;
    await client.jobs.pause("backfill");
    return saveCursor(7);
  });
  void worker.run();

  const payloads = [1, 2].flatMap((number) => ["a", "b"].map((customer) => ({ customer, number })));
  const jobs = await client.enqueueMany(payloads.map((payload) => ({ task: event, payload, retry: { base: 20 } })));
  await Promise.all(jobs.map((job) => job.result()));
  assert.equal(
    seen.filter((name) => name[0] === "a"),
    ["a1", "a1", "a2", "a2"],
  );

  const job = await client.enqueue("backfill", null, { id: "backfill", maxAttempts: 1 });
  await until(async () => (await job.get())?.state === "paused", "the job stops");
  await client.jobs.resume("backfill");
  assert.is(await job.result(), 7);
});

test("a worker's snooze outlasts a pause, after a cursor or a step", async () => {
  for (const id of ["cursor", "step"]) {
    const worker = createWorker().task("poll", async ({ saveCursor, step }) => {
      await (id === "cursor" ? saveCursor(1) : step("fetch", () => null));
      await client.jobs.pause(id);
      throw new SnoozeError("1h");
    });
    void worker.run();

    const job = await client.enqueue("poll", null, { id });
    await until(async () => (await job.get())?.state === "paused", "the attempt ends");
    await worker.shutdown();
    await client.jobs.resume(id);
    assert.is((await job.get())?.state, "scheduled");
  }
});

test("a worker's calls are full, even if one takes all of its slots", async () => {
  const jobs = await client.enqueueMany(Array.from("abababababab", (group) => ({ task: "bulk", group })));
  const handle = batch({ size: 3, wait: "1h" }, (call) => call.map(() => call.map(({ group }) => group).join("")));
  void createWorker({ concurrency: 3 }).task("bulk", handle).run();

  const results = await Promise.all(jobs.map((job) => job.result()));
  assert.equal([...new Set(results)], ["aaa", "bbb"]);
});

test("distinguishes null from undefined in payloads and results", async () => {
  const seen: unknown[] = [];
  const worker = createWorker().task("echo", ({ payload }) => {
    seen.push(payload);
    return payload;
  });
  void worker.run();
  await client.schedule("echoing", { every: "1h", task: "echo", payload: "timer default" });
  const results = [
    (await (await client.enqueue("echo", null)).finished()).result,
    (await (await client.enqueue("echo")).finished()).result,
    (await (await client.timers.trigger("echoing", { payload: null })).finished()).result,
  ];
  assert.equal(seen, [null, undefined, null]);
  assert.equal(results, seen);
});

test("a worker executes the jobs of its registered tasks", async () => {
  const worker = createWorker().task("double", ({ payload }) => Number(payload) * 2);
  void worker.run();
  const job = await client.enqueue<number, number>("double", 21);
  assert.is((await job.finished()).result?.toFixed(1), "42.0");
  const jobs = [
    { task: "double", payload: 1, id: "one" },
    { task: "double", payload: 2, id: "two" },
  ];
  assert.equal(await client.enqueueMany(jobs), [
    { id: "one", isDuplicate: false },
    { id: "two", isDuplicate: false },
  ]);
  assert.equal([(await waitForResult("one")).result, (await waitForResult("two")).result], [2, 4]);
  assert.is((await client.enqueue("double", 1, { id: "one" })).isDuplicate, true);
});

test("a client and a worker share a task's definition", async () => {
  const square = defineTask("square", { schema: z.number().positive() });
  void createWorker()
    .task(square, ({ payload }) => payload ** 2)
    .run();

  assert.is(await (await client.enqueue(square, 3)).result(), 9);
  await client.schedule("square", { task: square, after: 0, payload: 4 });
  assert.is((await client.jobs.finished("square")).result, 16);

  await rejects(client.enqueueMany([{ task: square, payload: -1 }]), { code: "KRON_PAYLOAD_INVALID" });
  await rejects(client.schedule("square", { task: square, after: 0, payload: -1 }), { code: "KRON_PAYLOAD_INVALID" });
  await rejects((await client.enqueue("square", -1)).result(), { code: "KRON_JOB_FAILED" });
});

test("a worker's tasks enforce their concurrency limits, rate limits and payload schemas", async () => {
  const worker = createWorker();
  const schema = z.object({ size: z.number() });
  const counts = { started: 0, active: 0, peak: 0 };
  worker.task("resize", { concurrency: 1, rate: "4/1h", schema }, async ({ payload: { size } }) => {
    counts.started += 1;
    counts.active += 1;
    counts.peak = Math.max(counts.peak, counts.active);
    await new Promise((resolve) => setImmediate(resolve));
    counts.active -= 1;
    return size * 2;
  });
  worker.task("other", () => "done");
  void worker.run();
  const jobs = await client.enqueueMany(["x", 1, 2, 3, 4, 5].map((size) => ({ task: "resize", payload: { size } })));
  const results = await Promise.all(jobs.slice(0, 4).map((job) => job.finished()));
  assert.equal(
    results.map(({ state, result, error }) => [state, result ?? error?.code]),
    [
      ["dead", "KRON_PAYLOAD_INVALID"],
      ["completed", 2],
      ["completed", 4],
      ["completed", 6],
    ],
  );
  assert.is((await (await client.enqueue("other")).finished()).result, "done");
  assert.equal(counts, { started: 3, active: 0, peak: 1 });
  assert.is(await client.jobs.count({ state: "waiting" }), 2);
  assert.match((await client.jobs.get(jobs[4]?.id ?? ""))?.delayedBy ?? "", /^rate limit /);
  for (const { id } of jobs.slice(4)) await client.jobs.cancel(id);
});

test("a worker calls retry.when for each error", async () => {
  const when = (_error: unknown, attempt: number): number | false => (attempt === 2 ? false : 1);
  const worker = createWorker().task("conditional", { retry: { when } }, ({ attempt }) => {
    throw new TypeError(`Attempt ${attempt}`);
  });
  assert.throws(() => worker.task("other", { retry: { maxAttempts: 5 } as never }, () => undefined), /retry/);
  void worker.run();
  const { state, error } = await (await client.enqueue("conditional")).finished();
  assert.equal([state, error?.name, error?.message], ["dead", "TypeError", "Attempt 2"]);
});

test("a worker's middleware wraps its tasks", async () => {
  const worker = createWorker({ middleware: [async ({ task }, next) => `${task}(${await next()})`] });
  void worker.task("wrapped", () => "result").run();
  assert.is((await (await client.enqueue("wrapped")).finished()).result, "wrapped(result)");
});

test("a worker's handler knows its job and queue, and can report a progress object", async () => {
  const worker = createWorker();
  worker.queue("exports", { concurrency: 1 });
  worker.task("export", { queue: "exports" }, ({ jobId, task, queue, progress }) => progress({ jobId, task, queue }));
  void worker.run();

  await (await client.enqueue("export", undefined, { id: "export:1" })).finished();
  const [entry] = await client.jobs.history("export:1");
  assert.equal(entry?.progress, { jobId: "export:1", task: "export", queue: "exports" });
});

test("cancelling a run aborts its signal on the worker", async () => {
  const id = "long";
  const worker = createWorker({ lease: "6s" });
  let reason: unknown;
  worker.task("long", ({ signal, progress }) => {
    progress(0.5);
    return new Promise((_, reject) => {
      signal.addEventListener("abort", () => {
        reason = signal.reason;
        reject(signal.reason as Error);
      });
    });
  });
  void worker.run();
  await client.schedule(id, { after: 1, task: "long" });
  while ((await client.jobs.get(id))?.state !== "running");
  assert.equal(await client.jobs.cancel(id, { abort: true }), { id, changed: true });
  assert.is((await waitForResult(id)).outcome, "CANCELLED");
  assert.is(isKronError(reason) ? reason.code : reason, "KRON_CANCELLED");
});

test("a run survives a server restart and reports its result afterward", async () => {
  const id = "survivor";
  const worker = createWorker();
  let finish: () => void = () => undefined;
  worker.task("survivor", () => new Promise<void>((resolve) => (finish = resolve)));
  void worker.run();
  await client.schedule(id, { after: 1, task: "survivor" });
  while ((await client.jobs.get(id))?.state !== "running");
  await rig.stop();
  finish();
  await rig.start();
  const { outcome, attempts } = await waitForResult(id);
  assert.equal([outcome, attempts], ["SUCCEEDED", 1]);
});

test("finished() waits for a job or run, even across a server restart", async () => {
  const job = await client.enqueue("greet", "ada");
  const finished = job.finished();
  const signal = AbortSignal.timeout(1);
  assert.is(await job.finished({ signal }).catch((error: unknown) => error), signal.reason);
  await rig.stop();
  await rig.start();
  void createWorker()
    .task("greet", ({ payload }) => `Hello ${payload}`)
    .run();
  assert.equal(await finished, { state: "completed", result: "Hello ada", error: undefined });
  assert.is(await codeOf(() => client.jobs.finished("nothing")), "KRON_JOB_NOT_FOUND");
  const tenantClient = new Client(rig.address, { token: adminToken, tenant: "acme" });
  assert.is(await codeOf(() => tenantClient.jobs.finished(job.id)), "KRON_JOB_NOT_FOUND");
  tenantClient.close();
});

test("events() reports an enqueued job as a job", async () => {
  let first: object | undefined;
  const reading = (async () => {
    for await (const { type, jobId, timerId, group } of client.events({ jobId: "watched" })) {
      first = { type, jobId, timerId, group };
      return;
    }
  })();

  while (first === undefined) {
    for (const id of ["other", "watched"])
      await (await client.enqueue("notify", null, { id, group: "eu", after: "1h" })).cancel();
  }
  await reading;
  assert.equal(first, { type: "JOB_CANCELLED", jobId: "watched", timerId: undefined, group: "eu" });
});

test("events() streams live and resumes after a server restart", async () => {
  const seen: string[] = [];
  const worker = createWorker().task("notify", () => undefined);
  void worker.run();
  const controller = new AbortController();
  const reading = (async () => {
    for await (const { type, timerId, tenant } of client.events({ timerId: "streamed", signal: controller.signal })) {
      assert.is(tenant, null);
      seen.push(`${type} ${timerId}`);
      if (type === "RUN_SUCCEEDED") return;
    }
  })();
  while (!seen.includes("TIMER_CREATED streamed")) {
    await client.timers.cancel("streamed").catch(() => undefined);
    await client.schedule("streamed", { after: "1h", task: "notify" });
  }
  await rig.stop();
  await rig.start();
  await client.timers.trigger("streamed");
  await reading;
  assert.ok(seen.includes("RUN_CLAIMED streamed"), seen.join());
  assert.not.match(seen.join(), "LOST");
  const { signal } = controller;
  controller.abort();
  for await (const _ of client.events({ signal })) assert.unreachable();
});

test("events() yields LOST if the server can't replay what was missed", async () => {
  const events = client.events({ jobId: "missed" });
  const cancelJob = async () => (await client.enqueue("notify", null, { id: "missed", after: "1h" })).cancel();
  let isConnected = false;
  void events.next().then(() => {
    isConnected = true;
  });
  while (!isConnected) await cancelJob();

  // The stream doesn't reconnect until it's read again.
  await rig.stop();
  await rig.start({ canReplay: false });
  await cancelJob();

  let next = await events.next();
  while (next.value?.type === "JOB_CANCELLED") next = await events.next();
  await events.return();
  assert.equal(next.value, { type: "LOST", tenant: null, count: 1, isExact: false });
});

test("a worker suspended past its lease is fenced after another worker completes its run", async () => {
  const [module, go] = [join(rig.directory, "tasks.mjs"), join(rig.directory, "go")];
  const waitLoop = `while (!existsSync(${JSON.stringify(go)})) await new Promise((resolve) => setTimeout(resolve, 10));`;
  writeFileSync(
    module,
    `import { existsSync } from "node:fs";\nexport async function slow() { ${waitLoop} return "late"; }\n`,
  );
  const env = { KRON_TOKEN: adminToken };
  const suspended = new KronProcess(["worker", "start", module, "--server", rig.address, "--lease", "1s"], { env });
  await suspended.waitForStderr(/Worker started/);
  await client.schedule("slow", { after: 1, task: "slow", retry: { maxAttempts: 2, base: 1 } });
  while ((await client.jobs.get("slow"))?.state !== "running");
  suspended.child.kill("SIGSTOP");
  const worker = createWorker().task("slow", () => "in time");
  void worker.run();
  const { outcome, attempts, result, failures } = await waitForResult("slow");
  assert.equal([outcome, attempts, result, failures[0]?.outcome], ["SUCCEEDED", 2, "in time", "LOST"]);
  writeFileSync(go, "");
  suspended.child.kill("SIGCONT");
  await suspended.waitForStderr(/rejected a run's result/);
  suspended.child.kill("SIGTERM");
  assert.is((await suspended.exited()).exitCode, 0);
  assert.is((await client.timers.history("slow")).length, 1);
});

test("runOnce() claims exactly one run", async () => {
  const worker = new Worker(rig.address, { token: adminToken, logger: silent }).task("single", () => undefined);
  await client.enqueueMany([{ task: "single" }, { task: "single" }]);
  assert.equal([await worker.runOnce(), await worker.runOnce({ wait: "1s" })], [true, true]);
  await worker.shutdown();
});

test("values keep their types between a client and a worker, and are plain JSON for anyone else", async () => {
  void createWorker()
    .task("typed", ({ payload }) => payload ?? new Map())
    .run();

  const job = await client.enqueue("typed", sentValue, { id: "typed" });
  deepStrictEqual((await job.finished()).result, receivedValue);
  deepStrictEqual((await client.jobs.get("typed"))?.payload, receivedValue);

  const headers = { authorization: `Bearer ${adminToken}` };
  const response = await fetch(`http://${rig.address}/v1/jobs/typed`, { headers });
  deepStrictEqual(((await response.json()) as { payload: unknown }).payload, {
    ...receivedValue,
    cents: "1152921504606846976",
    file: "aGVsbG8=",
    customer: { name: "Ada", since: "1970-01-01T00:00:01.234Z" },
  });

  const unstored = await (await client.enqueue("typed")).finished();
  assert.match(unstored.resultOmittedReason ?? "", "a Map");
});

test("a worker can't declare a batch whose wait ends beyond any date", async () => {
  const queues = [{ name: "endless", batch: { size: 2, wait_ms: Number.MAX_SAFE_INTEGER } }];
  const { status } = await fetch(`http://${rig.address}/v1/workers/register`, {
    method: "POST",
    headers: { authorization: `Bearer ${adminToken}`, "content-type": "application/json" },
    body: JSON.stringify({ worker_id: "endless", tasks: ["endless"], queues }),
  });
  assert.is(status, 422);
});

test.run();
