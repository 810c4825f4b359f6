import * as assert from "uvu/assert";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { ReadAhead } from "../../src/snapshot/payloads/read-ahead.ts";
import { suite } from "../support/suite.ts";

const test = suite("reading payloads ahead");
const valueBytes = 1_000;

/** A file whose nth value is filled with n. */
function setUp(valueCount: number) {
  const contents = Uint8Array.from({ length: valueCount * valueBytes }, (_, at) => at / valueBytes);
  const disk = { readCount: 0, isFailing: false };
  const readAhead = new ReadAhead({
    ...nodeDisk,
    read(_file, into, position) {
      if (disk.isFailing) throw new Error("Bad sector");
      const bytes = contents.subarray(position, position + into.length);
      if (bytes.length > 0) disk.readCount += 1;
      into.set(bytes);
      return bytes.length;
    },
  });

  /** Returns the value's distinct bytes. */
  const read = (n: number, file = 1): string | undefined => {
    const bytes = readAhead.read(0, { file, position: n * valueBytes, size: valueBytes, checksum: 0 });
    return bytes && [...new Set(bytes)].join();
  };
  return { contents, disk, read };
}

test("consecutive values share a read, up to the end of the file", () => {
  const { disk, read } = setUp(100);
  assert.is(read(0), undefined);
  for (let n = 1; n < 100; n++) assert.is(read(n), String(n));
  assert.is(read(100), undefined);
  assert.is(disk.readCount, 2);
});

test("a value elsewhere, or in another file, is left to the caller", () => {
  const { read } = setUp(10);
  assert.equal([read(0), read(1), read(5), read(6, 2)], [undefined, "1", undefined, undefined]);
});

test("a later task sees the file as it is by then", async () => {
  const { contents, read } = setUp(10);
  assert.equal([read(0), read(1)], [undefined, "1"]);
  await Promise.resolve();

  contents.fill(9);
  assert.equal([read(2), read(3)], [undefined, "9"]);
});

test("a disk error is left for the caller's own read to find", () => {
  const { disk, read } = setUp(10);
  disk.isFailing = true;
  assert.equal([read(0), read(1)], [undefined, undefined]);
});

test.run();
