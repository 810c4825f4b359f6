/** Setup for docs/guide/client.md. */

import type { PageSetup } from "../page-setup.ts";

/** Keeps the server running for the samples. */
export const setup: PageSetup = {
  longRunning: { "kron server start": /listening/ },
};
