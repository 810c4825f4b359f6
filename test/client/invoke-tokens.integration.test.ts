/** What a worker's token may do with `run.invoke`. */

import { deepEqual, strictEqual } from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../src/client.ts";
import { type Callback, NonRetriableError } from "../../src/index.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { ServerRig } from "./server-rig.ts";

const test = suite("invoking with a worker's token");

/** Runs `handler` on a worker whose token has this list, beside an app with tasks of its own. */
async function runOnWorker(invoke: readonly string[] | undefined, handler: (address: string) => Callback) {
  const rig = new ServerRig();
  const dataDir = join(rig.directory, "data");
  const tokens = [
    { name: "media", token: "worker", role: "worker", tenant_id: "shop", invoke },
    { name: "ops", token: "operator", role: "operator", tenant_id: "shop" },
  ];
  mkdirSync(dataDir, { mode: 0o700 });
  writeFileSync(join(dataDir, "kron.tokens.json"), JSON.stringify({ tokens }), { mode: 0o600 });
  await rig.start();
  await using _ = { [Symbol.asyncDispose]: () => rig.dispose() };

  await using app = createKron({ dataDir });
  for (const task of ["resize", "reset-password"]) app.task(task, ({ tenant }) => `${task} for ${tenant}`);
  app.task("impersonated", ({ runId, fencingToken }) => {
    const post = async (route: string, fields: object) => {
      const body = JSON.stringify({ fencing_token: fencingToken, name: "a", ...fields });
      const headers = { authorization: "Bearer worker", "content-type": "application/json" };
      return (await fetch(`http://${rig.address}/v1/runs/${runId}/${route}`, { method: "POST", headers, body })).status;
    };
    return Promise.all([post("children", { jobs: [] }), post("dependencies", {})]);
  });
  await app.start({ attach: true });

  await using client = new Client(rig.address, { token: "operator" });
  await using worker = new Worker(rig.address, { token: "worker", logger: quiet });
  void worker.task("thumbnail", handler(rig.address)).run();

  const { state, result, error } = await (await client.enqueue("thumbnail")).finished();
  return { state, outcome: result ?? error?.code, childCount: (await client.jobs.count({})) - 1 };
}

const forbidden = { state: "dead", outcome: "KRON_FORBIDDEN", childCount: 0 };

test("a token without a list can invoke nothing", async () => {
  deepEqual(
    await runOnWorker(
      undefined,
      () =>
        ({ invoke }) =>
          invoke("a", "resize"),
    ),
    forbidden,
  );
});

test("a token can invoke the tasks in its list, within its tenant", async () => {
  for (const list of [["upload", "resize"], ["*"]]) {
    const ended = await runOnWorker(
      list,
      () =>
        ({ invoke }) =>
          invoke("a", "resize"),
    );
    deepEqual(ended, { state: "completed", outcome: "resize for shop", childCount: 1 });
  }
});

test("one task that isn't listed refuses the whole call", async () => {
  const handler: Callback = ({ invokeMany }) => invokeMany("a", [{ task: "resize" }, { task: "reset-password" }]);
  deepEqual(await runOnWorker(["resize"], () => handler), forbidden);
});

test("a child's onDead has to be listed too", async () => {
  const handler: Callback = ({ invoke }) => invoke("a", "resize", null, { onDead: "reset-password" });
  deepEqual(await runOnWorker(["resize"], () => handler), forbidden);
});

test("a token can't retry a failed child of a task that isn't listed, by repeating its parent's call", async () => {
  const rig = new ServerRig();
  const dataDir = join(rig.directory, "data");
  const tokens = [
    { name: "plain", token: "plain", role: "worker" },
    { name: "admin", token: "admin", role: "admin" },
  ];
  mkdirSync(dataDir, { mode: 0o700 });
  writeFileSync(join(dataDir, "kron.tokens.json"), JSON.stringify({ tokens }), { mode: 0o600 });
  await rig.start();
  await using _ = { [Symbol.asyncDispose]: () => rig.dispose() };
  await using client = new Client(rig.address, { token: "admin" });

  let chargeCount = 0;
  const runOrder = async (token: string) => {
    await using worker = new Worker(rig.address, { token, logger: quiet });
    worker.task("charge", () => {
      chargeCount += 1;
      throw new NonRetriableError("Declined");
    });
    void worker.task("order", ({ invoke }) => invoke("pay", "charge")).run();
    return (await client.jobs.finished("order")).error?.code;
  };

  await client.enqueue("order", null, { id: "order" });
  strictEqual(await runOrder("admin"), "KRON_DEPENDENCY_FAILED");
  await client.jobs.retry("order");
  deepEqual([await runOrder("plain"), chargeCount], ["KRON_FORBIDDEN", 1]);
});

test("a child can't name a command, module, URL, or tenant", async () => {
  const fields = [
    { command: ["true"] },
    { module: "./a.js" },
    { http: { url: "http://localhost/" } },
    { tenant: "other" },
    { tenant_id: "other" },
    { id: "other" },
  ];
  const { outcome, childCount } = await runOnWorker(["*"], (address) => async ({ runId, fencingToken }) => {
    const headers = { authorization: "Bearer worker", "content-type": "application/json" };
    const post = async (field: object, query = "") => {
      const body = JSON.stringify({ fencing_token: fencingToken, name: "a", jobs: [{ task: "resize", ...field }] });
      return (await fetch(`http://${address}/v1/runs/${runId}/children${query}`, { method: "POST", headers, body }))
        .status;
    };
    return Promise.all([...fields.map((field) => post(field)), post({}, "?tenant_id=other")]);
  });

  deepEqual(outcome, [...fields.map(() => 422), 400]);
  strictEqual(childCount, 0);
});

test("a token can't make or read a call for an attempt that the app is running", async () => {
  const { outcome } = await runOnWorker(
    ["*"],
    () =>
      ({ invoke }) =>
        invoke("a", "impersonated"),
  );
  deepEqual(outcome, [404, 404]);
});

test.run();
