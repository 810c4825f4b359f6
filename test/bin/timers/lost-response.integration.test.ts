/**
 * If the runtime exits during a write, the CLI falls back to the stored data. It must not apply a committed change a
 * second time.
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { ExitCode } from "../../../bin/exit-codes.ts";
import { until } from "../../../scripts/harness/deadline.ts";
import { suite } from "../../support/suite.ts";
import { kronJson, scratchDirectory } from "../command-line.ts";
import { KronProcess } from "../kron-process.ts";

const test = suite("a runtime that crashes before responding");

/** Starts a runtime that drops its first response containing `marker`. */
async function startRuntime(marker: string) {
  const directory = scratchDirectory();
  const location = ["--data-dir", join(directory, "data")];
  const preload = join(directory, "drop-response.cjs");
  writeFileSync(
    preload,
    `const { prototype } = require("node:net").Socket;
    const { write } = prototype;
    prototype.write = function (chunk, ...rest) {
      if (!Buffer.from(chunk).includes(${JSON.stringify(marker)})) return write.call(this, chunk, ...rest);
      prototype.write = write;
      console.error("response dropped");
      return true;
    };`,
  );
  const env = { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` };
  const runtime = new KronProcess(["runtime", "start", ...location], { env });
  await runtime.waitForStderr(/Kron is ready/);
  return {
    location,
    states: () => (kronJson(["timer", "list", ...location]).timers as { state: string }[]).map(({ state }) => state),
    /** Runs a command, kills the runtime after `beforeCrash`, and resolves to the command's exit code. */
    async crashDuring(args: readonly string[], beforeCrash?: () => unknown, afterCrash?: () => unknown) {
      const command = new KronProcess([...location, ...args]);
      await runtime.waitForStderr(/response dropped/);
      await beforeCrash?.();

      // A dying process can close its socket before it releases its lock.
      command.child.kill("SIGSTOP");
      runtime.child.kill("SIGKILL");
      await runtime.exited();
      await afterCrash?.();
      command.child.kill("SIGCONT");
      return (await command.exited()).exitCode;
    },
  };
}

test("a bulk change finishes on the stored data", async () => {
  const { location, states, crashDuring } = await startRuntime("changedCount");
  for (const id of ["a", "b"]) kronJson(["timer", "add", id, "--every", "1h", "--task", "mail", ...location]);
  assert.is(await crashDuring(["timer", "remove", "--all"]), 0);
  assert.is(states().length, 0);
});

test("timer add doesn't schedule a job again after it has run", async () => {
  const { states, crashDuring } = await startRuntime("action");
  const completed = () => until(() => states().includes("completed"), "the job has completed");
  assert.is(await crashDuring(["timer", "add", "job", "--after", "0s", "--", process.execPath, "-v"], completed), 0);
  assert.equal(states(), ["completed"]);
});

test("enqueue --unique waiting doesn't bring back a job that has since been cancelled", async () => {
  const { location, crashDuring } = await startRuntime("isDuplicate");
  const cancel = () => kronJson(["job", "cancel", "job", ...location]);
  assert.is(await crashDuring(["enqueue", "mail", "--id", "job", "--unique", "waiting"], cancel), 0);
  assert.is((kronJson(["job", "status", "job", ...location]).job as { state: string }).state, "cancelled");
});

test("a command doesn't claim that nothing changed when another runtime has taken over", async () => {
  const { location, crashDuring } = await startRuntime("isDuplicate");
  let successor: KronProcess | undefined;
  const takeOver = () => {
    successor = new KronProcess(["runtime", "start", ...location]);
    return successor.waitForStderr(/Kron is ready/);
  };

  const exitCode = await crashDuring(["enqueue", "mail"], undefined, takeOver);
  successor?.child.kill("SIGTERM");
  await successor?.exited();

  assert.is((kronJson(["job", "list", ...location]).jobs as unknown[]).length, 1);
  assert.is(exitCode, ExitCode.UNREACHABLE);
});

test.run();
