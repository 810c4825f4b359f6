/** Measures how large a backlog this process can hold. See `back-pressure.ts`. */

import { totalmem } from "node:os";
import { directorySizes } from "../api/handlers/served-runtime.ts";
import type { KronSettings } from "../config/kron-options.ts";
import type { State } from "../core/state/state.ts";
import type { BacklogLimits } from "../engine/commands/back-pressure.ts";
import { nodeDisk } from "../journal/fs/node-disk.ts";
import { diskSpace } from "../system/disk-space.ts";

/** The rest is for the app, running attempts, checkpoints, and garbage. */
const memoryShare = 1 / 2;
/** Kron's own writes don't change the disk's limit, so a measurement only goes stale because of other programs. */
const diskCacheMs = 1_000;
const minFreeBytes = 64 * 1024;

/** Returns limits that are measured on demand, so an idle process does no work for them. */
export function createBacklogLimits(
  directory: string,
  state: State,
  settings: Pick<KronSettings, "maxBacklogBytes" | "clock" | "disk">,
): BacklogLimits {
  // Without a container limit, this is 0, undefined, or 2^64, depending on the platform.
  const memoryBytes = Math.min(totalmem(), process.constrainedMemory?.() || Number.POSITIVE_INFINITY);
  let heapBytes: number | undefined;
  let diskBytes = Number.POSITIVE_INFINITY;
  let diskExpiresAtMs = Number.NEGATIVE_INFINITY;

  return {
    payloads: settings.maxBacklogBytes,
    memory: memoryShare * memoryBytes,

    get heap() {
      heapBytes ??= Math.min(memoryBytes, maxHeapBytes());
      return memoryShare * heapBytes;
    },

    get disk() {
      const monotonicMs = settings.clock.monotonicMs();
      if (settings.disk !== undefined || monotonicMs < diskExpiresAtMs) return diskBytes;

      diskExpiresAtMs = monotonicMs + diskCacheMs;
      diskBytes = usableDiskBytes(directory) + (state.spill?.fileBytes ?? 0);
      return diskBytes;
    },
  };
}

/**
 * V8's limit includes the young generation, which can't hold a backlog, and which `--max-old-space-size` doesn't
 * shrink.
 */
function maxHeapBytes(): number {
  const flags = [process.env.NODE_OPTIONS, ...process.execArgv].join(" ");
  const [, megabytes] = /.*--max[-_]old[-_]space[-_]size=([1-9]\d*)/.exec(flags) ?? [];
  if (megabytes !== undefined) return Number(megabytes) * 2 ** 20;

  // Loaded on first use, because it takes a few milliseconds.
  return process.getBuiltinModule("node:v8").getHeapStatistics().heap_size_limit;
}

/** Returns the free space plus what the journal and snapshots already take, or Infinity if that's unknown. */
function usableDiskBytes(directory: string): number {
  // If something else has filled the disk, let the write fail. That makes Kron reclaim space, or hand a cluster's
  // leadership to another node.
  const freeBytes = diskSpace(directory)?.freeBytes;
  if (freeBytes === undefined || freeBytes < minFreeBytes) return Number.POSITIVE_INFINITY;

  try {
    const { journalBytes, snapshotBytes } = directorySizes(directory, nodeDisk);
    return journalBytes + snapshotBytes + freeBytes;
  } catch {
    // The directory was deleted, or file descriptors ran out. The journal deals with both.
    return Number.POSITIVE_INFINITY;
  }
}
