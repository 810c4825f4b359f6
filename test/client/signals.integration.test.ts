/** Signals and ledgers over HTTP. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Client, Worker } from "../../src/client.ts";
import { EntryKind, encodeLedger, maxStepCount } from "../../src/core/model/runs/ledger.ts";
import { formatLedger } from "../../src/core/model/runs/parse-ledger.ts";
import { encodeTrusted } from "../../src/core/values/encoded-value.ts";
import { kronAsync } from "../bin/kron-process.ts";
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
  const forged = formatLedger(
    encodeLedger({ entries: [{ kind: EntryKind.SIGNAL, name: "forged", value: encodeTrusted(true) }] }),
  );
  for (const body of [{ ledger: forged }, {}]) assert.equal((await report("cursor", body)).status, 400);

  const cursor = [null, [[0, "check", null]]];
  await report("cursor", { cursor });
  await report("snooze", { snooze_ms: 1 });
  assert.deepEqual([first.cursor, (await post("workers/poll", worker)).cursor], [undefined, cursor]);
});

test("a worker is held to a handler's limits, and whatever it could save can be exported and imported", async () => {
  const worker = { worker_id: "greedy", tasks: ["hoard"] };
  await client.enqueue("hoard", null, { id: "hoard" });
  await post("workers/register", worker);
  let claim = await post("workers/poll", worker);
  const report = (action: string, body: object) =>
    post(`runs/${claim.run_id}/${action}`, { worker_id: "greedy", fencing_token: claim.fencing_token, ...body });
  const save = async (from: number, length: number) => {
    // These characters take the most bytes.
    const entries = Array.from({ length }, (_, at) => ({
      kind: EntryKind.STEP,
      name: `${from + at}`.padEnd(96, "€"),
      value: null,
    }));
    return (await report("cursor", { ledger: formatLedger(encodeLedger({ entries })) })).status;
  };

  assert.equal(await save(0, maxStepCount + 1), 400);
  assert.deepEqual([await save(0, maxStepCount), await save(maxStepCount, 1)], [200, 429]);

  await report("snooze", { snooze_ms: 3_600_000 });
  const [file, dataDir] = [join(rig.directory, "export.jsonl"), join(rig.directory, "copy")];
  const exported = await kronAsync(["--data-dir", join(rig.directory, "data"), "export"]);
  writeFileSync(file, exported.stdout);
  assert.equal((await kronAsync(["--data-dir", dataDir, "import", file])).exitCode, 0);
  const shown = await kronAsync(["--data-dir", dataDir, "--json", "job", "show", "hoard"]);
  assert.ok(shown.stdout.includes(`${maxStepCount - 1}€`));

  await client.jobs.promote("hoard");
  claim = await post("workers/poll", worker);
  const details = { snoozeMs: 1, waitKey: [EntryKind.SLEEP, "nap"] };
  const error = { name: "SnoozeError", message: "The job is sleeping", details };
  const runs = [{ run_id: claim.run_id, fencing_token: claim.fencing_token, outcome: "failed", error }];
  assert.equal((await post("runs/complete", { worker_id: "greedy", runs })).status, 200);
  const job = await client.jobs.get("hoard");
  assert.deepEqual([job?.state, job?.error?.code], ["dead", "KRON_LIMIT_REACHED"]);
});

test.run();
