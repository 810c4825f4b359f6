/**
 * The wire protocol: frame bodies, their fields, and validation of what the peer sends. It's specified, with a hex example, in
 * docs/internals/ipc-protocol.md.
 *
 *     client                                   server
 *     HELLO  identity, nonce        ──▶
 *                                   ◀──        CHALLENGE  identity, nonce
 *                                   ◀──        PROOF      of the token
 *     PROOF  of the token           ──▶
 *                                   ◀──        WELCOME    limits
 *     REQUEST  method, params       ──▶
 *                                   ◀──        RESPONSE or ERROR            a call
 *                                   ◀──        ITEMS … END or ERROR         a stream; the client sends CREDIT and CANCEL
 *                                   ◀──        RESPONSE, then MESSAGES both ways until CLOSE    a link
 *
 * Header fields: `seq` is the request number, or 0 for the connection itself. `term` is the session's epoch, or 0 before the challenge.
 * `stream` is the channel. `flags`, `durable` and `prev` are always 0.
 */

import { wellFormed } from "../core/model/logged-error.ts";
import { packValue } from "../journal/format/codec.ts";
import { FRAME_KIND } from "../journal/format/frame.ts";
import { AssertionError } from "../primitives/assert.ts";
import { cutText } from "../primitives/describe.ts";
import { isKronError, isKronErrorCode, KronError, messageOf } from "../primitives/errors.ts";

/** The range of supported protocol versions. */
export const protocolMin = 1;
export const protocolMax = 1;
/** The length of a nonce, and of a proof. */
export const nonceBytes = 32;

/** A request's channel, carried in the header's `stream` field. */
export const CHANNEL = { call: 0, stream: 1, link: 2 } as const;

/** A `CHANNEL` value. */
export type Channel = (typeof CHANNEL)[keyof typeof CHANNEL];

/** The client's handshake message. */
export interface ClientHello {
  readonly protocolMin: number;
  readonly protocolMax: number;
  readonly pid: number | undefined;
  /** The port that the client dialed, or 0 for a Unix socket. Prevents a handshake from being relayed to another endpoint. */
  readonly port: number;
  readonly nonce: Uint8Array;
}

/** The server's handshake message. */
export interface ServerHello {
  readonly protocol: number;
  readonly uuid: string;
  readonly mode: string;
  readonly pid: number;
  readonly nonce: Uint8Array;
}

/** The server limits that the client must respect. */
export interface Welcome {
  readonly inFlightMax: number;
  readonly requestBytesMax: number;
  readonly windowMax: number;
}

/** A parsed request. */
export interface Request {
  readonly method: string;
  /** The timeout in milliseconds, measured from arrival. 0 means none. */
  readonly deadlineMs: number;
  readonly params: unknown;
  /** A stream's initial credit. */
  readonly window: number;
}

const textBytesMax = 200;
/** The longest deadline, which is the limit of a 32-bit timer. */
export const deadlineMsMax = 2 ** 31 - 1;

/** Creates the error for a protocol violation, which closes the connection. */
export function protocolError(message: string, details?: Readonly<Record<string, unknown>>): KronError {
  return new KronError("KRON_IPC_PROTOCOL", message, details === undefined ? {} : { details });
}

/** Builds a HELLO body. */
export function helloBody(hello: ClientHello): readonly unknown[] {
  const { pid, port, nonce } = hello;
  return [hello.protocolMin, hello.protocolMax, pid ?? null, port, nonce];
}

/** Parses a HELLO body, ignoring extra fields from later versions. Throws `KRON_IPC_PROTOCOL`. */
export function readHello(body: readonly unknown[]): ClientHello {
  const [min, max, pid, port, nonce] = body;
  return {
    protocolMin: whole(min, 0, 0xffff, "the lowest version"),
    protocolMax: whole(max, 0, 0xffff, "the highest version"),
    pid: pid === null ? undefined : whole(pid, 0, 2 ** 53 - 1, "a PID"),
    port: whole(port, 0, 0xffff, "a port"),
    nonce: bytesOf(nonce, nonceBytes, "a nonce"),
  };
}

/** Builds a CHALLENGE body. */
export function challengeBody(hello: ServerHello): readonly unknown[] {
  const { protocol, uuid, mode, pid, nonce } = hello;
  return [protocol, uuid, mode, pid, nonce];
}

/** Parses a CHALLENGE body, like `readHello`. */
export function readChallenge(body: readonly unknown[]): ServerHello {
  const [protocol, uuid, mode, pid, nonce] = body;
  return {
    protocol: whole(protocol, 0, 0xffff, "a version"),
    uuid: text(uuid, "a UUID"),
    mode: text(mode, "a mode"),
    pid: whole(pid, 0, 2 ** 53 - 1, "a PID"),
    nonce: bytesOf(nonce, nonceBytes, "a nonce"),
  };
}

/** Parses a PROOF body. Throws `KRON_IPC_PROTOCOL`. */
export function readProof(body: readonly unknown[]): Uint8Array {
  fields(body, 1, "a proof");
  return bytesOf(body[0], nonceBytes, "a proof");
}

/** Builds a WELCOME body. */
export function welcomeBody(welcome: Welcome): readonly unknown[] {
  return [welcome.inFlightMax, welcome.requestBytesMax, welcome.windowMax];
}

/** Parses a WELCOME body, like `readHello`. */
export function readWelcome(body: readonly unknown[]): Welcome {
  return {
    inFlightMax: whole(body[0], 1, 0xffff_ffff, "an in-flight limit"),
    requestBytesMax: whole(body[1], 1, 0xffff_ffff, "a request size limit"),
    windowMax: whole(body[2], 1, 0xffff_ffff, "a window"),
  };
}

/** Parses a REQUEST body, which has a window only on the stream channel. Throws `KRON_IPC_PROTOCOL`. */
export function readRequest(body: readonly unknown[], channel: Channel, windowMax: number): Request {
  fields(body, channel === CHANNEL.stream ? 4 : 3, "a request");
  return {
    method: text(body[0], "a method"),
    deadlineMs: whole(body[1], 0, deadlineMsMax, "a deadline"),
    params: body[2],
    window: channel === CHANNEL.stream ? whole(body[3], 1, windowMax, "a window") : 0,
  };
}

/** Parses a CREDIT body. Throws `KRON_IPC_PROTOCOL`. */
export function readCredit(body: readonly unknown[], windowMax: number): number {
  fields(body, 1, "a credit");
  return whole(body[0], 1, windowMax, "a credit");
}

/** Parses a RESPONSE body, which has a single field. Throws `KRON_IPC_PROTOCOL`. */
export function readResponse(body: readonly unknown[]): unknown {
  fields(body, 1, "a response");
  return body[0];
}

/** Checks that each message is a tuple. Throws `KRON_IPC_PROTOCOL`. */
export function readMessages(body: readonly unknown[]): readonly (readonly unknown[])[] {
  for (const message of body) if (!Array.isArray(message)) throw protocolError("Expected messages to be tuples");
  return body as readonly (readonly unknown[])[];
}

/** Returns a frame kind's name, for error messages. */
export function kindName(kind: number): string {
  const found = Object.entries(FRAME_KIND).find(([, value]) => value === kind);
  return found === undefined ? `a frame of kind ${kind}` : found[0].toUpperCase();
}

/** Checks that a body has exactly `count` fields. Throws `KRON_IPC_PROTOCOL`. */
export function fields(body: readonly unknown[], count: number, what: string): void {
  if (body.length !== count)
    throw protocolError(`Expected ${what} with ${count} ${count === 1 ? "field" : "fields"}, got ${body.length}`);
}

function whole(value: unknown, min: number, max: number, what: string): number {
  if (typeof value === "number" && Number.isInteger(value) && value >= min && value <= max) return value;
  throw protocolError(`Expected ${what} from ${min} to ${max}`);
}

function text(value: unknown, what: string): string {
  if (typeof value === "string" && value.length <= textBytesMax) return value;
  throw protocolError(`Expected ${what} of at most ${textBytesMax} characters`);
}

function bytesOf(value: unknown, count: number, what: string): Uint8Array {
  if (value instanceof Uint8Array && value.length === count) return value;
  throw protocolError(`Expected ${what} of ${count} bytes`);
}

const kibi = 1024;
const mebi = 1024 * kibi;

/** Limits for a server and its connections. Times are in milliseconds, and sizes in bytes. */
export interface IpcLimits {
  /** The timeout for each handshake step: HELLO after connecting, and PROOF after the challenge. */
  readonly helloMs: number;
  /** The timeout for a frame to arrive in full after its first byte. */
  readonly frameMs: number;
  /** How long a closing connection gets to flush its output. */
  readonly closeMs: number;
  /** The maximum body size before the handshake completes. */
  readonly handshakeBytesMax: number;
  /** The maximum body size for a client's requests and messages. */
  readonly requestBytesMax: number;
  /** The maximum number of open requests per connection, including streams and links. Further requests are rejected. */
  readonly inFlightMax: number;
  /** The maximum credit for a stream. */
  readonly windowMax: number;
  /** Above this many unsent bytes, the server stops reading requests and accepting stream items. */
  readonly queuedBytesSoft: number;
  /** Above this many unsent bytes, the connection is closed with `KRON_IPC_OVERLOADED`. */
  readonly queuedBytesMax: number;
  /** How many bytes of messages a link buffers before it has a listener. */
  readonly keptBytesMax: number;
  /** The maximum number of connections per server. */
  readonly connectionsMax: number;
  /** The maximum number of unauthenticated connections. */
  readonly unauthenticatedMax: number;
}

/** The limits that apply unless overridden. */
export const defaultLimits: IpcLimits = {
  helloMs: 2_000,
  frameMs: 10_000,
  closeMs: 1_000,
  handshakeBytesMax: 4 * kibi,
  requestBytesMax: mebi,
  inFlightMax: 4_096,
  windowMax: 65_536,
  queuedBytesSoft: mebi,
  queuedBytesMax: 32 * mebi,
  keptBytesMax: 4 * mebi,
  connectionsMax: 256,
  unauthenticatedMax: 64,
};

/** The maximum body size for a response or a batch of items. */
export const replyBytesMax = 16 * mebi;
/** A batch frame is closed once its body reaches this size. */
export const batchBytesMax = 256 * kibi;
/** The maximum number of requests that a client queues. Further requests are rejected. */
export const waitingCallsMax = 100_000;

// Errors are encoded as `[code, message, hint, details]`, with null for a missing hint or details.

const textCharsMax = 4_096;
const detailsBytesMax = 16_384;

/** Encodes an error as a tuple, dropping its details if they're too large or can't be encoded. */
export function errorBody(error: KronError): readonly unknown[] {
  const { code, message, hint, details } = error;
  return [code, cut(message), hint === undefined ? null : cut(hint), carried(details)];
}

/** Parses an error tuple. Throws `KRON_IPC_PROTOCOL`. */
export function readError(body: readonly unknown[]): KronError {
  fields(body, 4, "an error");
  const [code, message, hint, details] = body;
  if (typeof code !== "string" || typeof message !== "string") throw protocolError("Expected a code and a message");
  if (hint !== null && typeof hint !== "string") throw protocolError("Expected the hint to be a string");
  const more = { ...(hint === null ? {} : { hint }), ...(isDetails(details) ? { details } : {}) };
  if (isKronErrorCode(code)) return new KronError(code, message, more);
  // A later version may send codes that this one doesn't know.
  return new KronError("KRON_INTERNAL", message, { ...more, details: { ...more.details, code: cut(code) } });
}

/** Converts a thrown value to a `KronError` for the peer. Anything that isn't one already becomes `KRON_INTERNAL`. */
export function toKronError(thrown: unknown): KronError {
  if (isKronError(thrown)) return thrown;
  // A failed assertion must crash the process, not just fail this request.
  if (thrown instanceof AssertionError) queueMicrotask(() => rethrow(thrown));
  return new KronError("KRON_INTERNAL", messageOf(thrown), { cause: thrown });
}

function rethrow(error: Error): never {
  throw error;
}

function isDetails(details: unknown): details is Readonly<Record<string, unknown>> {
  return typeof details === "object" && details !== null && !Array.isArray(details);
}

function carried(details: KronError["details"]): unknown {
  if (details === undefined) return null;
  try {
    const { start, end } = packValue([details]);
    return end - start <= detailsBytesMax ? details : null;
  } catch {
    // The error is still useful without its details.
    return null;
  }
}

function cut(text: string): string {
  return wellFormed(cutText(text, textCharsMax));
}
