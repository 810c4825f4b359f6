import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { equal, is } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("callbacks in attached apps");

test.after(removeDirectories);

test("an attached app reports that it has stopped", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir }), createKron({ dataDir })];
  await leader.start();
  await attached.start({ attach: true });
  await attached.shutdown();
  is((await attached.runtime()).state, "stopped");
  await leader.shutdown();
});

test("an attached app releases the callbacks of finished jobs", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir }), createKron({ dataDir })];
  await leader.start();
  await attached.start({ attach: true });
  const first: WeakRef<() => void>[] = [];
  let doneCount = 0;
  const schedule = async (n: number): Promise<void> => {
    const callback = (): void => {
      doneCount += 1;
    };
    if (n < 100) first.push(new WeakRef(callback));
    await attached.schedule(`t${n}`, { after: 0 }, callback);
  };
  // The leader retains the latest 1,000, and notifies the app of evictions in batches of 100.
  for (let done = 0; done < 1_300; done += 100) {
    await Promise.all(Array.from({ length: 100 }, (_, n) => schedule(done + n)));
    await until(() => doneCount === done + 100, "the callbacks have run");
  }
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  await until(() => {
    collect();
    return first.every((callback) => callback.deref() === undefined);
  }, "the first callbacks are garbage collected");
  await attached.shutdown();
  await leader.shutdown();
});

test("an attached app stays within its concurrency limit without blocking other processes", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir, concurrency: 8 }), createKron({ dataDir, concurrency: 2 })];
  const finishers: (() => void)[] = [];
  const work = () => new Promise<void>((resolve) => void finishers.push(resolve));
  attached.task("encode", work);
  await leader.start();
  await attached.start({ attach: true });
  await leader.schedule("own", { every: "1h" }, () => "done");
  for (const id of ["a", "b", "c"]) await attached.schedule(id, { after: 0 }, work);
  await attached.schedule("manual", { every: "1h", overlap: "allow" }, work);
  await until(() => finishers.length >= 2, "the app's slots are full");
  await leader.enqueue("encode");
  for (let n = 0; n < 2; n++) await leader.timers.trigger("manual");
  for (let finishedCount = 0; finishedCount < 6; finishedCount++) {
    await until(() => finishers.length === Math.min(6, finishedCount + 2), "the next run has started");
    is(await (await leader.timers.trigger("own")).result(), "done");
    is(finishers.length, Math.min(6, finishedCount + 2));
    finishers[finishedCount]?.();
  }
  await attached.shutdown();
  await leader.shutdown();
});

test("free slots in attached apps don't raise the leader's limit on commands", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir, concurrency: 1 }), createKron({ dataDir })];
  attached.task("encode", () => undefined);
  await leader.start();
  await attached.start({ attach: true });
  const gateFile = join(dataDir, "go");
  const command = [
    process.execPath,
    "-e",
    `setInterval(() => fs.existsSync(${JSON.stringify(gateFile)}) && process.exit(), 9)`,
  ];
  for (const id of ["a", "b"]) await leader.schedule(id, { every: "1h", command });
  const runs = [await leader.timers.trigger("a"), await leader.timers.trigger("b")];
  equal(await Promise.all(runs.map(async (job) => (await job.get())?.state)), ["running", "waiting"]);
  writeFileSync(gateFile, "");
  for (const run of runs) is((await run.finished()).state, "completed");
  await attached.shutdown();
  await leader.shutdown();
});

test("a hung callback doesn't block other callbacks in its process", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir, concurrency: 1 }), createKron({ dataDir })];
  attached.task("encode", () => undefined);
  await leader.start();
  await attached.start({ attach: true });
  let finish = (): void => undefined;
  const hang = () => new Promise<void>((resolve) => (finish = resolve));
  await leader.schedule("stuck", { every: "1h", timeout: 1, grace: 0 }, hang);
  await leader.schedule("other", { every: "1h" }, () => "done");
  const stuck = await leader.timers.trigger("stuck");
  for (let n = 0; n < 2; n++) {
    const { finished } = await leader.timers.trigger("other");
    let result: unknown;
    void finished().then((run) => (result = run.result));
    await until(() => result === "done", "the other timer has run");
    if (n === 0) await stuck.cancel({ abort: true });
  }
  finish();
  await attached.shutdown();
  await leader.shutdown();
});

test("a draining app's remaining runs don't block other runs", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir, concurrency: 1 }), createKron({ dataDir, concurrency: 8 })];
  const finishers: (() => void)[] = [];
  await leader.start();
  await attached.start({ attach: true });
  await leader.schedule("other", { every: "1h" }, () => "done");
  const work = () => new Promise<void>((resolve) => void finishers.push(resolve));
  await attached.schedule("long", { every: "1h", overlap: "allow" }, work);
  for (let n = 0; n < 2; n++) await attached.timers.trigger("long");
  await until(() => finishers.length === 2, "both runs have started");
  const closed = attached.shutdown({ drain: 3_600_000 });
  await until(async () => (await leader.runtime()).concurrency < 9, "the app has stopped accepting runs");
  const { finished } = await leader.timers.trigger("other");
  let result: unknown;
  void finished().then((run) => (result = run.result));
  await until(() => result === "done", "the other timer has run");
  for (const finish of finishers) finish();
  await closed;
  is((await leader.runtime()).concurrency, 1);
  await leader.shutdown();
});

test("a callback registered in two processes runs in whichever one has a free slot", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir, concurrency: 2 }), createKron({ dataDir, concurrency: 3 })];
  const finishers: (() => void)[] = [];
  const counts = [0, 0];
  await leader.start();
  await attached.start({ attach: true });
  for (const [index, kron] of [leader, attached].entries()) {
    await kron.schedule("fetch", { every: "1h", overlap: "allow" }, () => {
      counts[index] = (counts[index] ?? 0) + 1;
      return new Promise<void>((resolve) => void finishers.push(resolve));
    });
  }
  const runs = await Promise.all(Array.from({ length: 6 }, () => leader.timers.trigger("fetch")));
  await until(() => finishers.length === 5, "all slots are in use");
  equal(counts, [2, 3]);
  for (const finish of finishers.splice(0)) finish();
  await until(() => finishers.length === 1, "the last run has started");
  finishers[0]?.();
  for (const job of runs) await job.finished();
  await attached.shutdown();
  await leader.shutdown();
});

test.run();
