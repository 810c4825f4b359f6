/**
 * Examines every snapshot file of a directory without its lock: whether it can be used, its content, and which one a start would use.
 * Writes nothing.
 */

import { isKronError } from "../core/errors.ts";
import { digest } from "../core/state/digest.ts";
import type { State } from "../core/state/state.ts";
import { crc32 } from "../journal/crc32.ts";
import type { SnapshotStore } from "../ports.ts";
import { ByteReader } from "./byte-codec.ts";
import { connects, isUnusable, type JournalBeside, loadState } from "./choose-snapshot.ts";
import { chunkFinishedAtMs, decodeChunk } from "./history-codec.ts";
import { chunkKeysBytes, everything, isHistoryKey, isTimeKey, readChunkKey, timeKeyOf } from "./keys.ts";
import { readMeta } from "./load.ts";
import type { SnapshotMeta } from "./meta.ts";
import { openForReading, type ReadingContext, readSettled } from "./read-snapshot.ts";
import { olderSnapshotPath, snapshotPath, storeKinds } from "./snapshot-files.ts";

/** A snapshot file with its facts. */
export interface ExaminedSnapshot {
  readonly path: string;
  readonly kind: SnapshotStore["kind"];
  readonly generation: "newest" | "older";
  readonly fileBytes: number;
  /** Why it cannot be loaded: `KRON_SNAPSHOT_CORRUPT` or `_FOREIGN`; undefined if it can. */
  readonly error: unknown;
  /** Undefined if it cannot be read, or if it is empty. */
  readonly meta: SnapshotMeta | undefined;
  /** The digest of its state; undefined if it cannot be loaded. */
  readonly digest: string | undefined;
  readonly verified: VerifiedSnapshot | undefined;
}

/** All snapshot files, the newest generation first, LMDB before the plain file. */
export async function examineSnapshots(context: ReadingContext, journal: JournalBeside): Promise<ExaminedSnapshot[]> {
  const found: ExaminedSnapshot[] = [];
  for (const generation of ["newest", "older"] as const) {
    for (const kind of storeKinds) {
      const path = (generation === "newest" ? snapshotPath : olderSnapshotPath)(context.directory, kind);
      if (!context.disk.exists(path)) continue;
      const examine = (): Promise<ExaminedSnapshot> => examineFile(context, journal, path, kind, generation);
      found.push(await readSettled(context, examine, ({ error }) => error));
    }
  }
  return found;
}

/** The newest snapshot: of two kinds the one with the newest content. */
export function newestOf(found: readonly ExaminedSnapshot[]): ExaminedSnapshot | undefined {
  const newest = found.filter(({ generation }) => generation === "newest");
  return newest.reduce<ExaminedSnapshot | undefined>((one, other) => (isNewer(other, one) ? other : one), undefined);
}

/** The older generation, if the journal continues from it. */
export function olderOf(found: readonly ExaminedSnapshot[], journal: JournalBeside): ExaminedSnapshot | undefined {
  return found.find(({ generation, digest: loaded, meta }) => {
    return generation === "older" && loaded !== undefined && connects(meta, journal);
  });
}

/** Loads an examined file, to continue from it. Rejects as loading does. */
export async function loadExamined(
  { path, kind }: ExaminedSnapshot,
  context: ReadingContext,
  journal: JournalBeside,
): Promise<{ readonly state: State; readonly meta: SnapshotMeta | undefined }> {
  const store = await openForReading(path, kind, context);
  try {
    return loadState(store, context.limits, journal);
  } finally {
    await store.close();
  }
}

function isNewer(one: ExaminedSnapshot, than: ExaminedSnapshot | undefined): boolean {
  return than === undefined || (one.meta?.appliedIndex ?? 0) > (than.meta?.appliedIndex ?? 0);
}

async function examineFile(
  context: ReadingContext,
  journal: JournalBeside,
  path: string,
  kind: SnapshotStore["kind"],
  generation: ExaminedSnapshot["generation"],
): Promise<ExaminedSnapshot> {
  const file = { path, kind, generation, fileBytes: context.disk.stat(path)?.bytes ?? 0 };
  let meta: SnapshotMeta | undefined;
  let store: SnapshotStore | undefined;
  try {
    store = await openForReading(path, kind, context);
    meta = readMeta(store);
    const { state } = loadState(store, context.limits, journal);
    if (meta === undefined) return { ...file, error: undefined, meta, digest: undefined, verified: undefined };
    return { ...file, error: undefined, meta, digest: digest(state), verified: verifySnapshot(store, meta, state) };
  } catch (error) {
    if (!isUnusable(error) && !isKronError(error, "KRON_SNAPSHOT_FOREIGN")) throw error;
    return { ...file, error, meta, digest: undefined, verified: undefined };
  } finally {
    await store?.close();
  }
}

interface VerifiedSnapshot {
  /** The number of values with a good checksum, and their size with their keys. */
  readonly values: number;
  readonly bytes: number;
  readonly historyRows: number;
  /** The size of all chunks of history, with their keys. */
  readonly historyBytes: number;
  readonly problems: readonly string[];
}

const problemsKept = 20;

/** Sums over chunks of history, once from the chunks and once from their index. Equal sets have equal sums. */
interface Tally {
  count: number;
  bytes: number;
  /** The sum of the checksums of their time keys. */
  sum: number;
}

/**
 * Checks the parts of a snapshot that loading does not read: the checksum of each value, the chunks of history, and that their index by
 * time has the same content.
 */
function verifySnapshot(store: SnapshotStore, meta: SnapshotMeta, { timers }: State): VerifiedSnapshot {
  const problems: string[] = [];
  const chunks: Tally = { count: 0, bytes: 0, sum: 0 };
  const times: Tally = { count: 0, bytes: 0, sum: 0 };
  let [values, bytes, historyRows] = [0, 0, 0];
  let last = { reference: -1, lastRow: 0 };
  const report = (message: string): void => {
    if (problems.length < problemsKept) problems.push(message);
  };
  const takeChunk = (key: Uint8Array, value: Uint8Array): void => {
    const { reference, lastRow } = readChunkKey(key);
    const name = `The chunk of history of reference ${reference} up to row ${lastRow}`;
    const finishedAtMs = chunkFinishedAtMs(new ByteReader(value, name));
    const rows = decodeChunk(new ByteReader(value, name));
    historyRows += rows.length;
    const before = reference === last.reference ? last.lastRow : 0;
    if (rows.length === 0 || lastRow - rows.length < before) report(`${name} overlaps the one before it`);
    if (rows.at(-1)?.finishedAtMs !== finishedAtMs) report(`${name} says another time than its newest row`);
    const slot = timers.resolve(reference);
    // Rows of a forgotten timer are dropped later.
    if (slot !== undefined && lastRow > timers.historyCount.get(slot)) report(`${name} is ahead of its timer`);
    last = { reference, lastRow };
    tally(chunks, timeKeyOf(finishedAtMs, reference, lastRow), value.length + chunkKeysBytes);
  };
  try {
    store.visit(everything, (key, value) => {
      values += 1;
      bytes += key.length + value.length;
      if (isTimeKey(key)) tally(times, key, new ByteReader(value, "A time of history").number());
      else if (isHistoryKey(key)) takeChunk(key, value);
      return true;
    });
    if (chunks.count !== times.count || chunks.bytes !== times.bytes || chunks.sum !== times.sum) {
      const found = `${times.count} of ${times.bytes} bytes`;
      report(`${chunks.count} chunks of history take ${chunks.bytes} bytes, the index by time has others: ${found}`);
    }
    if (chunks.bytes !== meta.historyBytes) {
      report(`Chunks of history take ${chunks.bytes} bytes, the snapshot says ${meta.historyBytes}`);
    }
  } catch (error) {
    if (!isKronError(error, "KRON_SNAPSHOT_CORRUPT")) throw error;
    problems.push(error.message);
  }
  return { values, bytes, historyRows, historyBytes: chunks.bytes, problems };
}

function tally(into: Tally, timeKey: Uint8Array, bytes: number): void {
  into.count += 1;
  into.bytes += bytes;
  into.sum += crc32(timeKey, 0, timeKey.length);
}
