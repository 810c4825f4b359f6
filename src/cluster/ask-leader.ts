/** Sends requests to the leader of a cluster, through any of its nodes. */

import { isKronError, KronError } from "../core/errors.ts";
import { dial } from "../raft/transport/dial.ts";
import { checkKey, type HandshakeContext } from "../raft/transport/handshake.ts";
import { callNode } from "../raft/transport/transport.ts";
import { pause } from "../system/waiting.ts";
import { type ClusterSettings, credentialsOf } from "./cluster-settings.ts";

const roundsMax = 20;
const pauseMs = 500;

type Asking = Pick<ClusterSettings, "join" | "key" | "tls" | "logger">;

/** Sends a request to the nodes in turn until the leader has carried it out. Rejects with the last error. */
export async function askLeader(
  settings: Asking,
  { clock, random, signal }: Omit<HandshakeContext, "credentials">,
  method: string,
  params: unknown,
): Promise<readonly unknown[]> {
  checkKey(settings.key);
  const credentials = credentialsOf(settings);
  let last: unknown = new KronError("KRON_UNREACHABLE", "There is no node to ask");
  let next: string | undefined;
  for (let round = 0; round < roundsMax && signal?.aborted !== true; round += 1) {
    const address = next ?? settings.join[round % Math.max(1, settings.join.length)];
    if (address === undefined) break;
    next = undefined;
    try {
      const value = await callNode(address, { clock, random, credentials, signal }, method, params);
      if (!Array.isArray(value)) throw new KronError("KRON_FRAME_INVALID", "Expected an answer of a node");
      if (value[0] === "done") return value;
      if (typeof value[1] === "string") next = value[1];
      last = new KronError("KRON_NOT_LEADER", "No node is known to lead now");
    } catch (error) {
      last = error;
      if (isKronError(error, "KRON_UNAUTHORIZED") || isKronError(error, "KRON_DATA_VERSION")) throw error;
    }
    if (next !== undefined) continue;
    // Logged after all nodes were tried. The operator may know the reason before the attempt times out.
    if (round + 1 === settings.join.length) settings.logger.warn({ address, err: last }, "No leader answers yet");
    await pause(clock, pauseMs);
  }
  signal?.throwIfAborted();
  throw isKronError(last, "KRON_UNREACHABLE") ? unanswered(settings.join, last) : last;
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
  if (addresses.length === 0) return cause;
  const message = `No node of a cluster answers at ${addresses.join(", ")}: ${cause.message}`;
  return new KronError("KRON_UNREACHABLE", message, {
    cause,
    hint: "Name a node that is up by its --raft, which is another address than its --http",
  });
}
