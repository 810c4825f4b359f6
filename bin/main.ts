/** Runs a command line and reports any error. */

import { CommanderError } from "commander";
import { messageWithCauses } from "../src/core/model/runs/logged-error.ts";
import { redactText } from "../src/core/views/redact-text.ts";
import { isError, isKronError, messageOf } from "../src/primitives/errors.ts";
import { checkNodeVersion } from "../src/system/version.ts";
import { createOutput, type GlobalOptions, jsonVersion } from "./context.ts";
import { CommandError, ExitCode, type ExitCodeValue, exitCodeOf, hintOf } from "./exit-codes.ts";
import { type Output, OutputClosed } from "./format/output.ts";
import { printable, printableJson } from "./format/printable.ts";
import { createProgram } from "./program.ts";

/** Runs the CLI with `args`, the arguments after `kron`, and sets the process's exit code. */
export async function main(args: readonly string[]): Promise<void> {
  const program = createProgram();
  try {
    checkNodeVersion();
    await program.parseAsync(args, { from: "user" });
  } catch (error) {
    process.exitCode = handleError(error, program.optsWithGlobals());
  }
}

/** Prints the error if it hasn't been printed already, and returns the exit code. */
function handleError(error: unknown, options: GlobalOptions): ExitCodeValue {
  // The reader closed the pipe, as `| head` does.
  if (error instanceof OutputClosed) return ExitCode.OK;
  // Commander has already printed the help or the version.
  if (error instanceof CommanderError) return error.exitCode === 0 ? ExitCode.OK : ExitCode.USAGE;
  printError(createOutput(options), error);
  return exitCodeOf(error);
}

/** Prints an error and its hint. Only unexpected errors get a stack trace. */
function printError(output: Output, error: unknown): void {
  const exitCode = exitCodeOf(error);
  const message = explain(error);
  const hint = hintOf(error);

  if (output.options.isJson) {
    const code = isKronError(error) ? error.code : null;
    const details = isKronError(error) ? error.details : undefined;
    const errorJson = { code, message, hint: hint ?? null, details: details ?? null };
    output.message(printableJson(JSON.stringify({ version: jsonVersion, exitCode, error: errorJson })));
    return;
  }

  output.message(`kron: ${printable(message)}`);
  if (hint !== undefined) output.message(`hint: ${printable(hint)}`);
  if (exitCode === ExitCode.FAILURE && !isExpected(error) && isError(error) && error.stack !== undefined) {
    output.message(error.stack.split("\n").slice(1).map(printable).join("\n"));
  }
}

/** Adds the error's causes, unless Kron has put them in its own words rather than quoting them. */
function explain(error: unknown): string {
  const message = messageOf(error);
  const isReworded = isKronError(error) && !message.includes(messageOf(error.cause));
  if (isReworded) return message;

  const full = messageWithCauses(error);
  return full === message ? message : redactText(full);
}

/** Whether this is an operational error, such as a permissions problem, rather than a bug in Kron. */
function isExpected(error: unknown): boolean {
  return isKronError(error) || error instanceof CommandError || (isError(error) && "code" in error);
}
