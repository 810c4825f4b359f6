/** Opens a data directory for writing: the lock, the snapshot, then the journal behind it. */

import type { KronSettings } from "../config/kron-options.ts";
import { assert } from "../core/assert.ts";
import { KronError } from "../core/errors.ts";
import { defaultStateLimits, type State } from "../core/state/state.ts";
import { beginJournal, countedDisk } from "../journal/counted-disk.ts";
import { type JournalOptions, type OpenedJournal, openJournal, type Replay } from "../journal/journal.ts";
import { nodeDisk } from "../journal/node-disk.ts";
import type { JournalNotice } from "../journal/notice.ts";
import { asOpenError } from "../journal/opening.ts";
import type { Clock, Progress } from "../ports.ts";
import { type CheckpointedJournal, CheckpointKeeper } from "../snapshot/keeper.ts";
import type { SnapshotNotice } from "../snapshot/notice.ts";
import { type OpenedSnapshot, openSnapshot } from "../snapshot/open-snapshot.ts";
import { olderSnapshotPath } from "../snapshot/snapshot-files.ts";
import { systemClock } from "../system/system.ts";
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
  /** Whether all history is checked first, which takes as long as reading it. */
  readonly isThorough?: boolean;
  /** Receives the progress of reading, and later of checkpoints. */
  readonly progress?: Progress;
}

/** A directory whose lock is held. Its journal is not started yet. */
export interface OpenedDirectory<Journal = OpenedJournal> {
  readonly journal: Journal;
  readonly snapshot: OpenedSnapshot;
  /** Whether recovery has skipped damage in the journal. */
  readonly isJournalDamaged: boolean;
}

/**
 * Opens `directory`. `begin` gets the state of the snapshot, and returns how to apply later entries. Rejects as journal
 * and snapshot do, and then releases the lock.
 */
export function openDirectory(
  directory: string,
  settings: DirectorySettings,
  begin: (state: State) => Replay,
): Promise<OpenedDirectory> {
  return openDirectoryWith(openJournal, directory, settings, begin);
}

/** As `openDirectory`, with a journal of another kind. */
export async function openDirectoryWith<Journal>(
  open: (options: JournalOptions, replay: Replay) => Promise<Journal>,
  directory: string,
  settings: DirectorySettings,
  begin: (state: State) => Replay,
): Promise<OpenedDirectory<Journal>> {
  if (settings.disk === undefined && "permission" in process) {
    throw new KronError(
      "KRON_DIR_UNUSABLE",
      `Expected Node without --permission, which forbids to sync files in ${directory}`,
      {
        hint: "Leave the option out, or join a process without it: start({ attach: true })",
      },
    );
  }
  const { random, durability, profile, segmentBytes, retention, progress, reportDirectory: report } = settings;
  const clock = diskClock(settings.clock);
  const guarded = new GuardedDirectory(directory, settings.disk ?? nodeDisk, report && { clock, report });
  const disk = countedDisk(guarded.disk, progress);
  let snapshot: OpenedSnapshot | undefined;
  let replay: Replay | undefined;
  let isJournalDamaged = false;
  try {
    const journal = await open(
      {
        directory,
        clock,
        random,
        durability,
        profile,
        disk,
        acquireLock: () => guarded.acquireLock(),
        ...(segmentBytes !== undefined && { limits: { segmentBytesMax: segmentBytes } }),
        report: (notice) => {
          isJournalDamaged ||= notice.kind === "damage-skipped";
          settings.reportJournal(notice);
        },
        loadBase: async (found) => {
          progress?.begin("reading the snapshot", "bytes");
          snapshot = await openSnapshot(
            {
              directory,
              disk,
              clock,
              // LMDB writes to the real disk, so it cannot be used with the option `disk`.
              wish: settings.disk === undefined || settings.snapshot !== "auto" ? settings.snapshot : "file",
              limits: { ...defaultStateLimits, history: { perTimerMax: retention.count } },
              report: settings.reportSnapshot,
              isThorough: settings.isThorough === true,
            },
            found,
          );
          replay = begin(snapshot.state);
          beginJournal(progress, directory, disk, snapshot.base);
          return snapshot.base;
        },
      },
      (index, term, entry) => replay?.(index, term, entry),
    );
    assert(snapshot !== undefined, "the snapshot was asked for");
    return { journal, snapshot, isJournalDamaged };
  } catch (error) {
    await snapshot?.store.close();
    throw asOpenError(error, directory);
  }
}

/** The clock for files: wall time from `clock`, but real durations, as a disk takes real time even in tests with a virtual clock. */
function diskClock(clock: Clock): Clock {
  return { ...systemClock(), nowMs: () => clock.nowMs() };
}

/** Creates the keeper that writes checkpoints. */
export function keepSnapshots(
  directory: string,
  { journal, snapshot, isJournalDamaged }: OpenedDirectory<CheckpointedJournal>,
  { clock, retention, checkpoint, reportSnapshot, progress }: DirectorySettings,
  members?: () => Uint8Array,
): CheckpointKeeper {
  return new CheckpointKeeper(
    {
      state: snapshot.state,
      store: snapshot.store,
      journal,
      clock: diskClock(clock),
      retention,
      triggers: checkpoint,
      olderPath: (kind) => olderSnapshotPath(directory, kind),
      report: reportSnapshot,
      damage: snapshot.damage,
      isJournalDamaged,
      members,
      progress,
    },
    snapshot,
  );
}
