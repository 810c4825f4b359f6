/** A small app for the end-to-end tests, written as a user would write it against the built package. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { libraryPath } from "../support/library-path.ts";

/** The first attempt of the `charge` job hangs, so that a test can kill the process in the middle of it. */
const source = `
import { Kron } from ${JSON.stringify(pathToFileURL(libraryPath))};

const kron = new Kron();
const charge = ({ attempt, idempotencyKey, payload }) => {
  console.log("attempt", attempt, "pid", process.pid, "key", idempotencyKey);
  return attempt === 1 ? new Promise(() => {}) : payload.cents;
};
kron.task("charge", { retry: { base: "10ms" } }, charge);
await kron.start({ signals: true });
await kron.enqueue("charge", { cents: 500 }, { id: "order-42" });
const { state, result } = await kron.jobs.finished("order-42");
console.log("finished", state, result);
`;

/** Creates a directory that contains `app.mjs`. */
export function createApp(): string {
  const directory = scratchDirectory();
  writeFileSync(join(directory, "app.mjs"), source);
  return directory;
}

/** Asserts that the app printed two attempts with one idempotency key, and that the job succeeded. */
export function assertRetriedOnce(output: string): void {
  const attempts = [...output.matchAll(/attempt (\d+) pid \d+ key (\S+)/g)].map(([, attempt, key]) => [attempt, key]);
  const key = attempts[0]?.[1];
  assert.equal(attempts, [
    ["1", key],
    ["2", key],
  ]);
  assert.match(output, "finished completed 500");
}

/** Asserts that `kron doctor` finds no problems. */
export async function assertHealthy(dataDir: string): Promise<void> {
  const { exitCode, stdout, stderr } = await kronAsync(["doctor", "--data-dir", dataDir]);
  assert.is(exitCode, 0, stdout + stderr);
}
