/** `kron.tenant()` gives each tenant its own timers, on the leader and in attached apps. */

import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import type { Kron, RunContext, RunEvent, TenantKron } from "../../src/index.ts";
import { activeJobs } from "../support/inspect.ts";
import { codeOf, createKron, freshDirectory, nextRun, noop, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("tenant isolation");

test.after(removeDirectories);

const idsOf = async (timers: Pick<Kron, "list">): Promise<string[]> => (await timers.list()).map(({ id }) => id);

/** Exercises the tenant API, and asserts that other tenants' timers with the same IDs are unaffected. */
async function checkCalls(kron: Kron, acme: TenantKron): Promise<void> {
  const other = kron.tenant("other");
  for (const timers of [kron, acme, other]) await timers.schedule("digest", { cron: "0 3 1 1 *" }, noop);
  assert.equal(await acme.schedule("late", { after: "1h" }, noop), { id: "late", action: "created" });
  assert.equal([await idsOf(acme), await idsOf(other)], [["digest", "late"], ["digest"]]);
  assert.equal(await idsOf(kron), ["digest"]);
  assert.equal(await acme.timers.pause("digest"), { id: "digest", changed: true });
  const stateIn = async (timers: Pick<Kron, "status">) => (await timers.status("digest"))?.state;
  assert.equal([await stateIn(acme), await stateIn(other), await stateIn(kron)], ["paused", "scheduled", "scheduled"]);
  assert.equal(await acme.timers.resume("digest"), { id: "digest", changed: true });
  assert.is((await acme.timers.nextRuns("digest", 3)).length, 3);
  const run = await acme.timers.trigger("digest");
  assert.is((await run.get())?.timerId, "digest");
  assert.is((await run.finished()).state, "completed");
  assert.is((await acme.jobs.finished(run.id)).state, "completed");
  assert.is(await codeOf(() => other.jobs.finished(run.id)), "KRON_JOB_NOT_FOUND");
  assert.equal(
    (await acme.timers.history("digest")).map(({ timerId, jobId }) => [timerId, jobId]),
    [["digest", run.id]],
  );
  assert.equal(await other.timers.history("digest"), []);
  assert.is(await codeOf(() => acme.jobs.retry(run.id)), "KRON_JOB_STATE");
  assert.equal(await acme.timers.cancel("late"), { id: "late", changed: true });
  for (const name of ["late", "other\u241fdigest", "\u241fdigest"]) {
    assert.is(await codeOf(() => other.timers.cancel(name)), "KRON_TIMER_NOT_FOUND", name);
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

test("jobs.history only has the tenant's own runs", async () => {
  await using kron = createKron();
  kron.task("whoami", ({ tenant }) => tenant ?? "nobody");
  await kron.start();
  const owners = { nobody: kron, acme: kron.tenant("acme"), other: kron.tenant("other") };

  const runIds: string[] = [];
  for (const owner of Object.values(owners)) {
    await (await owner.enqueue("whoami", null, { id: "shared" })).finished();
    await owner.schedule("daily", { task: "whoami", every: "1d" });
    const run = await owner.timers.trigger("daily");
    await run.finished();
    runIds.push(run.id);
  }

  for (const [index, [name, { jobs }]] of Object.entries(owners).entries()) {
    const resultsOf = async (id: string) => (await jobs.history(id)).map(({ result }) => result);
    assert.equal([await resultsOf("shared"), await resultsOf(runIds[index] as string)], [[name], [name]]);

    for (const id of [...runIds.filter((_, at) => at !== index), "acme\u241fshared", "\u241fshared"])
      assert.is(await codeOf(() => jobs.history(id)), "KRON_JOB_NOT_FOUND", `${name} read ${id}`);
  }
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
  assert.equal([job.id, (await job.finished()).state], ["ada", "completed"]);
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
  await until(async () => (await acme.jobs.get("w"))?.state === "running", "the job is running");
  assert.equal(await activeJobs(other), []);
  assert.equal(await activeJobs(kron), []);
  const [run] = await activeJobs(acme);
  assert.is(run?.id, "w");
  assert.is(await codeOf(() => other.jobs.cancel("w")), "KRON_JOB_NOT_FOUND");
  assert.equal(await acme.jobs.cancel("w", { abort: true }), { id: "w", changed: true });
  assert.is((await acme.jobs.finished("w")).state, "cancelled");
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

test("a tenant's timers before start() are queued like any others", async () => {
  const kron = createKron();
  const acme = kron.tenant("acme");
  assert.equal(await acme.schedule("a", { every: "1h" }, noop), { id: "a", action: "queued" });
  await kron.start({ setup: () => acme.timers.pause("a") });
  assert.equal([await idsOf(acme), await idsOf(kron)], [["a"], []]);
  assert.is((await acme.status("a"))?.state, "paused");
  await kron.shutdown();
  assert.is(await codeOf(() => kron.tenant("a\u241fb")), "KRON_ID_INVALID");
});

test.run();
