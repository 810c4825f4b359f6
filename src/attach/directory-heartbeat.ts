/**
 * Keeps an app's lease with the leader of a data directory while a handler blocks the event loop, or keeps it too busy
 * to reconnect quickly. A thread creates a file every second for as long as that lasts, and the leader deletes it when
 * it checks on the app. The file holds a `ThreadReport`, in JSON.
 */

import { readFileSync, unlinkSync } from "node:fs";
import { join } from "node:path";
import { parseThreadReport, type ThreadReport } from "../engine/apps/app.ts";
import type { Logger } from "../ports.ts";
import { ignoreErrors } from "../primitives/errors.ts";
import { startOwnThread } from "../system/process/own-thread.ts";
import type { BoardOwner } from "./attempt-board.ts";
import { minMissedTicks, startTicking, tickMs } from "./event-loop-ticks.ts";

/**
 * The thread's code is inline, so that it survives bundling. It's `watchTicks` and `takeReport`, without the imports.
 * Its I/O is synchronous, because the app may have filled libuv's thread pool too.
 */
const threadSource = `
const { rmSync, writeFileSync } = process.getBuiltinModule("node:fs");
const { ticks, board, path, tickMs, minMissedTicks } = process.getBuiltinModule("node:worker_threads").workerData;
let lastTick = 0;
let missedTicks = 0;

function takeReport({ timed, lastCalledToken, reportCount, lastTimedReport }) {
  const timedTokens = [...timed].filter((token) => token !== 0);
  const number = Atomics.add(reportCount, 0, 1) + 1;
  if (timedTokens.length === 0) return { timedTokens, number, lastCalledPrefetchedToken: lastCalledToken[0] };

  Atomics.exchange(lastTimedReport, 0, number);
  return { timedTokens, number, lastCalledToken: lastCalledToken[0] };
}

setInterval(() => {
  const wasBlocked = missedTicks >= minMissedTicks;
  const tick = Atomics.load(ticks, 0);
  missedTicks = tick === lastTick ? missedTicks + 1 : 0;
  lastTick = tick;

  try {
    if (missedTicks >= minMissedTicks) writeFileSync(path, JSON.stringify(takeReport(board)), { mode: 0o600 });
    else if (wasBlocked) rmSync(path);
  } catch {}
}, tickMs);
`;

/** Starts the thread, which takes about 10 MB. Returns a function that stops it. See `startTicking` for `isCutOff`. */
export function startDirectoryHeartbeat(
  dataDir: string,
  { id: appId, board }: BoardOwner,
  logger: Logger,
  isCutOff?: () => boolean,
): () => void {
  const { ticks, stop } = startTicking(isCutOff);
  const workerData = { ticks, board: board.shared, path: pathOf(dataDir, appId), tickMs, minMissedTicks };

  try {
    const thread = startOwnThread(threadSource, { eval: true, name: "kron-heartbeat", workerData });
    thread.on("error", (error) => warnAboutMissingHeartbeat(logger, error)).unref();

    return () => {
      stop();
      void thread.terminate();
    };
  } catch (error) {
    warnAboutMissingHeartbeat(logger, error);
    return stop;
  }
}

/** See `ProcessProbe.takeHeartbeat`. */
export function takeDirectoryHeartbeat(dataDir: string, appId: string): ThreadReport | false {
  const path = pathOf(dataDir, appId);
  try {
    const text = ignoreErrors(() => readFileSync(path, "utf8"));
    unlinkSync(path);
    return parseThreadReport(ignoreErrors(() => JSON.parse(text ?? "")));
  } catch {
    return false;
  }
}

export function warnAboutMissingHeartbeat(logger: Logger, err: unknown): void {
  const message =
    "The heartbeat thread isn't running, so a handler that blocks the event loop past its lease will run again";
  logger.warn({ err }, message);
}

/** An app's ID ends with random characters. It comes from the app, so it's encoded before it goes in a path. */
function pathOf(dataDir: string, appId: string): string {
  return join(dataDir, `kron.alive.${Buffer.from(appId.slice(-12)).toString("hex")}`);
}
