import type { Entry, HardState, Snapshot } from "../../../src/raft/core/entry.ts";
import type { Seeded } from "../../support/seeded.ts";
import { MemoryStorage } from "../memory-storage.ts";

/** An unsynced write. */
type Write =
  | { readonly kind: "hardState"; readonly hardState: HardState }
  | { readonly kind: "entries"; readonly entries: readonly Entry[] }
  | { readonly kind: "snapshot"; readonly snapshot: Snapshot };

/**
 * A disk that loses unsynced data. The running node always reads its own writes. A crash keeps everything synced, plus
 * what a real disk might: a prefix of the log writes, possibly ending in a torn one, and an independent prefix of the
 * hard state writes.
 */
export class SimDisk {
  /** What the running node sees. */
  storage: MemoryStorage;
  /** What would survive a worst-case crash. */
  #durable: MemoryStorage;
  /** The writes since the last sync. The last one is number `#written`. */
  #writes: Write[] = [];
  #written = 0;

  constructor(storage: MemoryStorage) {
    this.storage = storage;
    this.#durable = cloneStorage(storage);
  }

  write(hardState: HardState | undefined, entries: readonly Entry[], snapshot: Snapshot | undefined): void {
    const writes: Write[] = [];
    if (hardState !== undefined) writes.push({ kind: "hardState", hardState });
    if (snapshot !== undefined) writes.push({ kind: "snapshot", snapshot });
    if (entries.length > 0) writes.push({ kind: "entries", entries });
    for (const write of writes) {
      applyWrite(this.storage, write);
      this.#writes.push(write);
      this.#written += 1;
    }
  }

  /** The number of the last write, which a sync starting now would cover. */
  get written(): number {
    return this.#written;
  }

  /** Completes a sync that covers writes up to number `last`. */
  syncedTo(last: number): void {
    const count = Math.max(0, this.#writes.length - (this.#written - last));
    for (const write of this.#writes.splice(0, count)) applyWrite(this.#durable, write);
  }

  /** Whether this entry, or a snapshot that covers it, would survive a crash. */
  holds(index: number, term: number): boolean {
    if (index < this.#durable.firstIndex()) return true;
    return index <= this.#durable.lastIndex() && this.#durable.term(index) === term;
  }

  /** The last index that would survive a crash. */
  get durableIndex(): number {
    return this.#durable.lastIndex();
  }

  /** The term that would survive a crash. */
  get durableTerm(): number {
    return this.#durable.initialState().hardState.term;
  }

  /** Replaces everything except the term and vote with a snapshot. */
  replace({ data, metadata: { index, term, confState } }: Snapshot): void {
    const { hardState } = this.#durable.initialState();
    this.storage = MemoryStorage.of(confState, index, term);
    this.storage.createSnapshot(index, confState, data);
    this.storage.setHardState({ ...hardState, commit: index });
    this.#durable = cloneStorage(this.storage);
  }

  /** Stores a snapshot and drops the entries it covers, except the last `retained`. Syncs immediately. */
  compact({ data, metadata: { index, confState } }: Snapshot, retained: number): void {
    this.syncedTo(this.#written);
    for (const storage of [this.storage, this.#durable]) {
      storage.createSnapshot(index, confState, data);
      if (index - retained >= storage.firstIndex()) storage.compact(index - retained);
    }
  }

  /** Simulates power loss. */
  crash(seeded: Seeded): void {
    const logWrites = this.#writes.filter(({ kind }) => kind !== "hardState");
    const hardStateWrites = this.#writes.filter(({ kind }) => kind === "hardState");
    const logCount = seeded.int(0, logWrites.length);
    for (const write of logWrites.slice(0, logCount)) applyWrite(this.#durable, write);
    const torn = logWrites[logCount];
    if (torn?.kind === "entries") this.#durable.append(torn.entries.slice(0, seeded.int(0, torn.entries.length)));
    for (const write of hardStateWrites.slice(0, seeded.int(0, hardStateWrites.length)))
      applyWrite(this.#durable, write);
    this.#writes = [];
    this.storage = cloneStorage(this.#durable);
  }
}

function applyWrite(storage: MemoryStorage, write: Write): void {
  if (write.kind === "hardState") storage.setHardState(write.hardState);
  else if (write.kind === "entries") storage.append(write.entries);
  else storage.applySnapshot(write.snapshot);
}

function cloneStorage(storage: MemoryStorage): MemoryStorage {
  const before = storage.firstIndex() - 1;
  const { data, metadata } = storage.snapshot();
  const copy = MemoryStorage.of(metadata.confState, before, storage.term(before));
  if (storage.lastIndex() > before) {
    copy.append(storage.entries(before + 1, storage.lastIndex() + 1, Number.POSITIVE_INFINITY));
  }
  copy.setHardState(storage.initialState().hardState);
  copy.createSnapshot(metadata.index, metadata.confState, data);
  return copy;
}
