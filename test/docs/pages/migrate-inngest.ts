/** Stubs for docs/migrate/inngest.md. `workflow-migration.integration.test.ts` checks the calls that it makes. */

export const calls: string[] = [];

/** Always fails for the user "nobody". */
export async function sendEmail(userId: string, template: string): Promise<void> {
  calls.push(`${template} ${userId}`);
  if (userId === "nobody") throw new Error("No such mailbox");
}

export async function alertTeam(message: string): Promise<void> {
  calls.push(message);
}
