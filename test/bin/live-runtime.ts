/**
 * A runtime for tests to inspect from outside: `node live-runtime.js <directory> [checkpoints]`.
 *
 * Prints `ready` once a never-ending run has started, then keeps writing until it's killed or stdin closes. With
 * `checkpoints`, it also checkpoints and deletes segments constantly.
 */

import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron } from "../support/shipped.ts";

const [dataDir, mode] = process.argv.slice(2);
const frequentCheckpoints = { checkpoint: { records: 50, size: 65_536 }, segmentSize: 65_536 };
const runtime = new Kron({ dataDir, logger: quiet, ...(mode === "checkpoints" && frequentCheckpoints) });
await runtime.schedule("busy", { every: "10ms", overlap: "allow", concurrency: 4 }, () => "x".repeat(2_000));
const started = new Promise<void>((resolve) => {
  void runtime.schedule("endless", { after: "1ms" }, () => {
    resolve();
    return new Promise(() => undefined);
  });
});
await runtime.start();
await started;
process.stdin.on("end", () => process.exit(0)).resume();
if (mode === "checkpoints") {
  const payload = "p".repeat(1_000);
  const keepTriggering = (): void => {
    const runs = Array.from({ length: 20 }, () => runtime.timers.trigger("busy", { payload }).catch(() => undefined));
    void Promise.all(runs).then(() => setImmediate(keepTriggering));
  };
  keepTriggering();
}
process.stdout.write("ready\n");
