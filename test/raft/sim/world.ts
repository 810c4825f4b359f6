/**
 * A deterministic in-process cluster: Raft cores driven through `Ready`, on simulated disks, clocks, and a faulty
 * network. Invariants are checked at every step, and clients check their responses. Finally, the faults stop, and the
 * cluster must converge and accept requests.
 */

import { isKronError } from "../../../src/primitives/errors.ts";
import type { Config } from "../../../src/raft/core/config.ts";
import type { Entry } from "../../../src/raft/core/entry.ts";
import type { Message, ReadState } from "../../../src/raft/core/message.ts";
import { Seeded } from "../../support/seeded.ts";
import { MemoryStorage } from "../memory-storage.ts";
import { Client } from "./client.ts";
import { Damage } from "./damage.ts";
import { InvariantChecker } from "./invariant-checker.ts";
import { Network } from "./network.ts";
import { type SimEnvironment, SimNode } from "./node.ts";
import { Timeline } from "./timeline.ts";

/** The nominal tick interval. Each node's clock drifts slightly. */
export const tickMs = 100;
const foundingIndex = 1;

/**
 * - `usual`: removed nodes keep running, and leaders crash during membership changes.
 * - `orderly`: neither happens. Used for seeds that predate those faults.
 * - `damaging`: nodes lose everything on disk except their vote, and membership is fixed.
 */
export type WorldKind = "usual" | "orderly" | "damaging";

/** The initial cluster sizes to choose from. */
const sizes: Readonly<Record<WorldKind, readonly number[]>> = {
  usual: [1, 2, 3, 3, 4, 5, 6, 6],
  orderly: [1, 2, 3, 3, 3, 4, 5, 5],
  damaging: [3, 3, 4, 5],
};

type NodeConfig = Omit<Config, "id" | "storage">;

/** A simulated cluster and its environment. */
export class World implements SimEnvironment {
  readonly seeded: Seeded;
  readonly timeline = new Timeline();
  readonly network: Network;
  readonly nodes = new Map<number, SimNode>();
  readonly checker: InvariantChecker;
  readonly client = new Client();
  readonly config: NodeConfig;
  /** A hash of everything that has happened. Identical runs have the same trace. */
  trace = 0;
  steps = 0;
  minDiskMs = 1;
  maxDiskMs = 10;

  readonly kind: WorldKind;
  /** Defined only if nodes can lose their disks. */
  readonly damage: Damage | undefined;

  constructor(seed: number, kind: WorldKind) {
    const isDamaging = kind === "damaging";
    this.kind = kind;
    this.seeded = new Seeded(seed);
    this.network = new Network(this.seeded, this.timeline, (message) => this.#deliver(message));
    this.checker = new InvariantChecker(this.nodes, foundingIndex + 1);
    this.damage = isDamaging ? new Damage(this) : undefined;
    this.config = randomConfig(this.seeded);
    const voters = Array.from({ length: this.seeded.pick(sizes[kind]) }, (_, position) => position + 1);
    for (const id of voters) this.add(id, MemoryStorage.of({ voters }, foundingIndex));
  }

  /** Starts a new node. */
  add(id: number, storage: MemoryStorage): void {
    const node = new SimNode(id, storage, this.config, this);
    this.nodes.set(id, node);
    this.#tick(node, tickMs + this.seeded.int(-4, 4));
  }

  latencyMs(): number {
    return this.minDiskMs + Math.floor(this.seeded.fraction() * (this.maxDiskMs - this.minDiskMs + 1));
  }

  send(message: Message): void {
    this.network.send(message);
    if (message.type !== "MsgSnap") return;
    // Like a real transport, which knows whether all chunks were delivered but not whether they were applied.
    const status = this.seeded.chance(0.5) ? "SnapshotFinish" : "SnapshotFailure";
    const sender = this.nodes.get(message.from);
    const report = (): void => {
      if (sender === undefined) return;
      if (this.isPaused(sender)) this.timeline.after(sender.pausedUntilMs - this.timeline.nowMs, report);
      else this.runOn(sender, ({ core }) => core.reportSnapshot(message.to, status));
    };
    this.timeline.after(10 * this.network.maxDelayMs, report);
  }

  isPaused({ pausedUntilMs }: SimNode): boolean {
    return pausedUntilMs > this.timeline.nowMs;
  }

  applied(node: SimNode, entry: Entry): void {
    this.client.onApplied(node, entry);
  }

  read(node: SimNode, read: ReadState): void {
    if (this.damage?.handleRead(node, read) !== true) this.client.onReadIndex(node, read);
  }

  /** Runs the next event. */
  step(): void {
    this.timeline.next();
    this.steps += 1;
  }

  /** Runs a command on a node. It's lost if the node is down or suspended, or drops the proposal. */
  runOn(node: SimNode, command: (node: SimNode) => void): void {
    if (!node.isUp || this.isPaused(node)) return;
    try {
      command(node);
    } catch (error) {
      if (!isKronError(error, "KRON_PROPOSAL_DROPPED")) throw error;
    }
    this.#work(node);
  }

  /** Returns the running leader with the highest term. */
  leader(): SimNode | undefined {
    let latest: SimNode | undefined;
    for (const node of this.nodes.values()) {
      if (node.isUp && node.raftState === "leader" && node.term > (latest?.term ?? 0)) latest = node;
    }
    return latest;
  }

  /** Dumps each node's status, for debugging liveness failures. */
  describe(): string {
    const lines = [...this.nodes.values()].map(({ isUp, core, appliedIndex }) => {
      const { progress, ...status } = core.status();
      return JSON.stringify({ isUp, appliedIndex, ...status, progress: [...progress] });
    });
    return `${this.checker.lastApplied} applied\n${lines.join("\n")}`;
  }

  /** Mixes numbers into the trace. */
  recordTrace(...numbers: readonly number[]): void {
    for (const number of numbers) this.trace = Math.imul(this.trace ^ number, 0x01000193) >>> 0;
  }

  #work(node: SimNode): void {
    node.work();
    this.recordTrace(node.id, node.appliedIndex);
  }

  #deliver(message: Message): void {
    const node = this.nodes.get(message.to);
    if (node?.isUp !== true) return;
    if (this.isPaused(node)) {
      this.timeline.after(node.pausedUntilMs - this.timeline.nowMs + 1, () => this.#deliver(message));
      return;
    }
    this.recordTrace(message.from, message.type.length, message.term, message.index, message.entries.length);
    node.core.step(message);
    this.#work(node);
  }

  #tick(node: SimNode, intervalMs: number): void {
    const missedMs = node.pausedUntilMs - this.timeline.nowMs;
    if (missedMs > 0) {
      // Catch up on missed ticks before receiving any messages.
      this.timeline.after(missedMs, () => {
        for (let count = 0; node.isUp && count < missedMs / intervalMs; count++) node.tick();
        this.#tick(node, intervalMs);
      });
      return;
    }
    if (node.isUp) {
      node.tick();
      this.#work(node);
    }
    this.timeline.after(intervalMs, () => this.#tick(node, intervalMs));
  }
}

function randomConfig(seeded: Seeded): NodeConfig {
  const electionTick = seeded.int(5, 10);
  const maxSizePerMsg = seeded.pick([0, 60, 200, 1e6]);
  return {
    electionTick,
    heartbeatTick: seeded.int(1, 2),
    random: () => seeded.fraction(),
    maxSizePerMsg,
    maxCommittedSizePerReady: seeded.pick([1, 100, 1e6]),
    maxUncommittedEntriesSize: seeded.pick([20, 1e6]),
    maxInflightMsgs: seeded.pick([1, 3, 256]),
    maxInflightBytes: maxSizePerMsg + seeded.pick([1, 100, 1e6]),
    preVote: seeded.chance(0.8),
    checkQuorum: seeded.chance(0.85),
  };
}
