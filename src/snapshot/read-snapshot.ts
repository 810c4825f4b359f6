/**
 * Loads the snapshot of a directory without the lock, for the command line and backups. It writes nothing, and a writer
 * may be active. It chooses the generation as a start would.
 */

import type { State, StateLimits } from "../core/state/state.ts";
import type { Base } from "../journal/format/base.ts";
import type { Clock, Disk, SnapshotStore } from "../ports.ts";
import { openKind, openNewest } from "./backends/open-backend.ts";
import { olderSnapshotPath } from "./backends/snapshot-files.ts";
import { chooseGeneration, connects, type Generation, type JournalBeside, loadState } from "./choose-snapshot.ts";
import type { SnapshotMeta } from "./codec/meta.ts";
import { readMeta } from "./load.ts";

/** How to read a snapshot. */
export interface ReadingContext {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  /** Default: those of `State`. */
  readonly limits?: StateLimits | undefined;
}

/** An open snapshot file and its meta value. */
export interface SnapshotFile {
  readonly store: SnapshotStore;
  readonly generation: "newest" | "older";
  readonly meta: SnapshotMeta;
}

/** A loaded snapshot. */
export interface ReadSnapshot {
  /** Empty when there was no snapshot, or none that can be used. */
  readonly state: State;
  /** The file it was loaded from. The caller must close its store. */
  readonly file: SnapshotFile | undefined;
  /** Why the newest snapshot was not used; undefined if it was, or there is none. */
  readonly cause: unknown;
}

/**
 * Reads the snapshot that a start would choose. Rejects with `KRON_SNAPSHOT_CORRUPT` if neither a generation
 * nor the journal alone can be used, `KRON_DATA_VERSION`, `KRON_SNAPSHOT_FOREIGN`, and `KRON_SNAPSHOT_FAILED`.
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

/** The entry from which the journal continues; undefined for its beginning. */
export function baseOf({ file }: ReadSnapshot): Base | undefined {
  if (file === undefined) return undefined;
  return { index: file.meta.appliedIndex, term: file.meta.appliedTerm, uuid: file.meta.uuid };
}

/** Opens the file at `path` for reading beside a writer. Rejects as the stores do. */
export async function openForReading(
  path: string,
  kind: SnapshotStore["kind"],
  { disk, clock }: Pick<ReadingContext, "disk" | "clock">,
): Promise<SnapshotStore> {
  return await openKind(path, kind, { disk, clock, readOnly: true });
}

/** The older generation of a kind; undefined when there is none, or the journal does not continue from it. */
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

/** Loads the state in `store`. Closes the store if that fails, or if nothing was ever written to it. */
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
