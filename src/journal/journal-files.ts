/**
 * Reads a directory's segments in order, starting at a given index, and determines whether the journal ends cleanly, in
 * a torn write, or in damage. Read-only.
 */

import { join } from "node:path";
import type { Entry } from "../core/model/record.ts";
import { FileWindow } from "../disk/file-window.ts";
import { activeName, syncMarkerName, voteName } from "../disk/files.ts";
import type { Disk, FileHandle } from "../ports.ts";
import { runAtOnce, type SlicedWork } from "../system/time-slice.ts";
import { type Base, type Damage, foreignSnapshotError, type SkippedDamage } from "./format/base.ts";
import { FRAME_KIND } from "./format/frame.ts";
import type { SyncMarkerState } from "./format/sync-marker.ts";
import {
  inspectJournal,
  type JournalLayout,
  loadSyncMarker,
  openIfExists,
  planScan,
  type ScanPlan,
  type SealedFile,
} from "./inspect.ts";
import { decide, endTable } from "./recovery-table.ts";
import type { EntryIndex } from "./replica/entry-index.ts";
import {
  type Chain,
  type EntryPosition,
  findDurableEvidence,
  foreignSegment,
  hasReplicaWrites,
  type OnEntry,
  type OnFrame,
  type ScanEnd,
  SegmentScan,
  startChain,
} from "./segment-scan.ts";

export interface ActiveSegmentScan {
  readonly end: ScanEnd;
  readonly salt: number | undefined;
  readonly isBatchOpen: boolean;
  /** Whether the scan skipped over damage. */
  readonly hasSkipped: boolean;
  /** The number of valid frames, excluding the segment header. */
  readonly frameCount: number;
  readonly bytes: number;
  /** Index of the first entry, or of the next entry if the segment is empty. */
  readonly firstIndex: number;
}

/** The result of scanning a journal's files. */
export interface JournalFiles {
  readonly chain: Chain;
  readonly syncMarker: SyncMarkerState | undefined;
  /** Index of the first entry the journal should contain. */
  readonly firstIndex: number;
  readonly hasSegments: boolean;
  readonly active: ActiveSegmentScan | undefined;
  /** Oldest first. */
  readonly sealed: readonly SealedFile[];
  /** Segments before `firstIndex`, left behind when a crash interrupted a drop. */
  readonly leftovers: readonly SealedFile[];
  readonly damage: Damage | undefined;
  /** Whether the active segment ends in a torn write. */
  readonly isTorn: boolean;
  readonly skipped: SkippedDamage | undefined;
  /**
   * Set only with `rereads`: a concurrent writer dropped the segment we needed next, and the journal now starts at this
   * index.
   */
  readonly droppedTo: number | undefined;
  readonly segments: number;
  readonly bytes: number;
}

interface ScanJournalOptions {
  /** The first entry to emit. Segments that end before it aren't read. */
  readonly from?: number | undefined;
  /** The snapshot that the journal must continue from. `from` defaults to the entry after it. */
  readonly base?: Base | undefined;
  /** How many times to reread apparent damage, which may be a write in progress. Use 0 while holding the lock. */
  readonly rereads?: number;
  /**
   * Also emit a cluster node's entries that may not be committed, such as when recovering from the permanent loss of a
   * cluster.
   */
  readonly withUncommitted?: boolean;
  /** An entry that's known to be committed, even if a cluster node's journal doesn't record that yet. */
  readonly committed?: Pick<Base, "index" | "term"> | undefined;
  /** Receives the position of every entry, committed or not. */
  readonly index?: EntryIndex | undefined;
}

/**
 * Reads the requested entries, stopping at the first damaged one. For a replica's journal, emits only entries known to
 * be committed. Throws `KRON_DATA_VERSION`, `KRON_SNAPSHOT_FOREIGN`, or a disk error.
 */
export function readJournalFiles(...args: Parameters<typeof scanJournalFiles>): JournalFiles {
  return runAtOnce(scanJournalFiles(...args));
}

/** Like `readJournalFiles`, in steps. */
export function* scanJournalFiles(
  directory: string,
  disk: Disk,
  onEntry: OnSegmentEntry,
  options: ScanJournalOptions = {},
): SlicedWork<JournalFiles> {
  const layout = inspectJournal(directory, disk);
  try {
    const { base } = options;
    if (base !== undefined && layout.uuid !== undefined && Buffer.compare(base.uuid, layout.uuid) !== 0) {
      throw foreignSnapshotError(directory, base, layout.uuid);
    }

    return yield* new JournalScan(directory, disk, onEntry, options, layout).run();
  } finally {
    if (layout.activeFile !== undefined) disk.close(layout.activeFile);
  }
}

type Scanned = Omit<ActiveSegmentScan, "firstIndex"> & { readonly isAlreadyRead: boolean };

type ScanResult = Pick<JournalFiles, "chain" | "active" | "damage" | "isTorn">;

/** The fault reported when the sync marker and the segments have different journal IDs. */
export const foreignSyncMarker = "sync marker belongs to another journal";

class JournalScan {
  readonly #directory: string;
  readonly #disk: Disk;
  readonly #uncommitted: UncommittedEntries;
  readonly #index: EntryIndex | undefined;
  readonly #base: Base | undefined;
  readonly #rereads: number;
  readonly #withUncommitted: boolean;
  readonly #committed: ScanJournalOptions["committed"];
  readonly #layout: JournalLayout;
  readonly #plan: ScanPlan;
  #activeBytes = 0;
  #skipped: SkippedDamage | undefined;

  constructor(
    directory: string,
    disk: Disk,
    onEntry: OnSegmentEntry,
    options: ScanJournalOptions,
    layout: JournalLayout,
  ) {
    this.#directory = directory;
    this.#disk = disk;
    this.#uncommitted = new UncommittedEntries(onEntry);
    this.#index = options.index;
    this.#base = options.base;
    this.#rereads = options.rereads ?? 0;
    this.#withUncommitted = options.withUncommitted ?? false;
    this.#committed = options.committed;
    this.#layout = layout;
    this.#plan = planScan(layout, options.from ?? (options.base?.index ?? 0) + 1);
  }

  *run(): SlicedWork<JournalFiles> {
    const { syncMarker, firstIndex, sealed, leftovers, activeFile } = this.#layout;
    const { chain, active, damage, isTorn } = yield* this.#readSegments();

    if (this.#withUncommitted) this.#uncommitted.commit(chain.index);
    else if (this.#committed !== undefined && this.#uncommitted.has(this.#committed))
      this.#uncommitted.commit(this.#committed.index);

    const droppedTo = damage === undefined ? undefined : this.#droppedTo(damage);
    let bytes = this.#activeBytes;
    for (const segment of sealed) bytes += segment.bytes;
    return {
      chain,
      syncMarker,
      firstIndex,
      active,
      sealed,
      leftovers,
      droppedTo,
      isTorn,
      skipped: this.#skipped,
      bytes,
      damage: droppedTo === undefined ? damage : undefined,
      hasSegments: sealed.length > 0 || activeFile !== undefined,
      segments: sealed.length + (activeFile === undefined ? 0 : 1),
    };
  }

  *#readSegments(): SlicedWork<ScanResult> {
    const { sealed } = this.#layout;
    const { position, chainFirstIndex } = this.#plan;
    const gap = this.#checkStart();
    if (gap !== undefined) return damagedResult(startChain(gap.firstIndex, this.#base), gap);

    const result = yield* this.#readFrom(position, startChain(chainFirstIndex, this.#base));
    const last = sealed.at(-1);
    const isChainLost = position === sealed.length && result.active?.frameCount === 0 && last !== undefined;
    // The active segment has no valid entries, so the next frame has to chain to the last frame of the newest sealed
    // segment.
    return isChainLost ? yield* this.#readFrom(sealed.length - 1, startChain(last.firstIndex, this.#base)) : result;
  }

  *#readFrom(position: number, chain: Chain): SlicedWork<ScanResult> {
    const { sealed, activeFile } = this.#layout;
    // Damage at the end of the previous sealed segment. It's harmless if the next segment continues without a gap.
    let tailDamage: Damage | undefined;
    for (const segment of sealed.slice(position)) {
      const gap = gapBefore(segment, chain);
      if (gap !== undefined) return damagedResult(chain, tailDamage ?? gap);

      this.#recordSkipped(tailDamage);
      tailDamage = yield* this.#readSealed(segment, sealed, chain);
      if (tailDamage?.fault === foreignSegment) return damagedResult(chain, tailDamage);
    }

    const active = activeFile === undefined ? undefined : yield* this.#readActive(activeFile, chain);
    if (active === undefined || active.frameCount === 0) return this.#classifyEnd(chain, active, tailDamage);
    this.#recordSkipped(tailDamage);
    return this.#classifyEnd(chain, active, undefined);
  }

  #recordSkipped(position: SkippedDamage | undefined): void {
    if (position !== undefined)
      this.#skipped ??= { segment: position.segment, offset: position.offset, fault: position.fault };
  }

  #isReplica(): boolean {
    return this.#disk.exists(join(this.#directory, voteName));
  }

  /** Returns the damage if there's a gap between the snapshot and the start of the journal. */
  #checkStart(): Damage | undefined {
    const { firstIndex } = this.#layout;
    if (this.#base === undefined || firstIndex <= this.#base.index + 1) return undefined;

    const fault = `the journal starts at entry ${firstIndex}, but the snapshot ends at entry ${this.#base.index}`;
    return { segment: syncMarkerName, offset: 0, firstIndex: this.#base.index + 1, lastIndex: firstIndex - 1, fault };
  }

  /** Returns the journal's new first index if the unreadable part was dropped by a concurrent writer. */
  #droppedTo(damage: Damage): number | undefined {
    for (let attempt = 0; attempt < this.#rereads; attempt += 1) {
      const firstIndex = loadSyncMarker(this.#directory, this.#disk)?.firstIndex ?? 0;
      if (firstIndex > damage.firstIndex) return firstIndex;
    }
    return undefined;
  }

  /** Returns the damage at the end of the segment, if any. */
  *#readSealed(segment: SealedFile, sealed: readonly SealedFile[], chain: Chain): SlicedWork<Damage | undefined> {
    const { name, firstIndex } = segment;
    const following = sealed.find((candidate) => candidate.firstIndex > firstIndex);
    const lastIndex = (following?.firstIndex ?? 0) - 1;

    const file = openIfExists(this.#disk, join(this.#directory, name));
    if (file === undefined) {
      return { segment: name, offset: 0, firstIndex, lastIndex: Math.max(firstIndex, lastIndex), fault: "missing" };
    }

    const { end, frameCount } = yield* this.#scanAndClose(name, file, chain);
    if (end.kind === "end" && frameCount > 0) return undefined;

    // A segment is fully synced before it's sealed, so all of its entries were acknowledged.
    return {
      segment: name,
      offset: end.offset,
      firstIndex: chain.index + 1,
      lastIndex: Math.max(chain.index + 1, chain.durable, lastIndex),
      fault: end.kind === "end" ? "no entries" : end.fault,
    };
  }

  *#scanAndClose(name: string, file: FileHandle, chain: Chain): SlicedWork<Scanned> {
    try {
      return yield* this.#scan(name, file, chain);
    } finally {
      this.#disk.close(file);
    }
  }

  *#readActive(file: FileHandle, chain: Chain): SlicedWork<ActiveSegmentScan | undefined> {
    const firstIndex = chain.index + 1;
    const scanned = yield* this.#scan(activeName, file, chain);
    this.#activeBytes = scanned.bytes;

    // The segment was sealed after we opened it, and we've already read it under its new name.
    if (this.#rereads > 0 && scanned.isAlreadyRead) return undefined;
    return { ...scanned, firstIndex };
  }

  *#scan(name: string, file: FileHandle, chain: Chain): SlicedWork<Scanned> {
    const window = new FileWindow(this.#disk, file);
    const scan = new SegmentScan(window, chain, {
      path: join(this.#directory, name),
      firstNeededIndex: this.#plan.firstNeededIndex,
      isReplica: () => this.#isReplica(),
      onFrame: this.#createFrameHandler(name, chain),
      onSkipped: (offset, fault, areFramesSkipped) => {
        this.#recordSkipped({ segment: name, offset, fault });
        if (areFramesSkipped) this.#index?.clear();
      },
    });
    const onEntry: OnEntry = (index, term, entry, position) => {
      this.#uncommitted.add(hasReplicaWrites(chain), name, index, term, entry, position);
    };

    let end = yield* scan.run(onEntry);
    for (let attempt = 0; end.kind === "bad"; attempt += 1) {
      const durable = findDurableEvidence(window, end.offset, scan.salt);
      const isTorn = durable.index <= chain.index && durable.writes <= chain.writes;
      if (attempt === this.#rereads || (isTorn && scan.unexpectedIndex === 0 && scan.unexpectedWrite === 0)) {
        chain.durable = Math.max(chain.durable, durable.index, chain.writes === 0 ? scan.unexpectedIndex - 1 : 0);
        chain.durableWrites = Math.max(chain.durableWrites, durable.writes);
        break;
      }

      // A concurrent writer may have finished the frame by now. Real damage will look the same on a reread.
      window.invalidate();
      end = yield* scan.run(onEntry);
    }

    const isAlreadyRead =
      (scan.unexpectedIndex > 0 && scan.unexpectedIndex <= chain.index) ||
      (scan.unexpectedWrite > 0 && scan.unexpectedWrite <= chain.writes);
    const { salt, isBatchOpen, hasSkipped, frameCount } = scan;
    return { end, salt, isBatchOpen, hasSkipped, frameCount, bytes: window.size, isAlreadyRead };
  }

  /**
   * Returns a callback that tracks positions, truncations, and the commit index. It sees each frame before its entry is
   * emitted.
   */
  #createFrameHandler(segment: string, chain: Chain): OnFrame {
    const index = this.#index;
    return (header, offset) => {
      if (header.kind === FRAME_KIND.truncate) {
        this.#uncommitted.truncate(header.seq);
        index?.truncate(header.seq);
      } else if (header.kind === FRAME_KIND.hardState) {
        if (chain.state !== undefined) this.#uncommitted.commit(chain.state.commit);
      } else {
        index?.add(segment, offset, header);
      }
    };
  }

  /**
   * Classifies the end of the journal using `endTable`. `tailDamage` is damage at the end of the last sealed segment,
   * if no frame follows it.
   */
  #classifyEnd(chain: Chain, active: ActiveSegmentScan | undefined, tailDamage: Damage | undefined): ScanResult {
    const { syncMarker } = this.#layout;
    const base = this.#base;
    const reachedIndex = Math.max(chain.index, base?.index ?? 0);
    const knownIndex = Math.max(reachedIndex, chain.durable, syncMarker?.durable ?? 0);
    const lostWrites = checkWrites(chain, active, syncMarker?.writes ?? 0);
    const hasBadTail = active !== undefined && (active.end.kind === "bad" || active.isBatchOpen);
    const endsBeforeSnapshot = base !== undefined && chain.index < base.index;
    // A replica's sync marker doesn't cover entries that it has acknowledged but that aren't committed yet.
    const matchesMarker =
      syncMarker?.durable === reachedIndex && !((endsBeforeSnapshot || tailDamage !== undefined) && this.#isReplica());

    const hasLostSyncedData = knownIndex > reachedIndex || lostWrites !== undefined;
    const syncedPerMarker = matchesMarker ? "same" : "unknown";
    const activeTail = hasBadTail ? "active" : "zeros";
    const decision = decide(endTable, {
      synced: hasLostSyncedData ? "more" : syncedPerMarker,
      coverage: endsBeforeSnapshot ? "short" : "snapshot",
      tail: tailDamage === undefined ? activeTail : "sealed",
    });

    const firstIndex = chain.index + 1;
    const fault = knownIndex > chain.index || lostWrites === undefined ? endFault(active) : lostWrites;
    const position = tailDamage ?? { segment: activeName, offset: active?.end.offset ?? 0, firstIndex, fault };
    const damage =
      decision === "fail"
        ? { ...position, lastIndex: Math.max(firstIndex, knownIndex) }
        : this.#checkJournalId(chain, active, firstIndex);
    if (damage !== undefined) return { chain, active, damage, isTorn: false };
    if (decision !== "skip") return { chain, active, damage, isTorn: decision === "truncate" };

    this.#recordSkipped(position);
    if (!endsBeforeSnapshot) return { chain, active, damage, isTorn: hasBadTail };

    // The next entry will follow the snapshot, in a new segment.
    const resumedChain = { ...chain, index: base.index, term: base.term, prev: undefined };
    return { chain: resumedChain, active: active && { ...active, hasSkipped: true }, damage, isTorn: false };
  }

  /** Returns the damage if the files belong to different journals, or to one that can't be identified. */
  #checkJournalId({ uuid }: Chain, active: ActiveSegmentScan | undefined, firstIndex: number): Damage | undefined {
    const { syncMarker } = this.#layout;
    const position = { segment: activeName, offset: 0, firstIndex, lastIndex: firstIndex };
    if (syncMarker !== undefined && uuid !== undefined && Buffer.compare(syncMarker.uuid, uuid) !== 0) {
      return { ...position, segment: syncMarkerName, fault: foreignSyncMarker };
    }

    // A valid header with another journal's ID is never a torn write, whatever follows it.
    if (endFault(active) === foreignSegment) return { ...position, fault: foreignSegment };

    // With neither a header nor a sync marker, we can't tell an empty journal from a lost one.
    const isUnknown = active !== undefined && syncMarker === undefined && this.#layout.uuid === undefined;
    return isUnknown ? { ...position, fault: "both the segment header and the sync marker are unreadable" } : undefined;
  }
}

function damagedResult(chain: Chain, damage: Damage): ScanResult {
  return { chain, active: undefined, damage, isTorn: false };
}

/** Returns the damage if a sealed segment doesn't start with the next entry. */
function gapBefore({ name, firstIndex }: SealedFile, chain: Chain): Damage | undefined {
  const next = chain.index + 1;
  if (firstIndex === next) return undefined;
  const fault = firstIndex > next ? "a segment is missing or truncated" : "segments overlap";
  return { segment: name, offset: 0, firstIndex: next, lastIndex: Math.max(next, firstIndex - 1), fault };
}

/** Describes why the scan of the active segment stopped. */
function endFault(active: ActiveSegmentScan | undefined): string {
  if (active === undefined) return "missing";
  return active.end.kind === "bad" ? active.end.fault : "the last entries are missing";
}

/** Describes any synced replica writes that are missing. The node may already have acknowledged them to its peers. */
function checkWrites(chain: Chain, active: ActiveSegmentScan | undefined, markerWrites: number): string | undefined {
  const syncedWrites = Math.max(
    chain.durableWrites,
    markerWrites,
    hasReplicaWrites(chain) && chain.writes === 0 ? 1 : 0,
  );
  if (syncedWrites === 0) return undefined;

  const isLastWriteTorn = active !== undefined && active.frameCount > 0 && active.isBatchOpen;
  const completeWrites = isLastWriteTorn ? chain.writes - 1 : chain.writes;
  if (syncedWrites <= completeWrites) return undefined;
  return `write ${completeWrites + 1} of ${syncedWrites} is damaged or missing`;
}

/** Called with each entry and the name of the segment that contains it. */
export type OnSegmentEntry = (segment: string, ...entry: Parameters<OnEntry>) => void;

interface UncommittedEntry {
  readonly segment: string;
  readonly index: number;
  readonly term: number;
  readonly entry: Entry;
  readonly position: EntryPosition;
}

/** Buffers a replica's entries until they're committed, then emits them in index order. */
class UncommittedEntries {
  readonly #onEntry: OnSegmentEntry;
  #entries: UncommittedEntry[] = [];
  #commit = 0;

  constructor(onEntry: OnSegmentEntry) {
    this.#onEntry = onEntry;
  }

  /** Adds the next entry, or emits it immediately if it can no longer be replaced. */
  add(
    isReplaceable: boolean,
    segment: string,
    index: number,
    term: number,
    entry: Entry,
    position: EntryPosition,
  ): void {
    if (!isReplaceable || index <= this.#commit) this.#onEntry(segment, index, term, entry, position);
    else this.#entries.push({ segment, index, term, entry, position: { ...position } });
  }

  has({ index, term }: Pick<Base, "index" | "term">): boolean {
    return this.#entries.some((pending) => pending.index === index && pending.term === term);
  }

  /** Advances the commit index to `index`. */
  commit(index: number): void {
    if (index <= this.#commit) return;
    this.#commit = index;

    const count = this.#entries.findIndex((pending) => pending.index > index);
    const ready = this.#entries.splice(0, count < 0 ? this.#entries.length : count);
    for (const { segment, index: at, term, entry, position } of ready)
      this.#onEntry(segment, at, term, entry, position);
  }

  /** Discards the entries after `lastIndex`, which a new leader replaced. */
  truncate(lastIndex: number): void {
    const count = this.#entries.findIndex((pending) => pending.index > lastIndex);
    if (count >= 0) this.#entries.length = count;
  }
}
