/** Tests `kron timer logs` against both stopped and live runtimes. */

import { spawn } from "node:child_process";
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { createLogRenderer } from "../../../bin/commands/process/app-logs.ts";
import { Output } from "../../../bin/format/output.ts";
import { TerminalSanitizer } from "../../../bin/format/printable.ts";
import { until } from "../../../scripts/harness/deadline.ts";
import { encodeMarker, type RunLogMarker } from "../../../src/output/run-log-format.ts";
import { runLogPath } from "../../../src/output/run-log-paths.ts";
import { createKron, freshDirectory, nextRun, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { exampleDirectory, kron, programPath } from "../command-line.ts";
import { KronProcess } from "../kron-process.ts";
import { plainOutput } from "../plain-output.ts";

const test = suite("kron timer logs");
const attemptLine = /^--- run_[0-9a-z]{10}, attempt 1, 20\d\d-\d\d-\d\d \d\d:\d\d:\d\d UTC$/;

test.after(removeDirectories);

/** Creates a data directory in which `command` has run twice. Run IDs are oldest first. */
async function commandDirectory(command: string): Promise<{ dataDir: string; runIds: string[] }> {
  const dataDir = freshDirectory();
  const runtime = createKron({ dataDir });
  await runtime.start();
  await runtime.schedule("Sends:mail", { every: "1h", command, shell: true });
  for (let run = 0; run < 2; run += 1) {
    const succeeded = nextRun(runtime, "RUN_SUCCEEDED");
    await runtime.timers.trigger("Sends:mail");
    await succeeded;
  }
  const history = await runtime.timers.history("Sends:mail");
  await runtime.shutdown();
  return { dataDir, runIds: history.map(({ runId = "" }) => runId).reverse() };
}

test("shows the latest or requested run, with output on stdout and markers on stderr", async () => {
  const { dataDir, runIds } = await commandDirectory('printf "%s\\000\\033[31mred" $KRON_RUN_ID');
  const newest = kron(["timer", "logs", "Sends:mail", "--data-dir", dataDir]);
  assert.is(newest.stdout, `${runIds[1]}\u0000\u001b[31mred`);
  assert.match(newest.stderr.trim(), attemptLine);
  assert.is(newest.exitCode, 0);
  const first = kron(["timer", "logs", "Sends:mail", "--run", runIds[0] ?? "", "--data-dir", dataDir]);
  assert.is(first.stdout, `${runIds[0]}\u0000\u001b[31mred`);
  assert.is(kron(["timer", "logs", runIds[0] ?? "", "--data-dir", dataDir]).stdout, first.stdout);
  assert.is(kron(["timer", "logs", "run_zzzzzzzzzz", "--data-dir", dataDir]).exitCode, 3);
  const followed = kron(["timer", "logs", "Sends:mail", "-f", "--data-dir", dataDir]);
  assert.equal([followed.stdout, followed.exitCode], [newest.stdout, 0]);
});

test("--json lines include the run ID and attempt", async () => {
  const { dataDir, runIds } = await commandDirectory("echo one; printf '\\033two'");
  const { stdout } = kron(["timer", "logs", "Sends:mail", "--json", "--data-dir", dataDir]);
  const lines = stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  const common = { version: 1, timerId: "Sends:mail", runId: runIds[1], attempt: 1 };
  const { atMs, ...first } = lines[0] ?? {};
  assert.type(atMs, "number");
  assert.equal(first, { ...common, kind: "attempt" });
  assert.equal(lines.slice(1), [
    { ...common, kind: "line", line: "one" },
    { ...common, kind: "line", line: "\u001btwo" },
  ]);
});

test("handles a timer with no output, an unknown timer, and an unknown run", async () => {
  const dataDir = await exampleDirectory();
  const none = kron(["timer", "logs", "fixed", "--data-dir", dataDir]);
  assert.equal(
    [none.exitCode, none.stdout],
    [0, "(no runs have written to context.log; for console.log output, check your app's logs or `kron logs`)\n"],
  );
  const unknown = kron(["timer", "logs", "fixd", "--data-dir", dataDir]);
  assert.is(unknown.exitCode, 3);
  assert.match(unknown.stderr, /Did you mean "fixed"\?/);
  assert.is(kron(["timer", "logs", "fixd", "-f", "--data-dir", dataDir]).exitCode, 3);
  const run = kron(["timer", "logs", "fixed", "--run", "run_0000000001", "--data-dir", dataDir]);
  assert.is(run.exitCode, 3);
  assert.match(run.stderr, /No output found for run_0000000001/);
  const invalid = kron(["timer", "logs", "fixed", "--run", "../../x", "--data-dir", dataDir]);
  assert.is(invalid.exitCode, 2);
  assert.is(kron(["timer", "logs", "fixed", "--data-dir", join(dataDir, "nowhere")]).exitCode, 3);
});

test("omits the context.log hint for a command with no output", async () => {
  const { dataDir } = await commandDirectory("true");
  assert.is(kron(["timer", "logs", "Sends:mail", "--data-dir", dataDir]).stdout, "(no runs have produced output)\n");
  // After importing a crontab, users tend to type the program's name instead of the ID.
  assert.match(kron(["timer", "logs", "mail", "--data-dir", dataDir]).stderr, /Did you mean "Sends:mail"\?/);
});

test("still shows a removed timer's output, since its jobs outlive it", async () => {
  const { dataDir } = await commandDirectory("echo kept");
  assert.is(kron(["timer", "remove", "Sends:mail", "--data-dir", dataDir]).exitCode, 0);
  assert.is(kron(["timer", "logs", "Sends:mail", "--data-dir", dataDir]).stdout, "kept\n");
});

test("-f follows every attempt until the run finishes", async () => {
  const dataDir = freshDirectory();
  const gate = join(dataDir, "..", "gate");
  const runtime = createKron({ dataDir });
  await runtime.start();
  const text = `echo "started $KRON_ATTEMPT"; while [ ! -e "${gate}" ]; do sleep 0.05; done; echo over; exit $((2 - KRON_ATTEMPT))`;
  await runtime.schedule("t", { after: "1h", command: text, shell: true, retry: { base: 1 } });
  const follower = spawn(process.execPath, [programPath, "timer", "logs", "t", "-f", "--data-dir", dataDir], {
    env: { ...process.env, TZ: "UTC" },
  });
  let [printed, messages] = ["", ""];
  follower.stdout.on("data", (bytes: Buffer) => {
    printed += bytes.toString();
  });
  follower.stderr.on("data", (bytes: Buffer) => {
    messages += bytes.toString();
  });
  const closed = new Promise<number | null>((resolve) => follower.once("close", resolve));
  await until(() => messages.includes("waiting for a run"), "the follower is waiting");
  const succeeded = nextRun(runtime, "RUN_SUCCEEDED");
  await runtime.timers.trigger("t");
  await until(() => printed.includes("started 1"), "the output so far is shown");
  assert.not.match(printed, /over/);
  writeFileSync(gate, "");
  await succeeded;
  assert.is(await closed, 0);
  assert.is(printed.replace(/\n+/g, "\n"), "started 1\nover\nstarted 2\nover\n");
  assert.match(messages, /attempt 2,/);
  await runtime.shutdown();
});

test("-f finds a run that logs and finishes between two polls", async () => {
  const dataDir = freshDirectory();
  const runtime = createKron({ dataDir });
  await runtime.start();
  await runtime.schedule("t", { every: "1h" }, ({ log }) => log.info("quick"));
  const follower = new KronProcess(["timer", "logs", "t", "-f", "--data-dir", dataDir]);
  try {
    await follower.waitForStderr(/waiting for a run/);
    await runtime.timers.trigger("t");
    await until(() => follower.stdout.includes("quick"), "the line is shown");
    assert.is((await follower.exited()).exitCode, 0);
  } finally {
    follower.child.kill();
    await runtime.shutdown();
  }
});

test("terminal output keeps colors and escapes all other control sequences", () => {
  const cases: readonly (readonly [string, string])[] = [
    ["plain\ttext\nline\n", "plain\ttext\nline\n"],
    ["\u001b[1;31mred\u001b[0m\n", "\u001b[1;31mred\u001b[0m\n\u001b[0m"],
    ["\u001b]0;title\u0007\u001b[2Jx\n", "\\u001b]0;title\\u0007\\u001b[2Jx\n"],
    ["\u001b[31", "\\u001b[31\n"],
    ["a\r\nb\rc\n", "a\nb\\rc\n"],
    ["end\r", "end\\r\n"],
    ["\u202eevil\u009b31m\n", "\\u202eevil\\u009b31m\n"],
    ["täxt 💥", "täxt 💥\n"],
  ];
  for (const [text, expected] of cases) {
    const bytes = Buffer.from(text, "utf8");
    for (const size of [1, 2, 3, 100]) {
      const terminal = new TerminalSanitizer(true);
      let shown = "";
      for (let at = 0; at < bytes.length; at += size) shown += terminal.push(bytes.subarray(at, at + size));
      assert.is(shown + terminal.end(), expected, JSON.stringify(text));
    }
  }
  const plain = new TerminalSanitizer(false);
  assert.is(plain.push(Buffer.from("\u001b[31mred\u001b[0m\n")) + plain.end(), "red\n");
});

/** An `Output` that captures both streams in one string. */
class TextOutput extends Output {
  text = "";

  override bytes(bytes: Uint8Array): void {
    this.text += Buffer.from(bytes).toString();
  }

  override message(text: string): void {
    this.text += `${text}\n`;
  }

  override jsonLine(value: object): void {
    this.text += `${JSON.stringify(value)}\n`;
  }

  override flush(): void {
    // Nothing is buffered.
  }
}

const marks: readonly RunLogMarker[] = [
  { kind: "attempt", attempt: 1, atMs: 1 },
  { kind: "truncated", maxBytes: 9 },
  { kind: "lost", bytes: 7 },
];

test("prints each marker on its own line in a terminal", () => {
  const output = new TextOutput({
    isJson: false as const,
    isJsonLines: false,
    depth: "8",
    messageDepth: "none",
    width: 80,
    messageWidth: 80,
    showsProgress: false,
    isUnicode: true,
  });
  const renderer = createLogRenderer(output, { timerId: "t", runId: "run_1" }, () => "now");
  for (const mark of marks) {
    renderer.render({ kind: "mark", mark });
    renderer.render({ kind: "output", bytes: Buffer.from("\u001b[31mx") });
  }
  renderer.end();
  const messages = ["run_1, attempt 1, now", "output truncated at 9 bytes", "7 bytes of output couldn't be saved"];
  assert.is(output.text, messages.map((text) => `--- ${text}\n\u001b[31mx\u001b[0m\n`).join(""));
});

test("--json splits long lines instead of buffering them, and includes every marker", () => {
  const output = new TextOutput({ ...plainOutput, isJson: true });
  const renderer = createLogRenderer(output, { timerId: "t", runId: "run_1" });
  for (const mark of marks) renderer.render({ kind: "mark", mark });
  renderer.render({ kind: "output", bytes: Buffer.from("x".repeat(100_000)) });
  renderer.render({ kind: "output", bytes: Buffer.from("y\n") });
  renderer.end();
  const lines = output.text
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as { kind: string; line?: string; isPartial?: boolean; bytes?: number });
  assert.equal(
    lines.map(({ kind, line, isPartial }) => [kind, line?.length, isPartial]),
    [
      ["attempt", undefined, undefined],
      ["truncated", undefined, undefined],
      ["lost", undefined, undefined],
      ["line", 65_536, true],
      ["line", 100_000 - 65_536 + 1, undefined],
    ],
  );
  assert.is(lines[2]?.bytes, 7);
});

test("shows a placeholder for a marker's out-of-range time", async () => {
  const { dataDir, runIds } = await commandDirectory("echo");
  const path = runLogPath(dataDir, "Sends:mail", runIds[1] ?? "");
  writeFileSync(path, encodeMarker({ kind: "attempt", attempt: 1, atMs: Number.MAX_SAFE_INTEGER }));
  appendFileSync(path, encodeMarker({ kind: "truncated", maxBytes: 9 }));
  const { exitCode, stderr } = kron(["timer", "logs", "Sends:mail", "--data-dir", dataDir]);
  assert.is(exitCode, 0);
  assert.is(stderr, `--- ${runIds[1]}, attempt 1, ?\n--- output truncated at 9 bytes\n`);
});

test.run();
