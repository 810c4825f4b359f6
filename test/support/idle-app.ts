/** An app with no timers or tasks, for `kron supervise` to run. On a store, its arguments are its `allow` option. */

import { kron } from "./shipped.ts";

const allow = process.argv.slice(2) as ("command" | "module" | "http")[];
if (allow.length > 0) kron.configure({ allow });
await kron.start({ signals: true });
