import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cpSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { openOffline } from "../../../src/admin/offline.ts";
import { inspectHistory } from "../../../src/history/archive.ts";
import { RetryInputs } from "../../../src/history/retry-inputs.ts";
import type { Summary } from "../../../src/history/summary.ts";
import { type Kron, NonRetriableError, type RunContext } from "../../../src/index.ts";
import { readAll } from "../../history/history-lab.ts";
import { freshDirectory, noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { FullHistory, historyBytes } from "./full-history.ts";

const test = suite("a failed job's inputs");

/** Each kind of job adds up 10 and 20, and dies until the app is repaired. */
function createApp(padding = new Uint8Array()) {
  const counted: number[] = [];
  const status = { isBroken: true };
  const parts = [{ payload: { value: 10, padding } }, { payload: { value: 20 } }];
  const add = (outcomes: readonly { readonly result?: unknown }[]): number => {
    if (status.isBroken) throw new NonRetriableError("The database is down");
    return outcomes.reduce((sum, { result = 0 }) => sum + Number(result), 0);
  };

  const app = new FullHistory((kron: Kron) => {
    kron.task("count", ({ payload: { value } }: RunContext<{ value: number }>) => counted.push(value) && value);
    kron.task("dependent", async ({ dependencies }) => add(await dependencies()));
    kron.task("parent", async ({ invokeMany }) => add(await invokeMany("parts", "count", parts)));
    kron.task("waiter", async ({ invokeMany }) => {
      const outcomes = await invokeMany("parts", "count", [
        { payload: { value: 10 }, after: "1m", tags: ["late"] },
        ...parts.slice(1),
      ]);
      return add(outcomes);
    });
    kron.task("grandparent", ({ invoke }) => invoke("parent", "parent"));
  });

  const enqueue = async (task: string, id: string): Promise<string> => {
    const { kron } = app;
    if (task === "timer") {
      await kron.schedule(id, { task: "parent", every: "365d" });
      return (await kron.timers.trigger(id)).id;
    }
    if (task === "waiter") {
      await kron.enqueue(task, null, { id });
      await app.clock.advance("1s");
      await kron.jobs.cancelMany({ tags: ["late"] });
      return id;
    }
    if (task === "parent" || task === "grandparent") return (await kron.enqueue(task, null, { id })).id;

    const dependsOn = await kron.enqueueMany(parts.map((part) => ({ ...part, task: "count" })));
    const job = await kron.enqueue("dependent", null, { id, dependsOn, after: task === "cancelled" ? "1h" : 0 });
    if (task === "cancelled") await app.clock.advance("1s").then(() => job.cancel());
    return id;
  };
  return { app, counted, status, enqueue };
}

function storedBytesOf({ dataDir }: FullHistory): number {
  const directory = join(dataDir, "history");
  return readdirSync(directory).reduce((sum, name) => sum + statSync(join(directory, name)).size, 0);
}

function openStored(app: FullHistory) {
  return openOffline({ dataDir: app.dataDir, progress: { begin: noop, add: noop }, nowMs: () => app.clock.nowMs() });
}

async function countStoredRows(app: FullHistory, task: string): Promise<number> {
  await app.kron.shutdown();
  const { history, close } = await openStored(app);
  const rows = await readAll(history, { task }).finally(close);
  await app.restart();
  return rows.length;
}

for (const evicts of [false, true]) {
  const where = evicts ? "evicted" : "in memory";

  for (const task of ["dependent", "parent", "grandparent", "timer"]) {
    test.slow(`outlast a full history and a restart, for a dead ${task} that's ${where}`, () => {
      const { app, counted, status, enqueue } = createApp();
      return app.run(evicts, async () => {
        const id = await enqueue(task, "total");
        await app.fill();
        await app.restart();
        await app.fill();

        status.isBroken = false;
        await app.kron.jobs.retry(id);
        await app.settle();
        const job = await app.kron.jobs.get(id);
        assert.deepEqual([job?.state, job?.result, counted], ["completed", 30, [10, 20]]);
      });
    });
  }

  for (const task of ["dependent", "parent", "waiter"]) {
    test.slow(`don't keep the jobs around them, so every dead ${task} that's ${where} can be retried`, () => {
      const { app, counted, status, enqueue } = createApp();
      return app.run(evicts, async () => {
        const ids = Array.from({ length: 14 }, (_, at) => `total:${at}`);
        for (const id of ids) {
          if (evicts) await app.restart();
          await enqueue(task, id);
          // The inputs then share a block with a large result.
          await app.clock.advance("1s");
          await app.fill(1);
        }
        await app.restart();
        await app.fill();
        await app.settle("2m");
        assert.ok(storedBytesOf(app) <= historyBytes);
        assert.strictEqual(await app.kron.jobs.count({ task, state: "dead" }), ids.length);
        assert.ok((await app.kron.jobs.count({ task: "filler" })) >= 5);

        status.isBroken = false;
        await app.kron.jobs.retryMany({ task });
        await app.settle("2m");
        const { items: retried } = await app.kron.jobs.list({ task });
        assert.deepEqual([retried.map(({ result }) => result), counted.length], [ids.map(() => 30), 2 * ids.length]);
        assert.deepEqual(
          app.warnings.filter(({ kind }) => kind?.match(/^(history|dead-runs)-/)),
          [],
        );
      });
    });
  }

  test.slow(`are pruned along with the oldest jobs ${where} if they fill the history, which frees those IDs`, () => {
    const { app, status, enqueue } = createApp(randomBytes(historyBytes / 8));
    return app.run(evicts, async () => {
      const ids = Array.from({ length: 12 }, (_, at) => `total:${at}`);
      for (const id of ids) {
        if (evicts) await app.restart();
        await enqueue("parent", id);
        await app.fill(1);
      }
      await app.settle("2m");
      assert.ok(storedBytesOf(app) <= historyBytes);

      const { items: kept } = await app.kron.jobs.list({ task: "parent" });
      assert.ok(kept.length >= 4 && kept.length < ids.length);
      assert.deepEqual(kept.map(({ id }) => id).reverse(), ids.slice(-kept.length));
      const { issues } = await app.kron.health();
      assert.ok(issues.some(({ kind }) => kind === "dead-jobs-dropped"));
      assert.ok(app.warnings.some(({ kind }) => kind === "dead-runs-pruned"));

      status.isBroken = false;
      await app.kron.jobs.retryMany({ task: "parent" });
      await app.settle();
      const { items: retried } = await app.kron.jobs.list({ task: "parent" });
      assert.deepEqual(
        retried.map(({ result }) => result),
        kept.map(() => 30),
      );
      assert.strictEqual((await app.kron.enqueue("parent", null, { id: "total:0" })).isDuplicate, false);
    });
  });

  test.slow(`take a cancelled job that's ${where} with them`, () => {
    const { app, enqueue } = createApp();
    return app.run(evicts, async () => {
      await enqueue("cancelled", "total");
      await app.fill();
      await assert.rejects(app.kron.jobs.retry("total"), { code: "KRON_JOB_NOT_FOUND" });
    });
  });
}

function createApprovals(resultBytes: number): FullHistory {
  return new FullHistory((kron: Kron) => {
    kron.task("quote", () => randomBytes(resultBytes));
    kron.task("order", async ({ invoke, waitFor }) => {
      const quote = await invoke("quote", "quote");
      await waitFor("approval", { timeout: "90d" });
      return (quote as Uint8Array).length;
    });
    kron.task("dependent", async ({ dependencies }) => {
      const [quote] = (await dependencies()).map(({ result }) => result as Uint8Array);
      return quote?.length;
    });
  });
}

test.slow("of unfinished jobs don't keep the jobs around them, and are still there when they're read", () => {
  const app = createApprovals(10);
  return app.run(false, async () => {
    const ids = Array.from({ length: 14 }, (_, at) => `order:${at}`);
    for (const id of ids) {
      await app.kron.enqueue("order", null, { id });
      await app.kron.enqueue("dependent", null, { dependsOn: [await app.kron.enqueue("quote")], after: "1h" });
      await app.clock.advance("1s");
      await app.fill(1);
    }
    await app.restart();
    await app.settle("2m");
    assert.ok(storedBytesOf(app) <= 1.5 * historyBytes, `${storedBytesOf(app)} bytes`);

    for (const id of ids) await app.kron.jobs.signal(id, "approval");
    await app.clock.advance("1h");
    for (const task of ["order", "dependent"]) {
      const { items } = await app.kron.jobs.list({ task });
      assert.deepEqual(
        items.map(({ result }) => result),
        ids.map(() => 10),
      );
    }
  });
});

test.slow("of a waiting parent don't keep those of the parents beside it that have finished", () => {
  const app = createApprovals(2_000);
  return app.run(false, async () => {
    const ids = Array.from({ length: 6 }, (_, at) => `order:${at}`);
    await app.kron.enqueueMany(ids.map((id) => ({ task: "order", id })));
    await app.fill();
    assert.strictEqual(await countStoredRows(app, "quote"), ids.length);

    for (const id of ids.slice(1)) await app.kron.jobs.signal(id, "approval");
    await app.fill();
    assert.strictEqual(await countStoredRows(app, "quote"), 1);
  });
});

test.slow("are pruned once their job has been repaired", () => {
  const { app, status, enqueue } = createApp();
  return app.run(true, async () => {
    await enqueue("parent", "total");
    await app.fill();
    assert.strictEqual(await countStoredRows(app, "count"), 2);

    status.isBroken = false;
    await app.kron.jobs.retry("total");
    await app.fill();
    assert.strictEqual(await countStoredRows(app, "count"), 0);
  });
});

test.slow("include the result of a child that's retried by hand after its parent has been evicted", () => {
  const { app, counted, status, enqueue } = createApp();
  return app.run(true, async () => {
    await enqueue("grandparent", "total");
    await app.settle();
    await app.restart();
    await app.fill();

    status.isBroken = false;
    const [child] = (await app.kron.jobs.list({ task: "parent" })).items;
    await app.kron.jobs.retry(child?.id ?? "", { keepProgress: true });
    await app.fill();
    await app.restart();
    await app.fill(1);

    await app.kron.jobs.retry("total");
    await app.settle("2m");
    assert.deepEqual([(await app.kron.jobs.get("total"))?.result, counted.length], [30, 2]);
  });
});

test.slow("don't take more disk blocks than the history's size allows, however small their files", () => {
  const { app, status, enqueue } = createApp();
  return app.run(false, async () => {
    for (let at = 0; at < 80; at++) {
      await enqueue("dependent", `total:${at}`);
      await app.clock.advance("1s");
      await app.fill(1);
    }
    await app.settle("2m");
    assert.ok(readdirSync(join(app.dataDir, "history")).length <= historyBytes / 4096);

    status.isBroken = false;
    await app.kron.jobs.retryMany({ task: "dependent" });
    await app.settle("2m");
    const { items } = await app.kron.jobs.list({ task: "dependent", limit: 100 });
    assert.ok(items.length >= 30 && items.every(({ result }) => result === 30));
  });
});

test.slow("survive a crash between recording a thinning and making it, and no row is counted twice", () => {
  const { app, status, enqueue } = createApp();
  return app.run(true, async () => {
    await enqueue("waiter", "total");
    await app.fill(3);
    const [directory, whole] = [join(app.dataDir, "history"), freshDirectory()];
    cpSync(directory, whole, { recursive: true });

    await app.fill();
    await app.kron.shutdown();
    cpSync(whole, directory, { recursive: true, filter: (path) => !/dropped|dead-/.test(path) });
    await app.restart();
    await app.fill();
    assert.ok(storedBytesOf(app) <= historyBytes);

    status.isBroken = false;
    await app.kron.jobs.retry("total");
    await app.settle("2m");
    assert.strictEqual((await app.kron.jobs.get("total"))?.result, 30);

    await app.kron.shutdown();
    const { history, close } = await openStored(app);
    assert.ok(history.archive !== undefined);
    const { retained, dropped } = await inspectHistory(history.archive, history.count).finally(close);
    assert.strictEqual(
      [...retained, ...dropped].reduce((sum, { rows }) => sum + rows, 0),
      history.count,
    );
  });
});

test.slow("make room for a dead job's once the jobs that shared their file have been removed", () => {
  const { app, enqueue } = createApp(randomBytes(historyBytes / 10));
  return app.run(false, async () => {
    const ids = Array.from({ length: 12 }, (_, at) => `total:${at}`);
    for (const id of ids) {
      await app.kron.enqueue("dependent", null, { id, dependsOn: [await app.kron.enqueue("count", { value: 1 })] });
      await app.clock.advance("1s");
      await enqueue("dependent", `large:${id}`);
      await app.fill(8);
      await app.kron.jobs.remove(`large:${id}`);
    }
    await app.settle("2m");
    assert.strictEqual(await app.kron.jobs.count({ task: "dependent", state: "dead" }), ids.length);
  });
});

test("are still found after the archive has regrouped its blocks, as PostgreSQL does for each pruning", () => {
  const { app, enqueue } = createApp();
  return app.run(true, async () => {
    await app.fill(1);
    await enqueue("parent", "total");
    await app.settle();
    await app.restart();
    await app.fill(1);
    await app.kron.shutdown();

    const nowMs = () => app.clock.nowMs();
    const { state, history, close } = await openStored(app);
    const inputs = new RetryInputs(state, history);
    const findHeld = async (...ranges: [number, number][]): Promise<number[]> => {
      const segments = ranges.map(([firstSeq, lastSeq]) => ({ series: "jobs", firstSeq, lastSeq }) as Summary);
      const held = await inputs.find(segments, nowMs(), history.count);
      return Array.from(held.ofAnyJob, ({ firstSeq }) => firstSeq);
    };

    assert.strictEqual(state.items.indexOf("total"), undefined);
    // The children have rows 2 and 3.
    const found = [await findHeld([1, 3]), await findHeld([1, 1], [2, 3]), await findHeld([1, 2], [3, 3])];
    await close();
    assert.deepEqual(found, [[1], [2], [1, 3]]);
  });
});

test.run();
