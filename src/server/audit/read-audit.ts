/** Reads an audit log and checks its hash chain, finds its end after a crash, and finds the files that are too old. */

import { join } from "node:path";
import { quietly, readFully, replaceFile, unusedPath } from "../../journal/fs/files.ts";
import type { Disk, Progress } from "../../ports.ts";
import { isKronError } from "../../primitives/errors.ts";
import {
  AuditChain,
  type AuditRecord,
  auditFileName,
  auditLineBytesMax,
  auditPaths,
  behindFileName,
  type ChainEnd,
  emptyChain,
  findLastLines,
  readAuditLine,
  readLines,
  tampered,
} from "./audit-record.ts";

/** Facts about a log that was read to its end. */
export interface AuditSummary {
  readonly records: number;
  /** The number of the first record; 0 if there is none. */
  readonly firstSeq: number;
  /** The number of the last record that Kron has removed; 0 if there is none. */
  readonly expiredSeq: number;
  readonly end: ChainEnd | undefined;
  /** Size of an unfinished write at the end, which a crash can leave. The next start moves it to another file. */
  readonly unfinishedBytes: number;
  /** The records in which the server says that other records are missing. */
  readonly gaps: readonly Pick<AuditRecord, "seq" | "ts" | "reason">[];
  /** Whether the disk has refused records that are still not in the log. */
  readonly isBehind: boolean;
}

/** How a log is read. */
export interface AuditReadOptions {
  /** The number of records to read from the end; all by default. */
  readonly last?: number | undefined;
  /** A record that the log must contain. */
  readonly known?: ChainEnd | undefined;
  readonly progress?: Progress;
}

const gapActions: ReadonlySet<string> = new Set(["audit.lost", "audit.recover", "audit.changed"]);

interface RecordPlace {
  readonly path: string;
  readonly offset: number;
}

/**
 * Yields the records of the log in `directory`, the oldest first, and returns a summary. Throws `KRON_AUDIT_TAMPERED` at the first record
 * that was changed, or if the `known` record is missing.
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
  let unfinishedBytes = 0;
  for (const { path, offset } of placesOf(disk, directory, options.last)) {
    let number = 0;
    for (const line of readLines(disk, path, offset)) {
      number += 1;
      options.progress?.add(line.endOffset - line.offset, "bytes");
      if (!line.isWhole) unfinishedBytes = line.endOffset - line.offset;
      if (line.text === "" || !line.isWhole) continue;
      const checked = chain.check(line.text ?? "", number);
      if (checked.kind === "bad") throw tampered(checked.fault, path);
      const { record } = checked;
      if (known?.seq === record.seq && known.hash !== record.hash)
        throw tampered(`record seq=${known.seq} is not the known one`, path);
      if (gapActions.has(record.action)) gaps.push({ seq: record.seq, ts: record.ts, reason: record.reason });
      records += 1;
      first ??= record;
      const expired = expiredEnd(record);
      if (expired?.seq === first.seq - 1 && expired.hash !== first.prev_hash)
        throw tampered(`record seq=${first.seq} does not follow the last one that was removed`, path);
      expiredSeq = Math.max(expiredSeq, expired?.seq ?? 0);
      yield record;
    }
  }
  const lastSeq = chain.end?.seq ?? 0;
  if (known !== undefined && known.seq > lastSeq)
    throw tampered(`truncated after record seq=${lastSeq}, the log had come to seq=${known.seq}`, directory);
  const isBehind = disk.exists(join(directory, behindFileName));
  return { records, firstSeq: first?.seq ?? 0, expiredSeq, end: chain.end, unfinishedBytes, gaps, isBehind };
}

/** Reads the log like `readAudit`, and returns only the summary. */
export function verifyAudit(disk: Disk, directory: string, options: AuditReadOptions = {}): AuditSummary {
  const reading = readAudit(disk, directory, options);
  for (;;) {
    const next = reading.next();
    if (next.done === true) return next.value;
  }
}

/** The files to read, and the offset in each. */
function* placesOf(disk: Disk, directory: string, last: number | undefined): Generator<RecordPlace> {
  if (last !== undefined) {
    yield* lastPlaces(disk, directory, last);
    return;
  }
  // Names are in the order of their records. Listed again each time, because a running server may begin a new file.
  let read = "";
  for (;;) {
    const path = auditPaths(disk, directory).find((one) => one > read);
    if (path === undefined) return;
    yield { path, offset: 0 };
    read = path;
  }
}

function lastPlaces(disk: Disk, directory: string, last: number): RecordPlace[] {
  const paths = auditPaths(disk, directory);
  const places: RecordPlace[] = [];
  for (let wanted = last; wanted > 0; ) {
    const path = paths.pop();
    if (path === undefined) break;
    const { offset, lines } = findLastLines(disk, path, wanted);
    places.unshift({ path, offset });
    wanted -= lines;
  }
  return places;
}

// Opens an audit log after a crash.
//
// Each write has at most `batchBytesMax` and is synced before the next, so a crash can damage only the last one. Damage within that
// distance of the end is moved to another file, and the next record says so. A crash cannot cause damage further back.

/** The size of a write. */
export const batchBytesMax = 1024 * 1024;

/** The end of a recovered log. */
export interface RecoveredAudit {
  readonly end: ChainEnd;
  /** The number of the first record in the current file. */
  readonly firstSeq: number;
  /** An unfinished write that was moved to `path`. */
  readonly setAside: { readonly path: string; readonly bytes: number } | undefined;
  /** Whether the last server ended while the disk refused records. */
  readonly isBehind: boolean;
}

/** Finds the end of the log in `directory`, and repairs it. Throws `KRON_AUDIT_TAMPERED` and errors of the disk. */
export function recoverAudit(disk: Disk, directory: string, nowMs: number): RecoveredAudit {
  const path = join(directory, auditFileName);
  const sealed = auditPaths(disk, directory).filter((one) => one !== path);
  const newest = sealed.at(-1);
  const before = newest === undefined ? undefined : endOfSealed(disk, newest);
  const bytes = disk.stat(path)?.bytes ?? 0;
  const { end = before ?? emptyChain, goodBytes } =
    bytes === 0 ? { goodBytes: 0 } : followEnd(disk, path, bytes, before);
  const setAside = goodBytes === bytes ? undefined : setEndAside(disk, directory, { path, goodBytes, bytes, nowMs });
  const firstSeq = goodBytes === 0 ? end.seq + 1 : (recordAt(disk, path, 0)?.seq ?? end.seq);
  return { end, firstSeq, setAside, isBehind: disk.exists(join(directory, behindFileName)) };
}

/** Follows the chain near the end of a file, where the last write may be damaged. */
function followEnd(
  disk: Disk,
  path: string,
  bytes: number,
  before: ChainEnd | undefined,
): { readonly end: ChainEnd | undefined; readonly goodBytes: number } {
  // Read one whole record before the last write, which may itself begin with the end of a line.
  const from = Math.max(0, bytes - batchBytesMax - 2 * auditLineBytesMax);
  const chain = new AuditChain(from === 0 ? before : undefined);
  let goodBytes = from;
  for (const line of readLines(disk, path, from)) {
    const isHalf = from > 0 && line.offset === from;
    if (!line.isWhole) break;
    if (!isHalf && line.text !== "" && chain.check(line.text ?? "", 0).kind === "bad") break;
    goodBytes = line.endOffset;
  }
  if (from > 0 && chain.end === undefined) throw tampered(`the last ${bytes - from} bytes hold no record`, path);
  return { end: chain.end, goodBytes };
}

/** The last record of an older file. Throws `KRON_AUDIT_TAMPERED`. */
function endOfSealed(disk: Disk, path: string): ChainEnd {
  const record = recordAt(disk, path, findLastLines(disk, path, 1).offset);
  if (record === undefined) throw tampered("the last line holds no record", path);
  return { seq: record.seq, hash: record.hash };
}

function recordAt(disk: Disk, path: string, offset: number): AuditRecord | undefined {
  for (const { text } of readLines(disk, path, offset)) {
    const record = readAuditLine(text ?? "");
    return typeof record === "string" ? undefined : record;
  }
  return undefined;
}

function setEndAside(
  disk: Disk,
  directory: string,
  found: { readonly path: string; readonly goodBytes: number; readonly bytes: number; readonly nowMs: number },
): { readonly path: string; readonly bytes: number } {
  const { path, goodBytes, bytes, nowMs } = found;
  const aside = unusedPath(disk, join(directory, `kron.audit.torn-${nowMs}`));
  const spoilt = Buffer.alloc(bytes - goodBytes);
  const file = disk.openWrite(path, { create: false });
  try {
    replaceFile(disk, aside, spoilt.subarray(0, readFully(disk, file, spoilt, goodBytes)));
    disk.truncate(file, goodBytes);
    disk.syncDataNow(file);
  } finally {
    disk.close(file);
  }
  return { path: aside, bytes: spoilt.length };
}

// The oldest files of a log that is too large are removed. A record says so first, so that readers can tell them from files that an attacker
// has removed:
//
//     {… "action":"audit.expire", "actor":"kron", "reason":"removed up to record 4711 with hash a9c8…" …}

/** Files to remove, and their last record. */
export interface ExpiredFiles {
  readonly paths: readonly string[];
  readonly end: ChainEnd;
}

/** The action of the record. */
export const expireAction = "audit.expire";

/**
 * The oldest files that must be removed so that the log has at most `bytesMax`; never the current one. Throws `KRON_AUDIT_TAMPERED` and
 * errors of the disk.
 */
export function findExpired(disk: Disk, directory: string, bytesMax: number): ExpiredFiles | undefined {
  const files = auditPaths(disk, directory).map((path) => ({ path, bytes: disk.stat(path)?.bytes ?? 0 }));
  let excess = files.reduce((sum, { bytes }) => sum + bytes, 0) - bytesMax;
  const paths: string[] = [];
  for (const { path, bytes } of files.slice(0, -1)) {
    if (excess <= 0) break;
    paths.push(path);
    excess -= bytes;
  }
  const last = paths.at(-1);
  return last === undefined ? undefined : { paths, end: endOfSealed(disk, last) };
}

/** Removes the files. Any that fail are removed with the next ones. */
export function removeExpired(disk: Disk, { paths }: ExpiredFiles): void {
  for (const path of paths) quietly(() => disk.remove(path));
}

/** The reason in the record. */
export function expiryReason({ end }: ExpiredFiles): string {
  return `removed up to record ${end.seq} with hash ${end.hash}`;
}

/** The last removed record, if `record` is about removed files. */
function expiredEnd({ action, actor, reason }: AuditRecord): ChainEnd | undefined {
  if (action !== expireAction || actor !== "kron") return undefined;
  const [, seq, hash] = /^removed up to record (\d{1,15}) with hash ([0-9a-f]{64})$/.exec(reason ?? "") ?? [];
  return seq === undefined || hash === undefined ? undefined : { seq: Number(seq), hash };
}

/** The result of `read`, which is repeated once, as a server may begin a new file during the first try. */
export function besideWriter<Result>(read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    const isMoved = (error as NodeJS.ErrnoException).code === "ENOENT";
    if (isMoved || isKronError(error, "KRON_AUDIT_TAMPERED")) return read();
    throw error;
  }
}
