/** Opens a data directory for writing: the lock, the snapshot, then the journal behind it. */

import type { KronSettings } from "../../config/kron-options.ts";
import type { Archive } from "../../history/archive.ts";
import { History } from "../../history/history.ts";
import { HistoryWriter } from "../../history/history-writer.ts";
import { RecentBlocks } from "../../history/recent-blocks.ts";
import { SegmentFiles } from "../../history/segment-files.ts";
import type { JournalNotice } from "../../journal/format/errors.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import type { LockedLog, LockLog, OpenedJournal, Replay } from "../../journal/journal.ts";
import { asOpenError } from "../../journal/opening.ts";
import { beginJournal, countedDisk } from "../../journal/reader.ts";
import type { Clock, Disk, Logger, Progress } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { olderSnapshotPath } from "../../snapshot/backends/snapshot-files.ts";
import { type CheckpointedJournal, CheckpointKeeper } from "../../snapshot/checkpointer.ts";
import type { SnapshotNotice } from "../../snapshot/errors.ts";
import { type OpenedSnapshot, openSnapshot, type SnapshotContext } from "../../snapshot/open-snapshot.ts";
import { systemClock } from "../../system/system.ts";
import { type DirectoryNews, GuardedDirectory } from "./guarded-directory.ts";

/** The settings of a directory. */
export interface DirectorySettings
  extends Pick<
    KronSettings,
    "clock" | "random" | "durability" | "profile" | "segmentBytes" | "disk" | "snapshot" | "retention" | "checkpoint"
  > {
  /** Receives problems that were handled; must not throw. */
  readonly reportJournal: (notice: JournalNotice) => void;
  readonly reportSnapshot: (notice: SnapshotNotice) => void;
  /** If given, a directory that is deleted is written anew, and this is told. */
  readonly reportDirectory?: ((news: DirectoryNews) => void) | undefined;
  /** As in `Renewal`. */
  readonly isTemporary?: boolean | undefined;
  /** Is told of segments and checkpoints, at the level `debug`. */
  readonly logger?: Logger | undefined;
  /** Receives the progress of reading, and later of checkpoints. */
  readonly progress?: Progress;
}

/** A directory that this process has locked and read. Its journal is not started yet. */
export interface OpenedDirectory<Journal = OpenedJournal> {
  readonly journal: Journal;
  readonly snapshot: OpenedSnapshot;
  readonly history: History;
  /** Whether recovery has skipped damage in the journal. */
  readonly isJournalDamaged: boolean;
}

/** The steps of opening a directory, in their order: `lock`, `loadSnapshot`, `recover`. Call `abandon` if one of them fails. */
export class DirectoryOpening<Journal> {
  readonly #directory: string;
  readonly #settings: DirectorySettings;
  readonly #clock: Clock;
  readonly #guarded: GuardedDirectory;
  readonly #disk: Disk;
  #log: LockedLog<Journal> | undefined;
  #snapshot: OpenedSnapshot | undefined;
  #isJournalDamaged = false;

  /** Throws `KRON_DIR_UNUSABLE` if this process cannot sync files. */
  constructor(directory: string, settings: DirectorySettings) {
    if (settings.disk === undefined && "permission" in process) {
      const message = `Expected Node without --permission, which forbids to sync files in ${directory}`;
      const hint = "Leave the option out, or join a process without it: start({ attach: true })";
      throw new KronError("KRON_DIR_UNUSABLE", message, { hint });
    }
    const { reportDirectory: report, isTemporary } = settings;
    this.#directory = directory;
    this.#settings = settings;
    this.#clock = diskClock(settings.clock);
    this.#guarded = new GuardedDirectory(
      directory,
      settings.disk ?? nodeDisk,
      report && { clock: this.#clock, report, isTemporary },
    );
    this.#disk = countedDisk(this.#guarded.disk, settings.progress);
  }

  /** Locks the log with `lockLog`, and rejects as that does. */
  async lock(lockLog: LockLog<Journal>): Promise<LockedLog<Journal>> {
    const { random, durability, profile, segmentBytes, logger, reportJournal } = this.#settings;
    this.#log = await lockLog({
      directory: this.#directory,
      clock: this.#clock,
      disk: this.#disk,
      random,
      durability,
      profile,
      logger,
      acquireLock: () => this.#guarded.acquireLock(),
      ...(segmentBytes !== undefined && { limits: { segmentBytesMax: segmentBytes } }),
      report: (notice) => {
        this.#isJournalDamaged ||= notice.kind === "damage-skipped";
        reportJournal(notice);
      },
    });
    return this.#log;
  }

  /** Loads the newest snapshot that fits the log. Rejects as `openSnapshot` does. */
  async loadSnapshot({ found }: LockedLog<Journal>): Promise<OpenedSnapshot> {
    const { disk, snapshot, reportSnapshot, progress } = this.#settings;
    progress?.begin("reading the snapshot", "bytes");
    const context: SnapshotContext = {
      directory: this.#directory,
      disk: this.#disk,
      clock: this.#clock,
      // LMDB writes to the real disk, so it cannot be used with the option `disk`.
      wish: disk === undefined || snapshot !== "auto" ? snapshot : "file",
      report: reportSnapshot,
    };
    this.#snapshot = await openSnapshot(context, found);
    return this.#snapshot;
  }

  /** Passes the entries after the snapshot to `replay`. History is in the directory, unless `archiveOf` gives another place. Rejects as `LockedLog.recover` does. */
  async recover(
    log: LockedLog<Journal>,
    snapshot: OpenedSnapshot,
    replay: Replay,
    archiveOf?: (journal: Journal) => Archive | undefined,
  ): Promise<OpenedDirectory<Journal>> {
    beginJournal(this.#settings.progress, this.#directory, this.#disk, snapshot.base);
    const { state } = snapshot;
    const count = RecentBlocks.of(state).baseCount;
    const files = new SegmentFiles({
      directory: this.#directory,
      disk: this.#disk,
      count,
      retention: this.#settings.retention,
    });
    const journal = await log.recover(snapshot.base, replay);
    const { retention, clock, reportSnapshot } = this.#settings;
    const history = new History({
      state,
      archive: archiveOf?.(journal) ?? files,
      retention,
      clock,
      report: reportSnapshot,
    });
    return { journal, snapshot, history, isJournalDamaged: this.#isJournalDamaged };
  }

  /** Closes what the steps have opened, and rejects with `error` as an error of Kron. */
  async abandon(error: unknown): Promise<never> {
    try {
      await this.#snapshot?.store.close();
    } finally {
      await this.#log?.abandon();
    }
    throw asOpenError(error, this.#directory);
  }
}

/** The clock for files: wall time from `clock`, but real durations, as a disk takes real time even in tests with a virtual clock. */
function diskClock(clock: Clock): Clock {
  return { ...systemClock(), nowMs: () => clock.nowMs() };
}

/** Creates the keeper that writes checkpoints and history. */
export function keepSnapshots(
  directory: string,
  { journal, snapshot, history, isJournalDamaged }: OpenedDirectory<CheckpointedJournal>,
  { clock, checkpoint, reportSnapshot, progress, logger }: DirectorySettings,
  members?: () => Uint8Array,
): CheckpointKeeper {
  return new CheckpointKeeper(
    {
      state: snapshot.state,
      store: snapshot.store,
      journal,
      clock: diskClock(clock),
      history: new HistoryWriter(history, reportSnapshot),
      triggers: checkpoint,
      olderPath: (kind) => olderSnapshotPath(directory, kind),
      report: reportSnapshot,
      isJournalDamaged,
      members,
      progress,
      logger,
    },
    snapshot,
  );
}
