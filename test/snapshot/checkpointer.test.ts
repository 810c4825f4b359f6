import * as assert from "uvu/assert";
import { Kind } from "../../src/core/model/record.ts";
import type { CheckpointTriggers } from "../../src/ports.ts";
import { KronError } from "../../src/primitives/errors.ts";
import type { CheckpointedHistory } from "../../src/snapshot/checkpoint.ts";
import { Checkpointer } from "../../src/snapshot/checkpointer.ts";
import type { SnapshotNotice } from "../../src/snapshot/errors.ts";
import { readMeta } from "../../src/snapshot/load.ts";
import { VirtualClock } from "../../src/testing.ts";
import { MemorySnapshots } from "../support/memory-snapshots.ts";
import { StateLab } from "../support/state-lab.ts";
import { suite } from "../support/suite.ts";

const test = suite("checkpointer");

/** A checkpointer with in-memory state, an in-memory backend, and a stub journal. */
class Fixture extends StateLab {
  readonly clock = new VirtualClock();
  readonly store = new CopyRecordingBackend();
  readonly notices: SnapshotNotice[] = [];
  readonly dropped: number[] = [];
  readonly journal = {
    uuid: new Uint8Array(16).fill(1),
    writtenBytes: 0,
    sealedBytes: 0,
    /** Set this to delay or fail checkpoints. */
    syncing: undefined as Promise<void> | undefined,
    synced: (): Promise<void> => this.journal.syncing ?? Promise.resolve(),
    dropBefore: async (index: number): Promise<void> => {
      this.dropped.push(index);
    },
  };
  readonly checkpointer: Checkpointer;

  constructor(
    triggers: CheckpointTriggers = { records: 10, bytes: 1_000, everyMs: 60_000 },
    history?: CheckpointedHistory,
  ) {
    super();
    this.checkpointer = new Checkpointer(
      {
        state: this.state,
        store: this.store,
        journal: this.journal,
        history,
        clock: this.clock,
        triggers,
        olderPath: (kind) => `${kind}.1`,
        report: (notice) => this.notices.push(notice),
      },
      { serial: 0, index: 0, recordCount: 0 },
    );
  }

  /** Applies `count` records, one per entry, then notifies the checkpointer. */
  change(count = 1): void {
    for (let i = 0; i < count; i++) this.do([Kind.CLOCK_STEPPED, 0]);
    this.checkpointer.onApplied();
  }

  get written(): number {
    return readMeta(this.store)?.appliedIndex ?? 0;
  }

  async idle(): Promise<void> {
    while (this.checkpointer.isBusy) await new Promise<void>((resolve) => setImmediate(resolve));
  }
}

class CopyRecordingBackend extends MemorySnapshots {
  readonly copies: string[] = [];

  override async copyTo(path?: string): Promise<void> {
    this.copies.push(path ?? "");
  }
}

function failure(): KronError {
  return new KronError("KRON_DISK_FULL", "No space left");
}

test("checkpoints once the record threshold is reached", async () => {
  const lab = new Fixture();
  lab.change(9);
  assert.not.ok(lab.checkpointer.isBusy);
  lab.change(1);
  assert.ok(lab.checkpointer.isBusy);
  await lab.idle();
  assert.equal([lab.written, lab.checkpointer.snapshotIndex], [10, 10]);
  lab.checkpointer.onApplied();
  assert.not.ok(lab.checkpointer.isBusy);
});

test("checkpoints once the journal byte threshold is reached", async () => {
  const lab = new Fixture();
  lab.journal.writtenBytes = 999;
  lab.change(1);
  assert.not.ok(lab.checkpointer.isBusy);
  lab.journal.writtenBytes = 1_000;
  lab.change(1);
  await lab.idle();
  assert.is(lab.written, 2);
  lab.journal.writtenBytes = 1_999;
  lab.change(1);
  assert.not.ok(lab.checkpointer.isBusy);
});

test("reclaimSpace() compacts regardless of size, and retries after a failure", async () => {
  const lab = new Fixture();
  lab.change(3);
  lab.journal.syncing = Promise.reject(failure());
  lab.journal.syncing.catch(() => undefined);
  lab.checkpointer.reclaimSpace();
  lab.checkpointer.reclaimSpace();
  await lab.idle();
  assert.equal([lab.dropped, lab.notices.length], [[], 1]);
  lab.journal.syncing = undefined;
  await lab.clock.advance(5_000);
  await lab.idle();
  assert.equal([lab.dropped, lab.store.copies], [[4], ["file.1"]]);
  await lab.clock.advance(600_000);
  assert.is(lab.dropped.length, 1);
  await lab.checkpointer.close();
  lab.checkpointer.reclaimSpace();
  await lab.idle();
  assert.is(lab.dropped.length, 1);
});

test("checkpoints an interval after the first change, and never when idle", async () => {
  const lab = new Fixture();
  lab.change(1);
  await lab.clock.advance(59_999);
  assert.is(lab.written, 0);
  await lab.clock.advance(1);
  await lab.idle();
  assert.is(lab.written, 1);
  const { puts } = lab.store;
  await lab.clock.advance(600_000);
  assert.is(lab.store.puts, puts);
});

test("checkpoint() includes everything applied so far, even with another checkpoint in progress", async () => {
  const lab = new Fixture();
  let release: () => void = () => undefined;
  lab.journal.syncing = new Promise((resolve) => {
    release = resolve;
  });
  lab.change(10);
  await new Promise<void>((resolve) => setImmediate(resolve));
  lab.do([Kind.CLOCK_STEPPED, 0]);
  const both = Promise.all([lab.checkpointer.checkpoint(), lab.checkpointer.checkpoint()]);
  release();
  await both;
  assert.is(lab.written, 11);
  const { puts } = lab.store;
  await lab.checkpointer.checkpoint();
  assert.is(lab.store.puts, puts);
});

test("a failed checkpoint is reported once, rejects its callers, and is retried with backoff", async () => {
  const lab = new Fixture();
  lab.store.failCommit = true;
  lab.change(10);
  await lab.idle();
  assert.equal(
    lab.notices.map(({ kind }) => kind),
    ["checkpoint-failed"],
  );
  lab.change(10);
  assert.not.ok(lab.checkpointer.isBusy);
  await lab.clock.advance(5_000);
  lab.change(1);
  await lab.idle();
  assert.is(lab.notices.length, 1);
  await lab.clock.advance(9_999);
  lab.change(1);
  assert.not.ok(lab.checkpointer.isBusy);
  try {
    await lab.checkpointer.checkpoint();
    assert.unreachable();
  } catch (error) {
    assert.is((error as KronError).code, "KRON_DISK_FULL");
  }
  lab.store.failCommit = false;
  await lab.checkpointer.checkpoint();
  assert.is(lab.written, 22);
  lab.store.failCommit = true;
  lab.change(10);
  await lab.idle();
  assert.is(lab.notices.length, 2);
});

test("the interval timer retries a failed checkpoint after the backoff", async () => {
  const lab = new Fixture();
  lab.store.failCommit = true;
  lab.change(1);
  await lab.clock.advance(60_000);
  await lab.idle();
  assert.is(lab.notices.length, 1);
  lab.store.failCommit = false;
  lab.change(1);
  await lab.clock.advance(60_000);
  await lab.idle();
  assert.is(lab.written, 2);
});

test("copies the snapshot and drops old segments once enough bytes are sealed", async () => {
  const lab = new Fixture();
  lab.journal.sealedBytes = 999;
  lab.change(10);
  await lab.idle();
  assert.equal(lab.store.copies, []);
  lab.journal.sealedBytes = 1_000;
  lab.change(10);
  await lab.idle();
  assert.equal([lab.store.copies, lab.dropped], [["file.1"], [21]]);
});

test("compact() copies and drops regardless of size", async () => {
  const lab = new Fixture();
  lab.change(1);
  await lab.checkpointer.compact();
  assert.equal([lab.written, lab.store.copies, lab.dropped], [1, ["file.1"], [2]]);
});

test("clamps the interval to the maximum timeout", async () => {
  const lab = new Fixture({ records: 10, bytes: 1_000, everyMs: 2 ** 40 });
  lab.change(1);
  await lab.clock.advance(2 ** 31 - 2);
  assert.is(lab.written, 0);
  await lab.clock.advance(1);
  await lab.idle();
  assert.is(lab.written, 1);
});

test("close() writes a final checkpoint and rejects later ones", async () => {
  const lab = new Fixture();
  lab.change(1);
  await lab.checkpointer.close();
  assert.is(lab.written, 1);
  lab.change(20);
  await lab.clock.advance(120_000);
  assert.is(lab.written, 1);
  try {
    await lab.checkpointer.checkpoint();
    assert.unreachable();
  } catch (error) {
    assert.is((error as KronError).code, "KRON_STOPPED");
  }
});

test("close() reports a failed final checkpoint without throwing", async () => {
  const lab = new Fixture();
  lab.change(1);
  lab.store.failCommit = true;
  await lab.checkpointer.close();
  assert.is(lab.notices.length, 1);
});

test("abandon() waits for a checkpoint that fails along with the journal", async () => {
  const lab = new Fixture();
  let fail: (error: KronError) => void = () => undefined;
  lab.journal.syncing = new Promise((_resolve, reject) => {
    fail = reject;
  });
  lab.change(10);
  await new Promise<void>((resolve) => setImmediate(resolve));
  const abandoned = lab.checkpointer.abandon();
  fail(failure());
  await abandoned;
  assert.equal([lab.written, lab.checkpointer.isBusy], [0, false]);
});

test("prunes history when it expires, even if nothing is written for weeks", async () => {
  const prunedAt: number[] = [];
  const done = (): Promise<void> => Promise.resolve();
  const prune = async (nowMs: number) =>
    prunedAt.push(nowMs) === 1 ? nowMs + 20 * 86_400_000 : Number.POSITIVE_INFINITY;
  const lab = new Fixture(undefined, {
    cut: done,
    flush: done,
    writeOffMissing: done,
    close: done,
    onFull: done,
    prune,
  });
  const startMs = lab.clock.nowMs();
  lab.state.atMs = startMs;
  lab.state.clockHistory.recordStep(0, startMs);
  lab.checkpointer.pruneHistory();
  await lab.clock.advance("60d");
  assert.equal(prunedAt, [startMs, startMs + 20 * 86_400_000 + 1]);
});

test.run();
