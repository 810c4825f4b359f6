/** Keeps the server and worker running for docs/guide/server-clients.md. */

import type { PageSetup } from "../page-setup.ts";

export const setup: PageSetup = {
  longRunning: { "kron server start": /token: /, "kron worker start": /Worker started/ },
};
