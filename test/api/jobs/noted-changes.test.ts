/** A job's `changes` say who promoted, paused, resumed, or dismissed it, and saying so changes nothing else. */

import assert from "node:assert/strict";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import type { InputOf } from "../../../src/contract/operations.ts";
import { NonRetriableError } from "../../../src/index.ts";
import { createTestKron } from "../../../src/testing.ts";
import { defineRefund } from "../../support/refund-task.ts";
import { suite } from "../../support/suite.ts";

const test = suite("changes that are noted");

async function startApp() {
  const kron = await createTestKron();
  const refund = defineRefund(kron);
  const charges: unknown[] = [];
  kron.task("order", async ({ payload, step }) => {
    await step("charge", () => void charges.push(payload));
    throw new NonRetriableError("No address");
  });

  return {
    ...{ kron, refund, charges },
    async change(input: InputOf<"job.change">) {
      const result = await internalsOf(kron).execute("job.change", { by: "olga", ...input }, null);
      await kron.clock.advance("1s");
      return result;
    },
    changesOf: async (id: string) => (await kron.jobs.get(id))?.changes?.map(({ atMs, ...change }) => change),
  };
}

test("timing out an approval says who did, for a timer's job too", async () => {
  const { kron, refund, change, changesOf } = await startApp();
  await refund.enqueue(undefined, { id: "a" });
  await refund.schedule("yearly", { cron: "0 0 1 1 *" });
  const ids = ["a", (await kron.timers.trigger("yearly")).id];
  await kron.clock.advance("1s");

  await change({ action: "promote", ids });
  for (const id of ids) {
    assert.strictEqual((await kron.jobs.get(id))?.result, "expired");
    assert.deepEqual(await changesOf(id), [{ action: "promoted", by: "olga", signal: "approval" }]);
  }
});

test("a job keeps its due time, payload, and steps through a pause, a resume, a promotion, and a dismissal", async () => {
  const { kron, charges, change, changesOf } = await startApp();
  await kron.enqueue("order", 7, { id: "a", after: "1d", tags: ["gift"], group: "acme" });
  const before = await kron.jobs.get("a");

  for (const action of ["pause", "resume"] as const) await change({ action, ids: ["a"] });
  assert.deepEqual({ ...(await kron.jobs.get("a")), changes: undefined }, { ...before, changes: undefined });

  for (const action of ["promote", "dismiss", "dismiss", "retry"] as const) await change({ action, ids: ["a"] });
  const actions = ["paused", "resumed", "promoted", "dismissed", "retried"];
  assert.deepEqual(
    await changesOf("a"),
    actions.map((action) => ({ action, by: "olga" })),
  );
  assert.deepEqual(charges, [7]);
});

test("a one-time timer gets no event for the note", async () => {
  const { kron, refund, change, changesOf } = await startApp();
  await refund.schedule("once", { after: "1d" });
  const types: string[] = [];
  kron.on("timer", ({ type }) => types.push(type));

  await change({ action: "pause", ids: ["once"] });
  assert.deepEqual([types, await changesOf("once")], [["TIMER_PAUSED"], [{ action: "paused", by: "olga" }]]);
});

test.slow("one call notes a bounded number of jobs, but changes them all", async () => {
  const { kron, change, changesOf } = await startApp();
  await kron.enqueueMany(Array.from({ length: 1_100 }, (_, at) => ({ task: "order", id: `${at}`, after: "1d" })));

  assert.strictEqual((await change({ action: "pause", task: "order" })).changedCount, 1_100);
  const changes = await Promise.all(Array.from({ length: 1_100 }, (_, at) => changesOf(`${at}`)));
  assert.strictEqual(changes.filter(Boolean).length, 1_000);
});

test.run();
