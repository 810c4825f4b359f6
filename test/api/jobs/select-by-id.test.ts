import assert from "node:assert/strict";
import { bulkActions } from "../../../src/api/contract/operations.ts";
import { createTestKron } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a string in a bulk change");

/** As searches, each of these would match all of the others. */
const ids = ["ship:4", "ship:42", "ship", "task:ship", "id:ship*", "scheduled"];

test("selects exactly the job with that ID, in every action and handle", async () => {
  const kron = await createTestKron({ logger: false });
  const ship = kron.task("ship", () => undefined);
  const acme = kron.tenant("acme");
  for (const api of [kron, acme]) for (const id of ids) await api.enqueue("ship", "ship:4", { id, after: "1h" });

  for (const handle of [kron.jobs, kron.timers, ship.jobs, acme.jobs, acme.timers]) {
    for (const action of bulkActions) {
      for (const id of ids) {
        const { matchedCount, items } = await handle[action](id, { dryRun: true });
        assert.deepEqual([matchedCount, items.map((item) => item.id)], [1, [id]], `${action} ${id}`);
      }
    }
  }

  await kron.jobs.cancel("ship:4");
  const { items } = await kron.jobs.list({ state: "cancelled" });
  assert.deepEqual([items.map(({ id }) => id), await acme.jobs.count({ state: "cancelled" })], [["ship:4"], 0]);
  await kron.shutdown();
});

test("changes nothing if no job has that ID", async () => {
  const kron = await createTestKron({ logger: false });
  await kron.enqueue("ship", null, { id: "ship:42", after: "1h" });

  const { changedCount, items } = await kron.jobs.cancel("ship:4");
  assert.deepEqual([changedCount, items[0]?.code], [0, "KRON_JOB_NOT_FOUND"]);
  await kron.shutdown();
});

test.run();
