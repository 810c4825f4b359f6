import * as assert from "uvu/assert";
import { ENTRY_HEADER_BYTES, type Entry } from "../../src/raft/core/entry.ts";
import { NO_MEMBERS } from "../../src/raft/core/membership.ts";
import { NO_BYTES } from "../../src/raft/core/message.ts";
import { suite } from "../support/suite.ts";
import { MemoryStorage } from "./memory-storage.ts";

const test = suite("raft memory storage");

const entry = (index: number, term: number): Entry => ({ index, term, type: "EntryNormal", data: NO_BYTES });
const filled = (): MemoryStorage => {
  const storage = new MemoryStorage();
  storage.append([entry(1, 1), entry(2, 1), entry(3, 2)]);
  return storage;
};

test("append() overwrites entries starting at the first new index", () => {
  const storage = filled();
  storage.append([entry(2, 3)]);
  assert.is(storage.lastIndex(), 2);
  assert.is(storage.term(2), 3);
  assert.throws(() => storage.append([entry(4, 3)]), /does not follow/);
});

test("entries() honors the size limit but returns at least one entry", () => {
  const storage = filled();
  assert.is(storage.entries(1, 4, 0).length, 1);
  assert.is(storage.entries(1, 4, 2 * ENTRY_HEADER_BYTES).length, 2);
  assert.is(storage.entries(1, 4, Number.POSITIVE_INFINITY).length, 3);
  assert.throws(() => storage.entries(1, 5, 0), /No entries/);
});

test("compact() drops entries covered by the snapshot and retains the last dropped term", () => {
  const storage = filled();
  assert.throws(() => storage.compact(2), /isn't covered by a snapshot/);
  storage.createSnapshot(3, { ...NO_MEMBERS, voters: [1] });
  storage.compact(2);
  assert.is(storage.firstIndex(), 3);
  assert.is(storage.term(2), 1);
  assert.throws(() => storage.term(1), /No term/);
  assert.equal(storage.initialState().confState.voters, [1]);
});

test("applySnapshot() replaces the whole log", () => {
  const storage = filled();
  storage.applySnapshot({ data: NO_BYTES, metadata: { index: 9, term: 4, confState: NO_MEMBERS } });
  assert.equal([storage.firstIndex(), storage.lastIndex(), storage.term(9)], [10, 9, 4]);
});

test.run();
