/** Keeps the server running for docs/guide/http-api.md. */

import type { PageSetup } from "../page-setup.ts";

/** Page setup. */
export const setup: PageSetup = {
  longRunning: { "kron server start": /token: / },
};
