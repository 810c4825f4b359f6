import { spawnSync } from "node:child_process";
import { closeSync, openSync, writeSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { withConnection } from "../../../bin/connect/connect.ts";
import { createContext } from "../../../bin/context.ts";
import { formatProgressLine, ProgressLine, type ProgressState } from "../../../bin/format/progress.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { displayWidth } from "../../../src/text/width.ts";
import { suite } from "../../support/suite.ts";
import { hasTmux, Terminal } from "../../tui/tmux.ts";
import { exampleDirectory, kron, scratchDirectory } from "../command-line.ts";

const test = suite("progress indicator");

const mebibyte = 1024 * 1024;
const journal: ProgressState = {
  what: "reading the journal",
  unit: "bytes",
  done: 450 * mebibyte,
  total: 1_000 * mebibyte,
  elapsedMs: 4_500,
};

test("shows the label, percentage, amount, rate, and time remaining, as space allows", () => {
  assert.equal(
    [120, 79, 59, 58, 40, 20].map((width) => formatProgressLine(journal, width, true)),
    [
      `reading the journal   45%  ${"█".repeat(18)}${"░".repeat(22)}  450.0 MiB of 1000.0 MiB  100.0 MiB/s  5s left`,
      `reading the journal   45%  ${"█".repeat(13)}${"░".repeat(17)}  100.0 MiB/s  5s left`,
      "reading the journal   45%  ████░░░░░░  100.0 MiB/s  5s left",
      "reading the journal   45%  100.0 MiB/s  5s left",
      "reading the journal   45%  5s left",
      "reading the journal…",
    ],
  );
});

test("shows the amount, rate, and elapsed time when the total is unknown", () => {
  const work = { what: "writing timers", unit: "timers", done: 123_456, total: undefined, elapsedMs: 61_000 };
  assert.is(formatProgressLine(work, 80, true), "writing timers  123,456 timers  2,024/s  1m 1s");
  assert.is(formatProgressLine({ ...work, done: 0, elapsedMs: 0 }, 80, true), "writing timers  0 timers  0s");
  assert.is(formatProgressLine({ ...work, unit: "", done: 0 }, 80, true), "writing timers  1m 1s");
});

test("caps at 100%, never rounds up to it, and supports ASCII bars", () => {
  assert.match(
    formatProgressLine({ ...journal, done: 1_000 * mebibyte - 1 }, 60, false),
    / 99% {2}#+\. {2}\S+ MiB\/s {2}1s left$/,
  );
  assert.match(
    formatProgressLine({ ...journal, done: 2_000 * mebibyte }, 60, false),
    /100% {2}#+ {2}\S+ MiB\/s {2}1s left$/,
  );
  assert.match(formatProgressLine({ ...journal, done: 0 }, 60, false), / {2}0% {2}\.+/);
});

test("never exceeds the available width", () => {
  for (let width = 1; width <= 200; width++) {
    for (const work of [journal, { ...journal, total: undefined }]) {
      assert.ok(displayWidth(formatProgressLine(work, width, true)) <= width, String(width));
    }
  }
});

function createProgressLine(width: number | undefined) {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const written: string[] = [];
  const write = (text: string): void => {
    written.push(text);
  };
  return { clock, written, line: new ProgressLine({ width, isUnicode: false, write }, clock) };
}

test("in a terminal, stays hidden for short work, and otherwise updates in place and clears", async () => {
  const { clock, written, line } = createProgressLine(40);
  line.begin("reading", "bytes", 100);
  await clock.advance(299);
  line.add(50, "bytes");
  line.clear();
  assert.equal(written, []);
  line.begin("reading", "bytes", 100);
  line.add(50, "bytes");
  line.add(7, "pages");
  await clock.advance(1_000);
  assert.ok(/^reading {3}50% /.test(written[0] ?? "") && written[0]?.endsWith("\u001b[K\n"), written[0]);
  assert.ok(written[1]?.startsWith("\u001b[1A\rreading   50%"), written[1]);
  assert.ok(written.length <= 11, "at most ten updates per second");
  line.clear();
  assert.is(written.at(-1), "\u001b[1A\r\u001b[J");
  const count = written.length;
  line.clear();
  await clock.advance(5_000);
  assert.is(written.length, count, "nothing is written after clear()");
});

test("draws nothing after end(), even for new work", async () => {
  const { clock, written, line } = createProgressLine(40);
  line.begin("reading", "bytes", 100);
  await clock.advance(1_000);
  line.end();
  line.begin("reading", "bytes", 100);
  await clock.advance(1_000);
  assert.is(written.at(-1), "\u001b[1A\r\u001b[J");
});

test("redraws from add() when the work blocks the event loop", async () => {
  const { clock, written, line } = createProgressLine(40);
  line.begin("reading", "bytes");
  line.clear();
  await clock.advance(400);
  for (let step = 0; step < 16; step++) line.add(1, "bytes");
  assert.is(written.length, 1);
  assert.match(written[0] ?? "", /^reading {2}8 bytes/);
});

test("prints a full line periodically when there's no terminal", async () => {
  const { clock, written, line } = createProgressLine(undefined);
  line.begin("reading", "bytes", 100);
  line.add(25, "bytes");
  await clock.advance(4_100);
  assert.is(written.length, 2);
  for (const text of written) assert.match(text, /^reading {3}25% {2}#+\.+ {2}25 bytes of 100 bytes .*\n$/);
  line.clear();
  assert.is(written.length, 2);
});

const itemLine = (id: string): string =>
  JSON.stringify({ kind: "timer", id, status: "active", options: { every: "1h" }, anchorMs: 0, nextAtMs: null });

if (hasTmux()) {
  test("shows import progress in a terminal and clears it, even after an error", async () => {
    const pipe = join(scratchDirectory(), "lines");
    assert.is(spawnSync("mkfifo", [pipe]).status, 0);
    const terminal = new Terminal(["import", pipe, "--data-dir", join(scratchDirectory(), "data")], { columns: 100 });
    const file = openSync(pipe, "w");
    writeSync(file, `${"x".repeat(10)}\n`);
    await terminal.shows(/reading lines {2}11 bytes/);
    writeSync(file, `${itemLine("a")}\n`);
    await terminal.shows(/reading lines {2}1\d\d bytes/);
    closeSync(file);
    const screen = await terminal.shows(/exited with 2/);
    assert.not.match(screen, /reading lines/);
    assert.match(screen, /^before\n(kron: |line 1: )/);
    terminal.close();
  });
}

test("shows progress on a pipe only with --progress, and never with --json", async () => {
  const dataDir = await exampleDirectory();
  for (const extraArgs of [[], ["--json", "--progress"]]) {
    assert.is(kron(["journal", "verify", "--data-dir", dataDir, ...extraArgs]).stderr, "");
  }
  // That command finishes before any progress would appear, so check the setting too. The test runner's stderr may be a
  // terminal.
  const { isTTY } = process.stderr;
  process.stderr.isTTY = false;
  const contexts = [{}, { progress: true }, { progress: true, json: true }].map((options) => createContext(options));
  process.stderr.isTTY = isTTY;
  assert.equal(
    contexts.map(({ output }) => output.options.showsProgress),
    [false, true, false],
  );
});

test("a command has a phase to show while it connects, and while it works", async () => {
  const phases: string[] = [];
  const progress = { begin: (phase: string) => void phases.push(phase), add: () => undefined };
  const context = { ...createContext({ dataDir: await exampleDirectory() }), progress };

  assert.is(await withConnection(context, "read", async () => phases.at(-1)), "working");
  assert.is(phases[0], "connecting");
});

test.run();
