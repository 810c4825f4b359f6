/** The exit codes of `kron`, and the errors that lead to them. */

import { isKronError, type KronErrorCode } from "../src/core/errors.ts";

/** All exit codes; docs/cli.md has the table for users. */
export const ExitCode = {
  OK: 0,
  FAILURE: 1,
  USAGE: 2,
  NOT_FOUND: 3,
  UNREACHABLE: 4,
  LOCKED: 5,
  PROBLEMS: 6,
  /** A shutdown stopped attempts that took too long. */
  INCOMPLETE: 7,
  /** A second signal ended `runtime start` or `supervise` at once; 128 plus its number, as in shells. */
  FORCED_BY_SIGINT: 130,
  FORCED_BY_SIGTERM: 143,
} as const;

/** One of the exit codes. */
export type ExitCodeValue = (typeof ExitCode)[keyof typeof ExitCode];

/** The exit codes of errors; all others lead to `FAILURE`. */
export const byErrorCode: Partial<Record<KronErrorCode, ExitCodeValue>> = {
  KRON_AUDIT_TAMPERED: ExitCode.PROBLEMS,
  KRON_CONFIG_INVALID: ExitCode.USAGE,
  KRON_CRON_INVALID: ExitCode.USAGE,
  KRON_DEADLINE: ExitCode.UNREACHABLE,
  KRON_DIR_LOCKED: ExitCode.LOCKED,
  KRON_DISCONNECTED: ExitCode.UNREACHABLE,
  KRON_DURATION_INVALID: ExitCode.USAGE,
  KRON_ID_INVALID: ExitCode.USAGE,
  KRON_JOURNAL_CORRUPT: ExitCode.PROBLEMS,
  KRON_OPTION_INVALID: ExitCode.USAGE,
  KRON_PAYLOAD_INVALID: ExitCode.USAGE,
  KRON_RUN_NOT_FOUND: ExitCode.NOT_FOUND,
  KRON_SNAPSHOT_CORRUPT: ExitCode.PROBLEMS,
  KRON_SNAPSHOT_FOREIGN: ExitCode.PROBLEMS,
  KRON_STORE_FAILED: ExitCode.UNREACHABLE,
  KRON_STORE_HELD: ExitCode.LOCKED,
  KRON_TIMER_NOT_FOUND: ExitCode.NOT_FOUND,
  KRON_UNREACHABLE: ExitCode.UNREACHABLE,
  KRON_ZONE_INVALID: ExitCode.USAGE,
};

/** An error of a command itself, with its exit code. */
export class CommandError extends Error {
  readonly exitCode: ExitCodeValue;
  readonly hint: string | undefined;

  constructor(exitCode: ExitCodeValue, message: string, hint?: string) {
    super(message);
    this.name = "CommandError";
    this.exitCode = exitCode;
    this.hint = hint;
  }
}

/** What can be done about `error`; undefined if that is unknown. */
export function hintOf(error: unknown): string | undefined {
  if (error instanceof CommandError || isKronError(error)) return error.hint;
  const isDenied = error instanceof Error && "code" in error && (error.code === "EACCES" || error.code === "EPERM");
  return isDenied ? "Run the command as the owner of these files" : undefined;
}

/** The exit code for `error`. */
export function exitCodeOf(error: unknown): ExitCodeValue {
  if (error instanceof CommandError) return error.exitCode;
  return (isKronError(error) ? byErrorCode[error.code] : undefined) ?? ExitCode.FAILURE;
}
