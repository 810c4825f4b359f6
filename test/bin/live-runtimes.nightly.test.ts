/** Tests runtime-wide commands, first against a runtime in another process and then with Kron stopped. */

import { spawn } from "node:child_process";
import { renameSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { IpcClient } from "../../src/ipc/client.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { systemClock } from "../../src/system/system.ts";
import { suite } from "../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "./command-line.ts";
import { LiveProcess, spawnKron, spawnKronAndWait, startRuntime } from "./live-process.ts";

const test = suite("runtime commands");
const dataDir = join(scratchDirectory(), "data");
const dataDirArgs = ["--data-dir", dataDir];
let runtime: LiveProcess;

test.before(async () => {
  runtime = await startRuntime(dataDir);
});

test.after(async () => {
  await runtime.kill();
});

function json(...args: readonly string[]): Record<string, unknown> {
  return kronJson([...args, ...dataDirArgs]);
}

function timer(id: string): Record<string, unknown> {
  return json("timer", "status", id).timer as Record<string, unknown>;
}

test("runtime status and doctor show the runtime's stats", () => {
  const { runtime: status } = json("runtime", "status") as { runtime: Record<string, unknown> };
  assert.equal(
    [status.state, status.pid, status.mode, status.isWritable],
    ["running", runtime.child.pid, "embedded", true],
  );
  assert.ok(Number(status.timers) >= 4 && Number(status.rssBytes) > 0);
  assert.match(kron(["runtime", "status", ...dataDirArgs]).stdout, /^state: +running\nprocess: +\d+, embedded, Kron /);
  const report = json("doctor");
  const { live } = report.runtime as { live: Record<string, unknown> };
  assert.equal([report.verdict, live.reachable, live.state], ["ok", true, "running"]);
  assert.ok(Number(live.responseTimeMs) > 0);
  assert.match(kron(["doctor", ...dataDirArgs]).stdout, /\nstatus +running \(responded in .*\): /);
  assert.is((json("doctor", "--offline").runtime as { live: unknown }).live, null);
});

test("doctor leaves it to the scheduler to say why a job is waiting", () => {
  json("timer", "add", "waits", "--after", "0s", "--task", "remind");
  assert.not.match(kron(["doctor", ...dataDirArgs]).stdout, /\n {2}waits /);
  json("timer", "cancel", "waits");
});

test("the socket and the files return the same results", () => {
  for (const id of ["ticker", "endless", "quick"]) json("timer", "pause", id);
  const live = json("timer", "list") as { timers: object[]; runtime: object };
  const files = json("timer", "list", "--offline") as { timers: object[]; runtime: object };
  assert.equal(live.timers, files.timers);
  assert.equal({ ...live.runtime, via: "files" }, files.runtime);
  for (const command of [
    ["timer", "status", "flaky"],
    ["timer", "history", "quick"],
    ["timer", "next", "quick"],
    ["job", "list", "--timer", "quick"],
  ]) {
    const { runtime: _live, ...fromRuntime } = json(...command);
    const { runtime: _files, ...fromFiles } = json(...command, "--offline");
    assert.equal(fromRuntime, fromFiles, command.join(" "));
  }
  for (const id of ["ticker", "endless", "quick"]) json("timer", "resume", id);
  assert.is((json("timer", "list", "--state", "paused").timers as unknown[]).length, 0);
});

test("falls back to the files if the directory was moved while Kron was running", async () => {
  const [before, now] = [join(scratchDirectory(), "before"), join(scratchDirectory(), "now")];
  const moved = await startRuntime(before);
  renameSync(before, now);
  const { exitCode, stdout, stderr } = kron(["timer", "list", "--data-dir", now]);
  assert.is(exitCode, 0, stderr);
  assert.match(stdout, "ticker");
  assert.match(stderr, `different data directory: ${before}`);
  await moved.kill();
});

test("journal compact goes through the runtime", () => {
  const { via, asOfEntry, before, after } = json("journal", "compact") as Record<string, Record<string, number>>;
  assert.is(via as unknown, "socket");
  assert.ok(Number(asOfEntry) > 0);
  assert.ok((after?.snapshotBytes ?? 0) > (before?.snapshotBytes ?? 0));
  const locked = kron(["journal", "compact", "--offline", ...dataDirArgs]);
  assert.equal([locked.exitCode, locked.stdout], [5, ""]);
});

test("events -f streams new events until interrupted", async () => {
  const feed = spawnKron([
    "events",
    "-f",
    "--jsonl",
    "--timer",
    "quick",
    "--type",
    "RUN_SUCCEEDED,RUN_DUE",
    ...dataDirArgs,
  ]);
  // We can't tell when the feed has subscribed, so keep triggering runs until an event arrives.
  let hasEvent = false;
  const firstEvent = feed.line(/RUN_SUCCEEDED/).finally(() => {
    hasEvent = true;
  });
  while (!hasEvent) await spawnKronAndWait(["timer", "trigger", "quick", ...dataDirArgs]);
  const event = JSON.parse(await firstEvent) as Record<string, unknown>;
  assert.equal([event.version, event.type, event.timerId], [1, "RUN_SUCCEEDED", "quick"]);
  await feed.kill();
  const last = kron(["events", "-n", "2", "--timer", "quick", ...dataDirArgs]).stdout.split("\n");
  assert.match(last[1] ?? "", /RUN_SUCCEEDED +quick +run_\w+ attempt 1 in /);
  assert.match(kron(["events", "--type", "RUN_FALED", ...dataDirArgs]).stderr, /Did you mean RUN_FAILED\?/);
  const unknown = kron(["events", "--timer", "quikc", ...dataDirArgs]);
  assert.equal([unknown.exitCode, unknown.stdout], [3, ""]);
  assert.match(unknown.stderr, /Did you mean "quick"\?/);
});

test("handles concurrent commands", async () => {
  const commands = [
    ["timer", "list"],
    ["timer", "trigger", "quick", "--wait"],
    ["runtime", "status"],
    ["job", "list", "--timer", "quick"],
  ];
  const results = await Promise.all(
    [...commands, ...commands].map((args) => spawnKronAndWait([...args, ...dataDirArgs])),
  );
  assert.equal(
    results.map(({ exitCode }) => exitCode),
    results.map(() => 0),
  );
});

test("shutdown lists the interrupted runs, and the process exits cleanly", async () => {
  json("timer", "trigger", "endless");
  const { exitCode, stdout, stderr } = await spawnKronAndWait([
    "runtime",
    "shutdown",
    "--drain",
    "100ms",
    ...dataDirArgs,
  ]);
  assert.is(exitCode, 7, stderr);
  assert.match(stdout, new RegExp(`^Kron \\(process ${runtime.child.pid}\\) has stopped, interrupting \\d+ runs?:`));
  assert.match(stdout, /^ {2}run_\w+ \(endless\)$/m);
  assert.is(await runtime.exited(), 0);
  assert.equal(runtime.lines.slice(-2), ["shutdown 100", "exit 0 stopped"]);
  assert.is((json("doctor").runtime as { state: string }).state, "stopped");
});

test("a connected client doesn't keep an idle process alive", async () => {
  const directory = join(scratchDirectory(), "data");
  const path = repositoryPath("dist/test/bin/idle-runtime.js");
  const idle = new LiveProcess(spawn(process.execPath, [path, directory], { stdio: ["pipe", "pipe", "inherit"] }));
  await idle.line(/^ready$/);
  const client = await IpcClient.connect(directory, { clock: systemClock() });
  const closed = new Promise<void>((resolve) => client.onClose(() => resolve()));
  const streamError = client
    .stream("events")
    .next()
    .catch((error: unknown) => error);
  idle.child.stdin?.end();
  assert.is(await idle.exited(), 0);
  await closed;
  assert.ok(isKronError(await streamError, "KRON_DISCONNECTED"));
});

test("commands that need a runtime exit with 4 when Kron is stopped", () => {
  for (const args of [
    ["job", "retry", "--timer", "quick"],
    ["timer", "trigger", "quick"],
    ...[
      ["runtime", "status"],
      ["runtime", "shutdown"],
    ],
  ]) {
    const { exitCode, stdout, stderr } = kron([...args, ...dataDirArgs]);
    assert.equal([exitCode, stdout], [4, ""], args.join(" "));
    assert.match(stderr, /^kron: Kron isn't running in .*\nhint: Start your app/);
  }
  assert.is(kron(["timer", "trigger", "quick", "--offline", ...dataDirArgs]).exitCode, 2);
});

test("timers can be paused, resumed, and cancelled while Kron is stopped", () => {
  json("timer", "add", "bad", "--every", "1h", "--http", "http://127.0.0.1:9/");
  const { changed, runtime } = json("timer", "pause", "bad") as { changed: boolean; runtime: Record<string, unknown> };
  assert.equal([changed, runtime.state, runtime.pid, runtime.via], [true, "stopped", null, "files"]);
  assert.is(timer("bad").state, "paused");
  assert.is(json("timer", "pause", "bad").changed, false);
  assert.is(kron(["timer", "resume", "bad", ...dataDirArgs]).stdout, "bad: resumed\n");
  assert.is(timer("bad").state, "scheduled");
  assert.is(kron(["timer", "cancel", "bad", ...dataDirArgs]).stdout, "bad: cancelled\n");
  assert.is(timer("bad").state, "cancelled");
  assert.is(kron(["timer", "pause", "none", ...dataDirArgs]).exitCode, 3);
  assert.equal(json("doctor").problems, []);
});

test("timer add writes directly to the directory while Kron is stopped", () => {
  const added = json("timer", "add", "later", "--after", "5m", "--http", "http://127.0.0.1:9/");
  assert.equal([added.action, added.via], ["created", "files"]);
  assert.is(json("timer", "add", "later", "--after", "5m", "--http", "http://127.0.0.1:9/").action, "updated");
  assert.is(json("timer", "add", "later", "--after", "9m", "--http", "http://127.0.0.1:9/").action, "updated");
  assert.is(timer("later").state, "scheduled");
  const result = kron(["timer", "add", "other", "--every", "1h", ...dataDirArgs, "--", "true"]);
  assert.match(result.stderr, /^note: Kron isn't running in /);
  const missing = kron(["timer", "add", "other", "--every", "1h", "--module", "/srv/none.js", ...dataDirArgs]);
  assert.match(missing.stderr, /\nnote: module \/srv\/none.js not found; the timer will fail until that's fixed\n$/);
  assert.equal(json("doctor").problems, []);
});

test("changing only the payload preserves the due time for --at, --every, and --cron, online or offline", async () => {
  const directory = join(scratchDirectory(), "data");
  const nextRuns = (payload: number): unknown[] =>
    [
      ["--at", "2099-01-01T00:00Z"],
      ["--every", "1h"],
      ["--every", "1h", "--overlap", "skip"],
      ["--cron", "0 0 1 1 *"],
    ].map((schedule, number) => {
      const command = ["timer", "add", `timer-${number}`, ...schedule, "--http", "http://127.0.0.1:9/"];
      const added = kronJson([...command, "--payload", String(payload), "--data-dir", directory]);
      return [added.nextRunAtMs, added.action === (payload === 1 ? "created" : "updated")];
    });
  const first = nextRuns(1);
  assert.ok(first.flat().every(Boolean));
  assert.equal(nextRuns(2), first);
  const live = await startRuntime(directory);
  assert.equal(nextRuns(3), first);
  await live.kill();
  assert.equal(nextRuns(4), first);
});

test.run();
