/** A task whose recent attempts have all failed. */

import * as assert from "uvu/assert";
import { describeIssue } from "../../../src/core/health/describe.ts";
import { batch, type Notification, RetryAfterError } from "../../../src/index.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { openLab, withLab } from "./lab.ts";
import { assertHas, brokenHandler, jobs, type Lab } from "./scenarios.ts";

const test = suite("failure streaks");

/** Runs 200 good jobs of `charge`, and then takes its provider down. */
async function breakProvider({ kron, clock }: Lab, options = {}) {
  const provider = Object.assign(brokenHandler("503 from the bank"), { isFixed: true });
  kron.task("charge", options, provider.handler);
  await kron.enqueueMany(jobs("charge", 200));
  await clock.advance("1s");
  provider.isFixed = false;
  return provider;
}

test("an outage alerts while its jobs have attempts left, and a pause saves them", () =>
  withLab(
    async (lab) => {
      const { kron, clock, expect } = lab;
      const alerts: Notification[] = [];
      kron.task<Notification>("page", ({ payload }) => void alerts.push(payload));
      const provider = await breakProvider(lab);

      await kron.enqueueMany(jobs("charge", 52));
      await clock.advance("80s");
      assert.is(alerts.length, 1, "Nobody had to look");
      const issue = await expect("critical failing charge");
      assertHas(issue, { cause: "retrying", count: 52, error: "503 from the bank" });
      assert.match(describeIssue(issue, 0).nextStep, "`kron queue pause charge`");

      await kron.queue("charge").pause();
      await clock.advance("30m");
      const streak = { count: 52, isPaused: true, isQueueShared: false };
      assertHas(await expect("critical failing charge"), { streak });

      provider.isFixed = true;
      await kron.queue("charge").resume();
      await clock.advance("1s");
      await expect();
    },
    openLab({ notify: [{ task: "page" }] }),
  ));

test("a blip is only a warning, and in a shared queue, the advice spares the other tasks", () =>
  withLab(async (lab) => {
    const { kron, clock, expect } = lab;
    kron.task("billing", () => undefined);
    const provider = await breakProvider(lab, { queue: "billing" });

    await kron.enqueueMany(jobs("charge", 52));
    await clock.advance("1s");
    const issue = await expect("warning failing charge");
    assert.match(describeIssue(issue, 0).nextStep, "`kron queue pause billing --task charge`");

    provider.isFixed = true;
    await clock.advance("30s");
    await expect();
  }));

test("an outage outlasts its jobs and a restart, until they're dismissed", async () => {
  const options = { dataDir: freshDirectory() };
  const first = openLab(options);
  await withLab(async (lab) => {
    await breakProvider(lab);
    await lab.clock.advance("15s");
    await lab.kron.enqueueMany(jobs("charge", 52));
    await lab.clock.advance("2m");
    await lab.kron.checkpoint();
  }, first);

  await withLab(
    async ({ kron, expect }) => {
      assertHas(await expect("critical failing charge"), { cause: "dying", count: 52 });
      await kron.jobs.dismissMany({ task: "charge", state: ["dead"] });
      await expect();
    },
    openLab(options, first.clock),
  );
});

test("a few jobs' retries are no outage", () =>
  withLab(async (lab) => {
    await breakProvider(lab, { retry: { maxAttempts: 50, backoff: "fixed", base: "2s" } });
    await lab.kron.enqueueMany(jobs("charge", 9));
    await lab.clock.advance("1m");
    await lab.expect();
  }));

for (const [name, finish] of [
  ["succeed", () => undefined],
  ["sleep", (_, sleep) => sleep("nap", "1d")],
  ["are still running", ({ clock }) => new Promise<void>((done) => clock.wakeAfter(70_000, done))],
] satisfies [string, (lab: Lab, sleep: (name: string, duration: string) => Promise<void>) => unknown][]) {
  test(`an import's bad rows are no outage while its good ones ${name}`, () =>
    withLab(async (lab) => {
      const { kron, clock, expect } = lab;
      kron.task<number>("import", async ({ payload, sleep }) => {
        if (payload % 4 === 0) throw new Error("Invalid row");
        await finish(lab, sleep);
      });

      await kron.enqueueMany(Array.from({ length: 60 }, (_, payload) => ({ task: "import", payload })));
      await clock.advance("1m");
      await expect();
      await clock.advance("15s");
      await expect();
    }));
}

test("one bad job that fails its whole batch is no outage", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task("index", batch({ size: 50 }, brokenHandler("Invalid document").handler));
    await kron.enqueueMany(jobs("index", 50));
    await clock.advance("1m");
    await expect();
  }));

test("a task that expects to take a while pages nobody before it's late", () =>
  withLab(async (lab) => {
    await breakProvider(lab, { expect: { within: "3h" } });
    await lab.kron.enqueueMany(jobs("charge", 52));
    await lab.clock.advance("1m");
    await lab.expect("warning failing charge");
  }));

test("jobs that were told when to come back page nobody", () =>
  withLab(async ({ kron, clock, expect }) => {
    kron.task("sync", { maxAttempts: 20 }, () => {
      throw new RetryAfterError("429 Too Many Requests", "10s");
    });
    await kron.enqueueMany(jobs("sync", 20));
    await clock.advance("1m");
    await expect("warning failing sync");
  }));

for (const [groups, flags] of [
  [["acme"], " --group acme"],
  [["acme", "globex"], ""],
] as const) {
  test(`the advice for ${groups.join(" and ")}'s failures is to pause ${flags ? "that group" : "the queue"}`, () =>
    withLab(async (lab) => {
      const { kron, clock, expect } = lab;
      await breakProvider(lab);
      await kron.enqueueMany(jobs("charge", 20).map((job, at) => ({ ...job, group: groups[at % groups.length] })));
      await clock.advance("1s");
      const advice = describeIssue(await expect("warning failing charge"), 0).nextStep;
      assert.match(advice, `\`kron queue pause charge${flags}\``);

      await kron.queue("charge").pause(flags ? { group: "acme" } : {});
      await clock.advance("1s");
      assert.match(describeIssue(await expect("warning failing charge"), 0).nextStep, "It's paused");
    }));
}

test.run();
