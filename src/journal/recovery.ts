/**
 * Crash recovery. Reads a locked directory, truncates a torn write at the end, and syncs everything that was passed to
 * `replay`. If any needed entries are damaged, it throws without modifying anything. The decisions are in
 * `recovery-table.ts`.
 *
 * Every step is safe to interrupt, because the next start repeats it.
 */

import { join } from "node:path";
import { endOfData, FileWindow } from "../disk/file-window.ts";
import {
  activeName,
  nextName,
  removeIfExists,
  sealedName,
  sectorBytes,
  syncMarkerName,
  tornBytesPath,
  writeFully,
} from "../disk/files.ts";
import type { Clock, Disk, FileHandle, Random } from "../ports.ts";
import type { SlicedWork } from "../system/time-slice.ts";
import { type Base, corruptError } from "./format/base.ts";
import { uuidBytes } from "./format/codec.ts";
import type { ReportNotice } from "./format/errors.ts";
import { createSyncMarker, SyncMarker, type SyncMarkerState } from "./format/sync-marker.ts";
import type { SealedFile } from "./inspect.ts";
import { type ActiveSegmentScan, type JournalFiles, type OnSegmentEntry, scanJournalFiles } from "./journal-files.ts";
import type { EntryIndex } from "./replica/entry-index.ts";
import type { Chain } from "./segment-scan.ts";
import type { ActiveState } from "./segments.ts";

export interface RecoveryContext {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  /** Receives non-fatal problems, such as a torn write. Must not throw. */
  readonly report: ReportNotice;
}

/** A recovered journal's open files and position. */
export interface RecoveredJournal {
  readonly uuid: Uint8Array;
  readonly chain: Chain;
  readonly syncMarker: SyncMarker;
  /** Oldest first. */
  readonly sealed: readonly SealedFile[];
  /** The segment to resume writing to, or undefined if a new one is needed. */
  readonly active: ActiveState | undefined;
}

/**
 * Recovers the directory and passes the entries after `base` to `replay`. For a replica, `index` receives the position
 * of every entry. Throws `KRON_JOURNAL_CORRUPT`, `KRON_DATA_VERSION`, `KRON_SNAPSHOT_FOREIGN`, or a disk error.
 */
export function* recover(
  context: RecoveryContext,
  base: Base | undefined,
  replay: OnSegmentEntry,
  index?: EntryIndex,
): SlicedWork<RecoveredJournal> {
  const { directory, disk } = context;
  // A crash may have interrupted a segment rotation before it synced the directory.
  disk.syncDirectory(directory);

  const files = yield* scanJournalFiles(directory, disk, replay, { base, index });
  if (files.damage !== undefined) throw corruptError(directory, files.damage);
  if (files.skipped !== undefined) context.report({ kind: "damage-skipped", ...files.skipped });

  removeIfExists(disk, join(directory, nextName));
  const uuid = files.chain.uuid ?? files.syncMarker?.uuid ?? context.random.bytes(uuidBytes);
  const reopened = files.active === undefined ? nothingReopened : reopenActive(context, files, files.active);
  for (const { name } of reopened.sealed) index?.seal(name);
  const { active } = reopened;

  try {
    // An empty journal starts right after the snapshot.
    const isEmpty = active === undefined && files.sealed.length + reopened.sealed.length === 0;
    const syncMarker = openSyncMarker(context, files, uuid, isEmpty ? files.chain.index + 1 : files.firstIndex);
    const undeleted = removeLeftovers(context, files.leftovers);
    const sealed = [...undeleted, ...files.sealed, ...reopened.sealed];
    return { uuid, chain: files.chain, syncMarker, sealed, active };
  } catch (error) {
    if (active !== undefined) disk.close(active.file);
    throw error;
  }
}

/** What became of the active segment: it's either resumed, sealed, or about to be replaced. */
interface Reopened {
  readonly active: ActiveState | undefined;
  readonly sealed: readonly SealedFile[];
}

const nothingReopened: Reopened = { active: undefined, sealed: [] };

/**
 * Finishes an interrupted drop, oldest segment first. Returns the segments it couldn't delete, for the next drop to
 * retry. No sync is needed, since the next start would just delete them again.
 */
function removeLeftovers(context: RecoveryContext, leftovers: readonly SealedFile[]): readonly SealedFile[] {
  for (const [at, { name }] of leftovers.entries()) {
    try {
      context.disk.remove(join(context.directory, name));
    } catch (cause) {
      context.report({ kind: "drop-failed", file: name, cause });
      return leftovers.slice(at);
    }
  }
  return [];
}

/** Reopens the active segment for writing, or seals it if it's torn or damaged. */
function reopenActive(context: RecoveryContext, files: JournalFiles, active: ActiveSegmentScan): Reopened {
  const { directory, disk } = context;
  const path = join(directory, activeName);
  const file = disk.openWrite(path, { create: false });
  let isResumed = false;

  try {
    const { end, salt, firstIndex } = active;
    const { isTorn } = files;
    if (isTorn) {
      const truncated = truncateTail(context, file, end.offset);
      context.report({
        kind: "torn-tail-truncated",
        segment: activeName,
        offset: end.offset,
        ...truncated,
        firstIndex: files.chain.index + 1,
      });
    }

    if (files.syncMarker?.syncFailed === true) rewriteTail(context, file, end.offset);
    // The entries may exist only in the page cache, and must be durable before we act on them.
    disk.syncDataNow(file);

    if (!isTorn && !active.hasSkipped && salt !== undefined) {
      isResumed = true;
      const capacity = Math.max(active.bytes, sectorBytes);
      return { active: { file, salt, offset: end.offset, capacity, firstIndex }, sealed: [] };
    }

    // An empty segment is simply replaced by the next one. Any other is sealed as is.
    if (active.frameCount === 0) return nothingReopened;
    const name = sealedName(firstIndex, files.sealed.at(-1));
    disk.rename(path, join(directory, name));
    disk.syncDirectory(directory);

    return {
      active: undefined,
      sealed: [{ name, firstIndex, bytes: isTorn ? Math.min(active.bytes, end.offset) : active.bytes }],
    };
  } finally {
    if (!isResumed) disk.close(file);
  }
}

/**
 * Truncates `file` at `offset`, after saving any data past that point to a separate file. The caller must sync `file`.
 */
export function truncateTail(
  { directory, disk, clock }: Pick<RecoveryContext, "directory" | "disk" | "clock">,
  file: FileHandle,
  offset: number,
): { readonly bytes: number; readonly savedAs: string | undefined } {
  const window = new FileWindow(disk, file);
  const bytes = endOfData(window, offset) - offset;
  const savedAs = bytes === 0 ? undefined : tornBytesPath(directory, disk, clock.nowMs());
  if (savedAs !== undefined) {
    copyToFile(disk, window, offset, bytes, savedAs);
    disk.syncDirectory(directory);
  }

  if (offset < window.size) disk.truncate(file, offset);
  return { bytes, savedAs };
}

/** Copies `bytes` bytes starting at `offset` to a new file, and syncs it. */
function copyToFile(disk: Disk, from: FileWindow, offset: number, bytes: number, path: string): void {
  const file = disk.openWrite(path, { create: true, exclusive: true });
  try {
    let done = 0;
    while (done < bytes) {
      const count = Math.min(bytes - done, from.available(offset + done));
      const start = from.ensure(offset + done, count);
      writeFully(disk, file, from.bytes.subarray(start, start + count), done);
      done += count;
    }

    disk.syncDataNow(file);
  } finally {
    disk.close(file);
  }
}

/**
 * Rewrites the segment in place. After a failed sync, the OS may mark pages clean even though they never reached the
 * disk, so just syncing again would do nothing.
 */
function rewriteTail(context: RecoveryContext, file: FileHandle, offset: number): void {
  const { disk, report } = context;
  const window = new FileWindow(disk, file);
  let at = 0;
  while (at < offset) {
    const count = Math.min(offset - at, window.available(at));
    // The last batch's padding may be missing.
    if (count === 0) break;

    const start = window.ensure(at, count);
    writeFully(disk, file, window.bytes.subarray(start, start + count), at);
    at += count;
  }

  report({ kind: "tail-rewritten", segment: activeName, offset: 0, bytes: at });
}

/**
 * Returns the last index that's both synced and final. In a cluster, that excludes entries that may not be committed.
 */
export function durableIndexOf({ index, state }: Pick<Chain, "index" | "state">): number {
  return state === undefined ? index : Math.min(index, state.commit);
}

function isBehind(state: SyncMarkerState, chain: Chain, firstIndex: number): boolean {
  return state.durable < durableIndexOf(chain) || state.writes < chain.writes || state.firstIndex < firstIndex;
}

function openSyncMarker(
  context: RecoveryContext,
  files: JournalFiles,
  uuid: Uint8Array,
  firstIndex: number,
): SyncMarker {
  const { directory, disk, report } = context;
  const { chain, leftovers, syncMarker: state } = files;
  const path = join(directory, syncMarkerName);
  const durable = durableIndexOf(chain);

  if (state === undefined) {
    createSyncMarker(disk, path, { uuid, firstIndex, durable, writes: chain.writes });
    if (files.hasSegments) report({ kind: "sync-marker-rebuilt", path });
  }

  const syncMarker = new SyncMarker(disk, path, uuid, firstIndex, state?.serial ?? 1);
  syncMarker.writes = chain.writes;
  if (state === undefined || !(isBehind(state, chain, firstIndex) || state.syncFailed || leftovers.length > 0))
    return syncMarker;

  try {
    syncMarker.write(durable);
    syncMarker.syncNow();
    return syncMarker;
  } catch (error) {
    syncMarker.close();
    throw error;
  }
}
