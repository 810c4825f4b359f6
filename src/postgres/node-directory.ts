/**
 * A store node's temporary directory. It can hold a whole backlog, so each new node removes those of killed processes.
 *
 * A directory's name identifies its process, but only within one PID namespace. A restarted container has a new
 * namespace and the same `/tmp`, so on Linux, the process also holds a lock in its directory.
 */

import { createHash } from "node:crypto";
import { closeSync, existsSync, readdirSync, renameSync, rmSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { identifyProcess, isStillRunning, openLocked, readBootId } from "../disk/lock.ts";
import { namespaceOf } from "../ipc/pid-namespace.ts";
import { codeOf, ignoreErrors, KronError } from "../primitives/errors.ts";
import { scratchDirectory } from "../system/disk-space.ts";
import { createTempDirectory, isOwnDirectory, type OwnDirectory } from "../system/own-directory.ts";

const prefix = "kron-node-";
/** Machines and containers may share a temp directory and use the same PIDs. */
const namespacePrefix = `${prefix}${createHash("sha256")
  .update(`${hostname()} ${namespaceOf("pid")}`)
  .digest("hex")
  .slice(0, 12)}-`;
const bootId = readBootId();
/** Includes the boot ID, because another machine's lock may not be visible here. */
const lockName = `owner-${bootId}.lock`;

/** A private directory that lasts as long as its process. */
export class NodeDirectory {
  readonly #directory: OwnDirectory;
  #lockFile: number | undefined;

  /** Creates the directory. Throws `KRON_DIR_UNUSABLE`. */
  constructor() {
    const parent = scratchDirectory();
    const { pid, startTicks } = identifyProcess(process.pid);
    ignoreErrors(() => removeAbandoned(parent));

    try {
      this.#directory = createTempDirectory(parent, `${namespacePrefix}${pid}-${startTicks}-`);
    } catch (cause) {
      const message = `Cannot write to the temp directory ${parent}: ${codeOf(cause)}`;
      const hint =
        "Mount a writable volume there, such as an emptyDir, or point TMPDIR somewhere else. It doesn't need to be persistent";
      throw new KronError("KRON_DIR_UNUSABLE", message, { cause, hint });
    }

    // Without `flock`, other containers just leave the directory alone.
    if (bootId !== "") ignoreErrors(() => this.#lock());
  }

  get path(): string {
    return this.#directory.path;
  }

  /** Never throws, and is safe to call twice. */
  remove(): void {
    ignoreErrors(() => this.#directory.remove());
    if (this.#lockFile !== undefined) closeSync(this.#lockFile);
    this.#lockFile = undefined;
  }

  /** Locks the file under another name, so that it's never seen unlocked. */
  #lock(): void {
    const path = join(this.path, lockName);
    this.#lockFile = openLocked(`${path}.next`);
    if (this.#lockFile !== undefined) renameSync(`${path}.next`, path);
  }
}

function removeAbandoned(parent: string): void {
  for (const name of readdirSync(parent).filter((entry) => entry.startsWith(prefix))) {
    const path = join(parent, name);
    ignoreErrors(() => {
      // Anyone can create a directory with such a name.
      if (!isOwnDirectory(path)) return;

      const isAbandoned = name.startsWith(namespacePrefix) ? hasOwnerExited(name) : isLockReleased(path);
      if (isAbandoned) rmSync(path, { recursive: true, force: true });
    });
  }
}

function hasOwnerExited(name: string): boolean {
  const [pid, startTicks] = name.slice(namespacePrefix.length).split("-").map(Number);
  return pid !== undefined && startTicks !== undefined && !isStillRunning({ pid, startTicks });
}

function isLockReleased(directory: string): boolean {
  const path = join(directory, lockName);
  if (!existsSync(path)) return false;

  const file = openLocked(path);
  if (file !== undefined) closeSync(file);
  return file !== undefined;
}
