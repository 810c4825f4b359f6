/** Yes-or-no questions. They go to standard error, so they also work when the output is piped. */

import { createInterface } from "node:readline";

/** Whether someone can see a question and answer it. */
export function canConfirm(): boolean {
  return process.stdin.isTTY === true && process.stderr.isTTY === true;
}

/** Resolves to true only if the answer is `y` or `yes`. */
export async function confirm(question: string): Promise<boolean> {
  process.stderr.write(`${question} [y/N] `);
  const lines = createInterface({ input: process.stdin });
  const { done, value } = await lines[Symbol.asyncIterator]().next();
  lines.close();

  // Ctrl-D doesn't echo a newline.
  if (done) process.stderr.write("\n");
  return !done && /^y(es)?$/i.test(value.trim());
}
