/** Tasks that run in a thread or process. `modes.integration.test.ts` has the scenario for every deployment mode. */

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../../src/client.ts";
import type { Middleware } from "../../../src/handler/middleware.ts";
import { clusterTokenName, httpFileName } from "../../../src/host/storage/service-files.ts";
import { createTestKron, runTask } from "../../../src/testing.ts";
import { KronProcess } from "../../bin/kron-process.ts";
import { adminToken, ServerRig } from "../../client/server-rig.ts";
import { activeJobs } from "../../support/inspect.ts";
import { deploy } from "../../support/modes.ts";
import { createKron, freshDirectory, noop, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { module } from "./task-handlers.ts";

const test = suite("tasks with a module");
const unusable = { code: "KRON_MODULE_UNUSABLE" };
const working = "export default ({ attempt }) => attempt;";

test.after(removeDirectories);

function writeModule(source: string): string {
  const path = `${freshDirectory()}.mjs`;
  writeFileSync(path, source);
  return path;
}

const createMarkerPath = (): string => `${freshDirectory()}.started`;
const untilStarted = (marker: string) => until(() => existsSync(marker), "the job has started");

for (const isolate of ["thread", "process"] as const) {
  test(`schemas, middleware, snoozing, logs, and progress work with isolate: ${isolate}`, async () => {
    const kron = createKron({ middleware: [async (_, next) => [await next()]] });
    const validate = (value: unknown) => ({ value: new Date(Number(value)) });
    const schema = { "~standard": { version: 1, vendor: "test", validate } } as const;
    const output: unknown[] = [];
    kron.on("log", ({ message }) => output.push(message)).on("job:progress", ({ fraction }) => output.push(fraction));
    kron.queue("media", {});
    kron.task("report", { module, export: "report", isolate, schema, queue: "media" });
    await kron.start();

    assert.deepEqual(await (await kron.tenant("acme").enqueue("report", 7)).result(), [
      { payload: new Date(7), task: "report", queue: "media", tenant: "acme", attempt: 1, isMainThread: false },
    ]);
    assert.deepEqual(output, ["logged", "printed", 0.5]);
    await kron.shutdown();
  });
}

for (const [isolate, crash] of [
  ["thread", "exit"],
  ["process", "kill"],
] as const) {
  test(`in a prefetched backlog, a crash or a timeout only costs its own job an attempt, in a ${isolate}`, async () => {
    const kron = createKron();
    const task = kron.task("work", { module, export: "misbehave", isolate, concurrency: 2 });
    await kron.start();
    const faults = new Map([
      [150, { payload: crash, code: "KRON_RUNNER_LOST" }],
      [250, { payload: "spin", code: "KRON_RUN_TIMEOUT" }],
    ]);

    const jobs = await Promise.all(
      Array.from({ length: 400 }, (_, n) => {
        const payload = faults.get(n)?.payload ?? n;
        return task.enqueue(payload, { retry: { maxAttempts: 1 }, ...(payload === "spin" && { timeout: 200 }) });
      }),
    );
    for (const [n, job] of jobs.entries()) {
      const { result, error } = await job.finished();
      assert.strictEqual(result ?? error?.code, faults.get(n)?.code ?? n);
    }
    await kron.shutdown();
  });

  test(`a reused ${isolate}'s output is handled in its own attempt's async context`, async () => {
    const storage = new AsyncLocalStorage<unknown>();
    const seen: unknown[] = [];
    const middleware: Middleware = (context, next) => {
      Object.assign(context, { log: { info: (text: string) => seen.push([text, storage.getStore()]) } });
      return storage.run(context.payload, next);
    };
    const kron = createKron({ middleware: [middleware] });
    const task = kron.task("work", { module, export: "misbehave", isolate, concurrency: 1 });
    await kron.start();

    const payloads = [1, 2, 3];
    await Promise.all(payloads.map(async (n) => (await task.enqueue(n)).result()));
    assert.deepEqual(
      seen,
      payloads.map((n) => [String(n), n]),
    );
    await kron.shutdown();
  });
}

test("a module gets the payload and the signal as middleware left them", async () => {
  const marker = createMarkerPath();
  const controller = new AbortController();
  const middleware: Middleware = (context, next) => {
    if (context.task === "changed") (context.payload as number[]).push(2);
    else Object.assign(context, { payload: marker, signal: controller.signal });
    return next();
  };
  const kron = createKron({ middleware: [middleware] });
  const changed = kron.task("changed", { module, export: "echo" });
  const replaced = kron.task("replaced", { module, export: "returnEarly" });
  await kron.start();
  assert.deepEqual(await (await changed.enqueue([1])).result(), [1, 2]);

  const job = await replaced.enqueue("ignored");
  await untilStarted(marker);
  controller.abort(new Error("Enough"));
  assert.strictEqual(await job.result(), "partial");
  await kron.shutdown();
});

for (const [isolate, crash] of [
  ["thread", "leak"],
  ["process", "kill"],
] as const) {
  test(`a job that crashes its ${isolate} doesn't affect one that's running beside it`, async () => {
    const kron = createKron();
    const task = kron.task("risky", {
      module,
      export: "crashOrHold",
      isolate,
      maxHeap: crash === "leak" ? "64MB" : undefined,
      concurrency: 2,
      retry: false,
    });
    await kron.start();
    const marker = createMarkerPath();
    const neighbor = await task.enqueue(marker);
    await untilStarted(marker);

    assert.strictEqual((await (await task.enqueue(crash)).finished()).error?.code, "KRON_RUNNER_LOST");
    rmSync(marker);
    assert.strictEqual((await neighbor.finished()).state, "completed");
    await kron.shutdown();
  });
}

test("a hung job leaves its backlog waiting, doesn't block other tasks, and can be cancelled", async () => {
  const kron = createKron({ threads: 1 });
  const spin = kron.task("spin", { module, export: "spin", grace: 10 });
  const echo = kron.task("echo", { module, export: "echo" });
  await kron.start();
  const marker = createMarkerPath();
  const [hung, next] = [await spin.enqueue(marker), await spin.enqueue()];
  await untilStarted(marker);

  assert.strictEqual(await (await echo.enqueue(1)).result(), 1);
  assert.strictEqual((await kron.jobs.get(next.id))?.state, "waiting");

  await kron.jobs.cancel(next.id);
  await kron.jobs.cancel(hung.id, { abort: true });
  assert.strictEqual((await hung.finished()).state, "cancelled");
  await kron.shutdown();
});

for (const mode of ["embedded", "attached"] as const) {
  test(`stopping a task or shutting down terminates a hung job in ${mode} mode`, async () => {
    const { kron, close } = await deploy(mode);
    const marker = createMarkerPath();
    const define = () => kron.task("spin", { module, export: "spin" });
    const task = define();
    await task.enqueue(marker);
    await untilStarted(marker);

    await task.stop({ drain: 0 });
    rmSync(marker);
    define();
    await untilStarted(marker);

    await kron.shutdown({ drain: 0 });
    await close();
  });
}

test("Kron's isolate option keeps a task's module out of the app's process", async () => {
  const kron = createKron({ isolate: "process" });
  const task = kron.task("parent", { module: writeModule("export default () => process.ppid;") });
  await kron.start();
  assert.strictEqual(await (await task.enqueue()).result(), process.pid);
  await kron.shutdown();
});

test("a result that can't be stored is explained", async () => {
  const kron = createKron();
  await kron.start();
  const job = await kron.task("large", { module, export: "unstorable" }).enqueue();
  assert.strictEqual(typeof (await job.finished()).resultOmittedReason, "string");
  await kron.shutdown();
});

test("task() rejects a missing module and conflicting options", () => {
  const kron = createKron();
  const invalid = { code: "KRON_OPTION_INVALID" };
  assert.throws(() => kron.task("a", { module: "no-such-file.js" }), unusable);
  assert.throws(() => kron.task("a", { module } as never, noop), invalid);
  assert.throws(() => kron.task("a", { isolate: "process" } as never, noop), invalid);
  assert.throws(() => kron.task("a", { module, maxHeap: 1 }), invalid);
});

test("start() rejects until a broken module is fixed", async () => {
  const kron = createKron();
  const path = writeModule("export default (");
  const task = kron.task("broken", { module: path });
  await assert.rejects(kron.start(), unusable);

  writeFileSync(path, working);
  await kron.start();
  assert.strictEqual(await (await task.enqueue()).result(), 1);
  await kron.shutdown();
});

test("after the start, jobs wait for a broken module without using attempts", async () => {
  const errors: unknown[] = [];
  const kron = createKron({ logger: { ...quiet, error: (fields) => void errors.push(Object(fields).err.code) } });
  await kron.start();
  const path = writeModule("throw new Error('broken');");
  const task = kron.task("broken", { module: path, maxRunsPerThread: 1, retry: false });
  const job = await task.enqueue();
  assert.deepEqual([errors, (await kron.jobs.get(job.id))?.state], [[unusable.code], "waiting"]);
  writeFileSync(path, working);
  assert.strictEqual(await job.result(), 1);

  rmSync(path);
  const later = await task.enqueue();
  await until(async () => (await kron.jobs.get(later.id))?.state === "scheduled", "the job has snoozed");
  writeFileSync(path, working);
  assert.strictEqual(await later.result(), 1);
  await kron.shutdown();
});

test("the testing helpers run the module", async () => {
  const kron = await createTestKron();
  const task = kron.task("echo", { module, export: "echo" });
  const job = await task.enqueue(1, { after: "1d" });
  await kron.runJobs({ delayed: true });

  assert.strictEqual((await kron.jobs.get(job.id))?.state, "completed");
  assert.strictEqual(await runTask(task, 2), 2);
  await kron.shutdown();
});

test("a worker checks its modules, survives a crash, and terminates a hung job", async () => {
  const {
    kron,
    cliFlags: [, dataDir = ""],
    close,
  } = await deploy("server");
  const read = (name: string): string => readFileSync(join(dataDir, name), "utf8").trim();
  await until(() => existsSync(join(dataDir, httpFileName)), "the server is listening");
  const createWorker = () => new Worker(read(httpFileName), { token: read(clusterTokenName), logger: false });

  const broken = createWorker().task("crash", { module, export: "missing" });
  await assert.rejects(broken.run(), unusable);
  await broken.shutdown();

  const worker = createWorker()
    .task("crash", { module, export: "exitOnce" })
    .task("spin", { module, export: "spin", concurrency: 1 });
  const running = worker.run();
  assert.strictEqual(await (await kron.enqueue("crash", null, { retry: { maxAttempts: 2, base: 1 } })).result(), 2);
  const hung = await kron.enqueue("spin", null, { timeout: "1s", grace: 10, retry: false });
  assert.strictEqual((await hung.finished()).error?.code, "KRON_RUN_TIMEOUT");

  const marker = createMarkerPath();
  await kron.enqueue("spin", marker);
  await untilStarted(marker);
  await worker.shutdown({ drain: 0 });
  await running;
  await close();
});

test("jobs start in order of priority", async () => {
  const kron = createKron({ threads: 1 });
  const task = kron.task<null, number>("token", { module, export: "tokenOf" });
  await kron.start();
  const jobs = await task.enqueueMany([3, 2, 1].map((priority) => ({ payload: null, priority })));

  const tokens = await Promise.all(jobs.map((job) => job.result()));
  assert.deepEqual(
    tokens,
    tokens.toSorted((a, b) => b - a),
  );
  await kron.shutdown();
});

test("each process adds its own threads, and its concurrency caps them across queues", async () => {
  const dataDir = freshDirectory();
  const [kron, replica] = [createKron({ dataDir, threads: 1 }), createKron({ dataDir, threads: 1, concurrency: 1 })];
  for (const each of [kron, replica]) {
    for (const name of ["a", "b"]) each.task(name, { module, export: "crashOrHold" });
    await each.start({ attach: each === replica });
  }

  const inputs = ["a", "a", "b", "b"].map((task) => ({ task, payload: createMarkerPath() }));
  const jobs = await kron.enqueueMany(inputs);
  const started = () => inputs.map(({ payload }) => payload).filter((marker) => existsSync(marker));
  await until(() => started().length >= 3, "every thread is busy");
  assert.strictEqual(await kron.jobs.count({ state: "running" }), 3);

  await until(async () => {
    for (const marker of started()) rmSync(marker);
    return (await kron.jobs.count({ state: "completed" })) === jobs.length;
  }, "the jobs have finished");
  for (const each of [replica, kron]) await each.shutdown();
});

for (const isolate of ["thread", "process"] as const) {
  test(`a job in a ${isolate} that returns early at shutdown runs again`, async () => {
    const dataDir = freshDirectory();
    const [before, after] = [createKron({ dataDir }), createKron({ dataDir })];
    for (const kron of [before, after]) kron.task("mail", { module, export: "returnEarly", isolate, maxAttempts: 1 });
    await before.start();
    const marker = createMarkerPath();
    const { id } = await before.enqueue("mail", marker);
    await untilStarted(marker);
    await before.shutdown({ drain: 0 });

    await after.start();
    assert.strictEqual((await after.jobs.finished(id)).result, "whole");
    await after.shutdown();
  });
}

for (const moment of ["before", "during", "after"] as const) {
  test(`a task that's stopped ${moment} a failover stays stopped, and its job runs again`, async () => {
    const dataDir = freshDirectory();
    const [leader, kron] = [createKron({ dataDir }), createKron({ dataDir })];
    const task = kron.task("mail", { module, export: "returnEarly", maxAttempts: 1 });
    await leader.start();
    // Only a process that has tried to lead takes over.
    await assert.rejects(kron.start(), { code: "KRON_DIR_LOCKED" });
    await kron.start({ attach: true });

    const marker = createMarkerPath();
    const job = await task.enqueue(marker);
    await untilStarted(marker);

    const left = leader.shutdown();
    if (moment !== "before") await left;
    if (moment === "after") await activeJobs(kron);
    await task.stop({ drain: 0 });
    await left;

    await (await kron.task("probe", noop).enqueue()).finished();
    kron.task("mail", () => "new");
    assert.strictEqual(await job.result(), "new");
    await kron.shutdown();
  });
}

test("kron worker start runs a module, and jobs that return early at its shutdown run again", async () => {
  const rig = new ServerRig();
  await rig.start();
  const client = new Client(rig.address, { token: adminToken });
  const tasks = writeModule(`
    import { module, returnEarly } from ${JSON.stringify(module)};
    export default { plain: returnEarly, isolated: { module, export: "returnEarly" } };`);
  const tokenFile = join(rig.directory, "token");
  writeFileSync(tokenFile, adminToken, { mode: 0o600 });
  const whileWorking = async <Result>(wait: () => Promise<Result>): Promise<Result> => {
    const flags = ["--server", rig.address, "--token-file", tokenFile, "--drain", "0s"];
    const worker = new KronProcess(["worker", "start", tasks, ...flags]);
    const result = await wait().finally(() => worker.child.kill("SIGTERM"));
    assert.strictEqual((await worker.exited()).exitCode, 0, worker.stderr);
    return result;
  };

  const inputs = ["plain", "isolated"].map((task) => ({ task, payload: createMarkerPath(), maxAttempts: 1 }));
  const jobs = await client.enqueueMany(inputs);
  await whileWorking(() => Promise.all(inputs.map(({ payload }) => untilStarted(payload))));
  assert.deepEqual(await whileWorking(() => Promise.all(jobs.map((job) => job.result()))), ["whole", "whole"]);

  client.close();
  await rig.dispose();
});

test("a module that waits for a job is pointed to dependsOn, rather than to start()", async () => {
  const kron = createKron();
  const task = kron.task("wait", { module, export: "awaitNext" });
  await kron.start();
  const hint = await (await task.enqueue()).result();
  await kron.shutdown();

  assert.match(String(hint), /dependsOn/);
});

test.run();
