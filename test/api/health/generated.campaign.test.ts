/**
 * Every workload, combined with every way of failing, on a virtual clock. An outage must be reported promptly, as one
 * issue that lasts until it's fixed. A healthy week must raise nothing critical.
 */

import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import type { HealthIssue } from "../../../src/core/health/health.ts";
import { dayMs, hourMs, minuteMs } from "../../../src/core/time/units.ts";
import { Kron, SnoozeError } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { Seeded, seedFromEnvironment } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";

const test = suite("generated health scenarios", 30 * minuteMs);

interface Workload {
  readonly name: string;
  /** It enqueues `batchSize` jobs every `periodMs`. */
  readonly periodMs: number;
  readonly batchSize: number;
  readonly limits?: { readonly rate?: string; readonly concurrency?: number };
  readonly job?: { readonly id: string; readonly unique: "waiting" };
  readonly cron?: string;
  /** How long its rate limit holds back the attempts that follow a crash. */
  readonly restartDelayMs?: number;
}

const workloads: readonly Workload[] = [
  { name: "steady", periodMs: 30_000, batchSize: 1 },
  { name: "bursty", periodMs: hourMs, batchSize: 30 },
  { name: "nightly", periodMs: dayMs, batchSize: 100, limits: { concurrency: 2 } },
  { name: "rate-limited", periodMs: 4 * hourMs, batchSize: 60, limits: { rate: "3/1m" } },
  { name: "quota", periodMs: 4 * hourMs, batchSize: 60, limits: { rate: "20/15m" }, restartDelayMs: 15 * minuteMs },
  { name: "deduplicated", periodMs: minuteMs, batchSize: 1, job: { id: "catalog", unique: "waiting" } },
  { name: "cron", periodMs: minuteMs, batchSize: 0, cron: "* * * * *" },
];

const faults = ["throwing", "hanging", "crashing", "snoozing", "no handler"] as const;

/** An app whose handlers take a few seconds, and misbehave as `fault` says. */
class App {
  readonly clock = new VirtualClock("2026-06-01T00:00:00Z");
  readonly random = new Seeded(seedFromEnvironment());
  fault: (typeof faults)[number] | "flaky" | undefined;
  /** Every change to a critical issue, including those between steps. */
  readonly pages: string[] = [];
  readonly #workloads: readonly Workload[];
  #dataDir = freshDirectory();
  #kron: Kron | undefined;
  #hasCrashed = false;

  constructor(workloads: readonly Workload[]) {
    this.#workloads = workloads;
  }

  get kron(): Kron {
    return this.#kron as Kron;
  }

  async deploy(): Promise<void> {
    await this.stop();
    // Only the process crashes here, so there's no need to wait for the disk.
    const storage = { dataDir: this.#dataDir, snapshot: "file", durability: "everysec" } as const;
    this.#kron = new Kron({ ...storage, clock: this.clock, logger: quiet });
    this.#kron.on("health", ({ issue }) => void (issue.severity === "critical" && this.pages.push(issue.message)));
    this.#hasCrashed = false;

    for (const { name, limits, cron } of this.fault === "no handler" ? [] : this.#workloads) {
      const options = { maxAttempts: this.random.pick([3, 10]), ...limits };
      if (cron === undefined) this.kron.task(name, options, (context) => this.#handle(context));
      else await this.kron.schedule(name, { cron, ...options }, (context) => this.#handle(context));
    }
    await this.kron.start();
  }

  async stop(): Promise<void> {
    await this.#kron?.shutdown({ drain: 0 });
  }

  /** Enqueues the jobs that are due, lets `stepMs` pass, and returns the issues. */
  async step(stepMs: number): Promise<readonly HealthIssue[]> {
    for (const { name, periodMs, batchSize, job } of this.#workloads) {
      if (batchSize === 0 || this.clock.nowMs() % periodMs !== 0) continue;
      const payload = (): string => (this.fault === "flaky" && this.random.chance(0.005) ? "bad" : "good");
      await this.kron.enqueueMany(
        Array.from({ length: batchSize }, () => ({ task: name, payload: payload(), ...job })),
      );
    }

    await this.clock.advance(stepMs);
    if (this.#hasCrashed) await this.crash();
    return (await this.kron.health()).issues;
  }

  /** Restarts from the files as they are now, without the shutdown's records. */
  async crash(): Promise<void> {
    const copy = freshDirectory();
    copyDirectory(this.#dataDir, copy);
    this.#dataDir = copy;
    await this.deploy();
  }

  async #handle({ signal, payload }: { readonly signal: AbortSignal; readonly payload: unknown }): Promise<void> {
    const { fault, random, clock } = this;
    this.#hasCrashed ||= fault === "crashing";

    await new Promise<void>((resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
      if (fault !== "hanging" && fault !== "crashing") clock.wakeAfter(random.pick([2_000, 20_000]), resolve);
    });

    if (fault === "snoozing") throw new SnoozeError("30s");
    if (fault === "throwing" || payload === "bad" || (fault === "flaky" && random.chance(0.02))) throw new Error("503");
  }
}

const isCritical = ({ severity }: HealthIssue): boolean => severity === "critical";

for (const workload of workloads) {
  for (const fault of faults) {
    test(`${workload.name} work, ${fault}: one issue within 15 minutes, until it's fixed`, async () => {
      const app = new App([workload]);
      try {
        await app.deploy();
        for (let period = 0; period < 2; period++) assert.equal(await app.step(workload.periodMs), []);

        const brokenAtMs = app.clock.nowMs();
        app.fault = fault;
        await app.deploy();

        // A crash loop is also reported on its own.
        const isReported = (issue: HealthIssue): boolean => isCritical(issue) && issue.kind !== "crash-loop";
        // One crash could have any cause, so there's no outage to report until the jobs have been allowed to start
        // again.
        const delayMs = fault === "crashing" ? (workload.restartDelayMs ?? 0) : 0;
        let hasBeenReported = false;
        for (let elapsedMs = 30_000; elapsedMs <= delayMs + 18 * minuteMs; elapsedMs += 30_000) {
          const issues = (await app.step(30_000)).filter(isReported);
          hasBeenReported ||= issues.length > 0 || elapsedMs >= delayMs + 15 * minuteMs;
          if (!hasBeenReported) continue;

          const key = `jobs::${workload.cron ? "timer/" : ""}${workload.name}`;
          assert.equal(
            issues.map((issue) => issue.key),
            [key],
            `after ${elapsedMs} ms`,
          );
          // An outage dates from the start of a slot in the tally, and slots are merged as they age.
          const offsetMs = (issues[0] as HealthIssue).sinceMs - brokenAtMs;
          assert.ok(offsetMs >= -minuteMs && offsetMs <= delayMs + minuteMs, `sinceMs is off by ${offsetMs} ms`);
        }

        app.fault = undefined;
        await app.deploy();
        await app.kron.jobs.retryMany({ task: workload.name, state: ["dead"] });
        // After many failures, a job's backoff outlasts this step, and its issue rightly stays open until then.
        await app.kron.jobs.promoteMany({ state: "retrying" });
        await app.step(workload.limits === undefined ? 15 * minuteMs : hourMs);
        assert.equal(await app.step(0).then((issues) => issues.filter(({ kind }) => kind !== "late")), []);
      } finally {
        await app.stop();
      }
    });
  }
}

test("a week with deploys, crashes, and occasional failures raises nothing critical", async () => {
  const app = new App(workloads.map((workload) => (workload.cron ? { ...workload, cron: "*/10 * * * *" } : workload)));
  app.fault = "flaky";
  try {
    await app.deploy();
    const stepMs = 10 * minuteMs;
    const kinds = new Set<string>();
    for (let elapsedMs = 0; elapsedMs < 7 * dayMs; elapsedMs += stepMs) {
      const firstMs = app.random.pick([1_000, 10_000, 200_000]);
      const issues = await app.step(firstMs);
      assert.equal(app.pages, [], `seed ${app.random.seed}`);
      for (const { kind } of issues) kinds.add(kind);

      if (app.random.chance(0.02)) await (app.random.chance(0.2) ? app.crash() : app.deploy());
      await app.clock.advance(stepMs - firstMs);
    }

    assert.ok(kinds.has("dead-jobs") && kinds.has("late"));
  } finally {
    await app.stop();
  }
});

test.run();
