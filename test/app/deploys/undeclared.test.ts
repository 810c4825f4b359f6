import { equal, is, match, not } from "uvu/assert";
import { dayMs } from "../../../src/core/time/units.ts";
import type { Kron } from "../../../src/index.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { createKron } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { Releases } from "./releases.ts";

const test = suite("a timer that's no longer declared");
const nightly = { cron: "0 2 * * *", task: "send" } as const;
const declaring = (id: string) => (kron: Kron) => kron.schedule(id, nightly);

test("a renamed timer only fires under its new name, and a customer's timer carries on", async () => {
  await using app = new Releases();
  await (await app.deploy(declaring("old"))).schedule("customer", nightly);
  await app.deploy(declaring("new"), "3h");
  equal(app.sent.sort(), ["customer 01-01T02:00", "new 01-01T02:00"]);
});

test.slow("it doesn't catch up after downtime, until its declaration returns", async () => {
  await using app = new Releases();
  await app.deploy(declaring("old"));
  await app.stop("1d");
  await app.deploy(undefined, "2d");
  equal(app.sent, []);

  await app.deploy(declaring("old"), "1d");
  equal(app.sent, ["old 01-03T02:00", "old 01-04T02:00"]);
  await app.verify();
});

for (const [name, options] of Object.entries({ declaring: { ...nightly, declare: true }, scheduling: nightly })) {
  test.slow(`${name} it after start() catches up at once`, async () => {
    await using app = new Releases();
    await app.deploy(declaring("old"));
    await (await app.deploy(undefined, "3h")).schedule("old", options);
    await app.clock.advance("1s");
    equal(app.sent, ["old 01-01T02:00"]);
  });
}

test.slow("every view says why, and none shows a job that's waiting, late, or missed", async () => {
  await using app = new Releases();
  await app.deploy((kron) => kron.schedule("old", { ...nightly, expireAfter: "1h", onDead: "send" }));
  const kron = await app.deploy(undefined, "2d");

  for (const timer of [await kron.timers.get("old"), ...(await kron.timers.list({ state: "orphaned" })).items]) {
    is(timer?.state, "orphaned");
    match(timer?.delayedBy ?? "", "declares");
    equal([timer?.delays, timer?.nextRunAtMs], [[{ kind: "undeclared", isLeftOver: true }], undefined]);
  }
  equal((await kron.timers.list({ state: "orphaned" })).items.length, 1);
  equal((await kron.jobs.list()).items, []);
  is(await kron.jobs.count({ state: "waiting" }), 0);
  is((await kron.queue("send").counts()).waiting, 0);
  not.match(await kron.metrics(), /^kron_timer_next_run_timestamp_seconds\{/m);

  const { status, issues } = await kron.health();
  equal([status, ...issues.map(({ kind }) => kind)], ["warning", "undeclared"]);
  equal(app.sent, []);
});

test.slow("cancelling it after an outage isn't blamed for the misses, and raises no issue", async () => {
  await using app = new Releases();
  await app.deploy(declaring("old"));
  await app.stop("5d");
  const kron = await app.deploy();

  await kron.timers.cancel("old");
  await app.clock.advance("30m");
  const items = await kron.timers.history("old");
  equal(
    items.map(({ outcome, count, reason }) => [outcome, count, reason]),
    [["MISSED", 5, "orphaned"]],
  );
  equal([(await kron.timers.get("old"))?.delays, (await kron.health()).issues], [undefined, []]);
  await app.verify();
});

test("one that was cancelled has nothing to answer for when it's declared again", async () => {
  await using app = new Releases();
  await app.deploy(declaring("old"));
  await app.stop("3d");
  await (await app.deploy()).timers.cancel("old");
  await app.stop("60d");

  equal((await (await app.deploy(declaring("old"), "30m")).health()).issues, []);
});

test("a script that declares no timers sees their next runs, unless it stays for a minute", async () => {
  await using app = new Releases();
  await app.deploy(declaring("old"));
  const script = await app.deploy(undefined, "10s");
  const nextRuns = async () => (await script.timers.list()).items.map(({ nextRunAtMs }) => nextRunAtMs);
  equal(await nextRuns(), [Date.parse("2027-01-01T02:00Z")]);

  await app.clock.advance("1m");
  equal(await nextRuns(), [undefined]);
  equal((await script.timers.list({ state: "orphaned" })).items.length, 1);
});

test.slow("cancelling any timer while the app is still down isn't blamed for the misses either", async () => {
  await using app = new Releases(new Date(Date.now() - 5 * dayMs).toISOString());
  await (await app.deploy(declaring("old"))).schedule("customer", nightly);
  await app.stop();

  for (const id of ["old", "customer"]) {
    const run = (...args: string[]) => kronAsync(["timer", ...args, id, "--json", "--data-dir", app.dataDir]);
    is((await run("cancel")).exitCode, 0);
    const { stdout } = await run("history");
    match(stdout, /"reason": ?"orphaned"/);
    not.match(stdout, /"reason": ?"cancelled"/);
  }
});

test.slow("its unfinished job still finishes, and it can still be triggered", async () => {
  await using app = new Releases();
  const finished: string[] = [];
  const define = (kron: Kron) =>
    kron.task("slow", async ({ sleep, timerId }) => {
      await sleep("wait", "1h");
      finished.push(timerId as string);
    });

  await app.deploy((kron) => define(kron).schedule("old", { cron: nightly.cron }), "150m");
  const kron = await app.deploy(async (kron) => void define(kron), "2d");
  equal(finished, ["old"]);

  await kron.timers.trigger("old");
  await app.clock.advance("2h");
  equal(finished, ["old", "old"]);
});

test.slow("a command stops too", async () => {
  await using app = new Releases();
  await app.deploy((kron) => kron.schedule("old", { cron: nightly.cron, command: [process.execPath, "-v"] }));
  const kron = await app.deploy(undefined, "3h");
  equal(await kron.timers.history("old"), []);
});

test.slow("a producer's timers carry on, even one that it takes over from a worker that's still running", async () => {
  await using app = new Releases();
  await app.deploy(declaring("moved"));

  await using producer = createKron({ dataDir: app.dataDir, role: "producer" });
  for (const id of ["moved", "own"]) await producer.schedule(id, nightly);
  await producer.start();

  await app.deploy();
  await producer.timers.get("moved");
  await app.clock.advance("3h");
  equal(app.sent.sort(), ["moved 01-01T02:00", "own 01-01T02:00"]);

  await producer.shutdown();
  await app.deploy(undefined, "1d");
  is(app.sent.at(-1), "own 01-02T02:00");
});

test.run();
