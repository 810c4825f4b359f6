/** The log for a runtime that has its data directory to itself. */

import { maxLostRecordNumbers } from "../../core/model/record.ts";
import type { State } from "../../core/state/state.ts";
import { looksCopied, stampDirectory } from "../../disk/copy-stamp.ts";
import { findSecondJournal } from "../../disk/ownership.ts";
import { readRecoveryNote } from "../../disk/recovery-note.ts";
import type { JournalStartContext, LockRuntimeJournal } from "../../history/runtime-journal.ts";
import type { JournalInfo } from "../../journal/format/base.ts";
import { type FileJournal, type JournalOptions, type LockedLog, lockJournal } from "../../journal/journal.ts";
import { lazily } from "../../system/process/package-files.ts";

const loadRecovery = lazily(() => import("./recover-directory.ts"));

/**
 * Locks a standalone journal, and recovers its directory first if that has been copied or restored, or if
 * `KRON_ACCEPT_LOSS` is set. Rejects like `lockJournal` and `recoverAtStart`.
 */
export async function lockRecoveredJournal(options: JournalOptions): Promise<LockedLog<FileJournal>> {
  let locked = lockJournal(options);
  const hasChanged = await recoverIfNeeded(options, locked.info).catch((error: unknown) => {
    locked.abandon();
    throw error;
  });

  // Inspect it again. If another process gets the lock in between, it finds the work done.
  if (hasChanged) {
    locked.abandon();
    locked = lockJournal(options);
  }

  return {
    ...locked,
    recover: async (base, replay) => {
      const journal = await locked.recover(base, replay);
      stampDirectory(options.directory);
      return journal;
    },
  };
}

async function recoverIfNeeded(options: JournalOptions, info: JournalInfo): Promise<boolean> {
  const acceptedLoss = process.env.KRON_ACCEPT_LOSS || undefined;
  if (acceptedLoss === undefined && !mayNeedRecovery(options.directory, info)) return false;
  return await (await loadRecovery()).recoverAtStart(options, acceptedLoss);
}

/** A cheap check, so that an ordinary start reads nothing twice. */
export function mayNeedRecovery(directory: string, { laterSegments }: JournalInfo): boolean {
  return laterSegments !== undefined || looksCopied(directory);
}

/** About two years' worth, so that a clock that's decades off doesn't use up the numbers. */
const maxSkippedUs = 2 ** 46;

/** Returns how many record numbers may have been issued after the journal's last entry, here or in another copy. */
function countLostNumbers({ directory, disk, clock }: JournalOptions, state: State, isCopy: boolean): number {
  const { atMs, isRunning, isUnsynced, restarts } = state;
  const isRecovered = (restarts.all.at(-1)?.atMs ?? 0) <= (readRecoveryNote(directory, disk)?.keptUntilMs ?? -1);
  // The same backup may have been restored before, but nothing writes a record every microsecond.
  const elapsedUs = Math.min(1_000 * Math.max(0, clock.nowMs() - atMs), maxSkippedUs);
  if (isCopy || isRecovered) return maxLostRecordNumbers + elapsedUs;

  const isTorn = disk.list(directory).some((name) => Number(/^kron\.aof\.torn-(\d+)/.exec(name)?.[1]) > atMs);
  return isTorn || (isRunning && isUnsynced) ? maxLostRecordNumbers : 0;
}

/** Locks a single-process journal. */
export const lockLocalJournal: LockRuntimeJournal = async (options) => {
  const isCopy = looksCopied(options.directory);
  const locked = await lockRecoveredJournal(options);
  const path = findSecondJournal(options.directory);
  if (path !== undefined) options.report({ kind: "second-journal", path });

  return {
    ...locked,
    recover: async (base, replay) => {
      const journal = await locked.recover(base, replay);
      const startEngine = async ({ engine, runtimeId, lead }: JournalStartContext): Promise<void> => {
        const skipped = countLostNumbers(options, engine.state, isCopy);
        // The first write has `RUNTIME_STARTED`. If that were lost, the next runtime would issue the same numbers as
        // this one.
        journal.start(engine.logWriter, { shouldSyncFirstWrite: true });
        engine.open({ log: journal, runtimeId, skipped, isUnsynced: options.durability.kind === "everysec" });
        lead();
      };
      return Object.assign(journal, { startEngine });
    },
  };
};
