/**
 * Finds where a server listens: on `kron.sock` in the data directory, or on a loopback port that `kron.port` names. The
 * port is used where the path is too long for a Unix socket, on Windows, and on file systems without sockets.
 *
 * The system cuts a path that is too long without an error, so its bytes are counted first. Abstract sockets are not
 * used, as they have no permissions.
 *
 * The directory of a node whose runtime is on another machine has only the token and `kron.port`, which then names the host.
 */

import { lstatSync } from "node:fs";
import { join } from "node:path";
import { KronError } from "../core/errors.ts";
import { readPrivateFile } from "./private-files.ts";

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
  | { readonly kind: "tcp"; readonly host: string; readonly port: number }
  /** On another machine; encrypted with a key from the token. */
  | { readonly kind: "tls"; readonly host: string; readonly port: number; readonly space: number | undefined };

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

/** The content of `kron.port`. With a `host`, the server is on another machine, and has a runtime for each `space`. */
export function portFileContent(port: number, pid: number, host?: string, space?: number): Uint8Array {
  return Buffer.from(`${JSON.stringify({ port, pid, host, space })}\n`);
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
    const { port, host, space } = JSON.parse(text) as { port?: unknown; host?: unknown; space?: unknown };
    if (typeof port !== "number" || !Number.isInteger(port) || port <= 0 || port >= 0x1_0000) return undefined;
    if (typeof host !== "string") return { kind: "tcp", host: loopback, port };
    return { kind: "tls", host, port, space: typeof space === "number" ? space : undefined };
  } catch {
    // Invalid JSON has no port.
    return undefined;
  }
}
