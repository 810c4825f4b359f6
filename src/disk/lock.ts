/**
 * Ensures that a data directory has a single writer, by holding an exclusive lock on `kron.lock`. The OS releases the
 * lock when the process exits, so it can never go stale. We never delete the file, because two processes could then
 * each lock a different file with that name.
 *
 * Node has no file locking API. On macOS, the BSDs, and Windows, we lock the file as we open it. Elsewhere we pass the
 * descriptor to the `flock` command (util-linux or BusyBox). That lock belongs to the open file description, so it
 * outlives the command. Other child processes don't keep the descriptor, because Node opens files with O_CLOEXEC.
 */

import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import { closeSync, constants, ftruncateSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from "node:fs";
import { delimiter, join } from "node:path";
import { codeOf, ignoreErrors, KronError } from "../primitives/errors.ts";
import { hostPath } from "../system/process/host-path.ts";
import { lockName } from "./files.ts";
import { retryWhileInUse } from "./node-disk.ts";

export interface DirectoryLock {
  release(): void;
}

/** Locks a directory. Throws `KRON_DIR_LOCKED` if another process holds the lock. */
export type AcquireLock = (directory: string) => DirectoryLock;

/** The system calls used for locking, injectable for tests. */
export interface LockSystem {
  readonly platform: NodeJS.Platform;
  readonly open: (path: string, flags: number, mode: number) => number;
  /** Runs `flock -n 3` with the file as descriptor 3. */
  readonly flock: (file: number) => Pick<SpawnSyncReturns<string>, "error" | "status" | "stderr">;
}

// O_EXLOCK | O_NONBLOCK on macOS and the BSDs. See their open(2).
const bsdLock = { flags: 0x20 | 0x4, lockedCode: "EAGAIN" };

/** By platform: the flags that lock a file on open, and the error code if another process holds the lock. */
const lockOnOpen: Partial<Record<NodeJS.Platform, typeof bsdLock>> = {
  darwin: bsdLock,
  freebsd: bsdLock,
  netbsd: bsdLock,
  openbsd: bsdLock,
  // UV_FS_O_EXLOCK makes libuv open the file with sharing disabled.
  win32: { flags: 0x1000_0000, lockedCode: "EBUSY" },
};

const maxFlockMs = 10_000;
const commandDirectories = ["/usr/bin", "/bin", "/usr/local/bin"];

const nodeLockSystem: LockSystem = {
  platform: process.platform,
  open: openSync,
  flock: (file) => runFlock("-n", file),
};

interface LockOptions {
  /** Tells the CLI why the holder has no socket yet. */
  readonly isWaitingForPeers?: boolean;
  readonly open?: (path: string) => number | undefined;
  readonly close?: (file: number) => void;
  readonly platform?: NodeJS.Platform;
}

/** Locks a directory. Throws `KRON_DIR_LOCKED`, or `KRON_DIR_UNUSABLE` if locking isn't supported. */
export function acquireLock(directory: string, options: LockOptions = {}): DirectoryLock {
  const { open = openLocked, close = closeLocked, platform = process.platform, isWaitingForPeers } = options;
  const path = join(directory, lockName);
  const file = open(path);
  if (file === undefined) throw lockedError(directory, path);

  try {
    // The nonce tells this lock from an earlier one in a backup, since a container's PID is always the same.
    const nonce = crypto.randomUUID();
    const holder = `${JSON.stringify({ pid: process.pid, bootId: readBootId(), isWaitingForPeers, nonce })}\n`;
    ftruncateSync(file, 0);
    writeSync(file, holder, 0);
    if (platform === "win32") retryWhileInUse(() => writeFileSync(holderPath(path, platform), holder));
  } catch (error) {
    close(file);
    throw error;
  }

  return {
    release: () => {
      if (platform === "win32") ignoreErrors(() => rmSync(holderPath(path, platform)));
      close(file);
    },
  };
}

/**
 * Opens and locks the file at `path`, creating it if needed. The lock lasts until the file is closed or the process
 * exits. Returns undefined, without waiting, if another process holds it. Throws `KRON_DIR_UNUSABLE` if locking isn't
 * supported.
 */
export function openLocked(path: string, system = nodeLockSystem): number | undefined {
  const locking = lockOnOpen[system.platform];
  // O_NOFOLLOW is undefined on Windows, which `|` treats as 0.
  const flags = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW | (locking?.flags ?? 0);

  let file: number;
  try {
    const open = (): number => system.open(path, flags, 0o600);
    // On Windows, a file that antivirus software is scanning looks locked.
    const mayBeScanned = system.platform === "win32" && !isAlive(readHolder(path, system.platform));
    file = mayBeScanned ? retryWhileInUse(open, system.platform) : open();
  } catch (error) {
    if (locking !== undefined && (error as NodeJS.ErrnoException).code === locking.lockedCode) return undefined;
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

/**
 * Unlocks and closes a file from `openLocked`. Closing alone isn't enough while another thread is spawning a process,
 * because the child shares the lock until it calls exec.
 */
export function closeLocked(file: number): void {
  // If the command fails, the lock still ends with the last copy of the descriptor.
  if (lockOnOpen[process.platform] === undefined) ignoreErrors(() => runFlock("-u", file));
  closeSync(file);
}

function runFlock(flag: "-n" | "-u", file: number): SpawnSyncReturns<string> {
  // Search system directories first, because npm puts packages' bin directories on the PATH.
  const path = [...commandDirectories, process.env.PATH ?? ""].filter((part) => part !== "").join(delimiter);
  const env = { ...process.env, PATH: path };
  const stdio = ["ignore", "ignore", "pipe", file] as const;
  return spawnSync("flock", [flag, "3"], { env, stdio: [...stdio], encoding: "utf8", timeout: maxFlockMs });
}

function lockOpenFile(path: string, file: number, { flock }: LockSystem): boolean {
  const first = flock(file);
  // Retry once after a timeout, in case the machine was suspended.
  const { error, status, stderr } = codeOf(first.error) === "ETIMEDOUT" ? flock(file) : first;
  if (error !== undefined) {
    const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
    const reason = isMissing ? "the `flock` command isn't installed" : error.message;
    throw cannotLockError(path, reason, error);
  }

  if (status === 0) return true;
  // Both implementations exit silently with 1 if the file is locked. BusyBox also exits with 1 on errors, but prints a
  // message.
  if (status === 1 && stderr === "") return false;
  throw cannotLockError(path, stderr.trim() || `flock exited with code ${status}`);
}

function cannotLockError(path: string, reason: string, cause?: unknown): KronError {
  const isMissing = codeOf(cause) === "ENOENT";
  return new KronError("KRON_DIR_UNUSABLE", `Cannot lock ${path}: ${reason}`, {
    cause,
    hint: isMissing
      ? "Install util-linux or busybox. In an image with no package manager, use: COPY --from=busybox:musl /bin/busybox /usr/bin/flock"
      : "Use a local file system that supports flock(2)",
  });
}

/** Creates the error for a directory that's locked by another process. `path` is the lock file. */
export function lockedError(directory: string, path: string): KronError {
  const pid = readHolder(path);
  const holder = pid === undefined ? "another process" : `process ${pid}`;
  const hint = 'Stop it with `kron runtime shutdown`, join it with start({ attach: "auto" }), or use another directory';
  const reloadHint = "If this process has reloaded your code, use the shared kron instead of new Kron()";
  return new KronError("KRON_DIR_LOCKED", `${directory} is already in use by ${holder}`, {
    hint: pid === process.pid ? `${hint}. ${reloadHint}` : hint,
    details: pid === undefined ? { directory } : { directory, pid },
  });
}

/** On Windows, other processes can't read a locked file, so the holder's PID is also written to a second file. */
function holderPath(lockPath: string, platform: string): string {
  return platform === "win32" ? `${lockPath}.pid` : lockPath;
}

/** Returns the lock holder's PID, or undefined if it's unknown or predates the last reboot. */
export function readHolder(path: string, platform = process.platform): number | undefined {
  const { pid, bootId } = readHolderFields(path, platform);
  return typeof pid === "number" && bootId === readBootId() ? pid : undefined;
}

/** Whether the directory's last holder locked it as a node that has no cluster yet. */
export function isHolderWaitingForPeers(directory: string): boolean {
  return readHolderFields(join(directory, lockName), process.platform).isWaitingForPeers === true;
}

function readHolderFields(path: string, platform: string): Readonly<Record<string, unknown>> {
  try {
    return { ...JSON.parse(readFileSync(holderPath(path, platform), "utf8")) };
  } catch {
    // The holder hasn't written its PID yet.
    return {};
  }
}

/** Whether a process with this PID exists. */
export function isAlive(pid: number | undefined): boolean {
  try {
    return pid !== undefined && process.kill(pid, 0);
  } catch (error) {
    return codeOf(error) === "EPERM";
  }
}

/** Identifies a process within one boot. The start time guards against PID reuse. */
export interface ProcessIdentity {
  readonly pid: number;
  /** Start time in clock ticks since boot, or 0 if it couldn't be read. */
  readonly startTicks: number;
}

/** Identifies the process that currently has this PID. */
export function identifyProcess(pid: number): ProcessIdentity {
  return { pid, startTicks: readProcessStat(pid)?.startTicks ?? 0 };
}

/** Returns a process's state and start time, or undefined if they can't be read. See proc_pid_stat(5). */
export function readProcessStat(pid: number): { readonly state: string; readonly startTicks: number } | undefined {
  // Read the main thread's file. QEMU fakes a process's own `/proc/<pid>/stat`, with a start time that no other sees.
  const stat = ignoreErrors(() => readFileSync(hostPath(`/proc/${pid}/task/${pid}/stat`), "latin1"));
  if (stat === undefined) return undefined;

  // The command name can contain spaces, so parse from its closing parenthesis.
  const { 1: state = "", 20: startTicks } = stat.slice(stat.lastIndexOf(")")).split(" ");
  return { state, startTicks: Number(startTicks) };
}

/** Whether the same process is still running. Goes by the PID alone if either start time is unknown. */
export function isStillRunning({ pid, startTicks }: ProcessIdentity): boolean {
  const currentTicks = identifyProcess(pid).startTicks;
  return isAlive(pid) && (currentTicks === startTicks || currentTicks === 0 || startTicks === 0);
}

/** Returns an ID that changes on every reboot, or an empty string if the OS has none. */
export function readBootId(path = hostPath("/proc/sys/kernel/random/boot_id")): string {
  // Only Linux has a boot ID. Elsewhere, an error message may name a PID from before a reboot.
  return ignoreErrors(() => readFileSync(path, "utf8").trim()) ?? "";
}
