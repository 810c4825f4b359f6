/** Keeps the server running for docs/reference/http-api.md. */

import type { PageSetup } from "../page-setup.ts";

export const setup: PageSetup = {
  longRunning: { "kron server start": /token: / },
};
