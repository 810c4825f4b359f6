/**
 * An admin tool's view of where items are stored: a data directory or a PostgreSQL schema. A tool can either connect
 * to the running scheduler or work on the stored data directly.
 */

import type { RuntimeStatus } from "../contract/results/results.ts";
import type { State } from "../core/state/state.ts";
import type { ReadDirectoryOptions } from "../host/storage/read-directory.ts";
import type { RuntimeClient } from "../ipc/caller.ts";
import type { JournalReadResult } from "../journal/reader.ts";
import { isKronError, type KronError } from "../primitives/errors.ts";
import type { BackupOptions, WrittenBackup } from "./backup.ts";
import type { DoctorResult } from "./doctor/doctor.ts";
import type { EntryVisitor, VerifiedJournal } from "./journal-maintenance.ts";
import type { LockOptions } from "./locked-directory.ts";
import type { DirectoryOptions, Offline } from "./offline.ts";
import type { WritableState } from "./offline-client.ts";

/** A data directory or a PostgreSQL schema. Close it when you're done. */
export interface Storage {
  /**
   * Connects to the runtime. The connection outlives `close`. Rejects with `KRON_UNREACHABLE` if no runtime responds.
   */
  dial(): Promise<DialedRuntime>;
  /**
   * Like `dial`, but resolves to undefined if no runtime is running or, for a data directory, if it doesn't respond.
   */
  findRuntime(): Promise<DialedRuntime | undefined>;
  /**
   * Reads the state and history without a lock, so it's safe while a runtime is writing. Close the result before
   * closing the storage. Pass `withPayloads` to read most of them, which a running leader could otherwise delete first.
   */
  read(options?: { readonly withPayloads?: boolean }): Promise<Offline>;
  /** Reads only the state. It's empty if the data directory hasn't been created yet. */
  readState(): Promise<State>;
  /** Like `read`, but passes as many past entries as possible to `watch`, and doesn't load their history. */
  replay(watch: ReadDirectoryOptions): Promise<Offline>;
  /**
   * Locks the stored data for offline changes. Rejects with `KRON_DIR_LOCKED` or `KRON_STORE_LOCKED` if a runtime is
   * running.
   */
  lock(): Promise<WritableState>;
  /** Runs the `kron doctor` checks. */
  examine(): Promise<DoctorResult>;
  /** Verifies the checksums of the log and the snapshots. */
  verify(): Promise<VerifiedJournal>;
  /**
   * Visits the log entries starting at index `from`. Resolves to the journal's read result, or to undefined for
   * PostgreSQL or if the scan stopped early.
   */
  scan(from: number, visit: EntryVisitor): Promise<JournalReadResult | undefined>;
  /**
   * Waits for a running leader to take in the jobs that are in a store's outbox, so that a `read` has them. Resolves to
   * how many are left.
   */
  waitForOutbox(): Promise<number>;
  /** Writes a backup file. If it rejects, any existing file is unchanged. */
  backUp(path: string, options: Omit<BackupOptions, "progress">): Promise<WrittenBackup>;
  close(): Promise<void>;
}

/** A connection to a runtime, with its status at the time. */
export interface DialedRuntime {
  readonly client: RuntimeClient;
  readonly status: RuntimeStatus;
}

export interface StorageOptions extends DirectoryOptions, LockOptions {
  /** Called with `KRON_CHANGES_LOST` if `lock` finds that the database may have lost changes. */
  readonly onWarning: (warning: KronError) => void;
}

/** How long a runtime has to accept a connection, and then to report its status. */
export const dialTimeoutMs = 3_000;

/** Whether a call failed because the runtime has exited or become unresponsive. */
export function isGone(error: unknown): error is KronError {
  return isKronError(error) && ["KRON_DISCONNECTED", "KRON_STOPPED", "KRON_REQUEST_TIMEOUT"].includes(error.code);
}

/** Adds the runtime's status to a new connection, which is closed if that fails. */
export async function withStatus(client: RuntimeClient): Promise<DialedRuntime> {
  try {
    return { client, status: await client.call("runtime.status", null, { deadlineMs: dialTimeoutMs }) };
  } catch (error) {
    await client.close();
    throw error;
  }
}
