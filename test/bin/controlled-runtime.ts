/**
 * A runtime for CLI tests to control: `node controlled-runtime.js <directory> [<extra timer count>]`. Prints `ready`,
 * and later a line each for shutdown and exit. Exits after a shutdown or when stdin closes.
 */

import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron, NonRetriableError } from "../support/shipped.ts";

const [dataDir, count = "0"] = process.argv.slice(2);
const runtime = new Kron({ dataDir, logger: quiet });
let flakes = 0;

await runtime.schedule("quick", { every: "1h", payload: { own: true } }, ({ payload }) => ({ payload }));
await runtime.schedule("endless", { every: "1h", grace: "20s", overlap: "queue" }, ({ signal }) => {
  return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
});
await runtime.schedule("flaky", { every: "1h", retry: { maxAttempts: 2, base: "1h", jitter: false } }, () => {
  flakes += 1;
  if (flakes === 1) throw new Error("boom");
  return flakes;
});
await runtime.schedule("ticker", { every: "20ms", overlap: "skip", history: { count: 5 } }, () => undefined);
runtime.task("double", ({ payload }) => Number(payload) * 2);
runtime.task("fail", () => {
  throw new NonRetriableError("boom");
});
await runtime.start();
const extraTimers = Array.from({ length: Number(count) }, (_, i) => {
  return runtime.schedule(`t-${String(i).padStart(6, "0")}`, { every: "5h", payload: { i } }, () => undefined);
});
await Promise.all(extraTimers);
runtime.on("shutdown", ({ drainMs }) => {
  process.stdout.write(`shutdown ${drainMs}\n`);
  // With stdin closed, only the runtime keeps the process alive.
  process.stdin.destroy();
});
process.on("exit", (code) => process.stdout.write(`exit ${code} ${runtime.state}\n`));
process.stdin.on("end", () => process.exit(0)).resume();
process.stdout.write("ready\n");
