/** A queue with a `concurrency` of 1, whose jobs are prefetched by a process other than the engine's. */

import assert from "node:assert/strict";
import { executeOperation, type HandlerName } from "../../../src/api/handlers.ts";
import { maxPrefetchWaitMs } from "../../../src/attempts/prefetched-jobs.ts";
import type { InputOf } from "../../../src/contract/operations.ts";
import { parseQueueLimits } from "../../../src/core/options/queue-options.ts";
import { encodeLimits } from "../../../src/core/policy/queue-limits.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import type { Callback } from "../../../src/handler/run-context.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { RigApp, type RigAppOptions } from "../../support/rig-app.ts";
import { RigWorker } from "../../support/rig-worker.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("one job at a time in another process");
const ids = Array.from({ length: 80 }, (_, n) => `job-${n}`);

interface Process {
  /** Its handlers carry on, but it neither reads nor sends. */
  halt(condition: "blocked"): void;
  wake(): Promise<void>;
  kill(): void;
  /** Reaches the current engine. */
  connect(): Promise<void>;
}

type Start<Started = Process> = (rig: EngineRig, handler: Callback) => Promise<Started>;

function appWith(options: RigAppOptions): Start {
  return async (rig, handler) => {
    const app = await RigApp.start(rig, options);
    app.task("work", handler, { concurrency: 1 });
    return app;
  };
}

const serialQueue = ["work", ["work"], ...encodeLimits(parseQueueLimits({ concurrency: 1 }))] as const;
const startWorker = (rig: EngineRig, handler: Callback): Promise<RigWorker> =>
  RigWorker.start(rig, { tasks: ["work", "other"], queues: [serialQueue] }, handler);

const kinds: Readonly<Record<string, Start>> = {
  "a supervised app": appWith({ isOwn: true }),
  "an app on another machine": appWith({ isRemote: true }),
  "a worker": startWorker,
};

/** Returns in the middle of a backlog of 1 ms jobs, on a disk that takes 5 ms for a write. */
async function startBacklog<Started extends Process>(
  start: Start<Started>,
  handle: (id: string) => unknown = () => undefined,
) {
  const rig = new EngineRig();
  const work = new Work(rig, 1);
  const process = await start(rig, async (context) => {
    await work.run(context);
    await handle(context.jobId);
  });

  const execute = <Name extends HandlerName>(name: Name, input: InputOf<Name>) => {
    const { engine, commands, runHistory: history } = rig;
    const events = new EventHub({ has: () => false, emit: () => undefined });
    return executeOperation({ engine, commands, history, events }, name, input, null);
  };
  const enqueue = (id: string, options: object = {}) =>
    execute("job.enqueue", { jobs: [{ id, task: "work", ...options }] });
  const order = (): string[] => work.contexts.map(({ jobId }) => jobId);

  let writeCount = 0;
  const writeUntil = async (isDone: () => boolean): Promise<void> => {
    for (let count = 0; !isDone(); count++, writeCount++) {
      assert.ok(count < 400, `Stuck after ${order().at(-1)}`);
      await rig.clock.advance("5ms");
      rig.log.commit();
      await rig.clock.settle();
    }
  };

  /** Resolves to the number of jobs that had started when the change was acknowledged. */
  const acknowledge = async (change: Promise<unknown>): Promise<number> => {
    let startedCount: number | undefined;
    void change.then(() => (startedCount = work.contexts.length));
    await writeUntil(() => startedCount !== undefined);
    return startedCount ?? 0;
  };

  const finish = async (maxExecuting = 1): Promise<string[]> => {
    rig.log.release();
    await rig.clock.advance("2m");
    assert.ok(work.peakExecuting <= maxExecuting);
    assertLogVerifies(rig.store.entries());
    return order();
  };

  await rig.settle(execute("job.enqueue", { jobs: ids.map((id) => ({ id, task: "work" })) }));
  rig.log.isHeld = true;
  await writeUntil(() => work.contexts.length >= 20);
  return { rig, process, work, execute, enqueue, order, writeUntil, acknowledge, finish, writes: () => writeCount };
}

/** Starts another process, and returns a function that lists the jobs that it has started. */
async function join(rig: EngineRig, start: Start): Promise<() => string[]> {
  const work = new Work(rig, 1);
  rig.log.release();
  await start(rig, work.run);
  return () => work.contexts.map(({ jobId }) => jobId);
}

function assertInOrder(started: readonly string[]): void {
  assert.deepEqual(
    started,
    ids.filter((id) => started.includes(id)),
  );
}

for (const [kind, start] of Object.entries(kinds)) {
  test(`${kind} doesn't wait for a write for each job`, async () => {
    const { rig, work, writeUntil, writes, finish } = await startBacklog(start);
    assert.ok(rig.engine.state.runningCount > 3);

    await writeUntil(() => work.contexts.length === ids.length);
    assert.ok(writes() < ids.length / 3);
    assert.deepEqual(await finish(), ids);
  });

  test(`${kind} gives nothing back for a job that joins the back`, async () => {
    const { rig, enqueue, acknowledge, finish } = await startBacklog(start);
    await acknowledge(enqueue("last"));
    assert.deepEqual(await finish(), [...ids, "last"]);
    assert.ok(!ids.some((id) => rig.runEvents(id).some((event) => event.startsWith("RUN_RELEASED"))));
  });

  for (const isHeard of [true, false]) {
    const when = isHeard ? "" : ", even if it doesn't hear the recall";

    test(`${kind} starts an urgent job next once it's acknowledged${when}`, async () => {
      const { process, enqueue, acknowledge, finish } = await startBacklog(start);
      if (!isHeard) process.halt("blocked");
      const startedCount = await acknowledge(enqueue("urgent", { priority: -1 }));
      await process.wake();
      assert.deepEqual(await finish(), ids.toSpliced(startedCount, 0, "urgent"));
    });

    test(`${kind} starts nothing once a pause is acknowledged${when}`, async () => {
      const { rig, process, execute, acknowledge, finish } = await startBacklog(start);
      if (!isHeard) process.halt("blocked");
      const startedCount = await acknowledge(execute("queue.pause", { queue: "work" }));
      await process.wake();
      assert.equal((await finish()).length, startedCount);

      await rig.settle(execute("queue.resume", { queue: "work" }));
      assert.deepEqual(await finish(), ids);
    });
  }

  test(`${kind} starts the urgent job that a handler enqueues next`, async () => {
    const backlog = await startBacklog(
      start,
      (id): unknown => id === "job-40" && backlog.enqueue("urgent", { priority: -1 }),
    );
    await backlog.writeUntil(() => backlog.order().includes("job-41"));
    assert.deepEqual(await backlog.finish(), ids.toSpliced(41, 0, "urgent"));
  });

  test(`${kind} doesn't start jobs that it reads late, ahead of their recall`, async () => {
    const { rig, process, work, enqueue, acknowledge, finish } = await startBacklog(start);
    // Its results have been sent, so more jobs are on their way.
    await rig.clock.advance("5ms");
    process.halt("blocked");
    const startedCount = await acknowledge(enqueue("urgent", { priority: -1 }));

    await process.wake();
    assert.equal(work.contexts.length, startedCount);
    assert.deepEqual(await finish(), ids.toSpliced(startedCount, 0, "urgent"));
  });

  test(`${kind} keeps the order around a job that's cancelled`, async () => {
    const { rig, work, acknowledge, finish } = await startBacklog(start);
    const id = ids[work.contexts.length + 8] ?? "";
    await acknowledge(rig.changeJob(id, "cancel"));
    assert.deepEqual(
      await finish(),
      ids.filter((each) => each !== id),
    );
  });

  test(`${kind} keeps the order when a job is slow, and retries a failed one last`, async () => {
    let hasFailed = false;
    const { rig, writeUntil, order, finish } = await startBacklog(start, async (id) => {
      if (id === "job-30") await rig.sleep(3 * maxPrefetchWaitMs);
      if (id !== "job-50" || hasFailed) return;
      hasFailed = true;
      throw new Error("boom");
    });

    await writeUntil(() => order().includes("job-60"));
    assert.deepEqual(await finish(), [...ids, "job-50"]);
  });

  test(`${kind} shares the queue with one that joins, and each keeps the order`, async () => {
    const { rig, finish } = await startBacklog(start);
    const joined = await join(rig, start);
    const first = await finish();

    assert.ok(joined().length > 10);
    assert.deepEqual([...first, ...joined()].sort(), ids.toSorted());
    for (const started of [first, joined()]) assertInOrder(started);
  });

  for (const hasFailover of [false, true]) {
    test(`${kind} that's killed${hasFailover ? " with the leader" : ""} is replaced in order`, async () => {
      const { rig, process, order } = await startBacklog(start);
      const before = order();
      process.kill();
      if (hasFailover) rig.restart();

      const joined = await join(rig, start);
      await rig.clock.advance("2m");
      assertInOrder(joined());
      assert.deepEqual([...new Set([...before, ...joined()])], ids);
    });
  }

  test(`${kind} keeps the order through a failover, and repeats nothing`, async () => {
    const { rig, process, finish } = await startBacklog(start);
    rig.restart();
    await process.connect();
    assert.deepEqual(await finish(), ids);
  });
}

for (const [mishap, disturb] of Object.entries({
  late: (rig: EngineRig) => rig.sleep(8),
  lost: () => Promise.reject(new KronError("KRON_DISCONNECTED", "The response was lost")),
})) {
  test(`a worker keeps the order when a response is ${mishap}`, async () => {
    const { rig, process, order, writeUntil, finish } = await startBacklog(startWorker);
    const disturbOnce = (): unknown => {
      process.intercept = () => undefined;
      return disturb(rig);
    };
    process.intercept = (claims) => (claims.some(({ jobId }) => jobId === "job-50") ? disturbOnce() : undefined);

    await writeUntil(() => order().includes("job-70"));
    assert.deepEqual(await finish(), ids);
  });
}

test("a worker's series doesn't hold up its other queues", async () => {
  const { enqueue, acknowledge, order, writeUntil, finish } = await startBacklog(startWorker);
  const startedCount = await acknowledge(enqueue("other", { task: "other" }));
  await writeUntil(() => order().includes("other"));
  assert.ok(order().indexOf("other") <= startedCount + 5);
  assert.deepEqual(
    (await finish(2)).filter((id) => id !== "other"),
    ids,
  );
});

test.run();
