/** Opens a journal in one step, for tests that don't load a snapshot between locking and recovery. */

import type { Base } from "../../src/journal/format/base.ts";
import { toOpenError } from "../../src/journal/format/errors.ts";
import {
  type FileJournal,
  type JournalOptions,
  type LockedFiles,
  lockJournal,
  type Replay,
} from "../../src/journal/journal.ts";
import { type FileReplicaJournal, lockReplica, type ReplicaOptions } from "../../src/journal/replica/replica.ts";

/** Locks and recovers a journal. See `lockJournal` for errors. */
export async function openJournal(options: JournalOptions, replay: Replay, base?: Base): Promise<FileJournal> {
  return recoverOrAbandon(lockJournal(options), options.directory, replay, base);
}

/** Like `openJournal`, for a replica. */
export async function openReplica(options: ReplicaOptions, replay: Replay, base?: Base): Promise<FileReplicaJournal> {
  return recoverOrAbandon(lockReplica(options), options.directory, replay, base);
}

/** Recovers a locked journal. On failure, releases the lock and wraps any disk error in a `KronError`. */
export function recoverOrAbandon<Journal>(
  locked: LockedFiles<Journal>,
  directory: string,
  replay: Replay,
  base?: Base,
): Journal {
  try {
    return locked.recoverAtOnce(base, replay);
  } catch (error) {
    locked.abandon();
    throw toOpenError(error, directory);
  }
}
