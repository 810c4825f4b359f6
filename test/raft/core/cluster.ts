/** An in-process cluster where the test controls message delivery. Used to test individual protocol rules. */

import type { Config } from "../../../src/raft/core/config.ts";
import type { ConfState, Entry } from "../../../src/raft/core/entry.ts";
import { decodeConfChange } from "../../../src/raft/core/membership.ts";
import type { Message, MessageType } from "../../../src/raft/core/message.ts";
import { RawNode } from "../../../src/raft/core/raw-node.ts";
import { type FlatReady, flattenReady } from "../flatten-ready.ts";
import { MemoryStorage } from "../memory-storage.ts";
import { roundTrip } from "../round-trip.ts";

/** A node, its storage, and everything it has applied since it started. */
export interface Member {
  readonly id: number;
  readonly storage: MemoryStorage;
  readonly node: RawNode;
  readonly applied: Entry[];
  readonly reads: { readonly index: number; readonly text: string }[];
  members: ConfState;
}

/** Encodes `text` as proposal data. */
export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Decodes the data of the non-empty normal entries. */
export const texts = (entries: readonly Entry[]): string[] =>
  entries
    .filter(({ type, data }) => type === "EntryNormal" && data.length > 0)
    .map(({ data }) => new TextDecoder().decode(data));

/**
 * Creates storage for a group of `voters`, with one uncommitted entry for each element of `terms`, starting at index 1.
 */
export function storageWith(
  voters: readonly number[],
  terms: readonly number[],
  term = terms.at(-1) ?? 0,
): MemoryStorage {
  const storage = MemoryStorage.of({ voters });
  storage.append(
    terms.map((entryTerm, position) => ({
      index: position + 1,
      term: entryTerm,
      type: "EntryNormal",
      data: bytes(`${entryTerm}`),
    })),
  );
  storage.setHardState({ term, vote: 0, commit: 0 });
  return storage;
}

/** A set of nodes and the messages in flight between them. */
export class Cluster {
  readonly members = new Map<number, Member>();
  /** Undelivered messages, in send order. */
  queue: Message[] = [];
  /** Decides at delivery time whether to drop a message. */
  isLost: (message: Message) => boolean = () => false;
  readonly #config: Partial<Config>;

  /** Starts a node for each ID in `state`. Election timeouts are 10 ticks plus the ID, so they never collide. */
  constructor(state: Partial<ConfState>, config: Partial<Config> = {}) {
    this.#config = config;
    const { voters = [], learners = [] } = state;
    for (const id of new Set([...voters, ...learners])) this.start(id, MemoryStorage.of(state));
  }

  /** Starts a node on `storage`, replacing any existing node with that ID. */
  start(id: number, storage: MemoryStorage, config: Partial<Config> = {}): Member {
    const fullConfig = {
      id,
      storage,
      electionTick: 10,
      heartbeatTick: 1,
      random: () => id / 10,
      ...this.#config,
      ...config,
    };
    const members = storage.initialState().confState;
    const member: Member = { id, storage, node: new RawNode(fullConfig), applied: [], reads: [], members };
    this.members.set(id, member);
    return member;
  }

  get(id: number): Member {
    const member = this.members.get(id);
    if (member === undefined) throw new Error(`There is no node ${id}`);
    return member;
  }

  /** Processes one `Ready` and queues its messages. */
  handle(id: number): FlatReady {
    const member = this.get(id);
    const ready = flattenReady(member.node.ready());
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
    for (const message of ready.selfMessages) member.node.step(message);
    return ready;
  }

  /** Processes every node's `Ready` until all are idle, without delivering messages. */
  settle(): void {
    for (let isBusy = true; isBusy;) {
      isBusy = false;
      for (const { id, node } of this.members.values()) {
        while (node.hasReady()) {
          this.handle(id);
          isBusy = true;
        }
      }
    }
  }

  /** Delivers messages until the queue is empty. */
  run(): void {
    for (this.settle(); this.queue.length > 0; this.settle()) {
      const messages = this.queue;
      this.queue = [];
      for (const message of messages)
        if (!this.isLost(message)) this.members.get(message.to)?.node.step(roundTrip(message));
    }
  }

  /** Drops all messages to or from these nodes. */
  cut(...ids: readonly number[]): void {
    this.isLost = ({ from, to }) => ids.includes(from) || ids.includes(to);
  }

  /** Removes and returns the queued messages of one type. */
  take(type: MessageType): Message[] {
    const taken = this.queue.filter((message) => message.type === type);
    this.queue = this.queue.filter((message) => message.type !== type);
    return taken;
  }

  /** Ticks the given nodes (all by default), delivering every message after each tick. */
  tick(ticks: number, ...ids: readonly number[]): void {
    for (let count = 0; count < ticks; count++) {
      for (const { id, node } of this.members.values()) if (ids.length === 0 || ids.includes(id)) node.tick();
      this.run();
    }
  }

  /** Elects `id` as leader. */
  elect(id: number): void {
    this.get(id).node.campaign();
    this.run();
    if (this.get(id).node.status().state !== "leader") throw new Error(`Node ${id} was not elected`);
  }
}
