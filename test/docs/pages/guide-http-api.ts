/** docs/guide/http-api.md: a server to ask. */

import type { PageSetup } from "../page-setup.ts";

/** The page's setting. */
export const setup: PageSetup = {
  stays: { "kron server start": /token: / },
};
