/** Producers that share a data directory. See `postgres/producers.integration.test.ts` for a store. */

import { equal, is } from "uvu/assert";
import { systemClock } from "../../src/system/system.ts";
import { codeOf, createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("producer");

test("a producer that shares its workers' code leaves the directory, timers, and jobs to them", async () => {
  const start = async (role: "producer" | "worker", options: object = {}) => {
    const kron = createKron({ role, ipc: true, ...options });
    const whoRan = kron.task("who", () => role);
    await kron.schedule("tick", { every: "1h" }, () => role);
    await kron.start();
    return { kron, whoRan };
  };
  const { kron: producer, whoRan } = await start("producer");
  const early = whoRan.enqueue();

  const { kron: worker } = await start("worker", { dataDir: (await producer.runtime()).dataDir });
  const job = await early;
  producer.task("late", () => "producer");

  is(await job.result(), "worker");
  is(await (await producer.timers.trigger("tick")).result(), "worker");
  equal(
    (await producer.queues()).map(({ name, processCount }) => [name, processCount]),
    [["who", 1]],
  );
  is(await codeOf(() => producer.schedule("other", { after: "1h" }, () => undefined)), "KRON_OPTION_INVALID");
  await producer.shutdown();
  await worker.shutdown();
});

test("a producer rejects every change that it can't store yet, and start() doesn't apply it", async () => {
  const worker = createKron({ ipc: true });
  await worker.start();
  const producer = createKron({ role: "producer", dataDir: (await worker.runtime()).dataDir });
  const report = producer.task("report", () => undefined);

  for (const kron of [producer, producer.tenant("acme")]) {
    const changes = [
      () => kron.schedule("once", { task: "report", after: "1h" }),
      () => kron.enqueue("report"),
      () => kron.timers.update("nightly", { cron: "0 3 * * *" }),
      () => kron.timers.cancel("nightly"),
      () => kron.timers.trigger("nightly"),
      () => kron.pauseAll(),
      () => kron.queue("report").pause(),
      () => kron.jobs.cancelMany({ task: "report" }),
      () => report.enqueue(),
    ];
    for (const change of changes) is(await codeOf(change), "KRON_NOT_STARTED", String(change));
  }

  // A call waits for a start that's in progress.
  await Promise.all([producer.start(), producer.schedule("stored", { task: "report", every: "1h" })]);
  equal(
    (await worker.list()).map(({ id }) => id),
    ["stored"],
  );
  equal(await worker.pauses(), []);
  await producer.shutdown();
  await worker.shutdown();
});

test("jobs start in call order, even if a later one took longer to send", async () => {
  const worker = createKron({ ipc: true });
  await worker.start();
  const real = systemClock();
  let [nowMs, stepMs] = [real.nowMs(), 0];
  const tick = (): number => {
    nowMs += stepMs;
    return nowMs;
  };
  const clock = { nowMs: tick, monotonicMs: () => real.monotonicMs(), wakeAfter: real.wakeAfter.bind(real) };
  const producer = createKron({ role: "producer", dataDir: (await worker.runtime()).dataDir, clock });
  await producer.start();

  const first = await producer.enqueue("note", 1);
  stepMs = 60_000;
  const second = await producer.enqueue("note", 2);

  const payloads: unknown[] = [];
  worker.task("note", ({ payload }) => void payloads.push(payload));
  await Promise.all([first.result(), second.result()]);
  equal(payloads, [1, 2]);
  await producer.shutdown();
  await worker.shutdown();
});

test("an unknown role is rejected, and so is a producer in a cluster", async () => {
  is(await codeOf(() => createKron({ role: "web" as never })), "KRON_OPTION_INVALID");
  is(await codeOf(() => createKron({ role: "producer", cluster: {} as never })), "KRON_OPTION_INVALID");
});

test("a producer's start stores its task timers, and leaves the rest to the workers", async () => {
  await using worker = createKron({ ipc: true });
  await worker.start();
  await using producer = createKron({ dataDir: (await worker.runtime()).dataDir });

  for (const _ of ["boot", "reload"]) {
    await producer.schedule("report", { task: "report", every: "1h" });
    await producer.schedule("tick", { every: "1h" }, () => undefined);
    await producer.configure({ role: "producer" }).start();
    equal(
      (await worker.list()).map(({ id }) => id),
      ["report"],
    );
  }
});

test.run();
