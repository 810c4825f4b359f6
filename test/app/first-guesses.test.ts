import assert from "node:assert/strict";
import { quiet } from "../../scripts/harness/quiet.ts";
import { SnoozeError } from "../../src/index.ts";
import { createTestKron } from "../../src/testing.ts";
import { search } from "../support/inspect.ts";
import { suite } from "../support/suite.ts";

const test = suite("nothing is reinterpreted, hidden, or refused");

const start = () => createTestKron({ logger: false });

test("rows of bare payloads, and durations without a unit, are rejected", async () => {
  await using kron = await start();
  const sync = kron.task("sync", () => undefined);
  await assert.rejects(sync.enqueueMany([{ id: "u1" }] as never), { code: "KRON_OPTION_INVALID" });
  await assert.rejects(kron.pauseAll({ for: "120" }), { code: "KRON_DURATION_INVALID" });
  assert.doesNotThrow(() => new SnoozeError("120"), "it takes a Retry-After header");
  assert.strictEqual(await sync.jobs.count(), 0);
});

test("an undefined element becomes null, as in JSON", async () => {
  await using kron = await start();
  const job = await kron.task("scan", () => ({ emails: ["ada", undefined] })).enqueue();
  const { emails }: { emails: (string | null)[] } = await job.result();
  assert.deepEqual(emails, ["ada", null]);
});

test("a chain can derive each ID from the last step's key, however long it is", async () => {
  await using kron = await start();
  const keys = new Set<string>();
  kron.task<number>("crawl", async ({ payload, idempotencyKey }) => {
    keys.add(idempotencyKey);
    if (payload < 60) await kron.enqueue("crawl", payload + 1, { id: `${idempotencyKey}:next` });
  });

  await kron.enqueue("crawl", 1);
  await kron.runJobs();
  assert.deepEqual([keys.size, [...keys].filter(({ length }) => length > 255)], [60, []]);
});

test("another task can run a completed job's ID again, but can't take over a dead one", async () => {
  await using kron = await start();
  const seen: unknown[] = [];
  kron.task("old", { retry: false }, ({ jobId }) => assert.notStrictEqual(jobId, "dead"));
  kron.task("new", ({ jobId }) => void seen.push(jobId));
  for (const id of ["a", "b", "dead"]) await kron.enqueue("old", null, { id });
  await kron.runJobs();

  await assert.rejects(kron.enqueue("new", null, { id: "a" }), { code: "KRON_ID_TAKEN" });
  await assert.rejects(kron.enqueue("new", null, { id: "dead", unique: "waiting" }), { code: "KRON_ID_TAKEN" });
  await kron.enqueue("new", null, { id: "b", unique: "waiting" });
  await kron.runJobs();
  assert.deepEqual(seen, ["b"]);
});

test("runJobs() runs a repeated ID, and a removed job stays hidden however often that ID runs", async () => {
  await using kron = await start();
  let runCount = 0;
  const sync = kron.task("sync", () => void runCount++);
  const request = (payload: unknown) =>
    sync.enqueue(payload, { id: "a", unique: "waiting" }).then(() => kron.runJobs());

  await request("erased");
  await kron.jobs.remove("a");
  for (let run = 0; run < 260; run++) await request(run);
  assert.deepEqual([runCount, (await search(kron, "erased")).items], [261, []]);
});

test("clear() covers the same tenants as jobs.count(), unless you ask for all", async () => {
  await using kron = await start();
  for (const owner of [kron, kron.tenant("acme"), kron.tenant("globex")]) await owner.enqueue("mail");

  assert.deepEqual([await kron.jobs.count({ queue: "mail" }), (await kron.queue("mail").clear()).changedCount], [1, 1]);
  assert.strictEqual((await kron.tenant("acme").queue("mail").clear({ allTenants: true })).changedCount, 1);
  assert.strictEqual((await kron.queue("mail").clear({ allTenants: true })).changedCount, 1);
});

test("a list can start with the oldest job, from any page", async () => {
  await using kron = await start();
  const mail = kron.task("mail", { retry: false }, ({ payload }) => assert.ok(payload));
  await mail.schedule("mail", { every: "1m", payload: true });
  for (let step = 0; step < 6; step++) {
    await mail.enqueueMany([{ payload: step % 2 === 0 }, { payload: true, after: "1d" }]);
    await kron.clock.advance("1m");
  }

  for (const filter of [{}, { state: "completed" }, { state: "dead" }] as const) {
    const ids: string[] = [];
    let cursor: string | undefined;
    do {
      const page = await kron.jobs.list({ ...filter, order: "oldest", limit: 2, cursor });
      ids.push(...page.items.map(({ id }) => id));
      ({ cursor } = page);
    } while (cursor !== undefined);
    assert.deepEqual(
      ids.reverse(),
      (await kron.jobs.list(filter)).items.map(({ id }) => id),
    );
    assert.ok(ids.length >= 3);
  }
});

test("log() is log.info(), and another scheduler's option leads to Kron's", async () => {
  await using kron = await start();
  const lines: unknown[] = [];
  kron.on("log", ({ level, message }) => lines.push([level, message]));
  await (await kron.task("talk", ({ log }) => log("Hello")).enqueue()).finished();
  assert.deepEqual(lines, [["info", "Hello"]]);

  for (const [guess, name] of Object.entries({ delay: "after", runAt: "at", retries: "maxAttempts", jobId: "id" }))
    await assert.rejects(kron.enqueue("talk", null, { [guess]: 1 }), { hint: new RegExp(`\\b${name}\\b`) });
});

test("BullMQ's methods and options lead to their equivalents, and replace none of Kron's", async () => {
  await using kron = await start();
  const mail = kron.task("mail", () => undefined);
  const job = await mail.enqueue();

  const guesses = [
    [() => Reflect.get(kron, "getJob")(job.id), /jobs\.get/],
    [() => Reflect.get(mail, "drain")(), /queue\.clear/],
    [() => Reflect.get(mail.queue, "addBulk")([]), /enqueueMany/],
    [() => Reflect.get(job, "retry")(), /jobs\.retry/],
    [() => Reflect.get(mail.queue, "isPaused"), /counts\(\)/],
    [() => Reflect.get(job, "isFailed"), /\.state/],
    [() => kron.on("failed" as never, (() => undefined) as never), /job:failed/],
    [() => kron.task("sms", { limiter: {} } as never, () => undefined), /rate: "/],
    [() => kron.task("sms", { batch: {} } as never, () => undefined), /batch\(/],
    [() => mail.jobs.list({ state: "delayed" as never }), /"scheduled"/],
  ] as const;
  for (const [guess, hint] of guesses) await assert.rejects(async () => guess(), { code: "KRON_OPTION_INVALID", hint });

  assert.deepEqual(["add" in { ...mail }, (await mail.queue.pause()).changed], [false, true]);
  assert.strictEqual(Object.assign(kron, { isPaused: false }).isPaused, false, "a subclass can use the name");
  await mail.stop();
  await kron.drain();
});

test("a handler that reads job.data fails, rather than succeeding with nothing", async () => {
  await using kron = await start();
  const mail = kron.task("mail", { retry: false }, (job) => Reflect.get(job, "data"));

  const { error } = await (await mail.enqueue({ to: "ada" })).finished();
  assert.strictEqual(error?.code, "KRON_OPTION_INVALID");
  assert.match(error.message, /payload/, "a job's stored error has no hint, so the message must name the fix");
});

test("a task warns once about jobs that were enqueued without its group function", async () => {
  const warnings: object[] = [];
  await using kron = await createTestKron({ logger: { ...quiet, warn: (fields) => void warnings.push(fields) } });
  await kron.enqueue("hook", 7, { id: "grouped", group: "7" });
  for (const id of ["first", "second"]) await kron.enqueue("hook", 7, { id });

  kron.task<number>("hook", { group: (customerId) => customerId }, () => undefined);
  await kron.runJobs();
  assert.deepEqual(warnings, [{ task: "hook", jobId: "first" }]);
});

test("a task's jobs.finished() never returns another task's result", async () => {
  await using kron = await start();
  const mail = kron.task("mail", () => "sent");
  const { id } = await mail.enqueue();

  assert.strictEqual((await mail.jobs.finished(id)).result, "sent");
  await assert.rejects(kron.task("count", () => 1).jobs.finished(id), { code: "KRON_ID_TAKEN" });
});

test.run();
