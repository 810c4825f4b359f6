/** Removes jobs in the terminal UI, against a real engine. */

import assert from "node:assert/strict";
import { defineCustomerJobs, joe, remainingIds } from "../support/customer-jobs.ts";
import { createKron, freshDirectory, noop, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { Operator } from "./operator.ts";

const test = suite("removing jobs in the terminal UI");
test.after(removeDirectories);

async function startShop() {
  const kron = createKron({ dataDir: freshDirectory() });
  const addJobs = defineCustomerJobs(kron);
  kron.task("bulk", noop);
  await kron.start();
  await addJobs();
  return { kron, operator: new Operator(kron), [Symbol.asyncDispose]: () => kron.shutdown({ drain: 0 }) };
}

test("D lists every match of a search, and removes those that it can", async () => {
  await using shop = await startShop();
  const { kron, operator } = shop;

  const question = await operator.press("/", ...joe, "enter", "D");
  for (const text of [/5 jobs and 1 descendant/, /billy\.joe@/, /Skips 1 job/, /24 hours/])
    assert.match(question, text);
  await operator.press("n", "/", "ctrl-u", ...`to:${joe}`, "enter", "D");

  assert.match(await operator.press("y"), /Removed 5 jobs/);
  assert.deepEqual(await remainingIds(kron), ["ada", "billy", "running"]);
});

test("d removes only the selected job, which may be a tenant's", async () => {
  await using shop = await startShop();
  const { kron, operator } = shop;
  const acme = kron.tenant("acme");
  await acme.enqueueMany([{ task: "bulk", id: "ada", payload: "zoe", after: "1d" }]);

  await operator.press("/", ..."zoe", "enter", "d", "y");
  assert.deepEqual([await acme.jobs.get("ada"), (await kron.jobs.get("ada"))?.state], [undefined, "completed"]);
});

test("a listed job stays if it's edited to be someone else's", async () => {
  await using shop = await startShop();
  const { kron, operator } = shop;

  await operator.press("/", ...`to:${joe}`, "enter", "D");
  await kron.jobs.update("scheduled", { payload: { to: "ada@example.org" } });
  await operator.press("y");
  assert.deepEqual(await remainingIds(kron), ["ada", "billy", "running", "scheduled"]);
});

test("nothing is removed if an edit makes more jobs match than were confirmed", async () => {
  await using shop = await startShop();
  const { kron, operator } = shop;
  const payloads = Array.from({ length: 202 }, (_, at) => (at === 0 ? "max" : "zoe"));
  await kron.enqueueMany(payloads.map((payload, at) => ({ task: "bulk", id: `bulk:${at}`, payload, after: "1d" })));

  await operator.press("/", ..."zoe", "enter", "D");
  await kron.jobs.update("bulk:0", { payload: "zoe" });
  await assert.rejects(operator.press(..."201", "enter"), { code: "KRON_CONFLICT" });
  assert.strictEqual(await kron.jobs.count({ task: "bulk" }), 202);
});

test("it warns of the jobs that depend on one, and takes typing to remove more than it lists", async () => {
  await using shop = await startShop();
  const { kron, operator } = shop;
  await kron.enqueueMany(Array.from({ length: 30 }, (_, at) => ({ task: "bulk", id: `bulk:${at}`, after: "1d" })));
  await kron.enqueue("bulk", null, { id: "summary", dependsOn: ["bulk:0"] });

  assert.match(await operator.press("/", ..."id:bulk:*", "enter", "D"), /1 other job depends on them/);
  await operator.press("y", "enter");
  assert.strictEqual(await kron.jobs.count({ prefix: "bulk:" }), 30);

  await operator.press("ctrl-u", ..."30", "enter");
  assert.strictEqual(await kron.jobs.count({ prefix: "bulk:" }), 0);
});

test.run();
