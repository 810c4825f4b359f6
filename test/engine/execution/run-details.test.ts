import * as assert from "uvu/assert";
import { Kind, type LogRecord } from "../../../src/core/model/record.ts";
import { viewRun } from "../../../src/engine/views.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("run details");

/** Returns the start delay, in seconds, and the wait reason of each timer's newest run. */
function waitsOf(rig: EngineRig, ...ids: string[]): string[] {
  return ids.map((id) => {
    const [{ lateMs = Number.NaN, waitedFor = "nothing" } = {}] = rig.history(id);
    return `${Math.round(lateMs / 1_000)} s for ${waitedFor}`;
  });
}

function liveRun({ engine }: EngineRig) {
  const [run] = engine.state.runs.values();
  return run && viewRun(engine, run);
}

test("a late run records whether it waited for a slot, an earlier run, or a limit", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  for (const id of ["a", "b"]) await rig.add(id, { after: 0 }, () => rig.sleep(5_000));
  await rig.clock.advance("1m");
  assert.equal(waitsOf(rig, "a", "b"), ["0 s for nothing", "5 s for slot"]);
  await rig.add("queue", { every: "1d", overlap: "queue" }, () => rig.sleep(7_000));
  for (let n = 0; n < 2; n++) await rig.settle(rig.commands.trigger("queue"));
  await rig.clock.advance("1m");
  rig.task("mail", () => undefined, { rate: "1/10s" });
  for (const id of ["c", "d"]) await rig.add(id, { task: "mail", after: 0 });
  await rig.clock.advance("1m");
  assert.equal(waitsOf(rig, "queue", "c", "d"), ["7 s for run", "0 s for nothing", "10 s for limit"]);
});

test("a job that a worker takes late records that its queue or its task was paused", async () => {
  const rig = new EngineRig();
  const work = new WorkerRig(rig);
  await rig.settle(work.api.registerWorker({ id: "w", tenant: null, tasks: ["mail"], leaseMs: 3_600_000 }));
  const pauses: readonly ((endMs: number) => LogRecord)[] = [
    (endMs) => [Kind.QUEUE_PAUSED, "mail", endMs, "", ""],
    (endMs) => [Kind.TASK_PAUSED, "mail", "mail", endMs, "", ""],
  ];

  for (const [id, pauseUntil] of pauses.entries()) {
    await rig.settle(rig.engine.logWriter.submit(pauseUntil(rig.clock.nowMs() + 30_000)));
    await rig.add(`job:${id}`, { task: "mail", after: 0 });
    await rig.clock.advance("31s");
    await work.claimOne("w", { tasks: ["mail"] });
  }

  const runs = [...rig.engine.state.runs.values()].map((run) => viewRun(rig.engine, run));
  assert.equal(
    runs.map(({ waitedFor }) => waitedFor),
    ["pause", "pause"],
  );
});

test("a late run records whether it waited for a process, a restart, or a pause", async () => {
  const rig = new EngineRig();
  await rig.add("job", { task: "mail", after: 0 });
  await rig.add("callback", { after: "10s" });
  await rig.add("paused", { after: "10s" });
  await rig.add("off", { task: "mail", after: "2m" });
  await rig.settle(rig.commands.pause("paused"));
  rig.leave("callback");
  await rig.clock.advance("1m");
  rig.task("mail", () => undefined);
  rig.rejoin("callback");
  await rig.settle(rig.commands.resume("paused"));
  await rig.clock.advance("1s");
  rig.crash();
  await rig.clock.advance("119s");
  rig.start();
  rig.task("mail", () => undefined);
  await rig.clock.advance("1ms");
  const endMs = rig.clock.nowMs() + 30_000;
  await rig.settle(rig.engine.logWriter.submit([Kind.ALL_PAUSED, "", endMs, ""]));
  await rig.add("all", { task: "mail", after: 0 });
  await rig.clock.advance("1m");
  assert.equal(waitsOf(rig, "job", "callback", "paused", "off", "all"), [
    ...["60 s for process", "50 s for process", "50 s for pause"],
    ...["60 s for runtime", "30 s for pause"],
  ]);
});

test("jitter and retry backoff don't count as lateness", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: "1s", jitter: "1h", retry: { base: "1m" } }, ({ attempt }) => assert.is(attempt, 3));
  await rig.add("plain", { after: "1s", retry: { base: "1m" } }, ({ attempt }) => assert.is(attempt, 3));
  assert.ok((rig.view("t").nextRunAtMs ?? 0) > rig.clock.nowMs() + 10_000);
  await rig.clock.advance("2h");
  assert.equal(
    [rig.history("t")[0]?.attempts, ...waitsOf(rig, "t", "plain")],
    [3, "0 s for nothing", "0 s for nothing"],
  );
});

test("records who started a run and which process ran each attempt", async () => {
  const rig = new EngineRig({ hasNames: true });
  await rig.add("t", { every: "1d" }, ({ log }) => {
    log.info("started");
    return rig.sleep(60_000);
  });
  await rig.settle(rig.commands.trigger("t", { by: "ada@laptop" }));
  assert.equal([liveRun(rig)?.startedBy, liveRun(rig)?.process], ["ada@laptop", { name: "rig", host: "host", pid: 1 }]);
  await rig.clock.advance("1s");
  rig.restart();
  await rig.add("t", { every: "1d" }, ({ log }) => log.warn("again"));
  await rig.clock.advance("1h");
  const [entry] = rig.history("t");
  assert.equal([entry?.startedBy, entry?.failures[0]?.process?.pid, entry?.process?.pid], ["ada@laptop", 1, 2]);
  assert.equal(
    entry?.log?.map(({ attempt, level, message }) => `${attempt} ${level} ${message}`),
    ["1 info started", "2 warn again"],
  );
});

test("log lines and progress are visible during a run, and are stored with its result", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0, retry: false }, async ({ log, progress }) => {
    log.debug("not kept");
    log.info("skipped line 17", { customer: "ada", apiKey: "hidden" });
    progress(0.25);
    await rig.sleep(10_000);
    progress(0.5, "half");
    await rig.sleep(10_000);
    rig.clock.wakeAfter(1, () => log.error("too late"));
    throw new Error("no");
  });
  await rig.clock.advance("1ms");
  const [line] = liveRun(rig)?.log ?? [];
  assert.equal(
    [line?.message, line?.fields, liveRun(rig)?.progress],
    ["skipped line 17", { customer: "ada", apiKey: "[redacted]" }, { fraction: 0.25 }],
  );
  await rig.clock.advance("5s");
  const { length } = rig.store;
  await rig.clock.advance("10s");
  assert.equal(
    [liveRun(rig)?.progress, rig.store.length],
    [{ fraction: 0.5, note: "half" }, length],
    "progress doesn't write to the log",
  );
  await rig.clock.advance("1m");
  rig.restart();
  const [entry] = rig.history("t");
  assert.equal([entry?.outcome, entry?.log, entry?.progress], ["DEAD", [line], { fraction: 0.5, note: "half" }]);
});

test("keeps a chatty run's first and last lines, writing at most one record per second", async () => {
  const rig = new EngineRig();
  await rig.add("t", { after: 0 }, async ({ log }) => {
    for (let n = 1; n <= 600; n++) {
      log.info(String(n));
      if (n % 200 === 0) await rig.sleep(1_500);
    }
  });
  await rig.clock.advance("1m");
  const [{ log = [], droppedLineCount } = {}] = rig.history("t");
  assert.equal(
    [log.length, log[9]?.message, log[10]?.message, log[99]?.message, droppedLineCount],
    [100, "10", "511", "600", 500],
  );
  const records = rig.store.entries().flatMap(([, ...all]) => all);
  assert.is(records.filter(([kind]) => kind === Kind.RUN_LOGGED).length, 3);
});

test("a worker can report its process name, log lines, and progress through the work API", async () => {
  const rig = new EngineRig();
  const { api } = new WorkerRig(rig);
  await rig.add("t", { after: 0, task: "mail" });
  for (const process of ["old@box:1", "mailer@box:2"]) {
    await rig.settle(api.registerWorker({ id: "w", tenant: null, tasks: ["mail"], process }));
  }
  const { signal } = new AbortController();
  const [claim] = await rig.settle(api.claim({ workerId: "w", tasks: ["mail"], max: 1, waitMs: 0, signal }));
  const { runId = "", fencingToken = 0 } = claim ?? {};
  const line = { atMs: 5, attempt: 1, level: "info", message: "connect to smtp://ada:hidden@mail" } as const;
  await rig.settle(api.heartbeat("w", null, [{ runId, fencingToken, log: [line, { ...line, level: "debug" }] }]));
  await rig.settle(api.heartbeat("other", null, [{ runId, fencingToken, log: [line] }]));
  const log = [{ ...line, message: "sent" }];
  await rig.settle(api.report("w", null, [{ runId, fencingToken, outcome: "succeeded", log, progress: 7 }]));
  const [entry] = rig.history("t");
  assert.equal([entry?.process?.name, entry?.progress], ["mailer", 7]);
  assert.equal(
    entry?.log?.map(({ message }) => message),
    ["connect to smtp://ada:[redacted]@mail", "sent"],
  );
});

test("a retried job's wait counts from the retry", async () => {
  const rig = new EngineRig();
  await rig.add("job", { after: 0, retry: false }, async () => {
    await rig.sleep(50_000);
    throw new Error("No courier");
  });
  await rig.clock.advance("1m");
  await rig.settle(rig.commands.changeJob("job", { action: "retry" }));
  await rig.clock.advance("1m");
  assert.equal(waitsOf(rig, "job"), ["0 s for nothing"]);
});

test.run();
