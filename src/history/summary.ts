/**
 * Block and segment summaries, which let a search skip rows without reading them. See docs/internals/history-format.md
 * for the byte layout.
 */

import type { HistoryFilter } from "../core/model/runs/history.ts";
import { outcomeCode } from "../core/model/runs/outcome.ts";
import { crc32 } from "../journal/format/frame.ts";
import { viewOf, writeUtf8 } from "../primitives/bytes.ts";

/**
 * Rows are split into four series that can be pruned independently: dead runs, other one-time runs, recurring timers,
 * and timers that run more often than every 30 minutes.
 */
export const seriesNames = ["dead", "jobs", "timers", "busy"] as const;

export type Series = (typeof seriesNames)[number];

/** Summary statistics for a range of rows in one series. */
export interface Summary {
  readonly series: Series;
  readonly rows: number;
  /** A bit for each outcome code that's present, plus `overlapBit` and the bits that follow it. */
  readonly outcomes: number;
  readonly firstSeq: number;
  readonly lastSeq: number;
  /**
   * The minimum and maximum `finishedAtMs`. These aren't necessarily the first and last rows, since the clock can be
   * set back.
   */
  readonly minMs: number;
  readonly maxMs: number;
  readonly minRun: number;
  readonly maxRun: number;
  /** The longest per-timer `history.age` among the rows, or 0 if none is set. */
  readonly ageMs: number;
  /** The size of the block or segment. */
  readonly bytes: number;
}

/** Set in `Summary.outcomes` if some rows are in two blocks, which makes `Summary.rows` too high. See `Archive`. */
export const overlapBit = 1 << 8;
/** Set in a block's `outcomes` if it has terms for groups and errors, which blocks from before format 8 lack. */
export const newerTermsBit = 1 << 9;
/** Set in a block's `outcomes` if pruning has only left its inputs. See `thinning.ts`. */
export const thinnedBit = 1 << 10;
/** Set in a block's `outcomes` if it ends with its totals. See `totals.ts`. */
export const totalsBit = 1 << 11;
const allOutcomes = 0xff;

export function isThinned({ outcomes }: Summary): boolean {
  return (outcomes & thinnedBit) !== 0;
}

export function hasTotals({ outcomes }: Summary): boolean {
  return (outcomes & totalsBit) !== 0;
}

/** Whether every row with this summary is a success. */
export function hasOnlySuccesses({ outcomes }: Summary): boolean {
  return (outcomes & allOutcomes) === 1 << outcomeCode("SUCCEEDED");
}

/** Merges two summaries. `older` must have the older rows. */
export function mergeSummaries(older: Summary, newer: Summary): Summary {
  return {
    series: older.series,
    rows: older.rows + newer.rows,
    outcomes: older.outcomes | newer.outcomes | (newer.firstSeq <= older.lastSeq ? overlapBit : 0),
    firstSeq: older.firstSeq,
    lastSeq: newer.lastSeq,
    minMs: Math.min(older.minMs, newer.minMs),
    maxMs: Math.max(older.maxMs, newer.maxMs),
    minRun: Math.min(older.minRun, newer.minRun),
    maxRun: Math.max(older.maxRun, newer.maxRun),
    ageMs: Math.max(older.ageMs, newer.ageMs),
    bytes: older.bytes + newer.bytes,
  };
}

/** A block's header, or a sealed segment's trailer. */
export interface Header extends Summary {
  readonly kind: keyof typeof magics;
  /** The checksum of the rest of the block, or of the segment's table. */
  readonly checksum: number;
  /** The number of terms in a block, or of buckets in a segment. */
  readonly count: number;
  /** The offset of a block's body, or of a segment's table. */
  readonly offset: number;
}

const magics = { plain: "KHBp", deflated: "KHBd", segment: "KHS1" } as const;
const kinds = new Map(Object.entries(magics).map(([kind, magic]) => [magic as string, kind as Header["kind"]]));
/** The magic bytes that every block header starts with. */
export const blockMagic = "KHB";
const words = ["checksum", "count", "offset", "bytes", "rows"] as const;
const floats = ["firstSeq", "lastSeq", "minMs", "maxMs", "minRun", "maxRun", "ageMs"] as const;
const wordsAt = 8;
const floatsAt = wordsAt + 4 * words.length;

export const headerBytes = floatsAt + 8 * floats.length + 4;

/** Reads only the `outcomes` of a header that's known to be intact. */
export function readOutcomes(bytes: Buffer, at: number): number {
  return bytes.readUInt16LE(at + 6);
}

/** Writes `header` into `target` at offset `at`. */
export function writeHeader(header: Header, target: Buffer, at: number): void {
  target.write(magics[header.kind], at, "latin1");
  target.writeUInt16LE(seriesNames.indexOf(header.series), at + 4);
  target.writeUInt16LE(header.outcomes, at + 6);
  for (const [i, name] of words.entries()) target.writeUInt32LE(header[name], at + wordsAt + 4 * i);
  for (const [i, name] of floats.entries()) target.writeDoubleLE(header[name], at + floatsAt + 8 * i);
  target.writeUInt32LE(crc32(target, at, at + headerBytes - 4), at + headerBytes - 4);
}

/** Reads the header at `at`. Returns undefined if it's missing or corrupt. */
export function readHeader(bytes: Buffer, at = 0): Header | undefined {
  if (at < 0 || at + headerBytes > bytes.length) return undefined;

  const view = viewOf(bytes);
  const word = (i: number): number => view.getUint32(at + wordsAt + 4 * i, true);
  const float = (i: number): number => view.getFloat64(at + floatsAt + 8 * i, true);

  const kind = kinds.get(bytes.toString("latin1", at, at + 4));
  const series = seriesNames[view.getUint16(at + 4, true)];
  if (kind === undefined || series === undefined) return undefined;
  if (crc32(bytes, at, at + headerBytes - 4) !== view.getUint32(at + headerBytes - 4, true)) return undefined;

  return {
    kind,
    series,
    outcomes: readOutcomes(bytes, at),
    checksum: word(0),
    count: word(1),
    offset: word(2),
    bytes: word(3),
    rows: word(4),
    firstSeq: float(0),
    lastSeq: float(1),
    minMs: float(2),
    maxMs: float(3),
    minRun: float(4),
    maxRun: float(5),
    ageMs: float(6),
  };
}

/** The kinds of strings that are hashed into terms. */
export const TermKind = { id: 1, tenant: 2, task: 3, tag: 4, group: 5, error: 6 } as const;

/** Hashes `bytes[from, to)` into a term: FNV-1a with a final mixing step, as a signed 32-bit integer. */
export function termOfBytes(kind: number, bytes: DataView, from: number, to: number): number {
  let hash = Math.imul(0x811c9dc5 ^ kind, 0x01000193);
  for (let at = from; at < to; at++) hash = Math.imul(hash ^ bytes.getUint8(at), 0x01000193);
  return Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d);
}

function termOf(kind: number, text: string): number {
  const bytes = new DataView(new ArrayBuffer(3 * text.length));
  return termOfBytes(kind, bytes, 0, writeUtf8(text, bytes, 0));
}

/** The term of a block in which some row has a failed attempt. */
export const errorTerm = termOf(TermKind.error, "");

/** The part of a filter that can rule out whole blocks. */
export interface BlockFilter {
  /** A block must contain all of these. */
  readonly terms: readonly number[];
  /** And these, if it has `newerTermsBit`. */
  readonly newerTerms: readonly number[];
  /** A bit mask, as in `Summary`. */
  readonly outcomes: number;
  readonly run: number | undefined;
  readonly sinceMs: number;
  readonly beforeMs: number;
  readonly below: number;
  readonly above: number;
  /** Whether to read only the end of a block that has totals. */
  readonly acceptsTotals: boolean;
}

/** Derives the block-level filter from a row filter. */
export function blockFilterOf(filter: HistoryFilter): BlockFilter {
  const { timerId, tenant, task, group, tags = [], hasError, outcomes, run, acceptsTotals = false } = filter;
  const { sinceMs = 0, beforeMs = Number.MAX_SAFE_INTEGER, below = Number.MAX_SAFE_INTEGER, above = 0 } = filter;

  const terms = tags.map((tag) => termOf(TermKind.tag, tag));
  if (timerId !== undefined) terms.unshift(termOf(TermKind.id, timerId));
  if (task !== undefined) terms.push(termOf(TermKind.task, task));
  if (typeof tenant === "string") terms.push(termOf(TermKind.tenant, tenant));

  const newerTerms = group === undefined ? [] : [termOf(TermKind.group, group)];
  if (hasError === true) newerTerms.push(errorTerm);

  const mask = outcomes?.reduce((bits, outcome) => bits | (1 << outcomeCode(outcome)), 0) ?? allOutcomes;
  return { terms, newerTerms, outcomes: mask, run, sinceMs, beforeMs, below, above, acceptsTotals };
}

/** Returns the terms that a block must have to match. */
export function requiredTermsOf({ outcomes }: Summary, { terms, newerTerms }: BlockFilter): readonly number[] {
  return newerTerms.length === 0 || (outcomes & newerTermsBit) === 0 ? terms : [...terms, ...newerTerms];
}

/** Whether rows with this summary might match, ignoring terms. */
export function mayMatch(summary: Summary, filter: BlockFilter): boolean {
  const { run } = filter;
  return (
    summary.firstSeq < filter.below &&
    summary.lastSeq > filter.above &&
    summary.maxMs >= filter.sinceMs &&
    summary.minMs < filter.beforeMs &&
    (summary.outcomes & filter.outcomes) !== 0 &&
    (run === undefined || (summary.minRun <= run && run <= summary.maxRun))
  );
}
