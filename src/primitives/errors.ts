/** The errors of Kron: each has a stable code, a message that says what was expected and found, and often a hint. */

import { ERROR_CODES } from "./error-codes.ts";

/** A stable [error code](docs/reference/errors.md), such as `KRON_DIR_LOCKED`. */
export type KronErrorCode = keyof typeof ERROR_CODES;

/** Whether `code` is one of Kron's own. */
export function isKronErrorCode(code: string): code is KronErrorCode {
  return Object.hasOwn(ERROR_CODES, code);
}

/** Optional parts of an error. */
export interface KronErrorOptions {
  /** What the operator or the programmer can do about it; one sentence, no full stop. */
  readonly hint?: string | undefined;
  /** The original error, if any. */
  readonly cause?: unknown;
  /** Machine-readable particulars, such as `{ field: "minute", offset: 2 }` or `{ pid: 4711 }`. */
  readonly details?: Readonly<Record<string, unknown>> | undefined;
}

/** An error that callers can handle by its `code`. `hint`, if there is one, says how to solve the problem. */
export class KronError extends Error {
  /** One of the [error codes](docs/reference/errors.md). */
  readonly code: KronErrorCode;
  /** What you can do about it. */
  readonly hint: string | undefined;
  /** Machine-readable data, which depends on the code. */
  readonly details: Readonly<Record<string, unknown>> | undefined;

  constructor(code: KronErrorCode, message: string, options: KronErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = "KronError";
    this.code = code;
    this.hint = options.hint;
    this.details = options.details;
    onNewError?.(this);
  }
}

let onNewError: ((error: KronError) => void) | undefined;

/** Calls `listener` with each error when it is made, see `system/caller-stack.ts`. */
export function watchNewErrors(listener: (error: KronError) => void): void {
  onNewError = listener;
}

/** The `code` of an error. Not by `instanceof Error`: under Jest, errors of Node come from another realm. */
export function codeOf(error: unknown): unknown {
  return typeof error === "object" && error !== null && "code" in error ? error.code : undefined;
}

/** Whether `error` is a `KronError`, optionally one with the given code. */
export function isKronError(error: unknown, code?: KronErrorCode): error is KronError {
  return error instanceof KronError && (code === undefined || error.code === code);
}

/** Whether a call may have arrived, but has got no answer. */
export function isUnanswered(error: unknown): error is KronError {
  return isKronError(error) && ["KRON_DISCONNECTED", "KRON_DEADLINE", "KRON_OUTCOME_UNKNOWN"].includes(error.code);
}

/** The error for a change that `isUnanswered`. */
export function outcomeUnknown(cause: KronError): KronError {
  if (cause.code === "KRON_OUTCOME_UNKNOWN") return cause;
  const hint = "Check whether the change was made before you repeat it. A job with an id of your own is made only once";
  return new KronError("KRON_OUTCOME_UNKNOWN", `The change was sent, but its answer is missing: ${cause.message}`, {
    cause,
    hint: cause.code === "KRON_DEADLINE" && cause.hint ? `${hint}. ${cause.hint}` : hint,
  });
}

/** The message of an error, or any other thrown value as a string. */
export function messageOf(thrown: unknown): string {
  try {
    return String(thrown instanceof Error ? thrown.message : thrown);
  } catch {
    // A getter or a proxy of the thrown object threw.
    return "The thrown value could not be read";
  }
}
