/**
 * Checks, with real processes, that no child outlives its parent. The tests kill the parent in each phase, and the
 * reaper too.
 */

import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { isAlive } from "../../../scripts/harness/processes.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Reaper } from "../../../src/system/process/reaper.ts";
import { systemClock, systemRandom } from "../../../src/system/system.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("reaper");
const parentPath = fileURLToPath(new URL("../../supervisor/reaper-parent.js", import.meta.url));

interface Parent {
  readonly process: ChildProcess;
  /** Returns the most recently reported PID for `name`. */
  pid(name: "child" | "reaper"): number;
  lines(): string[];
  /** Resolves once the parent has printed `line`. */
  waitForLine(line: string): Promise<void>;
}

const plain = "echo up; exec sleep 300";
/** Ignores SIGTERM from the moment it prints "up". Its subprocesses do too. */
const stubborn = "trap '' TERM; echo up; while :; do sleep 1; done";
const busy = "trap '' TERM; echo up; while :; do :; done";

const started: number[] = [];

function spawnParent(phase: string, text: string, graceMs = 300): Parent {
  const script = 'ulimit -n 256; exec "$0" "$@"';
  const parent = spawn("/bin/sh", ["-c", script, process.execPath, parentPath, phase, String(graceMs), text], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  let printed = "";
  parent.stdout.on("data", (bytes: Buffer) => {
    printed += bytes.toString();
  });
  const lines = (): string[] => printed.split("\n");
  const pid = (name: string): number => {
    const line = lines().findLast((text) => text.startsWith(`${name} `) && !text.endsWith("undefined"));
    const found = Number(line?.split(" ")[1]);
    if (found > 0) started.push(found);
    return found;
  };
  return {
    process: parent,
    pid,
    lines,
    waitForLine: async (line) => void (await until(() => lines().includes(line), `the parent prints ${line}`)),
  };
}

async function assertBothExit(parent: Parent): Promise<void> {
  const [child, reaper] = [parent.pid("child"), parent.pid("reaper")];
  assert.ok(child > 1 && reaper > 1, "both were started");
  await until(() => !isAlive(child), "the child is gone");
  await until(() => !isAlive(reaper), "the reaper is gone");
}

test.after(() => {
  // There's nothing to clean up unless a test failed.
  for (const pid of new Set(started)) if (isAlive(pid)) process.kill(pid, "SIGKILL");
});

test("liveGroups() still finds a group when this process is out of file descriptors", () => {
  const child = spawn("sleep", ["300"], { detached: true, stdio: "ignore" });
  const script = `import { openSync, writeSync } from "node:fs";
    import { liveGroups } from "${new URL("../../../src/system/process/reaper.js", import.meta.url)}";
    try { for (;;) openSync("/dev/null", "r"); } catch {}
    writeSync(1, String(liveGroups(${child.pid}, "none")));`;
  const command = 'ulimit -n 256; exec "$0" --input-type=module -e "$1"';
  const { stdout } = spawnSync("/bin/sh", ["-c", command, process.execPath, script], { encoding: "utf8" });
  child.kill();
  assert.is(stdout, String(child.pid));
});

test("a child exits when its parent is killed", async () => {
  const parent = spawnParent("watched", plain);
  await parent.waitForLine("up");
  await parent.waitForLine("ready");
  assert.ok(isAlive(parent.pid("child")));
  parent.process.kill("SIGKILL");
  await assertBothExit(parent);
});

test("a child that ignores SIGTERM is killed after the grace period", async () => {
  const parent = spawnParent("watched", stubborn);
  await parent.waitForLine("up");
  await parent.waitForLine("ready");
  parent.process.kill("SIGKILL");
  await assertBothExit(parent);
});

test("a CPU-bound child is killed after the grace period", async () => {
  const parent = spawnParent("watched", busy);
  await parent.waitForLine("up");
  await parent.waitForLine("ready");
  parent.process.kill("SIGKILL");
  await assertBothExit(parent);
});

test("grandchildren in the process group are killed too", async () => {
  const parent = spawnParent("watched", "sleep 300 & echo grandchild $!; echo up; wait");
  await parent.waitForLine("up");
  await parent.waitForLine("ready");
  const grandchild = Number(
    parent
      .lines()
      .find((line) => line.startsWith("grandchild"))
      ?.split(" ")[1],
  );
  assert.ok(isAlive(grandchild));
  parent.process.kill("SIGKILL");
  await assertBothExit(parent);
  await until(() => !isAlive(grandchild), "the grandchild is gone");
});

test("a child is reaped if its parent dies before the reaper has read the child's PID", async () => {
  const parent = spawnParent("early", plain);
  await new Promise((resolve) => parent.process.once("close", resolve));
  await assertBothExit(parent);
});

if (process.platform === "linux") {
  test("a child is reaped if its parent dies between spawning and registering it", async () => {
    const parent = spawnParent("expected", plain);
    await new Promise((resolve) => parent.process.once("close", resolve));
    await assertBothExit(parent);
  });
} else {
  test.skip("a child is reaped if its parent dies between spawning and registering it", "requires /proc");
}

test("a child is reaped when its parent exits without cleaning up", async () => {
  const parent = spawnParent("exit", stubborn);
  await new Promise((resolve) => parent.process.once("close", resolve));
  await assertBothExit(parent);
});

test("a released child is left alone", async () => {
  const parent = spawnParent("released", plain);
  await parent.waitForLine("up");
  await parent.waitForLine("ready");
  parent.process.kill("SIGKILL");
  const [child, reaper] = [parent.pid("child"), parent.pid("reaper")];
  await until(() => !isAlive(reaper), "the reaper is gone");
  assert.ok(isAlive(child));
  process.kill(child, "SIGKILL");
});

test("close() stops all watched processes and the reaper", async () => {
  const parent = spawnParent("closed", plain);
  await parent.waitForLine("ready");
  await assertBothExit(parent);
  parent.process.kill("SIGKILL");
});

test("a killed reaper is restarted with the current list of children", async () => {
  const parent = spawnParent("watched", plain);
  await parent.waitForLine("up");
  await parent.waitForLine("ready");
  const first = parent.pid("reaper");
  process.kill(first, "SIGKILL");
  await until(() => parent.pid("reaper") !== first, "a new reaper has started");
  assert.is(parent.lines().filter((line) => line.startsWith("warned")).length, 1);
  parent.process.kill("SIGKILL");
  await assertBothExit(parent);
});

test("retries starting the reaper after running out of file descriptors", async () => {
  const parent = spawnParent("no-descriptors", plain);
  await until(() => parent.pid("reaper") > 1 || parent.process.exitCode !== null, "the reaper has started");
  assert.is(parent.process.exitCode, null);
  parent.process.kill("SIGKILL");
  await assertBothExit(parent);
});

test("retries starting the reaper if spawn throws", async () => {
  const clock = new VirtualClock();
  const reaper = new Reaper({ clock, random: systemRandom(), logger: quiet });
  const { PATH } = process.env;
  // This causes E2BIG, which `spawn` throws synchronously, as it does ENOMEM.
  process.env.PATH = "x".repeat(4 << 20);
  try {
    reaper.prepareSpawn();
    await clock.advance("2s");
    assert.is(reaper.pid, undefined);
  } finally {
    process.env.PATH = PATH;
  }
  await clock.advance("1s");
  assert.ok(reaper.pid);
  reaper.close();
});

test("the reaper ignores SIGTERM, SIGINT and SIGHUP", async () => {
  const parent = spawnParent("watched", plain);
  await parent.waitForLine("up");
  await parent.waitForLine("ready");
  for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"] as const) process.kill(parent.pid("reaper"), signal);
  parent.process.kill("SIGKILL");
  await assertBothExit(parent);
});

test("does nothing and warns once on a platform without process groups", () => {
  const warnings: string[] = [];
  const noop = (): void => undefined;
  const logger = { debug: noop, info: noop, error: noop, warn: (_: object, text: string) => warnings.push(text) };
  const reaper = new Reaper({ clock: systemClock(), random: systemRandom(), logger }, "win32");
  reaper.watch(4_711)();
  reaper.prepareSpawn().drop();
  reaper.watch(4_712)();
  reaper.close();
  assert.is(reaper.pid, undefined);
  assert.is(warnings.length, 1);
});

test.run();
