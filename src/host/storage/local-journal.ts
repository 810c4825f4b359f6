/** The log for a runtime that has its data directory to itself. */

import { maxLostRecordNumbers } from "../../core/model/record.ts";
import type { State } from "../../core/state/state.ts";
import type { JournalStartContext, LockRuntimeJournal } from "../../history/runtime-journal.ts";
import { type JournalOptions, lockJournal } from "../../journal/journal.ts";

/**
 * Whether entries for runs that had already started may have been lost, either in a crash under `everysec` or in a
 * repair.
 */
function mayHaveLostEntries({ directory, disk }: JournalOptions, { atMs, isRunning, isUnsynced }: State): boolean {
  if (isRunning && isUnsynced) return true;
  return disk.list(directory).some((name) => Number(/^kron\.aof\.torn-(\d+)/.exec(name)?.[1]) > atMs);
}

/** Locks a single-process journal. */
export const lockLocalJournal: LockRuntimeJournal = (options) => {
  const locked = lockJournal(options);
  return {
    ...locked,
    recover: async (base, replay) => {
      const journal = await locked.recover(base, replay);
      const startEngine = async ({ engine, runtimeId, lead }: JournalStartContext): Promise<void> => {
        const skipped = mayHaveLostEntries(options, engine.state) ? maxLostRecordNumbers : 0;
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
