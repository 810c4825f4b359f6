import assert from "node:assert/strict";
import { readStateOrEmpty } from "../../../src/admin/offline.ts";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { createKron, freshDirectory, noop, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("removing a group");
test.after(removeDirectories);

test("nothing is listed or found, through restarts and until the rows are pruned", async () => {
  const [clock, dataDir] = [new VirtualClock(), freshDirectory()];
  const start = async () => {
    const kron = createKron({ clock, dataDir });
    kron.task("digest", { retry: false }, ({ payload }) => assert.ok(payload));
    await kron.start();
    return kron;
  };
  const countRemovals = async () =>
    (await readStateOrEmpty({ dataDir, progress: { begin: noop, add: noop }, nowMs: () => clock.nowMs() })).tombstones
      .removalCount;

  let kron = await start();
  const countFound = async () => {
    const { items } = await internalsOf(kron).execute("search", { query: "group:7" }, null);
    return [await kron.jobs.count({ group: 7 }), items.length];
  };

  // Each timer has two finished jobs, and a missed occurrence.
  for (const payload of [true, false])
    await kron.schedule(`digest:${payload}`, { task: "digest", cron: "0 2 * * *", group: 7, payload });
  await clock.advance("2d");
  await kron.timers.pauseMany({ group: 7 });
  await clock.advance("1d");
  await kron.timers.resumeMany({ group: 7 });

  await kron.timers.removeMany({ group: 7 });
  assert.deepEqual(await countFound(), [4, 4]);
  const { items } = await kron.jobs.removeMany({ group: 7 });
  for (const { id } of items) assert.strictEqual(await kron.jobs.get(id), undefined);

  for (const downtime of ["1d", "40d"] as const) {
    assert.deepEqual(await countFound(), [0, 0]);
    await kron.shutdown();
    assert.ok((await countRemovals()) > 0);

    await clock.advance(downtime);
    kron = await start();
    await clock.advance("2d");
    await kron.checkpoint();
  }

  assert.deepEqual(await countFound(), [0, 0]);
  await kron.shutdown();
  assert.strictEqual(await countRemovals(), 0);
});

test("a deleted customer's results don't come back with their timer's ID", async () => {
  const clock = new VirtualClock();
  const kron = createKron({ clock, dataDir: freshDirectory() });
  const digest = kron.task("digest", ({ payload }) => payload);
  await kron.start();

  await digest.schedule("digest:7", { every: "1h", group: 7, payload: "old" });
  await clock.advance("90m");
  await kron.timers.removeMany({ group: 7 });
  await kron.jobs.removeMany({ group: 7 });

  await digest.schedule("digest:7", { every: "1h", group: 7, payload: "new" });
  await clock.advance("90m");
  const results = (await kron.timers.history("digest:7")).map(({ result }) => result);
  await kron.shutdown();
  assert.deepStrictEqual(results, ["new", undefined]);
});

test.run();
