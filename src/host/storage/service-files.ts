/** The files that a service leaves in its data directory: its address, its token and its reservation. */

import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { lockName, replaceFile } from "../../disk/files.ts";
import { isAlive, lockedError, readHolder } from "../../disk/lock.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { ignoreErrors, KronError } from "../../primitives/errors.ts";

/** The file that holds the node's HTTP address, such as `127.0.0.1:7379`. */
export const httpFileName = "kron.http";

/** The file that holds the server's admin token. */
export const clusterTokenName = "kron.cluster-token";

// A service reserves its data directory with a file, because the lock is free while it restarts. An app that acquired
// the lock in that window would keep it, and the service could never start again. CLI commands ignore the reservation.

const reservationName = "kron.service";

/**
 * Reserves `directory` for the service `command`, or clears the reservation if it's undefined. The caller must hold the
 * directory's lock.
 */
export function reserveDirectory(directory: string, command: string | undefined): void {
  const path = join(directory, reservationName);
  // The service must start even if the disk is full.
  ignoreErrors(() => (command === undefined ? rmSync(path) : replaceFile(nodeDisk, path, Buffer.from(`${command}\n`))));
}

/**
 * Throws `KRON_DIR_LOCKED` if a service has reserved `directory`. Doesn't acquire the lock, since the service may be
 * starting.
 */
export function checkNotReserved(directory: string): void {
  const path = join(directory, reservationName);
  const command = ignoreErrors(() => readFileSync(path, "utf8").trim());
  // A reservation that can't be read is ignored.
  if (command === undefined) return;

  const lockPath = join(directory, lockName);
  const pid = readHolder(lockPath);
  if (isAlive(pid)) throw lockedError(directory, lockPath);
  const message = `${directory} belongs to the service \`${command}\`, which may be restarting`;
  throw new KronError("KRON_DIR_LOCKED", message, {
    hint: `Start the service and attach to it with start({ attach: true }). If the service has been uninstalled, delete ${path}`,
    details: { directory, service: command },
  });
}
