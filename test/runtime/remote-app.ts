/**
 * An application that seems to be on another machine: `remote-app.js <options> <start options>`, both as JSON. Its task `compute` blocks the
 * process for as many milliseconds as its payload says, and its task `wait` ends only when it is told to stop. With the option `poolOption` it
 * uses `poolWith`, and the first task has that name.
 */

import { once } from "node:events";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

const { readlinkSync } = fs;
// Process ids of another namespace say nothing to a runtime.
Object.assign(fs, { readlinkSync: (path: string) => (path === "/proc/self/ns/pid" ? "pid:[1]" : readlinkSync(path)) });
syncBuiltinESMExports();

const { Kron } = await import("../support/shipped.ts");
const { quiet } = await import("../support/quiet.ts");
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
  process.stdout.write("begun\n");
  await once(signal, "abort");
  process.stdout.write(`${signal.reason.code}\n`);
});
kron.on("warning", ({ code }) => process.stdout.write(`${code}\n`));
await kron.start(start);
process.stdout.write("ready\n");
