/**
 * A record of the audit log: a line of JSON that holds the hash of the one before it, as in docs/audit-format.md.
 *
 *     {"seq":2,"ts":"2026-06-10T10:00:00Z","node_id":"n1","action":"timer.create","outcome":"ok","status":200,
 *      "actor":"ci","role":"operator","tenant_id":null,"reason":null,"prev_hash":"f6f6…","hash":"a9c8…"}
 */

import { hash } from "node:crypto";
import { KronError } from "../../core/errors.ts";
import { formatInstant } from "../../core/time/instant.ts";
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

/** The fields that are hashed, in the order of the file. */
export interface AuditFields {
  /** From 1, without gaps. */
  readonly seq: number;
  /** RFC 3339 in UTC, exactly as in the file. */
  readonly ts: string;
  readonly node_id: string;
  readonly action: string;
  readonly outcome: string;
  readonly status: number;
  readonly actor: string;
  readonly role: string;
  readonly tenant_id: string | null;
  readonly reason: string | null;
  /** The hash of the record before; empty in the first one. */
  readonly prev_hash: string;
}

/** A whole record. */
export interface AuditRecord extends AuditFields {
  /** The SHA-256 of the fields before, 64 hexadecimal digits. */
  readonly hash: string;
}

/** The last record of a chain. */
export interface ChainEnd {
  readonly seq: number;
  readonly hash: string;
}

/** The end of a chain without records. */
export const emptyChain: ChainEnd = { seq: 0, hash: "" };

/** Texts from outside are cut to this length, in UTF-16 units, so that no line is longer than `auditLineBytesMax`. */
const textLengthMax = 1_000;
/** A longer line was not written by Kron. */
export const auditLineBytesMax = 32 * 1024;

const texts = ["ts", "node_id", "action", "outcome", "actor", "role", "prev_hash", "hash"] as const;
const textsOrNull = ["tenant_id", "reason"] as const;

/** The record for `event`, which follows `end`. */
export function nextRecord(end: ChainEnd, event: AuditEvent, nodeId: string, nowMs: number): AuditRecord {
  const fields: AuditFields = {
    seq: end.seq + 1,
    // The Python client expects no fraction if it is zero.
    ts: formatInstant(nowMs).replace(".000Z", "Z"),
    node_id: cleaned(nodeId),
    action: cleaned(event.action),
    outcome: event.outcome,
    status: event.status,
    actor: cleaned(event.actor),
    role: event.role,
    tenant_id: event.tenant === null ? null : cleaned(event.tenant),
    reason: event.reason === null ? null : cleaned(event.reason),
    prev_hash: end.hash,
  };
  return { ...fields, hash: hashOf(fields) };
}

/** The SHA-256 of the fields as compact JSON, sorted by name, with `+00:00` in place of the `Z` of the time. */
export function hashOf(fields: AuditFields): string {
  const { action, actor, node_id, outcome, prev_hash, reason, role, seq, status, tenant_id, ts } = fields;
  const sorted = { action, actor, node_id, outcome, prev_hash, reason, role, seq, status, tenant_id };
  return hash("sha256", JSON.stringify({ ...sorted, ts: ts.replace(/Z$/, "+00:00") }), "hex");
}

/** The record as a line, without the line end. */
export function auditLine(record: AuditRecord): string {
  const { seq, ts, node_id, action, outcome, status, actor, role, tenant_id, reason, prev_hash, hash: own } = record;
  const fields = { seq, ts, node_id, action, outcome, status, actor, role, tenant_id, reason, prev_hash, hash: own };
  return JSON.stringify(fields);
}

/** Parses a line; returns what is wrong with it as a string. `AuditChain` checks the hashes. */
export function readAuditLine(line: string): AuditRecord | string {
  let value: unknown;
  try {
    value = JSON.parse(line);
  } catch (error) {
    return `invalid json: ${(error as Error).message}`;
  }
  if (!isRecord(value)) return "invalid record: a field is missing, or of another type";
  // The hash does not cover a repeated or additional field.
  return auditLine(value) === line ? value : "invalid record: it is not written as Kron writes it";
}

function isRecord(value: unknown): value is AuditRecord {
  if (typeof value !== "object" || value === null) return false;
  const fields = value as Readonly<Record<string, unknown>>;
  return (
    Number.isSafeInteger(fields.seq) &&
    Number.isSafeInteger(fields.status) &&
    texts.every((name) => typeof fields[name] === "string") &&
    textsOrNull.every((name) => fields[name] === null || typeof fields[name] === "string")
  );
}

/** Shortens a string, and replaces half surrogate pairs, which UTF-8 cannot encode. */
function cleaned(text: string): string {
  return Buffer.from(text.slice(0, textLengthMax), "utf8").toString("utf8");
}

/** The record in a line, or its fault. */
type CheckedLine =
  | { readonly kind: "good"; readonly record: AuditRecord }
  | { readonly kind: "bad"; readonly fault: string };

/** A hash chain, up to the last line that was checked. */
export class AuditChain {
  #end: ChainEnd | undefined;

  /** Continues from `end`, or begins with the first record. */
  constructor(end?: ChainEnd) {
    this.#end = end;
  }

  /** The last valid record; undefined if there is none. */
  get end(): ChainEnd | undefined {
    return this.#end;
  }

  /** Checks the next line. `number` is its number in the file, for the message. A bad line does not change `end`. */
  check(line: string, number: number): CheckedLine {
    const record = readAuditLine(line);
    if (typeof record === "string") return { kind: "bad", fault: `line=${number} ${record}` };
    const { seq, prev_hash: previous, hash } = record;
    // Older files may have been removed, and with them the hash before the first record.
    const end = this.#end ?? (seq === 1 ? emptyChain : { seq: seq - 1, hash: previous });
    const bad = (what: string): CheckedLine => ({ kind: "bad", fault: `record seq=${seq} ${what}` });
    if (seq !== end.seq + 1) return bad(`sequence mismatch, expected ${end.seq + 1}`);
    if (previous !== end.hash) return bad("prev_hash mismatch");
    if (hash !== hashOf(record)) return bad("hash mismatch");
    this.#end = { seq, hash };
    return { kind: "good", record };
  }
}

/** The error for a log that was changed. */
export function tampered(fault: string, place: string): KronError {
  return new KronError("KRON_AUDIT_TAMPERED", `TAMPERED: ${fault}`, {
    hint: "Compare the files with a copy that is kept elsewhere",
    details: { place },
  });
}
