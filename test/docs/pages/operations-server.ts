/** docs/operations/server.md: a server, a worker and a program that makes a timer. */

import type { PageSetup } from "../page-setup.ts";

/** The page's setting. */
export const setup: PageSetup = {
  stays: { "kron server start": /token: /, "node worker.mjs": /^/ },
};
