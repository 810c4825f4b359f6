/** The limit on the names of a tenant's tasks and queues. */

import * as assert from "uvu/assert";
import { openApi } from "../../../src/api/engine-api.ts";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import type { WorkerRegistration } from "../../../src/contract/work-api.ts";
import { scopedId } from "../../../src/core/model/ids.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { noLimitFields } from "../../../src/core/policy/queue-limits.ts";
import { TaskQuota } from "../../../src/engine/commands/task-quota.ts";
import type { Kron } from "../../../src/kron.ts";
import { createTestKron } from "../../../src/testing.ts";
import { codeOf, createKron, freshDirectory, noop } from "../../support/runtimes.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("task quota");

const limit = 200;
const full = "KRON_TASKS_FULL";

const namesOf = (count: number, prefix = "a"): string[] => Array.from({ length: count }, (_, at) => `${prefix}-${at}`);
const jobsOf = (tasks: readonly string[], options = {}) => tasks.map((task) => ({ task, id: task, ...options }));

function fill(kron: Kron, count = limit): Promise<unknown> {
  return kron.tenant("acme").enqueueMany(jobsOf(namesOf(count), { after: "1d" }));
}

test("every change that would add a name is rejected, but only for that tenant", async () => {
  const kron = await createTestKron({ logger: false });
  const acme = kron.tenant("acme");
  kron.task("done", noop);
  await acme.schedule("done", { task: "done", after: 0 });
  await kron.clock.advance("1s");
  await fill(kron);

  for (const change of [
    () => acme.enqueue("new"),
    () => acme.enqueue("a-0", null, { onDead: "new" }),
    () => acme.enqueueMany([{ task: "a-0", id: "first" }, { task: "new" }]),
    () => acme.schedule("nightly", { every: "1d", task: "new" }),
    () => internalsOf(kron).execute("job.update", { id: scopedId("acme", "a-0"), options: { task: "new" } }, null),
    () => acme.timers.trigger("done"),
    () => acme.queue("done").pause(),
  ])
    assert.is(await codeOf(change), full, String(change));
  assert.is(await acme.jobs.get("first"), undefined);

  await acme.enqueue("a-0");
  await kron.tenant("other").enqueue("new");
  await kron.enqueueMany(jobsOf(namesOf(limit + 1)));
  await kron.shutdown();
});

test("a client can't get around it by declaring its timers", async () => {
  const { runtime, rig } = new ServiceRig();
  const api = openApi(runtime);
  const declare = (task: string) => {
    const input = { id: scopedId("acme", task), options: { task, every: "1d", declare: true } };
    return rig.settle(codeOf(() => api.call("timer.schedule", input, "acme")));
  };

  for (const task of namesOf(limit)) assert.is(await declare(task), "none");
  assert.is(await declare("new"), full);
});

test("concurrent calls can't exceed it together", async () => {
  const kron = await createTestKron({ logger: false });
  const codes = await Promise.all(namesOf(limit + 5).map((task) => codeOf(() => kron.tenant("acme").enqueue(task))));
  assert.equal(codes, [...Array(limit).fill("none"), ...Array(5).fill(full)]);
  await kron.shutdown();
});

test("a name is free once its jobs have succeeded or been cancelled or dismissed, and its queue isn't paused", async () => {
  const kron = await createTestKron({ logger: false });
  const acme = kron.tenant("acme");
  kron.task("succeeds", noop);
  kron.task("dies", { maxAttempts: 1 }, () => Promise.reject(new Error("Failed")));
  await fill(kron, limit - 3);
  await acme.enqueueMany(jobsOf(["succeeds", "dies"]));
  await acme.enqueue("a-0", null, { id: "guarded", onDead: "cleanup" });
  await acme.queue("a-1").pause();
  await acme.jobs.cancel("a-1");

  const frees = [
    () => kron.clock.advance("1s"),
    () => acme.jobs.dismiss("dies"),
    () => acme.jobs.cancel("guarded"),
    () => acme.queue("a-1").resume(),
  ];
  for (const [at, free] of frees.entries()) {
    const enqueue = () => acme.enqueue(`new-${at}`, null, { after: "1d" });
    if (at > 0) assert.is(await codeOf(enqueue), full, String(free));
    await free();
    await enqueue();
  }
  await kron.shutdown();
});

test.slow("dead jobs keep their name after they're evicted", async () => {
  const kron = await createTestKron({ logger: false });
  const acme = kron.tenant("acme");
  for (const task of ["old", "flood"]) kron.task(task, { maxAttempts: 1 }, () => Promise.reject(new Error("Failed")));
  await fill(kron, limit - 1);
  await acme.enqueue("old", null, { id: "old" });
  await kron.clock.advance("1s");
  for (let batch = 0; batch < 3; batch++) await kron.enqueueMany(Array(5_000).fill({ task: "flood" }));
  await kron.clock.advance("5m");

  assert.is(await codeOf(() => acme.enqueue("new")), full);
  await acme.jobs.remove("old");
  await kron.clock.advance("5m");
  await acme.enqueue("new");
  await kron.shutdown();
});

test("it still applies after a restart", async () => {
  const dataDir = freshDirectory();
  const first = createKron({ dataDir });
  await first.start();
  await fill(first);
  await first.shutdown();

  const second = createKron({ dataDir });
  await second.start();
  assert.is(await codeOf(() => second.tenant("acme").enqueue("new")), full);
  await second.shutdown();
});

test("workers' tasks and queues count, until they're lost", async () => {
  const { runtime, rig } = new ServiceRig();
  const api = openApi(runtime);
  const register = (id: string, tasks: string[], queue?: string) => {
    const queues = queue === undefined ? [] : [[queue, tasks, ...noLimitFields] as const];
    return rig.settle(codeOf(() => api.registerWorker({ id, tenant: "acme", tasks, queues })));
  };

  assert.is(await register("first", namesOf(limit + 1)), full);
  assert.is(await register("first", namesOf(limit)), "none");
  assert.is(await register("second", ["new"]), full);
  assert.is(await register("second", ["a-0"], "new"), full);
  assert.is(await register("second", ["a-0"]), "none");

  await rig.clock.advance("2m");
  assert.is(await register("third", ["new"]), "none");
  api.close();
});

test("queues that a tenant's workers no longer declare don't pile up", async () => {
  const { runtime, rig } = new ServiceRig();
  const api = openApi(runtime);
  for (const id of namesOf(3)) {
    const tasks = namesOf(limit, id);
    const queues = tasks.map((task) => [task, [task], 1, 0, 0, 0, 0] as const);
    await rig.settle(api.registerWorker({ id, tenant: "acme", tasks, queues }));
    await rig.clock.advance("2m");
  }

  assert.is((await rig.settle(api.call("queue.list", {}, null))).length, limit);
  api.close();
});

test.slow("a tenant at its limit leaves room for the owner's alerts and metrics", async () => {
  const kron = await createTestKron({ logger: false, notify: [{ task: "page", match: ["payroll"] }] });
  const alerts: unknown[] = [];
  kron.task("page", ({ payload }) => void alerts.push(payload));
  kron.task("pay", { maxAttempts: 1, severity: "critical" }, () => Promise.reject(new Error("Failed")));
  for (const prefix of namesOf(10)) await codeOf(() => kron.tenant("acme").enqueueMany(jobsOf(namesOf(limit, prefix))));
  await kron.clock.advance("2m");

  await kron.enqueue("pay", null, { after: "1d" });
  await kron.schedule("payroll", { after: "1s", maxAttempts: 1, severity: "critical" }, () => Promise.reject("Failed"));
  await kron.clock.advance("5m");
  assert.is(alerts.length, 1);
  assert.match(await kron.metrics(), 'kron_queue_jobs{queue="pay"');
  await kron.shutdown();
});

test.slow("logs once that there are too many issues to track", async () => {
  const logged: object[] = [];
  const error = (fields: object): void => void ("untrackedCount" in fields && logged.push(fields));
  const kron = await createTestKron({ logger: { debug: noop, info: noop, warn: noop, error } });
  await kron.enqueueMany(jobsOf(namesOf(2_010)));
  await kron.clock.advance("7m");
  assert.equal(logged, [{ untrackedCount: 10 }]);
  await kron.shutdown();
});

function openRegistrar(tenant: string | null = "acme") {
  const { runtime, rig } = new ServiceRig();
  const api = openApi(runtime);
  const register = (id: string, declared: Partial<WorkerRegistration>) =>
    codeOf(() => api.registerWorker({ id, tenant, tasks: [], ...declared }));
  return { api, rig, register };
}

const queueOf = (name: string, tasks: readonly string[]) => [name, tasks, ...noLimitFields] as const;

test("pairs of task and queue count across a tenant's workers", async () => {
  const { api, rig, register } = openRegistrar();
  const join = (id: string, queue = id) => register(id, { queues: [queueOf(queue, namesOf(100))] });

  const codes = await rig.settle(Promise.all(namesOf(5).map((id) => join(id))));
  assert.equal(codes, ["none", "none", "none", "none", full]);
  assert.is(await rig.settle(join("a-4")), full);
  assert.is(await rig.settle(join("replica", "a-0")), "none");
  assert.is(await rig.settle(register("plain", { tasks: namesOf(limit) })), "none");

  await rig.clock.advance("2m");
  assert.is(await rig.settle(join("a-4")), "none");
  api.close();
});

test("the tasks that a worker tags count", async () => {
  const { api, rig, register } = openRegistrar();
  const tag = (id: string, count: number) => register(id, { tags: namesOf(count, id).map((task) => [task, "x"]) });

  assert.is(await rig.settle(tag("first", limit)), "none");
  assert.is(await rig.settle(tag("second", 1)), full);
  api.close();
});

test("no worker can repeat or inflate its declarations, even without a tenant", async () => {
  const { api, rig, register } = openRegistrar(null);
  const cases: Partial<WorkerRegistration>[] = [
    { queues: [queueOf("a", ["mail"]), queueOf("b", ["mail"])] },
    { queues: [queueOf("a", []), queueOf("a", [])] },
    { queues: [queueOf("a", namesOf(1_000)), queueOf("b", ["mail"])] },
    { tags: Array(2).fill(["mail", "x"]) },
    { tags: namesOf(40).map((task) => [task, ...namesOf(20, "x".repeat(90))]) },
  ];

  for (const [at, declared] of cases.entries())
    assert.is(await rig.settle(register("w", declared)), "KRON_OPTION_INVALID", `case ${at}`);
  api.close();
});

test("retired tasks don't pile up in one queue, and those with jobs stay in it", async () => {
  const { api, rig, register } = openRegistrar();
  await rig.settle(api.call("job.enqueue", { tenant: "acme", jobs: [{ task: "z-0" }] }, "acme"));
  for (const tasks of [["z-0"], ...namesOf(4).map((prefix) => namesOf(90, prefix)), []]) {
    assert.is(await rig.settle(register("w", { queues: [queueOf("q", tasks)] })), "none");
    await rig.clock.advance("1s");
  }

  const { tasks } = await rig.settle(api.call("queue.get", { tenant: "acme", queue: "q" }, "acme"));
  assert.is(tasks.length, limit);
  assert.ok(tasks.includes("z-0"));
  api.close();
});

test("every worker's copy of its queues counts", async () => {
  const quota = new TaskQuota(new ServiceRig().rig.engine.state);
  const queues = [queueOf("a-0", namesOf(limit - 1)), queueOf("a-1", [])];
  const register = async (id: string) =>
    quota.reserve([[Kind.WORKER_REGISTERED, scopedId("acme", id), [], 30_000, queues]]);

  for (const id of namesOf(100)) await register(id);
  assert.is(await codeOf(() => register("new")), full);
  await register("a-0");
});

test("listing linked queues reads each of a worker's declarations once", async () => {
  const { api, rig, register } = openRegistrar();
  const tasks = namesOf(20);
  for (const shift of [0, 1]) {
    const queues = tasks.map((task, at) => queueOf(`q-${at + shift}`, [task]));
    await rig.settle(register(`w-${shift}`, { tasks, queues }));
  }

  const { queues } = rig.engine;
  const limitsIn = queues.limitsIn.bind(queues);
  const reads: string[] = [];
  queues.limitsIn = (worker, name) => {
    reads.push(`${worker} ${name}`);
    return limitsIn(worker, name);
  };
  await rig.settle(api.call("queue.list", { tenant: "acme" }, "acme"));
  for (const { worker } of queues.processes())
    for (const task of tasks) queues.concurrencyOf(queues.of(task, "acme"), worker);
  assert.ok(reads.length > 0);
  assert.is(reads.length, new Set(reads).size);

  await rig.settle(api.call("queue.update", { tenant: "acme", queue: "q-1", limits: { concurrency: 3 } }, "acme"));
  const slots = Array.from(queues.processes(), ({ worker }) => queues.concurrencyOf(queues.of("a-9", "acme"), worker));
  assert.equal(slots, [0, 3, 3]);
  api.close();
});

test.run();
