/**
 * The roles of tokens, and the interface through which the server checks a token.
 *
 *     role       may use what requires
 *     admin      everything
 *     operator   operator, reader
 *     reader     reader
 *     worker     worker
 *     raft       raft
 */

/** The role of a token. */
export type Role = "reader" | "worker" | "operator" | "admin" | "raft";

/** All roles. */
export const roles: readonly Role[] = ["admin", "operator", "reader", "worker", "raft"];

/** The owner of a valid token. */
export interface Identity {
  /** The name of the token. */
  readonly actor: string;
  readonly role: Role;
  /** The only tenant that this token can see; null for all. */
  readonly tenant: string | null;
}

/** The answer to a request without a valid token. */
export interface NoIdentity {
  /** Why, for the audit log only: the caller must not learn it. */
  readonly refusal: string;
}

/** Finds the owner of a token. */
export interface Authenticator {
  /** `authorization` is the value of the header. */
  authenticate(authorization: string | undefined): Identity | NoIdentity;
}

const allowed: Readonly<Record<Role, readonly Role[]>> = {
  admin: roles,
  operator: ["operator", "reader"],
  reader: ["reader"],
  worker: ["worker"],
  raft: ["raft"],
};

/** Whether `role` includes the rights of `required`. */
export function allows(role: Role, required: Role): boolean {
  return allowed[role].includes(required);
}
