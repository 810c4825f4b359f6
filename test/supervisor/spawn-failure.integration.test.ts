import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, Supervised } from "./supervised.ts";

const test = suite("supervisor spawn failures");

test("treats an error thrown by spawn() as a failed start, and retries", async () => {
  const directory = scratchDirectory();
  const cwd = join(directory, "app");
  mkdirSync(cwd);
  const supervised = Supervised.start("plain", [], { directory, cwd });
  await supervised.line(/generation/);
  await supervised.line(/is ready/);
  // Node throws ENOTDIR, like ENOMEM, instead of emitting it.
  renameSync(cwd, `${cwd}.moved`);
  writeFileSync(cwd, "");
  process.kill(supervised.appPid, "SIGKILL");
  await supervised.line(/app-0 failed to start.*ENOTDIR/);
  rmSync(cwd);
  renameSync(`${cwd}.moved`, cwd);
  await supervised.next(/is ready/);
  await supervised.stop();
});

test.after(killAllSupervisors);

test.run();
