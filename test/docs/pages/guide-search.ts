/** Stubs for docs/guide/search.md, which searches for failed deliveries. */

import type { PageSetup } from "../page-setup.ts";

/** Always fails with an SMTP error. */
export async function deliver(_to: string): Promise<void> {
  throw new Error("550 no such mailbox");
}

export const setup: PageSetup = {};
