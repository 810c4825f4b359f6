/**
 * Reads one segment's entries until there's no valid next frame. Damage to entries we don't need is skipped, according
 * to `frameTable`. `journal-files.ts` then decides whether the scan stopped at a clean end, a torn write, or damage.
 */

import { newerVersionError } from "../core/model/format.ts";
import type { Entry } from "../core/model/record.ts";
import { scanMsgpack } from "../core/values/msgpack-scan.ts";
import { type FileWindow, findNonZero } from "../disk/file-window.ts";
import { roundToSectors } from "../disk/files.ts";
import type { ReplicaState } from "../ports.ts";
import type { KronError } from "../primitives/errors.ts";
import type { SlicedWork } from "../system/time-slice.ts";
import type { Base } from "./format/base.ts";
import { blankEntry, tryUnpackEntry, unpackHardState } from "./format/codec.ts";
import {
  bodyChecksum,
  emptyHeader,
  FRAME_FLAG,
  FRAME_KIND,
  type FrameHeader,
  frameBytes,
  frameHeaderBytes,
  readFields,
  readHeader,
} from "./format/frame.ts";
import { findMagic, findSalt, segmentHeaderBytes, unpackSegmentHeader } from "./format/segment-header.ts";
import { decide, type FactsOf, frameTable } from "./recovery-table.ts";

/** Scan state that carries over from one segment to the next. */
export interface Chain {
  /** The journal's ID, once known. */
  uuid: Uint8Array | undefined;
  /** The index and term of the entry before the next one expected. The term is 0 if it's unknown. */
  index: number;
  term: number;
  /** The header checksum of the last valid frame. Undefined if its segment was dropped or wasn't read. */
  prev: number | undefined;
  /** The highest durable index in any valid frame. */
  durable: number;
  /** The sequence number of a replica's last write. 0 for a standalone journal, or until the first write is read. */
  writes: number;
  /** The highest write sequence number known to have been synced. */
  durableWrites: number;
  /** Whether skipping damage may have skipped the hard state of a later write. */
  mayHaveSkippedWrites: boolean;
  /** The hard state from the last write. Undefined while `writes` is 0. */
  state: ReplicaState | undefined;
}

/** Creates a chain that expects `firstIndex` next. `base` is the snapshot to start from. */
export function startChain(firstIndex: number, base?: Base): Chain {
  return {
    uuid: base?.uuid,
    index: firstIndex - 1,
    term: base?.index === firstIndex - 1 ? base.term : 0,
    prev: firstIndex === 1 ? 0 : undefined,
    durable: 0,
    writes: 0,
    durableWrites: 0,
    mayHaveSkippedWrites: false,
    state: undefined,
  };
}

/** Whether the scan has reached a replica's writes, whose entries can be replaced. */
export function hasReplicaWrites({ writes, mayHaveSkippedWrites }: Chain): boolean {
  return writes !== 0 || mayHaveSkippedWrites;
}

/** The fault reported for a valid segment header with a different journal ID. */
export const foreignSegment = "segment belongs to another journal";

/** An entry's position in its segment. The object is reused, so copy what you need. */
export interface EntryPosition {
  offset: number;
  /** Size of the whole frame. */
  bytes: number;
}

/** Called with each entry, in index order. */
export type OnEntry = (index: number, term: number, entry: Entry, position: EntryPosition) => void;

/** Called with each valid frame, before its entry. The header object is reused. */
export type OnFrame = (header: Readonly<FrameHeader>, offset: number) => void;

export interface ScanOptions {
  readonly path: string;
  /** Entries before this index aren't emitted, and are allowed to be damaged. */
  readonly firstNeededIndex: number;
  /** Whether the directory belongs to a cluster node. Only called after finding damage. */
  readonly isReplica: () => boolean;
  readonly onFrame: OnFrame;
  /** Called after skipping damage. `areFramesSkipped` is false if only the segment header was affected. */
  readonly onSkipped: (offset: number, fault: string, areFramesSkipped: boolean) => void;
}

/** A fault's category in `frameTable`, and its description. */
type Fault = readonly [bad: FactsOf<typeof frameTable>["bad"], description: string];

const brokenChainFault: Fault = ["order", "frame doesn't chain to the previous one"];

/** Where and why a segment scan stopped. */
export type ScanEnd =
  /** There's nothing but zeros from `offset` on. */
  | { readonly kind: "end"; readonly offset: number }
  /** There are invalid bytes at `offset`. */
  | { readonly kind: "bad"; readonly offset: number; readonly fault: string };

/** Pausing after every tiny entry would slow a replay down. */
const stepBytes = 4_096;

/** Scans one segment. `run` can be called again after the file has grown. */
export class SegmentScan {
  /** Where the next frame is expected. */
  offset = 0;
  /** Set once the segment header has been read. */
  salt: number | undefined;
  /** Whether any damage was skipped in this segment. */
  hasSkipped = false;
  /** Whether the last valid frame was in the middle of a batch, which means the rest of the batch was lost. */
  isBatchOpen = false;
  /** The number of valid frames, excluding the segment header. */
  frameCount = 0;
  /**
   * The index of the segment's first entry if it isn't the one we expected, otherwise 0. Every entry before it must
   * have been synced, because a segment is synced before the next one is written.
   */
  unexpectedIndex = 0;
  /** Like `unexpectedIndex`, for the sequence number of a replica's first write. */
  unexpectedWrite = 0;
  readonly #window: FileWindow;
  readonly #chain: Chain;
  readonly #options: ScanOptions;
  readonly #header = emptyHeader();
  readonly #position: EntryPosition = { offset: 0, bytes: 0 };

  constructor(window: FileWindow, chain: Chain, options: ScanOptions) {
    this.#window = window;
    this.#chain = chain;
    this.#options = options;
  }

  /** Resumes reading at `offset`. Throws `KRON_DATA_VERSION` on a frame written by a newer version. */
  *run(onEntry: OnEntry): SlicedWork<ScanEnd> {
    for (let stepStart = this.offset; ;) {
      if (this.offset - stepStart >= stepBytes) {
        stepStart = this.offset;
        yield;
      }

      this.unexpectedIndex = 0;
      this.unexpectedWrite = 0;
      const fault = this.salt === undefined ? this.#readSegmentHeader() : this.#readEntry(this.salt, onEntry);
      if (fault === undefined) continue;

      const { offset } = this;
      if (findNonZero(this.#window, offset) < 0) break;

      const [bad, description] = fault;
      if (!this.#skip(bad)) return { kind: "bad", offset, fault: description };
      this.hasSkipped = true;
      this.#options.onSkipped(offset, description, bad !== "header");
    }

    return { kind: "end", offset: this.offset };
  }

  /** Skips past a fault if nothing there is needed, and returns whether it did. */
  #skip(bad: Fault[0]): boolean {
    const next = this.#chain.index + 1 < this.#options.firstNeededIndex ? "snapshot" : "needed";
    switch (decide(frameTable, { bad, next })) {
      case "find-salt":
        this.salt = findSalt(this.#window);
        if (this.salt !== undefined) this.offset = segmentHeaderBytes;
        return this.salt !== undefined;
      case "skip-frame":
        this.#accept(frameBytes(this.#header.bodyBytes));
        return true;
      case "find-frame":
        return this.#findFrame(bad === "gap" ? this.offset : this.offset + 8);
      default:
        return false;
    }
  }

  /**
   * Seeks to the next valid frame at or after `from`. Returns false if there is none, or if that would skip an entry we
   * need.
   */
  #findFrame(from: number): boolean {
    const window = this.#window;
    const chain = this.#chain;
    for (let offset = findMagic(window, from); offset >= 0; offset = findMagic(window, offset + 8)) {
      const before = this.#indexBefore(offset);
      if (before === undefined || before < chain.index) continue;
      if (before >= this.#options.firstNeededIndex) return false;

      // Entries with term 0 predate the cluster.
      const mayHaveSkippedWrites = this.#header.term > 0 && this.#options.isReplica();
      chain.index = before;
      chain.term = 0;
      chain.prev = undefined;
      chain.mayHaveSkippedWrites = mayHaveSkippedWrites;
      this.offset = offset;
      return true;
    }
    return false;
  }

  /**
   * Returns the index of the last entry before the frame at `offset`, or undefined if the scan can't resume at that
   * frame.
   */
  #indexBefore(offset: number): number | undefined {
    const window = this.#window;
    const header = this.#header;
    const { writes } = this.#chain;

    const at = window.ensure(offset, frameHeaderBytes);
    if (readHeader(window.bytes, at, header, this.salt as number) !== undefined) return undefined;

    if (header.kind === FRAME_KIND.hardState) {
      const bodyAt = header.seq > writes ? this.#loadValidBody(offset) : -1;
      return bodyAt < 0 ? undefined : unpackHardState(window.bytes, bodyAt, bodyAt + header.bodyBytes)?.[2];
    }
    return header.kind === FRAME_KIND.truncate ? undefined : header.seq - 1;
  }

  /**
   * Loads the frame at `offset`, whose header has been read. Returns the body's position in the window, or -1 if it's
   * truncated or damaged.
   */
  #loadValidBody(offset: number): number {
    const { bodyBytes, bodyCrc } = this.#header;
    const at = this.#window.ensure(offset, frameBytes(bodyBytes));
    const bodyAt = at + frameHeaderBytes;
    return at >= 0 && bodyChecksum(this.#window.bytes, bodyAt, bodyBytes) === bodyCrc ? bodyAt : -1;
  }

  /** Reads the segment header and returns its fault, if any. */
  #readSegmentHeader(): Fault | undefined {
    const at = this.#window.ensure(0, segmentHeaderBytes);
    if (at < 0) return ["header", "truncated segment header"];

    const segmentHeader = unpackSegmentHeader(this.#window.bytes, at);
    if (segmentHeader === "version") throw versionError(this.#options.path, 0);
    if (typeof segmentHeader === "string") return ["header", `invalid segment header: ${segmentHeader}`];

    const expectedUuid = this.#chain.uuid;
    if (expectedUuid !== undefined && Buffer.compare(expectedUuid, segmentHeader.uuid) !== 0)
      return ["order", foreignSegment];

    this.#chain.uuid = segmentHeader.uuid;
    this.salt = segmentHeader.salt;
    this.offset = segmentHeaderBytes;
    return undefined;
  }

  /** Reads and validates one frame, and returns its fault, if any. */
  #readEntry(salt: number, onEntry: OnEntry): Fault | undefined {
    const window = this.#window;
    const header = this.#header;

    const at = window.ensure(this.offset, frameHeaderBytes);
    if (at < 0) return ["bytes", "truncated frame header"];
    const headerFault = readHeader(window.bytes, at, header, salt);
    if (headerFault === "version") throw versionError(this.#options.path, this.offset);
    if (headerFault !== undefined) return ["bytes", headerFault];

    const bytes = frameBytes(header.bodyBytes);
    const bodyAt = this.#loadValidBody(this.offset);
    if (bodyAt < 0) return this.#bodyFault(bytes);

    if ((header.flags & ~FRAME_FLAG.lastOfBatch) !== 0) throw versionError(this.#options.path, this.offset);
    if (header.kind !== FRAME_KIND.entry || header.stream !== 0) return this.#readReplicaFrame(bodyAt, bytes, onEntry);

    const chainFault = this.#checkChain();
    if (chainFault !== undefined) return chainFault;
    if (header.seq < this.#options.firstNeededIndex) {
      this.#accept(bytes);
      return undefined;
    }

    const entry = tryUnpackEntry(window.bytes, bodyAt, bodyAt + header.bodyBytes);
    if (typeof entry === "string") return ["body", entry];

    this.#accept(bytes);
    onEntry(header.seq, header.term, entry, this.#position);
    return undefined;
  }

  /** Classifies a frame of size `bytes` that has a valid header but an invalid body. */
  #bodyFault(bytes: number): Fault {
    if (this.offset + bytes > this.#window.size) return ["bytes", "truncated frame body"];
    const { kind, seq } = this.#header;
    const isEntry = kind === FRAME_KIND.entry || kind === FRAME_KIND.membership;
    const isNextEntry = isEntry && seq === this.#chain.index + 1 && !this.#isChainBroken();
    return [isNextEntry ? "body" : "bytes", "body checksum"];
  }

  /** Reads a frame kind that only appears in replica journals. */
  #readReplicaFrame(bodyAt: number, bytes: number, onEntry: OnEntry): Fault | undefined {
    const header = this.#header;
    const chain = this.#chain;
    const { kind, stream, seq, term, bodyBytes } = header;
    // The other kinds are valid only after a hard state.
    if (kind === FRAME_KIND.hardState && stream === 1) return this.#readHardState(bodyAt, bytes);
    if (!hasReplicaWrites(chain) || stream !== 0) throw versionError(this.#options.path, this.offset);

    if (kind === FRAME_KIND.membership) {
      const chainFault = this.#checkChain();
      if (chainFault !== undefined) return chainFault;
      const fault = scanMsgpack(this.#window.bytes, bodyAt, bodyAt + bodyBytes);
      if (fault !== undefined) return ["body", fault];

      this.#accept(bytes);
      if (seq >= this.#options.firstNeededIndex) onEntry(seq, term, blankEntry, this.#position);
      return undefined;
    }

    if (kind !== FRAME_KIND.truncate) throw versionError(this.#options.path, this.offset);
    if (this.#isChainBroken()) return brokenChainFault;
    if (seq > chain.index || seq < chain.durable) return ["order", `truncates ${chain.index} entries to ${seq}`];

    this.#accept(bytes);
    return undefined;
  }

  /** Reads the hard state that starts each replica write. */
  #readHardState(bodyAt: number, bytes: number): Fault | undefined {
    const chain = this.#chain;
    const { seq, term, bodyBytes } = this.#header;
    const body = unpackHardState(this.#window.bytes, bodyAt, bodyAt + bodyBytes);
    if (body === undefined) return ["bytes", "invalid hard state"];

    const [vote, commit, lastIndex] = body;
    const isNext = chain.mayHaveSkippedWrites ? seq > chain.writes : seq === chain.writes + 1;
    if (chain.writes !== 0 && !isNext) {
      if (this.frameCount === 0) this.unexpectedWrite = seq;
      return this.#sequenceFault(`expected write ${chain.writes + 1}, found ${seq}`);
    }
    if (lastIndex !== chain.index) {
      if (this.frameCount === 0) this.unexpectedIndex = lastIndex + 1;
      return this.#sequenceFault(`expected index ${chain.index + 1}, found ${lastIndex + 1}`);
    }

    // A node's first segments may have had no entries, in which case a later segment also starts at entry 1.
    const isFirstRead = chain.prev === 0 && chain.writes === 0 && seq > 1;
    if (!isFirstRead && this.#isChainBroken()) return brokenChainFault;

    chain.writes = seq;
    chain.mayHaveSkippedWrites = false;
    chain.durableWrites = Math.max(chain.durableWrites, seq - 1);
    chain.state = { term, vote, commit };
    this.#accept(bytes);
    return undefined;
  }

  /** Classifies a valid frame with an unexpected sequence number. */
  #sequenceFault(description: string): Fault {
    return [this.frameCount === 0 ? "gap" : "order", description];
  }

  #isChainBroken(): boolean {
    return this.#chain.prev !== undefined && this.#header.prev !== this.#chain.prev;
  }

  #checkChain(): Fault | undefined {
    const chain = this.#chain;
    const header = this.#header;
    if (header.seq !== chain.index + 1) {
      if (this.frameCount === 0) this.unexpectedIndex = header.seq;
      return this.#sequenceFault(`expected index ${chain.index + 1}, found ${header.seq}`);
    }

    if (this.#isChainBroken()) return brokenChainFault;
    if (header.term < chain.term) return ["order", `term ${header.term} after ${chain.term}`];
    return header.durable < header.seq ? undefined : ["order", "durable index isn't below the entry's own index"];
  }

  #accept(bytes: number): void {
    const chain = this.#chain;
    const header = this.#header;
    chain.prev = header.headerCrc;
    if (header.stream === 0) {
      chain.index = header.seq;
      chain.term = header.term;
      if (header.durable > chain.durable) chain.durable = header.durable;
    }

    this.#options.onFrame(header, this.offset);
    this.#position.offset = this.offset;
    this.#position.bytes = bytes;

    this.frameCount += 1;
    this.isBatchOpen = (header.flags & FRAME_FLAG.lastOfBatch) === 0;
    this.offset += bytes;
    // Batches never share a sector, so a write can't damage data that's already synced.
    if (!this.isBatchOpen) this.offset = roundToSectors(this.offset);
  }
}

function versionError(path: string, offset: number): KronError {
  return newerVersionError(`an unknown frame at ${path}:${offset}`);
}

/** What the frame headers after a fault prove was synced. */
export interface DurableEvidence {
  /** The highest durable index among them, or 0. */
  readonly index: number;
  /** The sequence number of the last write that was followed by another, or 0. */
  readonly writes: number;
}

/**
 * Searches for frame headers from `offset` on, and returns what they prove was synced.
 *
 * A fault followed by synced data is damage. Otherwise it's a torn write. Without the salt we can't verify headers, so
 * every plausible one counts: it's better to reject a readable journal than to lose acknowledged entries.
 */
export function findDurableEvidence(window: FileWindow, offset: number, salt: number | undefined): DurableEvidence {
  const header = emptyHeader();
  let maxDurable = 0;
  let writes = 0;

  for (let at = findMagic(window, offset); at >= 0; at = findMagic(window, at + 8)) {
    const start = window.ensure(at, frameHeaderBytes);
    if (salt === undefined) readFields(window.bytes, start, header);
    else if (readHeader(window.bytes, start, header, salt) !== undefined) continue;
    if (header.version !== 1) continue;

    const isEntry = (header.kind === FRAME_KIND.entry || header.kind === FRAME_KIND.membership) && header.stream === 0;
    if (isEntry && header.durable < header.seq && header.durable > maxDurable) maxDurable = header.durable;
    // A write begins after the previous one was synced.
    if (header.kind === FRAME_KIND.hardState && header.stream === 1) writes = Math.max(writes, header.seq - 1);
  }

  return { index: maxDurable, writes };
}
