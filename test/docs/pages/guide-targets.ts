/** Stubs for docs/guide/targets.md. */

import type { PageSetup } from "../page-setup.ts";

/** An example customer ID. */
export const customer = "7";
/** The schedule for every customer's report. */
export const cron = "0 6 * * *";

export const setup: PageSetup = {
  untriggered: { "report:7": "the page doesn't show its module" },
};
