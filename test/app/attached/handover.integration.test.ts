/** Processes that share a data directory keep working when the leader exits. */

import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { equal, is, ok } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import type { Kron, KronError, RunContext } from "../../../src/index.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { LiveProcess } from "../../bin/live-process.ts";
import { runsOf } from "../../support/inspect.ts";
import { codeOf, createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { NonRetriableError } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";

const test = suite("leader handover");

test.after(removeDirectories);

/** A run that lasts until `finish` is called. */
class LongRun {
  context: RunContext | undefined;
  finish: (result: string) => void = () => undefined;

  readonly callback = (context: RunContext): Promise<string> => {
    this.context = context;
    return new Promise((resolve) => {
      this.finish = resolve;
    });
  };
}

/** Attaches to the leader as a standby. */
async function attachAsStandby(start: (options?: { attach: boolean }) => Promise<void>): Promise<void> {
  is(await codeOf(() => start()), "KRON_DIR_LOCKED");
  await start({ attach: true });
}

/** Spawns a leader or an attached app, which starts one job named after `role`. */
function spawnApp(dataDir: string, role: "leader" | "attach" = "leader"): LiveProcess {
  const path = fileURLToPath(new URL("../handover-leader.js", import.meta.url));
  return new LiveProcess(spawn(process.execPath, [path, dataDir, role], { stdio: ["ignore", "pipe", "inherit"] }));
}

async function attemptsOf(kron: Kron, id: string): Promise<unknown[]> {
  return (await kron.jobs.history(id)).map(({ outcome, attempts }) => [outcome, attempts]);
}

test("a draining leader leaves new runs to other processes, and their active runs continue", async () => {
  const dataDir = freshDirectory();
  const [first, second, third] = [createKron({ dataDir }), createKron({ dataDir }), createKron({ dataDir })];
  const runs = [new LongRun(), new LongRun(), new LongRun()] as const;
  first.task("first", runs[0].callback);
  await first.start();
  second.task("second", runs[1].callback);
  await attachAsStandby((options) => second.start(options));
  third.task("third", runs[2].callback);
  third.task("short", () => "done");
  await attachAsStandby((options) => third.start(options));
  const jobs = await third.enqueueMany(["first", "second", "third"].map((task) => ({ task })));
  await until(() => runs.every(({ context }) => context !== undefined), "all runs have started");

  const stopped = first.shutdown();
  const { result } = await (await third.enqueue("short")).finished();
  is(result, "done", "other processes start runs while the leader drains");
  runs[0].finish("one");
  await stopped;
  const list = (): Promise<unknown> => third.list().catch(() => undefined);
  await until(list, "there is a new leader");
  runs[1].context?.log.info("still here");
  runs[1].finish("two");
  runs[2].finish("three");
  for (const [index, job] of jobs.entries()) {
    is((await job.finished()).result, ["one", "two", "three"][index]);
    equal(await attemptsOf(third, job.id), [["SUCCEEDED", 1]]);
    is(runs[index]?.context?.signal.aborted, false);
  }
  await Promise.all([second.shutdown(), third.shutdown()]);
});

test("killing the leader interrupts only its own runs", async () => {
  const dataDir = freshDirectory();
  const leader = spawnApp(dataDir);
  await leader.line(/^ready$/);
  const [second, third] = [createKron({ dataDir }), createKron({ dataDir })];
  const runs = [new LongRun(), new LongRun()] as const;
  await leader.line(/^started$/);
  second.task("second", runs[0].callback);
  second.task("leader", () => "again");
  await attachAsStandby((options) => second.start(options));
  third.task("third", runs[1].callback);
  await attachAsStandby((options) => third.start(options));
  const jobs = await third.enqueueMany(["second", "third"].map((task) => ({ task })));
  await until(() => runs.every(({ context }) => context !== undefined), "both runs have started");
  await leader.kill();
  // These runs finish while there is no leader.
  runs[0].finish("two");
  runs[1].finish("three");
  const list = (): Promise<unknown> => third.list().catch(() => undefined);
  await until(list, "there is a new leader");
  for (const [index, job] of jobs.entries()) {
    is((await third.jobs.finished(job.id)).result, ["two", "three"][index]);
    equal(await attemptsOf(third, job.id), [["SUCCEEDED", 1]]);
  }
  is((await third.jobs.finished("leader")).result, "again");
  equal(await attemptsOf(third, "leader"), [["SUCCEEDED", 2]]);
  ok(runs.every(({ context }) => context?.signal.aborted === false));
  await Promise.all([second.shutdown(), third.shutdown()]);
});

test("the new leader completes calls that were in flight when the old one was killed", async () => {
  const dataDir = freshDirectory();
  const leader = spawnApp(dataDir);
  await leader.line(/^ready$/);
  const next = createKron({ dataDir });
  next.task("leader", () => "again");
  next.task("greet", ({ payload }) => payload);
  await attachAsStandby((options) => next.start(options));
  await next.schedule("digest", { every: "1h" }, () => "sent");
  leader.child.kill("SIGSTOP");
  const enqueued = next.enqueue("greet", "ada");
  const triggered = next.timers.trigger("digest");
  await leader.kill();
  is((await (await enqueued).finished()).result, "ada");
  is((await (await triggered).finished()).result, "sent");
  equal((await next.timers.history("digest")).length, 1);
  await next.shutdown();
});

test("a leader that starts after a crash doesn't interrupt runs in attached apps", async () => {
  const dataDir = freshDirectory();
  const leader = spawnApp(dataDir);
  await leader.line(/^started$/);
  await leader.line(/^ready$/);
  const [worker, next] = [createKron({ dataDir }), createKron({ dataDir })];
  const run = new LongRun();
  worker.task("long", run.callback);
  await worker.start({ attach: true });
  const job = await worker.enqueue("long");
  await until(() => run.context !== undefined, "the run has started");
  await leader.kill();
  next.task("leader", () => "again");
  await next.start();
  is((await next.jobs.finished("leader")).result, "again");
  run.finish("done");
  is((await next.jobs.finished(job.id)).result, "done");
  equal(await attemptsOf(next, job.id), [["SUCCEEDED", 1]]);
  is(run.context?.signal.aborted, false);
  await Promise.all([worker.shutdown(), next.shutdown()]);
});

/**
 * Has `worker` finish a job while the leader is suspended, then kills the leader. Returns a getter for how many times
 * the job has started.
 */
async function finishUnrecorded(
  leader: LiveProcess,
  worker: Kron,
  beforeKill: () => void = () => undefined,
): Promise<() => number> {
  let count = 0;
  await worker.schedule("charge", { after: "1h" }, () => {
    count += 1;
    leader.child.kill("SIGSTOP");
    return "paid";
  });
  // The leader may be suspended before it responds.
  worker.timers.trigger("charge").catch(() => undefined);
  await until(() => count > 0, "the handler has run");
  beforeKill();
  await leader.kill();
  return () => count;
}

test("finished work isn't repeated when the leader is killed before recording the result", async () => {
  const dataDir = freshDirectory();
  const leader = spawnApp(dataDir);
  await leader.line(/^ready$/);
  const worker = createKron({ dataDir });
  await attachAsStandby((options) => worker.start(options));
  const count = await finishUnrecorded(leader, worker);
  await until(async () => (await attemptsOf(worker, "charge").catch(() => [])).length > 0, "the result is recorded");
  equal([await attemptsOf(worker, "charge"), count()], [[["SUCCEEDED", 1]], 1]);
  await worker.shutdown();
});

for (const isStandby of [true, false]) {
  const who = isStandby ? "that app" : "the next leader";
  test(`if the leader is killed while an app is shutting down, ${who} records the app's last result`, async () => {
    const dataDir = freshDirectory();
    const leader = spawnApp(dataDir);
    await leader.line(/^ready$/);
    const [worker, next] = [createKron({ dataDir }), createKron({ dataDir })];
    await (isStandby ? attachAsStandby((options) => worker.start(options)) : worker.start({ attach: true }));
    let stopped: Promise<void> | undefined;
    await finishUnrecorded(leader, worker, () => {
      stopped = worker.shutdown();
    });
    if (isStandby) await stopped;
    await next.start();
    await stopped;
    equal(await attemptsOf(next, "charge"), [["SUCCEEDED", 1]]);
    await next.shutdown();
  });
}

test("an app that exits while there is no leader spools its results and errors to the data directory", async () => {
  const dataDir = freshDirectory();
  const leader = spawnApp(dataDir);
  await leader.line(/^ready$/);
  const [worker, next] = [createKron({ dataDir }), createKron({ dataDir })];
  const finishers: (() => void)[] = [];
  worker.task("charge", async ({ payload }) => {
    await new Promise<void>((resolve) => finishers.push(resolve));
    if (payload === "declined") throw new NonRetriableError("declined");
    return { cents: 5n };
  });
  await worker.start({ attach: true });
  await worker.enqueueMany(["paid", "declined"].map((id) => ({ task: "charge", id, payload: id })));
  await until(() => finishers.length === 2, "both runs have started");
  await leader.kill();
  for (const finish of finishers) finish();
  await worker.shutdown({ drain: 0 });
  await next.start();
  const [paid, declined] = [await next.jobs.finished("paid"), await next.jobs.finished("declined")];
  equal([paid.result, declined.state, declined.error?.message], [{ cents: 5n }, "dead", "declined"]);
  await next.shutdown();
});

test("an app keeps its runs when two leaders are killed before it reconnects", async () => {
  const dataDir = freshDirectory();
  const first = spawnApp(dataDir);
  await first.line(/^ready$/);
  const slow = spawnApp(dataDir, "attach");
  await slow.line(/^started$/);
  slow.child.kill("SIGSTOP");
  await first.kill();
  const second = spawnApp(dataDir);
  await second.line(/^ready$/);
  const next = createKron({ dataDir });
  await attachAsStandby((options) => next.start(options));
  await second.kill();
  await until(() => next.list().catch(() => undefined), "the standby is the leader");
  slow.child.kill("SIGCONT");
  slow.child.kill("SIGUSR2");
  await until(
    async () => (await runsOf(next, "attach")).every(({ state }) => state !== "running"),
    "the attempt has finished",
  );
  equal(await attemptsOf(next, "attach"), [["SUCCEEDED", 1]]);
  await slow.kill();
  await next.shutdown();
});

test("a process that starts while the leader is draining attaches once, then becomes the leader", async () => {
  const dataDir = freshDirectory();
  const [leader, next] = [createKron({ dataDir }), createKron({ dataDir })];
  const run = new LongRun();
  leader.task("long", run.callback);
  await leader.start();
  await leader.enqueue("long");
  await until(() => run.context !== undefined, "the run has started");
  const stopped = leader.shutdown({ drain: 600_000 });
  await next.schedule("mine", { after: 0 }, () => "ran");
  await attachAsStandby((options) => next.start(options));
  is(next.listenerCount("removeListener" as never), 1);
  run.finish("done");
  await stopped;
  is((await next.jobs.finished("mine")).result, "ran");
  await next.shutdown();
});

/** Collects the `KRON_DIR_LOST` warnings that `kron` emits. */
function lossesOf(kron: Kron): readonly KronError[] {
  const losses: KronError[] = [];
  kron.on("warning", (error) => void (error.code === "KRON_DIR_LOST" && losses.push(error)));
  return losses;
}

for (const found of ["no directory", "an empty directory", "another journal"] as const) {
  test(`a standby that finds ${found} warns instead of leading, and resumes once its journal is back`, async () => {
    const [dataDir, movedTo, replacement] = [freshDirectory(), freshDirectory(), freshDirectory()];
    if (found === "an empty directory") mkdirSync(replacement, { mode: 0o700 });
    if (found === "another journal") {
      const unrelated = createKron({ dataDir: replacement });
      await unrelated.start();
      await unrelated.shutdown();
    }
    const leader = spawnApp(dataDir);
    await leader.line(/^ready$/);
    const next = createKron({ dataDir });
    const losses = lossesOf(next);
    await attachAsStandby((options) => next.start(options));
    await next.schedule("invoices", { every: "1h" }, () => "sent");
    leader.child.kill("SIGSTOP");
    renameSync(dataDir, movedTo);
    if (found !== "no directory") renameSync(replacement, dataDir);
    const files = () => existsSync(dataDir) && readdirSync(dataDir);
    const before = files();
    await leader.kill();
    await until(() => losses.length > 0, "the loss is reported");
    is(await codeOf(() => next.enqueue("mail")), "KRON_DIR_LOST");
    equal(files(), before);
    rmSync(dataDir, { recursive: true, force: true });
    renameSync(movedTo, dataDir);
    is(
      (await until(() => next.status("invoices").catch(() => undefined), "the standby is the leader")).state,
      "scheduled",
    );
    is(losses.length, 1);
    await next.shutdown();
  });
}

test("an app that reconnects to a leader with a different journal warns and aborts its old runs", async () => {
  const dataDir = freshDirectory();
  const leader = spawnApp(dataDir);
  await leader.line(/^ready$/);
  const [worker, next] = [createKron({ dataDir }), createKron({ dataDir })];
  const losses = lossesOf(worker);
  const run = new LongRun();
  worker.task("long", run.callback);
  await worker.start({ attach: true });
  await worker.enqueue("long");
  await until(() => run.context !== undefined, "the run has started");
  await leader.kill();
  rmSync(dataDir, { recursive: true });
  await next.start();
  await until(() => losses.length > 0, "the loss is reported");
  is(run.context?.signal.aborted, true);
  run.finish("done");
  await worker.shutdown();
  await next.shutdown();
});

test("a successor whose engine fails tells its listeners, and acknowledges nothing more", async () => {
  const dataDir = freshDirectory();
  const [first, successor] = [createKron({ dataDir }), createKron({ dataDir })];
  await first.start();
  is(await codeOf(() => successor.start()), "KRON_DIR_LOCKED");
  await successor.start({ attach: true });
  await first.shutdown();
  await successor.enqueue("mail");

  const errors: string[] = [];
  successor.on("error", ({ code }) => errors.push(code));
  rmSync(dataDir, { recursive: true });
  is(await codeOf(() => successor.enqueue("mail")), "KRON_DIR_LOST");
  await until(() => errors.length > 0, "the error event");
  equal([errors, successor.state], [["KRON_DIR_LOST"], "failed"]);
  await successor.shutdown();
});

test("a successor's app and engine share one set of slots", async () => {
  const dataDir = freshDirectory();
  const [first, successor] = [createKron({ dataDir }), createKron({ dataDir, concurrency: 1 })];
  const run = new LongRun();
  await first.start();
  successor.task("long", run.callback);
  await attachAsStandby((options) => successor.start(options));
  await first.shutdown();

  await successor.enqueue("long");
  await until(() => run.context !== undefined, "the handler");
  await successor.schedule("command", { after: 1, command: [process.execPath, "--version"] });
  const { running, concurrency } = await successor.runtime();

  run.finish("done");
  await successor.shutdown();
  equal({ running, concurrency }, { running: 1, concurrency: 1 });
});

test("an app can shut down while it's reconnecting to a new leader", async () => {
  const dataDir = freshDirectory();
  const leader = spawnApp(dataDir);
  await leader.line(/^ready$/);
  let stopped: Promise<void> | undefined;
  const warn = (_fields: object, message: string): void => {
    if (message.startsWith("Some timers were removed")) stopped = worker.shutdown();
  };
  const worker = createKron({ dataDir, logger: { ...quiet, warn } });
  const run = new LongRun();
  worker.task("long", run.callback);
  await worker.start({ attach: true });
  await worker.schedule("cancelled", { every: "1h" }, () => undefined);
  const { id } = await worker.enqueue("long");
  await until(() => run.context !== undefined, "the run has started");
  // Cancel from another process, so the worker only finds out when it reconnects.
  const { stdout } = await kronAsync(["timer", "cancel", "cancelled", "--data-dir", dataDir]);
  is(stdout, "cancelled: cancelled\n");
  await leader.kill();
  const next = createKron({ dataDir });
  await next.start();
  await until(() => stopped !== undefined, "the shutdown has started");
  run.finish("done");
  await stopped;
  equal(await attemptsOf(next, id), [["SUCCEEDED", 1]]);
  await next.shutdown();
});

test.run();
