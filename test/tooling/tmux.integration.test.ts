/** Checks that tmux sessions don't outlive the tests that start them. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { until } from "../../scripts/harness/deadline.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { LiveProcess } from "../bin/live-process.ts";
import { suite } from "../support/suite.ts";
import { hasTmux } from "../tui/tmux.ts";

const test = suite("tmux");
const name = "a terminal exits when its test process is killed";

if (!hasTmux()) test.skip(name, "tmux is not installed");
else {
  test(name, async () => {
    const script = `
      import { Terminal } from ${JSON.stringify(new URL("../tui/tmux.js", import.meta.url).href)};
      const terminal = new Terminal(["1000"], { program: ["sleep"] });
      await terminal.shows(/before/);
      console.log(terminal.pid);
      setInterval(() => undefined, 1_000);`;
    // Put the child's temporary files where this test will clean them up.
    const env = { ...process.env, TMPDIR: scratchDirectory() };
    const child = spawn(process.execPath, ["--input-type=module", "-e", script], { env, stdio: "pipe" });
    const running = new LiveProcess(child);
    const pid = Number(await running.line(/^\d+$/));
    const exited = once(running.child, "exit");
    running.child.kill("SIGKILL");
    await exited;
    await until(() => !isAlive(pid), "the terminal's program to exit");
  });
}

test.run();
