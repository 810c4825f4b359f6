/**
 * Reads a directory's segments in order, starting at a given index, and determines whether the journal ends cleanly, in a torn write, or in
 * damage. Read-only.
 */

import { join } from "node:path";
import type { Entry } from "../core/model/record.ts";
import type { Disk, FileHandle } from "../ports.ts";
import { type Base, type Damage, foreignError, type Skipped } from "./format/base.ts";
import { FRAME_KIND } from "./format/frame.ts";
import type { SidecarState } from "./format/sync-marker.ts";
import { FileWindow } from "./fs/file-window.ts";
import { activeName, sidecarName, voteName } from "./fs/files.ts";
import {
  openIfThere,
  planReading,
  type ReadingPlan,
  type SealedFile,
  type Survey,
  sidecarIn,
  surveyJournal,
} from "./inspect.ts";
import { decide, endTable } from "./recovery-table.ts";
import type { EntryIndex } from "./replica/entry-index.ts";
import {
  type Chain,
  type EntryPlace,
  findDurable,
  foreignSegment,
  hasWrites,
  type OnEntry,
  type OnFrame,
  type ScanEnd,
  SegmentScan,
  startChain,
} from "./segment-scan.ts";

/** The result of scanning the active segment. */
export interface ActiveReading {
  readonly end: ScanEnd;
  readonly salt: number | undefined;
  readonly isBatchOpen: boolean;
  /** Whether the scan skipped over damage. */
  readonly hasSkipped: boolean;
  readonly entries: number;
  readonly bytes: number;
  /** Index of the first entry, or of the next entry if the segment is empty. */
  readonly firstIndex: number;
}

/** The result of scanning a journal's files. */
export interface JournalFiles {
  readonly chain: Chain;
  readonly sidecar: SidecarState | undefined;
  /** Index of the first entry the journal should contain. */
  readonly firstIndex: number;
  readonly hasSegments: boolean;
  readonly active: ActiveReading | undefined;
  /** Oldest first. */
  readonly sealed: readonly SealedFile[];
  /** Segments before `firstIndex`, left behind when a crash interrupted a drop. */
  readonly leftovers: readonly SealedFile[];
  readonly damage: Damage | undefined;
  /** Whether the active segment ends in a torn write. */
  readonly isTorn: boolean;
  readonly skipped: Skipped | undefined;
  /** Set only with `again`: a concurrent writer dropped the segment we needed next, and the journal now starts at this index. */
  readonly droppedTo: number | undefined;
  readonly segments: number;
  readonly bytes: number;
}

interface ReadingOptions {
  /** The first entry to emit. Segments that end before it aren't read. */
  readonly from?: number | undefined;
  /** The snapshot that the journal must continue from. `from` defaults to the entry after it. */
  readonly base?: Base | undefined;
  /** How many times to reread apparent damage, which may be a write in progress. Use 0 while holding the lock. */
  readonly again?: number;
  /** Also emit entries that may not be committed. For recovering from the permanent loss of a cluster. */
  readonly withUncommitted?: boolean;
  /** Receives the position of every entry, committed or not. */
  readonly index?: EntryIndex | undefined;
}

/**
 * Reads the requested entries, stopping at the first damaged one. For a replica's journal, emits only entries known to be committed. Throws
 * `KRON_DATA_VERSION`, `KRON_SNAPSHOT_FOREIGN`, or a disk error.
 */
export function readJournalFiles(
  directory: string,
  disk: Disk,
  onEntry: OnPlacedEntry,
  options: ReadingOptions = {},
): JournalFiles {
  const survey = surveyJournal(directory, disk);
  try {
    const { base } = options;
    if (base !== undefined && survey.uuid !== undefined && Buffer.compare(base.uuid, survey.uuid) !== 0) {
      throw foreignError(directory, base, survey.uuid);
    }
    return new Reading(directory, disk, onEntry, options, survey).run();
  } finally {
    if (survey.activeFile !== undefined) disk.close(survey.activeFile);
  }
}

type Scanned = Omit<ActiveReading, "firstIndex"> & { readonly isOld: boolean };

type Ending = Pick<JournalFiles, "chain" | "active" | "damage" | "isTorn">;

/** The fault reported when the sync marker and the segments have different journal IDs. */
export const foreignSidecar = "sync marker belongs to another journal";

class Reading {
  readonly #directory: string;
  readonly #disk: Disk;
  readonly #uncommitted: UncommittedEntries;
  readonly #index: EntryIndex | undefined;
  readonly #base: Base | undefined;
  readonly #again: number;
  readonly #withUncommitted: boolean;
  readonly #survey: Survey;
  readonly #plan: ReadingPlan;
  #activeBytes = 0;
  #skipped: Skipped | undefined;

  constructor(directory: string, disk: Disk, onEntry: OnPlacedEntry, options: ReadingOptions, survey: Survey) {
    this.#directory = directory;
    this.#disk = disk;
    this.#uncommitted = new UncommittedEntries(onEntry);
    this.#index = options.index;
    this.#base = options.base;
    this.#again = options.again ?? 0;
    this.#withUncommitted = options.withUncommitted ?? false;
    this.#survey = survey;
    this.#plan = planReading(survey, options.from ?? (options.base?.index ?? 0) + 1);
  }

  run(): JournalFiles {
    const { sidecar, firstIndex, sealed, leftovers, activeFile } = this.#survey;
    const { chain, active, damage, isTorn } = this.#readSegments();
    if (this.#withUncommitted) this.#uncommitted.commit(chain.index);
    const droppedTo = damage === undefined ? undefined : this.#droppedTo(damage);
    let bytes = this.#activeBytes;
    for (const segment of sealed) bytes += segment.bytes;
    return {
      chain,
      sidecar,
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

  #readSegments(): Ending {
    const { sealed } = this.#survey;
    const { position, chainFirst } = this.#plan;
    const gap = this.#judgeBeginning();
    if (gap !== undefined) return refused(startChain(gap.firstIndex, this.#base), gap);
    const reading = this.#readFrom(position, startChain(chainFirst, this.#base));
    const last = sealed.at(-1);
    const isChainLost = position === sealed.length && reading.active?.entries === 0 && last !== undefined;
    // The active segment has no valid entries, so the next frame has to chain to the last frame of the newest sealed segment.
    return isChainLost ? this.#readFrom(sealed.length - 1, startChain(last.firstIndex, this.#base)) : reading;
  }

  #readFrom(position: number, chain: Chain): Ending {
    const { sealed, activeFile } = this.#survey;
    // Damage at the end of the previous sealed segment. It's harmless if the next segment continues without a gap.
    let badEnd: Damage | undefined;
    for (const segment of sealed.slice(position)) {
      const gap = gapBefore(segment, chain);
      if (gap !== undefined) return refused(chain, badEnd ?? gap);
      this.#noteSkipped(badEnd);
      badEnd = this.#readSealed(segment, sealed, chain);
      if (badEnd?.fault === foreignSegment) return refused(chain, badEnd);
    }
    const active = activeFile === undefined ? undefined : this.#readActive(activeFile, chain);
    if (active === undefined || active.entries === 0) return this.#judge(chain, active, badEnd);
    this.#noteSkipped(badEnd);
    return this.#judge(chain, active, undefined);
  }

  #noteSkipped(place: Skipped | undefined): void {
    if (place !== undefined) this.#skipped ??= { segment: place.segment, offset: place.offset, fault: place.fault };
  }

  #isReplica(): boolean {
    return this.#disk.exists(join(this.#directory, voteName));
  }

  /** Returns the damage if there's a gap between the snapshot and the start of the journal. */
  #judgeBeginning(): Damage | undefined {
    const { firstIndex } = this.#survey;
    if (this.#base === undefined || firstIndex <= this.#base.index + 1) return undefined;
    const fault = `the journal starts at entry ${firstIndex}, but the snapshot ends at entry ${this.#base.index}`;
    return { segment: sidecarName, offset: 0, firstIndex: this.#base.index + 1, lastIndex: firstIndex - 1, fault };
  }

  /** Returns the journal's new first index if the unreadable part was dropped by a concurrent writer. */
  #droppedTo(damage: Damage): number | undefined {
    for (let times = 0; times < this.#again; times += 1) {
      const firstIndex = sidecarIn(this.#directory, this.#disk)?.firstIndex ?? 0;
      if (firstIndex > damage.firstIndex) return firstIndex;
    }
    return undefined;
  }

  /** Returns the damage at the end of the segment, if any. */
  #readSealed(segment: SealedFile, sealed: readonly SealedFile[], chain: Chain): Damage | undefined {
    const { name, firstIndex } = segment;
    const following = sealed.find((other) => other.firstIndex > firstIndex);
    const lastIndex = (following?.firstIndex ?? 0) - 1;
    const file = openIfThere(this.#disk, join(this.#directory, name));
    if (file === undefined) {
      return { segment: name, offset: 0, firstIndex, lastIndex: Math.max(firstIndex, lastIndex), fault: "missing" };
    }
    const { end, entries } = this.#scanAndClose(name, file, chain);
    if (end.kind === "end" && entries > 0) return undefined;
    // A segment is fully synced before it's sealed, so all of its entries were acknowledged.
    return {
      segment: name,
      offset: end.offset,
      firstIndex: chain.index + 1,
      lastIndex: Math.max(chain.index + 1, chain.durable, lastIndex),
      fault: end.kind === "end" ? "no entries" : end.fault,
    };
  }

  #scanAndClose(name: string, file: FileHandle, chain: Chain): Scanned {
    try {
      return this.#scan(name, file, chain);
    } finally {
      this.#disk.close(file);
    }
  }

  #readActive(file: FileHandle, chain: Chain): ActiveReading | undefined {
    const firstIndex = chain.index + 1;
    const scanned = this.#scan(activeName, file, chain);
    this.#activeBytes = scanned.bytes;
    // The segment was sealed after we opened it, and we've already read it under its new name.
    if (this.#again > 0 && scanned.isOld) return undefined;
    return { ...scanned, firstIndex };
  }

  #scan(name: string, file: FileHandle, chain: Chain): Scanned {
    const window = new FileWindow(this.#disk, file);
    const scan = new SegmentScan(window, chain, {
      path: join(this.#directory, name),
      wanted: this.#plan.wanted,
      isReplica: () => this.#isReplica(),
      onFrame: this.#framesOf(name, chain),
      onSkipped: (offset, fault, areFramesSkipped) => {
        this.#noteSkipped({ segment: name, offset, fault });
        if (areFramesSkipped) this.#index?.clear();
      },
    });
    const onEntry: OnEntry = (index, term, entry, place) => {
      this.#uncommitted.add(hasWrites(chain), name, index, term, entry, place);
    };
    let end = scan.run(onEntry);
    for (let times = 0; end.kind === "bad"; times += 1) {
      const durable = findDurable(window, end.offset, scan.salt);
      const isTorn = durable.index <= chain.index && durable.writes <= chain.writes;
      if (times === this.#again || (isTorn && scan.strayIndex === 0 && scan.strayWrite === 0)) {
        chain.durable = Math.max(chain.durable, durable.index, chain.writes === 0 ? scan.strayIndex - 1 : 0);
        chain.durableWrites = Math.max(chain.durableWrites, durable.writes);
        break;
      }
      // A concurrent writer may have finished the frame by now. Real damage will look the same on a reread.
      window.forget();
      end = scan.run(onEntry);
    }
    const isOld =
      (scan.strayIndex > 0 && scan.strayIndex <= chain.index) ||
      (scan.strayWrite > 0 && scan.strayWrite <= chain.writes);
    const { salt, isBatchOpen, hasSkipped, entries } = scan;
    return { end, salt, isBatchOpen, hasSkipped, entries, bytes: window.size, isOld };
  }

  /** Returns a callback that tracks positions, truncations, and the commit index. It sees each frame before its entry is emitted. */
  #framesOf(segment: string, chain: Chain): OnFrame {
    const index = this.#index;
    return (header, offset) => {
      if (header.kind === FRAME_KIND.truncate) {
        this.#uncommitted.truncate(header.seq);
        index?.truncate(header.seq);
      } else if (header.kind !== FRAME_KIND.hardState) index?.add(segment, offset, header);
      else if (chain.state !== undefined) this.#uncommitted.commit(chain.state.commit);
    };
  }

  /**
   * Classifies the end of the journal using `endTable`. `badEnd` is damage at the end of the last sealed segment, if no frame follows it.
   */
  #judge(chain: Chain, active: ActiveReading | undefined, badEnd: Damage | undefined): Ending {
    const { sidecar } = this.#survey;
    const base = this.#base;
    const reached = Math.max(chain.index, base?.index ?? 0);
    const known = Math.max(reached, chain.durable, sidecar?.durable ?? 0);
    const lostWrites = judgeWrites(chain, active, sidecar?.writes ?? 0);
    const isBad = active !== undefined && (active.end.kind === "bad" || active.isBatchOpen);
    const isShort = base !== undefined && chain.index < base.index;
    // A replica's sync marker doesn't cover entries that it has acknowledged but that aren't committed yet.
    const isSame = sidecar?.durable === reached && !((isShort || badEnd !== undefined) && this.#isReplica());
    const decision = decide(endTable, {
      synced: known > reached || lostWrites !== undefined ? "more" : isSame ? "same" : "unknown",
      reach: isShort ? "short" : "snapshot",
      rest: badEnd !== undefined ? "sealed" : isBad ? "active" : "zeros",
    });
    const firstIndex = chain.index + 1;
    const fault = known > chain.index || lostWrites === undefined ? endFault(active) : lostWrites;
    const place = badEnd ?? { segment: activeName, offset: active?.end.offset ?? 0, firstIndex, fault };
    const damage =
      decision === "refuse"
        ? { ...place, lastIndex: Math.max(firstIndex, known) }
        : this.#judgeOwner(chain, active, firstIndex);
    if (damage !== undefined) return { chain, active, damage, isTorn: false };
    if (decision !== "skip") return { chain, active, damage, isTorn: decision === "cut" };
    this.#noteSkipped(place);
    if (!isShort) return { chain, active, damage, isTorn: isBad };
    // The next entry will follow the snapshot, in a new segment.
    const after = { ...chain, index: base.index, term: base.term, prev: undefined };
    return { chain: after, active: active && { ...active, hasSkipped: true }, damage, isTorn: false };
  }

  /** Returns the damage if the files belong to different journals, or to one that can't be identified. */
  #judgeOwner({ uuid }: Chain, active: ActiveReading | undefined, firstIndex: number): Damage | undefined {
    const { sidecar } = this.#survey;
    const place = { segment: activeName, offset: 0, firstIndex, lastIndex: firstIndex };
    if (sidecar !== undefined && uuid !== undefined && Buffer.compare(sidecar.uuid, uuid) !== 0) {
      return { ...place, segment: sidecarName, fault: foreignSidecar };
    }
    // A valid header with another journal's ID is never a torn write, whatever follows it.
    if (endFault(active) === foreignSegment) return { ...place, fault: foreignSegment };
    // With neither a header nor a sync marker, we can't tell an empty journal from a lost one.
    const isUnknown = active !== undefined && sidecar === undefined && this.#survey.uuid === undefined;
    return isUnknown ? { ...place, fault: "both the segment header and the sync marker are unreadable" } : undefined;
  }
}

function refused(chain: Chain, damage: Damage): Ending {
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
function endFault(active: ActiveReading | undefined): string {
  if (active === undefined) return "missing";
  return active.end.kind === "bad" ? active.end.fault : "the last entries are missing";
}

/** Describes any synced replica writes that are missing. The node may already have acknowledged them to its peers. */
function judgeWrites(chain: Chain, active: ActiveReading | undefined, ofSidecar: number): string | undefined {
  const known = Math.max(chain.durableWrites, ofSidecar, hasWrites(chain) && chain.writes === 0 ? 1 : 0);
  if (known === 0) return undefined;
  const isLastCut = active !== undefined && active.entries > 0 && active.isBatchOpen;
  const whole = isLastCut ? chain.writes - 1 : chain.writes;
  return known > whole ? `write ${whole + 1} of ${known} is damaged or missing` : undefined;
}

/** Called with each entry and the name of the segment that contains it. */
export type OnPlacedEntry = (segment: string, ...entry: Parameters<OnEntry>) => void;

interface Uncommitted {
  readonly segment: string;
  readonly index: number;
  readonly term: number;
  readonly entry: Entry;
  readonly place: EntryPlace;
}

/** Buffers a replica's entries until they're committed, then emits them in index order. */
class UncommittedEntries {
  readonly #onEntry: OnPlacedEntry;
  #entries: Uncommitted[] = [];
  #commit = 0;

  constructor(onEntry: OnPlacedEntry) {
    this.#onEntry = onEntry;
  }

  /** Adds the next entry, or emits it immediately if it can no longer be replaced. */
  add(isReplaceable: boolean, segment: string, index: number, term: number, entry: Entry, place: EntryPlace): void {
    if (!isReplaceable || index <= this.#commit) this.#onEntry(segment, index, term, entry, place);
    else this.#entries.push({ segment, index, term, entry, place: { ...place } });
  }

  /** Advances the commit index to `index`. */
  commit(index: number): void {
    if (index <= this.#commit) return;
    this.#commit = index;
    const count = this.#entries.findIndex((one) => one.index > index);
    const ready = this.#entries.splice(0, count < 0 ? this.#entries.length : count);
    for (const { segment, index: at, term, entry, place } of ready) this.#onEntry(segment, at, term, entry, place);
  }

  /** Discards the entries after `lastIndex`, which a new leader replaced. */
  truncate(lastIndex: number): void {
    const count = this.#entries.findIndex((one) => one.index > lastIndex);
    if (count >= 0) this.#entries.length = count;
  }
}
