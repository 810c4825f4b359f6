/**
 * Opens a directory's snapshot, and chooses the backend for later writes.
 *
 * A small snapshot is a plain file, which takes milliseconds to write. LMDB has to start a thread and load its binary for every checkpoint,
 * which costs about 250 ms of CPU. A larger snapshot uses LMDB if it works here, and otherwise stays a plain file.
 *
 * We don't probe LMDB until a write needs it, so a process that never gets there doesn't pay for it. Until then, the existing file is read
 * in whichever format it has. A write that switches backends copies everything across, and deletes the old file once the new one is
 * durable.
 */

import { quietly, removeIfThere } from "../../journal/fs/files.ts";
import type { Disk, SnapshotBatch, SnapshotRange, SnapshotStore } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { lazily } from "../../system/process/package-files.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { keyBytesMax } from "../codec/keys.ts";
import type { FileStoreOptions } from "./file-backend.ts";
import type { LmdbStoreOptions } from "./lmdb-backend.ts";
import { OneAtATime, removeLeftovers, snapshotPath, storeKinds } from "./snapshot-files.ts";

const fileStoreCode = lazily(() => import("./file-backend.ts"));
const lmdbStoreCode = lazily(() => import("./lmdb-backend.ts"));
const probeCode = lazily(() => import("./lmdb-write.ts"));

/** In `auto` mode, snapshots smaller than this are plain files. */
export const plainBytesMax = 4 * 1024 * 1024;

/** The requested backend. `auto` uses a plain file while the snapshot is small, then switches to LMDB if it's available. */
export type StoreWish = "auto" | "lmdb" | "file";

/** Options for `openStore`. */
export interface OpenStoreOptions extends FileStoreOptions {
  readonly wish: StoreWish;
  /** Returns a number that's higher for newer content, such as the applied index. Breaks the tie if both kinds of file exist. */
  readonly age: (store: SnapshotStore) => number;
  /** Called once if LMDB doesn't work and we fall back to the plain file. */
  readonly onPlainFile?: (reason: string) => void;
  /** For tests. Defaults to `plainBytesMax`. */
  readonly plainBytesMax?: number;
  /** For tests. Defaults to `probeLmdb`. */
  readonly probe?: (directory: string, disk: Disk) => Promise<string | undefined>;
}

/**
 * Opens the snapshot in `directory`, which the caller must have locked, and cleans up after interrupted writes.
 *
 * Rejects with `KRON_SNAPSHOT_CORRUPT` (`details.path` names the file), `KRON_DATA_VERSION`, or `KRON_SNAPSHOT_FAILED`, which includes LMDB
 * being requested but unavailable.
 */
export async function openStore(directory: string, options: OpenStoreOptions): Promise<SnapshotStore> {
  const { disk, wish } = options;
  removeLeftovers(disk, directory);
  const found = await openNewest(directory, { ...options, open: (path, kind) => openKind(path, kind, options) });

  const store = new SwitchingStore(directory, options, found);
  if (wish === "lmdb") await store.decide();
  return store;
}

/** Opens the file at `path` with the given backend. See `openLmdbStore` and `openFileStore` for errors. */
export async function openKind(
  path: string,
  kind: SnapshotStore["kind"],
  options: FileStoreOptions & LmdbStoreOptions,
): Promise<SnapshotStore> {
  // Loaded lazily, since a directory usually needs only one of them.
  if (kind === "lmdb") return (await lmdbStoreCode()).openLmdbStore(path, options);
  return (await fileStoreCode()).openFileStore(path, options);
}

interface NewestOptions extends Pick<OpenStoreOptions, "disk" | "age"> {
  readonly open: (path: string, kind: SnapshotStore["kind"]) => Promise<SnapshotStore>;
}

/** Opens the snapshot with the newest content. Both kinds exist only if a switch between backends was interrupted. */
export async function openNewest(
  directory: string,
  { disk, age, open }: NewestOptions,
): Promise<SnapshotStore | undefined> {
  const stores: SnapshotStore[] = [];
  try {
    for (const kind of storeKinds) {
      const path = snapshotPath(directory, kind);
      if (disk.exists(path)) stores.push(await open(path, kind));
    }
    const [first, second] = stores;
    if (first === undefined || second === undefined) return first;
    const isSecondNewer = age(second) > age(first);
    await (isSecondNewer ? first : second).close();
    return isSecondNewer ? second : first;
  } catch (error) {
    for (const store of stores) await store.close();
    throw error;
  }
}

class SwitchingStore implements SnapshotStore {
  readonly #directory: string;
  readonly #options: OpenStoreOptions;
  readonly #turn: OneAtATime;
  #store: SnapshotStore | undefined;
  /** The backend for large snapshots. Undefined until LMDB has been probed. */
  #choice: SnapshotStore["kind"] | undefined;
  /** The backend that the last write used. The other backend's file has been deleted. */
  #settled: SnapshotStore["kind"] | undefined;
  /** The new backend, while a switch is in progress. */
  #target: SnapshotStore | undefined;

  constructor(directory: string, options: OpenStoreOptions, found: SnapshotStore | undefined) {
    this.#directory = directory;
    this.#options = options;
    this.#turn = new OneAtATime(directory);
    this.#store = found;
    this.#choice = options.wish === "file" ? "file" : undefined;
  }

  get kind(): "lmdb" | "file" {
    return this.#store?.kind ?? this.#choice ?? "lmdb";
  }

  get bytes(): number {
    return this.#store?.bytes ?? 0;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    this.#turn.requireOpen();
    return this.#store?.get(key);
  }

  visit(range: SnapshotRange, visit: (key: Uint8Array, value: Uint8Array) => boolean): void {
    this.#turn.requireOpen();
    this.#store?.visit(range, visit);
  }

  write(fill: (batch: SnapshotBatch) => Promise<void>): Promise<void> {
    return this.#turn.run(async () => {
      const old = this.#store;
      const { wish, plainBytesMax: smallMax = plainBytesMax } = this.#options;
      const isSmall = wish === "auto" && old?.kind !== "lmdb" && this.bytes < smallMax;
      const kind = isSmall ? "file" : await this.decide();
      this.#turn.requireOpen();
      if (old?.kind === kind) await old.write(fill);
      else await this.#carryOver(old, kind, fill);
      if (this.#settled === kind) return;
      // Any file from the other backend is now stale.
      const other = snapshotPath(this.#directory, kind === "lmdb" ? "file" : "lmdb");
      quietly(() => removeIfThere(this.#options.disk, other));
      this.#settled = kind;
    });
  }

  copyTo(path: string): Promise<void> {
    return this.#turn.run(async () => {
      if (this.#store !== undefined) return this.#store.copyTo(path);
      throw new KronError("KRON_SNAPSHOT_FAILED", `There is no snapshot to copy in ${this.#directory}`);
    });
  }

  async close(): Promise<void> {
    const isOver = this.#turn.close();
    // Closing the backends aborts the running work at its next step.
    await this.#target?.close();
    await this.#store?.close();
    await isOver;
  }

  /** Probes LMDB on the first call, and resolves to the backend for large snapshots. */
  async decide(): Promise<SnapshotStore["kind"]> {
    if (this.#choice !== undefined) return this.#choice;
    const { wish, disk, probe = (await probeCode()).probeLmdb } = this.#options;
    const trouble = await probe(this.#directory, disk);
    if (trouble !== undefined && wish === "lmdb") {
      throw new KronError("KRON_SNAPSHOT_FAILED", `LMDB was requested but doesn't work here: ${trouble}`, {
        hint: 'Use `snapshot: "auto"` or `snapshot: "file"`, or install lmdb for this platform',
      });
    }
    this.#choice = trouble === undefined ? "lmdb" : "file";
    if (trouble !== undefined) this.#options.onPlainFile?.(trouble);
    return this.#choice;
  }

  /** Switches backends, by writing the contents of `old` and then the changes to a new file. */
  async #carryOver(
    old: SnapshotStore | undefined,
    kind: "lmdb" | "file",
    fill: (batch: SnapshotBatch) => Promise<void>,
  ): Promise<void> {
    const target = await openKind(snapshotPath(this.#directory, kind), kind, this.#options);
    this.#target = target;
    try {
      await target.write(async (batch) => {
        this.#turn.requireOpen();
        if (old !== undefined) await copyAll(old, target, batch, new TimeSlice(this.#options.clock));
        await fill(batch);
      });
    } catch (error) {
      await target.close();
      throw error;
    } finally {
      this.#target = undefined;
    }
    this.#store = target;
    await old?.close();
  }
}

/** Clears anything that an interrupted switch left in `target`, then copies every entry in `from`, in time slices. */
async function copyAll(
  from: SnapshotStore,
  target: SnapshotStore,
  batch: SnapshotBatch,
  slice: TimeSlice,
): Promise<void> {
  const end = new Uint8Array(keyBytesMax + 1).fill(0xff);
  const all = { from: new Uint8Array(0), to: end };
  target.visit(all, (key) => {
    batch.remove(key);
    return true;
  });
  let next: Uint8Array | undefined = all.from;
  while (next !== undefined) {
    let last: Uint8Array | undefined;
    from.visit({ from: next, to: end }, (key, value) => {
      batch.put(key, value);
      if (!slice.spend(key.length + value.length)) return true;
      last = Uint8Array.from([...key, 0]);
      return false;
    });
    next = last;
    await slice.next();
  }
}
