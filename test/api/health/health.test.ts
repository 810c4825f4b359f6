/** `kron.health()` on a virtual clock. `test/core/health` covers the thresholds. */

import * as assert from "uvu/assert";
import type { HealthIssue } from "../../../src/core/health/health.ts";
import { Kron, type KronOptions } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { quiet } from "../../support/quiet.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { assertHas, brokenHandler, jobs, type Lab, scenarios, summarize } from "./scenarios.ts";

const test = suite("health");

function openLab(options: KronOptions = {}, clock = new VirtualClock()): Lab {
  const kron = new Kron({ dataDir: freshDirectory(), logger: quiet, snapshot: "file", clock, ...options });
  const expect = async (...issues: readonly string[]): Promise<HealthIssue> => {
    const health = await kron.health();
    assert.equal(summarize(health), issues);
    assert.is(health.status, issues[0]?.split(" ")[0] ?? "ok");
    return health.issues[0] as HealthIssue;
  };
  return { kron, clock, expect };
}

async function withLab(play: (lab: Lab) => Promise<void>, lab = openLab()): Promise<void> {
  await lab.kron.start();
  try {
    await play(lab);
  } finally {
    await lab.kron.shutdown({ drain: 0 });
  }
}

for (const { name, options, play } of scenarios) {
  test(`raises and clears ${name}`, () =>
    withLab(async (lab) => {
      await lab.expect();
      await play(lab);
      assert.ok((await lab.kron.health()).resolved.length > 0);
      await lab.clock.advance("24h");
      assert.equal((await lab.kron.health()).resolved, []);
    }, openLab(options)));
}

test("a failed timer is an issue until it succeeds, even while its next run causes skips", () =>
  withLab(async ({ kron, clock, expect }) => {
    let count = 0;
    await kron.schedule("import", { every: "10m", overlap: "skip", retry: false, timeout: "1h" }, async () => {
      if (++count === 1) throw new Error("No space\nleft");
      await new Promise<void>((resolve) => clock.wakeAfter(25 * 60_000, resolve));
    });
    await clock.advance("10m");
    assertHas(await expect("critical dead-timer import"), { error: "No space" });
    await clock.advance("25m");
    await expect("critical dead-timer import");
    await clock.advance("11m");
    await expect();
  }));

test("without expect or timeout, a job counts as hung at twice its task's longest successful run", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task<number>("render", ({ payload }) => new Promise<void>((done) => clock.wakeAfter(payload * 60_000, done)));
    await kron.enqueue("render", 5);
    await clock.advance("5m");
    const { id } = await kron.enqueue("render", 12);
    await clock.advance("9m");
    await kron.enqueue("render", 3);
    await expect();
    await clock.advance("90s");
    const issue = await expect("warning hung render");
    assertHas(issue, { count: 1, jobId: id, limit: "longest" });
    assert.equal(issue.filter?.ids, [id]);
    await clock.advance("2m");
    await expect();
  }));

test("occurrences missed during a pause aren't an issue", () =>
  withLab(async ({ kron, clock, expect }) => {
    await kron.schedule("report", { cron: "0 * * * *" }, () => undefined);
    await kron.pause("report");
    await clock.advance("150m");
    await expect();
    await kron.resume("report");
    assert.is((await kron.history("report"))[0]?.outcome, "MISSED");
    await expect();
  }));

test("hundreds of failing timers collapse into ten issues and a summary", () =>
  withLab(async ({ kron, clock }) => {
    kron.task("renew", { maxAttempts: 1 }, brokenHandler("Declined").handler);
    await Promise.all(
      Array.from({ length: 250 }, (_, n) => kron.schedule(`renew:${n}`, { task: "renew", every: "1d" })),
    );
    await clock.advance("1d");
    const { issues, checks, unhealthyTimerCount } = await kron.health();
    assert.equal([issues.length, checks[0]?.value, unhealthyTimerCount], [11, 250, 250]);
    assertHas(issues[10] as HealthIssue, { kind: "more-timers", count: 240 });
  }));

test("a tenant sees only its own issues, and a shared pause counts only its own jobs", () =>
  withLab(async ({ kron, clock }) => {
    const [acme, globex] = [kron.tenant("acme"), kron.tenant("globex")];
    kron.task("mail", { maxAttempts: 1 }, brokenHandler("Bounced").handler);
    const { id } = await acme.enqueue("mail");
    await clock.settle();
    await kron.queue("mail").pause();
    await Promise.all([acme.enqueueMany(jobs("mail", 5)), globex.enqueueMany(jobs("mail", 2))]);
    await clock.advance("1h");
    const seenBy = async (scope: Pick<Kron, "health">) =>
      (await scope.health()).issues.map((issue) => [issue.kind, issue.tenant, "count" in issue && issue.count]);
    assert.equal(await seenBy(kron), [
      ["dead-jobs", "acme", 1],
      ["paused", null, 7],
    ]);
    assert.equal(await seenBy(globex), [["paused", null, 2]]);
    await acme.remove(id);
    assert.equal([(await acme.health()).resolved.length, (await globex.health()).resolved.length], [1, 0]);
  }));

test("issues survive a restart, and checks that need a runtime stay pending while Kron is stopped", async () => {
  const [dataDir, clock] = [freshDirectory(), new VirtualClock()];
  const open = (): Lab => {
    const lab = openLab({ dataDir }, clock);
    lab.kron.task("backup", { maxAttempts: 1 }, brokenHandler("Access denied").handler);
    lab.kron.task("charge", { retry: { maxAttempts: 10, base: "1h" } }, brokenHandler("503").handler);
    return lab;
  };
  const issues = ["critical failure-rate backup", "critical retry-storm charge"];
  await withLab(async ({ kron, expect }) => {
    await kron.enqueueMany([...jobs("backup", 5), ...jobs("charge", 10)]);
    await clock.advance("1m");
    await expect(...issues);
  }, open());
  const stoppedAtMs = clock.nowMs();
  await clock.advance("20m");
  const lab = open();
  assertHas(await lab.expect("critical stopped", ...issues), { sinceMs: stoppedAtMs });
  assert.equal(
    (await lab.kron.health()).checks.flatMap(({ name, status }) => (status === "pending" ? name : [])),
    ["hung-runs", "backlog-age", "task-coverage", "missed-runs"],
  );
  await withLab(async ({ expect }) => void (await expect(...issues)), lab);
});

test.run();
