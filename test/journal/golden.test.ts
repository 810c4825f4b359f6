/**
 * Checks that old files are still readable, using the version 1 directory in test/golden/journal and the hex example in
 * docs/internals/journal-format.md. `KRON_WRITE_GOLDEN=1` regenerates the files. Only do that for a new format version,
 * and keep the old files.
 */

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { equal, is, ok } from "uvu/assert";
import type { Entry } from "../../src/core/model/record.ts";
import { unpackEntry } from "../../src/journal/format/codec.ts";
import { crc32, emptyHeader, frameHeaderBytes, readHeader } from "../../src/journal/format/frame.ts";
import { readJournal } from "../../src/journal/reader.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, open, rawEntry } from "./harness.ts";

const test = suite("journal golden files");
const golden = join("test", "golden", "journal", "v1");
const document = "docs/internals/journal-format.md";

const entries: Entry[] = [
  rawEntry(1_750_000_000_000, [1, 1, "backup"], [2, 1, 1_750_000_060_000]),
  rawEntry(1_750_000_000_001, [3, 1, null, true, -1.5, { note: "příliš žluťoučký", at: new Date(1_750_000_000_500) }]),
  rawEntry(1_750_000_000_002, [4, 2, Buffer.alloc(900, 0x5a), 2n ** 60n]),
  rawEntry(1_750_000_000_003, [5, 3, [[], {}], 65_536, -32_769]),
];

async function write(): Promise<SimDisk> {
  const disk = new SimDisk();
  const opened = open(disk, { limits: { minSegmentBytes: 2048, maxSegmentBytes: 2048 } });
  await commit(opened, ...entries.slice(0, 2));
  for (const entry of entries.slice(2)) await commit(opened, entry);
  await opened.journal.close();
  return disk;
}

test("reads a version 1 directory", async () => {
  if (process.env.KRON_WRITE_GOLDEN === "1") {
    const disk = await write();
    mkdirSync(golden, { recursive: true });
    for (const path of disk.paths()) writeFileSync(join(golden, basename(path)), disk.contents(path));
  }
  const disk = new SimDisk();
  disk.createDirectory(directory);
  const names = readdirSync(golden);
  for (const name of names) disk.put(join(directory, name), readFileSync(join(golden, name)));
  equal(names.sort(), ["kron.aof", "kron.aof.0000000000000001", "kron.sync"]);
  const found: Entry[] = [];
  const reading = readJournal(directory, disk, (_index, _term, entry) => found.push(entry));
  equal(reading.verdict, { kind: "clean" });
  equal(found, entries);
  equal(open(disk).replayed, entries);
});

test("still writes the golden files byte for byte", async () => {
  const disk = await write();
  for (const path of disk.paths()) {
    ok(disk.contents(path).equals(readFileSync(join(golden, basename(path)))), path);
  }
});

/** Parses the document's hex dump, where each line is an offset followed by bytes. */
function exampleBytes(): Buffer {
  const lines = readFileSync(document, "utf8").split("\n");
  const hex = lines.flatMap((line) => /^[0-9a-f]{4} {2}((?:[0-9a-f]{2} ?)+)/.exec(line)?.[1] ?? []);
  return Buffer.from(hex.join("").replaceAll(" ", ""), "hex");
}

test("the example in docs/internals/journal-format.md decodes to the documented values", () => {
  const bytes = exampleBytes();
  is(bytes.length, 144, "the segment header and one entry");
  const head = emptyHeader();
  is(readHeader(bytes, 0, head, 0), undefined);
  is(head.kind, 1);
  const salt = head.prev;
  const header = emptyHeader();
  is(readHeader(bytes, 72, header, salt), undefined);
  is(header.kind, 2);
  is(header.seq, 1);
  is(header.flags, 0);
  const bodyAt = 72 + frameHeaderBytes;
  is(crc32(bytes, bodyAt, bytes.length), header.bodyCrc);
  equal(unpackEntry(bytes, bodyAt, bodyAt + header.bodyBytes), entries[0]);
  const sealed = readFileSync(join(golden, "kron.aof.0000000000000001"));
  ok(bytes.subarray(0, 72).equals(sealed.subarray(0, 72)), "matches the golden file's segment header");
  ok(bytes.subarray(72).equals(sealed.subarray(512, 584)), "matches the golden file's first entry");
});

test.run();
