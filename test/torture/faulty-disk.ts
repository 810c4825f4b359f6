/**
 * Wraps the real disk to inject slow syncs, periods of ENOSPC, a failed sync, or a kill in the middle of an operation.
 * It never reports success for something it didn't do.
 */

import { nodeDisk } from "../../src/disk/node-disk.ts";
import type { Disk, FileHandle } from "../../src/ports.ts";
import type { Seeded } from "../support/seeded.ts";

/** The faults to inject. Operations are numbered from 1, separately for each kind. */
export interface DiskPlan {
  /** The maximum delay added to a sync. */
  readonly maxSyncDelayMs: number;
  /** Rejects `times` operations, starting at write number `fromWrite`. */
  readonly full: { readonly fromWrite: number; readonly times: number } | undefined;
  /** The sync that fails. */
  readonly failsAtSync: number | undefined;
  /** The mutating operation during which the process is killed. */
  readonly diesAtOperation: number | undefined;
}

/** Called when a fault is injected. */
export type OnDiskFault = (fault: "full" | "sync") => void;

/** Creates a faulty disk for one process. */
export function faultyDisk(plan: DiskPlan, random: Seeded, onFault: OnDiskFault): Disk {
  const faults = new Faults(plan, random, onFault);
  return {
    ...nodeDisk,
    openWrite(path, options) {
      if (options.create) faults.throwIfFull();
      return faults.around(() => nodeDisk.openWrite(path, options));
    },
    write: (file, from, position) => faults.write(file, from, position),
    truncate: (file, bytes) => faults.around(() => nodeDisk.truncate(file, bytes)),
    syncData(file, done) {
      const delayMs = random.int(0, plan.maxSyncDelayMs);
      const failure = faults.syncFailure();
      faults.around(() =>
        nodeDisk.syncData(file, (error) => {
          if (delayMs === 0) done(failure ?? error);
          else setTimeout(() => done(failure ?? error), delayMs);
        }),
      );
    },
    syncDataNow: (file) => faults.around(() => nodeDisk.syncDataNow(file)),
    syncDirectory: (path) => faults.around(() => nodeDisk.syncDirectory(path)),
    rename: (from, to) => faults.around(() => nodeDisk.rename(from, to)),
    remove: (path) => faults.around(() => nodeDisk.remove(path)),
  };
}

class Faults {
  readonly #plan: DiskPlan;
  readonly #random: Seeded;
  readonly #onFault: OnDiskFault;
  #writes = 0;
  #rejections = 0;
  #syncs = 0;
  #operations = 0;

  constructor(plan: DiskPlan, random: Seeded, onFault: OnDiskFault) {
    this.#plan = plan;
    this.#random = random;
    this.#onFault = onFault;
  }

  write(file: FileHandle, from: Uint8Array, position: number): number {
    const part = from.subarray(0, this.#random.int(0, from.length));
    if (this.#reachedKillPoint()) {
      if (part.length > 0) nodeDisk.write(file, part, position);
      die();
    }
    this.#writes += 1;
    const { full } = this.#plan;
    if (full !== undefined && this.#writes >= full.fromWrite && this.#rejections < full.times) {
      // A real disk may write whatever still fits before it reports an error.
      if (part.length > 0 && this.#random.chance(0.5)) nodeDisk.write(file, part, position);
      this.throwIfFull();
    }
    return nodeDisk.write(file, from, position);
  }

  /** Throws ENOSPC while the disk is supposed to be full. */
  throwIfFull(): void {
    const { full } = this.#plan;
    if (full === undefined || this.#writes < full.fromWrite || this.#rejections >= full.times) return;
    this.#rejections += 1;
    if (this.#rejections === 1) this.#onFault("full");
    throw Object.assign(new Error("ENOSPC: no space left on device (injected)"), { code: "ENOSPC", errno: -28 });
  }

  syncFailure(): Error | undefined {
    this.#syncs += 1;
    if (this.#syncs !== this.#plan.failsAtSync) return undefined;
    this.#onFault("sync");
    return Object.assign(new Error("EIO: i/o error (injected)"), { code: "EIO", errno: -5 });
  }

  /** Runs `operation`. If this is the planned kill point, the process dies just before or just after it. */
  around<T>(operation: () => T): T {
    const isLast = this.#reachedKillPoint();
    if (isLast && this.#random.chance(0.5)) die();
    const result = operation();
    if (isLast) die();
    return result;
  }

  #reachedKillPoint(): boolean {
    this.#operations += 1;
    return this.#operations === this.#plan.diesAtOperation;
  }
}

function die(): void {
  process.kill(process.pid, "SIGKILL");
}
