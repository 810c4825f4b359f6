/** Tests long-running commands whose terminal or pipe is blocked or closed. */

import { spawn, spawnSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { maxQueueBytes, OutputQueue } from "../../../bin/format/terminal.ts";
import { until } from "../../../scripts/harness/deadline.ts";
import { isAlive } from "../../../scripts/harness/processes.ts";
import { httpFileName } from "../../../src/host/storage/service-files.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";
import { programPath, scratchDirectory } from "../command-line.ts";
import { KronProcess, kronAsync } from "../kron-process.ts";

const test = suite("blocked and closed terminals");

test("OutputQueue writes in order, as fast as the reader accepts data", async () => {
  const harness = new QueueHarness();
  harness.capacity = 6;
  for (const line of ["one\n", "two\n", "three\n"]) harness.queue.add(Buffer.from(line));
  await harness.clock.advance("1m");
  assert.is(harness.text, "one\ntw");
  harness.capacity = 100;
  await harness.clock.advance("100ms");
  assert.equal([harness.text, harness.dropped], ["one\ntwo\nthree\n", []]);
});

test("OutputQueue drops the oldest complete lines when full and reports the count", async () => {
  const harness = new QueueHarness();
  const third = (letter: string): string => `${letter.repeat(maxQueueBytes / 3)}\n`;
  harness.capacity = 2;
  for (const piece of ["started\n", "a\nb\n", third("c"), third("d"), third("e"), "reason\n"])
    harness.queue.add(Buffer.from(piece));
  assert.equal(harness.dropped, []);
  harness.capacity = maxQueueBytes;
  await harness.clock.advance("100ms");
  assert.equal([harness.text.replace(/(.)\1+/g, "$1"), harness.dropped], ["started\nd\ne\nreason\n", [3]]);
});

test("OutputQueue.finish() waits up to 5 s for a slow reader and 1 s for a stalled one", () => {
  const finish = (bytes: number, bytesPerPause: number): number[] => {
    const harness = new QueueHarness();
    let nowMs = 0;
    harness.clock.monotonicMs = () => nowMs;
    harness.queue.add(Buffer.alloc(bytes));
    harness.queue.finish(() => {
      nowMs += 100;
      harness.capacity += bytesPerPause;
    });
    return [harness.text.length, nowMs];
  };
  assert.equal(finish(30, 1), [30, 3_000]);
  assert.equal(finish(99, 1), [50, 5_000]);
  assert.equal(finish(30, 0), [0, 1_000]);
});

test("OutputQueue loses only the output whose write failed", () => {
  const harness = new QueueHarness();
  harness.capacity = Number.NaN;
  harness.queue.add(Buffer.from("lost\n"));
  harness.capacity = 100;
  harness.queue.add(Buffer.from("kept\n"));
  assert.is(harness.text, "kept\n");
});

/** An app that prints 2 MB, followed by its PID and `FORCE_COLOR`. */
const noisyApp = `for (let i = 0; i < 2_000; i++) console.log("x".repeat(1_000));
console.log("app", process.pid, "colors", process.env.FORCE_COLOR);
setInterval(() => {}, 1_000);`;

const waitForLastLine = (directory: string): Promise<RegExpExecArray> => {
  const log = join(directory, ".kron", "logs", "app.log");
  const findLastLine = () =>
    existsSync(log) ? (/app (\d+) colors (\w+)/.exec(readFileSync(log, "utf8")) ?? undefined) : undefined;
  return until(findLastLine, "the app's last line is in the log");
};

test("an unread pipe doesn't block the app, its log, or the supervisor's shutdown", async () => {
  const directory = scratchDirectory();
  writeFileSync(join(directory, "app.js"), noisyApp);
  const run = new KronProcess(["supervise", "app.js"], { cwd: directory });
  run.child.stdout.pause();
  assert.is((await waitForLastLine(directory))[2], "undefined");
  run.child.kill("SIGTERM");
  assert.equal(await run.exited(), { exitCode: 0, signal: null });
});

test("captures output written just before process.exit(), even if the app has forked", async () => {
  const directory = scratchDirectory();
  writeFileSync(
    join(directory, "app.cjs"),
    `if (process.argv[2] === "fork") process.stdout.write("fork\\n", () => process.send("opened")), setInterval(() => {}, 1_000);
    else require("node:child_process").fork(__filename, ["fork"]).on("message", () => {
      process.stdout.write("row\\n".repeat(250_000));
      process.stdout.write("the reason");
      process.exit(1);
    });`,
  );
  const run = new KronProcess(["supervise", "app.cjs", "--restart", "never", "--drain", "100ms"], { cwd: directory });
  await run.exited();
  assert.ok(
    run.stdout === `app-0 | fork\n${"app-0 | row\n".repeat(250_000)}app-0 | the reason\n`,
    run.stdout.slice(-50),
  );
  assert.is(readFileSync(join(directory, ".kron", "logs", "app.log"), "utf8").slice(-14), "row\nthe reason");
});

/**
 * Runs a command in a terminal whose output is stopped, as with Ctrl-S. Prints the command's PID and later its exit
 * code, and closes the terminal when stdin ends. Written in Python because Node.js can't open a pty.
 */
const terminalProgram = `
import os, pty, sys, termios, threading
pid, terminal = pty.fork()
if pid == 0:
    termios.tcflow(1, termios.TCOOFF)
    os.execv(sys.argv[1], sys.argv[1:])
print(pid, flush=True)
threading.Thread(target=lambda: (os.read(0, 1), os.close(terminal)), daemon=True).start()
print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), flush=True)
`;

/** Closes any terminals left open by a failed test. */
const closers: (() => void)[] = [];
test.after(() => {
  for (const close of closers) close();
});

function inStoppedTerminal(args: readonly string[], cwd: string) {
  const env = { PATH: process.env.PATH, TERM: "xterm-256color" };
  const child = spawn("python3", ["-c", terminalProgram, process.execPath, programPath, ...args], { cwd, env });
  const close = (): void => void child.stdin.destroy();
  closers.push(close);
  let printed = "";
  child.stdout.on("data", (text) => {
    printed += text;
  });
  const number = async (line: number): Promise<number> =>
    Number(
      await until(
        () => printed.split("\n").slice(0, -1)[line],
        `output line ${line} from the terminal running ${args}`,
      ),
    );
  return { pid: () => number(0), exitCode: () => number(1), close };
}

const hasTerminals =
  process.platform !== "win32" && spawnSync("python3", ["-c", "from os import waitstatus_to_exitcode"]).status === 0;
if (!hasTerminals) test.skip("commands in a terminal", "Python 3.9 or later is not installed");
else {
  test("a supervisor keeps running in a stopped terminal, and exits with its app when the terminal closes", async () => {
    const directory = scratchDirectory();
    writeFileSync(join(directory, "app.js"), noisyApp);
    const terminal = inStoppedTerminal(["supervise", "app.js"], directory);
    const [, pid, colors] = await waitForLastLine(directory);
    assert.is(colors, "2");
    terminal.close();
    assert.is(await terminal.exitCode(), 0);
    assert.not.ok(isAlive(Number(pid)));
  });

  test("a runtime keeps running in a stopped terminal and exits on SIGTERM", async () => {
    const directory = scratchDirectory();
    writeFileSync(
      join(directory, "kron.config.json"),
      JSON.stringify({ timers: { touch: { every: "50ms", command: ["touch", "ran"] } } }),
    );
    const terminal = inStoppedTerminal(["runtime", "start"], directory);
    await until(() => existsSync(join(directory, "ran")), "the timer has run");
    process.kill(await terminal.pid(), "SIGTERM");
    assert.is(await terminal.exitCode(), 0);
  });

  test("a server and a worker keep running in stopped terminals, and exit when they close", async () => {
    const directory = scratchDirectory();
    const dataDir = join(directory, ".kron");
    const task = `export const talk = () => { console.log("started"); console.error("done"); writeFileSync("ran", ""); };`;
    writeFileSync(join(directory, "tasks.mjs"), `import { writeFileSync } from "node:fs"; ${task}`);
    const server = inStoppedTerminal(["server", "start", "--http", "127.0.0.1:0"], directory);
    await until(() => existsSync(join(dataDir, httpFileName)), "the server is listening");
    const worker = inStoppedTerminal(["worker", "start", "tasks.mjs"], directory);
    const { exitCode, stderr } = await kronAsync([
      "timer",
      "add",
      "once",
      "--after",
      "1ms",
      "--task",
      "talk",
      "--data-dir",
      dataDir,
    ]);
    assert.is(exitCode, 0, stderr);
    await until(() => existsSync(join(directory, "ran")), "the task has run");
    for (const terminal of [worker, server]) {
      terminal.close();
      assert.is(await terminal.exitCode(), 0);
    }
  });
}

test.run();

class QueueHarness {
  readonly clock = new VirtualClock();
  readonly dropped: number[] = [];
  /** How many more bytes the reader will accept. NaN makes writes fail. */
  capacity = 0;
  text = "";
  readonly queue = new OutputQueue({
    clock: this.clock,
    onDropped: (lineCount) => this.dropped.push(lineCount),
    write: (bytes) => {
      if (Number.isNaN(this.capacity)) throw new Error("the disk is full");
      const taken = bytes.subarray(0, this.capacity);
      this.capacity -= taken.length;
      this.text += Buffer.from(taken).toString();
      return taken.length;
    },
  });
}
