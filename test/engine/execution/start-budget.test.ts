import { equal, is, ok } from "uvu/assert";
import { manyStarts, StartQueue, startBudgetMs } from "../../../src/attempts/start-queue.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { parseQueueLimits } from "../../../src/core/options/queue-options.ts";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import type { QueueDeclaration } from "../../../src/core/policy/queue.ts";
import { encodeLimits } from "../../../src/core/policy/queue-limits.ts";
import { BatchCollector, batch } from "../../../src/handler/batch.ts";
import type { Callback } from "../../../src/handler/run-context.ts";
import { systemClock } from "../../../src/system/system.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { createBlocker } from "../../support/blocker.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { RigApp } from "../../support/rig-app.ts";
import { suite } from "../../support/suite.ts";

type JobOptions = Pick<ScheduleOptions, "timeout" | "retry" | "expireAfter">;

const test = suite("the time budget for starts");

/** A backlog of thumbnails, whose handlers block the event loop. */
class Studio {
  readonly rig = new EngineRig();
  readonly block = createBlocker(this.rig.clock);
  readonly started: string[] = [];
  app: RigApp | undefined;
  peakPerTurn = 0;
  #countThisTurn = 0;

  static async open(place: "engine" | "app", count: number, options: JobOptions = {}): Promise<Studio> {
    const studio = new Studio();
    const { rig } = studio;
    if (place === "app") studio.app = await RigApp.start(rig);
    const jobs = idsUpTo(count).map((id) => rig.schedule(id, { task: "resize", after: 0, ...options }));
    await rig.settle(Promise.all(jobs));
    return studio;
  }

  /** Defines the task, and lets only the first slice of its handlers start. */
  async work(blockMs: number, rest: Callback = () => undefined, limits = {}): Promise<void> {
    const { clock, log } = this.rig;
    const handler: Callback = (context) => {
      if (this.#countThisTurn++ === 0) setImmediate(() => (this.#countThisTurn = 0));
      this.peakPerTurn = Math.max(this.peakPerTurn, this.#countThisTurn);
      this.started.push(context.timerId);
      this.block(blockMs);
      return rest(context);
    };

    log.isHeld = true;
    (this.app ?? this.rig).task("resize", handler, limits);
    await clock.advance(0);
    log.release();
    await clock.settle();
  }

  /** Like `work`, in calls of three that all have a slot. `started` gets the IDs of each call. */
  async workInBatches(blockMs: number): Promise<void> {
    const { clock, log } = this.rig;
    const handler = batch({ size: 3, wait: 0 }, (jobs) => {
      this.started.push(jobs.map(({ timerId }) => timerId).join(" "));
      this.block(blockMs);
    });
    const collector = BatchCollector.of(handler, () => clock) as BatchCollector;
    const limits = { ...collector.limits, ...parseQueueLimits({ concurrency: 8 }) };

    log.isHeld = true;
    const declaration: QueueDeclaration = ["resize", ["resize"], ...encodeLimits(limits)];
    (this.app ?? this.rig).task("resize", collector.watch(collector.handle));
    if (this.app === undefined) this.rig.engine.queues.declare(declaration);
    else this.rig.engine.apps.registry.addTasks(this.app.app, ["resize"], [declaration]);
    this.rig.engine.onTasksChanged();
    await clock.advance(0);
    log.release();
    await clock.settle();
  }

  countOf(kind: number): number {
    return this.rig.store
      .entries()
      .flatMap(([, ...records]) => records)
      .filter((record) => record[0] === kind).length;
  }
}

const idsUpTo = (count: number): string[] => Array.from({ length: count }, (_, n) => `photo-${n}`);
const endings: Record<string, Callback> = { sync: () => undefined, async: async () => undefined };
const untilAborted: Callback = ({ signal }) =>
  new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

for (const place of ["engine", "app"] as const) {
  for (const [kind, rest] of Object.entries(endings)) {
    test(`${place}: ${kind} handlers yield to the event loop, and start in order`, async () => {
      const studio = await Studio.open(place, 200);
      await studio.work(0.3 * startBudgetMs, rest);
      await studio.rig.clock.advance("1s");

      equal(studio.started, idsUpTo(200));
      equal([studio.peakPerTurn, studio.countOf(Kind.RUN_RELEASED)], [4, 0]);
    });
  }

  test(`${place}: many very short handlers yield before their budget is spent`, async () => {
    const studio = await Studio.open(place, 200);
    await studio.work(startBudgetMs / manyStarts / 2, endings.sync);
    await studio.rig.clock.advance("1s");

    equal([studio.started, studio.peakPerTurn], [idsUpTo(200), manyStarts]);
  });

  test(`${place}: a long wait for the event loop doesn't release a job, or count toward its timeout`, async () => {
    const studio = await Studio.open(place, 64, { timeout: "1s", retry: false });
    await studio.work(50, () => studio.rig.sleep(0));
    await studio.rig.clock.advance("1s");

    equal([studio.countOf(Kind.RUN_SUCCEEDED), studio.countOf(Kind.RUN_RELEASED)], [64, 0]);
  });

  test(`${place}: a job keeps its slot while it waits, and times out once it has started`, async () => {
    const studio = await Studio.open(place, 20, { timeout: "1m", retry: false });
    await studio.work(2, untilAborted, { concurrency: 8 });
    equal([studio.started.length, studio.rig.engine.runningCount], [1, 8]);

    await studio.rig.clock.advance("59s");
    equal(studio.started, idsUpTo(8));
    await studio.rig.clock.advance("2s");
    equal(studio.started, idsUpTo(16));
  });

  test(`${place}: a job that's cancelled while it waits is never called`, async () => {
    const studio = await Studio.open(place, 4);
    await studio.work(2);
    const cancelled = studio.rig.changeJob("photo-2", "cancel", { abort: true });
    await studio.rig.settle(cancelled);
    await studio.rig.clock.advance("1s");

    equal([studio.started, studio.rig.engine.runningCount], [["photo-0", "photo-1", "photo-3"], 0]);
  });

  test(`${place}: a job that expires while it waits is never called`, async () => {
    const studio = await Studio.open(place, 4, { expireAfter: "1s" });
    await studio.work(2);
    studio.block(1_100);
    await studio.rig.clock.advance("1s");

    equal([studio.started, studio.countOf(Kind.RUN_EXPIRED)], [idsUpTo(1), 3]);
  });

  test(`${place}: a batch doesn't wait for a job that was cancelled before its turn`, async () => {
    const studio = await Studio.open(place, 6, { timeout: "500ms", retry: false });
    await studio.workInBatches(2);
    await studio.rig.settle(studio.rig.changeJob("photo-4", "cancel", { abort: true }));
    await studio.rig.clock.advance("2s");

    equal(studio.started, ["photo-0 photo-1 photo-2", "photo-3 photo-5"]);
    is(studio.countOf(Kind.RUN_SUCCEEDED), 5);
  });

  test(`${place}: stopping gives back the jobs that wait, without using up an attempt`, async () => {
    const studio = await Studio.open(place, 4, { retry: false });
    await studio.work(2);
    if (studio.app === undefined) studio.rig.engine.stopper.abortAll();
    else studio.app.attempts.abortAll("shutdown");
    await studio.rig.clock.advance("1s");

    equal([studio.countOf(Kind.RUN_RELEASED), studio.countOf(Kind.RUN_SUCCEEDED)], [3, 4]);
    equal(studio.started, idsUpTo(4));
  });
}

test("a timeout fires even if nothing is logged after its attempt starts", async () => {
  const studio = await Studio.open("engine", 0);
  const { rig } = studio;
  await rig.add("poster", { task: "resize", after: 0, timeout: "1h" });
  await rig.add("icon", { task: "resize", after: 0, timeout: "10ms", retry: false });
  await studio.work(2, untilAborted);
  await rig.clock.advance("20ms");

  equal([studio.started, rig.engine.runningCount], [["poster", "icon"], 1]);
});

test("an engine or an app isn't idle while jobs wait", async () => {
  for (const place of ["engine", "app"] as const) {
    const studio = await Studio.open(place, 4);
    await studio.work(2);

    let countWhenIdle = 0;
    const onIdle = (): void => {
      countWhenIdle = studio.started.length;
    };
    if (studio.app === undefined) studio.rig.engine.step("drain", onIdle);
    else void studio.app.attempts.whenIdle().then(onIdle);
    await studio.rig.clock.advance("1s");
    is(countWhenIdle, 4, place);
  }
});

test("jobs that wait when their app loses its connection run once it's back", async () => {
  const studio = await Studio.open("app", 4, { retry: false });
  await studio.work(2);
  studio.app?.cut();
  await studio.rig.clock.advance("10ms");
  is(studio.started.length, 1);

  await studio.app?.connect();
  await studio.rig.clock.advance("1s");
  equal([studio.started, studio.countOf(Kind.RUN_SUCCEEDED)], [idsUpTo(4), 4]);
});

test("jobs that wait when their engine steps down run under the next leader", async () => {
  const studio = await Studio.open("engine", 4, { retry: false });
  const { rig } = studio;
  const app = new RigApp(rig, { isRemote: true });
  rig.successor = app.attempts;
  rig.restart();
  await rig.clock.advance(1);
  await studio.work(2);
  rig.engine.step("yield");
  await rig.clock.advance("10ms");
  is(studio.started.length, 1);

  rig.successor = undefined;
  rig.restart();
  await rig.clock.settle();
  await app.connect();
  await studio.work(0);
  await rig.clock.advance("1m");
  equal([studio.started, studio.countOf(Kind.RUN_SUCCEEDED)], [idsUpTo(4), 4]);
});

test("a batch's jobs start in one turn, and a drain can start all that wait", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const block = createBlocker(clock);
  let count = 0;
  const starts: StartQueue<{ call: { id: number; size: number } }> = new StartQueue({
    clock,
    start: () => {
      count += 1;
      block(startBudgetMs);
    },
    onTurn: () => starts.startWaiting(),
  });

  for (let key = 0; key < 15; key++) starts.add(key, { call: { id: Math.floor(key / 5), size: 5 } });
  is(count, 5);
  starts.startWaiting({ ignoresBudget: true });
  ok(count === 15 && starts.size === 0);
});

test("with a real clock, the next slice doesn't wait for a timeout", async () => {
  const real = systemClock();
  const { promise: allStarted, resolve } = Promise.withResolvers<void>();
  let [blockedMs, turnCount, timeoutCount] = [0, 0, 0];
  const starts: StartQueue<object> = new StartQueue({
    clock: {
      ...real,
      monotonicMs: () => blockedMs,
      wakeAfter: (...args) => {
        timeoutCount += 1;
        return real.wakeAfter(...args);
      },
    },
    start: () => {
      blockedMs += 2 * startBudgetMs;
      if (blockedMs === 10 * startBudgetMs) resolve();
    },
    onTurn: () => {
      turnCount += 1;
      starts.startWaiting();
    },
  });

  for (let key = 0; key < 5; key++) starts.add(key, {});
  await allStarted;
  equal([turnCount, timeoutCount], [4, 0]);
});

test.run();
