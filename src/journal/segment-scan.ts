/**
 * Reads the entries of one segment, up to the first position without a good next frame. Damage in entries that are not wanted is skipped,
 * see `frameTable`. `journal-files.ts` decides whether the position is the end, an incomplete write, or damage.
 */

import { laterVersionError } from "../core/model/format.ts";
import type { Entry } from "../core/model/record.ts";
import type { ReplicaState } from "../ports.ts";
import type { KronError } from "../primitives/errors.ts";
import type { Base } from "./format/base.ts";
import { blankEntry, readEntry, unpackHardState } from "./format/codec.ts";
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
import { scanMsgpack } from "./format/msgpack-scan.ts";
import { findMagic, findSalt, readSegmentHead, segmentHeadBytes } from "./format/segment-header.ts";
import { type FileWindow, findNonZero } from "./fs/file-window.ts";
import { roundToSectors } from "./fs/files.ts";
import { decide, type FactsOf, frameTable } from "./recovery-table.ts";

/** The state of a reading, which continues from one segment to the next. */
export interface Chain {
  /** The journal's uuid, once it is known. */
  uuid: Uint8Array | undefined;
  /** The index and term of the last good entry; 0 if there is none. */
  index: number;
  term: number;
  /** The header checksum of the last good entry; undefined if its segment was dropped or not read. */
  prev: number | undefined;
  /** The greatest durable index in any good frame. */
  durable: number;
  /** The number of the last write in a replica's journal; 0 for any other journal, or before the first one is read. */
  writes: number;
  /** The greatest number of a write that is known to have been synced. */
  durableWrites: number;
  /** Whether the hard state of a later write may have been skipped. */
  mayLackWrites: boolean;
  /** The hard state of the last write; undefined with `writes` 0. */
  state: ReplicaState | undefined;
}

/** A chain that begins with the entry `firstIndex`; `base` is the snapshot to start from. */
export function startChain(firstIndex: number, base?: Base): Chain {
  return {
    uuid: base?.uuid,
    index: firstIndex - 1,
    term: base?.index === firstIndex - 1 ? base.term : 0,
    prev: firstIndex === 1 ? 0 : undefined,
    durable: 0,
    writes: 0,
    durableWrites: 0,
    mayLackWrites: false,
    state: undefined,
  };
}

/** Whether the reading has reached writes of a replica, whose entries may be replaced. */
export function hasWrites({ writes, mayLackWrites }: Chain): boolean {
  return writes !== 0 || mayLackWrites;
}

/** The fault of a segment with a good head of another journal. */
export const foreignSegment = "segment of another journal";

/** The place of an entry in its segment. The object is reused, so copy what you need. */
export interface EntryPlace {
  offset: number;
  /** Bytes of the whole frame. */
  bytes: number;
}

/** Called with each entry, in index order. */
export type OnEntry = (index: number, term: number, entry: Entry, place: EntryPlace) => void;

/** Called with each valid frame, before its entry. The header object is reused. */
export type OnFrame = (header: Readonly<FrameHeader>, offset: number) => void;

/** What a scan reads, and whom it tells. */
export interface ScanOptions {
  readonly path: string;
  /** Entries before this one are not passed on, and may be damaged. */
  readonly wanted: number;
  /** Whether the directory belongs to a node of a cluster. Called only after damage. */
  readonly isReplica: () => boolean;
  readonly onFrame: OnFrame;
  /** Called when damage was skipped. `areFramesSkipped`: frames cannot be read there, and not only the segment's head. */
  readonly onSkipped: (offset: number, fault: string, areFramesSkipped: boolean) => void;
}

/** The kind of a bad place, and its description. */
type Fault = readonly [bad: FactsOf<typeof frameTable>["bad"], text: string];

const looseFault: Fault = ["order", "does not follow the frame before"];

/** How the scan of a segment ended. */
export type ScanEnd =
  /** Only zeros, or nothing, from `offset` on. */
  | { readonly kind: "end"; readonly offset: number }
  /** Other bytes follow at `offset`. */
  | { readonly kind: "bad"; readonly offset: number; readonly fault: string };

/** A scan of one segment. Call `run` again after the file has grown. */
export class SegmentScan {
  /** The expected position of the next frame. */
  offset = 0;
  /** The segment's salt, once its head is read. */
  salt: number | undefined;
  /** Whether damage was skipped in this segment. */
  hasSkipped = false;
  /** Whether the last good frame was not the last of its batch, so the rest of that batch was lost. */
  isBatchOpen = false;
  /** The number of good frames, without the head. */
  entries = 0;
  /**
   * The segment's first entry if it is not the expected one, else 0. All entries before it were synced, as each segment
   * is synced before the next one is written.
   */
  strayIndex = 0;
  /** The same for the first write of a replica. */
  strayWrite = 0;
  readonly #window: FileWindow;
  readonly #chain: Chain;
  readonly #options: ScanOptions;
  readonly #header = emptyHeader();
  readonly #place: EntryPlace = { offset: 0, bytes: 0 };

  constructor(window: FileWindow, chain: Chain, options: ScanOptions) {
    this.#window = window;
    this.#chain = chain;
    this.#options = options;
  }

  /** Reads on from `offset`. Throws `KRON_DATA_VERSION` at a frame of a later version. */
  run(onEntry: OnEntry): ScanEnd {
    for (;;) {
      this.strayIndex = 0;
      this.strayWrite = 0;
      const fault = this.salt === undefined ? this.#readHead() : this.#readEntry(this.salt, onEntry);
      if (fault === undefined) continue;
      const { offset } = this;
      if (findNonZero(this.#window, offset) < 0) return { kind: "end", offset };
      const [bad, text] = fault;
      if (!this.#skip(bad)) return { kind: "bad", offset, fault: text };
      this.hasSkipped = true;
      this.#options.onSkipped(offset, text, bad !== "head");
    }
  }

  /** Moves behind a bad place, if nothing there is needed. Returns whether it did. */
  #skip(bad: Fault[0]): boolean {
    const next = this.#chain.index + 1 < this.#options.wanted ? "snapshot" : "needed";
    switch (decide(frameTable, { bad, next })) {
      case "find-salt":
        this.salt = findSalt(this.#window);
        if (this.salt !== undefined) this.offset = segmentHeadBytes;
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

  /** Moves to the next good frame from `from` on, if no wanted entry is missing before it. Returns whether there is one. */
  #findFrame(from: number): boolean {
    const window = this.#window;
    const chain = this.#chain;
    for (let offset = findMagic(window, from); offset >= 0; offset = findMagic(window, offset + 8)) {
      const before = this.#indexBefore(offset);
      if (before === undefined || before < chain.index) continue;
      if (before >= this.#options.wanted) return false;
      // Entries of term 0 are from before there was a cluster.
      const mayLackWrites = this.#header.term > 0 && this.#options.isReplica();
      Object.assign(chain, { index: before, term: 0, prev: undefined, mayLackWrites });
      this.offset = offset;
      return true;
    }
    return false;
  }

  /** The last entry before the frame at `offset`; undefined if a reading cannot continue with this frame. */
  #indexBefore(offset: number): number | undefined {
    const window = this.#window;
    const header = this.#header;
    const { writes } = this.#chain;
    const at = window.ensure(offset, frameHeaderBytes);
    if (readHeader(window.bytes, at, header, this.salt as number) !== undefined) return undefined;
    if (header.kind === FRAME_KIND.hardState) {
      const bodyAt = header.seq > writes ? this.#goodBody(offset) : -1;
      return bodyAt < 0 ? undefined : unpackHardState(window.bytes, bodyAt, bodyAt + header.bodyBytes)?.[2];
    }
    return header.kind === FRAME_KIND.truncate ? undefined : header.seq - 1;
  }

  /** Loads the frame at `offset`, whose header was read. Returns the position of its body; -1 if that is cut short or damaged. */
  #goodBody(offset: number): number {
    const { bodyBytes, bodyCrc } = this.#header;
    const at = this.#window.ensure(offset, frameBytes(bodyBytes));
    const bodyAt = at + frameHeaderBytes;
    return at >= 0 && bodyChecksum(this.#window.bytes, bodyAt, bodyBytes) === bodyCrc ? bodyAt : -1;
  }

  /** Reads the segment's head, and returns its fault. */
  #readHead(): Fault | undefined {
    const at = this.#window.ensure(0, segmentHeadBytes);
    if (at < 0) return ["head", "segment head is cut short"];
    const head = readSegmentHead(this.#window.bytes, at);
    if (head === "version") throw versionError(this.#options.path, 0);
    if (typeof head === "string") return ["head", `segment head: ${head}`];
    const known = this.#chain.uuid;
    if (known !== undefined && Buffer.compare(known, head.uuid) !== 0) return ["order", foreignSegment];
    this.#chain.uuid = head.uuid;
    this.salt = head.salt;
    this.offset = segmentHeadBytes;
    return undefined;
  }

  /** Reads and checks one entry. Returns its fault, or undefined when it was passed on. */
  #readEntry(salt: number, onEntry: OnEntry): Fault | undefined {
    const window = this.#window;
    const header = this.#header;
    const at = window.ensure(this.offset, frameHeaderBytes);
    if (at < 0) return ["bytes", "header is cut short"];
    const headerFault = readHeader(window.bytes, at, header, salt);
    if (headerFault === "version") throw versionError(this.#options.path, this.offset);
    if (headerFault !== undefined) return ["bytes", headerFault];
    const bytes = frameBytes(header.bodyBytes);
    const bodyAt = this.#goodBody(this.offset);
    if (bodyAt < 0) return this.#bodyFault(bytes);
    if ((header.flags & ~FRAME_FLAG.lastOfBatch) !== 0) throw versionError(this.#options.path, this.offset);
    if (header.kind !== FRAME_KIND.entry || header.stream !== 0) return this.#readOther(bodyAt, bytes, onEntry);
    const chainFault = this.#checkChain();
    if (chainFault !== undefined) return chainFault;
    if (header.seq < this.#options.wanted) {
      this.#accept(bytes);
      return undefined;
    }
    const entry = readEntry(window.bytes, bodyAt, bodyAt + header.bodyBytes);
    if (typeof entry === "string") return ["body", entry];
    this.#accept(bytes);
    onEntry(header.seq, header.term, entry, this.#place);
    return undefined;
  }

  /** The fault of a frame of `bytes` with a good header and a bad body. */
  #bodyFault(bytes: number): Fault {
    if (this.offset + bytes > this.#window.size) return ["bytes", "body is cut short"];
    const { kind, seq } = this.#header;
    const isEntry = kind === FRAME_KIND.entry || kind === FRAME_KIND.membership;
    return [isEntry && seq === this.#chain.index + 1 && !this.#isLoose() ? "body" : "bytes", "body checksum"];
  }

  /** A frame that only the journal of a replica has. */
  #readOther(bodyAt: number, bytes: number, onEntry: OnEntry): Fault | undefined {
    const header = this.#header;
    const chain = this.#chain;
    const { kind, stream, seq, term, bodyBytes } = header;
    // The other kinds only follow a hard state.
    if (kind === FRAME_KIND.hardState && stream === 1) return this.#readState(bodyAt, bytes);
    if (!hasWrites(chain) || stream !== 0) throw versionError(this.#options.path, this.offset);
    if (kind === FRAME_KIND.membership) {
      const chainFault = this.#checkChain();
      if (chainFault !== undefined) return chainFault;
      const fault = scanMsgpack(this.#window.bytes, bodyAt, bodyAt + bodyBytes);
      if (fault !== undefined) return ["body", fault];
      this.#accept(bytes);
      if (seq >= this.#options.wanted) onEntry(seq, term, blankEntry, this.#place);
      return undefined;
    }
    if (kind !== FRAME_KIND.truncate) throw versionError(this.#options.path, this.offset);
    if (this.#isLoose()) return looseFault;
    if (seq > chain.index || seq < chain.durable) return ["order", `truncates ${chain.index} entries to ${seq}`];
    this.#accept(bytes);
    return undefined;
  }

  /** Reads the hard state, with which each write of a replica begins. */
  #readState(bodyAt: number, bytes: number): Fault | undefined {
    const chain = this.#chain;
    const { seq, term, bodyBytes } = this.#header;
    const body = unpackHardState(this.#window.bytes, bodyAt, bodyAt + bodyBytes);
    if (body === undefined) return ["bytes", "hard state"];
    const [vote, commit, lastIndex] = body;
    const isNext = chain.mayLackWrites ? seq > chain.writes : seq === chain.writes + 1;
    if (chain.writes !== 0 && !isNext) {
      if (this.entries === 0) this.strayWrite = seq;
      return this.#strayFault(`write ${seq} where ${chain.writes + 1} was expected`);
    }
    if (lastIndex !== chain.index) {
      if (this.entries === 0) this.strayIndex = lastIndex + 1;
      return this.#strayFault(`index ${lastIndex + 1} where ${chain.index + 1} was expected`);
    }
    // The first segments of a node may have had no entries. Then the next one also begins with entry 1.
    const isFirstRead = chain.prev === 0 && chain.writes === 0 && seq > 1;
    if (!isFirstRead && this.#isLoose()) return looseFault;
    chain.writes = seq;
    chain.mayLackWrites = false;
    chain.durableWrites = Math.max(chain.durableWrites, seq - 1);
    chain.state = { term, vote, commit };
    this.#accept(bytes);
    return undefined;
  }

  /** The fault of a good frame with an unexpected number. */
  #strayFault(text: string): Fault {
    return [this.entries === 0 ? "gap" : "order", text];
  }

  #isLoose(): boolean {
    return this.#chain.prev !== undefined && this.#header.prev !== this.#chain.prev;
  }

  #checkChain(): Fault | undefined {
    const chain = this.#chain;
    const header = this.#header;
    if (header.seq !== chain.index + 1) {
      if (this.entries === 0) this.strayIndex = header.seq;
      return this.#strayFault(`index ${header.seq} where ${chain.index + 1} was expected`);
    }
    if (this.#isLoose()) return looseFault;
    if (header.term < chain.term) return ["order", `term ${header.term} after ${chain.term}`];
    return header.durable < header.seq ? undefined : ["order", "durable index ahead of its own"];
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
    this.#place.offset = this.offset;
    this.#place.bytes = bytes;
    this.entries += 1;
    this.isBatchOpen = (header.flags & FRAME_FLAG.lastOfBatch) === 0;
    this.offset += bytes;
    // Batches do not share sectors, so that a write never touches synced data.
    if (!this.isBatchOpen) this.offset = roundToSectors(this.offset);
  }
}

function versionError(path: string, offset: number): KronError {
  return laterVersionError(`an unknown frame at ${path}:${offset}`);
}

/** Proof of synced data, from headers after a damaged place. */
export interface DurableEvidence {
  /** The greatest durable index in any of them; 0 if there is none. */
  readonly index: number;
  /** The greatest number of a write that another one followed; 0 if there is none. */
  readonly writes: number;
}

/**
 * Searches for frame headers from `offset` on, in steps of 8 bytes, and returns what they prove.
 *
 * If synced data follows, the fault is damage; otherwise it is an incomplete write. Without the salt, headers cannot be
 * checked, and all that look valid count: refusing a readable journal is better than losing acknowledged entries.
 */
export function findDurable(window: FileWindow, offset: number, salt: number | undefined): DurableEvidence {
  const header = emptyHeader();
  let greatest = 0;
  let writes = 0;
  for (let at = findMagic(window, offset); at >= 0; at = findMagic(window, at + 8)) {
    const start = window.ensure(at, frameHeaderBytes);
    if (salt === undefined) readFields(window.bytes, start, header);
    else if (readHeader(window.bytes, start, header, salt) !== undefined) continue;
    if (header.version !== 1) continue;
    const isEntry = (header.kind === FRAME_KIND.entry || header.kind === FRAME_KIND.membership) && header.stream === 0;
    if (isEntry && header.durable < header.seq && header.durable > greatest) greatest = header.durable;
    // A write begins after the previous one was synced.
    if (header.kind === FRAME_KIND.hardState && header.stream === 1) writes = Math.max(writes, header.seq - 1);
  }
  return { index: greatest, writes };
}
