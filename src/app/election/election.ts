/**
 * How a group of processes agrees on a leader. `ElectedRuntime` does everything else the same way for all of them.
 *
 * | election  | the leader is            | its engine runs         | an app drops its connection when |
 * | --------- | ------------------------ | ----------------------- | -------------------------------- |
 * | directory | the holder of the lock   | in the app itself       | the socket closes                |
 * | store     | the holder of the lease  | in a `StoreEngine`      | the epoch changes                |
 * | Raft      | the elected node         | in a `ClusterNode`      | its own node sees a new leader   |
 */

import type { AppAttempts } from "../../attach/app-attempts.ts";
import type { DialedLeader } from "../../attach/app-connection.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { KronError } from "../../primitives/errors.ts";
import type { LocalRuntime } from "../runtimes/local-runtime.ts";
import type { RemoteEvents } from "../runtimes/remote-events.ts";
import type { RemoteRuntime, SuccessorState } from "../runtimes/remote-runtime.ts";

/** One way of choosing a leader. */
export type Election = DirectoryElection | NodeElection;

/** The app attaches to the lock holder, or takes the lock and leads until it closes. */
export interface DirectoryElection {
  readonly kind: "directory";
  /** The data directory. */
  readonly location: string;
  /** Forwards the leader's events to this process's listeners. */
  readonly remoteEvents: RemoteEvents;
  /** Opens the engine. Rejects with `KRON_DIR_LOCKED` while another process leads. */
  lead(successor: SuccessorState | undefined): Promise<LocalRuntime>;
}

/**
 * The app always attaches to the leader, even when that's its own process's node. To the app, a failover is just a
 * reconnect.
 */
export interface NodeElection {
  readonly kind: "node";
  /** A label for messages, such as "the store". */
  readonly location: string;
  readonly remoteEvents: RemoteEvents;
  /** How long to keep retrying a call that finds no leader. */
  readonly callTimeoutMs: number;
  /** The error for a call that found no leader. */
  readonly unreachable: KronError;
  /** Set once this process's node has stopped permanently. */
  readonly failure: KronError | undefined;
  readonly isLeading: boolean;
  /** Connects to the leader, and destroys the socket once there's a new one. */
  readonly dial: () => Promise<DialedLeader>;
  /** Retries `attach` for as long as a start should wait for a leader. */
  join(attach: () => Promise<RemoteRuntime>, signal: AbortSignal): Promise<RemoteRuntime>;
  /** Calls `listener` when `failure` is set. */
  onFailed(listener: () => void): void;
  /**
   * Withdraws this process. The node's own runs get `timeoutMs` to finish. `attempts` may still have unrecorded
   * results.
   */
  close(timeoutMs: number, attempts?: AppAttempts): Promise<void>;
  /** Set if the node's work depends on its app, as a store's does. */
  readonly appHooks: AppHooks | undefined;
}

/** What an app tells its election. */
export interface AppHooks {
  /** Converts a registration's timestamp to the clock that the leader uses. */
  toLeaderTime(registration: Registration): Registration;
  /** The app has scheduled a timer with a callback. */
  onCallbackScheduled(registration: Registration, result: ScheduleResult): void;
  /** The app has made its initial changes, and accepts runs. */
  onReady(): Promise<void>;
  /**
   * The app has started to drain. Resolves after `appDrained` and the node's own runs, to whether no more runs can
   * finish anywhere.
   */
  onDrain(appDrained: Promise<void>): Promise<boolean>;
}
