/** docs/guide/search.md: its mail cannot be delivered. */

import type { PageSetup } from "../page-setup.ts";

/** Fails as a mail server does. */
export async function deliver(_to: string): Promise<void> {
  throw new Error("550 no such mailbox");
}

/** The page's setting. */
export const setup: PageSetup = {};
