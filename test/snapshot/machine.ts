/** A data directory with a journal, snapshots, and state, but no scheduler. Used by durability tests. */

import { apply } from "../../src/core/apply/apply.ts";
import type { Entry } from "../../src/core/model/record.ts";
import { unlimitedRetention } from "../../src/core/model/runs/history.ts";
import { digest } from "../../src/core/state/digest.ts";
import { State } from "../../src/core/state/state.ts";
import { History } from "../../src/history/history.ts";
import { HistoryWriter } from "../../src/history/history-writer.ts";
import { RecentBlocks } from "../../src/history/recent-blocks.ts";
import { SegmentFiles } from "../../src/history/segment-files.ts";
import { type JournalNotice, toOpenError } from "../../src/journal/format/errors.ts";
import { type FileJournal, lockJournal } from "../../src/journal/journal.ts";
import type { Clock, Disk, LogSink } from "../../src/ports.ts";
import type { BackendPreference } from "../../src/snapshot/backends/open-backend.ts";
import { olderSnapshotPath } from "../../src/snapshot/backends/snapshot-files.ts";
import { Checkpointer } from "../../src/snapshot/checkpointer.ts";
import type { SnapshotNotice } from "../../src/snapshot/errors.ts";
import { type OpenedSnapshot, openSnapshot } from "../../src/snapshot/open-snapshot.ts";
import { testRandom } from "../journal/harness.ts";

/** Segments small enough to fill with a few entries. */
export const tinySegments = { minSegmentBytes: 4_096, maxSegmentBytes: 4_096, lowSpaceSegmentBytes: 1_024 };

const never = { records: 2 ** 40, bytes: 2 ** 40, everyMs: 2 ** 40 };

/** Options for `Machine.open`. */
export interface MachineOptions {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  /** Advances a fake clock. Called repeatedly while waiting. */
  readonly tick?: () => void;
  readonly preference?: BackendPreference;
  readonly limits?: typeof tinySegments;
  /** Seeds the generated IDs. */
  readonly seed?: number;
  /** Skips locking, which a simulated disk doesn't support. */
  readonly isSimulated?: boolean;
}

/** An open data directory. */
export class Machine implements LogSink {
  readonly state: State;
  readonly journal: FileJournal;
  readonly snapshot: OpenedSnapshot;
  readonly history: History;
  readonly checkpointer: Checkpointer;
  readonly notices: readonly (JournalNotice | SnapshotNotice)[];
  /** The entries replayed after the snapshot, by index. */
  readonly replayed: ReadonlyMap<number, Entry>;
  /** The entries acknowledged since opening, by index. */
  readonly committedEntries = new Map<number, Entry>();
  rejectedCount = 0;
  failure: unknown;
  readonly #tick: () => void;

  private constructor(
    options: MachineOptions,
    journal: FileJournal,
    snapshot: OpenedSnapshot,
    replayed: ReadonlyMap<number, Entry>,
    notices: (JournalNotice | SnapshotNotice)[],
  ) {
    this.state = snapshot.state;
    this.journal = journal;
    this.snapshot = snapshot;
    this.replayed = replayed;
    this.notices = notices;
    this.#tick = options.tick ?? (() => undefined);
    const { directory, disk, clock } = options;
    const archive = new SegmentFiles({
      directory,
      disk,
      count: RecentBlocks.of(this.state).baseCount,
      retention: unlimitedRetention,
    });
    this.history = new History({ state: this.state, archive, retention: unlimitedRetention, clock });
    this.checkpointer = new Checkpointer(
      {
        state: snapshot.state,
        backend: snapshot.backend,
        journal,
        clock: options.clock,
        history: new HistoryWriter(this.history, () => undefined),
        triggers: never,
        olderPath: (kind) => olderSnapshotPath(options.directory, kind),
        report: (notice) => notices.push(notice),
      },
      snapshot,
    );
    journal.start(this);
  }

  static async open(options: MachineOptions): Promise<Machine> {
    const { directory, disk, clock, preference = "file", isSimulated = false, seed = 1 } = options;
    const notices: (JournalNotice | SnapshotNotice)[] = [];
    const replayed = new Map<number, Entry>();
    const report = (notice: JournalNotice | SnapshotNotice): void => {
      notices.push(notice);
    };
    const locked = lockJournal({
      directory,
      disk,
      clock,
      report,
      random: testRandom(seed),
      limits: options.limits ?? tinySegments,
      durability: { kind: "always" },
      profile: "standard",
      ...(isSimulated && { acquireLock: () => ({ release: () => undefined }) }),
    });
    let snapshot: OpenedSnapshot | undefined;
    try {
      snapshot = await openSnapshot(
        { directory, disk, clock, preference, limits: { maxEvictable: 3 }, report },
        locked.info,
      );
      const { state, base } = snapshot;
      RecentBlocks.of(state);
      const journal = await locked.recover(base, (index, term, entry) => {
        replayed.set(index, entry);
        apply(state, index, term, entry);
      });
      return new Machine(options, journal, snapshot, replayed, notices);
    } catch (error) {
      locked.abandon();
      await snapshot?.close();
      throw toOpenError(error, directory);
    }
  }

  committed(index: number, term: number, entry: Entry): void {
    this.committedEntries.set(index, entry);
    apply(this.state, index, term, entry);
  }

  settled(): void {
    // Nothing waits on this.
  }

  rejected(entries: readonly Entry[]): void {
    this.rejectedCount += entries.length;
  }

  failed(error: unknown): void {
    this.failure = error;
  }

  get digest(): string {
    return digest(this.state);
  }

  /** Proposes entries and waits until they're committed or rejected. */
  async commit(...entries: readonly Entry[]): Promise<void> {
    for (const entry of entries) this.journal.propose(entry);
    await this.#tickUntil(this.journal.drain());
  }

  async close(): Promise<void> {
    await this.checkpointer.abandon();
    await this.snapshot.close();
    await this.#tickUntil(this.journal.close());
  }

  async #tickUntil(done: Promise<void>): Promise<void> {
    let isSettled = false;
    const settledPromise = done.finally(() => {
      isSettled = true;
    });
    // Avoids an unhandled rejection while we poll. The `await` below still throws.
    settledPromise.catch(() => undefined);
    while (!isSettled) {
      await new Promise<void>((resolve) => setImmediate(resolve));
      this.#tick();
    }
    await settledPromise;
  }
}

/** Applies `entries` to an empty state. */
export function stateOf(entries: Iterable<Entry>): State {
  const state = new State({ maxEvictable: 3 });
  for (const entry of entries) apply(state, state.appliedIndex + 1, 0, entry);
  return state;
}
