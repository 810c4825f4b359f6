/** Who changed a job outlasts its leader, but not the job. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { until } from "../../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { isHeld } from "../../../src/contract/text/job-text.ts";
import { Kron, type RunContext } from "../../../src/index.ts";
import { dashboard } from "../../../src/ui.ts";
import { findInTables } from "../../host/erasure/markers.ts";
import { Stores } from "../../postgres/stores.ts";
import { noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("who changed a job, on PostgreSQL", 120_000);
const stores = new Stores(test);
const operator = "zq7olga";

/** Makes a call as the dashboard's page does. */
async function callAsOperator(kron: Kron, name: string, input: object): Promise<void> {
  await using server = createServer(dashboard(kron, { authorize: () => ({ name: operator, role: "operator" }) }));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/?call=${name}`, {
    method: "POST",
    headers: { "x-kron": "1", "content-type": "application/json" },
    body: JSON.stringify(input),
  });
  assert.strictEqual(response.status, 200, await response.text());
}

test.skipRest(postgresMissing);

test("a signal and a release survive a failover, and an erasure takes the name with the job", async () => {
  await using leader = new Kron({ store: stores.url, logger: quiet });
  await using kron = new Kron({ store: stores.url, logger: quiet });
  let hasNewStep = false;
  kron.task("order", async ({ step, waitFor }: RunContext) => {
    if (hasNewStep) await step("check", noop);
    await step("charge", noop);
    await waitFor("approval", { timeout: "1d" });
  });
  await leader.start();
  await kron.start();

  const { id } = await kron.enqueue("order");
  await until(async () => (await kron.jobs.get(id))?.waitingFor !== undefined, "the job waits");
  hasNewStep = true;
  await callAsOperator(kron, "job.signal", { id, name: "approval" });
  await until(async () => {
    const job = await kron.jobs.get(id);
    return job !== undefined && isHeld(job);
  }, "the job is held");
  await callAsOperator(kron, "job.change", { action: "retry", keepProgress: true, ids: [id] });

  await leader.shutdown();
  await kron.jobs.finished(id);
  const { state, changes = [] } = (await kron.jobs.get(id)) ?? {};
  assert.deepEqual(
    [state, ...changes.map(({ action, by }) => `${action} ${by}`)],
    ["completed", `signaled ${operator}`, `released ${operator}`],
  );
  assert.notDeepEqual(await findInTables(stores.url, operator), []);

  await kron.jobs.remove(id);
  await kron.checkpoint();
  assert.deepEqual(await findInTables(stores.url, operator), []);
});

test.run();
