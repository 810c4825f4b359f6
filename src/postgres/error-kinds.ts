/** Classifies the errors of PostgreSQL, its poolers, and the driver. */

import { codeOf, isKronError, messageOf } from "../primitives/errors.ts";
import { deniedFlagOf } from "../system/process/permission.ts";
import { channelBindingFailure } from "./channel-binding.ts";

const connectErrors = new WeakSet<object>();

/** Whether the error is transient: the server was unreachable, busy, shutting down or read-only. */
export function isTransient(error: unknown): boolean {
  const code = codeOf(error);
  if (isStatementPoolingError(error)) return false;
  // Lock, idle-in-transaction and transaction timeouts.
  if (isReadOnly(error) || /^(55P03|25P03|25P04)$/.test(String(code))) return true;
  // Network error codes such as ECONNRESET and EPIPE contain no digits, unlike SQLSTATEs. The driver's own errors have
  // no code.
  if (typeof code !== "string" || !/^(?=.*\d)[0-9A-Z]{5}$/.test(code)) return true;
  // Connection, rollback, resource, shutdown and system errors. A full disk (53100) is unlikely to clear up soon.
  return /^(08|40|53|57|58)/.test(code) && code !== "53100";
}

/** Notes that the error came from opening a connection, before any statement was sent. */
export function markAsConnectError(error: unknown): void {
  connectErrors.add(Object(error));
}

/** Whether a statement may have taken effect despite this error, as opposed to being refused or never sent. */
export function mayHaveExecuted(error: unknown): boolean {
  if (connectErrors.has(Object(error))) return false;

  const wasRefused =
    isReadOnly(error) || /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|53300|55P03|57P03)$/.test(String(codeOf(error)));
  return isTransient(error) && !wasRefused && !isMisconfigured(error);
}

/** Whether an error from `throwStoreError` means the server is temporarily unavailable, as opposed to misconfigured. */
export function isServerUnavailable(error: unknown): boolean {
  return isKronError(error, "KRON_STORE_FAILED") && isTransient(error.cause) && !isMisconfigured(error.cause);
}

/** Whether an error from `throwStoreError` came from a server that's starting, or is out of connections. */
export function isServerBusy(error: unknown): boolean {
  return isKronError(error) && /^(53300|57P03)$/.test(String(codeOf(error.cause)));
}

/** Whether the driver or `Database` has stopped waiting for a statement. */
export function isTimeout(error: unknown): boolean {
  return /^(Query read timeout|No response within)/.test(messageOf(error));
}

/** Whether only this connection has failed, so an immediate retry on another may succeed. */
export function isConnectionLost(error: unknown): boolean {
  const isDisconnected = /^(ECONNRESET|EPIPE|57P01|57P05)$/.test(String(codeOf(error)));
  return isDisconnected || isReadOnly(error) || messageOf(error) === "Connection terminated unexpectedly";
}

/** Whether the server is read-only. A standby uses a different code for statements that refer to an unlogged table. */
export function isReadOnly(error: unknown): boolean {
  const { routine } = Object(error) as { readonly routine?: string };
  return codeOf(error) === "25006" || (codeOf(error) === "0A000" && routine === "get_relation_info");
}

/** Whether the statement refers to an unknown schema or table, in which case the server executed nothing. */
export function isMissingTable(error: unknown): boolean {
  return codeOf(error) === "3F000" || codeOf(error) === "42P01";
}

/** Whether a prepared statement is unknown or a duplicate. In both cases the server executed nothing. */
export function isPreparedStatementError(error: unknown): boolean {
  return codeOf(error) === "26000" || codeOf(error) === "42P05";
}

/** Whether row-level security rejected a row. It shares its code with a missing privilege. */
export function isRowSecurityViolation(error: unknown): boolean {
  return codeOf(error) === "42501" && Object(error).routine === "ExecWithCheckOptions";
}

/** Whether the server is out of memory or connections, or has hit a configured limit such as `temp_file_limit`. */
export function isResourceLimitError(error: unknown): boolean {
  return /^53[234]00$/.test(String(codeOf(error)));
}

/** Whether PgBouncer is rejecting transactions. It reports this with a connection error code. */
export function isStatementPoolingError(error: unknown): boolean {
  return messageOf(error).includes("statement pooling mode");
}

/** Whether the connection settings are wrong, so that waiting won't help. */
function isMisconfigured(error: unknown): boolean {
  if (isLoginError(error) || isTlsError(error) || isChannelBindingError(error)) return true;
  return codeOf(error) === "ERR_INVALID_URL" || deniedFlagOf(error) !== undefined;
}

export function isChannelBindingError(error: unknown): boolean {
  return messageOf(error) === channelBindingFailure;
}

/**
 * Whether the credentials are wrong or the database is unknown. PgBouncer uses the same code as for an outage, and the
 * driver has none for a missing password.
 */
export function isLoginError(error: unknown): boolean {
  const code = String(codeOf(error));
  const message = messageOf(error);
  if (code !== "08P01") return /^(28|3D)/.test(code) || message.startsWith("SASL: ");
  return poolerLoginMessages.some((text) => message.includes(text));
}

const poolerLoginMessages: readonly string[] = [
  "authentication failed",
  "bouncer config error",
  "does not exist",
  "login rejected",
  "no such database",
  "no such user",
  "SSL required",
  "unsupported startup parameter",
  "wrong password type",
];

/** Whether the server lacks TLS, the driver rejected its certificate, or the driver can't open a certificate file. */
export function isTlsError(error: unknown): boolean {
  if ((error as NodeJS.ErrnoException | undefined)?.syscall === "open") return true;
  return /CERT|UNABLE_TO_VERIFY/.test(String(codeOf(error))) || messageOf(error).includes("does not support SSL");
}
