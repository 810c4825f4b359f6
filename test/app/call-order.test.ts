/** Calls that aren't awaited. `call-pairs.nightly.test.ts` tries every pair in every mode. */

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate } from "node:timers/promises";
import { z } from "zod";
import { ResendQueue } from "../../src/app/runtimes/resend-queue.ts";
import { VirtualClock } from "../../src/testing.ts";
import { createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("call order");

const slowSchema = z.unknown().refine(() => setImmediate(true));

test("no job runs between a pause and a clear", async () => {
  const kron = createKron();
  const ran: unknown[] = [];
  const { queue, enqueue } = kron.task("mail", ({ payload }) => void ran.push(payload));
  await kron.start();

  const calls = [queue.pause(), enqueue("cleared"), queue.clear(), queue.resume()];
  await Promise.all([...calls, enqueue("kept").then((job) => job.result())]);
  assert.deepEqual(ran, ["kept"]);
  await kron.shutdown();
});

test("calls keep their order through validation, the start, and the shutdown", async () => {
  const kron = createKron();
  const mail = kron.task("mail", { schema: slowSchema }, noop);

  const early = [mail.schedule("a", { after: 0 }), kron.start({ setup: () => kron.timers.pause("a") })];
  await Promise.all([...early, mail.enqueue(1, { id: "b", after: "1h" }), kron.jobs.cancel("b")]);
  assert.deepEqual([(await kron.jobs.get("a"))?.state, (await kron.jobs.get("b"))?.state], ["paused", "cancelled"]);

  const [, cleared] = await Promise.all([mail.enqueue(1, { after: "1h" }), mail.queue.clear(), kron.shutdown()]);
  assert.strictEqual(cleared.changedCount, 2);
});

test("a call that waits for another caller's is made in its own caller's async context", async () => {
  const caller = new AsyncLocalStorage<string>();
  const clockReaders = new Set<string | undefined>();
  class WatchedClock extends VirtualClock {
    override nowMs(): number {
      clockReaders.add(caller.getStore());
      return super.nowMs();
    }
  }
  await using kron = createKron({ clock: new WatchedClock() });
  await kron.start();

  const first = caller.run("first", () => kron.queue("mail").pause());
  const second = caller.run("second", () => kron.enqueue("mail", 1, { id: "a" }));
  // From here on, only the part of the call that had to wait can read the clock.
  clockReaders.clear();
  await Promise.all([first, second]);
  assert.ok(clockReaders.has("second"));
});

test("enqueues to an ordered group keep their order through an async schema", async () => {
  await using kron = createKron();
  const ran: unknown[] = [];
  const schema = z.number().refine(async (step) => step > 1 || (await setImmediate(true)));
  const sync = kron.task("sync", { schema, ordered: true }, ({ payload }) => void ran.push(payload));
  await kron.start();

  for (const options of [[], [{ group: "ada" }, { group: "ada", id: "second" }, { group: "ada" }]]) {
    const jobs = await Promise.all([1, 2, 3].map((step, index) => sync.enqueue(step, options[index])));
    await Promise.all(jobs.map((job) => job.result()));
    assert.deepEqual(ran.splice(0), [1, 2, 3]);
  }
});

test("a job that merges within a batch keeps its place, even if the clock ticks during the call", async () => {
  const clock = new VirtualClock();
  await using kron = createKron({ clock });
  const ran: unknown[] = [];
  const { queue } = kron.task("sync", { ordered: true }, ({ payload }) => void ran.push(payload));
  await kron.start();
  await queue.pause();

  const nowMs = clock.nowMs.bind(clock);
  let tickCount = 0;
  clock.nowMs = () => nowMs() + Math.min(tickCount++, 100);
  await kron.enqueueMany(
    ["a", "b", "a"].map((id, payload) => ({ task: "sync", id, payload, group: "acme", unique: "waiting" as const })),
  );

  await queue.resume();
  await clock.advance("1s");
  assert.deepEqual(ran, [2, 1]);
});

test("a stalled call doesn't hold up other queues or tenants", async () => {
  const kron = createKron();
  let validate: (isValid: boolean) => void = noop;
  const validated = new Promise<boolean>((resolve) => (validate = resolve));
  const mail = kron.task("mail", { schema: z.unknown().refine(() => validated) }, noop);
  const print = kron.task("print", noop);
  await kron.start();

  const stalled = [mail.enqueue(1), mail.queue.clear()];
  await print.enqueue();
  stalled.push(kron.jobs.cancelMany({ all: true }));
  await kron.tenant("acme").enqueue(print);

  validate(true);
  await Promise.all(stalled);
  await kron.shutdown();
});

test("a handler can await changes that conflict with its own job", async () => {
  const kron = createKron();
  const queue = kron.queue("mail");
  const mail = kron.task("mail", async () => {
    await Promise.all([queue.pause(), kron.jobs.update("a", { priority: 1 }), queue.clear(), kron.pauseAll()]);
    return "done";
  });
  await kron.start();

  const [job] = await Promise.all([mail.enqueue(1, { id: "a" }), queue.resume()]);
  assert.strictEqual(await job.result(), "done");
  await kron.shutdown();
});

test("a job that moves to a full group doesn't start on its old group's slot", async () => {
  const kron = createKron();
  const finishers = new Map<unknown, () => void>();
  const queue = kron.queue("sync", { groupConcurrency: 1 });
  const work = kron.task("work", { queue: "sync" }, ({ payload }) =>
    payload === "moved" ? undefined : new Promise<void>((resolve) => finishers.set(payload, resolve)),
  );
  await kron.start();
  for (const group of ["ada", "bob"]) await work.enqueue(group, { id: group, group });
  await work.enqueue("moved", { id: "a", group: "bob" });

  finishers.get("bob")?.();
  await Promise.all([work.enqueue("moved", { id: "a", group: "ada", unique: "waiting" }), work.jobs.finished("bob")]);
  assert.deepEqual([(await queue.counts()).running, await kron.jobs.history("a")], [1, []]);

  finishers.get("ada")?.();
  await work.jobs.finished("a");
  await kron.shutdown();
});

test("calls are resent oldest first, whatever order they fail in", async () => {
  const queue = new ResendQueue();
  const failures: (() => void)[] = [];
  const received: string[] = [];
  const call = (name: string) =>
    queue.run({
      send: async () => (failures.length < 2 ? new Promise((_, reject) => failures.push(reject)) : received.push(name)),
      recover: async () => undefined,
    });

  const calls = [call("first"), call("second")];
  failures[1]?.();
  await setImmediate();
  calls.push(call("third"));
  failures[0]?.();

  await Promise.all(calls);
  assert.deepEqual(received, ["first", "second", "third"]);
});

test("calls keep their order while their process takes over as the leader", async () => {
  const dataDir = freshDirectory();
  const [leader, kron] = [createKron({ dataDir }), createKron({ dataDir })];
  await leader.start();
  await kron.start().catch(() => kron.start({ attach: true }));
  await leader.shutdown();

  const calls: Promise<unknown>[] = [];
  let hasSettled = false;
  while (!hasSettled) {
    const call = kron.enqueue("mail", calls.length, { id: "b", unique: "waiting" });
    calls.push(call.then(({ isDuplicate }) => isDuplicate).finally(() => (hasSettled = true)));
    await setImmediate();
  }

  assert.strictEqual((await Promise.all(calls)).lastIndexOf(false), 0);
  assert.strictEqual((await kron.jobs.get("b"))?.payload, calls.length - 1);
  await kron.shutdown();
});

test.run();
