/** Keeps the server and worker running for docs/operations/server.md. */

import type { PageSetup } from "../page-setup.ts";

export const setup: PageSetup = {
  longRunning: { "kron server start": /token: /, "node worker.mjs": /^/ },
};
