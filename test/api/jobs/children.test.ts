/** The engine's side of `invoke`. test/handler/steps/children.test.ts has the handler's. */

import assert from "node:assert/strict";
import { invokeChildren } from "../../../src/api/children/invoke-children.ts";
import type { QueryContext } from "../../../src/api/shared/query-context.ts";
import type { OutputOf } from "../../../src/contract/operations.ts";
import type { JobView } from "../../../src/contract/results/job-views.ts";
import type { Claim } from "../../../src/contract/work-api.ts";
import { Kind } from "../../../src/core/model/record.ts";
import type { DependencyPage } from "../../../src/core/model/runs/dependency-result.ts";
import { EntryKind } from "../../../src/core/model/runs/ledger.ts";
import type { Run } from "../../../src/core/model/runs/run.ts";
import { noBacklogLimits } from "../../../src/engine/commands/back-pressure.ts";
import { createTestKron } from "../../../src/testing.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";
import { attemptRefOf, WorkerRig } from "../../support/worker-rig.ts";

const test = suite("invoking children");

/** Plays a worker that calls the operations itself. */
class TreeRig extends ServiceRig {
  readonly worker = new WorkerRig(this.rig);

  claim(task: string): Promise<Claim> {
    return this.worker.claimOne("w", { tasks: [task] });
  }

  async start(id: string): Promise<Claim> {
    await this.call("job.enqueue", { jobs: [{ id, task: "parent" }] });
    return this.claim("parent");
  }

  async invoke(claim: Claim, jobs: readonly object[] = [{ task: "child" }]): Promise<OutputOf<"run.invoke">> {
    return (await this.call("run.invoke", { ...attemptRefOf(claim), name: "pages", jobs })) as OutputOf<"run.invoke">;
  }

  async statesSeenBy(claim: Claim): Promise<string[]> {
    const page = (await this.call("run.dependencies", { ...attemptRefOf(claim), name: "pages" })) as DependencyPage;
    return page.items.toSorted((a, b) => a.index - b.index).map(({ state }) => state);
  }

  async get(id: string): Promise<JobView> {
    return (await this.call("job.get", { id })) as JobView;
  }

  async childOf(id: string, index = 0): Promise<string> {
    return `${(await this.get(id)).timeline?.[0]?.children?.prefix}${index}`;
  }

  act(id: string, action: string, options: object = {}): Promise<unknown> {
    return this.call("job.act", { id, action, ...options });
  }

  kill(claim: Claim): Promise<unknown> {
    return this.worker.fail("w", claim, true);
  }

  evict(id: string): Promise<unknown> {
    const { state, logWriter } = this.rig.engine;
    const timer = state.items.reference(state.items.indexOf(id) as number);
    return this.rig.settle(logWriter.submit([Kind.TIMERS_EVICTED, [timer]]));
  }

  /** Kills the children of a new job, and then the job. Returns its attempt after a retry. */
  async retryAfterDeaths(id: string, jobs: readonly object[], meanwhile?: () => Promise<unknown>): Promise<Claim> {
    const parent = await this.start(id);
    await this.invoke(parent, jobs);
    for (const _job of jobs) await this.kill(await this.claim("child"));
    await this.kill(parent);

    await meanwhile?.();
    await this.act(id, "retry");
    return this.claim("parent");
  }
}

const child = { task: "child" };
const withBytes = (bytes: number) => ({ task: "child", payload: "x".repeat(bytes) });

async function createApp() {
  const kron = await createTestKron({ logger: false });
  const read = async (id: string) => {
    await kron.clock.advance("1m");
    return (await kron.jobs.get(id)) as JobView;
  };
  return { kron, read, [Symbol.asyncDispose]: () => kron.shutdown() };
}

test("a resent call creates its children once", async () => {
  const tree = new TreeRig();
  const parent = await tree.start("a");
  assert.deepEqual(await Promise.all([tree.invoke(parent), tree.invoke(parent)]), [{}, {}]);
  assert.deepEqual(await tree.invoke(parent), {});
  assert.equal(tree.rig.engine.state.items.size, 2);
});

test("a child can't be named, merged, or blocked", async () => {
  const tree = new TreeRig();
  const parent = await tree.start("a");
  for (const options of [{ id: "b" }, { unique: "waiting" }, { dependsOn: ["a"] }])
    await assert.rejects(tree.invoke(parent, [child, { ...child, ...options }]), { code: "KRON_OPTION_INVALID" });
  await assert.rejects(tree.invoke(parent, ["child" as never]));
  assert.equal(tree.rig.engine.state.items.size, 1);
});

test("a call with too many children is refused, rather than taken for a resend", async () => {
  const tree = new TreeRig();
  const parent = await tree.start("a");
  const input = { ...attemptRefOf(parent), name: "pages", jobs: Array(10_001).fill(child) };
  // An app in the engine's own process skips the contract's validation.
  await assert.rejects(invokeChildren({ engine: tree.rig.engine } as QueryContext, input), /at most 10000 jobs/);
});

test("a repeated call only retries children that its caller may start, whatever it lists", async () => {
  const tree = new TreeRig();
  const parent = await tree.retryAfterDeaths("a", [{ ...child, onDead: "alert" }]);
  const repeat = (invocable: readonly string[]) =>
    tree.call("run.invoke", { ...attemptRefOf(parent), name: "pages", jobs: [], invocable });

  for (const invocable of [[], ["child"], ["alert"]])
    await assert.rejects(repeat(invocable), { code: "KRON_FORBIDDEN" });
  assert.equal((await tree.get(await tree.childOf("a"))).state, "dead");

  await repeat(["child", "alert"]);
  assert.equal((await tree.get(await tree.childOf("a"))).state, "waiting");
});

for (const option of [{ from: "pages" }, { startOver: true }]) {
  test(`a restart with ${Object.keys(option)} cancels a child that was retried after its parent died`, async () => {
    const tree = new TreeRig();
    const parent = await tree.start("a");
    await tree.invoke(parent);
    await tree.kill(await tree.claim("child"));
    await tree.kill(parent);

    const oldChild = await tree.childOf("a");
    await tree.act(oldChild, "retry");
    await tree.act("a", "retry", option);
    await tree.claim("parent");
    assert.equal((await tree.get(oldChild)).state, "cancelled");
  });
}

test("a child keeps a parent ID of any length through eviction and a restore", async () => {
  const tree = new TreeRig();
  const id = "é".repeat(512);
  const parent = await tree.start(id);
  await tree.invoke(parent);
  await tree.kill(await tree.claim("child"));

  const childId = await tree.childOf(id);
  await tree.evict(childId);
  assert.equal((await tree.get(childId)).parentId, id);

  const details = { needs: "keepProgress", parentId: id };
  await assert.rejects(tree.act(childId, "retry"), { code: "KRON_JOB_STATE", details });
  const bulk = (await tree.call("job.change", { action: "retry", ids: [childId] })) as OutputOf<"job.change">;
  assert.deepEqual([bulk.changedCount, bulk.items[0]?.details], [0, details]);
});

test("a job whose ID looks like a child's has no parent, and can be retried", async () => {
  const tree = new TreeRig();
  const id = "a:pages.0123456789ab:0";
  await tree.kill(await tree.start(id));
  await tree.act(id, "retry");
  assert.equal((await tree.get(id)).parentId, undefined);
});

test("a parent's retry reaches evicted children, and leaves dismissed ones and strangers alone", async () => {
  const tree = new TreeRig();
  const parent = await tree.retryAfterDeaths("a", [child, child, child, child], async () => {
    const [dead, repaired, dismissed, removed] = await Promise.all([0, 1, 2, 3].map((at) => tree.childOf("a", at)));
    await tree.act(repaired as string, "retry");
    await tree.worker.succeed("w", await tree.claim("child"));
    await tree.act(dismissed as string, "dismiss");
    await tree.act(removed as string, "remove");
    await tree.kill(await tree.start(removed as string));
    for (const id of [dead, repaired, dismissed, removed]) await tree.evict(id as string);
  });

  await tree.invoke(parent, []);
  await tree.worker.succeed("w", await tree.claim("child"));
  const states = await Promise.all([0, 1, 2, 3].map(async (at) => (await tree.get(await tree.childOf("a", at))).state));
  assert.deepEqual(states, ["completed", "completed", "dismissed", "dead"]);
  assert.deepEqual(await tree.statesSeenBy(parent), ["completed", "completed", "dead", "dead"]);
});

test("a parent that's cancelled as it retries its children leaves none running", async () => {
  const tree = new TreeRig();
  const parent = await tree.retryAfterDeaths("a", [child]);
  const { logWriter, state, backPressure } = tree.rig.engine;
  const reserve = backPressure.reserve.bind(backPressure);
  backPressure.reserve = (records) => {
    logWriter.propose([Kind.TIMER_CANCELLED, state.items.reference(state.items.indexOf("a") as number)]);
    return reserve(records);
  };

  await tree.invoke(parent, []);
  assert.equal((await tree.get(await tree.childOf("a"))).state, "dead");
});

test("a tree that's being cancelled can't grow, or be retried until it has stopped", async () => {
  const tree = new TreeRig();
  const root = await tree.start("a");
  await tree.invoke(root);
  const middle = await tree.claim("child");
  await tree.invoke(middle);
  const leaf = await tree.claim("child");

  await tree.act("a", "cancel");
  assert.deepEqual(await tree.invoke(leaf), { snoozeMs: 1_000 });
  await tree.kill(root);
  assert.deepEqual(await tree.invoke(leaf), { snoozeMs: 1_000 });

  await tree.act("a", "retry");
  assert.deepEqual(await tree.invoke(await tree.claim("parent"), []), { snoozeMs: 1_000 });
  assert.equal(tree.rig.engine.state.items.size, 3);
});

test("the next leader cancels the children that a parent abandoned", async () => {
  const tree = new TreeRig();
  const parent = await tree.start("a");
  await tree.invoke(parent, Array(300).fill(child));
  const { logWriter } = tree.rig.engine;
  const propose = logWriter.propose.bind(logWriter);
  logWriter.propose = (record, ...rest) => (record[0] === Kind.TIMER_CANCELLED ? undefined : propose(record, ...rest));
  await tree.kill(parent);
  assert.equal(tree.rig.engine.state.items.children.abandoned.size, 300);

  tree.rig.restart();
  await tree.rig.clock.advance("1s");
  assert.equal(tree.rig.engine.state.evictable.size, 301);
});

test("children may exceed the backlog by an eighth, and then their parent waits", async () => {
  const tree = new TreeRig({ backlogLimits: { ...noBacklogLimits, payloads: 80_000 } });
  const [first, second] = [await tree.start("a"), await tree.start("b")];
  await tree.call("job.enqueue", { jobs: [withBytes(79_000)] });

  assert.deepEqual(await tree.invoke(first, [withBytes(8_000)]), {});
  assert.equal((await tree.invoke(second, [withBytes(8_000)])).snoozeMs, 30_000);
  await assert.rejects(tree.invoke(second, [withBytes(100_000)]), { code: "KRON_OPTION_INVALID" });
});

test("a retried parent's children get the same allowance", async () => {
  const tree = new TreeRig({ backlogLimits: { ...noBacklogLimits, payloads: 80_000 } });
  const parent = await tree.retryAfterDeaths("a", [withBytes(8_000)]);
  await tree.call("job.enqueue", { jobs: [withBytes(79_000)] });
  assert.deepEqual(await tree.invoke(parent, []), {});
  assert.equal((await tree.get(await tree.childOf("a"))).state, "waiting");
});

test("a child's lost row is an error, rather than a different outcome", async () => {
  const tree = new TreeRig();
  const parent = await tree.start("a");
  await tree.invoke(parent);
  await tree.worker.succeed("w", await tree.claim("child"), "invoice");

  const { history } = tree.runtime;
  const read = history.read.bind(history);
  history.read = (filter) => read({ ...filter, below: 1 });
  await assert.rejects(tree.statesSeenBy(parent), { code: "KRON_JOB_NOT_FOUND" });
});

test("a waiting parent has no due time, and only expires at its deadline", async () => {
  await using app = await createApp();
  const { kron, read } = app;
  kron.task("parent", ({ invoke }) => invoke("pages", "nobody", null));
  await kron.enqueue("parent", null, { id: "a", expireAfter: "1h" });

  const { state, waitingFor, dueAtMs = 0, timeline } = await read("a");
  assert.deepEqual([state, waitingFor?.kind, dueAtMs <= kron.clock.nowMs()], ["scheduled", "children", true]);

  await kron.clock.advance("1h");
  const child = await read(`${timeline?.[0]?.children?.prefix}0`);
  assert.deepEqual([(await read("a")).error?.code, child.state], ["KRON_JOB_EXPIRED", "cancelled"]);
});

test("health judges a waiting parent's children, and warns of a timer's next job", async () => {
  await using app = await createApp();
  const { kron } = app;
  await kron.task("parent", ({ invoke }) => invoke("pages", "nobody", null)).schedule("hourly", { every: "1h" });
  await kron
    .task("ordered", { ordered: true }, ({ invoke }) => invoke("pages", "nobody", null))
    .enqueueMany([{ payload: 1 }, { payload: 2 }]);
  await kron.clock.advance("6h");

  const { issues } = await kron.health();
  const found = issues.map(({ task, severity }) => `${task} ${severity}`);
  assert.deepEqual([found.includes("nobody critical"), found.includes("parent critical")], [true, false], `${found}`);
  assert.match(issues.find(({ task }) => task === "ordered")?.message ?? "", /waiting for the children of "pages"/);
});

test("an edit with keepProgress may change a waiting parent's list", async () => {
  await using app = await createApp();
  const { kron, read } = app;
  const echo = kron.task("echo", ({ payload }) => payload);
  kron.task("parent", async ({ payload, invokeMany }) => {
    const outcomes = await invokeMany("pages", echo, [{ payload, after: "1h" }]);
    return outcomes.map(({ result }) => result);
  });
  await kron.enqueue("parent", "old", { id: "a" });
  await read("a");

  await kron.jobs.update("a", { payload: "new" }, { keepProgress: true });
  await kron.clock.advance("1h");
  assert.deepEqual((await read("a")).result, ["old"]);
});

test("children nest 1,000 deep", async () => {
  const tree = new TreeRig();
  let job = await tree.start("a");
  for (let depth = 0; depth < 1_000; depth++) {
    await tree.invoke(job);
    job = await tree.claim("child");
  }
  await assert.rejects(tree.invoke(job), { code: "KRON_OPTION_INVALID" });
  assert.deepEqual(await tree.invoke(job, []), {});
});

test("of two transfers that would wait for each other's accounts, one dies", async () => {
  await using app = await createApp();
  const { kron, read } = app;
  const queue = "accounts";
  kron.queue(queue, { ordered: true });
  kron.task("credit", { queue }, () => "credited");
  kron.task("relay", ({ payload, invoke }) => invoke("credit", "credit", null, { group: String(payload) }));
  const transfer = kron.task("transfer", { queue }, ({ payload, invoke }) => invoke("relay", "relay", payload));
  const direct = kron.task("direct", { queue }, ({ payload, invoke }) =>
    invoke("credit", "credit", null, { group: String(payload) }),
  );

  for (const { name } of [transfer, direct]) {
    const ids = [`${name}-1`, `${name}-2`] as const;
    await kron.enqueueMany([
      { task: name, id: ids[0], group: "ada", payload: "bob" },
      { task: name, id: ids[1], group: "bob", payload: "ada" },
    ]);
    assert.deepEqual([(await read(ids[0])).state, (await read(ids[1])).state].sort(), ["completed", "dead"], name);
  }
});

test("a retried child can't close a cycle of ordered groups either", async () => {
  await using app = await createApp();
  const { kron, read } = app;
  const queue = "accounts";
  kron.queue(queue, { ordered: true });
  let isDown = true;
  kron.task("credit", { queue, retry: false }, () => assert.ok(!isDown));
  const transfer = kron.task("transfer", { queue }, ({ payload, invoke }) =>
    invoke("credit", "credit", null, { group: String(payload) }),
  );
  await transfer.enqueue("bob", { id: "a", group: "ada" });
  assert.equal((await read("a")).state, "dead");

  isDown = false;
  await kron.queue(queue).pause();
  await transfer.enqueue("ada", { id: "b", group: "bob" });
  await kron.jobs.retry("a");
  await kron.queue(queue).resume();
  assert.deepEqual([(await read("a")).state, (await read("b")).state].sort(), ["completed", "dead"]);
});

test("retrying every dead job doesn't ship an order that a grandparent has refunded", async () => {
  await using app = await createApp();
  const { kron, read } = app;
  let shipCount = 0;
  const ship = kron.task("ship", { retry: false }, () => {
    shipCount += 1;
    throw new Error("No courier");
  });
  const fulfill = kron.task("fulfill", ({ invoke }) => invoke("ship", ship));
  const order = kron.task("order", ({ invoke, step }) =>
    invoke("fulfill", fulfill).catch(() => step("refund", () => "refunded")),
  );
  await order.enqueue(undefined, { id: "a" });
  assert.equal((await read("a")).result, "refunded");

  await kron.jobs.retryMany({ state: "dead" });
  await kron.clock.advance("1m");
  assert.equal(shipCount, 1);
});

test("a request can't merge into an unfinished child, whose parent would get its result", async () => {
  const tree = new TreeRig();
  const parent = await tree.start("a");
  await tree.invoke(parent, [{ task: "child", payload: "ada" }]);
  const jobs = [{ id: await tree.childOf("a"), task: "child", payload: "bob", unique: "waiting" }];
  await assert.rejects(tree.call("job.enqueue", { jobs }), { code: "KRON_JOB_STATE" });

  const claim = await tree.claim("child");
  await assert.rejects(tree.call("job.enqueue", { jobs }), { code: "KRON_JOB_STATE" });
  assert.equal(claim.payload, "ada");

  await tree.worker.succeed("w", claim);
  await tree.call("job.enqueue", { jobs });
});

test("a waiting parent's explanation has no time in the future", async () => {
  const tree = new TreeRig();
  const parent = await tree.start("a");
  await tree.invoke(parent);
  const { id, token } = tree.rig.engine.state.runs.ofItem(0)[0] as Run;
  const wait = [Kind.RUN_SNOOZED, id, token, tree.rig.clock.nowMs() + 9e11, [EntryKind.CHILDREN, "pages"]] as const;
  await tree.rig.settle(tree.rig.engine.logWriter.submit(wait));

  const { job, delays, asOfMs } = (await tree.call("job.explain", { id: "a" })) as OutputOf<"job.explain">;
  assert.deepEqual([job.state, job.atMs <= asOfMs], ["scheduled", true]);
  assert.deepEqual(delays, []);
});

test("a completed parent keeps its calls, and drops its steps", async () => {
  await using app = await createApp();
  const { kron, read } = app;
  const render = kron.task("render", { retry: false }, ({ payload }) => assert.ok(payload));
  kron.task("parent", async ({ step, invokeMany }) => {
    await invokeMany("pages", render, [{ payload: true }, { payload: false }]);
    await step("notify", () => "sent");
  });
  await kron.enqueue("parent", null, { id: "a" });

  const { state, steps, restartPoints, timeline = [] } = await read("a");
  assert.deepEqual([state, steps, restartPoints, timeline.length], ["completed", undefined, undefined, 1]);
  const { prefix, ...counts } = timeline[0]?.children ?? {};
  assert.deepEqual(counts, { count: 2, finishedCount: 2, failedCount: 1 });
  assert.equal((await read(`${prefix}1`)).state, "dead");
});

test.run();
