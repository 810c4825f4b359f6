/** The interface of the audit log, which records who asked for what, with the result. */

import type { Role } from "../auth/identity.ts";

/** The result of a request. */
export type AuditOutcome = "ok" | "forbidden" | "unauthorized" | "error";

/** One request. The log adds the number, time, node and hashes. */
export interface AuditEvent {
  /** The audit name of the route, such as `timer.create`. */
  readonly action: string;
  readonly outcome: AuditOutcome;
  /** The HTTP status. */
  readonly status: number;
  /** The name of the token; `anonymous` when none was valid. */
  readonly actor: string;
  readonly role: Role | "none";
  readonly tenant: string | null;
  /** `forbidden`: the required role; `unauthorized`: the refusal; `error`: the error; `ok`: null. */
  readonly reason: string | null;
}

/** The audit log of a node. */
export interface AuditLog {
  /** Queues an event to be written. Never throws. */
  record(event: AuditEvent): void;
  /** Resolves when all earlier events are on disk, or the disk has refused them. Never rejects. */
  flushed(): Promise<void>;
  /** Writes what is queued, and closes the file. */
  close(): Promise<void>;
}
