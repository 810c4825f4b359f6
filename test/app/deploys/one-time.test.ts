import { cpSync } from "node:fs";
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
  equal([status, ...issues.map(({ kind, timerId }) => `${kind} ${timerId}`)], ["critical", "undeclared old"]);
  await app.verify();
});

test("one that came due during a restart runs, once, although the next boot doesn't declare it", async () => {
  await using app = new Releases();
  await app.deploy(declaring("reminder"), "119m");
  await app.stop("2m");
  await app.deploy(undefined, "1h");
  const kron = await app.deploy(undefined, "10m");

  equal([app.sent, (await kron.health()).issues], [["reminder 01-01T02:00"], []]);
  await app.verify();
});

test("one that was waiting its turn at the deploy runs too", async () => {
  await using app = new Releases();
  await (await app.deploy(declaring("reminder"))).queue("send").pause({ for: "4h" });
  await app.clock.advance("3h");
  await app.deploy(undefined, "2h");
  equal(app.sent, ["reminder 01-01T02:00"]);
});

test("a script that opens the data during the restart doesn't drop it", async () => {
  await using app = new Releases();
  await app.deploy(declaring("reminder"), "119m");
  await app.stop();
  {
    await using script = createKron({ dataDir: app.dataDir, clock: app.clock });
    await script.start();
    await app.clock.advance("10s");
  }

  await app.stop("2m");
  await app.deploy();
  equal(app.sent, ["reminder 01-01T02:00"]);
});

for (const isPaused of [false, true]) {
  test(`one that was dropped before its time${isPaused ? ", while paused," : ""} is critical once that has passed in a restart`, async () => {
    await using app = new Releases();
    const first = await app.deploy(declaring("old"));
    if (isPaused) await first.timers.pause("old");
    const second = await app.deploy(undefined, isPaused ? "1s" : "5m");
    if (isPaused) await second.timers.resume("old");
    else is((await second.health()).status, "warning");

    await app.stop("3h");
    const kron = await app.deploy(undefined, "5m");
    const { status, issues } = await kron.health();
    equal([app.sent, status, issues.map(({ kind }) => kind)], [[], "critical", ["undeclared"]]);

    await kron.timers.cancel("old");
    await app.clock.advance("1m");
    equal((await kron.health()).issues, []);
  });
}

test("a rollback undoes the drop", async () => {
  await using app = new Releases();
  await app.deploy(declaring("reminder"));
  await app.deploy();
  await app.deploy(declaring("reminder"));
  await app.stop("3h");
  await app.deploy();
  equal(app.sent, ["reminder 01-01T02:00"]);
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

test("a copy doesn't run the original's overdue command, although the original does", async () => {
  await using app = new Releases();
  await using copy = new Releases("2027-01-01T03:00:00Z");
  await app.deploy((kron) => kron.schedule("once", { at: launch.at, command: [process.execPath, "-v"] }));
  await app.stop("3h");
  cpSync(app.dataDir, copy.dataDir, { recursive: true });

  is((await (await copy.deploy()).timers.get("once"))?.state, "orphaned");
  is((await (await app.deploy()).jobs.finished("once")).state, "completed");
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
