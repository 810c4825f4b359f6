/** Task concurrency and rate limits across processes and restarts. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { equal, is, throws } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { Callback } from "../../src/index.ts";
import { listAll } from "../support/list-all.ts";
import { createKron, freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("task limits across processes");

test.after(removeDirectories);

test("a rate limit survives a crash and restart", async () => {
  const dataDir = freshDirectory();
  const childPath = fileURLToPath(new URL("./limits-leader.js", import.meta.url));
  const child = spawn(process.execPath, [childPath, dataDir], { stdio: ["ignore", "pipe", "inherit"] });
  const closed = once(child, "close");
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    output += text;
  });
  await until(() => output.split("started").length === 4, "three runs have started");
  child.kill("SIGKILL");
  await closed;

  const kron = createKron({ dataDir });
  const started: string[] = [];
  kron.task("call", { rate: "3/1h" }, () => void started.push("call"));
  kron.task("mail", () => void started.push("mail"));
  await kron.start();
  await (await kron.enqueue("mail")).finished();
  equal(started, ["mail"]);
  await kron.shutdown();
});

test("concurrency limits apply per process, and rate limits across processes", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir }), createKron({ dataDir })];
  const finishers: (() => void)[] = [];
  const counts = { leader: 0, attached: 0 };
  const countIn = (name: keyof typeof counts): Callback => {
    return () => {
      counts[name] += 1;
      return new Promise<void>((resolve) => void finishers.push(resolve));
    };
  };
  leader.task("encode", { concurrency: 1 }, countIn("leader"));
  attached.task("encode", { concurrency: 2, rate: "5/1h" }, countIn("attached"));
  await leader.start();
  await attached.start({ attach: true });
  await leader.enqueueMany(Array.from({ length: 9 }, () => ({ task: "encode" })));
  await until(() => finishers.length === 3, "three runs have started");
  for (const kron of [leader, attached]) {
    const waitingJobs = (await listAll(kron)).filter(({ state }) => state === "waiting");
    is((await kron.jobs.get(waitingJobs[0]?.id ?? ""))?.delayedBy?.startsWith("concurrency limit"), true);
  }
  // A task with no limits still gets a slot.
  leader.task("mail", () => "sent");
  is((await (await leader.enqueue("mail")).finished()).result, "sent");
  equal(counts, { leader: 1, attached: 2 });
  for (const finish of finishers.splice(0)) finish();
  await until(() => finishers.length === 2, "two more runs have started");
  for (const finish of finishers.splice(0)) finish();
  is((await (await attached.enqueue("mail")).finished()).result, "sent");
  is(counts.leader + counts.attached, 5);
  await attached.shutdown();
  // The rate limit was declared by the attached app, so it no longer applies.
  await until(() => finishers.length === 1, "the next run has started");
  finishers[0]?.();
  await leader.shutdown({ drain: 0 }).catch(() => undefined);
});

test("each process adds its slots, and they fill evenly", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir, concurrency: 2 }), createKron({ dataDir, concurrency: 2 })];
  const finishers: (() => void)[] = [];
  const counts = [0, 0];
  for (const [index, kron] of [leader, attached].entries()) {
    kron.task("fetch", () => {
      counts[index] = (counts[index] ?? 0) + 1;
      return new Promise<void>((resolve) => void finishers.push(resolve));
    });
  }
  await leader.start();
  await attached.start({ attach: true });
  await attached.enqueueMany([{ task: "fetch" }, { task: "fetch" }]);
  await until(() => finishers.length === 2, "two runs have started");
  equal(counts, [1, 1]);
  await attached.enqueueMany(Array.from({ length: 3 }, () => ({ task: "fetch" })));
  await until(() => finishers.length === 4, "all slots are in use");
  equal(counts, [2, 2]);
  finishers[0]?.();
  await until(() => finishers.length === 5, "the fifth run has started");
  for (const finish of finishers) finish();
  await attached.shutdown();
  await leader.shutdown();
});

test("a process never gets more runs than it has slots, even if another process has free ones", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir, concurrency: 8 }), createKron({ dataDir, concurrency: 1 })];
  const finishers: (() => void)[] = [];
  attached.task("encode", () => new Promise<void>((resolve) => void finishers.push(resolve)));
  leader.task("mail", () => "sent");
  await leader.start();
  await attached.start({ attach: true });
  const jobs = await leader.enqueueMany(Array.from({ length: 3 }, () => ({ task: "encode" })));
  for (const [index, job] of jobs.entries()) {
    await until(() => finishers.length === index + 1, "the next run has started");
    is((await (await leader.enqueue("mail")).finished()).result, "sent");
    is(finishers.length, index + 1);
    finishers[index]?.();
    await job.finished();
  }
  await attached.shutdown();
  await leader.shutdown();
});

test("jobs from several tasks that start together aren't interrupted for lack of slots", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir }), createKron({ dataDir, concurrency: 2 })];
  for (const name of ["resize", "sharpen"]) attached.task(name, { retry: false }, () => "done");
  await leader.start();
  await attached.start({ attach: true });
  const names = ["resize", "sharpen", "resize", "sharpen", "resize", "sharpen"];
  const jobs = await leader.enqueueMany(names.map((task) => ({ task })));
  for (const job of jobs) is((await job.finished()).result, "done");
  await attached.shutdown();
  await leader.shutdown();
});

test("task() rejects invalid limits", () => {
  const kron = createKron();
  const define = (options: object) => () => kron.task("mail", options, () => undefined);
  throws(define({ concurrency: 0 }), /concurrency to be an integer from 1 to 10000, got 0/);
  throws(define({ rate: 10 }), /rate to be a string such as "10\/1m", got 10/);
  throws(define({ rate: "10/soon" }), /rate/);
  throws(define({ rate: "0/1m" }), /the count in rate to be an integer from 1 to 1000000000, got 0/);
});

test("a handler that waits in finished() lends its slot to the job it's waiting for", async () => {
  const warnings: object[] = [];
  const kron = createKron({ concurrency: 1, logger: { ...quiet, warn: (fields) => void warnings.push(fields) } });
  kron.task("classify", { concurrency: 2 }, () => "invoice");
  kron.task("upload", async () => (await (await kron.enqueue("classify")).finished()).result);
  await kron.start();
  is((await (await kron.enqueue("upload")).finished()).result, "invoice");
  equal(warnings, [{ concurrency: 1, total: 2 }], "start() reports a queue that can't reach its concurrency");
  await kron.shutdown();
});

test.run();
