/**
 * The handshake of two nodes. The dialler says who it is, which node it wants and why. Then both prove that they know
 * the cluster's key, as in docs/internals/ipc-protocol.md. With TLS, each certificate must also name the node.
 * docs/internals/raft-protocol.md describes the frames.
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

/** The version of the protocol between nodes. */
const protocolVersion = 1;
const protocolName = "kron-raft";
const nonceBytes = 32;
const keyBytesMin = 32;

/** The purpose of a connection. */
export type Purpose = "raft" | "fetch" | "call";

/**
 * A node's certificate and key, and the authority that signs those of all nodes. Each connection reads the newest ones.
 */
export type NodeTls = () => SecureContextOptions;

/** This node and its credentials. */
export interface Credentials {
  /** The cluster, in hexadecimal digits. */
  readonly cluster: string;
  /** 0 for a node that is about to join. */
  readonly id: number;
  readonly incarnation: string;
  /** The secret that all nodes of the cluster know, at least 32 bytes. */
  readonly key: Uint8Array;
  /** The certificates for both sides of connections; undefined for no encryption. */
  readonly tls: NodeTls | undefined;
}

/** What the dialling node sends. */
export interface NodeHello {
  readonly purpose: Purpose;
  /** Empty if a joining node does not know it yet. */
  readonly cluster: string;
  readonly from: number;
  readonly incarnation: string;
  /** 0 if it does not know which node it has dialled. */
  readonly to: number;
  /** Its own address, for a node that has not seen the list of members yet. */
  readonly address: string;
}

/** What the handshake needs besides a socket. */
export interface HandshakeContext {
  readonly clock: Clock;
  readonly random: Random;
  readonly credentials: Credentials;
  /** Ends connections that this node has dialled. */
  readonly signal?: AbortSignal | undefined;
}

/** Maximum time of a handshake. */
export const handshakeMs = 2_000;

/** The node that was dialled, authenticated. */
interface DialledNode {
  readonly id: number;
  readonly cluster: string;
  readonly incarnation: string;
  /** The latest format that it reads. */
  readonly format: number;
}

/** Authenticates this node to the one that was dialled. Rejects with the reason of a refusal. */
async function introduce(link: FrameSocket, context: HandshakeContext, hello: NodeHello): Promise<DialledNode> {
  const { key } = context.credentials;
  const { purpose, cluster, from, incarnation, to, address } = hello;
  const nonce = context.random.bytes(nonceBytes);
  const said = packCopy([protocolVersion, purpose, cluster, from, incarnation, to, nonce, address, formatMax]);
  link.send(FRAME_KIND.nodeHello, said);
  const challenge = await nextFrame(link, context.clock, FRAME_KIND.nodeChallenge);
  const [answer, proof] = fieldsOf(challenge);
  if (!(answer instanceof Uint8Array) || !(proof instanceof Uint8Array)) throw stranger("no challenge");
  if (!isSameProof(proof, proofOf(key, "server", said, answer, protocolName))) throw stranger("another key");
  const [id, ofCluster, , ofDisk, format] = fieldsOf({ kind: 0, body: answer });
  if (typeof id !== "number" || typeof ofCluster !== "string" || typeof ofDisk !== "string" || !isWhole(format))
    throw stranger("no challenge");
  const fault = certificateFault(link, context.credentials, id);
  if (fault !== undefined) throw fault;
  link.send(FRAME_KIND.nodeProof, packCopy([proofOf(key, "client", said, answer, protocolName)]));
  await nextFrame(link, context.clock, FRAME_KIND.nodeWelcome);
  link.bytesMax = openBytesMax;
  return { id, cluster: ofCluster, incarnation: ofDisk, format };
}

/**
 * Authenticates the node that has dialled, and accepts it unless `judge` returns an error. It gets the latest format that the node reads.
 * Rejects when it is refused.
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
  // Only a node that knows the key gets the reason.
  if (!(proven instanceof Uint8Array) || !isSameProof(proven, expected)) throw stranger("another key");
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

/** Tells the other side why, and ends the connection. */
export function refuse(link: FrameSocket, { code, message }: KronError): void {
  link.send(FRAME_KIND.nodeRefusal, packCopy([code, message]));
  link.end();
}

/** The error for a node that was removed, or whose disk was replaced: it has lost entries that it had confirmed. */
export function replacedError(id: number, why: string): KronError {
  return new KronError("KRON_NODE_REPLACED", `Node ${id} ${why}`, {
    hint: "Let it join as a new node, with an empty directory",
    details: { id },
  });
}

/** The error for a node that cannot read the log, which has `format`. */
export function outdatedError(format: number): KronError {
  return laterVersionError(`format ${format} in the log of the cluster`);
}

/** Whether a node must stop after this refusal. */
export function isFinal({ code }: KronError): boolean {
  return code === "KRON_NODE_REPLACED" || code === "KRON_DATA_VERSION";
}

/** Decodes the error in a refusal. */
export function refusalOf(frame: NodeFrame): KronError {
  const [code, message] = fieldsOf(frame);
  const known: KronErrorCode = typeof code === "string" && isKronErrorCode(code) ? code : "KRON_INTERNAL";
  const options = known === "KRON_DATA_VERSION" ? { hint: laterVersionHint } : {};
  return new KronError(known, typeof message === "string" ? message : "The other node refused", options);
}

/**
 * The next frame, which must be of this kind. Rejects with a refusal, `KRON_DEADLINE`, or the error that ended the
 * connection.
 */
export function nextFrame(link: FrameSocket, clock: Clock, kind: number, limitMs = handshakeMs): Promise<NodeFrame> {
  return new Promise((resolve, reject) => {
    let cancel: CancelWait = () => undefined;
    const finish = (act: () => void): void => {
      cancel();
      link.onFrame(() => link.destroy(stranger("a frame that nobody waits for")));
      link.onClose(() => undefined);
      act();
    };
    cancel = clock.wakeAfter(limitMs, () => {
      finish(() => reject(new KronError("KRON_DEADLINE", `The other node did not answer within ${limitMs} ms`)));
    });
    link.onFrame((frame) => {
      if (frame.kind === kind) finish(() => resolve(frame));
      else if (frame.kind === FRAME_KIND.nodeRefusal) finish(() => reject(refusalOf(frame)));
      else finish(() => reject(stranger(`a frame of kind ${frame.kind}`)));
    });
    const ended = (error?: Error): void => finish(() => reject(endingError(error, link.bytesMax === openBytesMax)));
    link.onClose(ended);
    if (link.isClosed) ended();
  });
}

function readHello(frame: NodeFrame): NodeHello & { readonly format: number } {
  const [version, purpose, cluster, from, incarnation, to, nonce, address, format] = fieldsOf(frame);
  if (version !== protocolVersion) throw stranger(`version ${String(version)}`);
  const isKnown = purpose === "raft" || purpose === "fetch" || purpose === "call";
  const texts = [cluster, incarnation, address];
  if (!isKnown || !texts.every((text) => typeof text === "string")) throw stranger("no greeting");
  if (
    !isWhole(from) ||
    !isWhole(to) ||
    !isWhole(format) ||
    !(nonce instanceof Uint8Array) ||
    nonce.length !== nonceBytes
  ) {
    throw stranger("no greeting");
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
 * With TLS a certificate has `kron-node` among its alternative names, or the node's own name, such as `kron-node-3`.
 */
function certificateFault({ socket }: FrameSocket, { tls }: Credentials, id: number): KronError | undefined {
  if (tls === undefined) return undefined;
  const names =
    socket instanceof TLSSocket && socket.authorized ? (socket.getPeerCertificate().subjectaltname ?? "") : "";
  if (names.split(", ").some((name) => name === "DNS:kron-node" || name === `DNS:kron-node-${id}`)) return undefined;
  const message = `Expected the certificate of node ${id} to be for kron-node or kron-node-${id}, got one for ${names || "nobody"}`;
  return new KronError("KRON_UNAUTHORIZED", message);
}

/** The error for a connection that ended before the other node answered. `isOpen`: whether it was established. */
function endingError(error: Error | undefined, isOpen: boolean): KronError {
  if (isKronError(error)) return error;
  if (error !== undefined || isOpen) {
    const why = error?.message ?? "it ended the connection";
    return new KronError("KRON_DISCONNECTED", `The other node has disconnected: ${why}`, { cause: error });
  }
  return new KronError("KRON_UNAUTHORIZED", "The other node closed the connection without a reason", {
    hint: "Nodes share one cluster token, and have certificates of one authority or none at all; its log says more",
  });
}

/** Throws `KRON_OPTION_INVALID` for a key that could be guessed. */
export function checkKey(key: Uint8Array): void {
  if (key.length >= keyBytesMin) return;
  const message = `Expected a cluster key of at least ${keyBytesMin} bytes, got ${key.length}`;
  throw new KronError("KRON_OPTION_INVALID", message);
}

function stranger(got: string): KronError {
  return new KronError("KRON_UNAUTHORIZED", `Expected a node of this cluster, got ${got}`);
}

/** An authenticated connection. */
export interface Dialled extends DialledNode {
  readonly link: FrameSocket;
}

/** Connects to `address`. Rejects with `KRON_UNREACHABLE`, or with the reason why the other node refuses. */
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
      throw unreachable(address, new Error("another program listens there"));
    // A frozen process accepts connections, but does not answer.
    throw isKronError(error, "KRON_DEADLINE") ? unreachable(address, error) : error;
  }
}

function connectSocket(address: string, { credentials: { tls }, clock }: HandshakeContext): Promise<Socket> {
  const { host, port } = parseAddress(address, "the address of a node");
  return new Promise((resolve, reject) => {
    // The certificate names the node's number, not a host name. The handshake checks it.
    const socket =
      tls === undefined
        ? connectTcp({ host, port })
        : connectTls({ host, port, ...tls(), minVersion: "TLSv1.3", checkServerIdentity: () => undefined });
    const fail = (error: KronError): void => {
      cancel();
      socket.destroy();
      reject(error);
    };
    const cancel = clock.wakeAfter(handshakeMs, () => fail(unreachable(address, new Error("it took too long"))), false);
    let failure = unreachable;
    const onError = (cause: Error): void => fail(failure(address, cause));
    socket.once("error", onError);
    socket.once("connect", () => {
      // Another process listens there, and does not speak TLS with this node.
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
  return new KronError("KRON_UNREACHABLE", `No node answers at ${address}: ${cause.message}`, { cause });
}

function uncertified(address: string, cause: Error): KronError {
  return new KronError("KRON_UNAUTHORIZED", `Expected a node with a certificate at ${address}: ${cause.message}`, {
    cause,
    hint: "Either all nodes have certificates from one authority, or none has a certificate",
  });
}
