/** The queries and bulk changes behind the queue and job screens, on a virtual clock. */

import { equal, is, not, ok } from "uvu/assert";
import { changedSinceSelected } from "../../../src/api/bulk/bulk-progress.ts";
import { executeOperation, type HandlerName } from "../../../src/api/handlers.ts";
import { Deadline } from "../../../src/api/shared/aggregates.ts";
import type { InputOf, ResponseOf } from "../../../src/contract/operations.ts";
import type { JobRow, JobState } from "../../../src/contract/results/job-views.ts";
import { explainJob } from "../../../src/contract/text/job-text.ts";
import { lookupId } from "../../../src/core/model/ids.ts";
import { NonRetriableError } from "../../../src/core/model/items/retry.ts";
import { Kind } from "../../../src/core/model/record.ts";
import type { QueueLimitOptions } from "../../../src/core/options/queue-options.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("job screens");

const hour = 3_600_000;

/** An app with a `mail` task, whose payload says what to do: throw that message, `hang`, or succeed if it's empty. */
class Shop {
  readonly rig = new EngineRig({ idleTurns: 1, limits: { maxEvictable: 5 }, wantsRoutineRuns: false });
  readonly started: { readonly id: string; readonly key: string }[] = [];
  readonly #limits: QueueLimitOptions;

  constructor(limits: QueueLimitOptions = {}) {
    this.#limits = limits;
    this.#defineTask();
  }

  restart(): void {
    this.rig.restart();
    this.#defineTask();
  }

  start<Name extends HandlerName>(name: Name, input: InputOf<Name>): Promise<ResponseOf<Name>> {
    const { engine, commands, runHistory: history } = this.rig;
    const events = new EventHub({ has: () => false, emit: () => undefined });
    return executeOperation({ engine, commands, history, events }, name, input, null);
  }

  async call<Name extends HandlerName>(name: Name, input: InputOf<Name>): Promise<ResponseOf<Name>> {
    const result = this.start(name, input);
    await this.rig.settle(result);
    await this.rig.clock.settle();
    return result;
  }

  async enqueue(ids: string | readonly string[], options: object = {}, tenant?: string): Promise<void> {
    const jobs = [ids].flat().map((id) => ({ task: "mail", id, retry: false, ...options }));
    await this.call("job.enqueue", { jobs, tenant });
    await this.rig.clock.advance(1);
  }

  list(state: JobState, input: Partial<InputOf<"job.table">> = {}) {
    return this.call("job.table", { queue: "mail", tenant: "", state, ...input });
  }

  /** Follows the cursor to the end of the list. */
  async ids(state: JobState, input: Partial<InputOf<"job.table">> = {}): Promise<string[]> {
    const rows: JobRow[] = [];
    let cursor: string | undefined;
    do {
      const page = await this.list(state, { ...input, cursor });
      rows.push(...page.rows);
      cursor = page.next;
    } while (cursor !== undefined);
    return rows.map(({ id }) => id);
  }

  change(action: InputOf<"job.change">["action"], input: Partial<InputOf<"job.change">>) {
    return this.call("job.change", { action, queue: "mail", tenant: "", ...input });
  }

  /** Evicts every finished job. */
  async evict(): Promise<void> {
    const { state, logWriter } = this.rig.engine;
    const references = [...state.evictable.keys()].map((itemIndex) => state.items.reference(itemIndex));
    await this.rig.settle(logWriter.submit([Kind.TIMERS_EVICTED, references]));
  }

  #defineTask(): void {
    this.rig.task(
      "mail",
      async ({ timerId: id, idempotencyKey: key, payload }) => {
        this.started.push({ id, key });
        await this.rig.sleep(payload === "hang" ? hour : 0);
        if (payload && payload !== "hang") throw new Error(String(payload));
      },
      this.#limits,
    );
  }
}

function names(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}-${at}`);
}

/** Returns a queue with a job in every state but `missed`, where one group is at its limit. */
async function busyShop(): Promise<Shop> {
  const shop = new Shop({ groupConcurrency: 1 });
  await shop.enqueue("done");
  await shop.enqueue(["dead-1", "dismissed"], { payload: "Mailbox 17 is full", group: "acme" });
  await shop.enqueue("dead-2", { payload: "Mailbox 18 is full" });
  await shop.enqueue("retrying", { payload: "HTTP 503", retry: { maxAttempts: 3, base: "10m" } });
  await shop.enqueue(["later", "paused", "cancelled"], { after: "2h" });
  await shop.enqueue("running", { payload: "hang", group: "acme" });
  await shop.enqueue(["first", "second"], { group: "acme" });
  await shop.enqueue("urgent", { group: "acme", priority: -5 });
  await shop.enqueue("other tenant", { payload: "Secret" }, "other");
  await shop.call("timer.schedule", { id: "digest", options: { task: "mail", every: "3h" } });
  await shop.call("job.act", { id: "paused", action: "pause" });
  await shop.call("job.act", { id: "cancelled", action: "cancel" });
  await shop.call("job.act", { id: "dismissed", action: "dismiss" });
  return shop;
}

test("lists each state in order, with totals that agree with counts(), whether or not jobs are evicted", async () => {
  const shop = await busyShop();
  const expected = {
    waiting: ["urgent", "first", "second"],
    running: ["running"],
    retrying: ["retrying"],
    scheduled: ["later"],
    paused: ["paused"],
    dead: ["dead-2", "dead-1"],
    dismissed: ["dismissed"],
    completed: ["done"],
    cancelled: ["cancelled"],
    missed: [],
  };
  const deadRows = (await shop.list("dead")).rows;
  for (const _ of ["resident", "evicted"]) {
    const { totals, partialStates, rows } = await shop.list("dead");
    for (const [state, ids] of Object.entries(expected)) {
      equal([await shop.ids(state as JobState, { limit: 1 }), totals[state as JobState]], [ids, ids.length], state);
    }
    const counts = await shop.call("queue.get", { queue: "mail", tenant: "" });
    for (const state of ["waiting", "running", "retrying", "scheduled", "dead"] as const)
      is(totals[state], counts[state]);
    equal([partialStates, rows], [[], deadRows]);
    equal(await shop.ids("dead", { query: "group:acme" }), ["dead-1"]);
    equal(await shop.ids("dead", { query: 'error:"18 is" task:mail' }), ["dead-2"]);
    equal(await shop.ids("dead", { query: "waiting" }), []);
    equal(await shop.ids("dead", { tenant: "other" }), ["other tenant"]);
    const filtered = (await shop.list("waiting", { query: "mailbox" })).totals;
    equal([filtered.waiting, filtered.dead, filtered.dismissed], [0, 2, 1]);
    await shop.evict();
  }
  is(await codeOf(() => shop.list("dead", { cursor: "x" })), "KRON_OPTION_INVALID");
  equal(await shop.ids("dead", { queue: "nope" }), []);
});

test("an offset starts a page anywhere in the list, whether or not jobs are evicted", async () => {
  const shop = await busyShop();
  const list = async (input: InputOf<"job.list">) => (await shop.call("job.list", input)).items.map(({ id }) => id);

  for (const _ of ["resident", "evicted"]) {
    const all = await list({ limit: 1_000 });
    for (let offset = 0; offset <= all.length + 1; offset++)
      equal(await list({ offset, limit: 2 }), all.slice(offset, offset + 2));
    await shop.evict();
  }
});

test("job.explain returns what's holding up a job, and the handler's idempotency key", async () => {
  const shop = await busyShop();
  await shop.call("queue.pause", { queue: "mail" });
  const { delays, aheadCount, idempotencyKey } = await shop.call("job.explain", { id: "second" });
  const pause = { kind: "pause", scope: "queue", name: "mail" };
  equal(
    [delays, aheadCount],
    [[pause, { kind: "concurrency", scope: "group", name: "acme", limit: 1, setBy: "code" }], 2],
  );
  const retrying = await shop.call("job.explain", { id: "retrying" });
  equal([retrying.job.attempt, retrying.run?.failures.length, retrying.delays], [1, 1, [pause]]);
  await shop.call("queue.resume", { queue: "mail" });
  await shop.rig.clock.advance(hour + 10);
  await shop.evict();
  const { job, history, ...finished } = await shop.call("job.explain", { id: "second" });
  equal([job.state, history.length, finished.delays, finished.idempotencyKey], ["completed", 1, [], idempotencyKey]);
  is(shop.started.find(({ id }) => id === "second")?.key, idempotencyKey);
  is(await codeOf(() => shop.call("job.explain", { id: "nope" })), "KRON_JOB_NOT_FOUND");
});

test("queue.details returns groups, processes, and errors, with a query that finds each error's jobs", async () => {
  const shop = await busyShop();
  await shop.evict();
  const { groups, errors, tasks, processes } = await shop.call("queue.details", { queue: "mail", tenant: "" });
  equal(groups, [{ group: "acme", waitingCount: 3, retryingCount: 0, runningCount: 1 }]);
  equal(
    errors.map(({ deadCount, retryingCount }) => [deadCount, retryingCount]),
    [
      [2, 0],
      [0, 1],
    ],
  );
  for (const { query, deadCount, retryingCount } of errors) {
    const { totals } = await shop.list("dead", { query });
    equal([totals.dead, totals.retrying], [deadCount, retryingCount]);
  }
  equal(
    [tasks.map(({ medianMs }) => typeof medianMs), processes.map(({ runningCount }) => runningCount)],
    [["number"], [1]],
  );
});

test("an error's count, list, and bulk change agree, even if other errors contain its text", async () => {
  const shop = new Shop();
  const payloads = ["Request 1 failed", "Request 2 failed twice", "\nRequest 3 failed:\n\nno route"];
  for (const [at, payload] of payloads.entries()) await shop.enqueue(names(`old${at}`, 3 - at), { payload });
  await shop.evict();
  await shop.enqueue("new", { payload: "Request 4711 failed" });
  const failureCounts = async () =>
    (await shop.call("failure.list", {})).groups.map(({ key, count }) => [`fingerprint:${key}`, count]);

  const { errors } = await shop.call("queue.details", { queue: "mail", tenant: "" });
  equal(
    errors.map(({ deadCount }) => deadCount),
    [4, 2, 1],
  );
  for (const [at, { query, deadCount }] of errors.entries()) {
    equal(
      await failureCounts(),
      errors.slice(at).map((error) => [error.query, error.deadCount]),
    );
    is((await shop.ids("dead", { query })).length, deadCount);
    is((await shop.call("search", { query })).items.length, deadCount);
    is((await shop.change("remove", { query, state: ["dead"] })).changedCount, deadCount);
  }
  is(await codeOf(() => shop.start("job.count", { query: "fingerprint:timeout" })), "KRON_OPTION_INVALID");
});

test.slow(
  "a bulk retry covers evicted jobs and several batches, preserves idempotency keys, and runs only once",
  async () => {
    const shop = new Shop();
    await shop.enqueue(names("old", 600), { payload: "Down" });
    await shop.evict();
    await shop.enqueue(names("new", 3), { payload: "Down" });
    await shop.enqueue("other tenant", { payload: "Down" }, "other");
    const { asOfMs: asOf, totals } = await shop.list("dead");
    await shop.rig.clock.advance(1);
    await shop.enqueue("after the list", { payload: "Down" });
    const keys = shop.started.splice(0).slice(0, 603);
    const selection = { state: ["dead"], asOf, requestId: "one" } as const;
    equal([totals.dead, (await shop.change("retry", { ...selection, dryRun: true })).changedCount], [603, 603]);
    is(shop.started.length, 0);
    const concurrent = shop.start("job.change", { action: "retry", queue: "mail", tenant: "", ...selection });
    const result = await shop.change("retry", selection);
    equal([result.changedCount, result.skippedCount, await concurrent], [603, 0, result]);
    await shop.rig.clock.advance(1);
    // They've all died again. Neither a second click nor a resend after a failover may retry them.
    is((await shop.change("retry", { ...selection, requestId: "two" })).matchedCount, 0);
    shop.restart();
    equal(await shop.change("retry", { ...selection, query: "old", asOf: undefined }), result);
    equal(shop.started.map(({ key }) => key).sort(), keys.map(({ key }) => key).sort());
    assertLogVerifies(shop.rig.store.entries());
  },
);

test("bulk changes recheck each job, and leave recurring timers alone", async () => {
  const shop = await busyShop();
  const stale = await shop.change("cancel", { state: ["waiting"], ids: ["running", "first", "other tenant"] });
  equal([stale.changedCount, stale.skippedCount, await shop.ids("running")], [1, 2, ["running"]]);
  is((await shop.change("prioritize", { state: ["waiting"], ids: ["second"] })).changedCount, 1);
  equal(await shop.ids("waiting"), ["second", "urgent"]);
  const promoted = await shop.change("promote", { state: ["scheduled"] });
  equal([promoted.changedCount, promoted.skippedCount], [1, 0]);
  is((await shop.change("cancel", { state: ["scheduled"] })).changedCount, 0);
  is((await shop.change("retry", { state: ["retrying"] })).changedCount, 1);
  await shop.rig.clock.advance(1);
  is((await shop.list("retrying")).rows[0]?.attempt, 2);
  shop.started.length = 0;
  await shop.rig.clock.advance(hour);
  equal(
    shop.started.map(({ id }) => id).filter((id) => id !== "retrying"),
    ["second", "urgent"],
  );
  is((await shop.call("timer.get", { id: "digest" }))?.timer.state, "scheduled");
  is(await codeOf(() => shop.change("cancel", { tags: [] })), "KRON_OPTION_INVALID");
  is(await codeOf(() => shop.change("cancel", { queue: undefined, query: " " })), "KRON_OPTION_INVALID");
  for (const query of ["", " ", '""']) is(await codeOf(() => shop.change("cancel", { query })), "KRON_OPTION_INVALID");
  assertLogVerifies(shop.rig.store.entries());
});

test("a selection excludes a job that was re-enqueued after asOf", async () => {
  const shop = new Shop();
  await shop.enqueue("again");
  await shop.enqueue("old", { after: "1h" });
  const { asOfMs: asOf } = await shop.list("scheduled");
  await shop.rig.clock.advance(1);
  await shop.enqueue("again", { after: "1h", unique: "waiting" });
  is((await shop.change("cancel", { state: ["scheduled"], asOf })).changedCount, 1);
  equal(await shop.ids("scheduled"), ["again"]);
});

/** Removes `old` and `late`. While that reads the history, `late` dies and other jobs crowd it out of memory. */
async function removeWhileJobDies(selection: Partial<InputOf<"job.change">>) {
  const shop = new Shop();
  await shop.enqueue("old");
  await shop.evict();
  await shop.enqueue("late", { after: "1m", payload: "Down" });

  const history = shop.rig.runHistory;
  const read = history.read.bind(history);
  history.read = async function* (filter) {
    history.read = read;
    await shop.rig.clock.advance(60_000);
    await shop.enqueue(
      Array.from({ length: 20 }, (_, number) => `other-${number}`),
      { payload: "Down" },
    );
    yield* read(filter);
  };

  const { changedCount, items } = await shop.start("job.change", { action: "remove", tenant: "", ...selection });
  const reasons = items.flatMap(({ reason }) => reason ?? []);
  return { changedCount, reasons, isKept: (await shop.ids("dead")).includes("late") };
}

test("a bulk removal keeps a job that stops matching and is evicted midway", async () => {
  const result = await removeWhileJobDies({ state: ["scheduled", "completed"] });
  equal(result, { changedCount: 1, reasons: [changedSinceSelected.reason], isKept: true });
});

test("a bulk removal by ID includes a job that finishes midway", async () => {
  equal(await removeWhileJobDies({ ids: ["old", "late"] }), { changedCount: 2, reasons: [], isKept: false });
});

test("a dismissed job stays dismissed through eviction and restarts, and can be retried", async () => {
  const shop = new Shop();
  await shop.enqueue(["a", "b", "c"], { payload: "Down" });
  await shop.enqueue("pending", { after: "1h" });
  await shop.evict();
  equal(await shop.call("job.act", { id: "a", action: "dismiss" }), { id: "a", changed: true });
  is((await shop.change("dismiss", { ids: ["b", "c", "gone"], query: "id:b" })).changedCount, 1);
  is((await shop.call("job.act", { id: "a", action: "dismiss" })).changed, false);
  is(await codeOf(() => shop.call("job.act", { id: "pending", action: "dismiss" })), "KRON_JOB_STATE");
  await shop.evict();
  assertLogVerifies(shop.rig.store.entries());
  shop.restart();
  is((await shop.call("timer.get", { id: "a", includeJobs: true }))?.timer.state, "dismissed");
  is((await shop.call("queue.get", { queue: "mail" })).dead, 1);
  // Without a state, a bulk retry only covers the dead jobs.
  is((await shop.call("job.change", { action: "retry", task: "mail", dryRun: true })).changedCount, 1);
  await shop.call("job.act", { id: "a", action: "retry" });
  await shop.rig.clock.advance(1);
  is(shop.started.at(-1)?.key, shop.started[0]?.key);
  equal(await shop.ids("dead"), ["a", "c"]);
});

test("dismissing a recurring timer lasts until its next result", async () => {
  const shop = new Shop();
  await shop.call("timer.schedule", {
    id: "report",
    options: { task: "mail", every: "1h", payload: "Down", retry: false },
  });
  const dismiss = async () => (await shop.call("timer.dismiss", { id: "report" })).changed;
  const deadCount = async () => (await shop.call("timer.table", { show: "dead" })).rows.length;
  not(await dismiss());
  for (const _ of ["first", "second"]) {
    await shop.rig.clock.advance(hour + 1);
    equal([await deadCount(), await dismiss(), await deadCount(), await dismiss()], [1, true, 0, false]);
  }
  is((await shop.call("job.change", { action: "retry", timer: "report" })).changedCount, 2);
  assertLogVerifies(shop.rig.store.entries());
});

test("counts dead jobs dropped by the history limits, unless they were dismissed", async () => {
  const shop = new Shop();
  const { state, logWriter } = shop.rig.engine;
  await shop.enqueue(["evicted", "dismissed"], { payload: "Down" });
  await shop.call("job.act", { id: "dismissed", action: "dismiss" });
  await shop.evict();
  await shop.enqueue("resident", { payload: "Down" });
  await shop.rig.settle(logWriter.submit([Kind.IDS_DROPPED, state.historyCount, state.historyCount]));
  equal(state.droppedDeadJobs, { count: 1, lastAtMs: shop.rig.clock.nowMs() });
  await shop.evict();
  shop.restart();
  is(shop.rig.engine.state.droppedDeadJobs.count, 2);
});

test("job.copy enqueues one copy of an evicted job, in its tenant and with its options", async () => {
  const shop = new Shop();
  await shop.enqueue("a", { payload: "bounced", group: "ada", priority: 3, tags: ["vip"] }, "acme");
  await shop.evict();
  const id = lookupId("acme", "a") as string;
  for (const isDuplicate of [false, true])
    is((await shop.call("job.copy", { id, copyId: "b" })).isDuplicate, isDuplicate);
  await shop.rig.clock.advance(1);
  const { job, payload, tags } = await shop.call("job.explain", { id: lookupId("acme", "b") as string });
  equal([job.state, job.group, job.priority, job.maxAttempts], ["dead", "ada", 3, 1]);
  equal([payload, tags], ["bounced", ["vip"]]);
  equal([shop.started.length, new Set(shop.started.map(({ key }) => key)).size], [2, 2]);
});

test("per-tenant dead counts track evicted jobs, even if the total stays the same", async () => {
  const shop = new Shop();
  const deadCounts = async () => [
    (await shop.call("queue.get", { queue: "mail", tenant: "acme" })).dead,
    (await shop.call("queue.get", { queue: "mail", tenant: "globex" })).dead,
  ];
  await shop.enqueue("a", { payload: "Down" }, "acme");
  await shop.evict();
  equal(await deadCounts(), [1, 0]);
  await shop.call("job.act", { id: lookupId("acme", "a") as string, action: "dismiss" });
  await shop.enqueue("b", { payload: "Down" }, "globex");
  await shop.evict();
  equal(await deadCounts(), [0, 1]);
});

test.slow("a retried job's wait time starts at the retry, and it's listed in execution order", async () => {
  const shop = new Shop({ concurrency: 1 });
  await shop.enqueue("dead", { payload: "Down" });
  await shop.rig.clock.advance(72 * hour);
  await shop.enqueue("running", { payload: "hang" });
  await shop.enqueue("new");
  await shop.change("retry", { state: ["dead"] });
  await shop.rig.clock.advance(999);
  is((await shop.call("queue.get", { queue: "mail" })).oldestWaitingMs, 1_000);
  const listed = await shop.ids("waiting");
  shop.started.length = 0;
  await shop.rig.clock.advance(hour);
  equal(
    shop.started.map(({ id }) => id),
    listed,
  );
});

test("a repeated selection excludes a timer or job that has finished a run since asOf", async () => {
  const shop = new Shop();
  await shop.call("timer.schedule", {
    id: "cron",
    options: { task: "mail", every: "1h", payload: "Down", retry: false },
  });
  await shop.enqueue("job", { after: "90m" });
  await shop.rig.clock.advance(hour);
  const { asOfMs: asOf } = await shop.list("scheduled");
  await shop.rig.clock.advance(1);
  for (const changedCount of [1, 0])
    is((await shop.call("job.change", { action: "retry", queue: "mail", asOf })).changedCount, changedCount);
  await shop.rig.clock.advance(hour);
  await shop.enqueue("job", { at: shop.rig.clock.nowMs() + hour, unique: "waiting" });
  is((await shop.change("cancel", { state: ["scheduled"], asOf })).changedCount, 0);
});

test("a tenant doesn't see who paused or updated a shared queue", async () => {
  const shop = new Shop();
  await shop.call("queue.pause", { queue: "mail", by: "root" });
  await shop.call("queue.update", { queue: "mail", limits: { concurrency: 2 }, by: "root" });
  await shop.enqueue("a", {}, "acme");
  await shop.enqueue("a");
  await shop.rig.clock.advance(hour);
  for (const tenant of ["", "acme"]) {
    const responses = [
      await shop.call("queue.details", { queue: "mail", tenant }),
      await shop.call("job.explain", { id: lookupId(tenant || null, "a") as string }),
      await shop.call("health", { tenant }),
    ];
    equal(
      responses.map((response) => JSON.stringify(response).includes("root")),
      responses.map(() => tenant === ""),
    );
  }
});

test("a selection excludes a job that was cancelled after asOf, without ever running", async () => {
  const shop = new Shop();
  await shop.enqueue(["before", "after"], { after: "1h" });
  await shop.call("job.act", { id: "before", action: "cancel" });
  const { asOfMs: asOf } = await shop.list("cancelled");
  await shop.rig.clock.advance(1);
  await shop.call("job.act", { id: "after", action: "cancel" });
  await shop.change("retry", { state: ["cancelled"], asOf });
  equal(await shop.ids("cancelled"), ["after"]);
});

test("a selection excludes a job that was dismissed after asOf", async () => {
  const shop = new Shop();
  await shop.enqueue(["before", "after"], { payload: "Down" });
  await shop.call("job.act", { id: "before", action: "dismiss" });
  const { asOfMs: asOf } = await shop.list("dismissed");
  await shop.rig.clock.advance(1);
  await shop.call("job.act", { id: "after", action: "dismiss" });
  await shop.change("retry", { state: ["dismissed"], asOf });
  equal(await shop.ids("dismissed"), ["after"]);
});

test.slow("a missed job stays a health issue, no matter how many other jobs complete", async () => {
  const shop = new Shop();
  await shop.enqueue("missed", { at: shop.rig.clock.nowMs() - 120_000, expireAfter: "1m" });
  await shop.enqueue("on-time");
  const kinds = async () => (await shop.call("health", {})).issues.map(({ kind }) => kind);
  const before = await kinds();
  ok(before.includes("missed"));
  // Eviction is checked once per 1,000 finished jobs.
  await shop.enqueue(names("done", 1_100), {}, "acme");
  ok(shop.rig.engine.state.tombstones.size > 0);
  equal(await kinds(), before);
});

test("job.explain explains that a dead job's error isn't retried, even after eviction", async () => {
  const shop = new Shop();
  shop.rig.task("charge", () => Promise.reject(new NonRetriableError("Card declined")));
  await shop.enqueue("declined", { task: "charge", retry: undefined });
  await shop.enqueue("exhausted", { payload: "Mailbox full" });
  const times = { nowMs: 0, when: () => "02:00", at: () => "at 02:00" };
  const explain = async (id: string) => explainJob(await shop.call("job.explain", { id }), times);
  for (const stage of ["in memory", "evicted"]) {
    ok((await explain("declined")).includes("isn't retried"), stage);
    not((await explain("exhausted")).includes("isn't retried"), stage);
    await shop.evict();
  }
});

test("a page that runs out of time ends early, and the next one picks up from there", async () => {
  const shop = new Shop();
  await shop.enqueue(["a", "b"], { after: "1h" });
  const original = Object.getOwnPropertyDescriptors(Deadline.prototype);
  Object.defineProperty(Deadline.prototype, "isExpired", { get: () => true });

  try {
    const first = await shop.call("job.list", { state: ["scheduled"] });
    const second = await shop.call("job.list", { state: ["scheduled"], cursor: first.cursor });
    equal(
      [first, second].map(({ items }) => items.map(({ id }) => id)),
      [["a"], ["b"]],
    );
  } finally {
    Object.defineProperties(Deadline.prototype, original);
  }
});

test("a request's numeric group selects evicted jobs, pauses, and limits", async () => {
  const shop = new Shop();
  await shop.enqueue(["a", "b"], { group: 7 });
  await shop.evict();
  is((await shop.change("remove", { group: 7 })).changedCount, 2);
  is((await shop.call("job.count", {})).count, 0);

  await shop.call("queue.pause", { queue: "mail", group: 7 });
  is((await shop.call("queue.resume", { queue: "mail", group: "7" })).changed, true);
  await shop.call("queue.update", { queue: "mail", group: 7, limits: { groupConcurrency: 2 } });
  is((await shop.call("queue.get", { queue: "mail", group: 7 })).groupLimits?.[0]?.group, "7");
});

test.run();
