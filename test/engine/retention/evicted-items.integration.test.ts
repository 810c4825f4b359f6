import { equal, is, not, ok } from "uvu/assert";
import { executeOperation, type HandlerName } from "../../../src/api/handlers.ts";
import type { InputOf, ResponseOf } from "../../../src/contract/operations.ts";
import { toJobHistoryEntry } from "../../../src/contract/results/job-views.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { digest } from "../../../src/core/state/digest.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("evicted timers");

/** A shop whose state retains five finished timers of each kind. Its refund jobs die while the bank is down. */
class Shop {
  readonly rig = new EngineRig({ limits: { maxEvictable: 5 }, wantsRoutineRuns: false });
  readonly refunded: unknown[] = [];
  isBankDown = true;
  #count = 0;

  constructor() {
    this.registerTasks();
  }

  registerTasks(): void {
    this.rig.task("mail", ({ payload }) => payload);
    this.rig.task("refund", ({ payload }) => {
      if (this.isBankDown) throw new Error("declined by the bank");
      this.refunded.push(payload);
    });
  }

  call<Name extends HandlerName>(name: Name, input: InputOf<Name>): Promise<ResponseOf<Name>> {
    const { engine, commands, runHistory: history } = this.rig;
    const events = new EventHub({ has: () => false, emit: () => undefined });
    return this.rig.settle(executeOperation({ engine, commands, history, events }, name, input, null));
  }

  async enqueue(task: string, id: string, options: object = {}, tenant?: string): Promise<boolean | undefined> {
    const [job] = await this.call("job.enqueue", { jobs: [{ task, id, retry: false, ...options }], tenant });
    return job?.isDuplicate;
  }

  /** Finishes enough of another tenant's jobs, including ten refunds, to evict every earlier completed or dead job. */
  async forceEviction(): Promise<void> {
    for (const [task, length] of [
      ["refund", 10],
      ["mail", 1_000],
      ["mail", 10],
    ] as const) {
      const jobs = Array.from({ length }, () => ({ task, id: `${task}:${this.#count++}`, retry: false }));
      await this.call("job.enqueue", { jobs, tenant: "busy" });
    }
  }

  /** Evicts the jobs that will have expired a year from now. The history still has their rows. */
  async expireJobs(): Promise<void> {
    this.rig.runHistory.prunedAtMs = this.rig.clock.nowMs() + 365 * 86_400_000;
    await this.rig.settle(this.rig.engine.finishedItems.catchUpWithHistory());
  }

  isInState(id: string): boolean {
    return this.rig.engine.state.items.indexOf(id) !== undefined;
  }

  async ids(filter: InputOf<"timer.list">): Promise<string[]> {
    return (await this.call("timer.list", { tenant: "", ...filter })).map(({ id }) => id);
  }
}

test("an evicted dead job is still listed, deduplicated, and retried with its payload", async () => {
  const shop = new Shop();
  await shop.enqueue("refund", "refund:42", { payload: { order: 42 } });
  await shop.forceEviction();
  shop.rig.restart();
  shop.registerTasks();
  not(shop.isInState("refund:42"));
  equal([await shop.ids({}), await shop.ids({ state: ["dead"] })], [["refund:42"], ["refund:42"]]);
  is(await shop.enqueue("refund", "refund:42", { payload: { order: 42 } }), true);
  is(await codeOf(() => shop.enqueue("mail", "refund:42")), "KRON_ID_TAKEN");
  shop.isBankDown = false;
  const retries = await Promise.allSettled(
    [1, 2].map(() => shop.call("job.act", { id: "refund:42", action: "retry" })),
  );
  equal([retries.map(({ status }) => status), shop.refunded], [["fulfilled", "rejected"], [{ order: 42 }]]);
  shop.isBankDown = true;
  await shop.forceEviction();
  not(shop.isInState("refund:42"));
  equal([await shop.ids({ state: ["dead"] }), await shop.ids({ state: ["completed"] })], [[], ["refund:42"]]);
  is(await codeOf(() => shop.call("job.act", { id: "refund:42", action: "retry" })), "KRON_JOB_STATE");
  assertLogVerifies(shop.rig.store.entries());
});

test("retry() skips a dead job that has been rescheduled, so only the new payload runs", async () => {
  const shop = new Shop();
  await shop.call("timer.schedule", { id: "job", options: { task: "refund", after: 0, retry: false, payload: "old" } });
  await shop.call("timer.schedule", { id: "job", options: { task: "refund", after: "1h", payload: "new" } });
  shop.isBankDown = false;
  is(await codeOf(() => shop.call("job.act", { id: "job", action: "retry" })), "KRON_JOB_STATE");
  is((await shop.call("job.change", { action: "retry", task: "refund" })).changedCount, 0);
  await shop.rig.clock.advance("2h");
  equal(shop.refunded, ["new"]);
});

test("a job that's edited after it died isn't evicted, so retry() uses the edit", async () => {
  const shop = new Shop();
  for (const id of ["edited", "forgotten"]) {
    await shop.enqueue("refund", id, { payload: "wrong" });
    await shop.call("job.update", { id, options: { payload: "right" } });
  }
  await shop.forceEviction();
  await shop.expireJobs();
  shop.isBankDown = false;
  await shop.call("job.act", { id: "edited", action: "retry" });
  equal(shop.refunded, ["right"]);
  shop.rig.runHistory.droppedThrough = { jobs: 2, dead: 2, completed: 0 };
  await shop.rig.clock.advance("1s");
  await shop.expireJobs();
  not(shop.isInState("forgotten"), "it expires once its row is pruned");
});

test("a dead job whose history is gone still shows its steps and error, and restarts from one", async () => {
  const shop = new Shop();
  shop.rig.task("order", async ({ step }) => {
    await step("charge", () => "ch_1");
    await step("ship", () => Promise.reject(new Error("no such address")));
  });
  await shop.enqueue("order", "a");
  await shop.rig.clock.advance("1s");
  shop.rig.runHistory.read = async function* () {
    yield* [];
  };

  const job = await shop.call("job.get", { id: "a" });
  equal(
    [job?.state, job?.steps, job?.restartPoints, job?.error?.step],
    ["dead", ["charge"], ["charge", "ship"], "ship"],
  );
  await shop.call("job.act", { id: "a", action: "retry", from: "charge" });
  await shop.rig.clock.advance("1s");
  const retried = await shop.call("job.get", { id: "a" });
  equal(
    retried?.timeline?.map(({ kind }) => kind),
    ["restart", "step", "failure"],
  );
});

test("an evicted job keeps its key and scheduled time on every retry", async () => {
  const shop = new Shop();
  const identities: string[] = [];
  shop.rig.task("charge", ({ idempotencyKey, scheduledAt }) => {
    identities.push(`${idempotencyKey} ${scheduledAt.toISOString()}`);
    throw new Error("declined");
  });
  await shop.call("timer.schedule", { id: "job", options: { task: "charge", after: 0, retry: false } });
  for (const action of ["retry", "retry", "trigger", "retry"] as const) {
    await shop.rig.clock.advance("1s");
    await shop.expireJobs();
    not(shop.isInState("job"));
    await (action === "retry"
      ? shop.call("job.act", { id: "job", action })
      : shop.call("timer.trigger", { id: "job" }));
  }
  equal(
    identities.map((identity) => identities.indexOf(identity)),
    [0, 0, 0, 3, 3],
  );
});

test("a declared job doesn't expire, and an operator's move survives later declarations", async () => {
  const shop = new Shop();
  const { rig } = shop;
  const declare = (id: string) => rig.declare(id, { task: "mail", after: "1h" });
  for (const id of ["plain", "moved", "moved before a restart"]) await declare(id);
  const at = rig.clock.nowMs() + 7_200_000;
  for (const id of ["moved", "moved before a restart"]) await shop.call("timer.update", { id, options: { at } });
  rig.restart();
  shop.registerTasks();
  await declare("moved before a restart");
  is(rig.view("moved before a restart").nextRunAtMs, at);
  await rig.clock.advance("3h");
  await shop.expireJobs();
  ok(shop.isInState("plain"));
  await shop.forceEviction();
  rig.runHistory.droppedThrough = { jobs: rig.runHistory.count, dead: rig.runHistory.count, completed: 0 };
  await shop.expireJobs();
  for (const id of ["plain", "moved", "moved before a restart"]) {
    await declare(id);
    is(rig.view(id).state, "completed", id);
  }
});

test("a cancel doesn't overtake a batch that's waiting for an evicted job to be restored", async () => {
  const shop = new Shop();
  await shop.enqueue("refund", "dead");
  await shop.forceEviction();
  const jobs = [
    { task: "refund", id: "dead", unique: "waiting" as const },
    { task: "mail", id: "new", after: "1h" },
  ];
  await Promise.all([shop.call("job.enqueue", { jobs }), shop.call("job.act", { id: "new", action: "cancel" })]);
  is(shop.rig.view("new").state, "cancelled");
});

test("queries about a job return the same results before eviction, after it, and after a restore", async () => {
  const shop = new Shop();
  await shop.enqueue("mail", "sent", { payload: [1], tags: ["customer:4711"], timeout: "1m" });
  await shop.enqueue("refund", "dead", { payload: "own" });
  await shop.call("timer.schedule", {
    id: "twice",
    options: { task: "refund", after: 0, retry: false, payload: "first" },
  });
  await shop.rig.clock.advance("1m");
  await shop.call("timer.trigger", { id: "twice", payload: "second" });
  const options = { task: "mail", at: "2025-01-01T00:00:00Z", misfire: "skip" };
  await shop.call("timer.schedule", { id: "missed", options });
  const ids = ["dead", "missed", "sent", "twice"];
  const queryAll = async () => ({
    each: await Promise.all(
      ids.map(async (id) => [
        await shop.call("timer.get", { id, includeJobs: true }),
        await shop.call("job.history", { id }),
        await shop.call("job.wait", { id }),
        await shop.call("timer.next", { id }).catch(({ code }) => code),
        await shop.call("run.list", { timerId: id, limit: 1 }),
      ]),
    ),
    all: await shop.call("timer.list", { tenant: "", prefix: "" }),
    tagged: await shop.ids({ tags: ["customer:4711"] }),
    page: await shop.ids({ task: "refund", cursor: "dead", limit: 1 }),
    missed: await shop.ids({ state: ["missed"] }),
  });
  const before = await queryAll();
  equal([before.all.length, before.tagged, before.page, before.missed], [4, ["sent"], ["twice"], ["missed"]]);
  // Only other missed jobs can push a missed job out.
  for (let n = 0; n < 10; n++) await shop.call("timer.schedule", { id: `busy\u241fmissed:${n}`, options });
  await shop.forceEviction();
  not(ids.some((id) => shop.isInState(id)));
  equal(await queryAll(), before);
  for (const id of ids) await shop.rig.settle(Promise.resolve(shop.rig.engine.finishedItems.restore(id)));
  ok(ids.every((id) => shop.isInState(id)));
  equal(await queryAll(), before);
  shop.isBankDown = false;
  await shop.call("job.act", { id: "twice", action: "retry" });
  equal(shop.refunded, ["second"]);
});

test("a completed job isn't repeated after eviction", async () => {
  const shop = new Shop();
  let charged = 0;
  const charge = () => shop.rig.add("charge", { at: "2026-01-01T00:00:01Z" }, () => charged++);
  await charge();
  await shop.rig.clock.advance("2s");
  await shop.forceEviction();
  not(shop.isInState("charge"));
  is((await charge()).action, "unchanged");
  await shop.rig.clock.advance("1m");
  is(charged, 1);
});

test("remove() frees an evicted job's ID, and tombstones are scoped by tenant", async () => {
  const shop = new Shop();
  await shop.enqueue("mail", "job");
  await shop.forceEviction();
  is(await shop.enqueue("mail", "job", {}, "acme"), false);
  const jobs = [
    { task: "mail", id: "new" },
    { task: "refund", id: "job" },
  ];
  equal([await codeOf(() => shop.call("job.enqueue", { jobs })), shop.isInState("new")], ["KRON_ID_TAKEN", false]);
  is((await shop.call("job.act", { id: "job", action: "cancel" })).changed, false);
  is((await shop.call("job.act", { id: "job", action: "remove" })).changed, true);
  is(await shop.enqueue("refund", "job"), false);
});

test("a selection retries evicted dead jobs, and its dry run writes nothing", async () => {
  const shop = new Shop();
  for (let n = 0; n < 8; n++) await shop.enqueue("refund", `refund:${n}`, { payload: n });
  await shop.forceEviction();
  shop.isBankDown = false;
  const selection = { action: "retry", error: "bank", tenant: "" } as const;
  const entries = shop.rig.store.length;
  is((await shop.call("job.change", { ...selection, dryRun: true })).changedCount, 8);
  is(shop.rig.store.length, entries);
  is((await shop.call("job.change", { ...selection, ids: ["refund:7"] })).changedCount, 1);
  is((await shop.call("job.change", selection)).changedCount, 7);
  // A selection yields on the real clock, so its runs may start after `call` resolves.
  await shop.rig.clock.advance(0);
  equal(shop.refunded, [7, 0, 1, 2, 3, 4, 5, 6]);
});

test("a bulk retry runs jobs oldest first, across batches, and whether or not they were evicted", async () => {
  const shop = new Shop();
  const payloads = Array.from({ length: 700 }, (_, n) => n);
  for (const payload of payloads) {
    await shop.enqueue("refund", `refund:${payload}`, { payload });
    if (payload === 696) await shop.forceEviction();
  }
  equal([shop.isInState("refund:600"), shop.isInState("refund:699")], [false, true]);

  shop.isBankDown = false;
  await shop.call("job.change", { action: "retry", all: true });
  await shop.rig.clock.advance(0);
  equal(shop.refunded, payloads);
});

test("reusing a removed job's ID shows all of the new job's runs, and none of the old one's", async () => {
  const shop = new Shop();
  const visibleResults = async () => {
    const entries = await shop.call("job.history", { id: "job" });
    const { items } = await shop.call("search", { id: "job" });
    equal(
      items.flatMap(({ entry }) => (entry ? toJobHistoryEntry(entry) : [])),
      entries,
    );
    return entries.map(({ result }) => result);
  };
  await shop.enqueue("mail", "job", { payload: "old" });
  await shop.call("job.act", { id: "job", action: "remove" });

  const expected: number[] = [];
  for (const payload of [1, 2, 3]) {
    await shop.enqueue("mail", "job", { payload, unique: "waiting" });
    expected.unshift(payload);
    equal(await visibleResults(), expected);

    await shop.forceEviction();
    not(shop.isInState("job"));
    equal(await visibleResults(), expected);
  }
});

test("pruning history frees IDs, with a separate cutoff for dead jobs, and followers agree", async () => {
  const shop = new Shop();
  const { rig } = shop;
  await shop.enqueue("mail", "sent");
  await shop.enqueue("refund", "dead");
  await shop.forceEviction();
  const enqueueAgain = async () => [await shop.enqueue("mail", "sent"), await shop.enqueue("refund", "dead")];
  rig.runHistory.droppedThrough = { jobs: 500, dead: 1, completed: 0 };
  await rig.clock.advance("1m");
  equal(await enqueueAgain(), [false, true]);
  rig.runHistory.droppedThrough = { jobs: 500, dead: 2, completed: 0 };
  await rig.clock.advance("1m");
  equal(await enqueueAgain(), [true, false]);
  const follower = new EngineRig({ limits: { maxEvictable: 5 }, isFollower: true });
  follower.replicate(rig);
  is(digest(follower.engine.state), digest(rig.engine.state));
});

test("a change that races with eviction waits for it, then restores the timer", async () => {
  const shop = new Shop();
  const { rig } = shop;
  for (let n = 0; n < 5; n++) await shop.enqueue("refund", `refund:${n}`, { payload: n });
  rig.log.isHeld = true;
  const sixth = shop.enqueue("refund", "refund:5");
  while (rig.engine.state.evictable.size < 6) {
    await rig.clock.settle();
    rig.log.commit();
  }
  shop.isBankDown = false;
  ok(shop.isInState("refund:0"));
  const retried = shop.call("job.act", { id: "refund:0", action: "retry" });
  await rig.clock.settle();
  rig.log.isHeld = false;
  rig.log.commit();
  await rig.settle(Promise.all([sixth, retried]));
  ok(rig.store.entries().some(([, first]) => first?.[0] === Kind.TIMER_RESTORED));
  equal(shop.refunded, [0]);
});

test("successful jobs don't evict dead or cancelled timers, and large payloads are evicted sooner", async () => {
  const shop = new Shop();
  const rig = new EngineRig();
  Object.assign(shop, { rig });
  shop.registerTasks();
  await shop.enqueue("refund", "dead");
  await rig.add("cancelled", { every: "1h" });
  await shop.call("timer.cancel", { id: "cancelled" });
  rig.task("store", () => undefined);
  const payload = new Uint8Array(40_000);
  for (let from = 0; from < 1_000; from += 200) {
    const jobs = Array.from({ length: 200 }, (_, n) => ({ task: "store", id: `t${from + n}`, payload }));
    await shop.call("job.enqueue", { jobs });
  }
  equal(
    ["dead", "cancelled", "t0", "t999"].map((id) => shop.isInState(id)),
    [true, true, false, true],
  );
});

test("evicts the jobs that finished during a bulk change by ID, even if nothing else happens", async () => {
  const shop = Object.assign(new Shop(), { rig: new EngineRig() });
  shop.rig.task("store", () => undefined);
  const ids = Array.from({ length: 100 }, (_, n) => `upload:${n}`);
  for (const id of ids) await shop.enqueue("store", id, { payload: new Uint8Array(300_000), after: "1h" });

  await shop.call("job.change", { action: "promote", ids, tenant: "" });
  await shop.rig.clock.advance("1s");

  const { evictable } = shop.rig.engine.state;
  is(shop.rig.engine.state.historyCount, ids.length);
  ok(evictable.payloadBytes <= 8 << 20, `${evictable.size} finished jobs`);
});

test("due jobs take priority over eviction, up to a limit, unless timers are being added", async () => {
  /** Runs 3,000 jobs and returns the peak and final number of finished timers in the state. */
  const finishedCounts = async (isAdding: boolean): Promise<[peak: number, last: number]> => {
    const rig = new EngineRig({ limits: { maxEvictable: 500 }, concurrency: 4, wantsRoutineRuns: false });
    const shop = Object.assign(new Shop(), { rig });
    const { evictable } = rig.engine.state;
    for (let from = 0; from < 3_000; from += 1_000) {
      await shop.call("job.enqueue", {
        jobs: Array.from({ length: 1_000 }, (_, n) => ({ task: "t", id: `t${from + n}` })),
      });
    }
    let peak = 0;
    let count = 0;
    rig.task("t", () => {
      peak = Math.max(peak, evictable.size);
      count += 1;
      if (isAdding && count % 500 === 0) void rig.schedule(`new${count}`, { after: "1h" }, () => undefined);
    });
    await rig.clock.advance(1);
    is(count, 3_000);
    return [peak, evictable.size];
  };
  const [backlogPeak, last] = await finishedCounts(false);
  ok(backlogPeak > 2_000 && backlogPeak < 2_900, `${backlogPeak} finished timers`);
  ok(last < 1_500, `${last} are left`);
  const [peakWhileAdding] = await finishedCounts(true);
  ok(peakWhileAdding < 2_000, `${peakWhileAdding} finished timers`);
});

test("evicts the oldest timers after a burst, except one that has run again", async () => {
  const rig = new EngineRig({ limits: { maxEvictable: 2_000 }, concurrency: 64, wantsRoutineRuns: false });
  const shop = Object.assign(new Shop(), { rig });
  for (let from = 0; from < 11_000; from += 1_000) {
    const jobs = Array.from({ length: 1_000 }, (_, n) => ({ task: "t", id: `t${from + n}` }));
    await shop.call("job.enqueue", { jobs });
  }
  let count = 0;
  rig.task("t", () => {
    if (++count === 10_500) void shop.call("job.enqueue", { jobs: [{ task: "t", id: "t7000", unique: "waiting" }] });
  });
  await rig.clock.advance(1);
  is(count, 11_001);
  equal(
    ["t0", "t6999", "t7000", "t7001", "t9500"].map((id) => shop.isInState(id)),
    [false, false, true, false, true],
  );
});

/** Returns how many timers each eviction has removed. */
function evictionSizesOf({ store }: EngineRig): number[] {
  const records = store.entries().flatMap(([, ...own]) => own);
  return records.flatMap((record) => (record[0] === Kind.TIMERS_EVICTED ? [record[1].length] : []));
}

test("the surplus that a burst leaves is evicted a few hundred timers at a time", async () => {
  const rig = new EngineRig({ limits: { maxEvictable: 500 }, concurrency: 16, wantsRoutineRuns: false });
  const shop = Object.assign(new Shop(), { rig });
  for (let from = 0; from < 3_000; from += 1_000) {
    const jobs = Array.from({ length: 1_000 }, (_, n) => ({ task: "t", id: `t${from + n}` }));
    await shop.call("job.enqueue", { jobs });
  }
  rig.task("t", () => undefined);
  await rig.clock.advance(1);

  // The first one also makes up for the jobs that finished before any check was due.
  const sizes = evictionSizesOf(rig).slice(1);
  ok(sizes.length > 3 && Math.max(...sizes) < 400, `evicted ${sizes.join(", ")}`);
  ok(rig.engine.state.evictable.size < 1_500);
});

test("eviction repeats until a large payload has displaced enough small ones, even while work is due", async () => {
  const rig = new EngineRig({ limits: { maxEvictable: 10_000 }, wantsRoutineRuns: false });
  const shop = Object.assign(new Shop(), { rig });
  rig.task("t", () => undefined);
  rig.task("export", () => rig.sleep(60_000), { concurrency: 1 });
  for (const id of ["running", "waiting"]) await shop.enqueue("export", id);

  const jobs = Array.from({ length: 1_000 }, (_, n) => ({ task: "t", id: `t${n}`, payload: "x".repeat(4_000) }));
  await shop.call("job.enqueue", { jobs });
  await rig.clock.advance(1);
  for (const id of ["clip-1", "clip-2", "clip-3"]) await shop.enqueue("t", id, { payload: new Uint8Array(2_090_000) });
  await rig.clock.advance(1);

  const sizes = evictionSizesOf(rig);
  ok(sizes.length > 3 && Math.max(...sizes) < 400, `evicted ${sizes.join(", ")}`);
  ok(rig.engine.state.evictable.payloadBytes <= 4 << 20);
});

test("eviction keeps up when thousands of timers finish per write", async () => {
  const [inFlight, total] = [6_000, 24_000];
  const rig = new EngineRig({ limits: { maxEvictable: 500 }, concurrency: inFlight, wantsRoutineRuns: false });
  const { evictable } = rig.engine.state;
  let peak = 0;
  let count = 0;
  const add = (): void => void rig.schedule(`t${count++}`, { after: 0, task: "t" });
  rig.task("t", () => {
    peak = Math.max(peak, evictable.size);
    if (count < total) add();
  });
  while (count < inFlight) add();
  await rig.clock.advance(1);
  is(count, total);
  ok(peak <= inFlight, `${peak} finished timers`);
});

test("writes no eviction records while few timers have finished", async () => {
  const shop = new Shop();
  for (let n = 0; n < 5; n++) await shop.enqueue("mail", `mail:${n}`);
  const kinds = shop.rig.store.entries().flatMap(([, ...records]) => records.map(([kind]) => kind));
  not(kinds.includes(Kind.TIMERS_EVICTED));
});

const waysToForget: Record<string, (shop: Shop) => Promise<unknown>> = {
  evicted: (shop) => shop.forceEviction(),
  removed: (shop) => shop.call("job.act", { id: "job", action: "remove" }),
  expired: (shop) => shop.rig.clock.advance("2h"),
};

for (const [how, forget] of Object.entries(waysToForget)) {
  test(`a job that reuses the ID and time of one that was ${how} gets its own key, and keeps it`, async () => {
    const shop = new Shop();
    const keys: string[] = [];
    shop.rig.task("charge", ({ idempotencyKey, payload }) => {
      keys.push(idempotencyKey);
      if (payload === "second") throw new Error("declined");
    });
    const at = shop.rig.clock.nowMs();
    await shop.enqueue("charge", "job", { at, history: { age: "1h" } });
    await forget(shop);
    not(shop.isInState("job"));

    await shop.enqueue("charge", "job", { payload: "second", unique: "waiting", after: "1h" });
    await shop.call("job.act", { id: "job", action: "pause" });
    await shop.call("job.update", { id: "job", options: { at } });
    const { idempotencyKey } = await shop.call("job.explain", { id: "job" });
    await shop.call("job.act", { id: "job", action: "resume" });
    await shop.rig.clock.advance(0);
    await shop.expireJobs();
    await shop.call("job.act", { id: "job", action: "retry" });

    is.not(keys[0], idempotencyKey);
    equal(keys.slice(1), [idempotencyKey, idempotencyKey]);
    assertLogVerifies(shop.rig.store.entries());
  });
}

test("health counts dead and missed jobs after they're evicted, with or without a task", async () => {
  const shop = new Shop();
  const { rig } = shop;
  const tooLate = { at: rig.clock.nowMs() - 3_600_000, misfire: "skip" } as const;
  await rig.add("dead", { after: 0, retry: false }, () => Promise.reject(new Error("declined")));
  await rig.add("missed", tooLate, () => undefined);
  await shop.enqueue("mail", "missed mail", { at: tooLate.at, expireAfter: "1m" });
  await shop.expireJobs();
  is(rig.engine.state.items.size, 0);

  const { checks } = await shop.call("health", {});

  equal(
    ["dead-jobs", "progress"].map((check) => checks.find(({ name }) => name === check)?.value),
    [1, 2],
  );
});

test.run();
