import { equal, is, match } from "uvu/assert";
import type { Kron } from "../../../src/index.ts";
import { createKron } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { Releases } from "./releases.ts";

const test = suite("a one-time timer that's no longer declared");
const launch = { at: "2027-01-01T02:00Z", task: "send" } as const;
const declaring = (id: string) => (kron: Kron) => kron.schedule(id, launch);

test("a renamed one only runs under its new name, and one from run time carries on", async () => {
  await using app = new Releases();
  await (await app.deploy(declaring("old"))).schedule("customer", launch);
  const kron = await app.deploy(declaring("new"), "3h");
  equal(app.sent.sort(), ["customer 01-01T02:00", "new 01-01T02:00"]);

  is((await kron.timers.get("old"))?.state, "orphaned");
  match((await kron.jobs.get("old"))?.delayedBy ?? "", "declares");
  const { status, issues } = await kron.health();
  equal([status, ...issues.map(({ kind, timerId }) => `${kind} ${timerId}`)], ["warning", "undeclared old"]);
  await app.verify();
});

test("a rollback runs it once, and then it needn't be declared", async () => {
  await using app = new Releases();
  const backfill = (kron: Kron) => kron.schedule("backfill", { task: "send", after: "1h" });
  await app.deploy(backfill);
  await app.deploy(undefined, "2h");
  equal(app.sent, []);

  await app.deploy(backfill);
  await app.deploy(backfill, "2h");
  equal(app.sent, ["backfill 01-01T01:00"]);
  equal((await (await app.deploy(undefined, "10m")).health()).issues, []);
});

for (const [name, release] of Object.entries<(kron: Kron) => Promise<unknown>>({
  "scheduling it after start()": declaring("old"),
  "scheduling it for a new time": (kron) => kron.schedule("old", { task: "send", after: "1m" }),
  triggering: (kron) => kron.timers.trigger("old"),
  promoting: (kron) => kron.jobs.promote("old"),
})) {
  test(`${name} runs it, although it's overdue`, async () => {
    await using app = new Releases();
    await app.deploy(declaring("old"));
    const kron = await app.deploy(undefined, "3h");
    is((await kron.jobs.get("old"))?.state, "waiting");

    await release(kron);
    await app.clock.advance("2m");
    is((await kron.jobs.get("old"))?.state, "completed");
  });
}

test("a job that has started carries on, and can be retried", async () => {
  await using app = new Releases();
  let calls = 0;
  const define = (kron: Kron) =>
    kron.task("flaky", { retry: { maxAttempts: 2, base: "1h" } }, () => {
      calls += 1;
      if (calls < 3) throw new Error("down");
    });

  await app.deploy((kron) => define(kron).schedule("old", { after: "1s" }));
  const kron = await app.deploy(async (kron) => void define(kron), "3h");
  is((await kron.jobs.get("old"))?.state, "dead");

  await kron.jobs.retry("old");
  await app.clock.advance("1m");
  is((await kron.jobs.get("old"))?.state, "completed");
});

test("an operator's move survives a restart, and doesn't keep a deleted one running", async () => {
  await using app = new Releases();
  await (await app.deploy(declaring("old"))).timers.update("old", { at: "2027-01-01T04:00Z" });
  await (await app.deploy(declaring("old"), "3h")).timers.update("old", { at: "2027-01-01T05:00Z" });
  await app.deploy(undefined, "3h");
  equal(app.sent, []);
});

test("a command stops too", async () => {
  await using app = new Releases();
  await app.deploy((kron) => kron.schedule("old", { at: launch.at, command: [process.execPath, "-v"] }));
  is((await (await app.deploy(undefined, "3h")).timers.get("old"))?.state, "orphaned");
});

test.slow("a producer's carries on, and an attached worker's outlasts a change of leader", async () => {
  await using app = new Releases();
  await app.deploy();
  await using producer = createKron({ dataDir: app.dataDir, role: "producer", clock: app.clock });
  await producer.schedule("produced", { ...launch, declare: true });
  await producer.start();
  await producer.shutdown();

  await using worker = createKron({ dataDir: app.dataDir });
  await worker.schedule("attached", { task: "send", after: "1h" });
  await worker.start({ attach: true });

  await app.deploy(undefined, "1s");
  await worker.timers.get("attached");
  await app.clock.advance("3h");
  equal(app.sent.map((each) => each.split(" ")[0]).sort(), ["attached", "produced"]);
});

test.run();
