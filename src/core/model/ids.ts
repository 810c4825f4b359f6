/**
 * Ids of timers and workers. A tenant is a namespace on one server. Names are unique within a tenant, and an id in the log has both:
 * `acme␟report`. The separator is visible in terminals and files, and not allowed in names.
 */

import { utf8Length } from "../../primitives/bytes.ts";
import { codePointName, describe, unsafeCharacterAt } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";

/** The longest timer id, in bytes of UTF-8. */
const timerIdBytesMax = 200;

/** Visible ASCII, which needs no further check. */
const usualId = new RegExp(`^[!-~]{1,${timerIdBytesMax}}$`);

/** Separates the tenant from the name in ids of the log. Names cannot contain it. */
export const tenantSeparator = "\u241f";

/**
 * Returns `id` if it is valid: 1 to 200 bytes of UTF-8 without control characters, line separators, bidirectional
 * controls, `tenantSeparator`, and white space at either end. Not normalised. Throws `KRON_ID_INVALID`.
 */
export function parseTimerId(id: unknown): string {
  if (typeof id !== "string") throw invalid(`got ${describe(id)}`);
  if (usualId.test(id)) return id;
  if (id === "") throw invalid("got an empty string");
  // Very long texts need not be measured.
  const bytes = id.length > timerIdBytesMax ? id.length : utf8Length(id);
  if (bytes < 0) throw invalid(`got ${describe(id)}, which holds half of a surrogate pair`);
  if (bytes > timerIdBytesMax) throw invalid(`got a longer one, ${describe(id)}`);
  const unsafeAt = unsafeCharacterAt(id);
  if (unsafeAt >= 0) throw invalid(`got ${describe(id)} with ${codePointName(id.charCodeAt(unsafeAt))} in it`);
  if (id.includes(tenantSeparator))
    throw invalid(`got ${describe(id)} with the character that separates tenant and id`);
  if (id.trim() !== id) throw invalid(`got ${describe(id)} with white space at an end`);
  return id;
}

/** Notifications and `onDead` jobs get predictable IDs with this prefix. If users could take them first, those jobs would be lost. */
export const reservedPrefix = "kron:";

/** Like `parseTimerId`, for a timer or job that a user creates. */
export function parseNewTimerId(id: unknown): string {
  const name = parseTimerId(id);
  if (!name.startsWith(reservedPrefix)) return name;
  throw new KronError(
    "KRON_ID_INVALID",
    `Cannot use the ID ${describe(name)}: the "${reservedPrefix}" prefix is reserved`,
    {
      hint: "Choose an ID with another prefix",
    },
  );
}

/** Whether the table of timers can hold `id`: well-formed, 1 to 200 bytes of UTF-8. */
export function isHoldableId(id: string): boolean {
  if (id === "" || id.length > timerIdBytesMax) return false;
  const bytes = utf8Length(id);
  return bytes >= 0 && bytes <= timerIdBytesMax;
}

function invalid(got: string): KronError {
  return new KronError(
    "KRON_ID_INVALID",
    `Expected a timer id to be a string of 1 to ${timerIdBytesMax} bytes, ${got}`,
    {
      hint: 'Use a short visible name such as "reports:daily"',
    },
  );
}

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

/** Whether the name begins with `prefix`. A prefix may also name the tenant, as the command line shows ids. */
export function hasPrefix({ tenant, name }: TenantName, prefix: string): boolean {
  const wanted = splitScopedId(prefix);
  return (wanted.tenant === null || wanted.tenant === tenant) && name.startsWith(wanted.name);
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
