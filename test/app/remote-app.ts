/**
 * An app that appears to be in another container: `remote-app.js <options> <start options>`, both as JSON. Its
 * `compute` task blocks the event loop for `payload` milliseconds, and its `wait` task runs until it's aborted. With
 * `poolOption`, the app connects through `poolWith` and names the blocking task after that option.
 */

import { once } from "node:events";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

const { readlinkSync } = fs;
// Fake another PID namespace, so the leader can't inspect this process.
Object.assign(fs, { readlinkSync: (path: string) => (path === "/proc/self/ns/pid" ? "pid:[1]" : readlinkSync(path)) });
syncBuiltinESMExports();

const { Kron } = await import("../support/shipped.ts");
const { quiet } = await import("../../scripts/harness/quiet.ts");
const [options, start] = process.argv.slice(2).map((text) => JSON.parse(text));
const { poolWith } = await import("../postgres/pools.ts");
const { poolOption, ...plain } = options;
const store = poolOption && { store: { pool: poolWith(poolOption, options.store) } };
const kron = new Kron({ ...plain, ...store, logger: quiet });
kron.task(poolOption ?? "compute", ({ payload }) => {
  fs.writeSync(1, "computing\n");
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(payload));
});
kron.task("wait", async ({ signal }) => {
  process.stdout.write("started\n");
  await once(signal, "abort");
  process.stdout.write(`${signal.reason.code}\n`);
});
kron.on("warning", ({ code }) => process.stdout.write(`${code}\n`));
await kron.start(start);
process.stdout.write("ready\n");
