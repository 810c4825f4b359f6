/**
 * How a group of processes agrees on a leader. `ElectedRuntime` does everything else the same way for all of them.
 *
 * | election  | the leader is            | a follower connects to         | and drops that connection when |
 * | --------- | ------------------------ | ------------------------------ | ------------------------------ |
 * | directory | the holder of the lock   | `kron.sock`                    | the socket closes              |
 * | store     | the holder of the lease  | the address in the database    | the epoch changes              |
 * | Raft      | the elected node         | the leader its own node knows  | that node sees a new leader    |
 */

import type { ScheduleResult } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { KronError } from "../../primitives/errors.ts";
import type { AppAttempts } from "../attached/app-attempts.ts";
import type { DialedSocket } from "../attached/app-connection.ts";
import type { RemoteEvents } from "../attached/remote-events.ts";
import type { SuccessorState } from "../attached/remote-runtime.ts";
import type { LocalRuntime } from "../local/local-runtime.ts";

/** This process's state at the moment it tries to become the leader. */
export interface Candidate {
  readonly attempts: AppAttempts;
  /** Set if it was attached to the previous leader. */
  readonly successor: SuccessorState | undefined;
}

/** One way of choosing a leader. */
export interface Election {
  /** The data directory. If there's a `dial`, it's only a label for messages, such as "the store". */
  readonly location: string;
  /** Forwards the leader's events to this process's listeners. */
  readonly remoteEvents: RemoteEvents;
  /** How long to keep retrying a call that finds no leader. A call can always wait for one reconnect (see `RemoteRuntime`). */
  readonly callTimeoutMs: number;
  /** How long to wait for a leader at startup. See `attachOrLead` for the default. */
  readonly startTimeoutMs?: number;
  /** The error for a call that found no leader, if the election knows more than the connection does. */
  readonly unreachable?: KronError;
  /** Set once this process can no longer take part. */
  readonly failure?: KronError | undefined;
  /** Whether this process leads without a `LocalRuntime`, because its engine is in another thread. */
  readonly isLeading?: boolean;
  /** Connects to the leader, and destroys the socket once there's a new one. Defaults to the socket in `location`. */
  readonly dial?: () => Promise<DialedSocket>;
  /** Opens the engine in this thread. Rejects with `KRON_DIR_LOCKED` or `KRON_STORE_LOCKED` while another process leads. */
  lead?(candidate: Candidate): Promise<LocalRuntime>;
  /** Resolves once it's this process's turn to call `lead`, or once `signal` is aborted. */
  whenEligible?(signal: AbortSignal): Promise<void>;
  /** Calls `listener` when the engine that `lead` opened loses the log. Without this, it leads until it's closed. */
  onDeposed?(listener: (reason: KronError) => void): void;
  /** Calls `listener` when `failure` is set. */
  onFailed?(listener: () => void): void;
  /** Retries `open` for as long as the election itself is unavailable. */
  retryWhileUnavailable?<Result>(open: () => Promise<Result>, signal: AbortSignal): Promise<Result>;
  /** Called each time this process has become the leader or has rejoined as a follower. */
  onJoined?(isLeader: boolean): void;
  /** Converts a registration's timestamp to the clock that the leader uses. */
  toLeaderTime?(registration: Registration): Registration;
  /** Called when this process has scheduled a timer with a callback. */
  onCallbackScheduled?(registration: Registration, result: ScheduleResult): void;
  /** Saves the results that this process is about to exit with, for its next start to deliver. */
  spool?(attempts: AppAttempts): void;
  /** Withdraws this process. Anything that the election itself is running gets `timeoutMs` to finish. */
  close?(timeoutMs: number): Promise<void>;
}
