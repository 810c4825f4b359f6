/**
 * A client of the runtime that holds a data directory: used by the command line and by apps under a supervisor.
 */

import { randomBytes } from "node:crypto";
import { realpathSync } from "node:fs";
import { connect, type Socket } from "node:net";
import type { Clock, Link } from "../ports.ts";
import { codeOf, isKronError, KronError } from "../primitives/errors.ts";
import { pause, within } from "../system/waiting.ts";
import {
  type CallExchange,
  ClientSession,
  cancelledBy,
  type LinkExchange,
  type StreamExchange,
} from "./client-session.ts";
import { Connection } from "./connection.ts";
import { findEndpoint, type IpcEndpoint, isPrivateDirectory, readToken } from "./endpoint.ts";
import {
  CHANNEL,
  deadlineMsMax,
  defaultLimits,
  type IpcLimits,
  nonceBytes,
  protocolError,
  protocolMax,
  protocolMin,
  type ServerHello,
} from "./protocol.ts";
import type { EndListener } from "./session.ts";

/** How a call may end early. */
export interface CallOptions {
  /** Default 30 s; 0 for no deadline. */
  readonly deadlineMs?: number;
  readonly signal?: AbortSignal;
}

/** How a stream is read. */
export interface StreamOptions {
  /** Maximum number of unread items; default 256. */
  readonly window?: number;
  readonly signal?: AbortSignal;
}

/** A link, and the reply of the server to its opening. */
export interface OpenedLink {
  readonly link: Link;
  readonly reply: unknown;
}

type Ending = "channel" | "answered" | "failed";

/** What the server has sent about itself. */
export type IpcServerInfo = Pick<ServerHello, "uuid" | "mode" | "pid">;

const callMs = 30_000;
const windowDefault = 256;
const never = Number.POSITIVE_INFINITY;

/** One connection to the server of a directory. */
export class IpcClient {
  readonly server: IpcServerInfo;
  readonly #session: ClientSession;
  readonly #dialled: Dialled;
  readonly #clock: Clock;

  private constructor(dialled: Dialled, clock: Clock) {
    const { uuid, mode, pid } = dialled.server;
    this.server = { uuid, mode, pid };
    this.#session = dialled.session;
    this.#dialled = dialled;
    this.#clock = clock;
  }

  /**
   * Connects to the server of `directory`. Rejects with `KRON_UNREACHABLE` when nothing listens or answers,
   * `KRON_UNAUTHORIZED` when it does not know the token, `KRON_IPC_VERSION`, `KRON_IPC_FOREIGN`, `KRON_TOKEN_INVALID`,
   * `KRON_DIR_UNUSABLE`, `KRON_IPC_ENDPOINT`, or with the error that the server sent.
   */
  static async connect(directory: string, options: IpcClientOptions): Promise<IpcClient> {
    return new IpcClient(await dial(directory, options), options.clock);
  }

  /**
   * Opens a session over a connection on which both sides are known already. Rejects with `KRON_UNREACHABLE`,
   * `KRON_IPC_VERSION`, or the error that the server sent.
   */
  static async over(socket: Socket, options: IpcClientOptions): Promise<IpcClient> {
    const { clock, deadlineMs = connectMs } = options;
    const late = () => new KronError("KRON_UNREACHABLE", `The server did not answer within ${deadlineMs} ms`);
    const opening = openSession(socket, undefined, 0, options);
    const dialled = await openedWithin(opening, clock, deadlineMs, late).catch((error: unknown) => {
      throw refusal("that address", error);
    });
    return new IpcClient(dialled, clock);
  }

  /** Bytes that the socket has not taken yet. */
  get queuedBytes(): number {
    return this.#session.queuedBytes;
  }

  /**
   * Calls a method and returns its answer. Rejects with the method's own `KronError`; with `KRON_DEADLINE` or
   * `KRON_CANCELLED`; with `KRON_DISCONNECTED` when the connection ends first; with `KRON_PAYLOAD_INVALID` when the
   * parameters cannot be encoded.
   */
  call(method: string, params: unknown = null, options: CallOptions = {}): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const answered = (value: unknown): boolean => {
        resolve(value);
        return true;
      };
      const exchange = { channel: CHANNEL.call, ...this.#request(method, params, options), answered, failed: reject };
      this.#begin(exchange, options.signal);
    });
  }

  /**
   * Opens a stream of items. When the stream fails, the iterator rejects once with its error. Leaving a `for await`
   * loop cancels the request.
   */
  stream(method: string, params: unknown = null, options: StreamOptions = {}): AsyncIterableIterator<unknown> {
    const { window = windowDefault, signal } = options;
    const { requests } = this.#session;
    let forget: () => void = () => undefined;
    const stream = new ClientStream(requests, { method, params, window }, () => forget());
    if (signal !== undefined) {
      const cancel = (): void => stream.cancel(cancelledBy(signal));
      forget = () => signal.removeEventListener("abort", cancel);
      if (signal.aborted) {
        cancel();
        return stream;
      }
      signal.addEventListener("abort", cancel, { once: true });
    }
    requests.begin(stream);
    return stream;
  }

  /** Opens a link. Resolves with the server's reply; messages may arrive at once. Rejects as `call` does. */
  link(method: string, params: unknown = null, options: CallOptions = {}): Promise<OpenedLink> {
    return new Promise((resolve, reject) => {
      const exchange: LinkExchange = {
        channel: CHANNEL.link,
        ...this.#request(method, params, options),
        link: undefined,
        answered: (reply) => {
          // An open link has no deadline.
          exchange.deadlineAtMs = never;
          if (exchange.link !== undefined) resolve({ link: exchange.link, reply });
          return false;
        },
        failed: reject,
      };
      this.#begin(exchange, options.signal);
    });
  }

  /** Calls `listener` once, when the connection has ended; with `undefined` when it was closed normally. */
  onClose(listener: EndListener): void {
    this.#session.onClose(listener);
  }

  /** Closes the connection. Open requests fail with `KRON_DISCONNECTED`. Resolves when the socket is closed. */
  close(): Promise<void> {
    this.#session.close();
    return this.#dialled.gone;
  }

  #request(method: string, params: unknown, { deadlineMs = callMs }: CallOptions): Omit<CallExchange, Ending> {
    const ms = deadlineMs === 0 ? 0 : Math.min(deadlineMsMax, Math.max(1, Math.ceil(deadlineMs)));
    const deadlineAtMs = ms === 0 ? never : this.#clock.monotonicMs() + ms;
    return { method, params, window: 0, deadlineMs: ms, deadlineAtMs, seq: 0 };
  }

  #begin(exchange: CallExchange | LinkExchange, signal: AbortSignal | undefined): void {
    const { requests } = this.#session;
    if (signal === undefined) requests.begin(exchange);
    else if (signal.aborted) exchange.failed(cancelledBy(signal));
    else requests.begin(cancellable(exchange, signal, () => requests.giveUp(exchange)));
  }
}

/** Makes `signal` cancel `exchange`, until that has an answer or has failed. */
function cancellable<T extends CallExchange | LinkExchange>(exchange: T, signal: AbortSignal, giveUp: () => void): T {
  const { answered, failed } = exchange;
  const cancel = (): void => {
    giveUp();
    failed(cancelledBy(signal));
  };
  const forget = (): void => signal.removeEventListener("abort", cancel);
  signal.addEventListener("abort", cancel, { once: true });
  exchange.answered = (value) => {
    forget();
    return answered(value);
  };
  exchange.failed = (error) => {
    forget();
    failed(error);
  };
  return exchange;
}

const connectMs = 5_000;
/** Wait before a busy endpoint is tried again. */
const busyMs = 20;

/** Connects to the server of `directory`; rejects as `IpcClient.connect` does. */
async function dial(directory: string, options: IpcClientOptions): Promise<Dialled> {
  const endpoint = isPrivateDirectory(directory) ? findEndpoint(realpathSync(directory)) : undefined;
  const token = endpoint === undefined ? undefined : readToken(directory);
  if (endpoint === undefined || token === undefined) throw unreachable(directory, "no process serves it");
  const deadlineMs = options.deadlineMs ?? connectMs;
  const { clock } = options;
  const dueMs = clock.monotonicMs() + deadlineMs;
  for (;;) {
    try {
      return await tryOnce(directory, endpoint, token, dueMs, options);
    } catch (error) {
      // The queue of a Unix socket can be full for a moment, when many clients connect at once.
      if (!isBusy(error) || clock.monotonicMs() + busyMs >= dueMs) throw refusal(directory, error);
      await pause(clock, busyMs);
    }
  }
}

async function tryOnce(
  directory: string,
  endpoint: IpcEndpoint,
  token: Uint8Array,
  dueMs: number,
  options: IpcClientOptions,
): Promise<Dialled> {
  const { clock, deadlineMs = connectMs } = options;
  const port = endpoint.kind === "tcp" ? endpoint.port : 0;
  const socket = connect(
    endpoint.kind === "unix" ? { path: endpoint.path } : { host: endpoint.host, port, noDelay: true },
  );
  const opening = openSession(socket, token, port, options);
  const leftMs = Math.max(0, dueMs - clock.monotonicMs());
  return openedWithin(opening, clock, leftMs, () =>
    unreachable(directory, `it did not answer within ${deadlineMs} ms`),
  );
}

/** A connection that ended before it was open has carried no request, so the server counts as unreachable. */
function refusal(directory: string, error: unknown): unknown {
  // This process was frozen or busy, and can try again.
  if (isKronError(error, "KRON_IPC_PROTOCOL") && error.details?.fault === "slow") {
    return unreachable(directory, "this process was too slow", error);
  }
  if (!isKronError(error, "KRON_DISCONNECTED")) return error;
  const code = codeOf(error.cause);
  const why = typeof code === "string" ? `the connection failed (${code})` : "it hung up";
  return unreachable(directory, why, error);
}

function isBusy(error: unknown): boolean {
  return isKronError(error, "KRON_DISCONNECTED") && codeOf(error.cause) === "EAGAIN";
}

function unreachable(directory: string, why: string, cause?: unknown): KronError {
  return new KronError("KRON_UNREACHABLE", `No runtime answers for ${directory}: ${why}`, {
    cause,
    hint: "Start the application, or `kron runtime start`; or name another directory",
  });
}

/** What `ClientStream` needs from its client. */
interface StreamSource {
  grant(seq: number, count: number): void;
  giveUp(exchange: StreamExchange): void;
}

/** The request that opens a stream. */
interface StreamRequest {
  readonly method: string;
  readonly params: unknown;
  readonly window: number;
}

interface Reader {
  readonly resolve: (result: IteratorResult<unknown>) => void;
  readonly reject: (error: KronError) => void;
}

const done: IteratorResult<unknown> = { done: true, value: undefined };

/** Items of a stream, in order; at most `window` of them wait here. */
export class ClientStream implements AsyncIterableIterator<unknown>, StreamExchange {
  readonly channel = CHANNEL.stream;
  readonly method: string;
  readonly params: unknown;
  readonly window: number;
  readonly deadlineMs = 0;
  deadlineAtMs = Number.POSITIVE_INFINITY;
  seq = 0;
  readonly #source: StreamSource;
  readonly #onOver: () => void;
  #items: unknown[] = [];
  #from = 0;
  #readers: Reader[] = [];
  #credit: number;
  /** Items read since credit was last given. */
  #taken = 0;
  #end: "open" | "ended" | { readonly error: KronError } = "open";

  constructor(source: StreamSource, { method, params, window }: StreamRequest, onOver: () => void) {
    this.#source = source;
    this.#onOver = onOver;
    this.method = method;
    this.params = params;
    this.window = window;
    this.#credit = window;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<unknown>> {
    if (this.#from < this.#items.length) return Promise.resolve({ done: false, value: this.#take() });
    if (this.#end === "open") return new Promise((resolve, reject) => this.#readers.push({ resolve, reject }));
    if (this.#end === "ended") return Promise.resolve(done);
    const { error } = this.#end;
    // An iterator has ended after it failed.
    this.#end = "ended";
    return Promise.reject(error);
  }

  return(): Promise<IteratorResult<unknown>> {
    this.#items = [];
    this.#from = 0;
    if (this.#end === "open") {
      this.#source.giveUp(this);
      this.ended();
    }
    this.#end = "ended";
    return Promise.resolve(done);
  }

  /** The reader has cancelled the stream, for this reason. */
  cancel(error: KronError): void {
    if (this.#end !== "open") return;
    this.#source.giveUp(this);
    this.failed(error);
  }

  items(items: readonly unknown[]): void {
    this.#credit -= items.length;
    if (this.#credit < 0) throw protocolError("Expected no more items than there was credit for", { fault: "credit" });
    for (const item of items) {
      const reader = this.#readers.shift();
      if (reader === undefined) this.#items.push(item);
      else {
        this.#count();
        reader.resolve({ done: false, value: item });
      }
    }
  }

  ended(): void {
    if (this.#end !== "open") return;
    this.#end = "ended";
    this.#onOver();
    for (const { resolve } of this.#readers.splice(0)) resolve(done);
  }

  failed(error: KronError): void {
    if (this.#end !== "open") return;
    this.#onOver();
    const [first, ...others] = this.#readers.splice(0);
    this.#end = first === undefined ? { error } : "ended";
    first?.reject(error);
    for (const { resolve } of others) resolve(done);
  }

  answered(): boolean {
    throw protocolError("Expected items of a stream, got an answer");
  }

  #take(): unknown {
    const item = this.#items[this.#from];
    this.#from += 1;
    if (this.#from === this.#items.length) {
      this.#items = [];
      this.#from = 0;
    }
    this.#count();
    return item;
  }

  /** Credit is given in steps of half a window, so that one frame covers many items. */
  #count(): void {
    this.#taken += 1;
    if (this.#taken * 2 < this.window || this.#end !== "open") return;
    this.#source.grant(this.seq, this.#taken);
    this.#credit += this.#taken;
    this.#taken = 0;
  }
}

/** What `IpcClient` needs. */
export interface IpcClientOptions {
  readonly clock: Clock;
  /** How long connecting may take; default 5 s. */
  readonly deadlineMs?: number;
  readonly limits?: Partial<IpcLimits>;
  /**
   * Receives errors that belong to no request, such as from a listener; default: they are thrown in a turn of their
   * own.
   */
  readonly report?: (error: unknown, what: string) => void;
  /** Whether the connection keeps the process running; default true. */
  readonly keepAlive?: boolean;
}

/** An open session. */
export interface Dialled {
  readonly server: ServerHello;
  readonly session: ClientSession;
  /** Resolves when its socket is closed. */
  readonly gone: Promise<void>;
}

/** A session that is being opened. */
export interface Opening {
  /** Rejects with the error that ended the session before it was open. */
  readonly opened: Promise<Dialled>;
  destroy(): void;
}

/**
 * Opens a session over a socket, which may still be connecting. `token` is undefined where the connection itself
 * identifies both sides. `port` is the port that the client dialled, 0 where it does not matter.
 */
function openSession(socket: Socket, token: Uint8Array | undefined, port: number, options: IpcClientOptions): Opening {
  const { clock } = options;
  const limits = { ...defaultLimits, ...options.limits };
  if (options.keepAlive === false) socket.unref();
  let onGone: () => void = () => undefined;
  const gone = new Promise<void>((resolve) => {
    onGone = resolve;
  });
  const opened = new Promise<Dialled>((resolve, reject) => {
    const session: ClientSession = new ClientSession({
      limits,
      now: () => clock.monotonicMs(),
      report: options.report ?? throwLater,
      token,
      hello: { protocolMin, protocolMax, pid: process.pid, port, nonce: new Uint8Array(randomBytes(nonceBytes)) },
      onOpen: (server) => resolve({ server, session, gone }),
      onEnd: (error) => reject(error ?? new KronError("KRON_DISCONNECTED", "The connection was closed")),
    });
    new Connection(socket, session, { clock, closeMs: limits.closeMs, onGone });
  });
  return { opened, destroy: () => socket.destroy() };
}

/** Waits for the session to be open. After `ms` it ends the session and rejects with the error from `late`. */
async function openedWithin(
  { opened, destroy }: Opening,
  clock: Clock,
  ms: number,
  late: () => KronError,
): Promise<Dialled> {
  try {
    const settled = opened.catch(() => undefined);
    if (await within(clock, settled, ms)) return await opened;
    throw late();
  } catch (error) {
    destroy();
    throw error;
  }
}

function throwLater(error: unknown): void {
  queueMicrotask(() => {
    throw error;
  });
}
