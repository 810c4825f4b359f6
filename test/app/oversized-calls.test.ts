/** A call that's over a limit is refused at that limit. `capacity/quotas` does the same in a small heap, in each mode. */

import { deepEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { Client } from "../../src/client.ts";
import type { RunContext } from "../../src/index.ts";
import { createTestKron } from "../../src/testing.ts";
import { startJob } from "../handler/steps/start-job.ts";
import { noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("oversized calls");

/** Returns jobs that share one payload, and counts how often Kron reads it. */
function createJobs(count: number, value: unknown) {
  const reads = { count: 0 };
  const payload = {
    get value() {
      reads.count += 1;
      return value;
    },
  };
  return { jobs: Array(count).fill({ task: "mail", payload }) as { task: string; payload: unknown }[], reads };
}

const megabyte = "x".repeat(1_000_000);

test("enqueueMany stops reading payloads at the batch's limit", async () => {
  await using kron = await createTestKron({ logger: false });
  // It never gets as far as connecting.
  await using client = new Client("127.0.0.1:1", { token: "unused" });

  for (const caller of [kron, client]) {
    const { jobs, reads } = createJobs(50, megabyte);
    await rejects(caller.enqueueMany(jobs), { code: "KRON_PAYLOAD_INVALID", message: /8 MiB/ });
    strictEqual(reads.count, 9);
  }
});

test("a task's enqueueMany counts its jobs before it looks at one", async () => {
  await using kron = await createTestKron({ logger: false });
  await rejects(kron.task("mail", noop).enqueueMany(Array(10_001).fill({})), /at most 10000 jobs/);
});

test("a batch's dependencies count toward its limit as they're parsed", async () => {
  await using kron = await createTestKron({ logger: false });
  const dependsOn = Array.from({ length: 1_000 }, (_, at) => `${at}`.padEnd(1_000, "x"));
  const jobs = [...Array(9).fill({ task: "mail", dependsOn }), { task: "mail", unknown: true }];
  await rejects(kron.enqueueMany(jobs), { code: "KRON_PAYLOAD_INVALID", message: /8 MiB/ });
});

test("invokeMany stops reading payloads at the batch's limit", async () => {
  const { jobs, reads } = createJobs(50, megabyte);
  await using job = await startJob(({ invokeMany }) => invokeMany("mail", jobs));
  deepEqual([await job.runDue(), reads.count], [["dead", "KRON_PAYLOAD_INVALID"], 9]);
});

test("invokeMany with too many children makes the job dead, without reading one", async () => {
  const { jobs, reads } = createJobs(10_001, 1);
  let callCount = 0;
  await using job = await startJob(({ invokeMany }) => (++callCount > 1 ? "again" : invokeMany("mail", jobs)));
  deepEqual([await job.runDue(), reads.count], [["dead", "KRON_OPTION_INVALID"], 0]);
  match((await job.kron.jobs.get("job"))?.error?.message ?? "", /at most 10000 jobs/);
});

test.slow("invokeMany refuses payloads that are only small until they're copied", async () => {
  const { jobs } = createJobs(6, Array(250_000).fill({}));
  await using job = await startJob(({ invokeMany }) => invokeMany("mail", jobs));
  deepEqual(await job.runDue(), ["dead", "KRON_PAYLOAD_INVALID"]);
});

test.slow("the steps after the limit share one promise, which never settles", async () => {
  const promises = new Set<Promise<unknown>>();
  await using job = await startJob(({ step }) => {
    for (let at = 0; at < 12_000; at++) promises.add(step(`s${at}`, noop));
    return Promise.allSettled(promises);
  });
  deepEqual([await job.runDue(), promises.size], [["dead", "KRON_LIMIT_REACHED"], 10_002]);
});

test.slow("a job's 10,000 steps and waits can include calls", async () => {
  await using job = await startJob(async ({ step, invoke }) => {
    await Promise.all(Array.from({ length: 9_997 }, (_, at) => step(`s${at}`, noop)));
    for (let at = 0; at < 4; at++) await invoke(`c${at}`, "child");
  });
  job.kron.task("child", noop);
  deepEqual(await job.runDue(), ["dead", "KRON_LIMIT_REACHED"]);
  strictEqual((await job.kron.jobs.get("job"))?.error?.step, "c3");
});

test.slow("results that wouldn't fit in a small heap make their reader dead at once", async () => {
  await using kron = await createTestKron({ logger: false });
  const jobs = Array(6).fill({ payload: null });
  const rows = kron.task("rows", () => Array(250_000).fill({}));
  let callCount = 0;
  kron.task("parent", async ({ invokeMany }) => (await invokeMany("rows", rows, jobs)).length);
  kron.task("dependent", async ({ dependencies }: RunContext) => ++callCount + (await dependencies()).length);

  const dependsOn = await rows.enqueueMany(jobs);
  const readers = [await kron.enqueue("parent"), await kron.enqueue("dependent", null, { dependsOn })];
  await kron.runJobs({ delayed: true });

  for (const { id } of readers) {
    const { state, error } = (await kron.jobs.get(id)) ?? {};
    deepEqual([state, error?.code], ["dead", "KRON_LIMIT_REACHED"]);
  }
  strictEqual(callCount, 1);
});

test("a signal that doesn't fit is refused with the limit that applies to it", async () => {
  await using job = await startJob(async ({ waitFor }) => {
    for (let at = 0; ; at++) await waitFor(`part${at}`, { timeout: "1d" });
  });
  const send = (name: string, length = 16_000) => job.kron.jobs.signal("job", name, "x".repeat(length));

  for (let at = 0; at < 16; at++) {
    await job.runDue();
    ok(await send(`part${at}`));
  }
  await job.runDue();
  await rejects(send("part16"), { code: "KRON_LIMIT_REACHED", message: /256 KiB/ });
  await rejects(send("other", 1), { code: "KRON_LIMIT_REACHED", message: /16 KiB/ });
  await rejects(send("part16", 17_000), { code: "KRON_PAYLOAD_INVALID", message: /16384 bytes/ });
});

test.run();
