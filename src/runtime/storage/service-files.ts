/** The files by which a service marks its data directory: its address, its token and its reservation. */

import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { lockName, quietly } from "../../journal/fs/files.ts";
import { isAlive, lockedError, readHolder } from "../../journal/fs/lock.ts";
import { KronError } from "../../primitives/errors.ts";

/** The file with the HTTP address of the node: `127.0.0.1:7379`. */
export const httpFileName = "kron.http";

/** The file with the token of the server's admin. */
export const clusterTokenName = "kron.cluster-token";

// A service reserves its data directory with a file. The lock is free while the service restarts. An application that took it then would
// keep it, and the service could never start again. Commands do not look at the file.

/** The name of the file. */
export const reservationName = "kron.service";

/** Reserves `directory` for the service `command`, or frees it if that is undefined. Call it with the lock of the directory. */
export function reserve(directory: string, command: string | undefined): void {
  const path = join(directory, reservationName);
  // On a full disk the service must start nevertheless.
  quietly(() => (command === undefined ? rmSync(path) : writeFileSync(path, `${command}\n`, { mode: 0o600 })));
}

/** Throws `KRON_DIR_LOCKED` if a service has reserved `directory`. Does not take the lock, as the service may be starting. */
export function refuseIfReserved(directory: string): void {
  const path = join(directory, reservationName);
  let command: string;
  try {
    command = readFileSync(path, "utf8").trim();
  } catch {
    // Other errors than a missing file appear when the directory is opened.
    return;
  }
  const lockPath = join(directory, lockName);
  const pid = readHolder(lockPath);
  if (isAlive(pid)) throw lockedError(directory, lockPath);
  throw new KronError(
    "KRON_DIR_LOCKED",
    `${directory} belongs to the service \`${command}\`, which may be restarting`,
    {
      hint: `Start the service, and join it with start({ attach: true }). If it is gone permanently, delete ${path}`,
      details: { directory, service: command },
    },
  );
}
