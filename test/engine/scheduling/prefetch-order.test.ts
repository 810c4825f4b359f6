/**
 * Random stalls and recalls. Every job starts exactly once, and if the queue runs one at a time, they start in exact
 * order.
 */

import { equal, ok } from "uvu/assert";
import { maxPrefetchWaitMs } from "../../../src/attempts/prefetched-jobs.ts";
import { Kind } from "../../../src/core/model/record.ts";
import type { QueueLimitOptions } from "../../../src/core/options/queue-options.ts";
import { parseJobRegistration } from "../../../src/engine/commands/enqueue/parse-job.ts";
import { Enqueuer } from "../../../src/engine/commands/enqueuer.ts";
import type { Callback } from "../../../src/handler/run-context.ts";
import { choose } from "../../lifecycle/sequence.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { RigApp } from "../../support/rig-app.ts";
import { roundsOf, Seeded, seedFromEnvironment } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("order of prefetched jobs");

const heartbeat = "https://example.com/ping";

/** Runs one scenario, and returns how many jobs were released. */
async function checkOrder(seed: number, isAttached: boolean, oneAtATime?: QueueLimitOptions): Promise<number> {
  const random = new Seeded(seed);
  const concurrency = random.pick([2, 8, 16]);
  const rig = new EngineRig({ concurrency });
  const app = isAttached ? await RigApp.start(rig, { concurrency }) : undefined;

  const enqueued: string[] = [];
  const monitored: string[] = [];
  const unprefetchable: string[] = [];
  const started: string[] = [];
  (app ?? rig).task("other", () => rig.sleep(1));
  const work: Callback = ({ timerId, priority }) => {
    if (priority === 0) started.push(timerId);
    return rig.sleep(random.chance(0.01) ? 2 * maxPrefetchWaitMs : random.int(1, 3));
  };
  // With a concurrency of 1, only a queue with a single lane prefetches.
  const tasks = seed % 2 === 0 ? ["work"] : ["work", "sibling"];
  const limits = oneAtATime ?? random.pick([{ concurrency }, { globalConcurrency: 1_000 }]);
  (app ?? rig).task("work", work, limits, ["work", "sibling"]);
  (app ?? rig).task("sibling", work);

  const calls: Promise<unknown>[] = [];
  const enqueue = (options: object): string => {
    const id = `job-${calls.length}`;
    const job = parseJobRegistration(id, { task: "work", ...options }, rig.engine.recurrences, rig.clock.nowMs());
    calls.push(new Enqueuer(rig.engine).enqueue([job]));
    if ("heartbeat" in options) monitored.push(id);
    if ("retry" in options || "heartbeat" in options) unprefetchable.push(id);
    return id;
  };
  const enqueueSome = (): void => {
    for (let count = random.int(1, concurrency); count > 0; count--) {
      const options = random.chance(0.05) ? random.pick([{ retry: false }, { heartbeat }]) : {};
      enqueued.push(enqueue({ ...options, task: random.pick(tasks) }));
    }
  };

  rig.log.isHeld = true;
  for (let step = 0; step < 120; step++) {
    await choose<unknown>(random, [
      [20, enqueueSome],
      [3, () => enqueue({ priority: -1 })],
      [3, () => enqueue({ task: "other", retry: false })],
      [5, () => enqueue({ task: "other", heartbeat })],
      [5, () => enqueue({ task: "other" })],
      [30, () => rig.log.commit(random.int(1, 3))],
      [30, () => rig.clock.advance(random.int(1, 3))],
      [3, () => rig.clock.advance(maxPrefetchWaitMs)],
      [3, () => rig.engine.scheduler.onQueuesChanged()],
      [4, () => app?.halt("blocked")],
      [10, () => app?.wake()],
    ]);
    await rig.clock.settle();
  }

  await app?.wake();
  rig.log.release();
  await rig.clock.advance("1m");
  await Promise.all(calls);

  if (oneAtATime === undefined) equal(started.toSorted(), enqueued.toSorted(), `KRON_SEED=${seed}`);
  else equal(started, enqueued, `KRON_SEED=${seed}`);

  equal(rig.heartbeats.filter(({ step }) => step === "start").length, monitored.length, `KRON_SEED=${seed}`);
  for (const id of unprefetchable)
    equal(rig.runEvents(id), ["RUN_DUE 0", "RUN_STARTED 1", "RUN_SUCCEEDED 1"], `${id}, KRON_SEED=${seed}`);
  assertLogVerifies(rig.store.entries());
  return rig.store.entries().flatMap(([, ...records]) => records.filter(([kind]) => kind === Kind.RUN_RELEASED)).length;
}

for (const isAttached of [false, true]) {
  test(`${isAttached ? "an app" : "the leader"} starts each prefetched job once`, async () => {
    let releasedCount = 0;
    for (let round = 0; round < roundsOf(60); round++)
      releasedCount += await checkOrder(seedFromEnvironment() + round, isAttached);
    ok(releasedCount > 0);
  });

  for (const limit of ["concurrency", "globalConcurrency", "groupConcurrency"]) {
    test(`${isAttached ? "an app" : "the leader"} keeps exact order with a ${limit} of 1`, async () => {
      for (let round = 0; round < roundsOf(10); round++)
        await checkOrder(seedFromEnvironment() + round, isAttached, { [limit]: 1 });
    });
  }
}

test.run();
