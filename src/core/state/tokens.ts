/**
 * A server's access tokens. They're in the log so that every cluster node accepts the same ones. Secrets are never
 * stored, only digests.
 */

/** All token roles. See `server/auth/identity.ts` for what each one grants. */
export const roles = ["admin", "operator", "reader", "worker", "raft"] as const;

export type Role = (typeof roles)[number];

/** The most tokens that can exist, including expired ones. */
export const maxTokens = 5_000;

/** An access token, without its secret. */
export interface Token {
  readonly name: string;
  /** The SHA-256 of the secret, as 64 lowercase hex digits. */
  readonly digest: string;
  readonly role: Role;
  /** The tenant that the token is restricted to, or null for all tenants. */
  readonly tenant: string | null;
  /** The token is valid in [`notBeforeMs`, `expiresAtMs`), in epoch milliseconds. Null means that there's no limit. */
  readonly notBeforeMs: number | null;
  readonly expiresAtMs: number | null;
}

/** A token as stored in the log and in snapshots. */
export type LoggedToken = readonly [
  name: string,
  digest: string,
  role: Role,
  tenant: string | null,
  notBeforeMs: number | null,
  expiresAtMs: number | null,
];

/** Converts a token to its stored form. */
export function toLoggedToken({ name, digest, role, tenant, notBeforeMs, expiresAtMs }: Token): LoggedToken {
  return [name, digest, role, tenant, notBeforeMs, expiresAtMs];
}

/** The inverse of `toLoggedToken`. */
export function fromLoggedToken([name, digest, role, tenant, notBeforeMs, expiresAtMs]: LoggedToken): Token {
  return { name, digest, role, tenant, notBeforeMs, expiresAtMs };
}

/** Returns a token's state at `nowMs`. Only a `valid` token can be used. */
export function tokenStateOf(
  { notBeforeMs, expiresAtMs }: Pick<Token, "notBeforeMs" | "expiresAtMs">,
  nowMs: number,
): "pending" | "valid" | "expired" {
  if (expiresAtMs !== null && nowMs >= expiresAtMs) return "expired";
  return notBeforeMs !== null && nowMs < notBeforeMs ? "pending" : "valid";
}
