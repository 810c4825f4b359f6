/**
 * Locates a server's endpoint: `kron.sock` in the data directory, or a loopback port recorded in `kron.port`. We fall
 * back to the port if the path is too long for a Unix socket, on Windows, and on file systems that don't support
 * sockets.
 *
 * The OS silently truncates socket paths that are too long, so we check the length first. We don't use abstract
 * sockets, because they have no permissions.
 */

import { closeSync, constants, fstatSync, fsyncSync, lstatSync, openSync, readSync, rmSync, writeSync } from "node:fs";
import { dirname, join } from "node:path";
import { nodeDisk } from "../disk/node-disk.ts";
import { checkPrivate, currentUid, supportsModes } from "../disk/ownership.ts";
import type { Random } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";

export const socketFileName = "kron.sock";
/** The name of the file that records the port. */
export const portFileName = "kron.port";
/** The loopback address that servers listen on. */
export const loopback = "127.0.0.1";

const maxPortFileBytes = 1_024;

/** Where a server listens. */
export type IpcEndpoint =
  | { readonly kind: "unix"; readonly path: string }
  | { readonly kind: "tcp"; readonly host: string; readonly port: number };

/** Returns the directory's Unix socket path, or undefined on Windows or if the path is too long. */
export function socketPath(directory: string): string | undefined {
  const path = join(directory, socketFileName);
  // The limit is lower on macOS and the BSDs. It applies to the temporary name, which is the one we bind to.
  const maxBytes = process.platform === "linux" ? 107 : 103;
  return process.platform === "win32" || Buffer.byteLength(temporarySocketPath(path)) > maxBytes ? undefined : path;
}

/** Returns the temporary path that the socket is created under before being renamed to `path`. */
export function temporarySocketPath(path: string): string {
  return `${path}.new`;
}

/**
 * Whether there is a socket at `path`. Throws `KRON_IPC_ENDPOINT` if something else is there. Doesn't follow symbolic
 * links.
 */
export function isSocketAt(path: string): boolean {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  if (stats === undefined) return false;
  if (stats.isSocket()) return true;

  let what = "a file";
  if (stats.isSymbolicLink()) what = "a symbolic link";
  else if (stats.isDirectory()) what = "a directory";
  throw new KronError("KRON_IPC_ENDPOINT", `${path} should be a socket, but it's ${what}`, {
    hint: "Find out what created it, then move it out of the way",
  });
}

/** Returns the endpoint of the directory's server, or undefined if there is no socket or port file. */
export function findEndpoint(directory: string): IpcEndpoint | undefined {
  const path = socketPath(directory);
  if (path !== undefined && isSocketAt(path)) return { kind: "unix", path };
  return readPort(join(directory, portFileName));
}

/** Encodes the contents of `kron.port`. */
export function portFileContent(port: number, pid: number): Uint8Array {
  return Buffer.from(`${JSON.stringify({ port, pid })}\n`);
}

function readPort(path: string): IpcEndpoint | undefined {
  const createError = (reason: string): KronError =>
    new KronError("KRON_IPC_ENDPOINT", `Cannot use the port file ${path}: ${reason}`, {
      hint: "Find out what created it, then move it out of the way",
    });

  const bytes = readPrivateFile(path, maxPortFileBytes, createError);
  if (bytes === undefined) return undefined;

  const endpoint = parsePortFile(bytes.toString());
  if (endpoint === undefined) throw createError("it doesn't contain a valid port");
  return endpoint;
}

function parsePortFile(text: string): IpcEndpoint | undefined {
  try {
    const { port } = JSON.parse(text) as { port?: unknown };
    if (typeof port !== "number" || !Number.isInteger(port) || port <= 0 || port >= 0x1_0000) return undefined;
    return { kind: "tcp", host: loopback, port };
  } catch {
    // The caller reports this as an invalid port file.
    return undefined;
  }
}

// Helpers for files that only their owner can read.
//
// Node can't identify the user at the other end of a socket, so access control rests on the directory (mode 0700, owned
// by this user, not a symbolic link) and the token inside it. Both are checked on every use.

/**
 * Whether `directory` exists. Throws `KRON_DIR_UNUSABLE` if it exists but isn't a directory that's owned by `uid` and
 * private to them.
 */
export function isPrivateDirectory(directory: string, uid = currentUid()): boolean {
  const stats = lstatSync(directory, { throwIfNoEntry: false });
  if (stats === undefined) return false;

  const createError = (reason: string, hint: string): KronError =>
    new KronError("KRON_DIR_UNUSABLE", `Cannot use ${directory} as a private directory: ${reason}`, { hint });
  if (!stats.isDirectory()) {
    throw createError("it isn't a directory (symbolic links aren't followed)", "Use the real path");
  }

  const reason = checkPrivate(stats, uid);
  if (reason === undefined || !supportsModes(directory)) return true;

  const isOurs = stats.uid === uid;
  throw createError(
    reason,
    isOurs ? `If no other user needs it: chmod 700 ${directory}` : `Run as its owner, user ${stats.uid}`,
  );
}

/**
 * Reads a small private file, or returns undefined if it doesn't exist. `createError` creates the error for a file
 * that's too large, not a regular file, owned by another user, or accessible to others.
 */
export function readPrivateFile(
  path: string,
  maxBytes: number,
  createError: (reason: string) => KronError,
  uid = currentUid(),
): Buffer | undefined {
  let file: number;
  try {
    // O_NOFOLLOW is undefined on Windows, which `|` treats as 0. O_NONBLOCK keeps a FIFO from blocking the open.
    file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === "ENOENT") return undefined;
    throw createError(code === "ELOOP" ? "it's a symbolic link" : `it can't be opened (${code})`);
  }

  try {
    const stats = fstatSync(file);
    const reason = stats.isFile() ? checkPrivate(stats, uid) : "it isn't a regular file";
    if (reason !== undefined && !(stats.isFile() && !supportsModes(dirname(path)))) throw createError(reason);
    if (stats.size > maxBytes) throw createError(`it's too large (${stats.size} bytes)`);

    const bytes = Buffer.alloc(maxBytes);
    return bytes.subarray(0, readSync(file, bytes, 0, maxBytes, 0));
  } finally {
    closeSync(file);
  }
}

/** Atomically writes a small file with mode 0600. Not safe for concurrent writers. */
export function writePrivateFile(path: string, content: Uint8Array): void {
  const next = `${path}.next`;
  // A killed process may have left this behind. We hold the directory lock, so it's safe to remove.
  rmSync(next, { force: true });

  const file = openSync(next, "wx", 0o600);
  try {
    for (let written = 0; written < content.length;) written += writeSync(file, content, written);
    fsyncSync(file);
  } finally {
    closeSync(file);
  }

  nodeDisk.rename(next, path);
}

/**
 * The token file holds random bytes that only users with access to the directory can read. The token itself is never
 * sent.
 */
const tokenFileName = "kron.token";
const tokenBytes = 32;

/** Reads the directory's token, or returns undefined if it has none. Throws `KRON_TOKEN_INVALID`. */
export function readToken(directory: string, uid = currentUid()): Uint8Array | undefined {
  const path = join(directory, tokenFileName);
  const createError = (reason: string): KronError =>
    new KronError("KRON_TOKEN_INVALID", `Cannot use the token file ${path}: ${reason}`, {
      hint: "Stop Kron, delete the file, and start Kron again to generate a new one",
    });

  const bytes = readPrivateFile(path, tokenBytes + 1, createError, uid);
  if (bytes === undefined) return undefined;
  if (bytes.length !== tokenBytes) throw createError(`it isn't ${tokenBytes} bytes long`);
  return new Uint8Array(bytes);
}

/** Returns the directory's token, creating it if necessary. The caller must hold the directory lock. */
export function ensureToken(directory: string, random: Random): Uint8Array {
  const existing = readToken(directory);
  if (existing !== undefined) return existing;

  const token = random.bytes(tokenBytes);
  writeToken(directory, token);
  return token;
}

/** Writes an existing token, which other processes already know, to `directory`. */
function writeToken(directory: string, token: Uint8Array): void {
  writePrivateFile(join(directory, tokenFileName), token);
}
