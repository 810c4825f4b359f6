/**
 * The handshake between two nodes. The dialer states who it is, which node it wants, and why. Both sides then prove
 * that they know the cluster key, as in docs/internals/ipc-protocol.md. Connections use TLS with a pre-shared key. See
 * docs/internals/raft-protocol.md for the frames.
 */

import type { Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { maxFormat, minWritableFormat, newerVersionError, newerVersionHint } from "../../core/model/format.ts";
import { parseAddress } from "../../core/options/option-parser.ts";
import { packCopy } from "../../journal/format/codec.ts";
import { FRAME_KIND } from "../../journal/format/frame.ts";
import type { CancelWait, Clock, Random } from "../../ports.ts";
import { describe } from "../../primitives/describe.ts";
import { codeOf, isKronError, isKronErrorCode, KronError, type KronErrorCode } from "../../primitives/errors.ts";
import { isNonNegativeInteger } from "../../primitives/guards.ts";
import { isWrongSecret, pskClientOptions } from "../../system/net/pre-shared-key.ts";
import { isSameProof, proofOf } from "../../system/net/proof.ts";
import { FrameSocket, maxAuthenticatedBodyBytes, type NodeFrame, unpackFields } from "./frame-socket.ts";

/** The version of the node-to-node protocol. */
const protocolVersion = 2;
const protocolName = "kron-raft";
const nonceBytes = 32;
const minKeyBytes = 32;

/** What a connection is for: Raft messages, a snapshot transfer, an RPC, or an app that attaches to the leader. */
export type ConnectionPurpose = "raft" | "fetch" | "call" | "app";

/** This node's identity and secrets. */
export interface Credentials {
  /** The cluster ID, in hex. */
  readonly cluster: string;
  /** 0 for a node that hasn't joined yet. */
  readonly id: number;
  readonly incarnation: string;
  /** The cluster's shared secret, at least 32 bytes. */
  readonly key: Uint8Array;
}

/** The dialing node's first message. */
export interface NodeHello {
  readonly purpose: ConnectionPurpose;
  /** Empty if a joining node doesn't know the cluster ID yet. */
  readonly cluster: string;
  readonly from: number;
  readonly incarnation: string;
  /** 0 if the dialer doesn't know which node it's calling. */
  readonly to: number;
  /** The dialer's own address, in case the other node's membership doesn't include it yet. */
  readonly address: string;
}

export interface HandshakeContext {
  readonly clock: Clock;
  readonly random: Random;
  readonly credentials: Credentials;
  /** Aborting closes outgoing connections. */
  readonly signal?: AbortSignal | undefined;
}

/** Timeout for connecting, and for each step of the handshake. */
export const handshakeTimeoutMs = 2_000;

/** The authenticated node at the other end of an outgoing connection. */
interface DialedNode {
  readonly id: number;
  readonly cluster: string;
  readonly incarnation: string;
  /** The newest format it can read. */
  readonly format: number;
}

/** Runs the dialer's side of the handshake. Rejects with the peer's error if it rejects the connection. */
async function clientHandshake(link: FrameSocket, context: HandshakeContext, hello: NodeHello): Promise<DialedNode> {
  const { key } = context.credentials;
  const { purpose, cluster, from, incarnation, to, address } = hello;
  const nonce = context.random.bytes(nonceBytes);
  const helloMessage = packCopy([protocolVersion, purpose, cluster, from, incarnation, to, nonce, address, maxFormat]);
  link.send(FRAME_KIND.nodeHello, helloMessage);

  const challenge = await nextFrame(link, context.clock, FRAME_KIND.nodeChallenge);
  const [challengeBody, proof] = unpackFields(challenge);
  if (!(challengeBody instanceof Uint8Array) || !(proof instanceof Uint8Array))
    throw handshakeError("an invalid challenge");
  if (!isSameProof(proof, proofOf(key, "server", helloMessage, challengeBody, protocolName)))
    throw handshakeError("proof of a different cluster key");

  const [id, peerCluster, , peerIncarnation, format] = unpackFields({ kind: 0, body: challengeBody });
  if (
    typeof id !== "number" ||
    typeof peerCluster !== "string" ||
    typeof peerIncarnation !== "string" ||
    !isNonNegativeInteger(format)
  )
    throw handshakeError("an invalid challenge");

  // Joining would add a member to a log that it can't read. Members carry on, so that one stray node can't stop them.
  if (from === 0 && format < minWritableFormat) {
    throw new KronError("KRON_DATA_VERSION", "The cluster runs a version of Kron that's too old for this one to join", {
      hint: "Stop every node, and upgrade them all at once",
    });
  }

  link.send(FRAME_KIND.nodeProof, packCopy([proofOf(key, "client", helloMessage, challengeBody, protocolName)]));
  await nextFrame(link, context.clock, FRAME_KIND.nodeWelcome);
  link.maxBodyBytes = maxAuthenticatedBodyBytes;
  return { id, cluster: peerCluster, incarnation: peerIncarnation, format };
}

/**
 * Runs the listener's side of the handshake. Once the dialer is authenticated, `authorize` gets its hello and the
 * newest format it can read, and can return an error to reject it. Rejects if the dialer isn't accepted.
 */
export async function serverHandshake(
  link: FrameSocket,
  context: HandshakeContext,
  authorize: (hello: NodeHello, format: number) => KronError | undefined,
): Promise<NodeHello> {
  const { credentials, clock, random } = context;
  const helloMessage = await nextFrame(link, clock, FRAME_KIND.nodeHello);
  const { format, ...hello } = parseHello(helloMessage);

  const challengeBody = packCopy([
    credentials.id,
    credentials.cluster,
    random.bytes(nonceBytes),
    credentials.incarnation,
    maxFormat,
  ]);
  const proof = proofOf(credentials.key, "server", helloMessage.body, challengeBody, protocolName);
  link.send(FRAME_KIND.nodeChallenge, packCopy([challengeBody, proof]));

  const [clientProof] = unpackFields(await nextFrame(link, clock, FRAME_KIND.nodeProof));
  const expected = proofOf(credentials.key, "client", helloMessage.body, challengeBody, protocolName);
  // We only send a rejection reason to a node that knows the key.
  if (!(clientProof instanceof Uint8Array) || !isSameProof(clientProof, expected))
    throw handshakeError("proof of a different cluster key");

  const rejection = authorize(hello, format);
  if (rejection !== undefined) {
    sendRejection(link, rejection);
    throw rejection;
  }

  link.maxBodyBytes = maxAuthenticatedBodyBytes;
  link.send(FRAME_KIND.nodeWelcome, packCopy([]));
  return hello;
}

/** Sends the peer an error and closes the connection. */
export function sendRejection(link: FrameSocket, { code, message }: KronError): void {
  link.send(FRAME_KIND.nodeRejection, packCopy([code, message]));
  link.end();
}

/** Creates the error for a node that was removed, or that has a new disk and so has lost entries it acknowledged. */
export function replacedError(id: number, reason: string): KronError {
  return new KronError("KRON_NODE_REPLACED", `The node ${reason}`, { hint: rejoinHint, details: { id } });
}

const rejoinHint = "Rejoin the cluster as a new node, with an empty data directory";

/** Creates the error for a node whose version can't read the log's `format`. */
export function outdatedError(format: number): KronError {
  return newerVersionError(`format ${format} in the cluster's log`);
}

/** Whether this rejection is permanent, so the node must stop. */
export function isFatalRejection({ code }: KronError): boolean {
  return code === "KRON_NODE_REPLACED" || code === "KRON_DATA_VERSION";
}

export function decodeRejection(frame: NodeFrame): KronError {
  const [code, message] = unpackFields(frame);
  const errorCode: KronErrorCode = typeof code === "string" && isKronErrorCode(code) ? code : "KRON_INTERNAL";
  const hints: Partial<Record<KronErrorCode, string>> = {
    KRON_DATA_VERSION: newerVersionHint,
    KRON_NODE_REPLACED: rejoinHint,
  };
  return new KronError(errorCode, typeof message === "string" ? message : "The other node rejected the connection", {
    hint: hints[errorCode],
  });
}

/**
 * Waits for the next frame, which must be of the given kind. Rejects with the peer's error, `KRON_REQUEST_TIMEOUT`, or
 * whatever closed the connection.
 */
export function nextFrame(
  link: FrameSocket,
  clock: Clock,
  kind: number,
  timeoutMs = handshakeTimeoutMs,
): Promise<NodeFrame> {
  return new Promise((resolve, reject) => {
    let cancel: CancelWait = () => undefined;
    const finish = (settle: () => void): void => {
      cancel();
      link.onFrame(() => link.destroy(handshakeError("an unexpected frame")));
      link.onClose(() => undefined);
      settle();
    };

    cancel = clock.wakeAfter(timeoutMs, () => {
      finish(() =>
        reject(new KronError("KRON_REQUEST_TIMEOUT", `The other node didn't respond within ${timeoutMs} ms`)),
      );
    });

    link.onFrame((frame) => {
      if (frame.kind === kind) finish(() => resolve(frame));
      else if (frame.kind === FRAME_KIND.nodeRejection) {
        // Decode first. If that throws, the connection closes, and `onClose` must still be listening.
        const error = decodeRejection(frame);
        finish(() => reject(error));
      } else finish(() => reject(handshakeError(`an unexpected frame of kind ${frame.kind}`)));
    });

    const onClose = (error?: Error): void =>
      finish(() => reject(connectionClosedError(error, link.maxBodyBytes === maxAuthenticatedBodyBytes)));
    link.onClose(onClose);
    if (link.isClosed) onClose();
  });
}

function parseHello(frame: NodeFrame): NodeHello & { readonly format: number } {
  const [version, purpose, cluster, from, incarnation, to, nonce, address, format] = unpackFields(frame);
  if (version !== protocolVersion)
    throw handshakeError(
      `unsupported protocol version ${describe(version)}. Run the same version of Kron on every node`,
    );

  const isValidPurpose = purpose === "raft" || purpose === "fetch" || purpose === "call" || purpose === "app";
  const strings = [cluster, incarnation, address];
  if (!isValidPurpose || !strings.every((text) => typeof text === "string")) throw handshakeError("an invalid hello");
  if (
    !isNonNegativeInteger(from) ||
    !isNonNegativeInteger(to) ||
    !isNonNegativeInteger(format) ||
    !(nonce instanceof Uint8Array) ||
    nonce.length !== nonceBytes
  ) {
    throw handshakeError("an invalid hello");
  }

  return {
    purpose,
    from,
    to,
    format,
    cluster: String(cluster),
    incarnation: String(incarnation),
    address: String(address),
  };
}

/**
 * Creates the error for a connection that closed before the peer responded. `isOpen` is whether the handshake had
 * completed.
 */
function connectionClosedError(error: Error | undefined, isOpen: boolean): KronError {
  if (isKronError(error)) return error;
  if (error !== undefined || isOpen) {
    const reason = error?.message ?? "it closed the connection";
    return new KronError("KRON_DISCONNECTED", `Lost the connection to the other node: ${reason}`, { cause: error });
  }
  return new KronError("KRON_UNREACHABLE", "The other node closed the connection during the handshake");
}

/** Throws `KRON_OPTION_INVALID` if the key is short enough to guess. */
export function validateClusterKey(key: Uint8Array): void {
  if (key.length >= minKeyBytes) return;
  const message = `Expected a cluster key of at least ${minKeyBytes} bytes, got ${key.length}`;
  throw new KronError("KRON_OPTION_INVALID", message);
}

function handshakeError(description: string): KronError {
  return new KronError("KRON_UNAUTHORIZED", `Handshake failed: the other node sent ${description}`);
}

/** An authenticated outgoing connection. */
export interface DialedConnection extends DialedNode {
  readonly link: FrameSocket;
}

/**
 * Connects to `address` and runs the handshake. Rejects with `KRON_UNREACHABLE`, `KRON_UNAUTHORIZED` if TLS or
 * authentication fails, `KRON_DISCONNECTED`, or the peer's error if it rejects the connection.
 */
export async function dial(address: string, context: HandshakeContext, hello: NodeHello): Promise<DialedConnection> {
  const { signal } = context;
  signal?.throwIfAborted();

  const socket = await connectSocket(address, context);
  const link = new FrameSocket(socket);
  const onAbort = (): void => link.destroy();
  signal?.addEventListener("abort", onAbort);
  socket.once("close", () => signal?.removeEventListener("abort", onAbort));

  try {
    return { link, ...(await clientHandshake(link, context, hello)) };
  } catch (error) {
    link.destroy();
    if (isKronError(error, "KRON_FRAME_INVALID")) throw notANodeError(address);
    // A suspended process accepts connections but never responds.
    throw isKronError(error, "KRON_REQUEST_TIMEOUT") ? unreachableError(address, error) : error;
  }
}

function connectSocket(address: string, { credentials: { key }, clock, signal }: HandshakeContext): Promise<Socket> {
  const { host, port } = parseAddress(address, "a node address");
  return new Promise((resolve, reject) => {
    const socket = connectTls({ host, port, ...pskClientOptions(key) });

    const onAbort = (): void => fail(unreachableError(address, new Error("the connection was cancelled")));
    signal?.addEventListener("abort", onAbort);
    const fail = (error: KronError): void => {
      cancel();
      signal?.removeEventListener("abort", onAbort);
      socket.destroy();
      reject(error);
    };
    const cancel = clock.wakeAfter(
      handshakeTimeoutMs,
      () => fail(unreachableError(address, new Error("the connection timed out"))),
      false,
    );

    let createError = unreachableError;
    const onError = (cause: Error): void => fail(createError(address, cause));
    socket.once("error", onError);
    socket.once("connect", () => {
      // TCP is connected, so any error from here on is a TLS failure.
      createError = tlsError;
    });
    socket.once("secureConnect", () => {
      cancel();
      signal?.removeEventListener("abort", onAbort);
      socket.off("error", onError);
      resolve(socket);
    });
  });
}

function unreachableError(address: string, cause: Error): KronError {
  return new KronError("KRON_UNREACHABLE", `Cannot reach a node at ${address}: ${cause.message}`, { cause });
}

function notANodeError(address: string): KronError {
  return unreachableError(address, new Error("something other than a Kron node is listening there"));
}

function tlsError(address: string, cause: Error): KronError {
  if (isWrongSecret(cause)) {
    return new KronError("KRON_UNAUTHORIZED", `The node at ${address} has a different cluster secret`, {
      cause,
      hint: "Give every node the same cluster.secret or KRON_CLUSTER_TOKEN",
    });
  }

  const code = String(codeOf(cause));
  if (code === "ECONNRESET" || code === "EPIPE") return unreachableError(address, cause);
  if (/WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/.test(code)) return notANodeError(address);
  return new KronError("KRON_UNAUTHORIZED", `The TLS handshake with ${address} failed: ${cause.message}`, {
    cause,
    hint: "Check that this is the node's Raft address",
  });
}
