import * as assert from "uvu/assert";
import { EngineRig } from "../../support/engine-rig.ts";
import { RigApp } from "../../support/rig-app.ts";
import { suite } from "../../support/suite.ts";

const test = suite("stall warnings");

test("warns about timers without a handler soon after startup", async () => {
  const rig = new EngineRig();
  await rig.add("hourly", { every: "1h" });
  for (let user = 1; user <= 6; user++) await rig.add(`remind:${user}`, { after: "3s" });
  rig.restart();
  await rig.add("hourly", { every: "1h" });
  await rig.clock.advance("1m");
  const [warning, ...others] = rig.eventsOf("warning");
  assert.is(warning?.code, "KRON_CALLBACK_MISSING");
  assert.match(warning?.message ?? "", /^6 timers have no callback, so they cannot run: remind:1, .*, remind:5, …$/);
  assert.match(warning?.hint ?? "", "kron.task(name, handler)");
  assert.is(rig.warnings.length, 1);
  assert.equal(others, []);
  assert.is(rig.view("remind:1").state, "orphaned");
});

test("checks many timers across several ticks, and reports them in one warning", async () => {
  const rig = new EngineRig();
  await Promise.all(Array.from({ length: 25_000 }, (_, n) => rig.add(`t${n}`, { every: "1d" })));
  rig.restart();
  await rig.clock.advance("1m");
  assert.match(rig.eventsOf("warning")[0]?.message ?? "", /^25000 timers have no callback/);
  assert.is(rig.warnings.length, 1);
});

test("warns about a task with no process at startup, once a job has waited, or immediately for a likely typo", async () => {
  const rig = new EngineRig();
  await rig.add("digest", { task: "digest", cron: "0 8 * * *" });
  await rig.add("tick", { every: "10s" });
  rig.restart();
  await rig.add("tick", { every: "10s" });
  await rig.clock.advance("6s");
  rig.task("remind", () => undefined);
  for (const id of ["a", "b"]) await rig.add(id, { task: "print", after: 0 });
  await rig.clock.advance("1m");
  await rig.add("c", { task: "remnid", after: "1d" });
  await rig.add("d", { task: "remnid", after: "1d" });
  rig.task("print", () => undefined);
  await rig.clock.advance("1m");
  const warnings = rig.eventsOf("warning").map(({ code, message, hint }) => [code, message, hint]);
  assert.equal(warnings, [
    [
      "KRON_TASK_MISSING",
      'No process has a handler for task "digest", so 1 timer cannot run',
      'Call kron.task("digest", …) on every start, or start a process that defines the task',
    ],
    [
      "KRON_TASK_MISSING",
      'No process has a handler for task "print", so 2 timers cannot run',
      'Call kron.task("print", …) on every start, or start a process that defines the task',
    ],
    [
      "KRON_TASK_MISSING",
      'No process has a handler for task "remnid", so 1 timer cannot run',
      'Did you mean "remind"?',
    ],
  ]);
  assert.equal(
    ["digest", "a", "c"].map((id) => rig.view(id).state),
    ["orphaned", "completed", "scheduled"],
  );
});

test("a restarting app gets time to register a task, even if the task has an old backlog", async () => {
  const rig = new EngineRig();
  const codes = () => rig.eventsOf("warning").map(({ code }) => code);
  const startApp = async (): Promise<RigApp> => {
    const app = await RigApp.start(rig, { concurrency: 1 });
    app.task("mail", () => rig.sleep(5_000));
    return app;
  };
  let app = await startApp();
  for (let n = 0; n < 100; n++) await rig.add(`mail-${n}`, { task: "mail", after: 0 });
  for (let restarts = 0; restarts < 2; restarts++) {
    await rig.clock.advance("15s");
    app.kill();
    await rig.clock.advance("3s");
    app = await startApp();
  }
  assert.equal(codes(), []);
  app.kill();
  await rig.clock.advance("1m");
  assert.equal(codes(), ["KRON_TASK_MISSING"]);
});

test("doesn't report a task as missing while a supervised app is starting", async () => {
  const rig = new EngineRig();
  const codes = () => rig.eventsOf("warning").map(({ code }) => code);
  await rig.clock.advance("1m");
  rig.engine.suspendOrphaning(true);
  await rig.add("mail", { task: "mail", after: 0 });
  await rig.clock.advance("2m");
  assert.equal(codes(), []);
  rig.engine.suspendOrphaning(false);
  await rig.clock.advance("1m");
  assert.equal(codes(), ["KRON_TASK_MISSING"]);
});

test("warns each time a run waits a minute because all slots are taken", async () => {
  const rig = new EngineRig({ concurrency: 2 });
  const release: (() => void)[] = [];
  const hang = () => new Promise<void>((resolve) => void release.push(resolve));
  await rig.add("backup", { cron: "0 * * * *" });
  for (let round = 1; round <= 2; round++) {
    for (const id of ["hook:1", "hook:2"]) await rig.add(id, { after: 0 }, hang);
    await rig.clock.advance("1h2m");
    const slotWarnings = rig.eventsOf("warning");
    assert.is(slotWarnings.length, round);
    assert.is(slotWarnings.at(-1)?.code, "KRON_SLOTS_EXHAUSTED");
    assert.match(
      slotWarnings.at(-1)?.message ?? "",
      /^2 runs are holding all slots, and 1 timer is waiting: hook:1\/run_\w+, hook:2/,
    );
    assert.is(rig.view("backup").state, "waiting");
    for (const finish of release.splice(0)) finish();
    await rig.clock.advance("1m");
    assert.is(rig.view("backup").state, "scheduled");
  }
});

test("work that's overdue because of a restart or clock step is reported only after it has actually waited", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const codes = () => rig.eventsOf("warning").map(({ code }) => code);
  rig.task("mail", () => undefined);
  await rig.add("mail", { task: "mail", after: "30s" });
  for (const id of ["a", "b"]) await rig.add(id, { every: "1h", module: "./job.js" });
  rig.crash();
  await rig.clock.advance("2h");
  rig.start();
  await rig.clock.advance("4s");
  assert.equal(codes(), []);
  await rig.clock.advance("46s");
  assert.equal(codes(), ["KRON_TASK_MISSING"]);
  rig.clock.stepWallClock("3h");
  await rig.clock.advance("50s");
  assert.equal(codes(), ["KRON_TASK_MISSING"]);
  await rig.clock.advance("1m");
  assert.equal(codes(), ["KRON_TASK_MISSING", "KRON_SLOTS_EXHAUSTED"]);
});

test("warns that all slots are taken even after a backward clock step", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  rig.clock.stepWallClock("-1h");
  for (const id of ["a", "b"]) await rig.add(id, { after: 0, module: "./job.js" });
  await rig.clock.advance("2m");
  assert.is(rig.eventsOf("warning")[0]?.code, "KRON_SLOTS_EXHAUSTED");
});

test("blames a stalled write rather than the runs that hold the slots", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  for (const id of ["a", "b"]) await rig.add(id, { after: "1s" });
  rig.log.isHeld = true;
  await rig.clock.advance("2m");
  const [warning] = rig.eventsOf("warning");
  assert.is(
    warning?.message,
    "No runs can start until earlier starts have been written to the log; 1 timer is waiting",
  );
});

test("doesn't list a run that outlived its timeout, since it holds no slot", async () => {
  const rig = new EngineRig({ concurrency: 1 });
  const hang = () => new Promise<void>(() => undefined);
  await rig.add("overdue", { cron: "* * * * *", overlap: "skip", timeout: "1s" }, hang);
  await rig.clock.advance("2m");
  for (const id of ["hook", "backup"]) await rig.add(id, { after: 0 }, hang);
  await rig.clock.advance("2m");
  const [warning] = rig.eventsOf("warning");
  assert.match(warning?.message ?? "", /^1 run is holding all slots, and 1 timer is waiting: hook\/run_\w+$/);
});

test("warns when the only process with a timer's handler is full", async () => {
  const rig = new EngineRig();
  const hang = () => new Promise(() => undefined);
  await rig.add("elsewhere", { after: 0 }, hang);
  const app = await RigApp.start(rig, { concurrency: 1 });
  for (const id of ["hook", "backup"]) await app.add(id, { after: "1s" }, hang);
  await app.add("manual", { every: "1d" }, hang);
  await rig.clock.advance("2s");
  await rig.settle(rig.commands.trigger("manual", undefined));
  const { scheduler } = rig.engine;
  assert.equal([scheduler.waitingCount, scheduler.dueCount(rig.clock.nowMs())], [1, 1], "each is counted once");
  await rig.clock.advance("2m");
  const [warning, ...others] = rig.eventsOf("warning");
  assert.is(warning?.code, "KRON_SLOTS_EXHAUSTED");
  assert.match(
    warning?.message ?? "",
    /^1 run is holding all slots in process 7, and 2 timers are waiting: hook\/run_\w+$/,
  );
  assert.equal(others, []);
});

test("logs why a due timer is waiting, but only at debug level", async () => {
  for (const isDebugEnabled of [true, false]) {
    const lines = new Set<string>();
    const debug = (fields: object): void => void lines.add(Object.values(fields).join(": "));
    const rig = new EngineRig({ concurrency: 1, logger: { debug, isLevelEnabled: () => isDebugEnabled } });
    await rig.add("busy", { every: "1h", overlap: "queue" }, () => rig.sleep(60_000));
    await rig.settle(rig.commands.trigger("busy", undefined));
    await rig.add("second", { after: "2s" });
    await rig.add("idle", { after: "1h" });
    await rig.add("alone", { after: "3s" });
    rig.leave("alone");
    await rig.clock.advance("4s");
    await rig.settle(rig.commands.trigger("busy", undefined));
    await rig.clock.advance("5s");
    const expected = [
      "second: all slots are busy",
      "busy: waiting for its other runs",
      "alone: no process has registered its callback",
    ];
    assert.equal([...lines], isDebugEnabled ? expected : []);
  }
});

test.run();
