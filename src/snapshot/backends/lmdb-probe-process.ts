/** `node lmdb-probe-process.js <path>` writes to the empty LMDB file at <path> and prints the result. */

import { runProbe } from "./lmdb-write.ts";

process.stdout.write(`${JSON.stringify(await runProbe(process.argv[2] ?? ""))}\n`);
