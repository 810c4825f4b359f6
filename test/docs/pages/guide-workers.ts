/** docs/guide/workers.md: a server, and a worker beside it. */

import type { PageSetup } from "../page-setup.ts";

/** The page's setting. */
export const setup: PageSetup = {
  stays: { "kron server start": /token: /, "kron worker start": /Worker started/ },
};
