/** Apps pass request data to these methods. Its type must never widen a call, and it must never choose code or a URL. */

import assert from "node:assert/strict";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { Client } from "../../src/client.ts";
import { jobActionNames, timerActionNames } from "../../src/contract/operations/fields.ts";
import { targetOptions } from "../../src/core/options/target-options.ts";
import { Kron } from "../../src/kron.ts";
import { taskHashOf } from "../../src/primitives/hash.ts";
import { createTestKron } from "../../src/testing.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("request data");

const invalidOption = { code: "KRON_OPTION_INVALID" };
const invalid = (option: string) => ({ ...invalidOption, details: { option } });
const idTaken = { code: "KRON_ID_TAKEN" };

/** The client has no server, so a call that got past its checks would fail with another code. */
async function createApp() {
  const kron = await createTestKron({ logger: false });
  const task = kron.task("remind", noop);
  const tenant = kron.tenant("acme");
  const client = new Client("127.0.0.1:1", { token: "unused", deadline: 1 });

  for (const owner of [kron, tenant]) {
    await owner.enqueue(task, null, { id: "job", after: "1d" });
    await owner.schedule("timer", { task, every: "1d" });
  }

  const handles = [task.jobs, ...[kron, tenant, client].flatMap(({ jobs, timers }) => [jobs, timers])];
  return { kron, task, tenant, client, handles, [Symbol.asyncDispose]: () => kron.shutdown() };
}

/** Leaves out the signposts, which only throw, and all come from one function. */
function methodsOf(handle: object): string[] {
  const prototype = Object.getPrototypeOf(handle);
  const owners = prototype === Object.prototype ? [handle] : [handle, prototype];
  const names = owners.flatMap((owner) =>
    Object.entries(Object.getOwnPropertyDescriptors(owner))
      .filter(([, { value }]) => typeof value === "function" && value.name !== "value")
      .map(([name]) => name),
  );
  return names.filter((name) => name !== "constructor");
}

async function call(handle: object, method: string, ...args: readonly unknown[]): Promise<unknown> {
  return Reflect.apply(Reflect.get(handle, method), handle, args);
}

test("a method for one job or timer only takes a string, and names its bulk form", async () => {
  await using app = await createApp();

  for (const handle of app.handles) {
    for (const method of methodsOf(handle).filter((name) => !/Many$|^list$|^count$/.test(name))) {
      const hint = `${method}Many` in handle && { hint: new RegExp(`${method}Many`) };
      for (const id of [{ all: true }, { prefix: "j" }, ["job"], false, 7, null, undefined])
        await assert.rejects(call(handle, method, id, {}), { code: "KRON_ID_INVALID", ...hint }, method);
    }
  }
});

test("a signal's name is only a name, its value is only data, and it stays within its handle", async () => {
  await using app = await createApp();

  for (const { jobs } of [app.kron, app.task, app.tenant, app.client]) {
    for (const name of [{ toString: 1 }, ["go"], 7, null, "", "go\u00002", "go\u001b[2J", "x".repeat(101)])
      await assert.rejects(call(jobs, "signal", "job", name), invalid("name"));
    for (const value of ["x".repeat(20_000), noop])
      await assert.rejects(jobs.signal("job", "go", value), { code: "KRON_PAYLOAD_INVALID" });
  }

  for (const { jobs } of [app.kron.task("other", noop), app.kron.tenant("other")])
    await assert.rejects(jobs.signal("job", "go"), { code: "KRON_JOB_NOT_FOUND" });
  for (const { jobs } of [app.task, app.tenant])
    assert.deepEqual(await jobs.signal("job", "__proto__", { id: "timer" }), { id: "job", changed: true });
});

test("a bulk change only takes a filter that narrows something", async () => {
  await using app = await createApp();
  const notFilters = ["job", "dead", ["job"], true, null, undefined];
  const wide = [{}, { all: "true" }, { timezone: "UTC" }, { text: [" ", " "] }, { timer: false, task: "remind" }];
  const malformed = [{ prefix: { toString: 1 } }, { ids: "job" }, { ids: false }, { group: false }, { state: {} }];

  for (const handle of app.handles) {
    for (const method of methodsOf(handle).filter((name) => name.endsWith("Many"))) {
      for (const filter of [...notFilters, ...wide, ...malformed])
        await assert.rejects(call(handle, method, filter), invalidOption, `${method}(${JSON.stringify(filter)})`);
    }
  }

  await assert.rejects(app.kron.jobs.cancelMany({ query: "id:*" }), invalidOption);
  await assert.rejects(app.task.queue.clear({ state: undefined }), invalidOption);
  assert.strictEqual((await app.kron.jobs.cancelMany({ timer: false, all: true })).changedCount, 1);
});

test("null or an empty list doesn't drop a condition", async () => {
  await using app = await createApp();

  for (const owner of [app.kron, app.tenant, app.client]) {
    for (const filter of [{ prefix: null }, { task: null }, { tags: null }, { tags: [] }])
      await assert.rejects(call(owner, "list", filter), invalidOption, JSON.stringify(filter));
    await assert.rejects(call(owner.jobs, "cancelMany", { task: "remind", asOf: null }), invalid("asOf"));
  }
});

test("a client checks an event filter before it connects", async () => {
  await using app = await createApp();

  for (const name of ["timerId", "jobId", "types", "signal"]) {
    const code = name.endsWith("Id") ? "KRON_ID_INVALID" : "KRON_OPTION_INVALID";
    for (const value of [null, false, "", [], [""], { toString: 1 }, [{ toString: 1 }]])
      await assert.rejects(app.client.events({ signal: AbortSignal.abort(), [name]: value }).next(), { code }, name);
  }
});

test("JSON can't pass for a task's definition", async () => {
  await using app = await createApp();

  for (const owner of [app.kron, app.tenant, app.client]) {
    for (const schema of [null, 1, {}, { "~standard": { validate: 1 } }]) {
      const task = { name: "remind", schema };
      await assert.rejects(call(owner.jobs, "cancelMany", { task }), invalidOption);
      await assert.rejects(call(owner, "enqueue", task), invalidOption);
    }
  }
});

test("an object is never converted to a string", async () => {
  await using app = await createApp();
  await assert.rejects(call(app.task, "enqueue", null, { priority: { toString: 1 } }), invalid("priority"));
  await assert.rejects(call(app.client.timers, "nextRuns", "timer", { toString: 1 }), invalid("count"));

  // GraphQL and query string parsers create objects with no prototype.
  await app.task.enqueue(null, { history: Object.assign(Object.create(null), { age: "1h" }) });
});

/** Each of these chooses code or a URL, changes how that code is run, or makes the call a declaration. */
const url = "http://127.0.0.1:1/";
const privilegedOptions = {
  ...Object.fromEntries(Object.keys(targetOptions).map((name) => [name, true])),
  ...{ task: "refund", onDead: "refund", command: ["id"], module: "./job.js", http: url, heartbeat: url },
  declare: true,
};

/** The arguments for each method that takes options, given what a request has added to them. */
function argumentsWith(body: object): Record<string, Record<string, readonly unknown[]>> {
  const forEach = (methods: readonly string[], ...args: readonly unknown[]) =>
    Object.fromEntries(methods.map((method) => [method, args]));
  const changes = (verbs: readonly string[], id: string) => ({
    ...forEach([...verbs, "update", "history"], id, body),
    ...forEach(
      verbs.map((verb) => `${verb}Many`),
      { ids: [id] },
      body,
    ),
  });

  return {
    jobs: { ...changes(jobActionNames, "job"), finished: ["job", body] },
    timers: changes(timerActionNames, "timer"),
    queue: { ...forEach(["status", "pause", "resume", "clear"], body), update: [{ concurrency: 1, ...body }] },
    task: {
      enqueue: [null, body],
      enqueueMany: [[{ payload: null, ...body }]],
      schedule: ["timer", { every: "2d", ...body }],
      stop: [body],
    },
    owner: {
      ...forEach(["pauseAll", "resumeAll"], body),
      enqueue: ["remind", null, body],
      enqueueMany: [[{ task: "remind", ...body }]],
      schedule: ["timer", { every: "2d", ...body }],
    },
  };
}

test("only a definition can choose code or a URL", async () => {
  await using app = await createApp();
  const { kron, task, tenant, client } = app;
  const owners = [kron, tenant, client];
  const handlesByKind = {
    jobs: [task, ...owners].map(({ jobs }) => jobs),
    timers: owners.map(({ timers }) => timers),
    queue: owners.map((owner) => owner.queue("remind")),
    task: [task],
    owner: owners,
  };

  // A new method fails here until it's in one of these lists, or in `argumentsWith`.
  const reads = [
    "get",
    "list",
    "count",
    "counts",
    "nextRuns",
    "status",
    "pauses",
    "queues",
    "workers",
    "events",
    "watch",
    "steps",
  ];
  const lifecycle = ["start", "drain", "shutdown", "shutdownRuntime", "close", "checkpoint", "backup", "runJobs"];
  const others = ["health", "metrics", "runtime", "tenant", "within", "configure", "task", "queue", "signal"];
  const isExempt = (handle: object, method: string, option: string): boolean => {
    if ([...reads, ...lifecycle, ...others].includes(method)) return true;
    // This only narrows a pause to one of the queue's tasks.
    if (handlesByKind.queue.some((queue) => queue === handle))
      return option === "task" && /^(pause|resume)$/.test(method);
    if (!owners.some((owner) => owner === handle)) return false;

    // These already take a task's name. SECURITY.md says that their options must come from the app.
    if (method === "schedule") return handle !== tenant || ["task", "onDead", "declare"].includes(option);
    return method.startsWith("enqueue") && ["task", "onDead"].includes(option);
  };

  for (const [option, value] of Object.entries(privilegedOptions)) {
    const calls = argumentsWith({ [option]: value });
    for (const [kind, handles] of Object.entries(handlesByKind)) {
      for (const handle of handles) {
        for (const method of methodsOf(handle).filter((name) => !isExempt(handle, name, option))) {
          const args = calls[kind]?.[method];
          assert.ok(args, `${kind}.${method}() isn't listed`);
          await assert.rejects(call(handle, method, ...args), invalid(option), `${kind}.${method}() took ${option}`);
        }
      }
    }
  }
});

test("a prototype doesn't get an option past the allowlist", async () => {
  await using app = await createApp();
  const inherited = Object.create(Object.assign(Object.create(null), { every: "1d", command: ["id"] }));
  await assert.rejects(call(app.tenant, "schedule", "shell", inherited), invalid("command"));

  await using producer = new Kron({ role: "producer", store: "postgres://127.0.0.1:1/unused", logger: false });
  const remind = producer.task("remind", noop).within({ query: () => assert.fail("It reached the database") });
  const body = Object.assign({}, JSON.parse('{ "__proto__": {}, "every": "1d", "task": "refund" }'));
  await assert.rejects(remind.schedule("timer", body), invalid("options"));
});

test("an update can't remove a heartbeat or an onDead task, and keeps them", async () => {
  await using kron = await createTestKron({ logger: false });
  await kron.schedule("report", { task: "report", every: "1d", heartbeat: url, onDead: "apologize" });

  for (const option of ["heartbeat", "onDead"])
    await assert.rejects(kron.timers.update("report", { [option]: null }), invalid(option));

  const { options } = await kron.timers.update("report", { every: "2d" });
  assert.deepEqual([options.every, options.onDead, typeof options.heartbeat], ["2d", "apologize", "string"]);
});

test("a Retry-After header pauses a queue for at most a day", async () => {
  await using kron = await createTestKron({ logger: false });
  const { queue } = kron.task("mail", noop);

  for (const [length, days] of [
    ["3000000000", 1],
    ["Fri, 31 Dec 2083 23:59:59 GMT", 1],
    ["3d", 3],
  ] as const) {
    await queue.pause({ for: length });
    assert.strictEqual((await queue.status()).pause?.untilMs, kron.clock.nowMs() + days * 86_400_000);
    await queue.resume();
  }
});

test("a pause can't forge its request ID or its author", async () => {
  await using kron = await createTestKron({ logger: false });
  for (const option of ["requestId", "by"]) await assert.rejects(kron.pauseAll({ [option]: "admin" }), invalid(option));
});

test("a task's handle can't replace another task's timer, or one with a heartbeat", async () => {
  await using kron = await createTestKron({ logger: false });
  const remind = kron.task("remind", noop);
  await kron.task("payroll", noop).schedule("ended", { after: 0 });
  await kron.schedule("other", { task: "payroll", every: "1d" });
  await kron.schedule("callback", { every: "1d" }, noop);
  await kron.schedule("watched", { task: remind, every: "1d", heartbeat: url });
  await kron.schedule("watched-once", { task: remind, after: 0, heartbeat: url });
  await kron.clock.advance("1s");

  const before = await kron.timers.list();
  for (const id of ["ended", "other", "callback", "watched", "watched-once"])
    await assert.rejects(remind.schedule(id, { every: "2d" }), idTaken, id);
  assert.deepEqual(await kron.timers.list(), before);
});

test("a task's handle can repeat a declaration, but can't change it", async () => {
  const app = new Kron({ logger: false });
  const remind = app.task("remind", noop);
  await remind.schedule("daily", { every: "1d" });
  await remind.schedule("once", { after: 0 });
  await using kron = await createTestKron(app);

  await kron.schedule("configured", { task: remind, every: "1d" });
  await internalsOf(kron).execute("sync.mark", { marks: [["configured", "kron.config.js", "abc", ""]] }, null);
  await kron.clock.advance("1s");

  assert.strictEqual((await remind.schedule("daily", { every: "1d" })).action, "unchanged");
  for (const id of ["daily", "once", "configured"])
    await assert.rejects(remind.schedule(id, { every: "2d" }), idTaken, id);
  await assert.rejects(kron.enqueue("refund", null, { id: "once", unique: "waiting" }), idTaken);
});

test("a refused call doesn't take an earlier one with it", async () => {
  await using kron = await createTestKron({ logger: false });
  const task = kron.task("remind", noop);

  const calls = ["1d", "2d"].map((every) => kron.schedule("watched", { task, every, heartbeat: url }));
  await Promise.all([...calls, assert.rejects(task.schedule("watched", { every: "3d" }), idTaken)]);
  assert.strictEqual((await kron.timers.get("watched"))?.options.every, "2d");
});

test("the next release's handle can declare another task's timer, or take over one that's no longer declared", async () => {
  const dataDir = freshDirectory();
  const first = createKron({ dataDir });
  await first.schedule("renamed", { task: "old", every: "1d" });
  await first.schedule("moved", { task: "remind", every: "1d" });
  await first.start();
  await first.shutdown();

  await using kron = createKron({ dataDir });
  const remind = kron.task("remind", noop);
  await remind.schedule("renamed", { every: "1d" });
  await kron.start();

  assert.strictEqual((await kron.timers.get("renamed"))?.options.task, "remind");
  assert.strictEqual((await remind.schedule("moved", { every: "2d" })).action, "updated");
});

for (const isEvicted of [false, true]) {
  test(`a task's handle can't take over another task's ${isEvicted ? "evicted" : "finished"} job`, async () => {
    await using kron = await createTestKron({ logger: false });
    const charge = kron.task("charge", () => "receipt");
    const ids = ["completed", "cancelled"];
    await charge.enqueue(null, { id: "completed" });
    await (await charge.enqueue(null, { id: "cancelled", after: "1d" })).cancel();
    if (isEvicted) await charge.enqueueMany(Array.from({ length: 2_100 }, () => ({ payload: null })));
    await kron.clock.advance("5m");

    // A tombstone only has a short hash of its task.
    const names = Array.from({ length: 50_000 }, (_, index) => `preview-${index}`);
    const twin = names.find((name) => taskHashOf(name) === taskHashOf("charge")) as string;
    const merges = [{ debounce: "1s" }, { throttle: "1s" }, { unique: "waiting" }, { unique: "unfinished" }] as const;
    for (const preview of [twin, "preview"].map((name) => kron.task(name, noop))) {
      for (const id of ids) {
        for (const options of merges) {
          await assert.rejects(preview.enqueue(null, { id, ...options }), idTaken);
          await assert.rejects(preview.enqueueMany([{ payload: null, id, ...options }]), idTaken);
        }
        await assert.rejects(preview.enqueue(null, { id }), idTaken);
        await assert.rejects(preview.schedule(id, { after: "1h" }), idTaken);
      }
    }

    for (const id of ids) assert.strictEqual((await charge.jobs.get(id))?.state, id);
    for (const id of ids) await charge.enqueue(null, { id, unique: "waiting" });
  });
}

test("a task's handle can't enqueue over a declared timer, even a cancelled one", async () => {
  const app = new Kron({ logger: false });
  const remind = app.task("remind", noop);
  await remind.schedule("daily", { every: "1d" });
  await remind.schedule("once", { after: "1d", payload: "mine" });
  await using kron = await createTestKron(app);
  await kron.timers.cancel("daily");

  await assert.rejects(remind.enqueue(null, { id: "daily" }), idTaken);
  await assert.rejects(remind.enqueue(null, { id: "once", debounce: "1s" }), idTaken);
});

test("a task's handle can't update a job that another task is still enqueuing", async () => {
  await using kron = await createTestKron({ logger: false });
  const charge = kron.task("charge", () => "receipt");
  const preview = kron.task("preview", () => "image");

  const enqueued = charge.enqueue(42, { id: "order", after: "1s" });
  await assert.rejects(preview.jobs.update("order", { payload: 0 }), { code: "KRON_JOB_NOT_FOUND" });
  await enqueued;
  assert.strictEqual((await charge.jobs.get("order"))?.payload, 42);
});

test.run();
