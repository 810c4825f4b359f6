/**
 * Sends RPCs to the cluster's leader over the node-to-node transport, for example from a joining node, or from a member
 * that's forwarding a CLI command or HTTP request.
 */

import type { Clock } from "../ports.ts";
import { isError, isKronError, KronError } from "../primitives/errors.ts";
import { dial, type HandshakeContext, validateClusterKey } from "../raft/transport/handshake.ts";
import { callNode } from "../raft/transport/transport.ts";
import { sleep } from "../system/waiting.ts";
import { type ClusterSettings, createCredentials } from "./membership.ts";

/** How to find, call, and retry the leader. */
export interface LeaderRoute {
  readonly clock: Clock;
  /** Delay between attempts. */
  readonly retryDelayMs: number;
  /** Returns the address for an attempt (counting from 0), or undefined if none is known. */
  readonly addressOf: (attempts: number) => string | undefined;
  /** Resolves to `["done", …]`, or to `["redirect", address]` if that node isn't the leader. */
  readonly send: (address: string) => Promise<unknown>;
  /** Whether to retry after `attempts` attempts, the last of which failed with `error`. */
  readonly shouldRetry: (error: unknown, attempts: number) => boolean;
}

/**
 * Sends a request, following redirects and retrying until the leader handles it, and resolves to the response. Rejects
 * with the last error.
 */
export async function callLeader(route: LeaderRoute): Promise<readonly unknown[]> {
  let redirect: string | undefined;
  for (let attempts = 1; ; attempts += 1) {
    const wasRedirected = redirect !== undefined;
    const address = redirect ?? route.addressOf(attempts - 1);
    redirect = undefined;

    try {
      const response = address === undefined ? [] : await route.send(address);
      if (!Array.isArray(response))
        throw new KronError("KRON_FRAME_INVALID", "Received an invalid response from another node");

      const [status, leader] = response;
      if (status === "done") return response;
      if (typeof leader === "string") redirect = leader;
      throw new KronError("KRON_NOT_LEADER", "The cluster has no known leader");
    } catch (error) {
      if (!route.shouldRetry(error, attempts)) throw error;
    }

    // Follow one redirect immediately, but no more, since two nodes can point to each other during an election.
    if (redirect === undefined || wasRedirected) await sleep(route.clock, route.retryDelayMs);
  }
}

const maxAttempts = 20;

type JoinSettings = Pick<ClusterSettings, "join" | "key" | "logger">;

/**
 * Calls the leader without identifying as a member, so it also works before this node has joined. Tries the `join`
 * addresses in turn, and rejects with the last error.
 */
export async function callLeaderAsNonMember(
  settings: JoinSettings,
  context: Omit<HandshakeContext, "credentials">,
  method: string,
  params: unknown,
): Promise<readonly unknown[]> {
  const { join, logger } = settings;
  validateClusterKey(settings.key);
  if (join.length === 0) throw new KronError("KRON_UNREACHABLE", "There are no known nodes to contact");

  const credentials = createCredentials(settings);
  let isLogged = false;
  let rejection: unknown;
  let consecutiveRejections = 0;
  const shouldRetry = (err: unknown, attempts: number): boolean => {
    context.signal?.throwIfAborted();

    // One misconfigured node proves nothing about this one, so only give up early once every address has rejected us.
    const isRejected = isKronError(err, "KRON_UNAUTHORIZED") || isKronError(err, "KRON_DATA_VERSION");
    if (isRejected) rejection = err;
    consecutiveRejections = isRejected ? consecutiveRejections + 1 : 0;
    if (consecutiveRejections >= join.length) return false;

    // Warn once every address has failed, since the operator may know why. A redirect doesn't count as a failure.
    if (!isLogged && attempts >= join.length + (isKronError(err, "KRON_NOT_LEADER") ? 1 : 0)) {
      isLogged = true;
      logger.warn({ addresses: join, err }, "Waiting for the cluster leader to respond");
    }
    return attempts < maxAttempts;
  };

  return callLeader({
    clock: context.clock,
    retryDelayMs: 500,
    addressOf: (attempts) => join[attempts % join.length],
    send: (address) => callNode(address, { ...context, credentials }, method, params),
    shouldRetry,
  }).catch((error: unknown) => {
    throw isKronError(error, "KRON_UNREACHABLE") ? (rejection ?? noNodeReachableError(join, error)) : error;
  });
}

/** Resolves to the hex cluster ID from the first `join` node that responds, or undefined if none does. */
export async function discoverClusterId(
  settings: JoinSettings,
  context: Omit<HandshakeContext, "credentials">,
): Promise<string | undefined> {
  const credentials = createCredentials(settings);
  const hello = { purpose: "call", cluster: "", from: 0, incarnation: "", to: 0, address: "" } as const;
  const fetchClusterId = async (address: string): Promise<string> => {
    const { link, cluster } = await dial(address, { ...context, credentials }, hello);
    link.destroy();
    if (cluster === "") throw new KronError("KRON_NOT_STARTED", "The node hasn't joined a cluster yet");
    return cluster;
  };

  return Promise.any(settings.join.map(fetchClusterId)).catch(() => undefined);
}

function noNodeReachableError(addresses: readonly string[], cause: KronError): KronError {
  const reason = isError(cause.cause) ? cause.cause : cause;
  const message = `Cannot reach a cluster node at ${addresses.join(", ")}: ${reason.message}`;
  return new KronError("KRON_UNREACHABLE", message, {
    cause,
    hint: "Check that the node is running, and that this is its Raft address rather than its HTTP address",
  });
}
