/** Reads an audit log, and checks its hash chain. */

import { join } from "node:path";
import type { Disk, Progress } from "../../ports.ts";
import { auditPaths, behindFileName, findLastLines, readLines } from "./audit-files.ts";
import { AuditChain, type AuditRecord, type ChainEnd, tampered } from "./audit-record.ts";
import { expiredEnd } from "./recover-audit.ts";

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
