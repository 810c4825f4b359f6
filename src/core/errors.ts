/** The errors of Kron: each has a stable code, a message that says what was expected and found, and often a hint. */

/** Every code Kron can raise. Codes are API: they are added to, never renamed. */
export const ERROR_CODES = {
  KRON_ALREADY_STARTED: "start() was called on a runtime that has been shut down",
  KRON_APP_FAILED: "a supervised application did not become ready, or ended too often",
  KRON_AUDIT_TAMPERED: "the audit log was changed",
  KRON_BACKLOG_FULL: "too many changes wait for the disk",
  KRON_CALLBACK_MISSING: "timers wait for a callback that no process has",
  KRON_CANCELLED: "the caller cancelled the request before it was answered",
  KRON_CHANGES_LOST: "the database has lost acknowledged changes, or may have",
  KRON_COMMAND_FAILED: "a command could not be started, ended with a code other than 0, or was ended by a signal",
  KRON_CONFIG_INVALID: "a configuration file is missing, cannot be loaded, or has wrong values",
  KRON_CONFLICT: "the state changed before the change could be made",
  KRON_CRON_INVALID: "a cron expression does not follow the grammar, or can never match",
  KRON_DATA_VERSION: "the data was written by another version of Kron",
  KRON_DEADLINE: "the answer did not come within the deadline of the request",
  KRON_DIR_CLUSTERED: "the data directory belongs to a node of a cluster, which alone may change it",
  KRON_DIR_LOCKED: "another process holds the data directory",
  KRON_DIR_LOST: "the data directory was deleted, moved or replaced while the runtime used it",
  KRON_DIR_UNUSABLE: "the data directory is missing, belongs to another user, or is open to others",
  KRON_DISCONNECTED: "the connection was lost before the answer; the request may or may not have taken effect",
  KRON_DISK_FULL: "the disk is full, and changes are refused until there is space",
  KRON_DURATION_INVALID: "a duration cannot be read or is out of range",
  KRON_FORBIDDEN: "the token is valid, but does not allow this request; or a transaction may not make this change",
  KRON_FRAME_INVALID: "bytes do not form a valid frame",
  KRON_HTTP_FAILED: "a request got no response, or one with a status that is no success",
  KRON_ID_INVALID: "a timer id is empty, too long, or has characters that are not allowed",
  KRON_ID_TAKEN: "the id of a job belongs to another task or timer",
  KRON_INTERNAL: "the other side failed with an unexpected error",
  KRON_IPC_ENDPOINT: "the socket cannot be created, because another file or process has its place",
  KRON_IPC_FOREIGN: "the socket belongs to another data directory",
  KRON_IPC_METHOD_UNKNOWN: "the other side does not know this method",
  KRON_IPC_OVERLOADED: "a limit of the connection was reached",
  KRON_IPC_PROTOCOL: "the other side broke the protocol",
  KRON_IPC_VERSION: "the two sides have no version of the protocol in common",
  KRON_JOURNAL_CORRUPT: "acknowledged data in the journal is damaged",
  KRON_JOURNAL_FAILED: "a sync to disk failed, and the runtime has stopped",
  KRON_LEASE_LOST: "the worker of a run sent no heartbeat for the length of its lease",
  KRON_LISTEN_FAILED: "the server cannot listen on its address, or needs a certificate for it",
  KRON_MODULE_UNUSABLE: "a module of a timer cannot be loaded, or does not export a function of that name",
  KRON_NODE_BEHIND: "a node of a cluster lacks entries that the others no longer have, and loads the whole state",
  KRON_NODE_REPLACED: "the cluster no longer knows this node, or has another one with its number",
  KRON_NOT_LEADER: "only the leader of the cluster accepts this request",
  KRON_NOT_STARTED: "the runtime is not running",
  KRON_OPTION_INVALID: "an option is unknown, missing, or has a value that is not allowed",
  KRON_OUTCOME_UNKNOWN: "the change was sent but not confirmed, and may have been made or not",
  KRON_PAYLOAD_INVALID: "a payload is not plain data, is too large, or does not fit the schema of its task",
  KRON_PLATFORM_UNSUPPORTED: "this version of Node.js is too old for Kron",
  KRON_PROPOSAL_DROPPED: "the cluster cannot accept a change now: it has no leader, or too many changes wait",
  KRON_QUEUE_FULL: "too many runs wait",
  KRON_RUN_NOT_FOUND: "no unfinished run has this id",
  KRON_RUNNER_LOST: "the process or thread of an attempt ended before the attempt did",
  KRON_RUN_TIMEOUT: "an attempt did not finish within its timeout",
  KRON_SHUTDOWN_TIMEOUT: "callbacks were still running at the end of the shutdown",
  KRON_SLOTS_TAKEN: "long runs hold the slots for which others wait",
  KRON_SNAPSHOT_CORRUPT: "the snapshots are damaged, and the journal no longer has all entries",
  KRON_SNAPSHOT_FAILED: "a snapshot could not be written",
  KRON_SNAPSHOT_FOREIGN: "a snapshot and a journal belong to different directories",
  KRON_STOPPED: "the runtime has been shut down or has failed",
  KRON_STORE_FAILED: "the database of a store cannot be reached, has reached a limit, or has refused a statement",
  KRON_STORE_HELD: "another process runs the timers of the store",
  KRON_STORE_UNUSABLE:
    "the driver, the tables or a right is missing, the schema has other tables, or the database may lose confirmed changes",
  KRON_TASK_MISSING: "timers wait for a task that no process has",
  KRON_TIMERS_FULL: "the maximum number of timers is reached",
  KRON_TIMER_NOT_FOUND: "no timer has this id",
  KRON_TIMER_STATE: "the state of the timer does not allow this change",
  KRON_TLS_INVALID: "a certificate or its key is missing or damaged, or they do not belong together",
  KRON_TOKEN_INVALID: "a token file is missing or damaged, belongs to another user, or is open to others",
  KRON_UNAUTHORIZED: "the other side did not prove that it knows the token",
  KRON_UNREACHABLE: "no runtime answers for the data directory, or no server at its address",
  KRON_WORKERS_FULL: "the maximum number of workers is reached",
  KRON_WRITE_REFUSED: "the disk refused a write, though it is not full",
  KRON_ZONE_INVALID: "a time zone is not a known IANA name",
} as const;

/** A stable error code, for instance `KRON_DIR_LOCKED`. */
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
