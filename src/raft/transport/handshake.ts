/**
 * The handshake between two nodes. The dialer states who it is, which node it wants, and why. Both sides then prove that they know the
 * cluster key, as in docs/internals/ipc-protocol.md. With TLS, each certificate must also name its node. See
 * docs/internals/raft-protocol.md for the frames.
 */

import { connect as connectTcp, type Socket } from "node:net";
import { connect as connectTls, type SecureContextOptions, TLSSocket } from "node:tls";
import { formatMax, laterVersionError, laterVersionHint } from "../../core/model/format.ts";
import { isWhole, parseAddress } from "../../core/options/option-parser.ts";
import { packCopy } from "../../journal/format/codec.ts";
import { FRAME_KIND } from "../../journal/format/frame.ts";
import type { CancelWait, Clock, Random } from "../../ports.ts";
import { isKronError, isKronErrorCode, KronError, type KronErrorCode } from "../../primitives/errors.ts";
import { isSameProof, proofOf } from "../../system/net/proof.ts";
import { FrameSocket, fieldsOf, type NodeFrame, openBytesMax } from "./frame-socket.ts";

/** The version of the node-to-node protocol. */
const protocolVersion = 1;
const protocolName = "kron-raft";
const nonceBytes = 32;
const keyBytesMin = 32;

/** What a connection is for: Raft messages, a snapshot transfer, or an RPC. */
export type Purpose = "raft" | "fetch" | "call";

/** Returns a node's certificate, key, and CA. It's called for every connection, so renewed certificates are picked up. */
export type NodeTls = () => SecureContextOptions;

/** This node's identity and secrets. */
export interface Credentials {
  /** The cluster ID, in hex. */
  readonly cluster: string;
  /** 0 for a node that hasn't joined yet. */
  readonly id: number;
  readonly incarnation: string;
  /** The cluster's shared secret, at least 32 bytes. */
  readonly key: Uint8Array;
  /** Used for both incoming and outgoing connections. Undefined disables encryption. */
  readonly tls: NodeTls | undefined;
}

/** The dialing node's first message. */
export interface NodeHello {
  readonly purpose: Purpose;
  /** Empty if a joining node doesn't know the cluster ID yet. */
  readonly cluster: string;
  readonly from: number;
  readonly incarnation: string;
  /** 0 if the dialer doesn't know which node it's calling. */
  readonly to: number;
  /** The dialer's own address, in case the other node's membership doesn't include it yet. */
  readonly address: string;
}

/** Dependencies of the handshake. */
export interface HandshakeContext {
  readonly clock: Clock;
  readonly random: Random;
  readonly credentials: Credentials;
  /** Aborting closes outgoing connections. */
  readonly signal?: AbortSignal | undefined;
}

/** Timeout for connecting, and for each step of the handshake. */
export const handshakeMs = 2_000;

/** The authenticated node at the other end of an outgoing connection. */
interface DialledNode {
  readonly id: number;
  readonly cluster: string;
  readonly incarnation: string;
  /** The newest format it can read. */
  readonly format: number;
}

/** Runs the dialer's side of the handshake. Rejects with the peer's error if it turns us away. */
async function introduce(link: FrameSocket, context: HandshakeContext, hello: NodeHello): Promise<DialledNode> {
  const { key } = context.credentials;
  const { purpose, cluster, from, incarnation, to, address } = hello;
  const nonce = context.random.bytes(nonceBytes);
  const said = packCopy([protocolVersion, purpose, cluster, from, incarnation, to, nonce, address, formatMax]);
  link.send(FRAME_KIND.nodeHello, said);
  const challenge = await nextFrame(link, context.clock, FRAME_KIND.nodeChallenge);
  const [answer, proof] = fieldsOf(challenge);
  if (!(answer instanceof Uint8Array) || !(proof instanceof Uint8Array)) throw stranger("an invalid challenge");
  if (!isSameProof(proof, proofOf(key, "server", said, answer, protocolName)))
    throw stranger("proof of a different cluster key");
  const [id, ofCluster, , ofDisk, format] = fieldsOf({ kind: 0, body: answer });
  if (typeof id !== "number" || typeof ofCluster !== "string" || typeof ofDisk !== "string" || !isWhole(format))
    throw stranger("an invalid challenge");
  const fault = certificateFault(link, context.credentials, id);
  if (fault !== undefined) throw fault;
  link.send(FRAME_KIND.nodeProof, packCopy([proofOf(key, "client", said, answer, protocolName)]));
  await nextFrame(link, context.clock, FRAME_KIND.nodeWelcome);
  link.bytesMax = openBytesMax;
  return { id, cluster: ofCluster, incarnation: ofDisk, format };
}

/**
 * Runs the listener's side of the handshake. Once the dialer is authenticated, `judge` gets its hello and the newest format it can read,
 * and can return an error to turn it away. Rejects if the dialer isn't accepted.
 */
export async function welcome(
  link: FrameSocket,
  context: HandshakeContext,
  judge: (hello: NodeHello, format: number) => KronError | undefined,
): Promise<NodeHello> {
  const { credentials, clock, random } = context;
  const said = await nextFrame(link, clock, FRAME_KIND.nodeHello);
  const { format, ...hello } = readHello(said);
  const answer = packCopy([
    credentials.id,
    credentials.cluster,
    random.bytes(nonceBytes),
    credentials.incarnation,
    formatMax,
  ]);
  const proof = proofOf(credentials.key, "server", said.body, answer, protocolName);
  link.send(FRAME_KIND.nodeChallenge, packCopy([answer, proof]));
  const [proven] = fieldsOf(await nextFrame(link, clock, FRAME_KIND.nodeProof));
  const expected = proofOf(credentials.key, "client", said.body, answer, protocolName);
  // Only a node that knows the key is told why it was rejected.
  if (!(proven instanceof Uint8Array) || !isSameProof(proven, expected))
    throw stranger("proof of a different cluster key");
  const fault = hello.from === 0 ? undefined : certificateFault(link, credentials, hello.from);
  const refusal = fault ?? judge(hello, format);
  if (refusal !== undefined) {
    refuse(link, refusal);
    throw refusal;
  }
  link.bytesMax = openBytesMax;
  link.send(FRAME_KIND.nodeWelcome, packCopy([]));
  return hello;
}

/** Sends the peer an error and closes the connection. */
export function refuse(link: FrameSocket, { code, message }: KronError): void {
  link.send(FRAME_KIND.nodeRefusal, packCopy([code, message]));
  link.end();
}

/** Creates the error for a node that was removed, or that has a new disk and so has lost entries it acknowledged. */
export function replacedError(id: number, why: string): KronError {
  return new KronError("KRON_NODE_REPLACED", `Node ${id} ${why}`, {
    hint: "Rejoin the cluster as a new node, with an empty data directory",
    details: { id },
  });
}

/** Creates the error for a node whose version can't read the log's `format`. */
export function outdatedError(format: number): KronError {
  return laterVersionError(`format ${format} in the cluster's log`);
}

/** Whether this rejection is permanent, so the node must stop. */
export function isFinal({ code }: KronError): boolean {
  return code === "KRON_NODE_REPLACED" || code === "KRON_DATA_VERSION";
}

/** Decodes the error in a rejection frame. */
export function refusalOf(frame: NodeFrame): KronError {
  const [code, message] = fieldsOf(frame);
  const known: KronErrorCode = typeof code === "string" && isKronErrorCode(code) ? code : "KRON_INTERNAL";
  const options = known === "KRON_DATA_VERSION" ? { hint: laterVersionHint } : {};
  return new KronError(
    known,
    typeof message === "string" ? message : "The other node rejected the connection",
    options,
  );
}

/**
 * Waits for the next frame, which must be of the given kind. Rejects with the peer's error, `KRON_DEADLINE`, or whatever closed the
 * connection.
 */
export function nextFrame(link: FrameSocket, clock: Clock, kind: number, limitMs = handshakeMs): Promise<NodeFrame> {
  return new Promise((resolve, reject) => {
    let cancel: CancelWait = () => undefined;
    const finish = (act: () => void): void => {
      cancel();
      link.onFrame(() => link.destroy(stranger("an unexpected frame")));
      link.onClose(() => undefined);
      act();
    };
    cancel = clock.wakeAfter(limitMs, () => {
      finish(() => reject(new KronError("KRON_DEADLINE", `The other node didn't respond within ${limitMs} ms`)));
    });
    link.onFrame((frame) => {
      if (frame.kind === kind) finish(() => resolve(frame));
      else if (frame.kind === FRAME_KIND.nodeRefusal) finish(() => reject(refusalOf(frame)));
      else finish(() => reject(stranger(`an unexpected frame of kind ${frame.kind}`)));
    });
    const ended = (error?: Error): void => finish(() => reject(endingError(error, link.bytesMax === openBytesMax)));
    link.onClose(ended);
    if (link.isClosed) ended();
  });
}

function readHello(frame: NodeFrame): NodeHello & { readonly format: number } {
  const [version, purpose, cluster, from, incarnation, to, nonce, address, format] = fieldsOf(frame);
  if (version !== protocolVersion) throw stranger(`unsupported protocol version ${String(version)}`);
  const isKnown = purpose === "raft" || purpose === "fetch" || purpose === "call";
  const texts = [cluster, incarnation, address];
  if (!isKnown || !texts.every((text) => typeof text === "string")) throw stranger("an invalid hello");
  if (
    !isWhole(from) ||
    !isWhole(to) ||
    !isWhole(format) ||
    !(nonce instanceof Uint8Array) ||
    nonce.length !== nonceBytes
  ) {
    throw stranger("an invalid hello");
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

/** With TLS, a certificate's subject alternative names must include `kron-node` or the specific node's name, such as `kron-node-3`. */
function certificateFault({ socket }: FrameSocket, { tls }: Credentials, id: number): KronError | undefined {
  if (tls === undefined) return undefined;
  const names =
    socket instanceof TLSSocket && socket.authorized ? (socket.getPeerCertificate().subjectaltname ?? "") : "";
  if (names.split(", ").some((name) => name === "DNS:kron-node" || name === `DNS:kron-node-${id}`)) return undefined;
  const message = `The certificate for node ${id} must be issued for kron-node or kron-node-${id}, but its names are: ${names || "none"}`;
  return new KronError("KRON_UNAUTHORIZED", message);
}

/** Creates the error for a connection that closed before the peer responded. `isOpen` is whether the handshake had completed. */
function endingError(error: Error | undefined, isOpen: boolean): KronError {
  if (isKronError(error)) return error;
  if (error !== undefined || isOpen) {
    const why = error?.message ?? "it closed the connection";
    return new KronError("KRON_DISCONNECTED", `Lost the connection to the other node: ${why}`, { cause: error });
  }
  return new KronError("KRON_UNAUTHORIZED", "The other node closed the connection during the handshake", {
    hint: "All nodes need the same cluster token, and either certificates from the same CA or none at all. Check the other node's log for details",
  });
}

/** Throws `KRON_OPTION_INVALID` if the key is short enough to guess. */
export function checkKey(key: Uint8Array): void {
  if (key.length >= keyBytesMin) return;
  const message = `Expected a cluster key of at least ${keyBytesMin} bytes, got ${key.length}`;
  throw new KronError("KRON_OPTION_INVALID", message);
}

function stranger(got: string): KronError {
  return new KronError("KRON_UNAUTHORIZED", `Handshake failed: the other node sent ${got}`);
}

/** An authenticated outgoing connection. */
export interface Dialled extends DialledNode {
  readonly link: FrameSocket;
}

/** Connects to `address` and runs the handshake. Rejects with `KRON_UNREACHABLE`, or with the peer's error if it turns us away. */
export async function dial(address: string, context: HandshakeContext, hello: NodeHello): Promise<Dialled> {
  const { signal } = context;
  signal?.throwIfAborted();
  const socket = await connectSocket(address, context);
  const link = new FrameSocket(socket);
  const end = (): void => link.destroy();
  signal?.addEventListener("abort", end);
  socket.once("close", () => signal?.removeEventListener("abort", end));
  try {
    return { link, ...(await introduce(link, context, hello)) };
  } catch (error) {
    link.destroy();
    if (isKronError(error, "KRON_FRAME_INVALID"))
      throw unreachable(address, new Error("something other than a Kron node is listening there"));
    // A suspended process accepts connections but never responds.
    throw isKronError(error, "KRON_DEADLINE") ? unreachable(address, error) : error;
  }
}

function connectSocket(address: string, { credentials: { tls }, clock }: HandshakeContext): Promise<Socket> {
  const { host, port } = parseAddress(address, "a node address");
  return new Promise((resolve, reject) => {
    // Certificates name a node ID rather than a host, so the handshake verifies the identity instead.
    const socket =
      tls === undefined
        ? connectTcp({ host, port })
        : connectTls({ host, port, ...tls(), minVersion: "TLSv1.3", checkServerIdentity: () => undefined });
    const fail = (error: KronError): void => {
      cancel();
      socket.destroy();
      reject(error);
    };
    const cancel = clock.wakeAfter(
      handshakeMs,
      () => fail(unreachable(address, new Error("the connection timed out"))),
      false,
    );
    let failure = unreachable;
    const onError = (cause: Error): void => fail(failure(address, cause));
    socket.once("error", onError);
    socket.once("connect", () => {
      // TCP is connected, so any error from here on is a TLS failure.
      failure = uncertified;
    });
    socket.once(tls === undefined ? "connect" : "secureConnect", () => {
      cancel();
      socket.off("error", onError);
      resolve(socket);
    });
  });
}

function unreachable(address: string, cause: Error): KronError {
  return new KronError("KRON_UNREACHABLE", `Cannot reach a node at ${address}: ${cause.message}`, { cause });
}

function uncertified(address: string, cause: Error): KronError {
  return new KronError("KRON_UNAUTHORIZED", `The TLS handshake with ${address} failed: ${cause.message}`, {
    cause,
    hint: "Either give every node a certificate from the same CA, or give none of them one",
  });
}
