import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { type Kron, NonRetriableError } from "../../../src/index.ts";
import { suite } from "../../support/suite.ts";
import { FullHistory, historyBytes } from "./full-history.ts";

const test = suite("a job in memory whose row has been pruned");

function createApp(): FullHistory {
  return new FullHistory((kron: Kron) => {
    kron.task("render", () => "a page");
    kron.task("crash", () => {
      throw new NonRetriableError("Out of ink");
    });
  });
}

test("is gone for every call, and its ID stays reserved", () => {
  const app = createApp();
  return app.run(false, async () => {
    const { kron } = app;
    await kron.enqueue("render", null, { id: "page" });
    await kron.enqueue("crash", null, { id: "dead" });
    await app.fill();

    assert.strictEqual(await kron.jobs.get("page"), undefined);
    await assert.rejects(kron.jobs.finished("page"), { code: "KRON_JOB_NOT_FOUND" });
    assert.strictEqual((await kron.enqueue("render", null, { id: "page" })).isDuplicate, true);

    const { items } = await kron.jobs.list({ state: "completed" });
    assert.ok(items.length > 0 && items.every(({ result }) => result !== undefined));
    assert.strictEqual(await kron.jobs.count({ state: "completed" }), items.length);
    assert.strictEqual((await kron.jobs.get("dead"))?.attempts, 1);
  });
});

test("is gone if it was dead, and health says so", () => {
  const app = createApp();
  return app.run(false, async () => {
    const { kron } = app;
    for (let at = 0; at < 12; at++) {
      await kron.enqueue("crash", randomBytes(historyBytes / 8), { id: `dead:${at}` });
      await app.settle();
    }

    const { items } = await kron.jobs.list({ state: "dead" });
    assert.ok(items.length > 0 && items.length < 12 && items.every(({ attempts }) => attempts === 1));
    assert.ok((await kron.health()).issues.some(({ kind }) => kind === "dead-jobs-dropped"));
  });
});

test("says why it has no result if it has to stay, as a declared job does", () => {
  const app = new FullHistory((kron: Kron) => {
    kron.task("render", () => "a page");
    void kron.schedule("declared", { task: "render", after: "1ms" });
  });
  return app.run(false, async () => {
    await app.fill();
    const job = await app.kron.jobs.get("declared");
    assert.deepEqual([job?.state, job?.result, typeof job?.resultOmittedReason], ["completed", undefined, "string"]);
  });
});

test.run();
