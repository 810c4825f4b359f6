/** Prefetching in attached apps, and how jobs are spread over processes. */

import { equal, is, ok } from "uvu/assert";
import { clearQueue } from "../../../src/api/bulk/change-jobs.ts";
import { executeOperation } from "../../../src/api/handlers.ts";
import { getQueue } from "../../../src/api/queues/queue-handlers.ts";
import { afterRecalls } from "../../../src/api/shared/after-recalls.ts";
import { takeReport } from "../../../src/attach/attempt-board.ts";
import { maxPrefetchWaitMs } from "../../../src/attempts/prefetched-jobs.ts";
import { Kind } from "../../../src/core/model/record.ts";
import type { QueueLimitOptions } from "../../../src/core/options/queue-options.ts";
import { parseJobRegistration } from "../../../src/engine/commands/enqueue/parse-job.ts";
import { Enqueuer } from "../../../src/engine/commands/enqueuer.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { RigApp, type RigAppOptions } from "../../support/rig-app.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("prefetching in apps");

const jobIds = Array.from({ length: 30 }, (_, n) => `job-${n}`);

interface Setup {
  /** Default: two slots. */
  readonly app?: RigAppOptions;
  readonly limits?: QueueLimitOptions;
  readonly job?: object;
  /** Runs before the app has the backlog's task. */
  readonly prepare?: (rig: EngineRig, app: RigApp) => Promise<void>;
}

/**
 * Starts an app on a backlog of jobs that take `workMs`, after showing the engine a 1 ms job and a 5 ms write. The log
 * is left held.
 */
async function startBacklog(workMs: number, setup: Setup = {}) {
  const rig = new EngineRig({ concurrency: 2 });
  const app = await RigApp.start(rig, setup.app ?? { concurrency: 2 });
  await setup.prepare?.(rig, app);
  const work = new Work(rig, workMs);
  app.task("work", (context) => (context.timerId === "quick" ? rig.sleep(1) : work.run(context)), setup.limits);
  await rig.add("quick", { task: "work", after: 0 });
  await rig.clock.advance(2);

  rig.log.isHeld = true;
  for (const id of jobIds) void rig.schedule(id, { ...setup.job, task: "work", after: 0 });
  await rig.clock.advance(5);
  for (let write = 0; write < 2; write++) {
    rig.log.commit();
    await rig.clock.settle();
  }
  return { rig, app, work };
}

/** Like `startBacklog`, but checks that jobs were prefetched, and releases the log. */
async function startPrefetching(workMs: number, setup?: Setup) {
  const started = await startBacklog(workMs, setup);
  ok(started.rig.engine.apps.leases.prefetchedCountOf(started.app.app) >= 10);
  started.rig.log.release();
  return started;
}

function idsOf({ contexts }: Work): string[] {
  return contexts.map(({ timerId }) => timerId);
}

function payloadsOf({ contexts }: Work, id: string): unknown[] {
  return contexts.filter(({ timerId }) => timerId === id).map(({ payload }) => payload);
}

function queryContextOf({ engine, commands, runHistory }: EngineRig) {
  return { engine, commands, history: runHistory, events: new EventHub({ has: () => false, emit: () => undefined }) };
}

function enqueue({ engine, clock }: EngineRig, id: string, options: object = {}) {
  const job = parseJobRegistration(id, { task: "work", ...options }, engine.recurrences, clock.nowMs());
  return new Enqueuer(engine).enqueue([job]);
}

/** Lets the backlog finish, and checks that every job ran once, in order, and on its first attempt. */
async function assertDrainsInOrder(rig: EngineRig, work: Work, slots = 2): Promise<void> {
  await rig.clock.advance("10s");
  equal([idsOf(work), work.peakExecuting], [jobIds, slots]);
  ok(work.contexts.every(({ attempt }) => attempt === 1));
  assertLogVerifies(rig.store.entries());
}

for (const [name, setup] of Object.entries({
  shared: {},
  "a queue's": { app: {}, limits: { concurrency: 2 } },
  "a supervisor's": { app: { isOwn: true } },
  "both kinds of": { limits: { concurrency: 3 } },
})) {
  test(`an app refills ${name} slots without hearing from the engine`, async () => {
    const { rig, app, work } = await startBacklog(1, setup);
    app.halt("blocked");
    await rig.clock.advance(9);
    is(work.contexts.length, 20);

    await app.wake();
    rig.log.release();
    await assertDrainsInOrder(rig, work);
  });
}

test("doesn't prefetch at-most-once or rate-limited jobs, or for an app that shares its slots", async () => {
  const rate = "100/s";
  const startSecondInstance = async (rig: EngineRig): Promise<void> => {
    const app = await RigApp.start(rig, { isOwn: true });
    app.task("work", (context) => rig.sleep(context.timerId === "quick" ? 1 : 50));
  };
  const instances = { app: { isOwn: true }, prepare: startSecondInstance };

  for (const setup of [{ job: { retry: false } }, { limits: { rate } }, instances]) {
    const { rig } = await startBacklog(50, setup);
    is(rig.engine.state.runningCount, 2);
  }
});

test("jobs that wait too long go back in order", async () => {
  const { rig, work } = await startPrefetching(2 * maxPrefetchWaitMs, { limits: { concurrency: 2 } });
  await rig.clock.advance(maxPrefetchWaitMs);
  is(rig.engine.state.runningCount, 2);
  await assertDrainsInOrder(rig, work);
});

test("an app that's cut off doesn't start jobs that have waited too long", async () => {
  const { rig, app, work } = await startPrefetching(2 * maxPrefetchWaitMs);
  app.halt("blocked");
  await rig.clock.advance("1s");
  is(work.contexts.length, 2);

  await app.wake();
  await assertDrainsInOrder(rig, work);
});

test("a supervised app's backlog leaves the supervisor its turn, within their limit", async () => {
  const { rig, work } = await startPrefetching(1, { app: { isOwn: true } });
  rig.task("other", work.run);
  await rig.settle(enqueue(rig, "other", { task: "other" }));
  await rig.clock.advance("1s");
  equal([idsOf(work).at(-1), idsOf(work).includes("other"), work.peakExecuting], [jobIds.at(-1), true, 2]);
});

test("a blocked app's prefetched jobs go to another process, or count as running if it may have called them", async () => {
  const { rig, app, work } = await startPrefetching(60_000);
  const other = new Work(rig, 1);
  await rig.clock.settle();
  app.halt("blocked");
  await rig.clock.advance("3s");
  const { running, waiting } = await getQueue(queryContextOf(rig), { queue: "work" });
  equal([running, waiting], [app.app.runCount, jobIds.length - running]);
  ok(running > 2);

  rig.task("work", other.run);
  rig.engine.apps.onThreadHeartbeat(app.attempts.id, takeReport(app.attempts.board.shared));
  await rig.clock.advance("2s");
  equal(idsOf(other).sort(), jobIds.slice(2).sort());

  await app.wake();
  await rig.clock.advance("2m");
  equal(idsOf(work), jobIds.slice(0, 2));
  ok(other.contexts.every(({ attempt }) => attempt === 1));
  assertLogVerifies(rig.store.entries());
});

test("prefetched jobs count as waiting, and clearing the queue cancels them", async () => {
  const { rig, work } = await startPrefetching(30);
  await rig.clock.advance(30);
  const { running, waiting } = await getQueue(queryContextOf(rig), { queue: "work" });
  const { changedCount } = await rig.settle(clearQueue(queryContextOf(rig), { queue: "work" }));
  await rig.clock.advance("1s");
  equal([running, waiting, changedCount, work.contexts.length], [2, 26, 26, 4]);
});

test("a tenant's counts leave out others' prefetched jobs", async () => {
  const { rig } = await startPrefetching(30, {
    async prepare(rig) {
      const input = { tenant: "acme", jobs: [{ task: "work" }] };
      await rig.settle(executeOperation(queryContextOf(rig), "job.enqueue", input, null));
      await new WorkerRig(rig).claimOne("w", { tenant: "acme", tasks: ["work"] });
    },
  });

  const { running, waiting } = await getQueue(queryContextOf(rig), { queue: "work", tenant: "acme" });
  equal([running, waiting], [1, 0]);
});

test("an app refills the slot of an attempt whose lease it lost", async () => {
  const { rig, work } = await startBacklog(30, {
    async prepare(rig, app) {
      app.task("slow", new Work(rig, 60_000).run);
      await rig.add("lost", { task: "slow", after: 0 });
      app.halt("suspended");
      await rig.clock.advance("12s");
      await rig.settle(rig.commands.cancel("lost", false));
      await app.wake();
      await app.connect();
    },
  });

  await rig.clock.advance(30);
  equal([work.contexts.length, work.executing], [4, 2]);
});

test("clearing a queue doesn't wait indefinitely for a blocked app", async () => {
  const { rig, app } = await startPrefetching(60_000);
  app.halt("blocked");
  const cleared = clearQueue(queryContextOf(rig), { queue: "work" });
  await rig.clock.advance("3s");
  is((await cleared).changedCount, jobIds.length - app.app.runCount);
});

test("a cancelled job is recalled, or aborted if it has started in the meantime", async () => {
  const { rig, app, work } = await startPrefetching(30);
  app.halt("blocked");
  await rig.clock.advance(30);
  for (const id of ["job-2", "job-4"]) await rig.settle(rig.commands.cancel(id, true));
  await app.wake();
  ok(work.contexts[2]?.signal.aborted);

  await rig.clock.advance("1s");
  equal(idsOf(work), jobIds.toSpliced(4, 1));
});

test("no prefetched job starts ahead of a more urgent one that has been acknowledged", async () => {
  const workMs = 30;
  const { rig, work } = await startPrefetching(workMs);
  await rig.settle(afterRecalls(rig.engine, enqueue(rig, "urgent", { priority: -1 })));
  const startedCount = idsOf(work).length;

  await rig.clock.advance(maxPrefetchWaitMs + workMs);
  is(idsOf(work)[startedCount], "urgent");
});

test("an urgent job is only acknowledged once a blocked app's prefetched jobs have expired", async () => {
  const { rig, app } = await startPrefetching(30);
  app.halt("blocked");
  let isAcknowledged = false;
  const enqueued = enqueue(rig, "urgent", { priority: -1 });
  void afterRecalls(rig.engine, enqueued).then(() => (isAcknowledged = true));
  await rig.settle(enqueued);

  await rig.clock.advance(maxPrefetchWaitMs / 2);
  is(isAcknowledged, false);
  await rig.clock.advance(maxPrefetchWaitMs / 2);
  is(isAcknowledged, true);
});

for (const limit of ["rate", "groupRate"]) {
  test(`a queue with a ${limit} doesn't prefetch`, async () => {
    const { rig, app } = await startBacklog(30, { limits: { [limit]: "1000/1s" } });
    is(rig.engine.apps.leases.prefetchedCountOf(app.app), 0);
  });
}

test("a prefetched job runs once, with its updated payload", async () => {
  const { rig, work } = await startPrefetching(30);
  const registration = rig.registrationOf("job-3", { task: "work", after: 0, payload: "new" });
  await rig.settle(rig.commands.schedules.scheduleWithLock("job-3", () => ({ ...registration, intent: "edit" })));
  await rig.clock.advance("10s");
  equal(payloadsOf(work, "job-3"), ["new"]);
});

test("a prefetched job that coalesces runs once, with the new payload", async () => {
  const { rig, work } = await startPrefetching(30);
  await rig.settle(enqueue(rig, "job-3", { unique: "waiting", payload: "new" }));
  await rig.clock.advance("10s");
  equal(payloadsOf(work, "job-3"), ["new"]);
});

test("a prefetched job that takes a new payload never gets its old cost back", async () => {
  const { rig, work } = await startPrefetching(30, { job: { cost: 90 } });
  await rig.settle(enqueue(rig, "job-3", { unique: "waiting", payload: "second" }));
  while (!idsOf(work).includes("job-3")) await rig.clock.advance(10);
  await rig.settle(enqueue(rig, "job-3", { unique: "waiting", payload: "third" }));

  const { state } = rig.engine;
  const superseded = [...state.runs.values()].filter(({ payload }) => payload !== null);
  const costs = superseded.map((run) => state.costOf(run.itemIndex, run));
  equal([payloadsOf(work, "job-3"), costs], [["second"], [undefined]]);
});

for (const [name, stop] of Object.entries<(rig: EngineRig, app: RigApp) => unknown>({
  "a pause": ({ engine }) => engine.logWriter.submit([Kind.ALL_PAUSED, "", 0, ""]),
  "draining the app": ({ engine }, { app }) => engine.apps.drain(app),
  "stopping the task": ({ engine }, { app }) => engine.apps.registry.removeHandlers(app, ["work"]),
  "draining the engine": ({ engine }) => engine.step("drain"),
})) {
  test(`${name} recalls prefetched jobs`, async () => {
    const { rig, app, work } = await startPrefetching(30);
    stop(rig, app);
    await rig.clock.advance(40);
    equal([work.contexts.length, rig.engine.state.runningCount], [2, 0]);
  });
}

for (const isFailover of [false, true]) {
  test(`a ${isFailover ? "failover" : "reconnect"} costs prefetched jobs nothing`, async () => {
    const { rig, app, work } = await startPrefetching(30);
    app.cut();
    if (isFailover) rig.restart();
    await rig.clock.advance(40);
    await app.connect();
    await assertDrainsInOrder(rig, work);
  });
}

test("another process takes over the jobs of an app that crashes", async () => {
  const { rig, app } = await startPrefetching(30);
  app.kill();
  const other = new Work(rig, 1);
  rig.task("work", other.run);
  await rig.clock.advance("1m");
  equal(idsOf(other).sort(), jobIds.toSorted());
});

test("an attempt that started before its queue had a limit counts toward it", async () => {
  const rig = new EngineRig();
  const app = await RigApp.start(rig);
  app.task("work", new Work(rig, 60_000).run);
  await rig.settle(enqueue(rig, "long"));

  const work = new Work(rig, 1);
  app.task("work", work.run, { concurrency: 8 });
  await rig.settle(Promise.all(jobIds.map((id) => enqueue(rig, id))));
  await rig.clock.advance(1);
  ok(rig.engine.apps.leases.prefetchedCountOf(app.app) > 0);
  await assertDrainsInOrder(rig, work, 7);
});

test("idle processes take turns", async () => {
  const rig = new EngineRig({ concurrency: 64 });
  const order: number[] = [];
  const processes = [rig, await RigApp.start(rig), await RigApp.start(rig)];
  for (const [index, each] of processes.entries()) each.task("work", () => void order.push(index));

  for (const id of jobIds.slice(0, 6)) {
    await rig.settle(enqueue(rig, id));
    await rig.clock.advance(1);
  }
  equal(order, [0, 1, 2, 0, 1, 2]);
});

test.run();
