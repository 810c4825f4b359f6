/**
 * Starts a child under a reaper, so that a test can kill the parent:
 *
 *     node reaper-parent.js <phase> <grace ms> <child's shell command>
 *
 * It prints `child <pid>`, `reaper <pid>`, then `ready`. The phases are:
 *
 * - `watched`: waits to be killed.
 * - `expected`: dies after spawning the child, but before registering it with the reaper.
 * - `early`: dies before the reaper can have read anything.
 * - `exit`: exits normally.
 * - `released`: unregisters the child.
 * - `closed`: closes the reaper and keeps running.
 * - `no-descriptors`: like `watched`, but has no free file descriptors when the reaper first starts.
 */

import { spawn } from "node:child_process";
import { closeSync, openSync, writeSync } from "node:fs";
import type { Logger } from "../../src/ports.ts";
import { Reaper } from "../../src/system/process/reaper.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";

const [phase = "", graceMs = "", command = ""] = process.argv.slice(2);
const noop = (): void => undefined;
const logger: Logger = {
  debug: noop,
  info: noop,
  error: noop,
  warn: (_fields, message) => print(`warned ${message}`),
};
const reaper = new Reaper({ clock: systemClock(), random: systemRandom(), logger, graceMs: Number(graceMs) });

const descriptors: number[] = [];
try {
  while (phase === "no-descriptors") descriptors.push(openSync("/dev/null", "r"));
} catch {
  // We've reached the limit.
}
const expected = reaper.prepareSpawn();
for (const descriptor of descriptors) closeSync(descriptor);
const [name, mark] = expected.variable;
const child = spawn("/bin/sh", ["-c", command], {
  detached: true,
  stdio: ["ignore", "inherit", "ignore"],
  env: { ...process.env, [name]: mark },
});
print(`child ${child.pid}`);
print(`reaper ${reaper.pid}`);

if (phase === "expected") process.kill(process.pid, "SIGKILL");
const release = expected.watch(child.pid ?? 0);
if (phase === "early") process.kill(process.pid, "SIGKILL");
if (phase === "exit") process.exit(0);
if (phase === "released") release();
if (phase === "closed") reaper.close();
print("ready");
// Stay alive until killed. The reaper alone doesn't keep the process running.
setInterval(() => print(`reaper ${reaper.pid}`), 20);

/** Writes synchronously, because the process may be killed on the next line. */
function print(line: string): void {
  writeSync(1, `${line}\n`);
}
