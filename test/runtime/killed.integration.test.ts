/** Killing the leader also kills its child processes, and the next leader retries their runs. */

import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import * as assert from "uvu/assert";
import { until } from "../support/deadline.ts";
import { isAlive } from "../support/processes.ts";
import { freshDirectory, make, nextRun, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("child processes of a killed leader");
const ownerPath = fileURLToPath(new URL("./command-owner.js", import.meta.url));

test.after(removeDirectories);

/** Returns the combined output of the timer's runs. */
function logOf(dataDir: string): string {
  const folder = join(dataDir, "logs", "runs", "t");
  if (!existsSync(folder)) return "";
  return readdirSync(folder)
    .map((name) => readFileSync(join(folder, name), "utf8"))
    .join("");
}

test("killing the leader kills its commands, and the interrupted runs are retried", async () => {
  const dataDir = freshDirectory();
  const file = join(dataDir, "..", "pids");
  const owner = spawn(process.execPath, [ownerPath, dataDir, file], { stdio: ["ignore", "inherit", "inherit"] });
  const closed = new Promise((resolve) => owner.once("close", resolve));
  let pids: number[] = [];
  const areThere = (): boolean => {
    try {
      pids = readFileSync(file, "utf8").trim().split(" ").map(Number);
    } catch {
      // The command hasn't started yet.
    }
    return pids.length === 2;
  };
  await until(areThere, "the command is running");
  // Output that's still in the pipe is lost when the leader is killed.
  await until(() => logOf(dataDir).includes("working"), "the output is in the log");
  assert.equal(pids.map(isAlive), [true, true]);
  owner.kill("SIGKILL");
  await closed;
  await until(() => !pids.some(isAlive), "the command and its child have exited");

  const kron = make({ dataDir });
  const ended = nextRun(kron, "RUN_SUCCEEDED");
  await kron.start();
  await ended;
  const [entry] = await kron.history("t");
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
  const ownerPath = fileURLToPath(new URL("./module-owner.js", import.meta.url));
  const owner = spawn(process.execPath, [ownerPath, dataDir, baseDir], { stdio: ["ignore", "inherit", "inherit"] });
  const closed = new Promise((resolve) => owner.once("close", resolve));
  const pidOf = (): number => (existsSync(join(baseDir, "pid")) ? Number(readFileSync(join(baseDir, "pid"))) : 0);
  await until(() => pidOf() > 0, "the module is running");
  assert.ok(isAlive(pidOf()) && pidOf() !== owner.pid);
  owner.kill("SIGKILL");
  await closed;
  await until(() => !isAlive(pidOf()), "the host has exited");

  const kron = make({ dataDir, baseDir });
  const ended = nextRun(kron, "RUN_SUCCEEDED");
  await kron.start();
  await ended;
  const [entry] = await kron.history("t");
  await kron.shutdown();
  assert.equal([entry?.result, entry?.failures.map(({ outcome }) => outcome)], ["second", ["LOST"]]);
});

test.run();
