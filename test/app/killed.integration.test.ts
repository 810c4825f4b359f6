/** Killing the leader also kills its child processes, and the next leader retries their runs. */

import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { createKron, freshDirectory, nextRun, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("child processes of a killed leader");
const leaderPath = fileURLToPath(new URL("./command-leader.js", import.meta.url));

test.after(removeDirectories);

/** Returns the combined output of the timer's runs. */
function logOf(dataDir: string): string {
  const directory = join(dataDir, "logs", "runs", "t");
  if (!existsSync(directory)) return "";
  return readdirSync(directory)
    .map((name) => readFileSync(join(directory, name), "utf8"))
    .join("");
}

test("killing the leader kills its commands, and the interrupted runs are retried", async () => {
  const dataDir = freshDirectory();
  const file = join(dataDir, "..", "pids");
  const leader = spawn(process.execPath, [leaderPath, dataDir, file], { stdio: ["ignore", "inherit", "inherit"] });
  const closed = new Promise((resolve) => leader.once("close", resolve));
  let pids: number[] = [];
  const hasPids = (): boolean => {
    try {
      pids = readFileSync(file, "utf8").trim().split(" ").map(Number);
    } catch {
      // The command hasn't started yet.
    }
    return pids.length === 2;
  };
  await until(hasPids, "the command is running");
  // Output that's still in the pipe is lost when the leader is killed.
  await until(() => logOf(dataDir).includes("working"), "the output is in the log");
  assert.equal(pids.map(isAlive), [true, true]);
  leader.kill("SIGKILL");
  await closed;
  await until(() => !pids.some(isAlive), "the command and its child have exited");

  const kron = createKron({ dataDir });
  const succeeded = nextRun(kron, "RUN_SUCCEEDED");
  await kron.start();
  await succeeded;
  const [entry] = await kron.timers.history("t");
  await kron.shutdown();
  assert.equal([entry?.attempts, entry?.failures.map(({ outcome }) => outcome)], [2, ["LOST"]]);
  assert.match(logOf(dataDir), /"attempt":1,.*\nworking\n$/);
});

test("killing the leader kills its module hosts, even if a module never returns", async () => {
  const dataDir = freshDirectory();
  const baseDir = freshDirectory();
  mkdirSync(baseDir, { recursive: true });
  writeFileSync(
    join(baseDir, "stays.mjs"),
    `import { writeFileSync } from "node:fs";
     export default ({ attempt }) => {
       if (attempt > 1) return "second";
       writeFileSync(new URL("pid", import.meta.url), String(process.pid));
       for (;;);
     };`,
  );
  const moduleLeaderPath = fileURLToPath(new URL("./module-leader.js", import.meta.url));
  const leader = spawn(process.execPath, [moduleLeaderPath, dataDir, baseDir], {
    stdio: ["ignore", "inherit", "inherit"],
  });
  const closed = new Promise((resolve) => leader.once("close", resolve));
  const pidOf = (): number => (existsSync(join(baseDir, "pid")) ? Number(readFileSync(join(baseDir, "pid"))) : 0);
  await until(() => pidOf() > 0, "the module is running");
  assert.ok(isAlive(pidOf()) && pidOf() !== leader.pid);
  leader.kill("SIGKILL");
  await closed;
  await until(() => !isAlive(pidOf()), "the host has exited");

  const kron = createKron({ dataDir, baseDir });
  const succeeded = nextRun(kron, "RUN_SUCCEEDED");
  await kron.start();
  await succeeded;
  const [entry] = await kron.timers.history("t");
  await kron.shutdown();
  assert.equal([entry?.result, entry?.failures.map(({ outcome }) => outcome)], ["second", ["LOST"]]);
});

test.run();
