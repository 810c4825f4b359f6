/**
 * The client side of a connection. Once the server has proved that it knows the token, the client does the same and
 * starts sending requests.
 */

import { packCopy } from "../journal/format/codec.ts";
import { FRAME_KIND, maxSeq } from "../journal/format/frame.ts";
import { ChurnMap } from "../primitives/churn-map.ts";
import { KronError } from "../primitives/errors.ts";
import { isSameProof, proofOf } from "../system/net/proof.ts";
import type { FrameWriter, IncomingFrame } from "./frames.ts";
import {
  CHANNEL,
  type Channel,
  type ClientHello,
  checkFieldCount,
  errorBody,
  helloBody,
  inFlightLimit,
  maxQueuedRequests,
  maxReplyBytes,
  parseChallenge,
  parseErrorFrame,
  parseMessages,
  parseProof,
  parseResponse,
  parseWelcome,
  protocolError,
  type Request,
  type ServerHello,
  type Welcome,
} from "./protocol.ts";
import {
  type ErrorReporter,
  type LinkCarrier,
  Session,
  SessionLink,
  type SessionOptions,
  unexpectedFrameError,
} from "./session.ts";

export interface ClientSessionOptions extends SessionOptions {
  /** The shared token, or undefined if the transport already authenticates both sides. */
  readonly token: Uint8Array | undefined;
  readonly hello: ClientHello;
  /** The highest request number. Only tests lower it from 2^48 - 1. */
  readonly maxSeq?: number;
  /** Called once, when the handshake completes. */
  readonly onOpen: (server: ServerHello) => void;
  /** Called once, when the session ends for any reason. */
  readonly onEnd: (error: KronError | undefined) => void;
}

type State =
  | { readonly kind: "challenge" }
  | {
      readonly kind: "proof";
      readonly server: ServerHello;
      readonly challenge: Uint8Array;
      readonly token: Uint8Array;
    }
  | { readonly kind: "welcome"; readonly server: ServerHello }
  | { readonly kind: "open" };

/** The session that sends requests. */
export class ClientSession extends Session {
  readonly #options: ClientSessionOptions;
  readonly #helloBytes: Uint8Array;
  readonly requests: ClientRequests;
  #state: State = { kind: "challenge" };

  constructor(options: ClientSessionOptions) {
    super(options);
    this.#options = options;
    this.#helloBytes = packCopy(helloBody(options.hello));
    this.requests = new ClientRequests({
      limits: this.limits,
      maxSeq: options.maxSeq ?? maxSeq,
      writer: this.writer,
      now: this.now,
      wake: () => this.wake(),
      report: this.report,
    });
    this.writer.packedFrame(FRAME_KIND.hello, this.#helloBytes);
  }

  protected override bodyCap(kind: number): number | undefined {
    if (kind < FRAME_KIND.hello || kind > FRAME_KIND.close) return undefined;
    return this.#state.kind === "open" ? maxReplyBytes : this.limits.maxHandshakeBytes;
  }

  protected override handle(frame: IncomingFrame): void {
    const state = this.#state;
    if (frame.kind === FRAME_KIND.error && frame.seq === 0) {
      this.end(parseErrorFrame(frame.body), { notifyPeer: false });
      return;
    }

    // The challenge sets the epoch.
    if (state.kind !== "challenge" && frame.epoch !== this.writer.epoch) {
      throw protocolError("The frame's epoch doesn't match this session", { fault: "epoch" });
    }

    if (state.kind === "open") this.requests.handle(frame);
    else if (frame.seq !== 0 || frame.channel !== CHANNEL.call) throw unexpectedFrameError(frame);
    else if (state.kind === "challenge" && frame.kind === FRAME_KIND.challenge) this.#onChallenge(frame);
    else if (state.kind === "proof" && frame.kind === FRAME_KIND.proof) this.#prove(state, parseProof(frame.body));
    else if (state.kind === "welcome" && frame.kind === FRAME_KIND.welcome) this.#onWelcome(state.server, frame.body);
    else throw unexpectedFrameError(frame);
  }

  protected override deadlineMs(): number {
    return this.requests.deadlineMs;
  }

  protected override expire(now: number): void {
    this.requests.expire(now);
  }

  protected override drained(): void {
    this.requests.drained();
  }

  protected override onEnded(error: KronError | undefined): void {
    this.requests.abandon(error);
    this.#options.onEnd(error);
  }

  #onChallenge(frame: IncomingFrame): void {
    const server = parseChallenge(frame.body);
    const { minProtocol, maxProtocol } = this.#options.hello;
    if (frame.epoch === 0) throw protocolError("The challenge has an epoch of 0", { fault: "epoch" });
    if (server.protocol < minProtocol || server.protocol > maxProtocol) {
      const message = `Protocol version mismatch: this client supports ${minProtocol} to ${maxProtocol}, but the server chose ${server.protocol}`;
      throw new KronError("KRON_IPC_VERSION", message, { hint: "Make sure both processes use the same Kron version" });
    }

    this.writer.epoch = frame.epoch;
    const { token } = this.#options;
    this.#state =
      token === undefined
        ? { kind: "welcome", server }
        : { kind: "proof", server, token, challenge: new Uint8Array(frame.packedBody()) };
  }

  #prove(state: State & { readonly kind: "proof" }, proof: Uint8Array): void {
    const { token } = state;
    if (!isSameProof(proof, proofOf(token, "server", this.#helloBytes, state.challenge))) {
      throw new KronError("KRON_UNAUTHORIZED", "The server failed to prove that it knows the data directory's token", {
        hint: "Another program is listening on this endpoint. Identify it before you continue",
      });
    }

    const clientProof = proofOf(token, "client", this.#helloBytes, state.challenge);
    this.writer.frame(FRAME_KIND.proof, 0, CHANNEL.call, [clientProof], this.limits.maxHandshakeBytes);
    this.#state = { kind: "welcome", server: state.server };
    this.wake();
  }

  #onWelcome(server: ServerHello, body: readonly unknown[]): void {
    const welcome = parseWelcome(body);
    this.#state = { kind: "open" };
    this.requests.open(welcome);
    this.#options.onOpen(server);
  }
}

interface ClientRequestsOptions extends SessionOptions {
  readonly maxSeq: number;
  readonly writer: FrameWriter;
  readonly wake: () => void;
}

const never = Number.POSITIVE_INFINITY;
/**
 * The `seq` of a request that was cancelled before being sent. It stays in the queue and is skipped when its turn
 * comes.
 */
const cancelledSeq = -1;

/**
 * Multiplexes a client's requests: numbers them, keeps as many in flight as the server allows, and routes each response
 * to its caller. A cancelled request is tracked until its last frame arrives, because the server may still send frames
 * for it.
 */
class ClientRequests implements LinkCarrier {
  readonly #options: ClientRequestsOptions;
  readonly report: ErrorReporter;
  readonly #open = new ChurnMap<number, AnyExchange>();
  /** The open calls that have no deadline. */
  readonly #waits = new Set<number>();
  /** Unsent requests, oldest first, starting at index `#queueStart`. */
  #queue: AnyExchange[] = [];
  #queueStart = 0;
  #lastSeq = 0;
  #welcome: Welcome | undefined;
  #deadlineMs = never;
  /** When the server last answered a call that others were queued behind. */
  #movedAtMs = Number.NEGATIVE_INFINITY;
  #endedBy: KronError | undefined;

  constructor(options: ClientRequestsOptions) {
    this.#options = options;
    this.report = options.report;
  }

  get deadlineMs(): number {
    return this.#deadlineMs;
  }

  get queuedBytes(): number {
    return this.#options.writer.queuedBytes;
  }

  /** The number of sent requests whose last frame hasn't arrived. */
  get inFlight(): number {
    return this.#open.size;
  }

  /** Call when the handshake completes, to send the queued requests. */
  open(welcome: Welcome): void {
    this.#welcome = welcome;
    this.#sendQueued();
  }

  /** Sends or queues a request. Its response or error is delivered to `exchange`. */
  begin(exchange: AnyExchange): void {
    if (this.#endedBy !== undefined) exchange.failed(this.#endedBy);
    else if (this.#hasRoom && this.#queue.length === this.#queueStart) this.#send(exchange);
    else if (this.#queue.length - this.#queueStart >= maxQueuedRequests) {
      exchange.failed(new KronError("KRON_IPC_OVERLOADED", `Too many queued requests (limit: ${maxQueuedRequests})`));
    } else {
      // Compact the queue occasionally, since it may never drain completely.
      if (this.#queueStart > this.#queue.length / 2) {
        this.#queue = this.#queue.slice(this.#queueStart);
        this.#queueStart = 0;
      }
      this.#queue.push(exchange);
      this.#trackDeadline(exchange);
    }
  }

  /** Cancels a request. Notifies the server but not the caller. */
  cancelRequest(exchange: AnyExchange): void {
    const { seq, channel } = exchange;
    if (seq === 0) exchange.seq = cancelledSeq;
    else if (this.#open.get(seq) === exchange) {
      this.#open.set(seq, abandonedExchange(channel, seq));
      this.#frame(FRAME_KIND.cancel, seq, channel, []);
    }
  }

  /** Grants a stream credit for `count` more items. */
  grant(seq: number, count: number): void {
    if (this.#open.has(seq)) this.#frame(FRAME_KIND.credit, seq, CHANNEL.stream, [count]);
  }

  sendMessage(seq: number, message: readonly unknown[]): void {
    if (!this.#open.has(seq)) return;
    const cap = this.#welcome?.maxRequestBytes ?? this.#options.limits.maxRequestBytes;
    this.#options.writer.append(FRAME_KIND.messages, seq, CHANNEL.link, message, cap);
    this.#options.wake();
  }

  closeLink(seq: number, error: KronError | undefined): void {
    if (!this.#open.has(seq)) return;
    this.#open.set(seq, abandonedExchange(CHANNEL.link, seq));
    this.#frame(FRAME_KIND.close, seq, CHANNEL.link, error === undefined ? [] : errorBody(error));
  }

  /** Handles a frame received after the handshake. Throws `KRON_IPC_PROTOCOL`. */
  handle(frame: IncomingFrame): void {
    const { kind, seq, body } = frame;
    const exchange = this.#open.get(seq);
    if (exchange === undefined || exchange.channel !== frame.channel) throw unexpectedFrameError(frame);

    switch (kind) {
      case FRAME_KIND.response: {
        if (exchange.channel === CHANNEL.stream) throw unexpectedFrameError(frame);
        this.#onAnswered(exchange);
        if (exchange.onResponse(parseResponse(body))) this.#remove(seq);
        return;
      }
      case FRAME_KIND.error: {
        const error = parseErrorFrame(body);
        if (error.code !== "KRON_REQUEST_TIMEOUT") this.#onAnswered(exchange);
        this.#remove(seq);
        if (exchange.channel === CHANNEL.link) exchange.link?.closed(error);
        exchange.failed(error);
        return;
      }
      case FRAME_KIND.items:
        if (exchange.channel !== CHANNEL.stream) throw unexpectedFrameError(frame);
        exchange.items(body);
        return;
      case FRAME_KIND.end:
        if (exchange.channel !== CHANNEL.stream) throw unexpectedFrameError(frame);
        checkFieldCount(body, 0, "an END frame");
        this.#remove(seq);
        exchange.ended();
        return;
      case FRAME_KIND.messages:
        if (exchange.channel !== CHANNEL.link) throw unexpectedFrameError(frame);
        exchange.link?.receive(parseMessages(body), frame.bodyBytes);
        return;
      case FRAME_KIND.close: {
        if (exchange.channel !== CHANNEL.link) throw unexpectedFrameError(frame);
        const error = body.length === 0 ? undefined : parseErrorFrame(body);
        this.#remove(seq);
        exchange.link?.closed(error);
        exchange.failed(error ?? new KronError("KRON_CANCELLED", "The link was closed"));
        return;
      }
      default:
        throw unexpectedFrameError(frame);
    }
  }

  /** Fails the requests whose deadline has passed. */
  expire(now: number): void {
    this.#deadlineMs = never;
    for (const exchange of [...this.#queue.slice(this.#queueStart), ...this.#open.values()]) {
      if (exchange.seq === cancelledSeq) continue;
      if (exchange.seq === 0) this.#extendDeadline(exchange);
      if (exchange.deadlineAtMs > now) this.#trackDeadline(exchange);
      else {
        this.cancelRequest(exchange);
        exchange.failed(deadlineError(exchange));
      }
    }
  }

  /** Call when the connection has closed. Fails all current and future requests. */
  abandon(error: KronError | undefined): void {
    const lost = disconnectedError(error);
    this.#endedBy = lost;

    const all = [...this.#open.values(), ...this.#queue.slice(this.#queueStart)];
    this.#open.clear();
    this.#waits.clear();
    this.#queue = [];
    this.#queueStart = 0;

    for (const exchange of all) {
      if (exchange.channel === CHANNEL.link) exchange.link?.closed(error);
      exchange.failed(lost);
    }
  }

  /** Call when the output queue shrinks, to send queued requests. */
  drained(): void {
    if (this.#queue.length > this.#queueStart) this.#sendQueued();
  }

  get #hasRoom(): boolean {
    if (this.#welcome === undefined || this.#open.size >= inFlightLimit(this.#welcome, this.#waits.size)) return false;
    // Only encode requests when there's room, so that many large ones can't exhaust memory.
    return this.queuedBytes <= this.#options.limits.softMaxQueuedBytes;
  }

  /** The end of a wait or of a cancelled call doesn't show that the server is getting through its work. */
  #onAnswered({ deadlineMs }: AnyExchange): void {
    if (deadlineMs !== 0 && this.#queue.length > this.#queueStart) this.#movedAtMs = this.#options.now();
  }

  /** A burst may take any time to get through, so a queued call only times out once the line has stopped moving. */
  #extendDeadline(exchange: AnyExchange): void {
    if (exchange.isPatient !== true) return;
    exchange.deadlineAtMs = Math.max(exchange.deadlineAtMs, this.#movedAtMs + exchange.deadlineMs);
  }

  #remove(seq: number): void {
    this.#open.delete(seq);
    this.#waits.delete(seq);
    if (this.#queue.length > this.#queueStart) this.#sendQueued();
  }

  #sendQueued(): void {
    while (this.#hasRoom && this.#queueStart < this.#queue.length) {
      const exchange = this.#queue[this.#queueStart] as AnyExchange;
      this.#queueStart += 1;
      if (exchange.seq === cancelledSeq) continue;

      this.#extendDeadline(exchange);
      this.#send(exchange);
    }

    if (this.#queueStart < this.#queue.length) return;
    this.#queue = [];
    this.#queueStart = 0;
  }

  #send(exchange: AnyExchange): void {
    const { channel, method, deadlineMs, params, window } = exchange;
    if (this.#lastSeq >= this.#options.maxSeq) {
      exchange.failed(
        new KronError("KRON_IPC_OVERLOADED", "This connection has run out of request numbers", { hint: "Reconnect" }),
      );
      return;
    }

    const maxWaits = this.#welcome?.maxWaits ?? this.#options.limits.maxWaits;
    const isWait = channel === CHANNEL.call && deadlineMs === 0;
    if (isWait && this.#waits.size >= maxWaits) {
      const hint = "Wait for fewer jobs at a time";
      exchange.failed(
        new KronError("KRON_IPC_OVERLOADED", `Too many calls are waiting (limit: ${maxWaits})`, { hint }),
      );
      return;
    }

    const body = channel === CHANNEL.stream ? [method, deadlineMs, params, window] : [method, deadlineMs, params];
    const seq = this.#lastSeq + 1;
    const cap = this.#welcome?.maxRequestBytes ?? this.#options.limits.maxRequestBytes;
    try {
      this.#options.writer.frame(FRAME_KIND.request, seq, channel, body, cap);
    } catch (error) {
      exchange.failed(error as KronError);
      return;
    }

    this.#lastSeq = seq;
    exchange.seq = seq;
    this.#open.set(seq, exchange);
    if (isWait) this.#waits.add(seq);
    if (exchange.channel === CHANNEL.link)
      exchange.link = new SessionLink(this, seq, this.#options.limits.maxBufferedBytes);

    this.#trackDeadline(exchange);
    this.#options.wake();
  }

  #trackDeadline({ deadlineAtMs }: AnyExchange): void {
    if (deadlineAtMs >= this.#deadlineMs) return;
    this.#deadlineMs = deadlineAtMs;
    this.#options.wake();
  }

  #frame(kind: number, seq: number, channel: number, body: readonly unknown[]): void {
    this.#options.writer.frame(kind, seq, channel, body, this.#options.limits.maxRequestBytes);
    this.#options.wake();
  }
}

function deadlineError({ method, deadlineMs }: AnyExchange): KronError {
  return new KronError("KRON_REQUEST_TIMEOUT", `${method} timed out after ${deadlineMs} ms`, {
    details: { method, deadlineMs },
  });
}

function disconnectedError(error: KronError | undefined): KronError {
  const reason = error === undefined ? "it was closed" : `${error.code}: ${error.message}`;
  return new KronError("KRON_DISCONNECTED", `The connection was lost before a response arrived (${reason})`, {
    cause: error,
    hint: "The request may have been executed, so check before retrying it",
  });
}

// A client's pending requests: calls, streams and links. Each one receives its request's frames and reports which frame
// is the last.

/** A pending request. */
export interface Exchange extends Request {
  readonly channel: Channel;
  /** How long the server has to respond, in milliseconds. 0 means no limit. */
  readonly deadlineMs: number;
  /** The deadline on the session's clock. */
  deadlineAtMs: number;
  /** See `CallOptions.isPatient`. */
  readonly isPatient?: boolean;
  /** The request number, or 0 until it's sent. */
  seq: number;
  /** Receives the response. Returns true if no more frames will follow. */
  onResponse(value: unknown): boolean;
  /** Receives the request's error. No more frames follow. */
  failed(error: KronError): void;
}

/** A call, which has a single response. */
export interface CallExchange extends Exchange {
  readonly channel: typeof CHANNEL.call;
}

/** A stream: any number of items, then an end frame. */
export interface StreamExchange extends Exchange {
  readonly channel: typeof CHANNEL.stream;
  /** Throws `KRON_IPC_PROTOCOL` if the items exceed the granted credit. */
  items(items: readonly unknown[]): void;
  ended(): void;
}

/** A link: a response, then messages in both directions. */
export interface LinkExchange extends Exchange {
  readonly channel: typeof CHANNEL.link;
  /** Set when the request is sent. */
  link: SessionLink | undefined;
}

type AnyExchange = CallExchange | StreamExchange | LinkExchange;

/** Creates a stand-in for a cancelled request, which swallows its remaining frames. */
function abandonedExchange(channel: Channel, seq: number): AnyExchange {
  const ignore = (): void => undefined;
  return {
    channel,
    seq,
    method: "",
    params: undefined,
    window: 0,
    deadlineMs: 0,
    deadlineAtMs: Number.POSITIVE_INFINITY,
    link: undefined,
    onResponse: () => channel !== CHANNEL.link,
    failed: ignore,
    items: ignore,
    ended: ignore,
  } as AnyExchange;
}
