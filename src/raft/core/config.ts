import { assert } from "../../primitives/assert.ts";
import type { ConfState, Entry, HardState, Snapshot } from "./entry.ts";

/** A Raft node's configuration. See `defaults` for the optional fields. */
export interface Config {
  /** The node ID, starting at 1. It must never be reused, not even by the same machine with an empty disk. */
  readonly id: number;
  /**
   * How many ticks a follower waits for the leader before campaigning. The actual timeout is randomized between one and
   * two times this.
   */
  readonly electionTick: number;
  /** Ticks between the leader's heartbeats. Should be well below `electionTick`. */
  readonly heartbeatTick: number;
  readonly storage: Storage;
  /** Returns a random number in [0, 1) for each election timeout. Each node must get a different sequence. */
  readonly random: () => number;
  /**
   * When restarting, the last applied index. Later entries are handed out again. Defaults to
   * `storage.firstIndex() - 1`.
   */
  readonly applied?: number;
  /** Maximum size in bytes of the entries in one `MsgApp`. A single entry may exceed it. */
  readonly maxSizePerMsg?: number;
  /** Maximum size in bytes of the entries handed out but not yet applied. A single entry may exceed it. */
  readonly maxCommittedSizePerReady?: number;
  /** Maximum size in bytes of a leader's uncommitted entry data. Proposals over the limit are dropped. */
  readonly maxUncommittedEntriesSize?: number;
  /** Maximum number of unacknowledged `MsgApp` messages per follower. */
  readonly maxInflightMsgs?: number;
  /** Maximum size in bytes of the unacknowledged entries per follower. Must be at least `maxSizePerMsg`. */
  readonly maxInflightBytes?: number;
  /** Check whether an election is winnable before incrementing the term (dissertation, 9.6). */
  readonly preVote?: boolean;
  /**
   * Make a leader step down if it hasn't heard from a majority within an election timeout. Also stops nodes that have a
   * live leader from voting for another.
   */
  readonly checkQuorum?: boolean;
}

const defaults = {
  applied: 0,
  maxSizePerMsg: 1024 * 1024,
  maxCommittedSizePerReady: 4 * 1024 * 1024,
  maxUncommittedEntriesSize: 64 * 1024 * 1024,
  maxInflightMsgs: 256,
  maxInflightBytes: Number.POSITIVE_INFINITY,
  preVote: true,
  checkQuorum: true,
} as const satisfies Omit<Config, "id" | "electionTick" | "heartbeatTick" | "storage" | "random">;

/** Fills in the defaults. An invalid configuration fails an assertion. */
export function resolveConfig(config: Config): Required<Config> {
  const resolved: Required<Config> = { ...defaults, ...config };
  const { id, electionTick, heartbeatTick, maxInflightMsgs, maxInflightBytes, maxSizePerMsg } = resolved;
  assert(Number.isSafeInteger(id) && id > 0, "A node ID is a positive integer");
  assert(
    heartbeatTick >= 1 && electionTick > heartbeatTick,
    "heartbeatTick is at least 1, and electionTick is greater",
  );
  assert(maxInflightMsgs >= 1 && maxInflightBytes >= maxSizePerMsg, "The inflight limits allow at least one message");

  return resolved;
}

/** A node's persisted state at startup. It's all zeros for a new node. */
export interface InitialState {
  readonly hardState: HardState;
  /** The membership as of `Config.applied`, or as of the snapshot if that isn't set. */
  readonly confState: ConfState;
}

/**
 * The stable part of a node's log. The core only reads it. The application writes it, as described in `Ready`.
 *
 * The core only requests entries from `firstIndex()` to `lastIndex()`, and terms from `firstIndex() - 1` to
 * `lastIndex()`. Errors propagate through the core, and the node must then stop.
 */
export interface Storage {
  /** Called only while the node is being created. */
  initialState(): InitialState;
  /**
   * Returns a prefix of the entries in `[lo, hi)`, limited to `maxBytes` (see `limitBytes`) but always at least one.
   * Neither side may modify the array afterward.
   */
  entries(lo: number, hi: number, maxBytes: number): readonly Entry[];
  /** Returns the term of the entry at `index`. Also works for `firstIndex() - 1`, and returns 0 for index 0. */
  term(index: number): number;
  /** Returns the first index, which is 1 in a new log. Only entries covered by the snapshot may be compacted. */
  firstIndex(): number;
  /** Returns the last index, or `firstIndex() - 1` if the log is empty. */
  lastIndex(): number;
  /** Returns the latest snapshot, or undefined if none is available yet. The core retries later. */
  snapshot(): Snapshot | undefined;
}
