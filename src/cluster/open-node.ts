/**
 * Opens the directory of a node. The state of the cluster first replaces damaged files, see `replace-state.ts`: a node
 * must not vote without the entries that it has acknowledged.
 */

import { join } from "node:path";
import type { LockRuntimeJournal } from "../history/runtime-journal.ts";
import { hex } from "../journal/format/base.ts";
import { prepareDirectory } from "../journal/fs/directory.ts";
import { activeName, readSmallFile, replaceFile, sidecarName } from "../journal/fs/files.ts";
import { acquireLock } from "../journal/fs/lock.ts";
import { createReplica } from "../journal/replica/replica.ts";
import { type NodeIdentity, readVote } from "../journal/replica/vote-file.ts";
import type { Disk } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { isFinal } from "../raft/transport/handshake.ts";
import { pause } from "../system/waiting.ts";
import { ClusteredJournal } from "./clustered-journal.ts";
import { askFromOutside, clusterAt } from "./leader-rpc.ts";
import type { ClusterSettings } from "./membership.ts";
import {
  fetchState,
  isBehind,
  noAnswer,
  noteBehind,
  placeState,
  type ReplaceContext,
  removeJournal,
  replaceState,
  whomToAsk,
} from "./replace-state.ts";

/**
 * Opens the log with `open`, once the node has joined and has its state. Rejects with errors of the other nodes and of
 * `open`, and with the reason of `context.signal`.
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
  try {
    return await open(lockJournal);
  } catch (error) {
    // The first node of a cluster has no other node to ask. The same holds for one that was damaged before there was a
    // cluster.
    const isAlone = whomToAsk(directory, disk, settings.join).length === 0;
    const vote = readVote(directory, disk);
    if (!isDamage(error) || isAlone || vote === undefined) throw error;
    settings.logger.error(
      { err: error },
      "The files of this node are damaged: it takes no part before it has the state from the others",
    );
    await waitForState(directory, settings, context, vote.identity);
  }
  return await open(lockJournal);
}

/** Wait after a request that no node could answer. */
const pauseMs = 5_000;

/** Asks for the state until a leader sends it. Rejects if the node is no longer a member. */
async function waitForState(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
  identity: NodeIdentity,
): Promise<void> {
  for (let logged = ""; ; ) {
    noteBehind(directory, context.disk);
    const cause = await takeState(directory, settings, context, identity);
    if (cause === undefined) return;
    context.signal?.throwIfAborted();
    if (isKronError(cause) && isFinal(cause)) throw cause;
    const why = String(cause);
    if (why !== logged)
      settings.logger.warn({ err: cause }, "No leader gives this node the state yet; it continues asking");
    logged = why;
    await pause(context.clock, pauseMs, context.signal);
    context.signal?.throwIfAborted();
  }
}

function isDamage(error: unknown): error is KronError {
  return isKronError(error, "KRON_JOURNAL_CORRUPT") || isKronError(error, "KRON_SNAPSHOT_CORRUPT");
}

const incarnationBytes = 16;
const joiningName = "kron.joining";

/**
 * Prepares `directory` for `ClusteredJournal`: a new node joins the cluster, and a node that lacks more than the other journals
 * contain gets the state. Does nothing for other nodes, or for the first node of a new cluster. Rejects with errors of the other
 * nodes and the disk.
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
  // Without a leader the node continues with its own state, as its vote may be needed to elect one. The leader then
  // announces the snapshot again.
  const error = await takeState(directory, settings, context, vote.identity);
  if (error !== undefined) settings.logger.warn({ err: error }, "No other node gave this one the state");
}

/** Refuses the directory of a cluster other than the one to join. Needs no answer from others if the node has joined before. */
async function requireSameCluster(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
  { uuid }: NodeIdentity,
): Promise<void> {
  const known = whomToAsk(directory, context.disk, []);
  if (settings.join.length === 0 || settings.join.some((address) => known.includes(address))) return;
  const found = await clusterAt(settings, context);
  if (found === undefined || found === hex(uuid)) return;
  const message = `Expected an empty directory to join the cluster at ${settings.join.join(", ")}, but ${directory} belongs to another one`;
  throw new KronError("KRON_DIR_UNUSABLE", message, {
    hint: "Give another --data-dir; without `join` the node continues in its own cluster",
  });
}

async function joinCluster(directory: string, settings: ClusterSettings, context: ReplaceContext): Promise<void> {
  const { disk } = context;
  const incarnation = joiningAs(directory, context);
  const own = [hex(incarnation), settings.address ?? settings.listen, settings.http];
  const [, id, cluster] = await askFromOutside(settings, context, "join", own);
  if (typeof id !== "number" || typeof cluster !== "string") throw noAnswer();
  const identity = { id, uuid: Buffer.from(cluster, "hex"), incarnation };
  const fetched = await fetchState(directory, settings, context, identity, 0);
  const meta = fetched === undefined ? undefined : await placeState(directory, context, fetched.kind);
  createReplica(directory, { disk }, identity, (meta?.appliedIndex ?? 0) + 1);
  disk.remove(join(directory, joiningName));
}

/**
 * The incarnation under which the node joins; the same after an interrupted start, so that it is admitted only once.
 */
function joiningAs(directory: string, { disk, random }: ReplaceContext): Uint8Array {
  const path = join(directory, joiningName);
  const known = Buffer.from(readSmallFile(disk, path)?.toString() ?? "", "hex");
  if (known.length === incarnationBytes) {
    removeJournal(directory, disk);
    return known;
  }
  requireEmpty(directory, disk);
  const incarnation = random.bytes(incarnationBytes);
  replaceFile(disk, path, Buffer.from(hex(incarnation)));
  return incarnation;
}

/**
 * Fetches the state of the cluster. If no node sends it, resolves with the reason and leaves the directory unchanged.
 */
async function takeState(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
  identity: NodeIdentity,
): Promise<unknown> {
  const { disk } = context;
  const lock = acquireLock(directory);
  try {
    const others = whomToAsk(directory, disk, settings.join);
    await replaceState(directory, { ...settings, join: others }, context, identity);
    settings.logger.info({}, "This node has the state of the cluster again");
    return undefined;
  } catch (error) {
    if (isBehind(directory, disk)) throw error;
    return error;
  } finally {
    lock.release();
  }
}

function requireEmpty(directory: string, disk: Disk): void {
  const found = disk.list(directory).find((name) => name === sidecarName || name.startsWith(activeName));
  if (found === undefined) return;
  const message = `Expected an empty directory to join a cluster with, found ${found} in ${directory}`;
  throw new KronError("KRON_DIR_UNUSABLE", message, {
    hint: "Give another --data-dir; what is in this one belongs to no cluster, or to another one",
  });
}
