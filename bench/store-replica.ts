/** A replica for `store.ts`. Prints the time of each run in epoch milliseconds. Usage: `store-replica.js <url>` */

import { Kron } from "../src/index.ts";

const kron = new Kron({ store: { url: String(process.argv[2]), schema: "replicas" } });
// Use many timers, because one whose run is interrupted may back off before running again.
for (let number = 0; number < 50; number += 1) {
  await kron.schedule(`tick-${number}`, { every: "50ms" }, () => console.log(Date.now()));
}
await kron.start();
console.log("ready");
