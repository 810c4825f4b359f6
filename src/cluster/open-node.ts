/**
 * Opens a cluster node's data directory. If its files are damaged, they're first replaced with the leader's state (see
 * `replace-state.ts`), because a node must not vote without the entries it has acknowledged.
 */

import { join } from "node:path";
import { prepareDirectory } from "../disk/directory.ts";
import { activeName, readSmallFile, replaceFile, syncMarkerName } from "../disk/files.ts";
import { acquireLock } from "../disk/lock.ts";
import type { LockRuntimeJournal } from "../history/runtime-journal.ts";
import { hex } from "../journal/format/base.ts";
import { createReplica } from "../journal/replica/replica.ts";
import { type NodeIdentity, readVote } from "../journal/replica/vote-file.ts";
import type { Disk } from "../ports.ts";
import { isKronError, KronError, type KronErrorCode } from "../primitives/errors.ts";
import { isFatalRejection } from "../raft/transport/handshake.ts";
import { sleep } from "../system/waiting.ts";
import { ClusteredJournal } from "./clustered-journal.ts";
import { discoverCluster } from "./discovery.ts";
import { callLeaderAsNonMember, discoverClusterId } from "./leader-rpc.ts";
import type { ClusterSettings } from "./membership.ts";
import {
  fetchState,
  installState,
  invalidResponseError,
  isBehind,
  knownPeerAddresses,
  markBehind,
  type ReplaceContext,
  removeJournal,
  replaceState,
} from "./replace-state.ts";

/**
 * Joins the cluster or fetches its state if necessary, then opens the log with `open`. Rejects with errors from other
 * nodes or from `open`, or with the abort reason of `context.signal`.
 */
export async function openNode<Opened>(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
  open: (lockJournal: LockRuntimeJournal) => Promise<Opened>,
): Promise<Opened> {
  const { disk } = context;
  const lockJournal: LockRuntimeJournal = (options) => ClusteredJournal.lock(settings, options);

  await prepareNode(directory, settings, context);
  if (readVote(directory, disk) === undefined) await joinUnlessBootstrapping(directory, settings, context);

  try {
    return await open(lockJournal);
  } catch (error) {
    // With no known peers, there's no one to recover from. That's the case for a single-node cluster, and for a
    // directory that was damaged before the cluster existed.
    const hasNoPeers = knownPeerAddresses(directory, disk, settings).length === 0;
    const vote = readVote(directory, disk);
    if (!isCorruptionError(error) || hasNoPeers || vote === undefined) throw error;

    settings.logger.error(
      { err: error },
      "This node's files are damaged. It will rejoin the cluster once it has fetched the state from the leader",
    );
    await waitForState(directory, settings, context, vote.identity);
  }

  return await open(lockJournal);
}

const joinRetryDelayMs = 1_000;
/** Errors that another attempt to join won't fix. */
const permanentJoinCodes: readonly KronErrorCode[] = ["KRON_DIR_UNUSABLE", "KRON_DIR_LOCKED", "KRON_DATA_VERSION"];

/**
 * For a new node with no `join` addresses. Resolves once it has joined a cluster, or once it's safe for it to bootstrap
 * one.
 */
async function joinUnlessBootstrapping(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
): Promise<void> {
  const { disk, signal } = context;
  const hasData = !disk.exists(join(directory, joiningFileName)) && findJournalFile(directory, disk) !== undefined;
  // A directory with data can't be a replacement for a lost disk.
  if (hasData && settings.peers === undefined) return;

  for (let lastLoggedReason = ""; ;) {
    const lock = acquireLock(directory, { isWaitingForPeers: true });
    const addresses = await discoverCluster(settings, context, hasData).finally(() => lock.release());

    // Once we've seen a cluster, never bootstrap just because it has stopped responding.
    if (addresses.length === 0 && lastLoggedReason !== "" && settings.peers === undefined) continue;
    if (addresses.length === 0) return;

    try {
      return await joinCluster(directory, { ...settings, join: addresses }, context);
    } catch (error) {
      signal?.throwIfAborted();
      if (!isKronError(error) || permanentJoinCodes.includes(error.code)) throw error;
      if (error.message !== lastLoggedReason)
        settings.logger.warn({ err: error }, "Cannot join the cluster yet. Retrying");
      lastLoggedReason = error.message;
    }

    await sleep(context.clock, joinRetryDelayMs, signal);
  }
}

/** Delay before retrying when no node could provide the state. */
const retryDelayMs = 5_000;

/** Keeps requesting the state until a leader provides it. Rejects if this node is no longer a member. */
async function waitForState(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
  identity: NodeIdentity,
): Promise<void> {
  for (let lastLoggedReason = ""; ;) {
    markBehind(directory, context.disk);
    const cause = await tryReplaceState(directory, settings, context, identity);
    if (cause === undefined) return;

    context.signal?.throwIfAborted();
    if (isKronError(cause) && isFatalRejection(cause)) throw cause;

    const reason = String(cause);
    if (reason !== lastLoggedReason)
      settings.logger.warn({ err: cause }, "Cannot fetch the cluster state from a leader yet. Retrying");
    lastLoggedReason = reason;

    await sleep(context.clock, retryDelayMs, context.signal);
    context.signal?.throwIfAborted();
  }
}

function isCorruptionError(error: unknown): error is KronError {
  return isKronError(error, "KRON_JOURNAL_CORRUPT") || isKronError(error, "KRON_SNAPSHOT_CORRUPT");
}

const incarnationBytes = 16;
const joiningFileName = "kron.joining";

/**
 * Prepares `directory` for `ClusteredJournal`. A new node with `join` addresses joins the cluster, and a node that's
 * too far behind to catch up from the log fetches a snapshot. Rejects with errors from other nodes or the disk, or if
 * the directory belongs to a different cluster.
 */
export async function prepareNode(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
): Promise<void> {
  const { disk } = context;
  prepareDirectory(directory, disk);

  const vote = readVote(directory, disk);
  if (vote === undefined) {
    if (settings.join.length > 0) await joinCluster(directory, settings, context);
    return;
  }

  await requireSameCluster(directory, settings, context, vote.identity);
  if (!isBehind(directory, disk)) return;

  // If there's no leader, start with the state we have, since our vote may be needed to elect one. The new leader will
  // then offer the snapshot again.
  const error = await tryReplaceState(directory, settings, context, vote.identity);
  if (error !== undefined)
    settings.logger.warn({ err: error }, "Could not fetch the cluster state from any other node");
}

/**
 * Throws if the directory belongs to a different cluster than the one at `settings.join`. Skips the network check if a
 * join address is already a known peer.
 */
async function requireSameCluster(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
  { uuid }: NodeIdentity,
): Promise<void> {
  const knownAddresses = knownPeerAddresses(directory, context.disk, { join: [] });
  if (settings.join.length === 0 || settings.join.some((address) => knownAddresses.includes(address))) return;

  const clusterId = await discoverClusterId(settings, context);
  if (clusterId === undefined || clusterId === hex(uuid)) return;

  const message = `Cannot join the cluster at ${settings.join.join(", ")}: ${directory} belongs to a different cluster`;
  throw new KronError("KRON_DIR_UNUSABLE", message, {
    hint: "Use an empty --data-dir to join, or start without `join` to stay in the node's current cluster",
  });
}

async function joinCluster(directory: string, settings: ClusterSettings, context: ReplaceContext): Promise<void> {
  const { disk } = context;
  const incarnation = loadOrCreateIncarnation(directory, context);
  const joinParams = [hex(incarnation), settings.address ?? settings.listen, settings.http, settings.name ?? null];
  const [, id, cluster] = await callLeaderAsNonMember(settings, context, "join", joinParams);
  if (typeof id !== "number" || typeof cluster !== "string") throw invalidResponseError();

  const identity = { id, uuid: Buffer.from(cluster, "hex"), incarnation };
  const fetched = await fetchState(directory, settings, context, identity, 0);
  const meta = fetched === undefined ? undefined : await installState(directory, context, fetched.kind);

  createReplica(directory, { disk }, identity, (meta?.appliedIndex ?? 0) + 1);
  disk.remove(join(directory, joiningFileName));
}

/**
 * Returns the incarnation to join with. It's persisted, so that retrying an interrupted join doesn't add the node
 * twice.
 */
function loadOrCreateIncarnation(directory: string, { disk, random }: ReplaceContext): Uint8Array {
  const path = join(directory, joiningFileName);
  const saved = Buffer.from(readSmallFile(disk, path)?.toString() ?? "", "hex");
  if (saved.length === incarnationBytes) {
    removeJournal(directory, disk);
    return saved;
  }

  requireEmpty(directory, disk);
  const incarnation = random.bytes(incarnationBytes);
  replaceFile(disk, path, Buffer.from(hex(incarnation)));
  return incarnation;
}

/**
 * Replaces this node's state with the leader's. If no node provides it, keeps the existing state, clears the
 * `markBehind` marker, and resolves to the error.
 */
async function tryReplaceState(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
  identity: NodeIdentity,
): Promise<unknown> {
  const { disk } = context;
  const lock = acquireLock(directory);
  try {
    const peerAddresses = knownPeerAddresses(directory, disk, settings);
    await replaceState(directory, { ...settings, join: peerAddresses }, context, identity);
    settings.logger.info({}, "Restored this node's state from the cluster");
    return undefined;
  } catch (error) {
    if (isBehind(directory, disk)) throw error;
    return error;
  } finally {
    lock.release();
  }
}

function findJournalFile(directory: string, disk: Disk): string | undefined {
  return disk.list(directory).find((name) => name === syncMarkerName || name.startsWith(activeName));
}

function requireEmpty(directory: string, disk: Disk): void {
  const existingFile = findJournalFile(directory, disk);
  if (existingFile === undefined) return;

  const message = `Cannot join a cluster: ${directory} already contains data (found ${existingFile})`;
  throw new KronError("KRON_DIR_UNUSABLE", message, {
    hint: "Use an empty --data-dir. The data in this one is from a standalone instance or a different cluster",
  });
}
