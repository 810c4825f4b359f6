/**
 * `kron.sync`, the sidecar: how far the journal is known to be synced. It distinguishes damage to the last batch from
 * an incomplete write.
 *
 * Two slots of 4 KiB are written in turn, so that an interrupted write destroys one at most. The sidecar may be behind
 * the journal, but never ahead of it. docs/internals/journal-format.md has the bytes.
 */

import type { CancelWait, Clock, Disk, FileHandle } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { quietly, readFully, replaceFile, writeFully } from "../fs/files.ts";
import { packCopy, unpackUuidAndNumber, unpackValue } from "./codec.ts";
import type { Report } from "./errors.ts";
import { emptyHeader, FRAME_FLAG, FRAME_KIND, readSlot, slotBytes, writeFrame } from "./frame.ts";

const fileBytes = 2 * slotBytes;

/** The content of a sidecar. */
export interface SidecarState {
  /** The journal it belongs to, 16 bytes. */
  readonly uuid: Uint8Array;
  /** The first entry in the journal. Earlier ones were dropped. */
  readonly firstIndex: number;
  /** The highest index known to be synced. */
  readonly durable: number;
  /** Whether a sync failed after `durable`, so that later data may only be in memory. */
  readonly syncFailed: boolean;
  /** How often it was written. */
  readonly serial: number;
  /** In a cluster, the number of the last write known to be synced; else 0. */
  readonly writes: number;
}

/** The newest good slot of the file, or undefined if there is none. Throws `KRON_DATA_VERSION`. */
export function readSidecar(disk: Disk, file: FileHandle, path: string): SidecarState | undefined {
  const bytes = Buffer.alloc(fileBytes);
  readFully(disk, file, bytes, 0);
  const slots = [readState(bytes, 0, path), readState(bytes, slotBytes, path)].filter((slot) => slot !== undefined);
  return slots.sort((one, other) => other.serial - one.serial)[0];
}

function readState(bytes: Uint8Array, at: number, path: string): SidecarState | undefined {
  const slot = readSlot(bytes, at, { kind: FRAME_KIND.sidecar, name: "sidecar", path });
  if (slot === undefined) return undefined;
  const { header, bodyAt, bodyEnd } = slot;
  const [uuid, firstIndex] = unpackUuidAndNumber(bytes, bodyAt, bodyEnd);
  return {
    uuid,
    firstIndex,
    durable: header.durable,
    syncFailed: (header.flags & FRAME_FLAG.syncFailed) !== 0,
    serial: header.seq,
    writes: readWrites(bytes, bodyAt, bodyEnd),
  };
}

function readWrites(bytes: Uint8Array, start: number, end: number): number {
  const [, , writes = 0] = unpackValue(bytes, start, end) as readonly unknown[];
  return Number.isSafeInteger(writes) ? (writes as number) : 0;
}

function packBody(uuid: Uint8Array, firstIndex: number, writes: number): Uint8Array {
  return packCopy(writes === 0 ? [uuid, firstIndex] : [uuid, firstIndex, writes]);
}

/** Writes a new sidecar, in place of any other. After a crash it is there completely or not at all. */
export function createSidecar(
  disk: Disk,
  path: string,
  {
    uuid,
    firstIndex,
    durable,
    writes = 0,
  }: Omit<SidecarState, "syncFailed" | "serial" | "writes"> & { writes?: number },
): void {
  const header = { ...emptyHeader(), kind: FRAME_KIND.sidecar, seq: 1, durable };
  const slots = Buffer.alloc(fileBytes);
  writeFrame(slots, slotBytes, header, packBody(uuid, firstIndex, writes));
  replaceFile(disk, path, slots);
}

/** The sidecar of an open journal, for writing. */
export class Sidecar {
  readonly #disk: Disk;
  readonly #file: FileHandle;
  readonly #uuid: Uint8Array;
  readonly #header = emptyHeader();
  #firstIndex: number;
  #writes = 0;
  readonly #slot = Buffer.alloc(slotBytes);
  #serial: number;

  /** Opens the sidecar at `path`. `serial` is that of the slot that was read, 1 after `createSidecar`. */
  constructor(disk: Disk, path: string, uuid: Uint8Array, firstIndex: number, serial: number) {
    this.#disk = disk;
    this.#file = disk.openWrite(path, { create: false });
    this.#uuid = uuid;
    this.#firstIndex = firstIndex;
    this.#serial = serial;
    this.#header.kind = FRAME_KIND.sidecar;
  }

  /** The first index that the journal must still have. */
  get firstIndex(): number {
    return this.#firstIndex;
  }

  /** Sets the first index for the next write. */
  set firstIndex(firstIndex: number) {
    this.#firstIndex = firstIndex;
  }

  /** In a cluster: sets the number of the last synced write, for the next write here. */
  set writes(writes: number) {
    this.#writes = writes;
  }

  /** Records that everything up to `durable` is synced. Survives a crash of the machine only after a sync. */
  write(durable: number, syncFailed = false): void {
    const serial = this.#serial + 1;
    this.#header.seq = serial;
    this.#header.durable = durable;
    this.#header.flags = syncFailed ? FRAME_FLAG.syncFailed : 0;
    const bytes = writeFrame(this.#slot, 0, this.#header, packBody(this.#uuid, this.#firstIndex, this.#writes));
    writeFully(this.#disk, this.#file, this.#slot.subarray(0, bytes), (serial % 2) * slotBytes);
    // After a failed write, the next one uses the same slot, and the other one stays good.
    this.#serial = serial;
  }

  /** Syncs in the background. */
  sync(done: (error: Error | null) => void): void {
    this.#disk.syncData(this.#file, done);
  }

  /** Syncs and waits for it. */
  syncNow(): void {
    this.#disk.syncDataNow(this.#file);
  }

  /** Closes the file. */
  close(): void {
    this.#disk.close(this.#file);
  }
}

// Updates the sidecar after each sync of the journal, which takes microseconds. The sidecar itself is synced when the journal was quiet for
// some time, and when segments are dropped.
//
// Only one sync of it runs at a time: of two, only one might report a failure.

/** The sidecar is synced when the journal was not written for this long. */
const quietMs = 100;

/** The parts that `SidecarKeeper` needs. */
export interface KeeperContext {
  readonly sidecar: Sidecar;
  readonly path: string;
  readonly clock: Clock;
  readonly report: Report;
  readonly onSyncFailed: (cause: Error) => void;
}

/** Writes the sidecar now and syncs it later. */
export class SidecarKeeper {
  readonly #context: KeeperContext;
  #cancel: CancelWait | undefined;
  #isDirty = false;
  #isBusy = false;
  #isFailing = false;
  #isSyncing = false;
  /** The error after which no sync is tried. */
  #failure: Error | null = null;
  /** Callbacks that wait for the current sync to end. */
  readonly #waiting: (() => void)[] = [];

  constructor(context: KeeperContext) {
    this.#context = context;
  }

  /** The first index that the journal must still have. */
  get firstIndex(): number {
    return this.#context.sidecar.firstIndex;
  }

  /**
   * Records that everything up to `durable` is synced, and in a cluster the write number `writes`. A failure is
   * reported once, and is no error.
   */
  note(durable: number, writes = 0): void {
    try {
      this.#context.sidecar.writes = writes;
      this.#context.sidecar.write(durable);
      this.#isFailing = false;
      this.#isDirty = true;
    } catch (cause) {
      if (!this.#isFailing) this.#context.report({ kind: "sidecar-stale", path: this.#context.path, cause });
      this.#isFailing = true;
    }
    this.#isBusy = true;
    this.#cancel ??= this.#wait();
  }

  /** Records that a sync failed after `durable`, if the disk still allows it. */
  noteFailure(durable: number): void {
    this.#stop();
    try {
      this.#context.sidecar.write(durable, true);
    } catch {
      // The disk is failing, and the failure is being reported.
    }
  }

  /**
   * Records that the journal begins at `firstIndex`. Calls `done` when that is synced, or the sync has failed. If the
   * disk refuses the write, throws and changes nothing.
   */
  moveFirst(firstIndex: number, durable: number, done: (error: Error | null) => void): void {
    const { sidecar } = this.#context;
    const before = sidecar.firstIndex;
    sidecar.firstIndex = firstIndex;
    try {
      sidecar.write(durable);
    } catch (cause) {
      sidecar.firstIndex = before;
      throw cause;
    }
    this.#sync(done);
  }

  /** Waits for the sync in flight, syncs once more unless the journal has failed, and closes the file. */
  async close(hasFailed: boolean): Promise<void> {
    this.#stop();
    // A file must not be closed while it is synced.
    await new Promise<void>((done) => this.#whenIdle(done));
    try {
      if (!hasFailed) this.#context.sidecar.syncNow();
    } catch (cause) {
      throw new KronError("KRON_JOURNAL_FAILED", "The last sync of the sidecar failed", { cause });
    } finally {
      quietly(() => this.#context.sidecar.close());
    }
  }

  /** Cancels the wait for a quiet time. */
  #stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  #whenIdle(done: () => void): void {
    if (this.#isSyncing) this.#waiting.push(done);
    else done();
  }

  #wait(): CancelWait {
    return this.#context.clock.wakeAfter(quietMs, () => this.#onWake(), false);
  }

  #onWake(): void {
    if (this.#isBusy) {
      this.#isBusy = false;
      this.#cancel = this.#wait();
      return;
    }
    this.#cancel = undefined;
    if (!this.#isDirty) return;
    this.#isDirty = false;
    this.#sync(() => undefined);
  }

  /** Syncs, after the sync in flight if there is one. */
  #sync(done: (error: Error | null) => void): void {
    this.#whenIdle(() => {
      if (this.#failure !== null) {
        done(this.#failure);
        return;
      }
      this.#isSyncing = true;
      this.#context.sidecar.sync((error) => this.#onSynced(error, done));
    });
  }

  #onSynced(error: Error | null, done: (error: Error | null) => void): void {
    this.#isSyncing = false;
    this.#failure = error;
    if (error !== null) this.#context.onSyncFailed(error);
    done(error);
    // The first callback may start a sync. The others then wait again.
    while (!this.#isSyncing) {
      const next = this.#waiting.shift();
      if (next === undefined) break;
      next();
    }
  }
}
