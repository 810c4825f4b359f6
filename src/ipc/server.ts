/**
 * Serves methods to the clients of a data directory. The process that holds the directory's lock creates the server,
 * and closes it before it releases the lock.
 */

import { once } from "node:events";
import { chmodSync, lstatSync, realpathSync, renameSync, rmSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { FRAME_KIND } from "../journal/format/frame.ts";
import type { Clock, Logger, Random } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import { UnauthenticatedConnections } from "../system/net/unauthenticated-connections.ts";
import { within } from "../system/waiting.ts";
import { Connection } from "./connection.ts";
import {
  ensureToken,
  firstSocketPath,
  type IpcEndpoint,
  isPrivateDirectory,
  isSocketAt,
  loopback,
  portFileContent,
  portName,
  socketPath,
  writePrivateFile,
  writeToken,
} from "./endpoint.ts";
import { FrameWriter } from "./frames.ts";
import type { IpcMethod } from "./methods.ts";
import { defaultLimits, errorBody, type IpcLimits, type ServerHello } from "./protocol.ts";
import { ServerSession } from "./server-session.ts";

export type { IpcCall, IpcMethod, IpcPeer, IpcStream } from "./methods.ts";

/** What `IpcServer` needs. */
export interface IpcServerOptions {
  /** Looked up for each request, so methods may be added after `listen`. */
  readonly methods: ReadonlyMap<string, IpcMethod>;
  readonly identity: Pick<ServerHello, "uuid" | "mode">;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly limits?: Partial<IpcLimits>;
  /** Whether the server keeps the process running; default true. */
  readonly keepAlive?: boolean;
}

/** A server of one directory. */
export class IpcServer {
  readonly #directory: string;
  readonly #options: IpcServerOptions;
  readonly #access: Access & { readonly token: Uint8Array };
  readonly #connections: ServerConnections;
  #listening: Listening;
  /** The calls of `listenAgain`, one after another. */
  #renewals = Promise.resolve();
  #closing: Promise<void> | undefined;

  private constructor(directory: string, listening: Listening, token: Uint8Array, options: IpcServerOptions) {
    const { methods, keepAlive = true } = options;
    this.#directory = directory;
    this.#options = options;
    this.#listening = listening;
    this.#connections = new ServerConnections({
      ...options,
      limits: { ...defaultLimits, ...options.limits },
      keepAlive,
    });
    this.#access = { token, methods, port: 0 };
    this.#accept(listening);
  }

  /**
   * Listens for the clients of `directory`, which must be private and whose lock the caller must hold. Throws
   * `KRON_DIR_UNUSABLE`, `KRON_TOKEN_INVALID`, or `KRON_IPC_ENDPOINT` when another file has the socket's name.
   */
  static async listen(directory: string, options: IpcServerOptions): Promise<IpcServer> {
    if (!isPrivateDirectory(directory)) {
      throw new KronError("KRON_DIR_UNUSABLE", `Expected a private directory at ${directory}: nothing is there`);
    }
    const token = ensureToken(directory, options.random);
    return new IpcServer(directory, await listenIn(directory, options.clock), token, options);
  }

  get endpoint(): IpcEndpoint {
    return this.#listening.endpoint;
  }

  /** Writes the token and the socket again, after the directory was written anew. Connections stay. A failure is logged. */
  listenAgain(): Promise<void> {
    const { clock, logger } = this.#options;
    const renew = async (): Promise<void> => {
      if (this.#closing !== undefined) return;
      writeToken(this.#directory, this.#access.token);
      const old = this.#listening;
      old.forget();
      this.#listening = await listenIn(this.#directory, clock);
      this.#accept(this.#listening);
      // Until now, commands could see that a runtime is here.
      old.server.close();
    };
    this.#renewals = this.#renewals
      .then(renew)
      .catch((err: unknown) => logger.warn({ err }, "Commands cannot connect to this process"));
    return this.#renewals;
  }

  #accept({ server, endpoint }: Listening): void {
    const { logger, keepAlive = true } = this.#options;
    const access = { ...this.#access, port: endpoint.kind === "tcp" ? endpoint.port : 0 };
    server.on("connection", (socket) => this.#connections.accept(socket, access));
    server.on("error", (error) => logger.error({ error }, "The socket for commands failed"));
    if (!keepAlive) server.unref();
  }

  /** Number of connections, including those that are not authenticated. */
  get connectionCount(): number {
    return this.#connections.count;
  }

  /** The methods that clients of the directory can call. */
  get methods(): ReadonlyMap<string, IpcMethod> {
    return this.#access.methods;
  }

  /** Serves a client that another listener has accepted and identified. */
  admit(socket: Socket): void {
    this.#connections.accept(socket, { token: undefined, port: 0, methods: this.methods });
  }

  /**
   * Accepts no more connections and informs the clients. Resolves when all connections are closed, after about
   * `closeMs` at the latest.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const stop = (): void => {
      this.#listening.server.close();
      this.#listening.forget();
    };
    const stopped = this.#listening;
    stop();
    await Promise.all([this.#connections.close(), this.#renewals]);
    if (this.#listening !== stopped) stop();
  }
}

const probeMs = 2_000;
const backlog = 511;

/** Where a server listens, and how to remove its file. */
interface Listening {
  readonly server: Server;
  readonly endpoint: IpcEndpoint;
  /** Removes the file that names the endpoint, unless another process has created a new one. */
  readonly forget: () => void;
}

/** Listens for `directory`. Throws `KRON_IPC_ENDPOINT` when the endpoint is in use. */
async function listenIn(directory: string, clock: Clock): Promise<Listening> {
  const server = createServer({ noDelay: true });
  try {
    return await listenFor(realpathSync(directory), server, clock);
  } catch (error) {
    server.close();
    throw error;
  }
}

async function listenFor(directory: string, server: Server, clock: Clock): Promise<Listening> {
  const path = socketPath(directory);
  const portPath = join(directory, portName);
  if (path !== undefined && isSocketAt(path)) await removeStale(path, clock);
  if (path === undefined || !(await listensAt(path, server))) {
    await listening(server, { host: loopback, port: 0, backlog, exclusive: true });
    const { port } = server.address() as { port: number };
    writePrivateFile(portPath, portFileContent(port, process.pid));
    return { server, endpoint: { kind: "tcp", host: loopback, port }, forget: forgetting(portPath) };
  }
  rmSync(portPath, { force: true });
  return { server, endpoint: { kind: "unix", path }, forget: forgetting(path) };
}

/** Checks the file first: the directory may have been deleted or moved, and another process may serve the new one. */
function forgetting(path: string): () => void {
  const made = lstatSync(path);
  return () => {
    try {
      const found = lstatSync(path, { throwIfNoEntry: false });
      if (found?.ino === made.ino && found.dev === made.dev) rmSync(path, { force: true });
    } catch {
      // The directory became read-only. Clients and the next start will notice that nothing listens.
    }
  };
}

/** False on file systems without sockets, such as exFAT and some shared folders. */
async function listensAt(path: string, server: Server): Promise<boolean> {
  // On close, Node removes the path that it was given, even if another process has created a new socket there. So the
  // socket is created under another name and renamed.
  const made = firstSocketPath(path);
  rmSync(made, { force: true });
  try {
    await listening(server, { path: made, backlog, exclusive: true });
    if (lstatSync(made).isSocket()) {
      // The directory is private already; this is for programs that check only the socket.
      chmodSync(made, 0o600);
      renameSync(made, path);
      return true;
    }
    // exFAT over FUSE creates a plain file, which accepts no connections.
    await new Promise((resolve) => server.close(resolve));
    rmSync(made, { force: true });
    return false;
  } catch (error) {
    const { code = "" } = (error as KronError).cause as NodeJS.ErrnoException;
    if (["EPERM", "ENOTSUP", "EOPNOTSUPP", "EINVAL"].includes(code)) return false;
    throw error;
  }
}

async function listening(server: Server, options: Parameters<Server["listen"]>[0] & object): Promise<void> {
  await once(server.listen(options), "listening").catch((cause: Error) => {
    throw new KronError("KRON_IPC_ENDPOINT", `Cannot listen: ${cause.message}`, { cause });
  });
}

/** Removes a socket only if nothing listens on it: a killed process has left it. */
async function removeStale(path: string, clock: Clock): Promise<void> {
  const found = await probe(path, clock);
  if (found === "ENOENT") return;
  if (found !== "ECONNREFUSED") {
    const message = `Expected no process to listen on ${path}, but a connection got: ${found}`;
    throw new KronError("KRON_IPC_ENDPOINT", message, {
      hint: "Find out which process holds it: it does not hold the lock of the directory",
    });
  }
  rmSync(path, { force: true });
}

/** What a connection to `path` gets. */
async function probe(path: string, clock: Clock): Promise<string> {
  const socket = connect(path);
  let found = "no answer";
  const answer = new Promise<void>((resolve) => {
    const note = (what: string): void => {
      found = what;
      resolve();
    };
    socket.once("connect", () => note("a listener"));
    socket.once("error", (error: NodeJS.ErrnoException) => note(error.code ?? error.message));
  });
  await within(clock, answer, probeMs);
  socket.destroy();
  return found;
}

/** The parts that all connections of a server share. */
interface ServerConnectionsParts {
  readonly identity: Pick<ServerHello, "uuid" | "mode">;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly limits: IpcLimits;
  /** Whether connections keep the process running. */
  readonly keepAlive: boolean;
}

/** How a connection is authenticated, and which methods it may call. */
interface Access {
  /** The shared token; undefined where the listener has already identified the client. */
  readonly token: Uint8Array | undefined;
  /** The port that the client must have dialled; 0 if there is none, or for any. */
  readonly port: number;
  /** Looked up for each request. */
  readonly methods: ReadonlyMap<string, IpcMethod>;
}

interface Client {
  readonly session: ServerSession;
  readonly connection: Connection;
}

function shuttingDown(): KronError {
  return new KronError("KRON_STOPPED", "The runtime is shutting down");
}

/** All connections of one server. */
class ServerConnections {
  readonly #parts: ServerConnectionsParts;
  readonly #clients = new Set<Client>();
  /** Refused connections that are still being sent the reason. */
  readonly #turnedAway = new Set<Socket>();
  readonly #unauthenticated: UnauthenticatedConnections;
  #epoch: number;
  #isClosing = false;
  #whenEmpty: () => void = () => undefined;

  constructor(parts: ServerConnectionsParts) {
    this.#parts = parts;
    const { unauthenticatedMax, helloMs, closeMs } = parts.limits;
    // A session times out each handshake step itself and tells the client why, so this timeout is only a backstop.
    const timeoutMs = 2 * (helloMs + closeMs);
    this.#unauthenticated = new UnauthenticatedConnections(parts.clock, {
      maxConnections: unauthenticatedMax,
      timeoutMs,
    });
    const start = parts.random.bytes(4);
    this.#epoch = new DataView(start.buffer, start.byteOffset, 4).getUint32(0);
  }

  /** Number of connections, including those that are not authenticated. */
  get count(): number {
    return this.#clients.size;
  }

  /**
   * Informs the clients, and resolves when all connections are closed, after about `closeMs` at the latest. New
   * connections are refused.
   */
  async close(): Promise<void> {
    this.#isClosing = true;
    const empty = new Promise<void>((resolve) => {
      this.#whenEmpty = resolve;
    });
    for (const { session } of this.#clients) session.close(shuttingDown());
    for (const socket of this.#turnedAway) socket.destroy();
    if (this.#clients.size === 0) return;
    // A client that reads nothing keeps its connection open. After twice its time, the connection is cut.
    const { clock, limits } = this.#parts;
    const cancel = clock.wakeAfter(limits.closeMs * 2, () => {
      for (const { connection } of this.#clients) connection.destroy();
    });
    await empty;
    cancel();
  }

  /** Accepts a connection, or refuses it with the reason. */
  accept(socket: Socket, access: Access): void {
    const { connectionsMax } = this.#parts.limits;
    if (this.#isClosing) this.#turnAway(socket, shuttingDown());
    else if (this.#clients.size < connectionsMax) this.#welcome(socket, access);
    else
      this.#turnAway(socket, new KronError("KRON_IPC_OVERLOADED", `Too many connections (limit: ${connectionsMax})`));
  }

  #welcome(socket: Socket, access: Access): void {
    const { identity, random, clock, logger, limits, keepAlive } = this.#parts;
    if (!keepAlive) socket.unref();
    this.#epoch = (this.#epoch + 1) >>> 0 || 1;
    if (access.token !== undefined) this.#unauthenticated.add(socket);
    const session = new ServerSession({
      limits,
      now: () => clock.monotonicMs(),
      report: (error, what) => logger.error({ error }, what),
      identity: { ...identity, pid: process.pid },
      random,
      ...access,
      epoch: this.#epoch,
      onAuthenticated: () => this.#unauthenticated.markAuthenticated(socket),
    });
    const onGone = (): void => {
      this.#clients.delete(client);
      const { endError } = session;
      if (endError !== undefined) logger.debug({ error: endError }, "A connection of the socket for commands ended");
      if (this.#clients.size === 0) this.#whenEmpty();
    };
    const connection = new Connection(socket, session, { clock, closeMs: limits.closeMs, onGone });
    const client: Client = { session, connection };
    this.#clients.add(client);
  }

  /**
   * Sends the reason, and closes the connection when the client has closed it or had time to read. With too many
   * refused connections, it closes at once.
   */
  #turnAway(socket: Socket, why: KronError): void {
    const { clock, limits } = this.#parts;
    socket.on("error", () => {
      // The refused client may have disconnected already.
    });
    const writer = new FrameWriter();
    writer.frame(FRAME_KIND.error, 0, 0, errorBody(why), limits.handshakeBytesMax);
    const bytes = writer.take();
    const isCrowded = this.#turnedAway.size >= limits.unauthenticatedMax;
    if (bytes === undefined || isCrowded) {
      socket.destroy();
      return;
    }
    this.#turnedAway.add(socket);
    const cancel = clock.wakeAfter(limits.closeMs, () => socket.destroy(), false);
    socket.on("close", () => {
      cancel();
      this.#turnedAway.delete(socket);
    });
    // Input is read and ignored: closing with unread input would discard the sent reason.
    socket.resume();
    socket.end(bytes);
  }
}
