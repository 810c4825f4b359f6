/**
 * Node loads this file before the code of a supervised app. It makes servers listen on the supervisor's sockets,
 * reports when the app listens or is up, and closes its servers when another process takes over (`app-channel.ts`).
 *
 * Node derives the final arguments of `listen()` and passes them to `_listen2`, whose name it keeps for code that wraps
 * it. `node:cluster` is not used: its processes cannot lead a process group, an app that uses it itself would not be
 * the primary, and connections would pass through the supervisor.
 */

import type { Server as HttpServer, ServerResponse } from "node:http";
import type { ListenOptions, Server as NetServer } from "node:net";

import type { AppMessage, Binding, ReadyRule, SupervisorMessage } from "./app-channel.ts" with {
  "resolution-mode": "import",
};

const { fstatSync } = require("node:fs") as typeof import("node:fs");
const { Server: NodeServer } = require("node:net") as typeof import("node:net");

interface Server extends NetServer {
  _handle?: { fchmod?(mode: number): number };
  _listen2(
    this: Server,
    address: string | null,
    port: number,
    addressType: number,
    backlog: unknown,
    fd: unknown,
    flags: number | undefined,
  ): void;
}

/** The same as in `app-channel.ts` and `supervision.ts`, which are ES modules. */
const channelVariable = "KRON_APP_CHANNEL";
const supervisionVariable = "KRON_SUPERVISED";
/** Names the pipes to the supervisor, for forks of the app. */
const outputVariable = "KRON_APP_OUTPUT";
/** Idle connections are closed after this time. A request that arrives earlier is answered with `connection: close`. */
const idleMs = 1_000;
const checkMs = 1_000;
const busyMsMax = 100;
const isWindows = process.platform === "win32";

const rule = process.env[channelVariable];
// Child processes of the app may load this file too, and have another parent.
delete process.env[channelVariable];
if (rule !== undefined && process.connected) {
  const { whenListening, whenIdle, withKron } = JSON.parse(rule) as ReadyRule;
  if (whenIdle) tellWhenIdle(withKron === true);
  shareSockets(() => send({ kron: "listening", isReady: whenListening && !usesKron() }));
  process.env[outputVariable] = [1, 2].map(identityOf).join(" ");
  passTermAsInt();
}
writeOutputAtOnce();

/**
 * Node writes to a pipe asynchronously, and `process.exit()` drops what waits. So writes to the supervisor block; it always reads. A fork
 * of the app does the same, as it shares these pipes, and Node changes their mode for both when it opens them.
 */
function writeOutputAtOnce(): void {
  const ofSupervisor = process.env[outputVariable]?.split(" ") ?? [];
  for (const file of [1, 2]) {
    if (!ofSupervisor.includes(identityOf(file))) continue;
    const stream = (file === 1 ? process.stdout : process.stderr) as { _handle?: { setBlocking?(is: boolean): void } };
    stream._handle?.setBlocking?.(true);
  }
}

function identityOf(file: number): string {
  const { dev, ino } = fstatSync(file, { bigint: true });
  return `${dev}:${ino}`;
}

/** pm2 ends an app with SIGINT. While the app listens to SIGINT and not to SIGTERM, it gets SIGTERM as SIGINT. */
function passTermAsInt(): void {
  const pass = (): void => void process.emit("SIGINT", "SIGINT");
  const update = (): void => {
    // The package signal-exit listens to both, and only waits for the end of the process.
    const waiting = [
      Reflect.get(globalThis, Symbol.for("signal-exit emitter")),
      Reflect.get(process, "__signal_exit_emitter__"),
    ]
      .map((emitter?: { readonly count?: number }) => emitter?.count ?? 0)
      .reduce((one, other) => one + other);
    const own = (signal: NodeJS.Signals): number =>
      process.listeners(signal).filter((one) => one !== pass).length - waiting;
    if (own("SIGINT") <= 0 || own("SIGTERM") > 0) process.off("SIGTERM", pass);
    else if (!process.listeners("SIGTERM").includes(pass)) process.on("SIGTERM", pass);
  };
  const changed = (name: string | symbol): void => {
    if (name === "SIGINT" || name === "SIGTERM") queueMicrotask(update);
  };
  process.on("newListener", changed).on("removeListener", changed);
}

/** Kron removes the variable when it is loaded. */
function usesKron(): boolean {
  return process.env[supervisionVariable] === undefined;
}

/** An app counts as loaded after one nearly idle second, however slow the machine is. */
function tellWhenIdle(withKron: boolean): void {
  const { eventLoopUtilization } = performance;
  let before = eventLoopUtilization();
  const check = setInterval(() => {
    const { active } = eventLoopUtilization(before);
    before = eventLoopUtilization();
    if (active > busyMsMax) return;
    clearInterval(check);
    if (withKron || !usesKron()) send({ kron: "up" });
  }, checkMs).unref();
}

function shareSockets(listening: () => void): void {
  const prototype = NodeServer.prototype as unknown as Server;
  const listen = prototype._listen2;
  const listenAny = prototype.listen;
  /** The access rights of Unix sockets. Node sets them only if the socket exists at once. */
  const modes = new WeakMap<Server, number>();
  const servers = new Map<string, Server>();
  const waiting = new Map<string, (socket: unknown) => void>();
  let isHeard = false;

  prototype.listen = function (this: Server, ...args: unknown[]) {
    const { readableAll, writableAll } = Object(args[0]) as ListenOptions;
    modes.set(this, (readableAll === true ? 1 : 0) + (writableAll === true ? 2 : 0));
    return listenAny.apply(this, args as [undefined]);
  };

  prototype._listen2 = function (address, port, addressType, backlog, fd, flags) {
    const begin = (): boolean => {
      listen.call(this, address, port, addressType, backlog, fd, flags);
      if (this._handle) listening();
      return Boolean(this._handle);
    };
    const binding: Binding = [address, port, addressType, flags];
    // Each port 0 gets another port. The first server of every process shares one, the second another, and so on.
    let count = 0;
    while (port === 0 && servers.has(JSON.stringify([...binding, count]))) count += 1;
    const key = JSON.stringify([...binding, count]);
    // The server has a socket already, or is the second on the same port, which must fail. On Windows, pipes cannot be
    // shared.
    const isOwn = this._handle || typeof fd === "number" || servers.has(key) || (port === -1 && isWindows);
    if (isOwn || !process.connected) {
      begin();
      return;
    }
    const closed = (): void => {
      this.off("close", closed);
      servers.delete(key);
      send({ kron: "closed", key });
    };
    servers.set(key, this);
    this.on("close", closed);
    waiting.set(key, (socket) => {
      // The server may have been closed meanwhile.
      if (servers.get(key) !== this) return;
      if (socket !== undefined) this._handle = socket as object;
      if (!begin()) closed();
      else if (port === -1 && modes.get(this)) this._handle?.fchmod?.(modes.get(this) ?? 0);
    });
    if (!isHeard) process.on("message", hear);
    isHeard = true;
    process.channel?.ref();
    send({ kron: "bind", key, binding });
  };

  function hear(message: SupervisorMessage | undefined, socket: unknown): void {
    if (message?.kron === "leave")
      void Promise.all([...servers.values()].map(leave)).then(() => send({ kron: "left" }));
    if (message?.kron !== "socket") return;
    const answered = waiting.get(message.key);
    waiting.delete(message.key);
    // Listening for messages must not keep the process running.
    if (waiting.size === 0) process.channel?.unref();
    answered?.(socket);
  }
}

/** Takes no more connections. Resolves when the last existing one has ended. */
function leave(server: NetServer): Promise<void> {
  const closed = new Promise<void>((resolve) => server.once("close", resolve));
  // Not the `close` of HTTP servers: it ends idle connections at once, while a request may be arriving.
  NodeServer.prototype.close.call(server);
  // The app closes the server too when it is told to end. A second `close` must not be an error.
  server.close = (done) => {
    void closed.then(() => done?.());
    return server;
  };
  if ("closeIdleConnections" in server) {
    server.prependListener("request", (_request, response: ServerResponse) => {
      response.setHeader("connection", "close");
    });
    // Responses in progress: without `connection: close`, clients would send another request over a connection that
    // will end.
    for (const { server: own, _httpMessage: response } of activeHandles()) {
      if (own === server && response?.headersSent === false) response.setHeader("connection", "close");
    }
    const sweep = setInterval(() => (server as HttpServer).closeIdleConnections(), idleMs);
    void closed.then(() => clearInterval(sweep));
  }
  return closed;
}

interface Socket {
  readonly server?: NetServer;
  /** The current response. */
  readonly _httpMessage?: ServerResponse | null;
}

function activeHandles(): readonly Socket[] {
  return (process as unknown as { _getActiveHandles(): readonly Socket[] })._getActiveHandles();
}

function send(message: AppMessage): void {
  // Without a supervisor there is nothing to report to.
  if (process.connected) process.send?.(message, undefined, undefined, () => undefined);
}
