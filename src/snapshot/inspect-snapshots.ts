/**
 * Inspects every snapshot file in a directory, to find out whether it's usable, what it contains, and which one startup would choose.
 * Read-only, and doesn't take the lock.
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

/** The result of inspecting one snapshot file. */
export interface ExaminedSnapshot {
  readonly path: string;
  readonly kind: SnapshotStore["kind"];
  readonly generation: "newest" | "older";
  readonly fileBytes: number;
  /** `KRON_SNAPSHOT_CORRUPT` or `KRON_SNAPSHOT_FOREIGN` if the file can't be loaded. */
  readonly error: unknown;
  /** Undefined if the file is empty or its metadata is unreadable. */
  readonly meta: SnapshotMeta | undefined;
  /** A digest of the state. Undefined if it can't be loaded. */
  readonly digest: string | undefined;
  /** How many values passed their checksums, and their total size including keys. */
  readonly verified?: { readonly values: number; readonly bytes: number };
}

/** Inspects all snapshot files. The newest generation comes first, and within a generation, LMDB comes before the plain file. */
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

/** Returns the newest-generation snapshot. If both kinds exist, picks the one with the higher index. */
export function newestOf(found: readonly ExaminedSnapshot[]): ExaminedSnapshot | undefined {
  const newest = found.filter(({ generation }) => generation === "newest");
  return newest.reduce<ExaminedSnapshot | undefined>((one, other) => (isNewer(other, one) ? other : one), undefined);
}

/** Returns the older generation, if it's intact and the journal continues from it. */
export function olderOf(found: readonly ExaminedSnapshot[], journal: JournalBeside): ExaminedSnapshot | undefined {
  return found.find(({ generation, digest: loaded, meta }) => {
    return generation === "older" && loaded !== undefined && connects(meta, journal);
  });
}

/** Loads the state from an inspected file. See `loadState` for errors. */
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
