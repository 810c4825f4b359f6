/** Runs the recipes in "Steps, sleeps, and signals". */

import { rejects } from "node:assert/strict";
import { readFileSync } from "node:fs";
import { transformSync } from "esbuild";
import { equal, is } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { kron as appKron } from "../../src/index.ts";
import { createTestKron, type TestKron } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { parsePage } from "./markdown.ts";
import { calls, inbox, shop } from "./pages/guide-steps.ts";

interface Recipes {
  reorder(jobId: string, orderId: string): Promise<void>;
  receive(chatId: string, text: string): Promise<void>;
  review(jobId: string, turn: number, isApproved: boolean): Promise<void>;
}

const test = suite("the guide to steps");
/** Whether to skip every guarded step, like the release that didn't have it. */
let isOldRelease = false;
appKron.configure({
  middleware: [
    (context, next) => {
      if (isOldRelease) Object.assign(context, { isPast: () => true });
      return next();
    },
  ],
});

const recipes = await importRecipes();
let kron: TestKron;

test.beforeEach(async () => {
  calls.length = 0;
  kron = await createTestKron(appKron, { logger: false });
});

test.afterEach(() => kron.shutdown());

test("an order is shipped after one 503", async () => {
  const job = await kron.enqueue("order", { orderId: "7" });
  await kron.runJobs({ delayed: true });
  equal([(await job.get())?.state, calls], ["completed", ["charge", "ship", "ship"]]);
});

test("an order that can't be shipped is refunded once, and only a restart charges it again", async () => {
  const job = await kron.enqueue("order", { orderId: "lost" });
  await kron.runJobs({ delayed: true });
  await rejects(kron.jobs.retry(job.id), { code: "KRON_JOB_STATE" });
  equal([(await job.get())?.state, calls], ["dead", ["charge", "ship", "ship", "ship", "cancel", "refund"]]);

  await recipes.reorder(job.id, "found");
  await kron.runJobs();
  equal([(await job.get())?.state, calls.slice(6)], ["completed", ["charge", "ship"]]);
});

test("the guarded text starts with the month that a customer is in", async () => {
  isOldRelease = true;
  await kron.enqueue("subscription", "ada");
  await kron.clock.advance("100d");
  isOldRelease = false;
  await kron.clock.advance("25d");
  equal(calls, ["charge", "charge", "charge", "charge", "charge", "text 5"]);
});

test("the endless loop outlasts an outage", async () => {
  const { charge } = shop;
  using _ = { [Symbol.dispose]: () => void Object.assign(shop, { charge }) };
  shop.charge = () => Promise.reject(new Error("503"));
  await kron.enqueue("membership", "ada");
  await kron.clock.advance("10m");

  shop.charge = charge;
  await kron.clock.advance("31d");
  equal(calls, ["charge", "charge"]);
});

test("a chat answers every message once, including those that arrive during an answer", async () => {
  inbox.onAnswer = async (id) => {
    if (id === "one") for (const text of ["two", "three"]) await recipes.receive("7", text);
  };
  await recipes.receive("7", "one");
  await kron.runJobs();
  await recipes.receive("7", "four");
  await kron.runJobs();
  equal(calls, ["one", "two", "three", "four"]);
  equal(
    inbox.keys,
    calls.map((id) => `answer:${id}`),
  );
});

test("the agent only runs an approved tool, and repeats no call", async () => {
  const job = await kron.enqueue("agent", "Tidy up");
  for (const turn of [1, 2]) {
    await kron.runJobs();
    await recipes.review(job.id, turn, turn === 2);
  }
  await kron.runJobs({ delayed: true });

  is(await job.result(), "Not approved, tool 2, Not approved");
  equal(calls, ["think", "ask", "think", "ask", "tool 2", "think", "ask", "think"]);
});

function importRecipes(): Promise<Recipes> {
  const path = "docs/guide/steps.md";
  const { blocks } = parsePage(path, readFileSync(repositoryPath(path), "utf8"));
  const imports = `import { kron } from "kron-scheduler"; import { agent, inbox, shop } from "${import.meta.resolve("./pages/guide-steps.js")}";`;

  // The examples that start Kron are whole programs, which the test of every page runs.
  const recipes = blocks.map(({ text }) => text).filter((text) => !text.includes("kron.start("));
  const source = [imports, ...recipes]
    .join("\n")
    .replaceAll('"kron-scheduler"', `"${import.meta.resolve("../../src/index.js")}"`);
  return import(`data:text/javascript,${encodeURIComponent(transformSync(source, { loader: "ts" }).code)}`);
}

test.run();
