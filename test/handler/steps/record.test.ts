/** `jobs.steps` says what a job has done, while it runs and afterward. */

import { deepEqual, ok, rejects, strictEqual, throws } from "node:assert/strict";
import {
  type Callback,
  type JobStep,
  type Kron,
  NonRetriableError,
  type RunContext,
  type TaskOptions,
} from "../../../src/index.ts";
import { createTestKron, VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";
import { startJob } from "./start-job.ts";

const test = suite("a job's record");
const noop = (): void => undefined;
const retry = { maxAttempts: 2, backoff: "fixed", base: "1s" } as const;

let clock: VirtualClock;

/** Resolves to `value` after this much virtual time. */
function take<Value = undefined>(ms: number, value?: Value): Promise<Value> {
  return new Promise((resolve) => clock.wakeAfter(ms, () => resolve(value as Value)));
}

function start(handler: Callback, options?: TaskOptions) {
  clock = new VirtualClock();
  return startJob(handler, options, [], clock);
}

async function summarize(kron: Kron, id = "job"): Promise<string[]> {
  const describe = ({ kind, name, outcome, tries, durationMs }: JobStep): string =>
    [kind, name, outcome, tries > 1 && `x${tries}`, durationMs && `${durationMs}ms`].filter(Boolean).join(" ");
  return (await kron.jobs.steps(id)).steps.map(describe);
}

const order: Callback = async ({ step, sleep, waitFor, invoke, attempt }) => {
  await step("ask", () => take(400, "secret answer"));
  await step("charge", async () => {
    await take(50);
    if (attempt === 1) throw Object.assign(new Error("Declined"), { code: "E_CARD" });
  });
  await sleep("cool-off", "1m");
  await waitFor("review", { timeout: "1m" });
  await waitFor("approval", { timeout: "1m" });
  await invoke("receipt", "email");
};

async function finishOrder(keepStepResults: boolean) {
  const job = await start(order, { retry, keepStepResults });
  job.kron.task("email", () => take(30));
  await job.kron.jobs.signal("job", "approval", "secret token");
  await job.kron.clock.advance("1h");
  return job;
}

test("a finished job has each step, wait, signal, and call, with its times and tries", async () => {
  await using job = await finishOrder(false);
  deepEqual(await summarize(job.kron), [
    "signal approval completed",
    "step ask completed 400ms",
    "step charge completed x2 50ms",
    "sleep cool-off completed 60000ms",
    "waitFor review timed-out 60000ms",
    "waitFor approval completed",
    "children receipt completed 30ms",
  ]);

  const { steps, ...totals } = await job.kron.jobs.steps("job");
  const error = { name: "Error", message: "Declined", code: "E_CARD" };
  deepEqual(steps[2]?.earlierTries, [{ startedAtMs: (steps[1]?.startedAtMs ?? 0) + 400, durationMs: 50, error }]);
  deepEqual(totals, { omittedCount: 0, workingMs: 500, totalMs: 121_530, keepsResults: false });
  strictEqual((await job.kron.jobs.history("job"))[0]?.durationMs, 500);
  strictEqual((await job.kron.jobs.get(`${steps[6]?.children?.prefix}0`))?.parentId, "job");
  ok(!JSON.stringify(steps).includes("secret"));
});

test("keepStepResults keeps results and signal values", async () => {
  await using job = await finishOrder(true);
  const { steps, keepsResults } = await job.kron.jobs.steps("job");
  deepEqual([keepsResults, steps[0]?.result, steps[1]?.result], [true, "secret token", "secret answer"]);
});

test("keepStepResults covers a job that only waits, and no caller can set it", async () => {
  await using job = await start(({ waitFor }) => waitFor("vote", { timeout: "1h" }), { keepStepResults: true });
  await job.runDue();
  await job.kron.jobs.signal("job", "vote", "yes");
  await job.runDue();
  strictEqual((await job.kron.jobs.steps("job")).steps[0]?.result, "yes");

  await rejects(job.kron.enqueue("flow", null, { keepStepResults: true } as never), { code: "KRON_OPTION_INVALID" });
  throws(() => job.kron.task("other", { keepStepResults: "yes" as never }, noop), { code: "KRON_OPTION_INVALID" });
});

test("a result that's too large, or older than a round has room for, shows its size", async () => {
  const sizes = [60_000, 60_000, 60_000, 60_000, 60_000, 70_000];
  await using job = await start(
    async ({ step }) => {
      for (const [at, size] of sizes.entries()) await step(`part-${at}`, () => "x".repeat(size));
    },
    { keepStepResults: true },
  );
  await job.runDue();

  const { steps } = await job.kron.jobs.steps("job");
  const kept = steps.map(({ result, omittedResultBytes }) => omittedResultBytes ?? typeof result);
  deepEqual(kept, [60_003, "string", "string", "string", "string", 70_005]);
});

test("a live job shows the step that's running, and then the wait that it's in", async () => {
  await using job = await start(async ({ step, sleep }) => {
    await step("think", () => take(5_000));
    await sleep("rest", "1m");
  });
  const { kron } = job;
  await kron.clock.advance("2s");
  deepEqual(await summarize(kron), ["step think running 2000ms"]);

  await kron.clock.advance("4s");
  deepEqual(await summarize(kron), ["step think completed 5000ms", "sleep rest waiting 1000ms"]);
  strictEqual((await kron.jobs.steps("job")).steps[1]?.untilMs, kron.clock.nowMs() + 59_000);

  await kron.jobs.cancel("job");
  deepEqual(await summarize(kron), ["step think completed 5000ms", "sleep rest abandoned 1000ms"]);
});

test("reporting a running step isn't progress, or a point at which a pause stops it", async () => {
  const fail = ({ step }: RunContext) => step("slow", () => take(1_000).then(() => Promise.reject(new Error("No"))));
  await using job = await start(fail, { retry });
  await job.kron.clock.advance(50);
  await job.kron.jobs.pause("job");
  await job.kron.clock.advance("1m");
  await job.kron.jobs.resume("job");
  await job.kron.clock.advance("1m");

  const { state, attempts } = (await job.kron.jobs.get("job")) ?? {};
  deepEqual([state, attempts, await summarize(job.kron)], ["dead", 2, ["step slow failed x2 1000ms"]]);
});

test("every parallel step's failed try is there", async () => {
  await using job = await start(
    ({ step, attempt }) =>
      Promise.all(
        [10, 20, 30].map((ms) =>
          step(`call-${ms}`, () => take(ms).then(() => attempt > 1 || Promise.reject(new Error(`${ms}`)))),
        ),
      ),
    { retry },
  );
  await job.kron.clock.advance("1m");

  const { steps } = await job.kron.jobs.steps("job");
  const tries = steps.flatMap(({ earlierTries = [] }) =>
    earlierTries.map(({ durationMs, error }) => [durationMs, error?.message]),
  );
  deepEqual(
    tries,
    [10, 20, 30].map((ms) => [ms, `${ms}`]),
  );
});

test("a step that's cut off is interrupted", async () => {
  const hang: Callback = ({ step }) =>
    step("hang", ({ signal }) => new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve())));
  await using job = await start(hang);
  await job.kron.clock.advance("3s");
  await job.kron.jobs.cancel("job", { abort: true });
  await job.runDue();

  deepEqual(await summarize(job.kron), ["step hang interrupted 3000ms"]);
  strictEqual((await job.kron.jobs.steps("job")).workingMs, 3_000);
});

test("a caught failure and a fatal one each appear once, in order", async () => {
  const refuse = () => Promise.reject(new NonRetriableError("No"));
  await using job = await start(async ({ step }) => {
    await step("ship", refuse).catch(noop);
    await step("refund", noop);
    await step("apologize", refuse);
  });
  await job.runDue();
  deepEqual(await summarize(job.kron), ["step ship failed", "step refund completed", "step apologize failed"]);
});

test("retries and restarts keep what came before them, once", async () => {
  let isBroken = true;
  await using job = await start(async ({ step, waitFor }) => {
    await step("a", noop);
    await step("b", noop);
    await step("c", () => isBroken && Promise.reject(new NonRetriableError("No")));
    await waitFor("done", { timeout: "1h" });
  });
  const { jobs } = job.kron;
  await job.runDue();
  await jobs.retry("job");
  await job.runDue();
  const dead = ["step a completed", "step b completed", "step c failed x2"];
  deepEqual(await summarize(job.kron), dead);

  isBroken = false;
  await jobs.retry("job", { from: "b" });
  await job.runDue();
  await jobs.update("job", {}, { from: "c" });
  await job.runDue();
  deepEqual(await summarize(job.kron), [
    ...[...dead, "restart b completed", "step b completed", "step c completed", "waitFor done abandoned"],
    ...["restart c completed", "step c completed", "waitFor done waiting"],
  ]);
});

for (const first of ["parent", "child"])
  test(`a repaired call leaves out the time that its job lay dead, if the ${first} is retried first`, async () => {
    let isBroken = true;
    await using job = await start(({ invoke }) => invoke("receipt", "email"));
    const { jobs } = job.kron;
    const email = job.kron.task("email", () => isBroken && Promise.reject(new NonRetriableError("No")));
    await job.runDue();
    await clock.advance("1h");

    isBroken = false;
    if (first === "child") {
      await jobs.retry((await email.jobs.list()).items[0]?.id as string, { keepProgress: true });
      await clock.advance("1h");
    }
    await jobs.retry("job");
    await job.runDue();
    deepEqual(await summarize(job.kron), ["children receipt failed", "children receipt completed"]);
  });

test("only the latest 20 manual retries are shown", async () => {
  await using job = await start(({ step }) => step("a", () => Promise.reject(new NonRetriableError("No"))));
  await job.runDue();
  for (let count = 0; count < 25; count++) {
    await job.kron.jobs.retry("job");
    await job.runDue();
  }
  deepEqual(await summarize(job.kron), ["step a failed x21"], "along with the try that the oldest one repeated");
});

test("tries before and after a restart stay apart", async () => {
  await using job = await start(({ step }) => step("a", () => Promise.reject(new NonRetriableError("No"))));
  await job.runDue();
  await job.kron.jobs.retry("job", { from: "a" });
  await job.runDue();
  deepEqual(await summarize(job.kron), ["step a failed", "restart a completed", "step a failed"]);
});

test("a dead job has had no more attempts than it was allowed", async () => {
  await using job = await start(
    async ({ step, attempt }) => {
      for (const part of [1, 2, 3])
        await step(`part-${part}`, () =>
          part === 3 || attempt === part ? Promise.reject(new Error("No")) : take(300),
        );
    },
    { retry },
  );
  await job.kron.clock.advance("1h");

  const { state, attempts, maxAttempts } = (await job.kron.jobs.get("job")) ?? {};
  deepEqual([state, attempts, maxAttempts], ["dead", 4, 4]);
  strictEqual((await job.kron.jobs.history("job"))[0]?.durationMs, 600);
});

test("a job without steps, one that hasn't started, a timer's job, and a tenant's all have an answer", async () => {
  await using kron = await createTestKron({ logger: false });
  kron.task("plain", noop);
  kron.task("flow", ({ step }) => step("a", noop));
  await kron.enqueue("plain", null, { id: "plain" });
  await kron.enqueue("flow", null, { id: "later", after: "1d" });
  await kron.jobs.signal("later", "early");
  await kron.tenant("acme").enqueue("flow", null, { id: "own" });
  await kron.schedule("hourly", { every: "1h", task: "flow" });
  await kron.clock.advance("61m");

  const [{ jobId = "" } = {}] = await kron.timers.history("hourly");
  const answers = await Promise.all(["plain", "later", jobId].map((id) => summarize(kron, id)));
  deepEqual(answers, [[], ["signal early completed"], ["step a completed"]]);
  strictEqual((await kron.tenant("acme").jobs.steps("own")).steps.length, 1);
  await rejects(kron.jobs.steps("own"), { code: "KRON_JOB_NOT_FOUND" });
});

test.run();
