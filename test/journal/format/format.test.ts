/** Tests handcrafted segments, with frames that a correct writer never produces or that only a newer version would. */

import { equal, is } from "uvu/assert";
import { packCopy } from "../../../src/journal/format/codec.ts";
import {
  emptyHeader,
  FRAME_KIND,
  type FrameHeader,
  frameHeaderBytes,
  writeFrame,
} from "../../../src/journal/format/frame.ts";
import { packSegmentHeader } from "../../../src/journal/format/segment-header.ts";
import { createSyncMarker } from "../../../src/journal/format/sync-marker.ts";
import { readJournal } from "../../../src/journal/reader.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { directory, numbersOf, open } from "../harness.ts";

const test = suite("journal format");
const head = { uuid: new Uint8Array(16).fill(5), salt: 0x1234_5678, createdAtMs: 1 };

interface Frame extends Partial<FrameHeader> {
  readonly body?: unknown;
  readonly salt?: number;
}

/** Builds a segment of single-frame batches. `prev` links to the previous frame unless overridden. */
function segment(frames: readonly Frame[]): Buffer {
  const bytes = Buffer.alloc(512 * (frames.length + 3));
  bytes.set(packSegmentHeader(head), 0);
  let prev = 0;
  frames.forEach(({ body, salt, ...fields }, position) => {
    const header = { ...emptyHeader(), kind: 2, flags: 1, seq: position + 1, durable: 0, prev, ...fields };
    const packed = body instanceof Uint8Array ? body : packCopy(body ?? [1, [1, position + 1]]);
    writeFrame(bytes, 512 * (position + 1), header, packed, salt ?? head.salt);
    prev = header.headerCrc;
  });
  return bytes;
}

test("recognizes a Kron for Python directory instead of treating it as corrupt or empty", () => {
  const event = Buffer.from('{"v":1,"ts":"2026-11-23T11:37:09Z","event":{"type":"TIMER_CREATED"}}\n');
  is(tryOpen(event), "KRON_DATA_VERSION");
  is(tryOpen(Buffer.from('{\n  "v": 1,'), "kron.snapshot"), "KRON_DATA_VERSION");
  is(tryOpen(Buffer.from("{}"), "raft/manifest.json"), "KRON_DATA_VERSION");
  equal(tryOpen(Buffer.from("{}"), "kron.snapshot"), []);
});

function tryOpen(bytes: Uint8Array, name = "kron.aof", syncMarker?: Uint8Array): unknown {
  const disk = new SimDisk();
  disk.createDirectory(directory);
  disk.put(`${directory}/${name}`, bytes);
  if (syncMarker !== undefined) disk.put(`${directory}/kron.sync`, syncMarker);
  try {
    return numbersOf(open(disk).replayed);
  } catch (error) {
    if (!isKronError(error)) throw error;
    return error.code;
  }
}

test("reads a handcrafted segment without a sync marker", () => {
  equal(tryOpen(segment([{}, {}, { durable: 2 }])), [1, 2, 3]);
  equal(tryOpen(segment([{ term: 0 }, { term: 3 }, { term: 3 }])), [1, 2, 3]);
});

test("rejects an unknown version, kind, stream, or flag that has a valid checksum", () => {
  for (const frame of [
    { version: 2 },
    { version: 0 },
    { kind: 0 },
    { kind: 3 },
    { kind: 99 },
    { stream: 1 },
    { flags: 2 },
    { flags: 1 | 16 },
  ]) {
    is(tryOpen(segment([{}, frame])), "KRON_DATA_VERSION", JSON.stringify(frame));
  }
  is(tryOpen(segment([{ kind: 99 }])), "KRON_DATA_VERSION");
  const newerSegment = segment([]);
  writeFrame(newerSegment, 0, { ...emptyHeader(), version: 9, kind: 1 }, new Uint8Array(0));
  is(tryOpen(newerSegment), "KRON_DATA_VERSION");
  writeFrame(newerSegment, 0, { ...emptyHeader(), kind: 2 }, new Uint8Array(0));
  is(tryOpen(newerSegment), "KRON_DATA_VERSION");
  for (const fields of [{ version: 3, kind: 4 }, { kind: 2 }]) {
    const syncMarker = new Uint8Array(8192);
    writeFrame(syncMarker, 0, { ...emptyHeader(), ...fields }, packCopy([head.uuid, 1]));
    is(tryOpen(segment([{}]), "kron.aof", syncMarker), "KRON_DATA_VERSION");
  }
});

test("doesn't trust a segment header or sync marker slot that's oversized or malformed", () => {
  const long = Buffer.alloc(2048);
  writeFrame(long, 0, { ...emptyHeader(), kind: 1 }, new Uint8Array(600));
  is(tryOpen(long), "KRON_JOURNAL_CORRUPT");
  const flipped = segment([{}]);
  flipped[50] = (flipped[50] ?? 0) ^ 1;
  is(tryOpen(flipped), "KRON_JOURNAL_CORRUPT");
  const syncMarker = new Uint8Array(8192);
  writeFrame(syncMarker, 0, { ...emptyHeader(), kind: 4, durable: 9 }, new Uint8Array(5000));
  equal(tryOpen(segment([{}]), "kron.aof", syncMarker), [1], "an oversized slot");
  const malformed = new Uint8Array(8192);
  writeFrame(malformed, 0, { ...emptyHeader(), kind: 4, durable: 1 }, packCopy([head.uuid, 1, "many"]));
  equal(tryOpen(segment([{}]), "kron.aof", malformed), [1], "a non-numeric write count");
});

test("ends the journal at the first invalid or out-of-sequence frame", () => {
  const bad: Frame[] = [
    { seq: 3 },
    { seq: 1 },
    { prev: 1 },
    { term: 0 },
    { durable: 2 },
    { durable: 3 },
    { salt: 0 },
    { body: Uint8Array.of(0xc1) },
    { body: [1, 2] },
  ];
  for (const frame of bad) {
    equal(tryOpen(segment([{ term: 1 }, { term: 1, ...frame }])), [1], JSON.stringify(frame));
  }
});

test("ends a replica's journal at the first gap in write numbers or entry indexes", () => {
  const write = (seq: number, lastIndex: number, fields: Frame = {}): Frame => {
    return { kind: FRAME_KIND.hardState, stream: 1, seq, term: 1, body: [1, lastIndex, lastIndex], ...fields };
  };
  const entry = (seq: number): Frame => ({ seq, term: 1 });
  const read = (files: Readonly<Record<string, readonly Frame[]>>): unknown[] => {
    const disk = new SimDisk();
    disk.createDirectory(directory);
    for (const [name, frames] of Object.entries(files)) disk.put(`${directory}/${name}`, segment(frames));
    const { verdict, lastIndex } = readJournal(directory, disk, () => undefined);
    return [verdict.kind, lastIndex];
  };
  const good = [write(1, 0), entry(1), write(2, 1)];
  const sealed = "kron.aof.0000000000000001";
  equal(read({ "kron.aof": good }), ["clean", 1]);
  equal(read({ "kron.aof": [...good, write(4, 1)] }), ["corrupt", 1], "write 3 had been synced");
  equal(read({ "kron.aof": [...good, write(3, 5)] }), ["torn", 1]);
  for (const bad of [
    write(3, 1, { prev: 1 }),
    { kind: FRAME_KIND.membership, seq: 5, term: 1 },
    { kind: FRAME_KIND.truncate, seq: 7, term: 1 },
    { kind: FRAME_KIND.truncate, seq: 0, term: 1, prev: 1 },
  ]) {
    equal(read({ "kron.aof": [...good, bad] }), ["torn", 1], JSON.stringify(bad));
  }
  equal(read({ "kron.aof": [write(1, 0, { body: [1] })] }), ["torn", 0]);
  equal(read({ [sealed]: good, "kron.aof": good }), ["clean", 1], "sealed during the read");
  equal(read({ [sealed]: good, "kron.aof": [write(4, 1)] }), ["corrupt", 1]);
  is(read({ [sealed]: good, "kron.aof": [write(3, 5)] })[1], 1);
});

test("doesn't decode or verify entries covered by the snapshot", () => {
  const directoryWith = (frames: readonly Frame[]): SimDisk => {
    const disk = new SimDisk();
    disk.createDirectory(directory);
    disk.put(`${directory}/kron.aof`, segment(frames));
    return disk;
  };
  const base = { index: 2, term: 0, uuid: head.uuid };
  const good = directoryWith([{}, {}, {}]);
  equal(numbersOf(open(good, {}, base).replayed), [3]);
  const read = (disk: SimDisk, options: { base?: typeof base }): readonly unknown[] => {
    const { verdict, lastIndex, entries } = readJournal(directory, disk, () => undefined, options);
    return [verdict.kind, lastIndex, entries];
  };
  const unreadable = directoryWith([{}, { body: Uint8Array.of(0xc1) }, {}]);
  equal(read(unreadable, { base }), ["clean", 3, 1]);
  equal(read(unreadable, {}), ["torn", 1, 1]);
  const damaged = segment([{}, {}, {}]);
  damaged[1024 + frameHeaderBytes] = 0xc1;
  const disk = directoryWith([]);
  disk.put(`${directory}/kron.aof`, damaged);
  equal(read(disk, { base }), ["clean", 3, 1]);
  equal(read(disk, {}), ["torn", 1, 1]);
});

test("uses a later frame to prove that a damaged one was acknowledged", () => {
  const damaged = segment([{}, {}, { durable: 2 }]);
  damaged[1024] = 0;
  is(tryOpen(damaged), "KRON_JOURNAL_CORRUPT");
  const torn = segment([{}, {}, { durable: 1 }]);
  torn[1024] = 0;
  equal(tryOpen(torn), [1]);
  const headless = segment([{}, {}, { durable: 2 }]).fill(0, 0, 40);
  is(tryOpen(headless), "KRON_JOURNAL_CORRUPT");
});

test("reports missing entries when the first segment doesn't start at index 1", () => {
  is(tryOpen(segment([{ seq: 7 }])), "KRON_SNAPSHOT_CORRUPT");
  // Without a sync marker, only the file names show where the journal starts, and older segments may have been dropped.
  const disk = new SimDisk();
  disk.createDirectory(directory);
  disk.put(`${directory}/kron.aof.0000000000000007`, segment([{ seq: 7, prev: 12345 }, { seq: 8 }]));
  const { firstIndex, lastIndex, verdict } = readJournal(directory, disk, () => undefined);
  equal([firstIndex, lastIndex, verdict.kind], [7, 8, "clean"]);
});

test("rejects a sealed segment that's empty, zeroed, or out of sequence", () => {
  is(tryOpen(segment([{}, { seq: 9 }]), "kron.aof.0000000000000001"), "KRON_JOURNAL_CORRUPT");
  is(tryOpen(segment([]), "kron.aof.0000000000000001"), "KRON_JOURNAL_CORRUPT");
  is(tryOpen(new Uint8Array(4096), "kron.aof.0000000000000001"), "KRON_JOURNAL_CORRUPT");
});

test("doesn't mistake a zeroed or empty segment without a sync marker for an empty journal", () => {
  is(tryOpen(new Uint8Array(4096)), "KRON_JOURNAL_CORRUPT");
  is(tryOpen(new Uint8Array(0)), "KRON_JOURNAL_CORRUPT");
});

/**
 * Flips the bytes at `offsets` and reads from a snapshot at `index`. Returns the verdict, the last index, and the entry
 * count.
 */
function readDamaged(frames: readonly Frame[], offsets: readonly number[], index: number, isNode = false): unknown[] {
  const bytes = segment(frames);
  for (const at of offsets) bytes[at] = (bytes[at] ?? 0) ^ 0x80;
  const disk = new SimDisk();
  disk.createDirectory(directory);
  disk.put(`${directory}/kron.aof`, bytes);
  createSyncMarker(disk, `${directory}/kron.sync`, { uuid: head.uuid, firstIndex: 1, durable: index });
  if (isNode) disk.put(`${directory}/kron.vote`, Buffer.alloc(0));
  const base = { index, term: 0, uuid: head.uuid };
  const { verdict, lastIndex, entries } = readJournal(directory, disk, () => undefined, { base });
  return [verdict.kind, lastIndex, entries];
}

test("recovers a damaged segment header's salt from the majority of frames, ignoring damaged and embedded ones", () => {
  const inner = segment([{ salt: 7 }]).subarray(512, 560);
  // The entry and binary prefixes add up to 8 bytes, so the embedded frames are aligned like real ones.
  const body = [1, [1, 1, 1, Buffer.concat([inner, inner, inner])]];
  const [header, length, checksum] = [512 + 20, 1024 + 7, 1536 + 32];
  equal(readDamaged([{}, {}, {}, { body }, {}], [28, header, length, checksum], 3), ["clean", 5, 2]);
  equal(readDamaged([{}], [28, 512 + 32], 0), ["torn", 0, 0]);
});

test("resumes after damage only at a valid frame in sequence, never at a stale one", () => {
  equal(readDamaged([{}, {}, {}, { seq: 1 }, { seq: 4 }], [1024, 1536 + 20], 3), ["clean", 4, 1]);
});

test("requires a hard state after damage to tell which of a node's entries are committed", () => {
  const state = (seq: number, commit: number, last: number) => ({
    kind: 6,
    stream: 1,
    seq,
    term: 1,
    body: [1, commit, last],
  });
  const entry = (seq: number) => ({ seq, term: 1 });
  const first = [state(1, 0, 0), entry(1), entry(2)];
  equal(readDamaged(first, [512], 1, true), ["corrupt", 2, 0]);
  equal(readDamaged([...first, state(2, 1, 2)], [512], 1, true), ["clean", 2, 0]);
  equal(readDamaged([...first, state(2, 2, 2)], [512], 1, true), ["clean", 2, 1]);
  const unusable = [state(1, 0, 1), { ...state(2, 0, 1), body: [] }, state(2, 0, 1), { kind: 3, seq: 1, term: 1 }];
  const frames = [state(1, 0, 0), entry(1), ...unusable, entry(2), state(3, 2, 2)];
  equal(readDamaged(frames, [1024, 2560 + 41], 1, true), ["clean", 2, 1]);
  equal(readDamaged([state(1, 0, 0), { kind: 5, seq: 1, term: 1, body: Uint8Array.of(0xc1) }], [], 0, true), [
    "torn",
    0,
    0,
  ]);
});

test("doesn't accept a header from another version as proof that entries were synced", () => {
  equal(readDamaged([{ version: 2, durable: 1, seq: 2 }], [28, 512 + 32], 0), ["torn", 0, 0]);
});

test.run();
