/**
 * Implements `Storage` for a data directory. Most commands only use the socket, so the code that reads files is loaded
 * on demand.
 */

import { existsSync, realpathSync } from "node:fs";
import type { State } from "../core/state/state.ts";
import { isHolderWaitingForPeers } from "../disk/lock.ts";
import { nodeDisk } from "../disk/node-disk.ts";
import { readPeersOfNode } from "../disk/peers-file.ts";
import type { ReadDirectoryOptions } from "../host/storage/read-directory.ts";
import type { RuntimeClient } from "../ipc/caller.ts";
import type { JournalReadResult } from "../journal/reader.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { systemClock } from "../system/system.ts";
import { formatList } from "../text/prose.ts";
import type { BackupOptions, WrittenBackup } from "./backup.ts";
import type { DoctorResult } from "./doctor/doctor.ts";
import type { EntryVisitor, VerifiedJournal } from "./journal-maintenance.ts";
import type { Offline } from "./offline.ts";
import type { WritableState } from "./offline-client.ts";
import { findLockHolder, hasEndpoint } from "./presence.ts";
import { type DialedRuntime, dialTimeoutMs, isGone, type Storage, type StorageOptions, withStatus } from "./storage.ts";

/** The data directory at `options.dataDir`. */
export class DirectoryStorage implements Storage {
  readonly #options: StorageOptions;

  constructor(options: StorageOptions) {
    this.#options = options;
  }

  async dial(): Promise<DialedRuntime> {
    const { dataDir } = this.#options;
    const { IpcClient } = await import("../ipc/client.ts");
    const runtime = await IpcClient.connect(dataDir, { clock: systemClock(), deadlineMs: dialTimeoutMs })
      .then((client) => withStatus(client as RuntimeClient))
      .catch((error: unknown) => {
        throw isKronError(error, "KRON_UNREACHABLE") || isGone(error) ? unreachableError(dataDir, error) : error;
      });

    // A copied directory has the same token and may point to the same port, so check that we reached the right process.
    const actual = runtime.status.dataDir;
    if (realPath(actual) === realPath(dataDir)) return runtime;

    await runtime.client.close();
    throw new KronError("KRON_IPC_FOREIGN", `Connected to the Kron process for a different data directory: ${actual}`);
  }

  async findRuntime(): Promise<DialedRuntime | undefined> {
    if (!hasEndpoint(this.#options.dataDir)) return undefined;
    return this.dial().catch((error: unknown) => {
      if (isKronError(error, "KRON_UNREACHABLE") || isKronError(error, "KRON_DIR_UNUSABLE")) return undefined;
      throw error;
    });
  }

  async read(): Promise<Offline> {
    return (await import("./offline.ts")).openOffline(this.#options);
  }

  async readState(): Promise<State> {
    return (await import("./offline.ts")).readStateOrEmpty(this.#options);
  }

  async replay(watch: ReadDirectoryOptions): Promise<Offline> {
    return (await import("./offline.ts")).replayDirectory(this.#options, watch);
  }

  async lock(): Promise<WritableState> {
    return (await import("./locked-directory.ts")).openForWriting(this.#options);
  }

  async examine(): Promise<DoctorResult> {
    return (await import("./doctor/doctor.ts")).examine(this.#options);
  }

  async verify(): Promise<VerifiedJournal> {
    return (await import("./journal-maintenance.ts")).verifyJournal(this.#options);
  }

  async scan(from: number, visit: EntryVisitor): Promise<JournalReadResult | undefined> {
    return (await import("./journal-maintenance.ts")).scanJournal(this.#options.dataDir, from, visit);
  }

  waitForOutbox(): Promise<number> {
    return Promise.resolve(0);
  }

  async backUp(path: string, options: Omit<BackupOptions, "progress">): Promise<WrittenBackup> {
    const { dataDir, progress } = this.#options;
    return (await import("./backup.ts")).backUpDirectory(dataDir, path, { ...options, progress });
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}

/** Returns undefined if the directory has been moved or deleted. */
function realPath(directory: string): string | undefined {
  return existsSync(directory) ? realpathSync(directory) : undefined;
}

function unreachableError(dataDir: string, cause: KronError): KronError {
  const pid = findLockHolder(dataDir);
  const peers = pid === undefined ? readPeersOfNode(dataDir, nodeDisk) : [];
  if (peers.length > 0) {
    const hint = `Start it, or run the command on another node: ${formatList(peers)}`;
    return new KronError("KRON_UNREACHABLE", `The node in ${dataDir} is down`, { hint });
  }

  if (pid === undefined) {
    return new KronError("KRON_UNREACHABLE", `Kron isn't running in ${dataDir}`, {
      hint: "Start your app or run `kron runtime start`. To use a different directory, set --data-dir or KRON_HOME",
    });
  }

  if (isHolderWaitingForPeers(dataDir)) {
    return new KronError(
      "KRON_UNREACHABLE",
      `The node in ${dataDir} has no cluster yet, and is waiting for its peers`,
      {
        hint: `A new cluster needs every node to start. The log of process ${pid} says what it's waiting for`,
      },
    );
  }

  return new KronError(
    "KRON_UNREACHABLE",
    `Process ${pid} is using ${dataDir} but isn't responding: ${cause.message}`,
    {
      cause,
      hint: "It may be hung, or running with ipc: false, which disables CLI access",
    },
  );
}
