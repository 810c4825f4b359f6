/** Tests `kron runtime start` as a real process: startup, signals, and shutdown. */

import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { NotifyReceiver, receiverSkipReason } from "../../supervisor/notify-receiver.ts";
import { libraryPath } from "../../support/library-path.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "../command-line.ts";
import { KronProcess, kronAsync } from "../kron-process.ts";

const test = suite("kron runtime start");

interface Fixture {
  readonly directory: string;
  readonly dataDir: string;
  readonly file: string;
}

function createFixture(config: object): Fixture {
  const directory = scratchDirectory();
  const file = join(directory, "kron.config.json");
  writeFileSync(file, JSON.stringify(config));
  return { directory, file, dataDir: join(directory, ".kron") };
}

/** Starts Kron in the directory that holds the config file. */
function start(
  { directory }: Fixture,
  env: Readonly<Record<string, string>> = {},
  ...extraArgs: string[]
): KronProcess {
  return new KronProcess(["runtime", "start", ...extraArgs], { cwd: directory, env });
}

const often = { every: "50ms", overlap: "skip" };
const ready = /Kron is ready/;

test("runs a new @reboot timer from its config, but not one that's synced later", async () => {
  const timer = { cron: "@reboot", command: ["true"] };
  const fixture = createFixture({ timers: { first: timer } });
  const run = start(fixture, { KRON_LOG_LEVEL: "debug" });
  await run.waitForStderr(/"timerId":"first".*"RUN_SUCCEEDED"/);

  const marker = { after: "1s", command: ["true"] };
  writeFileSync(fixture.file, JSON.stringify({ timers: { first: timer, later: timer, marker } }));
  assert.is((await kronAsync(["sync", "--config", fixture.file, "--data-dir", fixture.dataDir])).exitCode, 0);
  await run.waitForStderr(/"jobId":"marker".*"RUN_SUCCEEDED"/);
  run.child.kill("SIGTERM");
  await run.exited();
  assert.not.match(run.stderr, /"timerId":"later".*"RUN_/);
});

test("runs the config's timers, reloads on SIGHUP, and shuts down gracefully", async () => {
  const fixture = createFixture({ timers: { say: { ...often, command: ["sh", "-c", "echo $NOTIFY_SOCKET > out"] } } });
  const run = start(fixture, { KRON_LOG_LEVEL: "debug", NOTIFY_SOCKET: "" });
  await run.waitForStderr(/"timerId":"say".*"RUN_SUCCEEDED"/);
  assert.is(readFileSync(join(fixture.directory, "out"), "utf8"), "\n", "commands run in the config file's directory");
  assert.match(run.stderr, ready);

  const other = { timers: { other: { ...often, command: ["true"] } }, concurrency: 3 };
  writeFileSync(fixture.file, JSON.stringify(other));
  run.child.kill("SIGHUP");
  await run.waitForStderr(/"timerId":"other".*"RUN_SUCCEEDED"/);
  assert.match(run.stderr, /"options":\["concurrency"\].*won't take effect until Kron restarts/);
  assert.match(run.stderr, /"timerId":"say".*Cancelled a timer/);

  writeFileSync(fixture.file, '{"timers":{"bad":{"cron":"nonsense","command":["true"]}}}');
  run.child.kill("SIGHUP");
  await run.waitForStderr(/"path":"timers\.bad\.cron".*\n.*keeping the previous configuration/);
  const from = run.stderr.length;
  await run.waitForStderr(/"timerId":"other".*"RUN_SUCCEEDED"/, from);

  run.child.kill("SIGTERM");
  assert.equal(await run.exited(), { exitCode: 0, signal: null });
  assert.match(run.stderr, /"by":"SIGTERM".*\n(.*\n)*.*Kron stopped/);
  assert.is(run.stdout, "");
  const doctor = kronJson(["doctor", "--data-dir", fixture.dataDir]);
  assert.is((doctor.runtime as { state: string }).state, "stopped");
});

test("doesn't cancel every timer for a config that has come up empty", async () => {
  const fixture = createFixture({ timers: { launch: { after: "1d", command: ["true"] } } });
  const run = start(fixture);
  await run.waitForStderr(ready);

  writeFileSync(fixture.file, JSON.stringify({ timers: {} }));
  run.child.kill("SIGHUP");
  await run.waitForStderr(/Configuration reloaded/);
  run.child.kill("SIGTERM");
  await run.exited();
  assert.match(run.stderr, /"timerId":"launch".*--allow-empty/);
  assert.not.match(run.stderr, /Cancelled a timer/);
});

test("keeps the previous drain timeout if a reload can't sync the timers", async () => {
  const fixture = createFixture({ drain: "20s", timers: { busy: { every: "1h", task: "mail" } } });
  // Simulates a disk that fills up after startup.
  const preload = join(fixture.directory, "preload.mjs");
  writeFileSync(
    preload,
    `import { Kron, KronError } from ${JSON.stringify(libraryPath)};
    const { schedule } = Kron.prototype;
    Kron.prototype.schedule = async function (id, options) {
      if (id === "added") throw new KronError("KRON_DISK_FULL", "The disk is full");
      return schedule.call(this, id, options);
    };`,
  );
  const run = start(fixture, { NODE_OPTIONS: `--import ${JSON.stringify(preload)}` });
  await run.waitForStderr(ready);
  writeFileSync(fixture.file, JSON.stringify({ drain: "40s", timers: { added: { every: "1h", command: ["true"] } } }));
  run.child.kill("SIGHUP");
  await run.waitForStderr(/KRON_DISK_FULL/);
  run.child.kill("SIGTERM");
  await run.exited();
  assert.match(run.stderr, /"by":"SIGTERM".*"drainMs":20000/);
});

test("keeps running if it can't fetch the stats for its status line", async () => {
  const fixture = createFixture({ timers: {} });
  // Simulates a store that loses its leader after startup. A real outage takes a minute to produce this error.
  const preload = join(fixture.directory, "preload.mjs");
  writeFileSync(
    preload,
    `import { Kron, KronError } from ${JSON.stringify(libraryPath)};
    const { runtime } = Kron.prototype;
    let callCount = 0;
    Kron.prototype.runtime = async function () {
      if (++callCount === 1) return runtime.call(this);
      console.error("rejected call " + callCount);
      throw new KronError("KRON_UNREACHABLE", "This store has no leader right now");
    };`,
  );
  const run = start(fixture, { NODE_OPTIONS: `--import ${JSON.stringify(preload)}` });
  await run.waitForStderr(/rejected call 2/);
  run.child.kill("SIGHUP");
  await run.waitForStderr(/rejected call 3/);
  run.child.kill("SIGTERM");
  assert.equal(await run.exited(), { exitCode: 0, signal: null });
});

test("a SIGHUP during startup reloads the config once Kron is ready", async () => {
  const fixture = createFixture({ timers: {} });
  const edited = JSON.stringify({ timers: { added: { every: "1h", command: ["true"] } } });
  // Kron listens for SIGHUP after it has read the config, and before it opens the data directory.
  const preload = join(fixture.directory, "preload.cjs");
  writeFileSync(
    preload,
    `process.on("newListener", (name) => {
      if (name !== "SIGHUP" || !process.argv.includes("runtime")) return;
      require("node:fs").writeFileSync("kron.config.json", ${JSON.stringify(edited)});
      queueMicrotask(() => process.emit("SIGHUP", "SIGHUP"));
    });`,
  );
  const run = start(fixture, { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` });
  await run.waitForStderr(/reload/);
  run.child.kill("SIGTERM");
  assert.is((await run.exited()).exitCode, 0);
  assert.match(run.stderr, /"timers":0.*Kron is ready.*\n(.*\n)*.*"timers":1.*Configuration reloaded/);
});

test("overdue runs use the edited config after a restart", async () => {
  // More timers than fit in one batch of changes, with the overdue one last.
  const timersOf = (word: string) => ({
    ...Object.fromEntries(Array.from({ length: 5_000 }, (_, i) => [`t${i}`, { every: "1d", command: [word] }])),
    z: { ...often, command: ["sh", "-c", `echo ${word} >> out`] },
  });
  const fixture = createFixture({ timers: timersOf("old") });
  const outputPath = join(fixture.directory, "out");
  for (const word of ["old", "new"]) {
    rmSync(outputPath, { force: true });
    writeFileSync(fixture.file, JSON.stringify({ timers: timersOf(word) }));
    const run = start(fixture, { KRON_LOG_LEVEL: "debug" });
    await run.waitForStderr(/"timerId":"z".*"RUN_SUCCEEDED"/);
    run.child.kill("SIGTERM");
    assert.is((await run.exited()).exitCode, 0);
    assert.equal([...new Set(readFileSync(outputPath, "utf8").trim().split("\n"))], [word]);
  }
});

test("logs compact lines with priorities for journald", async () => {
  const run = start(createFixture({ timers: { bad: { after: "1ms", command: ["false"], retry: false } } }), {
    KRON_LOG_FORMAT: "journal",
  });
  await run.waitForStderr(/^<4>RUN_FAILED jobId=bad .*\n(.*\n)*<3>RUN_DEAD jobId=bad /m);
  run.child.kill("SIGTERM");
  assert.is((await run.exited()).exitCode, 0);
});

test("shutdown waits for active runs until the drain timeout", async () => {
  const fixture = createFixture({
    drain: "10s",
    timers: { slow: { after: "1ms", command: ["sh", "-c", "touch started; while [ ! -e go ]; do sleep 0.02; done"] } },
  });
  const run = start(fixture, { KRON_LOG_LEVEL: "debug" });
  await run.waitForStderr(/RUN_STARTED/);
  run.child.kill("SIGINT");
  await run.waitForStderr(/"running":1,"drainMs":10000/);
  writeFileSync(join(fixture.directory, "go"), "");
  assert.equal(await run.exited(), { exitCode: 0, signal: null });
  assert.match(run.stderr, /RUN_SUCCEEDED/);

  const stubborn = ["sh", "-c", "trap '' TERM; while :; do sleep 0.05; done"];
  const other = createFixture({
    drain: "10ms",
    timers: { stubborn: { after: "1ms", grace: "1m", command: stubborn } },
  });
  const second = start(other, { KRON_LOG_LEVEL: "debug" });
  await second.waitForStderr(/RUN_STARTED/);
  second.child.kill("SIGTERM");
  assert.equal(await second.exited(), { exitCode: 7, signal: null });
  assert.match(second.stderr, /interrupting runs that exceeded the drain timeout/);
});

test("kron runtime shutdown defaults to the drain timeout that Kron was started with", async () => {
  const fixture = createFixture({
    timers: { slow: { after: "1ms", command: ["sh", "-c", "until [ -e go ]; do sleep 0.02; done"] } },
  });
  const run = start(fixture, { KRON_LOG_LEVEL: "debug" }, "--drain", "40s");
  await run.waitForStderr(/RUN_STARTED/);
  const shutdown = new KronProcess(["runtime", "shutdown"], { cwd: fixture.directory });
  await run.waitForStderr(/"by":"a command","running":1,"drainMs":40000/);
  writeFileSync(join(fixture.directory, "go"), "");
  assert.equal([(await shutdown.exited()).exitCode, (await run.exited()).exitCode], [0, 0]);
});

test("a second SIGINT exits immediately, and the next start marks the run as lost", async () => {
  const fixture = createFixture({ timers: { long: { after: "1ms", command: ["sleep", "60"], retry: false } } });
  const run = start(fixture, { KRON_LOG_LEVEL: "debug" });
  await run.waitForStderr(/RUN_STARTED/);
  run.child.kill("SIGINT");
  await run.waitForStderr(/Shutting down/);
  run.child.kill("SIGINT");
  assert.equal(await run.exited(), { exitCode: 130, signal: null });
  const next = start(fixture, { KRON_LOG_LEVEL: "debug" });
  await next.waitForStderr(/"jobId":"long".*"RUN_LOST"/);
  next.child.kill("SIGTERM");
  assert.is((await next.exited()).exitCode, 0);
});

test("fails to start if the config is invalid or the directory is locked", async () => {
  const invalid = createFixture({ timers: { a: { cron: "x", command: ["true"] }, b: {} } });
  const rejected = start(invalid);
  assert.is((await rejected.exited()).exitCode, 2);
  assert.match(rejected.stderr, /timers\.a\.cron: .*\ntimers\.b: /);
  assert.not(existsSync(invalid.dataDir));

  const held = createFixture({});
  const holder = new Kron({ dataDir: held.dataDir, logger: quiet });
  await holder.start();
  const locked = start(held);
  assert.is((await locked.exited()).exitCode, 5, locked.stderr);
  await holder.shutdown();
});

test("without a config, keeps existing timers and accepts commands", async () => {
  const fixture = createFixture({ timers: { existing: { every: "1h", command: ["true"] } } });
  const initialSync = kron(["sync", "--config", fixture.file, "--data-dir", fixture.dataDir]);
  assert.is(initialSync.exitCode, 0, initialSync.stderr);
  const elsewhere = { ...fixture, directory: scratchDirectory() };
  const run = start(elsewhere, { KRON_HOME: fixture.dataDir });
  await run.waitForStderr(ready);
  assert.match(run.stderr, /"timers":1/);
  const synced = await kronAsync(["sync", "--config", fixture.file, "--data-dir", fixture.dataDir]);
  assert.match(synced.stdout, /done: 1 unchanged/, synced.stderr);
  run.child.kill("SIGTERM");
  assert.is((await run.exited()).exitCode, 0);
});

test("reports an ID conflict with an app's timer instead of replacing it", async () => {
  const fixture = createFixture({
    timers: { taken: { every: "1h", command: ["true"] }, mine: { every: "1h", command: ["true"] } },
  });
  const app = new Kron({ dataDir: fixture.dataDir, logger: quiet });
  await app.schedule("taken", { every: "1h" }, () => undefined);
  await app.start();
  await app.shutdown();
  const run = start(fixture);
  await run.waitForStderr(/"timerId":"taken","reason":"callback".*Cannot create a declared timer/);
  await run.waitForStderr(ready);
  run.child.kill("SIGTERM");
  assert.is((await run.exited()).exitCode, 0);
  const { timers } = kronJson(["timer", "list", "--data-dir", fixture.dataDir]) as {
    timers: { id: string; options: { command?: string[] } }[];
  };
  assert.equal(
    timers.map(({ id, options }) => [id, options.command]),
    [
      ["mine", ["true"]],
      ["taken", undefined],
    ],
  );
});

const skipReason = receiverSkipReason();
if (skipReason !== undefined) test.skip("notifies systemd of its state", skipReason);
else {
  test("notifies systemd of its state and hides the socket from jobs", async () => {
    const fixture = createFixture({ timers: { env: { ...often, command: ["sh", "-c", "env >> env.txt"] } } });
    const address = `@kron-start-${process.pid}`;
    const receiver = await NotifyReceiver.listen(address);
    const run = start(fixture, { NOTIFY_SOCKET: address, WATCHDOG_USEC: "200000", KRON_LOG_LEVEL: "debug" });
    await receiver.waitFor(/^READY=1\|STATUS=1 timer, \d attempts? running$/);
    await receiver.waitFor(/^WATCHDOG=1$/);
    await run.waitForStderr(/RUN_SUCCEEDED/);
    assert.not.match(readFileSync(join(fixture.directory, "env.txt"), "utf8"), /NOTIFY_SOCKET|WATCHDOG/);
    run.child.kill("SIGHUP");
    await receiver.waitFor(/^RELOADING=1\|MONOTONIC_USEC=\d+$/);
    await receiver.waitFor(/^READY=1\|STATUS=Reloaded\. /);
    writeFileSync(fixture.file, "{");
    run.child.kill("SIGHUP");
    await receiver.waitFor(/^READY=1\|STATUS=Reload failed/);
    run.child.kill("SIGTERM");
    await receiver.waitFor(/^STOPPING=1\|STATUS=Stopping: /);
    assert.is((await run.exited()).exitCode, 0);
    await receiver.close();
  });
}

test.run();
