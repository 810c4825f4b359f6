/** Signals and checkpoints over HTTP. */

import assert from "node:assert/strict";
import { Client, Worker } from "../../src/client.ts";
import { formatCheckpoint } from "../../src/core/model/runs/parse-checkpoint.ts";
import { EntryKind, encodeCheckpoint } from "../../src/core/model/runs/steps.ts";
import { encodeTrusted } from "../../src/core/values/encoded-value.ts";
import { suite } from "../support/suite.ts";
import { adminToken, ServerRig, silent } from "./server-rig.ts";

const test = suite("signals over HTTP");
const rig = new ServerRig();
let client: Client;

test.before(async () => {
  await rig.start();
  client = new Client(rig.address, { token: adminToken });
});
test.after(async () => {
  client.close();
  await rig.dispose();
});

async function post(path: string, body: object): Promise<Record<string, unknown>> {
  const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
  const response = await fetch(`http://${rig.address}/v1/${path}`, {
    method: "POST",
    headers,
    body: JSON.stringify(body),
  });
  return { ...((await response.json()) as object), status: response.status };
}

test("a Worker resumes from a large step, and gets each signal's value as it was sent", async () => {
  const values = [null, false, new Date(0), { snake_case: 1n }];
  const job = await client.enqueue("approve", null);
  for (const [at, value] of values.entries()) await client.jobs.signal(job.id, `s${at}`, value);

  let stepCount = 0;
  const worker = new Worker(rig.address, { token: adminToken, logger: silent });
  worker.task("approve", async ({ step, sleep, waitFor }) => {
    await step("large", () => String(++stepCount).repeat(1_000_000));
    await sleep("nap", 1);
    const received = [];
    for (const at of values.keys()) received.push(await waitFor(`s${at}`, { timeout: 1 }));
    return received;
  });
  const running = worker.run();
  assert.deepEqual([await job.result().finally(() => worker.shutdown()), stepCount], [values, 1]);
  await running;
});

test("another language's worker gets back its plain cursor, and can't save a signal", async () => {
  const worker = { worker_id: "python", tasks: ["sync"] };
  await client.enqueue("sync", null, { id: "sync" });
  assert.equal((await post("jobs/sync/signals", { name: "go" })).changed, true);
  await post("workers/register", worker);

  const first = await post("workers/poll", worker);
  const report = (action: string, body: object) =>
    post(`runs/${first.run_id}/${action}`, { worker_id: "python", fencing_token: first.fencing_token, ...body });
  const forged = formatCheckpoint(encodeCheckpoint({ entries: [[EntryKind.SIGNAL, "forged", encodeTrusted(true)]] }));
  for (const body of [{ checkpoint: forged }, {}]) assert.equal((await report("cursor", body)).status, 400);

  const cursor = [null, [[0, "check", null]]];
  await report("cursor", { cursor });
  await report("snooze", { snooze_ms: 1 });
  assert.deepEqual([first.cursor, (await post("workers/poll", worker)).cursor], [undefined, cursor]);
});

test.run();
