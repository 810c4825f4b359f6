/**
 * A chunk of history: consecutive rows of one timer as one value, the oldest first. The key has the number of the last row.
 * docs/snapshot-format.md has the bytes.
 *
 *     chunk  version, finishedAtMs of the last row, count of rows, rows
 *     row    outcome and flags, run, attempts, scheduledAtMs, and the other times as steps from one to the next,
 *            tookUs, [count, missedCount], [detail as a block of msgpack]
 */

import type { HistoryDetail, HistoryRow } from "../core/history.ts";
import { isEnding, outcomeCode, outcomeOf } from "../core/outcome.ts";
import { packValue } from "../journal/codec.ts";
import type { ByteReader, ByteWriter } from "./byte-codec.ts";
import { asArray, decodeFailures, encodeFailures } from "./page-codec.ts";

const chunkVersion = 1;
/** Flags in the first byte of a row, above the code of its outcome. */
const flag = { isManual: 8, hasCounts: 16, hasDetail: 32 } as const;

/** Rows of one chunk. */
export const chunkRowsMax = 128;
/** A chunk takes no further row after it has this size. */
export const chunkBytesMax = 32 * 1024;

/** Appends a row to `writer`, which only has rows. */
export function encodeRow(writer: ByteWriter, row: HistoryRow): void {
  const hasCounts = row.count !== 1 || row.missedCount !== 0;
  const flags = (row.isManual ? flag.isManual : 0) | (hasCounts ? flag.hasCounts : 0);
  writer.byte(outcomeCode(row.outcome) | flags | (row.detail === undefined ? 0 : flag.hasDetail));
  writer.number(row.run);
  writer.number(row.attempts);
  writer.number(row.scheduledAtMs);
  writer.signed(row.lastScheduledAtMs - row.scheduledAtMs);
  writer.signed(row.dueAtMs - row.scheduledAtMs);
  // A run that never began has no start time.
  writer.number(row.startedAtMs === 0 ? 0 : 1);
  if (row.startedAtMs !== 0) writer.signed(row.startedAtMs - row.dueAtMs);
  writer.signed(row.finishedAtMs - row.dueAtMs);
  writer.number(row.tookUs);
  if (hasCounts) {
    writer.number(row.count);
    writer.number(row.missedCount);
  }
  if (row.detail === undefined) return;
  const { failures, result, resultNote, reason, ending, worker, token, payload } = row.detail;
  const fields = [failures === undefined ? null : encodeFailures(failures), result, resultNote, reason];
  if (ending !== undefined || worker !== undefined || payload !== undefined) fields.push(ending);
  if (worker !== undefined || payload !== undefined) fields.push(worker, token);
  if (payload !== undefined) fields.push(payload);
  const { bytes, start, end } = packValue(fields);
  writer.block(bytes, start, end);
}

/** The head of a chunk with `count` rows, which follow it. */
export function encodeChunkHead(writer: ByteWriter, finishedAtMs: number, count: number): void {
  writer.byte(chunkVersion);
  writer.number(finishedAtMs);
  writer.number(count);
}

/** The end of a chunk's newest row. Throws `KRON_SNAPSHOT_CORRUPT`. */
export function chunkFinishedAtMs(reader: ByteReader): number {
  if (reader.byte() !== chunkVersion) throw reader.corrupt("is of an unknown version");
  return reader.number();
}

/** The rows of a chunk, the oldest first. Throws `KRON_SNAPSHOT_CORRUPT`. */
export function decodeChunk(reader: ByteReader): HistoryRow[] {
  chunkFinishedAtMs(reader);
  const rows: HistoryRow[] = [];
  for (let left = reader.number(); left > 0; left--) rows.push(decodeRow(reader));
  reader.end();
  return rows;
}

function decodeRow(reader: ByteReader): HistoryRow {
  const first = reader.byte();
  const outcome = outcomeOf(first & 7);
  if (outcome === undefined) throw reader.corrupt("has a row of an unknown outcome");
  const run = reader.number();
  const attempts = reader.number();
  const scheduledAtMs = reader.number();
  const lastScheduledAtMs = scheduledAtMs + reader.signed();
  const dueAtMs = scheduledAtMs + reader.signed();
  const startedAtMs = reader.number() === 0 ? 0 : dueAtMs + reader.signed();
  const finishedAtMs = dueAtMs + reader.signed();
  const tookUs = reader.number();
  const hasCounts = (first & flag.hasCounts) !== 0;
  const count = hasCounts ? reader.number() : 1;
  const missedCount = hasCounts ? reader.number() : 0;
  // One literal, as copying members takes ten times as long, and there are millions of rows.
  return {
    outcome,
    run,
    isManual: (first & flag.isManual) !== 0,
    attempts,
    scheduledAtMs,
    lastScheduledAtMs,
    dueAtMs,
    startedAtMs,
    finishedAtMs,
    tookUs,
    count,
    missedCount,
    process: "",
    waitedFor: 0,
    detail: (first & flag.hasDetail) === 0 ? undefined : decodeDetail(reader),
  };
}

function decodeDetail(reader: ByteReader): HistoryDetail {
  const fields = asArray(reader.packed(), 4, reader, 8);
  const [failures, result, resultNote, reason, ending = null, worker = null, token, payload] = fields;
  if (ending !== null && !isEnding(ending)) throw reader.corrupt("has a row of an unknown ending");
  const detail: { -readonly [name in keyof HistoryDetail]: HistoryDetail[name] } = {};
  if (failures !== null) detail.failures = decodeFailures(failures, reader);
  if (result !== null) detail.result = result;
  if (resultNote !== null) detail.resultNote = resultNote as string;
  if (reason !== null) detail.reason = reason as string;
  if (ending !== null) detail.ending = ending;
  if (worker !== null) {
    detail.worker = worker as string;
    detail.token = token as number;
  }
  if (payload !== undefined) detail.payload = payload;
  return detail;
}
