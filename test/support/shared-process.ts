/**
 * Runs the test files in its arguments one after another, so that Kron is only loaded and compiled once for all of
 * them. A file is over when the event loop is empty, just as in a process of its own, so its leaks and late errors
 * aren't blamed on the next one. The process exits after the first file that fails.
 */

import { once } from "node:events";
import { setImmediate } from "node:timers/promises";
import { run } from "uvu/run";

// This tells uvu not to start by itself, so it has to come before anything else that loads uvu.
await run([]);
const { finishFile } = await import("./suite.ts");

for (const [index, file] of process.argv.splice(2).entries()) {
  if (index > 0) {
    // `beforeExit` only fires again if the loop has had work. Node.js can load and run a file without giving it any.
    await setImmediate();
    await once(process, "beforeExit");
    finishFile();
  }

  // uvu never clears its queue, and would run the earlier files again.
  Object.assign(globalThis, { UVU_QUEUE: [] });
  await run([{ name: file, file }]);
}
