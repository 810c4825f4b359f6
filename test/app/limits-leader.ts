/**
 * A process with a rate-limited task that waits to be killed: `node limits-leader.js DATA_DIR`. Prints `started` for
 * each run.
 */

import { Kron } from "../support/shipped.ts";

const kron = new Kron({ dataDir: String(process.argv[2]), snapshot: "file" });
kron.task("call", { rate: "3/1h" }, () => console.log("started"));
await kron.start();
await kron.enqueueMany(Array.from({ length: 8 }, () => ({ task: "call" })));
