/**
 * Loads a directory's snapshot without taking the lock, for the CLI and backups. It's read-only and safe with a concurrent writer, and
 * picks the same generation that startup would.
 */

import type { State, StateLimits } from "../core/state/state.ts";
import type { Base } from "../journal/format/base.ts";
import type { Clock, Disk, SnapshotStore } from "../ports.ts";
import { openKind, openNewest } from "./backends/open-backend.ts";
import { olderSnapshotPath } from "./backends/snapshot-files.ts";
import { chooseGeneration, connects, type Generation, type JournalBeside, loadState } from "./choose-snapshot.ts";
import type { SnapshotMeta } from "./codec/meta.ts";
import { readMeta } from "./load.ts";

/** Options for reading a snapshot. */
export interface ReadingContext {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  /** Defaults to `State`'s own limits. */
  readonly limits?: StateLimits | undefined;
}

/** An open snapshot file and its metadata. */
export interface SnapshotFile {
  readonly store: SnapshotStore;
  readonly generation: "newest" | "older";
  readonly meta: SnapshotMeta;
}

/** The result of `readSnapshot`. */
export interface ReadSnapshot {
  /** Empty if there's no usable snapshot. */
  readonly state: State;
  /** The file that the state came from. The caller must close its `store`. */
  readonly file: SnapshotFile | undefined;
  /** Why the newest snapshot wasn't used. Undefined if it was, or if there's no snapshot at all. */
  readonly cause: unknown;
}

/**
 * Reads the snapshot that startup would choose. Rejects with `KRON_SNAPSHOT_CORRUPT` if neither generation is usable and the journal alone
 * isn't enough. Can also reject with `KRON_DATA_VERSION`, `KRON_SNAPSHOT_FOREIGN`, or `KRON_SNAPSHOT_FAILED`.
 */
export async function readSnapshot(context: ReadingContext, journal: JournalBeside): Promise<ReadSnapshot> {
  const readNewest = async (): Promise<ReadSnapshot> => {
    const store = await openNewest(context.directory, {
      disk: context.disk,
      age: (one) => readMeta(one)?.appliedIndex ?? 0,
      open: (path, kind) => openForReading(path, kind, context),
    });
    return await load(store, "newest", context, journal);
  };
  const choice = await chooseGeneration(
    {
      directory: context.directory,
      disk: context.disk,
      newest: async () => generationOf(await readNewest()),
      older: async (kind) => {
        const older = await readOlder(context, kind, journal);
        return older && generationOf(older);
      },
    },
    journal,
  );
  const opened = choice.kind === "journal" ? await load(undefined, "newest", context, journal) : choice.opened;
  return { ...opened, cause: choice.cause };
}

function generationOf(opened: ReadSnapshot): Generation<ReadSnapshot> {
  return { opened, base: baseOf(opened), close: () => opened.file?.store.close() };
}

/** Returns the position that the journal continues from, or undefined if there's no snapshot. */
export function baseOf({ file }: ReadSnapshot): Base | undefined {
  if (file === undefined) return undefined;
  return { index: file.meta.appliedIndex, term: file.meta.appliedTerm, uuid: file.meta.uuid };
}

/** Opens a snapshot file read-only, which is safe with a concurrent writer. See `openKind` for errors. */
export async function openForReading(
  path: string,
  kind: SnapshotStore["kind"],
  { disk, clock }: Pick<ReadingContext, "disk" | "clock">,
): Promise<SnapshotStore> {
  return await openKind(path, kind, { disk, clock, readOnly: true });
}

/** Loads the older generation of the given kind. Returns undefined if there is none, or if the journal doesn't continue from it. */
export async function readOlder(
  context: ReadingContext,
  kind: SnapshotStore["kind"],
  journal: JournalBeside,
): Promise<ReadSnapshot | undefined> {
  const path = olderSnapshotPath(context.directory, kind);
  if (!context.disk.exists(path)) return undefined;
  const older = await load(await openForReading(path, kind, context), "older", context, journal);
  if (connects(older.file?.meta, journal)) return older;
  await older.file?.store.close();
  return undefined;
}

/** Loads the state from `store`. Closes it if it's empty or loading fails. */
async function load(
  store: SnapshotStore | undefined,
  generation: SnapshotFile["generation"],
  { limits }: ReadingContext,
  journal: JournalBeside,
): Promise<ReadSnapshot> {
  try {
    const { state, meta } = loadState(store, limits, journal);
    if (store !== undefined && meta !== undefined) {
      return { state, file: { store, generation, meta }, cause: undefined };
    }
    await store?.close();
    return { state, file: undefined, cause: undefined };
  } catch (error) {
    await store?.close();
    throw error;
  }
}
