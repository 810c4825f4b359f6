/** Runs the samples in the guides to migrating from Inngest and Trigger.dev, on a virtual clock. */

import { rejects } from "node:assert/strict";
import { readFileSync } from "node:fs";
import { compileFunction } from "node:vm";
import { transformSync } from "esbuild";
import { equal, is } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { createTestKron, type TestKron } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { parsePage } from "./markdown.ts";
import { calls } from "./pages/migrate-inngest.ts";
import * as stubs from "./pages/migrate-trigger-dev.ts";

interface Exports {
  orderPlaced(order: { orderId: string; userId: string }): Promise<void>;
  orderCancelled(orderId: string): Promise<void>;
  subscribe(userId: string): Promise<unknown>;
  unsubscribe(userId: string): Promise<unknown>;
}

const test = suite("the guides to migrating from a workflow service");
let kron: TestKron;

test.beforeEach(async () => {
  calls.length = 0;
  kron = await createTestKron({ logger: false });
});

test.afterEach(() => kron.shutdown());

test("Inngest: only the user who doesn't activate is nudged, after three days", async () => {
  await runSample("inngest", "onboard");
  await kron.enqueue("onboard", { userId: "bob" });
  await kron.clock.advance("71h");
  equal(calls, ["welcome ada", "welcome bob"]);

  await kron.clock.advance("2h");
  equal(calls.slice(2), ["nudge bob"]);
  is(await kron.jobs.count({ state: "completed" }), 2);
  await rejects(kron.jobs.signal("onboard:eve", "activated"), { code: "KRON_JOB_NOT_FOUND" });
});

test("Inngest: activating after the job has finished is ignored", async () => {
  await runSample("inngest", "onboard");
  await kron.runJobs();

  await runSample("inngest", "onboard");
  await kron.runJobs();
  equal(calls, ["welcome ada"]);
});

test("Inngest: a failing step is retried five times", async () => {
  await runSample("inngest", "onboard");
  await kron.enqueue("onboard", { userId: "nobody" });
  await kron.runJobs({ delayed: true });
  is(calls.filter((call) => call === "welcome nobody").length, 6);
});

test("Inngest: an order fans out once, and cancelling it only stops its own survey", async () => {
  const { orderPlaced, orderCancelled } = await runSample("inngest", "receipt");
  await orderPlaced({ orderId: "7", userId: "ada" });
  await orderPlaced({ orderId: "7", userId: "ada" });
  await orderPlaced({ orderId: "70", userId: "bob" });
  await kron.clock.advance("1d");

  await orderCancelled("7");
  await kron.clock.advance("7d");
  equal(calls, ["receipt ada", "receipt bob", "survey bob"]);
});

test("Inngest: the team hears of a receipt after its last attempt", async () => {
  const { orderPlaced } = await runSample("inngest", "receipt");
  await orderPlaced({ orderId: "7", userId: "nobody" });
  await kron.clock.advance("1h");
  equal(calls, ["receipt nobody", "receipt nobody", "receipt nobody", "receipt:7: No such mailbox"]);
});

test("Inngest: a step that enqueues under its idempotency key creates one job, even if it's retried", async () => {
  kron.task("receipt", () => stubs.sendEmail("ada", "receipt"));
  const order = kron.task("order", ({ step, attempt }) =>
    step("send receipt", async ({ idempotencyKey }) => {
      await kron.enqueue("receipt", null, { id: idempotencyKey });
      if (attempt === 1) throw new Error("Connection reset");
    }),
  );

  const job = await order.enqueue();
  await kron.runJobs({ delayed: true });
  equal([(await job.get())?.state, calls], ["completed", ["receipt ada"]]);
});

test("Inngest: a digest goes out weekly until the user unsubscribes", async () => {
  const { subscribe, unsubscribe } = await runSample("inngest", "digest");
  await subscribe("ada");
  await kron.clock.advance("15d");
  await unsubscribe("ada");
  await kron.clock.advance("15d");
  equal(calls, ["digest ada", "digest ada"]);
});

test("Inngest: a user can unsubscribe while their digest is being sent, and subscribe again", async () => {
  const { subscribe, unsubscribe } = await runSample("inngest", "digest");
  kron.task("digest", async () => {
    calls.push("digest ada");
    await unsubscribe("ada");
  });

  await subscribe("ada");
  await kron.clock.advance("30d");
  is(calls.length, 1);

  await subscribe("ada");
  await kron.clock.advance("30d");
  is(calls.length, 2);
});

test("Trigger.dev: a book is published after an hour, and no replay repeats a call", async () => {
  await runSample("trigger-dev", "publish");
  await kron.clock.advance("59m");
  equal(calls, ["started ada", "render 1", "render 2"]);

  await kron.clock.advance("2m");
  equal(calls.slice(3), ["published ada"]);
  is((await kron.jobs.get("publish:menu"))?.state, "completed");
});

test("Trigger.dev: a dead child doesn't fail its parent", async () => {
  await runSample("trigger-dev", "publish");
  await kron.enqueue("publish", { userId: "bob", pages: [3, 404] });
  await kron.runJobs({ delayed: true });
  equal(
    calls.filter((call) => call.endsWith("bob")),
    ["started bob", "incomplete bob"],
  );
});

test("Trigger.dev: the team hears of a cover after its last attempt", async () => {
  await runSample("trigger-dev", "cover");
  await kron.enqueue("cover", 404, { id: "cover:menu" });
  await kron.runJobs({ delayed: true });
  equal(calls, ["render 404", "render 404", "render 404", "cover:menu: No such page"]);
});

/** Runs the sample that defines `task` on the test's instance, which has already started, and returns its exports. */
function runSample(page: string, task: string): Promise<Exports> {
  const path = `docs/migrate/${page}.md`;
  const { blocks } = parsePage(path, readFileSync(repositoryPath(path), "utf8"));
  const sample = blocks.find(({ text }) => text.includes(`kron.task("${task}"`));
  if (sample === undefined) throw new Error(`${path} doesn't define the task ${task}`);

  const names = [...sample.text.matchAll(/^export (?:const|async function) (\w+)/gm)].map(([, name]) => name);
  const body = sample.text.replace(/^(import .*|await kron\.start\(.*|export )/gm, "");
  const { code } = transformSync(`async function run() {\n${body}\nreturn { ${names.join()} }; }`, { loader: "ts" });
  return compileFunction(`${code} return run();`, ["kron", ...Object.keys(stubs)])(kron, ...Object.values(stubs));
}

test.run();
