/** Yes-or-no questions. They go to standard error, so they also work when the output is piped. */

import { createInterface } from "node:readline";
import type { CommandContext } from "../context.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";

interface BulkCommand<Result> {
  readonly needsConfirmation: boolean;
  send(overrides: { readonly asOf?: number; readonly dryRun?: true }): Promise<Result>;
  question(preview: Result): string;
}

/**
 * Sends a bulk change. In a terminal, it asks first, and rejects if the user declines. No connection or lock is held
 * while the user decides, and jobs that arrive in the meantime are left alone.
 */
export async function sendIfConfirmed<Result extends { readonly changedCount: number; readonly isDryRun: boolean }>(
  { output }: CommandContext,
  { needsConfirmation, send, question }: BulkCommand<Result>,
): Promise<Result> {
  if (!needsConfirmation || !canConfirm()) return send({});

  const asOf = Date.now();
  const preview = await send({ asOf, dryRun: true });
  if (preview.changedCount === 0) return { ...preview, isDryRun: false };

  output.progress.clear();
  if (!(await confirm(question(preview)))) throw new CommandError(ExitCode.FAILURE, "Nothing was changed");
  return send({ asOf });
}

/** Whether someone can see a question and answer it. */
function canConfirm(): boolean {
  return process.stdin.isTTY === true && process.stderr.isTTY === true;
}

/** Resolves to true only if the answer is `y` or `yes`. */
async function confirm(question: string): Promise<boolean> {
  process.stderr.write(`${question} [y/N] `);
  const lines = createInterface({ input: process.stdin });
  const { done, value } = await lines[Symbol.asyncIterator]().next();
  lines.close();

  // Ctrl-D doesn't echo a newline.
  if (done) process.stderr.write("\n");
  return !done && /^y(es)?$/i.test(value.trim());
}
