/** Reads entries from the database, in order and without gaps. The log must not change meanwhile: own it, or read from one snapshot. */

import { KronError } from "../core/errors.ts";
import { laterVersionError } from "../core/format.ts";
import type { Entry } from "../core/record.ts";
import { unpackEntry } from "../journal/codec.ts";
import {
  bodyChecksum,
  emptyHeader,
  FRAME_KIND,
  type FrameHeader,
  frameBytes,
  frameHeaderBytes,
  readHeader,
} from "../journal/frame.ts";
import { type Query, throwStoreError } from "./database.ts";
import { incomplete, type Space } from "./space.ts";

/** Called with each entry. */
export type OnEntry = (index: number, term: number, entry: Entry) => void;

/** How to read. */
export interface LogReader {
  /** The copy of the state after which the entries begin; default none. */
  readonly copy?: { readonly seq: number; readonly position: number } | undefined;
  /** Executes the statements; default a connection of the space. */
  readonly query?: Query | undefined;
  /** Awaited after about 8 MiB. */
  readonly betweenAnswers?: () => Promise<void>;
}

/** The result of reading. */
export interface LogReading {
  /** The last entry. */
  readonly lastIndex: number;
  readonly bytes: number;
}

/** Size of one answer of the server; a single batch may be larger. */
const answerBytesMax = 8 << 20;
const rowsMax = 5_000;

/**
 * Reads all entries after a copy of the state. Rejects with `KRON_STORE_FAILED`, with `KRON_JOURNAL_CORRUPT` if an entry is damaged or
 * missing, and with errors of `onEntry`.
 */
export async function readLog(space: Space, onEntry: OnEntry, reader: LogReader = {}): Promise<LogReading> {
  const { copy, query = (text, values) => space.database.query(text, values), betweenAnswers } = reader;
  const text = `select position, last, frames from (
      select *, coalesce(sum(length(frames)) over (order by position rows between unbounded preceding and 1 preceding), 0) as before
      from (select position, last, frames from "${space.schema}".log
        where space = ${space.id} and position > $1 order by position limit ${rowsMax}) b
    ) c where before < ${answerBytesMax} order by position`;
  const expected = await space.lastSeq(query);
  let { seq: lastIndex, position } = copy ?? { seq: 0, position: 0 };
  let bytes = 0;
  while (lastIndex < expected) {
    const { rows } = await query(text, [position]).catch(throwStoreError);
    if (rows.length === 0) break;
    for (const row of rows) {
      position += 1;
      if (Number(row.position) !== position) throw incomplete(`entries up to ${expected}`, `a gap after ${lastIndex}`);
      // The row of a new owner has none.
      const frames = (row.frames as Buffer | null) ?? Buffer.alloc(0);
      lastIndex = readFrames(frames, lastIndex, onEntry);
      if (lastIndex !== Number(row.last)) throw damaged(lastIndex + 1, "its batch ends before it");
      bytes += frames.length;
    }
    await betweenAnswers?.();
  }
  if (lastIndex !== expected) throw incomplete(`entries up to ${expected}`, lastIndex);
  return { lastIndex, bytes };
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
