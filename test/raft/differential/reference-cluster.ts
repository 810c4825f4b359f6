/** Drives the reference implementation the way `Cluster` drives ours, with the same order of work and messages. */

import type { ReferenceCore, ReferenceMessage, ReferenceNode, ReferenceStorage } from "./reference-core.ts";

interface Member {
  readonly storage: ReferenceStorage;
  readonly node: ReferenceNode;
}

/** After this many delivery rounds, we assume that the exchange will never end. */
const maxRounds = 10_000;

/** A set of nodes and the messages in flight between them. */
export class ReferenceCluster {
  readonly #core: ReferenceCore;
  readonly #hasPreVote: boolean;
  readonly #members = new Map<string, Member>();
  #queue: ReferenceMessage[] = [];
  isLost: (from: number, to: number) => boolean = () => false;

  constructor(core: ReferenceCore, ids: readonly number[], hasPreVote: boolean) {
    this.#core = core;
    this.#hasPreVote = hasPreVote;
    const voters = ids.map(String);
    for (const id of voters) {
      const storage = core.MemoryStorage.NewMemoryStorage();
      storage.snapshot.metadata.confState.voters = voters;
      this.#start(id, storage);
    }
  }

  get(id: number): Member {
    const member = this.#members.get(String(id));
    if (member === undefined) throw new Error(`There is no node ${id}`);
    return member;
  }

  /** Restarts a node from its storage. */
  restart(id: number): void {
    this.#start(String(id), this.get(id).storage);
  }

  /** Delivers messages until the queue is empty. */
  run(): void {
    this.#settle();
    for (let round = 0; this.#queue.length > 0; round += 1) {
      if (round === maxRounds) throw new Error("The reference implementation never stopped sending messages");
      const messages = this.#queue;
      this.#queue = [];
      for (const message of messages) {
        if (!this.isLost(Number(message.from), Number(message.to))) this.#members.get(message.to)?.node.step(message);
      }
      this.#settle();
    }
  }

  #start(id: string, storage: ReferenceStorage): void {
    const { RawNode, RaftConfig } = this.#core;
    const config = new RaftConfig({
      id,
      storage,
      electionTick: 1_000,
      heartbeatTick: 1,
      maxInflightMsgs: 256,
      maxSizePerMsg: 1024 * 1024,
      preVote: this.#hasPreVote,
      checkQuorum: false,
    });
    this.#members.set(id, { storage, node: RawNode.NewRawNode(config) });
  }

  #settle(): void {
    for (let isBusy = true; isBusy;) {
      isBusy = false;
      for (const { node, storage } of this.#members.values()) {
        while (node.hasReady()) {
          const ready = node.ready();
          if (!ready.hardState.isEmptyHardState()) storage.SetHardState(ready.hardState);
          storage.Append(ready.entries);
          this.#queue.push(...ready.messages);
          node.advance(ready);
          isBusy = true;
        }
      }
    }
  }
}
