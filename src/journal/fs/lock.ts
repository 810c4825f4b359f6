/**
 * The lock that makes one process the writer of a data directory: an exclusive lock on `kron.lock`, for the lifetime of
 * the process. The system releases it when the process ends, so a lock is never stale. The file stays: if it were
 * removed, two processes could each lock a file of this name.
 *
 * Node cannot lock files. macOS, the BSDs and Windows lock a file when they open it. Elsewhere the command `flock`
 * (util-linux, busybox) locks a descriptor that it inherits. That lock belongs to the open file, so it stays when the
 * command ends. No other child process inherits the descriptor, as Node opens files with O_CLOEXEC.
 */

import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import { closeSync, constants, ftruncateSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from "node:fs";
import { delimiter, join } from "node:path";
import { codeOf, KronError } from "../../primitives/errors.ts";
import { lockName, quietly } from "./files.ts";
import { whenReleased } from "./node-disk.ts";

/** The lock of a directory. */
export interface DirectoryLock {
  release(): void;
}

/** Takes the lock of a directory. Throws `KRON_DIR_LOCKED` if another process holds it. */
export type AcquireLock = (directory: string) => DirectoryLock;

/** The system calls that the lock needs. Tests replace them. */
export interface LockSystem {
  readonly platform: NodeJS.Platform;
  readonly open: (path: string, flags: number, mode: number) => number;
  /** Runs `flock -n 3` with the file as descriptor 3. */
  readonly flock: (file: number) => Pick<SpawnSyncReturns<string>, "error" | "status" | "stderr">;
}

// O_EXLOCK and O_NONBLOCK of macOS and the BSDs, see open(2) there.
const lockNow = { flags: 0x20 | 0x4, taken: "EAGAIN" };

/** Flags that lock a file as it is opened, and the error when another process has it. */
const lockingOpen: Partial<Record<NodeJS.Platform, typeof lockNow>> = {
  darwin: lockNow,
  freebsd: lockNow,
  netbsd: lockNow,
  openbsd: lockNow,
  // UV_FS_O_EXLOCK: libuv opens the file without sharing it.
  win32: { flags: 0x1000_0000, taken: "EBUSY" },
};

const flockMsMax = 10_000;
const commandDirectories = ["/usr/bin", "/bin", "/usr/local/bin"];

const thisSystem: LockSystem = {
  platform: process.platform,
  open: openSync,
  flock: (file) => {
    // System directories come first, because npm adds directories of packages.
    const path = [...commandDirectories, process.env.PATH ?? ""].filter((part) => part !== "").join(delimiter);
    const env = { ...process.env, PATH: path };
    const stdio = ["ignore", "ignore", "pipe", file] as const;
    return spawnSync("flock", ["-n", "3"], { env, stdio: [...stdio], encoding: "utf8", timeout: flockMsMax });
  },
};

/** Takes the lock. Throws `KRON_DIR_LOCKED`, or `KRON_DIR_UNUSABLE` where locks do not work. */
export function acquireLock(
  directory: string,
  open: (path: string) => number | undefined = openLocked,
  platform = process.platform,
): DirectoryLock {
  const path = join(directory, lockName);
  const file = open(path);
  if (file === undefined) throw lockedError(directory, path);
  try {
    const holder = `${JSON.stringify({ pid: process.pid, bootId: readBootId() })}\n`;
    ftruncateSync(file, 0);
    writeSync(file, holder, 0);
    if (platform === "win32") whenReleased(() => writeFileSync(holderPath(path, platform), holder));
  } catch (error) {
    closeSync(file);
    throw error;
  }
  return {
    release: () => {
      if (platform === "win32") quietly(() => rmSync(holderPath(path, platform)));
      closeSync(file);
    },
  };
}

/**
 * Opens and locks the file at `path`, which is created if it is missing, until it is closed or the process ends.
 * Undefined if another process has locked it; does not wait. Throws `KRON_DIR_UNUSABLE` if locks do not work.
 */
export function openLocked(path: string, system = thisSystem): number | undefined {
  const locking = lockingOpen[system.platform];
  // Windows has no O_NOFOLLOW, and `|` takes the undefined there for 0.
  const flags = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW | (locking?.flags ?? 0);
  let file: number;
  try {
    const open = (): number => system.open(path, flags, 0o600);
    // On Windows, a file that a virus scanner reads looks like a locked one.
    const mayBeScanned = system.platform === "win32" && !isAlive(readHolder(path, system.platform));
    file = mayBeScanned ? whenReleased(open, system.platform) : open();
  } catch (error) {
    if (locking !== undefined && (error as NodeJS.ErrnoException).code === locking.taken) return undefined;
    throw error;
  }
  if (locking !== undefined) return file;
  let isLocked = false;
  try {
    isLocked = lockOpenFile(path, file, system);
  } finally {
    if (!isLocked) closeSync(file);
  }
  return isLocked ? file : undefined;
}

function lockOpenFile(path: string, file: number, { flock }: LockSystem): boolean {
  const first = flock(file);
  // After a timeout it is tried again, as the machine may have stood still.
  const { error, status, stderr } = codeOf(first.error) === "ETIMEDOUT" ? flock(file) : first;
  if (error !== undefined) {
    const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
    throw noLocks(path, isMissing ? "the command `flock` is missing" : error.message, isMissing, error);
  }
  if (status === 0) return true;
  // If the file is locked, both commands end with 1 and print nothing. That of busybox also ends with 1 for errors.
  if (status === 1 && stderr === "") return false;
  throw noLocks(path, stderr.trim() || `flock ended with ${status}`, false);
}

function noLocks(path: string, why: string, isMissing: boolean, cause?: unknown): KronError {
  return new KronError("KRON_DIR_UNUSABLE", `Cannot lock ${path}: ${why}`, {
    cause,
    hint: isMissing
      ? "Install util-linux or busybox; in an image without packages: COPY --from=busybox:musl /bin/busybox /usr/bin/flock"
      : "Use a local file system that supports flock(2)",
  });
}

/** The error for a directory whose lock file at `path` is locked. */
export function lockedError(directory: string, path: string): KronError {
  const pid = readHolder(path);
  const who = pid === undefined ? "another process" : `process ${pid}`;
  return new KronError("KRON_DIR_LOCKED", `${directory} is already in use by ${who}`, {
    hint: "End it with `kron runtime shutdown`, join it with start({ attach: true }), or use another directory",
    details: pid === undefined ? { directory } : { directory, pid },
  });
}

/** On Windows no other process can read a locked file. So a second file there has the same content. */
function holderPath(lockPath: string, platform: string): string {
  return platform === "win32" ? `${lockPath}.pid` : lockPath;
}

/** The pid of the process with the lock; undefined if it is unknown, or from an earlier boot. */
export function readHolder(path: string, platform = process.platform): number | undefined {
  try {
    const holder: unknown = JSON.parse(readFileSync(holderPath(path, platform), "utf8"));
    if (typeof holder !== "object" || holder === null) return undefined;
    const { pid, bootId } = holder as { pid?: unknown; bootId?: unknown };
    return typeof pid === "number" && bootId === readBootId() ? pid : undefined;
  } catch {
    // The holder has not written its pid yet.
    return undefined;
  }
}

/** Whether there is a process with this id. */
export function isAlive(pid: number | undefined): boolean {
  try {
    return pid !== undefined && process.kill(pid, 0);
  } catch (error) {
    return codeOf(error) === "EPERM";
  }
}

/** A process of this boot. Its id may belong to another one when it has ended. */
export interface ProcessMark {
  readonly pid: number;
  /** When it began, in clock ticks since the boot; 0 where the system does not say. */
  readonly startTicks: number;
}

/** The process that has this id now. */
export function markProcess(pid: number): ProcessMark {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "latin1");
    // See proc_pid_stat(5). The name of the program may contain spaces, and ends with the last parenthesis.
    return { pid, startTicks: Number(stat.slice(stat.lastIndexOf(")")).split(" ")[20]) };
  } catch {
    return { pid, startTicks: 0 };
  }
}

/** Whether the process still exists. */
export function isThere({ pid, startTicks }: ProcessMark): boolean {
  return isAlive(pid) && markProcess(pid).startTicks === startTicks;
}

/** Identifies one boot of the machine; empty where the system has no such id. */
export function readBootId(path = "/proc/sys/kernel/random/boot_id"): string {
  try {
    return readFileSync(path, "utf8").trim();
  } catch {
    // Only Linux has it. Elsewhere, an error may name a pid from an earlier boot.
    return "";
  }
}
