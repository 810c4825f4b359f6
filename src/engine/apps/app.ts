/** An attached app and its connection. `apps.ts` describes their lifecycle. */

import type { Run } from "../../core/model/runs/run.ts";
import type { QueueDeclaration } from "../../core/policy/queue.ts";
import type { Link } from "../../ports.ts";
import type { KronError } from "../../primitives/errors.ts";
import type { RunAttemptSpec } from "../execution/attempt.ts";
import type { Message, MessageSender } from "./app-protocol.ts";
import type { CallbackGroup } from "./callback-groups.ts";

/** How often the engine checks that its apps are responsive. */
export const checkIntervalMs = 1_000;

/**
 * After this many checks without a message, a ping has gone unanswered for a second, and the app stops getting new
 * runs.
 */
export const unresponsiveAfterChecks = 2;

/** One connection from an app. */
export interface AppLink {
  readonly link: Link;
  readonly pid: number | undefined;
  /** See `formatProcess`. Undefined if the app didn't report it. */
  readonly process?: string | undefined;
  /**
   * True if this runtime spawned the app or shares its process. Its attempts then use this runtime's slots, and are
   * stopped by its shutdown.
   */
  readonly isOwn: boolean;
  /** Whether a partition can silence the connection without closing it, even if the app is on this machine. */
  readonly isNetworked?: boolean;
  /** Receives log lines and progress. */
  output(spec: RunAttemptSpec, message: Message): void;
  /** Closes the connection. `isBlocked` means that the process is stuck in a handler that should have stopped. */
  close(error: KronError | undefined, isBlocked: boolean): void;
}

/** A connection, with its outgoing batches and outstanding pings. */
export interface Session {
  readonly connection: AppLink;
  readonly sender: MessageSender;
  /** Callbacks for outstanding pings, oldest first. */
  readonly pings: (() => void)[];
  readonly finishedTokens: number[];
  readonly freedIds: string[];
  /** The fencing tokens of the abandoned handlers that haven't returned yet. */
  readonly abandoned: Set<number>;
  /** When the round trip was last measured, in monotonic time. */
  measuredAtMs: number;
  /** `Slots.poolsVersion` when the app was last told all of its attempts' pools. */
  poolsVersion?: number;
}

/** An attached app. Only `Apps` mutates it, apart from `turn`. */
export class App {
  /** The app's ID in the log, which is stable across reconnects. */
  readonly id: string;
  /** The app's worker number, or 0 until its registration commits. */
  worker = 0;
  state: "absent" | "starting" | "ready" | "draining" = "absent";
  session: Session | undefined;
  isOwn = false;
  /** The number of slots that the app contributes. */
  concurrency = 0;
  /** Whether queues with a `concurrency` count toward those slots too. */
  isConcurrencyCeiling = false;
  readonly tasks = new Set<string>();
  /** The app's queue declarations, by name. */
  readonly declarations = new Map<string, QueueDeclaration>();
  /** The routes that it takes work from: its tasks and its callback groups. */
  routes: readonly string[] = [];
  /** Its running attempts, according to the log. */
  runCount = 0;
  /** Its starts that are proposed but not yet committed. */
  startingCount = 0;
  /** Those starts, plus the attempts that hold a slot. */
  busyCount = 0;
  /** Its round-robin position, which `Balancer` sets. */
  turn = 0;
  /** A moving average of how long it takes to answer a ping. */
  roundTripMs = 0;
  /** The number of checks since its last message. */
  missedChecks = 0;
  /** Whether its heartbeat thread has reported since that message. */
  isCpuBound = false;
  /** Whether the previous check found its process suspended. */
  wasSuspended = false;
  /** Whether the next check includes this app. We don't wake an idle local process with pings. */
  isWatched = false;
  isRegistering = false;

  constructor(id: string) {
    this.id = id;
  }

  /** Roughly how long the app has been unresponsive, or 0 if it's responsive. */
  get unresponsiveMs(): number {
    return this.missedChecks > unresponsiveAfterChecks ? this.missedChecks * checkIntervalMs : 0;
  }

  /** Its free slots. Zero or negative for an app that uses the runtime's slots. */
  get freeCount(): number {
    return this.concurrency - this.busyCount;
  }
}

/** What scheduling needs from `Apps`, which documents these members. */
export interface AppRoster {
  readonly ready: readonly App[];
  readonly connected: readonly App[];
  readonly sharedRoutes: readonly string[];
  groupOf(timerIndex: number): CallbackGroup<App> | undefined;
  byWorker(worker: number): App | undefined;
  executorOf(run: Run): App | undefined;
  adjustStarting(worker: number, delta: 1 | -1): void;
  recall(run: Run): void;
  whenRecalled(): Promise<void>;
}
