/** The requests of one client: starts them, and makes sure that each ends exactly once, whatever its method does. */

import { FRAME_KIND } from "../journal/format/frame.ts";
import { BusyMap } from "../primitives/churn-map.ts";
import { quote } from "../primitives/describe.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { isThenable } from "../system/waiting.ts";
import type { FrameWriter, IncomingFrame } from "./frames.ts";
import type { IpcCall, IpcMethod, IpcPeer, IpcStream } from "./methods.ts";
import {
  CHANNEL,
  type Channel,
  errorBody,
  fields,
  type IpcLimits,
  protocolError,
  type Request,
  readCredit,
  readError,
  readMessages,
  readRequest,
  replyBytesMax,
  toKronError,
} from "./protocol.ts";
import { type LinkCarrier, type Report, SessionLink, unexpected } from "./session.ts";

/** What `ServerRequests` needs from its session. */
export interface RequestsOptions {
  readonly limits: IpcLimits;
  readonly methods: ReadonlyMap<string, IpcMethod>;
  readonly peer: IpcPeer;
  readonly writer: FrameWriter;
  readonly now: () => number;
  readonly wake: () => void;
  /** Whether streams should pause, as too much output is waiting. */
  readonly isCongested: () => boolean;
  readonly report: Report;
}

/** A request whose last frame was not sent, or whose method has not settled. */
type Open = { isPending: boolean } & (
  | { readonly channel: typeof CHANNEL.call; readonly call: ServerCall }
  | { readonly channel: typeof CHANNEL.stream; readonly call: ServerStream }
  | { readonly channel: typeof CHANNEL.link; readonly call: ServerCall; readonly link: SessionLink; isOpening: boolean }
);

const channels = { unary: CHANNEL.call, stream: CHANNEL.stream, link: CHANNEL.link } as const;
const never = Number.POSITIVE_INFINITY;

/** All requests of one connection. */
export class ServerRequests implements LinkCarrier, StreamCarrier {
  readonly #options: RequestsOptions;
  readonly report: Report;
  readonly #open = new BusyMap<number, Open>();
  /** The streams among them, which are few. All are checked when there is space for output again. */
  readonly #streams = new Set<number>();
  #isOver = false;
  #lastSeq = 0;
  /** Number of requests that have ended for the client while their methods still run. */
  #lingering = 0;
  /** At or before the earliest deadline. It may belong to a request that has ended. */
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

  /** Handles a frame of an authenticated client. Throws `KRON_IPC_PROTOCOL`. */
  handle(frame: IncomingFrame): void {
    if (frame.kind === FRAME_KIND.request) {
      this.#request(frame);
      return;
    }
    const { kind, seq } = frame;
    if (seq === 0 || seq > this.#lastSeq) throw unexpected(frame);
    const open = this.#open.get(seq);
    // An ended request may still get frames that the client sent before it knew.
    if (open !== undefined && open.channel !== frame.channel) throw unexpected(frame);
    switch (kind) {
      case FRAME_KIND.cancel:
        fields(frame.body, 0, "a cancellation");
        if (open !== undefined) this.#cancel(seq, open, cancelled());
        return;
      case FRAME_KIND.credit: {
        if (frame.channel !== CHANNEL.stream) throw unexpected(frame);
        const count = readCredit(frame.body, this.#options.limits.windowMax);
        if (open?.channel === CHANNEL.stream) this.#guard(open, () => open.call.grant(count));
        return;
      }
      case FRAME_KIND.messages: {
        if (frame.channel !== CHANNEL.link) throw unexpected(frame);
        const messages = readMessages(frame.body);
        if (open?.channel === CHANNEL.link) open.link.receive(messages, frame.bodyBytes);
        return;
      }
      case FRAME_KIND.close:
        if (frame.channel !== CHANNEL.link) throw unexpected(frame);
        this.#closedByClient(seq, open, frame.body);
        return;
      default:
        throw unexpected(frame);
    }
  }

  /** Ends requests whose deadline has passed. */
  expire(now: number): void {
    let earliest = never;
    for (const [seq, open] of this.#open) {
      const at = open.channel === CHANNEL.link && !open.isOpening ? never : open.call.deadlineAtMs;
      if (at <= now) this.#cancel(seq, open, new KronError("KRON_DEADLINE", "The deadline of the request has passed"));
      else if (at < earliest) earliest = at;
    }
    this.#deadlineMs = earliest;
  }

  /** Lets streams send more items, as there is space again. */
  offer(): void {
    for (const seq of this.#streams) {
      const open = this.#open.get(seq);
      if (open?.channel === CHANNEL.stream) this.#guard(open, () => open.call.offer());
      if (this.isCongested) return;
    }
  }

  /** The connection has ended: aborts all requests, without sending anything. */
  abandon(reason: KronError, error: KronError | undefined): void {
    this.#isOver = true;
    for (const [seq, open] of [...this.#open]) {
      this.#remove(seq);
      if (open.channel === CHANNEL.link) open.link.closed(error);
      if (open.channel === CHANNEL.stream) open.call.closed(reason);
      else open.call.abort(reason);
    }
  }

  sendItem(seq: number, item: unknown): void {
    this.#options.writer.append(FRAME_KIND.items, seq, CHANNEL.stream, item, replyBytesMax);
    this.#options.wake();
  }

  sendMessage(seq: number, message: readonly unknown[]): void {
    if (!this.#open.has(seq)) return;
    this.#options.writer.append(FRAME_KIND.messages, seq, CHANNEL.link, message, replyBytesMax);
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
    // The client still waits for the reply to its opening, which is this error.
    if (open.isOpening) this.#sendError(seq, CHANNEL.link, error ?? closedBeforeOpen());
    else this.#send(FRAME_KIND.close, seq, CHANNEL.link, error === undefined ? [] : errorBody(error));
  }

  #request(frame: IncomingFrame): void {
    const { seq } = frame;
    const { limits, methods, now } = this.#options;
    if (seq !== this.#lastSeq + 1) {
      throw protocolError(`Expected request ${this.#lastSeq + 1}, got ${seq}`, { fault: "seq" });
    }
    if (frame.channel > CHANNEL.link) throw unexpected(frame);
    const channel = frame.channel as Channel;
    const request = readRequest(frame.body, channel, limits.windowMax);
    this.#lastSeq = seq;
    const method = methods.get(request.method);
    if (method === undefined || channels[method.kind] !== channel) {
      this.#sendError(seq, channel, unknownMethod(request.method, method));
      return;
    }
    if (this.inFlight >= limits.inFlightMax) {
      const message = `Expected at most ${limits.inFlightMax} requests in flight`;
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
      this.#sendError(seq, CHANNEL.call, this.#judge(thrown, request.method));
      return;
    }
    // A synchronous answer cannot be cancelled, so the request need not be remembered.
    if (!isThenable(result)) {
      this.#respond(seq, CHANNEL.call, result);
      return;
    }
    const open: Open = { channel: CHANNEL.call, call, isPending: true };
    this.#add(seq, open);
    this.#follow(
      result,
      seq,
      open,
      (value) => {
        if (this.#remove(seq)) this.#respond(seq, CHANNEL.call, value);
      },
      (thrown) => {
        const error = this.#judge(thrown, request.method);
        if (this.#remove(seq)) this.#sendError(seq, CHANNEL.call, error);
      },
    );
  }

  #openStream(seq: number, method: IpcMethod & { kind: "stream" }, request: Request, deadlineAtMs: number): void {
    const { peer, limits } = this.#options;
    const call = new ServerStream(this, seq, peer, deadlineAtMs, request.window, limits.windowMax);
    const open: Open = { channel: CHANNEL.stream, call, isPending: false };
    this.#add(seq, open);
    const refused = (thrown: unknown): void => call.fail(this.#judge(thrown, request.method));
    try {
      const opened: unknown = method.open(request.params, call);
      if (!isThenable(opened)) return;
      open.isPending = true;
      this.#follow(opened, seq, open, () => undefined, refused);
    } catch (thrown) {
      refused(thrown);
    }
  }

  #openLink(seq: number, method: IpcMethod & { kind: "link" }, request: Request, deadlineAtMs: number): void {
    const { peer, limits } = this.#options;
    const link = new SessionLink(this, seq, limits.keptBytesMax);
    const call = new ServerCall(peer, deadlineAtMs);
    const open: Open = { channel: CHANNEL.link, call, link, isOpening: true, isPending: false };
    this.#add(seq, open);
    const opened = (reply: unknown): void => {
      if (this.#open.get(seq) !== open) return;
      open.isOpening = false;
      this.#respond(seq, CHANNEL.link, reply);
    };
    const refused = (thrown: unknown): void => link.fail(this.#judge(thrown, request.method));
    try {
      const reply = method.open(request.params, link, peer);
      open.isPending = isThenable(reply);
      if (isThenable(reply)) this.#follow(reply, seq, open, opened, refused);
      else opened(reply);
    } catch (thrown) {
      refused(thrown);
    }
  }

  #add(seq: number, open: Open): void {
    this.#open.set(seq, open);
    if (open.channel === CHANNEL.stream) this.#streams.add(seq);
    const { deadlineAtMs } = open.call;
    if (deadlineAtMs >= this.#deadlineMs) return;
    this.#deadlineMs = deadlineAtMs;
    this.#options.wake();
  }

  /** Removes a request whose last frame was sent or is not needed. False when it was removed before. */
  #remove(seq: number): boolean {
    const open = this.#open.get(seq);
    if (open === undefined) return false;
    this.#open.delete(seq);
    if (open.channel === CHANNEL.stream) this.#streams.delete(seq);
    if (open.isPending) this.#lingering += 1;
    return true;
  }

  /** Waits for a method. It counts as active until it settles, even if the client no longer waits. */
  #follow(
    promise: PromiseLike<unknown>,
    seq: number,
    open: Open,
    done: (value: unknown) => void,
    failed: (thrown: unknown) => void,
  ): void {
    const settled = (): void => {
      open.isPending = false;
      if (this.#open.get(seq) !== open) this.#lingering -= 1;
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

  #cancel(seq: number, open: Open, reason: KronError): void {
    if (open.channel === CHANNEL.stream) open.call.fail(reason);
    else if (open.channel === CHANNEL.link) open.link.fail(reason);
    else if (this.#remove(seq)) this.#sendError(seq, CHANNEL.call, reason);
    open.call.abort(reason);
  }

  #closedByClient(seq: number, open: Open | undefined, body: readonly unknown[]): void {
    const error = body.length === 0 ? undefined : readError(body);
    if (open?.channel !== CHANNEL.link) return;
    // The client needs an answer to know that no more frames follow.
    this.closeLink(seq, undefined);
    open.link.closed(error);
    open.call.abort(error ?? closedBeforeOpen());
  }

  /** Calls code of a stream's method. An error ends that stream. */
  #guard(open: Open & { channel: typeof CHANNEL.stream }, call: () => void): void {
    try {
      call();
    } catch (thrown) {
      if (isKronError(thrown, "KRON_IPC_PROTOCOL")) throw thrown;
      open.call.fail(this.#judge(thrown, "of a stream"));
    }
  }

  /** The error for the client. Unexpected errors are also reported here. */
  #judge(thrown: unknown, method: string): KronError {
    if (!isKronError(thrown)) this.report(thrown, `The method ${method} failed`);
    return toKronError(thrown);
  }

  #respond(seq: number, channel: Channel, value: unknown): void {
    if (this.#isOver) return;
    try {
      this.#options.writer.frame(FRAME_KIND.response, seq, channel, [value], replyBytesMax);
    } catch (thrown) {
      this.report(thrown, "The answer of a method could not be sent");
      if (channel === CHANNEL.link) this.#refuseLink(seq, toKronError(thrown));
      else this.#sendError(seq, channel, toKronError(thrown));
      return;
    }
    this.#options.wake();
  }

  #refuseLink(seq: number, error: KronError): void {
    const open = this.#open.get(seq);
    if (open?.channel !== CHANNEL.link) return;
    open.isOpening = true;
    open.link.fail(error);
  }

  #sendError(seq: number, channel: Channel, error: KronError): void {
    this.#send(FRAME_KIND.error, seq, channel, errorBody(error));
  }

  #send(kind: number, seq: number, channel: Channel, body: readonly unknown[]): void {
    // A method may close the connection before it answers or fails.
    if (this.#isOver) return;
    this.#options.writer.frame(kind, seq, channel, body, replyBytesMax);
    this.#options.wake();
  }
}

function unknownMethod(name: string, found: IpcMethod | undefined): KronError {
  const what = found === undefined ? "has none of this name" : `has it as ${found.kind}`;
  return new KronError("KRON_IPC_METHOD_UNKNOWN", `Expected a method ${quote(name)}, but this server ${what}`, {
    hint: "Use the same version of Kron on both sides",
  });
}

function cancelled(): KronError {
  return new KronError("KRON_CANCELLED", "The client cancelled the request");
}

function closedBeforeOpen(): KronError {
  return new KronError("KRON_CANCELLED", "The link was closed");
}

/** One call. The abort signal is created on first use, as few methods need it. */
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

  /** Aborts the signal. */
  abort(reason: KronError): void {
    this.#reason ??= reason;
    this.#controller?.abort(this.#reason);
  }
}

/** What `ServerStream` needs from its session. */
interface StreamCarrier {
  /** Whether streams should pause, as too much output is waiting. */
  readonly isCongested: boolean;
  sendItem(seq: number, item: unknown): void;
  /** Ends the stream for the client, and removes it. */
  finishStream(seq: number, error: KronError | undefined): void;
}

/** An `IpcStream` over a session. */
class ServerStream extends ServerCall implements IpcStream {
  readonly #carrier: StreamCarrier;
  readonly #seq: number;
  readonly #windowMax: number;
  #granted: number;
  #isOver = false;
  /** Whether a caller knows that there is no credit, so it must be notified when there is. */
  #isStarved = false;
  readonly #listeners: (() => void)[] = [];
  #waiters: (() => void)[] = [];

  constructor(
    carrier: StreamCarrier,
    seq: number,
    peer: IpcPeer,
    deadlineAtMs: number,
    window: number,
    windowMax: number,
  ) {
    super(peer, deadlineAtMs);
    this.#carrier = carrier;
    this.#seq = seq;
    this.#granted = window;
    this.#windowMax = windowMax;
  }

  get #hasCredit(): boolean {
    const hasCredit = !this.#isOver && !this.#carrier.isCongested && this.#granted > 0;
    if (!hasCredit) this.#isStarved = true;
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
    if (this.#isOver || this.#hasCredit) return Promise.resolve();
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  end(): void {
    this.#finish(undefined);
  }

  fail(error: KronError): void {
    this.#finish(error);
  }

  /** Adds `count` items of credit. Throws `KRON_IPC_PROTOCOL` above the largest window. */
  grant(count: number): void {
    this.#granted += count;
    if (this.#granted > this.#windowMax) throw protocolError(`Expected a window of at most ${this.#windowMax}`);
    this.offer();
  }

  /** Notifies waiting callers if there is credit. */
  offer(): void {
    if (!this.#isStarved || this.#isOver || this.#granted === 0 || this.#carrier.isCongested) return;
    this.#isStarved = false;
    this.#release();
    for (const listener of this.#listeners) listener();
  }

  /** The stream has ended, and the client knows or has disconnected. */
  closed(reason: KronError): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.abort(reason);
    this.#release();
  }

  #finish(error: KronError | undefined): void {
    if (this.#isOver) return;
    this.#carrier.finishStream(this.#seq, error);
    this.closed(error ?? new KronError("KRON_CANCELLED", "The stream was ended by its method"));
  }

  #release(): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const resolve of waiters) resolve();
  }
}
