import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { readStateOrEmpty } from "../../../src/admin/offline.ts";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import { Status } from "../../../src/core/model/runs/outcome.ts";
import { Tombstones } from "../../../src/core/state/items/tombstones.ts";
import { type Kron, type KronOptions, NonRetriableError } from "../../../src/index.ts";
import { taskHashOf } from "../../../src/primitives/hash.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { FullHistory } from "./full-history.ts";

const test = suite("a pruned job's ID");

function createShop(history: KronOptions["history"] = {}, taskHistory: { readonly age?: "7d" | "90d" } = {}) {
  const shipped: unknown[] = [];
  const define = (kron: Kron): void => {
    kron.task("ship", { history: taskHistory }, ({ payload }) => {
      shipped.push(payload);
      if (payload instanceof Uint8Array) throw new NonRetriableError("No such address");
    });
  };
  const shop = new FullHistory(define, history);
  const isDuplicate = async (id = "ship:42"): Promise<boolean | undefined> => {
    const job = await shop.kron.enqueue("ship", id, { id });
    await shop.clock.advance("1s");
    return job.isDuplicate;
  };
  const countStored = async () => {
    const source = { dataDir: shop.dataDir, progress: { begin: noop, add: noop }, nowMs: () => shop.clock.nowMs() };
    return (await readStateOrEmpty(source)).tombstones.reservationCounts.total;
  };
  return { shop, shipped, isDuplicate, countStored };
}

for (const [title, history, taskHistory, days] of [
  ["the default age", {}, {}, 30],
  ["a shorter history.age", { age: "7d" }, {}, 7],
  ["its task's shorter age", {}, { age: "7d" }, 7],
  ["its task's longer age", {}, { age: "90d" }, 90],
] as const) {
  test.slow(`stays reserved for ${title}, through a restart, and no longer`, () => {
    const { shop, shipped, isDuplicate } = createShop(history, taskHistory);
    return shop.run(true, async () => {
      await isDuplicate();
      await shop.fill();
      assert.deepEqual(
        [await shop.kron.jobs.get("ship:42"), await shop.kron.jobs.count({ task: "ship" })],
        [undefined, 0],
      );
      assert.strictEqual(await isDuplicate(), true);

      await shop.restart();
      await shop.settle(`${days - 1}d`);
      await shop.fill(1);
      assert.deepEqual([await isDuplicate(), shipped.length], [true, 1]);

      await shop.settle("2d");
      await shop.fill(1);
      assert.deepEqual([await isDuplicate(), shipped.length], [false, 2]);
    });
  });
}

test("stays reserved if the job was still in memory when its row was pruned", () => {
  const { shop, isDuplicate } = createShop();
  return shop.run(false, async () => {
    await isDuplicate();
    await shop.fill();
    // Large payloads push it out of memory.
    const payload = "x".repeat(200_000);
    for (let round = 0; round < 3; round++) {
      await shop.kron.enqueueMany(Array.from({ length: 20 }, () => ({ task: "filler", payload })));
      await shop.settle();
    }
    assert.deepEqual([await shop.kron.jobs.get("ship:42"), await isDuplicate()], [undefined, true]);
  });
});

test.slow("is freed if a flood of dead jobs has pruned a dead one, since nothing else could run it again", () => {
  const { shop, isDuplicate } = createShop();
  return shop.run(true, async () => {
    for (let order = 0; order < 12; order++) {
      await shop.kron.enqueue("ship", crypto.getRandomValues(new Uint8Array(50_000)), { id: `ship:${order}` });
      await shop.settle();
    }
    assert.deepEqual([await shop.kron.jobs.get("ship:0"), await isDuplicate("ship:0")], [undefined, false]);
    assert.deepEqual([await isDuplicate("ship:0"), await isDuplicate("ship:11")], [true, true]);
  });
});

test("is refused to another task, and freed by a removal or a rerun", () => {
  const { shop, shipped, isDuplicate } = createShop();
  return shop.run(true, async () => {
    for (const id of ["one", "many", "rerun"]) await isDuplicate(id);
    await shop.fill();
    const { kron } = shop;
    await assert.rejects(kron.enqueue("filler", null, { id: "one" }), { code: "KRON_ID_TAKEN" });
    await assert.rejects(kron.jobs.retry("one"), { code: "KRON_JOB_NOT_FOUND" });

    await kron.jobs.remove("one");
    assert.strictEqual((await kron.jobs.removeMany({ ids: ["many"], state: "dead" })).changedCount, 0);
    assert.strictEqual((await kron.jobs.removeMany({ ids: ["many"] })).changedCount, 1);
    await kron.enqueue("ship", "rerun", { id: "rerun", unique: "waiting" });
    assert.deepEqual([await isDuplicate("one"), await isDuplicate("many"), shipped.length], [false, false, 6]);
  });
});

test("can't be scheduled for a time at which it may have run", () => {
  const { shop, shipped } = createShop();
  return shop.run(true, async () => {
    const at = shop.clock.nowMs() + 1_000;
    await shop.kron.schedule("once", { task: "ship", at });
    await shop.settle("5m");
    await shop.fill();

    await assert.rejects(shop.kron.schedule("once", { task: "ship", at }), { code: "KRON_ID_TAKEN" });
    await shop.kron.schedule("once", { task: "ship", at: shop.clock.nowMs() });
    await shop.settle();
    assert.strictEqual(shipped.length, 2);
  });
});

test.slow("takes no room if it was generated or cancelled, or once it has expired", () => {
  const { shop, isDuplicate, countStored } = createShop();
  return shop.run(true, async () => {
    await isDuplicate();
    await (await shop.kron.enqueue("ship", null, { id: "cancelled", after: "1h" })).cancel();
    await shop.fill(24);
    assert.strictEqual(await countStored(), 1);

    await shop.settle("31d");
    await shop.fill(1);
    assert.strictEqual(await countStored(), 0);
  });
});

test.slow("survives an export, which a destination with a history of its own refuses unless told to skip it", () => {
  const { shop, isDuplicate } = createShop();
  const [moved, busy] = [createShop(), createShop()];
  const file = `${shop.dataDir}.jsonl`;
  const importInto = ({ dataDir }: FullHistory, ...flags: string[]) =>
    kronAsync(["import", file, "--data-dir", dataDir, ...flags]);

  return shop.run(true, async () => {
    await isDuplicate();
    await shop.fill();
    await shop.kron.shutdown();
    writeFileSync(file, (await kronAsync(["export", "--jsonl", "--history", "--data-dir", shop.dataDir])).stdout);

    for (let times = 0; times < 2; times++) assert.strictEqual((await importInto(moved.shop)).exitCode, 0);
    await moved.shop.run(true, async () => {
      assert.deepEqual([await moved.isDuplicate(), await moved.isDuplicate("ship:43")], [true, false]);
    });

    await busy.shop.run(true, async () => void (await busy.isDuplicate("ship:7")));
    assert.match((await importInto(busy.shop)).stderr, /Cannot reserve/);
    assert.strictEqual((await importInto(busy.shop, "--on-conflict", "skip")).exitCode, 0);
  });
});

test.slow("is only freed early once there's no room for it, oldest first, and health says so", () => {
  const { shop, isDuplicate } = createShop();
  // Running this many jobs would be slow, so their IDs come from an export.
  const source = new Tombstones();
  source.drop({ jobsThrough: 1, deadThrough: 1 });
  const reserve = async (prefix: string, count: number, finishedAtMs: number): Promise<void> => {
    const job = { lastRow: 1, status: Status.COMPLETED, lastOutcome: 1, rowCount: 1, taskHash: taskHashOf("ship") };
    source.add(
      Array.from({ length: count }, (_, at) => ({ ...job, id: `${prefix}:${at}`, finishedAtMs })),
      "secret",
    );

    const { key, chunks } = source.reservations();
    for (const chunk of chunks)
      await internalsOf(shop.kron).execute("ids.import", { key, entries: Buffer.from(chunk).toString("base64") }, null);
    await shop.settle("1m");
  };
  const findIssue = async () => (await shop.kron.health()).issues.find(({ kind }) => kind === "reserved-ids-limit");

  return shop.run(true, async () => {
    await reserve("old", 10_000, shop.clock.nowMs() - 3_600_000);
    await reserve("new", 40_000, shop.clock.nowMs());
    assert.deepEqual([(await findIssue())?.severity, await isDuplicate("old:1")], ["warning", true]);

    await reserve("newest", 20_000, shop.clock.nowMs());
    assert.deepEqual([await isDuplicate("old:1"), await isDuplicate("new:1")], [false, true]);
    assert.strictEqual((await findIssue())?.severity, "critical");
  });
});

test("still holds back a throttled request, but only until its window ends", () => {
  const { shop, shipped } = createShop();
  const request = () => shop.kron.enqueue("ship", "digest", { id: "digest", throttle: "7d" });
  return shop.run(true, async () => {
    await request();
    await shop.settle();
    await shop.fill();
    assert.strictEqual(await shop.kron.jobs.get("digest"), undefined);

    await request();
    await request();
    await shop.settle("1d");
    assert.strictEqual(shipped.length, 1);

    await shop.settle("7d");
    assert.strictEqual(shipped.length, 2);
  });
});

for (const [title, history, taskHistory, fillers, evicts] of [
  ["history.age", { age: "7d" }, {}, 0, false],
  ["its task's age, after an eviction", {}, { age: "7d" }, 0, true],
  ["the default age, after its job has been pruned", {}, {}, 12, true],
] as const) {
  test.slow(`holds back a request for the whole of a throttle that's longer than ${title}`, () => {
    const { shop, shipped } = createShop(history, taskHistory);
    const request = () => shop.kron.enqueue("ship", "digest", { id: "digest", throttle: "45d" });
    return shop.run(evicts, async () => {
      await request();
      await shop.settle();
      await shop.fill(fillers);
      await shop.settle("40d");
      await shop.restart();
      await shop.settle();

      await request();
      await shop.settle("4d");
      assert.strictEqual(shipped.length, 1);
      await shop.settle("42d");
      assert.strictEqual(shipped.length, 2);
    });
  });
}

test.run();
