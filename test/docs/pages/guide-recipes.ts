/** Stubs for docs/guide/recipes.md. `recipes.integration.test.ts` checks the calls that its recipes make. */

import type { PageSetup } from "../page-setup.ts";

export const calls: string[] = [];

/** Some of 2027's US holidays, including the first day of January and the last of May. */
export const isHoliday = (day: string): boolean => ["2027-01-01", "2027-01-18", "2027-05-31"].includes(day);

export const books = {
  open: async (month: string): Promise<number> => calls.push(`open ${month}`),
  settle: async (day: string): Promise<number> => calls.push(day),
  close: async (month: string): Promise<number> => calls.push(`close ${month}`),
};

export const setup: PageSetup = {};
