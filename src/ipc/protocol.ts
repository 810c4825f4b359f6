/**
 * The protocol: the frames, the fields of their bodies, and the checks for bodies from the other side.
 * Its document, with a hex example, is docs/internals/ipc-protocol.md.
 *
 *     client                                   server
 *     HELLO  who I am, nonce        ──▶
 *                                   ◀──        CHALLENGE  who I am, nonce
 *                                   ◀──        PROOF      I know the token
 *     PROOF  so do I                ──▶
 *                                   ◀──        WELCOME    limits
 *     REQUEST  method, params       ──▶
 *                                   ◀──        RESPONSE or ERROR            a call
 *                                   ◀──        ITEMS … END or ERROR         a stream; CREDIT and CANCEL go up
 *                                   ◀──        RESPONSE, then MESSAGES both ways until CLOSE    a link
 *
 * Header fields: seq is the number of the request, 0 for the connection itself; term is the session's epoch,
 * 0 before the challenge; stream is the channel; flags, durable and prev are 0.
 */

import { wellFormed } from "../core/model/logged-error.ts";
import { packValue } from "../journal/format/codec.ts";
import { FRAME_KIND } from "../journal/format/frame.ts";
import { AssertionError } from "../primitives/assert.ts";
import { cutText } from "../primitives/describe.ts";
import { isKronError, isKronErrorCode, KronError, messageOf } from "../primitives/errors.ts";

/** The versions this code speaks. */
export const protocolMin = 1;
export const protocolMax = 1;
/** Bytes of a nonce, and of a proof. */
export const nonceBytes = 32;

/** The channel of a request, in the header's stream field. */
export const CHANNEL = { call: 0, stream: 1, link: 2 } as const;

/** One of the channels. */
export type Channel = (typeof CHANNEL)[keyof typeof CHANNEL];

/** What a client sends about itself. */
export interface ClientHello {
  readonly protocolMin: number;
  readonly protocolMax: number;
  readonly pid: number | undefined;
  /**
   * The port that it dialled, 0 for a Unix socket. It prevents a handshake from being forwarded to another endpoint.
   */
  readonly port: number;
  readonly nonce: Uint8Array;
}

/** What a server sends about itself. */
export interface ServerHello {
  readonly protocol: number;
  readonly uuid: string;
  readonly mode: string;
  readonly pid: number;
  readonly nonce: Uint8Array;
}

/** The limits of the server that the client must know. */
export interface Welcome {
  readonly inFlightMax: number;
  readonly requestBytesMax: number;
  readonly windowMax: number;
}

/** A parsed request. */
export interface Request {
  readonly method: string;
  /** Time limit in milliseconds, from its arrival; 0 for none. */
  readonly deadlineMs: number;
  readonly params: unknown;
  /** The number of items that a stream may send first. */
  readonly window: number;
}

const textBytesMax = 200;
/** The longest deadline in milliseconds: the limit of a 32-bit timer. */
export const deadlineMsMax = 2 ** 31 - 1;

/** An error for a broken protocol rule, which closes the connection. */
export function protocolError(message: string, details?: Readonly<Record<string, unknown>>): KronError {
  return new KronError("KRON_IPC_PROTOCOL", message, details === undefined ? {} : { details });
}

/** The body of HELLO. */
export function helloBody(hello: ClientHello): readonly unknown[] {
  const { pid, port, nonce } = hello;
  return [hello.protocolMin, hello.protocolMax, pid ?? null, port, nonce];
}

/** Reads the body of HELLO. Additional fields belong to later versions and are ignored. Throws `KRON_IPC_PROTOCOL`. */
export function readHello(body: readonly unknown[]): ClientHello {
  const [min, max, pid, port, nonce] = body;
  return {
    protocolMin: whole(min, 0, 0xffff, "the lowest version"),
    protocolMax: whole(max, 0, 0xffff, "the highest version"),
    pid: pid === null ? undefined : whole(pid, 0, 2 ** 53 - 1, "a process id"),
    port: whole(port, 0, 0xffff, "a port"),
    nonce: bytesOf(nonce, nonceBytes, "a nonce"),
  };
}

/** The body of CHALLENGE. */
export function challengeBody(hello: ServerHello): readonly unknown[] {
  const { protocol, uuid, mode, pid, nonce } = hello;
  return [protocol, uuid, mode, pid, nonce];
}

/** Reads the body of CHALLENGE, as `readHello` does. */
export function readChallenge(body: readonly unknown[]): ServerHello {
  const [protocol, uuid, mode, pid, nonce] = body;
  return {
    protocol: whole(protocol, 0, 0xffff, "a version"),
    uuid: text(uuid, "a uuid"),
    mode: text(mode, "a mode"),
    pid: whole(pid, 0, 2 ** 53 - 1, "a process id"),
    nonce: bytesOf(nonce, nonceBytes, "a nonce"),
  };
}

/** Reads the body of PROOF. Throws `KRON_IPC_PROTOCOL`. */
export function readProof(body: readonly unknown[]): Uint8Array {
  fields(body, 1, "a proof");
  return bytesOf(body[0], nonceBytes, "a proof");
}

/** The body of WELCOME. */
export function welcomeBody(welcome: Welcome): readonly unknown[] {
  return [welcome.inFlightMax, welcome.requestBytesMax, welcome.windowMax];
}

/** Reads the body of WELCOME, as `readHello` does. */
export function readWelcome(body: readonly unknown[]): Welcome {
  return {
    inFlightMax: whole(body[0], 1, 0xffff_ffff, "a number of requests"),
    requestBytesMax: whole(body[1], 1, 0xffff_ffff, "a size of requests"),
    windowMax: whole(body[2], 1, 0xffff_ffff, "a window"),
  };
}

/** Reads the body of REQUEST; `channel` says whether it has a window. Throws `KRON_IPC_PROTOCOL`. */
export function readRequest(body: readonly unknown[], channel: Channel, windowMax: number): Request {
  fields(body, channel === CHANNEL.stream ? 4 : 3, "a request");
  return {
    method: text(body[0], "a method"),
    deadlineMs: whole(body[1], 0, deadlineMsMax, "a deadline"),
    params: body[2],
    window: channel === CHANNEL.stream ? whole(body[3], 1, windowMax, "a window") : 0,
  };
}

/** Reads the body of CREDIT. Throws `KRON_IPC_PROTOCOL`. */
export function readCredit(body: readonly unknown[], windowMax: number): number {
  fields(body, 1, "a credit");
  return whole(body[0], 1, windowMax, "a credit");
}

/** Reads the one field of RESPONSE. Throws `KRON_IPC_PROTOCOL`. */
export function readResponse(body: readonly unknown[]): unknown {
  fields(body, 1, "a response");
  return body[0];
}

/** Checks that each message is a tuple. Throws `KRON_IPC_PROTOCOL`. */
export function readMessages(body: readonly unknown[]): readonly (readonly unknown[])[] {
  for (const message of body) if (!Array.isArray(message)) throw protocolError("Expected messages to be tuples");
  return body as readonly (readonly unknown[])[];
}

/** The name of a kind of frame, for messages. */
export function kindName(kind: number): string {
  const found = Object.entries(FRAME_KIND).find(([, value]) => value === kind);
  return found === undefined ? `a frame of kind ${kind}` : found[0].toUpperCase();
}

/** Checks that a body has exactly `count` fields. Throws `KRON_IPC_PROTOCOL`. */
export function fields(body: readonly unknown[], count: number, what: string): void {
  if (body.length !== count) throw protocolError(`Expected ${what} of ${count} fields, got ${body.length}`);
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

/** Limits of a server and its connections. Times in milliseconds, sizes in bytes. */
export interface IpcLimits {
  /** Time for HELLO to arrive after a client has connected, and for the proof after the challenge. */
  readonly helloMs: number;
  /** Time for a frame to arrive completely after its first byte. */
  readonly frameMs: number;
  /** Time to send the remaining output when a connection closes. */
  readonly closeMs: number;
  /** Maximum body size before both sides are authenticated. */
  readonly handshakeBytesMax: number;
  /** Maximum body size of a request, or of messages from a client. */
  readonly requestBytesMax: number;
  /** Maximum number of open requests of a connection, including streams and links. Further ones are refused. */
  readonly inFlightMax: number;
  /** Maximum credit of a stream. */
  readonly windowMax: number;
  /** With more unsent bytes than this, a server reads no more requests and takes no more items of streams. */
  readonly queuedBytesSoft: number;
  /** With more unsent bytes than this, the connection is closed with `KRON_IPC_OVERLOADED`. */
  readonly queuedBytesMax: number;
  /** Maximum size of the messages that a link keeps until it has a listener, in bytes of bodies. */
  readonly keptBytesMax: number;
  /** Maximum number of connections of a server. */
  readonly connectionsMax: number;
  /** Maximum number of connections that are not authenticated. */
  readonly unauthenticatedMax: number;
}

/** The default limits. */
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

/** Maximum body size of a reply or of items. */
export const replyBytesMax = 16 * mebi;
/** A frame takes no more messages or items after its body has this size. */
export const batchBytesMax = 256 * kibi;
/** Maximum number of waiting requests of a client. Further ones are refused. */
export const waitingCallsMax = 100_000;

// Encodes errors for the socket: `[code, message, hint, details]`, with null for a missing hint or details.

const textCharsMax = 4_096;
const detailsBytesMax = 16_384;

/** The tuple of `error`. Details that cannot be encoded, or are too large, are left out. */
export function errorBody(error: KronError): readonly unknown[] {
  const { code, message, hint, details } = error;
  return [code, cut(message), hint === undefined ? null : cut(hint), carried(details)];
}

/** Reads an error tuple. Throws `KRON_IPC_PROTOCOL`. */
export function readError(body: readonly unknown[]): KronError {
  fields(body, 4, "an error");
  const [code, message, hint, details] = body;
  if (typeof code !== "string" || typeof message !== "string") throw protocolError("Expected a code and a message");
  if (hint !== null && typeof hint !== "string") throw protocolError("Expected a hint to be text");
  const more = { ...(hint === null ? {} : { hint }), ...(isDetails(details) ? { details } : {}) };
  if (isKronErrorCode(code)) return new KronError(code, message, more);
  // A later version may use codes that this one does not know.
  return new KronError("KRON_INTERNAL", message, { ...more, details: { ...more.details, code: cut(code) } });
}

/** Converts any thrown value to a `KronError` for the other side. Values that are none were not expected. */
export function toKronError(thrown: unknown): KronError {
  if (isKronError(thrown)) return thrown;
  // A failed assertion must end the process, not only this request.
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
    // The error is complete without its details.
    return null;
  }
}

function cut(text: string): string {
  return wellFormed(cutText(text, textCharsMax));
}
