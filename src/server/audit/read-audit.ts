/** Reads and verifies an audit log, recovers its tail after a crash, and selects files to prune. */

import { join } from "node:path";
import { readFully, replaceFile, unusedPath } from "../../disk/files.ts";
import type { Disk, Progress } from "../../ports.ts";
import { ignoreErrors, isKronError } from "../../primitives/errors.ts";
import { pluralize } from "../../text/format.ts";
import {
  AuditChain,
  type AuditRecord,
  auditFileName,
  auditPaths,
  behindFileName,
  type ChainEnd,
  emptyChain,
  findLastLines,
  maxAuditLineBytes,
  parseAuditLine,
  readLines,
  tamperedError,
} from "./audit-record.ts";

/** The result of reading a log to its end. */
export interface AuditSummary {
  readonly records: number;
  /** The first record's sequence number, or 0 if the log is empty. */
  readonly firstSeq: number;
  /** The sequence number of the last record that Kron pruned, or 0 if none. */
  readonly expiredSeq: number;
  readonly end: ChainEnd | undefined;
  /** The size of a torn write at the end, left by a crash. The next startup moves it to a separate file. */
  readonly tornBytes: number;
  /** Records in which the server reports that other records may be missing. */
  readonly gaps: readonly Pick<AuditRecord, "seq" | "ts" | "reason">[];
  /** Whether some records failed to write and are still missing from the log. */
  readonly isBehind: boolean;
}

export interface AuditReadOptions {
  /** Read only this many records from the end. Defaults to all. */
  readonly last?: number | undefined;
  /**
   * A previously seen record. The log must reach its sequence number, and its hash must match if it's among the records
   * read.
   */
  readonly known?: ChainEnd | undefined;
  readonly progress?: Progress;
}

const gapActions: ReadonlySet<string> = new Set(["audit.lost", "audit.recover", "audit.changed"]);

interface RecordLocation {
  readonly path: string;
  readonly offset: number;
}

/**
 * Yields the records of the log in `directory`, oldest first, and returns a summary. Throws `KRON_AUDIT_TAMPERED` at
 * the first modified record, or if the log ends before the `known` record or has a different hash for it.
 */
export function* readAudit(
  disk: Disk,
  directory: string,
  options: AuditReadOptions = {},
): Generator<AuditRecord, AuditSummary> {
  const { known } = options;
  const gaps: AuditSummary["gaps"][number][] = [];
  const chain = new AuditChain();
  let records = 0;
  let first: AuditRecord | undefined;
  let expiredSeq = 0;
  let tornBytes = 0;

  for (const { path, offset } of readLocations(disk, directory, options.last)) {
    let lineNumber = 0;
    for (const line of readLines(disk, path, offset)) {
      lineNumber += 1;
      options.progress?.add(line.endOffset - line.offset, "bytes");
      if (!line.isComplete) tornBytes = line.endOffset - line.offset;
      if (line.text === "" || !line.isComplete) continue;

      const checked = chain.check(line.text ?? "", lineNumber);
      if (checked.kind === "bad") throw tamperedError(checked.fault, path);
      const { record } = checked;
      if (known?.seq === record.seq && known.hash !== record.hash)
        throw tamperedError(`record seq=${known.seq} doesn't match the known hash`, path);

      if (gapActions.has(record.action)) gaps.push({ seq: record.seq, ts: record.ts, reason: record.reason });
      records += 1;
      first ??= record;

      const expired = expiredEnd(record);
      if (expired?.seq === first.seq - 1 && expired.hash !== first.prev_hash)
        throw tamperedError(`record seq=${first.seq} doesn't follow the last pruned record`, path);
      expiredSeq = Math.max(expiredSeq, expired?.seq ?? 0);
      yield record;
    }
  }

  const lastSeq = chain.end?.seq ?? 0;
  if (known !== undefined && known.seq > lastSeq)
    throw tamperedError(`truncated after record seq=${lastSeq}, but the log had reached seq=${known.seq}`, directory);
  const isBehind = disk.exists(join(directory, behindFileName));
  return { records, firstSeq: first?.seq ?? 0, expiredSeq, end: chain.end, tornBytes, gaps, isBehind };
}

/** Like `readAudit`, but returns only the summary, and also throws if the log starts after the `known` record. */
export function verifyAudit(disk: Disk, directory: string, options: AuditReadOptions = {}): AuditSummary {
  const reader = readAudit(disk, directory, options);
  for (;;) {
    const next = reader.next();
    if (next.done !== true) continue;

    const { firstSeq } = next.value;
    // Otherwise, a forged log could pass by starting at a later number.
    if (options.known !== undefined && options.known.seq < firstSeq)
      throw tamperedError(`starts at record seq=${firstSeq}, so the known record was pruned or removed`, directory);
    return next.value;
  }
}

/** Yields each file to read and the offset to start from. */
function* readLocations(disk: Disk, directory: string, last: number | undefined): Generator<RecordLocation> {
  if (last !== undefined) {
    yield* tailLocations(disk, directory, last);
    return;
  }

  // File names sort in record order. List them again each time, because a running server may rotate the log.
  let read = "";
  for (;;) {
    const path = auditPaths(disk, directory).find((candidate) => candidate > read);
    if (path === undefined) return;
    yield { path, offset: 0 };
    read = path;
  }
}

function tailLocations(disk: Disk, directory: string, last: number): RecordLocation[] {
  const paths = auditPaths(disk, directory);
  const locations: RecordLocation[] = [];
  for (let remaining = last; remaining > 0;) {
    const path = paths.pop();
    if (path === undefined) break;
    const { offset, lines } = findLastLines(disk, path, remaining);
    locations.unshift({ path, offset });
    remaining -= lines;
  }
  return locations;
}

// Crash recovery.
//
// Each write is at most `maxBatchBytes` and is synced before the next one starts, so a crash can damage only that much
// of the tail. Damage in that range is moved to a separate file, and the next record reports it. Damage further back
// can't be from a crash.

/** The maximum size of a single write. */
export const maxBatchBytes = 1024 * 1024;

/** The state of a log after recovery. */
export interface RecoveredAudit {
  readonly end: ChainEnd;
  /** The sequence number of the active file's first record. */
  readonly firstSeq: number;
  /** A torn write that was moved to `path`. */
  readonly quarantined: { readonly path: string; readonly bytes: number } | undefined;
  /** Whether the previous server exited with unwritten records. */
  readonly isBehind: boolean;
}

/** Finds the end of the log in `directory` and repairs a torn write. Throws `KRON_AUDIT_TAMPERED` or an I/O error. */
export function recoverAudit(disk: Disk, directory: string, nowMs: number): RecoveredAudit {
  const path = join(directory, auditFileName);
  const rotated = auditPaths(disk, directory).filter((candidate) => candidate !== path);
  const newest = rotated.at(-1);
  const before = newest === undefined ? undefined : lastRecordOf(disk, newest);

  const bytes = disk.stat(path)?.bytes ?? 0;
  const { end = before ?? emptyChain, validBytes } =
    bytes === 0 ? { validBytes: 0 } : verifyTail(disk, path, bytes, before);
  const quarantined =
    validBytes === bytes ? undefined : quarantineTail(disk, directory, { path, validBytes, bytes, nowMs });

  const firstSeq = validBytes === 0 ? end.seq + 1 : (recordAt(disk, path, 0)?.seq ?? end.seq);
  return { end, firstSeq, quarantined, isBehind: disk.exists(join(directory, behindFileName)) };
}

/** Verifies the tail of a file, where the last write may be torn. */
function verifyTail(
  disk: Disk,
  path: string,
  bytes: number,
  before: ChainEnd | undefined,
): { readonly end: ChainEnd | undefined; readonly validBytes: number } {
  // Start far enough back to cover one complete record before the last write, even if we land mid-line.
  const from = Math.max(0, bytes - maxBatchBytes - 2 * maxAuditLineBytes);
  const chain = new AuditChain(from === 0 ? before : undefined);
  let validBytes = from;
  for (const line of readLines(disk, path, from)) {
    const isPartial = from > 0 && line.offset === from;
    if (!line.isComplete) break;
    if (!isPartial && line.text !== "" && chain.check(line.text ?? "", 0).kind === "bad") break;
    validBytes = line.endOffset;
  }

  if (from > 0 && chain.end === undefined)
    throw tamperedError(`no valid record in the last ${pluralize(bytes - from, "byte")}`, path);
  return { end: chain.end, validBytes };
}

/** Returns the last record of a rotated file. Throws `KRON_AUDIT_TAMPERED`. */
function lastRecordOf(disk: Disk, path: string): ChainEnd {
  const record = recordAt(disk, path, findLastLines(disk, path, 1).offset);
  if (record === undefined) throw tamperedError("the last line isn't a valid record", path);
  return { seq: record.seq, hash: record.hash };
}

function recordAt(disk: Disk, path: string, offset: number): AuditRecord | undefined {
  for (const { text } of readLines(disk, path, offset)) {
    const record = parseAuditLine(text ?? "");
    return typeof record === "string" ? undefined : record;
  }
  return undefined;
}

function quarantineTail(
  disk: Disk,
  directory: string,
  tail: { readonly path: string; readonly validBytes: number; readonly bytes: number; readonly nowMs: number },
): { readonly path: string; readonly bytes: number } {
  const { path, validBytes, bytes, nowMs } = tail;
  const quarantinePath = unusedPath(disk, join(directory, `kron.audit.torn-${nowMs}`));
  const tornData = Buffer.alloc(bytes - validBytes);

  const file = disk.openWrite(path, { create: false });
  try {
    replaceFile(disk, quarantinePath, tornData.subarray(0, readFully(disk, file, tornData, validBytes)));
    disk.truncate(file, validBytes);
    disk.syncDataNow(file);
  } finally {
    disk.close(file);
  }
  return { path: quarantinePath, bytes: tornData.length };
}

// Pruning. When the log is over its size limit, the oldest files are deleted. A record announces that first, so readers
// can tell pruning from an attacker's deletion:
//
//     {… "action":"audit.expire", "actor":"kron", "reason":"removed up to record 4711 with hash a9c8…" …}

/** The files to prune, and the last record in them. */
export interface ExpiredFiles {
  readonly paths: readonly string[];
  readonly end: ChainEnd;
}

/** The action of the record that announces pruning. */
export const expireAction = "audit.expire";

/**
 * Selects the oldest files to delete to bring the log within `maxBytes`. Never selects the active file. Throws
 * `KRON_AUDIT_TAMPERED` or an I/O error.
 */
export function findExpired(disk: Disk, directory: string, maxBytes: number): ExpiredFiles | undefined {
  const files = auditPaths(disk, directory).map((path) => ({ path, bytes: disk.stat(path)?.bytes ?? 0 }));
  let excess = files.reduce((sum, { bytes }) => sum + bytes, 0) - maxBytes;

  const paths: string[] = [];
  for (const { path, bytes } of files.slice(0, -1)) {
    if (excess <= 0) break;
    paths.push(path);
    excess -= bytes;
  }

  const last = paths.at(-1);
  return last === undefined ? undefined : { paths, end: lastRecordOf(disk, last) };
}

/**
 * Deletes the files, oldest first. Stops at an error, since a gap would look like tampering. The next pruning picks up
 * the rest.
 */
export function removeExpired(disk: Disk, { paths }: ExpiredFiles): void {
  ignoreErrors(() => {
    for (const path of paths) disk.remove(path);
  });
}

/** Formats the `reason` of a pruning record. `expiredEnd` parses it, so the wording is part of the file format. */
export function expiryReason({ end }: ExpiredFiles): string {
  return `removed up to record ${end.seq} with hash ${end.hash}`;
}

/** If `record` announces pruning, returns the last record that was pruned. */
function expiredEnd({ action, actor, reason }: AuditRecord): ChainEnd | undefined {
  if (action !== expireAction || actor !== "kron") return undefined;
  const [, seq, hash] = /^removed up to record (\d{1,15}) with hash ([0-9a-f]{64})$/.exec(reason ?? "") ?? [];
  return seq === undefined || hash === undefined ? undefined : { seq: Number(seq), hash };
}

/** Calls `read`, and retries once if it fails in a way that a concurrent rotation could explain. */
export function retryOnRotation<Result>(read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    const isMoved = (error as NodeJS.ErrnoException).code === "ENOENT";
    if (isMoved || isKronError(error, "KRON_AUDIT_TAMPERED")) return read();
    throw error;
  }
}
