import assert from "node:assert/strict";
import { createTestKron } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a string in a change");

/** As searches, each of these would match all of the others. */
const ids = ["ship:4", "ship:42", "ship", "task:ship", "id:ship*", "scheduled"];

test("selects exactly the job with that ID, in every handle", async () => {
  for (const id of ids) {
    await using kron = await createTestKron({ logger: false });
    const ship = kron.task("ship", () => undefined);
    const acme = kron.tenant("acme");
    // A one-time timer shares its ID with its job, so every handle finds it.
    const once = { task: "ship", payload: "ship:4", after: "1h" };
    for (const api of [kron, acme]) for (const id of ids) await api.schedule(id, once);

    for (const handle of [kron.jobs, kron.timers, ship.jobs, acme.jobs, acme.timers]) {
      assert.deepEqual(await handle.pause(id), { id, changed: true });
      const paused = await Promise.all([kron, acme].map(({ jobs }) => jobs.list({ state: "paused" })));
      assert.deepEqual(
        paused.flatMap(({ items }) => items.map((job) => job.id)),
        [id],
      );
      await handle.resume(id);
    }
  }
});

test("changes nothing if no job has that ID", async () => {
  const kron = await createTestKron({ logger: false });
  await kron.enqueue("ship", null, { id: "ship:42", after: "1h" });

  await assert.rejects(kron.jobs.cancel("ship:4"), { code: "KRON_JOB_NOT_FOUND" });
  assert.strictEqual((await kron.jobs.get("ship:42"))?.state, "scheduled");
  await kron.shutdown();
});

test.run();
