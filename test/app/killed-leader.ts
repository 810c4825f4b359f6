/**
 * A leader for tests to attach to: `killed-leader.js <options> <pipe>`. It prints `ready`, and kills itself when it gets
 * input on stdin. EOF on `pipe` signals that it's dead.
 */

import { once } from "node:events";
import { openSync } from "node:fs";
import { Kron } from "../support/shipped.ts";

const [options = "", pipe = ""] = process.argv.slice(2);
openSync(pipe, "r+");
const kron = new Kron(JSON.parse(options));
await kron.start();
process.stdout.write("ready\n");
await once(process.stdin, "data");
process.kill(process.pid, "SIGKILL");
