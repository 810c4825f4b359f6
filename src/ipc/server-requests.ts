/** Dispatches one client's requests, and guarantees that each one completes exactly once, whatever its method does. */

import { FRAME_KIND } from "../journal/format/frame.ts";
import { ChurnMap } from "../primitives/churn-map.ts";
import { quote } from "../primitives/describe.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { isThenable } from "../system/waiting.ts";
import type { FrameWriter, IncomingFrame } from "./frames.ts";
import type { IpcCall, IpcMethod, IpcPeer, IpcStream } from "./methods.ts";
import {
  CHANNEL,
  type Channel,
  checkFieldCount,
  errorBody,
  inFlightLimit,
  maxReplyBytes,
  parseCredit,
  parseErrorFrame,
  parseMessages,
  parseRequest,
  protocolError,
  type Request,
  toKronError,
} from "./protocol.ts";
import {
  type ErrorReporter,
  type LinkCarrier,
  SessionLink,
  type SessionOptions,
  unexpectedFrameError,
} from "./session.ts";

export interface RequestsOptions extends SessionOptions {
  readonly methods: ReadonlyMap<string, IpcMethod>;
  readonly peer: IpcPeer;
  readonly writer: FrameWriter;
  readonly wake: () => void;
  /** Whether streams should pause because too much output is queued. */
  readonly isCongested: () => boolean;
}

/** A request whose last frame hasn't been sent, or whose method hasn't settled. */
type OpenRequest = { isPending: boolean } & (
  | { readonly channel: typeof CHANNEL.call; readonly call: ServerCall }
  | { readonly channel: typeof CHANNEL.stream; readonly call: ServerStream }
  | { readonly channel: typeof CHANNEL.link; readonly call: ServerCall; readonly link: SessionLink; isOpening: boolean }
);

const channels = { unary: CHANNEL.call, stream: CHANNEL.stream, link: CHANNEL.link } as const;
const never = Number.POSITIVE_INFINITY;

/** Tracks all requests on one connection. */
export class ServerRequests implements LinkCarrier, StreamCarrier {
  readonly #options: RequestsOptions;
  readonly report: ErrorReporter;
  readonly #open = new ChurnMap<number, OpenRequest>();
  /** The open requests that are streams. There are few, so we check all of them whenever output space frees up. */
  readonly #streams = new Set<number>();
  /**
   * Responses that are waiting for output space, by request. A burst of large ones would otherwise overflow the
   * connection.
   */
  readonly #heldResponses = new Map<number, unknown>();
  /** The calls in flight that have no deadline. */
  readonly #waits = new Set<number>();
  #isClosed = false;
  #lastSeq = 0;
  /** Requests that are finished from the client's point of view, but whose methods are still running. */
  #lingering = 0;
  /** No later than the earliest deadline. It may belong to a request that has since finished. */
  #deadlineMs = never;

  constructor(options: RequestsOptions) {
    this.#options = options;
    this.report = options.report;
  }

  get inFlight(): number {
    return this.#open.size + this.#lingering;
  }

  get deadlineMs(): number {
    return this.#deadlineMs;
  }

  get queuedBytes(): number {
    return this.#options.writer.queuedBytes;
  }

  get isCongested(): boolean {
    return this.#options.isCongested();
  }

  /** Handles a frame from an authenticated client. Throws `KRON_IPC_PROTOCOL`. */
  handle(frame: IncomingFrame): void {
    if (frame.kind === FRAME_KIND.request) {
      this.#request(frame);
      return;
    }

    const { kind, seq } = frame;
    if (seq === 0 || seq > this.#lastSeq) throw unexpectedFrameError(frame);
    const open = this.#open.get(seq);
    // A finished request can still receive frames that the client sent before it found out.
    if (open !== undefined && open.channel !== frame.channel) throw unexpectedFrameError(frame);

    switch (kind) {
      case FRAME_KIND.cancel:
        checkFieldCount(frame.body, 0, "a CANCEL frame");
        if (open !== undefined) this.#cancel(seq, open, cancelledError());
        return;
      case FRAME_KIND.credit: {
        if (frame.channel !== CHANNEL.stream) throw unexpectedFrameError(frame);
        const count = parseCredit(frame.body, this.#options.limits.maxWindow);
        if (open?.channel === CHANNEL.stream) this.#guard(open, () => open.call.grant(count));
        return;
      }
      case FRAME_KIND.messages: {
        if (frame.channel !== CHANNEL.link) throw unexpectedFrameError(frame);
        const messages = parseMessages(frame.body);
        if (open?.channel === CHANNEL.link) open.link.receive(messages, frame.bodyBytes);
        return;
      }
      case FRAME_KIND.close:
        if (frame.channel !== CHANNEL.link) throw unexpectedFrameError(frame);
        this.#closedByClient(seq, open, frame.body);
        return;
      default:
        throw unexpectedFrameError(frame);
    }
  }

  /** Cancels the requests whose deadline has passed. */
  expire(now: number): void {
    let earliest = never;
    for (const [seq, open] of this.#open) {
      const at = open.channel === CHANNEL.link && !open.isOpening ? never : open.call.deadlineAtMs;
      if (at <= now)
        this.#cancel(seq, open, new KronError("KRON_REQUEST_TIMEOUT", "The request's deadline has passed"));
      else if (at < earliest) earliest = at;
    }
    this.#deadlineMs = earliest;
  }

  /** Call when output space frees up, to send the held responses and let streams send more items. */
  resumeSending(): void {
    for (const [seq, value] of this.#heldResponses) {
      if (this.isCongested) return;
      this.#finishCall(seq, value);
    }

    for (const seq of this.#streams) {
      const open = this.#open.get(seq);
      if (open?.channel === CHANNEL.stream) this.#guard(open, () => open.call.resumeSending());
      if (this.isCongested) return;
    }
  }

  /** Call when the connection has closed. Aborts all requests without sending anything. */
  abandon(reason: KronError, error: KronError | undefined): void {
    this.#isClosed = true;
    for (const [seq, open] of [...this.#open]) {
      this.#remove(seq);
      if (open.channel === CHANNEL.link) open.link.closed(error);
      if (open.channel === CHANNEL.stream) open.call.closed(reason);
      else open.call.abort(reason);
    }
  }

  sendItem(seq: number, item: unknown): void {
    this.#options.writer.append(FRAME_KIND.items, seq, CHANNEL.stream, item, maxReplyBytes);
    this.#options.wake();
  }

  sendMessage(seq: number, message: readonly unknown[]): void {
    if (!this.#open.has(seq)) return;
    this.#options.writer.append(FRAME_KIND.messages, seq, CHANNEL.link, message, maxReplyBytes);
    this.#options.wake();
  }

  finishStream(seq: number, error: KronError | undefined): void {
    if (!this.#remove(seq)) return;
    if (error !== undefined) this.#sendError(seq, CHANNEL.stream, error);
    else this.#send(FRAME_KIND.end, seq, CHANNEL.stream, []);
  }

  closeLink(seq: number, error: KronError | undefined): void {
    const open = this.#open.get(seq);
    if (open?.channel !== CHANNEL.link) return;

    this.#remove(seq);
    // The client is still waiting for the reply to its opening request, so send the error as that reply.
    if (open.isOpening) this.#sendError(seq, CHANNEL.link, error ?? linkClosedError());
    else this.#send(FRAME_KIND.close, seq, CHANNEL.link, error === undefined ? [] : errorBody(error));
  }

  #request(frame: IncomingFrame): void {
    const { seq } = frame;
    const { limits, methods, now } = this.#options;
    if (seq !== this.#lastSeq + 1) {
      throw protocolError(`Expected request ${this.#lastSeq + 1}, got ${seq}`, { fault: "seq" });
    }
    if (frame.channel > CHANNEL.link) throw unexpectedFrameError(frame);
    const channel = frame.channel as Channel;
    const request = parseRequest(frame.body, channel, limits.maxWindow);
    this.#lastSeq = seq;

    const method = methods.get(request.method);
    if (method === undefined || channels[method.kind] !== channel) {
      this.#sendError(seq, channel, unknownMethod(request.method, method));
      return;
    }
    if (this.inFlight >= inFlightLimit(limits, this.#waits.size)) {
      const message = `Too many requests in flight (limit: ${limits.maxInFlight})`;
      this.#sendError(seq, channel, new KronError("KRON_IPC_OVERLOADED", message));
      return;
    }

    const deadlineAtMs = request.deadlineMs === 0 ? never : now() + request.deadlineMs;
    if (method.kind === "unary") this.#call(seq, method, request, deadlineAtMs);
    else if (method.kind === "stream") this.#openStream(seq, method, request, deadlineAtMs);
    else this.#openLink(seq, method, request, deadlineAtMs);
  }

  #call(seq: number, method: IpcMethod & { kind: "unary" }, request: Request, deadlineAtMs: number): void {
    const call = new ServerCall(this.#options.peer, deadlineAtMs);
    let result: unknown;
    try {
      result = method.call(request.params, call);
    } catch (thrown) {
      this.#sendError(seq, CHANNEL.call, this.#toClientError(thrown, request.method));
      return;
    }

    // A synchronous response can't be cancelled, so there's no need to track the request.
    if (!isThenable(result)) {
      this.#respond(seq, CHANNEL.call, result);
      return;
    }

    const open: OpenRequest = { channel: CHANNEL.call, call, isPending: false };
    this.#add(seq, open);
    if (deadlineAtMs === never) this.#waits.add(seq);
    this.#awaitMethod(
      result,
      seq,
      open,
      (value) => this.#finishCall(seq, value),
      (thrown) => {
        const error = this.#toClientError(thrown, request.method);
        if (this.#remove(seq)) this.#sendError(seq, CHANNEL.call, error);
      },
    );
  }

  #finishCall(seq: number, value: unknown): void {
    if (this.queuedBytes > maxReplyBytes / 2 && this.#open.has(seq)) this.#heldResponses.set(seq, value);
    else if (this.#remove(seq)) this.#respond(seq, CHANNEL.call, value);
  }

  #openStream(seq: number, method: IpcMethod & { kind: "stream" }, request: Request, deadlineAtMs: number): void {
    const { peer, limits } = this.#options;
    const call = new ServerStream(this, seq, peer, deadlineAtMs, request.window, limits.maxWindow);
    const open: OpenRequest = { channel: CHANNEL.stream, call, isPending: false };
    this.#add(seq, open);

    const onError = (thrown: unknown): void => call.fail(this.#toClientError(thrown, request.method));
    try {
      const opened: unknown = method.open(request.params, call);
      if (!isThenable(opened)) return;
      this.#awaitMethod(opened, seq, open, () => undefined, onError);
    } catch (thrown) {
      onError(thrown);
    }
  }

  #openLink(seq: number, method: IpcMethod & { kind: "link" }, request: Request, deadlineAtMs: number): void {
    const { peer, limits } = this.#options;
    const link = new SessionLink(this, seq, limits.maxBufferedBytes);
    const call = new ServerCall(peer, deadlineAtMs);
    const open: OpenRequest = { channel: CHANNEL.link, call, link, isOpening: true, isPending: false };
    this.#add(seq, open);

    const opened = (reply: unknown): void => {
      if (this.#open.get(seq) !== open) return;
      open.isOpening = false;
      this.#respond(seq, CHANNEL.link, reply);
    };
    const onError = (thrown: unknown): void => link.fail(this.#toClientError(thrown, request.method));

    try {
      const reply = method.open(request.params, link, peer);
      if (isThenable(reply)) this.#awaitMethod(reply, seq, open, opened, onError);
      else opened(reply);
    } catch (thrown) {
      onError(thrown);
    }
  }

  #add(seq: number, open: OpenRequest): void {
    this.#open.set(seq, open);
    if (open.channel === CHANNEL.stream) this.#streams.add(seq);

    const { deadlineAtMs } = open.call;
    if (deadlineAtMs >= this.#deadlineMs) return;
    this.#deadlineMs = deadlineAtMs;
    this.#options.wake();
  }

  /** Removes a request whose last frame was sent or isn't needed. Returns false if it was already removed. */
  #remove(seq: number): boolean {
    const open = this.#open.get(seq);
    if (open === undefined) return false;

    this.#open.delete(seq);
    this.#heldResponses.delete(seq);
    if (open.channel === CHANNEL.stream) this.#streams.delete(seq);
    if (open.isPending) this.#lingering += 1;
    else this.#waits.delete(seq);
    return true;
  }

  /** Awaits a method. It counts as in flight until it settles, even if the client has stopped waiting. */
  #awaitMethod(
    promise: PromiseLike<unknown>,
    seq: number,
    open: OpenRequest,
    done: (value: unknown) => void,
    failed: (thrown: unknown) => void,
  ): void {
    open.isPending = true;
    // The method may have ended its stream or link before returning the promise.
    if (this.#open.get(seq) !== open) this.#lingering += 1;
    const settled = (): void => {
      open.isPending = false;
      if (this.#open.get(seq) === open) return;
      this.#lingering -= 1;
      this.#waits.delete(seq);
    };

    promise.then(
      (value) => {
        settled();
        done(value);
      },
      (thrown) => {
        settled();
        failed(thrown);
      },
    );
  }

  #cancel(seq: number, open: OpenRequest, reason: KronError): void {
    if (open.channel === CHANNEL.stream) open.call.fail(reason);
    else if (open.channel === CHANNEL.link) open.link.fail(reason);
    else if (this.#remove(seq)) this.#sendError(seq, CHANNEL.call, reason);
    open.call.abort(reason);
  }

  #closedByClient(seq: number, open: OpenRequest | undefined, body: readonly unknown[]): void {
    const error = body.length === 0 ? undefined : parseErrorFrame(body);
    if (open?.channel !== CHANNEL.link) return;

    // The client needs an acknowledgment to know that no more frames will follow.
    this.closeLink(seq, undefined);
    open.link.closed(error);
    open.call.abort(error ?? linkClosedError());
  }

  /** Runs a stream method's code, failing the stream if it throws. */
  #guard(open: OpenRequest & { channel: typeof CHANNEL.stream }, call: () => void): void {
    try {
      call();
    } catch (thrown) {
      if (isKronError(thrown, "KRON_IPC_PROTOCOL")) throw thrown;
      open.call.fail(this.#toClientError(thrown, "(stream callback)"));
    }
  }

  /** Converts a thrown value to the error for the client, and reports it if it was unexpected. */
  #toClientError(thrown: unknown, method: string): KronError {
    if (!isKronError(thrown)) this.report(thrown, `Method ${method} failed`);
    return toKronError(thrown);
  }

  #respond(seq: number, channel: Channel, value: unknown): void {
    if (this.#isClosed) return;
    try {
      this.#options.writer.frame(FRAME_KIND.response, seq, channel, [value], maxReplyBytes);
    } catch (thrown) {
      this.report(thrown, "Failed to send a method's response");
      if (channel === CHANNEL.link) this.#rejectLink(seq, toKronError(thrown));
      else this.#sendError(seq, channel, toKronError(thrown));
      return;
    }
    this.#options.wake();
  }

  #rejectLink(seq: number, error: KronError): void {
    const open = this.#open.get(seq);
    if (open?.channel !== CHANNEL.link) return;
    open.isOpening = true;
    open.link.fail(error);
  }

  #sendError(seq: number, channel: Channel, error: KronError): void {
    this.#send(FRAME_KIND.error, seq, channel, errorBody(error));
  }

  #send(kind: number, seq: number, channel: Channel, body: readonly unknown[]): void {
    // A method may close the connection before it returns or throws.
    if (this.#isClosed) return;
    this.#options.writer.frame(kind, seq, channel, body, maxReplyBytes);
    this.#options.wake();
  }
}

function unknownMethod(name: string, method: IpcMethod | undefined): KronError {
  const problem = method === undefined ? "doesn't exist on this server" : `is a ${method.kind} method on this server`;
  return new KronError("KRON_IPC_METHOD_UNKNOWN", `Method ${quote(name)} ${problem}`, {
    hint: "Make sure both processes use the same Kron version",
  });
}

function cancelledError(): KronError {
  return new KronError("KRON_CANCELLED", "The client cancelled the request");
}

function linkClosedError(): KronError {
  return new KronError("KRON_CANCELLED", "The link was closed");
}

/** A call's context. The abort signal is created lazily, since few methods use it. */
class ServerCall implements IpcCall {
  readonly peer: IpcPeer;
  readonly deadlineAtMs: number;
  #controller: AbortController | undefined;
  #reason: KronError | undefined;

  constructor(peer: IpcPeer, deadlineAtMs: number) {
    this.peer = peer;
    this.deadlineAtMs = deadlineAtMs;
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#reason !== undefined) this.#controller.abort(this.#reason);
    }
    return this.#controller.signal;
  }

  abort(reason: KronError): void {
    this.#reason ??= reason;
    this.#controller?.abort(this.#reason);
  }
}

interface StreamCarrier {
  /** Whether streams should pause because too much output is queued. */
  readonly isCongested: boolean;
  sendItem(seq: number, item: unknown): void;
  /** Sends the stream's final frame and removes it. */
  finishStream(seq: number, error: KronError | undefined): void;
}

/** An `IpcStream` over a session. */
class ServerStream extends ServerCall implements IpcStream {
  readonly #carrier: StreamCarrier;
  readonly #seq: number;
  readonly #maxWindow: number;
  #granted: number;
  #isClosed = false;
  /** Whether a caller has seen that there's no credit, and so needs to be notified when there is. */
  #isAwaitingCredit = false;
  readonly #listeners: (() => void)[] = [];
  #waiters: (() => void)[] = [];

  constructor(
    carrier: StreamCarrier,
    seq: number,
    peer: IpcPeer,
    deadlineAtMs: number,
    window: number,
    maxWindow: number,
  ) {
    super(peer, deadlineAtMs);
    this.#carrier = carrier;
    this.#seq = seq;
    this.#granted = window;
    this.#maxWindow = maxWindow;
  }

  get #hasCredit(): boolean {
    const hasCredit = !this.#isClosed && !this.#carrier.isCongested && this.#granted > 0;
    if (!hasCredit) this.#isAwaitingCredit = true;
    return hasCredit;
  }

  push(item: unknown): boolean {
    if (!this.#hasCredit) return false;
    this.#carrier.sendItem(this.#seq, item);
    this.#granted -= 1;
    return true;
  }

  onCredit(listener: () => void): void {
    this.#listeners.push(listener);
  }

  ready(): Promise<void> {
    if (this.#isClosed || this.#hasCredit) return Promise.resolve();
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  end(): void {
    this.#finish(undefined);
  }

  fail(error: KronError): void {
    this.#finish(error);
  }

  /** Adds credit for `count` items. Throws `KRON_IPC_PROTOCOL` if that exceeds the maximum window. */
  grant(count: number): void {
    this.#granted += count;
    if (this.#granted > this.#maxWindow) throw protocolError(`Expected a window of at most ${this.#maxWindow}`);
    this.resumeSending();
  }

  /** Notifies waiting callers if there is credit. */
  resumeSending(): void {
    if (!this.#isAwaitingCredit || this.#isClosed || this.#granted === 0 || this.#carrier.isCongested) return;
    this.#isAwaitingCredit = false;
    this.#release();
    for (const listener of this.#listeners) listener();
  }

  /** Call when the stream has ended, and the client has been notified or has disconnected. */
  closed(reason: KronError): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.abort(reason);
    this.#release();
  }

  #finish(error: KronError | undefined): void {
    if (this.#isClosed) return;
    this.#carrier.finishStream(this.#seq, error);
    this.closed(error ?? new KronError("KRON_CANCELLED", "The stream was ended by its method"));
  }

  #release(): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const resolve of waiters) resolve();
  }
}
