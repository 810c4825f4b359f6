/** Reads entries from the database, in order and without gaps. */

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
import { throwStoreError } from "./database.ts";
import type { Space } from "./space.ts";

/** Called with each entry. */
export type OnEntry = (index: number, term: number, entry: Entry) => void;

/** The result of reading. */
export interface LogReading {
  /** The last entry. */
  readonly lastIndex: number;
  /** The table with the last entry. */
  readonly table: 0 | 1;
  readonly bytes: number;
}

/** Size of one answer of the server; a single batch may be larger. */
const answerBytesMax = 8 << 20;
const rowsMax = 5_000;

/**
 * Reads all entries after `index`. Rejects with `KRON_STORE_FAILED`, with `KRON_JOURNAL_CORRUPT` if an entry is damaged
 * or missing (the owner may have removed it), and with errors of `onEntry`. `betweenAnswers` is awaited after about 8
 * MiB.
 */
export async function readLog(
  space: Space,
  index: number,
  onEntry: OnEntry,
  betweenAnswers: () => Promise<void> = () => Promise.resolve(),
): Promise<LogReading> {
  const { database, id } = space;
  const rowsOf = (table: 0 | 1): string =>
    `(select ${table} as place, first, last, frames from ${space.table(`log_${table}`)}
        where space = ${id} and last > $1 order by last limit ${rowsMax})`;
  const text = `select place, first, last, frames from (
      select *, sum(length(frames)) over (order by last) - length(frames) as before
      from (${rowsOf(0)} union all ${rowsOf(1)} order by last limit ${rowsMax}) b
    ) c where before < ${answerBytesMax} order by last`;
  let lastIndex = index;
  let table: 0 | 1 = 0;
  let bytes = 0;
  for (;;) {
    const { rows } = await database.query(text, [lastIndex]).catch(throwStoreError);
    if (rows.length === 0) return { lastIndex, table, bytes };
    for (const row of rows) {
      const frames = row.frames as Buffer;
      if (Number(row.first) !== lastIndex + 1) throw damaged(lastIndex + 1, `the next batch begins at ${row.first}`);
      lastIndex = readFrames(frames, lastIndex, onEntry);
      if (lastIndex !== Number(row.last)) throw damaged(lastIndex + 1, "its batch ends before it");
      table = row.place === 0 ? 0 : 1;
      bytes += frames.length;
    }
    await betweenAnswers();
  }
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
