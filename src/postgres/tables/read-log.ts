/** Reads entries from the database, in order and without gaps. */

import { isDeepStrictEqual } from "node:util";
import { laterVersionError } from "../../core/model/format.ts";
import type { Entry } from "../../core/model/record.ts";
import { unpackEntry } from "../../journal/format/codec.ts";
import {
  bodyChecksum,
  emptyHeader,
  FRAME_KIND,
  type FrameHeader,
  frameBytes,
  frameHeaderBytes,
  readHeader,
} from "../../journal/format/frame.ts";
import { KronError } from "../../primitives/errors.ts";
import { type Query, throwStoreError } from "../database.ts";
import { incomplete, type LogTable } from "./log-table.ts";

/** Called with each entry. */
export type OnEntry = (index: number, term: number, entry: Entry) => void;

/** A row of the log, whose last entry is `seq`. */
export interface LogCursor {
  readonly position: number;
  readonly epoch: number;
  readonly seq: number;
}

/** How to read. */
export interface LogReader {
  /** The row after which the entries begin; default the first one, which has none. */
  readonly from?: LogCursor | undefined;
  /** Executes the statements; defaults to any pooled connection. */
  readonly query?: Query | undefined;
  /** Size of one answer of the server; default 8 MiB. A single batch may be larger. */
  readonly answerBytesMax?: number;
  /** Called after each answer. Reading ends early if it gives false. */
  readonly isWanted?: () => boolean | Promise<boolean>;
}

/** The result of reading. */
export interface LogReading {
  /** The last row that was read. */
  readonly cursor: LogCursor;
  readonly bytes: number;
}

const rowsMax = 5_000;

/**
 * Reads at least the entries that the log has now. Rejects with `KRON_STORE_FAILED`, with `KRON_JOURNAL_CORRUPT` if an entry is damaged or
 * missing, and with errors of `onEntry`.
 */
export async function readLog(table: LogTable, onEntry: OnEntry, reader: LogReader = {}): Promise<LogReading> {
  const { query = (text, values) => table.database.query(text, values), answerBytesMax = 8 << 20, isWanted } = reader;
  // Each answer begins with the row before, as the database may have been replaced by one with other rows.
  const text = `select position, epoch, last, frames from (
      select *, coalesce(sum(length(frames)) over (order by position rows between unbounded preceding and 1 preceding), 0) as before
      from (select position, epoch, last, case when position > $1 then frames end as frames from "${table.schema}".log
        where position >= $1 order by position limit ${rowsMax}) b
    ) c where before < ${answerBytesMax} order by position`;
  const expected = await table.lastSeq(query);
  let cursor: LogCursor = reader.from ?? { position: 0, epoch: 0, seq: 0 };
  let bytes = 0;
  const gap = (): KronError => incomplete(`entries up to ${expected}`, `a gap after entry ${cursor.seq}`);
  do {
    const [before, ...rows] = (await query(text, [cursor.position]).catch(throwStoreError)).rows;
    if (!isDeepStrictEqual(before && cursorOf(before), cursorOf({ ...cursor, last: cursor.seq }))) throw gap();
    if (rows.length === 0 && cursor.seq < expected) throw gap();
    for (const row of rows) {
      const next = cursorOf(row);
      if (next.position !== cursor.position + 1) throw gap();
      // The row of a new owner has none.
      const frames = (row.frames as Buffer | null) ?? Buffer.alloc(0);
      const last = readFrames(frames, cursor.seq, onEntry);
      if (last !== next.seq) throw damaged(last + 1, "its batch ends before it");
      cursor = next;
      bytes += frames.length;
    }
  } while ((await isWanted?.()) !== false && cursor.seq < expected);
  return { cursor, bytes };
}

/** Whether the log still has this row. Rejects with `KRON_STORE_FAILED`. */
export async function hasRow({ database, schema }: LogTable, { position, epoch, seq }: LogCursor): Promise<boolean> {
  const text = `select from "${schema}".log where position = $1 and epoch = $2 and last = $3`;
  return (await database.query(text, [position, epoch, seq]).catch(throwStoreError)).rowCount === 1;
}

function cursorOf({ position, epoch, last }: Record<string, unknown>): LogCursor {
  return { position: Number(position), epoch: Number(epoch), seq: Number(last) };
}

/** Reads a batch that follows entry `index`, and returns the index of its last entry. */
function readFrames(bytes: Uint8Array, index: number, onEntry: OnEntry): number {
  const header = emptyHeader();
  let last = index;
  let prev: number | undefined;
  for (let at = 0; at < bytes.length; at += frameBytes(header.bodyBytes)) {
    const fault = faultAt(bytes, at, header);
    if (fault === "version") throw laterVersionError(`an unknown frame as entry ${last + 1} in the database`);
    if (fault !== undefined) throw damaged(last + 1, fault);
    if (header.seq !== last + 1 || (prev !== undefined && header.prev !== prev))
      throw damaged(last + 1, `entry ${header.seq} stands in its place`);
    const bodyAt = at + frameHeaderBytes;
    onEntry(header.seq, header.term, unpackEntry(bytes, bodyAt, bodyAt + header.bodyBytes));
    last = header.seq;
    prev = header.headerCrc;
  }
  return last;
}

function faultAt(bytes: Uint8Array, at: number, header: FrameHeader): string | undefined {
  if (at + frameHeaderBytes > bytes.length) return "length";
  const fault = readHeader(bytes, at, header, 0);
  if (fault !== undefined) return fault;
  if (header.kind !== FRAME_KIND.entry || at + frameBytes(header.bodyBytes) > bytes.length) return "length";
  const isWhole = bodyChecksum(bytes, at + frameHeaderBytes, header.bodyBytes) === header.bodyCrc;
  return isWhole ? undefined : "body-checksum";
}

function damaged(index: number, fault: string): KronError {
  return new KronError("KRON_JOURNAL_CORRUPT", `Expected entry ${index} in the database, but ${fault}`, {
    hint: "Restore the database from a backup",
    details: { index, fault },
  });
}
