/**
 * Keeps this process's leases on PostgreSQL alive while a handler blocks the event loop. To the others, a blocked
 * process looks the same as a suspended one: it would lose its lease, its result would be rejected, and the next
 * process would repeat the work and fail the same way.
 *
 * One worker thread (`heartbeat-thread.ts`) sends both kinds of heartbeat:
 *
 * - `leader` renews the leader's lease, if its engine has to share the app's thread (see `on-demand-engine.ts`).
 * - `app` renews this process's lease with a leader in another process.
 *
 * The thread takes about 10 MB, so it only runs while there is a heartbeat to send. Suspending the process suspends the
 * thread too.
 */

import type { Worker } from "node:worker_threads";
import type { CancelWait, Logger } from "../ports.ts";
import type { ThreadConnection } from "../postgres/database.ts";
import type { LeaderRoute } from "../postgres/store-node.ts";
import type { LeaderLease, SharedLease } from "../postgres/tables/leader-lease.ts";
import { startOwnThread } from "../system/process/own-thread.ts";
import { bundledHint, leaveDeletedDirectory, packageFile } from "../system/process/package-files.ts";
import { systemClock } from "../system/system.ts";
import type { BoardOwner, SharedBoard } from "./attempt-board.ts";
import { warnAboutMissingHeartbeat } from "./directory-heartbeat.ts";
import { startTicking } from "./event-loop-ticks.ts";

/** Renews the lease directly in the database. */
export interface LeaderHeartbeat extends SharedLease {
  readonly kind: "leader";
  readonly connection: ThreadConnection;
}

/** Calls `app.alive` on the runtime that granted the lease. */
export interface AppHeartbeat {
  readonly kind: "app";
  readonly appId: string;
  readonly route: LeaderRoute;
  /** See `startTicking`. */
  readonly ticks: Int32Array;
  readonly board: SharedBoard;
}

/** Starts the heartbeat with this key, or stops it if `heartbeat` is absent. */
export interface HeartbeatMessage {
  readonly key: number;
  readonly heartbeat?: LeaderHeartbeat | AppHeartbeat;
}

const moduleHint = "Move CPU-bound work to a module, which runs in its own thread";
/** How long the thread outlives its last heartbeat, so that it can close its connections. */
const lingerMs = 5_000;

const active = new Map<number, { readonly heartbeat: LeaderHeartbeat | AppHeartbeat; readonly logger: Logger }>();
let lastKey = 0;
let thread: Worker | undefined;
let cancelStop: CancelWait | undefined;

/**
 * Renews `lease` whenever the main thread can't, and warns when a blocked event loop puts it at risk. `connection` is
 * undefined if the application's pool can't be copied to a thread, which leaves only the warning. Returns a function
 * that stops the heartbeat.
 */
export function startLeaderHeartbeat(
  lease: LeaderLease,
  connection: ThreadConnection | undefined,
  logger: Logger,
): () => void {
  let hasWarned = false;
  const warnOnce = (fields: object, message: string): void => {
    if (!hasWarned) logger.warn({ ...fields }, message);
    hasWarned = true;
  };

  const { leaseMs } = lease.shared;
  lease.onStall((blockedMs, threadOutcome) => {
    if (connection === undefined || threadOutcome === "failed") {
      warnOnce(
        { blockedMs, leaseMs, hint: `Pass store.url instead of a pool, or raise store.lease. ${moduleHint}` },
        "The event loop was blocked for over half the lease, and the heartbeat thread can't reach the database. A handler that blocks past the lease will run again",
      );
    } else if (threadOutcome === "renewed" && blockedMs > leaseMs) {
      warnOnce(
        { blockedMs, leaseMs, hint: moduleHint },
        "The leader's event loop was blocked for longer than its lease, so no runs started in any process",
      );
    }
  });

  return connection === undefined ? () => undefined : start({ kind: "leader", connection, ...lease.shared }, logger);
}

/**
 * Tells the runtime at `route` that the application is alive whenever the main thread can't. Returns a function that
 * stops the heartbeat.
 */
export function startAppHeartbeat({ id: appId, board }: BoardOwner, route: LeaderRoute, logger: Logger): () => void {
  const { ticks, stop: stopTicking } = startTicking();
  const stop = start({ kind: "app", appId, route, ticks, board: board.shared }, logger);
  return () => {
    stopTicking();
    stop();
  };
}

function start(heartbeat: LeaderHeartbeat | AppHeartbeat, logger: Logger): () => void {
  lastKey += 1;
  const key = lastKey;
  active.set(key, { heartbeat, logger });
  cancelStop?.();

  try {
    if (thread === undefined) thread = startThread();
    else thread.postMessage({ key, heartbeat } satisfies HeartbeatMessage);
  } catch (error) {
    warnAboutMissingHeartbeat(logger, error);
  }

  return () => {
    if (!active.delete(key)) return;
    thread?.postMessage({ key } satisfies HeartbeatMessage);
    if (active.size === 0) cancelStop = systemClock().wakeAfter(lingerMs, stopThread, false);
  };
}

function stopThread(): void {
  void thread?.terminate();
  thread = undefined;
}

/** Starts a thread with every active heartbeat, including any that an earlier thread dropped when it crashed. */
function startThread(): Worker {
  const entry = packageFile("./heartbeat-thread.js", () => import.meta.url);
  if (entry === undefined) {
    throw new Error(`Cannot find heartbeat-thread.js. ${bundledHint}`);
  }

  leaveDeletedDirectory();
  const worker = startOwnThread(entry, { name: "kron-heartbeat" });
  worker.on("error", (error) => {
    if (thread !== worker) return;
    thread = undefined;
    for (const logger of new Set([...active.values()].map((entry) => entry.logger)))
      warnAboutMissingHeartbeat(logger, error);
  });
  worker.unref();

  for (const [key, { heartbeat }] of active) worker.postMessage({ key, heartbeat } satisfies HeartbeatMessage);
  return worker;
}
