/** Tasks are named handlers. Any process that defines a task can run its jobs. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import type { ItemDefinition } from "../../src/core/model/items/item-definition.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { findItem } from "../../src/engine/commands/find-item.ts";
import { readDirectory } from "../../src/host/storage/read-directory.ts";
import { systemClock } from "../../src/system/system.ts";
import { codeOf, createKron, freshDirectory, noop, removeDirectories } from "../support/runtimes.ts";
import { type Kron, KronError, type RunContext, type RunResult } from "../support/shipped.ts";
import { storedView } from "../support/stored-view.ts";
import { suite } from "../support/suite.ts";

const test = suite("tasks and jobs");

test.after(removeDirectories);

/** Returns the stored definition. Unlike `options`, it includes the settings inherited from the task. */
async function storedDefinition(kron: Pick<Kron, "runtime">, id: string): Promise<ItemDefinition> {
  const { state } = await readDirectory((await kron.runtime()).dataDir ?? "", nodeDisk, systemClock());
  return state.definitionOf(findItem(state, id));
}

test("an explicit ID still deduplicates after its job is evicted, even in a batch with new IDs", async () => {
  const kron = createKron({ dataDir: freshDirectory() });
  kron.task("mail", () => undefined);
  await kron.start();
  await (await kron.enqueue("mail", 1, { id: "ada" })).finished();
  for (let round = 0; round < 14; round++) {
    const jobs = await kron.enqueueMany(Array.from({ length: 1_000 }, () => ({ task: "mail" })));
    await jobs.at(-1)?.finished();
  }
  assert.is((await kron.enqueue("mail", 1, { id: "ada" })).isDuplicate, true);
  const list = await kron.enqueueMany([{ task: "mail" }, { task: "mail", id: "ada" }]);
  assert.equal(
    list.map(({ isDuplicate }) => isDuplicate),
    [false, true],
  );
  assert.equal(await kron.enqueueMany([]), []);
  await kron.shutdown();
});

test("enqueue() delays a job with after or at, on the leader and in an attached app", async () => {
  const dataDir = freshDirectory();
  const [leader, app] = [createKron({ dataDir }), createKron({ dataDir })];
  leader.task("mail", noop);
  await leader.start();
  await app.start({ attach: true });
  const at = new Date("2100-01-01T00:00Z");
  for (const kron of [leader, app]) {
    const earliestMs = Date.now() + 3_600_000;
    const [delayed, fixed, expired] = await kron.enqueueMany([
      { task: "mail", after: "1h" },
      { task: "mail", at },
      { task: "mail", at: "2020-01-01T00:00Z", expireAfter: "1h" },
    ]);
    assert.is((await expired?.finished())?.state, "missed");
    assert.ok(((await kron.jobs.get(delayed?.id ?? ""))?.dueAtMs ?? 0) >= earliestMs);
    assert.is((await kron.enqueue("mail", 1, { id: fixed?.id, after: 0 })).isDuplicate, true);
    assert.is((await kron.jobs.get(fixed?.id ?? ""))?.dueAtMs, at.getTime());
    assert.is(await codeOf(() => kron.enqueue("mail", 1, { after: "1h", at })), "KRON_OPTION_INVALID");
  }
  await app.shutdown();
  await leader.shutdown();
});

test("a killed process's jobs run with the next process's handler", async () => {
  const dataDir = freshDirectory();
  const childPath = fileURLToPath(new URL("./job-leader.js", import.meta.url));
  const child = spawn(process.execPath, [childPath, dataDir], { stdio: ["ignore", "pipe", "inherit"], cwd: "/" });
  const closed = once(child, "close");
  await once(child.stdout, "data");
  child.kill("SIGKILL");
  await closed;

  const kron = createKron({ dataDir });
  const received: string[] = [];
  kron.task<{ to: string }>("remind", ({ payload, timerId }) => void received.push(`${timerId} ${payload.to}`));
  await kron.start();
  await until(() => received.length === 4, "all jobs have run");
  assert.equal((await kron.enqueue("remind", { to: "bob" }, { id: "bob" })).isDuplicate, true);
  await kron.shutdown();
  assert.equal(received.sort(), ["ada ada", "bob bob", "eve eve", "kim kim"]);
});

test("enqueue() generates an ID or deduplicates by the given one, and accepts batches", async () => {
  const kron = createKron();
  assert.is(await codeOf(() => kron.enqueue("mail")), "KRON_NOT_STARTED");
  const received: unknown[] = [];
  await kron.start();
  kron.task("mail", ({ payload }) => void received.push(payload));
  const jobs = [
    { task: "mail", payload: 1 },
    { task: "mail", payload: 2, id: "x" },
    { task: "mail", id: "x" },
  ];
  const [generated, explicit, repeated] = await kron.enqueueMany(jobs);
  assert.match(generated?.id ?? "", /^mail:[\w-]{16}$/);
  assert.equal(
    [generated?.isDuplicate, explicit, repeated?.isDuplicate],
    [false, { id: "x", isDuplicate: false }, true],
  );
  assert.is((await kron.enqueue("mail", 3)).isDuplicate, false);
  await until(() => received.length === 3, "all jobs have run");
  await kron.shutdown();
  assert.equal(received, [1, 2, 3]);
});

test("schedule() reruns a job after start() but not before it, on the leader and in an attached app", async () => {
  const dataDir = freshDirectory();
  const options = { task: "index", after: 0 } as const;
  const leader = createKron({ dataDir });
  const keys = new Set<string>();
  leader.task("index", ({ idempotencyKey }) => void keys.add(idempotencyKey));
  const first = createKron({ dataDir });
  await first.schedule("page", options);
  await first.start();
  await first.shutdown();
  for (const kron of [leader, createKron({ dataDir })]) {
    await kron.schedule("page", options);
    await kron.start({ attach: kron !== leader });
    await kron.jobs.finished("page");
    const before = keys.size;
    assert.is(before, kron === leader ? 1 : 2, "the declaration created no run");
    assert.is((await kron.schedule("page", options)).action, "updated");
    await kron.jobs.finished("page");
    assert.is(keys.size, before + 1);
    assert.is(await codeOf(() => kron.enqueue("other", 1, { id: "page" })), "KRON_ID_TAKEN");
    if (kron !== leader) await kron.shutdown();
  }
  await leader.shutdown();
});

test("any JSON payload round-trips, distinct from undefined, through attached apps and restarts", async () => {
  const dataDir = freshDirectory();
  const payloads = [null, false, 0, "", [], {}, [null]];
  const first = createKron({ dataDir });
  await first.start();
  for (const [i, payload] of payloads.entries()) await first.enqueue("echo", payload, { id: `j${i}` });
  await first.schedule("none", { task: "echo", after: 0 });
  await first.shutdown();
  const kron = createKron({ dataDir });
  await kron.start();
  const attached = createKron({ dataDir });
  const seen = new Map<string, unknown[]>();
  attached.task("echo", ({ timerId, payload }) => {
    seen.set(timerId, [...(seen.get(timerId) ?? []), payload]);
  });
  await attached.start({ attach: true });
  await kron.jobs.finished("none");
  for (const [i, payload] of payloads.entries()) {
    await kron.jobs.finished(`j${i}`);
    assert.equal((await kron.jobs.get(`j${i}`))?.payload, payload);
    await (await attached.timers.trigger("none", { payload })).finished();
  }
  await attached.enqueue("echo", null, { id: "from attached" });
  await kron.jobs.finished("from attached");
  assert.equal(
    payloads.map((_, i) => seen.get(`j${i}`)),
    payloads.map((payload) => [payload]),
  );
  assert.equal([seen.get("none"), seen.get("from attached")], [[undefined, ...payloads], [null]]);
  await kron.schedule("timer", { task: "echo", every: "1h", payload: null });
  assert.is((await kron.schedule("timer", { task: "echo", every: "1h", payload: null })).action, "unchanged");
  assert.is((await kron.schedule("timer", { task: "echo", every: "1h" })).action, "updated");
  await attached.shutdown();
  await kron.shutdown();
});

test("null and undefined results stay distinct through attached apps and restarts", async () => {
  const dataDir = freshDirectory();
  const first = createKron({ dataDir });
  await first.start();
  const attached = createKron({ dataDir });
  await attached.start({ attach: true });
  const ids: string[] = [];
  for (const [index, instance] of [first, attached].entries()) {
    const results: unknown[] = [];
    instance.on("run", ({ type, jobId, result }) => {
      if (type === "RUN_SUCCEEDED" && jobId.startsWith(`${index}`)) results.push(result);
    });
    instance.task(`echo${index}`, ({ payload }) => payload);
    for (const payload of [null, undefined]) {
      const id = `${index} ${payload}`;
      ids.push(id);
      assert.is((await (await instance.enqueue(`echo${index}`, payload, { id })).finished()).result, payload, id);
      assert.is((await instance.jobs.history(id))[0]?.result, payload, id);
      assert.is((await instance.jobs.get(id))?.payload, payload, id);
    }
    await until(() => results.length === 2, "both events");
    assert.equal(results, [null, undefined]);
  }
  await attached.shutdown();
  await first.checkpoint();
  await first.shutdown();
  const next = createKron({ dataDir });
  await next.start();
  const results = await Promise.all(ids.map(async (id) => (await next.jobs.finished(id)).result));
  assert.equal(results, [null, undefined, null, undefined]);
  await next.shutdown();
});

test("finished() returns a run's outcome during the run, afterward, and after a restart", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  kron.task("double", ({ payload }) => Number(payload) * 2);
  kron.task("fail", { retry: false }, () => {
    throw new TypeError("boom");
  });
  await kron.start();
  const job = await kron.enqueue("double", 21, { id: "answer" });
  assert.equal(await job.finished(), { state: "completed", result: 42, error: undefined });
  const { state, error } = await (await kron.enqueue("fail")).finished();
  assert.equal([state, error?.name, error?.message], ["dead", "TypeError", "boom"]);

  const held: (() => void)[] = [];
  await kron.schedule("held", { every: "1h" }, () => new Promise<void>((resolve) => void held.push(resolve)));
  const run = await kron.timers.trigger("held");
  const controller = new AbortController();
  const waits = [run.finished(), codeOf(() => run.finished({ signal: controller.signal }))];
  controller.abort(new KronError("KRON_CANCELLED", "No longer wanted"));
  assert.is(await waits[1], "KRON_CANCELLED");
  await until(() => held.length === 1, "the run has started");
  held[0]?.();
  assert.is(((await waits[0]) as RunResult).state, "completed");
  await kron.schedule("later", { task: "double", after: "1h" });
  const stopped = codeOf(() => kron.jobs.finished("later"));
  assert.is(await codeOf(() => kron.jobs.finished("held", { signal: 5 as never })), "KRON_OPTION_INVALID");
  await kron.shutdown();
  assert.is(await stopped, "KRON_STOPPED");

  const next = createKron({ dataDir });
  await next.start();
  assert.is((await next.jobs.finished("answer")).result, 42);
  assert.is((await next.jobs.finished(run.id)).state, "completed");
  assert.is(await codeOf(() => next.jobs.finished("held@run_00000000zz")), "KRON_JOB_NOT_FOUND");
  const attached = createKron({ dataDir });
  await attached.start({ attach: true });
  assert.is((await attached.jobs.finished("answer")).result, 42);
  assert.is((await attached.jobs.finished(run.id)).state, "completed");
  const cancelled = attached.jobs.finished("later");
  for (const waiting of [next, attached]) {
    const aborter = new AbortController();
    const settled = waiting.jobs.finished("later", { signal: aborter.signal }).catch((error: unknown) => error);
    aborter.abort(new Error("No longer wanted"));
    assert.is(await settled, aborter.signal.reason);
  }
  await next.timers.cancel("later");
  assert.is((await cancelled).state, "cancelled");
  const unclaimed = await next.enqueue("nobody");
  const pending = unclaimed.finished();
  await next.jobs.cancel(unclaimed.id);
  assert.equal([(await pending).state, (await unclaimed.finished()).state], ["cancelled", "cancelled"]);
  await attached.shutdown();
  await next.shutdown();
});

test("drops undefined properties, and finished() explains a result that couldn't be stored", async () => {
  const kron = createKron();
  kron.task<object>("echo", ({ payload }) => ({ ...payload, note: undefined }));
  kron.task("row", () => ({ roles: new Set() }));
  await kron.start();
  const echoed = await kron.enqueue("echo", { to: "ada", cc: undefined });
  assert.equal(await echoed.finished(), {
    state: "completed",
    result: { to: "ada" },
    error: undefined,
  });
  const row = await (await kron.enqueue("row")).finished();
  assert.is(row.result, undefined);
  assert.is(row.resultOmittedReason, "Expected result.roles to be plain data, got a Set");
  await kron.shutdown();
});

test("many concurrent finished() calls don't trigger a Node.js warning", async () => {
  const warnings: Error[] = [];
  const record = (warning: Error): void => void warnings.push(warning);
  process.on("warning", record);
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  await kron.start();
  const attached = createKron({ dataDir });
  await attached.start({ attach: true });
  const job = await kron.enqueue("mail");
  const { signal } = new AbortController();
  const waits = Array.from({ length: 20 }, () => [
    job.finished({ signal }),
    attached.jobs.finished(job.id, { signal }),
  ]);
  kron.task("mail", noop);
  await Promise.all(waits.flat());
  await attached.shutdown();
  await kron.shutdown();
  process.off("warning", record);
  assert.equal(warnings, []);
});

test("a task's options are the defaults for its jobs", async () => {
  const kron = createKron();
  const contexts: RunContext[] = [];
  kron.task("mail", { timeout: "5s", retry: { maxAttempts: 7, base: "1s" } }, (context) => void contexts.push(context));
  await kron.start();
  await kron.schedule("own", { task: "mail", after: "1h", maxAttempts: 2 });
  await kron.schedule("defaults", { task: "mail", after: "1h" });
  await kron.schedule("other", { task: "print", after: "1h" });
  const [own, defaults, other] = await Promise.all(
    ["own", "defaults", "other"].map((id) => storedDefinition(kron, id)),
  );
  assert.equal([own?.timeoutMs, own?.retry.maxAttempts], [5_000, 2]);
  assert.equal([defaults?.timeoutMs, defaults?.retry.maxAttempts], [5_000, 7]);
  assert.equal([other?.timeoutMs, other?.retry.maxAttempts], [0, 3]);
  await kron.enqueue("mail");
  await until(() => contexts.length === 1, "the job has run");
  assert.is(contexts[0]?.maxAttempts, 7);
  await kron.shutdown();
});

test("jobs with similar options don't get each other's settings", async () => {
  const kron = createKron();
  await kron.start();
  const cases = [
    [{ maxAttempts: 5 }, 5, 0],
    [{ maxAttempts: 6 }, 6, 0],
    [{ retry: { maxAttempts: 5 }, timeout: 5_000 }, 5, 5_000],
    [{ retry: { maxAttempts: 5 }, timeout: "5s" }, 5, 5_000],
    [{ maxAttempts: undefined }, 3, 0],
  ] as const;
  for (const [options, maxAttempts, timeoutMs] of [...cases, ...cases]) {
    const { id } = await kron.enqueue("none", 1, options);
    const definition = await storedDefinition(kron, id);
    assert.equal([definition.retry.maxAttempts, definition.timeoutMs], [maxAttempts, timeoutMs]);
  }
  const cyclic: Record<string, unknown> = {};
  cyclic.retry = cyclic;
  for (const options of [
    { maxAttempts: "5" },
    { retry: { maxAttempts: [5] } },
    { retry: { '"maxAttempts": 5': 1 } },
    cyclic,
  ]) {
    assert.is(await codeOf(() => kron.enqueue("none", 1, options as never)), "KRON_OPTION_INVALID");
  }
  await kron.shutdown();
});

test("each attempt uses its task's current options unless the job overrides them", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  await kron.start();
  const seen: Record<string, number> = {};
  const record = ({ timerId, maxAttempts }: RunContext): void => {
    seen[timerId] = maxAttempts;
  };
  await kron.enqueueMany([
    { task: "mail", id: "early", payload: { to: "ada" } },
    { task: "mail", id: "own", retry: { maxAttempts: 3 } },
    { task: "mail", id: "own timeout", timeout: 0 },
  ]);
  await kron.schedule("hourly", { task: "mail", every: "1h" });
  const attached = createKron({ dataDir });
  attached.task("mail", { timeout: "5s", retry: { maxAttempts: 7, base: "1s" } }, record);
  await attached.start({ attach: true });
  await kron.enqueue("mail", undefined, { id: "late" });
  for (const id of ["early", "own", "own timeout", "late"]) await kron.jobs.finished(id);
  assert.equal(seen, { early: 7, own: 3, "own timeout": 7, late: 7 });
  const definitionOf = (id: string) => storedDefinition(kron, id);
  assert.equal([(await definitionOf("early"))?.timeoutMs, (await definitionOf("own timeout"))?.timeoutMs], [5_000, 0]);
  assert.equal((await kron.jobs.get("early"))?.payload, { to: "ada" });
  await (await kron.timers.trigger("hourly")).finished();
  assert.is((await definitionOf("hourly"))?.timeoutMs, 5_000);
  assert.is((await kron.schedule("hourly", { task: "mail", every: "1h" })).action, "unchanged");
  const { options } = (await storedView(kron, "early")) ?? {};
  assert.equal([options?.retry, options?.timeout, options?.grace], [undefined, undefined, undefined]);
  await attached.shutdown();
  await kron.shutdown();
});

test("a job with retry: false doesn't run again after its process is killed", async () => {
  const dataDir = freshDirectory();
  const path = fileURLToPath(new URL("./job-leader.js", import.meta.url));
  const child = spawn(process.execPath, [path, dataDir, "once"], { stdio: ["ignore", "pipe", "inherit"] });
  const closed = once(child, "close");
  await once(child.stdout, "data");
  child.kill("SIGKILL");
  await closed;
  const kron = createKron({ dataDir });
  const repeated: unknown[] = [];
  kron.task("once", { retry: false }, ({ timerId }) => void repeated.push(timerId));
  await kron.start();
  assert.is((await kron.jobs.finished("charge")).state, "dead");
  await kron.shutdown();
  assert.equal(repeated, []);
});

test("rejects invalid tasks and jobs up front", async () => {
  const kron = createKron();
  kron.task("mail", noop);
  for (const [call, message] of [
    [
      () => kron.task("other", undefined as never),
      /Expected the handler for task "other" to be a function, got undefined/,
    ],
    [() => kron.task("other", { timeout: "soon" }, noop), /timeout/],
    [() => kron.task("other", { cron: "* * * * *" } as never, noop), /cron/],
  ] as const) {
    assert.throws(call, (error: KronError) => message.test(error.message) && error.hint !== undefined);
  }
  const invalidCalls = [
    [() => kron.enqueue("mail", 1, { every: "2d" } as never), "KRON_OPTION_INVALID"],
    [() => kron.enqueueMany([{ task: "mail", delay: 5 } as never]), "KRON_OPTION_INVALID"],
    [() => kron.enqueueMany([{} as never]), "KRON_OPTION_INVALID"],
    // biome-ignore lint/suspicious/noSparseArray: the hole is the invalid input under test
    [() => kron.enqueueMany([, { task: "mail" }] as never), "KRON_OPTION_INVALID"],
    [() => kron.enqueueMany(Array.from({ length: 10_001 }, () => ({ task: "mail" }))), "KRON_OPTION_INVALID"],
    [() => kron.enqueue("mail", noop as never), "KRON_PAYLOAD_INVALID"],
  ] as const;
  for (const [call, code] of invalidCalls) {
    const error = await (call() as Promise<unknown>).catch((reason: unknown) => reason as KronError);
    assert.ok(error instanceof KronError && error.hint !== undefined);
    assert.is(error.code, code);
  }
  await kron.start();
  const payload = "x".repeat(250_000);
  const oversizedBatch = Array.from({ length: 40 }, () => ({ task: "mail", payload }));
  assert.is(await codeOf(() => kron.enqueueMany(oversizedBatch)), "KRON_PAYLOAD_INVALID");
  await kron.shutdown();
});

test("a process stays within its concurrency when jobs from several tasks start together", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  await kron.start();
  const attached = createKron({ dataDir, concurrency: 2 });
  const tasks = ["a", "b", "c", "d"];
  let running = 0;
  let peak = 0;
  for (const task of tasks) {
    attached.task(task, async () => {
      running += 1;
      peak = Math.max(peak, running);
      await attached.list();
      running -= 1;
    });
  }
  await attached.start({ attach: true });
  const jobs = await kron.enqueueMany([...tasks, ...tasks].map((task) => ({ task })));
  for (const job of jobs) assert.is((await job.finished()).state, "completed");
  assert.is(peak, 2);
  await attached.shutdown();
  await kron.shutdown();
});

test("an attached app can define tasks, which are removed when it shuts down", async () => {
  const dataDir = freshDirectory();
  const leader = createKron({ dataDir });
  await leader.start();
  const received: string[] = [];
  const attached = createKron({ dataDir });
  attached.task("mail", ({ payload }) => void received.push(`mail ${payload}`));
  await attached.start({ attach: true });
  attached.task("print", ({ payload }) => void received.push(`print ${payload}`));
  assert.is((await attached.enqueue("print", 1)).isDuplicate, false);
  await leader.enqueue("mail", 2);
  await until(() => received.length === 2, "both jobs have run");
  await attached.shutdown();
  await leader.enqueue("mail", 3, { id: "left" });
  assert.is((await storedView(leader, "left"))?.lastOutcome, undefined);
  leader.task("mail", ({ payload }) => void received.push(`here ${payload}`));
  await until(() => received.length === 3, "the leader has run the job");
  await leader.shutdown();
  assert.equal(received.sort(), ["here 3", "mail 2", "print 1"]);
});

test.run();
