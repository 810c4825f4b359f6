/**
 * A leader that runs a module in a host process and waits to be killed:
 * `module-leader.js <data directory> <base directory>`.
 */

import { Kron } from "../support/shipped.ts";

const [dataDir = "", baseDir = ""] = process.argv.slice(2);
const kron = new Kron({ dataDir, baseDir });
await kron.start();
await kron.schedule("t", {
  after: 0,
  module: "stays.mjs",
  isolate: "process",
  retry: { maxAttempts: 2, base: 1 },
});
