import { equal, is, match, ok } from "uvu/assert";
import type { HistoryEntry, RunView } from "../../../src/core/views/views.ts";
import { SnoozeError } from "../../../src/index.ts";
import { codeOf, isKronError, KronError, type KronErrorCode } from "../../../src/primitives/errors.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("run operations");

async function runs(service: ServiceRig, params: unknown = null) {
  const pages = (await service.collect("run.list", params)) as { readonly items: readonly RunView[] }[];
  return pages.flatMap((page) => page.items);
}

async function assertRejects(promise: Promise<unknown>, code: KronErrorCode): Promise<KronError> {
  const error: unknown = await promise.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  ok(isKronError(error, code), String(error));
  return error;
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

test("run.list returns every unfinished run", async () => {
  const service = await withThreeRuns();
  const found = await runs(service);
  equal(
    found.map(({ timerId, state, attempt }) => [timerId, state, attempt]),
    [
      ["busy", "running", 1],
      ["flaky", "retrying", 1],
      ["busy", "waiting", 0],
    ],
  );
  ok((found[1]?.retryAtMs ?? 0) > service.rig.clock.nowMs());
  is(found[2]?.startedAtMs, undefined);
  is((await runs(service, { state: ["waiting", "retrying"] })).length, 2);
  is((await runs(service, { timerId: "flaky" })).length, 1);
  await assertRejects(runs(service, { timerId: "flakey" }), "KRON_TIMER_NOT_FOUND");
  await assertRejects(runs(service, { state: ["finished"] }), "KRON_OPTION_INVALID");
});

test("run.list filters a snoozed run as scheduled, not retrying", async () => {
  const service = new ServiceRig();
  await service.rig.add("poll", { after: 0 }, () => {
    throw new SnoozeError("1h");
  });
  await service.rig.clock.advance("1s");
  is((await runs(service, { state: ["scheduled"] })).length, 1);
  is((await runs(service, { state: ["retrying"] })).length, 0);
});

test.slow("run.list paginates thousands of runs", async () => {
  const service = new ServiceRig({ concurrency: 2_000 });
  await service.rig.add("many", { every: "1d", overlap: "allow" }, () => new Promise(() => undefined));
  const triggered = Array.from({ length: 1_500 }, () => service.rig.commands.trigger("many", undefined));
  await service.rig.settle(Promise.all(triggered));
  const pages = (await service.collect("run.list")) as { readonly items: readonly RunView[] }[];
  equal(
    pages.map((page) => page.items.length),
    [500, 500, 500],
  );
});

test("run.cancel cancels pending runs and aborts active ones", async () => {
  const service = await withThreeRuns();
  const [running, retrying, waiting] = await runs(service);
  for (const run of [waiting, retrying]) {
    const { runId, timerId } = run ?? { runId: "", timerId: "" };
    equal(await service.call("run.cancel", { runId }), { timerId, runId, state: "cancelled" });
  }
  const response = await service.call("run.cancel", { runId: running?.runId });
  equal(response, { timerId: "busy", runId: running?.runId, state: "stopping" });
  await service.rig.clock.settle();
  equal(await runs(service), []);
  const results = [...service.rig.history("busy"), ...service.rig.history("flaky")];
  ok(results.every(({ outcome, reason }) => outcome === "CANCELLED" && reason === "requested"));
  is(results.length, 3);
  const next = service.rig.view("flaky").nextRunAtMs ?? 0;
  is(next - service.rig.clock.nowMs(), 60_000, "the interval restarts from the cancellation");
});

test("run.cancel rejects unknown run IDs", async () => {
  const service = await withThreeRuns();
  for (const runId of ["run_00000000zz", "run_1", "x", ""]) {
    const error = await assertRejects(service.call("run.cancel", { runId }), "KRON_RUN_NOT_FOUND");
    match(error.hint ?? "", /kron timer runs/);
  }
});

test("timer.retry starts the next attempt early", async () => {
  const service = await withThreeRuns();
  const [, retrying] = await runs(service);
  const response = await service.call("timer.retry", { id: "flaky" });
  equal(response, { timerId: "flaky", runId: retrying?.runId, state: "waiting", isNewRun: false });
  await service.rig.clock.settle();
  is(service.rig.history("flaky")[0]?.outcome, "DEAD", "the second attempt was the last");
});

test("timer.retry reopens a dead run, and rejects if nothing has failed", async () => {
  const service = new ServiceRig();
  let calls = 0;
  await service.rig.add("once", { after: "1m", retry: false }, () => {
    calls += 1;
    if (calls === 1) throw new Error("boom");
  });
  await service.rig.add("fine", { every: "1m" });
  await assertRejects(service.call("timer.retry", { id: "once" }), "KRON_TIMER_STATE");
  await service.rig.clock.advance("61s");
  is(service.rig.view("once").state, "dead");
  const response = (await service.call("timer.retry", { id: "once" })) as Record<string, unknown>;
  equal([response.timerId, response.state, response.isNewRun], ["once", "waiting", true]);
  await service.rig.clock.settle();
  is(service.rig.history("once")[0]?.outcome, "SUCCEEDED");
  await assertRejects(service.call("timer.retry", { id: "fine" }), "KRON_TIMER_STATE");
});

test("timer.retry makes the run due even if every slot is busy", async () => {
  const service = new ServiceRig({ concurrency: 1 });
  await service.rig.add("flaky", { every: "1m", retry: { base: "1h", jitter: false } }, () => {
    throw new Error("boom");
  });
  await service.rig.clock.advance("61s");
  await service.rig.add("long", { after: "1s" }, () => new Promise(() => undefined));
  await service.rig.clock.advance("2s");
  await service.call("timer.retry", { id: "flaky" });
  const { state, nextRetryAtMs } = service.rig.view("flaky");
  equal([state, nextRetryAtMs], ["waiting", service.rig.clock.nowMs()]);
});

test("run.wait returns the result whether it's called before or after the run finishes", async () => {
  const service = new ServiceRig();
  await service.rig.add("slow", { every: "1h" }, () => service.rig.sleep(5_000).then(() => "done"));
  const { runId } = await service.rig.settle(service.rig.commands.trigger("slow", undefined));
  const waiting = service.call("run.wait", { id: "slow", runId });
  await service.rig.clock.advance("6s");
  const entry = (await waiting) as HistoryEntry;
  equal([entry.runId, entry.outcome, entry.result], [runId, "SUCCEEDED", "done"]);
  equal(await service.call("run.wait", { id: "slow", runId }), entry);
  await assertRejects(service.call("run.wait", { id: "slow", runId: "run_00000000zz" }), "KRON_RUN_NOT_FOUND");
});

test("run.wait aborts when the caller disconnects", async () => {
  const service = new ServiceRig();
  await service.rig.add("endless", { every: "1h" }, () => new Promise(() => undefined));
  const { runId } = await service.rig.settle(service.rig.commands.trigger("endless", undefined));
  const controller = new AbortController();
  const waiting = service.call("run.wait", { id: "endless", runId }, controller.signal);
  controller.abort(new KronError("KRON_CANCELLED", "The caller disconnected"));
  await assertRejects(waiting, "KRON_CANCELLED");
  is(service.runtime.events.has("run"), false, "the listener is removed");
});

test("run.wait rejects for a recurring timer that has never run", async () => {
  const service = new ServiceRig();
  await service.rig.add("yearly", { cron: "0 3 1 7 *" });
  is(await service.call("run.wait", { id: "yearly" }).catch(codeOf), "KRON_RUN_NOT_FOUND");
});

test.run();
