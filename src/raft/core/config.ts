import { assert } from "../../primitives/assert.ts";
import type { ConfState, Entry, HardState, Snapshot } from "./entry.ts";

/** The options of a node; `configOf` has the defaults. */
export interface Config {
  /** This node's id, from 1. Another node, or this one on an empty disk, must never use it again. */
  readonly id: number;
  /**
   * Ticks without a message from a leader before a follower campaigns. The actual value is random, from one to two
   * times this.
   */
  readonly electionTick: number;
  /** Ticks between heartbeats of a leader; well below `electionTick`. */
  readonly heartbeatTick: number;
  readonly storage: Storage;
  /** Returns a random number from 0 to below 1 for each election timeout. Nodes must have different random numbers. */
  readonly random: () => number;
  /** The last applied entry after a restart. Later ones are returned again. Default: that of the snapshot. */
  readonly applied?: number;
  /** Most bytes of entries in one `MsgApp`; one entry may be larger. */
  readonly maxSizePerMsg?: number;
  /** Most bytes of entries that were returned to be applied and are not applied yet; one entry may be larger. */
  readonly maxCommittedSizePerReady?: number;
  /** Most bytes of data in a leader's entries that are not committed. Proposals beyond it are dropped. */
  readonly maxUncommittedEntriesSize?: number;
  /** Most unanswered `MsgApp` to one follower. */
  readonly maxInflightMsgs?: number;
  /** Most unanswered bytes of entries to one follower; at least `maxSizePerMsg`. */
  readonly maxInflightBytes?: number;
  /** Ask whether an election could be won before the term is raised (dissertation, 9.6). */
  readonly preVote?: boolean;
  /**
   * A leader that hears from no majority for an election timeout steps down. Nodes that hear from a leader do not vote
   * for another.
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

/** `config` with all defaults. Options that cannot work end the process. */
export function configOf(config: Config): Required<Config> {
  const whole: Required<Config> = { ...defaults, ...config };
  const { id, electionTick, heartbeatTick, maxInflightMsgs, maxInflightBytes, maxSizePerMsg } = whole;
  assert(Number.isSafeInteger(id) && id > 0, "The id of a node is a whole number from 1");
  assert(
    heartbeatTick >= 1 && electionTick > heartbeatTick,
    "electionTick is above heartbeatTick, which is at least 1",
  );
  assert(maxInflightMsgs >= 1 && maxInflightBytes >= maxSizePerMsg, "At least one message may be unanswered");
  return whole;
}

/** The initial state of a node: empty (all 0), or as it was when it stopped. */
export interface InitialState {
  readonly hardState: HardState;
  /** The members as of the last applied entry (`Config.applied`), or as of the snapshot if there is none. */
  readonly confState: ConfState;
}

/**
 * The stable part of a node's log. The core reads it; only the application writes, as `Ready` says.
 *
 * The core asks only for entries from `firstIndex()` to `lastIndex()`, and terms from `firstIndex() - 1` to
 * `lastIndex()`. Errors pass through the core: the node must stop.
 */
export interface Storage {
  /** Called once, when the node is created. */
  initialState(): InitialState;
  /**
   * Entries from `lo` to before `hi`, up to `maxBytes` (`limitBytes`) but at least one. Neither the caller nor the
   * storage may change the array later.
   */
  entries(lo: number, hi: number, maxBytes: number): readonly Entry[];
  /** The term of the entry at `index`. The term of the entry before the first one is kept too, 0 for entry 0. */
  term(index: number): number;
  /** The index of the first entry, 1 in a new log. Only entries in the snapshot may be removed. */
  firstIndex(): number;
  /** The index of the last entry, `firstIndex() - 1` if there is none. */
  lastIndex(): number;
  /** The latest snapshot; undefined while none is available. The core asks again later. */
  snapshot(): Snapshot | undefined;
}
