/** The CLI's exit codes, and how errors map to them. */

import { isError, isKronError, type KronErrorCode } from "../src/primitives/errors.ts";

/** The exit codes. Their docstrings appear in the CLI reference. */
export const ExitCode = {
  /** Success. For `runtime start` and `supervise`, a normal shutdown. */
  OK: 0,
  /**
   * Any other failure: permission denied, a rejected change, an unsuccessful run with `--wait`, a supervised app that
   * failed too often, or a bug in Kron.
   */
  FAILURE: 1,
  /** Usage error: an unknown command or option, or an invalid value, configuration or cron expression. */
  USAGE: 2,
  /** Something the command needs wasn't found, such as a data directory, file, timer, run, queue, or token. */
  NOT_FOUND: 3,
  /** The runtime or database is unreachable, or the connection was lost. */
  UNREACHABLE: 4,
  /** Another process has locked the directory or store. Nothing was changed. */
  LOCKED: 5,
  /**
   * `doctor`, `journal verify`, `store check` or `audit` found problems. For other commands, acknowledged data can't be
   * read.
   */
  PROBLEMS: 6,
  /**
   * A shutdown interrupted attempts that outlasted the drain timeout. By default, they run again after the next start.
   */
  INCOMPLETE: 7,
  /** `health` found a critical issue, or couldn't run every check. For `cluster status`, there's no quorum. */
  UNHEALTHY: 8,
  /** A SIGINT during shutdown forced a runtime, supervisor, server or worker to exit. */
  FORCED_BY_SIGINT: 130,
} as const;

export type ExitCodeValue = (typeof ExitCode)[keyof typeof ExitCode];

/** Error codes that aren't listed here exit with `FAILURE`. */
export const exitCodeByErrorCode: Partial<Record<KronErrorCode, ExitCodeValue>> = {
  KRON_AUDIT_TAMPERED: ExitCode.PROBLEMS,
  KRON_CONFIG_INVALID: ExitCode.USAGE,
  KRON_CRON_INVALID: ExitCode.USAGE,
  KRON_REQUEST_TIMEOUT: ExitCode.UNREACHABLE,
  KRON_DIR_LOCKED: ExitCode.LOCKED,
  KRON_DISCONNECTED: ExitCode.UNREACHABLE,
  KRON_DURATION_INVALID: ExitCode.USAGE,
  KRON_ID_INVALID: ExitCode.USAGE,
  KRON_JOURNAL_CORRUPT: ExitCode.PROBLEMS,
  KRON_OPTION_INVALID: ExitCode.USAGE,
  KRON_PATH_NOT_FOUND: ExitCode.NOT_FOUND,
  KRON_PAYLOAD_INVALID: ExitCode.USAGE,
  KRON_JOB_NOT_FOUND: ExitCode.NOT_FOUND,
  KRON_QUEUE_NOT_FOUND: ExitCode.NOT_FOUND,
  KRON_RUN_NOT_FOUND: ExitCode.NOT_FOUND,
  KRON_SHUTDOWN_TIMEOUT: ExitCode.INCOMPLETE,
  KRON_SNAPSHOT_CORRUPT: ExitCode.PROBLEMS,
  KRON_SNAPSHOT_FOREIGN: ExitCode.PROBLEMS,
  KRON_STORE_FAILED: ExitCode.UNREACHABLE,
  KRON_STORE_LOCKED: ExitCode.LOCKED,
  KRON_TIMER_NOT_FOUND: ExitCode.NOT_FOUND,
  KRON_UNREACHABLE: ExitCode.UNREACHABLE,
  KRON_ZONE_INVALID: ExitCode.USAGE,
};

/** An error raised by the CLI itself, which carries its own exit code. */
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

/** Returns a suggestion for fixing `error`, if we have one. */
export function hintOf(error: unknown): string | undefined {
  if (error instanceof CommandError || isKronError(error)) return error.hint;
  const isDenied = isError(error) && "code" in error && (error.code === "EACCES" || error.code === "EPERM");
  return isDenied ? "Run this command as the owner of these files" : undefined;
}

export function exitCodeOf(error: unknown): ExitCodeValue {
  if (error instanceof CommandError) return error.exitCode;
  if (isKronError(error, "KRON_BACKUP_FAILED") && error.details?.isIncomplete === true) return ExitCode.PROBLEMS;
  return (isKronError(error) ? exitCodeByErrorCode[error.code] : undefined) ?? ExitCode.FAILURE;
}
