/** Hand-written scripts, for what the random sequences don't reach. */

import assert from "node:assert/strict";
import { until } from "../../scripts/harness/deadline.ts";
import { codeOf } from "../support/runtimes.ts";
import type { JobOptions, JobView } from "../support/shipped.ts";
import { receivedValue, sentValue } from "../support/typed-values.ts";
import { withoutTimer } from "./sequences.ts";
import { createOrder } from "./tasks.ts";
import { futureDate, type Script, type ScriptContext } from "./trace.ts";

const at = futureDate();

const payloads: Readonly<Record<string, unknown>> = {
  undefined: undefined,
  null: null,
  empty: ["", 0, false, {}, [], { missing: undefined }],
  numbers: [0.1, 1e21, 2 ** 53, 2 ** 60, 1e-7, 5n, 2n ** 64n - 1n],
  text: ["a\0b\n\\'", "é😀", "😀".slice(0, 1)],
  dates: [{ $datetime: "x" }, new Date(-1e12)],
  bytes: new Uint8Array(3),
  prototype: JSON.parse('{"__proto__":{"a":1},"constructor":1}'),
  deep: JSON.parse("[".repeat(28) + "]".repeat(28)),
  map: new Map(),
  NaN: Number.NaN,
};

const jobOptions: Readonly<Record<string, object>> = {
  milliseconds: { at: at.getTime() },
  dateLike: { at: { getTime: () => at.getTime() } },
  delay: { at: undefined, after: "1h" },
  many: { tags: ["a", "b"], group: "g", priority: -3, maxAttempts: 9, timeout: "1m", history: { age: "1h" } },
  cost: { cost: 12_345 },
  negativeCost: { cost: -1 },
  noRetry: { retry: false },
  infinite: { maxAttempts: Number.POSITIVE_INFINITY },
  function: { retry: { when: () => false } },
  numericGroup: { group: 7 },
  nulls: { group: null, priority: null },
  undefined: { group: undefined, unique: undefined, retry: { base: undefined } },
  noDependencies: { dependsOn: [] },
  typo: { delay: 5 },
  badDelay: { at: undefined, after: "soon" },
  punctuation: { id: "a/b c?é%" },
  emptyId: { id: "" },
};

export const scripts: Readonly<Record<string, Script>> = {
  async "enqueue, trigger, and update keep a payload's types, as do results and views"({ writer, kron }) {
    assert.deepEqual(await (await writer.enqueue("mirror", sentValue, { id: "job" })).result(), receivedValue);
    assert.deepEqual((await kron.jobs.get("job"))?.payload, receivedValue);
    assert.deepEqual((await kron.jobs.history("job"))[0]?.result, receivedValue);

    await writer.schedule("timer", { task: "mirror", every: "1d", payload: "the timer's" });
    const resultFor = async (payload: unknown) => (await kron.timers.trigger("timer", { payload })).result();
    assert.deepEqual(await resultFor(sentValue), receivedValue);
    assert.deepEqual(await resultFor(Buffer.of(1)), Buffer.of(1));
    assert.strictEqual(await resultFor(null), null);
    assert.strictEqual(await resultFor(undefined), "the timer's");

    await kron.timers.update("timer", { payload: sentValue });
    assert.deepEqual(await resultFor(undefined), receivedValue);
  },

  async "unusual payloads"({ writer, note }) {
    const mirror = async (payload: unknown) => (await writer.enqueue("mirror", payload)).result();
    for (const [name, payload] of Object.entries(payloads)) await note(name, mirror(payload));
  },

  async "unusual options"({ writer, kron, note }) {
    const store = async (options: JobOptions) => {
      const { id } = await writer.enqueue("context", 1, options);
      return Promise.all([kron.jobs.get(id), kron.timers.get(id)]);
    };
    for (const [id, options] of Object.entries(jobOptions)) await note(id, store({ id, at, ...options }));
  },

  async "a job gets its task's defaults, including its deadline"({ writer, note }) {
    await note("context", (await writer.enqueue("context", null, { group: "g" })).result());
    await note("expired", (await writer.enqueue("context", null, { at: "2020-01-01T00:00Z" })).finished());
  },

  async "a job runs as soon as it's promoted, moved, or requested again"({ writer, kron }) {
    const promoted = await writer.enqueue("mirror", 1, { after: "1h" });
    await kron.jobs.promote(promoted.id);
    assert.strictEqual(await promoted.result(), 1);

    const moved = await writer.enqueue("mirror", 2, { at });
    await kron.jobs.update(moved.id, { after: 0 });
    assert.strictEqual(await moved.result(), 2);

    for (const payload of [3, 4, 5])
      assert.strictEqual(
        await (await writer.enqueue("mirror", payload, { id: "a", unique: "waiting" })).result(),
        payload,
      );
  },

  async "a job that's unique while unfinished ignores requests until then"({ writer, kron }) {
    const options = { id: "a", unique: "unfinished", after: "1h" } as const;
    for (const first of [10, 20]) {
      await writer.enqueueMany([first, first + 1].map((payload) => ({ task: "mirror", payload, ...options })));
      const ignored = await writer.enqueue("mirror", first + 2, options);

      await kron.jobs.promote("a");
      assert.strictEqual(await ignored.result(), first);
    }
  },

  async "a duplicate changes neither the payload nor the due time"({ writer, kron, note }) {
    for (const day of [1, 2]) await note("enqueue", writer.enqueue("mirror", day, { id: "a", at: futureDate(day) }));
    await note("get", kron.jobs.get("a"));
  },

  async "an ID names one job, and a job can read and cancel itself"({ writer, kron }) {
    const short = await writer.enqueue("ship", null, { id: "ship:4" });
    const long = await writer.enqueue("ship", "ship:4", { id: "ship:42" });

    await kron.jobs.cancel("ship:4");
    assert.deepEqual([(await short.get())?.state, (await long.get())?.state], ["cancelled", "waiting"]);
    await long.cancel();
    assert.strictEqual((await long.get())?.state, "cancelled");
  },

  async "an ordered group runs in the order of the calls"({ writer, starts }) {
    const numbers = [...Array(8).keys()];
    const jobs = [];
    for (const number of numbers) jobs.push(await writer.enqueue("ordered", createOrder(number), { group: "g" }));

    await Promise.all(jobs.map((job) => job.result()));
    assert.deepEqual(starts, numbers);
  },

  async "a paused group holds only its own jobs"({ writer, kron, note }) {
    await kron.queue("mirror").pause({ group: "x" });
    const held = await writer.enqueue("mirror", 1, { group: "x" });
    await note("other", (await writer.enqueue("mirror", 2, { group: "y" })).result());
    await note("held", held.get());

    await kron.queue("mirror").resume({ group: "x" });
    await note("resumed", held.result());
  },

  async "a paused task holds its future jobs"({ writer, kron, note }) {
    await kron.queue("mirror").pause({ task: "mirror" });
    const held = await writer.enqueue("mirror", 1);
    await note("held", held.get());

    await kron.queue("mirror").resume({ task: "mirror" });
    await note("resumed", held.result());
  },

  async "jobs are counted by group, task, and error"({ writer, kron }) {
    for (const group of ["acme", "acme", "globex"]) await writer.enqueue("mirror", 1, { group, at });
    const countBy = async (by: "group" | "task" | "error") => {
      const { count, items, omittedCount } = await kron.jobs.count({ state: "scheduled", by, limit: 1 });
      return [count, items[0]?.key, items[0]?.count, omittedCount];
    };

    assert.deepEqual(await countBy("group"), [3, "acme", 2, 1]);
    assert.deepEqual(await countBy("task"), [3, "mirror", 3, 0]);
    assert.deepEqual(await countBy("error"), [3, null, 3, 0]);
  },

  async "a batch gets several jobs in one call"({ writer }) {
    const jobs = await writer.enqueueMany(Array.from({ length: 6 }, () => ({ task: "triple" })));
    assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [3, 3, 3, 3, 3, 3]);
  },

  async "a partial batch waits, a call has one group, and a rate counts calls"({ writer, kron, note }) {
    const enqueue = (id: string) => writer.enqueue("pair", id, { id, group: id.slice(0, 1) });
    const cancelled = await enqueue("x0");
    assert.strictEqual((await cancelled.get())?.state, "waiting");
    await cancelled.cancel();

    for (const id of ["x1", "y1", "x2", "y2", "x3", "x4", "x5", "x6"]) await enqueue(id);
    const calls = await Promise.all(["x1", "y1", "x3"].map(async (id) => (await kron.jobs.finished(id)).result));
    assert.deepEqual(calls.map(String), ["x1,x2", "y1,y2", "x3,x4"]);
    assert.strictEqual((await kron.jobs.get("x5"))?.state, "waiting");
    await note("clear", kron.queue("pair").clear());
  },

  async "a rate saves up for a costly job, until it's cancelled"({ writer, kron, note, starts }) {
    const enqueue = (cost: number) => writer.enqueue("metered", createOrder(cost), { id: `cost-${cost}`, cost });
    await (await enqueue(6)).result();
    const [costly, cheap] = [await enqueue(5), await enqueue(4)];
    await (await writer.enqueue("metered", createOrder(11), { group: "other", cost: 11 })).result();
    await note("waiting", costly.get());
    assert.deepEqual(starts, [6, 11]);

    await kron.jobs.cancel(costly.id);
    assert.strictEqual(await cheap.result(), 4);
  },

  async "a group's own rate applies to its waiting jobs, and to no other group"({ writer, kron, operator, note }) {
    const enqueue = (group: string) => writer.enqueue("metered", createOrder(1), { group, cost: 5 });
    const limits = { group: "free", groupRate: "5/1d", groupConcurrency: 1 };
    assert.strictEqual(await codeOf(() => kron.queue("metered").update(limits)), "KRON_FORBIDDEN");
    await operator.queue("metered").update(limits);

    await (await enqueue("free")).result();
    const held = await enqueue("free");
    for (const group of ["paid", "paid"]) await (await enqueue(group)).result();
    assert.strictEqual((await held.get())?.state, "waiting");
    await note("held", held.get());

    await operator.queue("metered").update({ group: "free", groupRate: null, groupConcurrency: null });
    await note("released", held.result());
  },

  async "a failed call is retried whole under a rate"({ writer, kron }) {
    const jobs = await writer.enqueueMany([{ task: "flaky-pair" }, { task: "flaky-pair" }]);
    for (const job of jobs) {
      await until(async () => (await job.get())?.state === "retrying", "the first call has failed");
      await kron.jobs.retry(job.id);
    }
    assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [2, 2]);
  },

  async "a group pays off a job that costs more than its rate"({ writer }) {
    await (await writer.enqueue("metered", createOrder(1), { cost: 50 })).result();
    const held = await writer.enqueue("metered", createOrder(2));
    await until(
      async () => /cost of 50 until/.test((await held.get())?.delayedBy ?? ""),
      "the debt holds the next job",
    );
    await held.cancel();
  },

  async "repeating the same cursors earns no more attempts"({ writer, kron }) {
    const job = await writer.enqueue("start-over");
    await until(async () => (await job.get())?.state === "retrying", "the first attempt has failed");
    await kron.jobs.retry(job.id);

    const { state } = await job.finished();
    assert.deepEqual([state, (await job.get())?.attempts], ["dead", 2]);
  },

  async "a retry resumes from its cursor"({ writer, kron, note }) {
    const job = await writer.enqueue("resume");
    await until(async () => (await job.get())?.state === "retrying", "the first attempt has failed");
    await note("get", job.get());
    await note("retry", kron.jobs.retry(job.id));
    await note("result", job.result());
  },

  async "a step runs once, through a signal, a sleep, and a retry"({ writer, kron, note, starts }) {
    const job = await writer.enqueue("refund", createOrder(1));
    await note("waiting", reach(job, "scheduled"));
    await note("signal", kron.jobs.signal(job.id, "approval", [at, 5n]));
    await note("repeat", kron.jobs.signal(job.id, "approval", [at, 5n]));
    await note("another value", kron.jobs.signal(job.id, "approval", "rejected"));

    await note("sleeping", reach(job, "scheduled"));
    await note("promote", kron.jobs.promote(job.id));
    await note("failed", reach(job, "retrying"));
    await kron.jobs.retry(job.id);

    const asked = { since: new Date(5), id: 7n };
    assert.deepEqual([await job.result(), starts], [{ asked, approval: [at, 5n], number: 1 }, [1]]);
    await note("finished", job.get());
    await note("too late", kron.jobs.signal(job.id, "other"));
  },

  async "an early signal is kept, and a bad one is rejected"({ writer, kron, note }) {
    const job = await writer.enqueue("compensate", null, { at });
    await note("early", kron.jobs.signal(job.id, "approval", null));
    await note("no job", kron.jobs.signal("missing", "approval"));
    await note("long name", kron.jobs.signal(job.id, "é".repeat(51)));
    await note("large value", kron.jobs.signal(job.id, "large", "x".repeat(20_000)));

    await kron.jobs.promote(job.id);
    assert.strictEqual(((await job.result()) as unknown[])[1], null);
  },

  async "a signal keeps its payload, and holds up no later write"({ writer, kron, note }) {
    const task = "mirror";
    await writer.schedule("once", { task, payload: 1, at });
    await writer.enqueue(task, 1, { id: "job", at });
    for (const id of ["once", "job"]) await kron.jobs.signal(id, "approval");

    const merge = async (): Promise<unknown> => {
      await writer.enqueue(task, 2, { id: "job", unique: "waiting" });
      const [dead] = (await kron.jobs.list({ state: "dead" })).items;
      return { diedOf: dead && (await kron.jobs.finished(dead.id)).error?.code };
    };
    await note("schedule", writer.schedule("once", { task, payload: 2, at }).then(withoutTimer));
    await note("merge", merge());

    assert.strictEqual(await (await writer.enqueue(task, 3)).result(), 3);
    for (const id of ["once", "job"]) assert.strictEqual((await kron.jobs.get(id))?.payload, 1);
  },

  async "a caught failure is replayed, and watch sees the end"({ writer, kron, note, starts }) {
    const job = await writer.enqueue("compensate");
    await note("waiting", reach(job, "scheduled"));

    const states: string[] = [];
    for await (const { state } of kron.jobs.watch(job.id))
      if (states.push(state) === 1) await kron.jobs.signal(job.id, "approval");

    assert.deepEqual([states[0], states.at(-1), starts], ["scheduled", "completed", [0]]);
    assert.deepEqual(await job.result(), [{ name: "NonRetriableError", message: "Declined", code: "E_CARD" }, true]);
  },

  async "a request follows a waiting job, which only its ID can time out"({ writer, kron, note, starts }) {
    const request = (number: number) =>
      writer.enqueue("refund", createOrder(number), { id: "refund", unique: "waiting" });
    const job = await request(1);
    await reach(job, "scheduled");
    assert.strictEqual((await kron.jobs.promoteMany({ task: "refund" })).changedCount, 0);

    await request(2);
    await note("followed", job.get());
    await note("promote", kron.jobs.promote(job.id));
    await until(async () => (await kron.jobs.history(job.id)).length === 1, "the first run has finished");
    // The follow-up is due a millisecond later, which a virtual clock only lets pass for a caller that's waiting.
    const finished = kron.jobs.finished(job.id);
    await until(() => starts.length === 2, "the follow-up has started");

    await note("follow-up", reach(job, "scheduled"));
    await note("cancel", job.cancel());
    assert.deepEqual([(await finished).state, starts], ["cancelled", [1, 2]]);
  },

  async "a dead job restarts from a step, but doesn't replay a failure"({ writer, kron, note }) {
    const job = await writer.enqueue("deliver", createOrder(1, true));
    await reach(job, "scheduled");
    await kron.jobs.signal(job.id, "approval", "ada");
    await job.finished();
    await note("dead", job.get());
    assert.strictEqual((await job.get())?.error?.step, "ship");

    const payload = createOrder(2);
    for (const refused of [
      () => kron.jobs.retry(job.id),
      () => kron.jobs.retry(job.id, { from: "missing" }),
      () => kron.jobs.update(job.id, { payload }),
    ])
      assert.strictEqual(await codeOf(refused), "KRON_JOB_STATE");
    await note("two choices", kron.jobs.retry(job.id, { from: "ship", startOver: true }));
    await note("among the changes", kron.jobs.update(job.id, { payload, startOver: true } as object));

    await note("update", kron.jobs.update(job.id, { payload }, { keepProgress: true }));
    await note("retry", kron.jobs.retry(job.id, { from: "charge" }));
    const steps = { reserved: "order 1, key 0", charged: "order 2, key 4", shipped: "order 2, key 5" };
    assert.deepEqual(await job.result(), { ...steps, approval: "ada" });
    await note("completed", job.get());
  },

  async "a waiting job starts over with its new payload"({ writer, kron, note }) {
    const job = await writer.enqueue("deliver", createOrder(1));
    await reach(job, "scheduled");
    assert.strictEqual(await codeOf(() => kron.jobs.update(job.id, { at })), "KRON_JOB_STATE");
    await note("move", kron.jobs.update(job.id, { at }, { keepProgress: true }));

    await kron.jobs.pause(job.id);
    await kron.jobs.signal(job.id, "approval", "forgotten");
    await note("start over", kron.jobs.update(job.id, { payload: createOrder(2) }, { startOver: true }));
    await note("signal again", kron.jobs.signal(job.id, "approval", "ada"));
    await kron.jobs.resume(job.id);

    const steps = { reserved: "order 2, key 1", charged: "order 2, key 2", shipped: "order 2, key 3" };
    assert.deepEqual(await job.result(), { ...steps, approval: "ada" });
  },

  async "a bulk retry goes back to a wait, whose signal has to be sent again"({ writer, kron, note, tick }) {
    const job = await writer.enqueue("deliver", createOrder(1), { id: "order" });
    await reach(job, "scheduled");
    await kron.jobs.signal(job.id, "approval", "flaky");
    await note("failed", reach(job, "retrying"));

    tick?.();
    await note("no such step", kron.jobs.retryMany({ ids: [job.id] }, { from: "ship" }));
    assert.strictEqual((await kron.jobs.retryMany({ task: "deliver" }, { from: "approval" })).changedCount, 1);
    await note("waiting again", reach(job, "scheduled"));
    await kron.jobs.signal(job.id, "approval", "ada");

    const steps = { reserved: "order 1, key 0", charged: "order 1, key 2", shipped: "order 1, key 3" };
    assert.deepEqual(await job.result(), { ...steps, approval: "ada" });
  },

  async "a step's timeout reaches its catch, or else names the step"({ writer, kron, note, tick }) {
    const caught = await writer.enqueue("stuck", "catch");
    const job = await writer.enqueue("stuck");
    await until(async () => {
      tick?.();
      return (await kron.jobs.count({ state: ["completed", "dead"] })) === 2;
    }, "both steps have timed out");

    assert.strictEqual(await caught.result(), "KRON_STEP_TIMEOUT");
    const { state, error } = await job.finished();
    assert.deepEqual([state, error?.code, error?.step], ["dead", "KRON_STEP_TIMEOUT", "quote"]);
    await note("dead", job.get());
  },

  async "a child's payload and result keep their types"({ writer, kron, note }) {
    const job = await writer.enqueue("relay", sentValue, { id: "parent" });
    assert.deepEqual(await job.result(), receivedValue);
    await note("parent", job.get());

    const [child, ...others] = (await kron.jobs.list({ task: "mirror" })).items;
    assert.deepEqual([child?.parentId, child?.priority, others], ["parent", 3, []]);
    await note("child", child);
  },

  async "fixing a dead child lets one retry repair its parent"({ writer, kron, note, starts }) {
    const job = await writer.enqueue("pack", createOrder(1, true), { id: "parent" });
    const { state, error } = await job.finished();
    assert.deepEqual([state, error?.code, error?.step], ["dead", "KRON_DEPENDENCY_FAILED", "item"]);
    await note("dead", job.get());

    const [child] = (await kron.jobs.list({ task: "fulfill" })).items;
    await kron.jobs.update(child?.id as string, { payload: createOrder(2) });
    await note("retry", kron.jobs.retry(job.id));
    assert.deepEqual([await job.result(), starts, await kron.jobs.count()], [2, [1, 2], 2]);
  },

  async "a failure stands once the parent has carried on"({ writer, kron, note, starts }) {
    const job = await writer.enqueue("dispatch", [createOrder(1), createOrder(2, true)], { id: "parent" });
    await until(async () => (await job.get())?.waitingFor?.name === "approval", "the parent has carried on");
    await note("waiting", job.get());

    const [child] = (await kron.jobs.list({ task: "pack", state: "dead" })).items;
    const { code, details } = await kron.jobs.retry(child?.id as string).catch((error) => error);
    assert.deepEqual([code, details.needs, details.parentId], ["KRON_JOB_STATE", "keepProgress", "parent"]);
    assert.strictEqual((await kron.jobs.retryMany({ task: "pack" })).changedCount, 0);

    await kron.jobs.signal(job.id, "approval", "ada");
    await note("outcomes", job.result());
    assert.deepEqual(starts.toSorted(), [1, 2]);
  },

  async "a restart replaces a child, and cancelling its parent stops it"({ writer, kron, note }) {
    const job = await writer.enqueue("escalate", createOrder(1), { id: "parent" });
    const settle = (scheduledCount: number, cancelledCount: number) =>
      until(async () => {
        const { items } = await kron.jobs.list();
        const scheduled = items.filter(({ state, waitingFor }) => state === "scheduled" && waitingFor !== undefined);
        const cancelled = items.filter(({ state }) => state === "cancelled");
        return scheduled.length === scheduledCount && cancelled.length === cancelledCount;
      }, "the tree has settled");

    await settle(2, 0);
    await note("waiting", job.get());

    await kron.jobs.update(job.id, { payload: createOrder(2) }, { from: "refund" });
    await settle(2, 1);

    await note("cancel", job.cancel());
    await settle(0, 3);
    await note("cancelled", job.get());
    assert.strictEqual((await kron.jobs.retryMany({ task: "refund", state: "cancelled" })).changedCount, 0);
  },

  async "fixing a dead job repairs its dependent"({ writer, kron, note }) {
    const order = await writer.enqueue("serial", createOrder(1, true), { at });
    const receipt = await writer.enqueue("gather", null, { dependsOn: [order] });
    await note("blocked", receipt.get());

    await kron.jobs.promote(order.id);
    await note("dead", Promise.all([order.finished(), receipt.finished()]));

    await kron.jobs.update(order.id, { payload: createOrder(2) });
    await kron.jobs.retry(order.id);
    await note("repaired", receipt.result());
  },

  "a missing dependency rejects the whole call": (context) => enqueueInvalid(context, { dependsOn: ["missing"] }),
  "another task's ID rejects the whole call": (context) => enqueueInvalid(context, { id: "taken" }),

  async "scheduling again changes a timer, even a cancelled one"({ writer, kron, note }) {
    for (const [payload, timezone] of ["Asia/Tokyo", "Europe/Rome", "UTC"].entries()) {
      const options = { task: "mirror", cron: "0 2 29 2 *", timezone, payload };
      await note("schedule", writer.schedule("timer", options).then(withoutTimer));
      await note("get", kron.timers.get("timer"));
      if (payload === 1) await kron.timers.cancel("timer");
    }
  },

  async "options take Temporal's values"({ writer, kron, note }) {
    const zoned = Temporal.ZonedDateTime.from("2096-01-31T09:00[Europe/Rome]");
    const timeout = Temporal.Duration.from({ minutes: 90 });
    for (const [index, at] of [zoned, zoned.toInstant(), zoned.toJSON()].entries()) {
      await writer.enqueue("mirror", index, { id: `job-${index}`, at, timeout });
      const job = await kron.jobs.get(`job-${index}`);
      assert.equal(job?.dueAtMs, zoned.epochMilliseconds);
      await note("get", Promise.resolve(job));
    }

    const every = Temporal.Duration.from({ months: 1 });
    const bounds = { starts: zoned.toPlainDateTime(), ends: zoned.add(every) };
    await writer.schedule("bill", { task: "mirror", every, timezone: "Europe/Rome", ...bounds });
    assert.deepEqual(await kron.timers.nextRuns("bill"), [
      new Date("2096-01-31T08:00Z"),
      new Date("2096-02-29T08:00Z"),
    ]);

    await writer.enqueue("mirror", "late", { id: "late", after: timeout.negated() });
    await note("result", kron.jobs.finished("late"));
  },

  async "a calendar interval stops at its end, which can move"({ writer, kron, note }) {
    const options = { task: "mirror", every: "1mo", starts: "2096-01-31T09:00", timezone: "Europe/Rome" };
    const times = ["2096-01-31T08:00Z", "2096-02-29T08:00Z", "2096-03-31T07:00Z"].map((time) => new Date(time));

    for (const [ends, count] of [
      ["2096-02-29T09:00", 2],
      [new Date("2020-01-01"), 0],
    ] as const) {
      await note("schedule", writer.schedule("bill", { ...options, ends }).then(withoutTimer));
      await note("get", kron.timers.get("bill"));
      assert.deepEqual(await kron.timers.nextRuns("bill"), times.slice(0, count));
    }

    await kron.timers.update("bill", { ends: null });
    assert.deepEqual(await kron.timers.nextRuns("bill", 3), times);
    assert.strictEqual(await codeOf(() => writer.schedule("bill", { ...options, every: "1m" })), "KRON_OPTION_INVALID");
  },

  async "a bulk change by ID finds a job that has just been enqueued"({ writer, kron }) {
    for (const action of ["cancel", "pause", "promote", "remove"] as const) {
      const { id } = await writer.enqueue("mirror", null, { at });
      assert.strictEqual((await kron.jobs[`${action}Many`]({ ids: [id] })).changedCount, 1, action);
    }
  },

  async "two calls delete a customer, whose group may be a number"({ writer, kron }) {
    for (const group of [7, 8]) {
      const options = { every: "30d", group, payload: createOrder(group) };
      await writer.schedule(`digest:${group}`, { task: "mirror", ...options });
      await writer.schedule(`audit:${group}`, { task: "audit", ...options });
      await writer.enqueue("mirror", options.payload, { group, at });
      await (await writer.enqueue("mirror", options.payload, { group })).result();
      await (await kron.timers.trigger(`digest:${group}`)).result();
      await kron.timers.trigger(`audit:${group}`);
    }

    const first = await kron.timers.list({ group: 7, limit: 1 });
    const second = await kron.timers.list({ group: "7", limit: 1, cursor: first.cursor });
    const ids = [...first.items, ...second.items].map(({ id }) => id);
    assert.deepEqual([ids, second.cursor], [["audit:7", "digest:7"], undefined]);

    assert.strictEqual((await kron.timers.removeMany({ group: 7 })).changedCount, 2);
    assert.strictEqual((await kron.jobs.removeMany({ group: 7 })).changedCount, 4);
    for (const { list } of [kron.timers, kron.jobs]) {
      assert.deepEqual((await list({ group: 7 })).items, []);
      assert.strictEqual(await codeOf(() => list({ group: undefined })), "KRON_OPTION_INVALID");
    }

    // Removing only the jobs leaves their timers.
    assert.strictEqual((await kron.jobs.removeMany({ group: 8 })).changedCount, 4);
    assert.deepEqual([await kron.jobs.count(), (await kron.timers.list()).items.length], [0, 2]);
  },

  async "no change to a timer's jobs alters its schedule"({ writer, kron }) {
    await writer.schedule("audit-books", { task: "audit", every: "30d" });
    const schedule = await kron.timers.nextRuns("audit-books");
    const queue = kron.queue("audit");

    for (const cancel of [() => kron.jobs.cancelMany({ timer: "audit-books" }), () => queue.clear()]) {
      const job = await kron.timers.trigger("audit-books");
      const { waiting, scheduled } = await queue.counts();
      assert.deepEqual([waiting, scheduled, await kron.jobs.count({ task: "audit", state: "waiting" })], [1, 0, 1]);
      assert.strictEqual(await codeOf(() => kron.jobs.pause(job.id)), "KRON_JOB_STATE");

      await cancel();
      assert.strictEqual((await job.get())?.state, "cancelled");
    }
    assert.deepEqual(await kron.timers.nextRuns("audit-books"), schedule);
  },
};

/** Enqueues a valid job along with an invalid one, and then corrects the call. */
async function enqueueInvalid({ writer, kron, note, starts }: ScriptContext, invalid: JobOptions): Promise<void> {
  // Two calls, so that a route that alternates sends the next one through the outbox.
  for (const id of ["taken", "other"]) await writer.enqueue("mirror", null, { id, at });

  const verdict = async (): Promise<unknown> => {
    const job = { task: "serial", payload: createOrder(1) };
    await writer.enqueueMany([
      { ...job, id: "valid" },
      { ...job, ...invalid },
    ]);

    assert.strictEqual(await kron.jobs.count({ state: "dead" }), 2);
    return { diedOf: (await kron.jobs.finished("valid")).error?.code };
  };
  await note("verdict", verdict());
  await note("the other task's job", kron.jobs.get("taken"));

  await note("corrected", (await writer.enqueue("serial", createOrder(2), { id: "valid" })).result());
  await note("starts", starts);
}

/** Resolves to a job's view once it has started, and is in this state. */
function reach(job: { get(): Promise<JobView | undefined> }, state: JobView["state"]): Promise<JobView> {
  return until(async () => {
    const view = await job.get();
    return view?.state === state && view.runId !== undefined ? view : undefined;
  }, `the job is ${state}`);
}
