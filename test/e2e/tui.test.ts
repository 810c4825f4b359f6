/**
 * `kron tui` on pipes that claim to be a terminal, so that it needs no tmux. `test/tui` has the tests in a real
 * terminal.
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { killOnExit } from "../../scripts/harness/processes.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { programPath, scratchDirectory } from "../bin/command-line.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("kron tui, end to end");

const fakeTerminal = `data:text/javascript,
  Object.assign(process.stdin, { isTTY: true, setRawMode() {} });
  Object.assign(process.stdout, { isTTY: true, columns: 120, rows: 40 });`;

test("shows a running app's timers, triggers one, and quits", async () => {
  const dataDir = scratchDirectory();
  const kron = new Kron({ dataDir, logger: quiet });
  let runCount = 0;
  await kron.schedule("nightly-report", { every: "24h" }, () => (runCount += 1));
  await kron.start();

  const args = ["--import", fakeTerminal, programPath, "tui", "--data-dir", dataDir];
  const tui = spawn(process.execPath, args, { detached: true, env: { ...process.env, TERM: "xterm-256color" } });
  const closed = once(tui, "close");
  killOnExit(tui);
  let screen = "";
  for (const stream of [tui.stdout, tui.stderr]) stream.on("data", (chunk) => (screen += chunk));

  /** The TUI only redraws what changed, so wait for a single word that appears after the key press. */
  async function press(key: string, expected: string): Promise<void> {
    screen = "";
    tui.stdin.write(key);
    await until(
      () => screen.includes(expected),
      () => `"${expected}" in: ${screen}`,
    );
  }

  await until(() => screen.includes("live"), "a connection to the app");
  await press("4", "SCHEDULE");
  await until(() => screen.includes("scheduled"), "the timer is listed");
  await press("t", "now?");
  tui.stdin.write("y");
  await until(
    () => runCount === 1,
    () => `a run in: ${screen}`,
  );
  tui.stdin.end("q");

  assert.equal(await closed, [0, null]);
  await kron.shutdown();
});

test.run();
