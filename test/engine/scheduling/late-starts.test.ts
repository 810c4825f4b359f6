/** A rate as its API sees it, when the requests arrive some time after their starts are logged. */

import assert from "node:assert/strict";
import { batch } from "../../../src/index.ts";
import { sleep } from "../../../src/system/waiting.ts";
import { createTestKron } from "../../../src/testing.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("late starts");

interface Scenario {
  readonly count: number;
  readonly withinMs: number;
  readonly jobCount: number;
  readonly costOf?: (job: number) => number;
  /** How long a job takes to send its request. */
  readonly lateMsOf: (job: number) => number;
  /** How long it carries on after that. */
  readonly workMs?: number;
}

interface Request {
  readonly atMs: number;
  readonly cost: number;
}

/** Drains a backlog, and returns its requests in the order that they arrive. */
async function drain(limit: string, scenario: Scenario): Promise<Request[]> {
  const { count, withinMs, jobCount, costOf = () => 1, lateMsOf, workMs = 0 } = scenario;
  const rig = new EngineRig({ concurrency: 500 });
  const { clock } = rig;
  const zeroMs = clock.nowMs();
  const requests: Request[] = [];

  const call = async (job: number): Promise<void> => {
    if (lateMsOf(job) > 0) await sleep(clock, lateMsOf(job));
    requests.push({ atMs: clock.nowMs() - zeroMs, cost: costOf(job) });
    if (workMs > 0) await sleep(clock, workMs);
  };

  for (let job = 0; job < jobCount; job++)
    await rig.add(`job${job}`, { task: "call", after: 0, payload: job, group: "acme", cost: costOf(job) });
  rig.task("call", ({ payload }) => call(payload as number), { [limit]: `${count}/${withinMs}ms` });
  await clock.advance(10 * withinMs);

  assert.strictEqual(requests.length, jobCount);
  return requests;
}

const totalOf = (requests: readonly Request[]): number => requests.reduce((sum, { cost }) => sum + cost, 0);

const variedCosts = { count: 20_000, withinMs: 1_000, jobCount: 160, costOf: (n: number) => 1 + ((n * 7_561) % 999) };

const scenarios: Readonly<Record<string, Scenario>> = {
  "a cold start": { ...variedCosts, lateMsOf: (n) => (n < 40 ? 30 : 1) },
  "uneven delays before long jobs": { ...variedCosts, lateMsOf: (n) => (n * 37) % 50, workMs: 2_500 },
  "a slow first connection": { count: 20, withinMs: 3_000, jobCount: 80, lateMsOf: (n) => (n < 20 ? 200 : 0) },
};

for (const limit of ["rate", "groupRate"]) {
  for (const [name, scenario] of Object.entries(scenarios)) {
    test.slow(`with ${name}, no window has over 110% of a ${limit}, and 95% of it is used`, async () => {
      const { count, withinMs } = scenario;
      const requests = await drain(limit, scenario);

      const windowFrom = ({ atMs: fromMs }: Request) =>
        totalOf(requests.filter(({ atMs }) => atMs >= fromMs && atMs < fromMs + withinMs));
      const peak = Math.max(...requests.map(windowFrom)) / count;
      assert.ok(peak <= 1.1, `the busiest window has ${peak} of the rate`);

      // The backlog runs out in the last window, so that's left out.
      const lastMs = (requests.at(-1) as Request).atMs;
      const untilMs = (requests.find(({ atMs }) => atMs > lastMs - withinMs / 2) as Request).atMs;
      const used = (totalOf(requests.filter(({ atMs }) => atMs < untilMs)) * withinMs) / (count * untilMs);
      assert.ok(used >= 0.95, `${used} of the rate was used`);
    });
  }

  test(`a ${limit} starts a burst at once, and replaces each job a window after its end or its turn`, async () => {
    const requests = await drain(limit, { count: 4, withinMs: 4_000, jobCount: 8, lateMsOf: () => 0, workMs: 1_500 });
    assert.deepEqual(
      requests.map(({ atMs }) => atMs),
      [0, 0, 0, 0, 4_000, 5_000, 5_500, 5_500],
    );
  });

  test(`a long ${limit} spreads its jobs' turns over a minute`, async () => {
    const hourMs = 3_600_000;
    const requests = await drain(limit, { count: 2, withinMs: hourMs, jobCount: 4, lateMsOf: () => 0, workMs: hourMs });
    assert.deepEqual(
      requests.map(({ atMs }) => atMs),
      [0, 0, hourMs, hourMs + 30_000],
    );
  });
}

test("a call's jobs take their turn together, so later calls stay full", async () => {
  await using kron = await createTestKron({ logger: false });
  const sizes: number[] = [];
  const handler = batch({ size: 10, wait: "1s" }, async (jobs) => {
    sizes.push(jobs.length);
    await sleep(kron.clock, 9_000);
  });

  const task = kron.task("index", { rate: "10/10s", cost: () => 1 }, handler);
  await task.enqueueMany(Array.from({ length: 30 }, () => ({ payload: null })));
  await kron.clock.advance("20s");
  assert.deepEqual(sizes, [10, 10, 10]);
  await kron.clock.advance("10s");
});

test.run();
