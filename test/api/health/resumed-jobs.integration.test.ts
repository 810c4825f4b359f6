/** How the health checks judge jobs that wait or resume, and the jobs behind them. */

import * as assert from "uvu/assert";
import type { HealthIssue } from "../../../src/core/health/health.ts";
import { type RunContext, SnoozeError } from "../../../src/index.ts";
import { sleep } from "../../../src/system/waiting.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { freshDirectory, noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { openLab, withLab } from "./lab.ts";
import { assertHas, type Lab } from "./scenarios.ts";

const test = suite("health of resumed jobs");
const testLab = (title: string, play: (lab: Lab) => Promise<void>) => test(title, () => withLab(play));

const minute = 60_000;
const retry = { maxAttempts: 3, backoff: "fixed", base: "30s", jitter: false } as const;
const approve = ({ waitFor }: RunContext) => waitFor("approval", { timeout: "3d" });

testLab("progress doesn't hide failures, until they stop", async ({ kron, clock, expect }) => {
  let isFixed = false;
  kron.task("import", { retry, expect: { within: "5m" } }, async ({ saveCursor, signal }) => {
    for (;;) {
      await saveCursor(clock.nowMs());
      if (!isFixed) throw new Error("The key has expired");
      await sleep(clock, minute, signal);
    }
  });
  await kron.enqueue("import");
  await clock.advance("4m");
  await expect();

  await clock.advance("11m");
  assertHas(await expect("warning late import"), { cause: "retrying", error: "The key has expired" });

  isFixed = true;
  await clock.advance("4m");
  await expect();
});

for (const [name, issues] of [
  ["crashes", ["warning late import"]],
  ["deploys", []],
] as const) {
  test(`a moving cursor hides deploys, but not crashes: ${name}`, async () => {
    const clock = new VirtualClock();
    let dataDir = freshDirectory();

    for (let round = 1; round <= 8; round++) {
      await withLab(
        async ({ kron, expect }) => {
          kron.task("import", { expect: { within: "10m" } }, async ({ saveCursor, signal }) => {
            await saveCursor(clock.nowMs());
            await sleep(clock, 60 * minute, signal).catch(noop);
            throw new Error("Aborted");
          });
          if (round === 1) await kron.enqueue("import");
          await clock.advance("4m");
          if (round === 4) await expect();
          if (round === 8) await expect(...issues);
          if (name === "deploys") return;

          // The copy has none of the shutdown's records.
          const copy = freshDirectory();
          copyDirectory(dataDir, copy);
          dataDir = copy;
        },
        openLab({ dataDir }, clock),
      );
    }
  });
}

testLab("a few failures between waits aren't an issue", async ({ kron, clock, expect }) => {
  kron.task("import", { retry: { ...retry, base: "3m" } }, async ({ step, sleep, attempt, allowChange }) => {
    for (let page = 1; page < attempt; page++) allowChange(`page ${page}`);
    if (attempt > 4) await sleep("rest", "1m");
    await step(`page ${attempt}`, noop);
    throw new Error("Busy");
  });
  await kron.enqueue("import");
  for (const duration of ["10m", "13m"]) {
    await clock.advance(duration);
    await expect();
  }

  await clock.advance("3m");
  await expect("warning late import");
});

testLab("a long snooze is excused if it's the first or follows progress", async ({ kron, clock, expect }) => {
  const snooze = (duration: string) => () => Promise.reject(new SnoozeError(duration));
  const tasks = [
    kron.task("once", snooze("1d")),
    kron.task("paging", ({ saveCursor, snoozeCount }) => saveCursor(snoozeCount).then(snooze("90m"))),
    kron.task("deadline", { expect: { within: "1h" } }, snooze("1d")),
    kron.task("endless", snooze("90m")),
  ];
  for (const task of tasks) await task.enqueue();
  await clock.advance("170m");
  await expect("critical failing deadline", "critical failing endless");
});

testLab("a wait isn't late, and restarts the clock", async ({ kron, clock, expect }) => {
  kron.task("refund", { expect: { within: "10m" } }, async (context) => {
    await approve(context);
    await sleep(clock, 60 * minute, context.signal);
  });
  const { id } = await kron.enqueue("refund");
  await clock.advance("2h");
  await expect();

  await kron.jobs.signal(id, "approval");
  await clock.advance("9m");
  await expect();
  await clock.advance("2m");
  await expect("critical failing refund");
});

testLab("expect.within excuses a backlog and a deploy, but not a missing handler", async ({ kron, clock, expect }) => {
  const options = { expect: { within: "2d" }, concurrency: 1 };
  const task = kron.task("invoice", options, ({ signal }) => sleep(clock, 50 * minute, signal));
  await task.enqueueMany([1, 2, 3].map((payload) => ({ payload })));
  await clock.advance("45m");
  await expect();

  await clock.advance("10m");
  await Promise.all([task.stop({ drain: 0 }), clock.advance("2m")]);
  await expect();

  await clock.advance("40m");
  assertHas(await expect("critical stuck invoice"), { cause: "no-process", limitMs: 30 * minute });
});

for (const [name, options, second] of [
  ["a follow-up", {}, { id: "first", unique: "waiting" }],
  ["an ordered job", { ordered: true }, { id: "second" }],
] as const) {
  const startWaiting = async ({ kron, clock }: Lab) => {
    const task = kron.task("refund", { ...options, expect: { within: "10m" } }, async (context) => {
      await approve(context);
      await sleep(clock, 60 * minute, context.signal);
    });
    await task.enqueue(null, { id: "first" });
    await clock.advance("1m");
    await task.enqueue(null, second);
    await clock.advance("1h");
    return task;
  };

  testLab(`${name} behind a wait is a warning, until the job ahead is late`, async (lab) => {
    const { kron, clock, expect } = lab;
    await startWaiting(lab);
    const issue = await expect("warning late refund");
    assertHas(issue, { cause: "behind-wait", count: 1 });
    assert.match(issue.message, /"first".*"approval"/);

    await kron.jobs.signal("first", "approval");
    await clock.advance("9m");
    await expect("warning late refund");
    await clock.advance("2m");
    await expect("critical failing refund");
  });

  testLab(`a job that can't resume is stuck, even with ${name} behind it`, async (lab) => {
    await (await startWaiting(lab)).stop();
    await lab.kron.jobs.signal("first", "approval");
    await lab.clock.advance("1m");
    await lab.expect("warning late refund");
    await lab.clock.advance("20m");
    assertHas(await lab.expect("critical stuck refund"), { cause: "no-process" });
  });
}

for (const options of [
  { every: "10m" },
  ...(["delay", "skip", "queue"] as const).map((overlap) => ({ cron: "*/10 * * * *", overlap })),
  { cron: "*/10 * * * *", overlap: "allow", concurrency: 1 } as const,
]) {
  testLab(`a timer's waiting job doesn't page, with ${JSON.stringify(options)}`, async ({ kron, clock }) => {
    await kron.schedule("digest", { ...options, expect: { within: "5m" } }, approve);
    await clock.advance("1h");
    for (const issue of (await kron.health()).issues) assertHas(issue, { severity: "warning", cause: "behind-wait" });
  });
}

testLab("an ordered job isn't late while it's behind a paused task", async ({ kron, clock }) => {
  const findWorkIssues = async () => (await kron.health()).issues.filter(({ check }) => check === "progress");
  kron.queue("orders", { ordered: true });
  const charge = kron.task("charge", { queue: "orders" }, noop);
  const ship = kron.task("ship", { queue: "orders" }, noop);
  await kron.queue("orders").pause({ task: "charge" });
  for (const task of [charge, ship, ship]) await task.enqueue(null, { group: "acme" });
  await clock.advance("2h");
  assert.equal(
    (await findWorkIssues()).filter(({ kind }) => kind === "stuck" || kind === "late"),
    [],
  );

  await ship.stop();
  await kron.queue("orders").resume({ task: "charge" });
  await clock.advance("2h");
  assertHas((await findWorkIssues())[0] as HealthIssue, { kind: "stuck", task: "ship" });
});

testLab("a timer is stuck if its job hangs after a wait", async ({ kron, clock, expect }) => {
  let count = 0;
  await kron.schedule("digest", { every: "10m" }, async (context) => {
    if (++count === 1) return;
    await context.sleep("rest", "1m");
    await sleep(clock, 600 * minute, context.signal);
  });
  await clock.advance("1h");
  await expect("critical stuck digest");
});

testLab("a wait doesn't excuse a timer's jobs that may overlap it", async ({ kron, clock, expect }) => {
  const task = kron.task("digest", approve);
  await task.schedule("hourly", { cron: "0 * * * *", overlap: "allow" });
  await clock.advance("61m");
  await task.stop();
  await clock.advance("90m");
  await expect("critical stuck digest");
});

test.run();
