/** The log for a runtime that has its data directory to itself. */

import { maxLostRecordNumbers } from "../../core/model/record.ts";
import type { State } from "../../core/state/state.ts";
import type { JournalStartContext, LockRuntimeJournal } from "../../history/runtime-journal.ts";
import { type JournalOptions, lockJournal } from "../../journal/journal.ts";

/**
 * Whether entries for runs that had already started may have been lost, either in a crash under `everysec` or in a repair. Assumes that the
 * previous runtime had the same `durability`.
 */
function mayHaveLostEntries({ directory, disk, durability }: JournalOptions, { atMs, isRunning }: State): boolean {
  if (isRunning && durability.kind === "everysec") return true;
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
        const skipped = mayHaveLostEntries(options, engine.data) ? maxLostRecordNumbers : 0;
        journal.start(engine.logWriter);
        engine.open({ log: journal, runtimeId, skipped });
        lead();
      };
      return Object.assign(journal, { startEngine });
    },
  };
};
