/** `kron.health()` on a virtual clock. `test/core/health` covers the thresholds. */

import { once } from "node:events";
import * as assert from "uvu/assert";
import { openOffline } from "../../../src/admin/offline.ts";
import { createOfflineClient } from "../../../src/admin/offline-client.ts";
import { lacksProcess } from "../../../src/contract/text/queue-text.ts";
import { describeHealth } from "../../../src/core/health/describe.ts";
import type { HealthIssue } from "../../../src/core/health/health.ts";
import { type Kron, SnoozeError } from "../../../src/index.ts";
import { sleep } from "../../../src/system/waiting.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { freshDirectory, noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { openLab, withLab } from "./lab.ts";
import { assertHas, brokenHandler, jobs, type Lab, scenarios, summarize } from "./scenarios.ts";

const test = suite("health");

for (const { name, options, play } of scenarios) {
  test.slow(`raises and clears ${name}`, () =>
    withLab(async (lab) => {
      await lab.expect();
      await play(lab);
      assert.ok((await lab.kron.health()).resolved.length > 0);
      await lab.clock.advance("24h");
      assert.equal((await lab.kron.health()).resolved, []);
    }, openLab(options)),
  );
}

test.slow("a failed timer is an issue until it succeeds, even while its next run causes skips", () =>
  withLab(async ({ kron, clock, expect }) => {
    let count = 0;
    await kron.schedule("import", { every: "10m", overlap: "skip", retry: false, timeout: "1h" }, async () => {
      if (++count === 1) return;
      if (count === 2) throw new Error("No space\nleft");
      await new Promise<void>((resolve) => clock.wakeAfter(25 * 60_000, resolve));
    });
    await clock.advance("20m");
    assertHas(await expect("warning dead-timer import"), { error: "No space left" });
    await clock.advance("25m");
    await expect("warning dead-timer import");
    await clock.advance("11m");
    await expect();
  }),
);

test.slow("counts the dead jobs that have the same error, and shows what it says", () =>
  withLab(async ({ kron, clock }) => {
    kron.task<string>("parse", { retry: false }, ({ payload }) => {
      if (payload !== "") throw new Error(JSON.stringify([{ path: [payload], message: "Required" }], null, 2));
    });
    for (const field of ["name", "email", "email", ...Array<string>(100).fill("")]) await kron.enqueue("parse", field);
    await clock.advance("1m");

    const { issues } = await kron.health();
    assertHas(issues[0] as HealthIssue, { count: 3, errorCount: 2, error: "email: Required" });
  }),
);

test("an outage lasts until a dead job's retry succeeds, and only blames replacement if there was one", () =>
  withLab(async ({ kron, clock, expect }) => {
    let isFull = true;
    kron.task("invoice", { retry: { maxAttempts: 2, base: "1m", jitter: false } }, () => {
      if (isFull) throw new Error("The mailbox is full");
    });
    const { id } = await kron.enqueue("invoice");
    await clock.advance("1h");
    await kron.jobs.retry(id);
    await clock.advance("1s");
    assertHas(await expect("critical failing invoice"), { cause: "retrying", count: 1, error: "The mailbox is full" });

    await kron.enqueue("invoice", null, { id, unique: "waiting" });
    await clock.advance("1s");
    assertHas(await expect("critical failing invoice"), { cause: "replaced" });

    isFull = false;
    await clock.advance("1h");
    await expect();
  }));

test("an outage shows its most common error, not its latest", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task<string>("mail", { retry: false }, ({ payload }) => Promise.reject(new Error(payload)));
    for (const message of [...Array<string>(10).fill("No route"), "Bounced"]) await kron.enqueue("mail", message);
    await clock.advance("1m");

    assertHas(await expect("critical failing mail"), { error: "No route" });
  }));

test("without expect or timeout, a job is late at three times its task's usual time", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task<number>("render", ({ payload }) => new Promise<void>((done) => clock.wakeAfter(payload * 60_000, done)));
    await kron.enqueue("render", 5);
    await clock.advance("5m");
    const { id } = await kron.enqueue("render", 17);
    await clock.advance("14m");
    await kron.enqueue("render", 3);
    await expect();
    await clock.advance("90s");
    const issue = await expect("warning late render");
    assertHas(issue, { count: 1, jobId: id, cause: "hanging" });
    await clock.advance("2m");
    await expect();
  }));

for (const [name, attemptMs, delay, cause] of [
  ["fail at once", 0, "4m", "retrying"],
  ["are retried at once", 50_000, "1ms", "retrying"],
  ["snooze", 0, "4m", "snoozing"],
] as const) {
  test(`a long timeout doesn't excuse jobs that ${name}`, () =>
    withLab(async ({ kron, clock, expect }) => {
      const retry = { maxAttempts: 100, base: delay, maxDelay: delay };
      kron.task("sync", { timeout: "1h", retry }, async ({ signal }) => {
        await Promise.race([once(signal, "abort"), new Promise<void>((done) => clock.wakeAfter(attemptMs, done))]);
        throw cause === "snoozing" ? new SnoozeError(delay) : new Error("The key has expired");
      });
      await kron.enqueue("sync");
      await clock.advance("7m");
      assertHas(await expect("critical failing sync"), { cause });
    }));
}

test.slow("a timeout covers a long attempt and the jobs behind it, across deploys", async () => {
  const [dataDir, clock] = [freshDirectory(), new VirtualClock()];
  for (let deploy = 0; deploy < 3; deploy++) {
    const lab = openLab({ dataDir }, clock);
    lab.kron.task("encode", { timeout: "1h", concurrency: 1 }, async ({ signal }) => {
      await once(signal, "abort");
      signal.throwIfAborted();
    });
    await withLab(async ({ kron, expect }) => {
      if (deploy !== 1) await kron.enqueue("encode");
      await clock.advance("10m");
      await expect();
    }, lab);
  }
});

test("a slow job that reports progress isn't hung until it stops reporting", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task<number>("render", { concurrency: 1 }, async ({ payload: minutes, progress }) => {
      for (let minute = 0; minute < minutes; minute++) {
        if (minute < 8) progress(minute / minutes);
        await new Promise<void>((done) => clock.wakeAfter(60_000, done));
      }
    });
    await kron.enqueueMany([1, 20].map((payload) => ({ task: "render", payload })));
    await clock.advance("9m");
    await expect();
    await clock.advance("5m");
    await expect("warning late render");
    await clock.advance("7m");
    await expect();
  }));

test.slow("a batch's few bad jobs are a warning, however long they retry after the good ones", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task<number>("mail", { retry: { maxAttempts: 4, base: "20m" } }, ({ payload }) => {
      if (payload % 20 === 0) throw new Error("Bounced");
    });
    await kron.enqueueMany(jobs("mail", 240).map((job, payload) => ({ ...job, payload })));
    for (let step = 0; step < 12; step++) {
      await clock.advance("20m");
      assert.is.not((await kron.health()).status, "critical");
    }
    await expect("warning dead-jobs mail");
  }),
);

test("retrying the dead jobs ends an outage, and one more death doesn't bring it back", () =>
  withLab(async ({ kron, clock, expect }) => {
    const mail = brokenHandler("Refused");
    kron.task("mail", { maxAttempts: 1 }, mail.handler);
    await kron.enqueueMany(jobs("mail", 20));
    await clock.advance("1m");
    await expect("critical failing mail");

    mail.isFixed = true;
    await kron.jobs.retryMany({ task: "mail", state: ["dead"] });
    await clock.advance("1s");
    await expect();

    mail.isFixed = false;
    await kron.enqueue("mail");
    await clock.advance("3m");
    await expect("warning dead-jobs mail");
  }));

test.slow("endless snoozing is an issue, but not if it's how a task always works", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task<number>("poll", ({ payload: readyAtMs }) => {
      if (clock.nowMs() < readyAtMs) throw new SnoozeError("5m");
    });
    await kron.schedule("import", { cron: "0 * * * *" }, () => Promise.reject(new SnoozeError("30m")));
    for (let round = 0; round < 2; round++) {
      await kron.enqueueMany(jobs("poll", 5).map((job) => ({ ...job, payload: clock.nowMs() + 20 * 60_000 })));
      await clock.advance("19m");
      await expect();
      await clock.advance("30m");
    }
    await clock.advance("1h");
    assertHas(await expect("critical failing import"), { cause: "snoozing" });
  }),
);

test("a timer's jobs count with their task", () =>
  withLab(async ({ kron, clock, expect }) => {
    const report = kron.task("report", { retry: false }, brokenHandler("Warehouse is down").handler);
    await Promise.all(Array.from({ length: 30 }, (_, n) => report.schedule(`report:${n}`, { cron: "0 2 * * *" })));
    await clock.advance("2d");
    assertHas(await expect("critical failing report"), { count: 60, error: "Warehouse is down" });

    await report.jobs.dismissMany({ state: "dead" });
    await expect();
  }));

test("jobs that wait or die behind a dependency count, and so do expired ones", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task("review", { retry: false }, brokenHandler("Rejected").handler);
    kron.task("payout", { expect: { within: "10m" } }, () => undefined);
    const review = await kron.enqueue("review", null, { after: "1h" });
    await kron.enqueue("payout", null, { dependsOn: [review] });
    await clock.advance("11m");
    assertHas(await expect("warning late payout"), { cause: "blocked" });

    await kron.enqueue("code", null, { expireAfter: "2m" });
    await clock.advance("1h");
    await kron.jobs.dismiss(review.id);
    assertHas(await expect("critical failing code", "critical failing payout"), { cause: "expiring" });
  }));

test("a dead step opens one issue, at the root, unless a job behind it is critical", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task("page", { retry: false }, brokenHandler("Bad page").handler);
    const page = await kron.enqueue("page");
    const embed = await kron.enqueue("embed", null, { dependsOn: [page] });
    await kron.enqueue("finish", null, { dependsOn: [embed] });
    await clock.advance("1m");
    await expect("critical failing page");
    assert.is((await kron.health()).checks.find(({ name }) => name === "dead-jobs")?.value, 3);

    await kron.enqueue("payout", null, { dependsOn: [embed], severity: "critical" });
    await kron.jobs.dismiss(page.id);
    await clock.advance("1m");
    await expect("critical failing embed", "critical failing payout");
  }));

test("removing a dead step doesn't hide the jobs that died behind it", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task("page", { retry: false }, brokenHandler("Bad page").handler);
    const page = await kron.enqueue("page");
    await kron.enqueue("embed", null, { dependsOn: [page] });
    await clock.advance("1m");

    await kron.jobs.remove(page.id);
    await clock.advance("1m");
    await expect("critical failing embed");
  }));

test("a pause stops the clock, and doesn't restart it", () =>
  withLab(async ({ kron, clock, expect }) => {
    const queue = kron.queue("mail");
    await kron.enqueue("mail");
    await clock.advance("3m");
    await queue.pause({ for: "30m" });
    await clock.advance("31m");
    await expect();

    await clock.advance("3m");
    await expect("critical stuck mail");
    await queue.pause({ for: "30m" });
    await expect("critical stuck mail");
  }));

test("a deadlocked queue is critical", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.queue("work", { concurrency: 1 });
    kron.task("child", { queue: "work" }, () => undefined);
    kron.task(
      "parent",
      { queue: "work" },
      async () => void (await kron.jobs.finished((await kron.enqueue("child")).id)),
    );
    await kron.enqueue("parent");
    await clock.advance("6m");
    assertHas(await expect("critical stuck child"), { cause: "deadlock" });
  }));

for (const timeout of [undefined, "1d"]) {
  test(`a task that waits for its own job is deadlocked, ${timeout ? "despite its" : "with no"} timeout`, () =>
    withLab(async ({ kron, clock }) => {
      kron.task<number>("pages", { groupConcurrency: 1, timeout }, async ({ payload: page }) => {
        if (page === 1) await (await kron.enqueue("pages", 2, { group: "acme" })).result();
      });
      await kron.enqueue("pages", 1, { group: "acme" });

      for (const duration of ["6m", "2h"]) {
        await clock.advance(duration);
        const { issues } = await kron.health();
        assert.is(issues.length, 1);
        assertHas(issues[0] as HealthIssue, { task: "pages", cause: "deadlock", severity: "critical" });
      }
    }));
}

test("waiting for a task's own rate isn't an issue", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task("geocode", { rate: "10/1h" }, () => undefined);
    kron.task("crawl", { groupRate: "10/1h" }, () => undefined);
    await kron.enqueueMany([...jobs("geocode", 30), ...jobs("crawl", 30).map((job) => ({ ...job, group: "acme" }))]);
    await clock.advance("90m");
    await expect();
  }));

test("the severity option overrides an issue's own", () =>
  withLab(async ({ kron, clock, expect }) => {
    const { handler } = brokenHandler("Declined");
    kron.task("payout", { maxAttempts: 1, severity: "critical" }, handler);
    kron.task("preview", { maxAttempts: 1, severity: "warning" }, handler);
    await kron.schedule("tidy", { every: "2h", maxAttempts: 1, severity: "warning" }, handler);
    await kron.enqueueMany([...jobs("payout", 1), ...jobs("preview", 20)]);
    await clock.advance("2h");
    await expect("critical failing payout", "warning failing preview", "warning dead-timer tidy");
  }));

test("a failing timer's issue dates from its first failure, across restarts", async () => {
  const [dataDir, clock] = [freshDirectory(), new VirtualClock()];
  const sinceMs = clock.nowMs() + 86_400_000;
  for (let day = 1; day <= 3; day++) {
    await withLab(
      async ({ kron, expect }) => {
        await kron.schedule("backup", { every: "1d", maxAttempts: 1 }, brokenHandler("Access denied").handler);
        await clock.advance("1d");
        if (day === 3) assertHas(await expect("critical dead-timer backup"), { sinceMs });
      },
      openLab({ dataDir }, clock),
    );
  }
});

test("occurrences missed during a pause aren't an issue", () =>
  withLab(async ({ kron, clock, expect }) => {
    await kron.schedule("report", { cron: "0 * * * *" }, () => undefined);
    await kron.timers.pause("report");
    await clock.advance("150m");
    await expect();
    await kron.timers.resume("report");
    assert.is((await kron.timers.history("report"))[0]?.outcome, "MISSED");
    await expect();
  }));

test.slow("hundreds of failing timers collapse into ten issues and a summary", () =>
  withLab(async ({ kron, clock }) => {
    const { handler } = brokenHandler("Declined");
    await Promise.all(
      Array.from({ length: 250 }, (_, n) => kron.schedule(`renew:${n}`, { every: "1d", maxAttempts: 1 }, handler)),
    );
    await clock.advance("1d");
    const { issues, checks, unhealthyTimerCount } = await kron.health();
    assert.equal([issues.length, checks[1]?.value, unhealthyTimerCount], [11, 250, 250]);
    assertHas(issues[10] as HealthIssue, { kind: "more-timers", count: 240 });
  }),
);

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
      ["failing", "acme", 1],
      ["paused", null, 7],
    ]);
    assert.equal(await seenBy(globex), [["paused", null, 2]]);
    await acme.jobs.remove(id);
    assert.equal([(await acme.health()).resolved.length, (await globex.health()).resolved.length], [1, 0]);
  }));

test("a recovery is still listed by a leader that has applied the log, until it's a day old", async () => {
  const [dataDir, crashed, clock] = [freshDirectory(), freshDirectory(), new VirtualClock()];
  const listResolved = async ({ kron }: Lab) => (await kron.health()).resolved.map(({ task }) => task);

  const first = openLab({ dataDir }, clock);
  first.kron.task("backup", { maxAttempts: 1 }, brokenHandler("Access denied").handler);
  await withLab(async ({ kron, expect }) => {
    await kron.enqueueMany(jobs("backup", 5));
    await clock.advance("2m");
    await expect("critical failing backup");
    await kron.jobs.dismissMany({ task: "backup" });
    await clock.advance("2m");
    copyDirectory(dataDir, crashed);
  }, first);

  await withLab(
    async (lab) => {
      assert.equal(await listResolved(lab), ["backup"]);
      await clock.advance("1d");
      assert.equal(await listResolved(lab), []);
    },
    openLab({ dataDir: crashed }, clock),
  );
});

test("issues survive a restart, and no job is late while Kron is stopped", async () => {
  const [dataDir, clock] = [freshDirectory(), new VirtualClock()];
  const open = (): Lab => {
    const lab = openLab({ dataDir }, clock);
    lab.kron.task("backup", { maxAttempts: 1 }, brokenHandler("Access denied").handler);
    lab.kron.task(
      "charge",
      { retry: { maxAttempts: 10, base: "1h" }, expect: { within: "1m" } },
      brokenHandler("503").handler,
    );
    return lab;
  };
  const issues = ["critical failing backup", "critical failing charge"];
  await withLab(async ({ kron, expect }) => {
    await kron.enqueueMany([...jobs("backup", 5), ...jobs("charge", 10)]);
    await clock.advance("2m");
    await expect(...issues);
  }, open());
  const stoppedAtMs = clock.nowMs();
  await clock.advance("20m");

  const nowMs = () => clock.nowMs();
  const stored = await openOffline({ dataDir, nowMs, progress: { begin: noop, add: noop } });
  const client = createOfflineClient(stored, dataDir, nowMs);
  const health = await client.call("health", {}).finally(() => client.close());
  assert.equal(summarize(health), ["critical stopped", "critical failing backup"]);
  assert.is(health.status, "critical");
  assertHas(health.issues[0] as HealthIssue, { sinceMs: stoppedAtMs });

  await withLab(async ({ expect }) => void (await expect(...issues)), open());
});

test("a new task's first hour excuses running and snoozing, but not failing", () =>
  withLab(async ({ kron, clock, expect }) => {
    const { handler: fail } = brokenHandler("The API key is missing");
    kron.task("charge", { maxAttempts: 20 }, fail);
    kron.task("import", ({ attempt, signal }) => (attempt === 1 ? fail() : sleep(clock, 50 * 60_000, signal)));
    kron.task("poll", async ({ attempt, signal }) => {
      if (attempt === 1) fail();
      await sleep(clock, 60_000, signal);
      throw new SnoozeError("1m");
    });
    for (const task of ["charge", "import", "poll"]) await kron.enqueue(task);

    await clock.advance("4m");
    await expect();

    for (const step of ["2m", "1m", "1m", "20m"]) {
      await clock.advance(step);
      await expect("critical failing charge");
    }

    await kron.jobs.cancelMany({ all: true });
    await clock.advance("30m");
  }));

test("a queue without a process isn't counted as healthy, even before it's an issue", () =>
  withLab(async ({ kron, clock }) => {
    const read = async () => {
      await clock.advance("1s");
      const health = await kron.health();
      const lacking = (await kron.queues()).filter(lacksProcess).length;
      assert.equal(
        [health.status, health.unhealthyQueueCount, health.noProcessQueueCount ?? 0],
        ["ok", lacking, lacking],
      );
      return describeHealth(health).verdict;
    };
    await kron.enqueue("later", null, { after: "1d" });
    assert.is(await read(), "No issues.");
    await kron.enqueue("mail", null);
    assert.is(await read(), "1 queue has no process.");
    kron.task("mail", noop);
    assert.is(await read(), "No issues.");
  }));

test.run();
