import { deepEqual, rejects, strictEqual } from "node:assert/strict";
import { watchJob } from "../../src/api/contract/handles/watch-job.ts";
import type { JobView } from "../../src/index.ts";
import { deferred } from "../../src/system/waiting.ts";
import { startJob } from "../runners/steps/start-job.ts";
import { suite } from "../support/suite.ts";

const test = suite("jobs.watch");
const startWaiting = () =>
  startJob(async ({ waitFor }) => [await waitFor("a", { timeout: "1h" }), await waitFor("b", { timeout: "1h" })]);

test("it yields the job now, after a change, and when it has finished", async () => {
  await using job = await startWaiting();
  await job.runDue();

  const seen: unknown[] = [];
  for await (const { state, waitingFor } of job.kron.jobs.watch("job")) {
    seen.push(waitingFor?.name ?? state);
    if (waitingFor) await job.kron.jobs.signal("job", waitingFor.name).then(job.runDue);
  }
  deepEqual(seen, ["a", "b", "completed"]);
});

test("it rejects for an unknown ID, an abort, and a shutdown", async () => {
  const { kron, runDue } = await startWaiting();
  await runDue();
  await rejects(kron.jobs.watch("nobody").next(), { code: "KRON_JOB_NOT_FOUND" });
  await rejects(kron.jobs.watch("job", { signal: AbortSignal.abort() }).next(), { name: "AbortError" });

  const watcher = kron.jobs.watch("job");
  await watcher.next();
  await Promise.all([rejects(watcher.next(), { code: "KRON_STOPPED" }), kron.shutdown()]);
});

test.slow("it outlasts a failed read, and stops listening when the loop is left", async () => {
  const states = ["waiting", undefined, "running"];
  const signals: (AbortSignal | undefined)[] = [];
  const watcher = watchJob(
    {
      async get() {
        const state = states.shift();
        if (state === undefined) throw new Error("No leader");
        return { state } as JobView;
      },
      finished(_, { signal }) {
        signals.push(signal);
        return deferred().promise;
      },
    },
    "job",
    {},
  );

  await watcher.next();
  strictEqual((await watcher.next()).value?.state, "running");
  await watcher.return();
  deepEqual(
    signals.map((signal) => signal?.aborted),
    [true],
  );
});

test.run();
