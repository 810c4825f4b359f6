/**
 * Runs one code sample. Usage, from the page's directory: `node run-code.js <file> [untriggered timer …]`.
 *
 * Imports the sample and starts each Kron instance that it scheduled a timer on. Then it triggers each callback or
 * module timer, waits for the run to succeed, and shuts down.
 */

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type { Kron as Runtime } from "../../src/index.ts";
import { Kron, kron as shared } from "./names.ts";

const [file = "", ...untriggered] = process.argv.slice(2);
const timersByInstance = new Map<Runtime, Set<string>>();

const { schedule, start } = Kron.prototype;
Kron.prototype.schedule = function (this: Runtime, id: string, ...rest: unknown[]) {
  timersByInstance.set(this, (timersByInstance.get(this) ?? new Set()).add(id));
  return Reflect.apply(schedule, this, [id, ...rest]);
};
Kron.prototype.start = function (this: Runtime, ...rest) {
  timersByInstance.set(this, timersByInstance.get(this) ?? new Set());
  return start.call(this, ...rest);
};

// Samples that enqueue jobs don't always repeat the `start()` call.
function startOnEnqueue(target: Record<"enqueue" | "enqueueMany", (...call: never[]) => unknown>): void {
  for (const name of ["enqueue", "enqueueMany"] as const) {
    const enqueue = target[name];
    target[name] = async function (this: unknown, ...rest: unknown[]) {
      if (shared.state === "new") await shared.start();
      return Reflect.apply(enqueue, this, rest);
    };
  }
}

const { task } = shared;
startOnEnqueue(shared);
shared.task = ((...rest: unknown[]) => {
  const handle = Reflect.apply(task, shared, rest);
  startOnEnqueue(handle);
  return handle;
}) as typeof task;

// A fragment that only works with existing jobs or queues continues from a sample that started Kron.
const code = readFileSync(file, "utf8");
const hasOwnSetup = /"kron-scheduler"|kron\.(configure|task|schedule|start)\b/.test(code);
if (!hasOwnSetup && /kron\.(jobs|queues?|backup)\b/.test(code)) await shared.start();

await import(pathToFileURL(resolve(file)).href);
for (const [kron, timers] of timersByInstance) {
  if (kron.state === "new") await kron.start();
  if (kron.state === "running") await triggerTimers(kron, timers);
  await kron.shutdown();
}
// Samples don't have to close their own servers and other handles.
process.exit();

async function triggerTimers(kron: Runtime, timers: ReadonlySet<string>): Promise<void> {
  for (const id of timers) {
    const timer = await kron.status(id);
    const isExternal = (timer?.options.task ?? timer?.options.command ?? timer?.options.http) !== undefined;
    const canRun = timer !== undefined && ["scheduled", "waiting", "running", "retrying"].includes(timer.state);
    if (canRun && !isExternal && !untriggered.includes(id)) await (await kron.timers.trigger(id)).result();
  }
}
