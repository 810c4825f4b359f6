/** Opens a data directory for writing. It's locked and recovered as at startup, but no timers run. */

import { parseKronOptions } from "../config/kron-options.ts";
import { apply } from "../core/apply/apply.ts";
import { checkStoredEntry } from "../core/model/record-shape.ts";
import { unlimitedRetention } from "../core/model/runs/history.ts";
import { Recurrences } from "../engine/scheduling/recurrences.ts";
import { lockRecoveredJournal } from "../host/storage/local-journal.ts";
import { DirectoryOpener, type DirectorySettings, type OpenedDirectory } from "../host/storage/open-directory.ts";
import type { JournalNotice } from "../journal/format/errors.ts";
import type { FileJournal } from "../journal/journal.ts";
import type { SnapshotNotice } from "../snapshot/errors.ts";
import { systemZones } from "../system/zone-source.ts";
import type { DirectoryOptions } from "./offline.ts";
import type { WritableState } from "./offline-client.ts";

/** A problem that was handled while opening or using the directory. */
export type DirectoryNotice = JournalNotice | SnapshotNotice;

export interface LockOptions extends Pick<DirectoryOptions, "dataDir" | "progress"> {
  readonly onNotice: (notice: DirectoryNotice) => void;
}

/**
 * Locks the data directory, creating it if necessary, calls `work`, and closes it again. Rejects with any journal or
 * snapshot error.
 */
export async function withLockedDirectory<T>(
  options: LockOptions,
  work: (directory: OpenedDirectory, settings: DirectorySettings) => Promise<T>,
  overrides: Partial<DirectorySettings> = {},
): Promise<T> {
  const { directory, settings, close } = await lockDirectory(options, overrides);
  return work(directory, settings).finally(close);
}

/**
 * Locks the data directory for an offline client, creating it if necessary. Rejects with the same errors as
 * `withLockedDirectory`.
 */
export async function openForWriting(options: LockOptions): Promise<WritableState> {
  const { directory, close } = await lockDirectory(options);
  const { journal, snapshot, history } = directory;

  return {
    directory: options.dataDir,
    state: snapshot.state,
    history,
    recurrences: new Recurrences(systemZones()),
    openLog(engine) {
      engine.logWriter.open(journal, engine);
      journal.start(engine.logWriter);
    },
    close,
  };
}

async function lockDirectory({ dataDir, onNotice, progress }: LockOptions, overrides: Partial<DirectorySettings> = {}) {
  // We don't know the app's retention settings, so don't prune any history.
  const settings = {
    ...parseKronOptions({}),
    retention: unlimitedRetention,
    reportJournal: onNotice,
    reportSnapshot: onNotice,
    progress,
    ...overrides,
  };

  const directory = await openDirectory(dataDir, settings);
  const close = async (): Promise<void> => {
    directory.history.archive?.close();
    await directory.snapshot.close();
    await directory.journal.close();
  };
  return { directory, settings, close };
}

async function openDirectory(dataDir: string, settings: DirectorySettings): Promise<OpenedDirectory> {
  const opener = new DirectoryOpener<FileJournal>(dataDir, settings);
  try {
    const log = await opener.lock(lockRecoveredJournal);
    const snapshot = await opener.loadSnapshot(log);
    return await opener.recover(log, snapshot, (index, term, entry) => {
      apply(snapshot.state, index, term, checkStoredEntry(entry, index, snapshot.state.format));
    });
  } catch (error) {
    return await opener.abandon(error);
  }
}
