/** `kron.tenant()`: each tenant has timers of its own, in the process with the engine and in others. */

import * as assert from "uvu/assert";
import type { Kron, RunContext, RunEvent, TenantTimers } from "../../src/index.ts";
import { until } from "../support/deadline.ts";
import { codeOf, freshDirectory, make, nextRun, removeDirectories, silent } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("runtime/tenants");

test.after(removeDirectories);

const namesOf = async (timers: Pick<Kron, "list">): Promise<string[]> => (await timers.list()).map(({ id }) => id);

/** Calls everything that a tenant can, and looks at the same names of others. */
async function checkCalls(kron: Kron, acme: TenantTimers): Promise<void> {
  const other = kron.tenant("other");
  for (const timers of [kron, acme, other]) await timers.schedule("digest", { cron: "0 3 1 1 *" }, silent);
  assert.equal(await acme.schedule("late", { after: "1h" }, silent), { timerId: "late", action: "created" });
  assert.equal([await namesOf(acme), await namesOf(other)], [["digest", "late"], ["digest"]]);
  assert.equal(await namesOf(kron), ["digest"]);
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

test("the calls of a tenant reach its timers alone", async () => {
  const kron = make();
  await kron.start();
  await checkCalls(kron, kron.tenant("acme"));
  await kron.shutdown();
});

test("an attached process has the same", async () => {
  const dataDir = freshDirectory();
  const [holder, attached] = [make({ dataDir }), make({ dataDir })];
  await holder.start();
  await attached.start({ attach: true });
  await checkCalls(attached, attached.tenant("acme"));
  await attached.shutdown();
  await holder.shutdown();
});

test("a task serves all tenants, and its context names the one of the run", async () => {
  const kron = make();
  const got: string[] = [];
  const note = ({ tenant, timerId, payload }: RunContext): void => void got.push(`${tenant} ${timerId} ${payload}`);
  kron.task("remind", note);
  await kron.start();
  const acme = kron.tenant("acme");
  const job = await acme.enqueue("remind", 1, { id: "ada" });
  assert.equal([job.timerId, (await job.finished()).outcome], ["ada", "SUCCEEDED"]);
  const [second] = await acme.enqueue([{ task: "remind", id: "bob", payload: 2 }]);
  await second?.finished();
  await (await kron.enqueue("remind", 3, { id: "ada" })).finished();
  await kron.shutdown();
  assert.equal(got, ["acme ada 1", "acme bob 2", "null ada 3"]);
});

test("a run can be cancelled by its tenant only", async () => {
  const kron = make();
  kron.task("wait", ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", reject)));
  await kron.start();
  const [acme, other] = [kron.tenant("acme"), kron.tenant("other")];
  await acme.enqueue("wait", null, { id: "w" });
  await until(async () => (await acme.runs({ timerId: "w" }))[0]?.state === "running", "it runs");
  assert.equal(await other.runs(), []);
  assert.equal(await kron.runs(), []);
  const [run] = await acme.runs();
  assert.is(run?.timerId, "w");
  assert.is(await codeOf(() => other.cancelRun(run?.runId ?? "")), "KRON_RUN_NOT_FOUND");
  assert.equal(await acme.cancelRun(run?.runId ?? ""), { timerId: "w", runId: run?.runId, state: "stopping" });
  assert.is((await acme.finished("w")).outcome, "CANCELLED");
  await kron.shutdown();
});

test("events name the tenant beside the timer", async () => {
  const kron = make();
  await kron.start();
  const ended = nextRun(kron, "RUN_SUCCEEDED");
  await kron.tenant("acme").schedule("once", { after: 0 }, silent);
  const { timerId, tenant } = (await ended) as RunEvent;
  await kron.shutdown();
  assert.equal([timerId, tenant], ["once", "acme"]);
});

test("timers of tenants wait for the start, as others do", async () => {
  const kron = make();
  const acme = kron.tenant("acme");
  assert.equal(await acme.schedule("a", { every: "1h" }, silent), { timerId: "a", action: "queued" });
  assert.equal([await namesOf(acme), await namesOf(kron)], [["a"], []]);
  assert.is((await acme.pause("a")).changed, true);
  await kron.start();
  assert.is((await acme.status("a"))?.state, "paused");
  await kron.shutdown();
  assert.is(await codeOf(() => kron.tenant("a\u241fb")), "KRON_ID_INVALID");
});

test.run();
