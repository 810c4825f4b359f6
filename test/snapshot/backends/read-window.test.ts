import * as assert from "uvu/assert";
import { ReadWindow } from "../../../src/snapshot/backends/snapshot-files.ts";
import { suite } from "../../support/suite.ts";

const test = suite("snapshot/read-window");
const pageBytes = 4_096;

/**
 * Creates a file of `pages` pages, each filled with its page number, and records the position and size of every read.
 */
function createFile(pages: number, extraBytes = 0) {
  const reads: [position: number, bytes: number][] = [];
  const content = new Uint8Array(pages * pageBytes + extraBytes);
  for (let page = 0; page < pages; page++) content.fill(page, page * pageBytes, (page + 1) * pageBytes);
  const window = new ReadWindow((into, position) => {
    reads.push([position, into.length]);
    const found = content.subarray(position, position + into.length);
    into.set(found);
    return found.length;
  });
  const pageOf = (page: number, bytes = pageBytes): Uint8Array | undefined => window.bytes(page * bytes, bytes);
  return { pageOf, window, reads };
}

function isPage(page: Uint8Array | undefined, number: number): boolean {
  return page?.length === pageBytes && page.every((byte) => byte === number);
}

test("bytes() reads ahead on sequential access", () => {
  const { pageOf, reads } = createFile(20);
  for (let page = 2; page < 20; page++) assert.ok(isPage(pageOf(page), page), `page ${page}`);
  assert.equal(reads, [
    [2 * pageBytes, pageBytes],
    [3 * pageBytes, 32_768],
    [11 * pageBytes, 32_768],
    [19 * pageBytes, 32_768],
  ]);
});

test("bytes() doesn't read ahead on random access", () => {
  const { pageOf, reads } = createFile(20);
  for (const page of [7, 3, 12, 3]) assert.ok(isPage(pageOf(page), page));
  assert.ok(reads.every(([, bytes]) => bytes === pageBytes));
});

test("bytes() returns undefined for a page that extends past the end of the file", () => {
  const { pageOf } = createFile(5, 100);
  for (let page = 0; page < 5; page++) assert.ok(isPage(pageOf(page), page));
  assert.is(pageOf(5), undefined);
  assert.is(pageOf(6), undefined);
  assert.ok(isPage(pageOf(4), 4));
});

test("bytes() reuses one buffer for a sequential scan", () => {
  const { pageOf } = createFile(40);
  const buffers = new Set(Array.from({ length: 40 }, (_, number) => pageOf(number)?.buffer));
  // The first page gets its own buffer.
  assert.is(buffers.size, 2);
});

test("bytes() handles pages larger than the window", () => {
  const { pageOf, reads } = createFile(32);
  const large = 16 * pageBytes;
  assert.is(pageOf(0, large)?.length, large);
  assert.is(pageOf(1, large)?.length, large);
  assert.is(pageOf(2, large), undefined);
  assert.is(reads.length, 3);
});

test("bytes() reads ahead for values that don't fill their pages", () => {
  const { window, reads } = createFile(20);
  for (let page = 2; page < 20; page += 2)
    assert.is(window.bytes(page * pageBytes, pageBytes + 100)?.length, pageBytes + 100);
  assert.is(reads.length, 3);
});

test("bytes() returns the bytes before an unreadable region", () => {
  const damagedAt = 5 * pageBytes;
  const window = new ReadWindow((into, position) => {
    if (position + into.length > damagedAt) throw new Error("EIO");
    return into.length;
  });
  for (let page = 0; page < 5; page++) assert.is(window.bytes(page * pageBytes, pageBytes)?.length, pageBytes);
  assert.throws(() => window.bytes(damagedAt, pageBytes), /EIO/);
});

test.run();
