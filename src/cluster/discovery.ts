/**
 * Decides what a node with an empty data directory should do: join a cluster or bootstrap one. Getting this wrong
 * creates a second cluster that runs every timer again.
 *
 * With a peer list, a node joins as soon as any peer is a member. It bootstraps only if every peer reports being new
 * too, and it ranks first among them. An unresponsive peer never counts as new, so the first start needs every node,
 * and later ones need a majority.
 *
 * Without a peer list, the node may have lost its disk, so it waits for its old cluster to dial it. If it's allowed to
 * bootstrap, it only waits for a moment.
 */

import { isKronError, KronError } from "../primitives/errors.ts";
import { Acceptor } from "../raft/transport/acceptor.ts";
import type { HandshakeContext } from "../raft/transport/handshake.ts";
import { callNode, serveCall } from "../raft/transport/transport.ts";
import { randomId, systemRandom } from "../system/system.ts";
import { sleep } from "../system/waiting.ts";
import { type ClusterSettings, createCredentials } from "./membership.ts";

type DiscoveryContext = Omit<HandshakeContext, "credentials">;

/**
 * The response to the `describe` RPC. `cluster` is empty for a new node, and `instance` distinguishes processes with
 * the same name.
 */
type NodeDescription = readonly [name: string, cluster: string, peers: string, hasData: boolean, instance: string];

/** The result of probing a peer. `conflict` means that its configuration is incompatible with this node's. */
type Peer = { readonly name: string; readonly address: string } & (
  | { readonly kind: "member"; readonly cluster: string }
  | { readonly kind: "new"; readonly hasData: boolean }
  | { readonly kind: "unreachable" | "conflict"; readonly error: KronError }
);

const instance = randomId(systemRandom());
const minPollMs = 100;
const maxPollMs = 1_000;
/** Nodes that start together find each other within this time, so there's nothing to report yet. */
const reportDelayMs = 3_000;
/** Longer than the reconnect backoff of a node that's trying to reach this address. */
const listenForClusterMs = 3_000;

/** Builds this node's response to the `describe` RPC. */
export function describeNode(
  { name = "", peers = {} }: ClusterSettings,
  cluster: string,
  hasData: boolean,
): NodeDescription {
  const list = Object.entries(peers).map((entry) => entry.join("="));
  return [name, cluster, list.sort().join(), hasData, instance];
}

/**
 * Resolves to the addresses of members to join through, or to an empty array if this node should bootstrap. `hasData`
 * is whether it has a standalone journal to bring along. Rejects with `KRON_UNAUTHORIZED`, `KRON_PEERS_MISMATCH`,
 * `KRON_DATA_VERSION`, `KRON_NODE_CLONED`, `KRON_LISTEN_FAILED`, or the abort reason of `context.signal`.
 */
export async function discoverCluster(
  settings: ClusterSettings,
  context: DiscoveryContext,
  hasData: boolean,
): Promise<readonly string[]> {
  const dialers = new Set<string>();
  const describe = async () => describeNode(settings, "", hasData);
  const notJoined = new KronError("KRON_NOT_STARTED", "The node has an empty data directory and hasn't joined yet");

  const acceptor = await Acceptor.listen(settings.listen, {
    ...context,
    credentials: createCredentials(settings),
    logger: settings.logger,
    authorize: ({ purpose, address }) => {
      if (purpose === "raft") dialers.add(address);
      return purpose === "call" ? undefined : notJoined;
    },
    onLink: (link) =>
      link.onFrame((frame) => {
        void serveCall(link, frame, (method) => (method === "describe" ? describe() : Promise.reject(notJoined)));
      }),
  });

  try {
    if (settings.peers !== undefined) return await pollPeers(settings, context, hasData);

    for (let isFirstWait = true; ; isFirstWait = false) {
      await sleep(context.clock, listenForClusterMs, context.signal);
      context.signal?.throwIfAborted();
      if (dialers.size > 0 || settings.canBootstrap !== false) return [...dialers];

      const hint = "To create a new cluster, start this node once with --bootstrap";
      if (isFirstWait)
        settings.logger.warn({ hint }, "The data directory is empty. Waiting for this node's cluster to contact it");
    }
  } finally {
    await acceptor.close();
  }
}

async function pollPeers(
  settings: ClusterSettings,
  context: DiscoveryContext,
  hasData: boolean,
): Promise<readonly string[]> {
  const { name = "" } = settings;
  const report = createReporter(
    settings,
    context,
    "Waiting for every node to start, because this one has no cluster yet",
  );

  for (let pollMs = minPollMs; ; pollMs = Math.min(2 * pollMs, maxPollMs)) {
    const peers = await surveyPeers(settings, context, "");
    const members = peers.filter((peer) => peer.kind === "member");
    if (new Set(members.map(({ cluster }) => cluster)).size > 1)
      throw mismatchError(
        `The peers ${members.map((peer) => peer.name).join(", ")} don't all belong to the same cluster`,
      );
    if (members.length > 0) return members.map(({ address }) => address);

    // Existing data can only enter a cluster through the node that bootstraps it.
    const outranks = (peer: Peer): boolean =>
      peer.kind === "new" && (hasData === peer.hasData ? name < peer.name : hasData);
    if (peers.every(outranks)) return [];

    report(peers);
    await sleep(context.clock, pollMs, context.signal);
  }
}

/**
 * For a member of `cluster` that has just started: logs which peers it's waiting for until `hasLeader` returns true.
 * Rejects like `discoverCluster`, or with `KRON_DIR_UNUSABLE`, if it could never be part of a quorum.
 */
export async function waitForQuorum(
  settings: ClusterSettings,
  context: DiscoveryContext,
  cluster: string,
  hasLeader: () => boolean,
): Promise<void> {
  const report = createReporter(settings, context, "Waiting for a majority of the nodes to elect a leader");
  for (;;) {
    await sleep(context.clock, maxPollMs, context.signal);
    if (hasLeader()) return;

    const peers = await surveyPeers(settings, context, cluster);
    if (!hasLeader()) report(peers);
  }
}

/**
 * Probes each peer. Throws if this node is the misconfigured one, as when half of the nodes disagree and no member
 * agrees.
 */
async function surveyPeers(
  settings: ClusterSettings,
  context: DiscoveryContext,
  cluster: string,
): Promise<readonly Peer[]> {
  const listed = Object.entries(settings.peers ?? {});
  const all = await Promise.all(listed.map(([name, address]) => surveyPeer(settings, context, cluster, name, address)));
  context.signal?.throwIfAborted();

  const conflicts = all.flatMap((peer) => (peer.kind === "conflict" ? [peer] : []));
  const others = all.filter(({ name }) => name !== settings.name);
  // This node's own address is in the list, so a conflict there means that another process has it.
  const ownConflict = conflicts.find(({ name }) => name === settings.name);
  const isOutvoted = conflicts.length >= listed.length / 2 && !others.some(({ kind }) => kind === "member");
  const fatal = ownConflict ?? (isOutvoted ? conflicts[0] : undefined);
  if (fatal !== undefined) throw fatal.error;

  return others;
}

async function surveyPeer(
  settings: ClusterSettings,
  context: DiscoveryContext,
  ownCluster: string,
  name: string,
  address: string,
): Promise<Peer> {
  const conflict = (error: KronError): Peer => ({ name, address, kind: "conflict", error });
  let description: NodeDescription;
  try {
    const dialContext = { ...context, credentials: createCredentials(settings) };
    description = (await callNode(address, dialContext, "describe", [])) as NodeDescription;
  } catch (error) {
    if (!isKronError(error)) throw error;
    const isConflict = error.code === "KRON_UNAUTHORIZED" || error.code === "KRON_DATA_VERSION";
    return { name, address, kind: isConflict ? "conflict" : "unreachable", error };
  }

  const [actualName, cluster, peers, hasData, peerInstance] = description;
  const [, , ownPeers] = describeNode(settings, ownCluster, false);
  if (actualName !== name && actualName !== "")
    return conflict(mismatchError(`The peer list has ${name} at ${address}, but that node is ${actualName}`));
  if (name === settings.name && peerInstance !== instance) {
    const hint = "Give each node its own ID. If this machine is a copy of that one, also delete its data directory";
    return conflict(
      new KronError("KRON_NODE_CLONED", `Another node with the ID ${name} is running at ${address}`, { hint }),
    );
  }

  if (cluster !== "" && ownCluster !== "" && cluster !== ownCluster) {
    const hint = "To join that cluster, start this node with an empty data directory";
    return conflict(
      new KronError("KRON_DIR_UNUSABLE", `The data directory is from a different cluster than ${name}'s`, { hint }),
    );
  }

  if (cluster !== "") return { name, address, kind: "member", cluster };
  // Lists only have to match while the nodes are choosing who bootstraps. After that, they differ whenever a node is
  // added or removed.
  if (ownCluster === "" && peers !== ownPeers)
    return conflict(mismatchError(`${name} has the peers ${peers}, but this node has ${ownPeers}`));
  return { name, address, kind: "new", hasData };
}

function mismatchError(message: string): KronError {
  return new KronError("KRON_PEERS_MISMATCH", message, { hint: "Give every node the same cluster.peers or --peers" });
}

/**
 * Returns a function that logs `message` with the peers that are holding this node up, whenever those or their reasons
 * change.
 */
function createReporter(
  { logger }: ClusterSettings,
  { clock }: DiscoveryContext,
  message: string,
): (peers: readonly Peer[]) => void {
  const startMs = clock.monotonicMs();
  let lastReported: string | undefined;

  return (peers) => {
    const missing = peers.flatMap((peer) => ("error" in peer ? [peer] : []));
    const reasons = missing.map(({ error }) => error.message);
    if (clock.monotonicMs() - startMs < reportDelayMs || reasons.join() === lastReported) return;

    lastReported = reasons.join();
    logger.warn({ waitingFor: missing.map(({ name }) => name), reasons }, message);
  };
}
