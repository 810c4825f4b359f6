/** `formerly`, and the answers of `isPast`. */

import { deepEqual, rejects, strictEqual } from "node:assert/strict";
import type { Callback, RunContext, StepContext } from "../../../src/index.ts";
import { suite } from "../../support/suite.ts";
import { startJob } from "./start-job.ts";

const test = suite("renamed steps and waits");

const renames: Record<string, (context: RunContext, work: (step: StepContext) => void) => Promise<unknown>> = {
  formerly: ({ step }, work) => step("charge-card", work, { formerly: "charge" }),
  isPast: ({ step, isPast }, work) => step(isPast("charge-card") ? "charge" : "charge-card", work),
};

for (const [idiom, rename] of Object.entries(renames)) {
  for (const isFirst of [true, false]) {
    test(`${idiom} keeps the key of a tried ${isFirst ? "first" : "later"} step, and then its result`, async () => {
      const keys: string[] = [];
      const charge = ({ idempotencyKey }: StepContext): void => {
        if (keys.push(idempotencyKey) < 3) throw new Error("The response timed out");
      };
      await using job = await startJob(async ({ step }) => {
        if (!isFirst) await step("reserve", () => null);
        await step("charge", charge);
      });
      await job.runDue();

      job.redeploy(async (context) => {
        if (!isFirst) await context.step("reserve", () => null);
        await rename(context, charge);
        await context.step("ship", () => (context.attempt < 4 ? Promise.reject(new Error("503")) : null));
      });
      deepEqual([(await job.finish())[0], keys.length, new Set(keys).size], ["completed", 3, 1]);
    });
  }
}

test("a new job uses the new name", async () => {
  await using job = await startJob(({ step }) => step("invite", (each) => each.idempotencyKey, { formerly: "send" }));
  strictEqual(String((await job.finish())[1]).endsWith(":invite"), true);
});

test("a loop's renamed sleep isn't slept again", async () => {
  const loop =
    (name: string, formerly?: string): Callback =>
    async ({ sleep }) => {
      for (let day = 1; day <= 5; day++) await sleep(name, "1d", { formerly });
    };
  await using job = await startJob(loop("day"));
  await job.kron.clock.advance("60h");
  job.redeploy(loop("pause", "day"));

  await job.kron.clock.advance("59h");
  strictEqual((await job.runDue())[0], "scheduled");
  await job.kron.clock.advance("1h");
  strictEqual((await job.runDue())[0], "completed");
});

test("renamed calls keep their children", async () => {
  let childCount = 0;
  const parent =
    (suffix: string): Callback =>
    async ({ invoke, invokeMany, sleep }) => {
      const one = await invoke(`one${suffix}`, "child", null, { formerly: "one" });
      const [many] = await invokeMany(`many${suffix}`, "child", [{ payload: null }], { formerly: "many" });
      const [mixed] = await invokeMany(`mixed${suffix}`, [{ task: "child" }], { formerly: "mixed" });
      await sleep("rest", "1d");
      return [one, many?.result, mixed.result];
    };
  await using job = await startJob(parent(""));
  job.kron.task("child", () => ++childCount);
  await job.runDue();

  job.redeploy(parent("-renamed"));
  deepEqual(await job.finish(), ["completed", [1, 2, 3]]);
});

const renamedWait: Callback = async ({ waitFor, sleep }) => {
  const answer = await waitFor("review", { timeout: "3d", formerly: "approval" });
  await sleep("rest", "1s");
  return answer ?? "expired";
};
const oldWait: Callback = ({ waitFor }) => waitFor("approval", { timeout: "3d" });

for (const name of ["approval", "review"]) {
  for (const [when, first] of [
    ["before", oldWait],
    ["after", renamedWait],
  ] as const) {
    test(`a wait that began ${when} its rename takes "${name}" at once`, async () => {
      await using job = await startJob(first);
      await job.runDue();
      job.redeploy(renamedWait);
      await job.kron.jobs.signal("job", name, "yes");
      await job.kron.clock.advance("2s");
      deepEqual(await job.runDue(), ["completed", "yes"]);
    });
  }

  test(`a renamed wait takes an early "${name}"`, async () => {
    await using job = await startJob(renamedWait);
    await job.kron.jobs.signal("job", name, "yes");
    deepEqual(await job.finish(), ["completed", "yes"]);
  });
}

test("other signals neither end a wait nor extend it", async () => {
  await using job = await startJob(oldWait);
  await job.runDue();
  job.redeploy(renamedWait);
  for (const name of ["other", "another"]) {
    await job.kron.clock.advance("1d");
    await job.kron.jobs.signal("job", name, "yes");
  }

  await job.kron.clock.advance("23h");
  strictEqual((await job.runDue())[0], "scheduled");
  await job.kron.clock.advance("61m");
  deepEqual(await job.runDue(), ["completed", "expired"]);
});

for (const isRetry of [false, true]) {
  test(`isPast stays false for a job that didn't need its step, after a ${isRetry ? "failure" : "wait"}`, async () => {
    const trial: Callback = async ({ payload, attempt, step, sleep, isPast }) => {
      const price = await step("quote", () => 100);
      let discount = 0;
      if (!isPast("text")) {
        if (payload !== null) await step("text", () => "sent");
        discount = await step("discount", () => (isRetry && attempt === 1 ? Promise.reject(new Error("503")) : 20));
      }
      await sleep("trial", "14d");
      return price - discount;
    };
    await using job = await startJob(trial);
    await job.runDue();
    job.redeploy((context) => trial(context));
    deepEqual(await job.finish(), ["completed", 80]);
  });
}

for (const state of ["scheduled", "completed"]) {
  test(`a renamed task is told to enqueue a ${state} job's ID under its old name, which doesn't repeat it`, async () => {
    let chargeCount = 0;
    const handler: Callback = ({ step, sleep }) => step("charge", () => ++chargeCount).then(() => sleep("rest", "1h"));
    await using job = await startJob(handler);
    await (state === "completed" ? job.finish() : job.runDue());

    const renamed = job.kron.task("renamed", handler);
    await rejects(renamed.enqueue(null, { id: "job" }), { code: "KRON_ID_TAKEN", hint: /old name/ });
    await job.kron.enqueue("flow", null, { id: "job" });
    deepEqual([(await job.finish())[0], chargeCount], ["completed", 1]);
  });
}

test.run();
