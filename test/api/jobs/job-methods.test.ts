import { equal, is, ok } from "uvu/assert";
import type { JobList } from "../../../src/contract/results/job-views.ts";
import type { HistoryEntry } from "../../../src/core/views/views.ts";
import { codeOf, KronError } from "../../../src/primitives/errors.ts";
import { assertRejects } from "../../support/runtimes.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("job operations");

async function activeJobs(service: ServiceRig) {
  const { items } = (await service.call("job.list", { state: ["waiting", "running", "retrying"] })) as JobList;
  return Object.fromEntries(items.map((job) => [job.state, job.id]));
}

/** Creates three runs: one running until it's aborted, one retrying, and one waiting for its first attempt. */
async function withThreeRuns(): Promise<ServiceRig> {
  const service = new ServiceRig();
  const { rig } = service;
  const untilAborted = ({ signal }: { readonly signal: AbortSignal }): Promise<void> =>
    new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  await rig.add("busy", { every: "1m", overlap: "queue" }, untilAborted);
  await rig.add("flaky", { every: "1m", retry: { maxAttempts: 2, base: "1h", jitter: false } }, () => {
    throw new Error("boom");
  });
  await rig.clock.advance("125s");
  return service;
}

test("cancelling a timer's jobs leaves its schedule alone", async () => {
  const service = await withThreeRuns();
  const { running, retrying, waiting } = await activeJobs(service);
  for (const id of [waiting, retrying, running])
    equal(await service.call("job.act", { id, action: "cancel", abort: true }), { id, changed: true });
  await service.rig.clock.settle();
  equal(await activeJobs(service), {});
  const results = [...service.rig.history("busy"), ...service.rig.history("flaky")];
  ok(results.every(({ outcome, reason }) => outcome === "CANCELLED" && reason === "requested"));
  is(results.length, 3);
  const next = service.rig.view("flaky").nextRunAtMs ?? 0;
  is(next - service.rig.clock.nowMs(), 60_000, "the interval restarts from the cancellation");
});

test("a retry starts the next attempt early", async () => {
  const service = await withThreeRuns();
  await service.call("job.act", { id: (await activeJobs(service)).retrying, action: "retry" });
  await service.rig.clock.advance(0);
  is(service.rig.history("flaky")[0]?.outcome, "DEAD", "the second attempt was the last");
});

test("a retry reopens a dead run, and rejects if nothing has failed", async () => {
  const service = new ServiceRig();
  let calls = 0;
  await service.rig.add("once", { after: "1m", retry: false }, () => {
    calls += 1;
    if (calls === 1) throw new Error("boom");
  });
  await service.rig.add("fine", { every: "1m" });
  await assertRejects(service.call("job.act", { id: "once", action: "retry" }), "KRON_JOB_STATE");
  await service.rig.clock.advance("61s");
  is(service.rig.view("once").state, "dead");
  await service.call("job.act", { id: "once", action: "retry" });
  await service.rig.clock.settle();
  is(service.rig.history("once")[0]?.outcome, "SUCCEEDED");
  await assertRejects(service.call("job.act", { id: "fine", action: "retry" }), "KRON_JOB_NOT_FOUND");
});

test("a retry makes the run due even if every slot is busy", async () => {
  const service = new ServiceRig({ concurrency: 1 });
  await service.rig.add("flaky", { every: "1m", retry: { base: "1h", jitter: false } }, () => {
    throw new Error("boom");
  });
  await service.rig.clock.advance("61s");
  await service.rig.add("long", { after: "1s" }, () => new Promise(() => undefined));
  await service.rig.clock.advance("2s");
  await service.call("job.change", { timer: "flaky", action: "retry" });
  const { state, nextRetryAtMs } = service.rig.view("flaky");
  equal([state, nextRetryAtMs], ["waiting", service.rig.clock.nowMs()]);
});

test("job.wait returns the result whether it's called before or after the run finishes", async () => {
  const service = new ServiceRig();
  await service.rig.add("slow", { every: "1h" }, () => service.rig.sleep(5_000).then(() => "done"));
  const { jobId, runId } = await service.rig.settle(service.rig.commands.trigger("slow"));
  const waiting = service.call("job.wait", { id: jobId });
  await service.rig.clock.advance("6s");
  const entry = (await waiting) as HistoryEntry;
  equal([entry.runId, entry.outcome, entry.result], [runId, "SUCCEEDED", "done"]);
  equal(await service.call("job.wait", { id: jobId }), entry);
  await assertRejects(service.call("job.wait", { id: "slow@run_00000000zz" }), "KRON_JOB_NOT_FOUND");
});

test("job.wait aborts when the caller disconnects", async () => {
  const service = new ServiceRig();
  await service.rig.add("endless", { every: "1h" }, () => new Promise(() => undefined));
  const { jobId } = await service.rig.settle(service.rig.commands.trigger("endless"));
  const controller = new AbortController();
  const waiting = service.call("job.wait", { id: jobId }, controller.signal);
  controller.abort(new KronError("KRON_CANCELLED", "The caller disconnected"));
  await assertRejects(waiting, "KRON_CANCELLED");
  is(service.runtime.events.has("run"), false, "the listener is removed");
});

test("job.wait rejects for a recurring timer's ID", async () => {
  const service = new ServiceRig();
  await service.rig.add("yearly", { cron: "0 3 1 7 *" });
  is(await service.call("job.wait", { id: "yearly" }).catch(codeOf), "KRON_JOB_NOT_FOUND");
});

test.run();
