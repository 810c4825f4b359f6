/**
 * A thread that speaks for this process while it computes. A runtime on another machine cannot tell such a process from one that is frozen,
 * and would give its runs to others after the lease. The thread takes about 10 MB, so it begins with the first run of such a runtime. One
 * thread serves all connections, see `app-speaker-thread.ts`.
 */

import { Worker } from "node:worker_threads";
import type { CancelWait, Logger } from "../ports.ts";
import type { OwnerRoute } from "../postgres/store-node.ts";
import { leaveDeletedFolder, ownFile } from "../system/own-file.ts";
import { systemClock } from "../system/system.ts";

/** How another thread reaches a runtime, as plain data. */
export type Route =
  | { readonly kind: "directory"; readonly dataDir: string }
  | ({ readonly kind: "store" } & OwnerRoute);

/** A runtime that the thread speaks to, and the id of the application there. */
export interface Listener {
  readonly id: string;
  readonly route: Route;
}

/** How often the event loop counts a turn for the thread. */
const turnMs = 1_000;

const listeners = new Set<Listener>();
let speaker: { readonly thread: Worker; cancelTurn: CancelWait } | undefined;

/** Has the thread speak to a runtime until the result is called. */
export function speakTo(listener: Listener, logger: Logger): () => void {
  listeners.add(listener);
  if (listeners.size === 1) start(logger);
  speaker?.thread.postMessage([...listeners]);
  return () => {
    if (!listeners.delete(listener)) return;
    speaker?.thread.postMessage([...listeners]);
    if (listeners.size === 0) stop();
  };
}

function start(logger: Logger): void {
  const warn = (err: unknown): void =>
    logger.warn(
      { err },
      "Kron cannot start its thread, so a callback that computes for 10 s without a pause counts as lost",
    );
  const turns = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  try {
    const entry = ownFile("./app-speaker-thread.js", () => import.meta.url);
    if (entry === undefined) throw new Error("This application was bundled with Kron");
    leaveDeletedFolder();
    // Without the application's `--import` and `--require` options.
    const thread = new Worker(entry, { name: "kron-speaker", workerData: turns, execArgv: [] });
    thread.on("error", warn).unref();
    const started = { thread, cancelTurn: (): void => undefined };
    const turn = (): void => {
      Atomics.add(turns, 0, 1);
      started.cancelTurn = systemClock().wakeAfter(turnMs, turn, false);
    };
    speaker = started;
    turn();
  } catch (error) {
    warn(error);
  }
}

function stop(): void {
  speaker?.cancelTurn();
  void speaker?.thread.terminate();
  speaker = undefined;
}
