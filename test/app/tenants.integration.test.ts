/** `kron.tenant()` gives each tenant its own timers, on the leader and in attached apps. */

import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import type { Kron, RunContext, RunEvent, TenantTimers } from "../../src/index.ts";
import { codeOf, createKron, freshDirectory, nextRun, noop, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("tenant isolation");

test.after(removeDirectories);

const idsOf = async (timers: Pick<Kron, "list">): Promise<string[]> => (await timers.list()).map(({ id }) => id);

/** Exercises the tenant API, and asserts that other tenants' timers with the same IDs are unaffected. */
async function checkCalls(kron: Kron, acme: TenantTimers): Promise<void> {
  const other = kron.tenant("other");
  for (const timers of [kron, acme, other]) await timers.schedule("digest", { cron: "0 3 1 1 *" }, noop);
  assert.equal(await acme.schedule("late", { after: "1h" }, noop), { timerId: "late", action: "created" });
  assert.equal([await idsOf(acme), await idsOf(other)], [["digest", "late"], ["digest"]]);
  assert.equal(await idsOf(kron), ["digest"]);
  assert.equal(await acme.pause("digest"), { timerId: "digest", changed: true });
  const stateIn = async (timers: Pick<Kron, "status">) => (await timers.status("digest"))?.state;
  assert.equal([await stateIn(acme), await stateIn(other), await stateIn(kron)], ["paused", "scheduled", "scheduled"]);
  assert.equal(await acme.resume("digest"), { timerId: "digest", changed: true });
  assert.is((await acme.nextRuns("digest", 3)).length, 3);
  const run = await acme.trigger("digest");
  assert.is(run.timerId, "digest");
  assert.is((await run.finished()).outcome, "SUCCEEDED");
  assert.is((await acme.finished(run.runId)).outcome, "SUCCEEDED");
  assert.is(await codeOf(() => other.finished(run.runId)), "KRON_RUN_NOT_FOUND");
  assert.equal(
    (await acme.history("digest")).map(({ timerId, runId }) => [timerId, runId]),
    [["digest", run.runId]],
  );
  assert.equal(await other.history("digest"), []);
  assert.is(await codeOf(() => acme.retry("digest")), "KRON_TIMER_STATE");
  assert.equal(await acme.cancel("late"), { timerId: "late", changed: true });
  for (const name of ["late", "other\u241fdigest", "\u241fdigest"]) {
    assert.is(await codeOf(() => other.cancel(name)), "KRON_TIMER_NOT_FOUND", name);
  }
}

test("a tenant's calls affect only its own timers", async () => {
  const kron = createKron();
  await kron.start();
  await checkCalls(kron, kron.tenant("acme"));
  await kron.shutdown();
});

test("a tenant's calls affect only its own timers in an attached app", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir }), createKron({ dataDir })];
  await leader.start();
  await attached.start({ attach: true });
  await checkCalls(attached, attached.tenant("acme"));
  await attached.shutdown();
  await leader.shutdown();
});

test("a task serves all tenants, and the context identifies the run's tenant", async () => {
  const kron = createKron();
  const received: string[] = [];
  const record = ({ tenant, timerId, payload }: RunContext): void =>
    void received.push(`${tenant} ${timerId} ${payload}`);
  kron.task("remind", record);
  await kron.start();
  const acme = kron.tenant("acme");
  const job = await acme.enqueue("remind", 1, { id: "ada" });
  assert.equal([job.id, (await job.finished()).outcome], ["ada", "SUCCEEDED"]);
  const [second] = await acme.enqueueMany([{ task: "remind", id: "bob", payload: 2 }]);
  await second?.finished();
  await (await kron.enqueue("remind", 3, { id: "ada" })).finished();
  await kron.shutdown();
  assert.equal(received, ["acme ada 1", "acme bob 2", "null ada 3"]);
});

test("only a run's tenant can cancel it", async () => {
  const kron = createKron();
  kron.task("wait", ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", reject)));
  await kron.start();
  const [acme, other] = [kron.tenant("acme"), kron.tenant("other")];
  await acme.enqueue("wait", null, { id: "w" });
  await until(async () => (await acme.runs({ timerId: "w" }))[0]?.state === "running", "the job is running");
  assert.equal(await other.runs(), []);
  assert.equal(await kron.runs(), []);
  const [run] = await acme.runs();
  assert.is(run?.timerId, "w");
  assert.is(await codeOf(() => other.cancelRun(run?.runId ?? "")), "KRON_RUN_NOT_FOUND");
  assert.equal(await acme.cancelRun(run?.runId ?? ""), { timerId: "w", runId: run?.runId, state: "stopping" });
  assert.is((await acme.finished("w")).outcome, "CANCELLED");
  await kron.shutdown();
});

test("events include the tenant along with the timer ID", async () => {
  const kron = createKron();
  await kron.start();
  const succeeded = nextRun(kron, "RUN_SUCCEEDED");
  await kron.tenant("acme").schedule("once", { after: 0 }, noop);
  const { timerId, tenant } = (await succeeded) as RunEvent;
  await kron.shutdown();
  assert.equal([timerId, tenant], ["once", "acme"]);
});

test("a tenant's changes before start() are queued like any others", async () => {
  const kron = createKron();
  const acme = kron.tenant("acme");
  assert.equal(await acme.schedule("a", { every: "1h" }, noop), { timerId: "a", action: "queued" });
  assert.equal([await idsOf(acme), await idsOf(kron)], [["a"], []]);
  assert.is((await acme.pause("a")).changed, true);
  await kron.start();
  assert.is((await acme.status("a"))?.state, "paused");
  await kron.shutdown();
  assert.is(await codeOf(() => kron.tenant("a\u241fb")), "KRON_ID_INVALID");
});

test.run();
