/**
 * A runtime with `keepAlive: false`: `node idle-runtime.js <directory>`. Prints `ready`, and exits when stdin closes
 * because nothing else keeps the process alive.
 */

import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron } from "../support/shipped.ts";

const [dataDir] = process.argv.slice(2);
const runtime = new Kron({ dataDir, logger: quiet, keepAlive: false });
await runtime.schedule("hourly", { every: "1h" }, () => undefined);
await runtime.start();
process.stdin.resume();
process.stdout.write("ready\n");
