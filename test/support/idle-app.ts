/** An app with no timers or tasks, for `kron supervise` to run. */

import { kron } from "./shipped.ts";

await kron.start({ signals: true });
