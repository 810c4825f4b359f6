/**
 * Examines every snapshot file of a directory without its lock: whether it can be used, its content, and which one a start would use.
 * Writes nothing.
 */

import { digest } from "../core/state/digest.ts";
import type { State } from "../core/state/state.ts";
import type { SnapshotStore } from "../ports.ts";
import { isKronError } from "../primitives/errors.ts";
import { olderSnapshotPath, snapshotPath, storeKinds } from "./backends/snapshot-files.ts";
import { connects, isUnusable, type JournalBeside, loadState } from "./choose-snapshot.ts";
import { everything } from "./codec/keys.ts";
import type { SnapshotMeta } from "./codec/meta.ts";
import { readMeta } from "./load.ts";
import { openForReading, type ReadingContext } from "./read-snapshot.ts";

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
  /** The number of its values, whose checksums are all right, and their size with their keys. */
  readonly verified?: { readonly values: number; readonly bytes: number };
}

/** All snapshot files, the newest generation first, LMDB before the plain file. */
export async function examineSnapshots(context: ReadingContext, journal: JournalBeside): Promise<ExaminedSnapshot[]> {
  const found: ExaminedSnapshot[] = [];
  for (const generation of ["newest", "older"] as const) {
    for (const kind of storeKinds) {
      const path = (generation === "newest" ? snapshotPath : olderSnapshotPath)(context.directory, kind);
      if (!context.disk.exists(path)) continue;
      found.push(await examineFile(context, journal, path, kind, generation));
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
    if (meta === undefined) return { ...file, error: undefined, meta, digest: undefined };
    const verified = { values: 0, bytes: 0 };
    store.visit(everything, (key, value) => {
      verified.values += 1;
      verified.bytes += key.length + value.length;
      return true;
    });
    return { ...file, error: undefined, meta, digest: digest(state), verified };
  } catch (error) {
    if (!isUnusable(error) && !isKronError(error, "KRON_SNAPSHOT_FOREIGN")) throw error;
    return { ...file, error, meta, digest: undefined };
  } finally {
    await store?.close();
  }
}
