/** Unintended ends of an app and its supervisor, and their exit codes. */

import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { kron, kronJson } from "../bin/command-line.ts";
import { isAlive } from "../support/processes.ts";
import { make } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { endSupervised, Supervised } from "./supervised.ts";

const test = suite("supervisor/ends");

test("an app that fails all the time is given up, with exit code 1", async () => {
  const supervised = Supervised.start("crash", ["--max-restarts", "3", "--restart-delay", "10ms"]);
  assert.equal(await supervised.exited, { code: 1, signal: null });
  assert.is(supervised.lines.filter((line) => line.includes("app-0 exited with code 3")).length, 4);
  assert.ok(supervised.lines.some((line) => line.includes("failed too many times")));
  supervised.assertSound();
});

test("an app that is never started again ends the supervisor with its exit code", async () => {
  const failed = Supervised.start("crash", ["--restart", "never"]);
  assert.is((await failed.exited).code, 1);
  const ended = Supervised.start("end");
  assert.is((await ended.exited).code, 0);
});

test("an app that has to say when it is ready, and does not, is ended and started again", async () => {
  const supervised = Supervised.start("never", ["--wait-ready", "--ready-timeout", "700ms", "--max-restarts", "1"]);
  assert.is((await supervised.exited).code, 1);
  const pids = supervised.lines.flatMap((line) => /pid (\d+)\) wasn't ready within 700ms/.exec(line)?.[1] ?? []);
  assert.is(new Set(pids).size, 2, supervised.lines.join("\n"));
  assert.equal(pids.map(Number).filter(isAlive), []);
});

test("an app that runs is up, whether it says so or not", async () => {
  const supervised = await Supervised.ready("never", ["--ready-timeout", "700ms"]);
  await supervised.line(/generation/);
  assert.not(supervised.lines.some((line) => /app-0 (exited|was killed|failed to start)/.test(line)));
  await supervised.stop();
});

test("process.send('ready') is as good as kron.start()", async () => {
  const supervised = Supervised.start("send");
  await supervised.line(/is ready/);
  await supervised.stop();
});

test("an app that does not end when asked is killed after its time", async () => {
  const supervised = await Supervised.ready("stubborn", ["--drain", "500ms"]);
  await supervised.stop();
  assert.ok(supervised.lines.some((line) => line.includes("killing it")));
  supervised.assertSound();
});

test("a job hands over its next step while the supervisor shuts down", async () => {
  const supervised = await Supervised.ready();
  await supervised.begin("hand over");
  supervised.signal("SIGTERM");
  await supervised.line(/for 1 running attempt to finish/);
  process.kill(supervised.appPid, "SIGUSR2");
  assert.equal(await supervised.exited, { code: 0, signal: null });
  assert.is((await make({ dataDir: supervised.dataDir }).status("next"))?.succeededCount, 0);
});

test("a second SIGINT ends all processes at once, with 130, and running attempts are lost", async () => {
  const supervised = await Supervised.ready();
  await supervised.begin("ignore");
  supervised.signal("SIGINT");
  await supervised.line(/for 1 running attempt to finish/);
  supervised.signal("SIGINT");
  assert.equal(await supervised.exited, { code: 130, signal: null });
  supervised.assertAllGone();
  supervised.assertSound();
  const { runs } = kronJson(["timer", "status", "job", "--data-dir", supervised.dataDir]) as {
    runs: { state: string }[];
  };
  assert.is(runs[0]?.state, "retrying");
});

test("a run that is cut short is named, and makes the exit code 7", async () => {
  const supervised = Supervised.start("plain", [], { environment: { KRON_DRAIN: "300ms" } });
  await supervised.line(/is ready/);
  const runId = await supervised.begin("ignore");
  await (await supervised.kron()).shutdown();
  const { exitCode, stdout, stderr } = kron(["runtime", "shutdown", "--progress", "--data-dir", supervised.dataDir]);
  assert.equal(
    [exitCode, stdout.split("\n")[1], stderr.trim()],
    [7, `  ${runId} of job`, "waiting up to 300ms for 1 running attempt"],
  );
  assert.equal(await supervised.exited, { code: 7, signal: null });
  await supervised.line(new RegExp(`${runId} of job was interrupted`));
  assert.ok(
    supervised.lines.some((line) => line.includes("stopping 1 run")),
    supervised.lines.join("\n"),
  );
  supervised.assertSound();
});

test("a deployment that deletes the data directory ends neither the app nor its timers", async () => {
  const supervised = await Supervised.ready();
  const at = ["--data-dir", supervised.dataDir];
  rmSync(supervised.dataDir, { recursive: true });
  assert.is(kron(["reload", ...at]).exitCode, 0);
  assert.is(kron(["timer", "trigger", "job", "--wait", ...at]).exitCode, 0);
  await supervised.line(/recreated/);
  await supervised.stop();
  supervised.assertSound();
  assert.match(kron(["logs", ...at]).stdout, "attempt 1");
});

test("the app goes on when the runtime has failed, and ends by SIGTERM with its supervisor", async () => {
  const supervised = await Supervised.ready("drain");
  const attached = await supervised.kron();
  // Another directory takes the place, before the runtime can notice.
  supervised.signal("SIGSTOP");
  rmSync(supervised.dataDir, { recursive: true });
  mkdirSync(supervised.dataDir, { mode: 0o700 });
  writeFileSync(join(supervised.dataDir, "kron.lock"), "");
  supervised.signal("SIGCONT");
  assert.is(await attached.pause("job").catch(({ code }) => code), "KRON_DIR_LOST");
  await supervised.line(/the app keeps running/);
  await supervised.stop(1);
  await supervised.line(/drained/);
});

test.after(endSupervised);
test.run();
