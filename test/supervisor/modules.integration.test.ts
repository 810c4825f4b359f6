/**
 * Under `kron supervise`, modules run in host processes. The death of a host or of the supervisor is detected
 * immediately.
 */

import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { kronJson } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, nextEvent, Supervised } from "./supervised.ts";

const test = suite("supervised modules");

/** Writes the test modules, and returns a function that resolves a file name in their directory. */
function writeModules({ directory }: Supervised): (name: string) => string {
  mkdirSync(join(directory, "jobs"), { recursive: true });
  const pathOf = (name: string): string => join(directory, "jobs", name);
  writeFileSync(pathOf("pid.mjs"), "export default () => process.pid;");
  writeFileSync(
    pathOf("waits.mjs"),
    `import { writeFileSync } from "node:fs";
     export default async ({ attempt }) => {
       writeFileSync(new URL("pid-" + attempt, import.meta.url), String(process.pid));
       if (attempt === 1) await new Promise(() => undefined);
       return "again";
     };`,
  );
  return pathOf;
}

function pidIn(path: string): number {
  return existsSync(path) ? Number(readFileSync(path, "utf8")) : 0;
}

test("a module runs in a host process, which appears in the status", async () => {
  const supervised = await Supervised.ready();
  const pathOf = writeModules(supervised);
  const attached = await supervised.kron();
  const succeeded = nextEvent(attached, "RUN_SUCCEEDED", "module");
  await attached.schedule("module", { after: 0, module: pathToFileURL(pathOf("pid.mjs")) });
  const { result } = await succeeded;
  assert.ok(![supervised.pid, supervised.appPid, process.pid].includes(result as number));
  const { runtime } = kronJson(["runtime", "status", "--data-dir", supervised.dataDir]) as {
    runtime: { hosts: { pid: number; state: string }[] };
  };
  assert.equal(
    runtime.hosts.map(({ pid, state }) => [pid, state]),
    [[result, "ready"]],
  );
  await supervised.stop();
  assert.is(isAlive(result as number), false);
  supervised.assertHealthy();
});

test("killing a host interrupts its attempts immediately, and they're retried in a new host", async () => {
  const supervised = await Supervised.ready();
  const pathOf = writeModules(supervised);
  const attached = await supervised.kron();
  const retry = { maxAttempts: 2, base: 1 };
  // Subscribe before the run starts, so no event is missed.
  const lost = nextEvent(attached, "RUN_LOST", "module");
  const retried = nextEvent(attached, "RUN_SUCCEEDED", "module");
  await attached.schedule("module", { after: 0, module: pathOf("waits.mjs"), retry });
  await until(() => pidIn(pathOf("pid-1")) > 0, "the module is running");
  process.kill(pidIn(pathOf("pid-1")), "SIGKILL");
  const { error } = await lost;
  assert.is(error?.code, "KRON_RUNNER_LOST");
  assert.is((await retried).result, "again");
  assert.is.not(pidIn(pathOf("pid-1")), pidIn(pathOf("pid-2")));
  await supervised.stop();
  supervised.assertHealthy();
});

test("killing the supervisor kills its hosts", async () => {
  const supervised = await Supervised.ready();
  const pathOf = writeModules(supervised);
  const attached = await supervised.kron();
  await attached.schedule("module", { after: 0, module: pathOf("waits.mjs") });
  await until(() => pidIn(pathOf("pid-1")) > 0, "the module is running");
  await supervised.kill();
  await until(() => !isAlive(pidIn(pathOf("pid-1"))), "the host has exited");
});

test.after(killAllSupervisors);
test.run();
