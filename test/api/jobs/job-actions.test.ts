import { equal, is, match, not, ok } from "uvu/assert";
import { executeOperation, type HandlerName } from "../../../src/api/handlers.ts";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import type { InputOf } from "../../../src/contract/operations.ts";
import { searchTerm } from "../../../src/contract/text/search-term.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { NonRetriableError, type RunContext } from "../../../src/index.ts";
import type { KronError } from "../../../src/primitives/errors.ts";
import { createTestKron } from "../../../src/testing.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("actions on the job that someone saw");
const id = "a";

const refusal = (result: Promise<unknown>) =>
  result.then(String, ({ code, message }: KronError) => `${code} ${message}`);

/** For parents and children, which need a whole app. */
async function createApp() {
  const kron = await createTestKron({ logger: false });
  const call = async <Name extends HandlerName>(name: Name, input: InputOf<Name>) => {
    const result = await internalsOf(kron).execute(name, input, null);
    await kron.clock.advance("1s");
    return result;
  };
  return {
    ...{ kron, call },
    enqueue: (...jobs: Record<string, unknown>[]) => call("job.enqueue", { jobs }),
    explain: (name = id) => call("job.explain", { id: name }),
    [Symbol.asyncDispose]: () => kron.shutdown(),
  };
}

function setUp() {
  const { rig, runtime } = new ServiceRig({ idleTurns: 16 });
  const context = { ...runtime, engine: rig.engine, commands: rig.commands, history: rig.runHistory };
  const call = async <Name extends HandlerName>(name: Name, input: InputOf<Name>) => {
    const result = executeOperation(context, name, input, null);
    await rig.settle(result);
    await rig.clock.settle();
    return result;
  };

  const charges: unknown[] = [];
  rig.task("order", async ({ payload, step, waitFor }: RunContext) => {
    await step("charge", () => void charges.push(payload));
    await step("ship", () => (payload === "bad" ? Promise.reject(new NonRetriableError("no")) : undefined));
    if ((await waitFor("ok", { timeout: "1h" })) === undefined) await waitFor("later", { timeout: "1h" });
  });
  return {
    ...{ rig, call, charges },
    enqueue: (...jobs: Record<string, unknown>[]) => call("job.enqueue", { jobs }),
    explain: (name = id) => call("job.explain", { id: name }),
  };
}

for (const isEvicted of [false, true]) {
  test(`an edit and its retry are refused once another has repaired ${isEvicted ? "an evicted" : "the"} job`, async () => {
    const { rig, call, charges, enqueue, explain } = setUp();
    await enqueue({ task: "order", id, payload: "bad", group: "acme" });
    const { version } = await explain();
    const { items } = rig.engine.state;
    const timer = items.reference(items.indexOf(id) as number);
    if (isEvicted) await rig.settle(rig.engine.logWriter.submit([Kind.TIMERS_EVICTED, [timer]]));
    is(rig.engine.state.items.indexOf(id) === undefined, isEvicted);
    is((await explain()).version, version);

    const repair = (payload: string) =>
      call("job.update", { id, options: { payload, group: "acme" }, from: "charge", andRetry: true, version });
    await repair("first");
    is(await refusal(repair("second")), "KRON_JOB_STATE This job is no longer dead");
    equal(charges, ["bad", "first"]);
    equal([(await explain()).payload, (await explain()).job.waitingFor?.name], ["first", "ok"]);
  });
}

test("a version changes if a dead job is edited, loses a step, or dies again", async () => {
  const { call, enqueue, explain } = setUp();
  await enqueue({ task: "order", id, payload: "bad" });

  for (const change of [
    () => call("job.act", { id, action: "retry" }),
    () => call("job.update", { id, options: {}, from: "charge" }),
    () => call("job.update", { id, options: { payload: "other" }, keepProgress: true }),
  ]) {
    const { version } = await explain();
    await change();
    const { items } = await call("job.change", { action: "retry", ids: [id], version });
    equal([items[0]?.reason, (await explain()).job.state], ["This job has changed since you opened it", "dead"]);
  }
});

test("an edit whose retry is refused changes nothing", async () => {
  await using app = await createApp();
  const { kron, call, enqueue, explain } = app;
  const task = kron.task("child", (_: RunContext<string>) => Promise.reject(new NonRetriableError("no")));
  kron.task("parent", ({ invoke }) => invoke("call", task, "old").catch(() => "handled"));
  await enqueue({ task: "parent", id }, { task: "child", id: "waiting", after: "1h" });
  const [child] = (await call("job.list", { state: ["dead"] })).items;
  ok(child);

  const edit = { options: { payload: "new" }, andRetry: true };
  match(await refusal(call("job.update", { id: child.id, ...edit })), "isn't waiting for it");
  match(await refusal(call("job.update", { id: "waiting", ...edit, keepProgress: true })), "hasn't failed");
  equal([(await explain(child.id)).payload, (await explain("waiting")).payload], ["old", undefined]);

  await call("job.update", { id: child.id, ...edit, keepProgress: true });
  await call("job.update", { id: child.id, ...edit, keepProgress: true });
  equal([(await explain(child.id)).payload, (await explain(child.id)).history.length], ["new", 3]);
});

test("an edit isn't applied if its job was revived while the two records were on their way", async () => {
  const { rig, call, enqueue, explain } = setUp();
  await enqueue(
    { task: "order", id: "root", payload: "bad" },
    { task: "order", id, payload: "old", dependsOn: ["root"] },
  );
  const { version } = await explain();

  const retried = call("job.act", { id: "root", action: "retry", from: "charge" });
  const edited = refusal(call("job.update", { id, options: { payload: "new" }, andRetry: true, version }));
  await retried;
  match(await edited, "KRON_JOB_STATE");
  await rig.clock.settle();
  is((await explain()).payload, "old");
});

test("a signal for a wait that has timed out is refused with a version, and says so without one", async () => {
  const { rig, call, enqueue, explain } = setUp();
  await enqueue({ task: "order", id });
  const { version } = await explain();
  await rig.clock.advance(3_600_000);

  is(await refusal(call("job.signal", { id, name: "ok", version })), "KRON_JOB_STATE The wait has already timed out");
  const { items } = await call("job.change", { action: "promote", ids: [id], version });
  is(items[0]?.changed, false);
  equal(await call("job.signal", { id, name: "ok" }), { id, changed: true, waitingFor: "later", hasTimedOut: true });

  await call("job.signal", { id, name: "later", version: (await explain()).version });
  is((await explain()).job.state, "completed");
});

test("a dry run of a cancellation counts the jobs that then die", async () => {
  const { call, enqueue } = setUp();
  const job = (name: string, dependsOn?: unknown) => ({ task: "order", id: name, after: "1h", dependsOn });
  await enqueue(
    job(id),
    job("b", [id]),
    job("c", ["b"]),
    job("d", ["b", "c"]),
    job("e", { jobs: [id], on: "finished" }),
  );

  is((await call("job.change", { action: "cancel", ids: [id, "b"], dryRun: true })).dependentCount, 2);
  const { dependentCount } = await call("job.change", { action: "cancel", ids: [id], dryRun: true });
  await call("job.act", { id, action: "cancel" });
  equal([dependentCount, (await call("job.count", { state: ["dead"] })).count], [3, 3]);
});

test("a dead parent's explanation says which children its retry would run", async () => {
  await using app = await createApp();
  const { kron, call, enqueue, explain } = app;
  let runCount = 0;
  const task = kron.task("child", () => {
    if (++runCount !== 4) throw new NonRetriableError("no");
  });
  kron.task("parent", async ({ payload, invokeMany, step }: RunContext) => {
    await invokeMany(
      "fan",
      task,
      [1, 2, 3].map((payload) => ({ payload })),
    );
    if (payload === "reports") await step("report", () => undefined);
    throw new NonRetriableError("Some failed");
  });

  await enqueue({ task: "parent", id });
  const [first = "", second = ""] = (await call("job.list", { task: "child" })).items.map((child) => child.id);
  await call("job.act", { id: first, action: "retry" });
  await call("job.act", { id: second, action: "dismiss" });
  const expected = { name: "fan", isSettled: false, retriedCount: 1, completedCount: 1, stuckCount: 1 };
  equal((await explain()).failedCalls, [expected]);
  await call("job.act", { id, action: "retry" });
  is(runCount, 5);

  await enqueue({ task: "parent", id: "b", payload: "reports" });
  is((await explain("b")).failedCalls?.[0]?.isSettled, true);
  await call("job.act", { id: "b", action: "retry" });
  is(runCount, 8);
});

test("a bulk change leaves out exceptIds, and a filter can name a group with quotes", async () => {
  const { call, enqueue } = setUp();
  const group = 'Bob\'s "best" shop';
  await enqueue(...[id, "b", "c"].map((name) => ({ task: "order", id: name, after: "1h", group })), { task: "order" });

  const { items } = await call("job.change", { action: "cancel", query: searchTerm("group", group), exceptIds: ["b"] });
  equal(
    items.map((item) => item.id),
    [id, "c"],
  );
  not.equal((await call("job.get", { id: "b" }))?.state, "cancelled");
});

test.run();
