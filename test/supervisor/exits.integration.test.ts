/** Crashes, timeouts and forced shutdowns of an app and its supervisor, and the resulting exit codes. */

import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { isAlive } from "../../scripts/harness/processes.ts";
import { markAsCopy } from "../../src/host/storage/origin-file.ts";
import { kron, kronJson, scratchDirectory } from "../bin/command-line.ts";
import { DiskSwitch } from "../support/disk-switch.ts";
import { createKron, readStored } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, Supervised } from "./supervised.ts";

const test = suite("supervisor exits");

test("gives up on an app that keeps crashing, and exits with code 1", async () => {
  const supervised = Supervised.start("crash", ["--max-restarts", "3", "--restart-delay", "10ms"]);
  assert.equal(await supervised.exited, { code: 1, signal: null });
  assert.is(supervised.lines.filter((line) => line.includes("app-0 exited with code 3")).length, 4);
  assert.ok(supervised.lines.some((line) => line.includes("failed too many times")));
  supervised.assertHealthy();
});

test("when the app won't be restarted, the supervisor exits with 1 for a failure and 0 for a clean exit", async () => {
  // The app's own code (3) isn't passed through, because it could be mistaken for one of Kron's.
  const failed = Supervised.start("crash", ["--restart", "never"]);
  assert.is((await failed.exited).code, 1);
  const exitedCleanly = Supervised.start("end");
  assert.is((await exitedCleanly.exited).code, 0);
});

test("with --wait-ready, restarts an app that doesn't report ready in time", async () => {
  const supervised = Supervised.start("never", ["--wait-ready", "--ready-timeout", "700ms", "--max-restarts", "1"]);
  assert.is((await supervised.exited).code, 1);
  const pids = supervised.lines.flatMap((line) => /pid (\d+)\) wasn't ready within 700ms/.exec(line)?.[1] ?? []);
  assert.is(new Set(pids).size, 2, supervised.lines.join("\n"));
  assert.equal(pids.map(Number).filter(isAlive), []);
});

test("without --wait-ready, a running app counts as ready", async () => {
  const supervised = await Supervised.ready("never", ["--ready-timeout", "700ms"]);
  await supervised.line(/generation/);
  assert.not(supervised.lines.some((line) => /app-0 (exited|was killed|failed to start)/.test(line)));
  await supervised.stop();
});

test("process.send('ready') marks the app as ready, like kron.start()", async () => {
  const supervised = Supervised.start("send", ["--wait-ready"]);
  await supervised.line(/is ready/);
  await supervised.stop();
});

test("kills an app that hasn't exited by the drain timeout", async () => {
  const supervised = await Supervised.ready("stubborn", ["--drain", "500ms"]);
  await supervised.stop();
  assert.ok(supervised.lines.some((line) => line.includes("killing it")));
  supervised.assertHealthy();
});

test("a job can enqueue follow-up work while the supervisor is draining", async () => {
  const supervised = await Supervised.ready();
  await supervised.startRun("follow up");
  supervised.signal("SIGTERM");
  await supervised.line(/for 1 running attempt to finish/);
  process.kill(supervised.appPid, "SIGUSR2");
  assert.equal(await supervised.exited, { code: 0, signal: null });
  assert.is((await readStored(supervised.dataDir, (kron) => kron.jobs.get("next")))?.attempts, 0);
});

test("a second SIGINT kills everything, interrupts running attempts, and exits with code 130", async () => {
  const supervised = await Supervised.ready();
  await supervised.startRun("ignore");
  supervised.signal("SIGINT");
  await supervised.line(/for 1 running attempt to finish/);
  supervised.signal("SIGINT");
  assert.equal(await supervised.exited, { code: 130, signal: null });
  supervised.assertAllGone();
  supervised.assertHealthy();
  const { runs } = kronJson(["timer", "status", "job", "--data-dir", supervised.dataDir]) as {
    runs: { state: string }[];
  };
  assert.is(runs[0]?.state, "waiting");
});

test("a shutdown that interrupts a run names it and exits with code 7", async () => {
  const supervised = Supervised.start("plain", [], { environment: { KRON_DRAIN: "300ms" } });
  await supervised.line(/is ready/);
  const runId = await supervised.startRun("ignore");
  await (await supervised.kron()).shutdown();
  const { exitCode, stdout, stderr } = kron(["runtime", "shutdown", "--progress", "--data-dir", supervised.dataDir]);
  assert.equal(
    [exitCode, stdout.split("\n")[1], stderr.trim()],
    [7, `  ${runId} (job)`, "waiting up to 300ms for 1 running attempt"],
  );
  assert.equal(await supervised.exited, { code: 7, signal: null });
  await supervised.line(new RegExp(`${runId} of job was interrupted`));
  assert.ok(
    supervised.lines.some((line) => line.includes("stopping 1 run")),
    supervised.lines.join("\n"),
  );
  supervised.assertHealthy();
});

test("the app keeps running after the scheduler fails, and gets SIGTERM when the supervisor stops", async () => {
  const supervised = await Supervised.ready("drain");
  const attached = await supervised.kron();
  rmSync(supervised.dataDir, { recursive: true });
  assert.is(await attached.timers.pause("job").catch(({ code }) => code), "KRON_DIR_LOST");
  await supervised.line(/the app keeps running/);
  await supervised.stop(1);
  await supervised.line(/drained/);
  assert.not.match(supervised.lines.join("\n"), "kron: the disk");
});

test("reports a full disk and its recovery, but not as a scheduler failure", async () => {
  const directory = scratchDirectory();
  const disk = new DiskSwitch(join(directory, "data"));
  const supervised = Supervised.start("send", [], { directory, environment: disk.env as Record<string, string> });
  await supervised.line(/is ready/);
  const attached = await supervised.kron();

  disk.inject("full");
  const enqueued = attached.enqueue("job").catch(() => undefined);
  assert.is((await supervised.line(/kron: the disk (is|isn't) accepting/))[1], "isn't");
  disk.heal("full");
  await supervised.line(/kron: the disk is accepting/);
  await enqueued;
  await supervised.stop();
  assert.not.match(supervised.lines.join("\n"), "the scheduler has failed");
});

test("reports a scheduler failure during startup, and still runs the app", async () => {
  const directory = scratchDirectory();
  const dataDir = join(directory, "data");
  const creator = createKron({ dataDir });
  await creator.start();
  await creator.schedule("t", { every: "1h", heartbeat: "http://127.0.0.1:1/" }, () => undefined);
  await creator.shutdown();
  // Opening a copy waits until the removal of its heartbeats is synced.
  markAsCopy(dataDir);
  const preload = join(directory, "fail-sync.cjs");
  writeFileSync(preload, `require("node:fs").fdatasync = (_file, done) => setImmediate(done, new Error("EIO"));`);
  const supervised = Supervised.start("end", [], {
    directory,
    environment: { NODE_OPTIONS: `--require "${preload}"` },
  });
  await supervised.line(/the scheduler has failed/);
  await supervised.line(/app-0 .*generation/);
  assert.is((await supervised.exited).code, 1);
});

test.after(killAllSupervisors);
test.run();
