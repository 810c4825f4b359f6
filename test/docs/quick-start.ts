/** Runs docs/quickstart.md exactly as written. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { blocksOf, ShellSession, stepsOf } from "./shell-session.ts";

/** Follows the steps in `page`. `directory` must be an empty directory next to a clone named `kron`. */
export async function runQuickStart(page: string, directory: string): Promise<void> {
  const [setUp = ""] = blocksOf(page, "sh");
  const [application = ""] = blocksOf(page, "js file=app.mjs");
  const steps = blocksOf(page, "console").flatMap(stepsOf);
  assert.is(setUp, "npm init -y --init-type=module\nnpm install ../kron\n");
  assert.match(page, /Save this as `app\.mjs`:\n\n```js file=app\.mjs\n/);
  assert.ok(steps.length >= 7);
  const shell = new ShellSession(directory, {});
  try {
    await shell.type({ command: "npm init -y --init-type=module", output: ['"name": …'] });
    await shell.type({ command: "npm install ../kron", output: ["added 1 package …"] });
    assert.not.match(shell.text, /warn|error/i);
    writeFileSync(join(directory, "app.mjs"), application);
    for (const step of steps) await shell.type(step);
    // The last step keeps running, and has an app of its own to stop.
    await shell.end("SIGTERM");
  } finally {
    await shell.end();
  }
}
