/**
 * A leader for tests to attach to: `event-leader.js <options> <pipe> <count>`. It prints `ready`, creates `count`
 * timers when it gets input on stdin, and kills itself once they're durable. EOF on `pipe` signals that it's dead.
 */

import { once } from "node:events";
import { openSync } from "node:fs";
import { Kron } from "../support/shipped.ts";

const [options = "", pipe = "", count = ""] = process.argv.slice(2);
openSync(pipe, "r+");
const kron = new Kron(JSON.parse(options));
await kron.start();
process.stdout.write("ready\n");
await once(process.stdin, "data");
const ids = Array.from({ length: Number(count) }, (_, number) => `t${number}`);
await Promise.all(ids.map((id) => kron.schedule(id, { every: "1h" }, () => undefined)));
process.kill(process.pid, "SIGKILL");
