/** Input either takes effect or is rejected. */

import { equal, is } from "uvu/assert";
import { Client } from "../../src/client.ts";
import { type JobOptions, Kron, RetryAfterError, SnoozeError } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { codeOf, createKron, freshDirectory } from "../support/runtimes.ts";
import { storedView } from "../support/stored-view.ts";
import { suite } from "../support/suite.ts";

const test = suite("input");

test("a handler's delay can be fractional, negative, a date, or a Retry-After header", async () => {
  const clock = new VirtualClock("2026-03-02T00:00:00Z");
  const startMs = clock.nowMs();
  const kron = createKron({ dataDir: freshDirectory(), clock });
  const cases = [
    { error: new RetryAfterError("Busy", 5_000.37), delayMs: 5_000 },
    { error: new RetryAfterError("Busy", "120"), delayMs: 120_000 },
    { error: new RetryAfterError("Busy", "1.5"), delayMs: 1_500 },
    { error: new RetryAfterError("Busy", "Mon, 02 Mar 2026 00:03:00 GMT"), delayMs: 180_000 },
    { error: new RetryAfterError("Busy", null), delayMs: 30_000 },
    { error: new RetryAfterError("Busy", -5), delayMs: 0 },
    { error: new RetryAfterError("Busy", "1s"), decision: new Date(startMs + 7_000), delayMs: 7_000 },
    { error: new Error("Busy"), decision: "120", delayMs: 120_000 },
    { error: new SnoozeError(5_000.6), delayMs: 5_001 },
    { error: new SnoozeError("120"), delayMs: 120_000 },
  ];

  const delays: number[] = [];
  await kron.start();
  for (const [index, { error, decision }] of cases.entries()) {
    const task = kron.task(`task-${index}`, { retry: { when: () => decision } }, ({ attempt, snoozeCount }) => {
      if (attempt === 1 && snoozeCount === 0) throw error;
      delays[index] = clock.nowMs() - startMs;
    });
    await task.enqueue();
  }
  await clock.advance("5m");

  equal(
    delays,
    cases.map(({ delayMs }) => delayMs),
  );
  await kron.shutdown();
});

for (const role of ["leader", "attached"] as const) {
  test(`merged calls in the ${role} process only change the options that they set`, async () => {
    const dataDir = freshDirectory();
    const instances = { leader: createKron({ dataDir }), attached: createKron({ dataDir }) };
    const kron = instances[role];
    await instances.leader.start();
    await instances.attached.start({ attach: true });
    const common = { unique: "waiting", after: "1h" } as const;
    const enqueue = (id: string, options: JobOptions) => kron.enqueue("sync", 1, { ...common, ...options, id });
    // A job only stores its due time, so `after` is whatever was left of the delay at the last call.
    const optionsOf = async (id: string) => ({ ...(await storedView(kron, id))?.options, after: undefined });
    const dueTimeOf = async (id: string) => Number((await storedView(kron, id))?.nextRunAtMs);

    const calls: JobOptions[] = [
      { group: "acme", timeout: "1m", retry: { base: "5s" }, priority: 7 },
      { tags: ["a"], expireAfter: "2h", onDead: "bury", history: { age: "1d" } },
      { maxAttempts: 9, timeout: "2m" },
      {},
    ];
    await enqueue("expected", Object.assign({}, ...calls));
    const dueTimes: number[] = [];
    for (const options of calls) dueTimes.push(await dueTimeOf((await enqueue("sequential", options)).id));
    for (const dueMs of dueTimes) is(dueMs, dueTimes[0]);

    await Promise.all(calls.map((options) => enqueue("concurrent", options)));
    for (const options of calls) {
      const job = { ...common, ...options, task: "sync", payload: 1, id: "batch" };
      await kron.enqueueMany([job, job]);
    }
    for (const id of ["sequential", "concurrent", "batch"]) equal(await optionsOf(id), await optionsOf("expected"), id);

    const defaults: JobOptions = { tags: [], expireAfter: "1d", timeout: 0 };
    await enqueue("reset", Object.assign({}, ...calls, defaults));
    await enqueue("batch", defaults);
    equal(await optionsOf("batch"), await optionsOf("reset"));

    await instances.attached.shutdown();
    await instances.leader.shutdown();
  });
}

test("rejects input that would be misread or ignored", async () => {
  const kron = createKron({ dataDir: freshDirectory() });
  const client = new Client("127.0.0.1:1", { deadline: 1 });
  await kron.start();
  await kron.schedule("timer", { task: "sync", every: "1h" });

  const calls = [
    () => new Kron({ dataDir: ":memory:" }),
    () => new Kron({ dataDir: "postgres://host/app" }),
    () => new Kron({ dataDir: "~/kron" }),
    () => new Kron().start({ dataDir: ":memory:" }),
    () => new Kron({ store: "postgres://127.0.0.1:1/app" }).start({ dataDir: freshDirectory() }),
    () => kron.enqueue("sync", 1, { unique: "waiting" }),
    () => kron.enqueueMany([{ task: "sync", unique: "ever" }]),
    () => kron.enqueue("sync", 1, { isValidated: true } as never),
    () => kron.enqueueMany([{ task: "sync", isValidated: true } as never]),
    () => kron.jobs.resumeMany({ task: "sync" }, { catchUp: true } as never),
    () => kron.schedule("seconds", { task: "sync", every: "1h", starts: 1_900_000_000 }),
    () => kron.timers.update("timer", { declare: true } as never),
    () => kron.timers.update("timer", { timout: null } as never),
    () => kron.timers.update("timer", { retry: { bse: null } } as never),
    () => kron.jobs.cancelMany({ task: "sync", state: [] }),
    () => Reflect.apply(kron.timers.pause, kron, ["timer", { for: "1h" }]),
    () => Reflect.apply(kron.enqueueMany, kron, [[{ task: "sync" }], { after: "1h" }]),
    () => Reflect.apply(client.queue, client, ["mail", { concurrency: 1 }]),
    () => client.enqueue("sync", 1, { unique: "waiting" }),
  ];
  for (const call of calls) is(await codeOf(call), "KRON_OPTION_INVALID", String(call));

  client.close();
  await kron.shutdown();
});

test("an empty list in a client's filter matches nothing", async () => {
  const client = new Client("127.0.0.1:1", { deadline: 1 });
  equal((await client.jobs.list({ ids: [] })).items, []);
  is(await client.jobs.count({ ids: [] }), 0);
});

test("a handler's logger accepts the fields first", async () => {
  const kron = createKron({ dataDir: freshDirectory() });
  const lines: unknown[] = [];
  kron.on("log", ({ message, fields }) => lines.push([message, fields]));
  const task = kron.task("log", ({ log }) => Reflect.apply(log.info, log, [{ page: 7 }, "Indexed"]));

  await kron.start();
  await (await task.enqueue()).finished();
  await kron.shutdown();
  equal(lines, [["Indexed", { page: 7 }]]);
});

test("an unset variable can't widen a bulk change, or read other customers' jobs", async () => {
  const kron = createKron({ dataDir: freshDirectory() });
  const task = kron.task("mail", () => undefined);
  await kron.start();
  await task.enqueue(null, { after: "1d" });

  for (const handle of [kron.jobs, kron.timers, task.jobs]) {
    for (const unset of [{ ids: undefined }, { group: undefined }, { until: undefined }]) {
      is(await codeOf(() => handle.cancelMany({ task: "mail", ...unset })), "KRON_OPTION_INVALID");
    }
  }

  for (const read of [kron.jobs.list, kron.jobs.count, task.jobs.list, kron.timers.list]) {
    for (const unset of [{ group: undefined }, { tenant: undefined }])
      is(await codeOf(() => read(unset as object)), "KRON_OPTION_INVALID");
  }
  is(await codeOf(() => new Client("127.0.0.1:1", { tenant: undefined })), "KRON_OPTION_INVALID");
  is(await codeOf(() => kron.tenant(undefined as never)), "KRON_ID_INVALID");

  is(await kron.jobs.count({ state: undefined }), 1);
  is((await kron.jobs.cancelMany({ all: true, group: undefined })).changedCount, 1);
  await kron.shutdown();
});

test.run();
