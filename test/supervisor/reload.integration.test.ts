/**
 * Reloads of a busy app, triggered by a command, a signal, a file change or a memory limit. No occurrence is lost or
 * duplicated.
 */

import { appendFileSync, copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { kron, kronJson, scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, nextEvent, Supervised } from "./supervised.ts";

const test = suite("app reloads", 90_000);

test("a reload under load neither loses nor duplicates runs", async () => {
  const supervised = await Supervised.ready("busy");
  for (const generation of ["2", "3"]) {
    await until(() => supervised.recordedAttempts().length > 30 * Number(generation), "runs continue");
    supervised.setGeneration(generation);
    const reloaded = kron(["reload", "--data-dir", supervised.dataDir]);
    assert.is(reloaded.exitCode, 0, reloaded.stderr);
    await supervised.line(new RegExp(`app \\d+ generation ${generation}`));
  }
  const before = supervised.recordedAttempts().length;
  await until(() => supervised.recordedAttempts().length > before + 20, "the new process is running jobs");
  await supervised.stop();
  const recorded = supervised.recordedAttempts().map((line) => line.split(" "));
  const runIds = recorded.map(([, runId]) => runId);
  assert.is(new Set(runIds).size, runIds.length, "no run started twice");
  assert.ok(recorded.every(([, , attempt]) => attempt === "1"));
  const args = ["timer", "history", "busy", "--limit", "100000", "--data-dir", supervised.dataDir];
  const { entries } = kronJson(args) as { entries: { outcome: string; runId?: string; attempts: number }[] };
  const ran = entries.filter(({ outcome }) => outcome === "SUCCEEDED").map(({ runId }) => runId);
  assert.equal(new Set(ran), new Set(runIds), "the history matches what ran");
  assert.equal(
    entries.filter(({ outcome, attempts }) => outcome !== "SUCCEEDED" || attempts !== 1),
    [],
  );
  assert.is(new Set(recorded.map(([, , , pid]) => pid)).size, 3, "three processes ran them");
  supervised.assertHealthy();
});

test("an active run finishes in the old process while the new one takes new runs", async () => {
  const supervised = await Supervised.ready();
  const attached = await supervised.kron();
  const runId = await supervised.startRun("pause");
  supervised.signal("SIGHUP");
  await supervised.line(/app-0 .*is ready and has replaced/);
  const [old, current] = supervised.appPids as [number, number];
  const next = nextEvent(attached, "RUN_SUCCEEDED");
  await attached.timers.trigger("job");
  assert.is((await next).result, current);
  process.kill(old, "SIGUSR2");
  const { state } = await attached.jobs.finished(`job@${runId}`);
  assert.equal([state, supervised.recordedAttempts().at(-1)], ["completed", `done ${runId} 1 ${old}`]);
  await until(() => !isRunning(old), "the old process has exited");
  await supervised.stop();
  supervised.assertHealthy();
});

test("if the new process crashes or isn't ready, the reload fails with the reason and the old one keeps running", async () => {
  const supervised = await Supervised.ready("plain", ["--ready-timeout", "5s"]);
  const attached = await supervised.kron();
  supervised.setGeneration("crash");
  const failed = kron(["reload", "--data-dir", supervised.dataDir]);
  assert.is(failed.exitCode, 1);
  assert.match(failed.stderr, /exited with code 3/);
  supervised.setGeneration("never");
  const late = kron(["reload", "--data-dir", supervised.dataDir]);
  assert.is(late.exitCode, 1);
  assert.match(late.stderr, /wasn't ready within 5s/);
  const succeeded = nextEvent(attached, "RUN_SUCCEEDED");
  await attached.timers.trigger("job");
  assert.is((await succeeded).result, supervised.appPids[0]);
  await supervised.stop();
});

test("kron restart replaces the app, and kron reload fails when no supervisor is running", async () => {
  const supervised = await Supervised.ready();
  const restarted = kron(["restart", "--data-dir", supervised.dataDir]);
  assert.equal([restarted.exitCode, restarted.stdout], [0, "app restarted\n"]);
  await until(() => supervised.appPids.length === 2, "a new process has started");
  await supervised.stop();
  const none = kron(["reload", "--data-dir", supervised.dataDir]);
  assert.is(none.exitCode, 4);
});

test("spreads runs evenly across instances, and reloads every instance", async () => {
  const supervised = Supervised.start("plain", ["-i", "2", "--drain", "1s"]);
  await Promise.all([supervised.line(/app-0 .*is ready/), supervised.line(/app-1 .*is ready/)]);
  for (let run = 0; run < 4; run++) await supervised.startRun("wait");
  const pids = supervised.recordedAttempts().map((line) => line.split(" ")[3]);
  assert.is(pids.length, 4, "each run started once");
  assert.is(new Set(pids).size, 2, "both instances have runs");
  assert.is(pids.filter((pid) => pid === pids[0]).length, 2, "the runs are split evenly");
  const reloaded = kronJson(["reload", "--data-dir", supervised.dataDir]);
  assert.is(reloaded.instances, 2);
  await until(() => supervised.appPids.length === 4, "both instances were replaced");
  supervised.signal("SIGINT");
  supervised.signal("SIGINT");
  await supervised.exited;
  supervised.assertHealthy();
});

test("--watch reloads once for a burst of changes, and reports a reload that fails", async () => {
  const directory = scratchDirectory();
  const script = join(directory, "app", "main.mjs");
  const write = (text: string): void => writeFileSync(script, text);
  const { mkdirSync } = await import("node:fs");
  mkdirSync(join(directory, "app"));
  const alive = "process.send('ready'); setInterval(() => undefined, 1000);";
  write(`console.log('one'); ${alive}`);
  const supervised = Supervised.start("x", ["--watch", "--max-restarts", "0"], { directory, script });
  await supervised.line(/is ready/);
  const reloaded = supervised.next(/has replaced/);
  write(`console.log('two'); ${alive}`);
  appendFileSync(script, "\n");
  copyFileSync(script, join(directory, "app", "other.mjs"));
  await reloaded;
  assert.is(supervised.lines.filter((line) => line.includes(" changed")).length, 1);
  await supervised.line(/\| two/);
  write("process.exit(4);");
  await supervised.line(/wasn't reloaded: .*code 4/);
  supervised.signal("SIGTERM");
  assert.is((await supervised.exited).code, 0);
});

test("reloads an instance that stays over its memory limit", async () => {
  const supervised = await Supervised.ready("plain", ["--max-memory", "200MB"]);
  await supervised.startRun("grow");
  await supervised.line(/is using \d+ MiB of memory/);
  await supervised.line(/has replaced/);
  supervised.signal("SIGINT");
  supervised.signal("SIGINT");
  await supervised.exited;
});

test.after(killAllSupervisors);
test.run();

function isRunning(pid: number | undefined): boolean {
  try {
    return process.kill(pid ?? 0, 0);
  } catch {
    return false;
  }
}
