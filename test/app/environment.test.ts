import assert from "node:assert/strict";
import { parseKronOptions, readEnvironment } from "../../src/config/kron-options.ts";
import { Kron, type KronOptions } from "../../src/index.ts";
import { createTestKron } from "../../src/testing.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("an app with tasks at module level");

const unreachableStore = "postgres://nobody@127.0.0.1:1/none";

test.afterEach(() => {
  delete process.env.KRON_STORE;
  delete process.env.KRON_ROLE;
  delete process.env.KRON_CONCURRENCY;
  delete process.env.KRON_TZ;
});

async function importApp(options: KronOptions = {}) {
  const kron = new Kron({ logger: false, ...options });
  const sent: unknown[] = [];
  const email = kron.task("email", ({ payload }) => void sent.push(payload ?? "welcome"));
  await kron.schedule("digest", { every: "1d" }, () => email.enqueue("digest"));
  await kron.schedule("welcome", { task: email, every: "20h", declare: true });
  return { kron, email, sent };
}

test("each test gets the app's tasks and timers with fresh data, whatever the environment says", async () => {
  Object.assign(process.env, { KRON_STORE: unreachableStore, KRON_ROLE: "producer" });
  const { kron, email, sent } = await importApp();

  for (const _ of ["first", "second"]) {
    await using testKron = await createTestKron(kron);
    assert.strictEqual((await email.enqueue("hello", { id: "once" })).isDuplicate, false);
    await testKron.clock.advance("1d");
    assert.deepEqual([sent.splice(0), await email.jobs.count()], [["hello", "welcome", "digest"], 3]);
    await assert.rejects(createTestKron(kron), { code: "KRON_ALREADY_STARTED" });
  }

  await using fresh = await createTestKron({ logger: false });
  assert.strictEqual(await (await fresh.task("one", () => 1).enqueue()).result(), 1);
});

test("a producer rejects a timer that it can't store, rather than leave it to the workers", async () => {
  Object.assign(process.env, { KRON_STORE: unreachableStore, KRON_ROLE: "producer" });
  const { kron, email } = await importApp();

  for (const schedule of [
    () => email.schedule("remind:bob", { after: "2d" }),
    () => email.schedule("digest:bob", { every: "1d" }),
    () => kron.tenant("acme").schedule("report", { task: "email", after: "1d" }),
  ])
    await assert.rejects(schedule, { code: "KRON_STORE_FAILED" });
});

test("a test that drains doesn't take the handlers away from the next one", async () => {
  const { kron, email, sent } = await importApp();
  for (const payload of ["first", "second"]) {
    await using testKron = await createTestKron(kron);
    await email.enqueue(payload);
    await testKron.runJobs();
    await kron.drain();
  }
  assert.deepEqual(sent, ["first", "second"]);
});

test("an instance that has run for real can't be used for a test", async () => {
  const { kron } = await importApp({ dataDir: freshDirectory() });
  await kron.start();
  await kron.shutdown();
  await assert.rejects(createTestKron(kron), { code: "KRON_ALREADY_STARTED" });
});

test("explicit options win over the environment", async () => {
  Object.assign(process.env, { KRON_STORE: unreachableStore, KRON_ROLE: "producer" });
  for (const [options, startOptions] of [
    [{ dataDir: freshDirectory() }, {}],
    [{}, { dataDir: freshDirectory() }],
  ]) {
    const { kron, email } = await importApp({ ...options, role: "worker" });
    await kron.start(startOptions);
    assert.strictEqual((await (await email.enqueue("hello")).finished()).state, "completed");
    assert.strictEqual((await kron.timers.list()).items.length, 2);
    await kron.shutdown();
  }
});

test("a variable that's invalid, or set too late, is an error", async () => {
  const { kron } = await importApp();
  process.env.KRON_STORE = unreachableStore;
  await assert.rejects(kron.start(), { code: "KRON_OPTION_INVALID", details: { option: "KRON_STORE" } });

  process.env.KRON_ROLE = "web";
  assert.throws(() => new Kron(), { code: "KRON_OPTION_INVALID", details: { option: "KRON_ROLE" } });
});

test("KRON_CONCURRENCY stands in for the concurrency option", () => {
  const limitWith = (options: KronOptions) =>
    parseKronOptions(options, undefined, readEnvironment(options)).concurrency;
  process.env.KRON_CONCURRENCY = "3";
  assert.deepEqual([limitWith({}), limitWith({ concurrency: 5 })], [3, 5]);

  process.env.KRON_CONCURRENCY = "many";
  assert.throws(() => new Kron(), { code: "KRON_OPTION_INVALID", message: /KRON_CONCURRENCY/ });
});

test("start() rejects a KRON_TZ that was set too late to apply, unless the option overrides it", async () => {
  await using late = new Kron({ dataDir: freshDirectory(), logger: false });
  await using explicit = new Kron({ dataDir: freshDirectory(), logger: false, timezone: "UTC" });
  process.env.KRON_TZ = "America/New_York";

  await assert.rejects(late.start(), { code: "KRON_OPTION_INVALID", details: { option: "KRON_TZ" } });
  await explicit.start();
});

test.run();
