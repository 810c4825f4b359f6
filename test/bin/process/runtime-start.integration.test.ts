/** Tests `kron runtime start` as a real process: startup, signals, and shutdown. */

import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { NotifyReceiver, whyNoReceiver } from "../../supervisor/notify-receiver.ts";
import { quiet } from "../../support/quiet.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "../command-line.ts";
import { KronProcess, kronBeside } from "../kron-process.ts";

const test = suite("kron runtime start");

interface Place {
  readonly directory: string;
  readonly dataDir: string;
  readonly file: string;
}

function place(config: object): Place {
  const directory = scratchDirectory();
  const file = join(directory, "kron.config.json");
  writeFileSync(file, JSON.stringify(config));
  return { directory, file, dataDir: join(directory, ".kron") };
}

/** Starts Kron in the directory that holds the config file. */
function start({ directory }: Place, env: Readonly<Record<string, string>> = {}, ...more: string[]): KronProcess {
  return new KronProcess(["runtime", "start", ...more], { cwd: directory, env });
}

const often = { every: "50ms", overlap: "skip" };
const ready = /Kron is ready/;

test("runs the config's timers, reloads on SIGHUP, and shuts down gracefully", async () => {
  const at = place({ timers: { say: { ...often, command: ["sh", "-c", "echo $NOTIFY_SOCKET > said"] } } });
  const run = start(at, { KRON_LOG_LEVEL: "debug", NOTIFY_SOCKET: "" });
  await run.said(/"timerId":"say".*"RUN_SUCCEEDED"/);
  assert.is(readFileSync(join(at.directory, "said"), "utf8"), "\n", "commands run in the config file's directory");
  assert.match(run.stderr, ready);

  const other = { timers: { other: { ...often, command: ["true"] } }, concurrency: 3 };
  writeFileSync(at.file, JSON.stringify(other));
  run.child.kill("SIGHUP");
  await run.said(/"timerId":"other".*"RUN_SUCCEEDED"/);
  assert.match(run.stderr, /"options":\["concurrency"\].*won't take effect until Kron restarts/);
  assert.match(run.stderr, /"timerId":"say".*no longer declared/);

  writeFileSync(at.file, '{"timers":{"bad":{"cron":"nonsense","command":["true"]}}}');
  run.child.kill("SIGHUP");
  await run.said(/"path":"timers\.bad\.cron".*\n.*keeping the previous configuration/);
  const from = run.stderr.length;
  await run.said(/"timerId":"other".*"RUN_SUCCEEDED"/, from);

  run.child.kill("SIGTERM");
  assert.equal(await run.ended(), { exitCode: 0, signal: null });
  assert.match(run.stderr, /"by":"SIGTERM".*\n(.*\n)*.*Kron stopped/);
  assert.is(run.stdout, "");
  const doctor = kronJson(["doctor", "--data-dir", at.dataDir]);
  assert.is((doctor.runtime as { state: string }).state, "stopped");
});

test("overdue runs use the edited config after a restart", async () => {
  // More timers than fit in one batch of changes, with the overdue one last.
  const timersOf = (word: string) => ({
    ...Object.fromEntries(Array.from({ length: 5_000 }, (_, i) => [`t${i}`, { every: "1d", command: [word] }])),
    z: { ...often, command: ["sh", "-c", `echo ${word} >> said`] },
  });
  const at = place({ timers: timersOf("old") });
  const said = join(at.directory, "said");
  for (const word of ["old", "new"]) {
    rmSync(said, { force: true });
    writeFileSync(at.file, JSON.stringify({ timers: timersOf(word) }));
    const run = start(at, { KRON_LOG_LEVEL: "debug" });
    await run.said(/"timerId":"z".*"RUN_SUCCEEDED"/);
    run.child.kill("SIGTERM");
    assert.is((await run.ended()).exitCode, 0);
    assert.equal([...new Set(readFileSync(said, "utf8").trim().split("\n"))], [word]);
  }
});

test("logs each warning once", async () => {
  const run = start(place({ timers: { print: { every: "1h", task: "print" } } }));
  await run.said(/No process has a handler for task/);
  run.child.kill("SIGTERM");
  await run.ended();
  assert.is(run.stderr.match(/No process has a handler for task/g)?.length, 1);
});

test("logs compact lines with priorities for journald", async () => {
  const run = start(place({ timers: { bad: { after: "1ms", command: ["false"], retry: false } } }), {
    KRON_LOG_FORMAT: "journal",
  });
  await run.said(/^<4>RUN_FAILED timerId=bad .*\n(.*\n)*<3>RUN_DEAD timerId=bad /m);
  run.child.kill("SIGTERM");
  assert.is((await run.ended()).exitCode, 0);
});

test("shutdown waits for active runs until the drain timeout", async () => {
  const at = place({
    drain: "10s",
    timers: { slow: { after: "1ms", command: ["sh", "-c", "touch begun; while [ ! -e go ]; do sleep 0.02; done"] } },
  });
  const run = start(at, { KRON_LOG_LEVEL: "debug" });
  await run.said(/RUN_STARTED/);
  run.child.kill("SIGINT");
  await run.said(/"running":1,"drainMs":10000/);
  writeFileSync(join(at.directory, "go"), "");
  assert.equal(await run.ended(), { exitCode: 0, signal: null });
  assert.match(run.stderr, /RUN_SUCCEEDED/);

  const stubborn = ["sh", "-c", "trap '' TERM; while :; do sleep 0.05; done"];
  const other = place({ drain: "10ms", timers: { stubborn: { after: "1ms", grace: "1m", command: stubborn } } });
  const second = start(other, { KRON_LOG_LEVEL: "debug" });
  await second.said(/RUN_STARTED/);
  second.child.kill("SIGTERM");
  assert.equal(await second.ended(), { exitCode: 7, signal: null });
  assert.match(second.stderr, /interrupting runs that exceeded the drain timeout/);
});

test("kron runtime shutdown defaults to the drain timeout that Kron was started with", async () => {
  const at = place({
    timers: { slow: { after: "1ms", command: ["sh", "-c", "until [ -e go ]; do sleep 0.02; done"] } },
  });
  const run = start(at, { KRON_LOG_LEVEL: "debug" }, "--drain", "40s");
  await run.said(/RUN_STARTED/);
  const shutdown = new KronProcess(["runtime", "shutdown"], { cwd: at.directory });
  await run.said(/"by":"a command","running":1,"drainMs":40000/);
  writeFileSync(join(at.directory, "go"), "");
  assert.equal([(await shutdown.ended()).exitCode, (await run.ended()).exitCode], [0, 0]);
});

test("a second SIGINT exits immediately, and the next start marks the run as lost", async () => {
  const at = place({ timers: { long: { after: "1ms", command: ["sleep", "60"], retry: false } } });
  const run = start(at, { KRON_LOG_LEVEL: "debug" });
  await run.said(/RUN_STARTED/);
  run.child.kill("SIGINT");
  await run.said(/Shutting down/);
  run.child.kill("SIGINT");
  assert.equal(await run.ended(), { exitCode: 130, signal: null });
  const next = start(at, { KRON_LOG_LEVEL: "debug" });
  await next.said(/"timerId":"long".*"RUN_LOST"/);
  next.child.kill("SIGTERM");
  assert.is((await next.ended()).exitCode, 0);
});

test("fails to start if the config is invalid or the directory is locked", async () => {
  const wrong = place({ timers: { a: { cron: "x", command: ["true"] }, b: {} } });
  const refused = start(wrong);
  assert.is((await refused.ended()).exitCode, 2);
  assert.match(refused.stderr, /timers\.a\.cron: .*\ntimers\.b: /);
  assert.not(existsSync(wrong.dataDir));

  const held = place({});
  const holder = new Kron({ dataDir: held.dataDir, logger: quiet });
  await holder.start();
  const locked = start(held);
  assert.is((await locked.ended()).exitCode, 5, locked.stderr);
  await holder.shutdown();
});

test("without a config, runs existing timers and accepts commands", async () => {
  const at = place({ timers: { made: { every: "1h", command: ["true"] } } });
  const made = kron(["sync", "--config", at.file, "--data-dir", at.dataDir]);
  assert.is(made.exitCode, 0, made.stderr);
  const elsewhere = { ...at, directory: scratchDirectory() };
  const run = start(elsewhere, { KRON_HOME: at.dataDir });
  await run.said(ready);
  assert.match(run.stderr, /"timers":1/);
  const synced = await kronBeside(["sync", "--config", at.file, "--data-dir", at.dataDir]);
  assert.match(synced.stdout, /done: 1 unchanged/, synced.stderr);
  run.child.kill("SIGTERM");
  assert.is((await run.ended()).exitCode, 0);
});

test("reports an ID conflict with an app's timer instead of replacing it", async () => {
  const at = place({ timers: { taken: { every: "1h", command: ["true"] }, mine: { every: "1h", command: ["true"] } } });
  const app = new Kron({ dataDir: at.dataDir, logger: quiet });
  await app.schedule("taken", { every: "1h" }, () => undefined);
  await app.start();
  await app.shutdown();
  const run = start(at);
  await run.said(/"timerId":"taken","why":"callback".*Cannot create a declared timer/);
  await run.said(ready);
  run.child.kill("SIGTERM");
  assert.is((await run.ended()).exitCode, 0);
  const { timers } = kronJson(["timer", "list", "--data-dir", at.dataDir]) as { timers: { id: string }[] };
  assert.equal(
    timers.map(({ id }) => id),
    ["mine", "taken"],
  );
});

const obstacle = whyNoReceiver();
if (obstacle !== undefined) test.skip("notifies systemd of its state", obstacle);
else {
  test("notifies systemd of its state and hides the socket from jobs", async () => {
    const at = place({ timers: { env: { ...often, command: ["sh", "-c", "env > env.txt"] } } });
    const address = `@kron-start-${process.pid}`;
    const receiver = await NotifyReceiver.listen(address);
    const run = start(at, { NOTIFY_SOCKET: address, WATCHDOG_USEC: "200000", KRON_LOG_LEVEL: "debug" });
    await receiver.got(/^READY=1\|STATUS=1 timer, \d attempts? running$/);
    await receiver.got(/^WATCHDOG=1$/);
    await run.said(/RUN_SUCCEEDED/);
    assert.not.match(readFileSync(join(at.directory, "env.txt"), "utf8"), /NOTIFY_SOCKET|WATCHDOG/);
    run.child.kill("SIGHUP");
    await receiver.got(/^RELOADING=1\|MONOTONIC_USEC=\d+$/);
    await receiver.got(/^READY=1\|STATUS=Reloaded\. /);
    writeFileSync(at.file, "{");
    run.child.kill("SIGHUP");
    await receiver.got(/^READY=1\|STATUS=Reload failed/);
    run.child.kill("SIGTERM");
    await receiver.got(/^STOPPING=1\|STATUS=Stopping: /);
    assert.is((await run.ended()).exitCode, 0);
    await receiver.close();
  });
}

test.run();
