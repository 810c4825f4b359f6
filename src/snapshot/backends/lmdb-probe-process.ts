/** `node lmdb-probe-process.js <path>`: lets LMDB write to the empty file at <path> and prints the result. */

import { runProbe } from "./lmdb-write.ts";

process.stdout.write(`${JSON.stringify(await runProbe(process.argv[2] ?? ""))}\n`);
