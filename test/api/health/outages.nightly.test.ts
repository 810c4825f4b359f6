/** Outages that are easy to miss, and normal workloads that are easy to mistake for one, on files and on PostgreSQL. */

import assert from "node:assert/strict";
import { postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { minuteMs } from "../../../src/core/time/units.ts";
import { Kron, type KronOptions, type Notification, SnoozeError } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { Stores } from "../../postgres/stores.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { jobs } from "./scenarios.ts";

const test = suite("outages", 180_000);
const stores = new Stores(test);

interface World {
  readonly kron: Kron;
  isBroken(): boolean;
  wait(ms: number): Promise<void>;
}

/** Defines the tasks, and returns what to do every two minutes. */
type Scenario = (world: World) => (minute: number) => Promise<unknown>;

const brokenFromMinute = 6;
const fixedAtMinute = 30;

/** The busiest task is the first to be critical. */
const databaseOutage: Scenario = ({ kron, isBroken }) => {
  const tasks = ["mail", "index", "sync"];
  for (const task of tasks) kron.task(task, () => assert.ok(!isBroken()));
  return (minute) => kron.enqueueMany(tasks.slice(0, minute % 4 === 0 ? 3 : 1).map((task) => ({ task })));
};

const outages: Record<string, Scenario> = {
  "a handler keeps pausing its group and snoozing"({ kron, isBroken }) {
    kron.task("fetch", { groupRate: "10/1s" }, async ({ group }) => {
      if (!isBroken()) return;
      await kron.queue("fetch").pause({ group: group as string, for: "1m" });
      throw new SnoozeError("1m");
    });
    return () => kron.enqueue("fetch", null, { group: "api.example" });
  },
  "an urgent task starves another"({ kron, isBroken, wait }) {
    kron.queue("billing", { concurrency: 1 });
    kron.task("invoice", { queue: "billing" }, () => undefined);
    kron.task("refresh", { queue: "billing", priority: -1 }, async () => {
      await wait(50_000);
      if (isBroken()) await kron.enqueue("refresh");
    });
    return (minute) => kron.enqueueMany(minute === brokenFromMinute ? jobs("refresh", 2) : jobs("invoice", 1));
  },
  "a hung handler repeats its progress"({ kron, isBroken, wait }) {
    kron.task("convert", { concurrency: 1 }, async ({ progress }) => {
      for (; isBroken(); await wait(30_000)) progress(0.5, "Waiting for the lock");
    });
    return () => kron.enqueue("convert");
  },
};

const normalWorkloads: Record<string, Scenario> = {
  "one customer's endpoint is gone"({ kron }) {
    kron.task("webhook", { retry: { maxAttempts: 12, base: "5m" } }, ({ group }) =>
      assert.notStrictEqual(group, "gone"),
    );
    return async (minute) => {
      if (minute % 10 === 0) await kron.enqueue("webhook", null, { group: `customer-${minute}` });
      if (minute === 12) await kron.enqueueMany(jobs("webhook", 3).map((job) => ({ ...job, group: "gone" })));
    };
  },
  "a long job stays within its timeout"({ kron, wait }) {
    kron.task<number>("encode", { concurrency: 1, timeout: "1h" }, ({ payload }) => wait(payload));
    return (minute) => kron.enqueue("encode", minute === 10 ? 20 * minuteMs : 10_000);
  },
};

/** Returns the alerts that were sent before and after the fix. */
async function play(scenario: Scenario, storage: KronOptions): Promise<string[][]> {
  const clock = new VirtualClock();
  const kron = new Kron({ ...storage, clock, logger: false, notify: [{ task: "page" }] });
  const alerts: string[][] = [[], []];
  let minute = 0;

  kron.task<Notification>("page", ({ payload }) => void alerts[Number(minute >= fixedAtMinute)]?.push(payload.event));
  const step = scenario({
    kron,
    isBroken: () => minute >= brokenFromMinute && minute < fixedAtMinute,
    wait: (ms) => new Promise((resolve) => clock.wakeAfter(ms, resolve)),
  });

  await kron.start();
  try {
    for (; minute < 76; minute += 2) {
      await step(minute);
      await clock.advance("2m");
    }
    return alerts;
  } finally {
    await kron.shutdown({ drain: 0 });
  }
}

function addTests(where: string, storageOf: (n: number) => KronOptions): void {
  test(`${where}, one alert and one follow-up when a database that three tasks need is down`, async () => {
    const [before = [], after = []] = await play(databaseOutage, storageOf(0));
    assert.deepEqual([...before, ...after], ["critical", "critical", "recovered"]);
    assert.deepEqual([before[0], after.at(-1)], ["critical", "recovered"]);
  });

  for (const [n, [name, scenario]] of Object.entries({ ...outages, ...normalWorkloads }).entries()) {
    test(`${where}, ${name in outages ? "one alert" : "no alert"} when ${name}`, async () => {
      assert.deepEqual(
        await play(scenario, storageOf(n + 1)),
        name in outages ? [["critical"], ["recovered"]] : [[], []],
      );
    });
  }
}

addTests("on files", () => ({ dataDir: freshDirectory() }));
test.skipRest(postgresMissing);
addTests("on PostgreSQL", (n) => ({ store: { url: stores.url, schema: `outage_${n}`, lease: "1h" } }));

test.run();
