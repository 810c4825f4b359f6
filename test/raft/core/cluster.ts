/** A few nodes in one process whose messages arrive when a test says so: for single rules of the protocol. */

import type { Config } from "../../../src/raft/core/config.ts";
import type { ConfState, Entry } from "../../../src/raft/core/entry.ts";
import { decodeConfChange } from "../../../src/raft/core/membership.ts";
import type { Message, MessageType } from "../../../src/raft/core/message.ts";
import { RawNode } from "../../../src/raft/core/raw-node.ts";
import { carried } from "../carried.ts";
import { MemoryStorage } from "../memory-storage.ts";
import { type Work, workOf } from "../work.ts";

/** One node with its storage, and all that it has applied since it was made. */
export interface Member {
  readonly id: number;
  readonly storage: MemoryStorage;
  readonly node: RawNode;
  readonly applied: Entry[];
  readonly reads: { readonly index: number; readonly text: string }[];
  members: ConfState;
}

/** `text` as the data of a proposal. */
export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

/** The texts of entries that carry any. */
export const texts = (entries: readonly Entry[]): string[] =>
  entries
    .filter(({ type, data }) => type === "EntryNormal" && data.length > 0)
    .map(({ data }) => new TextDecoder().decode(data));

/** A storage of a group of `voters` whose log has an entry of each of `terms`, from index 1 on, and nothing committed. */
export function storageWith(
  voters: readonly number[],
  terms: readonly number[],
  term = terms.at(-1) ?? 0,
): MemoryStorage {
  const storage = MemoryStorage.of({ voters });
  storage.append(
    terms.map((of, position) => ({ index: position + 1, term: of, type: "EntryNormal", data: bytes(`${of}`) })),
  );
  storage.setHardState({ term, vote: 0, commit: 0 });
  return storage;
}

/** Nodes and the messages between them. */
export class Cluster {
  readonly members = new Map<number, Member>();
  /** Messages on their way, in the order they were sent. */
  queue: Message[] = [];
  /** Whether a message is lost; asked when it is to be delivered. */
  isLost: (message: Message) => boolean = () => false;
  readonly #config: Partial<Config>;

  /** Makes a node for each id in `state`. Elections begin after 10 ticks, plus as many as the id, so that they never collide. */
  constructor(state: Partial<ConfState>, config: Partial<Config> = {}) {
    this.#config = config;
    const { voters = [], learners = [] } = state;
    for (const id of new Set([...voters, ...learners])) this.start(id, MemoryStorage.of(state));
  }

  /** Starts a node over `storage`, in place of the one of this id. */
  start(id: number, storage: MemoryStorage, config: Partial<Config> = {}): Member {
    const whole = {
      id,
      storage,
      electionTick: 10,
      heartbeatTick: 1,
      random: () => id / 10,
      ...this.#config,
      ...config,
    };
    const members = storage.initialState().confState;
    const member: Member = { id, storage, node: new RawNode(whole), applied: [], reads: [], members };
    this.members.set(id, member);
    return member;
  }

  of(id: number): Member {
    const member = this.members.get(id);
    if (member === undefined) throw new Error(`There is no node ${id}`);
    return member;
  }

  /** Does what the node's `Ready` says, once; its messages go into the queue. */
  handle(id: number): Work {
    const member = this.of(id);
    const ready = workOf(member.node.ready());
    const { storage } = member;
    if (ready.hardState !== undefined) storage.setHardState(ready.hardState);
    if (ready.snapshot !== undefined) storage.applySnapshot(ready.snapshot);
    if (ready.snapshot !== undefined) member.members = ready.snapshot.metadata.confState;
    storage.append(ready.entries);
    this.queue.push(...ready.messages);
    for (const { index, requestCtx } of ready.readStates) {
      member.reads.push({ index, text: new TextDecoder().decode(requestCtx) });
    }
    for (const entry of ready.committedEntries) {
      member.applied.push(entry);
      if (entry.type === "EntryConfChange") member.members = member.node.applyConfChange(decodeConfChange(entry.data));
    }
    for (const message of ready.own) member.node.step(message);
    return ready;
  }

  /** Lets all nodes work until none has anything to do; messages stay in the queue. */
  settle(): void {
    for (let isBusy = true; isBusy; ) {
      isBusy = false;
      for (const { id, node } of this.members.values()) {
        while (node.hasReady()) {
          this.handle(id);
          isBusy = true;
        }
      }
    }
  }

  /** Delivers messages, and those they cause, until there are none. */
  run(): void {
    for (this.settle(); this.queue.length > 0; this.settle()) {
      const messages = this.queue;
      this.queue = [];
      for (const message of messages)
        if (!this.isLost(message)) this.members.get(message.to)?.node.step(carried(message));
    }
  }

  /** Delivers nothing more from or to these nodes. */
  cut(...ids: readonly number[]): void {
    this.isLost = ({ from, to }) => ids.includes(from) || ids.includes(to);
  }

  /** Takes the messages of one type out of the queue. */
  take(type: MessageType): Message[] {
    const taken = this.queue.filter((message) => message.type === type);
    this.queue = this.queue.filter((message) => message.type !== type);
    return taken;
  }

  /** Lets `ticks` pass on the nodes named, or on all, with all messages delivered after each. */
  tick(ticks: number, ...ids: readonly number[]): void {
    for (let count = 0; count < ticks; count++) {
      for (const { id, node } of this.members.values()) if (ids.length === 0 || ids.includes(id)) node.tick();
      this.run();
    }
  }

  /** Makes `id` the leader by an election. */
  elect(id: number): void {
    this.of(id).node.campaign();
    this.run();
    if (this.of(id).node.status().state !== "leader") throw new Error(`Node ${id} was not elected`);
  }
}
