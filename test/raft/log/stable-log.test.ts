import * as assert from "uvu/assert";
import type { ReplicaEntry, ReplicaJournal } from "../../../src/ports.ts";
import { StableLog } from "../../../src/raft/log/stable-log.ts";
import { suite } from "../../support/suite.ts";

const test = suite("stable-log");

/** An in-memory journal that records which entries were read. */
class SpyJournal implements ReplicaJournal {
  readonly state = { term: 1, vote: 1, commit: 0 };
  readonly firstIndex = 1;
  readonly membershipChanges = [];
  readonly isDiskFull = false;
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

/** Creates a log with a cache of `maxBytes` bytes, and writes `count` entries of `dataBytes` each. */
function createFilledLog(count: number, dataBytes: number, maxBytes: number): { journal: SpyJournal; log: StableLog } {
  const journal = new SpyJournal();
  const confState = { voters: [1], learners: [] };
  const log = new StableLog(journal, confState, () => undefined, maxBytes);
  for (let index = 1; index <= count; index++) {
    const entry = { index, term: 1, type: "EntryNormal", data: new Uint8Array(dataBytes) } as const;
    journal.entries.push(entry);
    log.onWritten([entry]);
  }
  return { journal, log };
}

/** Counts the newest entries that the log serves without reading the journal. */
function cachedCount({ journal, log }: ReturnType<typeof createFilledLog>): number {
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
  const cached = cachedCount(createFilledLog(100, 1_000, 30_000));
  assert.ok(cached >= 10 && cached <= 30, `${cached} entries are cached`);
});

test("counts per-entry overhead, which dominates for small entries", () => {
  const cached = cachedCount(createFilledLog(10_000, 1, 100_000));
  assert.ok(cached >= 100 && cached <= 400, `${cached} entries are cached`);
});

test("caches the newest entry even if it exceeds the limit", () => {
  assert.is(cachedCount(createFilledLog(3, 50_000, 10_000)), 1);
});

test.run();
