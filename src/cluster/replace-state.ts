/**
 * Replaces the files of a node by the state of the cluster: for a new node, for one that lacks more than the journals of the others
 * contain (see `clustered-journal.ts`), and for one whose files are damaged.
 *
 *     kron.fetched      the snapshot, which may be incomplete; an interrupted transfer is continued
 *     history/….fetched the history up to the snapshot, or further
 *     kron.behind       the node needs the state. Empty until the state is fetched; then it has the kind of the store, and all
 *                       other files can be removed. After a crash the same steps are repeated
 *
 * **Why this is safe.** A damaged node must not vote until it again has all entries that it has acknowledged. So it first asks for the
 * end of the leader's log. The leader answers when a majority has confirmed that it still leads. All entries that the node had
 * acknowledged, and that may be committed, are in that log (Raft, section 5.4.3: the node has not voted since). Then the node
 * fetches a snapshot that reaches as far, and takes part only after that. Term and vote stay in `kron.vote`.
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

/** The parts that the replacement needs. */
export interface ReplaceContext {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  /** Cancels open requests. */
  readonly signal?: AbortSignal | undefined;
}

type StoreKind = SnapshotStore["kind"];

const behindName = "kron.behind";
const fetchedName = "kron.fetched";

/** Notes that this node needs the state of the cluster before it is opened again, or that it was fetched, with its `kind`. */
export function noteBehind(directory: string, disk: Disk, kind: StoreKind | "" = ""): void {
  replaceFile(disk, join(directory, behindName), Buffer.from(kind));
}

/** Whether the node needs the state. */
export function isBehind(directory: string, disk: Disk): boolean {
  return disk.exists(join(directory, behindName));
}

/**
 * Replaces everything in the directory by the state of the cluster. The caller holds the lock. Rejects with errors of
 * other nodes, network and disk; then `isBehind` says whether files have changed.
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
  // This caller already holds it.
  const acquireNone = () => ({ release: () => undefined });
  createJournal(directory, disk, { uuid: identity.uuid, firstIndex: appliedIndex + 1, acquireLock: acquireNone });
  disk.remove(behindPath);
  disk.syncDirectory(directory);
}

/** Removes all files of a journal. */
export function removeJournal(directory: string, disk: Disk): void {
  for (const name of disk.list(directory)) {
    if (name === sidecarName || name.startsWith(activeName)) disk.remove(join(directory, name));
  }
}

/** A fetched snapshot without its final name. */
interface FetchedState {
  readonly kind: StoreKind;
  readonly meta: SnapshotMeta;
}

/**
 * Fetches a snapshot that reaches at least `leastIndex`; undefined if that is 0 and the leader's journal has all
 * entries.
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
    // The other node has dropped an empty one meanwhile.
    if ((await fetchFile({ id: from, address }, dialling, one, disk, to)) === 0) disk.remove(to);
    disk.syncDirectory(historyPath(directory));
  }
  const kind = store === "lmdb" ? "lmdb" : "file";
  return { kind, meta: await metaOf(path, kind, context) };
}

/** Gives the fetched snapshot and history their final names and removes all others, unless that was done. */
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

/** The error for an invalid answer of another node. */
export function noAnswer(): KronError {
  return new KronError("KRON_FRAME_INVALID", "Expected an answer of the cluster's leader");
}

/** The last addresses of the other nodes, one a line, in case the log cannot be read. */
const peersName = "kron.peers";

/** Writes the addresses of the nodes other than `ownId`. Errors are ignored, as the file is only a help. */
export function notePeers(directory: string, disk: Disk, { nodes }: Members, ownId: number): void {
  const addresses = [...nodes.values()].filter(({ id }) => id !== ownId).map(({ address }) => address);
  const text = addresses.join("\n");
  quietly(() => {
    const path = join(directory, peersName);
    if (text !== (readSmallFile(disk, path)?.toString() ?? "")) replaceFile(disk, path, Buffer.from(text));
  });
}

/** Addresses to ask: those in the file, then those in `given`. */
export function whomToAsk(directory: string, disk: Disk, given: readonly string[]): readonly string[] {
  const text = readSmallFile(disk, join(directory, peersName))?.toString() ?? "";
  return [...text.split("\n").filter((address) => address !== ""), ...given];
}

// Copies the newest snapshot for nodes that need it. The copy, and the entries after it, are kept for some time.

const offerName = "kron.offer";
/** A copy is kept for this time after its last use. */
const keptMs = 600_000;

/** A snapshot to fetch, and the names of the files of history. */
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

/** Offers snapshots to other nodes. */
export class SnapshotOffers implements SnapshotSource {
  readonly #context: SnapshotOffersContext;
  #offer: Promise<Offer> | undefined;
  #index = Number.POSITIVE_INFINITY;
  #cancel: CancelWait | undefined;

  constructor(context: SnapshotOffersContext) {
    this.#context = context;
  }

  /** The first entry that a node needs after it has fetched the copy; Infinity if there is no copy. */
  get firstNeeded(): number {
    return this.#index + 1;
  }

  /** Makes a copy, unless there is one that reaches to `leastIndex`. Rejects if no checkpoint can be written. */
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
      // A node that is fetching the older copy continues with it while its connection lasts.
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
    // Entries after this index are kept from now on; the copy may be newer.
    this.#index = snapshots.snapshotIndex;
    const path = join(directory, offerName);
    await store.copyTo(path);
    const file = disk.openRead(path);
    try {
      const bytes = disk.size(file);
      const hash = await hashFile(disk, file, bytes);
      if (hash === undefined) throw new KronError("KRON_SNAPSHOT_FAILED", "The copy of the snapshot ended early");
      // What was dropped comes last, as more may be dropped during the transfer.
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
