/** Stubs for docs/migrate/trigger-dev.md. `workflow-migration.integration.test.ts` checks the calls that it makes. */

import * as shared from "./migrate-inngest.ts";

export const { alertTeam, sendEmail } = shared;

/** Always fails for page 404. */
export async function renderPage(page: number): Promise<string> {
  shared.calls.push(`render ${page}`);
  if (page === 404) throw new Error("No such page");
  return `page-${page}.png`;
}
