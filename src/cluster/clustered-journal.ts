/** The log of a runtime in a cluster: the journal of its directory and, after `begin`, the other nodes. */

import type { ClusterControl } from "../engine/cluster-control.ts";
import type { Beginning, RuntimeJournal } from "../history/runtime-journal.ts";
import type { JournalOptions, LockedFiles } from "../journal/journal.ts";
import { lockReplica, type OpenedReplica } from "../journal/replica/replica.ts";
import type { NodeIdentity } from "../journal/replica/vote-file.ts";
import { KronError } from "../primitives/errors.ts";
import { decodeMembers, encodeMembers, founderId, genesis, membersOf } from "../raft/log/members.ts";
import { ClusterLog } from "./cluster-log.ts";
import type { ClusterSettings, Membership } from "./membership.ts";
import { fetchState, noteBehind, notePeers, type ReplaceContext, SnapshotOffers, whomToAsk } from "./replace-state.ts";

const incarnationBytes = 16;

/** A node's journal as a runtime uses it. */
export class ClusteredJournal implements RuntimeJournal {
  readonly #replica: OpenedReplica;
  readonly #settings: ClusterSettings;
  readonly #options: JournalOptions;
  #control: SnapshotOffers | undefined;
  #log: ClusterLog | undefined;
  #fetcher: StateFetcher | undefined;
  #fail = (error: KronError): void => {
    throw error;
  };

  private constructor(replica: OpenedReplica, settings: ClusterSettings, options: JournalOptions) {
    this.#replica = replica;
    this.#settings = settings;
    this.#options = options;
  }

  /** Locks the directory of a node, or founds a cluster. Throws as `lockReplica` does. To join, call `prepareNode` first. */
  static lock(settings: ClusterSettings, options: JournalOptions): LockedFiles<ClusteredJournal> {
    const founder = { id: founderId, incarnation: options.random.bytes(incarnationBytes) };
    let opened: ClusteredJournal | undefined;
    const onFailed = (error: KronError): void => {
      if (opened === undefined) throw error;
      opened.#fail(error);
    };
    const locked = lockReplica({ ...options, founder, onFailed });
    return {
      ...locked,
      recover: (base, replay) => {
        // Entries from before there was a cluster count as those of its first term.
        const replica = locked.recover(base, (index, term, entry) => replay(index, Math.max(1, term), entry));
        opened = new ClusteredJournal(replica, settings, options);
        return opened;
      },
    };
  }

  get logFields(): object {
    return { dataDir: this.#options.directory, node: this.#replica.identity.id };
  }

  get uuid(): Uint8Array {
    return this.#replica.uuid;
  }

  get pendingCount(): number {
    return this.#log?.pendingCount ?? 0;
  }

  get writtenBytes(): number {
    return this.#replica.writtenBytes;
  }

  get sealedBytes(): number {
    return this.#replica.sealedBytes;
  }

  /** The cluster; undefined before `begin`. */
  get membership(): Membership | undefined {
    return this.#log?.membership;
  }

  cluster(): ClusterControl | undefined {
    return this.#log;
  }

  members(): Uint8Array {
    return encodeMembers(this.membership?.members ?? genesis);
  }

  async begin({ engine, boot, lead, snapshot, snapshots }: Beginning): Promise<void> {
    const { clock, random, directory, disk } = this.#options;
    this.#fail = (error) => engine.ledger.failed(error);
    this.#control = new SnapshotOffers({ directory, disk, clock, snapshots, store: snapshot.store });
    const fetcher = new StateFetcher({
      directory,
      settings: this.#settings,
      identity: this.#replica.identity,
      context: { disk, clock, random },
      holds: (index, term) => this.#log?.holds(index, term) ?? false,
      onFetched: () => {
        this.#log?.halt();
        this.#fail(behindError());
      },
    });
    this.#fetcher = fetcher;
    const known = snapshot.members === undefined ? undefined : decodeMembers(snapshot.members);
    const log = await ClusterLog.open({
      settings: this.#settings,
      journal: this.#replica,
      clock,
      random,
      sink: engine.ledger,
      members: membersOf(this.#replica, snapshot.index, known),
      format: () => engine.data.format,
      logTimeMs: () => engine.data.atMs,
      roles: {
        leading: () => {
          const fields = { ...this.logFields, term: engine.data.appliedTerm, interruptedRuns: engine.ownRunCount };
          this.#settings.logger.info(fields, "This node leads the cluster, and runs the timers");
          lead();
        },
        following: () => {
          if (engine.isInService) this.#settings.logger.info(this.logFields, "This node no longer leads the cluster");
          engine.step("yield");
        },
        // Word of a snapshot never reaches the node, see `onBehind`.
        replaced: () => undefined,
      },
      snapshots: this.#control,
      onReplaced: this.#fail,
      onFailed: this.#fail,
      onBehind: (index) => fetcher.offered(index),
      onMembers: (members) => notePeers(directory, disk, members, this.#replica.identity.id),
    });
    this.#log = log;
    engine.readerFormats.push(() => log.readableFormat());
    engine.open({ log, boot, whyNotHere: () => log.notLeader() });
    log.start();
  }

  synced(index: number): Promise<void> {
    return this.#replica.synced(index);
  }

  /** Keeps entries that reachable nodes still need. */
  dropBefore(index: number): Promise<unknown> {
    const needed = this.#log?.membership.firstNeeded() ?? index;
    return this.#replica.dropBefore(Math.min(index, needed, this.#control?.firstNeeded ?? index));
  }

  async retire(): Promise<void> {
    await this.#log?.membership.stop();
  }

  async drain(): Promise<void> {
    await this.#fetcher?.close();
    await this.#log?.close();
    this.#control?.close();
  }

  close(): Promise<void> {
    return this.#replica.close();
  }
}

function behindError(): KronError {
  const message = "This node was away for too long, and has fetched the state of the cluster";
  return new KronError("KRON_NODE_BEHIND", message, { hint: "Open it again: it continues with that" });
}

// Gets the state of the cluster for a node that lacks more than the journals of the others contain. The node continues to vote
// meanwhile, as the leader may need its vote, and may be the only node with that state.

interface FetcherParts {
  readonly directory: string;
  readonly settings: ClusterSettings;
  readonly context: ReplaceContext;
  readonly identity: NodeIdentity;
  /** Whether the log contains everything in a snapshot as of this entry. */
  readonly holds: (index: number, term: number) => boolean;
  /** The state has arrived, and replaces the journal at the next start. Nothing may be acknowledged from now on. */
  readonly onFetched: () => void;
}

/** Fetches one state at a time. */
class StateFetcher {
  readonly #parts: FetcherParts;
  readonly #abort = new AbortController();
  #fetching: Promise<void> | undefined;

  constructor(parts: FetcherParts) {
    this.#parts = parts;
  }

  /** A leader has the entries up to `index` only in a snapshot. It repeats this until the node has them. */
  offered(index: number): void {
    if (this.#fetching !== undefined || this.#abort.signal.aborted) return;
    const { logger } = this.#parts.settings;
    this.#fetching = this.#fetch(index)
      .catch((error: unknown) => {
        if (!this.#abort.signal.aborted)
          logger.warn({ err: error }, "The state of the cluster could not be fetched yet");
      })
      .finally(() => {
        this.#fetching = undefined;
      });
  }

  async close(): Promise<void> {
    this.#abort.abort();
    await this.#fetching;
  }

  async #fetch(index: number): Promise<void> {
    const { directory, settings, context, identity, holds, onFetched } = this.#parts;
    settings.logger.info({ index }, "This node was away for too long, and fetches the state of the cluster");
    const join = whomToAsk(directory, context.disk, settings.join);
    const tools = { ...context, signal: this.#abort.signal };
    const fetched = await fetchState(directory, { ...settings, join }, tools, identity, Math.max(1, index));
    // Another leader may have sent the entries meanwhile. Then the entries acknowledged since must stay.
    if (fetched === undefined || this.#abort.signal.aborted) return;
    if (holds(fetched.meta.appliedIndex, fetched.meta.appliedTerm)) return;
    noteBehind(directory, context.disk, fetched.kind);
    onFetched();
  }
}
