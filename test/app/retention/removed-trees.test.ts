import assert from "node:assert/strict";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import { Kron, type RunContext } from "../../../src/index.ts";
import { withEviction } from "../../lifecycle/check.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("removing a tree");

const email = "ada@example.org";

/** An order invokes a receipt, which invokes a mail. The mail has a group of its own, so no filter finds it by the order's. */
async function startShop(send: (context: RunContext) => unknown = () => "sent") {
  const kron = new Kron({ dataDir: freshDirectory(), logger: quiet, snapshot: "file" });
  kron.task("mail", { retry: false }, send);
  kron.task("receipt", ({ payload, invoke }) => invoke("mail", "mail", payload, { group: "smtp" }));
  kron.task("order", ({ payload, invoke }) => invoke("receipt", "receipt", payload));
  await kron.start();
  return kron;
}

async function findTasks(kron: Kron, text = email) {
  const { items: jobs } = await kron.jobs.list({ text });
  const { items: runs } = await internalsOf(kron).execute("search", { query: text }, null);
  return [...new Set([...jobs, ...runs].map(({ task }) => task))].sort();
}

const hasMail = (kron: Kron, state: "running" | "waiting") => async () =>
  (await kron.jobs.count({ task: "mail", state })) === 1;

const removals = {
  "by ID": (kron: Kron) => kron.jobs.remove("order"),
  "by group": (kron: Kron) => kron.jobs.removeMany({ group: 4711 }),
};

for (const [how, remove] of Object.entries(removals)) {
  for (const evicts of [false, true]) {
    test(`removing a job ${how} removes its ${evicts ? "evicted " : ""}descendants, and no one else's`, () =>
      withEviction(evicts, async () => {
        await using kron = await startShop();
        await (await kron.enqueue("order", email, { id: "order", group: 4711 })).result();
        await (await kron.tenant("acme").enqueue("order", "tenant", { id: "order", after: "1h" })).cancel();
        await (await kron.enqueue("order", "bob@example.org", { id: "order:2" })).result();

        await remove(kron);
        assert.deepEqual(await findTasks(kron), []);
        assert.deepEqual(await findTasks(kron, "bob@example.org"), ["mail", "order", "receipt"]);
      }));
  }

  test(`removing an evicted loop ${how} removes the children of its earlier rounds`, () =>
    withEviction(true, async () => {
      await using kron = await startShop();
      kron.task(
        "loop",
        ({ cursor, invoke, nextRound }) => cursor ?? invoke("mail", "mail", email, { group: "smtp" }).then(nextRound),
      );
      await (await kron.enqueue("loop", null, { id: "order", group: 4711 })).result();
      assert.deepEqual(await findTasks(kron), ["mail"]);

      await remove(kron);
      assert.deepEqual(await findTasks(kron), []);
    }));

  test(`removing a waiting parent ${how} removes its pending descendants, which never run`, async () => {
    let sentCount = 0;
    await using kron = await startShop(() => ++sentCount);
    await kron.queue("mail").pause();
    await kron.enqueue("order", email, { id: "order", group: 4711 });
    await until(hasMail(kron, "waiting"), "the mail exists");
    await until(async () => (await kron.jobs.count({ state: "running" })) === 0, "its ancestors are waiting");

    await remove(kron);
    await kron.queue("mail").resume();
    assert.deepEqual([await findTasks(kron), await kron.jobs.count({}), sentCount], [[], 0, 0]);
  });
}

test("a job can't be removed until its descendants have stopped", async () => {
  await using kron = await startShop(
    ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", reject)),
  );
  await kron.enqueue("order", email, { id: "order", group: 4711 });
  await until(hasMail(kron, "running"), "the mail is running");
  await until(async () => (await kron.jobs.count({ state: "running" })) === 1, "its ancestors are waiting");

  await assert.rejects(kron.jobs.remove("order"), { code: "KRON_JOB_STATE" });
  for (const dryRun of [true, false]) {
    const { changedCount, items } = await kron.jobs.removeMany({ task: "order" }, { dryRun });
    assert.deepEqual([changedCount, items[0]?.code], [0, "KRON_JOB_STATE"]);
  }
  assert.strictEqual((await kron.jobs.get("order"))?.state, "scheduled");

  await kron.jobs.cancel("order", { abort: true });
  await until(async () => (await kron.jobs.count({ state: "cancelled" })) === 3, "the tree has stopped");
  await kron.jobs.remove("order");
  assert.deepEqual(await findTasks(kron), []);
});

test("the children that a restart left behind are removed too", () =>
  withEviction(true, async () => {
    let mailCount = 0;
    await using kron = await startShop(() => assert.ok(++mailCount > 1));
    await (await kron.enqueue("order", email, { id: "order" })).finished();
    await kron.jobs.retry("order", { startOver: true });
    await kron.jobs.finished("order");
    assert.strictEqual(await kron.jobs.count({}), 5);

    await kron.jobs.remove("order");
    assert.deepEqual(await findTasks(kron), []);
  }));

test("removing a timer's job or a one-time timer removes its descendants", async () => {
  await using kron = await startShop();
  await kron.schedule("nightly", { task: "order", every: "1d", payload: email });
  const job = await kron.timers.trigger("nightly");
  await job.result();
  await kron.jobs.remove(job.id);
  assert.deepEqual(await kron.jobs.count({}), 0);

  await kron.schedule("once", { task: "order", after: 0, payload: email });
  await kron.jobs.finished("once");
  await kron.timers.remove("once");
  assert.deepEqual(await kron.jobs.count({}), 0);
});

test("a bulk removal counts a match that went with its parent as changed", async () => {
  await using kron = await startShop();
  await (await kron.enqueue("order", email)).result();
  const { matchedCount, changedCount } = await kron.jobs.removeMany({ text: email });
  assert.deepEqual([matchedCount, changedCount], [3, 3]);
});

for (const evicts of [false, true]) {
  test(`a removal by state skips a parent whose ${evicts ? "evicted " : ""}child is dead or unfinished`, () =>
    withEviction(evicts, async () => {
      await using kron = await startShop(() => assert.fail("No such address"));
      kron.task("notify", ({ invoke }) => invoke("mail", "mail").catch(() => "ignored"));
      await (await kron.enqueue("notify", null, { id: "notify" })).result();
      const removeCompleted = async (dryRun: boolean) => {
        const { items } = await kron.jobs.removeMany({ state: "completed" }, { dryRun });
        return [items.map(({ id, code }) => [id, code]), await kron.jobs.count({})];
      };
      const skipped = [[["notify", "KRON_JOB_STATE"]], 2];
      assert.deepEqual([await removeCompleted(true), await removeCompleted(false)], [skipped, skipped]);

      await kron.queue("mail").pause();
      await kron.jobs.retryMany({ task: "mail" }, { startOver: true });
      assert.deepEqual([await kron.jobs.count({ state: "waiting" }), await removeCompleted(false)], [1, skipped]);

      await kron.jobs.removeMany({ ids: ["notify"] });
      assert.strictEqual(await kron.jobs.count({}), 0);
    }));

  test(`a dry run counts and lists ${evicts ? "evicted " : ""}descendants once each, as the removal does`, () =>
    withEviction(evicts, async () => {
      await using kron = await startShop();
      const enqueueOrders = async (count: number) => {
        const jobs = await kron.enqueueMany(Array.from({ length: count }, () => ({ task: "order" })));
        await Promise.all(jobs.map((job) => job.result()));
      };

      await enqueueOrders(1);
      const { items: all } = await kron.jobs.list({});
      const { items: listed } = await kron.jobs.removeMany({ task: "order" }, { dryRun: true });
      assert.deepEqual(
        listed.map(({ id }) => id),
        all.map(({ id }) => id).sort(),
      );

      // That's more than one batch.
      await enqueueOrders(79);
      for (const dryRun of [true, false]) {
        const { matchedCount, changedCount } = await kron.jobs.removeMany({ state: "completed" }, { dryRun });
        assert.deepEqual([matchedCount, changedCount], [240, 240]);
      }
    }));
}

test("a child inherits the nearest group, unless it has its own or its queue is ordered", async () => {
  await using kron = new Kron({ dataDir: freshDirectory(), logger: quiet, snapshot: "file" });
  kron.task("leaf", () => undefined);
  kron.task("in-turn", { ordered: true }, ({ invoke }) => invoke("leaf", "leaf", "nested"));
  kron.task("order", { ordered: true }, ({ invokeMany }) =>
    invokeMany("parts", [
      { task: "leaf", payload: "plain" },
      { task: "leaf", payload: "own", group: "smtp" },
      { task: "in-turn", payload: "ordered" },
    ]),
  );
  await kron.start();
  await (await kron.enqueue("order", "root", { group: 4711 })).result();

  const { items } = await kron.jobs.list({});
  const groups = Object.fromEntries(items.map(({ payload, group }) => [payload, group]));
  assert.deepEqual(groups, { root: "4711", plain: "4711", own: "smtp", ordered: undefined, nested: "4711" });
});

test("a child whose task derives a group is refused without one, rather than given its parent's", async () => {
  const options = { dataDir: freshDirectory(), logger: quiet, snapshot: "file" } as const;
  const mailer = new Kron(options);
  mailer.task("mail", { group: (address: string) => address }, () => undefined);
  await mailer.start();
  await (await mailer.enqueue("mail", email)).result();
  await mailer.shutdown();

  await using kron = new Kron(options);
  kron.task("order", { retry: false }, ({ invoke }) => invoke("mail", "mail", email));
  await kron.start();
  const order = await kron.enqueue("order", null, { group: 4711 });
  const hasDied = async () => (await order.get())?.state === "dead";
  await until(async () => (await hasDied()) || hasMail(kron, "waiting")(), "the call has been answered");
  assert.strictEqual((await order.get())?.error?.code, "KRON_OPTION_INVALID");
});

test.run();
