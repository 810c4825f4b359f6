/**
 * Sends RPCs to the cluster's leader over the node-to-node transport. Every request for the leader goes through here, whether it's from a
 * joining node or from a member forwarding a CLI command or HTTP request.
 */

import type { Clock } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { checkKey, dial, type HandshakeContext } from "../raft/transport/handshake.ts";
import { callNode } from "../raft/transport/transport.ts";
import { pause } from "../system/waiting.ts";
import { type ClusterSettings, credentialsOf } from "./membership.ts";

/** How to find, call, and retry the leader. */
export interface WayToLeader {
  readonly clock: Clock;
  /** Delay between attempts. */
  readonly pauseMs: number;
  /** Returns the address for an attempt (counting from 0), or undefined if none is known. */
  readonly addressOf: (tries: number) => string | undefined;
  /** Resolves to `["done", …]`, or to `["elsewhere", address]` if that node isn't the leader. */
  readonly send: (address: string) => Promise<unknown>;
  /** Whether to retry after `tries` attempts, the last of which failed with `error`. */
  readonly mayRepeat: (error: unknown, tries: number) => boolean;
}

/**
 * Sends a request, following redirects and retrying until the leader handles it, and resolves to the response. Rejects with the last error.
 */
export async function askLeader(way: WayToLeader): Promise<readonly unknown[]> {
  let named: string | undefined;
  for (let tries = 1; ; tries += 1) {
    const wasNamed = named !== undefined;
    const address = named ?? way.addressOf(tries - 1);
    named = undefined;
    try {
      const answer = address === undefined ? [] : await way.send(address);
      if (!Array.isArray(answer))
        throw new KronError("KRON_FRAME_INVALID", "Received an invalid response from another node");
      const [verdict, leader] = answer;
      if (verdict === "done") return answer;
      if (typeof leader === "string") named = leader;
      throw new KronError("KRON_NOT_LEADER", "The cluster has no known leader");
    } catch (error) {
      if (!way.mayRepeat(error, tries)) throw error;
    }
    // Follow one redirect immediately, but no more, since two nodes can point to each other during an election.
    if (named === undefined || wasNamed) await pause(way.clock, way.pauseMs);
  }
}

const triesMax = 20;

type Asking = Pick<ClusterSettings, "join" | "key" | "tls" | "logger">;

/**
 * Calls the leader from a node that isn't currently participating in the cluster, trying the `join` addresses in turn. Rejects with the
 * last error.
 */
export async function askFromOutside(
  settings: Asking,
  context: Omit<HandshakeContext, "credentials">,
  method: string,
  params: unknown,
): Promise<readonly unknown[]> {
  const { join, logger } = settings;
  checkKey(settings.key);
  if (join.length === 0) throw new KronError("KRON_UNREACHABLE", "There are no known nodes to contact");
  const credentials = credentialsOf(settings);
  let isLogged = false;
  const mayRepeat = (err: unknown, tries: number): boolean => {
    if (isKronError(err, "KRON_UNAUTHORIZED") || isKronError(err, "KRON_DATA_VERSION")) return false;
    context.signal?.throwIfAborted();
    // Warn once every address has failed, since the operator may know why. A redirect doesn't count as a failure.
    if (!isLogged && tries >= join.length + (isKronError(err, "KRON_NOT_LEADER") ? 1 : 0)) {
      isLogged = true;
      logger.warn({ addresses: join, err }, "Waiting for the cluster leader to respond");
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

/** Resolves to the hex cluster ID from the first `join` node that responds, or undefined if none does. */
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
  const message = `Cannot reach a cluster node at ${addresses.join(", ")}: ${cause.message}`;
  return new KronError("KRON_UNREACHABLE", message, {
    cause,
    hint: "Pass the --raft address of a running node, not its --http address",
  });
}
