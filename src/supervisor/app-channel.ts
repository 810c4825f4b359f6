/**
 * The connections between a supervisor and the code that it loads into an app (`app-preload.cts`). Each thread and each Node process of the
 * app can connect, so also a server that npm has started. Messages are lines of JSON, and the first one has the key of the app.
 *
 * A thread has one connection for its state, and one for each socket that it shares:
 *
 * ```
 * app          bind ──────────▶ take ─────────▶ listening ──────────▶ closed, or the end of the connection
 * supervisor          bound            socket                 leave
 * ```
 */

import { closeSync, openSync, rmSync } from "node:fs";
import { type AddressInfo, createServer, type Server, Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Clock, Random } from "../ports.ts";
import { UnauthenticatedConnections } from "../system/net/unauthenticated-connections.ts";
import { randomId } from "../system/system.ts";

/** The variable with the `ChannelSettings`. */
export const channelVariable = "KRON_APP_CHANNEL";

/**
 * Whether the channel has only messages. Shared sockets and a delayed SIGTERM need the internals of Node on a Unix system. So on Windows,
 * Bun and Deno each process of an app binds by itself.
 */
export const isPlain = process.platform === "win32" || "bun" in process.versions || "deno" in process.versions;

/** When a process counts as ready automatically. `kron.start()` and `process.send("ready")` always count. */
export interface ReadyRule {
  /** When it listens. If it has loaded Kron, `kron.start()` counts instead. */
  readonly whenListening: boolean;
  /** When it is loaded and nearly idle. Off if a clearer sign is expected. */
  readonly whenIdle: boolean;
  /** Whether `whenIdle` also applies to a process that has loaded Kron. */
  readonly withKron: boolean;
}

/** What the code in the app needs. */
export interface ChannelSettings extends ReadyRule {
  readonly path: string;
  readonly key: string;
  /** The parent of the app's main process. Null under a command such as `npm start`, where any process may be the main one. */
  readonly parentPid: number | null;
  /** The parent of a package manager that starts the app. That process is idle long before the app is. */
  readonly managerParentPid: number | null;
  readonly isPlain: boolean;
}

/** The address that a server binds to, as Node derives it from the arguments. A Unix socket has its path, and port -1. */
export type Binding = readonly [address: string | null, port: number, type: number, flags: number];

/** From the app. */
export type AppMessage =
  /** It will send `up` when it is loaded and nearly idle. */
  | { readonly kron: "loading" }
  | { readonly kron: "up" }
  /** This is the main process. From now on it holds SIGTERM back until it gets `end`. */
  | { readonly kron: "main"; readonly pid: number }
  /** It has got a SIGTERM. */
  | { readonly kron: "signalled" }
  | { readonly kron: "bind"; readonly binding: Binding }
  /** It has read `bound` with a call that blocks, and can now receive the socket. */
  | { readonly kron: "take" }
  | { readonly kron: "listening"; readonly isReady: boolean }
  /** The app has closed its server. */
  | { readonly kron: "closed" };

/** To the app. If the supervisor ends a connection instead of `bound`, the app binds by itself, and gets the system's error. */
export type SupervisorMessage =
  /** A Unix socket has no address. */
  | { readonly kron: "bound"; readonly address: Partial<AddressInfo> }
  | { readonly kron: "socket" }
  /** Take no more connections, close each existing one after its request is answered, and then end this connection. */
  | { readonly kron: "leave" }
  /** Act as at SIGTERM. */
  | { readonly kron: "end" };

/** One connection of an app. */
export interface AppPeer {
  /** No effect after the end. `socket` is a handle of Node; the app gets a copy. */
  send(message: SupervisorMessage, socket?: object): void;
  close(): void;
}

/** Receives the events of a connection. */
export interface AppPeerListener {
  message(message: AppMessage): void;
  closed(): void;
}

/** The handle of a Unix socket in Node. */
interface Pipe {
  readonly fd: number;
  open(fd: number): number;
  close(done?: () => void): void;
  writeUtf8String(request: object, text: string, socket: object): number;
}

const lineCharsMax = 4_096;
/** Any local user can connect to an abstract socket. */
const unauthenticatedLimits = { maxConnections: 256, timeoutMs: 30_000 };

/** Accepts the connections of apps. */
export class AppChannel {
  /** On Linux an abstract name: it needs no folder that can be written, and nothing can remove it. */
  readonly path: string;
  readonly #unauthenticated: UnauthenticatedConnections;
  readonly #accept: (key: unknown, peer: AppPeer) => AppPeerListener | undefined;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  /** `accept` returns undefined for a key that it does not know. */
  constructor(clock: Clock, random: Random, accept: (key: unknown, peer: AppPeer) => AppPeerListener | undefined) {
    this.path = channelPath(`kron-${randomId(random)}`);
    this.#unauthenticated = new UnauthenticatedConnections(clock, unauthenticatedLimits);
    this.#accept = accept;
    this.#server = createServer({ pauseOnConnect: true }, (accepted) => this.#take(accepted));
    // Without the channel an app binds by itself.
    this.#server.on("error", () => undefined);
    this.#server.listen(this.path).unref();
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
    if (this.path.startsWith("/")) rmSync(this.path, { force: true });
  }

  #take(accepted: Socket): void {
    const { socket, sendWith } = isPlain ? { socket: accepted.resume() } : passingSockets(accepted);
    const peer: AppPeer = {
      send: (message, handle) => {
        if (socket.destroyed) return;
        const line = `${JSON.stringify(message)}\n`;
        if (handle === undefined) socket.write(line);
        else sendWith?.(line, handle);
      },
      close: () => socket.destroy(),
    };
    this.#unauthenticated.add(socket);
    let listener: AppPeerListener | undefined;
    let rest = "";
    this.#sockets.add(socket);
    socket.setEncoding("utf8").on("data", (text: string) => {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      for (const message of lines.map(parseLine)) {
        listener ??= this.#accept(message?.key, peer);
        if (message === undefined || listener === undefined) return peer.close();
        this.#unauthenticated.markAuthenticated(socket);
        listener.message(message);
      }
      if (rest.length > lineCharsMax) peer.close();
    });
    // `close` follows an error.
    socket.on("error", () => undefined).on("end", peer.close);
    socket.on("close", () => {
      this.#sockets.delete(socket);
      listener?.closed();
    });
  }
}

function channelPath(name: string): string {
  if (process.platform === "win32") return `\\\\.\\pipe\\${name}`;
  // Versions of Node fill a shorter abstract name in different ways.
  return process.platform === "linux" && !isPlain ? `\0${name}`.padEnd(108, "-") : join(tmpdir(), name);
}

function parseLine(line: string): (AppMessage & { readonly key?: unknown }) | undefined {
  try {
    return JSON.parse(line) ?? undefined;
  } catch {
    // Another program has connected.
    return undefined;
  }
}

/**
 * The same connection, able to send sockets. Node has that only for the channel of a child process, and only in a handle that was made for
 * it. So a second handle takes over the descriptor.
 */
function passingSockets(accepted: Socket): { socket: Socket; sendWith(line: string, handle: object): void } {
  const first = (accepted as unknown as { _handle: Pipe })._handle;
  const { WriteWrap } = (process as unknown as { binding(name: string): { WriteWrap: new () => object } }).binding(
    "stream_wrap",
  );
  const ipcMode = 2;
  const pipe = new (first.constructor as new (mode: number) => Pipe)(ipcMode);
  const { fd } = first;
  const { close } = pipe;
  pipe.open(fd);
  pipe.close = (done) => {
    close.call(pipe, done);
    // The first handle closes the same number again, which must not be a file of another thread by then.
    if (occupy(fd)) accepted.destroy();
    else keptHandles.push(accepted.unref());
  };
  return {
    socket: new Socket({ handle: pipe, readable: true, writable: true } as object),
    sendWith: (line, handle) => {
      pipe.writeUtf8String(Object.assign(new WriteWrap(), { oncomplete: () => undefined, handle }), line, handle);
    },
  };
}

/** Handles whose descriptor belongs to another file now. They are never closed. */
const keptHandles: Socket[] = [];

/** Opens /dev/null as descriptor `fd`. False if that number is taken. The system always gives the lowest free one. */
function occupy(fd: number): boolean {
  const opened: number[] = [];
  try {
    while ((opened.at(-1) ?? -1) < fd) opened.push(openSync("/dev/null", "r"));
  } catch {
    // No descriptor is free.
  }
  for (const other of opened) if (other !== fd) closeSync(other);
  return opened.includes(fd);
}
