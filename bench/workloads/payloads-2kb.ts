import { peerRows } from "../peers/peers.ts";
import { warmAndCold } from "../throughput.ts";
import type { Workload } from "../workload.ts";

export const workload: Workload = {
  name: "payloads-2kb",
  title: "2 KB payloads",
  description: `64 callers enqueue orders one at a time for up to a second, and one caller adds the rest of the backlog in batches of 1 MB. Then a worker
drains it, 64 at a time, with a handler that only reads the payload.

- **Warm** is 20,000 jobs in a process that has already run 15,000. **Cold** is its first 10,000, while the runtime is still compiling.
- **One caller** waits for each enqueue before the next, so its jobs can't share a sync. It's measured last.
- **Whole life** is the rate of enqueuing and then draining, with the faster of a queue's two ways to enqueue.
- **Event loop delay** is the app's, during the drain. A queue that only yields when its handler does I/O blocks it for the whole drain.
- **Memory** is the app's RSS, without Redis or PostgreSQL.

To save time, plainjob and bunqueue get a quarter as many jobs, so their memory isn't compared.`,
  rows: peerRows(),
  ...warmAndCold(2, 20_000),
};
