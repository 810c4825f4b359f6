/**
 * Finds where a server listens: on `kron.sock` in the data directory, or on a loopback port that `kron.port` names. The
 * port is used where the path is too long for a Unix socket, on Windows, and on file systems without sockets.
 *
 * The system cuts a path that is too long without an error, so its bytes are counted first. Abstract sockets are not
 * used, as they have no permissions.
 */

import { closeSync, constants, fstatSync, fsyncSync, lstatSync, openSync, readSync, rmSync, writeSync } from "node:fs";
import type { Socket } from "node:net";
import { dirname, join } from "node:path";
import { nodeDisk } from "../journal/fs/node-disk.ts";
import { exposure, keepsModes, userOfProcess } from "../journal/fs/ownership.ts";
import type { Random } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";

/** The name of the unix socket. */
export const socketName = "kron.sock";
/** The name of the file that holds the port. */
export const portName = "kron.port";
/** The address of the loopback interface that servers listen on. */
export const loopback = "127.0.0.1";

// The system's limit of 107, minus the suffix that `server.ts` adds while it creates the socket.
const socketPathBytesMax = 103;
const portFileBytesMax = 1_024;

/** Where a server listens. */
export type IpcEndpoint =
  | { readonly kind: "unix"; readonly path: string }
  | { readonly kind: "tcp"; readonly host: string; readonly port: number };

/** The path of the Unix socket of `directory`; undefined if the path is too long, or on Windows. */
export function socketPath(directory: string): string | undefined {
  const path = join(directory, socketName);
  return process.platform === "win32" || Buffer.byteLength(path) > socketPathBytesMax ? undefined : path;
}

/** The name under which the socket at `path` is created. */
export function firstSocketPath(path: string): string {
  return `${path}.new`;
}

/** Whether `path` is a socket. Throws `KRON_IPC_ENDPOINT` when it is something else. Links are not followed. */
export function isSocketAt(path: string): boolean {
  const found = lstatSync(path, { throwIfNoEntry: false });
  if (found === undefined) return false;
  if (found.isSocket()) return true;
  const what = found.isSymbolicLink() ? "a symbolic link" : found.isDirectory() ? "a directory" : "a file";
  throw new KronError("KRON_IPC_ENDPOINT", `Expected a socket or nothing at ${path}, found ${what}`, {
    hint: "Find out what put it there, and move it away",
  });
}

/** The endpoint of the server of `directory`, or undefined when no file names one. */
export function findEndpoint(directory: string): IpcEndpoint | undefined {
  const path = socketPath(directory);
  if (path !== undefined && isSocketAt(path)) return { kind: "unix", path };
  return readPort(join(directory, portName));
}

/** The content of `kron.port`. */
export function portFileContent(port: number, pid: number): Uint8Array {
  return Buffer.from(`${JSON.stringify({ port, pid })}\n`);
}

function readPort(path: string): IpcEndpoint | undefined {
  const refuse = (why: string): KronError =>
    new KronError("KRON_IPC_ENDPOINT", `Expected a private file with a port at ${path}: ${why}`, {
      hint: "Find out what put it there, and move it away",
    });
  const bytes = readPrivateFile(path, portFileBytesMax, refuse);
  if (bytes === undefined) return undefined;
  const endpoint = endpointIn(bytes.toString());
  if (endpoint === undefined) throw refuse("it holds no port");
  return endpoint;
}

function endpointIn(text: string): IpcEndpoint | undefined {
  try {
    const { port } = JSON.parse(text) as { port?: unknown };
    if (typeof port !== "number" || !Number.isInteger(port) || port <= 0 || port >= 0x1_0000) return undefined;
    return { kind: "tcp", host: loopback, port };
  } catch {
    // Invalid JSON has no port.
    return undefined;
  }
}

/** A machine that has lost its power or network is noticed after this and ten more seconds. */
const keepAliveMs = 10_000;

/** Prepares a connection to another machine for a session: small frames leave at once, and a lost peer is noticed. */
export function prepareRemote(socket: Socket): void {
  socket.setNoDelay(true);
  socket.setKeepAlive(true, keepAliveMs);
}

// Reads and writes files that only their owner may read.
//
// Node cannot tell which user is at the other end of a socket. So access is limited by the directory (0700, owned by
// this user, no symbolic link) and the token in it. Both are checked each time they are used.

/**
 * Whether `directory` exists. Throws `KRON_DIR_UNUSABLE` unless it is a directory of the user `uid` that others cannot
 * enter.
 */
export function isPrivateDirectory(directory: string, uid = userOfProcess()): boolean {
  const found = lstatSync(directory, { throwIfNoEntry: false });
  if (found === undefined) return false;
  const refuse = (why: string, hint: string): KronError =>
    new KronError("KRON_DIR_UNUSABLE", `Expected a private directory at ${directory}: ${why}`, { hint });
  if (!found.isDirectory()) {
    throw refuse("it is not a directory (symbolic links are not followed)", "Give the real path");
  }
  const why = exposure(found, uid);
  if (why === undefined || !keepsModes(directory)) return true;
  const isOurs = found.uid === uid;
  throw refuse(
    why,
    isOurs ? `If no other user needs it: chmod 700 ${directory}` : `Run as its owner, user ${found.uid}`,
  );
}

/**
 * The content of a small private file, or undefined when there is none. `refuse` creates the error for a file that is
 * too large, not a plain file, owned by another user, or open to others.
 */
export function readPrivateFile(
  path: string,
  bytesMax: number,
  refuse: (why: string) => KronError,
  uid = userOfProcess(),
): Buffer | undefined {
  let file: number;
  try {
    // Windows has no O_NOFOLLOW: it is undefined there, which `|` treats as 0. O_NONBLOCK: opening a pipe must not
    // block.
    file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === "ENOENT") return undefined;
    throw refuse(code === "ELOOP" ? "it is a symbolic link" : `it cannot be opened (${code})`);
  }
  try {
    const found = fstatSync(file);
    const why = found.isFile() ? exposure(found, uid) : "it is no plain file";
    if (why !== undefined && !(found.isFile() && !keepsModes(dirname(path)))) throw refuse(why);
    if (found.size > bytesMax) throw refuse(`it has ${found.size} bytes`);
    const bytes = Buffer.alloc(bytesMax);
    return bytes.subarray(0, readSync(file, bytes, 0, bytesMax, 0));
  } finally {
    closeSync(file);
  }
}

/** Writes a small file (0600) atomically. Only one process may do so at a time. */
export function writePrivateFile(path: string, content: Uint8Array): void {
  const next = `${path}.next`;
  // Left by a killed process. The holder of the directory may remove it.
  rmSync(next, { force: true });
  const file = openSync(next, "wx", 0o600);
  try {
    for (let done = 0; done < content.length; ) done += writeSync(file, content, done);
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
  nodeDisk.rename(next, path);
}

/** The file with the token: random bytes, which only users who can read the directory know. The token itself is never sent. */
const tokenName = "kron.token";
/** Bytes of a token. */
const tokenBytes = 32;

/** The token of `directory`, or undefined when it has none. Throws `KRON_TOKEN_INVALID`. */
export function readToken(directory: string, uid = userOfProcess()): Uint8Array | undefined {
  const path = join(directory, tokenName);
  const refuse = (why: string): KronError =>
    new KronError("KRON_TOKEN_INVALID", `Expected a private token at ${path}: ${why}`, {
      hint: "Stop the runtime, remove the file and start it again: it makes a new one",
    });
  const bytes = readPrivateFile(path, tokenBytes + 1, refuse, uid);
  if (bytes === undefined) return undefined;
  if (bytes.length !== tokenBytes) throw refuse(`it does not have ${tokenBytes} bytes`);
  return new Uint8Array(bytes);
}

/** The token of `directory`. It is created when there is none. Only for the process that holds the directory's lock. */
export function ensureToken(directory: string, random: Random): Uint8Array {
  const found = readToken(directory);
  if (found !== undefined) return found;
  const token = random.bytes(tokenBytes);
  writeToken(directory, token);
  return token;
}

/** Writes a token for `directory` that other processes already know. */
export function writeToken(directory: string, token: Uint8Array): void {
  writePrivateFile(join(directory, tokenName), token);
}
