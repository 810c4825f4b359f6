/** Turns a failed statement's error into one that tells the user what to do. */

import { codeOf, KronError } from "../primitives/errors.ts";
import { deniedFlagOf, permissionHint } from "../system/process/permission.ts";
import {
  isChannelBindingError,
  isLoginError,
  isReadOnly,
  isResourceLimitError,
  isRowSecurityViolation,
  isStatementPoolingError,
  isTlsError,
  isTransient,
} from "./error-kinds.ts";

/** The address of the server that each error came from. */
const addresses = new WeakMap<object, string>();

/** Wraps a failed statement's error in a user-facing `KRON_STORE_FAILED` and throws it. */
export function throwStoreError(cause: unknown): never {
  throw toStoreError(cause);
}

/** Like `throwStoreError`, but returns the error. */
export function toStoreError(cause: unknown): KronError {
  const reason = cause instanceof AggregateError ? String(cause.errors[0]) : String((cause as Error)?.message ?? cause);
  const address = addresses.get(Object(cause));
  const database = address === undefined ? "The database" : `The database at ${address}`;
  return new KronError("KRON_STORE_FAILED", `${database} ${describeFailure(cause)}: ${reason}`, {
    cause,
    hint: hintFor(cause),
  });
}

/** Has `toStoreError` name the server that `error` came from. */
export function setErrorAddress(error: Error, address: string): void {
  addresses.set(error, address);
}

function describeFailure(error: unknown): string {
  if (isChannelBindingError(error) || deniedFlagOf(error) !== undefined) return "can't be used";
  if (isLoginError(error)) return "refused the connection";
  if (isResourceLimitError(error)) return "has reached a limit";
  return isTransient(error) && !isReadOnly(error) ? "is unreachable" : "rejected a statement";
}

function hintFor(error: unknown): string {
  const code = codeOf(error);
  const deniedFlag = deniedFlagOf(error);
  if (deniedFlag !== undefined) return permissionHint(deniedFlag);
  if (isChannelBindingError(error))
    return "Channel binding needs TLS, a SCRAM password, and pg 8.14 or later. Set those up, or remove channel_binding from the URL and unset PGCHANNELBINDING";
  if (isRowSecurityViolation(error))
    return "Disable row-level security on Kron's tables, or give the user a policy that covers all rows";
  if (code === "42501") {
    return "Grant the user usage on the schema, select, insert, update and delete on all its tables, and select and update on all its sequences";
  }
  if (isTlsError(error)) {
    return "Unlike Prisma and psql, the pg driver requires TLS and a valid certificate even with sslmode=prefer or require. Add sslrootcert=FILE to the URL to specify the CA, or use sslmode=no-verify or sslmode=disable";
  }
  if (isStatementPoolingError(error)) return "Kron needs transactions. Set pool_mode = transaction in PgBouncer";
  if (isReadOnly(error)) return "Connect to the primary server, not a standby";
  if (isResourceLimitError(error)) return "Raise the limit in PostgreSQL, or reduce what other clients use";
  if (isLoginError(error)) return "Check the user, password and database in the URL";
  if (isTransient(error)) return "Check that PostgreSQL is running and that the host and port in the URL are correct";
  return "Run `kron store check`";
}
