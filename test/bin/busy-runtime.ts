/**
 * A runtime that writes as fast as it can, for testing live backups: `node busy-runtime.js <directory> <lmdb|file>`.
 *
 * Checkpoints and segments are small, so the journal and snapshot change constantly. It schedules `n-1`, `n-2`, and so
 * on, and periodically prints the highest durable number. The `busy` timer retains its entire history.
 */

import { writeSync } from "node:fs";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import { Kron } from "../support/shipped.ts";

const [dataDir = "", snapshot = "auto"] = process.argv.slice(2);
const maxTimers = 5_000;
const runtime = new Kron({
  dataDir,
  logger: quiet,
  segmentSize: 65_536,
  checkpoint: { records: 500, size: 65_536 },
  snapshot: snapshot === "lmdb" ? "lmdb" : "file",
} as InternalOptions);
process.stdin.on("end", () => process.exit(0)).resume();
await runtime.schedule(
  "busy",
  { every: "10ms", overlap: "allow", concurrency: 4, history: { count: 1_000_000, age: "1d" } },
  () => "x".repeat(500),
);
await runtime.schedule("endless", { after: "1ms" }, () => new Promise(() => undefined));
await runtime.start();
for (let n = 1; ; n++) {
  const id = `n-${((n - 1) % maxTimers) + 1}`;
  await runtime.schedule(id, { every: "1h", payload: { n, text: "y".repeat(n % 500) } }, () => undefined);
  // Print rarely enough that unread output fits in the pipe buffer.
  if (n % 50 === 0) writeSync(1, `${Math.min(n, maxTimers)}\n`);
}
