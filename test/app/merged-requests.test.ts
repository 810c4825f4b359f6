import assert from "node:assert/strict";
import { type JobOptions, type RunContext, SnoozeError } from "../../src/index.ts";
import { createTestKron, type TestKron } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("a later request takes nothing from an earlier one");

const waiting = { id: "job", unique: "waiting" } as const;

/** Defines `slow`, which takes a minute and returns its payload, and `collect`, which returns its dependencies' results. */
async function start(): Promise<TestKron> {
  const kron = await createTestKron({ logger: false });
  kron.task("slow", ({ payload }) => new Promise((resolve) => kron.clock.wakeAfter(60_000, () => resolve(payload))));
  kron.task("collect", async ({ dependencies }) => (await dependencies()).map(({ result }) => result));
  return kron;
}

test("waiters are answered by the request that they wait for, however many follow it", async () => {
  await using kron = await start();
  const results: Promise<unknown>[] = [];
  for (let version = 0; version < 3; version++) {
    const job = await kron.enqueue("slow", version, waiting);
    results.push(job.result(), (await kron.enqueue("collect", null, { dependsOn: [job] })).result());
    await kron.clock.advance("45s");
  }

  await kron.clock.advance("1m");
  assert.deepEqual(await Promise.all(results), [0, [0], 1, [1], 2, [2]]);
});

test("a waiter still gets its own run's result if its one-time timer starts to recur", async () => {
  await using kron = await start();
  await kron.schedule("job", { task: "slow", payload: "old", after: 0 });
  await kron.clock.advance("2m");

  const result = (await kron.timers.trigger("job", { payload: "new" })).result();
  await kron.clock.advance("1s");
  await kron.schedule("job", { task: "slow", every: "1d" });
  await kron.clock.advance("2m");
  assert.strictEqual(await result, "new");
});

test.slow("an evicted job has its latest payload, even if a superseded attempt finished last", async () => {
  await using kron = await start();
  const first = await kron.enqueue("collect");
  await kron.enqueue("slow", "superseded", waiting);
  await kron.clock.advance("1s");
  await kron.enqueue("slow", "latest", { ...waiting, dependsOn: [first] });
  await kron.jobs.cancel("job");
  // This fills a history block, so that the job's two rows are in different ones.
  await (await kron.enqueue("collect", Buffer.alloc(1 << 20))).finished();
  await kron.clock.advance("2m");

  const read = async () => ({
    job: await kron.jobs.get("job"),
    listed: (await kron.jobs.list({ task: "slow" })).items,
    matches: await Promise.all(["latest", "superseded"].map((query) => kron.jobs.count({ task: "slow", query }))),
  });
  const inMemory = await read();
  assert.deepEqual([inMemory.job?.payload, inMemory.listed.length, inMemory.matches], ["latest", 1, [1, 0]]);

  // Payloads this large push older jobs out of memory.
  for (let count = 0; count < 4; count++) await (await kron.enqueue("collect", Buffer.alloc(3 << 20))).finished();
  await kron.clock.settle();
  assert.deepEqual(await read(), inMemory);
});

test("two tasks can't both take a completed job's ID at once", async () => {
  await using kron = await start();
  await (await kron.enqueue("collect", null, waiting)).finished();

  const [first, second] = [kron.enqueue("collect", null, waiting), kron.enqueue("slow", null, waiting)];
  await Promise.all([first, assert.rejects(second, { code: "KRON_ID_TAKEN" })]);
});

test("merged requests wait for all of their dependencies", async () => {
  await using kron = await start();
  const step = (id: string, after: string) => [
    { task: "slow", id, payload: id, after },
    { task: "collect", ...waiting, dependsOn: [id] },
  ];
  await kron.enqueueMany(step("big", "10m"));
  await kron.enqueueMany(step("small", "1m"));
  await kron.enqueueMany(step("last", "2m"));
  await kron.enqueue("collect", null, { ...waiting, dependsOn: [] });

  await kron.runJobs({ delayed: true });
  await kron.clock.advance("1m");
  assert.deepEqual((await kron.jobs.get("job"))?.result, ["big", "small", "last"]);
});

test("a released job that hasn't started keeps its dependencies, and a running one doesn't pass them on", async () => {
  await using kron = await start();
  const seen: unknown[] = [];
  kron.task("record", async ({ dependencies }) => {
    seen.push((await dependencies()).map(({ id }) => id));
    await new Promise<void>((resolve) => kron.clock.wakeAfter(60_000, resolve));
  });
  for (const id of ["a", "b", "c", "d"]) await kron.enqueue("collect", null, { id });
  const request = (id: string) => kron.enqueue("record", null, { ...waiting, dependsOn: [id] });

  await kron.queue("record").pause();
  await kron.runJobs();
  for (const id of ["a", "b"]) await request(id);
  await kron.queue("record").resume();
  await kron.runJobs();
  for (const id of ["c", "d"]) await request(id);

  await kron.clock.advance("2m");
  assert.deepEqual(seen, [
    ["a", "b"],
    ["c", "d"],
  ]);
});

test("requests with different conditions can't be merged", async () => {
  await using kron = await start();
  await kron.enqueue("slow", null, { id: "a", after: "1h" });
  const request = (on: "completed" | "finished") => ({ task: "collect", ...waiting, dependsOn: { jobs: ["a"], on } });
  const invalid = { code: "KRON_DEPENDENCY_INVALID" };

  await kron.enqueueMany([request("completed")]);
  await assert.rejects(kron.enqueueMany([request("finished")]), invalid);
});

test("a batch can't repeat an ID with different options, whatever the job's state", async () => {
  await using kron = await start();
  await kron.enqueue("collect", "original", { id: "scheduled", after: "10m" });
  await (await kron.enqueue("collect", "original", { id: "completed" })).finished();

  const variants: JobOptions[] = [
    {},
    { unique: "waiting" },
    { unique: "waiting", priority: 1 },
    { debounce: "1m" },
    { debounce: { wait: "1m", max: "1h" } },
    { throttle: "1m" },
    { after: "1m" },
    { at: kron.clock.nowMs() + 1 },
    { at: kron.clock.nowMs() + 2 },
    { group: "acme" },
    { tags: ["urgent"] },
    { dependsOn: ["completed"] },
  ];
  const pairs = variants.flatMap((a) => variants.filter((b) => b !== a).map((b) => [a, b]));

  for (const id of ["scheduled", "completed", "new"]) {
    for (const pair of pairs) {
      const batch = [{ task: "collect" }, ...pair.map((options) => ({ task: "collect", id, ...options }))];
      await assert.rejects(kron.enqueueMany(batch), { code: "KRON_OPTION_INVALID" }, JSON.stringify(batch));
    }
  }
  assert.deepEqual([await kron.jobs.count(), (await kron.jobs.get("scheduled"))?.payload], [2, "original"]);
});

test("a repeated ID gets its last payload and cost if it merges, and otherwise its first", async () => {
  await using kron = await start();
  const cases: [JobOptions, number][] = [
    [{ after: "1h" }, 2],
    [{ after: "1h", unique: "waiting" }, 3],
    [{ debounce: "1h" }, 3],
  ];

  for (const [index, [options, expected]] of cases.entries()) {
    const id = `job-${index}`;
    const [first, second] = await kron.enqueueMany(
      [2, 3].map((cost) => ({ task: "slow", id, payload: cost, cost, ...options })),
    );
    const job = await kron.jobs.get(id);
    assert.deepEqual(
      [first?.isDuplicate, second?.isDuplicate, job?.payload, job?.cost],
      [false, true, expected, expected],
    );
  }
});

for (const fate of ["promote", "cancel"] as const) {
  test(`a run with a cursor finishes while its follow-up is blocked, if you ${fate} the dependency`, async () => {
    await using kron = await start();
    const pages: string[] = [];
    kron.task("sync", async ({ payload, cursor = 0, saveCursor }: RunContext<string, number>) => {
      pages.push(`${payload} ${cursor}`);
      await saveCursor(cursor + 1);
      if (cursor < 2) throw new SnoozeError("5m");
    });
    await kron.enqueue("collect", null, { id: "gate", after: "1d" });

    await kron.enqueue("sync", "first", waiting);
    await kron.runJobs();
    await kron.enqueue("sync", "second", { ...waiting, dependsOn: ["gate"] });
    await kron.clock.advance("6m");
    const { scheduled, blocked } = await kron.queue("sync").counts();
    assert.deepEqual([(await kron.jobs.get("job"))?.state, scheduled, blocked], ["scheduled", 1, 0]);

    await kron.jobs[fate]("gate");
    await kron.clock.advance("1h");
    const followUp = fate === "promote" ? ["second 0", "second 1", "second 2"] : [];
    assert.deepEqual(pages, ["first 0", "first 1", "first 2", ...followUp]);
    assert.strictEqual((await kron.jobs.get("job"))?.state, fate === "promote" ? "completed" : "dead");
  });
}

test("result() ignores a removed job that had the same ID", async () => {
  await using kron = await createTestKron({ logger: false });
  const sync = kron.task("sync", ({ payload }) => {
    assert.notStrictEqual(payload, "bad");
    return payload;
  });
  const options = { id: "sync:7", unique: "waiting" } as const;
  await (await sync.enqueue("old", options)).result();
  await kron.jobs.remove(options.id);

  const result = (await sync.enqueue("bad", options)).result();
  await kron.clock.advance("1s");
  await sync.enqueue("new", { ...options, after: "1s" });
  await kron.clock.advance("5s");
  assert.strictEqual(await result, "new");
});

test.run();
