/**
 * Replaces a node's files with the leader's state. Used by new nodes, nodes too far behind to catch up from the log (see
 * `clustered-journal.ts`), and nodes with damaged files.
 *
 *     kron.fetched      the downloaded snapshot, possibly partial (an interrupted transfer resumes)
 *     history/….fetched the downloaded history, up to the snapshot or beyond
 *     kron.behind       marks a node that needs the state. Empty until the download completes, then holds the backend kind,
 *                       at which point the old files can be deleted. After a crash, the same steps are repeated.
 *
 * **Why this is safe.** A damaged node must not vote until it has regained every entry it acknowledged. So it first requests the leader's
 * last index, which the leader returns only after a majority confirms its leadership. Every entry that the node acknowledged and that might
 * be committed is in that log (Raft, section 5.4.3, since the node hasn't voted in the meantime). The node then downloads a snapshot that
 * reaches that index, and only then rejoins. Its term and vote survive in `kron.vote`.
 */

import { join } from "node:path";
import { droppedName, fetchedEnd, historyPath, isHistoryName, listHistory } from "../history/history-files.ts";
import { activeName, quietly, readSmallFile, removeIfThere, replaceFile, sidecarName } from "../journal/fs/files.ts";
import { createJournal } from "../journal/opening.ts";
import type { NodeIdentity } from "../journal/replica/vote-file.ts";
import type { CancelWait, Clock, Disk, Random, SnapshotStore } from "../ports.ts";
import { KronError } from "../primitives/errors.ts";
import type { Members } from "../raft/log/members.ts";
import {
  fetchFile,
  fetchSnapshot,
  hashFile,
  type SnapshotFile,
  type SnapshotSource,
} from "../raft/transport/snapshot-transfer.ts";
import { openKind } from "../snapshot/backends/open-backend.ts";
import { olderSnapshotPath, snapshotPath, storeKinds } from "../snapshot/backends/snapshot-files.ts";
import type { CheckpointKeeper } from "../snapshot/checkpointer.ts";
import type { SnapshotMeta } from "../snapshot/codec/meta.ts";
import { readMeta } from "../snapshot/load.ts";
import { askFromOutside } from "./leader-rpc.ts";
import { type ClusterSettings, credentialsOf } from "./membership.ts";

/** Dependencies for replacing a node's state. */
export interface ReplaceContext {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  /** Cancels requests in flight. */
  readonly signal?: AbortSignal | undefined;
}

type StoreKind = SnapshotStore["kind"];

const behindName = "kron.behind";
const fetchedName = "kron.fetched";

/** Marks the node as needing the leader's state before it's next opened. Pass `kind` once the snapshot has been downloaded. */
export function noteBehind(directory: string, disk: Disk, kind: StoreKind | "" = ""): void {
  replaceFile(disk, join(directory, behindName), Buffer.from(kind));
}

/** Whether the node is marked as needing the leader's state. */
export function isBehind(directory: string, disk: Disk): boolean {
  return disk.exists(join(directory, behindName));
}

/**
 * Replaces the directory's journal, snapshots, and history with the leader's state. The caller must hold the lock. Rejects with peer,
 * network, or disk errors, after which `isBehind` tells whether the replacement is partly done.
 */
export async function replaceState(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
  identity: NodeIdentity,
): Promise<void> {
  const { disk } = context;
  const behindPath = join(directory, behindName);
  let kind = storeKinds.find((one) => one === readSmallFile(disk, behindPath)?.toString());
  if (kind === undefined) {
    try {
      const [, end] = await askFromOutside(settings, context, "end", []);
      if (typeof end !== "number") throw noAnswer();
      kind = (await fetchState(directory, settings, context, identity, end))?.kind;
      if (kind === undefined) throw noAnswer();
    } catch (error) {
      disk.remove(behindPath);
      throw error;
    }
    noteBehind(directory, disk, kind);
  }
  removeJournal(directory, disk);
  const { appliedIndex } = await placeState(directory, context, kind);
  // The caller already holds the lock.
  const acquireNone = () => ({ release: () => undefined });
  createJournal(directory, disk, { uuid: identity.uuid, firstIndex: appliedIndex + 1, acquireLock: acquireNone });
  disk.remove(behindPath);
  disk.syncDirectory(directory);
}

/** Deletes the journal's segments and sync marker. */
export function removeJournal(directory: string, disk: Disk): void {
  for (const name of disk.list(directory)) {
    if (name === sidecarName || name.startsWith(activeName)) disk.remove(join(directory, name));
  }
}

/** A downloaded snapshot that still has its temporary name. */
interface FetchedState {
  readonly kind: StoreKind;
  readonly meta: SnapshotMeta;
}

/**
 * Downloads the history and a snapshot that covers at least `leastIndex`. Resolves to undefined if that's 0 and the leader's journal is
 * still complete.
 */
export async function fetchState(
  directory: string,
  settings: ClusterSettings,
  context: ReplaceContext,
  identity: NodeIdentity,
  leastIndex: number,
): Promise<FetchedState | undefined> {
  const answer = await askFromOutside(settings, context, "snapshot", [leastIndex]);
  const [, from, address, name, bytes, sha256, store, history] = answer;
  if (from === undefined) return undefined;
  const isGood = typeof from === "number" && typeof address === "string" && typeof name === "string";
  if (!isGood || typeof bytes !== "number" || !(sha256 instanceof Uint8Array)) throw noAnswer();
  const dialling = { ...context, credentials: credentialsOf(settings, identity) };
  const path = join(directory, fetchedName);
  await fetchSnapshot({ id: from, address }, dialling, { name, bytes, sha256 }, context.disk, path);
  const { disk } = context;
  for (const left of fetchedHistory(directory, disk)) disk.remove(left);
  for (const one of Array.isArray(history) ? (history as unknown[]) : []) {
    if (typeof one !== "string" || !isHistoryName(one)) throw noAnswer();
    const to = historyPath(directory, `${one}${fetchedEnd}`);
    disk.makeDirectory(historyPath(directory));
    // The leader serves a file that it has since deleted as empty.
    if ((await fetchFile({ id: from, address }, dialling, one, disk, to)) === 0) disk.remove(to);
    disk.syncDirectory(historyPath(directory));
  }
  const kind = store === "lmdb" ? "lmdb" : "file";
  return { kind, meta: await metaOf(path, kind, context) };
}

/** Installs the downloaded snapshot and history in place of the existing ones. Idempotent. */
export async function placeState(directory: string, context: ReplaceContext, kind: StoreKind): Promise<SnapshotMeta> {
  const { disk } = context;
  const fetched = join(directory, fetchedName);
  const path = snapshotPath(directory, kind);
  const syncHistory = (): void => {
    if (disk.exists(historyPath(directory))) disk.syncDirectory(historyPath(directory));
  };
  const meta = await metaOf(disk.exists(fetched) ? fetched : path, kind, context);
  if (disk.exists(fetched)) {
    for (const one of storeKinds) {
      for (const old of [snapshotPath(directory, one), olderSnapshotPath(directory, one)]) removeIfThere(disk, old);
    }
    for (const name of listHistory(directory, disk).filter(isHistoryName)) disk.remove(historyPath(directory, name));
    syncHistory();
    disk.rename(fetched, path);
    disk.syncDirectory(directory);
  }
  for (const one of fetchedHistory(directory, disk)) disk.rename(one, one.slice(0, -fetchedEnd.length));
  syncHistory();
  return meta;
}

function fetchedHistory(directory: string, disk: Disk): string[] {
  const names = listHistory(directory, disk).filter((name) => name.endsWith(fetchedEnd));
  return names.map((name) => historyPath(directory, name));
}

async function metaOf(path: string, kind: StoreKind, { disk, clock }: ReplaceContext): Promise<SnapshotMeta> {
  const store = await openKind(path, kind, { disk, clock });
  const meta = readMeta(store);
  await store.close();
  if (meta === undefined) throw noAnswer();
  return meta;
}

/** Creates the error for an invalid response from the leader. */
export function noAnswer(): KronError {
  return new KronError("KRON_FRAME_INVALID", "Received an invalid response from the cluster leader");
}

/** The peers' last known addresses, one per line, in case the log becomes unreadable. */
const peersName = "kron.peers";

/** Saves the addresses of every node but `ownId`. Best effort, since the file is only a fallback. */
export function notePeers(directory: string, disk: Disk, { nodes }: Members, ownId: number): void {
  const addresses = [...nodes.values()].filter(({ id }) => id !== ownId).map(({ address }) => address);
  const text = addresses.join("\n");
  quietly(() => {
    const path = join(directory, peersName);
    if (text !== (readSmallFile(disk, path)?.toString() ?? "")) replaceFile(disk, path, Buffer.from(text));
  });
}

/** Returns the saved peer addresses, followed by `given`. */
export function whomToAsk(directory: string, disk: Disk, given: readonly string[]): readonly string[] {
  const text = readSmallFile(disk, join(directory, peersName))?.toString() ?? "";
  return [...text.split("\n").filter((address) => address !== ""), ...given];
}

// The leader's side: it copies its newest snapshot for nodes that need one, and retains the copy and the entries after it for a while.

const offerName = "kron.offer";
/** How long to retain the copy after its last use. */
const keptMs = 600_000;

/** Describes a snapshot that can be downloaded, along with the names of the history files. */
export type Offer = readonly [
  name: string,
  bytes: number,
  sha256: Uint8Array,
  kind: StoreKind,
  history: readonly string[],
];

interface SnapshotOffersContext {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly store: SnapshotStore;
  readonly snapshots: Pick<CheckpointKeeper, "checkpoint" | "snapshotIndex">;
}

/** Serves snapshot copies to other nodes. */
export class SnapshotOffers implements SnapshotSource {
  readonly #context: SnapshotOffersContext;
  #offer: Promise<Offer> | undefined;
  #index = Number.POSITIVE_INFINITY;
  #cancel: CancelWait | undefined;

  constructor(context: SnapshotOffersContext) {
    this.#context = context;
  }

  /** The first index a node will need after downloading the copy, or Infinity if there's no copy. */
  get firstNeeded(): number {
    return this.#index + 1;
  }

  /** Resolves to a copy that covers `leastIndex`, creating one if needed. Rejects if the checkpoint fails. */
  async offer(leastIndex: number): Promise<Offer> {
    for (;;) {
      this.#keep();
      this.#offer ??= this.#make().catch((error: unknown) => {
        this.#forget();
        throw error;
      });
      const making = this.#offer;
      const offer = await making;
      if (this.#index >= leastIndex) return offer;
      // A node that's still downloading the old copy can finish, as long as its connection stays open.
      if (this.#offer === making) this.#offer = undefined;
    }
  }

  open(name: string): SnapshotFile | undefined {
    const { directory, disk } = this.#context;
    if (this.#offer === undefined || (name !== offerName && !isHistoryName(name))) return undefined;
    const path = name === offerName ? join(directory, name) : historyPath(directory, name);
    if (!disk.exists(path)) return name === offerName ? undefined : { bytes: 0, read: () => 0, close: () => undefined };
    this.#keep();
    const file = disk.openRead(path);
    return {
      bytes: disk.size(file),
      read: (into, position) => disk.read(file, into, position),
      close: () => disk.close(file),
    };
  }

  close(): void {
    this.#forget();
  }

  async #make(): Promise<Offer> {
    const { directory, disk, store, snapshots } = this.#context;
    await snapshots.checkpoint();
    // Retain the entries after this index from now on. The copy itself may turn out to be newer.
    this.#index = snapshots.snapshotIndex;
    const path = join(directory, offerName);
    await store.copyTo(path);
    const file = disk.openRead(path);
    try {
      const bytes = disk.size(file);
      const hash = await hashFile(disk, file, bytes);
      if (hash === undefined) throw new KronError("KRON_SNAPSHOT_FAILED", "The snapshot copy is truncated");
      // Send the record of pruned history last, since more may be pruned during the transfer.
      const segments = listHistory(directory, disk).filter((name) => isHistoryName(name) && name !== droppedName);
      return [offerName, bytes, hash, store.kind, [...segments, droppedName]];
    } finally {
      disk.close(file);
    }
  }

  #keep(): void {
    this.#cancel?.();
    this.#cancel = this.#context.clock.wakeAfter(keptMs, () => this.#forget(), false);
  }

  #forget(): void {
    const { directory, disk } = this.#context;
    this.#cancel?.();
    this.#offer = undefined;
    this.#index = Number.POSITIVE_INFINITY;
    removeIfThere(disk, join(directory, offerName));
  }
}
