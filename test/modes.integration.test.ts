/** The same application code gives the same results in every deployment mode. */

import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { until } from "../scripts/harness/deadline.ts";
import { SnoozeError } from "../src/index.ts";
import { kronAsync } from "./bin/kron-process.ts";
import { Comparison } from "./modes/compare.ts";
import { differences } from "./modes/differences.ts";
import { routesOf } from "./modes/routes.ts";
import { scripts } from "./modes/scripts.ts";
import { createSequences } from "./modes/sequences.ts";
import { collect, module, resumable } from "./runners/module/task-handlers.ts";
import { liveRuns, search } from "./support/inspect.ts";
import { type Deployment, deploy, type Mode, modes, skipReasonOf, variants } from "./support/modes.ts";
import { codeOf, freshDirectory } from "./support/runtimes.ts";
import { roundsOf } from "./support/seeded.ts";
import type { RunContext } from "./support/shipped.ts";
import { suite } from "./support/suite.ts";

const untilAborted = ({ signal }: RunContext): Promise<never> =>
  new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

/**
 * What needs handlers of its own, real time, or the CLI. Anything else belongs in `modes/scripts.ts`, which also runs
 * by every route. Each scenario uses its own task names and IDs, because they share a deployment.
 */
const scenarios: Readonly<Record<string, (deployment: Deployment, mode: Mode) => Promise<void>>> = {
  async "a job runs once per ID, and can be found by its tags"({ kron }) {
    kron.task("echo", ({ payload }) => payload);
    const job = await kron.enqueue("echo", { bed: 7 }, { id: "echo-1", tags: ["bed:north"] });
    assert.deepEqual(await job.result(), { bed: 7 });
    assert.strictEqual((await kron.enqueue("echo", 1, { id: "echo-1" })).isDuplicate, true);
    assert.deepEqual(
      (await search(kron, "tag:bed:north")).items.map(({ timerId }) => timerId),
      ["echo-1"],
    );
  },

  async "a timer's occurrences are jobs, which can be counted, listed, and retried"({ kron, cliFlags }) {
    const deadIds: string[] = [];
    kron.on("job:dead", ({ jobId }) => deadIds.push(jobId));
    const report = kron.task("report", { retry: false }, ({ isManual }) => assert.ok(isManual));
    await report.schedule("nightly", { every: 10, times: 3 });
    await until(async () => (await report.queue.counts()).dead === 3 && deadIds.length === 3, "all three are dead");

    const { items } = await report.jobs.list({ state: "dead", order: "oldest" });
    assert.deepEqual(
      items.map(({ id, timerId }) => [id, timerId]),
      deadIds.map((id) => [id, "nightly"]),
    );
    await kron.jobs.dismiss(deadIds[0] as string);
    assert.strictEqual((await kronAsync(["job", "retry", "--timer", "nightly", ...cliFlags])).exitCode, 0);

    const results = await Promise.all(deadIds.map((id) => kron.jobs.finished(id)));
    assert.deepEqual(
      results.map(({ state }) => state),
      ["dead", "completed", "completed"],
    );
    assert.strictEqual((await report.queue.counts()).dead, 0);
  },

  async "a later request keeps an earlier one's dependencies, waiters, and cursor"({ kron }) {
    const seen: unknown[] = [];
    const request = (payload: string, dependsOn: string[] = []) =>
      kron.enqueue("resync", payload, { id: "resync", unique: "waiting", dependsOn });
    kron.task("resync", { retry: { base: 1 } }, async ({ payload, cursor, saveCursor, dependencies }) => {
      seen.push([payload, cursor, (await dependencies()).map(({ id }) => id)]);
      if (payload === "last" || cursor !== undefined) return payload;
      await request("last");
      await saveCursor(1);
      throw new Error("Failed");
    });
    for (const id of ["shard-1", "shard-2"]) {
      await kron.enqueue("shard", null, { id });
      await request("first", [id]);
    }
    const dependent = await kron.enqueue("after-resync", null, { dependsOn: ["resync"] });

    kron.task("after-resync", async ({ dependencies }) => (await dependencies())[0]?.result);
    kron.task("shard", () => undefined);
    assert.strictEqual(await dependent.result(), "first");
    assert.strictEqual((await kron.jobs.finished("resync")).result, "last");
    const parts = ["shard-1", "shard-2"];
    assert.deepEqual(seen, [
      ["first", undefined, parts],
      ["first", 1, parts],
      ["last", undefined, parts],
    ]);
  },

  async "a queue can be counted, limited, and paused before it has a worker"({ kron }) {
    const queue = kron.queue("video");
    assert.strictEqual((await queue.counts()).waiting, 0);
    await queue.update({ globalConcurrency: 1 });
    await queue.pause();

    const job = await kron.task("video", () => "encoded").enqueue();
    const { isPaused, waiting } = await queue.counts();
    assert.deepEqual([isPaused, waiting], [true, 1]);
    await queue.resume();
    assert.strictEqual(await job.result(), "encoded");
  },

  async "bare payloads and durations are rejected, and an undefined element doesn't discard a result"({ kron }) {
    const scan = kron.task("scan", () => ({ count: 2, emails: ["ada@example.org", undefined] }));
    assert.strictEqual(await codeOf(() => scan.enqueueMany([{ id: "u1" }] as never)), "KRON_OPTION_INVALID");
    assert.strictEqual(await codeOf(() => scan.enqueue(null, { after: "120" })), "KRON_DURATION_INVALID");
    assert.strictEqual((await (await scan.enqueue()).result()).count, 2);
  },

  async "a long chain can derive each ID from the last idempotency key"({ kron }) {
    let lastPage = 0;
    kron.task<number>("crawl", async ({ payload: page, idempotencyKey }) => {
      lastPage = page;
      if (page < 60) await kron.enqueue("crawl", page + 1, { id: `${idempotencyKey}:next` });
    });
    await kron.enqueue("crawl", 1);
    await until(() => lastPage === 60, "the chain has ended");
  },

  async "a renamed task can reuse a finished job's ID, and a removed job stays hidden"({ kron }) {
    for (const name of ["contact", "crm.contact"]) kron.task(name, ({ payload }) => `${name} ${payload}`);
    const run = async (task: string, payload: string) =>
      (await kron.enqueue(task, payload, { id: "contact:7", unique: "waiting" })).result();
    await run("contact", "erased-address");
    assert.strictEqual(await run("crm.contact", "erased-address"), "crm.contact erased-address");
    assert.notDeepEqual((await search(kron, "erased-address")).items, []);

    await kron.jobs.remove("contact:7");
    await run("crm.contact", "new-address");
    assert.deepEqual((await search(kron, "erased-address")).items, []);
  },

  async "dependents read their dependencies' results, in a handler or a module"({ kron }) {
    const tenant = kron.tenant("studio");
    const result = { at: new Date(0), file: Buffer.of(1) };
    kron.task("join", collect);
    kron.task("join-isolated", { module, export: "collect" });
    const [, ...joins] = await Promise.all([
      tenant.enqueue("part", null, { id: "part-1" }),
      tenant.enqueue("join", null, { dependsOn: ["part-1"] }),
      tenant.enqueue("join-isolated", null, { dependsOn: ["part-1"] }),
    ]);
    assert.strictEqual(await tenant.jobs.count({ state: "blocked" }), 2);
    assert.strictEqual(
      await codeOf(() => kron.enqueue("join", null, { dependsOn: ["part-1"] })),
      "KRON_DEPENDENCY_INVALID",
    );

    kron.task("part", () => result);
    for (const join of joins) assert.deepEqual(await join.result(), [{ id: "part-1", state: "completed", result }]);
  },

  async "each customer's jobs run in order, and one that's past its deadline lets the next one go"({ kron }) {
    const calls: number[] = [];
    const options = { group: (event: number) => event % 2, ordered: true, retry: { base: 20 } };
    const hook = kron.task<number>("hook", options, ({ payload, attempt }) => {
      if (payload % 2 === 0) calls.push(payload);
      if (payload === 2) throw new SnoozeError("2h");
      assert.ok(payload !== 0 || attempt > 1);
    });

    const jobs = await hook.enqueueMany([0, 1, 2, 3, 4].map((payload) => ({ payload, expireAfter: "1h" })));
    const results = await Promise.all(jobs.map((job) => job.finished()));
    assert.deepEqual([calls, results[2]?.error?.code], [[0, 0, 2, 4], "KRON_JOB_EXPIRED"]);
  },

  async "a job expires while its own process is blocked"({ kron }) {
    const calls: unknown[] = [];
    const code = kron.task<number>("login-code", ({ payload: blockMs }) => {
      calls.push(blockMs);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockMs);
    });
    const jobs = await code.enqueueMany([{ payload: 700 }, { payload: 0, expireAfter: 500 }]);

    const results = await Promise.all(jobs.map((job) => job.finished()));
    assert.deepEqual([calls, results[1]?.state], [[700], "missed"]);
  },

  async "debounced and throttled requests are merged, from code or the CLI"({ kron, cliFlags }) {
    const index = kron.task("reindex", ({ payload }) => payload);
    assert.strictEqual(await (await index.enqueue(1, { id: "throttled", throttle: "1h" })).result(), 1);
    await kronAsync(["enqueue", "reindex", "2", "--id", "throttled", "--throttle", "1h", ...cliFlags]);
    const { state, payload } = (await index.jobs.get("throttled")) ?? {};
    assert.deepEqual([state, payload], ["scheduled", 2]);

    await kronAsync(["enqueue", "reindex", "1", "--id", "debounced", "--debounce", "1h", ...cliFlags]);
    assert.strictEqual(await (await index.enqueue(2, { id: "debounced", debounce: 1 })).result(), 2);
  },

  async "a module enqueues its next step, and its errors keep their status"({ kron }) {
    kron.task("next-step", ({ payload }) => payload);
    assert.strictEqual(
      await (await kron.task("split", { module, export: "enqueueNext" }).enqueue("next-step")).result(),
      false,
    );
    assert.deepEqual((await kron.jobs.finished("next-step")).result, new Date(5));

    const seen: unknown[] = [];
    const when = (error: unknown): boolean => seen.push({ ...(error as object) }) < 0;
    await (await kron.task("save", { module, export: "failWithStatus", retry: { when } }).enqueue()).finished();
    const [{ code, status }] = seen as [Record<string, unknown>];
    assert.deepEqual([code, status], [11_000, 409]);
  },

  async "one retry repairs a chain of dependents"({ kron, cliFlags }) {
    kron.task("link", { retry: false }, ({ jobId, isManual }) => assert.ok(jobId !== "link-1" || isManual));
    const head = await kron.enqueue("link", null, { id: "link-1" });
    await kronAsync(["enqueue", "link", "--id", "link-2", "--depends-on", head.id, ...cliFlags]);
    const tail = await kron.enqueue("link", null, { dependsOn: ["link-2"] });
    assert.strictEqual((await tail.finished()).error?.code, "KRON_DEPENDENCY_FAILED");

    await kron.jobs.retry(head.id);
    assert.strictEqual((await tail.finished()).state, "completed");
  },

  async "a callback timer can be triggered, paused and cancelled"({ kron }) {
    await kron.schedule("yearly", { cron: "0 0 1 1 *" }, () => 7);
    assert.strictEqual((await (await kron.timers.trigger("yearly")).finished()).result, 7);
    await kron.timers.pause("yearly");
    assert.strictEqual((await kron.status("yearly"))?.state, "paused");
    await kron.timers.cancel("yearly");
    assert.strictEqual((await kron.status("yearly"))?.state, "cancelled");
    assert.strictEqual(await codeOf(() => kron.timers.trigger("no-such-timer")), "KRON_TIMER_NOT_FOUND");
  },

  async "a pause takes a Retry-After header, and a job that expires during it triggers onDead"({ kron }) {
    const expired: unknown[] = [];
    kron.task("give-up", ({ payload }) => void expired.push(payload));
    const call = kron.task("call", { onDead: "give-up" }, () => undefined);
    assert.strictEqual((await call.queue.pause({ for: "Sun Nov  6 08:49:37 1994" })).changed, false);

    await call.queue.pause({ for: "120" });
    await call.enqueue(null, { expireAfter: 50 });
    await until(() => expired.length > 0, "onDead has run");
  },

  async "a failing job uses its task's retries, then triggers onDead"({ kron }) {
    const attempts: number[] = [];
    const dead: string[] = [];
    kron.task<{ jobId: string }>("clean-up", ({ payload }) => void dead.push(payload.jobId));
    kron.task("pump", { retry: { maxAttempts: 2, base: 1 }, onDead: "clean-up" }, ({ attempt }) => {
      attempts.push(attempt);
      throw new Error("stuck");
    });
    const { state, error } = await (await kron.enqueue("pump", null, { id: "pump-1" })).finished();
    assert.deepEqual([state, error?.message, attempts], ["dead", "stuck", [1, 2]]);
    await until(() => dead.length > 0, "onDead has run");
    assert.deepEqual(dead, ["pump-1"]);
  },

  async "a job resumes from its cursor after a failure and a deploy"({ kron }) {
    const options = { retry: { maxAttempts: 2, base: 1 } };
    const definitions = [
      () => kron.task("backfill", options, resumable),
      () => kron.task("backfill-module", { ...options, module, export: "resumable" }),
    ];

    for (const define of definitions) {
      const task = define();
      const job = await task.enqueue(null);
      await until(async () => Array.isArray((await kron.jobs.get(job.id))?.cursor), "the retry has saved");
      await task.stop({ drain: "1h" });

      define();
      assert.deepEqual(await job.result(), [{ since: new Date(5), id: 7n }]);
    }
  },

  async "a timeout or a cancellation aborts the handler"({ kron }) {
    kron.task("hang", { retry: false }, untilAborted);
    assert.strictEqual((await (await kron.enqueue("hang", null, { timeout: 20 })).finished()).state, "dead");
    const job = await kron.enqueue("hang");
    await until(async () => (await job.get())?.state === "running", "the job is running");
    await job.cancel({ abort: true });
    assert.strictEqual((await job.finished()).state, "cancelled");
  },

  async "a cancellation is visible to the handler and in its run"({ kron }) {
    const calls: { signal: AbortSignal; fail: (error: unknown) => void }[] = [];
    kron.task("linger", { grace: "1h" }, ({ signal }) => new Promise((_, fail) => calls.push({ signal, fail })));
    const job = await kron.enqueue("linger");
    const { signal, fail } = await until(() => calls[0], "the handler has started");

    await kron.jobs.cancel(job.id, { abort: true });
    await until(() => signal.aborted, "the signal is aborted");
    assert.strictEqual(signal.reason.code, "KRON_CANCELLED");
    assert.strictEqual((await liveRuns(kron)).find(({ timerId }) => timerId === job.id)?.isCancelling, true);

    fail(signal.reason);
    assert.strictEqual((await job.finished()).state, "cancelled");
  },

  async "a handler that outlives its timeout holds up its queue until its job is cancelled"({ kron }) {
    const signals: AbortSignal[] = [];
    kron.task("deaf", { concurrency: 1, retry: false }, async ({ payload, signal }) => {
      signals.push(signal);
      if (payload === "hang") await new Promise(() => undefined);
    });
    const hung = await kron.enqueue("deaf", "hang", { timeout: 20, grace: 0 });
    await until(() => signals[0]?.aborted, "the attempt has timed out");
    const next = await kron.enqueue("deaf");
    assert.deepEqual([(await kron.jobs.get(hung.id))?.state, signals.length], ["running", 1]);

    await kron.jobs.cancel(hung.id);
    assert.deepEqual([(await hung.finished()).state, (await next.finished()).state], ["cancelled", "completed"]);
  },

  async "removing a hung job frees its ID and its slot"({ kron }) {
    const task = kron.task("mute", { concurrency: 1 }, ({ payload }) => payload ?? new Promise(() => undefined));
    await task.enqueue(null, { id: "mute-1", timeout: 20, grace: 0 });
    await until(
      async () => (await task.jobs.removeMany({ state: "running" })).changedCount === 1,
      "the job is removed",
    );

    assert.strictEqual(await task.jobs.count({ state: "cancelled" }), 0);
    assert.strictEqual(await (await task.enqueue("again", { id: "mute-1" })).result(), "again");
  },

  async "a job that crashes its process dies alone"({ kron, cliFlags }, mode) {
    // An app that attaches to a follower's directory gets no jobs.
    if (mode === "cluster follower") return;

    const retry = { maxInterruptions: 1 };
    const jobs = await kron.enqueueMany(["a", "b", "poison"].map((payload) => ({ task: "fragile", payload, retry })));
    for (let count = 0; count <= retry.maxInterruptions; count++)
      await once(fork(new URL("./support/poison-app.js", import.meta.url), [...cliFlags]), "exit");

    const outcomes = await Promise.all(jobs.map(async (job) => (await job.finished()).state));
    assert.deepEqual(outcomes, ["completed", "completed", "dead"]);
  },

  async "a paused task stays paused in its new queue"({ kron }) {
    const before = kron.task("charge", { concurrency: 1 }, () => "old");
    await before.queue.pause({ reason: "prices" });
    const job = await kron.enqueue("charge");
    await before.stop();

    const billing = kron.queue("billing", { concurrency: 1 });
    kron.task("charge", { queue: "billing" }, () => "new");
    await until(async () => (await billing.status()).pause?.reason === "prices", "the pause has moved");
    assert.strictEqual((await billing.counts()).waiting, 1);

    await billing.resume();
    assert.strictEqual(await job.result(), "new");
    assert.ok((await kron.queues()).every(({ name }) => name !== "charge"));
  },

  async "asking for a pause never shortens one"({ kron }) {
    const { queue } = kron.task("throttled", () => undefined);
    const tenant = kron.tenant("throttled");
    for (const pause of [(options: object) => queue.pause(options), (options: object) => tenant.pauseAll(options)]) {
      const changes: boolean[] = [];
      for (const length of ["2h", "1h", "3h", undefined, "4h"])
        changes.push((await pause({ ...(length && { for: length }), reason: length ?? "outage" })).changed);
      assert.deepEqual(changes, [true, false, true, true, false]);
    }

    await queue.resume();
    await tenant.resumeAll();
  },

  async "a task's concurrency limit holds for a batch"({ kron }) {
    let [running, peak] = [0, 0];
    kron.task("few", { concurrency: 2 }, async () => {
      peak = Math.max(peak, ++running);
      await until(() => peak >= 2, "two jobs have run at once");
      running -= 1;
    });
    const jobs = await kron.enqueueMany(Array.from({ length: 6 }, () => ({ task: "few" })));
    await Promise.all(jobs.map((job) => job.finished()));
    assert.strictEqual(peak, 2);
  },

  async "listeners get a run's events, log lines and progress"({ kron }) {
    const seen: unknown[] = [];
    kron.on("log", ({ jobId, message }) => void (jobId === "talk-1" && seen.push(message)));
    kron.on("job:progress", ({ jobId, fraction }) => void (jobId === "talk-1" && seen.push(fraction)));
    kron.on("run", ({ jobId, type }) => void (jobId === "talk-1" && type === "RUN_SUCCEEDED" && seen.push(type)));
    kron.task("talk", ({ log, progress }) => {
      log.info("watering");
      progress(0.5);
    });
    await kron.enqueue("talk", null, { id: "talk-1" });
    await until(() => seen.includes("RUN_SUCCEEDED"), "the run has finished");
    assert.deepEqual(seen, ["watering", 0.5, "RUN_SUCCEEDED"]);
  },

  async "commands and modules run, and their output is kept"({ kron, cliFlags }, mode) {
    const module = `${freshDirectory()}.mjs`;
    writeFileSync(module, "export default ({ payload }) => payload + 1;");
    await kron.schedule("module", { after: 0, module, payload: 4 });
    await kron.schedule("command", { after: 0, command: ["echo", "soil is dry"] });
    assert.strictEqual((await kron.jobs.finished("module")).result, 5);
    assert.strictEqual((await kron.jobs.finished("command")).state, "completed");
    // In a cluster, output stays on the node that ran the command.
    if (mode === "cluster follower") return;
    const { stdout, stderr } = await kronAsync(["timer", "logs", "command", ...cliFlags]);
    assert.match(stdout, /soil is dry/, stderr);
  },

  async "a task's module is terminated on a timeout, and a crash costs one attempt"({ kron }) {
    const spin = kron.task("isolated-spin", { module, export: "spin", timeout: 50, grace: 10, retry: false });
    const crash = kron.task("isolated-crash", { module, export: "exitOnce", retry: { maxAttempts: 2, base: 1 } });

    const { state, error } = await (await spin.enqueue()).finished();
    assert.deepEqual([state, error?.code], ["dead", "KRON_RUN_TIMEOUT"]);
    assert.strictEqual(await (await crash.enqueue()).result(), 2);
  },

  async "tenants have separate IDs"({ kron }) {
    kron.task("whose", ({ tenant }) => tenant);
    const jobs = await Promise.all(
      ["acme", "zenith"].map((name) => kron.tenant(name).enqueue("whose", null, { id: "same" })),
    );
    assert.deepEqual(await Promise.all(jobs.map(async (job) => (await job.finished()).result)), ["acme", "zenith"]);
  },

  async "the CLI reaches the app's handlers, and doctor finds no problems"({ kron, cliFlags }) {
    kron.task("shout", ({ payload }) => String(payload).toUpperCase());
    const enqueued = await kronAsync(["enqueue", "shout", '"mint"', "--wait", "--json", ...cliFlags]);
    assert.match(enqueued.stdout, /"MINT"/, enqueued.stderr);
    const doctor = await kronAsync(["doctor", ...cliFlags]);
    assert.strictEqual(doctor.exitCode, 0, doctor.stdout + doctor.stderr);
  },

  async "a stopped task finishes its running job, takes no more, and can be defined again"({ kron }) {
    let finish: ((result: string) => void) | undefined;
    const old = kron.task(
      "handover",
      { concurrency: 1 },
      () =>
        new Promise((resolve) => {
          finish = resolve;
        }),
    );
    const first = await old.enqueue(null);
    const second = await old.enqueue(null);
    await until(() => finish !== undefined, "the first job is running");

    const stopped = old.stop();
    const third = await old.enqueue(null);
    finish?.("old");
    await stopped;
    assert.strictEqual((await kron.jobs.get(first.id))?.result, "old");

    assert.strictEqual(
      await codeOf(async () => kron.task("handover", { queue: "typo" }, () => 0)),
      "KRON_OPTION_INVALID",
    );
    let startedCount = 0;
    kron.task("handover", async () => {
      startedCount += 1;
      await until(() => startedCount === 2, "the old limit is gone");
      return "new";
    });
    assert.deepEqual([await second.result(), await third.result()], ["new", "new"]);
  },

  async "a task that's defined again while it's stopping keeps running"({ kron }) {
    let finish: ((result: string) => void) | undefined;
    const old = kron.task(
      "baton",
      () =>
        new Promise((resolve) => {
          finish = resolve;
        }),
    );
    const first = await old.enqueue(null);
    await until(() => finish !== undefined, "the first job is running");

    const stopped = old.stop();
    kron.task("baton", () => "new");
    finish?.("old");
    await stopped;

    const second = await old.enqueue(null);
    assert.deepEqual([await first.result(), await second.result()], ["old", "new"]);
  },

  async "no handler starts once a busy task has stopped"({ kron }) {
    const seen: unknown[] = [];
    const task = kron.task("flood", ({ payload }) => void seen.push(payload));
    const jobs = await task.enqueueMany(Array.from({ length: 300 }, (_, payload) => ({ payload })));
    await task.stop();
    const countAtStop = seen.length;

    kron.task("flood", () => "new");
    let newCount = 0;
    for (const job of jobs) if ((await job.result()) !== undefined) newCount += 1;
    assert.deepEqual([seen.length, newCount], [countAtStop, jobs.length - countAtStop]);
  },

  async "a handler that returns early in a drain runs again for free, unless it's at-most-once"({ kron }) {
    const job = await kron.enqueue("mailing", null, { retry: { maxAttempts: 1, maxInterruptions: 1 } });
    const single = await kron.enqueue("mailing", null, { retry: false });

    for (const expectedCount of [2, 1, 1]) {
      let startedCount = 0;
      const task = kron.task("mailing", (context) => {
        startedCount += 1;
        return untilAborted(context).catch(() => "partial");
      });
      await until(() => startedCount === expectedCount, "the jobs are running");
      await task.stop({ drain: 0 });
    }

    kron.task("mailing", () => "whole");
    assert.strictEqual(await job.result(), "whole");
    assert.strictEqual((await single.finished()).state, "dead");
  },

  async "stop() resolves after abandoning a handler that hangs, and its job runs again"({ kron }) {
    let hasStarted = false;
    const task = kron.task("hung", () => {
      hasStarted = true;
      return new Promise(() => undefined);
    });
    const job = await task.enqueue();
    await until(() => hasStarted, "the job is running");

    await task.stop({ drain: 0 });
    kron.task("hung", () => "new");
    assert.strictEqual(await job.result(), "new");
  },

  async "drain() stops every handler without waiting for a stuck parent, and calls keep working"({ kron }) {
    await kron.schedule("binding", { cron: "0 0 1 1 *" }, () => "old");
    kron.task("book", async () => (await kron.enqueue("page", null, { id: "page-1" })).result());
    const book = await kron.enqueue("book", null, { maxAttempts: 1 });
    await until(() => kron.jobs.get("page-1"), "the parent has enqueued its child");

    await kron.drain({ drain: "1h" });
    assert.strictEqual((await kron.jobs.get(book.id))?.state, "waiting");
    const binding = await kron.timers.trigger("binding");

    kron.task("book", () => "new");
    assert.strictEqual(await book.result(), "new");
    await kron.schedule("binding", { cron: "0 0 1 1 *" }, () => "new");
    assert.strictEqual((await binding.finished()).result, "new");
  },
};

/** Leaves a timer's job waiting. It takes ten seconds to become a run, so the comparisons go on in the meantime. */
async function holdOccurrence({ kron }: Deployment): Promise<string> {
  const task = kron.task("held-invoice", ({ jobId }) => jobId);
  await task.queue.pause();
  await task.schedule("held-invoice", { every: "1s", misfire: "all" });
  return (await until(async () => (await task.jobs.list({ state: "waiting" })).items[0], "it's due")).id;
}

async function releaseOccurrence({ kron }: Deployment, id: string): Promise<void> {
  await until(async () => (await kron.jobs.get(id))?.runId, "the job has become a run");
  await kron.timers.update("held-invoice", { every: "60d" });
  await kron.queue("held-invoice").resume();
  assert.strictEqual((await kron.jobs.finished(id)).result, id);
}

const comparison = new Comparison({ ...scripts, ...createSequences(roundsOf(50)) });

for (const mode of [...modes, ...variants]) {
  const test = suite(`in ${mode} mode`);
  let deployment: Deployment;
  let heldId: string;
  const hasScenarios = mode !== "test" && mode !== "separate outbox";
  test.skipRest(skipReasonOf(mode));
  test.before(async () => {
    deployment = await deploy(mode);
    if (hasScenarios) heldId = await holdOccurrence(deployment);
  });

  for (const route of routesOf(mode)) {
    test(`results from ${route.name} match embedded mode`, async () => {
      // A difference that no longer comes up has to leave the list, and the docs.
      assert.deepEqual(await comparison.check(deployment, route), new Set(route.hasOutbox ? differences : []));
    });
  }

  if (hasScenarios) {
    test("a timer's waiting job keeps its ID through a new schedule", () => releaseOccurrence(deployment, heldId));
    for (const [title, scenario] of Object.entries(scenarios)) test(title, () => scenario(deployment, mode));
  }

  test.after(() => deployment.close());
  test.run();
}
