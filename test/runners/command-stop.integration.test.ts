/** Commands that are aborted, leave processes behind, or exceed the output limit. */

import { existsSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";
import { createCommandRunner, createTargetRig, failureOf, resultOf, specOf, start } from "./target-rig.ts";

const test = suite("stopping commands");
const maxBytes = 64 * 1024;
const rig = createTargetRig(maxBytes);
const { runner, reaper } = createCommandRunner(rig);
const timedOut = new KronError("KRON_RUN_TIMEOUT", "Took too long");
let runCount = 0;

test.after(async () => {
  await runner.close();
  reaper.close();
  rig.dispose();
});

/**
 * Starts a shell command. Returns helpers that wait for a line of output, and parse the number printed after a label.
 */
function startShell(command: string) {
  runCount += 1;
  const runId = `run_${runCount}`;
  const started = start(runner, specOf({ command: command, shell: true }, { runId }));
  const lines = (): string[] => (rig.printed(runId) ?? "").split("\n");
  return {
    ...started,
    runId,
    waitForLine: (line: string) => until(() => lines().includes(line), `the command prints ${line}`),
    number: (name: string) =>
      Number(
        lines()
          .find((line) => line.startsWith(`${name} `))
          ?.split(" ")[1],
      ),
  };
}

test("abort() sends SIGTERM, and the attempt fails with the abort reason", async () => {
  const { handle, outcome, waitForLine } = startShell("echo up; exec sleep 300");
  await waitForLine("up");
  handle.abort(timedOut);
  const { code, message, details, termination } = failureOf(await outcome);
  assert.is(code, "KRON_RUN_TIMEOUT");
  assert.is(message, "Took too long");
  assert.equal(details, { exitCode: null, signal: "SIGTERM", stderr: "" });
  assert.is(termination, "process-terminated");
});

test("a command can clean up after SIGTERM, and then succeed or fail", async () => {
  const succeeding = startShell("trap 'echo cleaned; exit 0' TERM; echo up; while :; do sleep 0.02; done");
  await succeeding.waitForLine("up");
  succeeding.handle.abort(timedOut);
  assert.is(resultOf(await succeeding.outcome).stdout, "up\ncleaned\n");
  const failing = startShell("trap 'exit 5' TERM; echo up; while :; do sleep 0.02; done");
  await failing.waitForLine("up");
  failing.handle.abort(timedOut);
  const { details, termination } = failureOf(await failing.outcome);
  assert.is(details.exitCode, 5);
  assert.is(termination, "process-terminated");
});

test("a command that exits with 0 because of a shutdown hasn't succeeded, unless it had already exited", async () => {
  const stopped = new KronError("KRON_STOPPED", "Shutting down");
  const early = startShell("trap 'exit 0' TERM; echo up; while :; do sleep 0.02; done");
  await early.waitForLine("up");
  early.handle.abort(stopped);
  assert.is(failureOf(await early.outcome).code, "KRON_STOPPED");

  const done = startShell("(while kill -0 $$ 2>/dev/null; do sleep 0.02; done; echo exited; sleep 300) & exit 0");
  await done.waitForLine("exited");
  done.handle.abort(stopped);
  assert.is(resultOf(await done.outcome).exitCode, 0);
});

test("terminate() kills a command that ignores SIGTERM", async () => {
  const { handle, outcome, waitForLine } = startShell("trap '' TERM; echo up; while :; do sleep 1; done");
  await waitForLine("up");
  handle.abort(timedOut);
  handle.terminate?.();
  const { code, details, termination } = failureOf(await outcome);
  assert.is(code, "KRON_RUN_TIMEOUT");
  assert.is(details.signal, "SIGKILL");
  assert.is(termination, "process-killed");
});

test("abort() also terminates grandchildren in the process group", async () => {
  const { handle, outcome, waitForLine, number } = startShell("sleep 300 & echo grandchild $!; echo up; wait");
  await waitForLine("up");
  const grandchild = number("grandchild");
  assert.ok(isAlive(grandchild));
  handle.abort(timedOut);
  assert.is(failureOf(await outcome).termination, "process-terminated");
  await until(() => !isAlive(grandchild), "the grandchild is gone");
});

test("a grandchild that ignores SIGTERM doesn't outlive the command", async () => {
  const { handle, outcome, waitForLine, number } = startShell(
    "(trap '' TERM; echo ignoring; exec sleep 300) & echo grandchild $!; echo up; wait",
  );
  await waitForLine("ignoring");
  await waitForLine("up");
  handle.abort(timedOut);
  await outcome;
  await until(() => !isAlive(number("grandchild")), "the grandchild is gone");
});

test("a grandchild that holds the output open doesn't keep the attempt running", async () => {
  const { outcome, number } = startShell("sleep 300 & echo grandchild $!; echo done; exit 0");
  assert.match(String(resultOf(await outcome).stdout), /done/);
  await until(() => !isAlive(number("grandchild")), "the grandchild is gone");
});

test("a background process with redirected output is killed when the command exits", async () => {
  const { outcome, number } = startShell("sleep 300 >/dev/null 2>&1 & echo grandchild $!; exit 0");
  assert.is(resultOf(await outcome).exitCode, 0);
  await until(() => !isAlive(number("grandchild")), "the grandchild is gone");
});

test("captures output that a grandchild writes after the command exits", async () => {
  const { outcome, runId } = startShell("(sleep 0.2; echo late) & echo early; exit 0");
  assert.is(resultOf(await outcome).stdout, "early\nlate\n");
  assert.is(rig.printed(runId), "early\nlate\n");
});

test("abort() and terminate() do nothing after the command has exited", async () => {
  const { handle, outcome } = startShell("exit 0");
  assert.is(resultOf(await outcome).exitCode, 0);
  handle.abort(timedOut);
  handle.terminate?.();
});

test("truncates 1 GiB of output with a marker, without buffering it in memory", async () => {
  const before = process.memoryUsage.rss();
  let peak = before;
  const meter = setInterval(() => {
    peak = Math.max(peak, process.memoryUsage.rss());
  }, 5);
  const { outcome, runId } = startShell("head -c 1073741824 /dev/zero; echo the end");
  const { stdout, stdoutTruncatedBytes } = resultOf(await outcome);
  clearInterval(meter);
  assert.match(String(stdout), /the end\n$/);
  assert.is(stdoutTruncatedBytes, 2 ** 30 + 8 - 4_096);
  // Up to 100 MB of 64 KiB chunks may be awaiting garbage collection, however much output there is.
  assert.ok(peak - before < 2 ** 28, `grew by ${peak - before} bytes`);
  const log = readFileSync(join(rig.directory, `logs/runs/t/${runId}.log`), "latin1");
  assert.ok(log.length < maxBytes + 128);
  assert.is(log.split(`\u001e{"truncated":${maxBytes}}\n`).length, 2, "the marker appears once");
});

test("only the owner can access log files", () => {
  const path = join(rig.directory, "logs", "runs", "t");
  assert.is(statSync(path).mode & 0o777, 0o700);
  assert.is(statSync(join(path, "run_1.log")).mode & 0o777, 0o600);
});

test("close() kills running commands and waits for them to exit", async () => {
  const { runner: otherRunner, reaper: otherReaper } = createCommandRunner(rig);
  const spec = specOf({ command: "trap '' TERM; while :; do sleep 1; done", shell: true });
  const results = [1, 2, 3].map(
    (run) => start(otherRunner, { ...spec, target: spec.target, runId: `run_c${run}` }).outcome,
  );
  await otherRunner.close();
  for (const outcome of results) assert.is(failureOf(await outcome).termination, "process-killed");
  otherReaper.close();
});

test.skipRest(existsSync("/dev/full") ? undefined : "this system has no /dev/full");

test("a full disk loses only output, and is reported once", async () => {
  const warningCount = rig.warnings.length;
  const full = createCommandRunner({ ...rig, output: { fileFor: () => ({ path: "/dev/full", maxBytes }) } });
  for (const attempt of [1, 2]) {
    const { outcome } = start(full.runner, specOf({ command: ["echo", "hello"] }, { attempt }));
    assert.is(resultOf(await outcome).stdout, "hello\n");
  }
  full.reaper.close();
  assert.equal(rig.warnings.slice(warningCount), ["Cannot write command output, so it's being dropped"]);
});

test.run();
