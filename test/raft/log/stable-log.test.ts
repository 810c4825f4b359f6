import * as assert from "uvu/assert";
import type { ReplicaEntry, ReplicaJournal } from "../../../src/ports.ts";
import { StableLog } from "../../../src/raft/log/stable-log.ts";
import { suite } from "../../support/suite.ts";

const test = suite("stable-log");

/** An in-memory journal that records which entries were read. */
class ReadJournal implements ReplicaJournal {
  readonly state = { term: 1, vote: 1, commit: 0 };
  readonly firstIndex = 1;
  readonly membershipChanges = [];
  readonly isRefused = false;
  readonly entries: ReplicaEntry[] = [];
  readonly reads: number[] = [];

  get lastIndex(): number {
    return this.entries.length;
  }

  term(): number {
    return 1;
  }

  read(from: number, to: number): ReplicaEntry[] {
    for (let index = from; index < to; index++) this.reads.push(index);
    return this.entries.slice(from - 1, to - 1);
  }

  write(): void {
    throw new Error("Unexpected write");
  }
}

/** Creates a log with a cache of `bytesMax` bytes, and writes `count` entries of `dataBytes` each. */
function written(count: number, dataBytes: number, bytesMax: number): { journal: ReadJournal; log: StableLog } {
  const journal = new ReadJournal();
  const confState = { voters: [1], learners: [] };
  const log = new StableLog(journal, confState, () => undefined, bytesMax);
  for (let index = 1; index <= count; index++) {
    const entry = { index, term: 1, type: "EntryNormal", data: new Uint8Array(dataBytes) } as const;
    journal.entries.push(entry);
    log.wrote([entry]);
  }
  return { journal, log };
}

/** Counts the newest entries that the log serves without reading the journal. */
function heldCount({ journal, log }: ReturnType<typeof written>): number {
  const { lastIndex } = journal;
  let count = 0;
  while (count < lastIndex) {
    assert.is(log.entries(lastIndex - count, lastIndex - count + 1, 1)[0]?.index, lastIndex - count);
    if (journal.reads.length > 0) return count;
    count += 1;
  }
  return count;
}

test("caches the newest entries up to the memory limit", () => {
  const held = heldCount(written(100, 1_000, 30_000));
  assert.ok(held >= 10 && held <= 30, `${held} entries are cached`);
});

test("counts per-entry overhead, which dominates for small entries", () => {
  const held = heldCount(written(10_000, 1, 100_000));
  assert.ok(held >= 100 && held <= 400, `${held} entries are cached`);
});

test("caches the newest entry even if it exceeds the limit", () => {
  assert.is(heldCount(written(3, 50_000, 10_000)), 1);
});

test.run();
