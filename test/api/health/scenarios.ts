/**
 * Raises and clears each health check on a virtual clock. The same scenarios run against `kron.health()` and against
 * the dashboard.
 */

import { once } from "node:events";
import * as assert from "uvu/assert";
import type { Health, HealthIssue } from "../../../src/core/health/health.ts";
import type { Kron, KronOptions } from "../../../src/index.ts";
import type { VirtualClock } from "../../../src/testing.ts";

/** A running Kron instance and its virtual clock. */
export interface Lab {
  readonly kron: Kron;
  readonly clock: VirtualClock;
  /**
   * Asserts that exactly these issues are open, each written as `<severity> <kind> <subject>`, and returns the first.
   */
  expect(...issues: readonly string[]): Promise<HealthIssue>;
}

/** A scenario starts and ends without issues. */
export interface Scenario {
  readonly name: string;
  readonly options?: KronOptions;
  play(lab: Lab): Promise<void>;
}

/** Formats the open issues as `Lab.expect` takes them. */
export function summarize({ issues }: Health): string[] {
  return issues.map(({ severity, kind, timerId, task, queue }) =>
    [severity, kind, timerId ?? task ?? queue ?? []].flat().join(" "),
  );
}

/** Returns a batch of `count` jobs. */
export function jobs(task: string, count: number): { task: string }[] {
  return Array.from({ length: count }, () => ({ task }));
}

/** A handler that throws until `isFixed` is set. */
export function brokenHandler(message: string) {
  const broken = {
    isFixed: false,
    handler: (): void => {
      if (!broken.isFixed) throw new Error(message);
    },
  };
  return broken;
}

/** Asserts that the issue has these properties. */
export function assertHas(issue: object, expected: Readonly<Record<string, unknown>>): void {
  const actual = Object.keys(expected).map((name) => [name, (issue as Record<string, unknown>)[name]]);
  assert.equal(Object.fromEntries(actual), expected);
}

const minute = 60_000;

/** One scenario per kind of issue. */
export const scenarios: readonly Scenario[] = [
  {
    name: "a new task holds every slot",
    options: { concurrency: 2 },
    async play({ kron, clock, expect }) {
      const stuck = new EventTarget();
      kron.task("scrape", async () => void (await once(stuck, "release")));
      kron.task("password-reset", () => undefined);
      await kron.enqueueMany(jobs("scrape", 2));
      await clock.advance("10m");
      await expect();
      await kron.enqueue("password-reset");
      await clock.advance("20m");
      assertHas(await expect("critical stuck password-reset"), {
        reason: "all slots are busy: 2 per process, which its queues share (set in code); scrape holds the most slots",
      });
      stuck.dispatchEvent(new Event("release"));
      await clock.settle();
      await expect();
    },
  },
  {
    name: "a task's jobs have all died for eight days",
    async play({ kron, clock, expect }) {
      const backup = brokenHandler("Access denied");
      kron.task("backup", { maxAttempts: 1 }, backup.handler);
      for (let day = 0; day < 8; day++) {
        await kron.enqueueMany(jobs("backup", 20));
        await clock.advance("24h");
      }
      const issue = await expect("critical failing backup");
      assertHas(issue, { badCount: 20, sampleCount: 20, count: 160, error: "Access denied" });
      assert.equal(issue.filter, { queue: "backup", state: "dead", task: "backup" });
      backup.isFixed = true;
      await kron.enqueue("backup");
      await clock.settle();
      await expect("warning dead-jobs backup");
      await kron.jobs.dismissMany({ task: "backup", state: ["dead"] });
      await expect();
    },
  },
  {
    name: "Friday's jobs are still dead on Monday",
    async play({ kron, clock, expect }) {
      const invoice = brokenHandler("No template");
      const fridayMs = clock.nowMs();
      kron.task("invoice", { maxAttempts: 1 }, invoice.handler);
      await kron.enqueueMany(jobs("invoice", 20));
      await clock.advance("60h");
      await expect("critical failing invoice");
      invoice.isFixed = true;
      await kron.enqueue("invoice");
      await clock.settle();
      const issue = await expect("warning dead-jobs invoice");
      assertHas(issue, { count: 20, error: "No template", errorCount: 20, sinceMs: fridayMs });
      await kron.jobs.retryMany({ task: "invoice", state: ["dead"] });
      await clock.settle();
      await expect();
    },
  },
  {
    name: "200 jobs have been failing for an hour",
    async play({ kron, clock, expect }) {
      const charge = brokenHandler("503 from the bank");
      kron.task("charge", { retry: { maxAttempts: 10, base: "10m" } }, charge.handler);
      await kron.enqueueMany(jobs("charge", 200));
      await clock.advance("61m");
      assertHas(await expect("critical failing charge"), { count: 200, cause: "retrying", error: "503 from the bank" });
      charge.isFixed = true;
      await clock.advance("1h");
      await expect();
    },
  },
  {
    name: "a timer has hung for five hours",
    async play({ kron, clock, expect }) {
      const stuck = new EventTarget();
      let count = 0;
      const options = { cron: "*/10 * * * *", expect: { within: "15m" } };
      await kron.schedule("sync", options, () => (++count === 6 ? once(stuck, "release") : undefined));
      await clock.advance("74m");
      await expect();
      await clock.advance("286m");
      const issue = await expect("critical stuck sync");
      assertHas(issue, { cause: "hanging", limitMs: 15 * minute });
      stuck.dispatchEvent(new Event("release"));
      await clock.settle();
      await expect();
    },
  },
  {
    name: "a backlog that's draining",
    async play({ kron, clock, expect }) {
      kron.task("resize", { concurrency: 1 }, () => new Promise<void>((done) => clock.wakeAfter(minute, done)));
      await kron.enqueueMany(jobs("resize", 10));
      await clock.advance("5m");
      await expect();
      await clock.advance("90s");
      assertHas(await expect("warning late resize"), {
        cause: "waiting",
        count: 3,
        reason: "concurrency limit of 1 per process (set in code)",
      });
      await clock.advance("5m");
      await expect();
    },
  },
  {
    name: "pauses",
    async play({ kron, clock, expect }) {
      kron.task("export", () => undefined);
      await kron.queue("export").pause({ reason: "migration" });
      await kron.enqueueMany(jobs("export", 3));
      await clock.advance("59m");
      await expect();
      await clock.advance("1m");
      assertHas(await expect("warning paused export"), { count: 3, reason: "migration" });
      await kron.queue("export").resume();
      await kron.queue("export").pause({ for: "2h" });
      await expect();
    },
  },
  {
    name: "a missing handler",
    async play({ kron, clock, expect }) {
      await kron.enqueueMany(jobs("erp-order", 2));
      await clock.advance("5m");
      await expect();
      await clock.advance("20m");
      assertHas(await expect("critical stuck erp-order"), { cause: "no-process", count: 2 });
      kron.task("erp-order", () => undefined);
      await clock.advance("1s");
      await expect();
    },
  },
  {
    name: "missed runs",
    async play({ kron, clock, expect }) {
      await kron.schedule("report", { cron: "0 * * * *", misfire: "skip" }, () => undefined);
      await clock.advance("1h");
      clock.suspend("150m");
      await clock.advance("10m");
      await expect("warning missed report");
      await clock.advance("20m");
      await expect();
    },
  },
  {
    name: "runtime",
    options: { notify: [{ task: "page", on: ["dead"] }] },
    async play({ kron, clock, expect }) {
      const page = brokenHandler("Pager is down");
      kron.task("page", page.handler);
      kron.task("mail", { maxAttempts: 1 }, brokenHandler("Bounced").handler);
      const { id } = await kron.enqueue("mail");
      await clock.advance("5m");
      await kron.jobs.remove(id);
      assertHas(await expect("warning notifications-failing"), { rule: 1 });
      page.isFixed = true;
      await clock.advance("30m");
      await expect();
    },
  },
];
