/**
 * Tenants: namespaces on one server. Names are unique within a tenant, and the log has both: `acme␟report`. The
 * separator is visible in terminals and files, and not allowed in names.
 */

import { KronError } from "./errors.ts";
import { parseTimerId, tenantSeparator, timerIdBytesMax } from "./timer-id.ts";
import { utf8Length } from "./utf8.ts";

/** A tenant's name; null for the space of names that belongs to none. */
export type Tenant = string | null;

/** The name of a timer or worker within its tenant. */
export interface TenantName {
  readonly tenant: Tenant;
  readonly name: string;
}

/** The id of `name` in the log. Throws `KRON_ID_INVALID` when it is no name, or too long with its tenant. */
export function scopedId(tenant: Tenant, name: unknown): string {
  const own = parseTimerId(name);
  if (tenant === null) return own;
  const id = `${parseTimerId(tenant)}${tenantSeparator}${own}`;
  if (utf8Length(id) <= timerIdBytesMax) return id;
  throw new KronError(
    "KRON_ID_INVALID",
    `Expected names of tenant "${tenant}" to be shorter, got ${own.length} units`,
    {
      hint: `Tenant and id together may take ${timerIdBytesMax - utf8Length(tenantSeparator)} bytes of UTF-8`,
    },
  );
}

/** The same timer under its id in the log. Throws as `scopedId` does. */
export function ofTenant<Timer extends { readonly id: string }>(tenant: Tenant, timer: Timer): Timer {
  return tenant === null ? timer : { ...timer, id: scopedId(tenant, timer.id) };
}

/** Returns `id` if it is a name, or one that `scopedId` has made. Throws `KRON_ID_INVALID`. */
export function parseScopedId(id: unknown): string {
  if (typeof id !== "string") return parseTimerId(id);
  const { tenant, name } = splitScopedId(id);
  return scopedId(tenant, name);
}

/** The name and the tenant that `scopedId` made an id of. */
export function splitScopedId(id: string): TenantName {
  const at = id.indexOf(tenantSeparator);
  return at < 0 ? { tenant: null, name: id } : { tenant: id.slice(0, at), name: id.slice(at + 1) };
}

/** The same result, with the name of its timer within the tenant as `timerId`. Other values are returned unchanged. */
export function withName<Result>(result: Result): Result {
  const { timerId = "" } = (result ?? {}) as { readonly timerId?: string };
  const { tenant, name } = splitScopedId(timerId);
  return tenant === null ? result : { ...result, timerId: name };
}

/** The tenant of an id. */
export function tenantOf(id: string): Tenant {
  const at = id.indexOf(tenantSeparator);
  return at < 0 ? null : id.slice(0, at);
}

/** The id for a name that was given in a request; undefined if it cannot be a name, so that a request cannot reach another tenant. */
export function lookupId(tenant: Tenant, name: string): string | undefined {
  if (name.includes(tenantSeparator)) return undefined;
  return tenant === null ? name : `${tenant}${tenantSeparator}${name}`;
}
