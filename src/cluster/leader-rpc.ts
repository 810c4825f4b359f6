/**
 * Sends a request to the leader of a cluster, over the connections between nodes. Every request for the leader goes this way: from a node that
 * joins, and from a member that passes on a command or a request over HTTP.
 */

import type { Clock } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { checkKey, dial, type HandshakeContext } from "../raft/transport/handshake.ts";
import { callNode } from "../raft/transport/transport.ts";
import { pause } from "../system/waiting.ts";
import { type ClusterSettings, credentialsOf } from "./membership.ts";

/** How a node reaches the leader. */
export interface WayToLeader {
  readonly clock: Clock;
  /** The wait before another try. */
  readonly pauseMs: number;
  /** The node to ask in a try, from 0 on. Undefined if none is known. */
  readonly addressOf: (tries: number) => string | undefined;
  /** Resolves with `["done", …]`, or with `["elsewhere", address]` if that node does not lead. */
  readonly send: (address: string) => Promise<unknown>;
  /** Whether to try again after `tries` tries. The last one has failed with `error`. */
  readonly mayRepeat: (error: unknown, tries: number) => boolean;
}

/** Sends a request until the leader has carried it out, and resolves with its answer. Rejects with the last error. */
export async function askLeader(way: WayToLeader): Promise<readonly unknown[]> {
  let named: string | undefined;
  for (let tries = 1; ; tries += 1) {
    const wasNamed = named !== undefined;
    const address = named ?? way.addressOf(tries - 1);
    named = undefined;
    try {
      const answer = address === undefined ? [] : await way.send(address);
      if (!Array.isArray(answer)) throw new KronError("KRON_FRAME_INVALID", "Expected an answer of a node");
      const [verdict, leader] = answer;
      if (verdict === "done") return answer;
      if (typeof leader === "string") named = leader;
      throw new KronError("KRON_NOT_LEADER", "No node is known to lead now");
    } catch (error) {
      if (!way.mayRepeat(error, tries)) throw error;
    }
    // During an election two nodes may name each other.
    if (named === undefined || wasNamed) await pause(way.clock, way.pauseMs);
  }
}

const triesMax = 20;

type Asking = Pick<ClusterSettings, "join" | "key" | "tls" | "logger">;

/** Asks the leader for a node that takes no part in the cluster now. It asks the nodes of `join` in turn. Rejects with the last error. */
export async function askFromOutside(
  settings: Asking,
  context: Omit<HandshakeContext, "credentials">,
  method: string,
  params: unknown,
): Promise<readonly unknown[]> {
  const { join, logger } = settings;
  checkKey(settings.key);
  if (join.length === 0) throw new KronError("KRON_UNREACHABLE", "There is no node to ask");
  const credentials = credentialsOf(settings);
  let isLogged = false;
  const mayRepeat = (err: unknown, tries: number): boolean => {
    if (isKronError(err, "KRON_UNAUTHORIZED") || isKronError(err, "KRON_DATA_VERSION")) return false;
    context.signal?.throwIfAborted();
    // The operator may know the reason before the last try. A follower that names the leader is no reason.
    if (!isLogged && tries >= join.length + (isKronError(err, "KRON_NOT_LEADER") ? 1 : 0)) {
      isLogged = true;
      logger.warn({ addresses: join, err }, "No leader answers yet");
    }
    return tries < triesMax;
  };
  return askLeader({
    clock: context.clock,
    pauseMs: 500,
    addressOf: (tries) => join[tries % join.length],
    send: (address) => callNode(address, { ...context, credentials }, method, params),
    mayRepeat,
  }).catch((error: unknown) => {
    throw isKronError(error, "KRON_UNREACHABLE") ? unanswered(join, error) : error;
  });
}

/** The id of the cluster, from the first node that answers, in hexadecimal digits; undefined if none does. */
export async function clusterAt(
  settings: Asking,
  context: Omit<HandshakeContext, "credentials">,
): Promise<string | undefined> {
  const credentials = credentialsOf(settings);
  const hello = { purpose: "call", cluster: "", from: 0, incarnation: "", to: 0, address: "" } as const;
  const ask = async (address: string): Promise<string> => {
    const { link, cluster } = await dial(address, { ...context, credentials }, hello);
    link.destroy();
    return cluster;
  };
  return Promise.any(settings.join.map(ask)).catch(() => undefined);
}

function unanswered(addresses: readonly string[], cause: KronError): KronError {
  const message = `No node of a cluster answers at ${addresses.join(", ")}: ${cause.message}`;
  return new KronError("KRON_UNREACHABLE", message, {
    cause,
    hint: "Name a node that is up by its --raft, which is another address than its --http",
  });
}
