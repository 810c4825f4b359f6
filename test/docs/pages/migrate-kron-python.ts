/** Keeps the server running for docs/migrate/kron-python.md. */

import type { PageSetup } from "../page-setup.ts";

export const setup: PageSetup = {
  longRunning: { "kron --data-dir .kron-n1 server start": /listening/ },
};
