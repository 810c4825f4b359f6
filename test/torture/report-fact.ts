/** Lets a process under test report facts to its parent. */

import { writeSync } from "node:fs";

/** The file descriptor of the pipe to the parent. */
export const factsFd = 3;

/** Writes a fact to the parent synchronously, so it survives a kill as soon as this returns. */
export function reportFact<Kind extends { readonly kind: string }>(fact: Kind): void {
  const line = Buffer.from(`${JSON.stringify(fact)}\n`);
  for (let sent = 0; sent < line.length;) {
    try {
      sent += writeSync(factsFd, line, sent);
    } catch (error) {
      // On EAGAIN, the pipe is full, so spin until the parent drains it.
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
    }
  }
}
