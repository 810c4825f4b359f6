/**
 * A record of the audit log: a line of JSON that holds the hash of the one before it, as in docs/internals/audit-format.md.
 *
 *     {"seq":2,"ts":"2026-06-10T10:00:00Z","node_id":"n1","action":"timer.create","outcome":"ok","status":200,
 *      "actor":"ci","role":"operator","tenant_id":null,"reason":null,"prev_hash":"f6f6…","hash":"a9c8…"}
 */

import { isUtf8 } from "node:buffer";
import { hash } from "node:crypto";
import { join } from "node:path";
import { formatInstant } from "../../core/time/instant.ts";
import { readFully } from "../../journal/fs/files.ts";
import type { Disk } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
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
  /** What the request acts on, see `auditTarget`. */
  readonly target?: string | undefined;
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
  /** Omitted rather than null, so that records written by Kron for Python keep their form and their hash. */
  readonly target?: string | undefined;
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
export const auditLineBytesMax = 48 * 1024;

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
    ...(event.target !== undefined && { target: cleaned(event.target) }),
    prev_hash: end.hash,
  };
  return { ...fields, hash: hashOf(fields) };
}

/** The SHA-256 of the fields as compact JSON, sorted by name, with `+00:00` in place of the `Z` of the time. */
export function hashOf(fields: AuditFields): string {
  const { action, actor, node_id, outcome, prev_hash, reason, role, seq, status, target, tenant_id, ts } = fields;
  const sorted = { action, actor, node_id, outcome, prev_hash, reason, role, seq, status, target, tenant_id };
  return hash("sha256", JSON.stringify({ ...sorted, ts: ts.replace(/Z$/, "+00:00") }), "hex");
}

/** The fields of a line, in the order they're written. */
const lineFields: (keyof AuditRecord)[] = [
  "seq",
  "ts",
  "node_id",
  "action",
  "outcome",
  "status",
  "actor",
  "role",
  "tenant_id",
  "reason",
  "target",
  "prev_hash",
  "hash",
];

/** Serializes a record as one line, without the trailing newline. */
export function auditLine(record: AuditRecord): string {
  return JSON.stringify(record, lineFields);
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
    (fields.target === undefined || typeof fields.target === "string") &&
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

// The files of an audit log, and their lines.
//
//     kron.audit.jsonl                     the current file
//     kron.audit.0000000000000001.jsonl    an older one, named for its first record
//     kron.audit.behind                    an empty file, while records wait that the disk has refused
//     kron.audit.torn-<time>               an unfinished write that a start has moved away

/** The name of the current file. */
export const auditFileName = "kron.audit.jsonl";

/** The name of the file that says that the log lacks its newest records. It is empty, so a full disk usually has room for it. */
export const behindFileName = "kron.audit.behind";

const sealedPattern = /^kron\.audit\.(\d{16})\.jsonl$/;
const chunkBytes = 64 * 1024;
const newline = 0x0a;

/** The name of an older file whose first record is `firstSeq`. */
export function sealedAuditName(firstSeq: number): string {
  return `kron.audit.${String(firstSeq).padStart(16, "0")}.jsonl`;
}

/** The paths of the files of the log, the oldest first. */
export function auditPaths(disk: Disk, directory: string): string[] {
  const names = disk.list(directory);
  const sealed = names.filter((name) => sealedPattern.test(name)).sort();
  return [...sealed, ...names.filter((name) => name === auditFileName)].map((name) => join(directory, name));
}

/** The size of all files of the log. */
export function auditBytes(disk: Disk, directory: string): number {
  return auditPaths(disk, directory).reduce((sum, path) => sum + (disk.stat(path)?.bytes ?? 0), 0);
}

/** A line of a file. */
export interface FileLine {
  /** Without the line end; undefined if it is too long or not UTF-8. */
  readonly text: string | undefined;
  /** The offset of the line, and of the next one. */
  readonly offset: number;
  readonly endOffset: number;
  /** False if it has no line end. */
  readonly isWhole: boolean;
}

/** Reads lines from `offset`, which must be the start of a line. Uses little memory for files of any size. */
export function* readLines(disk: Disk, path: string, offset = 0): Generator<FileLine> {
  const file = disk.openRead(path);
  try {
    const chunk = Buffer.alloc(chunkBytes);
    let rest = Buffer.alloc(0);
    let at = offset;
    for (;;) {
      const count = readFully(disk, file, chunk, at + rest.length);
      const bytes = Buffer.concat([rest, chunk.subarray(0, count)]);
      let start = 0;
      for (let end = bytes.indexOf(newline); end >= 0; end = bytes.indexOf(newline, start)) {
        const text = textOf(bytes.subarray(start, end));
        yield { text, offset: at + start, endOffset: at + end + 1, isWhole: true };
        start = end + 1;
      }
      rest = bytes.subarray(start);
      at += start;
      const isTooLong = rest.length > auditLineBytesMax;
      if (isTooLong || (count < chunkBytes && rest.length > 0)) {
        const text = isTooLong ? undefined : textOf(rest);
        yield { text, offset: at, endOffset: at + rest.length, isWhole: isTooLong };
      }
      if (isTooLong || count < chunkBytes) return;
    }
  } finally {
    disk.close(file);
  }
}

/** Finds the last `count` (at least 1) lines of a file, or fewer if it has fewer. An unfinished line counts. */
export function findLastLines(disk: Disk, path: string, count: number): { offset: number; lines: number } {
  const file = disk.openRead(path);
  try {
    const chunk = Buffer.alloc(chunkBytes);
    const size = disk.size(file);
    // The line end at the end of the file does not separate two lines.
    let lines = 0;
    for (let end = size; end > 0; ) {
      const start = Math.max(0, end - chunkBytes);
      const bytes = chunk.subarray(0, readFully(disk, file, chunk.subarray(0, end - start), start));
      for (let at = bytes.length - 1; at >= 0; at -= 1) {
        if (bytes[at] !== newline || start + at === size - 1) continue;
        lines += 1;
        if (lines === count) return { offset: start + at + 1, lines };
      }
      end = start;
    }
    return { offset: 0, lines: size === 0 ? 0 : lines + 1 };
  } finally {
    disk.close(file);
  }
}

function textOf(bytes: Buffer): string | undefined {
  return bytes.length <= auditLineBytesMax && isUtf8(bytes) ? bytes.toString("utf8") : undefined;
}
