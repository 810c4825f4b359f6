/**
 * Finds the snapshot of a directory, and chooses the kind of file for later writes.
 *
 * While the snapshot is small, it is a plain file: writing it takes milliseconds, while LMDB needs a thread and its
 * binary for each checkpoint, a quarter of a second of processor time. A larger one uses LMDB where that works,
 * otherwise the plain file.
 *
 * Whether LMDB works is found out by trying it before the first write, as a runtime that never writes a snapshot should
 * not pay for it. Until then the existing file is read as it is. If the first write uses the other kind, it copies
 * everything, and the old file is removed when the new one is durable.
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

/** Up to this size, the snapshot is a plain file, unless LMDB is requested. */
export const plainBytesMax = 4 * 1024 * 1024;

/** The requested kind of store; `auto` is a plain file while that is small, then LMDB where it works. */
export type StoreWish = "auto" | "lmdb" | "file";

/** How to open a directory's snapshot. */
export interface OpenStoreOptions extends FileStoreOptions {
  readonly wish: StoreWish;
  /** A number that grows with a store's content, such as its applied index. Used if both kinds exist. */
  readonly age: (store: SnapshotStore) => number;
  /** Called once if LMDB does not work, so that the plain file takes its place. */
  readonly onPlainFile?: (reason: string) => void;
  /** For tests; default `plainBytesMax`. */
  readonly plainBytesMax?: number;
  /** For tests; default `probeLmdb`. */
  readonly probe?: (directory: string, disk: Disk) => Promise<string | undefined>;
}

/**
 * Opens the snapshot in `directory`, which the caller has locked. Removes what interrupted writes have left.
 *
 * Rejects with `KRON_SNAPSHOT_CORRUPT` (`details.path` is the file), `KRON_DATA_VERSION`, or
 * `KRON_SNAPSHOT_FAILED`, also if LMDB is requested and does not work.
 */
export async function openStore(directory: string, options: OpenStoreOptions): Promise<SnapshotStore> {
  const { disk, wish } = options;
  removeLeftovers(disk, directory);
  const found = await openNewest(directory, { ...options, open: (path, kind) => openKind(path, kind, options) });

  const store = new SwitchingStore(directory, options, found);
  if (wish === "lmdb") await store.decide();
  return store;
}

/** Opens the file of a kind at `path`. Rejects as `openLmdbStore` and `openFileStore` do. */
export async function openKind(
  path: string,
  kind: SnapshotStore["kind"],
  options: FileStoreOptions & LmdbStoreOptions,
): Promise<SnapshotStore> {
  // A directory needs one of the two.
  if (kind === "lmdb") return (await lmdbStoreCode()).openLmdbStore(path, options);
  return (await fileStoreCode()).openFileStore(path, options);
}

/** How `openNewest` opens and compares stores. */
interface NewestOptions extends Pick<OpenStoreOptions, "disk" | "age"> {
  readonly open: (path: string, kind: SnapshotStore["kind"]) => Promise<SnapshotStore>;
}

/** Opens the store with the newest content. There are two if a change of the kind was interrupted. */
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
  /** The kind for a snapshot that is not small; undefined until LMDB was tried. */
  #choice: SnapshotStore["kind"] | undefined;
  /** The kind of the last write. The file of the other kind no longer exists. */
  #settled: SnapshotStore["kind"] | undefined;
  /** The store of the other kind while everything is copied to it. */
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
      // A file of the other kind is older than this write.
      const other = snapshotPath(this.#directory, kind === "lmdb" ? "file" : "lmdb");
      quietly(() => removeIfThere(this.#options.disk, other));
      this.#settled = kind;
    });
  }

  copyTo(path: string): Promise<void> {
    return this.#turn.run(async () => {
      if (this.#store !== undefined) return this.#store.copyTo(path);
      throw new KronError("KRON_SNAPSHOT_FAILED", `Expected a snapshot to copy, got none in ${this.#directory}`);
    });
  }

  async close(): Promise<void> {
    const isOver = this.#turn.close();
    // The running work ends at its next step.
    await this.#target?.close();
    await this.#store?.close();
    await isOver;
  }

  /** Finds out whether LMDB works, once. */
  async decide(): Promise<SnapshotStore["kind"]> {
    if (this.#choice !== undefined) return this.#choice;
    const { wish, disk, probe = (await probeCode()).probeLmdb } = this.#options;
    const trouble = await probe(this.#directory, disk);
    if (trouble !== undefined && wish === "lmdb") {
      throw new KronError("KRON_SNAPSHOT_FAILED", `Expected LMDB to work, got: ${trouble}`, {
        hint: 'Use `snapshot: "auto"` or `snapshot: "file"`, or install lmdb for this platform',
      });
    }
    this.#choice = trouble === undefined ? "lmdb" : "file";
    if (trouble !== undefined) this.#options.onPlainFile?.(trouble);
    return this.#choice;
  }

  /** Writes the content of `old`, and then the changes, to a store of the other kind. */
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

/** Copies all pairs of `from`, a slice at a time, after removing what an interrupted write left in `target`. */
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
