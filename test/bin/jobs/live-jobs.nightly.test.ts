/** Tests the commands that change timers and runs, against a runtime in another process. */

import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import type { IpcMethod } from "../../../src/ipc/methods.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { serve } from "../../ipc/ipc-rig.ts";
import { suite } from "../../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "../command-line.ts";
import { KronProcess } from "../kron-process.ts";
import { type LiveProcess, spawnKronAndWait, startRuntime } from "../live-process.ts";

const test = suite("timer and job commands");
const dataDir = join(scratchDirectory(), "data");
const commonArgs = ["--data-dir", dataDir];
let runtime: LiveProcess;

test.before(async () => {
  runtime = await startRuntime(dataDir);
});

test.after(async () => {
  await runtime.kill();
});

function json(...args: readonly string[]): Record<string, unknown> {
  return kronJson([...args, ...commonArgs]);
}

function timer(id: string, ...flags: readonly string[]): Record<string, unknown> {
  return json("timer", "status", id, ...flags).timer as Record<string, unknown>;
}

test("pause and resume are durable and idempotent", () => {
  const { runtime: runtimeInfo, dataDir: reportedDataDir, ...paused } = json("timer", "pause", "quick");
  assert.equal(paused, { version: 1, command: "timer pause", id: "quick", changed: true });
  assert.is(reportedDataDir, dataDir);
  const { state, pid, via } = runtimeInfo as Record<string, unknown>;
  assert.equal([state, pid, via], ["running", runtime.child.pid, "socket"]);
  assert.equal([timer("quick").state, timer("quick", "--offline").state], ["paused", "paused"]);
  const again = kron(["timer", "pause", "quick", ...commonArgs]);
  assert.equal([again.exitCode, again.stdout, again.stderr], [0, "quick: was already paused\n", ""]);
  assert.is(json("timer", "resume", "quick").changed, true);
  assert.is(json("timer", "resume", "quick").changed, false);
  assert.equal([timer("quick").state, timer("quick", "--offline").state], ["scheduled", "scheduled"]);
});

test("trigger starts a run, and --wait prints its result", () => {
  const triggered = json("timer", "trigger", "quick");
  assert.match(String(triggered.jobId), /^quick@run_[0-9a-z]{10}$/);
  assert.is(triggered.finishedRun, null);
  const { finishedRun } = json("timer", "trigger", "quick", "--wait", "--payload", '{"n":{"$int64":"5"}}');
  const { outcome, result, isManual } = finishedRun as Record<string, unknown>;
  assert.equal([outcome, result, isManual], ["SUCCEEDED", { payload: { n: "5" } }, true]);
  const printed = kron(["timer", "trigger", "quick", "--wait", ...commonArgs]);
  assert.match(printed.stdout, /^quick@run_\w+: SUCCEEDED in .*: \{"payload":\{"own":true\}\}\n$/);
});

test("trigger rejects invalid options and unknown timers", () => {
  for (const [args, exitCode] of [
    [["quick", "--payload", "{"], 2],
    [["quick", "--wait-timeout", "5s"], 2],
    [["quick", "--wait", "--wait-timeout", "soon"], 2],
    [["quikc"], 3],
  ] as const) {
    const result = kron(["timer", "trigger", ...args, ...commonArgs]);
    assert.equal([result.exitCode, result.stdout], [exitCode, ""], args.join(" "));
  }
  assert.match(kron(["timer", "trigger", "quikc", ...commonArgs]).stderr, /Did you mean "quick"\?/);
});

test("--wait-timeout stops waiting without cancelling the run", () => {
  const { exitCode, stderr } = kron(["timer", "trigger", "endless", "--wait", "--wait-timeout", "50ms", ...commonArgs]);
  assert.is(exitCode, 1);
  assert.match(stderr, /run_\w+ didn't finish within 50ms\nhint: It hasn't been cancelled/);
  assert.is(timer("endless").state, "running");
});

test("--wait survives a runtime crash and restart", async () => {
  const crashDir = join(scratchDirectory(), "data");
  const first = await startRuntime(crashDir);
  const waiting = new KronProcess(["enqueue", "nobody", "--id", "lonely", "--wait", "--data-dir", crashDir]);
  await until(() => kron(["job", "status", "lonely", "--data-dir", crashDir]).exitCode === 0, "the job exists");
  await first.kill();
  const second = await startRuntime(crashDir);
  assert.is(kronJson(["job", "cancel", "lonely", "--data-dir", crashDir]).changedCount, 1);
  assert.is((await waiting.exited()).exitCode, 1);
  assert.is(waiting.stdout, "lonely: CANCELLED (requested by a user)\n");
  await second.kill();
});

test("--wait reports each failed attempt once", async () => {
  const add = ["timer", "add", "failing", "--every", "1h", "--max-attempts", "3", "--retry-base", "1h"];
  assert.is(kron([...add, ...commonArgs, "--", "false"]).exitCode, 0);
  const waiting = new KronProcess(["timer", "trigger", "failing", "--wait", ...commonArgs]);
  for (const attempt of [1, 2]) {
    await until(() => waiting.stderr.includes(`: attempt ${attempt} failed, retrying in `), "the failure is reported");
    json("job", "retry", "--timer", "failing");
  }
  assert.is((await waiting.exited()).exitCode, 1);
  assert.equal(waiting.stderr.match(/attempt \d failed/g), ["attempt 1 failed", "attempt 2 failed"]);
  assert.match(waiting.stdout, /DEAD in .* on attempt 3/);
});

test("enqueue deduplicates by ID, and --wait prints the result", () => {
  const { id: timerId, isDuplicate, via, finishedRun } = json("enqueue", "double", "21", "--wait");
  assert.match(String(timerId), /^double:/);
  const { outcome, result } = finishedRun as Record<string, unknown>;
  assert.equal([isDuplicate, via, outcome, result], [false, "socket", "SUCCEEDED", 42]);
  const once = ["enqueue", "double", "4", "--id", "four", ...commonArgs];
  assert.equal([kron(once).stdout, kron(once).stdout], ["four: created\n", "four: duplicate\n"]);
  assert.match(kron([...once, "--wait"]).stdout, /^four: SUCCEEDED in .*: 8\n$/);
  const failed = kron(["enqueue", "fail", "--wait", ...commonArgs]);
  assert.is(failed.exitCode, 1);
  assert.match(failed.stdout, /^fail:\S+: DEAD in .*: NonRetriableError: boom\n$/);
  const rejected = kron(["enqueue", "double", "{to:1}", ...commonArgs]);
  assert.equal([rejected.exitCode, rejected.stdout], [2, ""]);
  assert.match(rejected.stderr, /Expected the payload to be JSON, got "{to:1}".*\nhint: Quote it for the shell: '/);
});

test("enqueue stores only the given job options and leaves the rest to the task", () => {
  const flags = ["--id", "tuned", "--timeout", "1m", "--max-attempts", "5", "--tag", "a"];
  const elsewhere = ["--data-dir", scratchDirectory()];
  assert.is(kron(["enqueue", "double", "4", ...flags, ...elsewhere]).exitCode, 0);
  const exported = kron(["export", ...elsewhere]).stdout.split("\n");
  const { options } = JSON.parse(exported.find((line) => line.includes('"tuned"')) ?? "");
  assert.equal([options.timeout, options.retry.maxAttempts, options.tags, options.grace], ["1m", 5, ["a"], undefined]);
});

test("task list shows each task's processes, and enqueue warns if there are none", async () => {
  const enqueued = kron(["enqueue", "duoble", "4", ...commonArgs]);
  assert.is(enqueued.exitCode, 0);
  const delayReason = 'no process handles task "duoble"';
  assert.is(enqueued.stderr, `note: the run can't start yet: ${delayReason}. Did you mean "double"?\n`);
  assert.equal(
    [json("enqueue", "duoble", "4").delayedBy, json("enqueue", "double", "4").delayedBy],
    [delayReason, null],
  );
  const tasks = (): Record<string, unknown>[] => json("task", "list").tasks as Record<string, unknown>[];
  await until(
    () => tasks().some(({ task, waitingCount }) => task === "duoble" && waitingCount === 2),
    "both jobs are waiting",
  );
  assert.equal(
    tasks().map(({ task, pids }) => [task, pids]),
    [
      ["double", [runtime.child.pid]],
      ["duoble", []],
      ["fail", [runtime.child.pid]],
    ],
  );
  const { stdout } = kron(["task", "list", ...commonArgs]);
  assert.match(stdout, /^TASK +PROCESSES +WAITING +RUNNING +RETRYING +DEAD +DELAYED BY\n/);
  assert.match(stdout, /^fail +\S*controlled-runtime on \S+ +0 +0 +0 +\d+ +-$/m);
  assert.match(stdout, /^duoble +none +2 +0 +0 +0 +no process handles task "duoble"$/m);
  kron(["timer", "add", "later", "--every", "1h", "--task", "duoble", "--overlap", "allow", ...commonArgs]);
  // For a few seconds after startup, Kron gives processes time to register the task.
  const status = (): string => kron(["timer", "status", "later", ...commonArgs]).stdout;
  await until(() => /^state: +orphaned \(no process handles task "duoble"\)$/m.test(status()), "the timer is orphaned");
  assert.match(
    kron(["timer", "trigger", "later", ...commonArgs]).stderr,
    `note: the run can't start yet: ${delayReason}. Did you`,
  );
  assert.is(json("timer", "trigger", "later").delayedBy, delayReason);
  kron(["timer", "cancel", "later", ...commonArgs]);
});

test("trigger and enqueue succeed if the runtime stops right after committing", async () => {
  const method = (call: () => unknown): IpcMethod => ({ kind: "unary", call });
  const stopped = method(() => {
    throw new KronError("KRON_STOPPED", "The runtime has been shut down");
  });
  const { directory, stop } = await serve({
    "runtime.status": method(() => ({ dataDir: directory, pauses: [] })),
    "timer.trigger": method(() => ({ id: "t", jobId: "t@run_1", runId: "run_1", state: "waiting" })),
    "job.enqueue": method(() => [{ id: "t", isDuplicate: false }]),
    "timer.get": stopped,
    "task.list": stopped,
  });
  for (const [words, line] of [
    [["timer", "trigger", "t"], "t@run_1: is waiting to start"],
    [["enqueue", "double", "--id", "t"], "t: created"],
  ] as const) {
    const result = await spawnKronAndWait([...words, "--data-dir", directory]);
    assert.equal(result, { exitCode: 0, stdout: line, stderr: "" });
  }
  await stop();
});

test("enqueue works while Kron is stopped, but --wait doesn't", () => {
  const elsewhere = ["--data-dir", join(scratchDirectory(), "data")];
  const enqueued = kron(["enqueue", "double", "4", "--id", "four", ...elsewhere]);
  assert.equal([enqueued.exitCode, enqueued.stdout], [0, "four: created\n"]);
  assert.match(enqueued.stderr, /Kron isn't running in \S+; the job will run once it starts/);
  assert.is(kron(["enqueue", "double", "5", "--id", "four", ...elsewhere]).stdout, "four: duplicate\n");
  const { job } = kronJson(["job", "status", "four", ...elsewhere]);
  assert.is((job as { payload: unknown }).payload, 4);
  const waiting = kron(["enqueue", "double", "4", "--wait", ...elsewhere]);
  assert.equal([waiting.exitCode, waiting.stdout], [4, ""]);
  assert.match(waiting.stderr, /Kron isn't running in .*\nhint: Start your app/);
});

test("job list shows a timer's running job, and job cancel stops it", async () => {
  const { jobs } = json("job", "list", "--timer", "endless") as { jobs: Record<string, unknown>[] };
  assert.equal(
    jobs.map(({ timerId, state, attempts }) => [timerId, state, attempts]),
    [["endless", "running", 1]],
  );
  const { id, runId } = jobs[0] as { id: string; runId: string };
  assert.match(kron(["job", "list", "--timer", "endless", ...commonArgs]).stdout, new RegExp(`\n${id} .*running`));
  assert.is(json("job", "cancel", id, "--abort").changedCount, 1);

  const newest = (): unknown => (json("timer", "history", "endless").entries as Record<string, unknown>[])[0];
  const {
    runId: finishedRunId,
    outcome,
    reason,
  } = (await until(newest, "the run has stopped")) as Record<string, unknown>;
  assert.equal([finishedRunId, outcome, reason], [runId, "CANCELLED", "requested"]);
  assert.is(kron(["job", "cancel", "endless@run_zzzzzzzzzz", ...commonArgs]).exitCode, 3);
});

test("retry starts a failed run's next attempt immediately", async () => {
  const failed = kron(["timer", "trigger", "flaky", "--wait", "--wait-timeout", "300ms", ...commonArgs]);
  assert.is(failed.exitCode, 1, "the second attempt is an hour away");
  assert.is(timer("flaky").state, "retrying");
  assert.is(json("job", "retry", "--timer", "flaky").changedCount, 1);
  const newest = (): unknown => (json("timer", "history", "flaky").entries as Record<string, unknown>[])[0];
  const { outcome, attempts } = (await until(newest, "the run has finished")) as Record<string, unknown>;
  assert.equal([outcome, attempts], ["SUCCEEDED", 2]);
  assert.is(json("job", "retry", "--timer", "flaky").changedCount, 0);
});

test("add creates or updates a command timer idempotently, and the timer can be cancelled", () => {
  const add = (...words: string[]) => json("timer", "add", "shell", ...words);
  const script = ["--", process.execPath, "-e", "process.stdout.write('hello')"];
  const created = kron([
    "timer",
    "add",
    "shell",
    "--every",
    "1h",
    "--max-attempts",
    "1",
    ...commonArgs,
    "--json",
    ...script,
  ]);
  const { action, via, nextRunAtMs } = JSON.parse(created.stdout) as Record<string, unknown>;
  assert.equal([action, via, typeof nextRunAtMs], ["created", "socket", "number"]);
  const retry = ["--max-attempts", "1"];
  const again = kron(["timer", "add", "shell", "--every", "1h", ...retry, ...commonArgs, ...script]);
  assert.match(again.stdout, /^shell: unchanged, due /);
  const { finishedRun } = json("timer", "trigger", "shell", "--wait");
  assert.is((finishedRun as { outcome: string }).outcome, "SUCCEEDED");
  assert.is(add("--every", "2h", "--http", "http://127.0.0.1:9/").action, "updated");
  const cancelled = kron(["timer", "cancel", "shell", ...commonArgs]);
  assert.is(cancelled.stdout, "shell: cancelled\n");
  assert.is(timer("shell").state, "cancelled");
});

test("update changes only the given options, online or offline", () => {
  for (const dataDirArgs of [commonArgs, ["--data-dir", join(scratchDirectory(), "data")]]) {
    const run = (...words: string[]) => kron(["timer", ...words.slice(0, 2), ...dataDirArgs, ...words.slice(2)]);
    const limits = ["--timeout", "1m", "--history-count", "7", "--misfire", "all", "--misfire-max", "3"];
    run("add", "kept", "--cron", "0 2 * * *", "--tz", "Europe/Riga", ...limits, "--env", "TOKEN=secret", "--", "true");
    const options = (): object => JSON.parse(run("status", "kept", "--json").stdout).timer.options;
    const before = options() as { history: object; misfire: object };
    const changed = run(
      "update",
      "kept",
      "--cron",
      "0 3 * * *",
      "--history-age",
      "1m",
      "--misfire-within",
      "2s",
      "--unset",
      "timeout",
    );
    assert.match(changed.stdout, /^kept: updated, due /);
    const [history, misfire] = [
      { ...before.history, age: "1m" },
      { ...before.misfire, within: "2s" },
    ];
    assert.equal(options(), { ...before, cron: "0 3 * * *", timeout: "0ms", history, misfire });
    assert.match(run("update", "kept", "--retry-base", "much").stderr, /\nhint: .*--retry-base/);
    assert.equal([run("update", "kept").exitCode, run("update", "nobody", "--timeout", "1s").exitCode], [2, 3]);
  }
  kron(["timer", "cancel", "kept", ...commonArgs]);
});

test("add reports a schedule that's entirely in the past, online or offline", () => {
  const once = ["timer", "add", "late", "--at", "2020-01-01T00:00:00Z", "--misfire", "skip"];
  for (const where of [commonArgs, ["--data-dir", scratchDirectory()]]) {
    const { stdout, stderr } = kron([...once, ...where, "--", process.execPath]);
    assert.equal(
      [stdout, stderr.includes("the timer won't run until")],
      ["late: created, but its schedule is entirely in the past\n", false],
    );
  }
});

test("add accounts for --misfire skip when the due time was only an hour ago", () => {
  const hourAgo = new Date(Date.now() - 3_600_000).toISOString();
  const { stdout } = kron([
    "timer",
    "add",
    "skipped",
    "--at",
    hourAgo,
    "--misfire",
    "skip",
    ...commonArgs,
    "--",
    process.execPath,
  ]);
  assert.is(stdout, "skipped: created, but its schedule is entirely in the past\n");
});

test("add says when a recurring timer has no due time, because it ends first or is paused", () => {
  const where = ["--data-dir", scratchDirectory()];
  const add = (...args: string[]) => kron(["timer", "add", ...args, "--task", "report", ...where]).stdout;

  const tomorrow = new Date(Date.now() + 86_400_000).toISOString();
  assert.is(add("brief", "--every", "7d", "--ends", tomorrow), "brief: created, but it has no next due time\n");

  add("daily", "--cron", "@daily");
  kron(["timer", "pause", "daily", ...where]);
  assert.is(add("daily", "--cron", "@daily"), "daily: unchanged, but it has no next due time\n");
});

test("add names the invalid option", () => {
  for (const [args, message] of [
    [["x", "--every", "1h"], /exactly one target: --module, --http, --task, or a command/],
    [["x", "--", "true"], /exactly one schedule: --cron, --every, --after, or --at/],
    [["x", "--every", "1h", "--max-attempts", "many", "--", "true"], /--max-attempts to be an integer/],
    [["x", "--cron", "61 * * * *", "--", "true"], /minute/],
    [
      ["x", "--every", "1h", "--env", "SECRET", "--", "true"],
      /Expected --env to be a name and a value, such as --env PORT=8080$/m,
    ],
    [["x", "--every", "1h", "--method", "POST", "--", "true"], /require --http/],
    [["x", "--every", "1h", "--cwd", "/", "--http", "http://a/"], /--cwd requires a command/],
    [[" ", "--every", "1h", "--", "true"], /an ID/],
  ] as const) {
    const { exitCode, stderr } = kron(["timer", "add", ...commonArgs, ...args]);
    assert.is(exitCode, 2, `${args.join(" ")}: ${stderr}`);
    assert.match(stderr, message);
  }
});

test.run();
