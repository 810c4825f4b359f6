import type { Config } from "../../../src/raft/core/config.ts";
import type { ConfState, Entry, HardState, Snapshot } from "../../../src/raft/core/entry.ts";
import { decodeConfChange, NO_MEMBERS } from "../../../src/raft/core/membership.ts";
import {
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  type ReadState,
  type Ready,
} from "../../../src/raft/core/message.ts";
import { RawNode } from "../../../src/raft/core/raw-node.ts";
import type { MemoryStorage } from "../memory-storage.ts";
import { SimDisk } from "./disk.ts";
import type { InvariantChecker, ObservedNode } from "./invariant-checker.ts";
import type { Timeline } from "./timeline.ts";

/** The simulated environment that a node runs in. */
export interface SimEnvironment {
  readonly timeline: Timeline;
  readonly checker: InvariantChecker;
  /** Samples the latency of a sync, or of applying a batch. */
  latencyMs(): number;
  send(message: Message): void;
  /** Called when a node applies an entry. */
  applied(node: SimNode, entry: Entry): void;
  read(node: SimNode, read: ReadState): void;
}

/** Drives a Raft core, with disk behavior and timing controlled by the simulation. */
export class SimNode implements ObservedNode {
  readonly id: number;
  readonly disk: SimDisk;
  readonly #world: SimEnvironment;
  readonly #config: Omit<Config, "id" | "storage">;
  core: RawNode;
  /** Incremented on each crash, which invalidates work scheduled before it. */
  incarnation = 0;
  isUp = true;
  /** The disk has lost everything but the vote, so the node can't start until `repair` is called. */
  isDamaged = false;
  /** The node is suspended until this time. */
  pausedUntilMs = 0;
  members: readonly ConfState[] = [];
  appliedIndex = 0;
  raftState = "follower";
  lead = 0;
  term = 0;
  #digest = 0;
  /** Batches from `Ready` that haven't been written yet, in order. */
  #unwritten: Entry[][] = [];
  /** The queues of the append and apply threads. */
  #appends: Message[] = [];
  #applies: Message[] = [];

  constructor(id: number, storage: MemoryStorage, config: Omit<Config, "id" | "storage">, world: SimEnvironment) {
    this.id = id;
    this.disk = new SimDisk(storage);
    this.#config = config;
    this.#world = world;
    this.core = this.#createCore();
  }

  /** Restarts from what survived on disk, unless the disk is damaged. */
  restart(): void {
    if (this.isDamaged) return;
    this.isUp = true;
    this.core = this.#createCore();
  }

  /** Simulates power loss. */
  crash(loseWrites: (disk: SimDisk) => void): void {
    this.isUp = false;
    this.incarnation += 1;
    loseWrites(this.disk);
  }

  /** Restarts from another node's snapshot, keeping only the term and vote from its own disk. */
  repair(state: Snapshot): void {
    this.disk.replace(state);
    this.isDamaged = false;
    this.restart();
    this.#world.checker.onRestore(this.id, this.appliedIndex, this.#digest);
  }

  /** The applied state as a snapshot. */
  get state(): Snapshot {
    const { appliedIndex: index } = this;
    const data = new Uint8Array(4);
    new DataView(data.buffer).setUint32(0, this.#digest);
    return { data, metadata: { index, term: this.termAt(index) ?? 0, confState: this.members[0] ?? NO_MEMBERS } };
  }

  termAt(index: number): number | undefined {
    for (let position = this.#unwritten.length - 1; position >= 0; position--) {
      const entries = this.#unwritten[position] ?? [];
      const first = entries[0]?.index ?? Number.POSITIVE_INFINITY;
      if (index >= first) return entries[index - first]?.term;
    }
    const { storage } = this.disk;
    return index < storage.firstIndex() - 1 || index > storage.lastIndex() ? undefined : storage.term(index);
  }

  /** Snapshots the applied state and drops old entries. */
  compact(retained: number): void {
    if (this.appliedIndex >= this.disk.storage.firstIndex()) this.disk.compact(this.state, retained);
  }

  /** As in `RaftNode`, the election timer is paused while a vote may still be on its way to disk. */
  tick(): void {
    const isVoting = this.#appends.length > 0 && this.lead === 0;
    if (!isVoting) this.core.tick();
  }

  /** Processes `Ready` batches until there are none left. */
  work(): void {
    while (this.isUp && this.core.hasReady()) {
      const ready = this.core.ready();
      if (ready.entries.length > 0) this.#unwritten.push([...ready.entries]);
      this.#observe(ready);
      this.#distribute(ready);
    }
  }

  #createCore(): RawNode {
    const { metadata, data } = this.disk.storage.snapshot();
    this.members = [metadata.confState];
    this.appliedIndex = metadata.index;
    this.#digest = data.length === 0 ? 0 : new DataView(data.buffer).getUint32(0);
    this.raftState = "follower";
    this.lead = 0;
    this.#unwritten = [];
    this.#appends = [];
    this.#applies = [];
    const core = new RawNode({ ...this.#config, id: this.id, storage: this.disk.storage, applied: this.appliedIndex });
    this.term = core.status().term;
    return core;
  }

  #observe({ softState, hardState, readStates }: Ready): void {
    if (hardState !== undefined) this.term = hardState.term;
    if (softState !== undefined) {
      const { lead, raftState } = softState;
      if (raftState === "leader" && this.raftState !== "leader") this.#world.checker.onElected(this, this.term);
      this.raftState = raftState;
      this.lead = lead;
    }
    if (hardState !== undefined && this.raftState === "leader") {
      this.#world.checker.onCommit(this, hardState.commit, hardState.term);
    }
    for (const read of readStates) this.#world.read(this, read);
  }

  #distribute({ messages }: Ready): void {
    for (const message of messages) {
      if (message.to === LOCAL_APPEND_THREAD) {
        this.#appends.push(message);
        if (this.#appends.length === 1) this.#appendNext();
      } else if (message.to === LOCAL_APPLY_THREAD) {
        this.#applies.push(message);
        if (this.#applies.length === 1) this.#later(() => this.#applyNext());
      } else {
        this.#send(message);
      }
    }
  }

  /**
   * Writes all queued appends with one sync. As in `RaftNode`, the sync is skipped if there's no new term, vote,
   * entry, or snapshot.
   */
  #appendNext(): void {
    const batch = this.#appends.length;
    if (batch === 0) return;
    const before = this.disk.storage.initialState().hardState;
    let mustSync = false;
    for (const { term, vote, commit, entries, snapshot } of this.#appends) {
      const isNewTermOrVote = term !== 0 && (term !== before.term || vote !== before.vote);
      mustSync ||= isNewTermOrVote || entries.length > 0 || snapshot !== undefined;
      this.#write(term === 0 ? undefined : { term, vote, commit }, entries, snapshot);
    }
    const respond = (): void => {
      for (const { term, vote, snapshot, responses } of this.#appends.splice(0, batch)) {
        if (term > 0) this.#world.checker.onHardState(this.id, { term, vote });
        if (snapshot !== undefined) this.#restore(snapshot);
        for (const response of responses) this.#send(response);
      }
      this.#appendNext();
    };
    if (mustSync) this.#sync(respond);
    else respond();
  }

  #applyNext(): void {
    const message = this.#applies.shift();
    if (message === undefined) return;
    for (const entry of message.entries) if (entry.index > this.appliedIndex) this.#apply(entry);
    for (const response of message.responses) this.#send(response);
    if (this.#applies.length > 0) this.#later(() => this.#applyNext());
  }

  #write(hardState: HardState | undefined, entries: readonly Entry[], snapshot: Snapshot | undefined): void {
    this.disk.write(hardState, entries, snapshot);
    if (entries.length === 0) return;
    this.#world.checker.onWrite(this, entries);
    this.#unwritten.shift();
  }

  #sync(done: () => void): void {
    const last = this.disk.written;
    this.#later(() => {
      this.disk.syncedTo(last);
      done();
    });
  }

  #later(action: () => void): void {
    const { incarnation } = this;
    const { timeline } = this.#world;
    const act = (): void => {
      if (this.incarnation !== incarnation) return;
      if (this.pausedUntilMs > timeline.nowMs) {
        timeline.after(this.pausedUntilMs - timeline.nowMs, act);
        return;
      }
      action();
      this.work();
    };
    timeline.after(this.#world.latencyMs(), act);
  }

  #send(message: Message): void {
    if (message.to === this.id) {
      this.core.step(message);
      return;
    }
    this.#world.checker.onSend(this, message);
    this.#world.send(message);
  }

  #restore({ metadata, data }: Snapshot): void {
    this.#digest = data.length === 0 ? 0 : new DataView(data.buffer).getUint32(0);
    this.#world.checker.onRestore(this.id, metadata.index, this.#digest);
    this.appliedIndex = metadata.index;
    this.members = [metadata.confState];
  }

  #apply(entry: Entry): void {
    if (entry.index !== this.appliedIndex + 1)
      throw new Error(`Node ${this.id} received entry ${entry.index} out of order`);
    this.#digest = this.#world.checker.onApply(this.id, entry, this.#digest);
    this.appliedIndex = entry.index;
    if (entry.type === "EntryConfChange") {
      const confState = this.core.applyConfChange(decodeConfChange(entry.data));
      this.members = [confState, ...this.members.slice(0, 1)];
    }
    this.#world.applied(this, entry);
  }
}
