/** Runs one command line. */

import { CommanderError } from "commander";
import { isKronError, messageOf } from "../src/primitives/errors.ts";
import { checkNode } from "../src/system/version.ts";
import { jsonVersion, makeOutput, type SharedOptions } from "./context.ts";
import { CommandError, ExitCode, type ExitCodeValue, exitCodeOf, hintOf } from "./exit-codes.ts";
import { type Output, OutputClosed } from "./format/output.ts";
import { printable, printableJson } from "./format/printable.ts";
import { makeProgram } from "./program.ts";

/** Runs `words`, without `kron` itself, and sets the exit code of the process. */
export async function main(words: readonly string[]): Promise<void> {
  const program = makeProgram();
  try {
    checkNode();
    await program.parseAsync(words, { from: "user" });
  } catch (error) {
    process.exitCode = endWith(error, program.optsWithGlobals());
  }
}

/** Prints the error, unless that was done, and returns the exit code. */
function endWith(error: unknown, options: SharedOptions): ExitCodeValue {
  // The reader of the output has ended, as `head` in `| head` does.
  if (error instanceof OutputClosed) return ExitCode.OK;
  // Help or the version, which were printed.
  if (error instanceof CommanderError) return error.exitCode === 0 ? ExitCode.OK : ExitCode.USAGE;
  printError(makeOutput(options), error);
  return exitCodeOf(error);
}

/** Prints an error with its hint. A stack is printed only for faults of Kron itself. */
function printError(output: Output, error: unknown): void {
  const exitCode = exitCodeOf(error);
  const message = messageOf(error);
  const hint = hintOf(error);
  if (output.options.isJson) {
    const code = isKronError(error) ? error.code : null;
    const details = isKronError(error) ? error.details : undefined;
    const shown = { code, message, hint: hint ?? null, details: details ?? null };
    output.message(printableJson(JSON.stringify({ version: jsonVersion, exitCode, error: shown })));
    return;
  }
  output.message(`kron: ${printable(message)}`);
  if (hint !== undefined) output.message(`hint: ${printable(hint)}`);
  if (exitCode === ExitCode.FAILURE && !isExpected(error) && error instanceof Error && error.stack !== undefined) {
    output.message(error.stack.split("\n").slice(1).map(printable).join("\n"));
  }
}

/** Whether the message of an error is enough, as for missing permissions. All others are faults of the program. */
function isExpected(error: unknown): boolean {
  return isKronError(error) || error instanceof CommandError || (error instanceof Error && "code" in error);
}
